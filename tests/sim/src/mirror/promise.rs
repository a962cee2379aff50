//! Promise 16 by the facts of the world: which replica must be able to serve, and what explains a
//! reset. Nothing here is read from a node. The exceptions are the rows of "When a volume waits" in
//! `docs/internals/storage.md`.

use core::time::Duration;

use kodo_engine::surface::ResetReason;

use super::{DiskFlag, DrbdRole, ReplicationLink};
use crate::plan::{Fault, Policy, Wire};
use crate::world::World;

/// A stall of this length is a SAN's path failover, and no failure.
const PATH_FAILOVER: Duration = Duration::from_secs(120);
/// The stated time, in keepalives: replicas that are in sync for so long are both recorded.
const KEEPALIVES_TO_RECORD: u32 = 8;

impl World {
    /// Whether the cluster has one machine that keeps the record.
    fn has_arbiter(&self) -> bool {
        let cluster = &self.plan.cluster;
        cluster.nodes + usize::from(cluster.policy == Policy::Witness) == 3
    }

    fn has_durable_record(&self) -> bool {
        let cluster = &self.plan.cluster;
        self.has_arbiter() && if cluster.nodes == 2 { cluster.witness_state } else { cluster.disks }
    }

    fn exchange_heartbeats(&self, one: usize, other: usize) -> bool {
        self.heartbeats_pass(one, other) && self.heartbeats_pass(other, one)
    }

    /// Whether packets pass both ways between a machine and the arbiter's.
    fn reaches_arbiter(&self, id: usize) -> bool {
        self.has_arbiter()
            && if self.plan.cluster.nodes == 2 {
                self.reaches(id, Wire::Witness) && self.has_running_witness()
            } else {
                self.exchange_heartbeats(id, 2) && self.machines[2].node.is_some()
            }
    }

    /// Whether a machine's replica must serve, once its node may hold the group.
    pub(crate) fn must_serve(&self, id: usize) -> bool {
        let Some(mirror) = &self.mirror else { return true };
        let replica = &mirror.replicas[id];
        let faults = |id: usize| self.machines[id].faults;
        let has_paused_writes = replica.role == DrbdRole::Frozen
            && self.machines[id].answers_for_vip(0, self.now())
            && self.machines[1 - id].is_pid1_running()
            && self.exchange_heartbeats(0, 1)
            && !faults(1 - id).hung_disk;
        let can_be_confirmed = if self.has_arbiter() {
            // Row: a state partition hangs.
            let hangs =
                faults(id).hung_disk || (self.plan.cluster.nodes == 3 && faults(2).hung_disk);
            self.reaches_arbiter(id) && !hangs
        } else {
            // Row: more than three machines have no record.
            self.plan.cluster.policy == Policy::Fence
        };
        replica.attached
            && replica.newest == mirror.acknowledged
            && (replica.mark == DiskFlag::Alone
                || (replica.link == ReplicationLink::Synced
                    && self.can_replicate()
                    && replica.is_named)
                || (replica.is_named && (can_be_confirmed || has_paused_writes)))
    }

    /// Follows whether each replica is in sync for the stated time, or is left behind.
    pub(super) fn track_record(&mut self, id: usize) {
        let now = self.now();
        let is_lossy =
            |fault: &Fault| matches!(fault, Fault::Rough(..) | Fault::Flap(..) | Fault::Flood(..));
        let is_calm = (0..2).all(|id| self.replica_mut(id).is_synced())
            && self.can_replicate()
            && self.exchange_heartbeats(0, 1)
            && (0..2).all(|id| !self.has_arbiter() || self.reaches_arbiter(id))
            && !self.active_faults().any(is_lossy)
            && !self.is_witness_busy()
            && self.machines.iter().all(|machine| {
                machine.has_met
                    && machine.is_pid1_running()
                    && machine.ports[0].carrier
                    && !machine.disk.is_busy()
            });
        let stated = self.machines[id].config.engine.timing.keepalive * KEEPALIVES_TO_RECORD;
        let is_writing = self.machines[id].disk.is_busy();
        let replica = self.replica_mut(id);
        replica.awaits_disk &= is_writing;
        replica.calm_since = is_calm.then(|| replica.calm_since.unwrap_or(now));
        replica.is_named |= replica.calm_since.is_some_and(|since| now >= since + stated);
    }

    /// Row: a replica is left behind. The other one wants to write alone, and its node can ask for
    /// that.
    pub(super) fn mark_outdated_replicas(&mut self) {
        for id in 0..2 {
            let replica = *self.replica_mut(id);
            let asks = replica.status().asks || replica.is_heard_asking;
            // After `takeover-anyway` it claims the record even if it gets no answers.
            let view = || self.machines[id].node.as_ref()?.engine().view();
            let may_be_allowed = || {
                self.reaches_arbiter(id)
                    || self.exchange_heartbeats(0, 1)
                    || view().is_some_and(|view| !view.written_off.is_empty())
            };
            if replica.mark == DiskFlag::Alone
                || replica.is_ahead
                || replica.flagging
                || (asks && may_be_allowed())
            {
                self.replica_mut(1 - id).is_named = false;
            }
        }
    }

    /// Row: the arbiter has lost its record.
    pub(crate) fn lose_record(&mut self) {
        for replica in self.mirror.iter_mut().flat_map(|mirror| &mut mirror.replicas) {
            replica.is_named = false;
            replica.calm_since = None;
        }
    }

    /// Row: a machine without a state partition or state directory reboots.
    pub(super) fn forget_record(&mut self, id: usize) {
        if self.has_durable_record() && self.plan.cluster.disks {
            return;
        }
        if id < 2 {
            self.replica_mut(id).is_named = false;
        } else if self.has_arbiter() {
            self.lose_record();
        }
    }

    /// Whether its volume explains that a machine resets itself.
    pub(crate) fn explains_reset(&self, id: usize, fatal: ResetReason) -> bool {
        let Some(mirror) = self.mirror.as_ref().filter(|_| id < 2) else { return false };
        let own = &mirror.replicas[id];
        let other = &mirror.replicas[1 - id];
        let is_blocked =
            own.is_heard_asking || own.blocked_until + super::POLL_INTERVAL * 4 > self.now();
        match fatal {
            // Row: the active node's disk fails.
            ResetReason::DiskLost => own.has_failed,
            // Row: the other node has taken over, or waits to do so.
            ResetReason::VolumeFrozen => {
                is_blocked
                    && (own.is_overtaken || (other.attached && self.exchange_heartbeats(0, 1)))
            }
            // Row: a guarded group loses its lease, or the node is shut down, while writes are
            // paused.
            ResetReason::ReleaseOverdue => is_blocked && self.plan.cluster.guarded(0),
            ResetReason::StopFailed => is_blocked && self.machines[id].is_shutting_down,
            ResetReason::HelperLost | ResetReason::RequestLost | ResetReason::Drill => false,
        }
    }

    /// Whether a disk that has stalled since then counts as broken.
    pub(super) fn is_beyond_path_failover(&self, since: Duration) -> bool {
        self.now() > since + PATH_FAILOVER
    }

    /// Whether the kernel has refused a machine's last mount.
    pub(crate) fn explains_failed_mount(&self, id: usize) -> bool {
        self.mirror
            .as_ref()
            .and_then(|mirror| mirror.replicas.get(id))
            .is_some_and(|replica| replica.was_refused)
    }
}
