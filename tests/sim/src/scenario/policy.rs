//! Rules between groups: capacity, colocation and order, while nodes fail.
//!
//! The tenures show whether the rules were kept, whatever the nodes report.

use crate::facts::RunResults;
use crate::plan::{Fault, GroupPlan, OperatorCommand, Plan, Policy, Rule};
use crate::rng::Rng;

use super::draft::{PlanBuilder, ms, secs};
use super::{Scenario, Verdict, draft, expect, first_fault_at, multi_node_takeover_bound};

/// Random rules between the first two groups of a cluster in which this many nodes run groups.
pub(super) fn draw_rules(rng: &mut Rng, runners: usize) -> Vec<Rule> {
    let must = rng.chance(500);
    let after = Rule::After { first: 0, then: 1, must };
    let colocation =
        [Rule::Affinity(1, 0), Rule::Worth(1, 0, 100), Rule::Worth(1, 0, -100), Rule::Apart(1, 0)];
    // Groups that must be apart need two nodes, and a third one while one is gone.
    let kinds = if runners > 2 { 4 } else { 3 };
    let colocation = colocation[rng.index(kinds)];
    match rng.below(3) {
        0 => vec![after],
        1 => vec![colocation],
        _ => vec![colocation, after],
    }
}

/// Checks that the rules were kept at all times.
pub(super) fn expect_rules_kept(plan: &Plan, facts: &RunResults) -> Verdict {
    for rule in &plan.cluster.rules {
        match *rule {
            Rule::Apart(one, other) => expect_apart(facts, one, other)?,
            Rule::After { first, then, must: true } => expect_in_order(plan, facts, first, then)?,
            Rule::Affinity(..) | Rule::Worth(..) | Rule::After { must: false, .. } => {}
        }
    }
    Ok(())
}

/// Checks that two groups were never on one machine.
fn expect_apart(facts: &RunResults, one: usize, other: usize) -> Verdict {
    for tenure in facts.tenures_of(one) {
        let met = facts.tenures_of(other).find(|met| {
            let begins_before_end = tenure.until.is_none_or(|until| met.from < until);
            let ends_after_begin = met.until.is_none_or(|until| tenure.from < until);
            met.machine == tenure.machine && begins_before_end && ends_after_begin
        });
        expect(met.is_none(), || {
            format!("groups {} and {} were both on node{}", one + 1, other + 1, tenure.machine + 1)
        })?;
    }
    Ok(())
}

/// Checks that a group was started only while the one that it needs ran, as far as the nodes could
/// know. That one's holder may have died within the last deadtime, or be behind a cut.
fn expect_in_order(plan: &Plan, facts: &RunResults, first: usize, then: usize) -> Verdict {
    // A node that stalls carries a decision out later.
    let standstills = plan.episodes.iter().filter(|episode| {
        matches!(episode.fault, Fault::Pause(_) | Fault::Stall(_) | Fault::Stuck(_))
    });
    let tolerance = standstills.fold(draft::timing(plan).deadtime * 2, |sum, episode| {
        sum + (episode.until - episode.from)
    });
    for tenure in facts.tenures_of(then) {
        let ran = facts.tenures_of(first).any(|ran| {
            let begun = ran.from <= tenure.from;
            begun && ran.until.is_none_or(|until| tenure.started <= until + tolerance)
        });
        expect(ran, || {
            format!(
                "group {} began at {:?}, and group {} did not run",
                then + 1,
                tenure.from,
                first + 1
            )
        })?;
    }
    Ok(())
}

/// Three nodes serve a group each, and the spare has room for one. Two nodes fail one after the
/// other. The spare runs the more important group, whichever failed first.
pub(super) const SPARE_HAS_ROOM: Scenario = Scenario {
    name: "spare-has-room",
    make: |draft| {
        draft.set_cluster(4, Policy::Quorum);
        draft.plan.cluster.votes = vec![1, 1, 1, 2];
        draft.plan.cluster.auto_failback = true;
        draft.plan.cluster.capacity = Some(1);
        let first = draft.rng.index(3);
        let priority = |node: usize| i16::try_from((node + first) % 3).unwrap_or(0);
        draft.plan.cluster.groups = (0..3)
            .map(|node| GroupPlan {
                prefer: vec![node, 3],
                priority: priority(node),
                weight: 1,
                ..GroupPlan::default()
            })
            .collect();
        draft.plan.calm = secs(8);
        let at = draft.draw_fault_time() + secs(4);
        let fail = draft.draw_nodes(3, 2);
        draft.add_fault(at, secs(12), Fault::PowerCut(fail[0]));
        draft.add_fault(at + secs(5), secs(7), Fault::PowerCut(fail[1]));
    },
    judge: |plan, facts, _| {
        let bound = multi_node_takeover_bound(plan) + secs(1);
        let failed = |at: usize| match plan.episodes[at].fault {
            Fault::PowerCut(group) => group,
            _ => 0,
        };
        let one = failed(0);
        let two = failed(1);
        let at = |episode: usize| plan.episodes[episode].from + bound;
        let holder = facts.holder(one, at(0));
        expect(holder == Some(3), || {
            format!("the spare should have group {}: {holder:?}", one + 1)
        })?;
        let groups = &plan.cluster.groups;
        let (winner, out) =
            if groups[one].priority > groups[two].priority { (one, two) } else { (two, one) };
        let holders = (facts.holder(winner, at(1)), facts.holder(out, at(1)));
        expect(holders == (Some(3), None), || {
            format!("the spare has room for group {} only: {holders:?}", winner + 1)
        })?;
        let third = 3 - one - two;
        let begun = facts.tenures_begun(third, plan.episodes[0].from, plan.healed);
        let begun = begun.count();
        expect(begun == 0, || format!("group {} was disturbed", third + 1))
    },
};

/// Two groups must never run on one node. Random nodes fail, or lose their cables, again and again.
pub(super) const APART: Scenario = Scenario {
    name: "apart",
    make: |draft| {
        use_rules(draft, vec![Rule::Apart(1, 0)]);
        add_node_faults(draft);
    },
    judge: |plan, facts, _| expect_rules_kept(plan, facts),
};

/// A group runs only on the node of another one and starts after it. Random nodes fail.
pub(super) const TOGETHER_IN_ORDER: Scenario = Scenario {
    name: "together-in-order",
    make: |draft| {
        let after = Rule::After { first: 0, then: 1, must: true };
        use_rules(draft, vec![Rule::Affinity(1, 0), after]);
        add_node_faults(draft);
    },
    judge: |plan, facts, _| {
        expect_rules_kept(plan, facts)?;
        let end = facts.converged.unwrap_or(plan.healed);
        let holders = (facts.holder(0, end), facts.holder(1, end));
        expect(holders.0 == holders.1, || format!("they should be together: {holders:?}"))
    },
};

/// Each of three groups needs the one before it. Only the first is moved, so the others must stop
/// for it.
pub(super) const CHAIN_MOVES: Scenario = Scenario {
    name: "chain-moves",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        let file = &mut draft.plan.cluster;
        file.groups = vec![GroupPlan { prefer: vec![0, 1, 2], ..GroupPlan::default() }; 3];
        file.rules =
            [0, 1].map(|first| Rule::After { first, then: first + 1, must: true }).to_vec();
        let at = draft.draw_fault_time() + secs(4);
        draft.add_command(at, 0, OperatorCommand::Move(1));
        draft.plan.healed = at + secs(8);
    },
    judge: |plan, facts, _| {
        expect_rules_kept(plan, facts)?;
        let holders = [0, 1, 2].map(|group| facts.holder(group, plan.healed));
        expect(holders == [1, 0, 0].map(Some), || format!("the groups are at {holders:?}"))
    },
};

/// The preferred node returns, and its group follows once, after the delay.
pub(super) const FAILBACK_DELAYED: Scenario = Scenario {
    name: "failback-delayed",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.cluster.groups = vec![GroupPlan {
            prefer: vec![0, 1, 2],
            delay: Some(secs(10)),
            ..GroupPlan::default()
        }];
        draft.plan.calm = secs(16);
        // The time to settle is calculated from deadtime, without the delay.
        draft.set_profile("default");
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(2), secs(6));
        draft.add_fault(at, lasts, Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        let holders: Vec<_> = facts.tenures.iter().map(|tenure| tenure.machine).collect();
        expect(holders.len() == 3 && holders[0] == 0 && holders[2] == 0, || {
            format!("the VIP was at {holders:?}")
        })?;
        let back = plan.healed.max(first_fault_at(plan));
        let waited = facts.tenures[2].from.saturating_sub(back);
        expect(waited >= secs(10), || format!("it returned after {waited:?}"))
    },
};

/// Two groups on three to five nodes, with these rules.
fn use_rules(draft: &mut PlanBuilder, rules: Vec<Rule>) {
    let nodes = draft.rng.pick(&[3, 3, 4, 5]);
    draft.set_cluster(nodes, Policy::Quorum);
    let prefer = |first: usize| (0..nodes).map(|n| (first + n) % nodes).collect();
    draft.plan.cluster.groups = [0, draft.rng.index(nodes)]
        .map(|first| GroupPlan { prefer: prefer(first), ..GroupPlan::default() })
        .to_vec();
    draft.plan.cluster.rules = rules;
    draft.plan.patience = Some(ms(500));
}

/// Two to four faults of nodes and cables, one after the other or at once.
fn add_node_faults(draft: &mut PlanBuilder) {
    let nodes = draft.plan.cluster.nodes;
    let mut at = draft.draw_fault_time();
    for _ in 0..draft.rng.range(2, 4) {
        let who = draft.rng.index(nodes);
        let lasts = draft.rng.time(ms(400), secs(6));
        let fault = draft.rng.pick(&[Fault::PowerCut(who), Fault::Pause(who), Fault::Stall(who)]);
        draft.add_fault(at, lasts, fault);
        at += draft.rng.time(ms(0), secs(5));
    }
}
