//! Messages between PID 1 and its helpers and children.
//!
//! Encoded by postcard, one message per datagram, at most [`MESSAGE`] bytes. Bytes that do not
//! decode are an error of the sender, never a panic.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kodo_admin::relay::Active;
use kodo_api::{Device, Slots, VolumeAction};
use kodo_config::Bundle;
use kodo_config::cluster::{Bounds, Partition, Signal};
use kodo_config::files::File;
use kodo_config::slot::Signer;
use kodo_config::start::Identity;
use kodo_engine::surface::{Health, Level};
use kodo_engine::{NodeId, NodeSet};
use kodo_node::io::{
    ActError, Action, CopyStatus, Exit, Line, LogLine, Port, ProbeError, ServiceId, Token,
    VolumeFacts, VolumeId,
};
use kodo_node::status::{Name, Status};
use serde::{Deserialize, Serialize};

use crate::plan::{Duties, Starts};

pub(crate) const MESSAGE: usize = 32 * 1024;

/// To the net helper, which answers all of them except `Ungate` and `Detour`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToNet {
    /// Put a gate for these VIPs, by their ids, on every public port from now on. The first
    /// message. A later one changes the VIPs, and is answered only if that fails.
    Gate(Vec<IpAddr>),
    /// Remove the gates: PID 1 cannot open them.
    Ungate,
    /// Set up a NIC: kernel settings, link up, addresses, routes, packet socket.
    Port(PortSetup),
    /// Bind a VIP to the NIC with this index.
    AddAddress(Token, u32, IpAddr),
    /// Remove a VIP from the NIC with this index.
    DelAddress(Token, u32, IpAddr),
    /// Reach this address through that host. Without a host, reach it directly again.
    Detour(IpAddr, Option<IpAddr>),
    /// Report whether the NIC with this index has carrier, because notifications were lost.
    Carrier(u32),
    /// Answer with `Pong`, as a sign that the helper still works.
    Ping,
}

/// How to set up a NIC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PortSetup {
    /// The port that the NIC belongs to.
    pub(crate) port: Port,
    pub(crate) index: u32,
    pub(crate) name: String,
    /// Whether clients are behind it. VIPs are bound there, and it gets a gate.
    pub(crate) public: bool,
    /// Addresses with the lengths of their prefixes.
    pub(crate) addresses: Vec<(IpAddr, u8)>,
    pub(crate) gateways: Vec<IpAddr>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromNet {
    /// To `Gate`: all VIPs are closed. The map with their deadlines is attached.
    Gate,
    /// To `Gate`, or to the first `Port` that cannot have one: there is no gate, and why.
    NoGate(String),
    /// To `Port`. The packet socket is attached. `detail` tells what failed although the port is
    /// usable.
    Ready { port: Port, index: u32, mac: [u8; 6], carrier: bool, detail: Option<String> },
    /// To `Port`: the NIC cannot be used. Its name, and why.
    Unusable(String),
    /// To `AddAddress` and `DelAddress`.
    Done(Token, Result<(), ActError>),
    /// To `Carrier`: the NIC's index, and `None` when it is gone.
    Carrier(u32, Option<bool>),
    /// To `Ping`.
    Pong,
}

/// To the dev helper. It starts to load drivers before the first message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToDev {
    /// Devices that the cluster file names.
    Setup { lines: Vec<LineSetup>, watchdog: Duration, softdog: bool },
    /// Store the keys of the running file, which is attached, in the machine's firmware. Answered
    /// by `Enrolled`.
    Enrol(Token),
    /// Answer with `Pong`, as a sign that the helper still works.
    Ping,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineSetup {
    /// The line that the device belongs to.
    pub(crate) line: Line,
    /// Its name under `/dev`.
    pub(crate) device: String,
    /// Bits per second.
    pub(crate) baud: u32,
}

/// From the dev helper, at any time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromDev {
    /// An Ethernet NIC exists.
    Nic(Nic),
    /// A configured serial line is open. It is attached.
    Line(Line),
    /// A configured serial line disappeared.
    LineGone(Line),
    /// The watchdog is open and running, with its timeout set. Attached is the watchdog itself, or,
    /// if feeding it may block, a channel to the process that feeds it.
    Watchdog { name: String, granted: Duration, caused_last_reset: bool, through_helper: bool },
    /// There is no watchdog, and why.
    NoWatchdog(String),
    /// The drivers of all devices that existed at boot are loaded: number of modules, and the time
    /// that it took.
    Settled { modules: usize, took: Duration },
    /// The devices of this machine, after each change.
    Devices(Vec<Device>),
    /// To `Enrol`: done, or why not.
    Enrolled(Token, Result<(), String>),
    /// The kernel's last messages before this boot, from pstore.
    LastWords(String),
    /// The power button was pressed.
    PowerButton,
    /// The health of the machine, and the reason if it is not green. Repeated while it is not
    /// green.
    Health(Health, String),
    /// To `Ping`.
    Pong,
    /// An error, for the log.
    Trouble(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Nic {
    /// The kernel's name for it.
    pub(crate) name: String,
    /// The kernel's interface index.
    pub(crate) index: u32,
    pub(crate) mac: [u8; 6],
    pub(crate) pci: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToDisk {
    /// Look for the partition with this name, now and whenever a disk appears. The first message,
    /// sent when all other drivers are loaded.
    Find(String),
    /// Write a table. Answered by `Written` when it is on the disk.
    Write {
        /// Serial number, which selects the slot.
        serial: u64,
        /// The table. It fits into a slot.
        table: Vec<u8>,
    },
    /// Keep the attached sealed cluster file for the next boot. Errors are reported as `Trouble`.
    Keep,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromDisk {
    /// The partition is open: the contents of its slots. The cluster file stored there is attached.
    Found {
        /// The kernel's name for it.
        device: String,
        slots: [Vec<u8>; 2],
    },
    /// To `Write`: done, or the kernel's errno.
    Written {
        serial: u64,
        result: Result<(), i32>,
    },
    Gone,
    Trouble(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToSlots {
    /// Look for the disk with the image of this name. The first message, sent when all other
    /// drivers are loaded.
    Find(String),
    /// Write a part of a new image, which is attached as memory. Answered by `Done`.
    Write {
        token: Token,
        /// Offset of its first byte in the image.
        at: u64,
        /// Signers whose images are accepted.
        signers: Vec<Signer>,
    },
    /// All parts are written: start this image at the next boot. Answered by `Done`.
    Try(Token),
    /// This node is healthy.
    Well,
    /// This node does not become healthy with the image that it tries.
    GiveUp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromSlots {
    /// The state of the slots, after each change.
    Slots(Slots),
    /// To `Write` and `Try`: done, or why not.
    Done(Token, Result<(), String>),
    Trouble(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToVolume {
    /// All volumes by their ids, `None` for one that is never used here; the first secrets; and the
    /// disk for heartbeats. The first message, sent when all other drivers are loaded.
    Setup(Vec<Option<VolumeSetup>>, Vec<String>, Option<HeartbeatSetup>),
    /// The secrets by which copies know each other, one for each key of the cluster.
    Secrets(Vec<String>),
    /// Mount or unmount a volume. Answered by `Done`.
    Act(Token, Action),
    /// Carry out an operator's order. Answered by `Obeyed`.
    Obey(Token, VolumeId, VolumeAction),
    /// Answer the question with this number: the copy here may write alone.
    GoAlone(VolumeId, u32),
}

/// Settings of a volume that this node may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeSetup {
    pub(crate) name: String,
    pub(crate) store: StoreSetup,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StoreSetup {
    Mirrored(MirrorSetup),
    Shared(SharedSetup),
    Synced(SyncSetup),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MirrorSetup {
    pub(crate) partition: Partition,
    /// The end of the replication here.
    pub(crate) own: SocketAddr,
    /// The end at the other node.
    pub(crate) peer: SocketAddr,
    /// That node.
    pub(crate) node: NodeId,
    /// The name of the crossover between the ends, and the other node's address on the LAN, which
    /// replaces it.
    pub(crate) fallback: Option<(String, IpAddr)>,
    /// Whether this node does what only one of the two may do.
    pub(crate) first: bool,
    /// Days between two comparisons of the copies; `None` for never.
    pub(crate) compare: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedSetup {
    pub(crate) partition: Partition,
    /// The cluster's id, which is a part of its reservation keys.
    pub(crate) cluster: u32,
    pub(crate) own: NodeId,
    /// The other nodes that may use it.
    pub(crate) others: NodeSet,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SyncSetup {
    /// Bytes of its files at most.
    pub(crate) size: u64,
    /// The user and group of its files.
    pub(crate) owner: (u32, u32),
    /// All addresses of the other nodes. The port is the same here.
    pub(crate) peers: Vec<SocketAddr>,
}

/// Settings of the heartbeat path over a shared disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeartbeatSetup {
    pub(crate) partition: String,
    /// The line that it is to the node.
    pub(crate) line: Line,
    pub(crate) own: NodeId,
    pub(crate) others: NodeSet,
    pub(crate) keepalive: Duration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromVolume {
    /// The copy here has this state. If it asks, the number is that of its newest question.
    Copy(VolumeId, CopyStatus, u32),
    Facts(VolumeId, VolumeFacts),
    /// To `Act`.
    Done(Token, Result<(), ActError>),
    /// To `Obey`: begun, or why not.
    Obeyed(Token, Result<(), String>),
    /// The disk carries heartbeats. Attached is a stream that works like a serial line.
    Line(Line),
    Log(Level, String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToSvc {
    /// All services by their ids, `None` for one that was removed. Sent again when the cluster file
    /// changes. Running services continue, and use the new settings from their next start on.
    Setup(Vec<Option<ServiceSetup>>),
    /// Act on a service. Answered when that is done: when its program runs or reports that it is
    /// ready, when no process is left after a kill, and when the hook or the agent's action that
    /// changes its role has ended.
    Act(Token, Action),
    /// Check a service through its agent or a program beside it. Answered by `Probed`, or not at
    /// all.
    Probe(Token, ServiceId),
    /// Send a service its reload signal. Not answered.
    Reload(ServiceId),
    /// Replace files of services by those attached, which are [`Delivery`] in memory, and send
    /// these services their reload signals. Not answered.
    Files,
    /// Kill the main process of every service, for an operator's drill. Not answered.
    Drill,
    /// Start one of the node's unprivileged children. Its channel is attached. `ChildEnded` reports
    /// its end or its failure to start.
    Child(Child),
    /// Kill all processes of a child.
    KillChild(Child),
    /// Answer with `Pong`, as a sign that the helper still works.
    Ping,
}

/// Settings of a service for the svc helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceSetup {
    /// From the cluster file. Also the name of its cgroup.
    pub(crate) name: String,
    pub(crate) program: String,
    /// The program's arguments, starting with its name.
    pub(crate) arguments: Vec<String>,
    /// The only directory that it may read, if any.
    pub(crate) reads: Option<String>,
    /// Its own root, if it has one. The program is inside.
    pub(crate) root: Option<RootSetup>,
    /// Its user and groups.
    pub(crate) identity: Identity,
    /// The file with its seccomp filter, if it has one.
    pub(crate) filter: Option<String>,
    pub(crate) promotable: bool,
    /// The hook that promotes its instance: a program to run beside it, with its arguments. It
    /// succeeds when the instance has taken the role. Empty if an agent does that.
    pub(crate) promote: Vec<String>,
    /// The hook that demotes it.
    pub(crate) demote: Vec<String>,
    /// Whether its main process runs an OCF agent and takes [`ToAgent`] on its channel.
    pub(crate) agent: bool,
    /// Whether it binds a port below 1024.
    pub(crate) low_port: bool,
    /// This node's name, for the service's environment variables.
    pub(crate) node: String,
    /// Limits for all its processes together.
    pub(crate) bounds: Bounds,
    /// The signal that asks it to end, unless an agent stops it.
    pub(crate) stop_signal: Signal,
    /// The signal that asks it to read its files again, if it supports that.
    pub(crate) reload_signal: Option<Signal>,
    /// A program to run beside it before it is asked to end, with its arguments. May be empty.
    pub(crate) before_stop: Vec<String>,
    /// A program to run beside it as its health check, with its arguments. Empty if it is checked
    /// in another way.
    pub(crate) probe: Vec<String>,
    /// Whether it reports by itself when it is ready. Its start ends only then.
    pub(crate) notifies: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RootSetup {
    pub(crate) directory: String,
    /// Paths in it that the service may write to.
    pub(crate) writable: Vec<String>,
    /// Environment variables as `NAME=value`, in addition to those of every service.
    pub(crate) environment: Vec<String>,
    /// The working directory in it.
    pub(crate) work: String,
    /// The volume of its group, if there is one, and where the service sees it.
    pub(crate) volume: Option<(String, String)>,
}

/// One of the node's own unprivileged processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Child {
    /// The operators' API.
    Admin,
    /// Checks the health of services.
    Probe,
    /// Shows log and status on the consoles.
    Console,
    /// Reads one new cluster file, then ends.
    Reader,
    /// Starts other machines over the network.
    Boot,
    /// Switches other nodes off through their management controllers.
    Fence,
}

impl Child {
    pub(crate) const ALL: [Child; 6] =
        [Child::Admin, Child::Probe, Child::Console, Child::Reader, Child::Boot, Child::Fence];

    /// Its name: the argument of this binary, its cgroup, and its name in the log.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Child::Admin => "admin",
            Child::Probe => "probe",
            Child::Console => "console",
            Child::Reader => "reader",
            Child::Boot => "boot",
            Child::Fence => "fence",
        }
    }

    /// The most processes and threads that it may have.
    pub(crate) fn processes(self) -> u32 {
        match self {
            // One for each controller and each order.
            Child::Fence => 256,
            _ => 32,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromSvc {
    /// To `Act`.
    Done(Token, Result<(), ActError>),
    /// To `Probe`: its promotion score if it is healthy, else why it is not.
    Probed(Token, Result<i16, ProbeError>),
    /// The main process of a service ended.
    Exited(ServiceId, Exit),
    ChildEnded(Child, String),
    /// A service wrote a line. `dropped` lines before it were dropped, because there were too many.
    Said {
        service: ServiceId,
        line: String,
        dropped: u32,
    },
    Pong,
    Trouble(String),
}

/// From the svc helper to the process that runs a service's OCF agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToAgent {
    /// Run its monitor action. Only the newest request is answered.
    Probe(Token),
    Promote(Token),
    Demote(Token),
    /// Stop it, then end.
    Stop,
}

/// Answers of the process that runs a service's OCF agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FromAgent {
    /// To `Probe`.
    Probed(Token, Result<i16, ProbeError>),
    /// To `Promote` and `Demote`.
    Told(Token, Result<(), Exit>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "one lives at a time")]
pub(crate) enum ToConsole {
    Log(LogLine),
    Status(Status),
}

/// The first message to the admin child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AdminSetup {
    pub(crate) port: u16,
    /// The node's static LAN addresses.
    pub(crate) addresses: Vec<IpAddr>,
    /// Names and SHA-256 of the operators' tokens.
    pub(crate) tokens: Vec<(String, [u8; 32])>,
    /// Names and LAN addresses of the other nodes.
    pub(crate) others: Vec<(Name, Vec<IpAddr>)>,
    /// Tokens that nodes use among each other. This node sends the first one.
    pub(crate) member_tokens: Vec<String>,
    /// All nodes, in the order of the cluster file.
    pub(crate) nodes: Vec<String>,
    /// All groups, in the order of the cluster file.
    pub(crate) groups: Vec<String>,
}

/// To the fence child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToFence {
    /// All nodes by their ids. Comes first, and again when the cluster file changes.
    Setup(Vec<FencedNode>),
    /// Switch this node off at once. Answered by `Off`.
    Off(NodeId),
}

/// A node and the controllers that switch it off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FencedNode {
    pub(crate) name: String,
    /// Empty for this node itself.
    pub(crate) devices: Vec<kodo_fence::Device>,
}

/// Bytes of the text in a [`FromFence`]: a sentence about each of a node's controllers.
pub(crate) const FENCE_TEXT: usize = 512;

/// From the fence child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FromFence {
    /// To `Off`: the node is off for certain, or why that is not known.
    Off(NodeId, Result<(), String>),
    /// All controllers of this node answered, or what failed. Sent regularly.
    Checked(NodeId, Result<(), String>),
}

/// To the reader, one after the other, each with its data attached as memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToReader {
    /// The cluster file of this node's image, as a [`Running`].
    Image,
    /// The cluster file that this node runs, as a [`Running`].
    Running {
        node: String,
        /// The cluster file and the service files that are active here.
        active: Active,
    },
    /// The update to read, as the operator sent it.
    Sealed,
    /// An update that was kept for nodes of this image, on this node's disk or by another node.
    Kept,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Delivery<F = Vec<File>> {
    pub(crate) service: String,
    /// The service's root. The files never leave it.
    pub(crate) root: String,
    /// The directory in it where they belong.
    pub(crate) at: String,
    /// All files of the service.
    pub(crate) files: F,
}

/// Data about the running cluster file that a node keeps for the reader of the next one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Running {
    /// The file and its secrets.
    pub(crate) bundle: Bundle,
    /// The node's configuration, with the ids that its services and VIPs have here.
    pub(crate) config: kodo_node::Config,
    /// How the image starts the services that have a root.
    pub(crate) starts: Starts,
}

/// Further results of reading an update, each in memory of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Part {
    /// The sealed update for this node's disk.
    Disk,
    /// The sealed update for other nodes.
    Nodes,
    /// New files for the svc helper, as [`Delivery`].
    Files,
}

/// From the reader: its parts, and then one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromReader {
    /// One part of the result. Comes before `Read`.
    Part(Part),
    /// The update was refused, and why.
    Refused(String),
    /// This node can run the file. The data that the node must keep of it is attached, as a
    /// [`Running`] in memory.
    Read(Box<Read>),
}

/// The result for a file that this node can run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Read {
    /// The differences from the running file, one in each line.
    pub(crate) changes: Vec<String>,
    pub(crate) config: kodo_node::Config,
    /// Settings for helpers and children.
    pub(crate) duties: Duties,
    /// Hashes of the cluster file and service files, once they are active.
    pub(crate) active: Active,
}

pub(crate) fn encode<'b, T: Serialize>(
    message: &T,
    buffer: &'b mut [u8],
) -> kodo_sys::Result<&'b [u8]> {
    match postcard::to_slice(message, buffer) {
        Ok(bytes) => Ok(bytes),
        Err(_) => Err(std::io::ErrorKind::InvalidInput.into()),
    }
}

/// Decodes a whole message.
pub(crate) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> kodo_sys::Result<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        _ => Err(std::io::ErrorKind::InvalidData.into()),
    }
}
