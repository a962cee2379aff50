//! The decision loop: takes one input, gives it to the node, and carries out the outputs.
//!
//! Owns the order of the loop; the node makes the decisions. The loop never blocks. It reads and
//! writes descriptors only as far as they are ready, and sends requests that may block to a helper.
//! It feeds the watchdog only when the node asks for that, which the node does after its own
//! progress.
//!
//! Each source gives at most one input per turn, so a flood on one of them cannot starve the
//! others. A turn handles at most [`kodo_sys::poll::EVENTS`] sources before it runs the timers.

mod changes;
mod dispatch;
mod faults;
mod fence;
mod machine;
mod missing;
mod monitoring;
mod network;
mod perform;
mod poll_source;
mod processes;
mod services;
mod storage;
mod supervise;

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::Reason;
use kodo_node::Node;
use kodo_node::fact::LogClass;
use kodo_node::io::{HaltAction, Input, Request, Token};
use kodo_processes::Process;
use kodo_processes::admin::ActiveConfiguration;
use kodo_processes::plan::Plan;
use kodo_sys::netlink::Events;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{AsFd, BorrowedFd, Result, clock};

use self::changes::Changes;
use self::faults::Faults;
use self::machine::Machine;
use self::monitoring::Monitoring;
use self::network::Network;
use self::poll_source::PollSource;
pub(crate) use self::processes::Processes;
use self::services::Services;
use self::storage::Storage;

/// Token of this process's own requests. The admin process uses smaller ones.
const OWN_TOKEN: Token = Token(u32::MAX);
/// Interval of the checks that no event causes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Everything that the boot prepared for the loop.
pub(crate) struct BootParts {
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
    pub(crate) notes: Vec<(LogClass, String)>,
    /// The steps of the boot that have failed.
    pub(crate) faults: Vec<kodo_api::Fault>,
    /// The cluster file and service files of the image.
    pub(crate) active: ActiveConfiguration,
    /// The running file, for the reader of the next one. The error says why it cannot be replaced.
    pub(crate) running: core::result::Result<OwnedFd, String>,
}

/// The state of the loop. Each of its last six parts is private to its module.
pub(crate) struct Pid1 {
    plan: Plan,
    node: Box<Node>,
    poller: Poller,
    timer: clock::Timer,
    signals: SignalFd,
    /// When the checks that no event causes are due.
    checks_due: Duration,
    processes: Processes,
    faults: Faults,
    services: Services,
    machine: Machine,
    network: Network,
    storage: Storage,
    changes: Changes,
    monitoring: Monitoring,
}

impl Pid1 {
    /// Registers all sources with the poller.
    ///
    /// # Errors
    /// Errors of the kernel. None of them occurs on a healthy machine.
    pub(crate) fn new(parts: BootParts) -> Result<Pid1> {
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
            faults: Faults::default(),
            services: Services::default(),
            machine: Machine::new(parts.start),
            network: Network::new(&parts.plan, &parts.processes, links),
            storage: Storage::new(&parts.plan, &parts.processes, parts.image, parts.served),
            changes: Changes::new(parts.active, parts.running),
            monitoring: Monitoring::default(),
            plan: parts.plan,
            node: parts.node,
            poller,
            timer,
            signals: parts.signals,
            checks_due: Duration::ZERO,
            processes: parts.processes,
        };
        pid1.set_up_proxies();
        pid1.start_processes();
        if pid1.network.has_connection_table() {
            pid1.update_loading();
        }
        for (class, text) in &parts.notes {
            pid1.log_event(class, text);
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
        let mut ready = EventBuffer::new();
        loop {
            if let Err(error) = self.turn(&mut ready) {
                // Only epoll and timerfd can fail here, and then this process cannot work.
                panic!("the decision loop cannot wait: {error}");
            }
        }
    }

    /// Runs one iteration: waits, handles the ready sources, then runs the timers that are due.
    fn turn(&mut self, ready: &mut EventBuffer) -> Result<()> {
        let supervision = self.processes.deadline();
        let due = self
            .node
            .poll_deadline()
            .min(supervision)
            .min(self.network.deadline())
            .min(self.changes.files.deadline())
            .min(self.checks_due);
        self.timer.arm(due)?;
        self.poller.wait(ready, None)?;
        for wake in ready.iter() {
            match PollSource::from_number(wake.key) {
                Some(PollSource::Timer) => self.timer.expired(),
                Some(PollSource::Signals) => self.handle_signal(),
                Some(PollSource::Links) => self.receive_link_events(),
                Some(PollSource::Process(process)) => self.handle_process_message(process),
                Some(PollSource::Port(port, socket)) => self.receive_packet(port, socket),
                Some(PollSource::Line(line)) => {
                    self.handle_line_event(line, wake.read || wake.gone, wake.write);
                }
                None => {}
            }
        }
        let now = clock::boottime();
        self.read_gathered_lines(now);
        if now >= self.node.poll_deadline() {
            self.handle_input(Input::Timer);
        }
        if now >= supervision {
            self.supervise(now);
        }
        self.end_balancer_waits(now);
        self.drive_reloads(now);
        self.drive_versions();
        self.poll_carriers(now);
        self.explain_stall(now);
        self.watch_watchdog(now);
        if now >= self.checks_due {
            self.checks_due = now + CHECK_INTERVAL;
            self.machine.stalls.sample();
            self.ping(now);
            self.watch_missing(now);
            self.watch_bonds(now);
            self.watch_partition(now);
            self.watch_files(now);
            self.watch_filter(now);
            self.watch_services();
            self.handle_input(Input::Operator(OWN_TOKEN, Request::Status));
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
    fn handle_input(&mut self, input: Input<'_>) {
        self.track_checks_and_exits(&input);
        self.node.handle(clock::boottime(), input);
        self.perform_outputs();
    }

    /// Adds a line to the node's log.
    fn log_event(&mut self, class: &LogClass, text: &str) {
        self.handle_input(Input::Note(class, text));
    }

    /// Handles one pending signal.
    fn handle_signal(&mut self) {
        match self.signals.take() {
            // The end of a helper shows in its channel.
            Some(Signal::Child) => while kodo_sys::process::reap_any().is_some() {},
            Some(Signal::Terminate | Signal::Power) => self.handle_input(Input::PowerButton),
            Some(Signal::Interrupt) => {
                let operator = heapless::String::try_from("ctrl-alt-del").unwrap_or_default();
                let halt = HaltAction::Reboot;
                self.handle_input(Input::Operator(OWN_TOKEN, Request::Halt { halt, operator }));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests;
