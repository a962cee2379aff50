//! A disk that the first two nodes mirror, and the promises about its data.
//!
//! Owns both replicas and the connection between their kernels, which notice and finish everything
//! at the next tick. A replica that accepts writes gets one after every event. What counts is only
//! whether a replica has every acknowledged write.

use kodo_engine::surface::{ReplicaState, ReplicaStatus};

use crate::judge::{BrokenPromise, CoverageMark};
use crate::setting::{LATENCY, REPLICATION};
use crate::state::{Payload, ResourceOutcome};
use crate::world::World;

/// What is written on a disk about the two replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum DiskFlag {
    /// In sync when it was last written.
    Pair,
    /// The other replica is outdated.
    Alone,
    /// A resync into this replica has not ended.
    Partial,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum DrbdRole {
    Secondary,
    /// Becomes the primary once it may.
    Waiting,
    /// The primary's writes are frozen.
    Frozen,
    Primary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Replica {
    flag: DiskFlag,
    /// It has every acknowledged write.
    has_all_writes: bool,
    /// The other replica has asked or been a primary, since this one became the primary.
    is_overtaken: bool,
    role: DrbdRole,
    /// The engine let it go on alone. The flag is on its way to the disk.
    is_going_alone: bool,
    /// It was frozen when it should have been unmounted, and is as soon as it can.
    is_unmount_pending: bool,
    last_reported: ReplicaStatus,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ReplicationLink {
    Down,
    Synced,
    /// A resync from this node.
    From(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaPair {
    replicas: [Replica; 2],
    link: ReplicationLink,
}

impl ReplicaPair {
    /// Two blank disks.
    pub(crate) fn new() -> ReplicaPair {
        let replica = Replica {
            flag: DiskFlag::Pair,
            has_all_writes: true,
            is_overtaken: false,
            role: DrbdRole::Secondary,
            is_going_alone: false,
            is_unmount_pending: false,
            last_reported: ReplicaStatus::default(),
        };
        ReplicaPair { replicas: [replica; 2], link: ReplicationLink::Down }
    }

    /// Resets a node's replica to what is on its disk, and breaks the connection.
    pub(crate) fn lose_memory(&mut self, n: usize) {
        let Some(replica) = self.replicas.get_mut(n) else { return };
        *replica = Replica {
            flag: replica.flag,
            has_all_writes: replica.has_all_writes,
            ..ReplicaPair::new().replicas[0]
        };
        self.disconnect();
    }

    /// Breaks the connection. A primary that was in sync freezes its writes.
    fn disconnect(&mut self) {
        for replica in &mut self.replicas {
            if replica.role == DrbdRole::Primary && self.link == ReplicationLink::Synced {
                replica.role = DrbdRole::Frozen;
            }
        }
        self.link = ReplicationLink::Down;
    }

    /// The state of a node's replica, as its helper would report it.
    fn status(&self, n: usize) -> ReplicaStatus {
        let replica = &self.replicas[n];
        let target = matches!(self.link, ReplicationLink::From(source) if source != n);
        let state = match replica.flag {
            DiskFlag::Partial => ReplicaState::Unusable,
            _ if target => ReplicaState::Unusable,
            DiskFlag::Alone => ReplicaState::Alone,
            DiskFlag::Pair if self.link == ReplicationLink::Synced => ReplicaState::Synced,
            DiskFlag::Pair => ReplicaState::Unsure,
        };
        let asks =
            matches!(replica.role, DrbdRole::Frozen | DrbdRole::Waiting) && !replica.is_going_alone;
        ReplicaStatus { state, asks, ..ReplicaStatus::default() }
    }

    /// Whether the other node has begun to take a node's volume over. Only that explains a reset.
    pub(crate) fn is_overtaken(&self, n: usize) -> bool {
        self.replicas.get(n).is_some_and(|replica| replica.is_overtaken)
    }

    /// Whether a node cannot unmount, and so holds up the other one, which has begun to take over.
    pub(crate) fn has_frozen_replaced_primary(&self) -> bool {
        self.replicas.iter().any(|replica| replica.role == DrbdRole::Frozen && replica.is_overtaken)
    }
}

impl World<'_> {
    /// Does everything that the two kernels do in one tick.
    pub(crate) fn replicate(&mut self) {
        let Some(mut disks) = self.state.replicas else { return };
        let can_replicate = self.can_replicate();
        match disks.link {
            ReplicationLink::Synced | ReplicationLink::From(_) if !can_replicate => {
                disks.disconnect();
            }
            ReplicationLink::Synced => {
                for replica in &mut disks.replicas {
                    replica.flag = DiskFlag::Pair;
                }
            }
            ReplicationLink::From(source) => {
                disks.replicas[1 - source].has_all_writes = disks.replicas[source].has_all_writes;
                disks.replicas[1 - source].flag = DiskFlag::Pair;
                disks.link = ReplicationLink::Synced;
                self.state.judge.mark(CoverageMark::Resynced);
            }
            ReplicationLink::Down if can_replicate => connect(&mut disks),
            ReplicationLink::Down => {}
        }
        for n in 0..2 {
            let replica = &mut disks.replicas[n];
            if core::mem::take(&mut replica.is_going_alone) && disks.link == ReplicationLink::Down {
                replica.flag = DiskFlag::Alone;
                if replica.role == DrbdRole::Waiting {
                    self.state.judge.mark(CoverageMark::TookAlone);
                    self.report_volume(n, ResourceOutcome::Started);
                } else {
                    self.state.judge.mark(CoverageMark::WentAlone);
                }
                replica.role = DrbdRole::Primary;
            } else if replica.role == DrbdRole::Waiting && disks.link == ReplicationLink::Synced {
                replica.role = DrbdRole::Primary;
                self.report_volume(n, ResourceOutcome::Started);
            }
        }
        self.state.replicas = Some(disks);
        for (n, replica) in disks.replicas.iter().enumerate() {
            if replica.is_unmount_pending && replica.role == DrbdRole::Primary {
                self.unmount(n);
            }
        }
        self.report_replicas();
    }

    /// Whether replication passes.
    fn can_replicate(&self) -> bool {
        let runs = |n: usize| {
            let node = &self.state.nodes[n];
            node.instance.is_some() && node.paused.is_none()
        };
        self.setting.cut_links(self.state.environment.cut) & REPLICATION == 0 && runs(0) && runs(1)
    }

    /// Tells each engine what changed about its replica.
    fn report_replicas(&mut self) {
        let Some(mut disks) = self.state.replicas else { return };
        for n in 0..2 {
            let status = disks.status(n);
            if self.state.nodes[n].instance.is_some() && disks.replicas[n].last_reported != status {
                disks.replicas[n].last_reported = status;
                let incarnation = self.state.nodes[n].incarnations;
                self.deliver_later(n, LATENCY, Payload::ReplicaStatus { status, incarnation });
            }
        }
        self.state.replicas = Some(disks);
    }

    /// Sends a node the outcome of a mount or an unmount.
    fn report_volume(&mut self, n: usize, report: ResourceOutcome) {
        let incarnation = self.state.nodes[n].incarnations;
        self.deliver_later(n, LATENCY, Payload::Volume { report, incarnation });
    }

    /// Makes a node's replica the primary, or lets it wait for that. Fails during a resync.
    pub(crate) fn mount(&mut self, n: usize) {
        let Some(mut disks) = self.state.replicas else { return };
        let other = disks.replicas[1 - n].role;
        if disks.link == ReplicationLink::Synced && other != DrbdRole::Secondary {
            // The other engine is gone, but its kernel still replicates. This freezes it.
            disks.disconnect();
        }
        disks.replicas[1 - n].is_overtaken = other != DrbdRole::Secondary;
        let replica = &mut disks.replicas[n];
        replica.is_overtaken = false;
        if replica.flag == DiskFlag::Partial {
            return self.report_volume(n, ResourceOutcome::StartFailed);
        }
        replica.role = match (disks.link, replica.flag) {
            (ReplicationLink::Down, DiskFlag::Pair) => DrbdRole::Waiting,
            _ => DrbdRole::Primary,
        };
        if replica.role == DrbdRole::Primary {
            self.report_volume(n, ResourceOutcome::Started);
        }
        self.state.replicas = Some(disks);
        self.report_replicas();
    }

    /// Demotes a node's replica. A frozen replica is demoted once its writes continue.
    pub(crate) fn unmount(&mut self, n: usize) {
        let Some(mut disks) = self.state.replicas else { return };
        disks.replicas[n].is_unmount_pending = disks.replicas[n].role == DrbdRole::Frozen;
        if !disks.replicas[n].is_unmount_pending {
            disks.replicas[n].role = DrbdRole::Secondary;
            disks.replicas[n].is_going_alone = false;
            let answers = |payload: &Payload| matches!(payload, Payload::Volume { .. });
            self.state.messages.retain(|message| message.to != n || !answers(&message.payload));
            self.report_volume(n, ResourceOutcome::Stopped);
        }
        self.state.replicas = Some(disks);
        self.report_replicas();
    }

    /// Lets a disconnected replica write alone, if it has asked for that.
    pub(crate) fn go_alone(&mut self, n: usize) {
        if let Some(disks) = &mut self.state.replicas
            && disks.link == ReplicationLink::Down
            && disks.status(n).asks
        {
            disks.replicas[n].is_going_alone = true;
        }
    }

    /// Writes once to every replica that accepts writes, and checks the promises about the data.
    pub(crate) fn write_to_primaries(&mut self) {
        let can_replicate = self.can_replicate();
        let Some(disks) = &mut self.state.replicas else { return };
        let accepts = |n: &usize| {
            let replica = &disks.replicas[*n];
            let node = &self.state.nodes[*n];
            let alone = replica.flag == DiskFlag::Alone && disks.link != ReplicationLink::Synced;
            let runs = node.instance.is_some() && node.paused.is_none();
            replica.role == DrbdRole::Primary
                && runs
                && (alone || (disks.link == ReplicationLink::Synced && can_replicate))
        };
        let writers: Vec<usize> = (0..2).filter(accepts).collect();
        if writers.len() > 1 {
            self.state.judge.record_violation(BrokenPromise::TwoCopies);
        }
        for n in writers {
            if !disks.replicas[n].has_all_writes {
                self.state.judge.record_violation(BrokenPromise::OldCopy);
            }
            disks.replicas[1 - n].has_all_writes &= disks.link == ReplicationLink::Synced;
        }
    }
}

/// Connects both replicas. The kernels compare the generations of their data.
fn connect(disks: &mut ReplicaPair) {
    let both = disks.replicas;
    let source = match both.map(|replica| replica.flag) {
        [DiskFlag::Alone, DiskFlag::Alone] | [DiskFlag::Partial, DiskFlag::Partial] => return,
        [DiskFlag::Alone, _] | [_, DiskFlag::Partial] => Some(0),
        [_, DiskFlag::Alone] | [DiskFlag::Partial, _] => Some(1),
        _ if both[0].has_all_writes == both[1].has_all_writes => None,
        _ => Some(usize::from(both[1].has_all_writes)),
    };
    let primary = |n: usize| both[n].role != DrbdRole::Secondary;
    if (primary(0) && primary(1)) || source.is_some_and(|source| primary(1 - source)) {
        return;
    }
    for (n, replica) in disks.replicas.iter_mut().enumerate() {
        replica.is_going_alone = false;
        if replica.role == DrbdRole::Frozen {
            replica.role = DrbdRole::Primary;
            replica.is_overtaken = false;
        }
        replica.flag = match source {
            None => replica.flag,
            Some(source) if source == n => DiskFlag::Alone,
            Some(_) => DiskFlag::Partial,
        };
    }
    disks.link = source.map_or(ReplicationLink::Synced, ReplicationLink::From);
}
