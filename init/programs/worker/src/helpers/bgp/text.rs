//! Parses BIRD's tables of sessions.

use kodo_api::Peering;
use kodo_generators::bird::name;
use kodo_settings::bgp::{Peer, Speaker};

/// Returns the remaining columns of the first row whose first column is `key`, or none if there is
/// no such row.
fn row<'t>(table: &'t str, key: &str) -> impl Iterator<Item = &'t str> + use<'t> {
    table
        .lines()
        .map(str::split_whitespace)
        .find_map(|mut words| (words.next()? == key).then_some(words))
        .into_iter()
        .flatten()
}

/// Returns the state of the session with each peer. `protocols` and `sessions` are BIRD's replies
/// to `show protocols` and `show bfd sessions`.
pub(super) fn peerings(speaker: &Speaker, protocols: &str, sessions: &str) -> Vec<Peering> {
    let peering = |peer: &Peer| {
        let state =
            format!("{:.100}", row(protocols, &name(peer)).skip(4).collect::<Vec<_>>().join(" "));
        let bfd = sessions.lines().any(|line| {
            let columns: Vec<_> = line.split_whitespace().collect();
            matches!(columns[..], [address, _, "Up", ..] if address.parse() == Ok(peer.address))
        });
        Peering {
            peer: peer.address,
            asn: peer.asn,
            established: state.starts_with("Established"),
            bfd,
            bfd_off: !peer.session.bfd,
            state,
        }
    };
    speaker.peers.iter().map(peering).collect()
}
