//! The decision loop: takes one input, gives it to the node, and carries out the outputs.
//!
//! Owns the order of the loop; the node makes the decisions. The loop never blocks. It reads and
//! writes descriptors only as far as they are ready, and sends requests that may block to a helper.
//! It feeds the watchdog only when the node asks for that, which the node does after its own
//! progress.
//!
//! Each source gives at most one input per turn, so a flood on one of them cannot starve the
//! others. A turn handles at most [`kodo_sys::poll::EVENTS`] sources before it runs the timers.

mod admin;
mod balancer;
mod bgp;
mod dhcp;
mod disk;
mod dispatch;
mod events;
mod faults;
mod fence;
mod files;
mod filter;
mod gate;
mod lines;
mod missing;
mod nics;
mod observers;
mod panel;
mod perform;
mod poll_source;
mod ports;
mod processes;
mod proxy;
mod reload;
mod services;
mod slots;
mod stalls;
mod storage;
mod supervise;
mod trial;
mod versions;
mod volume;
mod watchdog;

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::{Device, Reason};
use kodo_engine::surface::Level;
use kodo_node::Node;
use kodo_node::fact::Class;
use kodo_node::io::{Halt, Input, Request, Token, Unserved};
use kodo_node::status::Name;
use kodo_processes::admin::ActiveConfiguration;
use kodo_sys::netlink::Events;
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{AsFd, BorrowedFd, Result, clock};

use self::gate::Gate;
use self::lines::Lines;
use self::poll_source::PollSource;

use self::ports::Ports;

pub(crate) use self::processes::Processes;
use self::reload::Reload;
use kodo_processes::Process;
use kodo_processes::plan::Plan;

/// Token of this process's own requests. The admin child uses smaller ones.
const OWN_TOKEN: Token = Token(u32::MAX);
/// Interval of the checks that no event causes.
const CHECKS: Duration = Duration::from_secs(1);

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
    /// The helpers that the boot has started.
    pub(crate) processes: Processes,
    /// The image's name, if this node booted from a `kodo.img`.
    pub(crate) image: Option<String>,
    /// The image's name there, if this node started over the network.
    pub(crate) served: Option<String>,
    /// First lines of the log.
    pub(crate) notes: Vec<(Class, String)>,
    /// The steps of the boot that have failed.
    pub(crate) faults: Vec<kodo_api::Fault>,
    /// The cluster file and service files of the image.
    pub(crate) active: ActiveConfiguration,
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
    filter: filter::Filter,
    bgp: kodo_processes::bgp::Sessions,
    /// The state of the real servers, as the balancer helper and the proxy helper report it.
    servers: [Vec<(Name, Unserved)>; 2],
    slots: Option<slots::Disk>,
    /// The state of the image as the admin child knows it.
    told_slots: Option<kodo_api::Slots>,
    told_proxies: Option<kodo_processes::proxy::Situation>,
    volumes: Option<volume::Volumes>,
    balancers: Option<balancer::Balancers>,
    served: Option<String>,
    observers: observers::Observers,
    processes: Processes,
    faults: faults::Faults,
    services: services::Services,
    trial: trial::Trial,
    versions: versions::Versions,
    /// Whether all drivers are loaded, so that helpers may look for their disks.
    has_drivers: bool,
    /// Devices of this machine.
    devices: Vec<Device>,
    disks: storage::Disks,
    reload: Reload,
    watchdog: Option<watchdog::Watchdog>,
    lacks_named_watchdog: bool,
    checks_due: Duration,
    stalls: stalls::Stalls,
    panel: panel::Panel,
    /// Whether the first VIP is still to be bound, which the log reports.
    booting: bool,
    /// The newest request to bind a VIP. The net helper answers removals in the same way.
    binding: Option<Token>,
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
        let watch = |source: BorrowedFd<'_>, key: PollSource| {
            poller.add(source, key.number(), Interest::Read)
        };
        watch(timer.as_fd(), PollSource::Timer)?;
        watch(parts.signals.as_fd(), PollSource::Signals)?;
        watch(links.as_fd(), PollSource::Links)?;
        for process in Process::ALL {
            if let Some(channel) = parts.processes.channel(process) {
                watch(channel.as_fd(), PollSource::Process(process))?;
            }
        }
        let mut pid1 = Pid1 {
            start: parts.start,
            ports: Ports::new(&parts.plan),
            lines: Lines::new(&parts.plan),
            gate: Gate::new(),
            bgp: Default::default(),
            servers: Default::default(),
            filter: filter::Filter::new(&parts.plan),
            plan: parts.plan,
            node: parts.node,
            poller,
            timer,
            signals: parts.signals,
            links,
            slots: parts.image.map(slots::Disk::new),
            told_slots: None,
            told_proxies: None,
            volumes: parts.processes.runs(Process::Volume).then(volume::Volumes::default),
            balancers: parts.processes.runs(Process::Balancer).then(balancer::Balancers::new),
            served: parts.served,
            observers: observers::Observers::default(),
            processes: parts.processes,
            faults: faults::Faults::default(),
            services: services::Services::default(),
            trial: trial::Trial::default(),
            versions: versions::Versions::default(),
            has_drivers: false,
            devices: Vec::new(),
            disks: storage::Disks::default(),
            reload: Reload::new(parts.active, parts.running),
            watchdog: None,
            lacks_named_watchdog: false,
            checks_due: Duration::ZERO,
            stalls: stalls::Stalls::new(),
            panel: panel::Panel::default(),
            booting: true,
            binding: None,
        };
        pid1.reload.partition.optional = pid1.plan.state_is_optional;
        pid1.set_up_proxies();
        pid1.start_processes();
        if pid1.balancers.is_some() || pid1.filter.joins_at.is_some() {
            pid1.update_loading();
        }
        for (class, text) in &parts.notes {
            pid1.note(class, text);
        }
        for fault in &parts.faults {
            pid1.set_fault(fault.reason, &fault.subject, Some(&fault.cause));
        }
        Ok(pid1)
    }

    /// Runs the loop until the machine stops.
    pub(crate) fn run(&mut self) -> ! {
        // Only now, because the helpers would have inherited it.
        if let Err(error) = kodo_sys::processors::stay_on_reserved() {
            self.set_fault(Reason::Setup, "the processor of PID 1", Some(&error.to_string()));
        }
        let mut ready = Ready::new();
        loop {
            if let Err(error) = self.turn(&mut ready) {
                // Only epoll and timerfd can fail here, and then this process cannot work.
                panic!("the decision loop cannot wait: {error}");
            }
        }
    }

    fn turn(&mut self, ready: &mut Ready) -> Result<()> {
        let supervision = self.processes.deadline();
        let due = self
            .node
            .poll_deadline()
            .min(supervision)
            .min(self.lines.deadline())
            .min(self.ports.deadline())
            .min(self.reload.files.deadline())
            .min(self.balancers.as_ref().map_or(Duration::MAX, balancer::Balancers::deadline))
            .min(self.checks_due);
        self.timer.arm(due)?;
        self.poller.wait(ready, None)?;
        for wake in ready.iter() {
            match PollSource::from_number(wake.key) {
                Some(PollSource::Timer) => self.timer.expired(),
                Some(PollSource::Signals) => self.signal(),
                Some(PollSource::Links) => self.link_changes(),
                Some(PollSource::Process(process)) => self.process_event(process),
                Some(PollSource::Port(port, socket)) => self.packet(port, socket),
                Some(PollSource::Line(line)) => {
                    self.serial(line, wake.read || wake.gone, wake.write);
                }
                None => {}
            }
        }
        let now = clock::boottime();
        self.gather(now);
        if now >= self.node.poll_deadline() {
            self.give(Input::Timer);
        }
        if now >= supervision {
            self.supervise(now);
        }
        self.end_balancer_waits(now);
        self.drive_reloads(now);
        self.drive_versions();
        self.hurry_links(now);
        self.explain_stall(now);
        self.watch_watchdog(now);
        if now >= self.checks_due {
            self.checks_due = now + CHECKS;
            self.stalls.sample();
            self.ping(now);
            self.watch_missing(now);
            self.watch_bonds(now);
            self.watch_partition(now);
            self.watch_files(now);
            self.watch_filter(now);
            self.watch_services();
            self.give(Input::Operator(OWN_TOKEN, Request::Status));
        }
        self.publish_presence();
        self.publish_faults();
        Ok(())
    }

    /// Lets a source wake the loop.
    fn listen(&self, source: &impl AsFd, key: PollSource) -> Result<()> {
        self.poller.add(source, key.number(), Interest::Read)
    }

    /// Gives the node one input and carries out all its outputs.
    fn give(&mut self, input: Input<'_>) {
        self.observe(&input);
        self.node.handle(clock::boottime(), input);
        self.drain();
    }

    fn note(&mut self, class: &Class, text: &str) {
        self.give(Input::Note(class, text));
    }

    /// Stores the balancer or proxy helper's report on its real servers, and passes the reports of
    /// both helpers to the node.
    fn take_servers(&mut self, helper: Process, report: Vec<(Name, Unserved)>) {
        self.servers[usize::from(helper == Process::Proxy)] = report;
        self.give(Input::Servers(&self.servers.concat()));
    }

    /// Tells the node whether it must wait for files or for the connection table before it joins.
    fn update_loading(&mut self) {
        let table = self.balancers.as_ref().is_some_and(balancer::Balancers::delays_join)
            || self.filter.joins_at.is_some();
        self.node.files_loading(clock::boottime(), table || self.loads_files());
        self.drain();
    }

    fn signal(&mut self) {
        match self.signals.take() {
            // The end of a helper shows in its channel.
            Some(Signal::Child) => while kodo_sys::process::reap_any().is_some() {},
            Some(Signal::Terminate | Signal::Power) => self.give(Input::PowerButton),
            Some(Signal::Interrupt) => {
                let operator = heapless::String::try_from("ctrl-alt-del").unwrap_or_default();
                let halt = Halt::Reboot;
                self.give(Input::Operator(OWN_TOKEN, Request::Halt { halt, operator }));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests;
