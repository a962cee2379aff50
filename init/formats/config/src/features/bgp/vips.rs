//! What a routed VIP needs, and what cannot work on one that several nodes announce.

use core::net::IpAddr;
use core::ops::Range;

use kodo_settings::balancer::{Forward, Protocol};

use crate::cluster::{Cluster, Group, Member, Vip};
use crate::diagnostic::DiagnosticSink;

/// A mistake and its remedy.
type Fault = (String, &'static str);

/// Reports each routed VIP that cannot work, and warns of those whose nodes lack a gateway.
/// `places` has the position of each VIP in the file.
pub(super) fn validate(sink: &mut DiagnosticSink<'_>, cluster: &Cluster, places: &[Range<usize>]) {
    for (at, group) in cluster.groups.iter().enumerate() {
        for member in &group.members {
            if let Member::Vip(vip) = *member
                && cluster.vips[vip].routed
                && let Some((what, help)) = announcement_fault(cluster, group, &cluster.vips[vip])
                    .or_else(|| group.clones.and_then(|_| sharing_fault(cluster, at)))
            {
                sink.error(&places[vip], what).help(help);
            } else if let Member::Vip(vip) = *member
                && let Some((node, version)) =
                    node_without_gateway(cluster, group, &cluster.vips[vip])
            {
                sink.warning(&places[vip], format!("{node} has no IPv{version} `gateway` for its answers to the clients of this VIP"))
                    .because("a node learns no routes by BGP, so only clients on its LANs and in its `routes` get an answer")
                    .help(format!("add the router's IPv{version} address to `gateway` in a `lan` port of each node"));
            }
        }
    }
}

/// Finds a node that may announce this routed VIP but has no default route for one of its
/// addresses. Returns the node's name and the IP version, 4 or 6.
fn node_without_gateway<'c>(
    cluster: &'c Cluster,
    group: &Group,
    vip: &Vip,
) -> Option<(&'c str, u8)> {
    let mut nodes =
        cluster.nodes.iter().enumerate().filter(|(at, _)| vip.routed && group.may_run(*at));
    nodes.find_map(|(_, node)| {
        let gateways = || node.nics.iter().flat_map(|nic| &nic.gateways);
        let mut versions = vip.addresses.iter().map(|cidr| cidr.address.is_ipv4());
        let is_ipv4 =
            versions.find(|is_ipv4| gateways().all(|gateway| gateway.is_ipv4() != *is_ipv4))?;
        Some((node.name.as_str(), if is_ipv4 { 4 } else { 6 }))
    })
}

/// Why a node that may run `group` cannot announce this routed VIP; `None` if all of them can.
fn announcement_fault(cluster: &Cluster, group: &Group, vip: &Vip) -> Option<Fault> {
    let is_known = |address: &&IpAddr| {
        cluster.bgp.iter().flat_map(|speaker| &speaker.peers).any(|peer| peer.address == **address)
    };
    if let Some(unknown) = vip.announcement.peers.iter().find(|address| !is_known(address)) {
        return Some((
            format!("no node has the peer {unknown}"),
            "write addresses from the nodes' `bgp`",
        ));
    }
    let nodes = cluster.nodes.iter().enumerate().filter(|(at, _)| group.may_run(*at));
    nodes.flat_map(|node| vip.addresses.iter().map(move |address| (node, address))).find_map(
        |((at, node), cidr)| {
            let name = &node.name;
            let address = cidr.address;
            let (version, single) = if address.is_ipv4() { (4, 32) } else { (6, 128) };
            if cidr.prefix != single {
                Some((
                    format!("a routed VIP has single addresses, not {cidr}"),
                    "write /32 for IPv4, and /128 for IPv6",
                ))
            } else if node.nics.iter().any(|nic| nic.is_on_link(address)) {
                Some((
                    format!("the routed VIP {address} is in a network of {name}"),
                    "choose an address outside the LANs: their hosts would ask by ARP, and miss a failover",
                ))
            } else if !cluster.bgp[at].peers.iter().any(|peer| vip.announcement.goes_to(address, peer.address)) {
                Some((
                    format!("{name} has no IPv{version} peer to announce {address} to"),
                    "add its router to the node's `bgp`, and to the VIP's `peers` if it has any",
                ))
            } else {
                None
            }
        },
    )
}

/// Why several nodes cannot announce the VIPs of the group at position `at` at the same time;
/// `None` if they can.
fn sharing_fault(cluster: &Cluster, at: usize) -> Option<Fault> {
    let group = &cluster.groups[at].name;
    let mut balancers = cluster.balancers.iter().filter(|balancer| balancer.group == *group);
    if let Some(balancer) = balancers
        .clone()
        .find(|balancer| balancer.forward == Forward::Nat || balancer.protocol == Protocol::Ftp)
    {
        Some((
            format!("the balancer `{}` needs all packets of a client on one node", balancer.name),
            "write `forward = \"direct\"` or \"tunnel\", without FTP; or remove `clones`",
        ))
    } else if let Some(balancer) =
        balancers.find(|balancer| balancer.schedule != "mh" || balancer.sticky.is_some())
    {
        Some((
            format!(
                "the nodes would not choose the same server in the balancer `{}`",
                balancer.name
            ),
            "write `schedule = \"mh\"`, without `sticky`: it keeps each client on one server",
        ))
    } else {
        let first =
            cluster.proxies.iter().find(|proxy| proxy.group == *group && !proxy.acme.is_empty())?;
        Some((
            format!("the ACME challenges of the proxy `{}` would reach any node", first.name),
            "use `certificates`, or remove `clones`",
        ))
    }
}
