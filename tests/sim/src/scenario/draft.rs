//! A plan under construction: an ordinary cluster on ordinary machines, to which scenarios add
//! faults. Owns the ordinary values and their spread.

use core::time::Duration;

use kodo_engine::config::Timing;

use crate::clock::At;
use crate::cluster;
use crate::plan::{
    ClusterPlan, ClusterVariant, CutScope, Direction, FOREVER, Fault, MachinePlan, MachineSet,
    OperatorCommand, Plan, Policy, ScheduledFault, Wire,
};
use crate::rng::Rng;

pub(super) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(super) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// An ordinary cluster has settled by this time.
pub(super) const SETTLED: At = secs(10);

/// A plan under construction.
#[derive(Debug)]
pub(super) struct PlanBuilder {
    pub(super) rng: Rng,
    pub(super) plan: Plan,
}

fn default_machine(node: usize) -> MachinePlan {
    MachinePlan {
        node,
        power_on: Some(Duration::ZERO),
        boot: secs(2),
        uptime: ms(1500),
        ppm: 0,
        wake: Duration::from_micros(200),
        negotiation: ms(50),
        drops_link_on_reset: false,
        file: ClusterVariant::Same,
        startup: ms(60),
    }
}

/// A plan without events other than the boot.
#[must_use]
pub fn fault_free_plan(seed: u64) -> Plan {
    Plan {
        scenario: "calm".to_owned(),
        seed,
        cluster: ClusterPlan {
            profile: "default".to_owned(),
            nodes: 2,
            voters: 0,
            votes: Vec::new(),
            policy: Policy::Ping,
            pings: true,
            groups: Vec::new(),
            agents: 0,
            rules: Vec::new(),
            capacity: None,
            quarantine: None,
            auto_failback: false,
            migration_threshold: 3,
            failure_timeout: secs(20),
            watchdog: secs(2),
            private: true,
            baud: Some(115_200),
            lines: 1,
            hold_off: secs(3),
            disks: false,
            volume: false,
            witness_state: false,
            witness_ppm: 0,
            udp: false,
            inside: false,
            router: None,
            servers: None,
            balancer: false,
            times: None,
            boot_wait: None,
        },
        machines: vec![default_machine(0), default_machine(1)],
        wires: Vec::new(),
        episodes: Vec::new(),
        healed: SETTLED,
        endures: None,
        calm: secs(3),
        patience: None,
        deploy: None,
    }
}

/// The protocol's timing in this plan.
pub(super) fn timing(plan: &Plan) -> Timing {
    let file = cluster::cluster(&plan.cluster, ClusterVariant::Same);
    cluster::node(&file, 0).engine.timing
}

/// Gives a machine random values within the ordinary spread.
fn randomize_machine(machine: &mut MachinePlan, rng: &mut Rng) {
    // Clients reach the first node before the others are up.
    let late = ms(2000) * u32::try_from(machine.node.min(1)).unwrap_or(0);
    machine.power_on = Some(late + rng.time(ms(0), ms(400)));
    machine.boot = rng.time(ms(800), ms(1800));
    machine.uptime = rng.time(ms(500), ms(2500));
    machine.ppm = i64::try_from(rng.range(0, 400)).unwrap_or(0) - 200;
    machine.negotiation = rng.time(ms(5), ms(400));
    machine.drops_link_on_reset = rng.chance(500);
    machine.startup = rng.time(ms(10), ms(250));
}

impl PlanBuilder {
    pub(super) fn new(scenario: &str, seed: u64, rng: Rng) -> PlanBuilder {
        let mut draft = PlanBuilder { rng, plan: fault_free_plan(seed) };
        draft.plan.scenario = scenario.to_owned();
        if Rng::stream(seed, scenario, 1).chance(300) {
            draft.set_profile("prompt");
        }
        let rng = &mut draft.rng;
        let pings = rng.chance(600);
        draft.plan.cluster.policy = if pings { Policy::Ping } else { Policy::Accept };
        draft.plan.cluster.pings = pings || rng.chance(600);
        draft.plan.cluster.auto_failback = rng.chance(300);
        for machine in &mut draft.plan.machines {
            randomize_machine(machine, rng);
        }
        draft
    }

    /// Replaces the cluster by one with this many nodes and this policy.
    pub(super) fn set_cluster(&mut self, nodes: usize, policy: Policy) {
        let rng = &mut self.rng;
        let file = &mut self.plan.cluster;
        file.nodes = nodes;
        file.policy = policy;
        file.pings = policy == Policy::Ping || rng.chance(500);
        if nodes > 2 {
            // Large clusters take long to simulate, so most of them have only one network.
            file.private = rng.chance(if nodes > 5 { 250 } else { 700 });
            file.baud = (nodes <= 5 && rng.chance(250)).then_some(115_200);
            file.lines = nodes;
        }
        self.plan.machines.truncate(nodes);
        for node in self.plan.machines.len()..nodes {
            let mut machine = default_machine(node);
            randomize_machine(&mut machine, rng);
            self.plan.machines.push(machine);
        }
    }

    /// Makes a cluster of more than two nodes, mostly few, and chooses a policy.
    pub(super) fn draw_many_nodes(&mut self) -> usize {
        let nodes = match self.rng.below(100) {
            0..54 => 3,
            54..70 => 4,
            70..96 => 5,
            96..99 => 16,
            _ => 32,
        };
        let policy = self.rng.pick(&[Policy::Quorum, Policy::QuorumFirst]);
        self.set_cluster(nodes, policy);
        nodes
    }

    /// This many of these nodes, in a random order.
    pub(super) fn draw_nodes(&mut self, of: usize, count: usize) -> Vec<usize> {
        let mut left: Vec<_> = (0..of).collect();
        let mut some = Vec::new();
        while some.len() < count && !left.is_empty() {
            some.push(left.remove(self.rng.index(left.len())));
        }
        some
    }

    /// Cuts these nodes off from all others: either heartbeats only, or everything.
    pub(super) fn split(&mut self, from: At, lasts: Duration, these: MachineSet) {
        let nodes = self.plan.cluster.nodes;
        let those = (0..nodes).filter(|node| !these.has(*node)).collect();
        let on = self.rng.pick(&[CutScope::All, CutScope::Heartbeats]);
        let way = Direction::Both;
        let fault = Fault::Apart { these, those, way, on };
        self.add_fault(from, lasts, fault);
    }

    /// Sets another timing profile.
    pub(super) fn set_profile(&mut self, name: &str) {
        self.plan.cluster.profile = name.to_owned();
    }

    /// Sets whether the ping group decides. If it does, it is also configured.
    pub(super) fn set_ping_decides(&mut self, yes: bool) {
        self.plan.cluster.policy = if yes { Policy::Ping } else { Policy::Accept };
        self.plan.cluster.pings |= yes;
    }

    /// A random time after the cluster settled, at any phase of its heartbeats.
    pub(super) fn draw_fault_time(&mut self) -> At {
        SETTLED + self.rng.time(ms(0), ms(2000))
    }

    /// Adds a fault with its beginning and its duration.
    pub(super) fn add_fault(&mut self, from: At, lasts: Duration, fault: Fault) {
        self.plan.episodes.push(ScheduledFault { from, until: from + lasts, fault });
    }

    /// Adds an operator's command.
    pub(super) fn add_command(&mut self, at: At, machine: usize, wish: OperatorCommand) {
        self.add_fault(at, Duration::ZERO, Fault::Operator(machine, wish));
    }

    /// Every cable of the nodes.
    pub(super) fn every_wire(&self) -> Vec<Wire> {
        let nodes = self.plan.cluster.nodes;
        let lines = self.plan.cluster.line_ends().len();
        let mut wires = match nodes {
            2 => vec![Wire::Crossover, Wire::Serial],
            _ => (0..nodes).map(Wire::Private).collect(),
        };
        wires.extend((0..nodes).map(Wire::Lan));
        if nodes > 2 {
            wires.extend((0..lines).map(Wire::Line));
        }
        wires
    }

    /// Every cable between the nodes that is not part of the LAN.
    pub(super) fn private_wires(&self) -> Vec<Wire> {
        let mut wires = vec![Wire::Crossover];
        if self.plan.cluster.baud.is_some() {
            wires.push(Wire::Serial);
        }
        wires
    }

    /// Sorts the episodes, corrects what the parser would refuse, and sets when all faults have
    /// ended.
    pub(super) fn finish(mut self) -> Plan {
        let plan = &mut self.plan;
        plan.episodes.sort_by_key(|episode| episode.from);
        let file = &mut plan.cluster;
        if file.policy == Policy::QuorumFirst && file.all_votes() % 2 == 1 {
            // An odd number of votes has no even split.
            file.policy = Policy::Quorum;
        }
        for machine in &mut plan.machines {
            // Firmware and loader run before the kernel's clock starts.
            machine.uptime = machine.uptime.min(machine.boot * 9 / 10);
        }
        let change = |episode: &ScheduledFault| {
            if episode.until == FOREVER { episode.from } else { episode.until }
        };
        let last = plan.episodes.iter().map(change).max();
        plan.healed = plan.healed.max(last.unwrap_or_default() + ms(10));
        self.plan
    }
}
