//! PID 1's ends of the channels to all processes. No call blocks.
//!
//! Requests wait in a channel, whose size the kernel limits. If its process cannot keep up, sending
//! fails at once, and the node gets that as a failed action.

use core::fmt::Write as _;
use std::cell::RefCell;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_engine::surface::Level;
use kodo_node::io::LogLine;
use kodo_processes::Process;
use kodo_processes::channel::{DATAGRAM, PING};
use kodo_processes::console::ToConsole;
use kodo_sys::seqpacket::Channel;
use kodo_sys::{BorrowedFd, Result, clock};
use serde::Serialize;
use serde::de::DeserializeOwned;

thread_local! {
    /// Clearing a buffer of this size for each message would take longer than sending it.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; DATAGRAM]);
}

#[derive(Debug, Default)]
pub(crate) struct Processes {
    all: [ProcessState; Process::ALL.len()],
    /// Number of log lines that the console process did not accept.
    lost_lines: u32,
}

/// What PID 1 knows of one process.
#[derive(Debug, Default)]
pub(super) struct ProcessState {
    pub(super) channel: Option<Channel>,
    pub(super) phase: Phase,
    pub(super) started_at: Duration,
    pub(super) heard_at: Duration,
    /// When to accept its messages again.
    pub(super) listens_at: Option<Duration>,
    /// The wait before its last restart.
    pub(super) backoff: Duration,
}

#[derive(Debug, Default)]
pub(super) enum Phase {
    #[default]
    Down,
    /// It starts at this time.
    Backoff(Duration),
    Runs,
    /// An answer is due. A ping that did not fit into the channel is still to be sent.
    Pinged {
        until: Duration,
        is_sent: bool,
    },
    /// The answer is overdue. If it was only waiting for a processor, it is examined again at this
    /// time.
    Late(Option<Duration>),
    /// It is killed at this time, unless it has exited. `None` after that.
    Ending(Option<Duration>),
    /// It was killed to start with new settings. With a closed channel it would log that PID 1 is
    /// gone.
    Renewed {
        _channel: Option<Channel>,
    },
    /// It has died, and the node resets.
    Dead,
}

impl ProcessState {
    /// When the present phase ends by itself.
    pub(super) fn due(&self) -> Option<Duration> {
        match self.phase {
            Phase::Backoff(until) | Phase::Pinged { until, .. } => Some(until),
            Phase::Late(until) | Phase::Ending(until) => until,
            Phase::Down | Phase::Runs | Phase::Renewed { .. } | Phase::Dead => None,
        }
    }
}

impl Processes {
    pub(super) fn state(&mut self, process: Process) -> &mut ProcessState {
        &mut self.all[process as usize]
    }

    pub(super) fn channel(&self, process: Process) -> Option<&Channel> {
        self.all[process as usize].channel.as_ref()
    }

    /// Records a process that has just been started, with its channel and any deadline.
    pub(crate) fn register(&mut self, process: Process, channel: Channel) {
        let state = self.state(process);
        let now = clock::boottime();
        let deadline = process.spec().deadline();
        state.phase = deadline.map_or(Phase::Runs, |time| Phase::Ending(Some(now + time)));
        state.channel = Some(channel);
        state.started_at = now;
        state.heard_at = now;
    }

    /// When the next action is due.
    pub(super) fn deadline(&self) -> Duration {
        let due = self.all.iter().flat_map(|state| [state.due(), state.listens_at]);
        due.flatten().min().unwrap_or(Duration::MAX)
    }

    /// Whether a process is running, judged by whether PID 1 has a channel to it.
    pub(crate) fn runs(&self, process: Process) -> bool {
        self.channel(process).is_some()
    }

    pub(super) fn has_run_for(&self, process: Process, time: Duration) -> bool {
        self.runs(process) && clock::boottime() >= self.all[process as usize].started_at + time
    }

    /// Whether a process runs and has read all its requests. Optional requests are sent only then,
    /// so that they do not pile up.
    pub(super) fn is_idle(&self, process: Process) -> bool {
        self.channel(process).is_some_and(Channel::is_drained)
    }

    /// Sends a request. Fails if the process does not run or cannot keep up.
    pub(crate) fn send(&self, process: Process, message: &impl Serialize) -> Result<()> {
        self.send_with(process, message, None)
    }

    pub(super) fn send_with(
        &self,
        process: Process,
        message: &impl Serialize,
        attached: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        send(self.channel(process).ok_or(ErrorKind::NotConnected)?, message, attached)
    }

    /// Sends a message that may be lost. Returns whether it was sent.
    pub(super) fn try_send(&self, process: Process, message: &impl Serialize) -> bool {
        self.try_send_with(process, message, None)
    }

    pub(super) fn try_send_with(
        &self,
        process: Process,
        message: &impl Serialize,
        attached: Option<BorrowedFd<'_>>,
    ) -> bool {
        self.send_with(process, message, attached).is_ok()
    }

    /// Sends a line of the log to the console process, after the number of lost lines if there are
    /// any.
    pub(super) fn log(&mut self, line: LogLine) {
        if self.lost_lines > 0 {
            let mut text = heapless::String::new();
            // The text always fits.
            let _ = write!(
                text,
                "{} log lines are not shown: the console is too slow",
                self.lost_lines
            );
            let level = Level::Warn;
            let lost = LogLine { text, level, ..line.clone() };
            if self.try_send(Process::Console, &ToConsole::Log(lost)) {
                self.lost_lines = 0;
            }
        }
        if !self.try_send(Process::Console, &ToConsole::Log(line)) {
            self.lost_lines = self.lost_lines.saturating_add(1);
        }
    }
}

/// The result of looking for a message.
pub(super) enum Received<T> {
    Message(T, Option<OwnedFd>),
    /// The answer to a ping.
    Ping,
    Nothing,
    /// The other end is closed.
    Gone,
    /// Bytes that do not decode.
    Invalid,
}

pub(super) fn send(
    channel: &Channel,
    message: &impl Serialize,
    attached: Option<BorrowedFd<'_>>,
) -> Result<()> {
    BUFFER.with_borrow_mut(|buffer| {
        channel.send(kodo_processes::channel::encode(message, buffer)?, attached)
    })
}

/// Receives and decodes one datagram, without blocking.
pub(super) fn receive<T: DeserializeOwned>(channel: &Channel) -> Received<T> {
    BUFFER.with_borrow_mut(|buffer| match channel.receive(buffer) {
        Ok(received) => match &buffer[..received.len] {
            [] => Received::Gone,
            PING => Received::Ping,
            bytes => match kodo_processes::channel::decode(bytes) {
                Ok(message) => Received::Message(message, received.descriptor),
                Err(_) => Received::Invalid,
            },
        },
        Err(error) if kodo_sys::would_block(&error) => Received::Nothing,
        Err(_) => Received::Invalid,
    })
}
