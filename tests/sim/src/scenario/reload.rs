//! A new cluster file for a running cluster, with and without faults, and the rotation of keys.
//!
//! Judged by the tenures and the client: groups that the change does not concern are not touched.

use core::time::Duration;

use crate::clock::At;
use crate::cluster;
use crate::facts::{NOTICEABLE_OUTAGE, RunResults};
use crate::plan::{
    ClusterVariant, Fault, GroupPlan, OperatorCommand, Plan, Policy, Wire, WireQuality,
};
use crate::story::RunLog;

use super::draft::{PlanBuilder, ms, secs};
use super::{
    Scenario, Verdict, expect, first_fault_at, multi_node_takeover_bound, view_settle_time,
};
use kodo_engine::surface::Level;

/// A cluster of any size, with one group or more, each with another preferred node.
fn draw_cluster(draft: &mut PlanBuilder) {
    let nodes = draft.rng.pick(&[2, 2, 3, 3, 4, 5]);
    if nodes > 2 {
        let policy = draft.rng.pick(&[Policy::Quorum, Policy::QuorumFirst]);
        draft.set_cluster(nodes, policy);
    }
    let groups = draft.rng.pick(&[1, 2, 3]);
    let prefer = |first| (0..nodes).map(|n| (first + n) % nodes).collect();
    let group = |first: usize| GroupPlan { prefer: prefer(first), ..GroupPlan::default() };
    draft.plan.cluster.groups = (0..groups).map(group).collect();
}

/// A few frames get lost, as usual. The client's cables lose nothing, so that it can judge.
fn add_light_loss(draft: &mut PlanBuilder) {
    let loss = u32::try_from(draft.rng.below(60)).unwrap_or(0);
    let lan = |wire: &Wire| matches!(wire, Wire::Lan(_));
    for wire in draft.every_wire().into_iter().filter(|wire| !lan(wire)) {
        let quality = WireQuality { loss, jitter: ms(3), ..WireQuality::default() };
        draft.plan.wires.push((wire, quality));
    }
}

/// Gives the file to every node. Then an operator activates it on one of them.
pub(super) fn add_file_change(
    draft: &mut PlanBuilder,
    at: At,
    file: ClusterVariant,
    by: usize,
) -> At {
    for node in 0..draft.plan.cluster.nodes {
        let late = draft.rng.time(ms(0), ms(400));
        draft.add_command(at + late, node, OperatorCommand::Stage(file));
    }
    let at = at + ms(1000) + draft.rng.time(ms(0), ms(300));
    draft.add_command(at, by, OperatorCommand::Adopt(file));
    at
}

/// Checks that all nodes activated a file, once and within this time.
fn expect_adopted(
    plan: &Plan,
    facts: &RunResults,
    file: ClusterVariant,
    within: Duration,
) -> Verdict {
    let asked = plan.episodes.iter().find_map(|episode| match episode.fault {
        Fault::Operator(_, OperatorCommand::Adopt(of)) if of == file => Some(episode.from),
        _ => None,
    });
    let asked = asked.unwrap_or(plan.healed);
    let hash = cluster::cluster(&plan.cluster, file).file_hash();
    for machine in 0..plan.cluster.nodes {
        let all = facts.adopted.iter();
        let mut times = all.filter(|fact| (fact.machine, fact.hash) == (machine, hash));
        let first = times.next();
        expect(first.is_some_and(|fact| fact.at <= asked + within), || {
            format!("node{} should run {file:?}: {first:?}", machine + 1)
        })?;
        let again = times.next();
        expect(again.is_none(), || format!("the file was activated twice: {again:?}"))?;
    }
    Ok(())
}

/// Checks that only these groups were disturbed, and that no node logged an alert.
fn expect_untouched(plan: &Plan, facts: &RunResults, story: &RunLog, but: &[usize]) -> Verdict {
    let from = first_fault_at(plan);
    for group in (0..plan.cluster.group_count()).filter(|group| !but.contains(group)) {
        let begun = facts.tenures_begun(group, from, Duration::MAX).count();
        expect(begun == 0, || format!("group {} moved", group + 1))?;
        let outage = facts.longest_outage(group, from, Duration::MAX);
        expect(outage.is_zero(), || {
            format!("the client of group {} waited {outage:?}", group + 1)
        })?;
    }
    let mut alerts = story.alerts().iter();
    let alert = alerts.find(|alert| alert.at >= from && alert.level == Level::Alert);
    expect(alert.is_none(), || format!("a false alarm: {alert:?}"))
}

/// The new file changes details, or the service of the first group. Only that group stops, and
/// starts again where it ran.
pub(super) const RELOAD_GOOD: Scenario = Scenario {
    name: "reload-good",
    make: |draft| {
        draw_cluster(draft);
        add_light_loss(draft);
        draft.plan.cluster.auto_failback = draft.rng.chance(500);
        let file = draft.rng.pick(&[ClusterVariant::Changed, ClusterVariant::Remade]);
        let by = draft.rng.index(draft.plan.cluster.nodes);
        let at = draft.draw_fault_time() + secs(3);
        let at = add_file_change(draft, at, file, by);
        draft.plan.healed = at + secs(4);
    },
    judge: |plan, facts, story| {
        let remade = plan.files().any(|file| file == ClusterVariant::Remade);
        if !remade {
            expect_adopted(plan, facts, ClusterVariant::Changed, ms(1500))?;
            return expect_untouched(plan, facts, story, &[]);
        }
        expect_adopted(plan, facts, ClusterVariant::Remade, ms(1500))?;
        expect_untouched(plan, facts, story, &[0])?;
        let from = first_fault_at(plan);
        let before = facts.holder(0, from);
        let switch = facts.adopted.iter().map(|fact| fact.at).min();
        let during = facts.holder(0, switch.unwrap_or_default());
        expect(during.is_none(), || {
            format!("group 1 was still on {during:?} when the switch began")
        })?;
        let begun: Vec<_> = facts.tenures_begun(0, from, Duration::MAX).collect();
        expect(begun.len() == 1 && Some(begun[0].machine) == before, || {
            format!("group 1 should start once, where it ran: {before:?}, then {begun:?}")
        })?;
        let startup = plan.machines.iter().map(|machine| machine.startup).max();
        let bound = ms(1200) + startup.unwrap_or_default() + NOTICEABLE_OUTAGE;
        let outage = facts.longest_outage(0, from, Duration::MAX);
        expect(outage <= bound, || format!("its client waited {outage:?}, the bound is {bound:?}"))
    },
};

/// A file that needs new images, one that would cut nodes off, and one that a node lacks. All are
/// refused, and nothing changes.
pub(super) const RELOAD_BAD: Scenario = Scenario {
    name: "reload-bad",
    make: |draft| {
        draw_cluster(draft);
        let nodes = draft.plan.cluster.nodes;
        let bad = draft.rng.pick(&[
            ClusterVariant::Slower,
            ClusterVariant::Turned,
            ClusterVariant::Remade,
        ]);
        let lacks = draft.rng.index(nodes);
        let at = draft.draw_fault_time();
        for node in 0..nodes {
            if bad != ClusterVariant::Remade || node != lacks {
                draft.add_command(at, node, OperatorCommand::Stage(bad));
            }
        }
        let by = draft.rng.index(nodes);
        draft.add_command(at + secs(1), by, OperatorCommand::Adopt(bad));
        draft.plan.healed = at + secs(6);
    },
    judge: |plan, facts, story| {
        let staged =
            |wish: OperatorCommand| matches!(wish, OperatorCommand::Stage(ClusterVariant::Remade));
        for asked in &facts.requests {
            let agreed = staged(asked.wish);
            expect(asked.agreed == Some(agreed), || {
                format!("{:?} at node{}: {:?}", asked.wish, asked.machine + 1, asked.agreed)
            })?;
        }
        expect(facts.adopted.is_empty(), || "the file was activated".into())?;
        expect_untouched(plan, facts, story, &[])
    },
};

/// First both keys are accepted, then the new one signs, then it is the only one. Frames get lost
/// meanwhile.
pub(super) const KEY_ROTATION: Scenario = Scenario {
    name: "key-rotation",
    make: |draft| {
        draw_cluster(draft);
        add_light_loss(draft);
        let mut at = draft.draw_fault_time() + secs(3);
        for file in [ClusterVariant::BothKeys, ClusterVariant::Turned, ClusterVariant::NewKey] {
            let by = draft.rng.index(draft.plan.cluster.nodes);
            at = add_file_change(draft, at, file, by) + secs(2);
        }
        draft.plan.healed = at + secs(2);
    },
    judge: |plan, facts, story| {
        for file in [ClusterVariant::BothKeys, ClusterVariant::Turned, ClusterVariant::NewKey] {
            expect_adopted(plan, facts, file, ms(1500))?;
        }
        // A node that did not accept a heartbeat would log an alert.
        expect_untouched(plan, facts, story, &[])
    },
};

/// The coordinator or another node dies during the change. It returns with the old file, and gets
/// the new one again.
pub(super) const RELOAD_COORDINATOR_DIES: Scenario = Scenario {
    name: "reload-coordinator-dies",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 3, 4, 5]);
        draft.set_cluster(nodes, Policy::Quorum);
        let groups = draft.rng.pick(&[1, 2]);
        let prefer = |first| (0..nodes).map(|n| (first + n) % nodes).collect();
        draft.plan.cluster.groups = (0..groups)
            .map(|first| GroupPlan { prefer: prefer(first), ..GroupPlan::default() })
            .collect();
        draft.plan.patience = Some(ms(500));
        let who = if draft.rng.chance(700) { 0 } else { draft.rng.index(nodes) };
        let by = (who + 1 + draft.rng.index(nodes - 1)) % nodes;
        let at = draft.draw_fault_time();
        let at = add_file_change(draft, at, ClusterVariant::Remade, by);
        let moment = draft.rng.time(ms(0), ms(350));
        let dead = draft.rng.time(ms(1), ms(1500));
        draft.add_fault(at + moment, ms(0), Fault::Crash(who, dead));
        let again = at + secs(14);
        draft.add_command(again, who, OperatorCommand::Stage(ClusterVariant::Remade));
        draft.plan.healed = again + secs(1);
    },
    judge: |plan, facts, _| {
        let hash = cluster::cluster(&plan.cluster, ClusterVariant::Remade).file_hash();
        let crashed = plan.episodes.iter().find_map(|episode| match episode.fault {
            Fault::Crash(who, _) => Some((who, episode.from)),
            _ => None,
        });
        let Some((who, at)) = crashed else {
            // The shrinker removed the crash.
            return Ok(());
        };
        let within = view_settle_time(plan) + multi_node_takeover_bound(plan) + ms(1500);
        for machine in 0..plan.cluster.nodes {
            let mut all = facts.adopted.iter();
            let found = all.rfind(|fact| (fact.machine, fact.hash) == (machine, hash));
            let limit = if machine == who { plan.healed } else { at + within };
            expect(found.is_some_and(|fact| fact.at <= limit), || {
                format!("node{} should run the new file: {found:?}", machine + 1)
            })?;
        }
        Ok(())
    },
};
