//! The checked cluster: complete, and in the order of the file.
//!
//! A [`Cluster`] exists only for a file without errors. All serialized fields enter
//! [`Cluster::file_hash`], and so do the secrets. Places in the file do not.

use core::fmt;
use core::net::IpAddr;
use core::time::Duration;

use kodo_engine::Key;
use kodo_settings::fence::{self, Device};
use serde::Serialize;

use crate::boot_range::BootRange;
use crate::diagnostic::Diagnostic;

pub use crate::identity::IdentityError;
pub use crate::kind::balancer::check::{Check, CheckKind};
pub use crate::kind::balancer::endpoint::Endpoint;
pub use crate::kind::balancer::timeouts::Balancing;
pub use crate::kind::balancer::{Balancer, Forward, Protocol, RealServer};
pub use crate::kind::proxy::Proxy;
pub use crate::kind::proxy::route::{Backend, ProxyRoute};
pub use crate::kind::service::bounds::{Bounds, Signal};
pub use crate::kind::service::probe::{Probe, ProbeKind};
pub use crate::kind::service::recipe::Recipe;
pub use crate::kind::service::root::{Agent, Origin, Provider, Root, Seccomp, User};
pub use crate::kind::service::{Service, ServiceKind};
pub use crate::kind::vip::Vip;
pub use crate::kind::volume::replication::{Link, Replication};
pub use crate::kind::volume::{FileSystem, Partition, Store, Volume};
pub use crate::network::port::{Bond, BondMode, Nic, NicId, NicRole, Route, Transport};
pub use crate::password::Password;
pub use kodo_settings::network::{Cidr, Mac, PciAddress};
// These types are the engine's own. The order of their variants is part of the hash, too.
pub use kodo_engine::config::{Affinity, Failback, HealthRule, OnStopFailure, Quarantine};

/// A cluster file without errors.
#[derive(Clone, Debug, Serialize)]
pub struct Cluster {
    /// The cluster's name.
    pub name: String,
    /// The keys accepted on heartbeats, one or two. The first one signs. Never shown.
    #[serde(skip)]
    pub keys: Vec<Key>,
    /// The timings of the protocol.
    pub timing: Timing,
    /// Which nodes decide when the nodes do not hear each other.
    pub split_brain: SplitBrain,
    /// Which of two equal halves decides, with [`SplitBrain::Quorum`].
    pub even_split: EvenSplit,
    /// In the transitional file of `kodo resize`: the policy without the last node.
    #[serde(skip)]
    pub resizing: Option<kodo_engine::config::SplitBrain>,
    /// The witness that breaks ties; present exactly with [`SplitBrain::Witness`].
    pub witness: Option<Witness>,
    /// When a node that dies again and again gets nothing to run any more.
    pub quarantine: Option<Quarantine>,
    /// The ping targets. Their answers prove that a node reaches the public network.
    pub ping: Vec<IpAddr>,
    /// The UDP port of heartbeats, on the network ports that use UDP.
    #[serde(skip)]
    pub udp_port: u16,
    /// The most ARP and NDP frames about VIPs that a node sends in a second.
    #[serde(skip)]
    pub announce_rate: u32,
    /// Whether operators may break nodes on purpose.
    pub drills: bool,
    /// The addresses of machines while nodes start them over the network.
    #[serde(skip)]
    pub boot_range: Option<BootRange>,
    /// Machines that start over the network keep the keys themselves: the files that they fetch
    /// contain none.
    #[serde(skip)]
    pub enrolled: bool,
    /// Which firmware for network cards the images contain.
    #[serde(skip)]
    pub firmware: Firmware,
    /// The other settings that only the image builder reads.
    #[serde(skip)]
    pub image: crate::image::Image,
    /// The operators' API; `None` without one.
    pub admin: Option<Admin>,
    /// The hardware watchdog.
    pub watchdog: Watchdog,
    /// All nodes.
    pub nodes: Vec<Node>,
    /// All services.
    pub services: Vec<Service>,
    /// All virtual addresses.
    pub vips: Vec<Vip>,
    /// All volumes, then all synced directories.
    #[serde(skip)]
    pub volumes: Vec<Volume>,
    /// All balancers.
    #[serde(skip)]
    pub balancers: Vec<Balancer>,
    /// Their timeouts.
    #[serde(skip)]
    pub balancing: Balancing,
    /// The kernel's settings that the file changes.
    #[serde(skip)]
    pub sysctl: crate::sysctl::Sysctls,
    /// All proxies.
    #[serde(skip)]
    pub proxies: Vec<Proxy>,
    /// The authority of their certificates, if any has `acme`.
    #[serde(skip)]
    pub acme: Option<kodo_settings::acme::Authority>,
    /// The account there.
    #[serde(skip)]
    pub acme_account: kodo_settings::acme::Account,
    /// The packet filter and NAT.
    #[serde(skip)]
    pub filter: Option<crate::filter::Filter>,
    /// The BGP settings of each node; empty without `[bgp]`.
    #[serde(skip)]
    pub bgp: Vec<crate::bgp::Speaker>,
    /// Names or addresses of NTP servers.
    #[serde(skip)]
    pub ntp: Vec<String>,
    /// Name servers, for nodes and services.
    #[serde(skip)]
    pub dns: Vec<IpAddr>,
    /// SNMP, syslog and alerts.
    #[serde(skip)]
    pub monitoring: crate::monitoring::Monitoring,
    /// The channels that get a periodic message from a healthy cluster, each with its interval.
    #[serde(skip)]
    pub all_well: Vec<(String, core::time::Duration)>,
    /// All groups.
    pub groups: Vec<Group>,
    /// Which groups must run together, or apart.
    pub colocations: Vec<Colocation>,
    /// Which groups need others to run first.
    pub orders: Vec<Order>,
    /// All heartbeat paths: crossovers, then LANs, then serial lines, then the disk.
    pub paths: Vec<Path>,
    /// Warnings and notes; `kodo check` prints them.
    #[serde(skip)]
    pub notes: Vec<Diagnostic>,
}

/// The timings of the protocol, all of them set. `explain timing` says what each limit means.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Timing {
    /// The profile from which the defaults come.
    #[serde(skip)]
    pub profile: Profile,
    /// The interval between heartbeats on a path.
    pub keepalive: Duration,
    /// The silence after which a peer is late.
    pub warntime: Duration,
    /// The silence after which a peer counts as dead.
    pub deadtime: Duration,
    /// How long a node that has booted waits for the others, before it may decide without them.
    pub initdead: Duration,
    /// The longest wait after boot for carrier and for the state partition.
    pub linkwait: Duration,
    /// How long a node may hold its groups without proof that others hear it.
    pub lease: Duration,
    /// How long the release of a VIP may take after the lease has ended.
    pub release: Duration,
    /// Which timings are written in the file.
    #[serde(skip)]
    pub written: Written,
}

/// Which timings are written in the file. The others follow from the profile or from each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// `keepalive`
    pub keepalive: bool,
    /// `warntime`
    pub warntime: bool,
    /// `deadtime`
    pub deadtime: bool,
    /// `initdead`
    pub initdead: bool,
    /// `linkwait`
    pub linkwait: bool,
    /// `lease`
    pub lease: bool,
    /// `release`
    pub release: bool,
}

/// A named set of timings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Profile {
    /// For machines on a quiet network: 100 ms and 500 ms.
    Default,
    /// For virtual machines on a busy host: 250 ms and 2 s.
    Lab,
    /// For hardware that was measured to keep these times: 40 ms and 200 ms.
    Fast,
    /// For new clusters: as many heartbeats as the default, and the shortest deadtime that
    /// tolerates the loss of one.
    Prompt,
    /// For dedicated hardware: 10 ms and 45 ms.
    Instant,
}

/// Which firmware for network cards an image contains. Much of it is not free software.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Firmware {
    /// The firmware in the package sources of the host that builds the image.
    #[default]
    Found,
    /// All firmware. Without it no image is built.
    All,
}

/// Which nodes decide when the nodes do not hear each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum SplitBrain {
    /// Every part. Two owners are possible, and accepted.
    Accept,
    /// The node of a pair that reaches the ping group.
    Ping,
    /// The part with more than half of all votes.
    Quorum,
    /// The part with more than half of all votes, or with half of them and the witness.
    Witness,
    /// The node of a pair that has switched the other one off.
    Fence,
}

/// Which of two parts decides, if each has half of all votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum EvenSplit {
    /// Neither.
    None,
    /// The part with the first node of the file.
    First,
}

/// A program on another host. It speaks for at most one half of the cluster at a time.
#[derive(Clone, Debug, Serialize)]
pub struct Witness {
    /// The address of its host.
    pub address: IpAddr,
    /// Its UDP port.
    pub port: u16,
    /// The key that signs questions and answers. Never shown.
    #[serde(skip)]
    pub key: Key,
    /// Its first key, once that was replaced. Nodes agree by it that they have the same witness.
    #[serde(skip)]
    pub id: Option<Key>,
}

/// The operators' API.
#[derive(Clone, Debug, Serialize)]
pub struct Admin {
    /// The TCP port, on every static LAN address.
    pub port: u16,
    /// The tokens of the operators who may use it.
    #[serde(skip)]
    pub tokens: Vec<Token>,
    /// Its TLS.
    #[serde(skip)]
    pub tls: crate::admin::Tls,
}

/// An operator's token, as a node stores it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The operator's name, for the log.
    pub name: String,
    /// The SHA-256 of the token's text.
    pub sha256: [u8; 32],
    /// What it may do.
    pub role: crate::admin::TokenRole,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The hardware watchdog.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Watchdog {
    /// The timeout to request from the driver, in whole seconds. At boot the node reads back the
    /// real one.
    pub timeout: Duration,
    /// Whether the kernel's software watchdog may replace missing hardware.
    pub softdog: bool,
}

/// The longest release of a guarded group. A node that missed its deadline feeds its watchdog at
/// most once more, and is then reset.
pub(crate) fn guard(timing: &Timing, watchdog: &Watchdog) -> Duration {
    timing.release + timing.keepalive + watchdog.timeout
}

/// One machine.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its weight in a quorum.
    pub votes: u8,
    /// The node votes and runs nothing.
    pub voter: bool,
    /// How much the node carries, in the units of [`Group::weight`]; `u16::MAX` is no limit.
    pub capacity: u16,
    /// The name of the partition that keeps operators' orders through a loss of power.
    pub state_partition: Option<String>,
    /// The name of the partition on a shared disk that carries heartbeats.
    #[serde(skip)]
    pub heartbeat_partition: Option<String>,
    /// The machine's serial number in lower case, if the file identifies the node by it.
    #[serde(skip)]
    pub serial_number: Option<String>,
    /// Its network ports, in the order of the file.
    pub nics: Vec<Nic>,
    /// Its serial lines for heartbeats, in the order of the file.
    pub serial: Vec<Serial>,
    /// The controllers that switch it off, in the order of the file.
    #[serde(skip)]
    pub fences: Vec<Fence>,
}

/// A management controller that can switch a node off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Fence {
    /// Its protocol.
    pub kind: FenceKind,
    /// Its address, which is not the node's.
    pub address: IpAddr,
    /// Its port, of UDP for IPMI, else of TCP.
    pub port: u16,
    /// The name of a user who may switch the machine.
    pub user: String,
    /// The password of that user. Never shown.
    #[serde(skip)]
    pub password: Password,
    /// The id of the system, for a Redfish controller with several.
    pub system: Option<String>,
    /// Controllers of one level are all needed. The next level is tried when one of them fails.
    pub level: u8,
    /// How long the controller may take to switch the machine, with all repetitions.
    pub timeout: Duration,
}

impl From<&Fence> for Device {
    fn from(fence: &Fence) -> Device {
        Device {
            protocol: match fence.kind {
                FenceKind::Ipmi => fence::Protocol::Ipmi,
                FenceKind::Redfish => fence::Protocol::Redfish { system: fence.system.clone() },
            },
            address: (fence.address, fence.port).into(),
            user: fence.user.clone(),
            password: fence.password.clone(),
            level: fence.level,
            timeout: fence.timeout,
        }
    }
}

/// The protocol of a management controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum FenceKind {
    /// IPMI 2.0 over UDP.
    Ipmi,
    /// Redfish over HTTPS.
    Redfish,
}

/// A serial line for heartbeats.
#[derive(Clone, Debug, Serialize)]
pub struct Serial {
    /// Its name under `/dev`: `ttyS1`.
    pub device: String,
    /// Its speed in bits per second, with 8N1.
    pub baud: u32,
}

/// An ordered set of resources that runs on one node, or as a clone on several.
#[derive(Clone, Debug, Serialize)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// The group holds data: the whole group is exclusive, not only its VIPs.
    pub guarded: bool,
    /// Its members, in start order.
    pub members: Vec<Member>,
    /// The positions of the nodes that may run it, the best first.
    pub prefer: Vec<usize>,
    /// Further scores of single nodes, in the order of the nodes.
    pub locations: Vec<Location>,
    /// If two groups cannot both run, the one with the higher priority does.
    pub priority: i16,
    /// How much of a node's capacity the group takes.
    pub weight: u16,
    /// For a clone: on how many nodes it runs at once.
    pub clones: Option<u8>,
    /// The position of the clone of which this group promotes an instance, or uses one for its
    /// clients. That role is the group's first member.
    pub promotes: Option<usize>,
    /// How much better another node must be before the group moves there by itself.
    pub stickiness: i32,
    /// What happens when a better node returns.
    pub failback: Failback,
    /// The number of failures on one node after which the group leaves it.
    pub migration_threshold: u8,
    /// The time without a new failure after which the count is forgotten.
    pub failure_timeout: Duration,
    /// Which ill nodes the group avoids.
    pub health: HealthRule,
    /// Whether a failed start bans the node at once. Otherwise it counts as one more failure.
    pub start_failure_is_fatal: bool,
    /// Whether it is tried again on banned nodes while it is down.
    #[serde(skip)]
    pub retry_when_down: bool,
    /// Whether it stops while its services that run everywhere, and its proxies, are healthy on no node.
    #[serde(skip)]
    pub requires_services: bool,
    /// Without that requirement: the position of the clone that has those services.
    #[serde(skip)]
    pub optional_clone: Option<usize>,
    /// What happens if a stop fails.
    pub on_stop_failure: OnStopFailure,
}

/// A member of a group, by its position in the list of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Member {
    /// The position in [`Cluster::services`].
    Service(usize),
    /// The position in [`Cluster::vips`].
    Vip(usize),
    /// The position in [`Cluster::volumes`].
    Volume(usize),
}

impl Member {
    /// The position among the services, if the member is one.
    pub(crate) fn service(self) -> Option<usize> {
        match self {
            Self::Service(at) => Some(at),
            Self::Vip(_) | Self::Volume(_) => None,
        }
    }

    /// The position among the volumes, if the member is one.
    pub(crate) fn volume(self) -> Option<usize> {
        match self {
            Self::Volume(at) => Some(at),
            Self::Service(_) | Self::Vip(_) => None,
        }
    }
}

/// The score of one node for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Location {
    /// The position of the node.
    pub node: usize,
    /// The score.
    pub worth: Worth,
}

/// The score of a node for a group, beside its rank in [`Group::prefer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Worth {
    /// The group never runs there.
    Never,
    /// The node is better by so much, or worse.
    Score(i32),
}

/// Two groups that run on the same node, or on different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Colocation {
    /// The position of the group that follows.
    pub group: usize,
    /// The position of the group that it follows.
    pub with: usize,
    /// How strong the rule is.
    pub affinity: Affinity,
}

/// A rule that one group starts after another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Order {
    /// The position of the group that starts first and stops last.
    pub first: usize,
    /// The position of the group that starts once `first` runs.
    pub then: usize,
    /// Whether `then` stops when `first` stops. Otherwise the order applies only if both start or
    /// stop anyway.
    pub must: bool,
}

/// A heartbeat path: one cable, or one network.
#[derive(Clone, Debug, Serialize)]
pub struct Path {
    /// The name that operators see: `crossover`, `lan2`, `serial`, `serial-node1-node3`.
    pub name: String,
    /// The kind of path.
    pub kind: PathKind,
    /// The number of its LAN or crossover, from 0. For a serial line, its number among those
    /// between its two nodes.
    pub index: usize,
    /// The nodes on the path, in the order of the file.
    pub ends: Vec<End>,
    /// The interval between heartbeats on the path.
    pub keepalive: Duration,
    /// The largest heartbeat on the path, in bytes.
    pub budget: usize,
    /// Whether clients reach VIPs on the path, or on another VLAN of its NIC or bond.
    pub public: bool,
}

/// One node's end of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct End {
    /// The position of the node.
    pub node: usize,
    /// The position among the node's ports, or among its serial lines.
    pub port: usize,
}

/// The bits of a heartbeat of so many bytes on a serial line: with its framing, and a start bit,
/// eight data bits and a stop bit for each byte.
pub(crate) fn serial_bits(bytes: usize) -> u64 {
    u64::try_from(kodo_netstack::serial::wire_len(bytes)).map_or(u64::MAX, |bytes| bytes * 10)
}

/// The kind of a heartbeat path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum PathKind {
    /// A crossover cable, or a network that only the nodes use.
    Crossover,
    /// The public network.
    Lan,
    /// A null-modem cable.
    Serial,
    /// A partition on a shared disk. To a node it is one more line, after its serial ones.
    Disk,
}

impl Group {
    /// Whether the group may run on the node at this position.
    #[must_use]
    pub fn may_run(&self, node: usize) -> bool {
        let never = Location { node, worth: Worth::Never };
        self.prefer.contains(&node) && !self.locations.contains(&never)
    }
}

impl Cluster {
    /// The ports of a node that have this role, each with its position among all ports of the node.
    pub fn ports(node: &Node, role: NicRole) -> impl Iterator<Item = (usize, &Nic)> {
        node.nics.iter().enumerate().filter(move |(_, nic)| nic.role == role)
    }

    /// The name of a member of a group.
    pub(crate) fn member_name(&self, member: Member) -> &str {
        match member {
            Member::Service(at) => &self.services[at].name,
            Member::Vip(at) => &self.vips[at].name,
            Member::Volume(at) => &self.volumes[at].name,
        }
    }

    /// The nodes that run groups.
    pub fn runners(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.voter)
    }

    /// The sum of all votes.
    #[must_use]
    pub fn votes(&self) -> u32 {
        self.nodes.iter().map(|node| u32::from(node.votes)).sum()
    }
}
