//! The model: the cluster file, the clocks, and the budget of the environment.
//!
//! Owns the short timing. One tick of a model is one keepalive. Deadtime is four, or the shortest
//! that forgives a lost heartbeat. So a few dozen ticks are enough for a boot, a view, a takeover
//! and a heal.

use core::fmt;
use core::time::Duration;

use kodo_engine::config::{
    Config, Exclusivity, Failback, Group, Name, Path, Resource, SplitBrain, Timing, ranked,
};
use kodo_engine::{GroupId, Key, NodeId, NodeSet, PathId, ResourceId, limits, timing};

/// The only path, the only group, and its address.
pub(crate) const LINK: PathId = PathId(0);
pub(crate) const GROUP: GroupId = GroupId(0);
pub(crate) const VIP: ResourceId = ResourceId(0);
/// The mirrored volume of the group, where it has one.
pub(crate) const VOLUME: ResourceId = ResourceId(1);
/// Its service, where operators move it.
pub(crate) const SERVICE: ResourceId = ResourceId(2);
/// Among [`LinkSet::links`]: the connection of the two replicas.
pub(crate) const REPLICATION: u16 = 1 << 15;

/// The largest number of nodes in a model.
pub(crate) const NODES: usize = 3;

/// One keepalive.
pub(crate) const TICK: u64 = ms(100);
/// Duration of a frame, an answer and a start.
pub(crate) const LATENCY: u64 = ms(1);
/// Hold-off of a witness that has just started: more than W.
pub(crate) const HOLD_OFF: u64 = 5 * TICK;
pub(crate) const CLUSTER: u32 = 77;
pub(crate) const WITNESS_KEY: Key = Key([9; 32]);

/// Milliseconds as world time, which is in nanoseconds.
pub(crate) const fn ms(n: u64) -> u64 {
    n * 1_000_000
}

/// Which part decides when the nodes do not hear each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Every part, so both serve.
    Accept,
    /// The part that a ping group answers. The environment lets at most one part reach it at a
    /// time.
    Ping,
    /// The part that a witness votes for. It is the real one, has its own clock, and may be
    /// restarted.
    Witness,
    /// The part with more than half of the votes.
    Quorum,
    /// The part that has powered the other one off.
    Fence,
}

/// The clocks of a run. They differ in rate, and nodes send heartbeats at different times.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// How fast each node's clock runs, in parts per thousand.
    pub drift: [i64; NODES],
    /// How long after the beginning of a tick each node boots.
    pub phase: [u64; NODES],
    /// How fast the witness's clock runs, like `drift`.
    pub witness: i64,
}

impl Clocks {
    /// All clocks are equal.
    pub const EQUAL: Clocks = Clocks { drift: [0; NODES], phase: [0; NODES], witness: 0 };
    /// The preferred node's clock is as slow as the file allows, and the others are as fast. So its
    /// lease lasts longest, and the others wait the shortest time.
    pub const SLOW_HOLDER: Clocks =
        Clocks { drift: [-10, 10, 10], phase: [0, ms(50), ms(33)], witness: 10 };
    /// The opposite of [`Clocks::SLOW_HOLDER`].
    pub const FAST_HOLDER: Clocks =
        Clocks { drift: [10, -10, -10], phase: [ms(50), 0, ms(33)], witness: -10 };
}

/// The length of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseLength {
    /// It outlasts the members' next heartbeats.
    Roomy,
    /// It does not, so members answer a holder's heartbeats.
    Prompt,
}

/// The state in which the search begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// All machines are off. The environment switches them on one by one.
    Cold,
    /// All machines were switched on together, and the first one serves.
    Settled,
}

/// Links that fail together, one bit for each of `from * NODES + to`.
#[derive(Clone, Debug)]
pub struct LinkSet {
    /// Its name in stories.
    pub name: String,
    pub(crate) links: u16,
}

/// How many faults the environment may cause. Repairs cost nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    /// Faults of all kinds.
    pub faults: u8,
    /// Cuts of some links, until mended.
    pub cuts: u8,
    /// Crashes, which erase a machine's memory.
    pub crashes: u8,
    /// Machines that stall, with their clocks.
    pub pauses: u8,
    /// Loops that stall, while clock and kernel go on.
    pub stalls: u8,
    /// Losses of the arbiter, and restarts of the witness.
    pub arbiter: u8,
    /// Planned moves. They do not count as faults.
    pub moves: u8,
}

impl fmt::Display for FaultBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} faults", self.faults)?;
        let kinds = [self.cuts, self.crashes, self.pauses, self.stalls, self.arbiter, self.moves];
        let names = ["cuts", "crashes", "pauses", "stalls", "arbiter", "moves"];
        let allowed = kinds.iter().zip(names).filter(|(count, _)| **count > 0);
        for (n, (count, name)) in allowed.enumerate() {
            let sign = if n == 0 { ':' } else { ',' };
            write!(f, "{sign} {name} {count}")?;
        }
        Ok(())
    }
}

/// One model.
#[derive(Clone, Debug)]
pub struct ModelConfig {
    /// Its name in `cargo xtask model`.
    pub name: &'static str,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Which part decides when the nodes do not hear each other.
    pub policy: Policy,
    /// The group has data that the first two nodes mirror.
    pub mirrored: bool,
    /// An operator adds or removes the third node. `policy` is that of the pair.
    pub resize: Option<crate::Resize>,
    /// The length of its leases.
    pub lease_length: LeaseLength,
    /// The state in which the search begins.
    pub start: InitialState,
    /// The clocks. The search begins once with each.
    pub clocks: Vec<Clocks>,
    /// The sets of links that may fail together.
    pub shapes: Vec<LinkSet>,
    /// How many faults the environment may cause.
    pub budget: FaultBudget,
    /// Ticks until the environment must repair something or cause another fault.
    pub max_idle_ticks: u8,
    /// Follow this many random histories, because there are too many to search all.
    pub walks: Option<u64>,
}

impl ModelConfig {
    /// W: how long to wait for a silent holder.
    pub(crate) fn takeover_wait(&self) -> u64 {
        let timing = self.timing();
        nanos(timing::wait_bound(timing.lease, timing.release))
    }

    /// R: the longest release that the file allows.
    pub(crate) fn release_bound(&self) -> u64 {
        match self.lease_length {
            LeaseLength::Roomy => ms(60),
            LeaseLength::Prompt => ms(5),
        }
    }

    /// The duration of every stop: the longest within that bound.
    pub(crate) fn stop_duration(&self) -> u64 {
        self.release_bound() - LATENCY
    }

    /// L: the length of a lease.
    pub(crate) fn lease(&self) -> u64 {
        nanos(self.timing().lease)
    }

    /// The engine's configuration of node `me`.
    pub(crate) fn config(&self, me: usize) -> Config {
        let names = (0..self.nodes).map(|n| name(&format!("node{}", n + 1)));
        let all = NodeSet::first(self.nodes);
        let has_service = self.budget.moves > 0;
        Config {
            cluster_id: CLUSTER,
            file_hash: 1,
            keys: [Key([7; 32])].into_iter().collect(),
            me: NodeId::from_index(me),
            nodes: names.collect(),
            votes: (0..self.nodes).map(|_| 1).collect(),
            timing: self.timing(),
            split_brain: match self.policy {
                Policy::Accept => SplitBrain::Accept,
                Policy::Ping => SplitBrain::PING,
                Policy::Witness => SplitBrain::WITNESS,
                Policy::Quorum => SplitBrain::QUORUM,
                Policy::Fence => SplitBrain::Fence,
            },
            witness_key: (self.policy == Policy::Witness).then_some(WITNESS_KEY),
            witness_id: None,
            pings: self.policy == Policy::Ping,
            paths: [Path {
                name: name("crossover"),
                keepalive: Duration::from_nanos(TICK),
                budget: limits::FRAME,
                public: false,
                ends: all,
            }]
            .into_iter()
            .collect(),
            resources: [
                ("vip", Exclusivity::Gated),
                ("data", Exclusivity::Mirrored),
                ("web", Exclusivity::Shared),
            ]
            .into_iter()
            .take(if has_service { 3 } else { 1 + usize::from(self.mirrored) })
            .map(|(title, exclusivity)| Resource {
                name: name(title),
                exclusivity,
                spec_hash: 0,
                starts_early: false,
                start_timeout: Duration::from_secs(5),
                stop_timeout: Duration::from_secs(3),
            })
            .collect(),
            groups: [Group {
                failback: Failback::Auto,
                failure_timeout: Duration::from_secs(60),
                ..Group::new(
                    name("www"),
                    self.mirrored
                        .then_some(VOLUME)
                        .into_iter()
                        .chain(has_service.then_some(SERVICE))
                        .chain([VIP])
                        .collect(),
                    ranked(
                        all.len(),
                        &all.iter().take(if self.mirrored { 2 } else { NODES }).collect::<Vec<_>>(),
                    ),
                )
            }]
            .into_iter()
            .collect(),
            capacity: (0..all.len()).map(|_| 0).collect(),
            colocations: Default::default(),
            orders: Default::default(),
            quarantine: None,
            keeps_state: self.mirrored,
            split_brain_without_last: None,
        }
    }

    pub(crate) fn timing(&self) -> Timing {
        let (warntime, deadtime) = match self.lease_length {
            LeaseLength::Roomy => (TICK * 5 / 2, TICK * 4),
            LeaseLength::Prompt => (TICK * 3 / 2, TICK * 43 / 20),
        };
        let [release, warntime, deadtime] =
            [self.release_bound(), warntime, deadtime].map(Duration::from_nanos);
        Timing {
            keepalive: Duration::from_nanos(TICK),
            warntime,
            deadtime,
            initdead: Duration::from_nanos(6 * TICK),
            linkwait: Duration::from_nanos(2 * TICK),
            lease: timing::largest_lease(deadtime, release).expect("the release is short"),
            release,
            guard: Duration::from_nanos(8 * TICK),
        }
    }
}

fn name(text: &str) -> Name {
    text.try_into().expect("short")
}

pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Pairs of nodes that do not hear each other: the simplest of [`shapes`].
pub(crate) fn pair_cuts(nodes: usize) -> Vec<LinkSet> {
    let both = |shape: &LinkSet| shape.links.count_ones() == 2 && shape.name.contains(" -- node");
    shapes(nodes).into_iter().filter(both).collect()
}

/// The ways to cut a pair with mirrored data: heartbeats, replication, or both.
pub(crate) fn mirror_cuts() -> Vec<LinkSet> {
    let heartbeats = pair_cuts(2).iter().fold(0, |links, shape| links | shape.links);
    let shapes = [
        ("heartbeats", heartbeats),
        ("replication", REPLICATION),
        ("all", heartbeats | REPLICATION),
    ];
    shapes.map(|(name, links)| LinkSet { name: name.to_owned(), links }).into()
}

/// All relevant ways to cut the links of a cluster: one direction, both directions, and a node that
/// is not heard, does not hear, or both.
#[must_use]
pub fn shapes(nodes: usize) -> Vec<LinkSet> {
    let link = |from: usize, to: usize| 1u16 << (from * NODES + to);
    let name = |n: usize| format!("node{}", n + 1);
    let mut shapes = Vec::new();
    for a in 0..nodes {
        for b in a + 1..nodes {
            let both = [link(a, b), link(b, a), link(a, b) | link(b, a)];
            for (links, sign) in both.into_iter().zip(["->", "<-", "--"]) {
                shapes.push(LinkSet { name: format!("{} {sign} {}", name(a), name(b)), links });
            }
        }
    }
    if nodes == 2 {
        return shapes;
    }
    for a in 0..nodes {
        let others = (0..nodes).filter(|b| *b != a);
        let mute = others.clone().fold(0, |links, b| links | link(a, b));
        let deaf = others.fold(0, |links, b| links | link(b, a));
        for (links, sign) in [(mute, "-> all"), (deaf, "<- all"), (mute | deaf, "-- all")] {
            shapes.push(LinkSet { name: format!("{} {sign}", name(a)), links });
        }
    }
    shapes
}
