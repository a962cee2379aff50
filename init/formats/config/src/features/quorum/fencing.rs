//! Checks that the BMCs suit the split-brain policy, and that the other nodes can reach them.

use toml::Spanned;

use crate::cluster::{Fence, SplitBrain};
use crate::diagnostic::DiagnosticSink;
use crate::features::general::ClusterSettings;
use crate::features::node::{self, Nodes};

/// Checks the BMCs of all nodes against each other, and the routes to them.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, general: &ClusterSettings, nodes: &Nodes) {
    let all =
        || nodes.list.iter().flat_map(|node| node.fences.iter().map(move |fence| (node, fence)));
    for (at, (node, fence)) in all().enumerate() {
        let place = fence.span();
        let bmc = fence.get_ref();
        let same = |other: &Fence| {
            (other.address, other.port, &other.system) == (bmc.address, bmc.port, &bmc.system)
        };
        if let Some((other, first)) = all().take(at).find(|(_, other)| same(other.get_ref())) {
            let item = sink.error(&place, format!("{} has the same BMC", other.display_name()));
            item.see(first.span(), "the first one");
            if other.span == node.span {
                item.help("remove one of the two")
            } else {
                item.because(format!(
                    "fencing {} would power off the other node",
                    node.display_name()
                ))
                .help("correct `address`, or `system` if one BMC manages several systems")
            };
        }
        if let Some((owner, own)) = nodes.address_owner(bmc.address) {
            sink.error(
                &place,
                format!("{} is an address of {}", bmc.address, owner.display_name()),
            )
            .see(own, "assigned here")
            .because("a hung machine cannot power itself off; its BMC has a separate address")
            .help("write the BMC's address, which the firmware setup shows");
            continue;
        }
        check_bmc_reachable(sink, nodes, node, fence);
    }
    let policy = general.split_brain.as_ref().map(|policy| *policy.get_ref());
    let mut without_bmc = nodes.list.iter().filter(|node| node.fences.is_empty());
    // Where they decide, a missing one is an error, reported already.
    if let (Some((_, first)), Some(node)) = (all().next(), without_bmc.next())
        && policy != Some(SplitBrain::Fence)
    {
        sink.warning(&node.span, format!("{} cannot be fenced", node.display_name()))
            .see(first.span(), "other nodes have a BMC")
            .help("give it a `[[node.fence]]` as well");
    }
}

/// Reports the first other node that has no route to `fence`, a BMC of the node `of`. Only warns if
/// the BMC has a loopback address.
fn check_bmc_reachable(
    sink: &mut DiagnosticSink<'_>,
    nodes: &Nodes,
    of: &node::Node,
    fence: &Spanned<Fence>,
) {
    let address = fence.get_ref().address;
    if address.is_loopback() {
        sink.warning(
            fence,
            format!("{address} is a loopback address, so every node would contact itself"),
        )
        .help("write the BMC's own IP address");
        return;
    }
    let has_route =
        |node: &node::Node| node.nics.iter().any(|nic| nic.reaches(address) || nic.dhcp.is_some());
    let mut others = nodes.list.iter().filter(|node| node.span != of.span);
    if let Some(lost) = others.find(|node| !has_route(node)) {
        sink.error(fence, format!("{} has no route to {address}", lost.display_name()))
            .see(&lost.span, "none of its NICs is in that network, and it has no gateway")
            .because(format!("it must reach the BMC to fence {}", of.display_name()))
            .help("add an `address` in the BMC's network, or a `gateway`");
    }
}
