//! One service: a cgroup and its main process.
//!
//! A service with an OCF agent is controlled over a channel ([`AgentChannel`]). A service with
//! hooks for its role has a socket pair in each run: its own end and the hooks' end are descriptor
//! [`CHANNEL`] in both. Programs that do not know it need not use it.
//!
//! Hooks, health checks and `before_stop` programs run in the service's cgroup as its user. So a
//! kill ends them too, and never those of another service.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_engine::surface::ActionReason;
use kodo_node::RunPermission;
use kodo_node::io::{ActError, Action, ProbeError, Token};
use kodo_processes::channel::CHANNEL;
use kodo_processes::spawn::{filter, privileged};
use kodo_processes::svc::{ReloadReadiness, RootSetup, ServiceSetup};
use kodo_settings::backup::{MOUNT, PROGRAM};
use kodo_settings::service::{AGENT_RUNNER, STARTER, Signal};
use kodo_sys::Result;
use kodo_sys::confine::{Confinement, FileScope, Identity};
use kodo_sys::process::{self, InheritedFd, Send, Spawn};
use kodo_sys::ready::{self, Listener};
use kodo_sys::root::{ChildRoot, Root};
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::threads::{self, ThreadActivity};

use super::agent_channel::AgentChannel;
use super::cgroup::{Cgroup, CgroupTree, read_number};
use super::output::Output;
use super::requests::RequestLog;
use super::share::{ServiceDemand, ServiceShare};
use crate::backup::lease;
use crate::helpers::volume::MOUNTED;

const EAGAIN: i32 = 11;
const ENOMEM: i32 = 12;
const EBUSY: i32 = 16;
/// Default bytes of each writable directory. They also count as the service's memory.
const WRITABLE_BYTES: u64 = 16 << 20;
/// The same for a container, whose image was made for a `/tmp` on a disk.
const CONTAINER_WRITABLE_BYTES: u64 = 256 << 20;
/// The least default bytes of its `/dev/shm`, the same as in container engines.
const MIN_SHARED_MEMORY: u64 = 64 << 20;
/// Time after a kill in which a service of ordinary size is gone.
pub(super) const KILL_TIME: Duration = Duration::from_millis(400);

pub(super) struct Service {
    pub(super) setup: ServiceSetup,
    pub(super) cgroup: Cgroup,
    pub(super) share: ServiceShare,
    /// Its main process, while it runs.
    pub(super) main: Option<process::Child>,
    /// The kill that is answered when no process can run again, and when to check that next.
    pub(super) killed: Option<(Token, Duration)>,
    /// Its kill was answered, and the kernel is still freeing what its processes had.
    pub(super) is_exiting: bool,
    /// The start that waits for the end of that.
    pub(super) next: Option<(Token, Action)>,
    pub(super) output: Output,
    pub(super) requests: RequestLog,
    pub(super) presence: RunPermission,
    /// The hooks' end of their channel to the main process, if that has a role.
    roles: Option<Channel>,
    /// Channel to the main process, if it runs an agent.
    pub(super) agent_channel: Option<AgentChannel>,
    /// The start that is answered when the main process reports that it is ready.
    pub(super) awaiting_ready: Option<(Token, Listener)>,
    /// Output of programs that run beside the main process.
    companion_output: Option<OwnedFd>,
    /// The programs that run beside the main process.
    companions: Vec<(CompanionKind, process::Child)>,
    /// How often its processes were killed for lack of memory, and how often it reached its own
    /// limit.
    memory_events: [u64; 2],
}

/// What a program beside the main process does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CompanionKind {
    /// Tells the main process that it is promoted, for this reason, or demoted. Its end is the
    /// answer.
    Role(Token, Option<ActionReason>),
    /// Checks the service's health. Its end is the answer.
    Probe(Token),
    /// Runs before the service gets its stop signal.
    BeforeStop,
}

/// The name of a reason in the service's environment.
fn reason_name(reason: ActionReason) -> &'static str {
    match reason {
        ActionReason::Start => "START",
        ActionReason::Failover => "FAILOVER",
        ActionReason::Failback => "FAILBACK",
        ActionReason::Move => "MOVE",
        ActionReason::Recover => "RECOVER",
        // Only reasons for a stop. No program is started for them.
        ActionReason::Yield => "YIELD",
        ActionReason::Shutdown => "SHUTDOWN",
    }
}

/// The system's signal for a configured one.
fn to_system_signal(signal: Signal) -> Send {
    match signal {
        Signal::Term => Send::Terminate,
        Signal::Int => Send::Interrupt,
        Signal::Quit => Send::Quit,
        Signal::Hup => Send::HangUp,
        Signal::Usr1 => Send::User1,
        Signal::Usr2 => Send::User2,
        Signal::Winch => Send::Window,
    }
}

/// The descriptors of a program whose output goes to the log.
pub(super) fn descriptors<'fd>(
    output: BorrowedFd<'fd>,
    channel: Option<BorrowedFd<'fd>>,
) -> Vec<InheritedFd<'fd>> {
    let all =
        [(1, output), (2, output)].into_iter().chain(channel.map(|channel| (CHANNEL, channel)));
    all.map(|(number, descriptor)| InheritedFd { number, descriptor }).collect()
}

/// What a service asks of the node's memory and processors.
pub(super) fn demand(setup: &ServiceSetup) -> ServiceDemand {
    ServiceDemand { bounds: setup.bounds, weight: setup.weight.into() }
}

/// The default size of `/dev/shm` for a service that may use this much memory.
fn shared_memory(memory: u64) -> u64 {
    (memory / 2).max(MIN_SHARED_MEMORY.min(memory))
}

/// Makes a container's `/tmp` writable, unless that would hide files or the volume.
pub(super) fn add_temporary_directory(root: &mut RootSetup) {
    const TMP: &str = "/tmp";
    let path = PathBuf::from(format!("{}{TMP}", root.directory));
    let mut mounts = root.writable.iter().chain(root.volume.iter().map(|(_, mount)| mount));
    let is_empty = || path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    if root.is_container && !mounts.any(|mount| mount == TMP) && !path.is_symlink() && is_empty() {
        root.writable.push(TMP.to_owned());
    }
}

impl Service {
    pub(super) fn new(mut setup: ServiceSetup, tree: &CgroupTree) -> Result<Service> {
        setup.root.iter_mut().for_each(add_temporary_directory);
        let cgroup = tree.make(&setup.name, setup.bounds)?;
        Ok(Service {
            setup,
            cgroup,
            share: ServiceShare::default(),
            main: None,
            killed: None,
            is_exiting: false,
            next: None,
            output: Output::default(),
            requests: RequestLog::default(),
            presence: RunPermission::Absent,
            roles: None,
            agent_channel: None,
            awaiting_ready: None,
            companion_output: None,
            companions: Vec::new(),
            memory_events: [0; 2],
        })
    }

    /// Changes the settings. Limits take effect at once, the rest at the next start.
    pub(super) fn update_setup(&mut self, mut setup: ServiceSetup) -> Result<()> {
        setup.root.iter_mut().for_each(add_temporary_directory);
        if setup.directory() != self.setup.directory() {
            self.output.tail.clear();
        }
        self.setup = setup;
        self.cgroup.set_limits(self.setup.bounds)
    }

    /// If it runs in a root of its own: its name, its main process and its writable directories.
    pub(super) fn writable_directories(&self) -> Option<(&str, i32, &[String])> {
        let root = self.setup.root.as_ref()?;
        let main = self.main.as_ref()?;
        Some((&self.setup.name, main.pid, &root.writable))
    }

    pub(super) fn is_main(&self, pid: i32) -> bool {
        self.main.as_ref().is_some_and(|main| main.pid == pid)
    }

    /// Starts the service. Returns true if it was started now; `token` may then be in
    /// `awaiting_ready`. Returns false if it runs already. Fails with `EBUSY` if processes of an
    /// earlier run are left.
    pub(super) fn spawn(&mut self, token: Token, reason: ActionReason) -> Result<bool> {
        if self.main.is_some() {
            return Ok(false);
        }
        let near_nic = self.setup.root.as_ref().is_some_and(|root| root.stays_near_nic);
        // A failure only costs speed.
        let _ = self.cgroup.set_cpuset(near_nic);
        if !self.cgroup.is_empty() {
            return Err(std::io::Error::from_raw_os_error(EBUSY));
        }
        let (reader, writer) = process::pipe(self.setup.identity.user)?;
        let mut variables = vec![format!("KODO_EVENT={}", reason_name(reason))];
        let listener = if self.setup.notifies {
            let (listener, name) = Listener::bind()?;
            variables.push(format!("{}=@{name}", ready::VARIABLE));
            Some(listener)
        } else {
            None
        };
        let needs_channel = !self.setup.promote.is_empty() || self.setup.agent;
        let channel = needs_channel.then(seqpacket::pair);
        let (ours, own) = channel.transpose()?.unzip();
        let requests = self
            .setup
            .request_log
            .map(|_| self.requests.open(self.setup.identity.user))
            .transpose()?;
        let mut given = descriptors(writer.as_fd(), own.as_ref().map(Channel::as_fd));
        if let Some((number, pipe)) = self.setup.request_log.zip(requests.as_ref()) {
            given.retain(|give| give.number != number);
            given.push(InheritedFd { number, descriptor: pipe.as_fd() });
        }
        let child = self.run(
            &self.setup,
            (&self.setup.program, &self.setup.arguments),
            &variables,
            &given,
            &self.cgroup,
            None,
        )?;
        self.awaiting_ready = listener.map(|listener| (token, listener));
        self.companion_output = Some(writer);
        self.main = Some(child);
        self.output.open(reader);
        match ours {
            Some(channel) if self.setup.agent => {
                self.agent_channel = Some(AgentChannel::new(channel));
            }
            ours => self.roles = ours,
        }
        Ok(true)
    }

    /// Runs a command in a separate instance of the service's root, so that the command survives
    /// restarts of the service. `variables` are added to its environment.
    pub(super) fn run_once(
        &self,
        setup: &ServiceSetup,
        command: &[String],
        variables: &[String],
        cgroup: &Cgroup,
        descriptors: &[InheritedFd<'_>],
    ) -> Result<process::Child> {
        let started = crate::start::arguments(false, &[], command);
        let program = match command.first() {
            Some(first) if first == AGENT_RUNNER => (AGENT_RUNNER, command),
            _ => (STARTER, &started[..]),
        };
        self.run(setup, program, variables, descriptors, cgroup, None)
    }

    /// Runs a program as this service's user. It gets the root of the process
    /// `beside` which it runs, or a new one.
    fn run(
        &self,
        setup: &ServiceSetup,
        (program, arguments): (&str, &[String]),
        why: &[String],
        descriptors: &[InheritedFd<'_>],
        cgroup: &Cgroup,
        beside: Option<&process::Child>,
    ) -> Result<process::Child> {
        let mut environment =
            vec![format!("KODO_NODE={}", setup.node), format!("KODO_SERVICE={}", setup.name)];
        environment.extend_from_slice(why);
        let root = setup.root.as_ref();
        match root {
            Some(root) => {
                environment.extend(self.share.variables());
                environment.extend(root.environment.iter().map(|pair| pair.expose().to_owned()));
            }
            None => environment.push("PATH=/".to_owned()),
        }
        let mut directory = root.map_or("/", |root| &root.work);
        if program == STARTER && root.is_some_and(|root| root.works_on_volume) {
            environment.push(format!("{}={directory}", crate::start::DIRECTORY));
            directory = "/";
        }
        // Other programs in a backup's root are an operator's own. They take no lease, so their
        // locks in the repository must not have the host name whose locks the backup program
        // removes.
        let is_backup_program = arguments.iter().any(|argument| argument == PROGRAM);
        let backup = root.and_then(|root| root.backup.as_ref());
        let home = root.map(|root| Root {
            directory: PathBuf::from(&root.directory),
            writable: root.writable.iter().map(PathBuf::from).collect(),
            room: root.writable_size.unwrap_or(if root.is_container {
                CONTAINER_WRITABLE_BYTES
            } else {
                WRITABLE_BYTES
            }),
            executes_writable: root.is_container,
            shared: root.shared_memory.unwrap_or_else(|| {
                shared_memory(setup.bounds.memory.unwrap_or_else(kodo_sys::memory::total))
            }),
            own_program: [AGENT_RUNNER, STARTER]
                .into_iter()
                .find(|own| program == *own)
                .map(PathBuf::from),
            shown: match backup {
                Some(source) => Some((lease::directory(&source.volume), MOUNT.to_owned())),
                None => root.volume.clone(),
            }
            .map(|(directory, at)| (Path::new(MOUNTED).join(directory), PathBuf::from(at))),
            hidden: PathBuf::from(MOUNTED),
            host_name: backup.filter(|_| is_backup_program).map(|source| source.host.clone()),
            read_only_proc: backup.is_some(),
        });
        Spawn {
            program: Path::new(program),
            environment: &environment,
            directory: Path::new(directory),
            home: match (&home, beside) {
                (None, _) => ChildRoot::Ours,
                (Some(_), Some(main)) => ChildRoot::With(main.pidfd.as_fd()),
                (Some(root), None) => ChildRoot::Own(root),
            },
            cgroup: Some(cgroup.directory.as_fd()),
            confinement: Some(Confinement {
                identity: Identity {
                    user: setup.identity.user,
                    group: setup.identity.group,
                    groups: setup.identity.groups.clone(),
                },
                low_ports: setup.low_port,
                network_admin: false,
                foreign_files: backup.is_some(),
                reach: match (&setup.reads, root) {
                    // It sees only its own root.
                    (_, Some(_)) => FileScope::All,
                    (Some(directory), None) => {
                        FileScope::Below(process::open_directory(directory)?)
                    }
                    (None, None) => FileScope::Nothing,
                },
                network: true,
                files: setup.open_files,
                // Its cgroup has the limit. This one would also count its jobs, and other services.
                processes: None,
                filter: setup.filter.as_deref().map(filter).transpose()?,
            }),
            oom_score: if backup.is_some() && cgroup.path != self.cgroup.path { 1000 } else { 500 },
            ..privileged(arguments, descriptors)
        }
        .start()
    }

    /// Promotes the service for the given reason, or demotes it if `promoted` is `None`, through
    /// its agent or its hook. `token` is answered when the service has taken the role. For a hook,
    /// returns the descriptor that signals its exit. Fails with `EBUSY` during another change of
    /// role.
    pub(super) fn send_role(
        &mut self,
        token: Token,
        promoted: Option<ActionReason>,
    ) -> std::result::Result<Option<BorrowedFd<'_>>, ActError> {
        if let Some(agent_channel) = &mut self.agent_channel {
            return agent_channel.send_role(token, promoted.is_some()).map(|()| None);
        }
        let is_role_hook = |purpose: CompanionKind| matches!(purpose, CompanionKind::Role(..));
        if self.companions.iter().any(|(purpose, _)| is_role_hook(*purpose)) {
            return Err(ActError::Errno(EBUSY));
        }
        self.spawn_companion(CompanionKind::Role(token, promoted))?;
        Ok(self.newest_companion_pidfd())
    }

    /// Asks the agent for the service's health, or runs the health check and returns the descriptor
    /// that signals its exit. `token` is answered with the result. A check that still runs is
    /// killed, because nobody waits for it.
    pub(super) fn probe(
        &mut self,
        token: Token,
    ) -> std::result::Result<Option<BorrowedFd<'_>>, ProbeError> {
        if let Some(agent_channel) = &mut self.agent_channel {
            return agent_channel.probe(token).map(|()| None);
        }
        let checks = |purpose: CompanionKind| matches!(purpose, CompanionKind::Probe(_));
        let old = self.companions.iter().position(|(purpose, _)| checks(*purpose));
        if let Some(at) = old {
            // This fails only if the process is gone.
            let _ = process::kill_session(&self.companions.swap_remove(at).1);
        }
        let asked = self.spawn_companion(CompanionKind::Probe(token));
        asked.map_err(|error| match error {
            ActError::Errno(EAGAIN | ENOMEM) => ProbeError::NotRun,
            _ => ProbeError::Refused,
        })?;
        Ok(self.newest_companion_pidfd())
    }

    /// Runs a program beside the main process. Fails if either is missing, or if the kernel allows
    /// the service no further process.
    fn spawn_companion(&mut self, purpose: CompanionKind) -> std::result::Result<(), ActError> {
        let main = self.main.as_ref().zip(self.companion_output.as_ref());
        let (main, companion_output) = main.ok_or(ActError::Absent)?;
        let setup = &self.setup;
        let (program, why) = match purpose {
            CompanionKind::Role(_, Some(reason)) => {
                let reason = format!("KODO_REASON={}", reason_name(reason));
                (&setup.promote, vec!["KODO_EVENT=PROMOTE".to_owned(), reason])
            }
            CompanionKind::Role(_, None) => (&setup.demote, vec!["KODO_EVENT=DEMOTE".to_owned()]),
            CompanionKind::Probe(_) => (&setup.probe, Vec::new()),
            CompanionKind::BeforeStop => (&setup.before_stop, vec!["KODO_EVENT=STOP".to_owned()]),
        };
        let path = program.first().ok_or(ActError::Absent)?;
        let channel = match purpose {
            CompanionKind::Role(..) => Some(self.roles.as_ref().ok_or(ActError::Absent)?.as_fd()),
            CompanionKind::Probe(_) | CompanionKind::BeforeStop => None,
        };
        let run = self.run(
            setup,
            (path, program),
            &why,
            &descriptors(companion_output.as_fd(), channel),
            &self.cgroup,
            Some(main),
        );
        let child = run.map_err(|error| ActError::Errno(kodo_sys::errno(&error)))?;
        self.companions.push((purpose, child));
        Ok(())
    }

    /// Signals the end of the program that was started last beside the main process.
    fn newest_companion_pidfd(&self) -> Option<BorrowedFd<'_>> {
        self.companions.last().map(|(_, child)| child.pidfd.as_fd())
    }

    /// Removes the companion with this pid, and returns its kind. Returns `None` for any other
    /// process.
    pub(super) fn companion_ended(&mut self, pid: i32) -> Option<CompanionKind> {
        let mut companions = self.companions.iter();
        let at = companions.position(|(_, child)| child.pid == pid)?;
        Some(self.companions.swap_remove(at).0)
    }

    /// The main process has ended. If a hook still runs, its request is answered when it ends.
    pub(super) fn main_ended(&mut self) {
        self.main = None;
        self.companion_output = None;
        self.roles = None;
    }

    /// Returns a message for the log if the kernel has killed the service for lack of memory since
    /// the last call.
    pub(super) fn take_oom_message(&mut self) -> Option<String> {
        let event = |key| read_number(&self.cgroup.path, "memory.events", key).unwrap_or(0);
        let kills = event("oom_kill ");
        let limit_hits = event("oom ");
        let [old_kills, old_limit_hits] =
            std::mem::replace(&mut self.memory_events, [kills, limit_hits]);
        let cause = if limit_hits > old_limit_hits {
            "it has reached its limit: raise `memory`, unless it leaks"
        } else {
            "the services have used all of it: see `kodo processes`, and set `memory` or add some"
        };
        (kills > old_kills)
            .then(|| format!("service {} was killed for lack of memory; {cause}", self.setup.name))
    }

    /// Asks the main process to end, or to stop its agent. Succeeds if there is none. If a
    /// `before_stop` program has to run first, starts it and returns the descriptor that signals
    /// its end.
    pub(super) fn terminate(&mut self) -> Result<Option<BorrowedFd<'_>>> {
        if let Some(agent_channel) = &mut self.agent_channel {
            return agent_channel.stop().map(|()| None);
        }
        let stops = |(purpose, _): &(CompanionKind, _)| *purpose == CompanionKind::BeforeStop;
        if self.companions.iter().any(stops) {
            return Ok(None);
        }
        match self.spawn_companion(CompanionKind::BeforeStop) {
            Ok(()) => Ok(self.newest_companion_pidfd()),
            Err(_) => self.send_stop_signal().map(|()| None),
        }
    }

    /// Sends the main process its stop signal.
    pub(super) fn send_stop_signal(&self) -> Result<()> {
        self.main.as_ref().map_or(Ok(()), |main| {
            process::signal(&main.pidfd, to_system_signal(self.setup.stop_signal))
        })
    }

    /// Checks whether the main process handles its reload signal, and sends the signal if that
    /// readiness is at least `needed`. Returns the readiness, or `None` if there is no process or
    /// no reload signal, or if sending fails.
    pub(super) fn reload(&self, needed: ReloadReadiness) -> Option<ReloadReadiness> {
        let (main, signal) =
            self.main.as_ref().zip(self.setup.reload_signal.map(to_system_signal))?;
        let found = match process::disposition(main, signal) {
            process::Disposition::Ignored => ReloadReadiness::Ignores,
            process::Disposition::Default => ReloadReadiness::NoHandler,
            process::Disposition::Handled => ReloadReadiness::Handles,
        };
        if found >= needed {
            process::signal(&main.pidfd, signal).ok()?;
        }
        Some(found)
    }

    /// Kills all its processes. `token` is answered when none can run again.
    pub(super) fn kill(&mut self, token: Token) -> Result<()> {
        self.cgroup.kill()?;
        self.killed = Some((token, kodo_sys::clock::boottime() + KILL_TIME));
        Ok(())
    }

    /// Whether a killed process is inside a system call that no signal ends. All others never run
    /// their program again, however long it takes to close their sockets and free their memory.
    pub(super) fn is_uninterruptible(&self) -> bool {
        threads::of(&self.cgroup.path).contains(&ThreadActivity::Blocked)
    }

    /// Kills the main process only.
    pub(super) fn kill_main(&self) {
        if let Some(main) = &self.main {
            // This fails only if the process is gone.
            let _ = process::signal(&main.pidfd, Send::Kill);
        }
    }
}
