//! Parses BIRD's tables of sessions.

use kodo_api::Peering;
use kodo_config::bgp::bird::name;
use kodo_config::cluster::{Peer, Speaker};

/// The further words of the row that begins with `key`.
fn row<'t>(table: &'t str, key: &str) -> impl Iterator<Item = &'t str> + use<'t> {
    table
        .lines()
        .map(str::split_whitespace)
        .find_map(|mut words| (words.next()? == key).then_some(words))
        .into_iter()
        .flatten()
}

/// Reads `show protocols` and `show bfd sessions`.
pub(super) fn peerings(speaker: &Speaker, protocols: &str, sessions: &str) -> Vec<Peering> {
    let one = |peer: &Peer| {
        let state =
            format!("{:.100}", Vec::from_iter(row(protocols, &name(peer)).skip(4)).join(" "));
        let bfd = sessions.lines().any(|line| matches!(Vec::from_iter(line.split_whitespace())[..], [address, _, "Up", ..] if address.parse() == Ok(peer.address)));
        Peering {
            peer: peer.address,
            asn: peer.asn,
            established: state.starts_with("Established"),
            bfd,
            bfd_off: !peer.session.bfd,
            state,
        }
    };
    speaker.peers.iter().map(one).collect()
}
