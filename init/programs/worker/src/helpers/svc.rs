//! The svc helper: the parent of every unprivileged process.
//!
//! Owns starting, signalling and reaping services and the node's own children, each in a cgroup. It
//! learns of the end of its own children through their pidfds, and of adopted orphans through
//! SIGCHLD. It also runs hooks, jobs and operators' commands, talks to the processes that run OCF
//! agents, and reads the services' output. The node decides about restarts, timeouts and their
//! order. PID 1 itself never forks after boot, because a fork may wait for memory.

mod agent_channel;
mod certificates;
mod cgroup;
mod check;
mod child;
mod evidence;
mod examiner;
mod job_history;
mod jobs;
mod observers;
mod output;
mod ports;
mod requests;
mod room;
mod runs;
mod service;
mod share;

use std::os::fd::OwnedFd;
use std::sync::mpsc::Sender;
use std::time::Duration;

use kodo_api::Reason;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{ActError, Action, Exit, ProbeError, ServiceId, Token};
use kodo_processes::Process;
use kodo_processes::channel::{Incoming, Link};
use kodo_processes::svc::{APPLICATION_WEIGHT, FromSvc, ServiceSetup, ToSvc};
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::process::{self, ProcessExit};
use kodo_sys::ready::Listener;
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{AsFd, Result};

use self::agent_channel::Closed;
use self::cgroup::CgroupTree;
use self::child::OwnChild;
use self::examiner::{ExaminedService, Task};
use self::observers::Observers;
use self::ports::Ports;
use self::room::FullDirectories;
use self::service::{CompanionKind, KILL_TIME, Service};
use super::exit;

const SIGKILL: i32 = 9;
const EPERM: i32 = 1;
/// The interval at which deadlines and schedules are checked, while there are runs or jobs.
const TICK: Duration = Duration::from_secs(1);

const KEY_PID1: u64 = 0;
/// A process below this one ended.
const KEY_ENDED: u64 = 1;
/// Plus the service's position: its cgroup changed.
const KEY_CGROUP: u64 = 0x100;
/// Plus the service's position: it wrote output.
const KEY_OUTPUT: u64 = 0x200;
/// Plus the service's position: the process that runs its agent sent a message.
const KEY_AGENT: u64 = 0x300;
/// Plus the service's position: it sent a readiness notification.
const KEY_READY: u64 = 0x400;
/// Plus the service's position: it logged a request.
const KEY_REQUESTS: u64 = 0x500;
/// Plus the number of a run: its operator sent a message, or its job wrote output.
const KEY_RUN: u64 = 0x600;

pub(crate) fn run(pid1: Link) -> Result<()> {
    let mut helper = Helper::new(pid1, CgroupTree::standard())?;
    helper.examiner = Some(examiner::start(helper.pid1.try_clone()?, helper.tree.clone())?);
    process::adopt_orphans()?;
    helper.serve()
}

struct Helper {
    pid1: Link,
    poller: Poller,
    signals: SignalFd,
    tree: CgroupTree,
    /// Enforces the services' port restrictions. `None` before the first service, and after an
    /// error.
    ports: Ports,
    services: Vec<Service>,
    children: [OwnChild; Process::ALL.len()],
    full_directories: FullDirectories,
    runs: runs::OperatorCommands,
    jobs: jobs::Jobs,
    observers: Observers,
    examiner: Option<Sender<Task>>,
    /// Started with the first service that has a root.
    certificates: Option<Sender<certificates::Changed>>,
}

impl Helper {
    fn new(pid1: Link, tree: CgroupTree) -> Result<Helper> {
        let poller = Poller::new()?;
        let signals = SignalFd::new(&[Signal::Child])?;
        poller.add(&pid1, KEY_PID1, Interest::Read)?;
        poller.add(&signals, KEY_ENDED, Interest::Read)?;
        Ok(Helper {
            pid1,
            poller,
            signals,
            tree,
            ports: Ports::default(),
            services: Vec::new(),
            children: Process::ALL.map(OwnChild::new),
            full_directories: FullDirectories::default(),
            runs: runs::OperatorCommands::default(),
            jobs: jobs::Jobs::default(),
            observers: Observers::default(),
            examiner: None,
            certificates: None,
        })
    }

    fn serve(&mut self) -> Result<()> {
        let mut ready = EventBuffer::new();
        loop {
            let now = kodo_sys::clock::boottime();
            let kills = self.services.iter().filter_map(|service| service.killed);
            let batches = self.services.iter().filter_map(|service| service.requests.due_at);
            let timeout = kills
                .map(|(_, due)| due)
                .chain(batches)
                .map(|due| due.saturating_sub(now))
                .chain((!self.runs.is_empty() || !self.jobs.is_empty()).then_some(TICK))
                .fold(self.full_directories.wake_in(now), Duration::min);
            self.poller.wait(&mut ready, Some(timeout))?;
            for wake in ready.iter() {
                match wake.key {
                    KEY_PID1 => match self.pid1.receive_one()? {
                        Incoming::Message(request, attached) => {
                            self.handle_request(request, attached)?;
                        }
                        Incoming::Ping => {}
                        Incoming::Closed => return Ok(()),
                    },
                    KEY_ENDED => {
                        self.signals.take();
                        self.reap()?;
                    }
                    key if key >= KEY_RUN => self.handle_run_event(key - KEY_RUN)?,
                    key if key >= KEY_REQUESTS => {
                        self.read_request_log(index(key - KEY_REQUESTS))?;
                    }
                    key if key >= KEY_READY => self.handle_notification(index(key - KEY_READY))?,
                    key if key >= KEY_AGENT => self.handle_agent_message(index(key - KEY_AGENT))?,
                    key if key >= KEY_OUTPUT => self.relay_output(index(key - KEY_OUTPUT))?,
                    key => self.handle_cgroup_event(index(key - KEY_CGROUP))?,
                }
            }
            let now = kodo_sys::clock::boottime();
            (0..self.services.len()).try_for_each(|position| self.end_long_kill(position, now))?;
            for Service { requests, setup, .. } in &mut self.services {
                let notify = &mut self.observers.notify;
                requests.send(now, &setup.name, |batch| {
                    notify.as_mut().is_none_or(|link| link.offer(batch, None))
                });
            }
            self.stop_overdue_runs(now);
            self.start_due_jobs(now)?;
            self.report_jobs()?;
            for (service, cause) in self.full_directories.check_if_due(now, &self.services) {
                self.pid1.send(&FromSvc::Fault(Reason::DirectoryFull, service, cause))?;
            }
        }
    }

    fn handle_request(&mut self, request: ToSvc, descriptor: Option<OwnedFd>) -> Result<()> {
        match request {
            ToSvc::Run(id) => self.reserve_run(id, descriptor),
            ToSvc::Presence(id, presence) => {
                self.set_presence(id, presence);
                Ok(())
            }
            ToSvc::Jobs(volume) => {
                let memory = descriptor.ok_or(std::io::ErrorKind::InvalidInput)?;
                self.jobs.load(&volume, kodo_processes::channel::memory::decode(memory)?);
                Ok(())
            }
            ToSvc::Marks(marks) => {
                self.jobs.marks = marks;
                Ok(())
            }
            ToSvc::Check(token, id) => {
                let memory = descriptor.ok_or(std::io::ErrorKind::InvalidInput)?;
                self.start_check(token, id, kodo_processes::channel::memory::decode(memory)?)
            }
            ToSvc::Explain(id, why) => self.set_failure(usize::from(id.0), why),
            ToSvc::Quote(token, id, why) => {
                let service = self.services.get(usize::from(id.0));
                self.pid1.send(&FromSvc::Quoted(
                    token,
                    service.map(|service| service.output.explain(&why)).unwrap_or(why),
                ))
            }
            ToSvc::Setup => {
                let memory = descriptor.ok_or(std::io::ErrorKind::InvalidInput)?;
                let (services, restrictions): (Vec<Option<ServiceSetup>>, _) =
                    kodo_processes::channel::memory::decode(memory)?;
                self.set_jobs(&services)?;
                let mut failure = self.tree.prepare().err();
                let demands: Vec<_> = services.iter().flatten().map(service::demand).collect();
                for (number, setup) in services.into_iter().enumerate() {
                    match (self.services.get_mut(number), setup) {
                        (Some(service), Some(setup)) => {
                            failure = failure.or(service.update_setup(setup).err());
                        }
                        // The node no longer uses this service.
                        (Some(_), None) => {}
                        (None, Some(setup)) => self.add_service(setup)?,
                        (None, None) => {
                            failure = Some(std::io::Error::other(
                                "the new setup removes an unknown service",
                            ));
                            break;
                        }
                    }
                }
                let supply = self.tree.available_resources();
                for service in &mut self.services {
                    service.share = supply.share(service::demand(&service.setup), &demands);
                }
                self.ports.set_wanted(restrictions);
                self.restrict_ports()?;
                let cause = failure.map(|error| error.to_string());
                self.pid1.send(&FromSvc::Fault(
                    Reason::Setup,
                    "the limits of services".into(),
                    cause,
                ))?;
                let subject = |service: &Service| ExaminedService {
                    name: service.setup.name.clone(),
                    cgroup: service.cgroup.path.clone(),
                    user: service.setup.identity.user,
                    open_files: service.setup.open_files,
                    is_built_in: service.setup.root.is_none(),
                };
                self.send_to_examiner(Task::Setup(self.services.iter().map(subject).collect()))
            }
            ToSvc::Examine(id, symptom) => self.send_to_examiner(Task::Examine(id, symptom)),
            ToSvc::Overdue { child, first } => {
                let starved = self.children[child as usize].is_starved(first);
                self.pid1.send(&FromSvc::Late { child, starved })
            }
            ToSvc::Act(token, action) => {
                self.begin_action(token, &action)?;
                if let Action::Spawn(id, _) = action { self.read_certificates(id) } else { Ok(()) }
            }
            ToSvc::Probe(token, id) => {
                let asked = match self.services.get_mut(usize::from(id.0)) {
                    Some(service) => service.probe(token),
                    None => Err(ProbeError::Refused),
                };
                match asked {
                    Ok(Some(ended)) => self.poller.add(ended, KEY_ENDED, Interest::Read),
                    Ok(None) => Ok(()),
                    Err(error) => self.pid1.send(&FromSvc::Probed(token, Err(error))),
                }
            }
            ToSvc::Reload(id, needed) => {
                let found =
                    self.services.get(usize::from(id.0)).and_then(|service| service.reload(needed));
                self.pid1.send(&FromSvc::Reloaded(id, found))?;
                if found.is_some_and(|found| found < needed) {
                    Ok(())
                } else {
                    self.read_certificates(id)
                }
            }
            ToSvc::Observer(Process::Console) => {
                self.observers.console = descriptor.map(Link::from);
                Ok(())
            }
            ToSvc::Observer(Process::Notify) => {
                self.observers.notify = descriptor.map(Link::from);
                Ok(())
            }
            ToSvc::Observer(_) => {
                self.observers.admin = descriptor.map(Link::from);
                self.jobs.published = None;
                self.send_to_examiner(Task::Admin(
                    self.observers.admin.as_ref().map(Link::try_clone).transpose()?,
                ))
            }
            ToSvc::Drill => {
                for service in &self.services {
                    service.kill_main();
                }
                Ok(())
            }
            ToSvc::Start(child) => self.start_child(child, descriptor),
            ToSvc::Kill(child) => {
                self.children[child as usize].kill();
                Ok(())
            }
        }
    }

    /// Applies the port restrictions, and raises or clears their fault. Returns whether they are in
    /// force.
    fn restrict_ports(&mut self) -> Result<bool> {
        let failure = self.ports.enforce(&self.tree.services(), &self.services).err();
        let cause = failure.as_ref().map(|error| format!("{error}; no service starts without it"));
        let subject = "the restriction of services' ports".into();
        self.pid1.send(&FromSvc::Fault(Reason::Setup, subject, cause))?;
        Ok(failure.is_none())
    }

    /// Whether a process of a service may start. Tries the port restrictions again if they have
    /// failed.
    fn are_ports_restricted(&mut self) -> Result<bool> {
        Ok(self.ports.is_current || self.restrict_ports()?)
    }

    fn send_to_examiner(&self, task: Task) -> Result<()> {
        let examiner = self.examiner.as_ref();
        examiner.map_or(Ok(()), |examiner| examiner.send(task).map_err(std::io::Error::other))
    }

    /// Asks the certificates thread to read a service's certificates soon, and starts that thread
    /// if necessary. Does nothing for a service whose certificates are not watched.
    fn read_certificates(&mut self, id: ServiceId) -> Result<()> {
        let service = self.services.get(usize::from(id.0));
        let Some(root) = service
            .and_then(|service| service.setup.root.as_ref())
            .filter(|root| root.watches_certificates)
        else {
            return Ok(());
        };
        let reader = match &self.certificates {
            Some(reader) => reader,
            None => self.certificates.insert(certificates::start(self.pid1.try_clone()?)?),
        };
        reader.send((id, root.directory.clone().into())).map_err(std::io::Error::other)
    }

    /// Begins an action on a service. Answers at once, unless the action has an end of its own.
    fn begin_action(&mut self, token: Token, action: &Action) -> Result<()> {
        let (Action::Spawn(id, _)
        | Action::Terminate(id)
        | Action::Kill(id)
        | Action::Promote(id, _)
        | Action::Demote(id)) = action
        else {
            return self.report_done(token, Err(ActError::Absent));
        };
        if matches!(action, Action::Spawn(..)) && !self.are_ports_restricted()? {
            return self.report_done(token, Err(ActError::Errno(EPERM)));
        }
        let Some(service) = self.services.get_mut(usize::from(id.0)) else {
            return self.report_done(token, Err(ActError::Absent));
        };
        // A start that still waits is no longer wanted.
        if let Some((start, _)) = service.next.take() {
            self.pid1.send(&FromSvc::Done(start, Err(ActError::Overdue)))?;
        }
        let errno = |error: kodo_sys::Error| ActError::Errno(kodo_sys::errno(&error));
        let result = match action {
            Action::Spawn(..) if service.is_exiting => {
                service.next = Some((token, action.clone()));
                return Ok(());
            }
            Action::Spawn(_, reason) => match service.spawn(token, *reason) {
                Ok(true) => {
                    if service.setup.weight == APPLICATION_WEIGHT {
                        let text =
                            format!("service {} may use {}", service.setup.name, service.share);
                        self.pid1.send(&FromSvc::Log(LogClass::INFO, text))?;
                    }
                    let id = u64::from(id.0);
                    let output = service.output.pipe.as_ref().map(AsFd::as_fd);
                    let requests = service.setup.request_log.and(service.requests.pipe.as_ref());
                    let main = service.main.as_ref().map(|main| main.pidfd.as_fd());
                    let agent_channel = service.agent_channel.as_ref().map(AsFd::as_fd);
                    let awaiting_ready =
                        service.awaiting_ready.as_ref().map(|(_, listener)| listener.as_fd());
                    for (descriptor, key) in [
                        (output, KEY_OUTPUT + id),
                        (requests.map(AsFd::as_fd), KEY_REQUESTS + id),
                        (main, KEY_ENDED),
                        (agent_channel, KEY_AGENT + id),
                        (awaiting_ready, KEY_READY + id),
                    ] {
                        if let Some(descriptor) = descriptor {
                            self.poller.add(descriptor, key, Interest::Read)?;
                        }
                    }
                    if awaiting_ready.is_some() {
                        return Ok(());
                    }
                    Ok(())
                }
                result => result.map(|_| ()).map_err(errno),
            },
            Action::Terminate(_) => {
                let first = service.terminate();
                let watched = first.and_then(|first| match first {
                    Some(first) => self.poller.add(first, KEY_ENDED, Interest::Read),
                    None => Ok(()),
                });
                watched.map_err(errno)
            }
            Action::Kill(_) => match service.kill(token) {
                Ok(()) => return self.handle_cgroup_event(usize::from(id.0)),
                Err(error) => Err(errno(error)),
            },
            // A service that runs on every node need not know that clients use this instance.
            _ if !service.setup.promotable => Ok(()),
            _ => {
                let promoted = match action {
                    Action::Promote(_, reason) => Some(*reason),
                    _ => None,
                };
                match service.send_role(token, promoted) {
                    Ok(Some(ended)) => return self.poller.add(ended, KEY_ENDED, Interest::Read),
                    Ok(None) => return Ok(()),
                    Err(error) => Err(error),
                }
            }
        };
        self.report_done(token, result)
    }

    fn add_service(&mut self, setup: ServiceSetup) -> Result<()> {
        let number = self.services.len() as u64;
        let service = Service::new(setup, &self.tree)?;
        self.poller.add(&service.cgroup.events, KEY_CGROUP + number, Interest::Priority)?;
        self.services.push(service);
        Ok(())
    }

    /// Starts one of the node's own processes, with `channel` as its link to PID 1. A failure is
    /// reported to PID 1 as the end of that child.
    fn start_child(&mut self, child: Process, channel: Option<OwnedFd>) -> Result<()> {
        let started = match channel {
            Some(channel) => self.children[child as usize].start(&self.tree, &channel),
            None => Err(std::io::ErrorKind::InvalidInput.into()),
        };
        match started {
            Ok(()) => match self.children[child as usize].descriptor() {
                Some(descriptor) => self.poller.add(descriptor, KEY_ENDED, Interest::Read),
                None => Ok(()),
            },
            Err(error) => {
                self.pid1.send(&FromSvc::ChildEnded(child, format!("not started: {error}")))
            }
        }
    }

    fn report_done(
        &mut self,
        token: Token,
        result: std::result::Result<(), ActError>,
    ) -> Result<()> {
        self.pid1.send(&FromSvc::Done(token, result))
    }

    /// Completes a pending kill, or begins a waiting start, if the service's cgroup is empty now.
    fn handle_cgroup_event(&mut self, position: usize) -> Result<()> {
        // The end of the main process must be reported before the completed kill.
        self.reap()?;
        let Some(service) = self.services.get_mut(position) else {
            return Ok(());
        };
        if !service.cgroup.is_empty() {
            return Ok(());
        }
        service.is_exiting = false;
        match (service.killed.take(), service.next.take()) {
            (Some((token, _)), _) => self.report_done(token, Ok(())),
            (None, Some((token, start))) => self.begin_action(token, &start),
            (None, None) => Ok(()),
        }
    }

    /// Reports an overdue kill as done although the service's processes are still exiting, which
    /// takes long for large ones. If a thread is in uninterruptible sleep, checks again later
    /// instead.
    fn end_long_kill(&mut self, position: usize, now: Duration) -> Result<()> {
        let service = &mut self.services[position];
        let Some((token, _)) = service.killed.take_if(|(_, due)| now >= *due) else {
            return Ok(());
        };
        if service.is_uninterruptible() {
            service.killed = Some((token, now + KILL_TIME / 4));
            return Ok(());
        }
        service.is_exiting = !service.cgroup.is_empty();
        if service.main.is_some() {
            self.main_ended(position, Exit::Signal(SIGKILL))?;
        }
        self.report_done(token, Ok(()))
    }

    /// Handles the exit of a service's main process: reports its last output and its exit to PID 1,
    /// and fails a start that still waits for its readiness.
    fn main_ended(&mut self, position: usize, exit: Exit) -> Result<()> {
        self.close_agent_channel(position)?;
        self.services[position].main_ended();
        let id = ServiceId(u8::try_from(position).unwrap_or(u8::MAX));
        // Its last output is reported before its end.
        (0..output::DRAIN).try_for_each(|_| self.relay_output(position))?;
        if let Some(text) = self.services[position].take_oom_message() {
            let class =
                LogClass::alert(EventKind::OutOfMemory, &self.services[position].setup.name);
            self.pid1.send(&FromSvc::Log(class, text))?;
        }
        self.pid1.send(&FromSvc::LastOutput(self.observers.last.clone()))?;
        self.pid1.send(&FromSvc::Exited(id, exit))?;
        if let Some((token, listener)) = self.services[position].awaiting_ready.take() {
            self.poller.remove(&listener)?;
            self.report_done(token, Err(ActError::Ended(exit)))?;
        }
        Ok(())
    }

    /// Reaps all processes that have ended, and reports each according to what it was.
    fn reap(&mut self) -> Result<()> {
        while let Some((pid, ended)) = process::reap_any() {
            let exit = exit(ended);
            let services = &mut self.services;
            if let Some(position) = services.iter().position(|service| service.is_main(pid)) {
                self.main_ended(position, exit)?;
            } else if let Some((service, purpose)) = services
                .iter_mut()
                .find_map(|service| service.companion_ended(pid).map(|purpose| (service, purpose)))
            {
                match (purpose, exit) {
                    (CompanionKind::Role(token, _), Exit::Code(0)) => {
                        self.report_done(token, Ok(()))?;
                    }
                    (CompanionKind::Role(token, _), _) => {
                        self.report_done(token, Err(ActError::Ended(exit)))?;
                    }
                    (CompanionKind::Probe(token), _) => {
                        let healthy = exit == Exit::Code(0);
                        let answer = healthy.then_some(0).ok_or(ProbeError::Program(exit));
                        self.pid1.send(&FromSvc::Probed(token, answer))?;
                    }
                    (CompanionKind::BeforeStop, _) => {
                        // This fails only if the process is gone.
                        let _ = service.send_stop_signal();
                    }
                }
            } else if let Some(child) = self.children.iter_mut().find(|child| child.is_main(pid)) {
                let which = child.handle_exit();
                let why = match ended {
                    ProcessExit::Code(code) => format!("exit status {code}"),
                    ProcessExit::Signal(signal) => format!("signal {signal}"),
                };
                self.pid1.send(&FromSvc::ChildEnded(which, why))?;
            } else {
                self.run_exited(pid, exit)?;
            }
        }
        Ok(())
    }

    /// Handles a message from the process that runs a service's agent, or its closed channel.
    fn handle_agent_message(&mut self, position: usize) -> Result<()> {
        let service = self.services.get_mut(position);
        let Some(agent_channel) = service.and_then(|service| service.agent_channel.as_mut()) else {
            return Ok(());
        };
        match agent_channel.receive() {
            Ok(Some(message)) => self.pid1.send(&message),
            Ok(None) => Ok(()),
            Err(Closed) => self.close_agent_channel(position),
        }
    }

    /// Closes the channel to the process that runs a service's agent.
    fn close_agent_channel(&mut self, position: usize) -> Result<()> {
        let Some(mut agent_channel) = self.services[position].agent_channel.take() else {
            return Ok(());
        };
        self.poller.remove(&agent_channel)?;
        match agent_channel.take_pending_role_change() {
            Some(token) => self.report_done(token, Err(ActError::Absent)),
            None => Ok(()),
        }
    }

    /// Handles a notification of a service, and completes its start if it is ready.
    fn handle_notification(&mut self, position: usize) -> Result<()> {
        let Some(service) = self.services.get_mut(position) else {
            return Ok(());
        };
        let is_ready = |(_, listener): &mut (Token, Listener)| {
            let main = service.main.as_ref();
            main.is_some_and(|main| listener.receive_ready(main.pid).unwrap_or(false))
        };
        let Some((token, listener)) = service.awaiting_ready.take_if(is_ready) else {
            return Ok(());
        };
        // Later notifications are not received, which does no harm to the service.
        self.poller.remove(&listener)?;
        self.report_done(token, Ok(()))
    }

    fn relay_output(&mut self, position: usize) -> Result<()> {
        let Some(service) = self.services.get_mut(position) else {
            return Ok(());
        };
        self.observers.relay((&service.setup.name, ""), &mut service.output, &self.poller)
    }

    /// Buffers new lines of a service's request log. Stops polling the pipe when it has ended.
    fn read_request_log(&mut self, position: usize) -> Result<()> {
        let log = &mut self.services[position].requests;
        let has_ended = log.read(kodo_sys::clock::boottime()).is_none();
        if has_ended && let Some(pipe) = log.pipe.take() {
            self.poller.remove(&pipe)?;
        }
        Ok(())
    }

    /// Raises the fault of a failing service with the reason `why`, and logs the service's last
    /// output. Clears the fault if `why` is `None`.
    fn set_failure(&mut self, position: usize, why: Option<String>) -> Result<()> {
        let Some(Service { setup, output, .. }) = self.services.get(position) else {
            return Ok(());
        };
        for line in output.tail().iter().filter(|_| why.is_some()) {
            self.pid1.send(&FromSvc::Log(
                LogClass::WARN,
                format!("last output of {}: {line}", setup.name),
            ))?;
        }
        let cause = why.map(|why| output.explain(&why));
        self.pid1.send(&FromSvc::Fault(Reason::ServiceFailing, setup.name.clone(), cause))
    }
}

fn index(key: u64) -> usize {
    usize::try_from(key).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
