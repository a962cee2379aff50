//! `[bgp]` and `[[node.bgp]]`: the routers to which nodes announce routed VIPs.

pub mod bird;
mod vips;

use core::net::{IpAddr, Ipv4Addr};
use core::ops::Range;
use core::time::Duration;

use kodo_settings::monitoring::Hidden;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use crate::check::{at_least, take};
use crate::cluster::{Cluster, NicRole, Node};
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::lists::too_many;
use crate::secrets::Loader;
use crate::time::Show;
use crate::value::Text;

/// The most peers of a node.
const PEERS: usize = 8;
/// Bytes of a key for TCP MD5.
const PASSWORD: usize = 80;
/// With a longer interval, BFD would be slower than BGP's own hold time.
const SLOWEST: Duration = Duration::from_secs(3);

#[derive(Debug, Deserialize)]
pub(crate) struct Table {
    asn: Spanned<u32>,
    bfd: Option<Text<Duration>>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PeerTable {
    peer: Text<IpAddr>,
    asn: Spanned<u32>,
    password_file: Option<Spanned<String>>,
}

/// One node's side of its peerings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speaker {
    /// Its BGP identifier.
    pub id: Ipv4Addr,
    /// The cluster's AS number.
    pub asn: u32,
    /// The interval of BFD.
    pub bfd: Duration,
    /// Its routers.
    pub peers: Vec<Peer>,
}

/// A router on one of a node's LANs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its address. It gets the VIPs of this IP version.
    pub address: IpAddr,
    /// The node's address on that LAN.
    pub local: IpAddr,
    /// Its AS number.
    pub asn: u32,
    /// The key for TCP MD5.
    pub password: Option<Hidden>,
}

fn asn(sink: &mut Sink<'_>, number: &Spanned<u32>) -> u32 {
    if [0, 23_456, 65_535, u32::MAX].contains(number.get_ref()) {
        sink.error(number, "this AS number is reserved").help("private ones are 64512 to 65534");
    }
    *number.get_ref()
}

fn peer(
    sink: &mut Sink<'_>,
    table: PeerTable,
    cluster: &Cluster,
    node: &Node,
    load: Loader<'_>,
) -> Option<Peer> {
    let written = take(sink, table.peer)?;
    let address = *written.get_ref();
    let mut own = Cluster::ports(node, NicRole::Lan).flat_map(|it| &it.1.addresses);
    let Some(local) = own.find(|it| it.contains(address) && it.address != address) else {
        sink.error(&written, format!("this peer is no neighbour of {}", node.name))
            .because("BGP and BFD run over one hop")
            .help("write the router's address in the network of one of its `lan` ports");
        return None;
    };
    let password = table.password_file.and_then(|file| {
        let password = crate::monitoring::Reader::new(sink, cluster, load).secret(
            &file,
            "a BGP password",
            1..=PASSWORD,
        )?;
        if password.0.contains(['"', '\\']) {
            sink.error(&file, "BIRD cannot use a password with a double quote or a backslash")
                .help("choose another one");
        }
        Some(password)
    });
    Some(Peer { address, local: local.address, asn: asn(sink, &table.asn), password })
}

/// Reads the tables, of which `peers` has those of each node. `vips` are the places of the VIPs.
pub(crate) fn read(
    sink: &mut Sink<'_>,
    table: Option<Entry<Table>>,
    peers: Vec<Vec<Entry<PeerTable>>>,
    vips: &[Range<usize>],
    cluster: &mut Cluster,
    load: Loader<'_>,
) {
    let Some(Entry { span, value: table, .. }) = table else {
        let routed = cluster.vips.iter().zip(vips).find(|it| it.0.routed).map(|it| it.1);
        if let Some(place) = routed.or(peers.iter().flatten().next().map(|it| &it.span)) {
            sink.error(place, "this needs BGP, and the file has no `[bgp]` table")
                .help("add one, with the cluster's `asn`");
        }
        return;
    };
    let (asn, bfd) =
        (asn(sink, &table.asn), at_least(sink, table.bfd, "bfd", 300, 10).unwrap_or(SLOWEST));
    if bfd > SLOWEST {
        sink.error(&span, "`bfd` is too long").help(format!("write {} or less", Show(SLOWEST)));
    }
    for ((node, tables), number) in cluster.nodes.iter().zip(peers).zip(1u32..) {
        too_many(sink, "BGP peers of one node", &tables, PEERS);
        let mut peers: Vec<Peer> = Vec::new();
        for table in tables {
            let Some(new) = peer(sink, table.value, cluster, node, load) else { continue };
            if peers.iter().any(|it| it.address == new.address) {
                sink.error(&table.span, "this peer is given twice").help("remove one");
            }
            peers.push(new);
        }
        let id = peers.iter().find_map(|it| match it.local {
            IpAddr::V4(it) => Some(it),
            IpAddr::V6(_) => None,
        });
        cluster.bgp.push(Speaker { id: id.unwrap_or(number.into()), asn, bfd, peers });
    }
    if !sink.failed() {
        vips::validate(sink, cluster, vips);
    }
}

impl Cluster {
    /// A node's BGP settings, if it has peers.
    #[must_use]
    pub fn speaker(&self, node: &Node) -> Option<&Speaker> {
        self.bgp.get(self.node_by_name(&node.name)?).filter(|it| !it.peers.is_empty())
    }
}

impl Speaker {
    /// One line for a list of changes.
    pub(crate) fn summary(&self, old: Option<&Speaker>) -> String {
        let peers = self.peers.iter().map(|it| {
            let is_other = old
                .iter()
                .flat_map(|old| &old.peers)
                .any(|old| old.address == it.address && old.password != it.password);
            format!(
                ", {} in AS {}{}",
                it.address,
                it.asn,
                if is_other { " with another password" } else { "" }
            )
        });
        format!("AS {}, BFD {}{}", self.asn, Show(self.bfd), String::from_iter(peers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANUAL: &str = include_str!("../../../docs/bgp.md");

    /// The manual's pair, or its nodes with the active-active group.
    fn parse(is_shared: bool, old: &str, new: &str) -> Result<Cluster, String> {
        let blocks = Vec::from_iter(
            MANUAL.split("```toml\n").skip(1).filter_map(|it| it.split("```").next()),
        );
        let text = if is_shared {
            blocks[0].split("[[service]]").next().unwrap().to_owned() + blocks[1]
        } else {
            blocks[0].to_owned()
        };
        assert!(text.contains(old), "{old}");
        let load = |kind, path: &str| {
            Ok(match (kind, path) {
                (crate::Secret::Tokens, _) => format!("operator {}", "ab".repeat(32)),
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
    fn routed_vip_without_a_gateway_gives_a_warning() {
        let warns = |port| {
            let notes = parse(false, "gateway = [\"10.0.2.1\"]", port).unwrap().notes;
            notes.iter().any(|note| note.message.contains("node2 has no IPv4 `gateway`"))
        };
        assert!(!warns("gateway = [\"10.0.2.1\"]"));
        assert!(warns("routes = [\"10.0.0.0/16 via 10.0.2.1\"]"));
    }

    #[test]
    fn what_cannot_work_is_refused() {
        for (is_shared, old, new, why) in [
            (false, "peer = \"10.0.2.1\"", "peer = \"10.0.1.1\"", "no neighbour of node2"),
            (false, "203.0.113.80/32", "2001:db8::80/128", "has no IPv6 peer"),
            (false, "203.0.113.80/32", "203.0.113.80/24", "single addresses"),
            (false, "203.0.113.80/32", "10.0.1.80/32", "in a network of node1"),
            (false, "asn = 65001", "asn = 0", "reserved"),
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
