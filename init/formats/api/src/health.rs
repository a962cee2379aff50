//! Judges from a status whether the cluster is healthy, and if not, what is wrong.
//!
//! Owns the sentences that the web page, the command and scripts all show, so that they never
//! disagree. Reads one node's status alone and changes nothing in the cluster.

mod cause;
mod fault;
mod files;
mod group;
mod image;
mod list;
mod node;
mod traffic;
mod volume;

pub use self::fault::Fault;
pub use self::files::certificate_concern;
pub use self::image::ImageDefect;

use self::files::check_certificates;
use self::group::check_group;
use self::node::{check_node, takeover_obstacle, witness_concern};
use self::volume::check_volume;
use crate::{ClusterRole, Node, Problem, Reason, Slots, Status};

/// Fills `health`, `concerns`, `problems` and `notes` from the other fields and the node's faults.
pub fn judge(status: &mut Status, faults: &[Fault]) {
    let mut concerns = Vec::new();
    let mut notes = Vec::new();
    let this_node = &status.node;
    if let Some(text) = takeover_obstacle(status) {
        concerns.push(Reason::NoQuorum.of("", text));
    } else if status.view.is_none() {
        let why = "it has just booted, has no quorum, or was excluded by the others";
        concerns
            .push(Reason::NoQuorum.of("", format!("{this_node} is not a cluster member: {why}")));
    }
    if status.maintenance {
        let what = "nothing is started, stopped, moved or failed over";
        concerns.push(
            Reason::Maintenance
                .of("", format!("maintenance is on: {what}, until `kodo maintenance off`")),
        );
    }
    for group in &status.groups {
        check_group(status, group, &mut concerns, &mut notes);
    }
    for node in &status.nodes {
        check_node(status, node, &mut concerns);
    }
    check_network(status, &mut concerns);
    if status.watchdog.is_none() {
        concerns.push(
            Reason::NoWatchdog
                .of("", format!("{this_node} has no watchdog: if it hangs, nothing resets it")),
        );
    }
    for volume in &status.volumes {
        check_volume(status, volume, &mut concerns, &mut notes);
    }
    concerns.extend(status.balancers.iter().flat_map(|balancer| balancer.concerns(status)));
    concerns.extend(load_concerns(status).map(|text| Reason::Overload.of("", text)));
    for Node { name, .. } in &status.nodes {
        concerns.extend(
            status
                .forwarded_connections_warning(name)
                .map(|text| Reason::ConnectionTable.of("", text).at(name)),
        );
    }
    let unfiltered = status.filter.iter().flat_map(|filter| &filter.problem);
    concerns
        .extend(unfiltered.map(|why| Reason::Rules.of("filter", format!("{this_node}: {why}"))));
    check_certificates(status, &mut concerns);
    notes.extend(status.clock.as_ref().and_then(|clock| {
        match (clock.synchronized?, &clock.problem) {
            (true, None) => None,
            (true, Some(problem)) => Some(format!("{this_node}: {problem}")),
            (false, Some(problem)) => {
                Some(format!("{this_node} cannot know the time of day: {problem}"))
            }
            (false, None) => {
                Some(format!("no NTP server answers {this_node}: its time of day may be wrong"))
            }
        }
    }));
    let is_volatile = |active: &crate::ActiveConfiguration| {
        active.number > 0
            && active.applied.as_ref().is_some_and(|applied| {
                applied.storage == crate::Storage::None && applied.install == crate::Install::Done
            })
    };
    if status.active.as_ref().is_some_and(is_volatile) {
        notes.push(format!("{this_node} has no state partition, so a power loss of all nodes can undo `kodo apply`: build an image of the changes, and install it with `kodo update`"));
    }
    let applied = status.active.iter().flat_map(|active| &active.applied);
    concerns.extend(applied.flat_map(|applied| applied.concerns(this_node)));
    concerns.extend(
        status.witness.as_ref().and_then(witness_concern).map(|text| Reason::Witness.of("", text)),
    );
    concerns.extend(status.image.iter().flat_map(Slots::concerns));
    concerns.extend(faults.iter().map(|fault| fault.problem(this_node)));
    for node in &status.nodes {
        if let Some(theirs) = node.release.as_ref().filter(|theirs| **theirs != status.release) {
            let name = &node.name;
            let ours = &status.release;
            notes.push(format!("{name} runs kodo {theirs}, and {this_node} runs {ours}"));
        }
    }
    let counters = &status.counters;
    let rejections = [
        (counters.forged, "signed with a wrong key"),
        (counters.replayed, "that were replayed"),
        (counters.twin, "from a duplicate node"),
    ];
    let rejections = rejections.iter().filter(|(count, _)| *count > 0);
    notes.extend(
        rejections.map(|(count, what)| format!("{this_node} rejected {count} heartbeats {what}")),
    );
    cause::put_first(status, &mut concerns);
    status.notes = notes;
    status.set_problems(concerns);
}

/// Adds a problem for each BGP session that is down, and for each node that is known to be cut off
/// from the public network.
fn check_network(status: &Status, concerns: &mut Vec<Problem>) {
    let this_node = &status.node;
    if !status.reachable {
        concerns.push(
            Reason::Unreachable.of("", format!("{this_node} does not reach the public network")),
        );
    }
    for peering in &status.bgp {
        concerns.extend(peering.problem().map(|why| {
            Reason::PeeringDown.of(&peering.peer.to_string(), format!("{this_node}: {why}"))
        }));
    }
    let is_cut_off = |node: &&Node| {
        node.name != *this_node
            && matches!(node.role, ClusterRole::Active | ClusterRole::Standby)
            && node.placement.is_some_and(|placement| !placement.reachable)
    };
    let session = if status.bgp.is_empty() { "" } else { " has no BGP session, or" };
    for Node { name, .. } in status.nodes.iter().filter(is_cut_off) {
        let text = format!("{name}{session} does not reach the public network: see `kodo net`");
        concerns.push(Reason::Unreachable.of("", text).reported_by(name));
    }
}

/// One sentence for each busy service of the node that sent `status`, and for each limit that this
/// node is near.
fn load_concerns(status: &Status) -> impl Iterator<Item = String> {
    let this_node = &status.node;
    let members = status.groups.iter().flat_map(|group| &group.members);
    let busy = members.filter_map(move |member| {
        Some(format!("{} on {this_node} {}", member.name, member.busy.as_ref()?))
    });
    busy.chain(status.limits.iter().filter_map(|limit| limit.concern(this_node)))
}
