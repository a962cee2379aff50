//! Writes BIRD's configuration.

use core::fmt::Write as _;
use core::net::IpAddr;

use super::{Peer, Speaker};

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
#[must_use]
pub fn name(peer: &Peer) -> String {
    format!("peer_{}", peer.address).replace(['.', ':'], "_")
}

/// The configuration of a node that announces these addresses, each with the epoch of its group.
#[must_use]
pub fn configuration(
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
