//! The arbiters outside the cluster: the ping group and the witness.

use core::net::IpAddr;

use toml::Spanned;

use super::witness::WitnessChecked;
use crate::cluster::{NicRole, SplitBrain};
use crate::diagnostic::Sink;
use crate::features::general::General;
use crate::features::node::{Node, Nodes};
use crate::shared::lists::{Unique, too_many};
use crate::shared::resources::Resources;
use crate::shared::words::and;

/// Checks that `split_brain` has the arbiter that it needs, and that the arbiter's address fits.
/// `readable` tells whether every table of the file could be read.
pub(crate) fn validate(
    sink: &mut Sink<'_>,
    general: &General,
    witness: Option<&WitnessChecked>,
    nodes: &Nodes,
    resources: &Resources,
    readable: bool,
) {
    let policy = general.split_brain.as_ref();
    let limit = kodo_netstack::limits::TARGETS;
    too_many(sink, "ping targets", &general.ping, limit);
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
    let mut seen = Unique::new();
    for target in &general.ping {
        if let Some(first) = seen.insert(*target.get_ref(), target.span()) {
            sink.error(target, format!("{} is listed twice", target.get_ref()))
                .see(first, "here")
                .help("remove one of the two");
        }
        outside(sink, &PING, target, nodes, resources);
    }
    if let Some(address) = witness.and_then(|witness| witness.address.as_ref()) {
        outside(sink, &WITNESS, address, nodes, resources);
    }
}

/// Texts for an address that cannot be an arbiter's.
struct Words {
    nowhere: &'static str,
    inside: &'static str,
    instead: &'static str,
    within_reach: &'static str,
}

const PING: Words = Words {
    nowhere: "is not a usable ping target",
    inside: "the ping targets decide between the nodes, so a node cannot be one of them",
    instead: "write the address of a router or switch on the LAN",
    within_reach: "write a target on the LAN itself, or give the LAN NICs a `gateway`",
};

const WITNESS: Words = Words {
    nowhere: "is not a unicast address on a network",
    inside: "the witness decides between the nodes, so it must not run on one of them",
    instead: "write the address of a third machine that runs `kodo witness`",
    within_reach: "write the address of a machine on the LAN itself, or give the LAN NICs a `gateway`",
};

/// Refuses an address that belongs to the cluster, or that a node cannot reach.
fn outside(
    sink: &mut Sink<'_>,
    words: &Words,
    target: &Spanned<IpAddr>,
    nodes: &Nodes,
    resources: &Resources,
) {
    let address = *target.get_ref();
    if address.is_loopback() || address.is_multicast() || address.is_unspecified() {
        sink.error(target, format!("{address} {}", words.nowhere)).help(words.instead);
        return;
    }
    if let Some((node, own)) = nodes.owner(address) {
        sink.error(target, format!("{address} is {}'s own address", node.title()))
            .see(own, "given here")
            .because(words.inside)
            .help(words.instead);
        return;
    }
    let mut vips = resources.vip_addresses.iter();
    if let Some(vip) = vips.find(|vip| vip.get_ref().address == address) {
        sink.error(target, format!("{address} is a VIP"))
            .see(vip, "given here")
            .because("the active node would always reach it, whatever the state of the network")
            .help(words.instead);
        return;
    }
    if !nodes.complete {
        return;
    }
    // A port with a mistake in its address has its own message.
    let reaches =
        |node: &&Node| node.ports(NicRole::Lan).any(|nic| !nic.sound || nic.reaches(address));
    let lost: Vec<_> = nodes.list.iter().filter(|node| !reaches(node)).collect();
    if !lost.is_empty() {
        let titles: Vec<_> = lost.iter().map(|node| node.title()).collect();
        let item = sink
            .error(target.span(), format!("no route from {} to {address}", and(&titles)))
            .because("no LAN NIC there is in that network, or has a gateway of that address family")
            .help(words.within_reach);
        for node in lost {
            item.see(&node.span, "from here");
        }
    }
}
