//! The messages between PID 1 and the admin process. [`crate::channel`] encodes them.

use std::collections::BTreeMap;

use crate::channel::DATAGRAM;
use kodo_api::{ArchiveStep, DegradedBond, Device, FileRefused, Slots, VolumeOrder};
use kodo_node::fact::LogClass;
use kodo_node::io::{Reply, Request, Token};
use kodo_node::status::Name;
use serde::{Deserialize, Serialize};

/// From the admin process to PID 1: a request of an operator or of another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "PID 1 reads a message without allocating")]
pub enum FromAdmin {
    /// A request to the node.
    Ask {
        /// Returned with the answer.
        token: Token,
        /// The request.
        request: Request,
    },
    /// A sealed cluster file, in memory whose descriptor comes with the datagram. Neither this
    /// child nor PID 1 reads its content.
    File {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// Stage the file. Otherwise only compare it with the running one.
        stage: bool,
    },
    /// The same with the configuration of an image, to compare it with the active one.
    ImageFile {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
    },
    /// A sealed cluster file from an operator who will send the content of its files next.
    Offer {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
    },
    /// A sealed message about files, in memory whose descriptor comes with the datagram. When it is
    /// done, the memory has the answer.
    Transfer(Token),
    /// An update that another node keeps for nodes of this image, in memory whose descriptor comes
    /// with the datagram. The answer is the same as for a file.
    Handed {
        /// Returned with the answer.
        token: Token,
        /// Name of the other node, for the log.
        node: Name,
    },
    /// A step of a rolling upgrade.
    Image {
        /// Returned with the answer.
        token: Token,
        /// The step.
        step: ImageStep,
    },
    /// Replace a certificate from ACME now.
    Renew {
        /// Returned with the answer.
        token: Token,
        /// The proxy that has it.
        proxy: Name,
    },
    /// Store the cluster's keys in this machine.
    Enrol(Token),
    /// A command for a volume.
    Volume {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// The command.
        order: VolumeOrder,
    },
    /// A sealed request of an export or import, in memory as for [`FromAdmin::Transfer`].
    Archive {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// Its place in the transfer.
        step: ArchiveStep,
    },
    /// Examine the disks now. Answered by [`FromNode::Disks`], and then [`FromNode::Done`].
    Disks(Token),
    /// A sealed request for the disks, in memory as for [`FromAdmin::Transfer`].
    DiskCommand {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
    },
    /// A line for the log.
    Note(LogClass, heapless::String<{ kodo_node::limits::LOG_TEXT }>),
    /// Events for the state partition are attached, as memory.
    Journal,
    /// The status's problems are attached, as memory, for the console.
    Problems,
    /// The channel of a [stream](crate::streams) is attached, for this process. It is closed if
    /// that fails.
    Stream(crate::Process),
    /// A channel for [`ToBalancer::List`](crate::balancer::ToBalancer::List) is attached.
    BalancerList,
}

/// A step of a rolling upgrade, answered by [`FromNode::Done`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageStep {
    /// Write the part that begins at this byte. It is in memory whose descriptor comes with the
    /// datagram.
    Part(u64),
    /// All parts are there: boot the image next.
    Start,
    /// Forget the last rollback, and an image that was not booted yet.
    Clear,
    /// Hand over and reboot, if the other nodes can serve alone.
    Reboot {
        /// Name of the operator, for the log.
        operator: Name,
        /// Only answer whether they can.
        check: bool,
    },
}

/// From PID 1 to the admin process: answers to the [`FromAdmin`] with the same token, and news
/// about the node. The svc and balancer helpers send their own news.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromNode {
    /// The node's answer to a request.
    Reply {
        /// From the request.
        token: Token,
        /// The answer.
        reply: Box<Reply>,
    },
    /// The verdict on a file.
    File {
        /// From the request.
        token: Token,
        /// The file's changes, or the reason for a refusal.
        verdict: Result<FileRead, FileRefused>,
    },
    /// The result for a part of an image, a whole image, the storage of keys, or a volume.
    Done {
        /// From the request.
        token: Token,
        /// The error says why it was not done.
        result: Result<(), String>,
    },
    /// New state of the slots on this node's disk.
    Slots(Slots),
    /// New list of this machine's devices.
    Devices(Vec<Device>),
    /// A new [list of disks](crate::storage::Examined) is attached, as memory.
    Disks,
    /// New list of the bonds that have lost members.
    Bonds(Vec<DegradedBond>),
    /// Where the packets of the NIC with this index are handled.
    Queues(u32, kodo_api::NetQueues),
    /// A [`kodo_api::Filter`] is attached, as memory.
    Filter,
    /// Some of the packets that the filter has dropped.
    Dropped(Vec<DroppedPacket>),
    /// New states of the BGP sessions.
    Peerings(Vec<kodo_api::Peering>, Option<kodo_api::PeeringTrial>),
    /// Which nodes have the forwarded connections.
    Forwarded(Option<kodo_api::ForwardedTable>),
    /// The state of the certificates from ACME.
    Certificates(Vec<kodo_api::AcmeCertificate>),
    /// New active configuration of this node. The sealed update for other nodes comes with it, once
    /// there is one.
    Active(ActiveConfiguration),
    /// A new [`BalancerStates`] is attached, as memory.
    Balancing,
    /// A [`Setup`] is attached, as memory.
    Setup,
    /// A service wrote lines.
    Output {
        /// The service.
        service: String,
        /// The lines.
        lines: Vec<String>,
    },
    /// There is a state partition. The events that it has are attached, if any.
    Journal,
    /// What NTP servers have answered.
    Clock {
        /// The uptime at which they last confirmed the clock, unless they disputed it since.
        synchronized_at: Option<std::time::Duration>,
        /// What is wrong with their answers.
        problem: Option<String>,
    },
    /// A new list of [`kodo_api::Job`]s is attached, as memory.
    Jobs,
    /// The use of the services' limits.
    Limits(Vec<kodo_api::Limit>),
    /// New list of this node's faults.
    Faults(Vec<kodo_api::Fault>),
}

/// A packet that the filter has dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedPacket {
    /// As in the [`kodo_api::FilterRule`] that has dropped it.
    pub chain: String,
    pub line: u32,
    pub reason: String,
    /// The index of the link on which it arrived.
    pub link: u32,
    /// Its beginning, from the IP header on.
    pub head: Vec<u8>,
}

/// The child's settings, and the engine's configuration without its keys.
pub type Setup = (crate::admin_setup::AdminConfig, Box<kodo_engine::Config>);

/// Bytes of the events on the state partition.
pub const JOURNAL: usize = 116 * 1024;

/// The active configuration of a node: its cluster file, and the files that its services serve.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveConfiguration {
    /// Hash of the cluster file.
    pub file: u64,
    /// Hash of the configuration in the node's image: its cluster file and the services' files.
    pub image: u64,
    /// Number of updates since the image was built.
    pub number: u64,
    /// For each service, the digest of its files.
    pub files: BTreeMap<String, u64>,
    /// Whether the configuration is installed and stored.
    pub applied: kodo_api::Applied,
    /// For each service, the version of its root.
    pub roots: BTreeMap<String, kodo_api::ServiceRoot>,
    pub versions: BTreeMap<String, kodo_api::ServiceVersion>,
}

/// The state of the balancers on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerStates {
    /// All balancers.
    pub balancers: Vec<kodo_api::Balancer>,
    /// The connection table of each node that shares it, by the node's name.
    pub tables: BTreeMap<String, kodo_api::ConnectionTable>,
    /// The hardware address and the address of each real server that answers for a VIP.
    pub conflicts: Vec<(String, String)>,
    /// The use of this node's table.
    pub entries: Option<kodo_api::Limit>,
    /// Why the kernel does not have the rules.
    pub failure: Option<String>,
}

impl BalancerStates {
    /// Fills in the balancer's parts of `status`: the nodes' connection tables, the real servers
    /// behind address conflicts, and the balancers. After a failure, all servers are shown as
    /// unknown.
    pub fn complete(self, status: &mut kodo_api::Status) {
        for node in &mut status.nodes {
            node.table = self.tables.get(&node.name).copied();
        }
        for conflict in &mut status.address_conflicts {
            let found = self.conflicts.iter().find(|(mac, _)| *mac == conflict.mac);
            conflict.server = found.map(|(_, server)| server.clone());
        }
        status.balancers = self.balancers;
        for server in status.balancers.iter_mut().flat_map(|balancer| &mut balancer.servers) {
            if let Some(why) = &self.failure {
                server.state = kodo_api::ServerState::Unknown;
                server.reason = why.clone();
            }
        }
    }
}

/// A cluster file that this node can run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRead {
    /// Hash of the file.
    pub hash: u64,
    /// Differences from the running file, one per line; at most [`FILE_TEXT`] bytes.
    pub changes: Vec<String>,
    /// All differences, in a structured form for programs.
    pub settings: Option<Vec<kodo_api::Change>>,
    /// Whether the file is staged now.
    pub staged: bool,
    /// The step of a key rotation, if the keys differ.
    pub key_step: Option<kodo_api::KeyStep>,
}

/// Bytes of the text about a file: a screen or two, and less than half a datagram.
pub const FILE_TEXT: usize = 8 * 1024;

const _: () = assert!(FILE_TEXT * 2 <= DATAGRAM, "an answer about a file is sent whole");

impl From<ActiveConfiguration> for kodo_api::ActiveConfiguration {
    fn from(active: ActiveConfiguration) -> kodo_api::ActiveConfiguration {
        let hashed = |(service, digest)| (service, kodo_api::hash(digest));
        kodo_api::ActiveConfiguration {
            file: kodo_api::hash(active.file),
            image: kodo_api::hash(active.image),
            number: active.number,
            files: active.files.into_iter().map(hashed).collect(),
            applied: Some(active.applied),
            roots: Some(active.roots),
            versions: active.versions,
        }
    }
}
