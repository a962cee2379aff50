//! Scenarios with a witness, in a pair or between two halves.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs, timing};
use super::{
    Scenario, expect, expect_takeover, expect_undisturbed, first_fault_at,
    multi_node_takeover_bound, no_extra_checks,
};
use crate::plan::{CutScope, Direction, Fault, MachineSet, Plan, Policy, Wire, WireQuality};

/// A pair with a witness whose clock is not much better than theirs.
pub(super) fn use_witness_pair(draft: &mut PlanBuilder) {
    draft.set_cluster(2, Policy::Witness);
    draft.plan.patience = Some(ms(500));
    let rng = &mut draft.rng;
    draft.plan.cluster.witness_ppm = i64::try_from(rng.range(0, 18_000)).unwrap_or(0) - 9_000;
    draft.plan.cluster.hold_off = rng.time(ms(1000), secs(4));
}

/// Nothing passes between a machine and the witness.
fn witness_cut(machine: usize, way: Direction) -> Fault {
    Fault::Apart {
        these: MachineSet::only(machine),
        those: MachineSet::WITNESS,
        way,
        on: CutScope::Lan,
    }
}

/// Time from a split to the service of the other node, if the holder also lost the witness. The
/// witness's grant to the holder must expire first.
fn witness_bound(plan: &Plan) -> Duration {
    multi_node_takeover_bound(plan) + timing(plan).deadtime
}

/// A node loses power, and the survivor has the witness's grant.
pub(super) const WITNESS_POWER_LOSS: Scenario = Scenario {
    name: "witness-power-loss",
    make: |draft| {
        use_witness_pair(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(8), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_takeover(plan, facts, witness_bound(plan)),
};

/// Only the witness disappears. Nothing happens.
pub(super) const WITNESS_LOST: Scenario = Scenario {
    name: "witness-lost",
    make: |draft| {
        use_witness_pair(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(100), secs(20));
        let fault = draft.rng.pick(&[
            Fault::Cut(Wire::Witness),
            Fault::Mute(Wire::Witness, Direction::Both),
            Fault::WitnessDark,
            Fault::WitnessPause,
            Fault::WitnessStall,
        ]);
        draft.add_fault(at, lasts, fault);
    },
    judge: super::expect_undisturbed,
};

/// The nodes do not hear each other, and the witness forgets its grants at any moment of the split,
/// more than once.
pub(super) const WITNESS_RESTARTS: Scenario = Scenario {
    name: "witness-restarts",
    make: |draft| {
        use_witness_pair(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(3), secs(14));
        draft.split(at, lasts, MachineSet::only(0));
        for _ in 0..draft.rng.range(1, 3) {
            let from = at - ms(500) + draft.rng.time(ms(0), lasts);
            let dark = draft.rng.time(ms(10), ms(1500));
            let fault = draft.rng.pick(&[
                Fault::WitnessDark,
                Fault::WitnessDark,
                Fault::WitnessPause,
                Fault::WitnessStall,
            ]);
            draft.add_fault(from, dark, fault);
        }
        if draft.rng.chance(500) {
            // The holder loses the witness too.
            let late = draft.rng.time(ms(0), lasts);
            draft.add_fault(at + late, lasts, witness_cut(0, Direction::Both));
            // A restart just then leaves it a lease of which the witness knows nothing.
            draft.add_fault(at + late, ms(10), Fault::WitnessDark);
        }
    },
    judge: no_extra_checks,
};

/// The nodes do not hear each other. The one that reaches the witness serves.
pub(super) const WITNESS_AND_SPLIT: Scenario = Scenario {
    name: "witness-and-split",
    make: |draft| {
        use_witness_pair(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(5), secs(14));
        draft.split(at, lasts, MachineSet::only(0));
        match draft.rng.below(4) {
            0 | 1 => {
                let way = draft.rng.pick(&[Direction::Both, Direction::Out, Direction::In]);
                let who = draft.rng.index(2);
                draft.add_fault(at, lasts, witness_cut(who, way));
            }
            2 => draft.add_fault(at, lasts, Fault::Cut(Wire::Witness)),
            _ => {}
        }
    },
    judge: |plan, facts, _| {
        let late = plan.episodes[0].until - ms(20);
        let holders: Vec<_> = facts.holders(0, late).collect();
        let fault = plan.episodes.get(1).map(|episode| episode.fault);
        let due: &[usize] = match fault {
            Some(Fault::Cut(_)) => &[],
            Some(Fault::Apart { these, .. }) if these.has(0) => &[1],
            // The present holder goes on.
            _ => &[0],
        };
        expect(holders == due, || format!("{holders:?} hold the VIP in the end, {due:?} should"))?;
        let begun = facts.tenures_begun(0, first_fault_at(plan), late).count();
        let moved = usize::from(due == [1]);
        expect(begun == moved, || format!("{begun} tenures began, {moved} were due"))
    },
};

/// The nodes do not hear each other, and the node that reaches the witness changes faster than a
/// lease.
pub(super) const WITNESS_SWINGS: Scenario = Scenario {
    name: "witness-swings",
    make: |draft| {
        use_witness_pair(draft);
        let at = draft.draw_fault_time();
        let mut from = at;
        for _ in 0..draft.rng.range(2, 8) {
            let lasts = draft.rng.time(ms(50), ms(2500));
            for who in 0..2 {
                if draft.rng.chance(500) {
                    let way = draft.rng.pick(&[Direction::Both, Direction::In, Direction::Out]);
                    draft.add_fault(from, lasts, witness_cut(who, way));
                }
            }
            from += lasts;
        }
        if draft.rng.chance(300) {
            let dark = draft.rng.time(ms(10), ms(800));
            let late = draft.rng.time(ms(0), from - at);
            draft.add_fault(at + late, dark, Fault::WitnessDark);
        }
        if draft.rng.chance(300) {
            let late = draft.rng.time(ms(0), from - at);
            let who = draft.rng.index(2);
            let fault =
                draft.rng.pick(&[Fault::Crash(who, ms(20)), Fault::Pause(who), Fault::Stall(who)]);
            let lasts = draft.rng.time(ms(50), ms(1500));
            draft.add_fault(at + late, lasts, fault);
        }
        let mut split = at;
        while split < from {
            let lasts = draft.rng.time(ms(200), secs(4));
            draft.split(split, lasts, MachineSet::only(0));
            split += lasts + draft.rng.time(ms(0), ms(400));
        }
    },
    judge: no_extra_checks,
};

/// Two halves of two nodes each, and a witness that votes for one of them.
pub(super) const WITNESS_EVEN_SPLIT: Scenario = Scenario {
    name: "witness-even-split",
    make: |draft| {
        draft.set_cluster(4, Policy::Witness);
        draft.plan.patience = Some(ms(500));
        draft.plan.cluster.hold_off = draft.rng.time(ms(1000), secs(4));
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(5), secs(12));
        let half: MachineSet = draft.draw_nodes(4, 2).into_iter().collect();
        draft.split(at, lasts, half);
        if draft.rng.chance(400) {
            // One half does not reach the witness.
            let fault = Fault::Apart {
                these: half,
                those: MachineSet::WITNESS,
                way: Direction::Both,
                on: CutScope::Lan,
            };
            draft.add_fault(at, lasts, fault);
        }
    },
    judge: |plan, facts, _| {
        let late = plan.episodes[0].until - ms(20);
        let holders: Vec<_> = facts.holders(0, late).collect();
        let blind = plan.episodes.get(1).map(|episode| match episode.fault {
            Fault::Apart { these, .. } => these,
            _ => MachineSet::default(),
        });
        let right = holders.len() == 1 && !blind.unwrap_or_default().has(holders[0]);
        expect(right, || {
            format!("{holders:?} hold the VIP in the end, {blind:?} do not reach the witness")
        })
    },
};

/// The standby dies beside a distant witness. Either the status has warned of that, or clients
/// notice nothing.
pub(super) const WITNESS_FAR: Scenario = Scenario {
    name: "witness-far",
    make: |draft| {
        use_witness_pair(draft);
        draft.set_profile("prompt");
        let delay = draft.rng.time(ms(5), ms(90));
        draft.plan.wires.push((Wire::Witness, WireQuality { delay, ..Default::default() }));
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(3), Fault::PowerCut(1));
    },
    judge: |plan, facts, story| {
        if facts.slow_witness {
            expect(plan.wires[0].1.delay > ms(35), || "a near witness counts as slow".into())
        } else {
            expect_undisturbed(plan, facts, story)
        }
    },
};
