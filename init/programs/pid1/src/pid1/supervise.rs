//! Starts, pings, kills and restarts processes as their table declares.
//!
//! The svc helper carries out starts and kills. An unprivileged process parses outside input and
//! may be compromised, so the rate of its messages is limited.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::Input;
use kodo_processes::Process;
use kodo_processes::channel::PING;
use kodo_processes::spec::{HangDetection, OnDeath, ProcessSpec, StartedBy};
use kodo_processes::svc::ToSvc;
use kodo_sys::poll::Interest;
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::{AsFd as _, Result, clock};
use serde::de::DeserializeOwned;

use super::Pid1;
use super::poll_source::PollSource;
use super::processes::{self, Phase, Received};
use kodo_engine::surface::Level;

/// The wait before the first restart, and the longest one.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// After a run this long, the wait before the next restart is the shortest again.
const HEALTHY: Duration = Duration::from_secs(30);
/// Time after each message of an unprivileged process in which its further ones wait.
pub(super) const PAUSE: Duration = Duration::from_millis(5);
/// Time after its start in which a process is not pinged.
pub(super) const STARTING: Duration = Duration::from_secs(10);
/// Time for a process to exit after it closed its channel.
const EXIT: Duration = Duration::from_secs(1);

impl Pid1 {
    /// Starts each `Start::WithSettings` process for which this node has settings.
    pub(super) fn start_processes(&mut self) {
        for process in Process::ALL
            .into_iter()
            .filter(|process| process.spec().start == StartedBy::WithSettings)
        {
            self.start(process);
        }
    }

    /// Starts a process, if there are settings for it.
    fn start(&mut self, process: Process) {
        self.processes.state(process).phase = Phase::Down;
        let started =
            seqpacket::pair().and_then(|pair| match self.send_settings(process, &pair.0) {
                Some(sent) => sent.and_then(|()| self.launch(process, pair)),
                None => Ok(()),
            });
        if let Err(error) = started {
            self.handle_exit(process, &format!("not started: {error}"));
        }
    }

    /// Asks the svc helper to start a process with `theirs` as its channel, and listens on `ours`.
    pub(super) fn launch(
        &mut self,
        process: Process,
        (ours, theirs): (Channel, Channel),
    ) -> Result<()> {
        self.listen(&ours, PollSource::Process(process))?;
        self.processes.send_with(Process::Svc, &ToSvc::Start(process), Some(theirs.as_fd()))?;
        self.processes.register(process, ours);
        self.after_start(process);
        Ok(())
    }

    /// Starts a process with its present settings, in place of the one that runs, if any.
    pub(super) fn restart(&mut self, process: Process) {
        if matches!(self.processes.state(process).phase, Phase::Down) {
            self.start(process);
        } else if let Some(channel) = self.disconnect(process) {
            // If the request is lost, the closed channel ends the process.
            let is_killed = self.processes.try_send(Process::Svc, &ToSvc::Kill(process));
            self.processes.state(process).phase =
                Phase::Renewed { _channel: is_killed.then_some(channel) };
        }
    }

    /// Stops polling a process's channel, and takes the channel out of its state.
    fn disconnect(&mut self, process: Process) -> Option<Channel> {
        let channel = self.processes.state(process).channel.take()?;
        // Closing is not enough, because helpers may have this end too.
        let _ = self.poller.remove(&channel);
        Some(channel)
    }

    fn set_interest(&self, process: Process, interest: Interest) {
        if let Some(channel) = self.processes.channel(process) {
            // The channel was registered when it was made, so this does not fail.
            let _ = self.poller.modify(channel, PollSource::Process(process).number(), interest);
        }
    }

    /// Pings the processes that have been silent, so that a hang is found before a failover needs
    /// them.
    pub(super) fn ping(&mut self, now: Duration) {
        for process in Process::ALL {
            let state = self.processes.state(process);
            let (HangDetection::Ping { silence, answer_timeout }, Some(channel)) =
                (process.spec().hang, &state.channel)
            else {
                continue;
            };
            let until = match state.phase {
                Phase::Runs
                    if now >= (state.heard_at + silence).max(state.started_at + STARTING) =>
                {
                    now + answer_timeout
                }
                Phase::Pinged { until, is_sent: false } => until,
                // Its ping may never have fitted into the channel.
                Phase::Late(_) if channel.is_drained() => {
                    let _ = channel.send(PING, None);
                    continue;
                }
                _ => continue,
            };
            state.phase = Phase::Pinged { until, is_sent: channel.send(PING, None).is_ok() };
        }
    }

    /// Handles the processes' expired timers: listens again after a rate-limit pause, and ends
    /// phases whose deadline has passed.
    pub(super) fn supervise(&mut self, now: Duration) {
        for process in Process::ALL {
            if self.processes.state(process).listens_at.take_if(|at| now >= *at).is_some() {
                self.set_interest(process, Interest::Read);
            }
            if self.processes.state(process).due().is_some_and(|at| now >= at) {
                self.end_phase(process);
            }
        }
    }

    /// Acts on a process whose phase has timed out: starts it after a backoff, kills it at its
    /// deadline, or handles an unanswered ping. Failed requests to the svc helper are ignored,
    /// because a hang of that helper is reported separately.
    fn end_phase(&mut self, process: Process) {
        let spec @ ProcessSpec { name, job, .. } = process.spec();
        let phase = &mut self.processes.state(process).phase;
        match core::mem::replace(phase, Phase::Late(None)) {
            Phase::Backoff(_) => self.start(process),
            Phase::Ending(_) => {
                *phase = Phase::Ending(None);
                self.processes.try_send(Process::Svc, &ToSvc::Kill(process));
            }
            before if !spec.is_helper() => {
                let first = matches!(before, Phase::Pinged { .. });
                self.processes.try_send(Process::Svc, &ToSvc::Overdue { child: process, first });
            }
            // A request that is made meanwhile fails by its own deadline.
            _ => {
                let text = format!(
                    "the {name} helper hangs: this node cannot {job}. If that lasts, reboot it"
                );
                self.report_missing(process, Level::Alert, &text);
            }
        }
    }

    /// Kills a process whose answer to a ping is overdue. If the svc helper found it `starved` of
    /// processor time, it gets more time instead.
    pub(super) fn handle_overdue(&mut self, process: Process, starved: bool) {
        let phase = &mut self.processes.state(process).phase;
        let (Phase::Late(_), HangDetection::Ping { answer_timeout, .. }) =
            (&phase, process.spec().hang)
        else {
            return;
        };
        if starved {
            *phase = Phase::Late(Some(clock::boottime() + answer_timeout));
        } else {
            self.processes.try_send(Process::Svc, &ToSvc::Kill(process));
            self.log_event(
                &LogClass::WARN,
                &format!("{} process: it hangs, and is killed", process.name()),
            );
        }
    }

    /// Handles a process's exit as its row of the table declares: resets the node, fails the task,
    /// or schedules a restart with backoff.
    pub(super) fn handle_exit(&mut self, process: Process, why: &str) {
        let spec = process.spec();
        let channel = self.disconnect(process);
        let now = clock::boottime();
        let state = self.processes.state(process);
        match (spec.death, core::mem::replace(&mut state.phase, Phase::Dead)) {
            (_, Phase::Dead) => return,
            (OnDeath::Reset, _) => self.handle_input(Input::HelperLost(spec.name)),
            (OnDeath::TaskFails, _) => state.phase = Phase::Down,
            (OnDeath::Restart, Phase::Renewed { .. }) => {
                state.phase = Phase::Backoff(now);
                state.backoff = Duration::ZERO;
                return;
            }
            (OnDeath::Restart, _) => {
                let was_healthy = now >= state.started_at + HEALTHY;
                let pause = if was_healthy {
                    BACKOFF_MIN
                } else {
                    (state.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX)
                };
                state.phase = Phase::Backoff(now + pause);
                state.backoff = pause;
                let text = format!(
                    "{} process: {why}; restarting it in {} ms",
                    spec.name,
                    pause.as_millis()
                );
                self.report_missing(process, Level::Warn, &text);
            }
        }
        self.after_end(process, channel, why);
    }

    /// Receives the next message of a process, if any. Also handles pings and a closed channel.
    pub(super) fn receive_from<T: DeserializeOwned>(
        &mut self,
        process: Process,
    ) -> Option<(T, Option<OwnedFd>)> {
        let is_helper = process.spec().is_helper();
        match processes::receive(self.processes.channel(process)?) {
            Received::Message(message, attached) => {
                self.record_sign_of_life(process, is_helper);
                return Some((message, attached));
            }
            Received::Invalid if is_helper => self.log_invalid_message(process),
            Received::Ping | Received::Invalid => self.record_sign_of_life(process, is_helper),
            Received::Nothing => {}
            Received::Gone if is_helper => self.handle_exit(process, "it has died"),
            // It is probably exiting, and the svc helper reports why.
            Received::Gone => {
                self.disconnect(process);
                self.processes.state(process).phase = Phase::Ending(Some(clock::boottime() + EXIT));
            }
        }
        None
    }

    pub(super) fn log_invalid_message(&mut self, helper: Process) {
        let text = format!("the {} helper sent an invalid message", helper.name());
        self.log_event(&LogClass::alert(EventKind::InternalError, helper.name()), &text);
    }

    /// Notes that a process has sent something, which settles any pending ping. Unless it is a
    /// helper, its channel is then ignored for `PAUSE`, as a rate limit.
    fn record_sign_of_life(&mut self, process: Process, is_helper: bool) {
        let state = self.processes.state(process);
        if matches!(state.phase, Phase::Late(_) | Phase::Pinged { .. }) {
            state.phase = Phase::Runs;
        }
        state.heard_at = clock::boottime();
        if !is_helper {
            state.listens_at = Some(state.heard_at + PAUSE);
            self.set_interest(process, Interest::Nothing);
        }
    }
}
