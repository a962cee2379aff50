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
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::process::{self, Child, Ended};
use kodo_sys::seqpacket::Channel;
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{Result, clock, memory};

use super::program::{Action, Agent, Times};
use super::score;
use super::status::{self, Verdict};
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
    let times = Times {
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
    let words = std::io::stdout().as_fd().try_clone_to_owned()?;
    process::adopt_orphans()?;
    Ok(Runner::new(agent, link, words)?.live()?)
}

/// The instance's role, as far as known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Unpromoted,
    Promoted,
    /// A change of the role failed or was interrupted.
    Unknown,
}

#[derive(Debug)]
struct Running {
    action: Action,
    child: Child,
    /// The request to answer when it ends.
    token: Option<Token>,
    until: Option<Duration>,
    cut: Cut,
    /// The output of a script's `status`.
    said: Option<File>,
}

/// Whether an action was killed, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    Not,
    /// It was overdue.
    Late,
    /// A more urgent action interrupted it.
    GaveWay,
}

/// The state of one run of the service.
pub(super) struct Runner {
    agent: Agent,
    link: Link,
    /// Output of the agent's programs.
    words: OwnedFd,
    poller: Poller,
    signals: SignalFd,
    running: Option<Running>,
    started: bool,
    standing: Standing,
    stopping: bool,
    /// A script's `stop` has succeeded, but its daemon may still be ending.
    stopped: bool,
    /// Requests that have not begun.
    probe: Option<Token>,
    turn: Option<(Token, Action)>,
}

impl Runner {
    pub(super) fn new(agent: Agent, link: Link, words: OwnedFd) -> Result<Runner> {
        let poller = Poller::new()?;
        let signals = SignalFd::new(&[Signal::Child])?;
        poller.add(&link, KEY_HELPER, Interest::Read)?;
        poller.add(&signals, KEY_ENDED, Interest::Read)?;
        Ok(Runner {
            agent,
            link,
            words,
            poller,
            signals,
            running: None,
            started: false,
            standing: Standing::Unpromoted,
            stopping: false,
            stopped: false,
            probe: None,
            turn: None,
        })
    }

    /// Runs from the agent's start to its stop, or to a failure.
    pub(super) fn live(&mut self) -> Result<ExitCode> {
        if !self.begin(Action::Start, None)? {
            return Ok(ExitCode::FAILURE);
        }
        let mut ready = Ready::new();
        loop {
            self.poller.wait(&mut ready, self.patience())?;
            for wake in ready.iter() {
                if wake.key == KEY_HELPER {
                    match self.link.receive::<ToAgent>()? {
                        Some((request, _)) => self.request(request)?,
                        // The node is gone, so the service ends too.
                        None => return Ok(ExitCode::FAILURE),
                    }
                    continue;
                }
                self.signals.take();
                while let Some((pid, ended)) = process::reap_any() {
                    let own = |running: &mut Running| running.child.pid == pid;
                    let Some(running) = self.running.take_if(own) else {
                        continue;
                    };
                    if let Some(end) = self.ended(&running, ended)? {
                        return Ok(end);
                    }
                }
            }
            self.overdue()?;
            if let Some(end) = self.next()? {
                return Ok(end);
            }
        }
    }

    fn patience(&self) -> Option<Duration> {
        let until = self.running.as_ref()?.until?;
        Some(until.saturating_sub(clock::boottime()))
    }

    fn overdue(&mut self) -> Result<()> {
        let now = clock::boottime();
        let late = |running: &Running| {
            running.cut == Cut::Not && running.until.is_some_and(|until| until <= now)
        };
        if self.running.as_ref().is_some_and(late) { self.cut(Cut::Late) } else { Ok(()) }
    }

    /// Kills the running action. Its end is handled as usual.
    fn cut(&mut self, why: Cut) -> Result<()> {
        let Some(running) = &mut self.running else {
            return Ok(());
        };
        running.cut = why;
        running.until = None;
        process::kill_session(&running.child)
    }

    fn request(&mut self, request: ToAgent) -> Result<()> {
        match request {
            // The newest request counts. If a monitor runs already, its result is the answer.
            ToAgent::Probe(token) => match &mut self.running {
                Some(running) if running.action == Action::Monitor && running.cut == Cut::Not => {
                    running.token = Some(token);
                }
                _ => self.probe = Some(token),
            },
            ToAgent::Promote(token) => self.turn = Some((token, Action::Promote)),
            ToAgent::Demote(token) => self.turn = Some((token, Action::Demote)),
            ToAgent::Stop if self.stopping => return Ok(()),
            ToAgent::Stop => {
                self.stopping = true;
                return self.cut(Cut::GaveWay);
            }
        }
        let monitor = |running: &Running| running.action == Action::Monitor;
        if self.turn.is_some() && self.running.as_ref().is_some_and(monitor) {
            self.cut(Cut::GaveWay)
        } else {
            Ok(())
        }
    }

    /// Begins the next action if none is running. Returns the exit code if this process should end.
    fn next(&mut self) -> Result<Option<ExitCode>> {
        if self.running.is_some() {
            return Ok(None);
        }
        if self.stopped {
            return Ok(left().is_empty().then_some(ExitCode::SUCCESS));
        }
        let (action, token) = if self.stopping {
            // As in Pacemaker, a promoted instance is demoted before it is stopped.
            match self.standing {
                Standing::Unpromoted => (Action::Stop, None),
                Standing::Promoted | Standing::Unknown => (Action::Demote, None),
            }
        } else if let Some((token, action)) = self.turn.take_if(|_| self.started) {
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
        let promoted = self.standing == Standing::Promoted;
        let said = match (action, &self.agent.provider) {
            (Action::Monitor, Provider::Lsb | Provider::ResourceD) => {
                Some(File::from(memory::anonymous(c"status")?))
            }
            _ => None,
        };
        let words = self.words.as_fd();
        let output = said.as_ref().map_or(words, AsFd::as_fd);
        let child = match self.agent.run(action, promoted, [output, words]) {
            Ok(child) => child,
            Err(error) => {
                println!("{} cannot be run: {error}", self.agent.name);
                self.answer(action, token, AgentCode::GENERIC, Exit::Code(1))?;
                return Ok(false);
            }
        };
        if matches!(action, Action::Promote | Action::Demote) {
            self.standing = Standing::Unknown;
        }
        self.poller.add(&child.pidfd, KEY_ENDED, Interest::Read)?;
        let limit = (action == Action::Monitor).then_some(self.agent.times.monitor);
        self.running = Some(Running {
            action,
            child,
            token,
            until: limit.map(|limit| clock::boottime() + limit),
            cut: Cut::Not,
            said,
        });
        Ok(true)
    }

    /// An action has ended. Returns the exit code if this process should end.
    fn ended(&mut self, running: &Running, ended: Ended) -> Result<Option<ExitCode>> {
        let Running { action, token, cut, .. } = *running;
        if cut == Cut::GaveWay {
            if action == Action::Monitor {
                self.probe = self.probe.or(token);
            } else if let (Action::Promote | Action::Demote, Some(token)) = (action, token) {
                self.told(token, Err(exit(ended)))?;
            }
            return Ok(None);
        }
        let judge = |said| status::judge(&self.agent.provider, ended, &status::heard(said));
        let verdict = running.said.as_ref().map(judge);
        let code = match (&verdict, ended) {
            (Some(verdict), _) => verdict.code,
            (None, Ended::Code(code)) => {
                AgentCode(u8::try_from(code).unwrap_or(AgentCode::GENERIC.0))
            }
            (None, Ended::Signal(_)) => AgentCode::GENERIC,
        };
        let well = match action {
            Action::Monitor => self.is_healthy(code),
            _ => code == AgentCode::SUCCESS,
        };
        if !well {
            self.complain(action, cut, ended, code, verdict);
        }
        match action {
            Action::Start if !well => return Ok(Some(ExitCode::FAILURE)),
            Action::Start => self.started = true,
            Action::Promote if well => self.standing = Standing::Promoted,
            Action::Demote if well => self.standing = Standing::Unpromoted,
            // The demotion failed. The stop follows all the same.
            Action::Demote if self.stopping => self.standing = Standing::Unpromoted,
            Action::Stop if well && !matches!(self.agent.provider, Provider::Ocf(_)) => {
                self.stopped = true;
                let left = left();
                if !left.is_empty() {
                    println!("{} stop: waits for the end of {}", self.agent.name, left.join(", "));
                }
            }
            Action::Stop if well => return Ok(Some(ExitCode::SUCCESS)),
            Action::Stop => return Ok(Some(ExitCode::FAILURE)),
            Action::Promote | Action::Demote | Action::Monitor => {}
        }
        if action == Action::Monitor && cut == Cut::Late {
            self.probed(token, Err(ProbeError::Timeout))?;
        } else {
            self.answer(action, token, code, exit(ended))?;
        }
        Ok(None)
    }

    /// Whether a monitor's exit code fits the instance's role.
    fn is_healthy(&self, code: AgentCode) -> bool {
        let plain = [AgentCode::SUCCESS, AgentCode::DEGRADED].contains(&code);
        let promoted = [AgentCode::PROMOTED, AgentCode::DEGRADED_PROMOTED].contains(&code);
        match self.standing {
            Standing::Unpromoted => plain,
            Standing::Promoted => promoted,
            Standing::Unknown => plain || promoted,
        }
    }

    fn answer(
        &mut self,
        action: Action,
        token: Option<Token>,
        code: AgentCode,
        exit: Exit,
    ) -> Result<()> {
        match (action, token) {
            (Action::Monitor, _) if self.is_healthy(code) => {
                let score = self.agent.clones.map_or(0, |_| score::read(&self.agent.score));
                self.probed(token, Ok(score))
            }
            (Action::Monitor, _) => self.probed(token, Err(ProbeError::Agent(code))),
            (_, Some(token)) if exit == Exit::Code(0) => self.told(token, Ok(())),
            (_, Some(token)) => self.told(token, Err(exit)),
            (_, None) => Ok(()),
        }
    }

    fn probed(
        &mut self,
        token: Option<Token>,
        result: std::result::Result<i16, ProbeError>,
    ) -> Result<()> {
        match token {
            Some(token) => self.link.send(&FromAgent::Probed(token, result)),
            None => Ok(()),
        }
    }

    fn told(&mut self, token: Token, result: std::result::Result<(), Exit>) -> Result<()> {
        self.link.send(&FromAgent::Told(token, result))
    }

    /// Logs a failed action.
    fn complain(
        &self,
        action: Action,
        cut: Cut,
        ended: Ended,
        code: AgentCode,
        verdict: Option<Verdict>,
    ) {
        let agent = &self.agent.name;
        let action = action.word(&self.agent.provider);
        match (cut, verdict, ended) {
            (Cut::Late, ..) => println!(
                "{agent} {action}: no end after {} ms; killed",
                self.agent.times.monitor.as_millis()
            ),
            (_, Some(verdict), _) => println!("{agent} {action}: {}", verdict.why),
            (_, _, Ended::Signal(signal)) => println!("{agent} {action}: ended by signal {signal}"),
            (_, _, Ended::Code(_)) => println!("{agent} {action}: {code}"),
        }
    }
}

/// Names of the processes that are left after a script's `stop`. Orphans are children of this
/// process.
fn left() -> Vec<String> {
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    let name = |pid: &str| std::fs::read_to_string(format!("/proc/{pid}/comm")).ok();
    let names = children.split_ascii_whitespace().filter_map(name);
    names.map(|name| name.trim().to_owned()).collect()
}
