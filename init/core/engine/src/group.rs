//! The state of this node's groups and their members.
//!
//! The engine's `run` stage changes it. A group's claim is its state for the other nodes; its phase
//! is its state on this node.

use crate::claims::TenureClaim;
use crate::operator::RegisterVersion;
use crate::surface::{ActionReason, GroupPhase, RunState};
use crate::types::{GroupId, NodeId, Now, ResourceId};
use crate::{config, limits};

/// A resource on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ResourceState {
    /// Confirmed down.
    Idle,
    /// A start was requested.
    Starting { by: Now },
    /// It runs.
    Running,
    /// It failed; the supervisor restarts it in place.
    Failed,
    /// Another machine has its address. It comes up by itself once that machine is gone.
    Blocked,
    /// A stop was requested.
    Stopping { by: Now },
    /// A stop failed. It may still act, and nothing more is done to it.
    Stuck,
}

impl ResourceState {
    pub(crate) fn run_state(self) -> RunState {
        match self {
            ResourceState::Idle => RunState::Stopped,
            ResourceState::Starting { .. } => RunState::Starting,
            ResourceState::Running | ResourceState::Failed => RunState::Started,
            ResourceState::Blocked | ResourceState::Stuck => RunState::Blocked,
            ResourceState::Stopping { .. } => RunState::Stopping,
        }
    }
}

/// The time after a move for reachability in which a group must not move for that reason again.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct MoveDamping {
    pub(crate) since: Now,
    pub(crate) lasts: Now,
}

/// Why a group must not run here for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum BanCause {
    /// It failed here.
    Failure,
    /// An address of it could not be bound.
    BindFailed,
    /// Another machine has one of its addresses.
    AddressConflict,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct GroupState {
    pub(crate) phase: GroupPhase,
    /// Since when it is in this phase.
    pub(crate) since: Now,
    /// The reason for the present start or stop.
    pub(crate) reason: ActionReason,
    /// The claim in this node's heartbeats.
    pub(crate) claim: TenureClaim,
    /// This member and all after it are stopped before the start goes on.
    pub(crate) restart_at_member: Option<usize>,
    /// An early start has failed, so none is made until the group has run.
    pub(crate) starts_in_order: bool,
    /// Stopping with the exclusive resources first, all at once.
    pub(crate) yielding: bool,
    /// The exclusive resources must be down by then.
    pub(crate) release_by: Option<Now>,
    pub(crate) failures: u8,
    pub(crate) failed_at: Now,
    /// It must not run here until then.
    pub(crate) banned_until: Option<Now>,
    pub(crate) banned_for: BanCause,
    /// When a failure last banned it.
    pub(crate) banned_at: Now,
    /// How often in a row its ban was lifted because it was down.
    pub(crate) retries: u8,
    /// The newest cleanup that was carried out.
    pub(crate) cleaned: Option<RegisterVersion>,
    /// Newest tenure of each node, as far as heard.
    pub(crate) known: [u64; limits::NODES],
    /// The epoch of the operator's last preference that was fulfilled.
    pub(crate) fulfilled_epoch: u64,
    /// The epoch of the last fulfilled preference that the group has left since.
    pub(crate) abandoned_epoch: u64,
    /// When it last moved because of reachability, and for how long it must not do so again.
    pub(crate) damping: Option<MoveDamping>,
    /// Its last tenure here ended only because the lease expired.
    pub(crate) is_interrupted: bool,
    /// Until then its shared resources keep running, in case the lease returns.
    pub(crate) suspended_until: Option<Now>,
    /// The peer's tenure against which it was kept, so that this is logged once.
    pub(crate) kept: Option<(u64, NodeId)>,
    /// This node's watchdog does not keep the bound of a guarded group, and that was logged.
    pub(crate) unguarded: bool,
    /// The coordinator found no node for it, and logged that.
    pub(crate) unplaced: bool,
    /// It should run here and waits for that group, and that was logged.
    pub(crate) awaits: Option<GroupId>,
    /// The promotion score that the instance here reported.
    pub(crate) promotion: i16,
    /// The score in this node's heartbeats. `None` while the instance must not, or cannot, be
    /// promoted.
    pub(crate) fit: Option<i16>,
    /// Whether this node reaches the servers of its balancers and routes.
    pub(crate) servers: crate::engine::ServerComparison,
}

impl GroupState {
    pub(crate) fn new() -> GroupState {
        GroupState {
            phase: GroupPhase::Idle,
            since: Now::ZERO,
            reason: ActionReason::Start,
            claim: TenureClaim::default(),
            restart_at_member: None,
            starts_in_order: false,
            yielding: false,
            release_by: None,
            failures: 0,
            failed_at: Now::ZERO,
            banned_until: None,
            banned_for: BanCause::Failure,
            banned_at: Now::ZERO,
            retries: 0,
            cleaned: None,
            known: [0; limits::NODES],
            fulfilled_epoch: 0,
            abandoned_epoch: 0,
            damping: None,
            is_interrupted: false,
            suspended_until: None,
            kept: None,
            unguarded: false,
            unplaced: false,
            awaits: None,
            promotion: 0,
            fit: None,
            servers: Default::default(),
        }
    }

    /// The newest tenure of all nodes other than `me`.
    pub(crate) fn newest_tenure_of_others(&self, me: NodeId) -> Option<(u64, NodeId)> {
        let others =
            self.known.iter().enumerate().map(|(n, tenure)| (*tenure, NodeId::from_index(n)));
        others.filter(|(tenure, node)| *tenure > 0 && *node != me).max()
    }
}

/// The resources that must never run on two nodes at once. In a light group, those that are
/// exclusive by themselves. In a guarded group, and in one without any such resource, all.
pub(crate) fn exclusive_resources<'a>(
    config: &'a config::Config,
    group: &'a config::Group,
) -> impl Iterator<Item = ResourceId> + 'a {
    let exclusive = |resource: &ResourceId| config.exclusivity(*resource).is_exclusive();
    let light = !group.guarded && group.members.iter().any(exclusive);
    group.members.iter().copied().filter(move |resource| !light || exclusive(resource))
}
