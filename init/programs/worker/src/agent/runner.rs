//! The process that runs a service's agent for as long as the service lives.
//!
//! It runs one action at a time. A change of role interrupts a monitor, and a stop interrupts any
//! action, by killing it. An interrupted monitor runs again later. Only monitors have a time limit
//! here. If another action takes too long, the supervisor has the whole service killed.
//!
//! If the start fails, this process ends. All other failures are reported in answers and logged
//! with the meaning of the agent's exit code.
//!
//! A script's `stop` may return before its daemon has ended. This process then waits for the
//! daemon, because the daemon would be killed if this process ended.

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use kodo_config::cluster::{self, Provider};
use kodo_node::io::{AgentCode, Exit, ProbeError, Token};
use kodo_processes::channel::{CHANNEL, Link};
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::process::{self, Child, ProcessExit};
use kodo_sys::seqpacket::Channel;
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{Result, clock, memory};

use super::program::{Action, ActionTimes, Agent};
use super::score;
use super::status::{self, StatusResult};
use crate::Outcome;
use crate::agent::messages::{FromAgent, ToAgent};
use crate::helpers::exit;

const KEY_HELPER: u64 = 0;
/// A process below this one ended.
const KEY_ENDED: u64 = 1;

/// The last argument, if the agent is only to check its configuration.
pub(crate) const VALIDATE: &str = "validate";

/// Runs `AGENT start=MS stop=MS monitor=MS interval=MS [clones=N] [validate]`.
pub(crate) fn run(arguments: &[String]) -> Outcome<ExitCode> {
    let value = |name: &str| kodo_sys::cmdline::value(arguments.iter().map(String::as_str), name);
    let time = |name: &str| {
        let millis = value(name).and_then(|text| text.parse().ok());
        millis.map(Duration::from_millis).ok_or_else(|| format!("{name}= is missing"))
    };
    let times = ActionTimes {
        start: time("start")?,
        stop: time("stop")?,
        monitor: time("monitor")?,
        interval: time("interval")?,
    };
    let name = arguments.first().map_or("", String::as_str);
    let clones = value("clones").and_then(|text| text.parse().ok());
    let state = Path::new(cluster::Agent::STATE);
    let agent = Agent::new(name, std::env::vars(), times, clones, state)?;
    if agent.provider == Provider::ResourceD {
        // If this fails, a script that needs the directory reports it.
        let _ = std::fs::create_dir_all(state);
    }
    if arguments.last().is_some_and(|last| last == VALIDATE) {
        return Ok(agent.validate()?);
    }
    let channel = process::inherited(CHANNEL).map_err(|error| format!("no channel: {error}"))?;
    let link = Link::new(Channel::from_fd(channel));
    let log = std::io::stdout().as_fd().try_clone_to_owned()?;
    process::adopt_orphans()?;
    Ok(Runner::new(agent, link, log)?.run_until_stopped()?)
}

/// The instance's role, as far as known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Unpromoted,
    Promoted,
    /// A change of the role failed or was interrupted.
    Unknown,
}

#[derive(Debug)]
struct RunningAction {
    action: Action,
    child: Child,
    /// The request to answer when it ends.
    token: Option<Token>,
    deadline: Option<Duration>,
    kill_reason: KillReason,
    /// The output of a script's `status`.
    status_output: Option<File>,
}

/// Whether an action was killed, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KillReason {
    NotKilled,
    /// It was overdue.
    TimedOut,
    /// A more urgent action interrupted it.
    Interrupted,
}

/// The state of one run of the service.
pub(super) struct Runner {
    agent: Agent,
    link: Link,
    /// Output of the agent's programs.
    log: OwnedFd,
    poller: Poller,
    signals: SignalFd,
    running: Option<RunningAction>,
    started: bool,
    role: Role,
    stopping: bool,
    /// A script's `stop` has succeeded, but its daemon may still be ending.
    stopped: bool,
    /// Requests that have not begun.
    probe: Option<Token>,
    role_change: Option<(Token, Action)>,
}

impl Runner {
    pub(super) fn new(agent: Agent, link: Link, log: OwnedFd) -> Result<Runner> {
        let poller = Poller::new()?;
        let signals = SignalFd::new(&[Signal::Child])?;
        poller.add(&link, KEY_HELPER, Interest::Read)?;
        poller.add(&signals, KEY_ENDED, Interest::Read)?;
        Ok(Runner {
            agent,
            link,
            log,
            poller,
            signals,
            running: None,
            started: false,
            role: Role::Unpromoted,
            stopping: false,
            stopped: false,
            probe: None,
            role_change: None,
        })
    }

    /// Runs from the agent's start to its stop, or to a failure.
    pub(super) fn run_until_stopped(&mut self) -> Result<ExitCode> {
        if !self.begin(Action::Start, None)? {
            return Ok(ExitCode::FAILURE);
        }
        let mut ready = EventBuffer::new();
        loop {
            self.poller.wait(&mut ready, self.time_to_deadline())?;
            for wake in ready.iter() {
                if wake.key == KEY_HELPER {
                    match self.link.receive::<ToAgent>()? {
                        Some((request, _)) => self.handle_request(request)?,
                        // The node is gone, so the service ends too.
                        None => return Ok(ExitCode::FAILURE),
                    }
                    continue;
                }
                self.signals.take();
                while let Some((pid, ended)) = process::reap_any() {
                    let own = |running: &mut RunningAction| running.child.pid == pid;
                    let Some(running) = self.running.take_if(own) else {
                        continue;
                    };
                    if let Some(end) = self.handle_action_exit(&running, ended)? {
                        return Ok(end);
                    }
                }
            }
            self.kill_if_overdue()?;
            if let Some(end) = self.begin_next_action()? {
                return Ok(end);
            }
        }
    }

    /// Returns the time that the running action has left, if it has a time limit.
    fn time_to_deadline(&self) -> Option<Duration> {
        let deadline = self.running.as_ref()?.deadline?;
        Some(deadline.saturating_sub(clock::boottime()))
    }

    fn kill_if_overdue(&mut self) -> Result<()> {
        let now = clock::boottime();
        let late = |running: &RunningAction| {
            running.kill_reason == KillReason::NotKilled
                && running.deadline.is_some_and(|deadline| deadline <= now)
        };
        if self.running.as_ref().is_some_and(late) {
            self.kill_action(KillReason::TimedOut)
        } else {
            Ok(())
        }
    }

    /// Kills the running action. Its end is handled as usual.
    fn kill_action(&mut self, why: KillReason) -> Result<()> {
        let Some(running) = &mut self.running else {
            return Ok(());
        };
        running.kill_reason = why;
        running.deadline = None;
        process::kill_session(&running.child)
    }

    /// Queues a request of the svc helper, and interrupts the running action if the request is more
    /// urgent.
    fn handle_request(&mut self, request: ToAgent) -> Result<()> {
        match request {
            // The newest request counts. If a monitor runs already, its result is the answer.
            ToAgent::Probe(token) => match &mut self.running {
                Some(running)
                    if running.action == Action::Monitor
                        && running.kill_reason == KillReason::NotKilled =>
                {
                    running.token = Some(token);
                }
                _ => self.probe = Some(token),
            },
            ToAgent::Promote(token) => self.role_change = Some((token, Action::Promote)),
            ToAgent::Demote(token) => self.role_change = Some((token, Action::Demote)),
            ToAgent::Stop if self.stopping => return Ok(()),
            ToAgent::Stop => {
                self.stopping = true;
                return self.kill_action(KillReason::Interrupted);
            }
        }
        let monitor = |running: &RunningAction| running.action == Action::Monitor;
        if self.role_change.is_some() && self.running.as_ref().is_some_and(monitor) {
            self.kill_action(KillReason::Interrupted)
        } else {
            Ok(())
        }
    }

    /// Begins the next action if none is running. Returns the exit code if this process should end.
    fn begin_next_action(&mut self) -> Result<Option<ExitCode>> {
        if self.running.is_some() {
            return Ok(None);
        }
        if self.stopped {
            return Ok(remaining_processes().is_empty().then_some(ExitCode::SUCCESS));
        }
        let (action, token) = if self.stopping {
            // As in Pacemaker, a promoted instance is demoted before it is stopped.
            match self.role {
                Role::Unpromoted => (Action::Stop, None),
                Role::Promoted | Role::Unknown => (Action::Demote, None),
            }
        } else if let Some((token, action)) = self.role_change.take_if(|_| self.started) {
            (action, Some(token))
        } else if let Some(token) = self.probe.take_if(|_| self.started) {
            (Action::Monitor, Some(token))
        } else {
            return Ok(None);
        };
        let begun = self.begin(action, token)?;
        match (begun, self.stopping) {
            // The agent cannot be run, so it cannot stop anything.
            (false, true) => Ok(Some(ExitCode::FAILURE)),
            _ => Ok(None),
        }
    }

    /// Starts an action. False if it cannot be run, which is reported.
    fn begin(&mut self, action: Action, token: Option<Token>) -> Result<bool> {
        let promoted = self.role == Role::Promoted;
        let status_output = match (action, &self.agent.provider) {
            (Action::Monitor, Provider::Lsb | Provider::ResourceD) => {
                Some(File::from(memory::anonymous(c"status")?))
            }
            _ => None,
        };
        let log = self.log.as_fd();
        let output = status_output.as_ref().map_or(log, AsFd::as_fd);
        let child = match self.agent.run(action, promoted, [output, log]) {
            Ok(child) => child,
            Err(error) => {
                println!("{} cannot be run: {error}", self.agent.name);
                self.answer_request(action, token, AgentCode::GENERIC, Exit::Code(1))?;
                return Ok(false);
            }
        };
        if matches!(action, Action::Promote | Action::Demote) {
            self.role = Role::Unknown;
        }
        self.poller.add(&child.pidfd, KEY_ENDED, Interest::Read)?;
        let limit = (action == Action::Monitor).then_some(self.agent.times.monitor);
        self.running = Some(RunningAction {
            action,
            child,
            token,
            deadline: limit.map(|limit| clock::boottime() + limit),
            kill_reason: KillReason::NotKilled,
            status_output,
        });
        Ok(true)
    }

    /// Logs the result of an action, updates the role, and answers the request. Returns the exit
    /// code if this process should end.
    fn handle_action_exit(
        &mut self,
        running: &RunningAction,
        ended: ProcessExit,
    ) -> Result<Option<ExitCode>> {
        let RunningAction { action, token, kill_reason, .. } = *running;
        if kill_reason == KillReason::Interrupted {
            if action == Action::Monitor {
                self.probe = self.probe.or(token);
            } else if let (Action::Promote | Action::Demote, Some(token)) = (action, token) {
                self.send_role_result(token, Err(exit(ended)))?;
            }
            return Ok(None);
        }
        let judge = |status_output| {
            status::interpret(&self.agent.provider, ended, &status::read_output(status_output))
        };
        let verdict = running.status_output.as_ref().map(judge);
        let code = match (&verdict, ended) {
            (Some(verdict), _) => verdict.code,
            (None, ProcessExit::Code(code)) => {
                AgentCode(u8::try_from(code).unwrap_or(AgentCode::GENERIC.0))
            }
            (None, ProcessExit::Signal(_)) => AgentCode::GENERIC,
        };
        let succeeded = match action {
            Action::Monitor => self.is_healthy(code),
            _ => code == AgentCode::SUCCESS,
        };
        if !succeeded {
            self.log_failure(action, kill_reason, ended, code, verdict);
        }
        match action {
            Action::Start if !succeeded => return Ok(Some(ExitCode::FAILURE)),
            Action::Start => self.started = true,
            Action::Promote if succeeded => self.role = Role::Promoted,
            Action::Demote if succeeded => self.role = Role::Unpromoted,
            // The demotion failed. The stop follows all the same.
            Action::Demote if self.stopping => self.role = Role::Unpromoted,
            Action::Stop if succeeded && !matches!(self.agent.provider, Provider::Ocf(_)) => {
                self.stopped = true;
                let left = remaining_processes();
                if !left.is_empty() {
                    println!("{} stop: waits for the end of {}", self.agent.name, left.join(", "));
                }
            }
            Action::Stop if succeeded => return Ok(Some(ExitCode::SUCCESS)),
            Action::Stop => return Ok(Some(ExitCode::FAILURE)),
            Action::Promote | Action::Demote | Action::Monitor => {}
        }
        if action == Action::Monitor && kill_reason == KillReason::TimedOut {
            self.send_probe_result(token, Err(ProbeError::Timeout))?;
        } else {
            self.answer_request(action, token, code, exit(ended))?;
        }
        Ok(None)
    }

    /// Whether a monitor's exit code fits the instance's role.
    fn is_healthy(&self, code: AgentCode) -> bool {
        let plain = [AgentCode::SUCCESS, AgentCode::DEGRADED].contains(&code);
        let promoted = [AgentCode::PROMOTED, AgentCode::DEGRADED_PROMOTED].contains(&code);
        match self.role {
            Role::Unpromoted => plain,
            Role::Promoted => promoted,
            Role::Unknown => plain || promoted,
        }
    }

    /// Sends the result of an action to the svc helper, if it has requested the action.
    fn answer_request(
        &mut self,
        action: Action,
        token: Option<Token>,
        code: AgentCode,
        exit: Exit,
    ) -> Result<()> {
        match (action, token) {
            (Action::Monitor, _) if self.is_healthy(code) => {
                let score = self.agent.clones.map_or(0, |_| score::read(&self.agent.score));
                self.send_probe_result(token, Ok(score))
            }
            (Action::Monitor, _) => self.send_probe_result(token, Err(ProbeError::Agent(code))),
            (_, Some(token)) if exit == Exit::Code(0) => self.send_role_result(token, Ok(())),
            (_, Some(token)) => self.send_role_result(token, Err(exit)),
            (_, None) => Ok(()),
        }
    }

    fn send_probe_result(
        &mut self,
        token: Option<Token>,
        result: std::result::Result<i16, ProbeError>,
    ) -> Result<()> {
        match token {
            Some(token) => self.link.send(&FromAgent::Probed(token, result)),
            None => Ok(()),
        }
    }

    fn send_role_result(
        &mut self,
        token: Token,
        result: std::result::Result<(), Exit>,
    ) -> Result<()> {
        self.link.send(&FromAgent::Told(token, result))
    }

    /// Logs a failed action.
    fn log_failure(
        &self,
        action: Action,
        kill_reason: KillReason,
        ended: ProcessExit,
        code: AgentCode,
        verdict: Option<StatusResult>,
    ) {
        let agent = &self.agent.name;
        let action = action.name(&self.agent.provider);
        match (kill_reason, verdict, ended) {
            (KillReason::TimedOut, ..) => println!(
                "{agent} {action}: no end after {} ms; killed",
                self.agent.times.monitor.as_millis()
            ),
            (_, Some(verdict), _) => println!("{agent} {action}: {}", verdict.why),
            (_, _, ProcessExit::Signal(signal)) => {
                println!("{agent} {action}: ended by signal {signal}");
            }
            (_, _, ProcessExit::Code(_)) => println!("{agent} {action}: {code}"),
        }
    }
}

/// Names of the processes that are left after a script's `stop`. Orphans are children of this
/// process.
fn remaining_processes() -> Vec<String> {
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    let name = |pid: &str| std::fs::read_to_string(format!("/proc/{pid}/comm")).ok();
    let names = children.split_ascii_whitespace().filter_map(name);
    names.map(|name| name.trim().to_owned()).collect()
}
