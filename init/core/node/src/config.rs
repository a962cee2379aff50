//! One node's configuration: that of each part, and how the parts connect.
//!
//! `kodo-config` makes it from a validated cluster file. It is not validated again here.

use core::fmt;

use heapless::Vec;
use kodo_engine::{Now, limits as engine, staging};
pub use kodo_netstack::PathEndpoint;
use kodo_resource::service::ServiceIndex;
use serde::{Deserialize, Serialize};

use crate::ids::{ServiceId, VolumeId};
use crate::limits;
use crate::text::Name;
use kodo_netstack::{Port, VipIndex};

/// The configuration of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The cluster's name, for display.
    pub cluster: Name,
    /// The engine's part.
    pub engine: kodo_engine::Config,
    /// The service supervisor's part.
    pub supervisor: kodo_resource::service::Config,
    /// The netstack's part.
    pub netstack: kodo_netstack::Config,
    /// This node's end of each path, by `PathId`. `None` if the path does not end here.
    pub paths: Vec<Option<PathEndpoint>, { engine::PATHS }>,
    /// The VIP, service, role or volume of each resource, by `ResourceId`.
    pub resources: Vec<ResourceTarget, { engine::RESOURCES }>,
    /// For each port, the port whose heartbeats tell the other nodes' hardware addresses on it:
    /// itself, or another VLAN on its NIC or bond.
    pub heard_on: Vec<Port, { limits::PORTS }>,
    /// Time within which a privileged helper must answer. Later counts as a failure.
    pub act_timeout: Now,
    /// The same for binding or removing a VIP. It grows with the number of addresses.
    pub bind_timeout: Now,
    /// Whether this node has BGP peers.
    pub has_peers: bool,
    /// The port at which the clients of routed VIPs arrive, if they use one network for all nodes.
    pub uplink: Option<Port>,
    /// Whether [`crate::io::Drill`] is allowed.
    pub drills: bool,
    /// One bit for each group that has the VIP of a balancer.
    pub balanced: u64,
    /// One bit for each of those in which a service listens on a balancer's port.
    pub port_shared: u64,
    /// One bit for each service of a backup. It does not use the volume's files, and no other
    /// service needs it, so it is neither held down with the others nor restarts them.
    pub backups: u128,
    /// The same for the services of proxies, which need no earlier member of their group.
    pub proxies: u128,
    /// Time in which the health checks of proxies notice that this node's services have stopped.
    /// Zero if no proxy has a server on this node.
    pub proxy_notice: Now,
}

impl Config {
    pub(crate) fn is_backup(&self, service: ServiceIndex) -> bool {
        self.backups & (1 << service.0) != 0
    }

    pub(crate) fn is_proxy(&self, service: ServiceIndex) -> bool {
        self.proxies & (1 << service.0) != 0
    }
}

/// The VIP, service, role or volume that a resource stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResourceTarget {
    /// A VIP.
    Vip(VipIndex),
    /// A service.
    Service(ServiceId),
    /// The promoted role of this service's instance here.
    Role(ServiceId),
    /// A volume or synced directory.
    Volume(VolumeId),
}

impl ResourceTarget {
    /// The VIP, if it is one.
    #[must_use]
    pub fn vip(self) -> Option<VipIndex> {
        match self {
            ResourceTarget::Vip(vip) => Some(vip),
            _ => None,
        }
    }
}

const _: () = assert!(
    limits::VIPS + 2 * limits::SERVICES + limits::VOLUMES <= engine::RESOURCES,
    "every resource has an id"
);

/// Why a cluster file cannot be staged on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeStagingError {
    /// The engine refuses it.
    Engine(staging::StagingError),
    /// Ports, lines, static addresses or ping targets differ, which needs a new image.
    Ports,
    /// The file's tables contradict each other, or the running configuration.
    Tables,
    /// It has a volume that this machine was not booted with.
    Volumes,
    /// No room: services removed since boot keep their entries.
    Full,
}

impl fmt::Display for NodeStagingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeStagingError::Engine(unfit) => unfit.fmt(f),
            NodeStagingError::Ports => f.write_str(
                "it changes ports, addresses of a node, or ping targets: that requires new images",
            ),
            NodeStagingError::Tables => f.write_str("its resource tables do not match the running configuration: install an image with it"),
            NodeStagingError::Volumes => f.write_str(
                "it has a volume that this machine was not booted with: that requires new images",
            ),
            NodeStagingError::Full => f.write_str(
                "too many services or VIPs were added and removed since boot: \
                 reboot the nodes one by one with a new image",
            ),
        }
    }
}
