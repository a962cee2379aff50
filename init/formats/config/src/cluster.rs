//! The checked cluster: complete, and in the order of the file.
//!
//! A [`Cluster`] exists only for a file without errors. All serialized fields enter
//! [`Cluster::file_hash`], and so do the secrets. Places in the file do not.

mod admin;
mod bgp;
mod boot;
pub(crate) mod filter;
mod group;
pub(crate) mod identity;
pub(crate) mod node;
mod port;
pub(crate) mod proxy;
mod quorum;
mod root;
mod secrets;
pub(crate) mod service;
pub(crate) mod timing;
mod vip;
mod volume;

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_engine::Key;
use serde::Serialize;

use crate::diagnostic::Diagnostic;

pub use kodo_engine::config::{Affinity, Failback, HealthRule, OnStopFailure, QuarantinePolicy};
pub use kodo_settings::Secret;
pub use kodo_settings::admin::{TlsMode, TokenRole};
pub use kodo_settings::balancer::{
    Balancer, BalancerTimeouts, Check, CheckKind, Endpoint, Forward, Protocol, RealServer,
    SCHEDULERS,
};
pub use kodo_settings::network::{Cidr, Mac, NicId, PciAddress};
pub use kodo_settings::service::{Job, ProbeKind, ResourceLimits, Signal};
pub use kodo_settings::volume::{FileSystem, Partition};

pub use self::admin::{Admin, Tls, Token};
pub use self::boot::{BootRange, Console, Firmware, Image, Microcode, Suite};
pub use self::filter::{Filter, Network};
pub use self::group::{Colocation, Group, Location, LocationScore, Member, Order};
pub use self::identity::IdentityError;
pub use self::node::{Fence, FenceKind, Node, Path, PathEnd, PathKind, Serial};
pub use self::port::{Bond, BondMode, Nic, NicRole, Route, Transport, Tuning};
pub use self::quorum::{EvenSplit, SplitBrain, Witness};
pub use self::root::{Agent, ApplicationLayout, Provider, Root, RootOrigin, Seccomp, User};
pub use self::secrets::{FileKind, SecretFile};
pub use self::service::{Probe, Recipe, Service, ServiceKind};
pub use self::timing::{ExplicitTimings, Profile, Timing, Watchdog};
pub use self::vip::Vip;
pub use self::volume::{Replication, ReplicationLink, Volume, VolumeStorage};
pub use kodo_settings::bgp::{Announcement, Community, Peer, Session, Speaker};
pub use kodo_settings::proxy::{Backend, Failover, Proxy, ProxyRoute};

/// A cluster file without errors.
#[derive(Clone, Debug, Serialize)]
pub struct Cluster {
    /// The cluster's name.
    pub name: String,
    /// The keys accepted on heartbeats, one or two. The first one signs. Never shown.
    #[serde(skip)]
    pub keys: Vec<Key>,
    /// The files with secrets that it names.
    #[serde(skip)]
    pub secret_files: Vec<SecretFile>,
    /// The timings of the protocol.
    pub timing: Timing,
    /// Which nodes decide in a network partition.
    pub split_brain: SplitBrain,
    /// Which of two equal halves decides, with [`SplitBrain::Quorum`].
    pub even_split: EvenSplit,
    /// In the transitional file of `kodo resize`: the policy without the last node.
    #[serde(skip)]
    pub resizing: Option<kodo_engine::config::SplitBrain>,
    /// The witness that breaks ties; present exactly with [`SplitBrain::Witness`].
    pub witness: Option<Witness>,
    /// When a node that crashes repeatedly is barred from running groups.
    pub quarantine: Option<QuarantinePolicy>,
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
    /// Which firmware for NICs the images contain.
    #[serde(skip)]
    pub firmware: Firmware,
    /// The other settings that only the image builder reads.
    #[serde(skip)]
    pub image: boot::Image,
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
    /// The timeouts of all balancers.
    #[serde(skip)]
    pub balancing: BalancerTimeouts,
    /// The kernel's settings that the file changes.
    #[serde(skip)]
    pub sysctl: Sysctls,
    /// All proxies.
    #[serde(skip)]
    pub proxies: Vec<Proxy>,
    /// The authority of their certificates, if any has `acme`.
    #[serde(skip)]
    pub acme: Option<kodo_settings::acme::Authority>,
    /// The account at that authority.
    #[serde(skip)]
    pub acme_account: kodo_settings::acme::Account,
    /// The packet filter and NAT.
    #[serde(skip)]
    pub filter: Option<filter::Filter>,
    /// The BGP settings of each node; empty without `[bgp]`.
    #[serde(skip)]
    pub bgp: Vec<Speaker>,
    /// Names or addresses of NTP servers.
    #[serde(skip)]
    pub ntp: Vec<String>,
    /// Name servers, for nodes and services.
    #[serde(skip)]
    pub dns: Vec<IpAddr>,
    /// SNMP, syslog and alerts.
    #[serde(skip)]
    pub monitoring: kodo_settings::monitoring::Monitoring,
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

impl Cluster {
    /// The time after which an answer of a privileged helper is overdue.
    pub(crate) fn act_timeout(&self) -> Duration {
        ACT_TIMEOUT.max(self.timing.deadtime)
    }

    /// The position of the node with this name.
    #[must_use]
    pub fn node_by_name(&self, name: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.name == name)
    }
}

/// The shortest time after which an answer of a privileged helper is overdue. Binding an address
/// takes microseconds, but a driver that resets a port holds the kernel's lock for tenths of a
/// second.
const ACT_TIMEOUT: Duration = Duration::from_secs(1);

/// Values by name.
pub type Sysctls = BTreeMap<String, String>;
