//! Follows the kernel's events about a replica: reports its state, and keeps it connected.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kodo_api::{Bytes, Resync};
use kodo_node::fact::LogClass;
use kodo_node::io::{MirrorProblem, ReplicaState, VolumeFacts};
use kodo_sys::clock;
use kodo_sys::kmsg::Records;
use kodo_sys::poll::{EventBuffer, Interest, Poller};

use super::replica::DrbdState;
use super::{Mirror, State, refusal, status};
use crate::helpers::volume::disk::metadata;
use crate::helpers::volume::mirror::question::FenceAnswer;
use crate::helpers::volume::partition;
use crate::helpers::volume::tools::{SETUP, spawn_piped};

/// Interval at which the disk is read again, until it says what the kernel announced.
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which figures are reported, and a refused connection is tried again.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The kernel takes a moment to release a disk that has failed: so often it is attached again.
const ATTACH_ATTEMPTS: usize = 20;
/// The log has the progress of a resync in steps of so many percent.
const LOG_STEP_PERCENT: u8 = 10;

impl Mirror {
    /// Follows the kernel's events for ever.
    pub(super) fn watch(self: &Arc<Mirror>) {
        loop {
            if let Err(error) = self.follow_events() {
                self.volume.alert(&format!("the kernel's events cannot be read: {error}"));
            }
            clock::sleep(REPORT_INTERVAL);
        }
    }

    fn follow_events(self: &Arc<Mirror>) -> kodo_sys::Result<()> {
        let (mut child, mut output) = spawn_piped(SETUP, &["events2", &self.drbd.name])?;
        let poller = Poller::new()?;
        poller.add(&output, 0, Interest::Read)?;
        let mut ready = EventBuffer::new();
        let mut text = Vec::new();
        let mut buffer = [0; 4096];
        self.state().replica = DrbdState::default();
        let mut wait = None;
        let mut refused = 0;
        // Without the kernel's log only the reasons of refusals are missing.
        let mut records = Records::open().ok();
        loop {
            poller.wait(&mut ready, wait)?;
            if ready.iter().next().is_some() {
                match output.read(&mut buffer)? {
                    0 => return child.wait().map(drop),
                    len => text.extend_from_slice(&buffer[..len]),
                }
                let lines = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
                let lines: Vec<u8> = text.drain(..lines).collect();
                let mut state = self.state();
                String::from_utf8_lossy(&lines)
                    .lines()
                    .for_each(|line| state.replica.apply_event(line));
            } else if wait == Some(REPORT_INTERVAL) {
                // Nothing has changed on the disk. If that hung now, a read would hide its failure.
                self.report(&mut self.state());
                let late = self.state().discards.take_if(|until| clock::boottime() >= *until);
                if late.is_some() && !status::read(self.volume.id.0).connected {
                    self.volume
                        .alert("this replica was not discarded: the replicas did not connect");
                    // This fails only if no attempt to connect is under way.
                    let _ = self.drbd.disconnect(&self.setup);
                }
                self.start_replication();
                if !self.state().replica.is_standalone() {
                    continue;
                }
                self.explain_refusal(records.iter_mut().flatten());
                // The other node may have another key first, while keys are changed. Or it hung as
                // the primary when this one took over, and was reset since.
                refused += 1;
                if let Err(why) = self.connect(refused) {
                    self.volume.alert(&format!("it cannot be connected: {why}"));
                }
            }
            let partition = self.state().partition.clone();
            wait = self.update_state(&partition);
        }
    }

    /// Derives the replica's state from the kernel's events and the disk, and reacts to a failed
    /// disk. Returns the time until the next update, if no event comes first.
    fn update_state(self: &Arc<Mirror>, partition: &Path) -> Option<Duration> {
        let diskless = self.state().replica.is_diskless();
        // Without a lock: the disk may hang.
        let found = if diskless { None } else { metadata(partition).ok().flatten() };
        let mut state = self.state();
        let alone = found.is_some_and(|found| found.alone);
        state.metadata = found.or(state.metadata);
        let was_alone = state.metadata.is_some_and(|last| last.alone);
        if state.replica.is_resyncing() || state.replica.state(alone) == Some(ReplicaState::Synced)
        {
            state.facts.diverged = false;
            state.discards = None;
            state.facts.problem.take_if(|problem| {
                matches!(problem, MirrorProblem::PeerTooSmall | MirrorProblem::Unrelated)
            });
        }
        let is_first = state.facts.problem != Some(MirrorProblem::Unreadable) && !state.is_released;
        let must_stop_resync =
            diskless && is_first && state.replica.is_source() && !self.has_timed_out(&state);
        state.reattaches = diskless && (must_stop_resync || state.reattaches);
        if state.is_barred() {
            state.usability = ReplicaState::Unusable;
        } else if let Some(usability) = state.replica.state(alone).filter(|_| !state.reattaches) {
            state.usability = usability;
        }
        self.publish(&mut state);
        self.report(&mut state);
        // Decide what to do while the lock is held, and do it afterwards.
        let must_disconnect = diskless
            && !state.replica.is_standalone()
            && !state.replica.is_primary()
            && !state.is_released;
        let leaves_peer =
            !diskless && state.replica.is_primary() && state.replica.is_peer_diskless();
        let must_leave_peer =
            !std::mem::replace(&mut state.leaves_peer, leaves_peer) && leaves_peer;
        // DRBD reports the failure of the other disk before it begins a new generation.
        let gets_ahead = state.replica.is_peer_diskless()
            && found.is_some_and(|metadata| metadata.earlier_id.is_none());
        let settled = found.is_none()
            || (state.replica.is_standalone() && alone)
            || (alone == state.replica.peer_is_old() && !gets_ahead);
        let has_old_questions = state.replica.is_connected() && !state.questions.is_empty();
        let must_hold_resync = state.awaits_choice()
            && !state.replica.is_connected()
            && !state.replica.is_standalone();
        let is_resync_source = state.replica.is_source();
        drop(state);
        // If this fails, the next event repeats it.
        if must_hold_resync && self.drbd.disconnect(&self.setup).is_ok() {
            self.volume.alert(&format!(
                "no resync, because the replicas differed: `kodo volume {} discard NODE` starts it",
                self.volume.name
            ));
        }
        if must_leave_peer {
            self.disconnect_diskless_peer();
        }
        if has_old_questions {
            self.drop_old_questions();
        }
        if must_stop_resync {
            self.stop_resync(partition);
        } else if must_disconnect && !is_resync_source {
            self.volume.alert(if was_alone {"the disk with the ONLY current replica has failed: keep it, and see Repairs in docs/configure/volumes.md"} else {"the disk on this node has failed, and is attached again when it answers. If it does not, `kodo disk use` another one"});
            self.disconnect_without_disk();
        }
        (!diskless).then_some(if settled { REPORT_INTERVAL } else { SETTLE_INTERVAL })
    }

    /// Declares two new replicas equal. Call it only after an interval without events, because each
    /// node repeats its state when it has connected. If that packet arrives after the declaration,
    /// DRBD takes the other replica for inconsistent, and sends it no writes. Only a full resync
    /// repairs that: a new connection would take the replicas for equal.
    fn start_replication(&self) {
        let state = self.state();
        let are_new = state.replica.both_new() && state.metadata.is_some_and(|found| found.new);
        let is_peer_left_behind = state.replica.is_peer_left_behind();
        drop(state);
        let started = if are_new && self.setup.first {
            self.drbd.skip_first_sync().map(|()| "both replicas are new: no initial resync")
        } else if is_peer_left_behind {
            self.drbd.invalidate_peer().map(|()| "the other replica gets no writes: full resync")
        } else {
            return;
        };
        match started {
            Ok(text) => self.volume.log(LogClass::INFO, text),
            Err(why) => self.volume.alert(&format!("replication cannot be started: {why}")),
        }
    }

    /// One failed read of a resync makes DRBD detach the disk, even if no file uses that sector.
    /// The only current replica can still serve, as long as no resync reads it. A primary's
    /// requests wait meanwhile.
    fn stop_resync(&self, partition: &Path) {
        let _exclusive = self.connecting();
        self.state().facts.problem = Some(MirrorProblem::Unreadable);
        self.volume.alert(MirrorProblem::Unreadable.text());
        let attach = || {
            self.drbd.attach_disk(partition, false).inspect_err(|_| clock::sleep(SETTLE_INTERVAL))
        };
        let attached = self.drbd.disconnect(&self.setup);
        let attached = attached.and_then(|()| {
            (1..ATTACH_ATTEMPTS).fold(attach(), |result, _| result.or_else(|_| attach()))
        });
        if let Err(why) = attached {
            self.volume.alert(&format!("its disk cannot be attached again: {why}"));
            let mut state = self.state();
            state.reattaches = false;
            state.usability = ReplicaState::Unusable;
            self.publish(&mut state);
        }
    }

    /// Reports the reason of a refused connection, if the kernel has logged one.
    fn explain_refusal(&self, records: impl Iterator<Item = String>) {
        let found = records.filter_map(|record| refusal::problem(&record, self.volume.id.0)).last();
        let mut state = self.state();
        if let Some(problem) = found.filter(|_| state.may_connect() && state.facts.problem != found)
        {
            state.facts.problem = found;
            self.volume.alert(problem.text());
        }
    }

    /// Reports the figures of the replica, and logs resyncs and comparisons.
    fn report(&self, state: &mut State) {
        let status::Status { connected, resync, comparison, differing, .. } =
            status::read(self.volume.id.0);
        let old = state.facts;
        let in_sync = state.usability == ReplicaState::Synced;
        let apart_since = old.apart_since.or(Some(clock::boottime())).filter(|_| !in_sync);
        let size = partition::size(&self.drbd.device());
        // Blocks also differ for a moment when the volume grows or the connection fails.
        let compared = comparison.or(old.comparison).is_some() || old.apart_since.is_some();
        let contested = if state.replica.is_resyncing() {
            false
        } else if in_sync && connected {
            differing > 0 && (old.contested || compared)
        } else {
            old.contested
        };
        state.facts =
            VolumeFacts { size, resync, comparison, differing, apart_since, contested, ..old };
        self.volume.report_facts(state.facts);
        let new_progress = resync.filter(|new| {
            old.resync.is_none_or(|old| old.done / LOG_STEP_PERCENT < new.done / LOG_STEP_PERCENT)
        });
        if let Some(progress) = new_progress.map(Resync::from) {
            let direction = if state.usability == ReplicaState::Unusable { "from" } else { "to" };
            let text = format!(
                "resync {direction} the other node: {} to copy, {progress}",
                Bytes(differing)
            );
            self.volume.log(LogClass::INFO, &text);
        } else if in_sync && old.apart_since.is_some() {
            self.volume.log(LogClass::INFO, "both replicas are in sync");
        } else if in_sync && old.comparison.is_some() && comparison.is_none() {
            match differing {
                0 => self.volume.log(LogClass::INFO, "compared: the replicas are identical"),
                _ => self
                    .volume
                    .alert(&format!("compared: the replicas differ in {}", Bytes(differing))),
            }
        }
    }

    /// Ends questions from before the replicas were connected again. The kernel ignores the
    /// answers.
    fn drop_old_questions(&self) {
        let mut state = self.state();
        let old = core::mem::take(&mut state.questions);
        // All of them came before this check. So if the replicas are connected now, none is a
        // question about the present connection.
        if status::read(self.volume.id.0).connected {
            old.into_iter().for_each(|question| question.answer(FenceAnswer::Stay));
            self.publish(&mut state);
        } else {
            state.questions = old;
        }
    }
}
