//! The local replica of a volume: whether it may serve, and whether it may write alone.
//!
//! Two nodes have a replica each. The replication below the engine keeps them in sync, freezes
//! writes when the other replica is out of reach, and asks before it writes alone. One rule
//! answers: a replica may write alone when it is known to be *current*, and the other node, its
//! *partner*, has no *right to promote* any more. While the replicas are in sync, the nodes lend
//! each other that right: [`recorded`] where the arbiter keeps a record, and else [`timed`]. See
//! "Mirrored data" in `docs/internals/protocol.md`.
//!
//! A seized resource has no partner. Its data here is either usable by itself, or not at all.

mod heartbeat;
mod keeper;
mod recorded;
mod report;
mod stored;
mod timed;

use heapless::Vec;

use self::recorded::RecordedRights;
pub(super) use self::stored::StoredVolumes;
use self::timed::TimedRights;
use super::Engine;
use super::outbox::QueuedEffect;
use crate::claims::TenureState;
use crate::codec::SenderState;
use crate::config::Config;
use crate::group::ResourceState;
use crate::record::Arbiter;
use crate::schedule::Timer;
use crate::surface::{
    ActionReason, Event, GroupPhase, MemberState, ReplicaRisk, ReplicaState, ReplicaStatus,
    ResetReason,
};
use crate::types::{GroupId, NodeId, NodeSet, Now, ResourceId};
use crate::{limits, operator, timing};

/// One volume of the cluster, on a node that may or may not have a replica of it.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Replica {
    resource: ResourceId,
    /// [`operator::tag`] of its name.
    volume: u32,
    group: Option<GroupId>,
    partner: Option<NodeId>,
    arbiter: Option<Arbiter>,
    own: ReplicaStatus,
    timed: TimedRights,
    recorded: RecordedRights,
    /// It has every acknowledged write. That stays true while this node holds the group with a
    /// lease.
    is_current: bool,
    /// Nothing from before then shows that it is current.
    unproven_since: Now,
    /// This node's clock may have stalled until then, so no timed right counts from before.
    awake_at: Now,
    /// A mount has begun since `unproven_since`.
    is_mounting: bool,
    /// The volume was mounted, and its unmount is not confirmed.
    is_mounted: bool,
    /// Since when it asks whether it may write alone.
    asked_at: Option<Now>,
    /// When that was answered last. The answer may get lost on its way.
    answered_at: Option<Now>,
    is_wait_logged: bool,
    /// The arbiter has granted a claim of its present record since the replicas were last in sync.
    has_claimed: bool,
    /// The partner is told to give its recorded right up.
    recalls: bool,
    /// Since when it is frozen without a proof, while the partner could serve.
    blocks_since: Option<Now>,
    /// After a start was given up, the connection alone allows no other until then.
    retry_at: Now,
    /// It must not be used, and that was logged.
    is_old: bool,
}

pub(super) type Replicas = Vec<Replica, { limits::VOLUMES }>;

/// The volumes of a node's image. Another cluster file can only regroup them, or leave them out.
pub(super) fn replicas_of_image(config: &Config, now: Now) -> Replicas {
    let volumes = config.resource_ids().filter(|id| config.exclusivity(*id).is_data());
    let replica = |resource: ResourceId| Replica {
        resource,
        volume: operator::tag(&config.resources[resource.index()].name),
        group: None,
        partner: None,
        arbiter: None,
        own: ReplicaStatus::default(),
        timed: TimedRights::new(now),
        recorded: RecordedRights::new(config.keeps_state),
        is_current: false,
        unproven_since: now,
        awake_at: Now::ZERO,
        is_mounting: false,
        is_mounted: false,
        asked_at: None,
        answered_at: None,
        is_wait_logged: false,
        has_claimed: false,
        recalls: false,
        blocks_since: None,
        retry_at: Now::ZERO,
        is_old: false,
    };
    volumes.map(replica).collect()
}

impl Replica {
    fn is_for(&self, resource: ResourceId) -> bool {
        self.group.is_some() && self.resource == resource
    }

    fn mark_not_proven_current(&mut self, now: Now) {
        self.is_current = false;
        self.is_mounting = false;
        self.unproven_since = now;
        self.recorded.claim = None;
    }

    fn is_synced(&self) -> bool {
        self.own.state == ReplicaState::Synced && !self.own.asks
    }
}

impl Engine {
    /// Takes the state of the replica here of a mirrored or seized resource. Others are ignored.
    pub fn handle_replica_status(&mut self, now: Now, resource: ResourceId, status: ReplicaStatus) {
        self.begin_input(now);
        if let Some(replica) = self.replicas.iter_mut().find(|replica| replica.is_for(resource)) {
            let before = core::mem::replace(&mut replica.own, status);
            replica.asked_at = status.asks.then(|| replica.asked_at.unwrap_or(now));
            replica.has_claimed &= !replica.is_synced();
            // After a boot it is unusable until it is attached.
            if status.state == ReplicaState::Unusable && before.state != ReplicaState::Unusable {
                replica.mark_not_proven_current(now);
                replica.timed.give_up();
                replica.recorded.give_up();
            }
            let in_use = match self.resources[resource.index()] {
                ResourceState::Idle => false,
                ResourceState::Running => true,
                _ => before.state == ReplicaState::Synced,
            };
            // Before any heartbeat ends the partner's right: it takes over as from a dead node.
            if in_use && status.state == ReplicaState::Unusable {
                self.outbox.request_reset(ResetReason::DiskLost, Some(resource));
            }
        }
        self.finish_input(now);
    }

    /// Finds each volume's group, partner and arbiter in the active cluster file.
    pub(super) fn locate_replicas(&mut self) {
        for n in 0..self.replicas.len() {
            let is_volume = |id: &ResourceId| {
                self.config.exclusivity(*id).is_data()
                    && operator::tag(&self.config.resources[id.index()].name)
                        == self.replicas[n].volume
            };
            let resource = self.config.resource_ids().find(is_volume);
            let group = resource.and_then(|resource| self.group_of(resource));
            let pair = group.map_or(NodeSet::EMPTY, |id| self.config.replicas(id));
            let me = self.config.me;
            let arbiter = self.config.arbiter(pair);
            let replica = &mut self.replicas[n];
            replica.resource = resource.unwrap_or(replica.resource);
            replica.group = group;
            replica.partner = pair.without(me).lowest().filter(|_| pair.contains(me));
            replica.arbiter = arbiter;
            if arbiter.is_none() && group.is_some() {
                replica.recorded.note_no_arbiter();
            }
        }
    }

    fn replica(&self, id: GroupId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.group == Some(id))
    }

    /// The resource with the data of a group.
    pub(super) fn data_resource(&self, id: GroupId) -> Option<ResourceId> {
        self.replica(id).map(|replica| replica.resource)
    }

    /// Members whose replica must not be used, as far as heard.
    pub(super) fn outdated_replicas(&self, id: GroupId, members: NodeSet) -> NodeSet {
        let is_old = |node: &NodeId| {
            let claim = self.claim_of(*node, id);
            // A deposed holder that cannot unmount has not looked at its replica yet.
            let is_deposed =
                claim.hold == TenureState::Releasing && !self.is_last_holder(*node, id);
            is_deposed || !self.may_have_current_replica(*node, id)
        };
        self.data_resource(id).map_or(NodeSet::EMPTY, |_| members.iter().filter(is_old).collect())
    }

    /// Whether a node's replica could serve, by its last report. True for a group without data.
    pub(super) fn may_have_current_replica(&self, node: NodeId, id: GroupId) -> bool {
        if node == self.config.me || self.data_resource(id).is_none() {
            return !self.is_replica_outdated(id);
        }
        self.replica_report_of(node, id).is_some_and(|(report, _)| report.is_usable)
    }

    /// Whether the replicas of a group that never ran may still be connecting after a boot.
    pub(super) fn is_connecting(&self, now: Now, id: GroupId) -> bool {
        let group = &self.groups[id.index()];
        let has_never_run =
            group.claim.tenure == 0 && group.newest_tenure_of_others(self.config.me).is_none();
        self.data_resource(id).is_some()
            && has_never_run
            && now < self.began + 2 * self.config.timing.linkwait
    }

    /// Whether the group must not start or resume here, because its replica may be old.
    pub(super) fn is_replica_outdated(&self, id: GroupId) -> bool {
        let Some(replica) = self.replica(id) else { return false };
        let group = &self.groups[id.index()];
        if group.claim.may_act() && !group.yielding && !replica.own.asks {
            return false;
        }
        // If the connection is lost by now, the mount asks.
        let is_connected = replica.is_synced()
            && !replica.recorded.is_void(self.config.me)
            && self.schedule.now >= replica.retry_at;
        match replica.own.state {
            ReplicaState::Unusable => true,
            ReplicaState::Alone => false,
            ReplicaState::Synced | ReplicaState::Unsure => {
                !is_connected && !self.is_provably_current(replica)
            }
        }
    }

    /// Whether the record says that only the other replica of a group is current.
    pub(super) fn is_left_behind(&self, id: GroupId) -> bool {
        self.replica(id).is_some_and(|replica| replica.recorded.is_void(self.config.me))
            && self.is_replica_outdated(id)
    }

    /// Whether a replica is current, or a claim would prove that.
    fn is_provably_current(&self, replica: &Replica) -> bool {
        replica.is_current
            || replica.timed.valid_until(self.schedule.now).is_some()
            || (replica.recorded.is_confirmed(self.config.me, replica.own)
                && self.arbiter_answered_recently(replica))
    }

    fn arbiter_answered_recently(&self, replica: &Replica) -> bool {
        let timeout = limits::PING_SILENCE * self.config.timing.deadtime;
        replica.recorded.heard.is_some_and(|heard| self.schedule.now < heard.at + timeout)
    }

    /// Whether a group has mirrored data, and the disk here says that the other replica is
    /// outdated.
    pub(super) fn has_only_current_replica(&self, id: GroupId) -> bool {
        self.replica(id).is_some_and(|replica| {
            replica.partner.is_some() && replica.own.state == ReplicaState::Alone
        })
    }

    /// Whether a group's replica needs permission to write alone, if it loses the other one.
    pub(super) fn may_freeze(&self, id: GroupId) -> bool {
        self.replica(id).is_some_and(|replica| {
            replica.partner.is_some() && replica.own.state != ReplicaState::Alone
        })
    }

    /// Whether a replica asks to write alone, and a node may still have a timed right for it.
    pub(super) fn waits_for_right_of(&self, node: NodeId) -> bool {
        let mut shared = self.replicas.iter().filter(|replica| replica.partner == Some(node));
        shared.any(|replica| replica.own.asks && replica.timed.lent_at().is_some())
    }

    /// Whether a group may resume with its volume still mounted. No mount then shows that the
    /// replica is current, and neither does a right while writes are frozen.
    pub(super) fn may_resume_mounted(&self, id: GroupId) -> bool {
        self.replica(id).is_none_or(|replica| {
            !replica.own.asks
                && (replica.own.state == ReplicaState::Alone || self.is_provably_current(replica))
        })
    }

    /// Whether a group's writes wait for permission or for a disk. Its members can then neither
    /// answer nor stop, so their time limits do not run. A node that shuts down does not wait.
    pub fn is_blocked_by_volume(&self, id: GroupId) -> bool {
        let waits = |own: ReplicaStatus| {
            own.state != ReplicaState::Unusable && (own.asks || own.is_stalled)
        };
        self.replica(id).is_some_and(|replica| waits(replica.own))
            && self.role() != MemberState::Leaving
    }

    /// Notes that a resource is started, if it is a volume.
    pub(super) fn note_mount(&mut self, resource: ResourceId) {
        for replica in self.replicas.iter_mut().filter(|replica| replica.is_for(resource)) {
            replica.is_mounting = true;
        }
    }

    /// Judges a group's replica, and answers its question.
    pub(super) fn update_replica(&mut self, now: Now, id: GroupId) {
        let Some(n) = self.replicas.iter().position(|replica| replica.group == Some(id)) else {
            return;
        };
        if let Some(partner) = self.replicas[n].partner {
            let may_write = self.may_write(now, id, partner);
            self.update_is_current(now, n, may_write);
            self.update_claim_and_recall(n, partner, may_write);
            self.answer_write_alone_request(now, n, id, partner);
            self.handle_frozen_replica(now, n, id, partner);
        }
        let is_old = self.is_replica_outdated(id);
        if core::mem::replace(&mut self.replicas[n].is_old, is_old) != is_old {
            self.outbox.log(Event::ReplicaOld { group: id, yes: is_old });
            self.note_change();
        }
    }

    /// Whether no other node can hold a group at present. After its lease has expired, a node that
    /// could not unmount needs what any start needs. It leaves that to a partner that has taken
    /// over, while that is a member.
    fn may_write(&mut self, now: Now, id: GroupId, partner: NodeId) -> bool {
        let group = &self.groups[id.index()];
        let is_next = self.is_last_holder(self.config.me, id) || !self.is_member(partner);
        self.holds_lease(now)
            && group.claim.may_act()
            && (!group.yielding || (is_next && self.may_take(now, id)))
    }

    /// Works out whether a replica is known to be current.
    fn update_is_current(&mut self, now: Now, n: usize, may_write: bool) {
        let outlasts_takeover = self.partners_release(&self.replicas[n]).waits_long;
        // A lease by `takeover-anyway` does not exclude a holder among the nodes that return.
        let is_outdated = self.replicas[n].own.state != ReplicaState::Alone
            && self.replicas[n]
                .partner
                .is_some_and(|partner| self.live_incarnation(partner).is_some())
            && self.partners_report(&self.replicas[n]).is_some_and(|(report, _)| report.has_mark);
        let replica = &mut self.replicas[n];
        let member = self.resources[replica.resource.index()];
        replica.is_mounted = member == ResourceState::Running
            || (replica.is_mounted && member != ResourceState::Idle);
        let right_ends = replica.timed.valid_until(now);
        self.schedule.set(Timer::Run, right_ends.unwrap_or_default());
        if may_write && !is_outdated {
            // A mount succeeds only with the connection, or with permission.
            let has_mounted = replica.is_mounting
                && member == ResourceState::Running
                && !replica.recorded.is_claimed_by_partner(self.config.me);
            replica.is_current |=
                has_mounted || replica.own.state == ReplicaState::Alone || right_ends.is_some();
            if !outlasts_takeover {
                replica.timed.give_up();
            }
        } else {
            replica.mark_not_proven_current(now);
        }
        if replica.own.state == ReplicaState::Alone {
            replica.recorded.assume_present_record();
        }
        if replica.is_current
            || matches!(replica.own.state, ReplicaState::Synced | ReplicaState::Alone)
        {
            replica.recorded.follow_data(replica.own.data_id);
        }
    }

    /// Whether a heartbeat or a question that was sent after `at` has renewed the lease. So this
    /// node still receives, and has seen the arbiter's clock since.
    fn is_renewed_since(&self, at: Now) -> bool {
        (self.has_quorum_alone() && self.schedule.now >= at)
            || self.lease.is_renewed_since(at, self.config.timing.lease)
    }

    /// Decides what to request from the arbiter and from the partner. A replica that is ahead
    /// claims even if nothing waits for that: it got there by `vouch`, for a resync, by the
    /// partner's consent, or because the other disk has failed.
    fn update_claim_and_recall(&mut self, n: usize, partner: NodeId, may_write: bool) {
        let me = self.config.me;
        let replica = &self.replicas[n];
        let recorded = &replica.recorded;
        let is_alone = replica.own.state == ReplicaState::Alone;
        let is_ahead = replica.own.is_ahead && replica.own.state == ReplicaState::Unsure;
        let asks = replica.asked_at.is_some_and(|at| self.is_renewed_since(at));
        let is_confirmed = recorded.is_confirmed(me, replica.own);
        let is_lent =
            recorded.can_end_partner_right(partner) && !recorded.is_partner_right_over(partner);
        let claims = if replica.is_current {
            recorded.is_arbiter_behind()
                || ((asks || is_alone) && is_lent)
                || ((is_alone || is_ahead) && !replica.has_claimed)
        } else {
            is_confirmed && ((may_write && asks) || (is_ahead && !replica.has_claimed))
        };
        let claim = recorded.generation_to_claim(replica.is_current).filter(|_| claims);
        let recalls =
            (is_alone || (asks && replica.is_current)) && !recorded.is_partner_right_over(partner);
        if (claim, recalls) != (recorded.claim, replica.recalls) {
            self.replicas[n].recorded.claim = claim;
            self.replicas[n].recalls = recalls;
            self.heartbeats.request_extra();
        }
    }

    /// Lets a replica write alone, if it asks and the rule allows it.
    fn answer_write_alone_request(&mut self, now: Now, n: usize, id: GroupId, partner: NodeId) {
        let Replica { asked_at, answered_at, timed, recorded, .. } = self.replicas[n];
        let Some(asked_at) = asked_at else {
            self.replicas[n].answered_at = None;
            self.replicas[n].is_wait_logged = false;
            return;
        };
        if let Some(again) = answered_at.map(|at| at + limits::ANSWER_AGAIN).filter(|at| now < *at)
        {
            return self.schedule.set(Timer::Run, again);
        }
        // An incarnation that leaves in order starts nothing any more, so its timed right is over.
        let has_left = self
            .incarnation(partner)
            .is_some_and(|replica| replica.reported.standing == SenderState::Leaving);
        // Assume the longer right, whichever release the partner runs.
        let duration = timing::with_clock_drift(self.timed_right_duration(id, true));
        let right_ends = timed.lent_at().filter(|_| !has_left).map(|at| at + duration);
        let due = right_ends.map_or(asked_at, |at| at.max(asked_at));
        self.schedule.set(Timer::Run, due);
        if !self.replicas[n].is_current {
            return;
        }
        if self.is_renewed_since(due) && recorded.is_partner_right_over(partner) {
            self.replicas[n].answered_at = Some(now);
            self.schedule.set(Timer::Run, now + limits::ANSWER_AGAIN);
            self.outbox.push(QueuedEffect::GoAlone(self.replicas[n].resource));
            if answered_at.is_none() {
                self.outbox.log(Event::ReplicaAlone { group: id });
            }
        } else if now < due && !core::mem::replace(&mut self.replicas[n].is_wait_logged, true) {
            self.outbox.log(Event::ReplicaWaits { group: id, left: due - now });
        }
    }

    /// Handles a replica that asks, and has no proof. A start is given up. A frozen volume cannot
    /// be unmounted, so it waits as long as that keeps nobody from serving. Then the node resets
    /// itself.
    fn handle_frozen_replica(&mut self, now: Now, n: usize, id: GroupId, partner: NodeId) {
        let replica = self.replicas[n];
        let is_hopeless = replica.own.asks && self.is_replica_outdated(id);
        if is_hopeless && !replica.is_mounted {
            // On the coordinator, a new plan has stopped the group already.
            if self.groups[id.index()].phase == GroupPhase::Starting {
                self.stop_group(now, id, ActionReason::Failover);
            }
            // Each mount freezes a partner that is still the primary. It needs time to unmount.
            if self.resources[replica.resource.index()] != ResourceState::Idle {
                self.replicas[n].retry_at = now + 2 * limits::FREEZE_NOTICED;
            }
        }
        self.schedule.set(Timer::Run, self.replicas[n].retry_at);
        let is_frozen = replica.own.asks && replica.is_mounted;
        // Until the partner runs the group, the replicas may reconnect and let the unmount finish.
        let is_overtaken =
            self.is_last_holder(partner, id) && self.phase_on(partner, id) == GroupPhase::Running;
        // A mount that had the connection when it began cannot be given up either.
        let blocks = is_hopeless
            && self.live_incarnation(partner).is_some()
            && self.may_have_current_replica(partner, id);
        let since = blocks.then(|| replica.blocks_since.unwrap_or(now));
        self.replicas[n].blocks_since = since;
        if (is_frozen && is_overtaken) || since.is_some_and(|at| now >= at + limits::RECONNECT) {
            self.outbox.request_reset(ResetReason::VolumeFrozen, Some(replica.resource));
        }
    }

    /// What keeps the local replica of a mirrored volume from serving, or from surviving a failure.
    pub fn replica_risk(&self, resource: ResourceId) -> Option<ReplicaRisk> {
        let replica = self.replicas.iter().find(|replica| replica.is_for(resource))?;
        let recorded = &replica.recorded;
        let partner = replica.partner?;
        let is_silent = replica.arbiter.is_some() && !self.arbiter_answered_recently(replica);
        match replica.own.state {
            ReplicaState::Unusable => None,
            ReplicaState::Alone => {
                (!recorded.is_partner_right_over(partner)).then_some(ReplicaRisk::Unrecorded)
            }
            _ if replica.is_synced() => None,
            _ if recorded.is_void(self.config.me) && !replica.is_current => {
                Some(ReplicaRisk::LeftBehind)
            }
            _ if is_silent && (recorded.held_right().is_some() || replica.is_current) => {
                Some(ReplicaRisk::AwaitsArbiter)
            }
            _ if self.is_provably_current(replica) && recorded.can_end_partner_right(partner) => {
                Some(ReplicaRisk::AwaitsTakeover)
            }
            _ => Some(ReplicaRisk::Unproven),
        }
    }
}
