//! The problems of a group.

use crate::{AddressConflict, BarCause, Group, GroupState, Problem, Reason, Status};
use kodo_settings::time::span;

pub(super) fn check_group(
    status: &Status,
    group: &Group,
    concerns: &mut Vec<Problem>,
    notes: &mut Vec<String>,
) {
    let name = &group.name;
    let conflicts = status.address_conflicts.iter();
    let conflicts = conflicts.filter(|conflict| conflict.group == *name);
    concerns.extend(conflicts.map(|conflict| {
        Reason::AddressConflict.of(name, address_conflict(status, group, conflict))
    }));
    concerns.extend(placement_problem(status, group).map(|(reason, text)| reason.of(name, text)));
    if group.state == GroupState::Started {
        for member in group.members.iter().filter(|member| member.state == GroupState::Starting) {
            let alternative =
                if status.volumes.is_empty() { "" } else { ", or waits for an export or import" };
            let text = format!(
                "{} is down on {}: it is being restarted{alternative}",
                member.name, status.node
            );
            concerns.push(Reason::GroupUnsettled.of(name, text));
        }
    }
    if !group.managed {
        let consequence = "it is only monitored, and does not fail over";
        concerns.push(
            Reason::Unmanaged.of(
                name,
                format!("{name} is not managed: {consequence}, until `kodo manage {name}`"),
            ),
        );
    }
    if let Some(node) = &group.stuck_on {
        let text = format!(
            "{name} could not be stopped on {node}: it stays blocked there until `kodo cleanup {name}`"
        );
        concerns.push(Reason::GroupStuck.of(name, text));
    }
    let facts = group.placement.iter();
    let banned = facts.flat_map(|facts| &facts.banned);
    let banned = banned.filter(|node| group.stuck_on.as_ref() != Some(*node));
    concerns.extend(banned.filter_map(|node| {
        Some(Reason::GroupBanned.of(name, describe_ban(status, group, node)?).at(node))
    }));
    for node in group.placement.iter().flat_map(|facts| &facts.cut_off) {
        let text = format!(
            "{node} reaches no server of a balancer or route of {name}, or did not until a moment ago: it leaves the clients to other nodes"
        );
        let problem = Reason::CutOff.of(name, text);
        concerns.push(if *node == status.node {
            problem.at(node)
        } else {
            problem.reported_by(node)
        });
    }
    if group.failures > 0 {
        let times = if group.failures == 1 { "time" } else { "times" };
        notes.push(format!("{name} failed {} {times} on {}", group.failures, status.node));
    }
}

/// The sentence about a machine outside the cluster that answers for an address of a group.
fn address_conflict(status: &Status, group: &Group, conflict: &AddressConflict) -> String {
    let AddressConflict { address, mac, .. } = conflict;
    let name = &group.name;
    let node = &status.node;
    let consequence = if group.holder.as_ref() != Some(node) {
        format!("{node} cannot serve {name}")
    } else if group.state == GroupState::Started {
        format!("clients may reach that host instead of {name}")
    } else {
        format!("{name} waits for it on {node}")
    };
    if let Some(server) = &conflict.server {
        return format!(
            "the real server {server} ({mac}) answers ARP for {address}: {consequence}; set arp_ignore=1 \
             and arp_announce=2 there, and keep the address on lo"
        );
    }
    format!(
        "another host, {mac}, answers for {address}: {consequence}; power it off or give it another address"
    )
}

/// Why a group may not run on a node; `None` if another sentence says it already.
fn describe_ban(status: &Status, group: &Group, node: &str) -> Option<String> {
    let name = &group.name;
    let bar = group.barred.filter(|_| node == status.node);
    let why = match bar.map(|bar| (bar.by, bar.left_ms)) {
        Some((BarCause::Address, _)) => {
            let mut known = status.address_conflicts.iter();
            if known.any(|conflict| conflict.group == *name) {
                return None;
            }
            "another host had its address until a moment ago".to_owned()
        }
        Some((BarCause::Failure, left)) => format!(
            "it failed there; fix the cause, then `kodo cleanup {name}`, or wait {}",
            span(left.unwrap_or(0))
        ),
        Some((BarCause::Watchdog, _)) => {
            "it is guarded, and the watchdog there fires too late, or there is none".to_owned()
        }
        Some((BarCause::Copy, _)) => "the replica there is missing, or may be outdated".to_owned(),
        Some((BarCause::Witness, _)) => {
            "that node needs the witness's vote, and gets no answer from it".to_owned()
        }
        Some((BarCause::Unknown, _)) | None => {
            return Some(format!("{name} may not run on {node} at present"));
        }
    };
    Some(format!("{name} may not run on {node} at present: {why}"))
}

/// The reason and the message for a group that is down, or has too few clone instances.
fn placement_problem(status: &Status, group: &Group) -> Option<(Reason, String)> {
    let name = &group.name;
    let this_node = &status.node;
    let waits = group.waits_for.as_ref();
    let waits = waits.map_or(String::new(), |first| format!(": {this_node} waits for {first}"));
    let is_dead = |name: &String| status.is_dead(name);
    if !group.nodes.iter().all(is_dead) {
        let clones = group.clones.filter(|clones| group.nodes.len() < usize::from(*clones))?;
        let nodes = group.nodes.join(", ");
        let text = format!("{name} runs on {nodes} only, and should on {clones} nodes{waits}");
        return Some((Reason::TooFewClones, text));
    }
    let text = match group.holder.as_ref().filter(|_| group.clones.is_none()) {
        None => format!("{name} runs nowhere{waits}"),
        Some(holder) if holder == this_node => {
            format!("{name} is {} on {this_node}", group.state.word())
        }
        Some(holder) if is_dead(holder) => {
            format!("{name} was last seen on {holder}, which is silent")
        }
        Some(holder) if group.stuck_on.is_some() => format!("{name} is blocked on {holder}"),
        Some(holder) => format!("{name} is starting, restarting or stopping on {holder}"),
    };
    Some((Reason::GroupDown, text))
}
