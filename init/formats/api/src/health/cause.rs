//! Puts the cause of an outage first, because that is the line which an operator reads.

use crate::{CopyState, Group, Problem, Reason, ReplicaRisk, Severity, Status};

/// Moves the one problem that keeps a group down to the front, and makes it critical.
pub(super) fn put_first(status: &Status, problems: &mut Vec<Problem>) {
    let Some(at) = status.groups.iter().find_map(|group| cause_position(status, group, problems))
    else {
        return;
    };
    let cause = Problem { severity: Some(Severity::Critical), ..problems.remove(at) };
    if cause.reason == Reason::Replica {
        // These follow from it.
        problems.retain(|problem| match problem.reason {
            Reason::NoQuorum => status.holdup.is_some(),
            Reason::GroupBanned => problem.subject != cause.subject || problem.peer != status.node,
            _ => true,
        });
    }
    problems.insert(0, cause);
}

/// The position of the problem that keeps this group from serving, if one does.
fn cause_position(status: &Status, group: &Group, problems: &[Problem]) -> Option<usize> {
    let find = |reason: Reason, subject: &str| {
        problems.iter().position(|problem| problem.reason == reason && problem.subject == subject)
    };
    let is_member = |name: &String| group.members.iter().any(|member| member.name == *name);
    let volume = status.volumes.iter().find(|volume| is_member(&volume.name));
    let is_paused =
        volume.is_some_and(|volume| volume.frozen || (volume.mounted && volume.stalled));
    let is_down = find(Reason::GroupDown, &group.name).is_some()
        && group.holder.as_ref().is_none_or(|holder| status.is_dead(holder));
    if !is_down && !is_paused {
        return None;
    }
    let is_replica_at_fault = volume.is_some_and(|volume| match volume.copy {
        CopyState::Unusable => true,
        CopyState::Unsure => volume.risk != Some(ReplicaRisk::AwaitsTakeover),
        CopyState::InSync | CopyState::Alone | CopyState::Unknown => false,
    });
    let replica = find(Reason::Replica, &group.name);
    let others = [
        (Reason::NoQuorum, ""),
        (Reason::Maintenance, ""),
        (Reason::Unmanaged, &group.name),
        (Reason::GroupBanned, &group.name),
    ];
    // A group that is only paused can have just the first of these causes.
    let mut others = others.into_iter().take(if is_down { 4 } else { 1 });
    replica
        .filter(|_| is_replica_at_fault)
        .or_else(|| others.find_map(|(reason, subject)| find(reason, subject)))
        .or(replica.filter(|_| is_paused))
}

impl Status {
    pub(super) fn is_dead(&self, node: &str) -> bool {
        self.nodes.iter().any(|known| known.name == node && known.role == crate::ClusterRole::Dead)
    }
}
