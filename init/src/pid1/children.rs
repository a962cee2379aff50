//! The unprivileged children: their restarts and messages.
//!
//! A child parses outside input and may be compromised. So its messages are decoded into bounded
//! types, and their rate is limited. The svc helper starts and kills the children, because this
//! process never forks.

use core::fmt::Write;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use kodo_admin::relay::{self};
use kodo_node::io::{Input, LogLine, Token};
use kodo_probe::messages::ToProbe;
use kodo_sys::poll::Interest;
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::{AsFd, BorrowedFd, Result, clock};
use serde::de::DeserializeOwned;

use super::helper::{self, Heard};
use super::key::Key;
use super::reload::Asked;
use super::{Level, OWN_TOKEN, Pid1};
use crate::child::messages::Child;
use crate::console::messages::ToConsole;
use crate::fence::messages::ToFence;
use crate::helpers::svc::BOOTED;
use crate::helpers::svc::messages::ToSvc;
use crate::reader::messages::FromReader;

/// Wait before a child's first restart.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Longest wait before the restart of a child that keeps ending.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// After a run this long, the wait before the next restart is the shortest again.
const HEALTHY: Duration = Duration::from_secs(30);
/// Time after each message in which further ones of that child wait.
pub(super) const PAUSE: Duration = Duration::from_millis(5);

/// Interval of checks whether the admin child works. The first one is this long after its start.
pub(super) const ASK: Duration = Duration::from_secs(10);
/// Time that a child gets in addition to the time for its answer. If it is killed by mistake, an
/// operator loses one answer, or each service one probe.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// Time for a child to end after it closed its channel.
const LAST_BREATH: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Children {
    children: [ChildIo; Child::ALL.len()],
    /// Number of log lines that the console child did not accept.
    lost_lines: u32,
}

#[derive(Debug)]
struct ChildIo {
    channel: Option<Channel>,
    started: Duration,
    backoff: Duration,
    /// When to start it again.
    start: Option<Duration>,
    /// When to accept messages again.
    listen: Option<Duration>,
    /// When to kill it, because its channel is closed or its answer is overdue.
    kill: Option<Duration>,
    /// Its answer is overdue, and the svc helper was asked why.
    is_late: bool,
    /// It was killed to restart at once.
    renew: bool,
    /// Its channel until it has ended. With a closed one, it would report that PID 1 is gone.
    retired: Option<Channel>,
}

impl Children {
    pub(super) fn new() -> Children {
        let child = |_| ChildIo {
            channel: None,
            started: Duration::ZERO,
            backoff: BACKOFF_MIN,
            start: None,
            listen: None,
            kill: None,
            is_late: false,
            renew: false,
            retired: None,
        };
        Children { children: Child::ALL.map(child), lost_lines: 0 }
    }

    /// When the next action is due.
    pub(super) fn deadline(&self) -> Duration {
        let due = self
            .children
            .iter()
            .flat_map(|child| [child.start, child.listen, child.kill])
            .flatten();
        due.min().unwrap_or(Duration::MAX)
    }

    /// Registers a child that was started. It is killed after this time.
    pub(super) fn began(&mut self, child: Child, channel: Channel, patience: Duration) {
        let io = &mut self.children[child as usize];
        io.channel = Some(channel);
        io.started = clock::boottime();
        io.kill = Some(io.started + patience);
    }

    /// A child must answer within this time. Otherwise it hangs, and is killed.
    pub(super) fn owes(&mut self, child: Child, longest: Duration) {
        let io = &mut self.children[child as usize];
        if io.channel.is_some() {
            io.kill.get_or_insert(clock::boottime() + longest + PATIENCE);
        }
    }

    /// Checks whether the admin child works, because operators may not use it for months.
    pub(super) fn watch(&mut self, now: Duration) {
        if now >= self.children[Child::Admin as usize].started + ASK {
            self.send(Child::Admin, &relay::FromNode::Ping);
            self.owes(Child::Admin, Duration::ZERO);
        }
    }

    /// Whether a child runs, is ending, or is about to start again.
    pub(super) fn is_started(&self, child: Child) -> bool {
        let io = &self.children[child as usize];
        io.channel.is_some() || io.renew || io.kill.is_some() || io.start.is_some()
    }

    /// Whether a child has its channel.
    pub(super) fn runs(&self, child: Child) -> bool {
        self.children[child as usize].channel.is_some()
    }

    /// Sends a message to a child. False if the child does not run or cannot keep up.
    pub(super) fn send<T: serde::Serialize>(&self, child: Child, message: &T) -> bool {
        self.send_with(child, message, None)
    }

    /// Sends a message with a descriptor attached.
    pub(super) fn send_with<T: serde::Serialize>(
        &self,
        child: Child,
        message: &T,
        descriptor: Option<BorrowedFd<'_>>,
    ) -> bool {
        let channel = self.children[child as usize].channel.as_ref();
        channel.is_some_and(|channel| helper::send_with(channel, message, descriptor).is_ok())
    }

    /// Sends a line of the log to the console child, after the number of lost lines if there are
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
            if self.send(Child::Console, &ToConsole::Log(lost)) {
                self.lost_lines = 0;
            }
        }
        if !self.send(Child::Console, &ToConsole::Log(line)) {
            self.lost_lines = self.lost_lines.saturating_add(1);
        }
    }
}

impl Pid1 {
    /// Starts all children for the first time, the console first.
    pub(super) fn start_children(&mut self) {
        for child in [
            Child::Console,
            Child::Probe,
            Child::Admin,
            Child::Boot,
            Child::Fence,
            Child::Checker,
            Child::Time,
            Child::Notify,
        ] {
            self.start_child(child);
        }
    }

    /// Carries out the actions that are due for children.
    pub(super) fn start_due_children(&mut self, now: Duration) {
        for child in Child::ALL {
            let io = &mut self.children.children[child as usize];
            if io.listen.is_some_and(|at| now >= at) {
                io.listen = None;
                if let Some(channel) = &io.channel {
                    // The channel was registered when it was made, so this does not fail.
                    let _ = self.poller.modify(channel, Key::Child(child).number(), Interest::Read);
                }
            }
            if io.kill.is_some_and(|at| now >= at) {
                io.kill = None;
                let request = match io.channel.is_some() && child != Child::Reader {
                    true => {
                        ToSvc::Overdue { child, first: !core::mem::replace(&mut io.is_late, true) }
                    }
                    false => ToSvc::KillChild(child),
                };
                // If the svc helper takes no requests, its own overdue answers are reported.
                let _ = self.svc.send(&request);
            }
            let start = &self.children.children[child as usize].start;
            if start.is_some_and(|at| now >= at) {
                self.start_child(child);
            }
        }
    }

    /// Kills a child whose answer is overdue, unless it is only waiting for a busy processor.
    pub(super) fn child_late(&mut self, child: Child, starved: bool) {
        let io = &mut self.children.children[child as usize];
        if !io.is_late || io.channel.is_none() {
            return;
        }
        if starved {
            io.kill = Some(clock::boottime() + PATIENCE);
        } else {
            let _ = self.svc.send(&ToSvc::KillChild(child));
            self.note(Level::Warn, &format!("{} process: it hangs, and is killed", child.name()));
        }
    }

    pub(super) fn start_child(&mut self, child: Child) {
        let now = clock::boottime();
        self.children.children[child as usize].start = None;
        let wanted = match child {
            Child::Admin => self.plan.duties.admin.is_some(),
            // The files that this node was started with are kept only if they contain no keys.
            Child::Boot => self.plan.duties.boot.is_some() && Path::new(BOOTED).exists(),
            Child::Fence => self.plan.duties.can_fence(),
            Child::Dhcp => self.ports.dhcp().is_some(),
            Child::Time => !self.plan.duties.ntp.is_empty(),
            Child::Notify => self.plan.duties.notify.is_some(),
            Child::Checker => !self.plan.duties.balancers.balancers.is_empty(),
            Child::Probe | Child::Console | Child::Reader => true,
        };
        if !wanted {
            return;
        }
        match self.try_start_child(child) {
            Ok(channel) => {
                let io = &mut self.children.children[child as usize];
                io.channel = Some(channel);
                io.started = now;
                if child == Child::Admin {
                    self.tell_active();
                    self.tell_slots();
                    self.tell_devices();
                    self.tell_bonds();
                    self.tell_balancing();
                    self.tell_setup();
                    self.tell_journal();
                    self.tell_clock();
                }
            }
            Err(error) => self.child_ended(child, &format!("not started: {error}")),
        }
    }

    fn try_start_child(&self, child: Child) -> Result<Channel> {
        let (ours, theirs) = seqpacket::pair()?;
        match child {
            Child::Admin => {
                if let Some(setup) = self.admin_config() {
                    helper::send(&ours, &setup)?;
                }
            }
            Child::Probe => {
                helper::send(&ours, &ToProbe::Setup(self.plan.duties.probe.clone()))?;
            }
            Child::Boot => {
                if let Some(setup) = &self.plan.duties.boot {
                    helper::send(&ours, setup)?;
                }
            }
            Child::Fence => {
                helper::send(&ours, &ToFence::Setup(self.plan.duties.fences.clone()))?;
            }
            Child::Dhcp => {
                if let Some((socket, mac)) = self.ports.dhcp() {
                    helper::send_with(
                        &ours,
                        &(&self.plan.node, mac, self.ports.lease_end),
                        Some(socket.as_fd()),
                    )?;
                }
            }
            Child::Checker => helper::send(&ours, &self.plan.duties.balancers.balancers)?,
            Child::Time => helper::send(&ours, &self.plan.duties.ntp)?,
            Child::Notify => {
                if let Some(mut setup) = self.plan.duties.notify.clone() {
                    setup.addresses.extend(self.ports.leased);
                    setup.clock_set_back = self.observers.clock_set_back;
                    helper::send(&ours, &setup)?;
                }
            }
            Child::Console | Child::Reader => {}
        }
        self.listen(&ours, Key::Child(child))?;
        self.svc.send_with(&ToSvc::Child(child), Some(theirs.as_fd()))?;
        Ok(ours)
    }

    /// Starts a child with the present setup, in place of the one that runs, if any.
    pub(super) fn restart_child(&mut self, child: Child) {
        match self.children.is_started(child) {
            true => self.renew_child(child),
            false => self.start_child(child),
        }
    }

    /// Restarts a child with the present setup.
    pub(super) fn renew_child(&mut self, child: Child) {
        let io = &mut self.children.children[child as usize];
        let Some(channel) = io.channel.take() else {
            // It is about to start anyway.
            return;
        };
        // Messages of the old process are dropped, and the new one starts without a wait.
        io.renew = true;
        // If either fails, the closed channel ends the process.
        if self.svc.send(&ToSvc::KillChild(child)).is_ok() && self.poller.remove(&channel).is_ok() {
            io.retired = Some(channel);
        }
    }

    /// A child has ended. It starts again after a wait that grows with each restart.
    pub(super) fn child_ended(&mut self, child: Child, why: &str) {
        if child == Child::Reader {
            // Its last messages may still be in the channel.
            while let Some(channel) = &self.children.children[child as usize].channel
                && let Heard::Message(answer, memory) =
                    helper::receive::<FromReader>(channel, &mut self.buffer[..])
            {
                self.file_read(answer, memory);
            }
            let io = &mut self.children.children[child as usize];
            (io.channel, io.listen, io.kill) = (None, None, None);
            return self.reader_ended(why);
        }
        let now = clock::boottime();
        let io = &mut self.children.children[child as usize];
        io.channel = None;
        io.retired = None;
        io.listen = None;
        (io.kill, io.is_late) = (None, false);
        if core::mem::take(&mut io.renew) {
            io.backoff = BACKOFF_MIN;
            io.start = Some(now);
            return;
        }
        if now.saturating_sub(io.started) >= HEALTHY {
            io.backoff = BACKOFF_MIN;
        }
        let pause = io.backoff;
        io.start = Some(now + pause);
        io.backoff = (pause * 2).min(BACKOFF_MAX);
        if child == Child::Console && pause == BACKOFF_MIN {
            // The console child cannot show this itself.
            crate::last_words::say(format_args!("console child: {why}"));
        }
        let text =
            format!("{} process: {why}; restarting it in {} ms", child.name(), pause.as_millis());
        self.note(Level::Warn, &text);
    }

    /// Handles a message of a child.
    pub(super) fn child_event(&mut self, child: Child) {
        match child {
            Child::Admin => self.admin_event(),
            Child::Probe => match self.hear(child) {
                Some((kodo_probe::messages::FromProbe::Result(message), _)) => {
                    self.give(Input::Probed(message.token, message.result));
                }
                Some((kodo_probe::messages::FromProbe::Certificate { service, days }, _)) => {
                    self.reload.files.certificate_expires(service, days);
                }
                Some((kodo_probe::messages::FromProbe::Routes { service, routes }, _)) => {
                    self.reload.files.routes_seen(service, routes);
                }
                None => {}
            },
            Child::Reader => {
                if let Some((answer, keeps)) = self.hear(child) {
                    self.file_read(answer, keeps);
                }
            }
            Child::Boot => {
                if let Some((line, _)) = self.hear::<String>(child) {
                    self.note(Level::Info, &format!("boot server: {line}"));
                }
            }
            Child::Fence => self.fence_event(),
            Child::Checker => self.checker_event(),
            Child::Time => self.time_event(),
            Child::Notify => self.notify_event(),
            Child::Dhcp => self.lease_event(),
            // It sends no messages. The svc helper reports its end.
            Child::Console => {
                self.hear::<()>(child);
            }
        }
    }

    fn admin_event(&mut self) {
        let Some((message, memory)) = self.hear(Child::Admin) else {
            return;
        };
        match message {
            relay::ToNode::Ask { token, request } if token < OWN_TOKEN => {
                self.give(Input::Operator(token, request));
            }
            relay::ToNode::File { token, operator, stage } => {
                self.read_update(Asked::by_operator(token, operator, stage), memory);
            }
            relay::ToNode::Image { token, step } => self.image(token, step, memory.as_ref()),
            relay::ToNode::Volume { token, operator, order } => {
                self.volume_order(token, &operator, &order);
            }
            relay::ToNode::Archive { token, operator, step } => {
                self.archive_step(token, operator, step, memory.as_ref());
            }
            relay::ToNode::Note(level, fact, text) => self.give(Input::Event(level, &fact, &text)),
            relay::ToNode::Journal => self.journal_changed(memory),
            relay::ToNode::Enrol(token) => self.enrol(token),
            relay::ToNode::Offer { token, operator } => {
                self.read_update(Asked::announced(token, operator), memory);
            }
            relay::ToNode::Transfer(token) => self.transfer(token, memory.as_ref()),
            relay::ToNode::Handed { token, node } => {
                self.read_update(Asked::by_node(token, node), memory);
            }
            relay::ToNode::Ask { .. } | relay::ToNode::Pong => {}
        }
    }

    /// The next message of a child. After it, further ones wait for a while, so that neither
    /// operators nor a compromised child keep the loop busy.
    pub(super) fn hear<T: DeserializeOwned>(
        &mut self,
        child: Child,
    ) -> Option<(T, Option<OwnedFd>)> {
        let io = &mut self.children.children[child as usize];
        let channel = io.channel.as_ref()?;
        let message = match helper::receive(channel, &mut self.buffer[..]) {
            Heard::Message(message, descriptor) => Some((message, descriptor)),
            Heard::Nonsense => None,
            Heard::Nothing => return None,
            // The child is probably ending, which the svc helper reports later.
            Heard::Gone => {
                io.channel = None;
                io.kill = Some(clock::boottime() + LAST_BREATH);
                return None;
            }
        };
        if child != Child::Reader {
            (io.kill, io.is_late) = (None, false);
        }
        let key = Key::Child(child).number();
        let _ = self.poller.modify(channel, key, Interest::Nothing);
        io.listen = Some(clock::boottime() + PAUSE);
        message
    }

    /// Whether a reply belongs to a request of this process.
    pub(super) fn is_own(token: Token) -> bool {
        token == OWN_TOKEN
    }
}
