//! The world: machines, wires, a LAN with a gateway and a client, and time.
//!
//! Owns the loop. Each event is handled alone, its consequences go into the queue, and then the
//! checkers run. All differences between two runs come from their plans.

use core::time::Duration;
use std::rc::Rc;

use crate::check::{Checks, EnduranceChecker, Violation};
use crate::clock::At;
use crate::cluster;
use crate::coverage::Coverage;
use crate::deploy::Deploy;
use crate::facts::RunResults;
use crate::host::Host;
use crate::inject::Injector;
use crate::lan::Switch;
use crate::machine::{Machine, MachineFaults};
use crate::mirror::Mirror;
use crate::plan::{Fault, Plan, Wire};
use crate::queue::{Event, MachineEvent, Queue};
use crate::router::Router;
use crate::story::RunLog;
use crate::wires::Wires;
use crate::witness::Witness;

/// Interval between the client's requests.
const CLIENT_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which the world checks whether the cluster has settled.
const CONVERGENCE_INTERVAL: Duration = Duration::from_millis(50);
/// The most events in one instant. More are an endless loop.
const MAX_EVENTS_PER_INSTANT: u32 = 20_000;
/// More events than this at a time are a storm of frames.
const MAX_QUEUED_EVENTS: usize = 200_000;

/// The state of a running simulation.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) plan: Rc<Plan>,
    pub(crate) queue: Queue,
    pub(crate) machines: Vec<Machine>,
    pub(crate) files: cluster::ClusterFiles,
    pub(crate) wires: Wires,
    pub(crate) switch: Switch,
    pub(crate) host: Host,
    pub(crate) router: Option<Router>,
    pub(crate) witness: Option<Witness>,
    pub(crate) mirror: Option<Mirror>,
    pub(crate) deploy: Option<Deploy>,
    /// By episode: whether it is active.
    pub(crate) active: Vec<bool>,
    pub(crate) injectors: Vec<Option<Injector>>,
    pub(crate) tape: crate::inject::Recordings,
    pub(crate) checks: Checks,
    pub(crate) story: RunLog,
    pub(crate) facts: RunResults,
    pub(crate) coverage: Coverage,
    pub(crate) endurance: EnduranceChecker,
    pub(crate) healed: bool,
    pub(crate) over: bool,
}

impl World {
    pub(crate) fn new(plan: &Plan, keep_story: bool) -> World {
        let files = cluster::ClusterFiles::new(plan);
        let machines: Vec<Machine> = plan
            .machines
            .iter()
            .enumerate()
            .map(|(id, machine)| {
                let config = cluster::node(files.of(machine.file), machine.node);
                let nodes = plan.cluster.nodes;
                assert!(id >= nodes || machine.node == id, "nodes come in file order");
                Machine::new(id, machine.clone(), config, plan)
            })
            .collect();
        let timings = machines.iter().map(|machine| machine.config.engine.timing);
        let timings: Vec<_> = timings.collect();
        let mut world = World {
            files,
            wires: Wires::new(plan.seed, machines.len(), &plan.wires),
            switch: Switch::default(),
            host: Host::new(plan.patience, plan.cluster.group_count()),
            router: Router::new(plan),
            witness: Witness::new(plan, &machines[0].config),
            mirror: plan.cluster.volume.then(Mirror::default),
            deploy: Deploy::new(plan),
            active: vec![false; plan.episodes.len()],
            injectors: plan.episodes.iter().map(|_| None).collect(),
            tape: crate::inject::Recordings::new(plan.seed),
            checks: Checks::new(plan, &timings),
            story: RunLog::new(keep_story),
            facts: RunResults::default(),
            coverage: Coverage::default(),
            endurance: EnduranceChecker::new(plan, &timings[0]),
            queue: Queue::default(),
            healed: false,
            over: false,
            machines,
            plan: Rc::new(plan.clone()),
        };
        world.schedule_plan();
        world
    }

    /// Queues the plan's power-ons, faults and healing, and starts the client and the router.
    fn schedule_plan(&mut self) {
        let plan = Rc::clone(&self.plan);
        for (id, machine) in plan.machines.iter().enumerate() {
            if let Some(at) = machine.power_on {
                self.queue.at(at, Event::PowerOn(id, 0));
            }
        }
        for (at, episode) in plan.episodes.iter().enumerate() {
            self.queue.at(episode.from, Event::Begin(at));
            if !episode.fault.is_instant() {
                self.queue.at(episode.until, Event::End(at));
            }
        }
        self.queue.at(plan.healed, plan.endures.map_or(Event::Healed, |_| Event::Endure));
        self.queue.after(CLIENT_INTERVAL, Event::Client);
        self.run_router();
    }

    /// Runs to the end, or to the first broken promise.
    pub(crate) fn run(&mut self) -> Option<Violation> {
        let mut instant = Duration::ZERO;
        let mut events_in_instant = 0_u32;
        while !self.over {
            let Some(event) = self.queue.next() else {
                break;
            };
            let now = self.now();
            if instant == now {
                events_in_instant += 1;
                if events_in_instant > MAX_EVENTS_PER_INSTANT {
                    self.checks.record_violation("livelock", now, "the world spins in one instant");
                }
            } else {
                instant = now;
                events_in_instant = 0;
            }
            if self.queue.len() > MAX_QUEUED_EVENTS {
                self.checks.record_violation("livelock", now, "frames multiply in a loop");
            }
            let machine = match event {
                Event::Machine(id, ..) => Some(id),
                _ => None,
            };
            self.handle_event(event);
            self.write_to_primaries();
            self.checks.check_after_event(now, machine, &self.machines);
            if let Some(violation) = self.checks.take_violation() {
                self.story.log_world(now, format_args!("BROKEN: {violation}"));
                return Some(violation);
            }
        }
        None
    }

    pub(crate) fn now(&self) -> At {
        self.queue.now()
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Machine(id, incarnation, happening) => {
                if self.machines[id].incarnation == incarnation {
                    self.handle_machine_event(id, happening);
                }
            }
            Event::PowerOn(id, turn) => {
                if self.machines[id].power_turn == turn {
                    self.power_on(id);
                }
            }
            Event::Fence(shot) => self.perform_fencing(shot),
            Event::Host(frame) => self.receive_at_host(&frame),
            Event::Witness(frame) => self.receive_at_witness(&frame),
            Event::WitnessWritten(turn) => self.finish_witness_write(turn),
            Event::Client => {
                self.track_readmission();
                self.send_client_requests();
                self.drive_deploy();
                self.queue.after(CLIENT_INTERVAL, Event::Client);
            }
            Event::Router => self.run_router(),
            Event::Begin(at) => self.begin_fault(at),
            Event::End(at) => self.end_fault(at),
            Event::Inject(at) => self.inject(at),
            Event::Endure => self.check_endurance(),
            Event::Healed => self.heal(),
            Event::CheckConvergence => self.check_convergence(),
        }
    }

    /// Adds an event for a machine in its present incarnation.
    pub(crate) fn schedule_event(&mut self, id: usize, wait: Duration, happening: MachineEvent) {
        let incarnation = self.machines[id].incarnation;
        self.queue.after(wait, Event::Machine(id, incarnation, happening));
    }

    pub(crate) fn active_faults(&self) -> impl Iterator<Item = &Fault> {
        let episodes = self.plan.episodes.iter().zip(&self.active);
        episodes.filter(|(_, active)| **active).map(|(episode, _)| &episode.fault)
    }

    /// Applies a change of the active faults.
    pub(crate) fn apply_active_faults(&mut self) {
        let plan = Rc::clone(&self.plan);
        let faults: Vec<Fault> = plan
            .episodes
            .iter()
            .zip(&self.active)
            .zip(&self.injectors)
            .filter(|((_, active), _)| **active)
            .map(|((episode, _), injector)| match (&episode.fault, injector) {
                (Fault::Flap(wire, _), Some(Injector::Flap { down: true })) => Fault::Cut(*wire),
                (fault, _) => *fault,
            })
            .collect();
        self.wires.apply(faults.iter());
        let all_reach = (0..plan.cluster.nodes).all(|id| self.reaches(id, Wire::Host));
        self.checks.set_all_reach_ping_group(self.now(), all_reach);
        for id in 0..self.machines.len() {
            let old = self.machines[id].faults;
            let new = MachineFaults::of(id, faults.iter());
            if old != new {
                self.apply_machine_faults(id, old, new);
            }
        }
        self.apply_witness_faults(&faults);
        self.update_carriers();
    }

    /// Repairs everything once the cluster has endured the lasting faults.
    fn check_endurance(&mut self) {
        let now = self.now();
        let unserved =
            self.find_unserved_group().or_else(|| Some((0, self.find_unexplained_idle_node()?)));
        let may_flap = self.is_lease_flooded()
            || self.is_quorum_flapping()
            || self.may_use_flapping_node(unserved.map(|(group, _)| group));
        match self.endurance.check(now, unserved, may_flap, &self.facts) {
            Ok(true) => self.heal(),
            Ok(false) => self.queue.after(CLIENT_INTERVAL, Event::Endure),
            Err(text) => self.checks.record_violation("14", now, &text),
        }
    }

    /// Ends the excuses for nodes that were declared dead, once all nodes share a view again.
    fn track_readmission(&mut self) {
        let nodes = self.plan.cluster.nodes;
        let are_back = self.machines[..nodes].iter().all(|machine| {
            let view = machine.node.as_ref().and_then(|node| node.engine().view());
            machine.is_pid1_running() && view.is_some_and(|view| view.members.len() == nodes)
        });
        let are_heard =
            || (0..nodes).all(|id| (0..nodes).all(|to| to == id || self.heartbeats_pass(id, to)));
        let are_back = self.checks.has_declared_dead() && are_back && are_heard();
        let deadtime = self.machines[0].config.engine.timing.deadtime;
        self.checks.track_readmission(self.now(), are_back, deadtime * 2);
    }

    /// Ends all faults, switches all nodes on, and begins to check for convergence.
    fn heal(&mut self) {
        let now = self.now();
        for at in 0..self.active.len() {
            if self.active[at] {
                self.end_fault(at);
            }
        }
        self.facts.healed = now;
        self.healed = true;
        self.story.log_world(now, format_args!("healed: nothing goes wrong from here on"));
        for id in 0..self.machines.len() {
            if id >= self.plan.cluster.nodes {
                self.power_off(id, "unplugged for good");
            } else if !self.machines[id].power {
                self.power_on(id);
            }
        }
        self.checks.handle_healed(now);
        self.queue.after(CONVERGENCE_INTERVAL, Event::CheckConvergence);
    }

    /// Does what the manual advises for a refusal that lasts. Smaller clusters must end it by
    /// themselves.
    fn reboot_refused(&mut self) {
        let nodes = self.plan.cluster.nodes;
        let lasts =
            self.now() > self.facts.healed + self.machines[0].config.engine.timing.deadtime * 8;
        if nodes > 3
            && lasts
            && let Some(id) = (0..nodes).find(|id| self.is_refused_after_pause(*id))
        {
            self.power_off(id, "refused as a duplicate");
            self.power_on(id);
        }
    }

    /// Ends the run if the cluster has settled for long enough, or else checks again later.
    fn check_convergence(&mut self) {
        let now = self.now();
        let placement = self.placement();
        let served_by = self.host.served_by(now);
        self.over = self.checks.check_convergence(now, &placement, &served_by);
        self.checks.record_convergence(&mut self.facts);
        if self.over {
            self.check_versions();
        } else {
            self.undo_operator_settings();
            self.reboot_refused();
            self.queue.after(CONVERGENCE_INTERVAL, Event::CheckConvergence);
        }
    }
}
