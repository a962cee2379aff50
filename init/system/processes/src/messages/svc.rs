//! Messages between PID 1 and the svc helper.

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_node::RunPermission;
use kodo_node::fact::LogClass;
use kodo_node::io::{
    ActError, Action, Exit, ProbeError, ProbeSymptom, ServiceDiagnosis, ServiceId, Token,
};
use kodo_node::trial::CheckResult;
use kodo_settings::service::{Identity, Job, ResourceLimits, Signal};
use serde::{Deserialize, Serialize};

use crate::Process;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToSvc {
    /// The services' settings and the port restrictions are attached, as memory. The settings are
    /// indexed by id, with `None` for a removed service. Sent again when the cluster file changes.
    /// Running services continue, and use the new settings from their next start on.
    Setup,
    /// A channel for an operator's command is attached, which takes [`RunOrder`]s and answers with
    /// [`RunEvent`]s. Closing it ends the command. Answered by `RunEnded`.
    Run(ServiceId),
    /// Whether commands and jobs may run in this service's root on this node.
    Presence(ServiceId, RunPermission),
    /// The [`JobRecords`] on the volume with this name are attached, as memory.
    Jobs(String),
    /// Why a service does not run, or `None`. Answered by a `Fault` that also has its last output.
    Explain(ServiceId, Option<String>),
    /// Why a service has failed a trial. Answered by `Quoted`.
    Quote(Token, ServiceId, String),
    /// Run the attached [`CheckSetup`], in place of any other. Answered by `Checked`.
    Check(Token, ServiceId),
    /// The marks that the cluster has: see [`failure_mark`].
    Marks(Vec<u32>),
    /// Act on a service. Answered when that is done: when its program runs or reports that it is
    /// ready, when no process can run again after a kill, and when the hook or the agent's action
    /// that changes its role has ended.
    Act(Token, Action),
    /// Check a service through its agent or a program beside it. Answered by `Probed`, or not at
    /// all.
    Probe(Token, ServiceId),
    /// Find out whether a service is busy or has failed. Answered by `Examined`.
    Examine(ServiceId, ProbeSymptom),
    /// Send a service its reload signal, if its main process has at least this [`ReloadReadiness`].
    /// Answered by `Reloaded`.
    Reload(ServiceId, ReloadReadiness),
    /// PID 1's end of the channel to this process is attached. Services' output goes there from now
    /// on.
    Observer(Process),
    /// Kill the main process of every service, for an operator's drill. Not answered.
    Drill,
    /// Start one of the node's own processes. Its channel is attached. `ChildEnded` reports
    /// its end or its failure to start.
    Start(Process),
    /// Kill such a process and all that it has started.
    Kill(Process),
    /// A child's answer is overdue: for the first time in a row, or not. Answered by `Late`.
    Overdue { child: Process, first: bool },
}

/// A service's check command, such as `nginx -t`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSetup {
    /// The service, with the command as its program.
    pub setup: ServiceSetup,
    /// Whether it lacks something that a start has, so that its failure proves nothing.
    pub is_partial: bool,
    /// The time after which it has failed.
    pub timeout: Duration,
}

/// The mark by which all nodes remember that a job without a volume has failed. `title` is
/// `SERVICE/JOB`.
#[must_use]
pub fn failure_mark(title: &str) -> u32 {
    kodo_engine::operator::tag(&format!("failed job {title}")).max(1)
}

/// By the jobs' titles, `SERVICE/JOB`.
pub type JobRecords = BTreeMap<String, JobRecord>;

/// What is known of a scheduled job's runs. Times are seconds since the Unix epoch. Volumes store
/// this as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecord {
    /// When the record was made.
    pub known_since: u64,
    /// When the last successful run began.
    pub succeeded_at: Option<u64>,
    /// Why the last run has failed, if it has.
    pub failure: Option<String>,
}

/// A message to the svc helper about a `kodo run` command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RunOrder {
    Start { operator: String, words: Vec<String> },
    EndInput,
}

/// A message from the svc helper about a `kodo run` command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunEvent {
    /// The command can be sent.
    Ready,
    /// The other end of the command's descriptor with this number is attached.
    Pipe(u8),
    /// How the command has ended, or why the node has ended it.
    Ended(Result<Exit, String>),
}

/// What a process would do with its reload signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReloadReadiness {
    Ignores,
    /// It reads a signalfd, or the signal ends it.
    NoHandler,
    Handles,
}

/// The [`ServiceSetup::weight`] of the owner's programs. Proxies, backups and the built-in web
/// server have 1.
pub const APPLICATION_WEIGHT: u8 = 4;

/// Settings of a service for the svc helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSetup {
    /// From the cluster file. Also the name of its cgroup.
    pub name: String,
    pub program: String,
    /// The program's arguments, starting with its name.
    pub arguments: Vec<String>,
    /// The only directory that it may read, if any.
    pub reads: Option<String>,
    /// Its own root, if it has one. The program is inside.
    pub root: Option<RootSetup>,
    /// Its user and groups.
    pub identity: Identity,
    /// The file with its seccomp filter, if it has one.
    pub filter: Option<String>,
    pub promotable: bool,
    /// The hook that promotes its instance: a program to run beside it, with its arguments. It
    /// succeeds when the instance has taken the role. Empty if an agent does that.
    pub promote: Vec<String>,
    /// The hook that demotes it.
    pub demote: Vec<String>,
    /// Whether its main process runs an OCF agent and takes requests on its channel.
    pub agent: bool,
    /// Whether it binds a port below 1024.
    pub low_port: bool,
    /// The restricted ports that it may use.
    pub ports: kodo_sys::port_guard::Grant,
    /// The most files that each of its processes may have open.
    pub open_files: u64,
    /// This node's name, for the service's environment variables.
    pub node: String,
    /// Limits for all its processes together.
    pub bounds: ResourceLimits,
    /// Its weight when services without a `memory` divide the node's; zero if it never runs here.
    pub weight: u8,
    /// The signal that asks it to end, unless an agent stops it.
    pub stop_signal: Signal,
    /// The signal that asks it to read its files again, if it supports that.
    pub reload_signal: Option<Signal>,
    /// A program to run beside it before it is asked to end, with its arguments. May be empty.
    pub before_stop: Vec<String>,
    /// A program to run beside it as its health check, with its arguments. Empty if it is checked
    /// in another way.
    pub probe: Vec<String>,
    /// Whether it reports by itself when it is ready. Its start ends only then.
    pub notifies: bool,
    pub jobs: Vec<Job>,
    /// The descriptor to which it writes a line for each request.
    pub request_log: Option<i32>,
}

impl ServiceSetup {
    /// The directory of its root. Each version has its own.
    pub fn directory(&self) -> Option<&str> {
        self.root.as_ref().map(|root| root.directory.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootSetup {
    pub directory: String,
    /// Paths in it that the service may write to.
    pub writable: Vec<String>,
    /// The size limit of each writable path in bytes; `None` for the default.
    pub writable_size: Option<u64>,
    /// The same for `/dev/shm`.
    pub shared_memory: Option<u64>,
    /// Whether it is from a container image.
    pub is_container: bool,
    /// Environment variables as `NAME=value`, in addition to those of every service.
    pub environment: Vec<kodo_settings::Secret>,
    /// Whether its certificates are watched. A proxy has placeholders, and presents the one that
    /// expires first.
    pub watches_certificates: bool,
    /// Whether it runs only on the NUMA node of the LAN's NIC, because its threads share locks.
    pub stays_near_nic: bool,
    /// The working directory in it.
    pub work: String,
    /// Whether that is on the volume, where it may not exist before the start is prepared.
    pub works_on_volume: bool,
    /// The volume of its group, if there is one, and where the service sees it.
    pub volume: Option<(String, String)>,
    /// Whether it is the service of a `[[backup]]`.
    pub backup: Option<kodo_settings::backup::Source>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromSvc {
    /// To `Act`.
    Done(Token, Result<(), ActError>),
    /// To `Probe`: its promotion score if it is healthy, else why it is not.
    Probed(Token, Result<i16, ProbeError>),
    /// To `Examine`.
    Examined(ServiceId, ServiceDiagnosis),
    /// To `Overdue`. A child that is `starved` has lacked the processor time to answer.
    Late {
        child: Process,
        starved: bool,
    },
    /// The main process of a service ended.
    Exited(ServiceId, Exit),
    ChildEnded(Process, String),
    RunEnded(ServiceId),
    /// Store the record of a job, which has this title, on the volume with this name. Without a
    /// volume, only its [`failure_mark`] is kept.
    Job {
        volume: Option<String>,
        title: String,
        record: JobRecord,
    },
    /// To `Quote`: the reason, with the service's last output.
    Quoted(Token, String),
    /// To `Check`: the result, and the lines for the operator.
    Checked(Token, CheckResult, Vec<String>),
    /// The last distinct lines of all services, for the reason of a rollback. Precedes `Exited`.
    LastOutput(Vec<String>),
    Log(LogClass, String),
    /// Raises a fault: its reason, subject and cause. A cause of `None` clears the fault.
    Fault(kodo_api::Reason, String, Option<String>),
    /// The days left of the first certificate among a service's files to expire, if they are few.
    Certificate(ServiceId, Option<i64>),
    /// To `Reload`: how ready the process was. `None` if there is no process or no signal.
    Reloaded(ServiceId, Option<ReloadReadiness>),
}
