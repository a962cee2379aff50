//! BIRD's configuration, and its tables of sessions.

use std::fmt::Write as _;
use std::net::IpAddr;

use kodo_api::Peering;
use kodo_config::bgp::{Peer, Speaker};

/// The MED of epoch 0. It falls with each new holder, so routers prefer that one before the old route is gone.
const MED: u64 = 2_000_000_000;
/// With BIRD's defaults, a session returns after a minute, and routers keep stale routes.
const SESSION: &str = "direct; bfd on; graceful restart off; hold time 9; startup hold time 9; connect delay time 1; connect retry time 2; error wait time 1, 1;";
const CHANNEL: &str =
    "import none; export filter { bgp_med = igp_metric; accept; }; next hop self;";

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ipv4" } else { "ipv6" }
}

/// A session keeps its name, and so stays up, when another one is removed.
fn name(peer: &Peer) -> String {
    format!("peer_{}", peer.address).replace(['.', ':'], "_")
}

pub(super) fn configuration(
    Speaker { id, asn, bfd, peers }: &Speaker,
    routes: &[(IpAddr, u64)],
) -> String {
    let mut text = format!(
        "router id {id};\nlog stderr {{ error, fatal, bug }};\nprotocol device {{ }}\nprotocol bfd {{ accept direct; interface \"*\" {{ interval {} ms; multiplier 3; }}; }}\n",
        bfd.as_millis()
    );
    for (version, prefix) in [("ipv4", 32), ("ipv6", 128)] {
        let lines = routes.iter().filter(|it| family(it.0) == version).map(|(to, epoch)| {
            format!("route {to}/{prefix} blackhole {{ igp_metric = {}; }};\n", MED - epoch % MED)
        });
        let _ = writeln!(
            text,
            "protocol static vips_{version} {{ {version};\n{}}}",
            String::from_iter(lines)
        );
    }
    for peer @ Peer { address, local, asn: theirs, password } in peers {
        let password =
            password.as_ref().map_or(String::new(), |it| format!("password \"{}\";", it.0));
        let _ = writeln!(
            text,
            "protocol bgp {} {{ local {local} as {asn}; neighbor {address} as {theirs}; {password} {SESSION} {} {{ {CHANNEL} }}; }}",
            name(peer),
            family(*address)
        );
    }
    text
}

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
            state,
        }
    };
    speaker.peers.iter().map(one).collect()
}
