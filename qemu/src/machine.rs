//! Machines: QEMU processes with a power switch.
//!
//! Owns each machine's process and its control channel (QMP), with one thread per machine that
//! lives as long as the lab. That thread is QEMU's parent, and the kernel kills QEMU when its
//! parent ends. So no machine outlives the lab, however the lab ends. Does not handle frames.

pub(crate) mod accel;
mod actor;
pub(crate) mod argv;
pub(crate) mod disk;
mod launch;
mod qmp;
mod reset;
pub(crate) mod thermometer;

use std::collections::BTreeMap;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

pub(crate) use actor::serve;
pub use argv::{NicModel, Watchdog};

use crate::cabling::MachineEnds;
use crate::error::{Context, Error, Result};

/// Timeout for switching a machine on, on a busy host.
const POWER_ON_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for all other commands.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Power state of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    /// Switched off.
    Off,
    /// Running.
    On,
    /// Stopped, and its clocks too.
    Paused,
    /// Stopped, while its clocks go on.
    Stalled,
}

impl std::fmt::Display for Power {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Off => "off",
            Self::On => "on",
            Self::Paused => "paused",
            Self::Stalled => "stalled",
        })
    }
}

/// The state of a machine, as seen from outside.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineState {
    /// QEMU's process id; `None` while the machine is off.
    pub pid: Option<u32>,
    /// The machine and its clocks are stopped.
    pub paused: bool,
    /// The machine is stopped, while its clocks go on.
    pub stalled: bool,
    /// How often the machine began to boot, after power-on or reset.
    pub boots: u32,
}

impl MachineState {
    /// The power state.
    pub fn power(&self) -> Power {
        match self {
            Self { pid: None, .. } => Power::Off,
            Self { stalled: true, .. } => Power::Stalled,
            Self { paused: true, .. } => Power::Paused,
            _ => Power::On,
        }
    }
}

/// Messages to a machine's thread.
pub(crate) enum Message {
    On(Sender<Result<()>>),
    Off(&'static str, Sender<Result<()>>),
    Link {
        nic: usize,
        up: bool,
    },
    Command {
        command: &'static str,
        arguments: Value,
        done: Sender<Result<Value>>,
    },
    Quit,
    /// A message from the QEMU of this generation.
    Output(u64, Value),
    /// The QEMU of this generation closed its control channel.
    Gone(u64),
}

/// A machine, shared between its thread and the lab.
pub(crate) struct Machine {
    pub(crate) ends: MachineEnds,
    pub(crate) state: Arc<Mutex<MachineState>>,
    /// The disks in its bays, by their serial numbers.
    pub(crate) plugged: Mutex<BTreeMap<String, PathBuf>>,
    inbox: Sender<Message>,
    /// The socket for QEMU's control channel.
    listener: UnixListener,
    /// The file with QEMU's own output.
    log: PathBuf,
}

impl Machine {
    /// A machine that is off, and the queue that its thread must [`serve`].
    pub(crate) fn new(ends: MachineEnds, log: PathBuf) -> Result<(Self, Receiver<Message>)> {
        let what = format!("cannot listen at {}", ends.qmp.display());
        let listener = UnixListener::bind(&ends.qmp).context(&what)?;
        listener.set_nonblocking(true).context(&what)?;
        let (inbox, messages) = channel();
        let machine =
            Self { ends, state: Arc::default(), plugged: Mutex::default(), inbox, listener, log };
        Ok((machine, messages))
    }

    /// Sends a message. The machine's thread ends only with the lab, so this cannot fail before.
    pub(crate) fn send(&self, message: Message) {
        let _ = self.inbox.send(message);
    }

    pub(crate) fn power_on(&self) -> Result<()> {
        self.request(POWER_ON_TIMEOUT, "be powered on", Message::On)?
    }

    pub(crate) fn power_off(&self, why: &'static str) -> Result<()> {
        self.request(COMMAND_TIMEOUT, "be powered off", |done| Message::Off(why, done))?
    }

    /// Sends a command to QEMU and waits for the answer.
    pub(crate) fn command(&self, command: &'static str, arguments: Value) -> Result<Value> {
        self.request(COMMAND_TIMEOUT, command, |done| Message::Command {
            command,
            arguments,
            done,
        })?
    }

    /// Stops the QEMU process, or resumes it. The guest's clocks go on meanwhile.
    pub(crate) fn set_stalled(&self, stall: bool) -> Result<()> {
        let mut state = self.state.lock();
        let pid = state.pid.and_then(|pid| i32::try_from(pid).ok());
        let pid = pid.and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| self.error("is off"))?;
        let signal = if stall { Signal::STOP } else { Signal::CONT };
        let what = format!("{}: cannot signal QEMU", self.ends.node);
        kill_process(pid, signal).context(what)?;
        state.stalled = stall;
        Ok(())
    }

    /// Sends a message to the machine's thread, and waits for its answer. `what` names the action
    /// in the error of a timeout.
    fn request<T>(
        &self,
        within: Duration,
        what: &str,
        message: impl FnOnce(Sender<T>) -> Message,
    ) -> Result<T> {
        let (done, answer) = channel();
        self.send(message(done));
        answer.recv_timeout(within).map_err(|error| match error {
            RecvTimeoutError::Timeout => {
                let hint = if self.state.lock().stalled {
                    "; it is stalled, unstall it first"
                } else {
                    ""
                };
                let seconds = within.as_secs();
                self.error(format!("did not {what} within {seconds} s{hint}"))
            }
            RecvTimeoutError::Disconnected => self.error("its thread has ended"),
        })
    }

    /// An error about this machine.
    fn error(&self, what: impl Into<String>) -> Error {
        Error::node(&self.ends.node, what)
    }
}
