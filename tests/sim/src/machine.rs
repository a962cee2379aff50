//! One machine: its power, its clock, its processes and its present faults.
//!
//! Owns state only. [`crate::world::World`] changes it.

use core::time::Duration;

use kodo_node::Node;
use kodo_node::io::Action;

use crate::clock::{At, Clock};
use crate::cluster;
use crate::disk::Disk;
use crate::kernel::Kernel;
use crate::origin::ReceivedHeartbeat;
use crate::plan::{ClusterPlan, ClusterVariant, Fault, MachinePlan, Plan};
use crate::queue::MachineEvent;
use crate::rng::Rng;

/// Ports of a machine: LAN and crossover.
pub(crate) const PORTS: usize = 2;
/// Frames that a network port or a socket keeps while the machine does not run.
const BACKLOG: usize = 256;

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) plan: MachinePlan,
    /// The configuration in its image.
    pub(crate) config: kodo_node::Config,
    /// The active cluster file, if it is not the image's. The file that is being given to it. The
    /// staged file.
    pub(crate) adopted: Option<Box<kodo_node::Config>>,
    pub(crate) offered: Option<(ClusterVariant, Box<kodo_node::Config>)>,
    pub(crate) staged: Option<(ClusterVariant, Box<kodo_node::Config>)>,
    /// The applied file on its state partition.
    pub(crate) stored: Option<ClusterVariant>,
    pub(crate) power: bool,
    /// Changes with every change of power, and so invalidates events that are still to come.
    pub(crate) power_turn: u32,
    /// The number of the incarnation. It grows with each reset or power-off.
    pub(crate) incarnation: u32,
    pub(crate) clock: Clock,
    /// Exists from PID 1's start to the end of the incarnation.
    pub(crate) node: Option<Box<Node>>,
    pub(crate) kernel: Kernel,
    pub(crate) ports: [Port; PORTS],
    /// The serial lines are open.
    pub(crate) line: bool,
    /// The serial lines that end here, in the order of its ports.
    pub(crate) lines: Vec<SerialEndpoint>,
    /// By machine: the newest heartbeat heard in this incarnation.
    pub(crate) heard: Vec<Option<ReceivedHeartbeat>>,
    pub(crate) watchdog: Option<Watchdog>,
    /// Keeps its content when the incarnation ends.
    pub(crate) disk: Disk,
    pub(crate) faults: MachineFaults,
    /// The kernel panicked, or a reset is coming. Nothing runs any more.
    pub(crate) dying: bool,
    /// PID 1 will not run again in this incarnation.
    pub(crate) hung: bool,
    /// An operator has told this incarnation to shut down.
    pub(crate) is_shutting_down: bool,
    /// When its service would have ended, if it had not waited for the volume.
    pub(crate) exit_due_at: Option<At>,
    /// When PID 1 last asked for a demotion.
    pub(crate) demoted_at: Option<At>,
    /// PID 1 is being woken up late.
    pub(crate) is_waking_late: bool,
    /// This incarnation has been in a view with another node.
    pub(crate) has_met: bool,
    /// Frames of floods that its LAN port has received.
    pub(crate) frames: u64,
    /// Events that wait until the machine continues.
    pub(crate) deferred: Vec<MachineEvent>,
    /// Events that wait until PID 1 continues.
    pub(crate) inbox: Vec<MachineEvent>,
    /// Grows whenever PID 1's timer is set, and so invalidates earlier wake-ups.
    pub(crate) timer_version: u64,
    /// The local time at which that timer expires.
    pub(crate) timer_deadline: Option<Duration>,
    /// When the service helper has taken all requests.
    pub(crate) helper_free: At,
    /// When the net helper last performed a request.
    pub(crate) net_acted: At,
    /// When each serial line has sent all its bytes.
    pub(crate) serial_free: Vec<At>,
    pub(crate) rng: Rng,
}

/// A network port.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Port {
    /// The driver is ready.
    pub(crate) ready: bool,
    /// The port has light, even while the machine resets.
    pub(crate) lit: bool,
    /// The cable and the other end allow carrier.
    pub(crate) wanted: bool,
    /// The carrier that was last reported to PID 1.
    pub(crate) carrier: bool,
}

/// One end of a serial line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SerialEndpoint {
    /// The number of the line.
    pub(crate) line: usize,
    /// Whether this is its first end.
    pub(crate) out: bool,
    pub(crate) peer: usize,
    /// The line's port at that machine.
    pub(crate) peer_port: u8,
}

/// A machine's hardware watchdog.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watchdog {
    pub(crate) granted: Duration,
    pub(crate) fed: At,
    pub(crate) due: At,
    /// Since when its clock has stopped.
    pub(crate) stopped: Option<At>,
}

/// The present faults of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MachineFaults {
    pub(crate) dark: bool,
    pub(crate) paused: bool,
    pub(crate) stalled: bool,
    pub(crate) stuck: bool,
    pub(crate) sluggish: Duration,
    pub(crate) hangs: bool,
    pub(crate) ignores_term: bool,
    pub(crate) unkillable: bool,
    pub(crate) no_exec: bool,
    pub(crate) hook_hangs: bool,
    pub(crate) slow_net: Duration,
    pub(crate) dead_net: bool,
    pub(crate) refused_net: bool,
    pub(crate) hung_disk: bool,
    pub(crate) stalled_volume: bool,
    pub(crate) failed_volume: bool,
    pub(crate) no_servers: bool,
    pub(crate) no_session: bool,
    pub(crate) deaf_speaker: bool,
}

impl MachineFaults {
    /// The faults of machine `me` among the active ones.
    pub(crate) fn of<'a>(me: usize, active: impl Iterator<Item = &'a Fault>) -> MachineFaults {
        let mut faults = MachineFaults::default();
        for fault in active {
            match fault {
                Fault::PowerCut(machine) if *machine == me => faults.dark = true,
                Fault::Pause(machine) if *machine == me => faults.paused = true,
                Fault::Stall(machine) if *machine == me => faults.stalled = true,
                Fault::Stuck(machine) if *machine == me => faults.stuck = true,
                Fault::Sluggish(machine, late) if *machine == me => {
                    faults.sluggish = faults.sluggish.max(*late);
                }
                Fault::ServiceHang(machine) if *machine == me => faults.hangs = true,
                Fault::IgnoreTerm(machine) if *machine == me => faults.ignores_term = true,
                Fault::Unkillable(machine) if *machine == me => faults.unkillable = true,
                Fault::NoExec(machine) if *machine == me => faults.no_exec = true,
                Fault::HookHang(machine) if *machine == me => faults.hook_hangs = true,
                Fault::SlowNet(machine, late) if *machine == me => {
                    faults.slow_net = faults.slow_net.max(*late);
                }
                Fault::DeadNet(machine) if *machine == me => faults.dead_net = true,
                Fault::RefusedNet(machine) if *machine == me => faults.refused_net = true,
                Fault::HungDisk(machine) if *machine == me => faults.hung_disk = true,
                Fault::StalledVolume(machine) if *machine == me => faults.stalled_volume = true,
                Fault::FailedVolume(machine) if *machine == me => faults.failed_volume = true,
                Fault::NoServers(machine) if *machine == me => faults.no_servers = true,
                Fault::NoSession(machine) if *machine == me => faults.no_session = true,
                Fault::DeafSpeaker(machine) if *machine == me => faults.deaf_speaker = true,
                _ => {}
            }
        }
        faults
    }

    /// The whole machine stalls.
    pub(crate) fn is_halted(&self) -> bool {
        self.paused || self.stalled
    }
}

impl Machine {
    pub(crate) fn new(
        id: usize,
        plan: MachinePlan,
        config: kodo_node::Config,
        world: &Plan,
    ) -> Machine {
        let mac = cluster::mac(id, cluster::LAN_PORT);
        let lines = line_ends(&world.cluster, id);
        Machine {
            clock: Clock::new(plan.ppm, Duration::ZERO, Duration::ZERO),
            kernel: Kernel::new(mac, cluster::address(plan.node), &world.cluster),
            plan,
            config,
            adopted: None,
            offered: None,
            staged: None,
            stored: None,
            power: false,
            power_turn: 0,
            incarnation: 0,
            node: None,
            ports: [Port::default(); PORTS],
            line: false,
            serial_free: vec![Duration::ZERO; lines.len()],
            lines,
            heard: vec![None; world.machines.len()],
            watchdog: None,
            disk: Disk::default(),
            faults: MachineFaults::default(),
            dying: false,
            hung: false,
            is_shutting_down: false,
            exit_due_at: None,
            demoted_at: None,
            is_waking_late: false,
            has_met: false,
            frames: 0,
            deferred: Vec::new(),
            inbox: Vec::new(),
            timer_version: 0,
            timer_deadline: None,
            helper_free: Duration::ZERO,
            net_acted: Duration::ZERO,
            rng: Rng::stream(world.seed, "machine", id as u64),
        }
    }

    /// Ends the incarnation and its state. The ports keep their light if `lit`.
    pub(crate) fn end_incarnation(&mut self, lit: bool) {
        self.incarnation += 1;
        self.node = None;
        self.adopted = None;
        self.offered = None;
        self.staged = None;
        self.kernel.reset();
        for port in &mut self.ports {
            *port = Port { lit: port.lit && lit, ..Port::default() };
        }
        self.line = false;
        self.heard.fill(None);
        self.watchdog = None;
        self.disk.interrupt_write(&mut self.rng);
        self.dying = false;
        self.hung = false;
        self.is_shutting_down = false;
        self.exit_due_at = None;
        self.is_waking_late = false;
        self.has_met = false;
        self.deferred.clear();
        self.inbox.clear();
        self.timer_deadline = None;
    }

    /// Whether its kernel answers now.
    pub(crate) fn is_kernel_running(&self) -> bool {
        self.node.is_some() && !self.dying && !self.faults.is_halted()
    }

    /// Whether it has bound a group's VIP as its holder.
    pub(crate) fn holds(&self, group: usize) -> bool {
        self.kernel.held[group] && self.is_kernel_running()
    }

    /// Whether it answers for a group's VIP: the VIP is bound, and its gate is open.
    pub(crate) fn answers_for_vip(&self, group: usize, now: At) -> bool {
        self.holds(group) && self.kernel.is_gate_open(group, self.clock.local(now))
    }

    /// Whether an exclusive resource of a guarded group runs here. An instance that is not promoted
    /// does not count, nor does the instant in which the watchdog fires.
    pub(crate) fn runs_guarded_resource(&self, group: usize, now: At) -> bool {
        let fires = self.watchdog.is_some_and(|watchdog| watchdog.due <= now);
        let process = self.kernel.services[group].process;
        let service = process.is_some_and(|process| process.promoted) && self.is_kernel_running();
        let is_removal =
            |action: &Action| matches!(action, Action::Unbind(vip) if usize::from(vip.0) == group);
        let is_leaving = self.kernel.net.iter().any(|(_, action)| is_removal(action));
        // A VIP that is being removed behind its closed gate does nothing.
        let vip = if is_leaving { self.answers_for_vip(group, now) } else { self.holds(group) };
        (vip || service) && !fires
    }

    /// Whether an instance of a group is promoted here, and PID 1 could still demote it.
    pub(crate) fn has_role(&self, group: usize) -> bool {
        let process = self.kernel.services[group].process;
        process.is_some_and(|process| process.promoted) && self.is_pid1_running()
    }

    /// Whether its net helper has work, or had some within this time.
    pub(crate) fn is_net_busy(&self, now: At, within: Duration) -> bool {
        !self.kernel.net.is_empty() || now <= self.net_acted + within
    }

    /// Whether PID 1 handles events now.
    pub(crate) fn is_pid1_running(&self) -> bool {
        self.is_kernel_running() && !self.faults.stuck && !self.hung && !self.is_waking_late
    }

    /// Notes the heartbeat that it echoes from now on, unless it has a newer one.
    pub(crate) fn record_heartbeat(&mut self, origin: &crate::origin::Origin) {
        let heard = &mut self.heard[origin.machine];
        if heard.is_none_or(|old| old.incarnation != origin.incarnation || old.sent < origin.sent) {
            *heard = Some(origin.to_received());
        }
    }

    /// Whether a group's service is ready and does not hang.
    pub(crate) fn serves(&self, group: usize, now: At) -> bool {
        let ready = self.kernel.services[group].process.is_some_and(|process| process.ready <= now);
        ready && !self.faults.hangs
    }

    /// Whether its service answers clients of the group's VIP. If the service has roles, only the
    /// promoted instance does.
    pub(crate) fn serves_clients(&self, group: usize, now: At) -> bool {
        let process = self.kernel.services[group].process;
        self.serves(group, now)
            && (group > 0 || !self.faults.no_servers)
            && process.is_some_and(|process| process.promoted)
    }

    /// Keeps an event until the machine, or PID 1, continues.
    pub(crate) fn defer_event(&mut self, happening: MachineEvent) {
        let of = if self.faults.is_halted() { &mut self.deferred } else { &mut self.inbox };
        let is_frame = |event: &MachineEvent| {
            matches!(
                event,
                MachineEvent::Frame(..)
                    | MachineEvent::Serial(..)
                    | MachineEvent::Foreign(..)
                    | MachineEvent::Replayed(..)
            )
        };
        if !is_frame(&happening) || of.iter().filter(|event| is_frame(event)).count() < BACKLOG {
            of.push(happening);
        }
    }
}

/// The serial lines of a machine. Second machines with the same identity have none.
fn line_ends(plan: &ClusterPlan, id: usize) -> Vec<SerialEndpoint> {
    let at = |node| cluster::lines_of(plan, node);
    let ends = plan.line_ends();
    let own = at(id).into_iter().map(|(line, peer)| {
        let there = at(peer).iter().position(|(other, _)| *other == line);
        SerialEndpoint {
            line,
            out: ends[line].0 == id,
            peer,
            peer_port: there.and_then(|port| u8::try_from(port).ok()).unwrap_or(0),
        }
    });
    own.collect()
}
