//! The arbiters outside the cluster: the ping group and the witness.

use core::net::IpAddr;

use toml::Spanned;

use super::witness::CheckedWitness;
use crate::cluster::{NicRole, SplitBrain};
use crate::diagnostic::DiagnosticSink;
use crate::features::general::ClusterSettings;
use crate::features::node::{Node, Nodes};
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::resources::Resources;
use crate::shared::words::and;

/// Checks that `split_brain` has the arbiter that it needs, and that the arbiter's address fits.
/// `readable` tells whether every table of the file could be read.
pub(crate) fn validate(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    witness: Option<&CheckedWitness>,
    nodes: &Nodes,
    resources: &Resources,
    readable: bool,
) {
    let policy = general.split_brain.as_ref();
    let limit = kodo_netstack::limits::TARGETS;
    refuse_too_many(sink, "ping targets", &general.ping, limit);
    match (policy.map(|policy| (*policy.get_ref(), policy.span())), witness) {
        (Some((SplitBrain::Ping, place)), _) if general.ping_span.is_none() => {
            sink.error(place, "`split_brain = \"ping\"` needs ping targets")
                .because("in a network partition, only a node that reaches a ping target may continue")
                .help("write `ping = [\"192.168.0.1\"]` with addresses that every client depends on: the gateway, the switch");
        }
        (Some((SplitBrain::Witness, place)), None) if readable => {
            sink.error(place, "`split_brain = \"witness\"` needs a witness")
                .because("in a network partition, only the half that gets the witness's vote may \
                     continue")
                .help("write a `[witness]` table with the `address` of a third machine that runs `kodo witness`, and its `key_file`");
        }
        (Some((policy, place)), Some(witness)) if policy != SplitBrain::Witness => {
            sink.error(&witness.span, "this witness is never queried")
                .see(place, "this policy applies instead")
                .because("only one policy decides in a network partition")
                .help("write `split_brain = \"witness\"`, or remove the table");
        }
        _ => {}
    }
    let mut seen = UniqueValues::new();
    for target in &general.ping {
        if let Some(first) = seen.insert(*target.get_ref(), target.span()) {
            sink.error(target, format!("{} is listed twice", target.get_ref()))
                .see(first, "here")
                .help("remove one of the two");
        }
        check_arbiter_address(sink, &PING, target, nodes, resources);
    }
    if let Some(address) = witness.and_then(|witness| witness.address.as_ref()) {
        check_arbiter_address(sink, &WITNESS, address, nodes, resources);
    }
}

/// Texts for an address that cannot be an arbiter's.
struct ArbiterMessages {
    not_unicast: &'static str,
    why_not_a_node: &'static str,
    address_help: &'static str,
    route_help: &'static str,
}

const PING: ArbiterMessages = ArbiterMessages {
    not_unicast: "is not a usable ping target",
    why_not_a_node: "the ping targets decide between the nodes, so a node cannot be one of them",
    address_help: "write the address of a router or switch on the LAN",
    route_help: "write a target on the LAN itself, or give the LAN NICs a `gateway`",
};

const WITNESS: ArbiterMessages = ArbiterMessages {
    not_unicast: "is not a unicast address on a network",
    why_not_a_node: "the witness decides between the nodes, so it must not run on one of them",
    address_help: "write the address of a third machine that runs `kodo witness`",
    route_help: "write the address of a machine on the LAN itself, or give the LAN NICs a `gateway`",
};

/// Refuses an address that belongs to the cluster, or that a node cannot reach.
fn check_arbiter_address(
    sink: &mut DiagnosticSink<'_>,
    words: &ArbiterMessages,
    target: &Spanned<IpAddr>,
    nodes: &Nodes,
    resources: &Resources,
) {
    let address = *target.get_ref();
    if address.is_loopback() || address.is_multicast() || address.is_unspecified() {
        sink.error(target, format!("{address} {}", words.not_unicast)).help(words.address_help);
        return;
    }
    if let Some((node, own)) = nodes.address_owner(address) {
        sink.error(target, format!("{address} is {}'s own address", node.display_name()))
            .see(own, "given here")
            .because(words.why_not_a_node)
            .help(words.address_help);
        return;
    }
    let mut vips = resources.vip_addresses.iter();
    if let Some(vip) = vips.find(|vip| vip.get_ref().address == address) {
        sink.error(target, format!("{address} is a VIP"))
            .see(vip, "given here")
            .because("the active node would always reach it, whatever the state of the network")
            .help(words.address_help);
        return;
    }
    if !nodes.complete {
        return;
    }
    // A port with a mistake in its address has its own message.
    let reaches = |node: &&Node| {
        node.ports(NicRole::Lan).any(|nic| !nic.has_valid_addresses || nic.reaches(address))
    };
    let without_route: Vec<_> = nodes.list.iter().filter(|node| !reaches(node)).collect();
    if !without_route.is_empty() {
        let titles: Vec<_> = without_route.iter().map(|node| node.display_name()).collect();
        let item = sink
            .error(target.span(), format!("no route from {} to {address}", and(&titles)))
            .because("no LAN NIC there is in that network, or has a gateway of that address family")
            .help(words.route_help);
        for node in without_route {
            item.see(&node.span, "from here");
        }
    }
}
