//! A disk that the first two machines mirror, as the kernel's replication does it, and the promises
//! about its data.
//!
//! Owns both replicas: what is on disk, and what each kernel knows of the other one. A kernel
//! notices late that the connection is broken, and its flags reach the disk late. While a primary
//! is connected, a write is acknowledged only when both replicas have it.
//!
//! Each machine whose replica accepts writes is assumed to write all the time. The judge counts the
//! acknowledged writes. [`promise`] has what the nodes owe in return.

mod promise;

use core::time::Duration;

use kodo_node::io::{ActError, Action, Input, ReplicaState, ReplicaStatus, Token, VolumeId};

use crate::clock::At;
use crate::plan::{ClusterVariant, Machine as Name, Wire};
use crate::queue::MachineEvent;
use crate::wires::{INWARD, Network, OTHER_FRAME, OUTWARD};
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// How often a kernel looks at its connection.
const POLL_INTERVAL: Duration = ms(40);
/// The helper reports a stall after this time.
const STALL_REPORT_DELAY: Duration = ms(1500);
/// A primary gives up a connection whose other disk has stalled for this long.
const KO_TIMEOUT: Duration = ms(18_000);
/// The only volume.
const VOLUME: VolumeId = VolumeId(0);
const EINTR: i32 = 4;
const EIO: i32 = 5;

/// What is written on a disk about the two replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DiskFlag {
    /// In sync when it was last written. More is not known.
    #[default]
    Pair,
    /// The other replica is outdated.
    Alone,
    /// A resync into this replica has not ended.
    Partial,
}

/// A kernel's view of the other replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReplicationLink {
    #[default]
    Down,
    Synced,
    /// This replica is sent to the other one.
    Source,
    Target,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DrbdRole {
    #[default]
    Secondary,
    /// Becomes the primary for this request, once it may.
    Waiting(Token),
    /// The primary's writes are frozen.
    Frozen,
    Primary,
}

/// One machine's replica of the volume.
#[derive(Clone, Copy, Debug, Default)]
struct Replica {
    /// On disk: the mark, the newest acknowledged write that it has, and the generation of its
    /// data.
    mark: DiskFlag,
    newest: u64,
    data_id: u32,
    /// The other disk has failed, or this replica has written alone, since they were last in sync.
    is_ahead: bool,
    /// Both replicas were in sync for the stated time, and no exception of promise 16 has occurred
    /// since.
    is_named: bool,
    /// Since when its disk stalls.
    stalled_since: Option<At>,
    /// The rest is lost with the power. The driver has the disk.
    attached: bool,
    /// Its node has been writing to the state partition since before a resync from it ended.
    awaits_disk: bool,
    /// It has detached the disk, because that is broken.
    has_failed: bool,
    /// It has refused the last mount.
    was_refused: bool,
    /// The other replica has asked or been a primary, since this one became the primary.
    is_overtaken: bool,
    /// Since when, and until when at least, the requests of a primary wait.
    blocked_since: Option<At>,
    blocked_until: At,
    /// The helper has noticed that.
    is_stalled: bool,
    /// Since when both replicas are in sync, and all machines reach each other.
    calm_since: Option<At>,
    link: ReplicationLink,
    /// The connection that `link` is about.
    session: u32,
    /// Since when nothing came through, and when the kernel gives the connection up.
    silent: Option<At>,
    role: DrbdRole,
    /// The helper may go on alone, and the flag is on its way to the disk.
    flagging: bool,
    /// The request to unmount a volume that was frozen.
    leaving: Option<Token>,
    /// What PID 1 was told last, and until when earlier reports are on their way.
    last_reported: Option<ReplicaStatus>,
    reported: At,
    /// The newest report that has reached PID 1 was a question.
    is_heard_asking: bool,
}

/// Both replicas, and the count of acknowledged writes.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    replicas: [Replica; 2],
    sessions: u32,
    acknowledged: u64,
}

/// A step of a machine's replication.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// The driver has found the disk.
    Attached,
    /// Look at the connection.
    Poll,
    /// The resync of this connection has ended.
    Synced(u32),
    /// The source's disk no longer says that the other replica is outdated.
    Cleared(u32),
    /// The disk says that the other replica is outdated.
    Flagged,
    /// The volume is mounted.
    Mounted(Token),
    /// The volume is unmounted.
    Unmounted(Token),
    /// PID 1 hears of this state.
    Reported(ReplicaStatus),
}

impl Replica {
    fn status(&self) -> ReplicaStatus {
        let state = match (self.attached, self.mark, self.link) {
            (false, ..) | (_, DiskFlag::Partial, _) | (.., ReplicationLink::Target) => {
                ReplicaState::Unusable
            }
            (_, DiskFlag::Alone, _) => ReplicaState::Alone,
            (.., ReplicationLink::Synced) if !self.is_ahead => ReplicaState::Synced,
            _ => ReplicaState::Unsure,
        };
        let asks = matches!(self.role, DrbdRole::Frozen | DrbdRole::Waiting(_)) && !self.flagging;
        ReplicaStatus {
            state,
            asks,
            is_stalled: self.is_stalled,
            is_ahead: self.is_ahead,
            data_id: self.current_id(),
            earlier_id: (self.is_ahead && self.link != ReplicationLink::Source)
                .then_some(self.data_id),
        }
    }

    /// A replica that is ahead has begun a generation of its own.
    fn current_id(&self) -> u32 {
        self.data_id + u32::from(self.is_ahead)
    }

    fn is_synced(&self) -> bool {
        self.status().state == ReplicaState::Synced
    }

    /// The kernel has lost the other replica. A primary freezes, unless its disk says that the
    /// other replica is outdated.
    fn disconnect(&mut self) {
        if self.role == DrbdRole::Primary && self.link == ReplicationLink::Synced {
            self.role = DrbdRole::Frozen;
        }
        self.link = ReplicationLink::Down;
        self.silent = None;
    }
}

impl World {
    fn replica_mut(&mut self, id: usize) -> &mut Replica {
        let mirror = self.mirror.as_mut();
        &mut mirror.expect("only machines with a mirrored disk have such events").replicas[id]
    }

    /// The machine starts to look for its disk.
    pub(crate) fn attach_replica(&mut self, id: usize) {
        if self.mirror.is_some() && id < 2 {
            let wait = self.machines[id].rng.time(ms(50), ms(900));
            self.schedule_event(id, wait, MachineEvent::Mirror(Step::Attached));
        }
    }

    /// The machine's memory is lost.
    pub(crate) fn reset_replica(&mut self, id: usize) {
        let Some(mirror) = &mut self.mirror else { return };
        if let Some(replica) = mirror.replicas.get_mut(id) {
            let Replica { mark, newest, data_id, is_ahead, is_named, stalled_since, .. } = *replica;
            *replica = Replica {
                mark,
                newest,
                data_id,
                is_ahead,
                // Row: a state partition hangs. It has no right for the new generation yet.
                is_named: is_named && !replica.awaits_disk,
                stalled_since,
                ..Replica::default()
            };
        }
        self.forget_record(id);
    }

    /// Performs a step of a machine's replication, or postpones it while the disk stalls.
    pub(crate) fn run_mirror_step(&mut self, id: usize, step: Step) {
        let now = self.now();
        let faults = self.machines[id].faults;
        let waits = match step {
            Step::Poll | Step::Reported(_) => false,
            Step::Attached => faults.stalled_volume || faults.failed_volume,
            Step::Synced(_) => (0..2).any(|id| self.machines[id].faults.stalled_volume),
            Step::Cleared(_) | Step::Flagged => faults.stalled_volume,
            Step::Mounted(_) | Step::Unmounted(_) => self.is_volume_blocked(id),
        };
        if waits {
            return self.schedule_event(id, POLL_INTERVAL, MachineEvent::Mirror(step));
        }
        match step {
            Step::Attached => {
                self.replica_mut(id).attached = true;
                self.schedule_event(id, POLL_INTERVAL, MachineEvent::Mirror(Step::Poll));
            }
            Step::Poll if self.poll_replica_disk(id) => {
                self.poll_replication_link(id);
                self.track_record(id);
                let wait = POLL_INTERVAL + self.machines[id].rng.time(ms(0), ms(20));
                self.schedule_event(id, wait, MachineEvent::Mirror(Step::Poll));
            }
            Step::Poll => {
                let wait = self.machines[id].rng.time(ms(500), ms(3000));
                self.schedule_event(id, wait, MachineEvent::Mirror(Step::Attached));
            }
            Step::Synced(session) => self.finish_resync(id, session),
            Step::Cleared(session) => {
                let replica = self.replica_mut(id);
                if replica.session == session && replica.link == ReplicationLink::Synced {
                    replica.mark = DiskFlag::Pair;
                }
            }
            Step::Flagged => {
                let replica = self.replica_mut(id);
                if core::mem::take(&mut replica.flagging) {
                    replica.mark = DiskFlag::Alone;
                    replica.is_ahead = true;
                    if let DrbdRole::Waiting(token) = replica.role {
                        self.schedule_mount(id, token);
                    }
                    self.replica_mut(id).role = DrbdRole::Primary;
                    self.finish_pending_unmount(id);
                    self.story.log_machine(now, id, format_args!("its copy goes on alone"));
                }
            }
            Step::Mounted(token) => self.deliver_to_pid1(id, MachineEvent::Done(token, Ok(()))),
            Step::Unmounted(token) => {
                self.replica_mut(id).role = DrbdRole::Secondary;
                self.deliver_to_pid1(id, MachineEvent::Done(token, Ok(())));
            }
            Step::Reported(_) => unreachable!("PID 1's"),
        }
        self.report_replica(id);
    }

    /// Whether a machine's status shows its replica as MAY BE OLD.
    pub(crate) fn is_shown_as_unsure(&self, id: usize) -> bool {
        let replica = self.mirror.as_ref().and_then(|mirror| mirror.replicas.get(id));
        replica
            .and_then(|replica| replica.last_reported)
            .is_some_and(|last_reported| last_reported.state == ReplicaState::Unsure)
    }

    /// Whether the requests of a machine's volume wait, so that its service can neither answer nor
    /// end.
    pub(crate) fn is_volume_blocked(&self, id: usize) -> bool {
        let replica = self.mirror.as_ref().and_then(|mirror| mirror.replicas.get(id));
        replica.is_some_and(|replica| {
            matches!(replica.role, DrbdRole::Primary | DrbdRole::Frozen)
                && replica.attached
                && !self.accepts_writes(id, self.can_replicate())
        })
    }

    /// Notices requests that wait, and detaches a disk that has failed. False if it has done that.
    fn poll_replica_disk(&mut self, id: usize) -> bool {
        let now = self.now();
        let faults = self.machines[id].faults;
        let is_blocked = self.is_volume_blocked(id);
        let timeout = self.files.of(ClusterVariant::Same).volumes[0].disk_timeout;
        let other = *self.replica_mut(1 - id);
        let replica = self.replica_mut(id);
        replica.stalled_since = faults.stalled_volume.then(|| replica.stalled_since.unwrap_or(now));
        replica.blocked_since = is_blocked.then(|| replica.blocked_since.unwrap_or(now));
        replica.blocked_until = if is_blocked { now } else { replica.blocked_until };
        let waits_since = replica.blocked_since.or(replica.stalled_since);
        replica.is_stalled = waits_since.is_some_and(|since| now >= since + STALL_REPORT_DELAY);
        replica.is_overtaken |= other.role != DrbdRole::Secondary || other.mark == DiskFlag::Alone;
        let timed_out = replica.stalled_since.filter(|since| now >= *since + timeout);
        if !faults.failed_volume && timed_out.is_none() {
            return true;
        }
        // Real replication has a moment here in which one replica takes writes alone, without
        // asking.
        let was_connected =
            replica.link == ReplicationLink::Synced && other.session == replica.session;
        let was_written = replica.role == DrbdRole::Primary || other.role == DrbdRole::Primary;
        replica.disconnect();
        replica.attached = false;
        replica.flagging = false;
        replica.is_named = false;
        replica.is_stalled = false;
        self.replica_mut(id).has_failed = faults.failed_volume
            || timed_out.is_some_and(|since| self.is_beyond_path_failover(since));
        self.replica_mut(1 - id).is_ahead |= was_connected && was_written && self.can_replicate();
        self.story.log_machine(now, id, format_args!("its disk is detached"));
        self.finish_pending_unmount(id);
        false
    }

    /// Reports a changed state to PID 1, in order.
    fn report_replica(&mut self, id: usize) {
        let now = self.now();
        let wait = self.machines[id].rng.time(Duration::from_micros(100), ms(8));
        let replica = self.replica_mut(id);
        let status = replica.status();
        if replica.last_reported.replace(status) != Some(status) {
            replica.reported = replica.reported.max(now + wait);
            let at = replica.reported;
            self.schedule_event(id, at - now, MachineEvent::Mirror(Step::Reported(status)));
            self.story.log_machine(now, id, format_args!("its copy: {status:?}"));
        }
    }

    /// Passes a replica's state to PID 1.
    pub(crate) fn deliver_replica_status(&mut self, id: usize, status: ReplicaStatus) {
        self.replica_mut(id).is_heard_asking = status.asks;
        self.step(id, Input::Copy(VOLUME, status));
    }

    /// Whether replication passes between the two machines.
    fn can_replicate(&self) -> bool {
        let joined = |net| {
            self.wires.are_connected(net, 0, 1, OTHER_FRAME)
                && self.wires.are_connected(net, 1, 0, OTHER_FRAME)
        };
        let works = |wire| self.wires.carries(wire, OUTWARD) && self.wires.carries(wire, INWARD);
        let private = match self.plan.cluster.nodes {
            2 => works(Wire::Crossover),
            _ => works(Wire::Private(0)) && works(Wire::Private(1)),
        };
        let cable = self.plan.cluster.private && private && joined(Network::Private);
        let lan = works(Wire::Lan(0)) && works(Wire::Lan(1)) && joined(Network::Lan);
        joined(Network::Mirror)
            && (cable || lan)
            && (0..2).all(|id| self.machines[id].is_kernel_running())
    }

    /// Gives up a connection that is broken, or makes a new one.
    fn poll_replication_link(&mut self, id: usize) {
        let now = self.now();
        let can_replicate = self.can_replicate();
        let link_timeout = self.machines[id].rng.time(ms(100), ms(1500));
        let other = *self.replica_mut(1 - id);
        let replica = self.replica_mut(id);
        if replica.link == ReplicationLink::Down {
            let stalls = replica.stalled_since.or(other.stalled_since).is_some();
            if can_replicate && other.attached && other.link == ReplicationLink::Down && !stalls {
                self.connect(id);
            }
            return;
        }
        let is_knocked_out = replica.role == DrbdRole::Primary
            && other.stalled_since.is_some_and(|since| now >= since + KO_TIMEOUT);
        let broken = is_knocked_out
            || !can_replicate
            || other.session != replica.session
            || other.link == ReplicationLink::Down;
        match (broken, replica.silent) {
            (false, _) => replica.silent = None,
            (true, None) => replica.silent = Some(now + link_timeout),
            (true, Some(until)) if now >= until => replica.disconnect(),
            (true, Some(_)) => {}
        }
    }

    /// Connects both replicas. The kernels compare the generations of their data, so they know
    /// which replica is newer.
    fn connect(&mut self, id: usize) {
        let both = [*self.replica_mut(0), *self.replica_mut(1)];
        let marks = both.map(|replica| replica.mark);
        let primary = both.map(|replica| !matches!(replica.role, DrbdRole::Secondary));
        let equal = both[0].newest == both[1].newest
            && marks == [DiskFlag::Pair; 2]
            && both.iter().all(|replica| !replica.is_ahead);
        let source = match marks {
            // Both went on alone. Nobody may choose one of them but an operator.
            [DiskFlag::Alone, DiskFlag::Alone] | [DiskFlag::Partial, DiskFlag::Partial] => return,
            [DiskFlag::Alone, _] | [_, DiskFlag::Partial] => 0,
            [_, DiskFlag::Alone] | [DiskFlag::Partial, _] => 1,
            _ => {
                usize::from((both[1].newest, both[1].is_ahead) > (both[0].newest, both[0].is_ahead))
            }
        };
        if primary == [true, true] || (!equal && primary[1 - source]) {
            return;
        }
        let now = self.now();
        let wait = self.machines[id].rng.time(ms(200), ms(3000));
        let Some(mirror) = &mut self.mirror else { return };
        mirror.sessions += 1;
        let session = mirror.sessions;
        for (at, replica) in mirror.replicas.iter_mut().enumerate() {
            replica.session = session;
            replica.silent = None;
            replica.flagging = false;
            replica.link = if equal {
                ReplicationLink::Synced
            } else if at == source {
                ReplicationLink::Source
            } else {
                ReplicationLink::Target
            };
            replica.is_named &= equal || at == source;
            if !equal {
                replica.mark = if at == source { DiskFlag::Alone } else { DiskFlag::Partial };
            }
            if replica.role == DrbdRole::Frozen {
                replica.role = DrbdRole::Primary;
            }
        }
        for at in 0..2 {
            self.finish_pending_unmount(at);
            if let DrbdRole::Waiting(token) = self.replica_mut(at).role {
                self.replica_mut(at).role = DrbdRole::Primary;
                self.schedule_mount(at, token);
            }
        }
        let how = if equal { "in sync" } else { "a resync begins" };
        self.story.log_world(now, format_args!("replication connects, {how}"));
        if !equal {
            self.schedule_event(source, wait, MachineEvent::Mirror(Step::Synced(session)));
        }
        self.report_replica(1 - id);
    }

    /// The resync ends on both sides, if its connection still works.
    fn finish_resync(&mut self, id: usize, session: u32) {
        let can_replicate = self.can_replicate();
        let source = *self.replica_mut(id);
        let target = *self.replica_mut(1 - id);
        let whole = [source, target].iter().all(|replica| replica.session == session);
        if !whole
            || source.link != ReplicationLink::Source
            || target.link != ReplicationLink::Target
            || !can_replicate
        {
            return;
        }
        let replica = self.replica_mut(1 - id);
        replica.mark = DiskFlag::Pair;
        replica.newest = source.newest;
        replica.link = ReplicationLink::Synced;
        replica.data_id = source.current_id();
        replica.is_ahead = false;
        let is_writing = self.machines[id].disk.is_busy();
        let replica = self.replica_mut(id);
        replica.link = ReplicationLink::Synced;
        replica.data_id = source.current_id();
        replica.is_ahead = false;
        replica.awaits_disk = is_writing;
        let wait = self.machines[id].rng.time(ms(1), ms(500));
        self.schedule_event(id, wait, MachineEvent::Mirror(Step::Cleared(session)));
        self.report_replica(1 - id);
    }

    /// The engine lets the replica go on alone. The flag is on the disk some time later.
    pub(crate) fn let_replica_go_alone(&mut self, id: usize) {
        let wait = self.machines[id].rng.time(ms(1), ms(60));
        let replica = self.replica_mut(id);
        if replica.link == ReplicationLink::Down && replica.status().asks {
            replica.flagging = true;
            self.schedule_event(id, wait, MachineEvent::Mirror(Step::Flagged));
        }
    }

    /// Ends an unmount that waited for a frozen volume.
    fn finish_pending_unmount(&mut self, id: usize) {
        if let Some(token) = self.replica_mut(id).leaving.take() {
            self.schedule_event(id, ms(2), MachineEvent::Mirror(Step::Unmounted(token)));
        }
    }

    /// An operator vouches for a machine's replica.
    pub(crate) fn vouch(&mut self, id: usize) {
        let replica = self.replica_mut(id);
        if replica.status().asks {
            return self.let_replica_go_alone(id);
        }
        replica.mark = DiskFlag::Alone;
        self.report_replica(id);
    }

    /// The volume of a new primary is mounted.
    fn schedule_mount(&mut self, id: usize, token: Token) {
        let wait = self.machines[id].rng.time(ms(5), ms(150));
        self.schedule_event(id, wait, MachineEvent::Mirror(Step::Mounted(token)));
    }

    /// The helper mounts or unmounts the volume.
    pub(crate) fn run_volume_helper(&mut self, id: usize, token: Token, action: &Action) {
        let refused = MachineEvent::Done(token, Err(ActError::Errno(EIO)));
        if matches!(action, Action::Unmount(_)) {
            let wait = self.machines[id].rng.time(ms(2), ms(80));
            let Replica { role, attached, .. } = *self.replica_mut(id);
            match role {
                DrbdRole::Secondary | DrbdRole::Primary => {
                    self.schedule_event(id, wait, MachineEvent::Mirror(Step::Unmounted(token)));
                }
                DrbdRole::Waiting(mount) => {
                    let replica = self.replica_mut(id);
                    replica.role = DrbdRole::Secondary;
                    replica.flagging = false;
                    let given_up = MachineEvent::Done(mount, Err(ActError::Errno(EINTR)));
                    self.schedule_event(id, ms(0), given_up);
                    self.schedule_event(id, wait, MachineEvent::Mirror(Step::Unmounted(token)));
                }
                DrbdRole::Frozen if !attached => {
                    self.schedule_event(id, wait, MachineEvent::Mirror(Step::Unmounted(token)));
                }
                // The helper hangs until writes go on.
                DrbdRole::Frozen => self.replica_mut(id).leaving = Some(token),
            }
            return self.report_replica(id);
        }
        let other = *self.replica_mut(1 - id);
        let replica = self.replica_mut(id);
        replica.was_refused = replica.status().state == ReplicaState::Unusable;
        replica.is_overtaken = false;
        let replica = *replica;
        if replica.was_refused {
            return self.schedule_event(id, ms(1), refused);
        }
        if replica.link == ReplicationLink::Synced && other.role != DrbdRole::Secondary {
            // The other node's engine is gone, but its kernel still replicates. This freezes it.
            self.replica_mut(id).disconnect();
            self.replica_mut(1 - id).disconnect();
            self.report_replica(1 - id);
        }
        let replica = self.replica_mut(id);
        if replica.link == ReplicationLink::Down && replica.mark == DiskFlag::Pair {
            replica.role = DrbdRole::Waiting(token);
        } else {
            replica.role = DrbdRole::Primary;
            self.schedule_mount(id, token);
        }
        self.report_replica(id);
    }

    /// Writes once to every replica that accepts writes, and checks the promises about the data.
    pub(crate) fn write_to_primaries(&mut self) {
        if self.mirror.is_none() {
            return;
        }
        self.mark_outdated_replicas();
        let now = self.now();
        let can_replicate = self.can_replicate();
        let writes = [0, 1].map(|id| {
            self.machines[id].is_kernel_running() && self.accepts_writes(id, can_replicate)
        });
        if writes == [true; 2] {
            self.checks.record_violation("9", now, "both copies accept writes");
        }
        let Some(mirror) = &mut self.mirror else { return };
        for id in (0..2).filter(|id| writes[*id]) {
            let own = mirror.replicas[id];
            let other = mirror.replicas[1 - id];
            if own.newest != mirror.acknowledged {
                let text = format!("{} writes to an old copy", Name(id));
                self.checks.record_violation("9", now, &text);
            }
            mirror.acknowledged += 1;
            self.facts.record_write(now);
            mirror.replicas[id].newest = mirror.acknowledged;
            if own.link == ReplicationLink::Synced && other.session == own.session {
                mirror.replicas[1 - id].newest = mirror.acknowledged;
            }
        }
    }

    /// Whether a write to a machine's replica is acknowledged now.
    fn accepts_writes(&self, id: usize, can_replicate: bool) -> bool {
        let Some(mirror) = &self.mirror else { return false };
        let own = &mirror.replicas[id];
        let other = &mirror.replicas[1 - id];
        let works = |id: usize| {
            let faults = self.machines[id].faults;
            mirror.replicas[id].attached && !faults.stalled_volume && !faults.failed_volume
        };
        let replicated = can_replicate
            && other.session == own.session
            && other.link != ReplicationLink::Down
            && works(1 - id);
        own.role == DrbdRole::Primary
            && works(id)
            && match own.link {
                ReplicationLink::Synced => replicated,
                ReplicationLink::Down | ReplicationLink::Source => own.mark == DiskFlag::Alone,
                ReplicationLink::Target => false,
            }
    }
}
