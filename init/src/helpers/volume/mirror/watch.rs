//! Follows the kernel's events about a copy: reports its state, and keeps it connected.

use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use kodo_api::{Bytes, Resync};
use kodo_engine::surface::Level;
use kodo_node::io::{CopyState, VolumeFacts};
use kodo_sys::clock;
use kodo_sys::poll::{Interest, Poller, Ready};

use super::replica::Replica;
use super::{Mirror, State, status};
use crate::helpers::volume::disk::metadata;
use crate::helpers::volume::partition;
use crate::helpers::volume::tools::{SETUP, follow};

/// Interval at which the disk is read again, until it says what the kernel announced.
const SETTLES: Duration = Duration::from_millis(100);
/// Interval at which figures are reported, and a refused connection is tried again.
const AGAIN: Duration = Duration::from_secs(2);
/// The log has the progress of a resync in steps of so many percent.
const STEP: u8 = 10;

impl Mirror {
    /// Follows the kernel's events for ever.
    pub(super) fn watch(&self, partition: &Path) {
        loop {
            if let Err(error) = self.follow(partition) {
                self.volume.alert(&format!("the kernel's events cannot be read: {error}"));
            }
            clock::sleep(AGAIN);
        }
    }

    fn follow(&self, partition: &Path) -> kodo_sys::Result<()> {
        let (mut child, mut output) = follow(SETUP, &["events2", &self.drbd.name])?;
        let poller = Poller::new()?;
        poller.add(&output, 0, Interest::Read)?;
        let mut ready = Ready::new();
        let (mut text, mut buffer) = (Vec::new(), [0; 4096]);
        self.state().replica = Replica::default();
        let mut wait = None;
        let mut refused = 0;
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
                String::from_utf8_lossy(&lines).lines().for_each(|line| state.replica.take(line));
            } else if wait == Some(AGAIN) {
                // Nothing has changed on the disk. If that hung now, a read would hide its failure.
                self.report(&mut self.state());
                let late = self.state().discards.take_if(|until| clock::boottime() >= *until);
                if late.is_some() && !status::read(self.volume.id.0).connected {
                    self.volume.alert("this copy was not discarded: the copies did not connect");
                    // This fails only if no attempt to connect is under way.
                    let _ = self.drbd.disconnect(&self.setup);
                }
                if !self.state().replica.has_given_up() {
                    continue;
                }
                // The other node may have another key first, while keys are changed. Or it hung as
                // the primary when this one took over, and was reset since.
                refused += 1;
                if let Err(why) = self.connect(refused) {
                    self.volume.alert(&format!("it cannot be connected: {why}"));
                }
            }
            wait = self.judge(partition);
        }
    }

    /// Works out the state of the copy here from the kernel's events and the disk. Returns when to
    /// look again, if nothing happens.
    fn judge(&self, partition: &Path) -> Option<Duration> {
        let diskless = self.state().replica.is_diskless();
        // Without a lock: the disk may hang.
        let found = if diskless { None } else { metadata(partition).ok().flatten() };
        let mut state = self.state();
        let alone = found.is_some_and(|found| found.alone);
        if state.replica.resyncs() || state.replica.state(alone) == Some(CopyState::Synced) {
            (state.facts.diverged, state.discards) = (false, None);
        }
        if state.facts.diverged && !state.replica.is_primary() {
            // Only an operator chooses between the two.
            state.copy = CopyState::Unusable;
        } else if let Some(copy) = state.replica.state(alone) {
            state.copy = copy;
        }
        self.tell(&mut state);
        self.report(&mut state);
        let leaves = diskless && !state.replica.has_given_up() && !state.replica.is_primary();
        let new = state.replica.both_new() && found.is_some_and(|found| found.new);
        let settled = found.is_none()
            || (state.replica.has_given_up() && alone)
            || alone == state.replica.peer_is_old();
        let waits = state.replica.is_connected() && !state.questions.is_empty();
        drop(state);
        if new
            && self.setup.first
            && let Err(why) = self.drbd.skip_first_sync()
        {
            self.volume.alert(&format!("the first resync cannot be skipped: {why}"));
        }
        if waits {
            self.drop_old_questions();
        }
        if leaves {
            self.volume.alert("its disk here has failed: replace it, and start this node again");
            // Only without the connection does the other disk note that this copy is outdated. If
            // this fails, the next event repeats it.
            let _ = self.drbd.disconnect(&self.setup);
        }
        (!diskless).then_some(if settled { AGAIN } else { SETTLES })
    }

    /// Reports the figures of the copy, and logs resyncs and comparisons.
    fn report(&self, state: &mut State) {
        let status::Status { resync, comparison, differing, .. } = status::read(self.volume.id.0);
        let (old, in_sync) = (state.facts, state.copy == CopyState::Synced);
        let apart_since = old.apart_since.or(Some(clock::boottime())).filter(|_| !in_sync);
        let size = partition::size(&self.drbd.device());
        state.facts = VolumeFacts { size, resync, comparison, differing, apart_since, ..old };
        self.volume.facts(state.facts);
        let news =
            resync.filter(|new| old.resync.is_none_or(|old| old.done / STEP < new.done / STEP));
        if let Some(progress) = news.map(Resync::from) {
            let text = format!("resync: {} to copy, {progress}", Bytes(differing));
            self.volume.log(Level::Info, &text);
        } else if in_sync && old.apart_since.is_some() {
            self.volume.log(Level::Info, "both copies are in sync");
        } else if in_sync && old.comparison.is_some() && comparison.is_none() {
            match differing {
                0 => self.volume.log(Level::Info, "compared: the copies are the same"),
                _ => self
                    .volume
                    .alert(&format!("compared: the copies differ in {}", Bytes(differing))),
            }
        }
    }

    /// Ends questions from before the copies were connected again. The kernel ignores the answers.
    fn drop_old_questions(&self) {
        let mut state = self.state();
        let old = core::mem::take(&mut state.questions);
        // All of them came before this look. So if the copies are connected now, none is a question
        // about the present connection.
        if status::read(self.volume.id.0).connected {
            old.into_iter().for_each(|question| question.answer(false));
            self.tell(&mut state);
        } else {
            state.questions = old;
        }
    }
}
