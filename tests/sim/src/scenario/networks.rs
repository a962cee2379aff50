//! Scenarios of real networks at real sizes: UDP heartbeats, a second LAN, and 64 groups.

use core::time::Duration;

use super::draft::{ms, secs};
use super::{Scenario, expect, first_fault_at, multi_node_takeover_bound};
use crate::cluster::GROUPS;
use crate::plan::{Fault, GroupPlan, Policy, Wire};

/// The only path is UDP, on a switch that drops kodo's EtherType from the start. Then the active
/// node fails.
pub(super) const UDP_PATH: Scenario = Scenario {
    name: "udp-path",
    make: |draft| {
        match draft.rng.pick(&[2, 3, 5]) {
            2 => draft.set_cluster(2, Policy::Witness),
            nodes => draft.set_cluster(nodes, Policy::Quorum),
        }
        let file = &mut draft.plan.cluster;
        file.udp = true;
        file.private = false;
        file.baud = None;
        let at = draft.draw_fault_time();
        let faults = [Fault::PowerCut(0), Fault::Cut(Wire::Lan(0)), Fault::Pause(0)];
        let fault = draft.rng.pick(&faults);
        draft.add_fault(ms(1), at + secs(6), Fault::EatHeartbeats);
        draft.add_fault(at, secs(6), fault);
    },
    judge: |plan, facts, _| {
        let from = plan.episodes[1].from;
        let before = facts.holder(0, from - ms(1));
        expect(before == Some(0), || format!("node1 should have had the VIP: {before:?}"))?;
        let bound = multi_node_takeover_bound(plan);
        let first = facts.tenures_begun(0, from, from + bound).next();
        expect(first.is_some_and(|tenure| tenure.machine != 0), || {
            format!("another node should have had the VIP within {bound:?}: {first:?}")
        })
    },
};

/// A gateway with a VIP on each of two LANs loses either LAN, or dies. Both VIPs move to one node.
pub(super) const TWO_LANS: Scenario = Scenario {
    name: "two-lans",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.cluster.inside = true;
        draft.plan.cluster.private = true;
        let at = draft.draw_fault_time();
        let inside = Fault::Cut(Wire::Private(0));
        let faults =
            [inside, inside, Fault::Cut(Wire::Lan(0)), Fault::PowerCut(0), Fault::Stall(0)];
        let fault = draft.rng.pick(&faults);
        draft.add_fault(at, secs(6), fault);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let bound = multi_node_takeover_bound(plan) + ms(150);
        let outside =
            facts.tenures_begun(0, from, from + bound).next().map(|tenure| tenure.machine);
        let inside = facts.inside.iter().find(|(at, ..)| (from..from + bound).contains(at));
        let inside = inside.map(|(_, machine, _)| *machine);
        expect(outside.is_some_and(|machine| machine != 0) && inside == outside, || {
            format!("both VIPs should have moved within {bound:?}: {outside:?} and {inside:?}")
        })
    },
};

/// 31 nodes run 64 groups, and one more is the spare of all. Their heartbeats need several frames.
pub(super) const MANY_GROUPS: Scenario = Scenario {
    name: "many-groups",
    make: |draft| {
        const SPARE: usize = 31;
        draft.set_cluster(SPARE + 1, Policy::Quorum);
        // The longest interval, because each heartbeat has 31 receivers.
        draft.set_profile("lab");
        let file = &mut draft.plan.cluster;
        file.private = false;
        file.pings = false;
        let group = |n| GroupPlan { prefer: vec![n % SPARE, SPARE], ..GroupPlan::default() };
        file.groups = (0..GROUPS).map(group).collect();
        for machine in &mut draft.plan.machines {
            // All are there for the first view, so that no group begins on the spare.
            machine.power_on = Some(Duration::ZERO);
            machine.boot = secs(1);
        }
        let at = draft.draw_fault_time();
        let who = draft.rng.index(SPARE);
        draft.add_fault(at, secs(4), Fault::PowerCut(who));
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let bound = multi_node_takeover_bound(plan);
        (0..GROUPS).try_for_each(|group| {
            let [home, spare] = plan.cluster.prefer(group)[..] else { unreachable!("two nodes") };
            let moves = plan.episodes[0].fault == Fault::PowerCut(home);
            let begun: Vec<_> = facts
                .tenures_begun(group, from, from + bound)
                .map(|tenure| tenure.machine)
                .collect();
            let before = facts.holder(group, from - ms(1));
            expect(
                before == Some(home)
                    && begun == moves.then_some(spare).into_iter().collect::<Vec<_>>(),
                || format!("group {group} ran on {before:?}, and then began on {begun:?}"),
            )
        })
    },
};
