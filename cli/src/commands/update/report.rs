//! The facts in a node's status that a rolling upgrade depends on.

use std::time::Duration;

use kodo_api::{ClusterRole, Group, GroupState, ImageDefect, Node, Slots, Status, Trial};

/// One node, as it describes itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) name: String,
    /// Changes with each boot.
    pub(super) boot: Option<String>,
    /// The running image, and the one that boots next.
    pub(super) image: String,
    pub(super) next: Option<String>,
    /// `None` until the node has found its disk.
    pub(super) trial: Option<Trial>,
    /// The node takes sealed uploads, and decides by itself whether it may leave.
    pub(super) guarded: bool,
    pub(super) leaving: bool,
    /// Why the node cancelled its reboot.
    pub(super) cancelled: Option<String>,
    pub(super) defect: Option<String>,
    /// The reason of its last rollback.
    pub(super) rollback: Option<String>,
    /// A group that is not a clone runs, starts or stops on it.
    pub(super) holds: bool,
    /// Why it should not leave, for a node that does not decide that.
    pub(super) obstacle: Option<String>,
    /// The shortest time for which a dead peer has been silent.
    pub(super) peer_silent: Option<Duration>,
}

impl Report {
    pub(super) fn new(status: &Status, slots: &Slots) -> Report {
        let own = status.nodes.iter().find(|node| node.name == status.node);
        let rollback = slots.rollbacks.iter().find(|rollback| rollback.node == status.node);
        let dead = status.nodes.iter().filter(|node| node.role == ClusterRole::Dead);
        Report {
            name: status.node.clone(),
            boot: own.and_then(|node| node.boot.clone()),
            image: slots.image.clone(),
            next: slots.next.clone(),
            trial: (!slots.slot.is_empty()).then_some(slots.trial),
            guarded: slots.guarded,
            leaving: slots.leaving || own.is_some_and(is_leaving),
            cancelled: slots.cancelled.clone(),
            defect: ImageDefect::of(status).map(|defect| defect.to_string()),
            rollback: rollback.map(|rollback| {
                format!("{}\n  {}", rollback.reason, rollback.output).trim_end().to_owned()
            }),
            holds: held(status).next().is_some(),
            obstacle: obstacle(status),
            peer_silent: dead.filter_map(|node| node.silent_ms).min().map(Duration::from_millis),
        }
    }
}

/// The groups that are on the node that answers, except clones.
pub(super) fn held(status: &Status) -> impl Iterator<Item = &Group> {
    let here = |state| !matches!(state, GroupState::Stopped | GroupState::Blocked);
    status.groups.iter().filter(move |group| group.clones.is_none() && here(group.state))
}

fn is_leaving(node: &Node) -> bool {
    node.placement.is_some_and(|facts| facts.leaving)
}

/// A heartbeat is this late only if its sender may be dead. The status does not have the timing.
const LATE_MS: u64 = 2000;

/// Why the node should not leave now, if there is a reason. The status does not show which node may
/// run which group, so every other node must be fit for all groups.
fn obstacle(status: &Status) -> Option<String> {
    if status.witness.as_ref().is_some_and(|witness| !witness.reachable) {
        return Some("the witness does not answer".to_owned());
    }
    if let Some(group) = held(status).find(|group| status.maintenance || !group.managed) {
        return Some(format!("{} is in maintenance or unmanaged", group.name));
    }
    if let Some(volume) = status.volumes.iter().find(|volume| volume.resync.is_some()) {
        return Some(format!("volume {} is being resynchronised", volume.name));
    }
    let holds = held(status).next().is_some();
    let mut others = status.nodes.iter().filter(|node| node.name != status.node);
    others.find_map(|node| {
        let banned = |group: &&Group| {
            let runs = !group.nodes.is_empty();
            runs && group
                .placement
                .as_ref()
                .is_some_and(|placement| placement.banned.contains(&node.name))
        };
        let why = match node.role {
            ClusterRole::Active | ClusterRole::Standby if is_leaving(node) => {
                "is leaving the cluster already".to_owned()
            }
            ClusterRole::Active | ClusterRole::Standby => match status.groups.iter().find(banned) {
                Some(group) => format!("may not run {}", group.name),
                None if node.silent_ms.is_some_and(|ms| ms >= LATE_MS) => "is late".to_owned(),
                None if node.placement.is_some_and(|facts| !facts.reachable) => {
                    "does not reach the public network".to_owned()
                }
                None if holds && (node.standby || node.quarantined) => {
                    "is on standby or in quarantine".to_owned()
                }
                None => return None,
            },
            _ => "is not a cluster member".to_owned(),
        };
        Some(format!("{} {why}", node.name))
    })
}
