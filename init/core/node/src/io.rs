//! Inputs and outputs of a node: its only interface to the outside.
//!
//! PID 1 carries out the outputs on a real machine, the simulator in tests. All types are
//! bounded and hold plain data.

use heapless::{String, Vec};
use kodo_engine::surface::{ActionReason, Command, Health, Level, Refusal, ResetReason};
pub use kodo_engine::surface::{ReplicaState, ReplicaStatus, UnservedCounts};
use kodo_engine::table::Block;
use kodo_engine::{GroupId, NodeId, NodeSet, Now};
pub use kodo_netstack::{AddressSubset, Line, Port, VipIndex};
pub use kodo_resource::service::{ProbeSymptom, ServiceConfig, ServiceDiagnosis};
use serde::{Deserialize, Serialize};

use crate::answer::RequestResult;
use crate::config::{Config, NodeStagingError};
use crate::fact::{Fact, LogClass};
pub use crate::ids::{ServiceId, Token, VolumeId};
use crate::limits;
use crate::status::Status;
use crate::text::Name;
use crate::trial::messages as trial;
pub use crate::volume_facts::{FileSystemUsage, MirrorProblem, Resync, VolumeFacts, VolumeKind};

/// One event. `Node::handle` takes it together with the time at which it happened.
#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// A whole Ethernet frame arrived on a port.
    Packet(Port, &'a [u8]),
    /// Bytes arrived on a serial line.
    Serial(Line, &'a [u8]),
    /// A port exists and can send. Its hardware address.
    PortReady(Port, [u8; 6]),
    /// A port went away (driver unloaded, device reset).
    PortGone(Port),
    /// Carrier came or went.
    Carrier(Port, bool),
    /// A serial line is open, or was closed.
    LineReady(Line, bool),
    /// A privileged helper answered [`Output::Act`].
    Done(Token, Result<(), ActError>),
    /// The main process of a service ended, by itself or after a signal.
    Exited(ServiceId, Exit),
    /// A probe process answered [`Output::Probe`]. `Ok`: the service is healthy; its promotion
    /// score, 0 if it reports none. `Err`: why it is not healthy.
    Probed(Token, Result<i16, ProbeError>),
    /// The answer to [`Output::Examine`].
    Examined(ServiceId, ServiceDiagnosis),
    /// The state of this node's replica of a volume. Until the first one it cannot be used.
    Copy(VolumeId, ReplicaStatus),
    /// New facts about a volume, for the status.
    Volume(VolumeId, VolumeFacts),
    /// True: stop the services that use this volume, and keep them down. False: start them again.
    Hold(VolumeId, bool),
    /// An operator's command in the root of this service begins (true) or ends.
    Run(ServiceId, bool),
    /// Result of [`Output::Fence`]: whether the node is off for certain.
    Fenced(NodeId, bool),
    /// Result of [`Output::QueryPower`]: whether the node is off for certain.
    Power(NodeId, bool),
    /// The answer to [`Output::CountFrames`].
    Frames(Port, u64),
    /// An operator's request from the admin process. The node answers with [`Output::Reply`].
    Operator(Token, Request),
    /// A new cluster file, arranged by [`Config::assign_slots`] after the running one. The node
    /// keeps it until operators activate it, and answers with [`Output::Staged`].
    Stage(Token, &'a Config),
    /// News for the trial of a change.
    Trial(trial::TrialInput<'a>),
    /// The hardware watchdog is open, or its state has changed.
    Watchdog {
        /// Timeout that the driver granted: time from the last feeding to the reset.
        granted: Now,
        /// The driver's name for it.
        name: &'a str,
        /// False while feeding fails. The node still asks for feedings.
        is_armed: bool,
    },
    /// The health of this machine as just measured, and the reason if it is not green. The
    /// sender repeats it regularly.
    Health(Health, &'a str),
    /// The state partition was found: the contents of its two slots.
    StateFound([&'a [u8]; 2]),
    /// Result of [`Output::Persist`] with this serial number: the table is on disk, or the
    /// kernel's errno.
    StateWritten(u64, Result<(), i32>),
    /// The state partition disappeared, or the helper that writes to it died.
    StateGone,
    /// Whether the kernel's gate is attached to every public port. [`Output::Gate`] sets it.
    Gate(bool),
    /// News of the BGP speaker.
    Speaker(SpeakerEvent),
    /// The state of all real servers, by the name of their group. A group may have several entries.
    Servers(&'a [(Name, UnservedCounts)]),
    /// A privileged helper died. Its name.
    HelperLost(&'a str),
    /// A log line from PID 1 or a helper: a driver, a boot milestone, the reason of the last
    /// reset. It has no other effect.
    Note(&'a LogClass, &'a str),
    /// Time has passed, and nothing else happened.
    Timer,
    /// The machine was asked to stop (power button, signal): leave in order first.
    PowerButton,
}

/// One effect to carry out. Drain them through `Node::poll` after every input.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "no allocation; one lives at a time")]
pub enum Output {
    /// Send a whole Ethernet frame.
    Packet(Port, Vec<u8, { limits::PACKET }>),
    /// Write bytes to a serial line.
    Serial(Line, Vec<u8, { limits::SERIAL }>),
    /// Send a request to a privileged helper, which must answer with [`Input::Done`].
    Act(Token, Action),
    /// Send a request to the probe process, which must answer with [`Input::Probed`].
    Probe(Token, ServiceId),
    /// Find out whether a service is busy or has failed. Answer with [`Input::Examined`].
    Examine(ServiceId, ProbeSymptom),
    /// Answer an operator with the result of [`crate::Node::reply`] for this. The reply itself is
    /// not in here: a status is twenty times as large as any other output, and every output
    /// would be moved at that size.
    Reply(Token, RequestResult),
    /// Answer to [`Input::Stage`]: the hash of the staged file, or why it was refused.
    Staged(Token, Result<u64, NodeStagingError>),
    /// The staged cluster file with this hash is active from now on. Later outputs refer to its
    /// services and VIPs.
    Adopted(u64),
    /// A task for the trial of a change.
    Trial(trial::TrialTask),
    /// Let the kernel defer new connections to [`crate::Node::deferred`], and to no other service.
    Defer,
    /// Set the kernel's gate for this VIP to pass exactly this.
    Gate(VipIndex, GateSetting),
    /// Give the BGP speaker [`crate::Node::routes`], with the settings of the active file. Answer
    /// with [`SpeakerEvent::Done`].
    Routes,
    /// Let BGP and BFD leave until this time.
    PassPeerings(Now),
    /// Reset the TCP connections at the addresses of these VIPs, one bit each: their clients go to
    /// other nodes.
    Disconnect(u128),
    /// Switch this node off. Answer with [`Input::Fenced`].
    Fence(NodeId),
    /// Query this node's power. Answer with [`Input::Power`].
    QueryPower(NodeId),
    /// Read how many frames a port has received. Answer with [`Input::Frames`], if that is known.
    CountFrames(Port),
    /// The replica of this volume here may mark the other one as outdated and accept writes alone.
    /// The answer to [`ReplicaStatus::asks`].
    GoAlone(VolumeId),
    /// Write this table to the state partition, into the slot given by the lowest bit of its
    /// serial number. Answer with [`Input::StateWritten`] once it is on disk.
    Persist(u64, Block),
    /// Feed the hardware watchdog.
    FeedWatchdog,
    /// Stop everything immediately and reset the machine.
    Reset(ResetReason),
    /// Everything was stopped in order: power off or reboot.
    Halt(HaltAction),
    /// One line for the console and the ring.
    Log(LogLine),
    /// Send a service its reload signal.
    Reload(ServiceId),
    /// Break this node on purpose. Only with `drills = true`.
    Drill(Drill),
}

/// News of the BGP speaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpeakerEvent {
    /// It announces the routes of the last [`Output::Routes`], and no others.
    Done,
    /// Whether every routed VIP of this node has an established session.
    Heard(bool),
    /// Its helper has died.
    Ended,
    /// A new helper runs.
    Started,
}

/// How routers should rank a route. They prefer the greater value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RoutePreference {
    /// The VIP has left this node in a planned move.
    Leaving,
    /// The epoch in which this node took its group. 0 for a clone.
    Tenure(u64),
}

/// The traffic of a VIP that the gate passes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GateSetting {
    /// All of it until this time.
    pub until: Now,
    /// Hardware address of the previous, the next or the present holder, if another node is one.
    pub neighbour: Option<[u8; 6]>,
    /// Until this time, both nodes keep their established connections.
    pub shared: Now,
    /// Whether its group has balancers, whose connections have no socket.
    pub balanced: bool,
    /// ARP and neighbour advertisements until this time.
    pub announced: Now,
}

impl GateSetting {
    /// The neighbour of a VIP that no node serves at present. What would go to it is dropped.
    pub const NOBODY: [u8; 6] = [0xff; 6];
}

/// An action that needs a privileged helper. Each is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Bind these addresses of a VIP to its port, without DAD, and remove all its others, also
    /// those that an earlier cluster file gave it.
    Bind(VipIndex, AddressSubset),
    /// The same for a VIP that is up.
    Rebind(VipIndex, AddressSubset),
    /// Remove all addresses of a VIP. Succeeds if they are not there.
    Unbind(VipIndex),
    /// Send the balancers' newest connections to the other nodes, before a planned move of a VIP.
    Flush(VipIndex),
    /// Wait until a service has answered its running requests.
    Drain(ServiceId),
    /// The same for a VIP and the services of its group. Then reset the VIP's idle connections.
    DrainVip(VipIndex),
    /// Run a service in its cgroup. Done when the exec succeeded.
    Spawn(ServiceId, ActionReason),
    /// Send TERM to the main process of a service.
    Terminate(ServiceId),
    /// Send KILL to the whole cgroup of a service. Done when no process in it can run again. A
    /// hook that still runs has then failed.
    Kill(ServiceId),
    /// Run the hook that promotes the service's instance. Done when the hook succeeded.
    Promote(ServiceId, ActionReason),
    /// Run the hook that demotes it.
    Demote(ServiceId),
    /// Make the replica here the primary and mount the volume. While that waits for
    /// [`Output::GoAlone`], [`Action::Unmount`] ends it.
    Mount(VolumeId, ActionReason),
    /// Unmount the volume and make the replica here a secondary. Succeeds if it was not mounted.
    Unmount(VolumeId),
}

/// Why a privileged action failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActError {
    /// The kernel refused, with this errno.
    Errno(i32),
    /// The program that was run for it failed.
    Ended(Exit),
    /// No answer in time.
    Overdue,
    /// The port or service does not exist.
    Absent,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// With this exit status.
    Code(i32),
    /// By this signal.
    Signal(i32),
}

/// Why a probe failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeError {
    /// The connection was refused.
    Refused,
    /// It listens but did not answer in time.
    Timeout,
    /// It listens, but the TLS handshake failed.
    Tls,
    /// It answered with this HTTP status.
    Status(u16),
    /// The answer is not HTTP.
    Garbage,
    /// The answer lacks the expected text.
    Text,
    /// The monitor action of its OCF agent ended with this code.
    Agent(AgentCode),
    /// The health check program ended like this.
    Program(Exit),
    /// It closed the connection without an answer.
    Closed,
    /// The node lacks the sockets or processes for a probe.
    NotRun,
}

impl ProbeError {
    /// Classifies an error that overload can cause. `None` if load does not explain the error.
    #[must_use]
    pub fn overload_symptom(self) -> Option<ProbeSymptom> {
        match self {
            ProbeError::Timeout | ProbeError::NotRun => Some(ProbeSymptom::Silent),
            ProbeError::Closed => Some(ProbeSymptom::Closed),
            ProbeError::Status(429 | 503) => Some(ProbeSymptom::Unavailable),
            _ => None,
        }
    }
}

/// Exit code of an OCF agent's action (resource agent API 1.1, "Exit status").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentCode(pub u8);

impl AgentCode {
    /// Success. From a monitor: it runs.
    pub const SUCCESS: AgentCode = AgentCode(0);
    /// Generic error. Also stands for an action that was killed.
    pub const GENERIC: AgentCode = AgentCode(1);
    /// From a monitor: it runs and is promoted.
    pub const PROMOTED: AgentCode = AgentCode(8);
    /// From a monitor: it runs, but degraded.
    pub const DEGRADED: AgentCode = AgentCode(190);
    /// From a monitor: it is promoted, but degraded.
    pub const DEGRADED_PROMOTED: AgentCode = AgentCode(191);
}

/// A request from the admin process, which has authenticated, parsed and bounded it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Report the node's status.
    Status,
    /// Return log lines.
    Log {
        /// Sequence number of the first line.
        from: u64,
    },
    /// Carry out an operator's command.
    Command {
        /// The command.
        command: Command,
        /// Name of the operator's token, for the log.
        operator: String<{ limits::NAME }>,
    },
    /// Break this node on purpose.
    Drill {
        /// The fault.
        drill: Drill,
        /// Name of the operator's token.
        operator: String<{ limits::NAME }>,
    },
    /// Send the reload signal to the services of a group that run here.
    Reload {
        /// The group.
        group: GroupId,
        /// Name of the operator's token.
        operator: String<{ limits::NAME }>,
    },
    /// Stop a service that runs here, and start it again.
    Restart {
        /// Name of the service.
        service: String<{ limits::NAME }>,
        /// Name of the operator's token.
        operator: String<{ limits::NAME }>,
    },
    /// Leave in order, then power off or reboot.
    Halt {
        /// Power off or reboot.
        halt: HaltAction,
        /// Name of the operator's token.
        operator: String<{ limits::NAME }>,
    },
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "no allocation; one lives at a time")]
pub enum Reply {
    /// To `Status`.
    Status(Status),
    /// To `Log`: as many lines as fit, oldest first. Ask again from `next`.
    Log {
        /// The lines.
        lines: Vec<LogLine, { limits::LOG_PAGE }>,
        /// Sequence number to continue from.
        next: u64,
    },
    /// Done, or accepted.
    Ok {
        /// Number of nodes that receive the command, this one included.
        nodes: u8,
        /// The nodes among them that keep it across a power loss.
        disks: NodeSet,
    },
    /// Accepted, but it cannot be carried out now.
    Open {
        /// Number of nodes that receive the command, this one included.
        nodes: u8,
        /// The nodes among them that keep it across a power loss.
        disks: NodeSet,
        /// What prevents it, and what happens instead.
        why: String<{ limits::WHY }>,
    },
    /// Refused, and why.
    Refused(RequestRefusal),
}

/// Why a request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestRefusal {
    /// The engine refused it.
    Engine(Refusal),
    /// `drills` is not true in the cluster file.
    DrillsForbidden,
    /// No running service of this group on this node has a `reload_signal`.
    NothingToReload,
    /// No service of this name is running on this node.
    NothingToRestart,
    /// The instance to restart is promoted.
    Promoted,
}

/// A fault that an operator can cause on purpose. The variant's index is sent to other nodes, so
/// add new variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drill {
    /// Send KILL to the main process of every service.
    ServiceKill,
    /// Panic the kernel.
    KernelPanic,
    /// Make PID 1's loop spin for ever.
    Pid1Stuck,
    /// Abort PID 1.
    Pid1Dies,
}

/// The action after an orderly leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HaltAction {
    /// Power off.
    PowerOff,
    /// Reboot.
    Reboot,
}

/// One line of the node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// Counts from 0 at boot. A gap means that lines were lost.
    pub seq: u64,
    /// Time since boot.
    pub at: Now,
    /// Severity.
    pub level: Level,
    /// The event and its reason, in one line.
    pub text: String<{ limits::LOG_TEXT }>,
    /// The typed part of the event.
    pub fact: Fact,
}
