//! This node's copy of a mirrored volume, on the kernel's DRBD: its setup, mount and unmount. The
//! engine decides who may write: see "Mirrored data" in `docs/protocol.md`.
//!
//! [`watch`] follows the kernel's events and reports the state of the copy. [`question`] takes the
//! kernel's questions, which wait for the engine's answer. [`operator`] carries out operators' orders.

mod drbd;
mod operator;
pub(super) mod question;
mod replica;
mod status;
mod watch;

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kodo_engine::surface::Reason;
use kodo_node::io::{CopyState, CopyStatus, VolumeFacts};
use kodo_sys::clock;

use self::drbd::Drbd;
use self::question::Question;
use self::replica::Replica;
use super::disk::{Content, content};
use super::partition::{self, APPEARS};
use super::{FAILED, Order, Outcome, Volume, file_system};
use crate::helpers::volume::messages::{FromVolume, MirrorSetup};

/// Time for the news that the other copy is no longer the primary, after its node has unmounted it.
const HANDED_OVER: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The partition of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Partition {
    Absent,
    /// It exists, and cannot be used. That was reported.
    Refused,
    Used,
}

pub(super) struct Mirror {
    volume: Volume,
    drbd: Drbd,
    setup: MirrorSetup,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    replica: Replica,
    copy: CopyState,
    /// Questions of the kernel that wait for an answer, and the number of the newest one.
    questions: Vec<Question>,
    number: u32,
    /// The last question was answered with "go alone".
    went_alone: bool,
    /// The engine is not asked whether this copy may become the primary: an order to unmount waits,
    /// or an operator vouches for it.
    declines: bool,
    /// The copies have diverged, and an operator chose the other one. The order lasts until then.
    discards: Option<Duration>,
    told: Option<(CopyStatus, u32)>,
    facts: VolumeFacts,
}

impl Mirror {
    pub(super) fn new(volume: Volume, setup: MirrorSetup) -> Arc<Mirror> {
        let facts = VolumeFacts { apart_since: Some(Duration::ZERO), ..VolumeFacts::default() };
        let state = Mutex::new(State { facts, ..State::default() });
        Arc::new(Mirror { drbd: Drbd::of(volume.id), volume, setup, state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends a mount that waits for an answer, because an order to unmount follows. A primary with
    /// frozen writes stays as it is.
    pub(super) fn interrupt(&self) {
        let mut state = self.state();
        state.declines = true;
        if !state.replica.is_primary() {
            state.questions.drain(..).for_each(|question| question.answer(false));
            self.tell(&mut state);
        }
    }

    /// Sets the copy up as soon as its partition exists, and carries out orders.
    pub(super) fn serve(self: &Arc<Mirror>, orders: &Receiver<Order>) {
        let interval = self.setup.compare.map_or(Duration::MAX, |days| days * DAY);
        let next = || clock::boottime().saturating_add(interval);
        let mut partition = self.set_up();
        // When the copies are compared, or a missing partition is reported.
        let mut due = match partition {
            Partition::Absent => clock::boottime() + APPEARS,
            Partition::Refused | Partition::Used => next(),
        };
        loop {
            match orders.recv_timeout(due.saturating_sub(clock::boottime())) {
                Ok(Order::Look) if partition == Partition::Absent => {
                    partition = self.set_up();
                    if partition != Partition::Absent {
                        due = next();
                    }
                }
                Ok(Order::Look) => {}
                Ok(Order::Mount(token, why)) => match self.mount(why) {
                    // It was interrupted, which is no alert.
                    Err(_) if self.state().declines => {
                        self.volume.node.say(&FromVolume::Done(token, Err(FAILED)));
                    }
                    done => self.volume.done(token, done),
                },
                Ok(Order::Unmount(token)) => {
                    let done = match partition {
                        Partition::Used => {
                            file_system::unmount(&self.volume.name, || self.drbd.demote())
                        }
                        Partition::Absent | Partition::Refused => Ok(()),
                    };
                    self.state().declines = false;
                    self.volume.done(token, done);
                }
                Ok(Order::Operator(token, action)) => self.obey(token, action),
                Err(RecvTimeoutError::Timeout) => {
                    due = next();
                    self.due(partition);
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Reports a missing partition, or compares the copies.
    fn due(&self, partition: Partition) {
        if partition == Partition::Absent {
            self.volume.alert(&partition::absent(&self.setup.partition.name));
        } else if self.setup.first && self.state().copy == CopyState::Synced {
            // If it cannot begin now, it does the next time.
            let _ = self.drbd.compare();
        }
    }

    /// Takes the partition into use, if it exists.
    fn set_up(self: &Arc<Mirror>) -> Partition {
        let partition = match partition::named(&self.setup.partition.name) {
            Ok(Some(partition)) => partition,
            Ok(None) => return Partition::Absent,
            Err(why) => {
                self.volume.alert(&format!("{why}, and start this node again"));
                return Partition::Refused;
            }
        };
        let path = partition.path();
        if let Err(why) = self.attach(&path) {
            self.volume.alert(&format!("{} is not used: {why}", partition.device));
            return Partition::Refused;
        }
        let own = Arc::clone(self);
        std::thread::spawn(move || own.watch(&path));
        Partition::Used
    }

    fn attach(&self, partition: &Path) -> Result<(), String> {
        match content(partition).map_err(|error| format!("it cannot be read: {error}"))? {
            Content::Copy(_) => {}
            Content::Nothing => self.drbd.create(partition)?,
            Content::Foreign(why) => {
                return Err(format!(
                    "{why}. Nothing was written to it. Erase it from another system if that is not \
                     needed, or name another partition"
                ));
            }
        }
        self.drbd.attach(partition)?;
        self.connect(0)
    }

    /// Connects to the other copy. While keys are changed the other node may use another secret. So
    /// both try theirs in turn after refusals, one at half the pace.
    fn connect(&self, refusals: usize) -> Outcome {
        let secrets = self.volume.node.secrets().clone();
        let turn = (refusals >> u8::from(self.setup.first)) % secrets.len().max(1);
        let discards = self.state().discards.is_some();
        self.drbd.connect(&self.setup, secrets.get(turn).ok_or("there is no key")?, discards)
    }

    fn mount(&self, reason: Reason) -> Outcome {
        self.state().went_alone = false;
        // After a failover that news rarely comes.
        self.free_from_peer(if reason == Reason::Failover { PAUSE } else { HANDED_OVER });
        self.drbd.promote().or_else(|why| {
            // The kernel may look at the other copy just before the answer takes effect.
            if self.state().went_alone { self.drbd.promote() } else { Err(why) }
        })?;
        file_system::mount(&self.drbd.device(), self.setup.partition.file_system, &self.volume.name)
    }

    /// Ends the connection to a primary. This node takes over, so the other one hangs: without the
    /// connection its kernel freezes the writes there.
    fn free_from_peer(&self, patience: Duration) {
        let end = clock::boottime() + patience;
        while status::read(self.volume.id.0).peer_is_primary {
            if clock::boottime() >= end {
                if let Err(why) = self.drbd.disconnect(&self.setup) {
                    self.volume.alert(&why);
                }
                return;
            }
            clock::sleep(PAUSE);
        }
    }

    /// Takes a message of the kernel.
    fn hear(&self, command: &str, question: Question) {
        let mut state = self.state();
        match command {
            "fence-peer" if state.declines && !state.replica.is_primary() => question.answer(false),
            "fence-peer" => {
                state.questions.push(question);
                state.number = state.number.wrapping_add(1);
                self.tell(&mut state);
            }
            // Each attempt to connect finds it again.
            "split-brain" if !core::mem::replace(&mut state.facts.diverged, true) => {
                self.volume.alert(&format!(
                    "each copy has writes that the other one lacks, so they are not mirrored: see \
                     `kodo volume {}`",
                    self.volume.name
                ));
            }
            _ => {}
        }
    }

    /// The engine's answer to the question with this number. An answer to an older one is ignored:
    /// the copies were connected in between.
    pub(super) fn go_alone(&self, number: u32) {
        let mut state = self.state();
        if number == state.number {
            state.went_alone = true;
            state.questions.drain(..).for_each(|question| question.answer(true));
            self.tell(&mut state);
        }
    }

    /// Reports the copy here to PID 1, if something has changed.
    fn tell(&self, state: &mut State) {
        let status = CopyStatus { state: state.copy, asks: !state.questions.is_empty() };
        let news = Some((status, state.number));
        if state.told != news {
            state.told = news;
            self.volume.node.say(&FromVolume::Copy(self.volume.id, status, state.number));
        }
    }
}
