//! Placement against a slow reference. In thousands of random small clusters it values every
//! arrangement by the documented criteria of `placement`, and the chosen one must be the best.
//!
//! The reference is a second implementation of that documentation, and shares only types with the
//! search. Clones are checked first, by themselves, as documented.

use std::fmt::Write as _;

use kodo_engine::config::{Affinity, Colocation, Failback, Group, Score};
use kodo_engine::placement::{
    GroupInput, NodeStates, PlacementChange, PlacementInput, PlacementResult, Verdict, place,
    verdict,
};
use kodo_engine::surface::AssignmentCause;
use kodo_engine::types::{GroupId, NodeId, NodeSet};

/// Number of random clusters.
const CLUSTERS: u64 = 10_000;

/// SplitMix64, so that every run has the same clusters.
struct Rng(u64);

impl Rng {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end
    }

    fn small<T: TryFrom<u64>>(&mut self, end: u64) -> T {
        T::try_from(self.below(end)).unwrap_or_else(|_| unreachable!("small numbers fit"))
    }

    /// True once in `n` times.
    fn once_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// A random subset, with each node once in `n` times.
    fn subset(&mut self, of: NodeSet, n: u64) -> NodeSet {
        of.iter().filter(|_| self.once_in(n)).collect()
    }

    fn pick(&mut self, of: NodeSet) -> Option<NodeId> {
        let nodes: Vec<NodeId> = of.iter().collect();
        (!nodes.is_empty()).then(|| nodes[self.small::<usize>(nodes.len() as u64)])
    }
}

/// The data that a scene borrows.
#[derive(Clone, Debug)]
struct World {
    groups: Vec<Group>,
    pairs: Vec<Colocation>,
    capacity: Vec<u16>,
    nodes: NodeStates,
    states: Vec<GroupInput>,
}

impl World {
    fn scene(&self) -> PlacementInput<'_> {
        PlacementInput {
            groups: &self.groups,
            colocations: &self.pairs,
            capacity: &self.capacity,
            nodes: self.nodes,
            states: &self.states,
        }
    }

    fn place(&self) -> Vec<PlacementResult> {
        place(&self.scene()).to_vec()
    }

    fn random(rng: &mut Rng) -> World {
        let count = 1 + rng.small::<usize>(4);
        let all = NodeSet::first(count);
        let groups = 1 + rng.small::<usize>(5);
        let crowded = rng.once_in(2);
        let capacity = |rng: &mut Rng| if crowded { rng.small(6) } else { 0 };
        let capacity = (0..count).map(|_| capacity(rng)).collect();
        let members = all.minus(rng.subset(all, 5));
        // Nodes that clients have reached for long are reachable now; nodes that they lost are not.
        let reachable = members.minus(rng.subset(all, 4));
        let nodes = NodeStates {
            members,
            leaving: rng.subset(members, 12),
            standby: rng.subset(members, 6),
            quarantined: NodeSet::EMPTY,
            foreign: NodeSet::EMPTY,
            reachable,
            lost: rng.subset(members.minus(reachable), 2),
            found: reachable.minus(rng.subset(all, 4)),
            unsteady: rng.subset(all, 5),
            flapping: NodeSet::EMPTY,
            frozen: rng.once_in(6),
        };
        let foreign = rng.subset(nodes.standby, 3);
        let mut clones = 0;
        let rule = |rng: &mut Rng| {
            let mut rule = Group::new(
                heapless::String::new(),
                heapless::Vec::new(),
                (0..count).map(|_| (!rng.once_in(6)).then(|| rng.small::<Score>(5) - 1)).collect(),
            );
            rule.priority = rng.small(3);
            rule.weight = if crowded { rng.small(4) } else { 0 };
            rule.stickiness = rng.small(4);
            rule.failback = match rng.below(3) {
                0 => Failback::Auto,
                1 => Failback::Delayed(core::time::Duration::from_secs(60)),
                _ => Failback::Manual,
            };
            if clones < 2 && rng.once_in(5) {
                clones += 1;
                rule.clones = Some(1 + rng.small::<u8>(3));
            }
            rule
        };
        let mut rules = Vec::new();
        let mut draw_rule = rule;
        for _ in 0..groups {
            rules.push(draw_rule(rng));
        }
        let state = |rng: &mut Rng, rule: &Group| {
            let single = |rng: &mut Rng| match rng.pick(all) {
                Some(node) if !rng.once_in(4) => NodeSet::only(node),
                _ => NodeSet::EMPTY,
            };
            let mut holders = single(rng);
            if rule.clones.is_some() || rng.once_in(20) {
                holders = holders.union(single(rng));
            }
            let planned = if rng.once_in(2) { holders } else { single(rng) };
            GroupInput {
                known: members.minus(rng.subset(all, 15)),
                banned: rng.subset(members, 6),
                unhealthy: rng.subset(members, 8),
                holders,
                planned,
                prefer: rng
                    .pick(all)
                    .filter(|_| rng.once_in(3))
                    .map(|node| (node, rng.once_in(2) && !planned.union(holders).contains(node))),
                waiting: rng.subset(all, 3),
                damped: rng.once_in(4),
                first: holders.is_empty() && rng.once_in(3),
                pinned: rng.once_in(12),
                ..GroupInput::default()
            }
        };
        let mut states: Vec<GroupInput> = rules.iter().map(|rule| state(rng, rule)).collect();
        let mut pairs: Vec<Colocation> = Vec::new();
        let clone = |group: usize| rules[group].clones.is_some();
        // Each clone is promoted by at most one group.
        let mut promoted = Vec::new();
        for one in (0..groups).filter(|one| !clone(*one)) {
            let free = |of: &usize| clone(*of) && !promoted.contains(of);
            let of = (0..groups).find(free).filter(|_| rng.once_in(3));
            let Some(of) = of else { continue };
            promoted.push(of);
            states[one].unfit = rng.subset(all, 4);
            for score in &mut states[one].scores[..count] {
                *score = rng.small::<i16>(7);
            }
            pairs.push(Colocation { group: id(one), with: id(of), affinity: Affinity::Must });
        }
        for one in 0..groups {
            for other in (0..groups).filter(|other| *other != one) {
                let affinity = match rng.below(24) {
                    0..=2 => Affinity::Must,
                    3 => Affinity::Never,
                    4 | 5 => Affinity::Score(rng.small::<Score>(9) - 4),
                    _ => continue,
                };
                // Excluded by `kodo-config`: a clone that must be with a group that is not a clone,
                // and cycles.
                let implied = |pair: &Colocation| (pair.group, pair.with) == (id(one), id(other));
                let is_excluded = (clone(one) && !clone(other)) || one < other;
                if affinity == Affinity::Must && (is_excluded || pairs.iter().any(implied)) {
                    continue;
                }
                pairs.push(Colocation { group: id(one), with: id(other), affinity });
            }
        }
        World { groups: rules, pairs, capacity, nodes: NodeStates { foreign, ..nodes }, states }
    }

    /// The world after this placement has been carried out.
    fn carried_out(&self, placed: &[PlacementResult]) -> World {
        let mut after = self.clone();
        for (state, placed) in after.states.iter_mut().zip(placed) {
            state.holders = placed.nodes;
            state.planned = placed.nodes;
            state.first &= placed.nodes.is_empty();
            if let Some((node, pending)) = &mut state.prefer {
                *pending &= !placed.nodes.contains(*node);
            }
        }
        after
    }
}

fn id(group: usize) -> GroupId {
    GroupId(u8::try_from(group).unwrap_or_else(|_| unreachable!("few groups")))
}

/// The reference implementation.
struct Oracle<'a> {
    world: &'a World,
    /// Groups, the most important first.
    order: Vec<usize>,
    /// The nodes of each clone, and of each group that must not be touched.
    settled: Vec<Option<NodeSet>>,
    /// The capacity that those leave.
    room: Vec<u16>,
    /// Ignores colocations between the remaining groups.
    alone: bool,
}

/// The value of an arrangement: criterion by criterion, and within one by importance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ArrangementRank {
    runs: Vec<bool>,
    allowed: Vec<bool>,
    served: Vec<bool>,
    stay: usize,
    stays: Vec<bool>,
    score: i64,
}

const PREFERENCE_SCORE: i64 = 1 << 40;

impl<'a> Oracle<'a> {
    fn new(world: &'a World) -> Oracle<'a> {
        let mut oracle = Oracle {
            world,
            order: Vec::new(),
            settled: vec![None; world.groups.len()],
            room: world.capacity.clone(),
            alone: false,
        };
        let mut ranked: Vec<usize> = (0..world.groups.len()).collect();
        ranked.sort_by_key(|group| -world.groups[*group].priority);
        for group in ranked {
            oracle.rank(group);
        }
        for group in 0..world.groups.len() {
            if world.states[group].pinned {
                let mut nodes = oracle.present(group);
                if world.groups[group].clones.is_none() {
                    nodes = nodes.lowest().into_iter().collect();
                }
                oracle.settle(group, nodes);
            }
        }
        for group in oracle.order.clone() {
            if let (Some(wanted), None) = (world.groups[group].clones, oracle.settled[group]) {
                let nodes = oracle.clone_nodes(group, usize::from(wanted));
                oracle.settle(group, nodes);
            }
        }
        oracle
    }

    /// Ranks a group after the groups that it must be with, which are as important.
    fn rank(&mut self, group: usize) {
        for pair in &self.world.pairs {
            if pair.affinity == Affinity::Must && pair.group.index() == group {
                self.rank(pair.with.index());
            }
        }
        if !self.order.contains(&group) {
            self.order.push(group);
        }
    }

    fn settle(&mut self, group: usize, nodes: NodeSet) {
        for node in nodes.iter() {
            let room = &mut self.room[node.index()];
            *room = room.saturating_sub(self.world.groups[group].weight);
        }
        self.settled[group] = Some(nodes);
    }

    fn present(&self, group: usize) -> NodeSet {
        let state = &self.world.states[group];
        let members = self.world.nodes.members;
        let planned = state.planned.both(members);
        let holders = state.holders.both(members);
        if self.world.groups[group].clones.is_some() {
            planned.union(holders)
        } else if planned.is_empty() {
            holders
        } else {
            planned
        }
    }

    /// The present node of a single group.
    fn home(&self, group: usize) -> Option<NodeId> {
        self.present(group).lowest()
    }

    /// Whether a group may run on a node: a member with the same file, no order against it, no
    /// failure there.
    fn may_run_on(&self, group: usize, node: NodeId) -> bool {
        let nodes = &self.world.nodes;
        let state = &self.world.states[group];
        nodes.members.contains(node)
            && state.known.contains(node)
            && self.world.groups[group].location[node.index()].is_some()
            && !nodes.leaving.contains(node)
            && !nodes.standby.contains(node)
            && !state.banned.contains(node)
            && !state.unhealthy.contains(node)
            && !state.unfit.contains(node)
    }

    /// Whether the settled groups allow a group on a node.
    fn beside_settled(&self, group: usize, node: NodeId) -> bool {
        self.world.pairs.iter().all(|pair| {
            let one = pair.group.index();
            let other = pair.with.index();
            let there = |of: usize| self.settled[of].map(|nodes| nodes.contains(node));
            match pair.affinity {
                Affinity::Must if one == group => there(other) != Some(false),
                Affinity::Never if one == group => there(other) != Some(true),
                Affinity::Never if other == group => there(one) != Some(true),
                _ => true,
            }
        })
    }

    fn own_score(&self, group: usize, node: NodeId) -> i64 {
        let is_preferred = matches!(self.world.states[group].prefer, Some((to, _)) if to == node);
        let score = self.world.groups[group].location[node.index()].unwrap_or(0);
        let fit = self.world.states[group].scores[node.index()];
        i64::from(score) + i64::from(fit) + if is_preferred { PREFERENCE_SCORE } else { 0 }
    }

    fn settled_colocation_score(&self, group: usize, node: NodeId) -> i64 {
        let mut sum = 0;
        for pair in &self.world.pairs {
            let Affinity::Score(score) = pair.affinity else {
                continue;
            };
            let one = pair.group.index();
            let other = pair.with.index();
            let partner = match group {
                _ if one == group => other,
                _ if other == group => one,
                _ => continue,
            };
            if self.settled[partner].is_some_and(|nodes| nodes.contains(node)) {
                sum += i64::from(score);
            }
        }
        sum
    }

    fn clone_nodes(&self, group: usize, wanted: usize) -> NodeSet {
        let here = self.present(group);
        let weight = self.world.groups[group].weight;
        let mut open: Vec<NodeId> = NodeSet::first(self.world.capacity.len())
            .iter()
            .filter(|node| self.may_run_on(group, *node) && self.beside_settled(group, *node))
            .filter(|node| self.room[node.index()] >= weight)
            .collect();
        open.sort_by_key(|node| {
            let reaches = self.world.nodes.reachable.contains(*node);
            let score = self.own_score(group, *node) + self.settled_colocation_score(group, *node);
            (!here.contains(*node), !reaches, -score)
        });
        open.into_iter().take(wanted).collect()
    }

    /// Whether a holder may keep a group that no other node may run.
    fn may_keep(&self, group: usize, node: NodeId) -> bool {
        let nodes = &self.world.nodes;
        let state = &self.world.states[group];
        let ordered = nodes.leaving.contains(node)
            || (nodes.standby.contains(node) && nodes.foreign.is_empty());
        self.home(group) == Some(node)
            && state.holders.contains(node)
            && self.world.groups[group].location[node.index()].is_some()
            && !state.unfit.contains(node)
            && !ordered
            && self.beside_settled(group, node)
    }

    /// The possible nodes of a single group by itself.
    fn places(&self, group: usize) -> Vec<NodeId> {
        let possible = |node: &NodeId| {
            let open = self.may_run_on(group, *node) && self.beside_settled(group, *node);
            open || self.may_keep(group, *node)
        };
        NodeSet::first(self.world.capacity.len()).iter().filter(possible).collect()
    }

    /// The present node of a group, if it may stay there.
    fn valid_home(&self, group: usize) -> Option<NodeId> {
        self.home(group)
            .filter(|home| self.may_run_on(group, *home) && self.beside_settled(group, *home))
    }

    fn served(&self, group: usize, node: NodeId) -> bool {
        let nodes = &self.world.nodes;
        match self.valid_home(group) {
            Some(home) if home == node => {
                !nodes.lost.contains(node) || self.world.states[group].damped
            }
            Some(_) => nodes.found.contains(node),
            None => nodes.reachable.contains(node),
        }
    }

    /// The node of an operator's command that is open and possible.
    fn requested_node(&self, group: usize) -> Option<NodeId> {
        let (to, pending) = self.world.states[group].prefer?;
        let can = self.may_run_on(group, to) && self.beside_settled(group, to);
        let open = pending && !self.world.nodes.frozen && can;
        (open && self.valid_home(group) != Some(to)).then_some(to)
    }

    /// Whether a group may fail back to a node from its present one.
    fn may_fail_back(&self, group: usize, to: NodeId) -> bool {
        let nodes = &self.world.nodes;
        let state = &self.world.states[group];
        let Some(home) = self.valid_home(group) else {
            return false;
        };
        let rule = &self.world.groups[group];
        let timely = match rule.failback {
            Failback::Auto => true,
            Failback::Delayed(_) => !state.waiting.contains(to),
            Failback::Manual => false,
        };
        let gain = self.own_score(group, to) - self.own_score(group, home);
        timely
            && self.may_run_on(group, to)
            && self.beside_settled(group, to)
            && !nodes.frozen
            && nodes.found.contains(to)
            && !nodes.unsteady.contains(to)
            && gain > i64::from(rule.stickiness)
    }

    /// Whether a group must be with another one, directly or through a third.
    fn must_be_with(&self, group: usize, lead: usize) -> bool {
        self.world.pairs.iter().any(|pair| {
            let with = pair.with.index();
            pair.affinity == Affinity::Must
                && pair.group.index() == group
                && (with == lead || self.must_be_with(with, lead))
        })
    }

    /// The value of an arrangement. `None` if it is impossible.
    fn rank_of(&self, at: &[Option<NodeId>]) -> Option<ArrangementRank> {
        let mut room = self.room.clone();
        for (group, node) in at.iter().enumerate() {
            let Some(node) = node else { continue };
            let room = &mut room[node.index()];
            *room = room.checked_sub(self.world.groups[group].weight)?;
        }
        let free = |group: usize| self.settled[group].is_none();
        let mut score = 0;
        for pair in &self.world.pairs {
            let one = pair.group.index();
            let other = pair.with.index();
            if self.alone || !free(one) || !free(other) {
                continue;
            }
            let same = at[one].is_some() && at[one] == at[other];
            match pair.affinity {
                Affinity::Must if at[one].is_some() && !same => return None,
                Affinity::Never if same => return None,
                Affinity::Score(bonus) if same => score += i64::from(bonus),
                _ => {}
            }
        }
        let singles = || self.order.iter().copied().filter(|group| free(*group));
        let each = |f: &dyn Fn(usize, NodeId) -> bool| -> Vec<bool> {
            singles().map(|group| at[group].is_some_and(|node| f(group, node))).collect()
        };
        let allowed = |group: usize, node: NodeId| self.may_run_on(group, node);
        let stays = |group: usize, node: NodeId| {
            self.home(group) == Some(node) && (allowed(group, node) || self.may_keep(group, node))
        };
        let asked = |group: usize, node: NodeId| self.requested_node(group) == Some(node);
        let counts_as_staying = |group: usize, node: NodeId| {
            let own = asked(group, node) || self.may_fail_back(group, node);
            let others = || (0..at.len()).filter(|other| *other != group && free(*other));
            let leads = |other: &usize| self.must_be_with(group, *other);
            let along = |lead: usize| asked(lead, node) || self.may_fail_back(lead, node);
            let follows = |other: &usize| self.must_be_with(*other, group);
            stays(group, node)
                || own
                || others().filter(leads).any(along)
                || others().filter(follows).any(|other| asked(other, node))
        };
        for (group, node) in at.iter().enumerate() {
            let Some(node) = *node else { continue };
            if !allowed(group, node) {
                continue;
            }
            score += self.own_score(group, node) + self.settled_colocation_score(group, node);
            if self.valid_home(group) == Some(node) {
                score += i64::from(self.world.groups[group].stickiness);
            }
        }
        Some(ArrangementRank {
            runs: each(&|_, _| true),
            allowed: each(&allowed),
            served: each(&|group, node| allowed(group, node) && self.served(group, node)),
            stay: each(&counts_as_staying).into_iter().filter(|yes| *yes).count(),
            // With an open order, staying does not fulfil it.
            stays: each(&|group, node| match self.requested_node(group) {
                Some(_) if allowed(group, node) => asked(group, node),
                _ => counts_as_staying(group, node),
            }),
            score,
        })
    }

    /// Decides between equal arrangements: the most important group gets the best place for itself,
    /// then the next one. If that is equal too, the node that comes first in the file wins.
    fn places_by_preference(&self, group: usize) -> Vec<Option<NodeId>> {
        let unconstrained = Oracle {
            world: self.world,
            order: self.order.clone(),
            settled: self.settled.clone(),
            room: vec![u16::MAX; self.room.len()],
            alone: true,
        };
        let alone = |node: NodeId| {
            let mut at = vec![None; self.world.groups.len()];
            at[group] = Some(node);
            unconstrained.rank_of(&at)
        };
        let mut places = self.places(group);
        places.sort_by_key(|node| std::cmp::Reverse(alone(*node)));
        places.into_iter().map(Some).chain([None]).collect()
    }

    /// The best arrangement, found by trying all.
    fn best(&self) -> (ArrangementRank, Vec<Option<NodeId>>) {
        let free = |group: &usize| self.settled[*group].is_none();
        let singles: Vec<usize> = self.order.iter().copied().filter(free).collect();
        let places: Vec<Vec<Option<NodeId>>> =
            singles.iter().map(|group| self.places_by_preference(*group)).collect();
        let mut best: Option<(ArrangementRank, Vec<Option<NodeId>>)> = None;
        let mut odometer = vec![0; singles.len()];
        loop {
            let mut at = vec![None; self.world.groups.len()];
            for (row, group) in singles.iter().enumerate() {
                at[*group] = places[row][odometer[row]];
            }
            if let Some(rank) = self.rank_of(&at)
                && best.as_ref().is_none_or(|(known, _)| rank > *known)
            {
                best = Some((rank, at));
            }
            let Some(row) =
                (0..singles.len()).rev().find(|row| odometer[*row] + 1 < places[*row].len())
            else {
                break;
            };
            odometer[row] += 1;
            odometer[row + 1..].fill(0);
        }
        best.unwrap_or_else(|| unreachable!("nothing anywhere is always possible"))
    }
}

/// Formats a cluster for people.
fn describe(world: &World) -> String {
    let set = |set: NodeSet| -> String {
        let names = set.iter().map(|node| char::from(b'a' + node.0));
        let names: String = names.collect();
        if names.is_empty() { "-".into() } else { names }
    };
    let nodes = &world.nodes;
    let mut text = format!(
        "capacity {:?}; members {}, leaving {}, standby {} (foreign {}), reachable {}, lost {}, \
         found {}, unsteady {}, frozen {}\n",
        world.capacity,
        set(nodes.members),
        set(nodes.leaving),
        set(nodes.standby),
        set(nodes.foreign),
        set(nodes.reachable),
        set(nodes.lost),
        set(nodes.found),
        set(nodes.unsteady),
        nodes.frozen
    );
    for (n, (rule, state)) in world.groups.iter().zip(&world.states).enumerate() {
        let _ = writeln!(
            text,
            "group {n}: location {:?}, priority {}, weight {}, clones {:?}, stickiness {}, {:?}; \
             known {}, banned {}, unwell {}, unfit {}, fit {:?}, holders {}, planned {}, prefer {:?}, waiting {}{}{}{}",
            rule.location.as_slice(),
            rule.priority,
            rule.weight,
            rule.clones,
            rule.stickiness,
            rule.failback,
            set(state.known),
            set(state.banned),
            set(state.unhealthy),
            set(state.unfit),
            &state.scores[..world.capacity.len()],
            set(state.holders),
            set(state.planned),
            state.prefer,
            set(state.waiting),
            if state.damped { ", damped" } else { "" },
            if state.first { ", first" } else { "" },
            if state.pinned { ", pinned" } else { "" },
        );
    }
    for pair in &world.pairs {
        let one = pair.group.0;
        let other = pair.with.0;
        let _ = writeln!(text, "{one} with {other}: {:?}", pair.affinity);
    }
    text
}

fn worlds() -> impl Iterator<Item = (u64, World)> {
    (0..CLUSTERS).map(|seed| (seed, World::random(&mut Rng(seed))))
}

#[test]
fn the_best_of_all_arrangements_is_taken() {
    let mut contended = 0;
    for (seed, world) in worlds() {
        let oracle = Oracle::new(&world);
        let placed = world.place();
        for (group, nodes) in oracle.settled.iter().enumerate() {
            if let Some(nodes) = nodes {
                let what = "clones and pinned groups";
                assert_eq!(
                    placed[group].nodes,
                    *nodes,
                    "{what}, seed {seed}\n{}",
                    describe(&world)
                );
            }
        }
        let at: Vec<Option<NodeId>> = (0..placed.len())
            .map(|group| match oracle.settled[group] {
                Some(_) => None,
                None => placed[group].node(),
            })
            .collect();
        let got = oracle.rank_of(&at);
        let (best, expect) = oracle.best();
        contended += u64::from(best.runs.contains(&false));
        assert!(
            got.as_ref() == Some(&best) && at == expect,
            "seed {seed}\n{}took {at:?}\n{got:#?}\nbest {expect:?}\n{best:#?}",
            describe(&world)
        );
    }
    assert!(contended > CLUSTERS / 20, "only {contended} with a group down");
}

#[test]
fn placement_is_deterministic() {
    for (seed, world) in worlds().take(1_000) {
        assert_eq!(world.place(), world.place(), "seed {seed}");
    }
}

#[test]
fn placement_never_violates_a_constraint() {
    for (seed, world) in worlds() {
        let placed = world.place();
        let pinned = |group: usize| world.states[group].pinned;
        let is_allowed = |group: usize, node: NodeId| {
            let nodes = &world.nodes;
            let state = &world.states[group];
            nodes.members.contains(node)
                && state.known.contains(node)
                && !nodes.leaving.contains(node)
                && !nodes.standby.contains(node)
                && !state.banned.contains(node)
                && !state.unhealthy.contains(node)
                && !state.unfit.contains(node)
        };
        let context = || format!("seed {seed}\n{}{placed:?}", describe(&world));
        for (group, place) in placed.iter().enumerate().filter(|(n, _)| !pinned(*n)) {
            let rule = &world.groups[group];
            let wanted = usize::from(rule.clones.unwrap_or(1));
            assert!(place.nodes.len() <= wanted, "{}", context());
            for node in place.nodes.iter() {
                assert!(rule.may_run(node), "{}", context());
                let kept = place.step == PlacementChange::Keep
                    && world.states[group].holders.contains(node)
                    && !world.nodes.leaving.contains(node);
                assert!(is_allowed(group, node) != kept, "{}", context());
            }
            assert_eq!(
                place.nodes.is_empty(),
                place.step == PlacementChange::Nowhere,
                "{}",
                context()
            );
        }
        for pair in &world.pairs {
            let one = pair.group.index();
            let other = pair.with.index();
            let one = placed[one].nodes;
            let other = placed[other].nodes;
            let excused = |a: GroupId| pinned(a.index());
            let kept = match pair.affinity {
                Affinity::Must => excused(pair.group) || one.is_subset(other),
                Affinity::Never => {
                    (excused(pair.group) && excused(pair.with)) || one.is_disjoint(other)
                }
                Affinity::Score(_) => true,
            };
            assert!(kept, "{}", context());
        }
        for (node, capacity) in world.capacity.iter().enumerate() {
            let node = NodeId::from_index(node);
            let weight = |only: &dyn Fn(usize) -> bool| -> u16 {
                let there = |n: &usize| only(*n) && placed[*n].nodes.contains(node);
                let weights = (0..placed.len()).filter(there);
                weights.map(|n| world.groups[n].weight).sum()
            };
            let untouched = weight(&pinned);
            let moved = weight(&|n| !pinned(n));
            assert!(moved <= capacity.saturating_sub(untouched), "{}", context());
        }
    }
}

/// Carries placement out until nothing changes. One round is enough, unless several orders are open
/// that cannot all be fulfilled. Those follow one after the other, each once.
fn place_until_stable(world: &World) -> (World, Vec<PlacementResult>) {
    let open = |state: &&GroupInput| state.prefer.is_some_and(|(_, pending)| pending);
    let open_commands = world.states.iter().filter(open).count();
    let mut world = world.clone();
    let mut placed = world.place();
    for _ in 0..open_commands.max(1) {
        world = world.carried_out(&placed);
        placed = world.place();
        if placed.iter().all(|one| !matches!(one.step, PlacementChange::Go(_))) {
            break;
        }
    }
    (world, placed)
}

#[test]
fn placement_is_stable_once_carried_out() {
    for (seed, world) in worlds() {
        let (after, again) = place_until_stable(&world);
        let runs = after.states.iter().map(|state| state.planned);
        let stays = again.iter().map(|placed| placed.nodes).eq(runs);
        let go = again.iter().any(|placed| matches!(placed.step, PlacementChange::Go(_)));
        assert!(stays && !go, "seed {seed}\n{}{again:?}", describe(&after));
    }
}

#[test]
fn the_loss_of_a_node_that_runs_nothing_moves_nothing() {
    for (seed, world) in worlds() {
        let (world, placed) = place_until_stable(&world);
        let used = placed.iter().fold(NodeSet::EMPTY, |used, placed| used.union(placed.nodes));
        for idle in world.nodes.members.minus(used).iter() {
            let mut less = world.clone();
            less.nodes.members = world.nodes.members.without(idle);
            let left: Vec<NodeSet> = less.place().iter().map(|placed| placed.nodes).collect();
            let before: Vec<NodeSet> = placed.iter().map(|placed| placed.nodes).collect();
            assert_eq!(left, before, "seed {seed}, {idle:?}\n{}", describe(&world));
        }
    }
}

#[test]
fn reported_cause_of_each_move_is_correct() {
    for (seed, world) in worlds() {
        let placed = world.place();
        for (group, place) in placed.iter().enumerate() {
            let (PlacementChange::Go(cause), Some(to), None) =
                (place.step, place.node(), world.groups[group].clones)
            else {
                continue;
            };
            let oracle = Oracle::new(&world);
            let from = oracle.home(group);
            let nodes = &world.nodes;
            let left = |from: NodeId| nodes.standby.union(nodes.leaving).contains(from);
            let yes = match cause {
                AssignmentCause::Start => from.is_none() && world.states[group].first,
                AssignmentCause::Failover => {
                    from.is_none_or(|from| !oracle.may_run_on(group, from))
                }
                AssignmentCause::Failback => oracle.may_fail_back(group, to),
                AssignmentCause::Move => {
                    oracle.requested_node(group) == Some(to) || from.is_some_and(left)
                }
                AssignmentCause::Health => {
                    from.is_some_and(|from| nodes.lost.contains(from) && nodes.found.contains(to))
                }
                AssignmentCause::Displaced => {
                    from.is_some_and(|from| oracle.may_run_on(group, from))
                }
            };
            assert!(yes, "seed {seed}, group {group}: {cause:?}\n{}", describe(&world));
        }
    }
}

#[test]
fn chosen_node_always_has_an_open_verdict() {
    for (seed, world) in worlds() {
        let placed = world.place();
        for (group, place) in placed.iter().enumerate() {
            let gone = matches!(place.step, PlacementChange::Keep) || world.states[group].pinned;
            for node in place.nodes.iter().filter(|_| !gone) {
                let found = verdict(&world.scene(), &placed, group, node);
                let crowded = (0..placed.len())
                    .any(|n| world.states[n].pinned && placed[n].nodes.contains(node));
                let fine = matches!(found, Verdict::Open { .. })
                    || (crowded && matches!(found, Verdict::Full { .. }));
                assert!(fine, "seed {seed}: {found:?}\n{}{placed:?}", describe(&world));
            }
        }
    }
}
