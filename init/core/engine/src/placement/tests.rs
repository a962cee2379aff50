//! Single criteria with one group at a time, and the influence of groups on each other.

use super::*;
use crate::config::{Group, ranked};
use crate::types::{GroupId, Now};

const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const BOTH: NodeSet = NodeSet(0b11);
const ONLY_A: NodeSet = NodeSet(0b01);
const ONLY_B: NodeSet = NodeSet(0b10);

/// One group on two nodes.
#[derive(Clone, Copy)]
struct SingleGroup {
    failback: Failback,
    members: NodeSet,
    leaving: NodeSet,
    standby: NodeSet,
    foreign: NodeSet,
    banned: NodeSet,
    reachable: NodeSet,
    lost: NodeSet,
    flapping: NodeSet,
    found: NodeSet,
    unsteady: NodeSet,
    holder: Option<NodeId>,
    planned: Option<NodeId>,
    prefer: Option<(NodeId, bool)>,
    frozen: bool,
    damped: bool,
    first: bool,
}

/// Both healthy members, A preferred, failback auto, A holds.
fn scene() -> SingleGroup {
    SingleGroup {
        failback: Failback::Auto,
        members: BOTH,
        leaving: NodeSet::EMPTY,
        standby: NodeSet::EMPTY,
        foreign: NodeSet::EMPTY,
        banned: NodeSet::EMPTY,
        reachable: BOTH,
        lost: NodeSet::EMPTY,
        flapping: NodeSet::EMPTY,
        found: BOTH,
        unsteady: NodeSet::EMPTY,
        holder: Some(A),
        planned: None,
        prefer: None,
        frozen: false,
        damped: false,
        first: false,
    }
}

fn on_b() -> SingleGroup {
    SingleGroup { holder: Some(B), ..scene() }
}

fn group(prefer: &[NodeId]) -> Group {
    Group {
        failback: Failback::Auto,
        ..Group::new(heapless::String::new(), Vec::new(), ranked(limits::NODES, prefer))
    }
}

fn set(node: Option<NodeId>) -> NodeSet {
    node.map_or(NodeSet::EMPTY, NodeSet::only)
}

fn stay(node: NodeId) -> PlacementResult {
    PlacementResult { nodes: NodeSet::only(node), step: PlacementChange::Stay }
}

fn go(node: NodeId, cause: AssignmentCause) -> PlacementResult {
    PlacementResult { nodes: NodeSet::only(node), step: PlacementChange::Go(cause) }
}

fn keep(node: NodeId) -> PlacementResult {
    PlacementResult { nodes: NodeSet::only(node), step: PlacementChange::Keep }
}

const NOWHERE: PlacementResult =
    PlacementResult { nodes: NodeSet::EMPTY, step: PlacementChange::Nowhere };

#[track_caller]
fn check(one: SingleGroup, expect: PlacementResult) {
    let rule = Group { failback: one.failback, ..group(&[A, B]) };
    let placed = place(&PlacementInput {
        groups: &[rule],
        colocations: &[],
        capacity: &[0; limits::NODES],
        nodes: NodeStates {
            members: one.members,
            leaving: one.leaving,
            standby: one.standby,
            quarantined: NodeSet::EMPTY,
            foreign: one.foreign,
            reachable: one.reachable,
            lost: one.lost,
            found: one.found,
            unsteady: one.unsteady,
            flapping: one.flapping,
            frozen: one.frozen,
        },
        states: &[GroupInput {
            known: one.members,
            banned: one.banned,
            unhealthy: NodeSet::EMPTY,
            holders: set(one.holder),
            planned: set(one.planned),
            prefer: one.prefer,
            waiting: NodeSet::EMPTY,
            damped: one.damped,
            first: one.first,
            ..GroupInput::default()
        }],
    });
    assert_eq!(placed[0], expect);
}

#[test]
fn group_without_a_holder_goes_to_the_best_eligible_node() {
    let idle = SingleGroup { holder: None, ..scene() };
    check(SingleGroup { first: true, ..idle }, go(A, AssignmentCause::Start));
    check(idle, go(A, AssignmentCause::Failover));
    check(SingleGroup { standby: ONLY_A, ..idle }, go(B, AssignmentCause::Failover));
    check(SingleGroup { reachable: ONLY_B, ..idle }, go(B, AssignmentCause::Failover));
    check(SingleGroup { reachable: NodeSet::EMPTY, ..idle }, go(A, AssignmentCause::Failover));
    check(SingleGroup { flapping: ONLY_A, ..idle }, go(B, AssignmentCause::Failover));
    check(
        SingleGroup { flapping: ONLY_B, reachable: ONLY_B, ..idle },
        go(B, AssignmentCause::Failover),
    );
    check(SingleGroup { banned: BOTH, ..idle }, NOWHERE);
    check(SingleGroup { prefer: Some((B, false)), ..idle }, go(B, AssignmentCause::Failover));
}

#[test]
fn a_running_group_stays() {
    check(scene(), stay(A));
    check(SingleGroup { failback: Failback::Manual, ..on_b() }, stay(B));
    check(SingleGroup { members: ONLY_B, ..on_b() }, stay(B));
}

#[test]
fn failback_waits_for_a_healthy_steady_member_of_the_same_file() {
    check(on_b(), go(A, AssignmentCause::Failback));
    check(SingleGroup { frozen: true, ..on_b() }, stay(B));
    check(SingleGroup { banned: ONLY_A, ..on_b() }, stay(B));
    check(SingleGroup { standby: ONLY_A, ..on_b() }, stay(B));
    check(SingleGroup { reachable: ONLY_B, found: ONLY_B, ..on_b() }, stay(B));
    check(SingleGroup { unsteady: ONLY_A, ..on_b() }, stay(B));
    check(SingleGroup { prefer: Some((B, false)), ..on_b() }, stay(B));
}

#[test]
fn move_command_moves_the_group_once() {
    check(SingleGroup { prefer: Some((B, true)), ..scene() }, go(B, AssignmentCause::Move));
    check(SingleGroup { prefer: Some((B, true)), frozen: true, ..scene() }, stay(A));
    check(SingleGroup { prefer: Some((B, true)), standby: ONLY_B, ..scene() }, stay(A));
    check(SingleGroup { prefer: Some((B, true)), planned: Some(B), ..scene() }, stay(B));
    let manual = SingleGroup { failback: Failback::Manual, prefer: Some((B, false)), ..scene() };
    check(manual, stay(A));
}

#[test]
fn lost_clients_move_it_unless_damped_or_lost_everywhere() {
    let lost = SingleGroup { reachable: ONLY_B, found: ONLY_B, lost: ONLY_A, ..scene() };
    check(lost, go(B, AssignmentCause::Health));
    // The ping group is back, and the other node only noticed it first.
    check(SingleGroup { found: NodeSet::EMPTY, ..lost }, stay(A));
    check(SingleGroup { frozen: true, ..lost }, go(B, AssignmentCause::Health));
    check(SingleGroup { damped: true, ..lost }, stay(A));
    check(
        SingleGroup { reachable: NodeSet::EMPTY, found: NodeSet::EMPTY, lost: BOTH, ..scene() },
        stay(A),
    );
    check(SingleGroup { reachable: ONLY_B, ..scene() }, stay(A));
}

#[test]
fn a_node_that_may_not_run_it_hands_it_over() {
    check(SingleGroup { standby: ONLY_A, ..scene() }, go(B, AssignmentCause::Move));
    check(SingleGroup { leaving: ONLY_A, ..scene() }, go(B, AssignmentCause::Move));
    check(SingleGroup { banned: ONLY_A, ..scene() }, go(B, AssignmentCause::Failover));
    check(SingleGroup { banned: ONLY_A, planned: Some(B), ..scene() }, stay(B));
}

#[test]
fn without_another_node_a_failing_group_stays_and_a_standby_one_stops() {
    let alone = SingleGroup { members: ONLY_A, ..scene() };
    check(SingleGroup { banned: ONLY_A, ..alone }, keep(A));
    check(SingleGroup { banned: ONLY_A, holder: None, planned: Some(A), ..alone }, NOWHERE);
    check(SingleGroup { standby: ONLY_A, ..alone }, NOWHERE);
    check(SingleGroup { leaving: ONLY_A, ..alone }, NOWHERE);
}

#[test]
fn holder_keeps_the_group_if_a_merge_puts_all_on_standby() {
    check(SingleGroup { standby: BOTH, foreign: ONLY_A, ..scene() }, keep(A));
    check(SingleGroup { standby: BOTH, ..scene() }, NOWHERE);
}

/// Groups that all three nodes may run, each with its holder.
struct ManyGroups {
    groups: std::vec::Vec<Group>,
    states: std::vec::Vec<GroupInput>,
    pairs: std::vec::Vec<Colocation>,
    capacity: [u16; 3],
    members: NodeSet,
}

const C: NodeId = NodeId(2);
const ALL: NodeSet = NodeSet(0b111);

fn many(holders: &[Option<NodeId>]) -> ManyGroups {
    let held = |holder: &Option<NodeId>| GroupInput {
        known: ALL,
        holders: set(*holder),
        ..GroupInput::default()
    };
    ManyGroups {
        groups: holders
            .iter()
            .map(|_| Group { failback: Failback::Manual, ..group(&[A, B, C]) })
            .collect(),
        states: holders.iter().map(held).collect(),
        pairs: std::vec::Vec::new(),
        capacity: [0; 3],
        members: ALL,
    }
}

impl ManyGroups {
    fn pair(mut self, group: u8, with: u8, affinity: Affinity) -> ManyGroups {
        self.pairs.push(Colocation { group: GroupId(group), with: GroupId(with), affinity });
        self
    }

    fn weights(mut self, weights: &[u16], capacity: [u16; 3]) -> ManyGroups {
        for (group, weight) in self.groups.iter_mut().zip(weights) {
            group.weight = *weight;
        }
        self.capacity = capacity;
        self
    }

    fn dead(mut self, node: NodeId) -> ManyGroups {
        self.members = self.members.without(node);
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

    #[track_caller]
    fn check(&self, expect: &[PlacementResult]) {
        assert_eq!(place(&self.scene())[..], *expect);
    }
}

#[test]
fn colocated_groups_fail_over_together() {
    let both = many(&[Some(B), Some(B)]).pair(0, 1, Affinity::Must).dead(B);
    both.check(&[go(A, AssignmentCause::Failover), go(A, AssignmentCause::Failover)]);
    // The follower must not run where the other group would best run.
    let mut apart = many(&[None, None]).pair(0, 1, Affinity::Must);
    apart.groups[0].location = ranked(3, &[C]);
    apart.check(&[go(C, AssignmentCause::Failover), go(C, AssignmentCause::Failover)]);
    // If it may run nowhere, only it is down.
    apart.groups[0].location = ranked(3, &[]);
    apart.check(&[NOWHERE, go(A, AssignmentCause::Failover)]);
}

#[test]
fn anti_colocated_groups_never_share_a_node() {
    let apart = many(&[Some(A), Some(B)]).pair(0, 1, Affinity::Never);
    apart.check(&[stay(A), stay(B)]);
    many(&[Some(A), Some(B)])
        .pair(0, 1, Affinity::Never)
        .dead(A)
        .check(&[go(C, AssignmentCause::Failover), stay(B)]);
    many(&[Some(A), Some(B)])
        .pair(0, 1, Affinity::Never)
        .dead(A)
        .dead(C)
        .check(&[go(B, AssignmentCause::Failover), NOWHERE]);
}

#[test]
fn failover_respects_capacity_and_priority() {
    let with_spare_node = || many(&[Some(A), Some(B)]).weights(&[2, 2], [2, 2, 2]);
    with_spare_node().dead(A).check(&[go(C, AssignmentCause::Failover), stay(B)]);
    with_spare_node().dead(A).dead(C).check(&[go(B, AssignmentCause::Failover), NOWHERE]);
    let mut ranked = with_spare_node().dead(A).dead(C);
    ranked.groups[1].priority = 1;
    ranked.check(&[NOWHERE, stay(B)]);
}

#[test]
fn smaller_group_is_displaced_to_make_room() {
    // The big group fits on C only. There is a small one, which also fits on B.
    let mut full = many(&[Some(A), Some(C)]).weights(&[3, 1], [3, 1, 3]).dead(A);
    full.groups[1].location = ranked(3, &[C, B]);
    full.check(&[go(C, AssignmentCause::Failover), go(B, AssignmentCause::Displaced)]);
}

#[test]
fn clones_run_on_as_many_nodes_as_they_want() {
    let mut clone = many(&[None, None]).pair(1, 0, Affinity::Must);
    clone.groups[0].clones = Some(2);
    let expect = [
        PlacementResult {
            nodes: NodeSet(0b101),
            step: PlacementChange::Go(AssignmentCause::Failover),
        },
        go(C, AssignmentCause::Failover),
    ];
    clone.groups[0].location = ranked(3, &[C, A]);
    clone.groups[1].location = ranked(3, &[B, C, A]);
    clone.check(&expect);
    assert_eq!(verdict(&clone.scene(), &expect, 1, B), Verdict::Without(GroupId(0)));
}

#[test]
fn pinned_group_is_not_moved_or_started() {
    let mut pinned = many(&[Some(A), None]).pair(1, 0, Affinity::Must);
    pinned.states[0].pinned = true;
    pinned.states[0].banned = ONLY_A;
    pinned.states[1].pinned = true;
    pinned.check(&[stay(A), NOWHERE]);
    pinned.states[1].pinned = false;
    pinned.check(&[stay(A), go(A, AssignmentCause::Failover)]);
}

#[test]
fn stickiness_outweighs_a_small_advantage() {
    let mut auto = many(&[Some(B)]);
    auto.groups[0].failback = Failback::Auto;
    auto.check(&[go(A, AssignmentCause::Failback)]);
    auto.groups[0].stickiness = 1;
    auto.check(&[stay(B)]);
    auto.groups[0].failback = Failback::Delayed(Now::from_secs(60));
    auto.groups[0].stickiness = 0;
    auto.states[0].waiting = ONLY_A;
    auto.check(&[stay(B)]);
    auto.states[0].waiting = NodeSet::EMPTY;
    auto.check(&[go(A, AssignmentCause::Failback)]);
}

#[test]
fn failed_group_is_not_kept_beside_an_anti_colocated_clone() {
    let mut kept = many(&[Some(A), Some(A)]).dead(B).dead(C);
    kept.groups[0].clones = Some(1);
    kept.states[1].banned = ONLY_A;
    kept.check(&[stay(A), keep(A)]);
    kept.pair(1, 0, Affinity::Never).check(&[stay(A), NOWHERE]);
}

#[test]
fn clones_leave_room_for_pinned_groups() {
    let mut full = many(&[Some(A), None]).weights(&[1, 1], [1, 1, 0]);
    full.states[0].pinned = true;
    full.groups[1].clones = Some(2);
    full.check(&[stay(A), go(B, AssignmentCause::Failover)]);
    let apart = many(&[Some(A), None]).pair(0, 1, Affinity::Never);
    let mut apart = apart.dead(C);
    apart.states[0].pinned = true;
    apart.groups[1].clones = Some(2);
    apart.check(&[stay(A), go(B, AssignmentCause::Failover)]);
}

#[test]
fn frozen_move_command_is_not_given_as_the_cause() {
    let requested = SingleGroup {
        prefer: Some((B, true)),
        frozen: true,
        reachable: ONLY_B,
        found: ONLY_B,
        lost: ONLY_A,
        ..scene()
    };
    check(requested, go(B, AssignmentCause::Health));
}

#[test]
fn colocated_groups_move_and_fail_back_together() {
    let pair = || many(&[Some(A), Some(A)]).pair(1, 0, Affinity::Must);
    for requested_group in [0, 1] {
        let mut requested = pair();
        requested.states[requested_group].prefer = Some((B, true));
        let cause = |group| {
            if group == requested_group {
                AssignmentCause::Move
            } else {
                AssignmentCause::Displaced
            }
        };
        requested.check(&[go(B, cause(0)), go(B, cause(1))]);
    }
    let mut back = many(&[Some(B), Some(B)]).pair(1, 0, Affinity::Must);
    back.groups[0].failback = Failback::Auto;
    back.check(&[go(A, AssignmentCause::Failback), go(A, AssignmentCause::Displaced)]);
    // The follower alone does not cause a failback.
    let mut back = many(&[Some(B), Some(B)]).pair(1, 0, Affinity::Must);
    back.groups[1].failback = Failback::Auto;
    back.check(&[stay(B), stay(B)]);
}

#[test]
fn group_follows_its_optional_clone_and_runs_without_it() {
    let router = Group { optional_clone: Some(GroupId(1)), ..group(&[A, B]) };
    let groups = [router, Group { clones: Some(2), ..group(&[A, B]) }];
    let router_with = |holders, standby, clone: GroupInput| {
        let nodes = NodeStates {
            members: BOTH,
            reachable: BOTH,
            found: BOTH,
            standby,
            ..NodeStates::default()
        };
        let states = [
            GroupInput { known: BOTH, holders, ..GroupInput::default() },
            GroupInput { known: BOTH, ..clone },
        ];
        let capacity = &[0; limits::NODES];
        place(&PlacementInput {
            groups: &groups,
            colocations: &[],
            capacity,
            nodes,
            states: &states,
        })[0]
    };
    let none = NodeSet::EMPTY;
    let down = GroupInput { banned: BOTH, ..GroupInput::default() };
    let starts_on_b = GroupInput { banned: ONLY_A, holders: ONLY_B, ..GroupInput::default() };
    let runs_on_b = GroupInput { running: ONLY_B, ..starts_on_b };
    assert_eq!(router_with(ONLY_A, none, runs_on_b), go(B, AssignmentCause::Failover));
    assert_eq!(router_with(ONLY_A, none, starts_on_b), stay(A), "a retry moves nothing");
    assert_eq!(router_with(ONLY_A, none, down), stay(A));
    let starts_on_a = GroupInput { holders: BOTH, running: ONLY_B, ..GroupInput::default() };
    assert_eq!(
        router_with(ONLY_B, none, starts_on_a),
        stay(B),
        "a failback waits for the instance"
    );
    assert_eq!(
        router_with(ONLY_B, none, GroupInput { running: BOTH, ..starts_on_a }),
        go(A, AssignmentCause::Failback)
    );
    assert_eq!(router_with(none, none, down), go(A, AssignmentCause::Failover));
    assert_eq!(router_with(ONLY_B, ONLY_B, runs_on_b), go(A, AssignmentCause::Move));
}
