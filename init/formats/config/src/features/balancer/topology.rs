//! Checks that packets can reach a balancer's servers, and that their answers reach the clients.

use core::ops::Range;

use kodo_settings::balancer::{Balancer, Endpoint, Forward};
use toml::Spanned;

use crate::cluster::{Cluster, Member, Nic, NicRole, Node};
use crate::diagnostic::DiagnosticSink;

/// Checks one server's address, and gives it the balancer's port if it has none.
pub(super) fn check_server(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    balancer: &Balancer,
    written: &Spanned<Endpoint>,
) -> Option<Endpoint> {
    let Endpoint { address, port } = *written.get_ref();
    let single_port = balancer.ports.first().copied().filter(|_| balancer.ports.len() == 1);
    let nics = cluster.nodes.iter().flat_map(|node| &node.nics);
    let mut cluster_addresses = nics.flat_map(|nic| &nic.addresses).chain(cluster.vip_addresses());
    if address.is_ipv4() != balancer.address.is_ipv4() {
        sink.error(written, "this server and the VIP are of different IP versions")
            .because("the kernel does not copy such connections to the standby")
            .help("use the server's other address, or a `[[proxy]]`");
    } else if address.is_loopback() || cluster_addresses.any(|cidr| cidr.address == address) {
        sink.error(written, "a node of this cluster cannot be a real server")
            .because("both nodes have the balancer's rules, so its packets would loop or be lost")
            .help("use a `[[proxy]]`, or name a service as the `emergency` server");
    } else if port.is_some() && single_port.is_none() {
        sink.error(written, "a balancer with several ports cannot change the port")
            .help("write the address alone")
            .fix(format!("\"{address}\""));
    } else if port.is_some() && port != single_port && balancer.forward != Forward::Nat {
        sink.error(written, "direct routing and tunnels cannot change the port")
            .because("the server gets the client's packet unchanged, and answers the client itself")
            .help("let the server listen on the balancer's port, or write `forward = \"nat\"`");
    } else {
        return Some(Endpoint { address, port: port.or(single_port) });
    }
    None
}

/// Reports the first server that a node of the group cannot use.
pub(super) fn check_routes(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    (balancer, group): (&Balancer, usize),
    servers: &[Spanned<Endpoint>],
) {
    let group = &cluster.groups[group];
    let nodes = (0..cluster.nodes.len()).filter(|at| group.may_run(*at));
    for (node, server) in nodes.flat_map(|at| servers.iter().map(move |server| (at, server))) {
        let node = &cluster.nodes[node];
        let address = server.get_ref().address;
        let name = &node.name;
        let port = port_to(node, server.get_ref());
        let is_neighbour = port.is_some_and(|nic| nic.is_on_link(address));
        let has_gateway = || {
            let mut vips = group.members.iter().filter_map(|member| match member {
                Member::Vip(at) => Some(&cluster.vips[*at].addresses),
                _ => None,
            });
            vips.any(|all| {
                all.iter().any(|vip| port.is_some_and(|nic| nic.is_on_link(vip.address)))
            })
        };
        if port.is_none() {
            sink.error(server, format!("{name} has no route to this server"))
                .help("give each node a port with an address on its LAN, or a `gateway`");
        } else if balancer.forward == Forward::Direct && !is_neighbour {
            sink.error(server, format!("this server is not on a LAN of {name}"))
                .because("direct routing only changes a packet's hardware address")
                .help("give each node an address on that LAN, or write `forward = \"tunnel\"`");
        } else if balancer.forward == Forward::Nat && port.is_some_and(|nic| !nic.forward) {
            sink.error(server, format!("{name} would drop this server's answers"))
                .because("with NAT they return through the node, whose port does not forward")
                .help("write `forward = true` in each node's `[[node.nic]]` that leads to it");
        } else if balancer.forward == Forward::Nat && is_neighbour && !has_gateway() {
            sink.warning(server, "this server has no gateway that fails over")
                .because("with NAT its answers must return through the active node")
                .help(format!(
                    "add a VIP on its LAN to the group `{}`, and make that its default gateway",
                    group.name
                ));
        } else if balancer.forward == Forward::Nat && !is_neighbour && !is_routed(port, address) {
            sink.warning(server, format!("this server is on no LAN of {name}"))
                .because("it is reached by the default gateway, and with NAT its answers must return through the active node")
                .help("correct the address; or add its network to the port's `routes`");
        } else {
            continue;
        }
        return;
    }
}

/// The port through which a node reaches a server.
fn port_to<'n>(node: &'n Node, server: &Endpoint) -> Option<&'n Nic> {
    let reaching = node.nics.iter().filter(|nic| nic.config().next_hop(server.address).is_some());
    reaching
        .min_by_key(|nic| (!nic.is_on_link(server.address), !is_routed(Some(nic), server.address)))
}

/// Whether a port has a static route to an address.
fn is_routed(port: Option<&Nic>, address: core::net::IpAddr) -> bool {
    port.is_some_and(|nic| nic.routes.iter().any(|route| route.to.contains(address)))
}

/// Warns if the nodes cannot share the connection table.
pub(super) fn warn_if_table_is_not_synced(
    sink: &mut DiagnosticSink<'_>,
    first: &Range<usize>,
    cluster: &Cluster,
) {
    let lacks_crossover = |node: &&Node| Cluster::ports(node, NicRole::Crossover).next().is_none();
    // Active-active directors choose the same servers without a shared table.
    let fails_over = |group: &str| {
        cluster.groups.iter().any(|other| other.name == group && other.clones.is_none())
    };
    let needs_table = cluster.runners().count() > 1
        && cluster.balancers.iter().any(|balancer| fails_over(&balancer.group));
    if let Some(node) = cluster.runners().find(lacks_crossover).filter(|_| needs_table) {
        sink.warning(
            first,
            "a failover resets the balancers' connections, and sticky clients may change servers",
        )
        .because(format!(
            "{} has no crossover; the connection table is not authenticated, so it is never \
                 sent over a LAN",
            node.name
        ))
        .help(
            "add a port with `role = \"crossover\"` to each node; with `schedule = \"mh\"`, \
                 most connections survive without one",
        );
    }
}
