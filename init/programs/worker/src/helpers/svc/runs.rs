//! Commands that run once in a service's root: those of operators, scheduled jobs and check
//! commands.
//!
//! The runs of a service share a cgroup that is separate from the service's, but has the same
//! limits. So they do not count as the service's load, and the service survives if they run out of
//! memory.

use std::collections::BTreeMap;
use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use kodo_node::RunPermission;
use kodo_node::fact::{EventKind, Level, LogClass};
use kodo_node::io::{Exit, ServiceId};
use kodo_processes::channel::Link;
use kodo_processes::spawn::give;
use kodo_processes::svc::{FromSvc, RunEvent, RunOrder, ServiceSetup};
use kodo_settings::service::{Job, LAST_SUCCESS};
use kodo_sys::poll::Interest;
use kodo_sys::process::{self, Child, InheritedFd, Send};
use kodo_sys::{Result, clock, time_of_day};

use super::check::RunningCheck;
use super::output::{DRAIN, Output};
use super::service::{Service, descriptors};
use super::{Helper, KEY_ENDED, KEY_RUN};

/// Time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct OperatorCommands {
    all: BTreeMap<u64, OperatorCommand>,
    count: u64,
}

struct OperatorCommand {
    service: ServiceId,
    owner: Owner,
    command: Vec<String>,
    /// In seconds since the Unix epoch.
    began_at: u64,
    /// `None` until the operator has sent the command.
    child: Option<Child>,
    /// Our ends of the command's stdin, stdout and stderr. They are kept open, so that a lost
    /// connection causes neither end of file on stdin nor a SIGPIPE.
    pipes: [Option<OwnedFd>; 3],
    /// When it gets the next signal.
    deadline: Duration,
    /// Why the node has stopped it.
    stopped: Option<&'static str>,
}

pub(super) enum Owner {
    Operator(Link),
    Job(String, Output),
    Check(RunningCheck),
}

impl OperatorCommands {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn has_job(&self, service: ServiceId, job: &str) -> bool {
        self.all.values().any(|run| {
            run.service == service && matches!(&run.owner, Owner::Job(name, _) if name == job)
        })
    }

    /// Whether a job is running, as such or as an operator's command.
    pub(super) fn has_run(&self, service: ServiceId, job: &Job) -> bool {
        self.has_job(service, &job.name)
            || self.all.values().any(|run| run.service == service && run.command == job.command)
    }

    /// Kills the check commands, whose results nobody awaits any more.
    pub(super) fn cancel_checks(&mut self) {
        let checks = self.all.values_mut().filter(|run| matches!(run.owner, Owner::Check(_)));
        checks.flat_map(|run| &mut run.child).for_each(Child::kill);
    }

    /// Adds a run that has started.
    pub(super) fn add(
        &mut self,
        service: ServiceId,
        owner: Owner,
        child: Child,
        timeout: Duration,
    ) {
        let run = self.insert(service, owner);
        run.child = Some(child);
        run.deadline = clock::boottime() + timeout;
    }

    fn insert(&mut self, service: ServiceId, owner: Owner) -> &mut OperatorCommand {
        let run = OperatorCommand {
            service,
            owner,
            command: Vec::new(),
            began_at: time_of_day::now().as_secs(),
            child: None,
            pipes: Default::default(),
            deadline: Duration::MAX,
            stopped: None,
        };
        self.count += 1;
        self.all.entry(self.count - 1).or_insert(run)
    }
}

impl OperatorCommand {
    /// Sends SIGTERM, records the reason, and schedules SIGKILL. Does nothing if the run has not
    /// started, or is already being stopped.
    fn terminate(&mut self, why: &'static str) {
        if let Some(child) = self.child.as_ref().filter(|_| self.stopped.is_none()) {
            // This fails only if the process is gone.
            let _ = process::signal(&child.pidfd, Send::Terminate);
            self.stopped = Some(why);
            self.deadline = clock::boottime() + GRACE;
        }
    }
}

impl Helper {
    fn service(&self, id: ServiceId) -> &Service {
        &self.services[usize::from(id.0)]
    }

    /// Registers a run for an operator's command, which arrives later on `channel`. Sends `Ready`
    /// if the service is already on this node.
    pub(super) fn reserve_run(&mut self, id: ServiceId, channel: Option<OwnedFd>) -> Result<()> {
        let is_usable = |channel: &OwnedFd| {
            usize::from(id.0) < self.services.len()
                && self.poller.add(channel, KEY_RUN + self.runs.count, Interest::Read).is_ok()
        };
        let Some(mut link) = channel.filter(is_usable).map(Link::from) else {
            return self.pid1.send(&FromSvc::RunEnded(id));
        };
        if self.service(id).presence > RunPermission::Paused {
            link.offer(&RunEvent::Ready, None);
        }
        self.runs.insert(id, Owner::Operator(link));
        Ok(())
    }

    /// Records a service's presence on this node, notifies waiting operators, and kills the runs
    /// that may not continue. They get no grace period, because a failover waits for the volume.
    pub(super) fn set_presence(&mut self, id: ServiceId, presence: RunPermission) {
        let Some(service) = self.services.get_mut(usize::from(id.0)) else { return };
        let arrives = std::mem::replace(&mut service.presence, presence) <= RunPermission::Paused;
        for run in self.runs.all.values_mut().filter(|run| run.service == id) {
            let needed = match &run.owner {
                Owner::Job(..) => RunPermission::Down,
                Owner::Operator(_) => RunPermission::Standby,
                Owner::Check(check) if check.has_volume => RunPermission::Paused,
                Owner::Check(_) => RunPermission::Absent,
            };
            match (&mut run.child, &mut run.owner) {
                (Some(child), _) if presence < needed => {
                    child.kill();
                    run.stopped = Some(
                        "was killed, because its service is leaving this node or being stopped",
                    );
                }
                (None, Owner::Operator(link)) if arrives && presence >= needed => {
                    _ = link.offer(&RunEvent::Ready, None);
                }
                _ => {}
            }
        }
        self.set_jobs_here(
            id,
            presence == RunPermission::Paused || presence >= RunPermission::Down,
        );
    }

    /// The settings for a job or an operator's command.
    fn present_setup(&self, id: ServiceId) -> Result<ServiceSetup> {
        let Service { presence, setup, .. } = self.service(id);
        let is_present = *presence > RunPermission::Paused && setup.root.is_some();
        let absent =
            || std::io::Error::other("the service has no root file system on this node now");
        is_present.then(|| setup.clone()).ok_or_else(absent)
    }

    /// Starts `command` in the root of `setup`, in the service's cgroup for runs. `variables` are
    /// added to its environment.
    pub(super) fn spawn_run(
        &mut self,
        id: ServiceId,
        setup: &ServiceSetup,
        command: &[String],
        variables: &[String],
        descriptors: &[InheritedFd<'_>],
    ) -> Result<Child> {
        if !self.are_ports_restricted()? {
            return Err(std::io::Error::other("the node cannot restrict the service's ports"));
        }
        let service = &self.services[usize::from(id.0)];
        let cgroup = self.tree.make_for_runs(&setup.name, setup.bounds)?;
        self.ports.grant(&cgroup.directory, &setup.ports)?;
        if setup.root.as_ref().is_some_and(|root| root.backup.is_some()) {
            cgroup.yield_to_services()?;
        }
        let child = service.run_once(setup, command, variables, &cgroup, descriptors)?;
        self.poller.add(&child.pidfd, KEY_ENDED, Interest::Read)?;
        Ok(child)
    }

    /// Starts a scheduled job in the service's root, and watches its output.
    pub(super) fn start_job(
        &mut self,
        id: ServiceId,
        job: &Job,
        last_success: Option<u64>,
    ) -> Result<()> {
        let mut variables = vec!["KODO_EVENT=JOB".to_owned()];
        variables.extend(last_success.map(|time| format!("{LAST_SUCCESS}={time}")));
        let setup = self.present_setup(id)?;
        let (reader, writer) = process::pipe(setup.identity.user)?;
        let given = descriptors(writer.as_fd(), None);
        let child = self.spawn_run(id, &setup, &job.command, &variables, &given)?;
        let output = self.watch_run_output(reader)?;
        self.runs.add(id, Owner::Job(job.name.clone(), output), child, job.timeout);
        Ok(())
    }

    /// Begins to read the output of the run that is added next.
    pub(super) fn watch_run_output(&self, reader: OwnedFd) -> Result<Output> {
        self.poller.add(&reader, KEY_RUN + self.runs.count, Interest::Read)?;
        let mut output = Output::default();
        output.open(reader);
        Ok(output)
    }

    /// Starts an operator's command. Also returns the other ends of its three standard descriptors.
    fn start_command(&mut self, id: ServiceId, words: &[String]) -> Result<(Child, [OwnedFd; 3])> {
        let pipe = || process::blocking_pipe(self.service(id).setup.identity.user);
        let input = pipe()?;
        let output = pipe()?;
        let errors = pipe()?;
        let child = self.spawn_run(
            id,
            &self.present_setup(id)?,
            words,
            &["KODO_EVENT=RUN".to_owned()],
            &[give(0, &input.0), give(1, &output.1), give(2, &errors.1)],
        )?;
        Ok((child, [input.1, output.0, errors.0]))
    }

    /// Handles a job's output, or an operator's message.
    pub(super) fn handle_run_event(&mut self, number: u64) -> Result<()> {
        let Some(run) = self.runs.all.get_mut(&number) else { return Ok(()) };
        let id = run.service;
        let name = &self.services[usize::from(run.service.0)].setup.name;
        let link = match &mut run.owner {
            Owner::Job(job, output) => {
                return self.observers.relay((name, &format!("job {job}: ")), output, &self.poller);
            }
            Owner::Check(check) => {
                let (lines, ended) = check.output.read(clock::boottime());
                check.keep_last_lines(lines);
                return ended.map_or(Ok(()), |pipe| self.poller.remove(&pipe));
            }
            Owner::Operator(link) => link,
        };
        let (operator, words) = match (link.take(), &run.child) {
            (Ok(Some(RunOrder::Start { operator, words })), None) => (operator, words),
            (_, None) => return self.end_run(number, Err("was not received".into())),
            (Ok(Some(RunOrder::EndInput)), Some(_)) => {
                run.pipes[0] = None;
                return Ok(());
            }
            (_, Some(_)) => {
                self.poller.remove(&*link)?;
                run.terminate("was stopped, because `kodo run` has disconnected");
                return Ok(());
            }
        };
        let text = format!("operator {operator}: run {name} -- {}", words.join(" "))
            .replace(char::is_control, " ");
        self.pid1.send(&FromSvc::Log(LogClass::new(Level::Info, EventKind::Command, ""), text))?;
        match (self.start_command(id, &words), self.runs.all.get_mut(&number)) {
            (
                Ok((started, pipes)),
                Some(OperatorCommand {
                    owner: Owner::Operator(link),
                    child,
                    command,
                    pipes: kept,
                    ..
                }),
            ) => {
                *child = Some(started);
                *command = words;
                for (descriptor, pipe) in (0..).zip(&pipes) {
                    link.offer(&RunEvent::Pipe(descriptor), Some(pipe.as_fd()));
                }
                *kept = pipes.map(Some);
                Ok(())
            }
            (Ok(_), _) => Ok(()),
            (Err(error), _) => self.end_run(number, Err(format!("could not be started: {error}"))),
        }
    }

    /// Sends SIGTERM to the runs that are past their timeout, and SIGKILL after the grace period.
    pub(super) fn stop_overdue_runs(&mut self, now: Duration) {
        for run in self.runs.all.values_mut().filter(|run| now >= run.deadline) {
            match &mut run.child {
                Some(child) if run.stopped.is_some() => child.kill(),
                _ if matches!(run.owner, Owner::Check(_)) => {
                    run.terminate("did not end in time: raise the service's `start_timeout`");
                }
                _ => run.terminate("was stopped at its `timeout`"),
            }
        }
    }

    /// Handles the end of a process, if it is that of a run.
    pub(super) fn run_exited(&mut self, pid: i32, exit: Exit) -> Result<()> {
        let found = self
            .runs
            .all
            .iter()
            .find(|(_, run)| run.child.as_ref().is_some_and(|child| child.pid == pid));
        let Some((&number, run)) = found else { return Ok(()) };
        let result = run.stopped.map_or(Ok(exit), |why| Err(why.to_owned()));
        if !matches!(run.owner, Owner::Operator(_)) {
            (0..DRAIN).try_for_each(|_| self.handle_run_event(number))?;
        }
        self.end_run(number, result)
    }

    /// Removes a run, which kills its remaining processes, and reports its result.
    fn end_run(&mut self, number: u64, result: std::result::Result<Exit, String>) -> Result<()> {
        let Some(OperatorCommand { service, owner, command, began_at, .. }) =
            self.runs.all.remove(&number)
        else {
            return Ok(());
        };
        let has_succeeded = result == Ok(Exit::Code(0));
        let how = result.as_ref().map_or_else(Clone::clone, Exit::to_string);
        match owner {
            Owner::Job(name, mut output) => {
                output.shorten_tail();
                let result = if has_succeeded {
                    Ok(began_at)
                } else {
                    Err(output.explain(&format!("it {how}")))
                };
                self.record_job(service, |job| job.name == name, &result)
            }
            Owner::Check(check) => self.pid1.send(&check.report(&result)),
            Owner::Operator(mut link) => {
                // This fails if the operator has disconnected, because the link was removed then.
                let _ = self.poller.remove(&link);
                link.offer(&RunEvent::Ended(result), None);
                if let Some(program) = command.first() {
                    let text =
                        format!("run {}: {program:?} {how}", self.service(service).setup.name);
                    self.pid1.send(&FromSvc::Log(LogClass::INFO, text))?;
                }
                self.record_job(
                    service,
                    |job| has_succeeded && job.command == command,
                    &Ok(began_at),
                )?;
                self.pid1.send(&FromSvc::RunEnded(service))
            }
        }
    }
}
