//! Options of a lab.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::host::probe::ProbeOptions;
use crate::host::server::RealServer;
use crate::machine::accel::Accel;
use crate::machine::{NicModel, Watchdog};

/// Setup of a lab. The defaults suit tests.
#[derive(Clone, Debug)]
pub struct Options {
    /// Directory for captures, console logs and the timeline. By default it is a temporary one,
    /// which is removed at the end unless a test failed.
    pub dir: Option<PathBuf>,
    /// Whether the frames on each cable are written to a capture file.
    pub captures: bool,
    /// Loopback port that leads to the first VIP; 0 for any free port.
    pub port: u16,
    /// Seed of all random numbers in the lab.
    pub seed: u64,
    /// Memory of each machine in MB.
    pub memory_mb: u32,
    /// Size of each state partition in MB.
    pub state_mb: u64,
    /// Size of each volume's partition in MB.
    pub volume_mb: u64,
    /// QEMU's machine type.
    pub machine: String,
    /// The accelerator; `None` to choose by the processor.
    pub accel: Option<Accel>,
    /// Model of the NICs.
    pub nic_model: NicModel,
    /// Watchdog devices by node, for machines without the default one.
    pub watchdogs: BTreeMap<String, Watchdog>,
    /// Boots the unpacked kernel if `boot.json` has one. That is faster under emulation.
    pub pvh: bool,
    /// Starts every machine from its own copy of this disk image, instead of the kernel in
    /// `boot.json`.
    pub disk_image: Option<PathBuf>,
    /// QEMU's device for each machine's disk.
    pub disk_device: String,
    /// The QEMU program.
    pub qemu: PathBuf,
    /// Additional arguments for every QEMU.
    pub qemu_args: Vec<String>,
    /// Addresses at which the gateway answers pings. In a network without any of them the gateway
    /// has the first address.
    pub gateway: Vec<IpAddr>,
    /// Port of the service behind each VIP address, in the order of `boot.json`. The client does
    /// not probe further VIPs. The timeline shows only the results for the first VIP.
    pub service_ports: Vec<u16>,
    /// Whether a browser needs HTTPS for the first of them.
    pub is_https: bool,
    /// The servers behind balancers and proxies, named `server1` and so on. One whose address is
    /// the cluster's own, or in no LAN's network, is left out.
    pub servers: Vec<RealServer>,
    /// The VIP and port for the command `ftp`.
    pub ftp: Option<SocketAddr>,
    /// Port of the nodes' admin API.
    pub admin_port: u16,
    /// An operator's token for the admin API.
    pub token: Option<String>,
    /// Settings of the client's probes.
    pub probe: ProbeOptions,
    /// Interval at which the LAN is asked for every VIP, so that the judge sees all owners; zero
    /// for never.
    pub census: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            dir: None,
            captures: true,
            port: 0,
            seed: 1,
            memory_mb: 128,
            state_mb: 1,
            volume_mb: 512,
            machine: "q35".to_owned(),
            accel: None,
            nic_model: NicModel::default(),
            watchdogs: BTreeMap::new(),
            pvh: true,
            disk_image: None,
            disk_device: "virtio-blk-pci".to_owned(),
            qemu: "qemu-system-x86_64".into(),
            qemu_args: Vec::new(),
            gateway: Vec::new(),
            service_ports: vec![80],
            is_https: false,
            servers: Vec::new(),
            ftp: None,
            admin_port: 5580,
            token: None,
            probe: ProbeOptions::default(),
            census: Duration::from_millis(100),
        }
    }
}
