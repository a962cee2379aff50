//! `[bgp]` and `[[node.bgp]]`: the routers to which nodes announce routed VIPs.

pub(crate) mod changes;
mod community;
mod vips;

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_settings::time::ExactDuration;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Cluster, Member, NicRole, Node, Peer, Session, Speaker};
use crate::diagnostic::DiagnosticSink;
use crate::features::monitoring::reader;
use crate::shared::check::{duration_at_least, optional_value, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::refuse_too_many;
use crate::shared::secrets::Loader;
use crate::shared::value::Text;
use kodo_settings::bgp::HOLD_TIME;

/// The most peers of a node.
const MAX_PEERS: usize = 8;
/// Bytes of a key for TCP MD5.
const MAX_PASSWORD: usize = 80;
/// With a longer interval, BFD would be slower than BGP's own hold time.
const MAX_BFD_INTERVAL: Duration = Duration::from_secs(3);
const HOLD_TIMES: core::ops::RangeInclusive<Duration> =
    Duration::from_secs(3)..=Duration::from_secs(240);

/// Announces [routed VIPs](../configure/bgp.md).
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The AS number of all nodes.
    asn: Spanned<u32>,
    /// The interval between BFD (failure detection) packets, from 10 ms to 3 s. Three missed
    /// packets end a session.
    ///
    /// Default: `"300ms"`
    bfd: Option<Text<Duration>>,
}

/// A BGP peer of the preceding `[[node]]`. Adding a node's first peer, or removing its last, needs
/// a new image.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct PeerTable {
    /// A router's address. A node can have at most 8 peers. IPv6 VIPs need a peer with a global or
    /// unique local IPv6 address, and an IPv6 `gateway`.
    peer: Text<IpAddr>,
    /// The router's AS number.
    asn: Spanned<u32>,
    /// One line with the key for TCP MD5.
    ///
    /// Default: none
    password_file: Option<Spanned<String>>,
    /// `false` for a router without BFD, which notices a dead node only after the hold time.
    ///
    /// Default: `true`
    bfd: Option<bool>,
    /// From 3 s to 240 s. Some routers demand 20 s or more.
    ///
    /// Default: `"9s"`
    hold_time: Option<Text<Duration>>,
    /// GTSM (RFC 5082). The router must use it too. With GTSM, a router that runs FRR 8 expects
    /// multihop BFD, so add `multihop = 1`.
    ///
    /// Default: `false`
    #[serde(default)]
    ttl_security: bool,
    /// The maximum hops to a router outside the node's LANs.
    ///
    /// Default: a neighbour
    multihop: Option<Spanned<u8>>,
}

/// Returns an AS number, and reports an error if it is reserved.
fn checked_asn(sink: &mut DiagnosticSink<'_>, number: &Spanned<u32>) -> u32 {
    // 23456 is AS_TRANS (RFC 6793); RFC 7607 and RFC 7300 reserve the others.
    if [0, 23_456, 65_535, u32::MAX].contains(number.get_ref()) {
        sink.error(number, "this AS number is reserved").help("private ones are 64512 to 65534");
    }
    *number.get_ref()
}

/// The node's own address in the network of `peer`. For a multihop peer in no such network, the
/// address in the network of the next hop. `None` if the node cannot reach the peer.
fn local_address(node: &Node, peer: IpAddr, is_multihop: bool) -> Option<IpAddr> {
    let ports = || Cluster::ports(node, NicRole::Lan).map(|(_, nic)| nic);
    let address_near = |router: IpAddr| {
        ports()
            .flat_map(|nic| &nic.addresses)
            .find(|own| own.contains(router) && own.address != router)
    };
    let routes = ports().flat_map(|nic| &nic.routes).filter(|route| route.to.contains(peer));
    let route = routes.max_by_key(|route| route.to.prefix).map(|route| route.via);
    let gateway = ports()
        .flat_map(|nic| &nic.gateways)
        .copied()
        .find(|gateway| gateway.is_ipv4() == peer.is_ipv4());
    address_near(peer)
        .or_else(|| address_near(route.or(gateway).filter(|_| is_multihop)?))
        .map(|own| own.address)
}

/// Checks one `[[node.bgp]]` table. `None` if the peer's address is invalid or unreachable.
fn read_peer(
    sink: &mut DiagnosticSink<'_>,
    table: PeerTable,
    cluster: &Cluster,
    node: &Node,
    load: Loader<'_>,
) -> Option<Peer> {
    let written = take_parsed(sink, table.peer)?;
    let address = *written.get_ref();
    let Some(local) = local_address(node, address, table.multihop.is_some()) else {
        let (what, help) = match address {
            IpAddr::V6(address) if address.is_unicast_link_local() => (
                "a peer cannot be link-local".to_owned(),
                "give the router and the node a global or unique local address",
            ),
            _ if table.multihop.is_some() => (
                format!("{} has no route to this peer", node.name),
                "add a `gateway` or `routes` to a `lan` port with an address",
            ),
            _ => (
                format!("this peer is not a neighbour of {}", node.name),
                "write the router's address in the network of one of its `lan` ports, or the number of hops in `multihop`",
            ),
        };
        sink.error(&written, what).help(help);
        return None;
    };
    if let Some(hops) = table.multihop.as_ref().filter(|hops| *hops.get_ref() == 0) {
        sink.error(hops, "`multihop` is the most hops to the router")
            .help("write 1 to 255, or remove it");
    }
    let place = table.hold_time.as_ref().map(Text::span);
    let hold_time = optional_value(sink, table.hold_time).unwrap_or(HOLD_TIME);
    if let Some(place) =
        place.filter(|_| !HOLD_TIMES.contains(&hold_time) || hold_time.subsec_nanos() != 0)
    {
        sink.error(place, "this is not a possible hold time")
            .help("write whole seconds, from \"3s\" to \"240s\"");
    }
    let multihop = table.multihop.map(Spanned::into_inner);
    let session = Session {
        bfd: table.bfd != Some(false),
        hold_time,
        ttl_security: table.ttl_security,
        multihop,
    };
    let password = table.password_file.and_then(|file| {
        let password = reader::ChannelReader::new(sink, cluster, load).read_secret(
            &file,
            "a BGP password",
            1..=MAX_PASSWORD,
        )?;
        if password.expose().contains(['"', '\\']) {
            sink.error(&file, "BIRD cannot use a password with a double quote or a backslash")
                .help("choose another one");
        }
        Some(password)
    });
    Some(Peer { address, local, asn: checked_asn(sink, &table.asn), password, session })
}

/// Reads `[bgp]` and the peers into `cluster.bgp`. `peers` has the `[[node.bgp]]` tables of each
/// node, and `vips` the place of each VIP.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    table: Option<Entry<Table>>,
    peers: Vec<Vec<Entry<PeerTable>>>,
    vips: &[Range<usize>],
    cluster: &mut Cluster,
    load: Loader<'_>,
) {
    let Some(Entry { span, value: table, .. }) = table else {
        let routed =
            cluster.vips.iter().zip(vips).find(|(vip, _)| vip.routed).map(|(_, place)| place);
        if let Some(place) = routed.or(peers.iter().flatten().next().map(|peer| &peer.span)) {
            sink.error(place, "this needs BGP, and the file has no `[bgp]` table")
                .help("add one, with the cluster's `asn`");
        }
        return;
    };
    let asn = checked_asn(sink, &table.asn);
    let bfd = duration_at_least(sink, table.bfd, "bfd", 300, 10).unwrap_or(MAX_BFD_INTERVAL);
    if bfd > MAX_BFD_INTERVAL {
        sink.error(&span, "`bfd` is too long")
            .help(format!("write {} or less", ExactDuration(MAX_BFD_INTERVAL)));
    }
    for ((node, tables), number) in cluster.nodes.iter().zip(peers).zip(1u32..) {
        refuse_too_many(sink, "BGP peers of one node", &tables, MAX_PEERS);
        let mut peers: Vec<Peer> = Vec::new();
        for table in tables {
            let Some(new) = read_peer(sink, table.value, cluster, node, load) else { continue };
            if peers.iter().any(|peer| peer.address == new.address) {
                sink.error(&table.span, "this peer is given twice").help("remove one");
            }
            peers.push(new);
        }
        // The router id is a local IPv4 address, or else the node's number.
        let id = peers.iter().find_map(|peer| match peer.local {
            IpAddr::V4(ipv4) => Some(ipv4),
            IpAddr::V6(_) => None,
        });
        let groups = cluster.groups.iter().filter(|group| group.may_run(number as usize - 1));
        let vips = groups.flat_map(|group| &group.members).filter_map(|member| match member {
            Member::Vip(at) => cluster.vips.get(*at).filter(|vip| vip.routed),
            _ => None,
        });
        let vips = vips.map(|vip| {
            (vip.addresses.iter().map(|cidr| cidr.address).collect(), vip.announcement.clone())
        });
        cluster.bgp.push(Speaker {
            id: id.unwrap_or(number.into()),
            asn,
            bfd,
            peers,
            vips: vips.collect(),
        });
    }
    if !sink.has_errors() {
        vips::validate(sink, cluster, vips);
    }
}

impl Cluster {
    /// A node's BGP settings, if it has peers.
    #[must_use]
    pub fn speaker(&self, node: &Node) -> Option<&Speaker> {
        self.bgp.get(self.node_by_name(&node.name)?).filter(|speaker| !speaker.peers.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANUAL: &str = include_str!("../../../../../docs/configure/bgp.md");

    /// The manual's pair, or its nodes with the active-active group.
    fn parse(is_shared: bool, old: &str, new: &str) -> Result<Cluster, String> {
        let blocks: Vec<_> = MANUAL
            .split("```toml\n")
            .skip(1)
            .filter_map(|block| block.split("```").next())
            .collect();
        let text = if is_shared {
            blocks[0].split("[[service]]").next().unwrap().to_owned() + blocks[1]
        } else {
            blocks[0].to_owned()
        };
        assert!(text.contains(old), "{old}");
        let load = |kind, path: &str| {
            Ok(match (kind, path) {
                (crate::shared::secrets::FileKind::Tokens, _) => {
                    format!("operator {}", "ab".repeat(32))
                }
                (_, "quoted") => "a\"b".to_owned(),
                _ => "0123456789abcdef".repeat(4),
            })
        };
        Cluster::parse("", &text.replace("tls = \"required\"", "").replace(old, new), &load)
            .map_err(|all| all.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn only_the_vip_of_a_clone_is_shared() {
        for is_shared in [false, true] {
            let engine = parse(is_shared, "", "").unwrap().engine(0);
            assert_eq!(engine.resources.last().unwrap().exclusivity.is_gated(), !is_shared);
        }
    }

    #[test]
    fn each_setting_changes_the_hash() {
        let peer =
            ["bfd = false,", "hold_time = \"30s\",", "ttl_security = true,", "multihop = 2,", ""];
        let peer = peer.map(|key| parse(false, "asn = 65000,", &format!("asn = 65000, {key}")));
        let vip = ["communities = [\"no-export\"]", "peers = [\"10.0.1.1\", \"10.0.2.1\"]"];
        let vip = vip.map(|key| parse(false, "routed = true", &format!("routed = true\n{key}")));
        let hashes: std::collections::BTreeSet<_> =
            peer.into_iter().chain(vip).map(|file| file.unwrap().file_hash()).collect();
        assert_eq!(hashes.len(), 7);
    }

    #[test]
    fn routed_vip_without_a_gateway_gives_a_warning() {
        let warns = |port| {
            let notes = parse(false, "gateway = [\"10.0.2.1\"]", port).unwrap().notes;
            notes.iter().any(|note| note.message.contains("node2 has no IPv4 `gateway`"))
        };
        assert!(!warns("gateway = [\"10.0.2.1\"]"));
        assert!(warns("routes = [\"10.0.0.0/16 via 10.0.2.1\"]"));
    }

    #[test]
    fn invalid_peers_and_routed_vips_are_refused() {
        for (is_shared, old, new, why) in [
            (false, "peer = \"10.0.2.1\"", "peer = \"10.0.1.1\"", "not a neighbour of node2"),
            (false, "203.0.113.80/32", "2001:db8::80/128", "has no IPv6 peer"),
            (false, "203.0.113.80/32", "203.0.113.80/24", "single addresses"),
            (false, "203.0.113.80/32", "10.0.1.80/32", "in a network of node1"),
            (false, "asn = 65001", "asn = 0", "reserved"),
            (false, "peer = \"10.0.2.1\"", "peer = \"fe80::1\"", "link-local"),
            (false, "peer = \"10.0.2.1\"", "multihop = 2, peer = \"2001:db8::1\"", "no route"),
            (false, "asn = 65000,", "asn = 65000, hold_time = \"2s\",", "hold time"),
            (
                false,
                "routed = true",
                "routed = true\npeers = [\"10.0.1.1\"]",
                "node2 has no IPv4 peer",
            ),
            (
                false,
                "routed = true",
                "routed = true\npeers = [\"10.0.1.1\", \"10.0.2.1\", \"10.0.3.1\"]",
                "no node has the peer",
            ),
            (
                false,
                "routed = true",
                "routed = true\ncommunities = [\"65536:1\"]",
                "not a community",
            ),
            (false, "rack1.key", "quoted", "double quote"),
            (true, "schedule = \"mh\"", "schedule = \"rr\"", "same server"),
            (true, "schedule = \"mh\"", "schedule = \"mh\"\nsticky = \"5min\"", "same server"),
            (true, "routed = true", "", "cannot be a clone"),
        ] {
            let refusal = parse(is_shared, old, new).unwrap_err();
            assert!(refusal.contains(why), "{new}: {refusal}");
        }
    }
}
