//! Writes BIRD's configuration.

use core::fmt::Write as _;
use core::net::IpAddr;

use kodo_settings::bgp::{Community, Peer, Session, Speaker};

pub use kodo_node::io::RoutePreference;

/// The MED of epoch 0. It falls with each new holder, so routers prefer that one before the old
/// route is gone.
const MED: u64 = 2_000_000_000;
/// The MED of a route that is about to be withdrawn.
const LEAVING_MED: u64 = MED + 1;
/// With BIRD's defaults, a session returns after a minute, and routers keep stale routes.
const SESSION_OPTIONS: &str =
    "graceful restart off; connect delay time 1; connect retry time 2; error wait time 1, 1;";

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ipv4" } else { "ipv6" }
}

/// The host prefix of an address, such as `192.0.2.1/32`.
fn prefix(address: IpAddr) -> String {
    format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 })
}

/// The name of the BIRD protocol for the session with `peer`. It depends only on the peer's
/// address, so the session stays up when another session is removed.
#[must_use]
pub fn name(peer: &Peer) -> String {
    format!("peer_{}", peer.address).replace(['.', ':'], "_")
}

/// The `route` statement that announces one address, with its metric and its VIP's communities.
fn route(speaker: &Speaker, &(address, preference): &(IpAddr, RoutePreference)) -> String {
    let metric = match preference {
        RoutePreference::Leaving => LEAVING_MED,
        RoutePreference::Tenure(epoch) => MED - epoch % MED,
    };
    let matching_vips = speaker.vips.iter().filter(|(addresses, _)| addresses.contains(&address));
    let tags =
        matching_vips.flat_map(|(_, announcement)| &announcement.communities).map(|community| {
            match community {
                Community::Standard(asn, value) => format!("bgp_community.add(({asn}, {value})); "),
                Community::Large(asn, first, second) => {
                    format!("bgp_large_community.add(({asn}, {first}, {second})); ")
                }
            }
        });
    format!(
        "route {} blackhole {{ igp_metric = {metric}; {}}};\n",
        prefix(address),
        tags.collect::<String>()
    )
}

/// The body of the export filter for a peer, which selects and ranks the routes.
///
/// A MED does not leave the router's AS, so a route that is about to be withdrawn also gets
/// GRACEFUL_SHUTDOWN (RFC 8326), and either the lowest local preference or a longer AS path.
fn export_filter(Speaker { asn, vips, .. }: &Speaker, peer: &Peer) -> String {
    let excluded = vips.iter().flat_map(|(addresses, announcement)| {
        addresses.iter().filter(|address| {
            family(**address) == family(peer.address)
                && !announcement.goes_to(**address, peer.address)
        })
    });
    let excluded = excluded.map(|address| prefix(*address)).collect::<Vec<_>>().join(", ");
    let rejection = if excluded.is_empty() {
        String::new()
    } else {
        format!("if net ~ [ {excluded} ] then reject; ")
    };
    let demotion = if peer.asn == *asn {
        "bgp_local_pref = 0; ".to_owned()
    } else {
        format!("bgp_path.prepend({asn}); ").repeat(3)
    };
    format!(
        "{rejection}bgp_med = igp_metric; if igp_metric = {LEAVING_MED} then {{ bgp_community.add((65535, 0)); {demotion}}} accept;"
    )
}

/// The `protocol bgp` block for one peer.
fn session(speaker: &Speaker, peer: &Peer) -> String {
    let Peer {
        address,
        local,
        asn,
        password,
        session: Session { bfd, hold_time, ttl_security, multihop },
    } = peer;
    let password = password
        .as_ref()
        .map_or(String::new(), |password| format!("password \"{}\"; ", password.expose()));
    let distance = multihop.map_or("direct".to_owned(), |hops| format!("multihop {hops}"));
    let [bfd, ttl_security] = [bfd, ttl_security].map(|on| if *on { "on" } else { "off" });
    let hold_time = hold_time.as_secs();
    format!(
        "protocol bgp {} {{ local {local} as {}; neighbor {address} as {asn}; {password}{distance}; bfd {bfd}; ttl security {ttl_security}; \
         hold time {hold_time}; startup hold time {hold_time}; {SESSION_OPTIONS} {} {{ import none; export filter {{ {} }}; next hop self; }}; }}\n",
        name(peer),
        speaker.asn,
        family(*address),
        export_filter(speaker, peer),
    )
}

/// The whole BIRD configuration of a node that announces the addresses in `routes`.
#[must_use]
pub fn configuration(
    speaker @ Speaker { id, bfd, peers, .. }: &Speaker,
    routes: &[(IpAddr, RoutePreference)],
) -> String {
    let timers = format!("{{ interval {} ms; multiplier 3; }}", bfd.as_millis());
    let mut text =
        format!("router id {id};\nlog stderr {{ error, fatal, bug }};\nprotocol device {{ }}\n");
    let _ = writeln!(text, "protocol bfd {{ accept direct; interface \"*\" {timers}; }}");
    if peers.iter().any(|peer| peer.session.bfd && peer.session.multihop.is_some()) {
        let _ = writeln!(text, "protocol bfd distant {{ accept multihop; multihop {timers}; }}");
    }
    for version in ["ipv4", "ipv6"] {
        let lines = routes
            .iter()
            .filter(|(address, _)| family(*address) == version)
            .map(|entry| route(speaker, entry));
        let _ = writeln!(
            text,
            "protocol static vips_{version} {{ {version};\n{}}}",
            lines.collect::<String>()
        );
    }
    text + &peers.iter().map(|peer| session(speaker, peer)).collect::<String>()
}
