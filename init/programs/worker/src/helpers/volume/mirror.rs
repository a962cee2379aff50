//! This node's replica of a mirrored volume, on the kernel's DRBD: its setup, mount and unmount.
//! The engine decides who may write: see "Mirrored data" in `docs/internals/protocol.md`.
//!
//! [`watch`] follows the kernel's events and reports the state of the replica. [`question`] takes
//! the kernel's questions, which wait for the engine's answer. [`operator`] carries out operators'
//! commands. [`attachment`] gives DRBD its partition, and [`requests`] judges the storage helper's
//! requests for it. [`damage`] examines the replica's data. [`stall`] notices a disk that does not
//! answer, and [`lost_flush`] a fault of DRBD, which [`disconnect`] avoids.

mod attachment;
mod damage;
mod disconnect;
mod drbd;
mod lost_flush;
mod operator;
pub(super) mod question;
mod refusal;
mod replica;
mod requests;
mod stall;
mod status;
mod watch;

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kodo_engine::surface::ActionReason;
use kodo_node::io::{MirrorProblem, ReplicaState, ReplicaStatus, Token, VolumeFacts};
use kodo_processes::volume::{FromVolume, MirrorSetup};
use kodo_settings::disks::Progress;
use kodo_sys::clock;

use self::attachment::Attachment;
use self::drbd::Drbd;
use self::question::PendingQuestion;
use self::replica::DrbdState;
use super::disk::Metadata;
use super::trim::Trim;
use super::usage::UsageMonitor;
use super::{FAILED, Outcome, Volume, VolumeTask, file_system, partition, repair};
use crate::helpers::volume::mirror::question::FenceAnswer;

/// The time for DRBD to learn that the other replica is no longer the primary, after its node has
/// unmounted it.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);
/// Interval at which the replica is examined, and the file system measured.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(3);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub(super) struct Mirror {
    volume: Volume,
    drbd: Drbd,
    setup: MirrorSetup,
    state: Mutex<State>,
    /// Held while connecting, and while a connection must not begin. Taken before `state`.
    connecting: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The device that DRBD has, or had last.
    partition: PathBuf,
    replica: DrbdState,
    usability: ReplicaState,
    /// What the disk said when it was last read.
    metadata: Option<Metadata>,
    /// Since when the regular examination has been reading.
    reads_since: Option<Duration>,
    is_stalled: bool,
    /// For how long the local disk has had requests, and has completed none.
    silence: Duration,
    /// Questions of the kernel that wait for an answer, and the number of the newest one.
    questions: Vec<PendingQuestion>,
    number: u32,
    /// The disk was detached by a read of the resync, and the events of its return have not
    /// arrived.
    reattaches: bool,
    /// The disk was detached on purpose, or has been removed.
    is_released: bool,
    /// This is the primary, and has begun to disconnect from a replica without a disk.
    leaves_peer: bool,
    /// The last question was answered with "go alone".
    went_alone: bool,
    /// The engine is not asked whether this replica may become the primary: a command to unmount
    /// waits, or an operator vouches for it.
    refuses_promotion: bool,
    /// The replicas have diverged, and an operator chose the other one. The command lasts until
    /// then.
    discards: Option<Duration>,
    last_sent: Option<(ReplicaStatus, u32)>,
    facts: VolumeFacts,
}

impl State {
    /// Whether the replica here must not be used, whatever DRBD reports.
    fn is_barred(&self) -> bool {
        // Only an operator chooses between two replicas with different histories.
        self.is_refused() || (self.is_disputed() && !self.replica.is_primary())
    }

    fn is_refused(&self) -> bool {
        matches!(self.facts.problem, Some(MirrorProblem::Damaged | MirrorProblem::SectorSize))
    }

    fn is_disputed(&self) -> bool {
        self.facts.diverged || self.facts.problem == Some(MirrorProblem::Unrelated)
    }

    /// Whether a resync would overwrite blocks that may be the right ones.
    fn awaits_choice(&self) -> bool {
        self.facts.contested && self.usability == ReplicaState::Alone
    }

    fn may_connect(&self) -> bool {
        !self.is_refused()
            && !self.awaits_choice()
            && self.facts.problem != Some(MirrorProblem::Unreadable)
    }
}

impl Mirror {
    pub(super) fn new(volume: Volume, setup: MirrorSetup) -> Arc<Mirror> {
        let facts = VolumeFacts { apart_since: Some(Duration::ZERO), ..VolumeFacts::default() };
        let state = Mutex::new(State { facts, ..State::default() });
        Arc::new(Mirror {
            drbd: Drbd::of(volume.id, setup.disk_timeout),
            volume,
            setup,
            state,
            connecting: Mutex::default(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connecting(&self) -> MutexGuard<'_, ()> {
        self.connecting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends a mount that waits for an answer, because a command to unmount follows. A primary with
    /// frozen writes stays as it is.
    pub(super) fn interrupt(&self) {
        let mut state = self.state();
        state.refuses_promotion = true;
        if !state.replica.is_primary() {
            state.questions.drain(..).for_each(|question| question.answer(FenceAnswer::Stay));
            self.publish(&mut state);
        }
    }

    /// Sets the replica up as soon as its partition exists, and carries out commands.
    pub(super) fn serve(self: &Arc<Mirror>, tasks: &Receiver<VolumeTask>) {
        let kind = self.setup.partition.file_system;
        let interval = self.setup.compare.map_or(Duration::MAX, |days| days * DAY);
        let mut compare_at = clock::boottime().saturating_add(interval);
        let mut attachment = Attachment::new(self);
        let mut mounted = false;
        let mut monitor = UsageMonitor::default();
        let mut trim = Trim::new(kind);
        loop {
            self.watch_comparison();
            if mounted {
                repair::run_if_due(&self.volume, &self.drbd.device(), kind, || {
                    self.require_equal()
                });
            }
            let usage = mounted.then(|| monitor.measure(&self.volume));
            self.state().facts.usage = usage.flatten();
            let wait = if self.volume.repair.step().is_some() { PAUSE } else { EXAMINE_INTERVAL };
            match tasks.recv_timeout(wait) {
                Ok(VolumeTask::DisksChanged) => attachment.handle_disk_change(),
                Ok(VolumeTask::Mount(token, why)) => {
                    mounted = self.handle_mount(token, why, attachment.path());
                }
                Ok(VolumeTask::Unmount(token)) => {
                    let unmount = |_| file_system::unmount(&self.volume, || self.drbd.demote());
                    let done = attachment.path().map_or(Ok(()), unmount);
                    self.state().refuses_promotion = false;
                    mounted &= done.is_err();
                    self.volume.done(token, done);
                }
                Ok(VolumeTask::Operator(token, action)) => {
                    self.execute_command(token, action, mounted);
                }
                Ok(VolumeTask::Ask(question, asker)) => asker.reply(|| {
                    self.reply(&question, &mut attachment, mounted).map(|()| Progress::default())
                }),
                Err(RecvTimeoutError::Timeout) if wait == EXAMINE_INTERVAL => {
                    attachment.examine_or_reattach();
                    let is_synced = self.state().usability == ReplicaState::Synced;
                    if clock::boottime() >= compare_at {
                        compare_at = clock::boottime().saturating_add(interval);
                        // If it cannot begin now, it does the next time.
                        let _ = (self.setup.first && is_synced).then(|| self.drbd.compare());
                    }
                    // Without the other replica, all that is trimmed would be resynced.
                    let may_trim = mounted && is_synced && attachment.may_trim();
                    trim.advance(
                        &self.volume,
                        may_trim.then(|| partition::size(&self.drbd.device())),
                    );
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Answers a command to mount. Returns whether the volume is mounted.
    fn handle_mount(&self, token: Token, reason: ActionReason, partition: Option<PathBuf>) -> bool {
        let partition = partition.ok_or_else(|| "this node has no replica".to_owned());
        let mounted = partition.and_then(|path| self.mount(reason, &path));
        if mounted.is_err() && self.state().refuses_promotion {
            // It was interrupted, which is not an alert.
            self.volume.node.report(&FromVolume::Done(token, Err(FAILED)));
        } else {
            self.volume.done(token, mounted.clone().map(drop));
        }
        if mounted == Ok(true) {
            file_system::grow(&self.drbd.device(), self.setup.partition.file_system, &self.volume);
        }
        mounted.is_ok()
    }

    /// Connects to the other replica. While keys are changed the other node may use another secret.
    /// So both try theirs in turn after refusals, one at half the pace.
    fn connect(&self, refusals: usize) -> Outcome {
        let _exclusive = self.connecting();
        if !self.state().may_connect() {
            return Ok(());
        }
        let secrets = self.volume.node.secrets().replication.clone();
        let turn = (refusals >> u8::from(self.setup.first)) % secrets.len().max(1);
        let discards = self.state().discards.is_some();
        self.drbd.connect(
            &self.setup,
            secrets.get(turn).ok_or("there is no key")?.expose(),
            discards,
        )
    }

    /// Returns whether the file system should grow.
    fn mount(&self, reason: ActionReason, partition: &Path) -> Outcome<bool> {
        // Before the promotion, which may mark the other replica as outdated.
        self.require_sound(partition)?;
        self.state().went_alone = false;
        // After a failover, the other replica rarely gives up that role by itself.
        self.disconnect_if_peer_is_primary(if reason == ActionReason::Failover {
            PAUSE
        } else {
            HANDOVER_TIMEOUT
        });
        self.drbd.promote().or_else(|why| {
            // The kernel may look at the other replica just before the answer takes effect.
            if self.state().went_alone { self.drbd.promote() } else { Err(why) }
        })?;
        repair::mount_unless_due(
            &self.drbd.device(),
            self.setup.partition.file_system,
            &self.volume,
        )
    }

    /// Handles a call of DRBD's usermode helper: `fence-peer` or `split-brain`.
    fn handle_kernel_call(&self, command: &str, question: PendingQuestion) {
        let mut state = self.state();
        match command {
            "fence-peer" if state.refuses_promotion && !state.replica.is_primary() => {
                question.answer(FenceAnswer::Stay);
            }
            "fence-peer" => {
                state.questions.push(question);
                state.number = state.number.wrapping_add(1);
                self.publish(&mut state);
            }
            // Each attempt to connect finds it again.
            "split-brain" if !core::mem::replace(&mut state.facts.diverged, true) => {
                self.volume.alert(&format!(
                    "split brain: each replica has writes that the other lacks, so replication has stopped: see \
                     `kodo volume {}`",
                    self.volume.name
                ));
            }
            _ => {}
        }
    }

    /// The engine's answer to the question with this number. An answer to an older one is ignored:
    /// the replicas were connected in between.
    pub(super) fn go_alone(&self, number: u32) {
        let mut state = self.state();
        if number == state.number {
            state.went_alone = true;
            state.questions.drain(..).for_each(|question| question.answer(FenceAnswer::GoAlone));
            self.publish(&mut state);
        }
    }

    /// Reports to PID 1 the state of this node's replica, and whether a question of the kernel
    /// waits for an answer, if that has changed.
    fn publish(&self, state: &mut State) {
        // The kernel's question and its answer may overtake the event of the lost connection.
        let is_outdated =
            state.usability == ReplicaState::Synced && !status::read(self.volume.id.0).connected;
        let usability = match state.usability {
            _ if state.silence >= self.setup.disk_timeout => ReplicaState::Unusable,
            _ if is_outdated => ReplicaState::Unsure,
            usability => usability,
        };
        let earlier_id = state.metadata.and_then(|found| found.earlier_id);
        let status = ReplicaStatus {
            state: usability,
            asks: !state.questions.is_empty(),
            is_stalled: state.is_stalled,
            is_ahead: earlier_id.is_some(),
            data_id: state.metadata.map_or(0, |found| found.data_id),
            earlier_id,
        };
        let current = Some((status, state.number));
        if state.last_sent != current {
            state.last_sent = current;
            self.volume.node.report(&FromVolume::Copy(self.volume.id, status, state.number));
        }
    }
}
