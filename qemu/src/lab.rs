//! The lab: a cluster of machines on virtual cables.
//!
//! Owns the setup and the shutdown. Acts from outside only: by power buttons, cables, consoles,
//! frames, and the nodes' admin API.

mod cables;
mod disks;
mod ftp;
mod parting;
mod power;
mod waiting;
mod witness;

pub use ftp::FtpMode;
pub use parting::StationPartition;
pub(crate) use waiting::STATUS_INTERVAL;
pub use witness::WitnessProgram;

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::admin::AdminClient;
use crate::boot::BootDescription;
use crate::cabling::{LoopbackPorts, NodePorts, WorldBuilder};
use crate::client::Client;
use crate::core::LabState;
use crate::error::{Context, Error, Result, thread};
use crate::journal::{Event, Journal};
use crate::machine::{Machine, Message, accel, disk, serve, thermometer};
use crate::network::fabric::{Fabric, SwitchId};
use crate::network_access::Wire;
use crate::options::Options;
use crate::place::LabDirs;
use crate::pump::{WireThread, World};
use crate::time::{Clock, LabTime};
use crate::timeline::Timeline;

/// A running lab. Dropping it ends all of its machines. If the thread panics, as in a failed test,
/// the timeline is printed first and the lab's directory is kept.
///
/// A method that takes a name fails if the cluster has none such, and lists the existing ones. A
/// method that needs a machine's QEMU or API fails while that machine is off.
pub struct Lab {
    core: Arc<LabState>,
    /// One thread per machine.
    threads: Vec<JoinHandle<()>>,
    boot: BootDescription,
    ports: LoopbackPorts,
    lan: Option<SwitchId>,
    witness: Mutex<Option<witness::WitnessProcess>>,
    place: LabDirs,
}

/// A moment in the lab, from which later events can be searched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalMark {
    /// The time.
    pub at: LabTime,
    /// The number of events until then.
    pub events: usize,
}

impl Lab {
    /// Sets up the cluster of a `boot.json`. All machines are off.
    pub fn start(boot_json: &Path, options: Options) -> Result<Self> {
        Self::with(BootDescription::read(boot_json)?, options)
    }

    /// Sets up a cluster that was changed after it was read, for example with another image for one
    /// node, or with a machine that has another node's identity. A port goes with its NICs.
    pub fn with(mut boot: BootDescription, mut options: Options) -> Result<Self> {
        for node in boot.nodes.values_mut() {
            node.ports.retain(|port| port.nics.iter().all(|nic| *nic < node.nics.len()));
        }
        let accel = options.accel.map_or_else(accel::choose, Ok);
        options.accel = Some(accel.map_err(Error::Command)?);
        let place = LabDirs::make(options.dir.as_deref())?;
        options.qemu_args.splice(0..0, thermometer::install(place.dir())?);
        if let Some(name) = boot.nodes.values().find_map(|node| node.heartbeat_partition.as_ref()) {
            options
                .qemu_args
                .extend(disk::make_shared(&place.dir().join("heartbeats.disk"), name)?);
        }
        let clock = Clock::start();
        let journal = Arc::new(Journal::default());
        let fabric = Fabric::new(clock, options.seed, boot.vips.iter().map(|vip| vip.addr));
        let mut world = World::new(clock, fabric, Arc::clone(&journal));
        let mut installer =
            WorldBuilder { boot: &boot, options: &options, place: &place, world: &mut world };
        let (ends, network) = installer.connect_machines()?;
        let ports = installer.add_hosts(&network, &ends)?;
        // Carriers of the lab's own hosts cause no events.
        world.fabric.carrier_changes();
        let mut machines = Vec::new();
        let mut inboxes = Vec::new();
        for mut ends in ends {
            let disk = place.dir().join(format!("{}.disk", ends.node));
            if let Some(image) = &options.disk_image {
                let copied = std::fs::copy(image, &disk);
                copied.context(format!("cannot copy {}", image.display()))?;
                ends.disk = Some(disk);
            } else if ends.boot.state_partition.is_some() || !ends.boot.volumes.is_empty() {
                let state =
                    ends.boot.state_partition.as_deref().map(|name| (name, options.state_mb));
                let volumes = ends.boot.volumes.iter().map(|name| (&**name, options.volume_mb));
                disk::make(&disk, &state.into_iter().chain(volumes).collect::<Vec<_>>())?;
                ends.disk = Some(disk);
            }
            let log = place.dir().join(format!("{}.qemu.log", ends.node));
            let (machine, messages) = Machine::new(ends, log)?;
            machines.push(machine);
            inboxes.push(messages);
        }
        let mut lab = Self {
            core: Arc::new(LabState {
                clock,
                journal,
                pump: WireThread::start(world)?,
                options,
                machines,
            }),
            threads: Vec::new(),
            boot,
            ports,
            lan: network.lan(),
            witness: Mutex::default(),
            place,
        };
        for (n, messages) in inboxes.into_iter().enumerate() {
            let core = Arc::clone(&lab.core);
            let work = move || serve(&core, &core.machines[n], &messages);
            lab.threads.push(thread(&format!("machine-{n}"), work)?);
        }
        Ok(lab)
    }

    /// The cluster as it was set up.
    pub fn boot(&self) -> &BootDescription {
        &self.boot
    }

    /// The options in force, with the values that were chosen for missing ones.
    pub fn options(&self) -> &Options {
        &self.core.options
    }

    /// The directory of captures and logs.
    pub(crate) fn dir(&self) -> &Path {
        self.place.dir()
    }

    /// The directory for sockets.
    pub(crate) fn socket_dir(&self) -> &Path {
        self.place.sockets()
    }

    /// The names of the nodes, in order.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.core.machines.iter().map(|machine| &*machine.ends.node)
    }

    /// Time since the lab started.
    pub fn now(&self) -> LabTime {
        self.core.clock.now()
    }

    /// The present moment.
    pub fn mark(&self) -> JournalMark {
        JournalMark { at: self.now(), events: self.core.journal.len() }
    }

    /// All events.
    pub fn journal(&self) -> &Journal {
        &self.core.journal
    }

    /// All events in a form for people.
    pub fn timeline(&self) -> Timeline {
        Timeline::new(self.core.journal.from(0))
    }

    /// Writes `timeline.txt` and `timeline.json` to the lab's directory.
    pub(crate) fn save(&self) -> Result<()> {
        self.timeline().save(self.dir())
    }

    /// The cables, their records, and the nodes that answer for each VIP.
    pub fn wire(&self) -> Wire<'_> {
        Wire::new(&self.core)
    }

    /// The client on the LAN.
    pub fn client(&self) -> Client<'_> {
        Client::new(&self.core, self.ports.service)
    }

    /// The loopback port that leads to the service on a node's own address, whichever node has the
    /// VIP.
    pub fn own_port(&self, node: &str) -> Result<u16> {
        Ok(self.ports_of(node)?.own)
    }

    /// A node's admin API.
    pub fn admin(&self, node: &str) -> Result<AdminClient> {
        let token = self.core.options.token.clone();
        Ok(AdminClient::new(node.into(), self.ports_of(node)?.admin, token))
    }

    /// A node's admin API on its first management port.
    pub fn management(&self, node: &str) -> Result<AdminClient> {
        let port = self.ports.management.get(&self.machine_of(node)?.ends.node);
        let port = port.ok_or_else(|| Error::node(node, "has no management port"))?;
        Ok(AdminClient::new(node.into(), *port, self.core.options.token.clone()))
    }

    fn ports_of(&self, node: &str) -> Result<&NodePorts> {
        let ports = self.ports.nodes.get(&self.machine_of(node)?.ends.node);
        ports.ok_or_else(|| Error::node(node, "has no address on the LAN in boot.json"))
    }

    /// Adds a note to the timeline.
    pub fn note(&self, text: impl Into<String>) {
        self.core.note(Event::Action { text: text.into() });
    }

    pub(crate) fn machine_of(&self, node: &str) -> Result<&Machine> {
        let mut machines = self.core.machines.iter();
        let found = machines.find(|machine| *machine.ends.node == *node);
        found.ok_or_else(|| Error::unknown("node", node, self.nodes()))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        // The machines must end before the cables.
        for machine in &self.core.machines {
            machine.send(Message::Quit);
        }
        for thread in self.threads.drain(..) {
            // A panic of that thread was printed already.
            let _ = thread.join();
        }
        // If the directory is gone, saving fails. That must not cause a panic during a panic.
        let _ = self.save();
        if std::thread::panicking() {
            self.place.keep();
            let dir = self.dir().display();
            eprintln!("{}\ncaptures and consoles: {dir}", self.timeline());
        }
    }
}
