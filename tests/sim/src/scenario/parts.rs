//! Scenarios in which a cluster of more than two nodes is split into parts of every shape.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs};
use super::{
    Scenario, Verdict, expect, first_fault_at, is_quorate, multi_node_takeover_bound,
    no_extra_checks, view_settle_time,
};
use crate::facts::RunResults;
use crate::plan::{CutScope, Direction, Fault, MachineSet, Plan, Policy};
use crate::story::RunLog;

/// A part with at least one node, but not all.
fn draw_part(draft: &mut PlanBuilder, nodes: usize) -> MachineSet {
    let count = 1 + draft.rng.index(nodes - 1);
    draft.draw_nodes(nodes, count).into_iter().collect()
}

/// The two sides of the plan's first partition.
fn find_split(plan: &Plan) -> Option<(MachineSet, MachineSet)> {
    let mut faults = plan.episodes.iter().map(|episode| episode.fault);
    faults.find_map(|fault| match fault {
        Fault::Apart { these, those, .. } => Some((these, those)),
        _ => None,
    })
}

/// Checks what each part does in the end, if the split lasted for long enough.
fn judge_split(plan: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    let episode = &plan.episodes[0];
    let Some((these, those)) = find_split(plan) else {
        return Ok(());
    };
    if episode.until - episode.from < multi_node_takeover_bound(plan) {
        return Ok(());
    }
    let late = episode.until - ms(20);
    for part in [these, those] {
        let holders: Vec<_> = facts.holders(0, late).filter(|machine| part.has(*machine)).collect();
        let runs = plan.cluster.prefer(0).iter().any(|node| part.has(*node));
        let may = match plan.cluster.policy {
            Policy::Accept => true,
            _ => is_quorate(&plan.cluster, part),
        };
        let due = usize::from(runs && may);
        expect(holders.len() == due, || {
            format!("{due} should hold the VIP among {part}, but {holders:?} do")
        })?;
    }
    Ok(())
}

pub(super) const ALL_PATHS_CUT_MANY: Scenario = Scenario {
    name: "all-paths-cut-many",
    make: |draft| {
        let nodes = draft.draw_many_nodes();
        if draft.rng.chance(250) {
            draft.plan.cluster.policy = Policy::Accept;
        }
        draft.plan.patience = Some(ms(500));
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(200), ms(9000));
        let part = draw_part(draft, nodes);
        draft.split(at, lasts, part);
    },
    judge: judge_split,
};

pub(super) const EVEN_SPLIT: Scenario = Scenario {
    name: "even-split",
    make: |draft| {
        let nodes = draft.rng.pick(&[4, 4, 4, 6, 16]);
        let policy = draft.rng.pick(&[Policy::Quorum, Policy::QuorumFirst]);
        draft.set_cluster(nodes, policy);
        draft.plan.patience = Some(ms(500));
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(3), secs(9));
        let half = draft.draw_nodes(nodes, nodes / 2).into_iter().collect();
        draft.split(at, lasts, half);
    },
    judge: |plan, facts, story| {
        judge_split(plan, facts, story)?;
        let late = plan.episodes[0].until - ms(20);
        let holders = facts.holders(0, late).count();
        let due = usize::from(plan.cluster.policy == Policy::QuorumFirst);
        expect(holders == due, || format!("{holders} hold the VIP in an even split, {due} was due"))
    },
};

/// Two of three nodes do not hear each other, for ten minutes.
pub(super) const ASYMMETRIC_THREE: Scenario = Scenario {
    name: "asymmetric-three",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        let at = draft.draw_fault_time();
        let pair = draft.draw_nodes(3, 2);
        let way = draft.rng.pick(&[Direction::Both, Direction::Both, Direction::Out]);
        let fault = Fault::Apart {
            these: MachineSet::only(pair[0]),
            those: MachineSet::only(pair[1]),
            way,
            on: draft.rng.pick(&[CutScope::All, CutScope::Heartbeats]),
        };
        draft.add_fault(at, secs(600), fault);
    },
    judge: |plan, facts, _| {
        let episode = &plan.episodes[0];
        let from = episode.from;
        let until = episode.until;
        let begun = facts.tenures_begun(0, from, until).count();
        expect(begun <= 1, || format!("{begun} tenures began under one lasting cut"))?;
        let holders = facts.holders(0, until - ms(20)).count();
        expect(holders == 1, || format!("{holders} hold the VIP in the end"))?;
        let steady = from + view_settle_time(plan);
        let changes: Vec<_> =
            facts.views.iter().filter(|view| (steady..until).contains(&view.at)).collect();
        expect(changes.is_empty(), || {
            format!("the view changed {} times more, first: {:?}", changes.len(), changes[0])
        })
    },
};

/// One node hears fewer and fewer others, or is heard by fewer and fewer: whole rows and columns of
/// the matrix.
pub(super) const ONE_WAY_MANY: Scenario = Scenario {
    name: "one-way-many",
    make: |draft| {
        let nodes = draft.draw_many_nodes();
        draft.plan.patience = Some(ms(500));
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(4), secs(40));
        let lame = draft.rng.index(nodes);
        let others = (0..nodes).filter(|node| *node != lame);
        let mut others: Vec<_> = others.collect();
        while others.len() > 1 && draft.rng.chance(300) {
            let out = draft.rng.index(others.len());
            others.remove(out);
        }
        let fault = Fault::Apart {
            these: MachineSet::only(lame),
            those: others.into_iter().collect(),
            way: draft.rng.pick(&[Direction::Out, Direction::In]),
            on: draft.rng.pick(&[CutScope::All, CutScope::Heartbeats]),
        };
        draft.add_fault(at, lasts, fault);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let begun = facts.tenures_begun(0, from, plan.healed - ms(20)).count();
        expect(begun <= 1, || format!("{begun} tenures began under one lasting fault"))?;
        let holders = facts.holders(0, plan.healed - ms(20)).count();
        expect(holders == 1, || format!("{holders} hold the VIP in the end"))
    },
};

/// Pairs of nodes lose and find each other at any time, in one direction or both. The parts
/// overlap, change faster than a view, and last about as long as a lease.
pub(super) const SHIFTING_PARTS: Scenario = Scenario {
    name: "shifting-parts",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 3, 3, 4, 5, 5]);
        let policy = draft.rng.pick(&[Policy::Quorum, Policy::QuorumFirst]);
        draft.set_cluster(nodes, policy);
        if draft.rng.chance(300) {
            draft.set_profile("lab");
        }
        add_shifting_cuts(draft, nodes);
    },
    judge: no_extra_checks,
};

/// The same, with nodes that restart at any moment and have forgotten their grants.
pub(super) const SHIFTING_AMNESIA: Scenario = Scenario {
    name: "shifting-amnesia",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 3, 3, 4, 5, 5]);
        let policy = draft.rng.pick(&[Policy::Quorum, Policy::QuorumFirst]);
        draft.set_cluster(nodes, policy);
        for machine in &mut draft.plan.machines {
            machine.boot = draft.rng.time(ms(60), ms(500));
            machine.negotiation = draft.rng.time(ms(1), ms(30));
        }
        let (from, until) = add_shifting_cuts(draft, nodes);
        for _ in 0..draft.rng.range(1, 4) {
            let at = from + draft.rng.time(ms(0), until - from);
            let who = draft.rng.index(nodes);
            let dead = draft.rng.time(ms(1), ms(400));
            draft.add_fault(at, ms(0), Fault::Crash(who, dead));
        }
    },
    judge: no_extra_checks,
};

/// Adds several steps with random cuts between pairs of nodes. Returns their start and their end.
fn add_shifting_cuts(draft: &mut PlanBuilder, nodes: usize) -> (Duration, Duration) {
    draft.plan.patience = Some(ms(500));
    let from = draft.draw_fault_time();
    let mut at = from;
    for _ in 0..draft.rng.range(2, 7) {
        // A step, and its cuts.
        let step = draft.rng.time(ms(20), ms(900));
        let sparse = draft.rng.chance(500);
        for a in 0..nodes {
            for b in a + 1..nodes {
                if !draft.rng.chance(if sparse { 200 } else { 500 }) {
                    continue;
                }
                let way = draft.rng.pick(&[
                    Direction::Both,
                    Direction::Both,
                    Direction::Out,
                    Direction::In,
                ]);
                let late = draft.rng.time(ms(0), ms(60));
                let fault = Fault::Apart {
                    these: MachineSet::only(a),
                    those: MachineSet::only(b),
                    way,
                    on: CutScope::Heartbeats,
                };
                draft.add_fault(at + late, step, fault);
            }
        }
        at += step;
    }
    (from, at)
}

/// A part is cut off and comes back again and again. Groups do not move each time.
pub(super) const SWINGING_PART: Scenario = Scenario {
    name: "swinging-part",
    make: |draft| {
        let nodes = draft.draw_many_nodes();
        draft.plan.patience = Some(ms(500));
        let mut at = draft.draw_fault_time();
        let part = draw_part(draft, nodes);
        for _ in 0..draft.rng.range(2, 8) {
            let gone = draft.rng.time(ms(30), ms(2500));
            let back = draft.rng.time(ms(30), ms(2500));
            draft.split(at, gone, part);
            at += gone + back;
        }
    },
    judge: no_extra_checks,
};
