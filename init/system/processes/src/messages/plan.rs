//! The validated settings of one node, as PID 1 gets them from the loader and the reader.

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_node::io::{Port, ServiceId};
use kodo_settings::image::Uploads;
use kodo_settings::network::NicId;
use serde::{Deserialize, Serialize};

use crate::Process;
use crate::admin_setup::AdminConfig;
use crate::balancer::BalancerSetup;
use crate::dev::{self, LineSetup};
use crate::fence::FencedNode;
use crate::files::ServiceVersion;
use crate::net::{PortSetup, PrefixedAddress, WireSetup};
use crate::probe::ProbeConfig;
use crate::svc::ServiceSetup;
use crate::volume::{HeartbeatSetup, Secrets, VolumeSetup};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub node: String,
    /// NICs and bonds, with their ports.
    pub wires: Vec<WirePlan>,
    /// The first crossover.
    pub crossover: Option<Port>,
    /// Serial lines, by [`Line`](kodo_node::io::Line).
    pub lines: Vec<LineSetup>,
    /// The partition that keeps operators' commands, if any.
    pub state_partition: Option<String>,
    /// The cluster file does not name that partition, so it may be missing.
    pub state_is_optional: bool,
    /// Volumes, by [`VolumeId`](kodo_node::io::VolumeId). `None` for one that is never used here.
    pub volumes: Vec<Option<VolumeSetup>>,
    pub heartbeat: Option<HeartbeatSetup>,
    /// Time after boot at which this node takes part, if it can.
    pub settled: Duration,
    /// The part that depends on the active cluster file.
    pub duties: RuntimeSettings,
}

impl Plan {
    /// All network ports.
    pub fn ports(&self) -> impl Iterator<Item = &PortSetup> {
        self.wires.iter().flat_map(|wire| &wire.setup.ports)
    }
}

/// The part of the setup that changes with the cluster file while the machine runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeSettings {
    /// The addresses of each VIP, by `VipIndex`.
    pub vips: Vec<Vec<PrefixedAddress>>,
    /// One bit for each VIP of the group whose forwarded connections are replicated.
    pub gateway: u128,
    /// Services by `ServiceId`. `None` for one that the file no longer has.
    pub services: Vec<Option<ServiceSetup>>,
    /// The ports of kodo and of each service, which other services may not use.
    pub restrictions: kodo_sys::port_guard::Restrictions,
    /// Setup of the admin process. `None` if the file has no API.
    pub admin: Option<AdminConfig>,
    /// The encoded first message of each process whose settings do not concern PID 1.
    pub settings: BTreeMap<Process, Vec<u8>>,
    pub probe: ProbeConfig,
    pub sysctls: BTreeMap<String, String>,
    /// Signers whose images this node accepts.
    pub uploads: Uploads,
    /// Controllers of the other nodes, by `NodeId`.
    pub fences: Vec<FencedNode>,
    pub balancers: BalancerSetup,
    /// The secrets of the volume helper.
    pub secrets: Secrets,
}

impl RuntimeSettings {
    /// Whether this node has a BMC configured through which it can fence another node.
    pub fn can_fence(&self) -> bool {
        self.fences.iter().any(|node| !node.devices.is_empty())
    }

    /// The settings and the health check of a service. `None` if this node has none for it.
    pub fn version(&self, id: ServiceId) -> Option<ServiceVersion> {
        let probe = self.probe.services.get(usize::from(id.0))?.clone()?;
        Some(ServiceVersion { id, setup: self.service(id)?.clone(), probe, config: None })
    }

    /// The settings of a service. `None` if this node has none for it.
    pub fn service(&self, id: ServiceId) -> Option<&ServiceSetup> {
        self.services.get(usize::from(id.0))?.as_ref()
    }
}

/// A NIC or a bond, and the ports on it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WirePlan {
    /// How to recognise its NICs.
    pub nics: Vec<NicId>,
    pub setup: WireSetup,
}

impl WirePlan {
    /// The name of its first port, for the log.
    pub fn name(&self) -> &str {
        self.setup.ports.first().map_or("", |port| &port.name)
    }
}

/// Whether `nic` is the NIC that the cluster file names as `id`. `nth` is its position in the order
/// in which NICs appeared, counted from 1.
pub fn is(id: &NicId, nic: &dev::Nic, nth: usize) -> bool {
    match id {
        NicId::Mac(mac) => mac.0 == nic.mac,
        NicId::Pci(address) => nic.pci.as_ref() == Some(&address.0),
        NicId::Order(n) => usize::from(*n) == nth,
    }
}
