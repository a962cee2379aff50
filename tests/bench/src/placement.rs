//! Measures the cost of placement for the largest supported cluster, in normal operation and after
//! faults.
//!
//! The coordinator places all groups after every change, between two heartbeats. Each scene is
//! placed many times. The median counts, because the host is busy with other things.

use std::fmt;
use std::time::Instant;

use kodo_engine::config::{Affinity, Colocation, Group, ranked};
use kodo_engine::placement::{
    GroupInput, NodeStates, PlacementChange, PlacementInput, PlacementResult, place,
};
use kodo_engine::types::{GroupId, NodeId, NodeSet};
use kodo_sys::counting::CountingAllocator;
use serde::Serialize;

use crate::Report;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

const NODES: usize = 32;
const GROUPS: usize = 64;

/// The figures of one scene.
#[derive(Clone, Debug, Serialize)]
struct SceneFigures {
    scene: &'static str,
    /// Median time of one placement, in microseconds.
    micros: f64,
    /// 90th percentile of that time.
    most: f64,
    /// Groups that move or start.
    go: usize,
    /// Groups that no node can run.
    nowhere: usize,
    /// Number of allocations.
    allocations: u64,
}

#[derive(Clone, Debug, Serialize)]
struct PlacementReport {
    /// Placements of each scene.
    times: usize,
    lines: Vec<SceneFigures>,
}

/// The data that a scene borrows.
struct SceneData {
    groups: Vec<Group>,
    pairs: Vec<Colocation>,
    capacity: Vec<u16>,
    members: NodeSet,
    states: Vec<GroupInput>,
}

impl SceneData {
    /// Each node runs two groups and has a capacity of four. All nodes may run each group.
    fn healthy() -> SceneData {
        let all = NodeSet::first(NODES);
        let home = |group: usize| NodeId::from_index(group % NODES);
        let group = |n: usize| {
            let prefer: Vec<NodeId> = (n..n + NODES).map(home).collect();
            let location = ranked(NODES, &prefer);
            let mut group = Group::new(heapless::String::new(), heapless::Vec::new(), location);
            group.weight = 1;
            group.priority = i16::try_from(n % 4).unwrap_or(0);
            group
        };
        let state = |n: usize| GroupInput {
            known: all,
            holders: NodeSet::only(home(n)),
            planned: NodeSet::only(home(n)),
            ..GroupInput::default()
        };
        SceneData {
            groups: (0..GROUPS).map(group).collect(),
            pairs: Vec::new(),
            capacity: vec![4; NODES],
            members: all,
            states: (0..GROUPS).map(state).collect(),
        }
    }

    /// Removes so many nodes from the members.
    fn with_dead_nodes(mut self, nodes: usize) -> SceneData {
        for node in 0..nodes {
            self.members = self.members.without(NodeId::from_index(node));
        }
        self
    }

    /// Limits the capacity of each node to its present load plus `room`.
    fn with_free_capacity(mut self, room: u16) -> SceneData {
        self.capacity = vec![2 + room; NODES];
        self
    }

    /// Gives the groups weights from 1 to 4.
    fn with_uneven_weights(mut self) -> SceneData {
        for (n, group) in self.groups.iter_mut().enumerate() {
            group.weight = 1 + u16::try_from(n * 7 % 4).unwrap_or(0);
        }
        self
    }

    /// No node runs a group yet.
    fn with_cold_start(mut self) -> SceneData {
        for state in &mut self.states {
            *state = GroupInput { known: state.known, first: true, ..GroupInput::default() };
        }
        self
    }

    /// Adds colocation rules between groups: mandatory, forbidden, preferred and avoided ones in
    /// turn.
    fn with_colocations(mut self) -> SceneData {
        let id = |n: usize| GroupId(u8::try_from(n % GROUPS).unwrap_or(0));
        for n in 0..GROUPS {
            for step in [1, 5, 11] {
                let affinity = match (n + step) % 4 {
                    0 => Affinity::Never,
                    1 => Affinity::Score(10),
                    2 => Affinity::Score(-10),
                    _ if n + step < GROUPS => Affinity::Must,
                    _ => Affinity::Score(3),
                };
                self.pairs.push(Colocation { group: id(n), with: id(n + step), affinity });
            }
        }
        self
    }

    fn scene(&self) -> PlacementInput<'_> {
        PlacementInput {
            groups: &self.groups,
            colocations: &self.pairs,
            capacity: &self.capacity,
            nodes: NodeStates {
                members: self.members,
                reachable: self.members,
                found: self.members,
                ..NodeStates::default()
            },
            states: &self.states,
        }
    }

    fn measure(&self, name: &'static str, times: usize) -> SceneFigures {
        let scene = self.scene();
        let before = CountingAllocator::allocations();
        let placed = place(&scene);
        let allocations = CountingAllocator::allocations() - before;
        let mut micros: Vec<f64> = (0..times)
            .map(|_| {
                let start = Instant::now();
                std::hint::black_box(place(std::hint::black_box(&scene)));
                start.elapsed().as_secs_f64() * 1e6
            })
            .collect();
        micros.sort_unstable_by(f64::total_cmp);
        let count =
            |which: fn(&PlacementResult) -> bool| placed.iter().filter(|one| which(one)).count();
        SceneFigures {
            scene: name,
            micros: micros[times / 2],
            most: micros[times * 9 / 10],
            go: count(|placed| matches!(placed.step, PlacementChange::Go(_))),
            nowhere: count(|placed| placed.step == PlacementChange::Nowhere),
            allocations,
        }
    }
}

/// Runs the bench. `report` gets each step.
pub fn run(times: usize, mut report: impl FnMut(&str)) -> impl Report {
    let times = times.max(1);
    let healthy = SceneData::healthy;
    let scenes = [
        ("quiet", healthy()),
        ("cold start", healthy().with_cold_start()),
        ("one node dead", healthy().with_dead_nodes(1)),
        ("half of the nodes dead, room for all", healthy().with_dead_nodes(16)),
        ("three quarters dead, half has no room", healthy().with_dead_nodes(24)),
        ("one dead, no room anywhere", healthy().with_free_capacity(0).with_dead_nodes(1)),
        (
            "eight dead, uneven, little room",
            healthy().with_uneven_weights().with_free_capacity(4).with_dead_nodes(8),
        ),
        (
            "cold start, uneven, little room",
            healthy().with_uneven_weights().with_free_capacity(2).with_cold_start(),
        ),
        ("192 colocations, quiet", healthy().with_colocations()),
        ("192 colocations, cold start", healthy().with_colocations().with_cold_start()),
        ("192 colocations, eight dead", healthy().with_colocations().with_dead_nodes(8)),
        (
            "192 colocations, cold, uneven, little room",
            healthy()
                .with_colocations()
                .with_uneven_weights()
                .with_free_capacity(2)
                .with_cold_start(),
        ),
    ];
    let lines = scenes.iter().map(|(name, data)| {
        report(name);
        data.measure(name, times)
    });
    PlacementReport { times, lines: lines.collect() }
}

impl fmt::Display for PlacementReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "placement of {GROUPS} groups on {NODES} nodes, {} times each; microseconds\n",
            self.times
        )?;
        writeln!(
            f,
            "{:<44}{:>8}{:>8}{:>6}{:>9}{:>13}",
            "scene", "median", "90 %", "go", "nowhere", "allocations"
        )?;
        for line in &self.lines {
            writeln!(
                f,
                "{:<44}{:>8.0}{:>8.0}{:>6}{:>9}{:>13}",
                line.scene, line.micros, line.most, line.go, line.nowhere, line.allocations
            )?;
        }
        Ok(())
    }
}
