//! The decision loop: takes one input, gives it to the node, and carries out the outputs.
//!
//! Owns the order of the loop; the node makes the decisions. The loop never blocks. It reads and
//! writes descriptors only as far as they are ready, and sends requests that may block to a helper.
//! It feeds the watchdog only when the node asks for that, which the node does after its own
//! progress.
//!
//! Each source gives at most one input per turn, so a flood on one of them cannot starve the
//! others. A turn handles at most [`kodo_sys::poll::EVENTS`] sources before it runs the timers.

mod balancer;
mod children;
mod disk;
mod events;
mod fence;
mod files;
mod gate;
mod helper;
mod key;
mod lease;
mod lines;
mod nics;
mod observers;
mod perform;
mod ports;
mod reload;
mod slots;
mod volume;

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_admin::relay::Active;
use kodo_api::Device;
use kodo_engine::NodeSet;
use kodo_engine::surface::Level;
use kodo_node::Node;
use kodo_node::io::{Halt, Input, Request, Token};
use kodo_sys::netlink::Events;
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{AsFd, BorrowedFd, Result, clock};

use self::children::Children;
use self::gate::Gate;
pub(crate) use self::helper::Helper;
use self::key::Key;
use self::lines::Lines;
use self::perform::Feeder;
use self::ports::Ports;
use self::reload::Reload;
use crate::setup::Plan;
use crate::wire::MESSAGE;

/// Token of this process's own requests. The admin child uses smaller ones.
const OWN_TOKEN: Token = Token(u32::MAX);
/// Interval at which the panel on the console is refreshed.
const PANEL: Duration = Duration::from_secs(1);

/// Everything that the boot prepared for the loop.
pub(crate) struct Parts {
    /// Time of the first instruction of this process.
    pub(crate) start: Duration,
    /// Setup of this machine.
    pub(crate) plan: Plan,
    /// The node, which decides.
    pub(crate) node: Box<Node>,
    /// Signals. They were blocked before the first child started.
    pub(crate) signals: SignalFd,
    /// Helper for the network.
    pub(crate) net: Helper,
    /// Helper for services.
    pub(crate) svc: Helper,
    /// Helper for devices.
    pub(crate) dev: Helper,
    /// Helper for the state partition, if this node has one.
    pub(crate) disk: Option<Helper>,
    /// Helper for images, and the image's name, if this node started from a `kodo.img`.
    pub(crate) slots: Option<(Helper, String)>,
    /// Helper for volumes, if this node has any, or a disk for heartbeats.
    pub(crate) volume: Option<Helper>,
    /// Helper for balancers, if the image has any.
    pub(crate) balancer: Option<Helper>,
    /// The image's name there, if this node started over the network.
    pub(crate) served: Option<String>,
    /// First lines of the log.
    pub(crate) notes: Vec<(Level, String)>,
    /// The cluster file and service files of the image.
    pub(crate) active: Active,
    /// The running file, for the reader of the next one. The error says why it cannot be replaced.
    pub(crate) running: core::result::Result<OwnedFd, String>,
}

/// The state of the loop.
pub(crate) struct Pid1 {
    start: Duration,
    plan: Plan,
    node: Box<Node>,
    poller: Poller,
    timer: clock::Timer,
    signals: SignalFd,
    links: Events,
    ports: Ports,
    lines: Lines,
    gate: Gate,
    net: Helper,
    svc: Helper,
    dev: Helper,
    disk: Option<Helper>,
    slots: Option<slots::Disk>,
    /// The state of the image as the admin child knows it.
    told_slots: Option<kodo_api::Slots>,
    volumes: Option<volume::Volumes>,
    balancers: Option<balancer::Balancers>,
    served: Option<String>,
    observers: observers::Observers,
    children: Children,
    /// Devices of this machine.
    devices: Vec<Device>,
    /// Nodes with a controller that failed its last check.
    unfenceable: NodeSet,
    reload: Reload,
    watchdog: Option<Feeder>,
    panel_due: Duration,
    /// Whether the first VIP is still to be bound, which the log reports.
    booting: bool,
    /// The newest request to bind a VIP. The net helper answers removals in the same way.
    binding: Option<Token>,
    buffer: Vec<u8>,
}

impl Pid1 {
    /// Registers all sources with the poller.
    ///
    /// # Errors
    /// Errors of the kernel. None of them occurs on a healthy machine.
    pub(crate) fn new(parts: Parts) -> Result<Pid1> {
        let poller = Poller::new()?;
        let timer = clock::Timer::new()?;
        let links = Events::links()?;
        let watch =
            |source: BorrowedFd<'_>, key: Key| poller.add(source, key.number(), Interest::Read);
        watch(timer.as_fd(), Key::Timer)?;
        watch(parts.signals.as_fd(), Key::Signals)?;
        watch(links.as_fd(), Key::Links)?;
        watch(parts.net.as_fd(), Key::Net)?;
        watch(parts.svc.as_fd(), Key::Svc)?;
        watch(parts.dev.as_fd(), Key::Dev)?;
        if let Some(disk) = &parts.disk {
            watch(disk.as_fd(), Key::Disk)?;
        }
        if let Some((slots, _)) = &parts.slots {
            watch(slots.as_fd(), Key::Slots)?;
        }
        if let Some(volume) = &parts.volume {
            watch(volume.as_fd(), Key::Volume)?;
        }
        if let Some(balancer) = &parts.balancer {
            watch(balancer.as_fd(), Key::Balancer)?;
        }
        let mut pid1 = Pid1 {
            start: parts.start,
            ports: Ports::new(&parts.plan),
            lines: Lines::new(&parts.plan),
            gate: Gate::new(),
            plan: parts.plan,
            node: parts.node,
            poller,
            timer,
            signals: parts.signals,
            links,
            net: parts.net,
            svc: parts.svc,
            dev: parts.dev,
            disk: parts.disk,
            slots: parts.slots.map(slots::Disk::new),
            told_slots: None,
            volumes: parts.volume.map(volume::Volumes::new),
            balancers: parts.balancer.map(balancer::Balancers::new),
            served: parts.served,
            observers: observers::Observers::default(),
            children: Children::new(),
            devices: Vec::new(),
            unfenceable: NodeSet::EMPTY,
            reload: Reload::new(parts.active, parts.running),
            watchdog: None,
            panel_due: Duration::ZERO,
            booting: true,
            binding: None,
            buffer: vec![0; MESSAGE],
        };
        pid1.reload.partition.optional = pid1.plan.state_is_optional;
        pid1.start_children();
        if pid1.balancers.is_some() {
            pid1.tell_loading();
        }
        for (level, text) in &parts.notes {
            pid1.give(Input::Note(*level, text));
        }
        Ok(pid1)
    }

    /// Runs the loop until the machine stops.
    pub(crate) fn run(&mut self) -> ! {
        let mut ready = Ready::new();
        loop {
            if let Err(error) = self.turn(&mut ready) {
                // Only epoll and timerfd can fail here, and then this process cannot work.
                panic!("the decision loop cannot wait: {error}");
            }
        }
    }

    fn turn(&mut self, ready: &mut Ready) -> Result<()> {
        let due = self
            .node
            .poll_deadline()
            .min(self.children.deadline())
            .min(self.lines.deadline())
            .min(self.ports.deadline())
            .min(self.balancers.as_ref().map_or(Duration::MAX, balancer::Balancers::deadline))
            .min(self.panel_due);
        self.timer.arm(due)?;
        self.poller.wait(ready, None)?;
        for wake in ready.iter() {
            match Key::from_number(wake.key) {
                Some(Key::Timer) => self.timer.acknowledge(),
                Some(Key::Signals) => self.signal(),
                Some(Key::Links) => self.link_changes(),
                Some(Key::Net) => self.net_event(),
                Some(Key::Svc) => self.svc_event(),
                Some(Key::Dev) => self.dev_event(),
                Some(Key::Disk) => self.disk_event(),
                Some(Key::Slots) => self.slots_event(),
                Some(Key::Volume) => self.volume_event(),
                Some(Key::Balancer) => self.balancer_event(),
                Some(Key::Files) => self.files_event(),
                Some(Key::Child(child)) => self.child_event(child),
                Some(Key::Port(port, socket)) => self.packet(port, socket),
                Some(Key::Line(line)) => self.serial(line, wake.read || wake.gone, wake.write),
                None => {}
            }
        }
        let now = clock::boottime();
        self.gather(now);
        if now >= self.node.poll_deadline() {
            self.give(Input::Timer);
        }
        self.start_due_children(now);
        self.end_balancer_waits(now);
        self.hurry_links(now);
        if now >= self.panel_due {
            self.panel_due = now + PANEL;
            self.watch_helpers(now);
            self.watch_bonds(now);
            self.children.watch(now);
            self.watch_partition(now);
            self.watch_files(now);
            self.give(Input::Operator(OWN_TOKEN, Request::Status));
        }
        Ok(())
    }

    /// Lets a source wake the loop.
    fn listen(&self, source: &impl AsFd, key: Key) -> Result<()> {
        self.poller.add(source, key.number(), Interest::Read)
    }

    /// Gives the node one input and carries out all its outputs.
    fn give(&mut self, input: Input<'_>) {
        self.observe(&input);
        self.node.handle(clock::boottime(), input);
        self.drain();
    }

    fn note(&mut self, level: Level, text: &str) {
        self.give(Input::Note(level, text));
    }

    /// Tells the node whether it must wait for files or for the connection table before it joins.
    fn tell_loading(&mut self) {
        let table = self.balancers.as_ref().is_some_and(balancer::Balancers::delays_join);
        self.node.files_loading(clock::boottime(), table || self.loads_files());
        self.drain();
    }

    fn signal(&mut self) {
        match self.signals.take() {
            Some(Signal::Child) => self.reap(),
            Some(Signal::Terminate | Signal::Power) => self.give(Input::PowerButton),
            Some(Signal::Interrupt) => {
                let operator = heapless::String::try_from("ctrl-alt-del").unwrap_or_default();
                let halt = Halt::Reboot;
                self.give(Input::Operator(OWN_TOKEN, Request::Halt { halt, operator }));
            }
            None => {}
        }
    }

    /// Reaps processes that ended: helpers, and orphans that no other process adopted.
    fn reap(&mut self) {
        while let Some((pid, _)) = kodo_sys::process::reap_any() {
            let slots = self.slots.as_ref().map(|disk| &disk.helper);
            let volumes = self.volumes.as_ref().map(|volumes| &volumes.helper);
            let disks = self.disk.iter().chain(slots).chain(volumes);
            let disks = disks.chain(self.balancers.as_ref().map(|it| &it.helper));
            let mut all = [&self.net, &self.svc, &self.dev].into_iter().chain(disks);
            let ended = all.find_map(|helper| helper.is(pid).then(|| helper.name()));
            drop(all);
            if let Some(name) = ended {
                self.helper_lost(name);
            }
        }
    }
}

#[cfg(test)]
mod tests;
