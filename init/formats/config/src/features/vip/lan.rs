//! The LAN of a VIP, and whether ARP can move the VIP between the nodes.

use kodo_settings::network::Cidr;
use toml::Spanned;

use crate::cluster::NicRole;
use crate::diagnostic::DiagnosticSink;
use crate::features::node::network::nic::Nic;
use crate::features::node::network::transport::shares_network;
use crate::features::node::{Node, Nodes};
use crate::shared::spelling::AddressRange;

const WHY_ONE_NETWORK: &str =
    "a failover announces the VIP by ARP or NDP, and these do not cross a router";

/// Finds the LAN of a VIP: the `written` one, or the one whose network contains its addresses on
/// every node that runs groups.
pub(super) fn find(
    sink: &mut DiagnosticSink<'_>,
    name: &str,
    list: &[Spanned<AddressRange>],
    written: Option<&Spanned<u8>>,
    nodes: &Nodes,
) -> Option<usize> {
    if !nodes.complete {
        return None;
    }
    let runners: Vec<&Node> = nodes.list.iter().filter(|node| node.runs_groups()).collect();
    let mut lan = match written {
        Some(written) => Some((
            lan_index(sink, written, nodes)
                .and_then(|at| require_one_network(sink, name, written, at, &runners))?,
            written.span(),
        )),
        None => None,
    };
    for range in list {
        let vip = Spanned::new(range.span(), range.get_ref().first);
        let mut own = runners.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
        if written.is_some() && !own.any(|own| own.get_ref().overlaps(vip.get_ref())) {
            continue;
        }
        let here = lan_containing(sink, name, &vip, &runners)?;
        let (first, place) = lan.get_or_insert((here, vip.span()));
        if *first != here {
            sink.error(&vip, format!("the VIP `{name}` has addresses on different LANs"))
                .see(
                    place.clone(),
                    format!("LAN {}, and that address is on LAN {}", *first + 1, here + 1),
                )
                .help("write one VIP for each LAN, and put them into one group");
            return None;
        }
    }
    lan.map(|(lan, _)| lan)
}

/// The n-th LAN ports of these nodes.
fn ports<'n>(nodes: &[&'n Node], lan: usize) -> impl Iterator<Item = (&'n Node, &'n Nic)> {
    nodes.iter().filter_map(move |node| Some((*node, node.ports(NicRole::Lan).nth(lan)?)))
}

/// Converts the `lan` key, counted from 1, to a position from 0. Reports an error and returns
/// `None` if a node lacks that LAN.
pub(super) fn lan_index(
    sink: &mut DiagnosticSink<'_>,
    lan: &Spanned<u8>,
    nodes: &Nodes,
) -> Option<usize> {
    let count = nodes
        .list
        .iter()
        .filter(|node| node.runs_groups())
        .map(|node| node.ports(NicRole::Lan).count())
        .min()?;
    let Some(at) = usize::from(*lan.get_ref()).checked_sub(1).filter(|at| *at < count) else {
        sink.error(lan, format!("there is no LAN {}", lan.get_ref()))
            .help(format!("write 1 to {count}: the position among a node's `lan` ports"));
        return None;
    };
    Some(at)
}

/// Returns `at` if the ports of all nodes on that LAN are in one network. Otherwise reports that
/// ARP cannot move the VIP `name`.
fn require_one_network(
    sink: &mut DiagnosticSink<'_>,
    name: &str,
    lan: &Spanned<u8>,
    at: usize,
    nodes: &[&Node],
) -> Option<usize> {
    let (one, first) = ports(nodes, at).next()?;
    if let Some((other, nic)) = ports(nodes, at).find(|(_, nic)| !shares_network(first, nic)) {
        let one = one.display_name();
        let other = other.display_name();
        sink.error(lan, format!("ARP cannot move the VIP `{name}` between {one} and {other}"))
            .see(&first.span, "this port")
            .see(&nic.span, "and this one are in different networks")
            .because(WHY_ONE_NETWORK)
            .help("connect both nodes to one network, for example by a VLAN");
        return None;
    }
    Some(at)
}

/// The LAN whose network contains an address on all these nodes.
fn lan_containing(
    sink: &mut DiagnosticSink<'_>,
    name: &str,
    vip: &Spanned<Cidr>,
    nodes: &[&Node],
) -> Option<usize> {
    let Cidr { address, prefix } = *vip.get_ref();
    let lan = |node: &Node| {
        node.ports(NicRole::Lan).position(|nic| nic.address_in_network_of(address).is_some())
    };
    let first = lan(nodes.first()?);
    let Some(at) = first.filter(|_| nodes.iter().all(|node| lan(node) == first)) else {
        let problem = match nodes.iter().find(|node| lan(node).is_none()) {
            Some(node) => format!("is not in any LAN network of {}", node.display_name()),
            None => "is in different LANs on the nodes".to_owned(),
        };
        let item = sink.error(vip, format!("the VIP `{name}` {address} {problem}"));
        for nic in nodes.iter().take(2).flat_map(|node| node.ports(NicRole::Lan)) {
            for own in &nic.addresses {
                item.see(own, "a LAN address");
            }
        }
        let share_first_lan =
            ports(nodes, 0).all(|(_, a)| ports(nodes, 0).all(|(_, b)| shares_network(a, b)));
        if share_first_lan {
            item.because("without `lan`, a VIP belongs to the LAN whose network contains it").help(
                "write an unused address of that network; if the LAN carries another network \
                 too, write `lan = 1`",
            )
        } else {
            item
                .because(format!("ARP cannot move it between these nodes: {WHY_ONE_NETWORK}"))
                .help("connect the nodes to one network, for example by a VLAN; or announce it by BGP, with `routed = true`")
        };
        return None;
    };
    let own = ports(nodes, at).find_map(|(_, nic)| nic.address_in_network_of(address));
    if let Some(own) = own.filter(|own| own.get_ref().prefix != prefix) {
        let lan_prefix = own.get_ref().prefix;
        let written = sink.text(vip.span()).trim_matches(['"', '\'']);
        let addresses = written.rsplit_once('/').map_or(written, |(addresses, _)| addresses);
        let fix = format!("\"{addresses}/{lan_prefix}\"");
        sink.error(
            vip,
            format!(
                "the VIP `{name}` has the prefix length /{prefix}, but its LAN is a /{lan_prefix}"
            ),
        )
        .see(own, "the LAN's prefix length")
        .help("write the LAN's prefix length")
        .fix(fix);
    }
    Some(at)
}
