//! Settings of operators and of the file that concern failures: maintenance, unmanaged groups,
//! standby, quarantine, thresholds, failed stops; and clones.
//!
//! Judged by which machines had the VIPs and which were reset, whatever the nodes report.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs};
use super::{Scenario, Verdict, expect, multi_node_takeover_bound, view_settle_time};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{Fault, GroupPlan, OperatorCommand, Plan, Policy};

/// Three nodes and two groups: www prefers node1, www2 prefers node2.
fn use_two_groups(draft: &mut PlanBuilder) {
    draft.set_cluster(3, Policy::Quorum);
    draft.plan.cluster.groups = [vec![0, 1, 2], vec![1, 2, 0]]
        .map(|prefer| GroupPlan { prefer, ..GroupPlan::default() })
        .to_vec();
    draft.plan.cluster.auto_failback = false;
}

/// When an operator gave this command.
fn command_time(plan: &Plan, wish: OperatorCommand) -> At {
    let mut episodes = plan.episodes.iter();
    let found = episodes
        .find(|episode| matches!(episode.fault, Fault::Operator(_, given) if given == wish));
    found.map_or(Duration::MAX, |episode| episode.from)
}

/// When power was cut, and at which machine.
fn power_cut(plan: &Plan) -> (At, usize) {
    let cuts = plan.episodes.iter().find_map(|episode| match episode.fault {
        Fault::PowerCut(who) => Some((episode.from, who)),
        _ => None,
    });
    cuts.unwrap_or_default()
}

/// Checks that all commands were accepted.
fn expect_all_accepted(facts: &RunResults) -> Verdict {
    let refused = facts.requests.iter().find(|request| request.agreed == Some(false));
    expect(refused.is_none(), || format!("refused: {refused:?}"))
}

/// Checks that no tenure of a group began within this time.
fn expect_no_start(facts: &RunResults, group: usize, from: At, until: At) -> Verdict {
    let first = facts.tenures_begun(group, from, until).next();
    expect(first.is_none(), || format!("group {} was started: {first:?}", group + 1))
}

/// Checks that a group has a holder at this time, other than the dead node.
fn expect_running_at(facts: &RunResults, group: usize, at: At, dead: usize) -> Verdict {
    let holder = facts.holder(group, at);
    expect(holder.is_some_and(|holder| holder != dead), || {
        format!("group {} should run: {holder:?}", group + 1)
    })
}

/// During maintenance, a node dies with its group, and the other group's service fails more often
/// than allowed. Nothing happens about either until maintenance is over.
pub(super) const MAINTENANCE: Scenario = Scenario {
    name: "maintenance",
    make: |draft| {
        use_two_groups(draft);
        draft.plan.cluster.migration_threshold = 1;
        let at = draft.draw_fault_time();
        let dead = draft.rng.index(2);
        let alive = draft.rng.pick(&[1 - dead, 2]);
        let by = draft.rng.index(3);
        draft.add_command(at, by, OperatorCommand::Maintenance(true));
        let cut = at + draft.rng.time(ms(600), secs(2));
        draft.add_fault(cut, secs(14), Fault::PowerCut(dead));
        let crash = at + draft.rng.time(ms(600), secs(4));
        draft.add_fault(crash, ms(0), Fault::ServiceCrash(1 - dead));
        let over = at + secs(7) + draft.rng.time(ms(0), secs(1));
        draft.add_command(over, alive, OperatorCommand::Maintenance(false));
    },
    judge: |plan, facts, _| {
        expect_all_accepted(facts)?;
        let (_, dead) = power_cut(plan);
        let on = command_time(plan, OperatorCommand::Maintenance(true));
        let off = command_time(plan, OperatorCommand::Maintenance(false));
        for group in 0..2 {
            expect_no_start(facts, group, on, off)?;
        }
        expect_running_at(facts, dead, off + multi_node_takeover_bound(plan), dead)?;
        let begun = facts.tenures_begun(1 - dead, on, plan.healed).count();
        expect(begun == 0, || format!("group {}, which was healthy again, moved", 2 - dead))
    },
};

/// One group is unmanaged. Both nodes with a group die one after the other. No node takes over the
/// unmanaged group until it is managed again.
pub(super) const UNMANAGED: Scenario = Scenario {
    name: "unmanaged",
    make: |draft| {
        use_two_groups(draft);
        let at = draft.draw_fault_time();
        let group = draft.rng.index(2);
        let by = draft.rng.index(3);
        draft.add_command(at, by, OperatorCommand::Manage(group, false));
        let cut = at + draft.rng.time(ms(600), secs(2));
        draft.add_fault(cut, secs(12), Fault::PowerCut(group));
        let over = cut + secs(6) + draft.rng.time(ms(0), secs(1));
        let by = draft.rng.pick(&[1 - group, 2]);
        draft.add_command(over, by, OperatorCommand::Manage(group, true));
    },
    judge: |plan, facts, _| {
        expect_all_accepted(facts)?;
        let (_, group) = power_cut(plan);
        let on = command_time(plan, OperatorCommand::Manage(group, false));
        let off = command_time(plan, OperatorCommand::Manage(group, true));
        expect_no_start(facts, group, on, off)?;
        expect_running_at(facts, group, off + multi_node_takeover_bound(plan), group)?;
        expect_no_start(facts, 1 - group, on, plan.healed)
    },
};

/// A node dies three times in a row, or restarts in order once in between. After the third death
/// its group does not fail back to it until an operator puts it online.
pub(super) const QUARANTINE: Scenario = Scenario {
    name: "quarantine",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        let who = draft.rng.index(3);
        let prefer = (0..3).map(|n| (who + n) % 3).collect();
        draft.plan.cluster.groups = vec![GroupPlan { prefer, ..GroupPlan::default() }];
        draft.plan.cluster.auto_failback = true;
        draft.plan.cluster.quarantine = Some((3, secs(60)));
        let orderly = draft.rng.chance(300).then(|| draft.rng.index(3));
        let mut at = draft.draw_fault_time() + secs(4);
        for n in 0..3 {
            let lasts = draft.rng.time(ms(700), secs(2));
            if orderly == Some(n) {
                draft.add_command(at, who, OperatorCommand::Reboot);
            } else {
                let fault = draft.rng.pick(&[Fault::PowerCut(who), Fault::Crash(who, ms(300))]);
                draft.add_fault(at, lasts, fault);
            }
            at += secs(12) + draft.rng.time(ms(0), secs(2));
        }
        let by = draft.rng.pick(&[(who + 1) % 3, (who + 2) % 3]);
        draft.add_command(at + secs(3), by, OperatorCommand::Online(who));
        draft.plan.healed = at + secs(3) + ms(10);
        draft.plan.calm = secs(8);
    },
    judge: |plan, facts, _| {
        let who = plan.cluster.prefer(0)[0];
        let deaths = plan
            .episodes
            .iter()
            .filter(|episode| matches!(episode.fault, Fault::PowerCut(_) | Fault::Crash(..)));
        let deaths: Vec<At> = deaths.map(|episode| episode.from).collect();
        let online = command_time(plan, OperatorCommand::Online(who));
        let last = deaths[deaths.len() - 1];
        let mut back = facts.tenures_begun(0, last + ms(1), online);
        let back = back.find(|tenure| tenure.machine == who);
        let due = deaths.len() < 3;
        expect(back.is_some() == due, || {
            format!("{} deaths, and the group came home: {back:?}", deaths.len())
        })?;
        let end = facts.converged.unwrap_or(plan.healed);
        let holder = facts.holder(0, end);
        expect(holder == Some(who), || {
            format!("the node was put online, and the group is at {holder:?}")
        })
    },
};

/// A node is put on standby while others die or are cut off. Its groups leave it once another node
/// can run them, and it takes none until it is put online.
pub(super) const STANDBY_AMID_FAULTS: Scenario = Scenario {
    name: "standby-amid-faults",
    make: |draft| {
        use_two_groups(draft);
        let at = draft.draw_fault_time() + secs(1);
        let out = draft.rng.index(2);
        let other = draft.rng.pick(&[1 - out, 2]);
        let lasts = draft.rng.time(ms(300), secs(6));
        let fault = draft.rng.pick(&[
            Fault::PowerCut(other),
            Fault::Pause(other),
            Fault::Stall(other),
            Fault::Cut(crate::plan::Wire::Lan(other)),
        ]);
        let from = (at + draft.rng.time(ms(0), secs(2))).saturating_sub(secs(1));
        draft.add_fault(from, lasts, fault);
        let by = draft.rng.pick(&[out, 3 - out - other]);
        draft.add_command(at, by, OperatorCommand::Standby(out));
        draft.add_command(at + secs(14), by, OperatorCommand::Online(out));
    },
    judge: |plan, facts, _| {
        expect_all_accepted(facts)?;
        let out = |episode: &crate::plan::ScheduledFault| match episode.fault {
            Fault::Operator(_, OperatorCommand::Standby(out)) => Some(out),
            _ => None,
        };
        let out = plan.episodes.iter().find_map(out).unwrap_or_default();
        let from = command_time(plan, OperatorCommand::Standby(out));
        let until = command_time(plan, OperatorCommand::Online(out));
        for group in 0..2 {
            let mut begun = facts.tenures_begun(group, from + ms(500), until);
            let begun = begun.find(|tenure| tenure.machine == out);
            expect(begun.is_none(), || {
                format!("node{} took group {}: {begun:?}", out + 1, group + 1)
            })?;
            let holder = facts
                .holder(group, from + view_settle_time(plan) + multi_node_takeover_bound(plan));
            expect(holder.is_some_and(|holder| holder != out), || {
                format!("group {} is at {holder:?}", group + 1)
            })?;
        }
        Ok(())
    },
};

/// The service fails as often as allowed on one node and then on the other. It stays on the second
/// node, and leaves it when the first one's failures have expired.
pub(super) const FAILURES_FORGOTTEN: Scenario = Scenario {
    name: "failures-forgotten",
    make: |draft| {
        draft.plan.cluster.auto_failback = false;
        draft.plan.cluster.migration_threshold = 2;
        draft.plan.cluster.failure_timeout = secs(16);
        let at = draft.draw_fault_time();
        let mut late = || draft.rng.time(ms(0), ms(500));
        let times = [at, at + secs(2) + late()];
        let moved = times[1] + secs(2) + late();
        let again = [moved, moved + secs(2) + late()];
        for (machine, times) in [(0, times), (1, again)] {
            for at in times {
                draft.add_fault(at, ms(0), Fault::ServiceCrash(machine));
            }
        }
        draft.plan.healed = again[1] + secs(22);
    },
    judge: |plan, facts, _| {
        let at = |n: usize| plan.episodes[n].from;
        let order: Vec<_> = facts.tenures_of(0).map(|tenure| tenure.machine).collect();
        expect(order == [0, 1, 0], || format!("the VIP was at {order:?}"))?;
        let tenures: Vec<_> = facts.tenures_of(0).collect();
        let moved = (at(1), at(1) + multi_node_takeover_bound(plan));
        let left = tenures[1].from;
        expect((moved.0..moved.1).contains(&left), || {
            format!("it moved at {left:?}, due from {moved:?}")
        })?;
        let due = at(1) + plan.cluster.failure_timeout;
        let back = tenures[2].from;
        expect(back + ms(200) >= due && back <= due + multi_node_takeover_bound(plan), || {
            format!("it came back at {back:?}, due at {due:?}")
        })
    },
};

/// A service cannot be killed, and the file says to leave it alone then. No node takes over a group
/// with data. Otherwise the VIP moves without the service. The node keeps running, unless it is cut
/// off: then the others count on its reset.
pub(super) const STOP_BLOCKED: Scenario = Scenario {
    name: "stop-blocked",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        let guarded = draft.rng.chance(600);
        draft.plan.cluster.groups =
            vec![GroupPlan { prefer: vec![0, 1, 2], block: true, guarded, ..GroupPlan::default() }];
        draft.plan.cluster.auto_failback = false;
        let at = draft.draw_fault_time();
        let wish = draft.rng.pick(&[OperatorCommand::Move(1), OperatorCommand::Standby(0)]);
        draft.add_fault(at, secs(30), Fault::Unkillable(0));
        let by = draft.rng.index(3);
        draft.add_command(at + ms(300), by, wish);
        if draft.rng.chance(400) {
            let cut = at + secs(18) + draft.rng.time(ms(0), secs(2));
            draft.split(cut, secs(6), [0].into_iter().collect());
        }
    },
    judge: |plan, facts, _| {
        let guarded = plan.cluster.guarded(0);
        let stuck = &plan.episodes[0];
        let split = plan.episodes.iter().find_map(|episode| match episode.fault {
            Fault::Apart { .. } => Some(episode.from),
            _ => None,
        });
        let reset = facts.ends.iter().find(|end| end.machine == 0);
        let due = split.filter(|_| guarded);
        expect(reset.is_some() == due.is_some(), || {
            format!("node1 was reset: {reset:?}; guarded: {guarded}, cut off: {split:?}")
        })?;
        let until = due.unwrap_or(stuck.until);
        let taken = facts.tenures_begun(0, stuck.from, until).next();
        expect(taken.is_some() != guarded, || format!("guarded: {guarded}, taken over: {taken:?}"))
    },
};

/// An agent runs on every node, or on two of three. A node that is cut off keeps its agent,
/// although it stops everything else. Only the third node replaces the agent of a dead one, and the
/// return of that node moves nothing.
pub(super) const CLONES: Scenario = Scenario {
    name: "clones",
    make: |draft| {
        use_two_groups(draft);
        let everywhere = draft.rng.chance(500);
        draft.plan.cluster.agents = if everywhere { 3 } else { 2 };
        let at = draft.draw_fault_time();
        let who = draft.rng.index(3);
        if everywhere {
            draft.split(at, secs(6), [who].into_iter().collect());
        } else {
            draft.add_fault(at, secs(9), Fault::PowerCut(who));
        }
    },
    judge: |plan, facts, _| {
        let agents = plan.cluster.group_count();
        let from = plan.episodes[0].from;
        let ran = |machine: usize| {
            let mut tenures = facts.tenures_of(agents);
            tenures.any(|tenure| tenure.machine == machine && tenure.from < from)
        };
        let ended = facts.tenures_of(agents).filter(|tenure| tenure.until.is_some());
        let ended: Vec<_> = ended.map(|tenure| tenure.machine).collect();
        let begun = facts.tenures_begun(agents, from, Duration::MAX);
        let begun: Vec<_> = begun.map(|tenure| (tenure.machine, tenure.from)).collect();
        let (_, who) = power_cut(plan);
        let died = plan.cluster.agents == 2 && ran(who);
        if !died {
            return expect(ended.is_empty() && begun.is_empty(), || {
                format!("no agent was concerned: ended on {ended:?}, begun {begun:?}")
            });
        }
        let third = (0..3).find(|node| !ran(*node));
        let by = from + multi_node_takeover_bound(plan);
        let right = ended == [who] && begun.len() == 1;
        expect(right && Some(begun[0].0) == third && begun[0].1 < by, || {
            format!("ended on {ended:?}, begun {begun:?}, due on {third:?} by {by:?}")
        })
    },
};
