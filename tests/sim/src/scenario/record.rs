//! Ordinary bad days of a mirrored volume, and the ways in which the arbiter's record could lie.
//!
//! The replication judges the data in every run: no old replica is ever written to.

use super::data::{pair_cut, replication_cut, with_volume, with_voters};
use super::draft::{PlanBuilder, ms, secs};
use super::{Scenario, Verdict, expect, fence, first_fault_at, witness};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{
    CutScope, Direction, Fault, MachineSet, OperatorCommand, Plan, ScheduledFault, Wire,
};

/// A pair with a witness, all with disks. Returns a time at which both replicas are recorded.
fn with_witness(draft: &mut PlanBuilder) -> At {
    witness::use_witness_pair(draft);
    use_recorded_volume(draft)
}

/// The same, or with a voter. Also returns the fault that powers the arbiter off.
fn with_arbiter(draft: &mut PlanBuilder) -> (At, Fault) {
    if draft.rng.chance(600) {
        return (with_witness(draft), Fault::WitnessDark);
    }
    with_voters(draft, 1);
    (use_recorded_volume(draft), Fault::PowerCut(2))
}

/// Adds a volume and state partitions. Returns a time at which both replicas are recorded.
fn use_recorded_volume(draft: &mut PlanBuilder) -> At {
    with_volume(draft);
    draft.plan.cluster.disks = true;
    draft.plan.cluster.witness_state = true;
    // Beyond three slow writes to state partitions.
    draft.draw_fault_time() + secs(14)
}

/// Checks that a machine serves and writes just before all faults end.
fn expect_serving_at_end(plan: &Plan, facts: &RunResults, due: usize) -> Verdict {
    let at = plan.healed - ms(100);
    let holder = facts.holder(0, at);
    expect(holder == Some(due), || format!("{holder:?} serves at the end, and {due} should"))?;
    let gap = facts.write_gaps.iter().find(|gap| (gap.start..gap.end).contains(&at));
    expect(gap.is_none(), || format!("no write in {gap:?}"))
}

/// Checks that only the faults have ended a machine's incarnation.
fn expect_no_reset(facts: &RunResults) -> Verdict {
    let reset = facts.ends.iter().find(|end| end.why != "power cut");
    expect(reset.is_none(), || format!("a machine went down: {reset:?}"))
}

/// Checks that the standby never serves while the faults last.
fn expect_no_move(plan: &Plan, facts: &RunResults) -> Verdict {
    let taken = facts
        .tenures_begun(0, first_fault_at(plan), plan.healed)
        .find(|tenure| tenure.machine == 1);
    expect(taken.is_none(), || format!("node2 has served: {taken:?}"))
}

/// One node dies while the arbiter is down. The other one serves when the arbiter is back.
pub(super) const VOLUME_ARBITER_DOWN: Scenario = Scenario {
    name: "volume-arbiter-down",
    make: |draft| {
        let (at, arbiter) = with_arbiter(draft);
        let dead = draft.rng.index(2);
        let lasts = draft.rng.time(secs(3), secs(90));
        draft.add_fault(at + secs(1), lasts + secs(25), Fault::PowerCut(dead));
        draft.add_fault(at, lasts, arbiter);
    },
    judge: |plan, facts, _| {
        let dies = |id| plan.episodes.iter().any(|episode| episode.fault == Fault::PowerCut(id));
        expect_no_reset(facts)?;
        expect_serving_at_end(plan, facts, usize::from(dies(0)))
    },
};

/// With fencing, the standby loses its power together with its BMC. One command ends the pause.
pub(super) const VOLUME_BMC_DOWN: Scenario = Scenario {
    name: "volume-bmc-down",
    make: |draft| {
        fence::use_fenced_pair(draft);
        let at = use_recorded_volume(draft);
        let waits = draft.rng.time(secs(10), secs(90));
        draft.add_fault(at, waits + secs(10), Fault::NoFence(1));
        draft.add_fault(at, waits + secs(10), Fault::PowerCut(1));
        draft.add_command(at + waits, 0, OperatorCommand::TakeoverAnyway);
    },
    judge: |plan, facts, _| {
        expect_no_reset(facts).and_then(|()| expect_serving_at_end(plan, facts, 0))
    },
};

/// All machines lose their power at once. The arbiter and either node return.
pub(super) const VOLUME_ONE_RETURNS: Scenario = Scenario {
    name: "volume-one-returns",
    make: |draft| {
        let (at, arbiter) = with_arbiter(draft);
        let survivor = draft.rng.index(2);
        draft.add_fault(at, secs(60), Fault::PowerCut(1 - survivor));
        draft.add_fault(at, secs(2), Fault::PowerCut(survivor));
        let lasts = draft.rng.time(ms(1), secs(20));
        draft.add_fault(at, lasts, arbiter);
    },
    judge: |plan, facts, _| {
        let stays_off = |episode: &ScheduledFault| episode.until > episode.from + secs(30);
        let survivor = plan
            .episodes
            .iter()
            .any(|episode| stays_off(episode) && episode.fault == Fault::PowerCut(0));
        expect_serving_at_end(plan, facts, usize::from(survivor))
    },
};

/// The disks of both replicas stall, as under one SAN, or only one of them.
pub(super) const VOLUME_DISKS_STALL: Scenario = Scenario {
    name: "volume-disks-stall",
    make: |draft| {
        let (at, _) = with_arbiter(draft);
        let lasts = draft.rng.time(secs(2), secs(170));
        for id in MachineSet(draft.rng.pick(&[0b11, 0b11, 0b01, 0b10])).iter() {
            draft.add_fault(at, lasts, Fault::StalledVolume(id));
        }
        draft.plan.healed = at + lasts + secs(10);
    },
    judge: |plan, facts, _| {
        expect_no_reset(facts)?;
        expect(facts.tenures.len() == 1, || format!("it was restarted: {:?}", facts.tenures))?;
        expect_serving_at_end(plan, facts, 0)
    },
};

/// The switch reboots. Its ports fail and return a few seconds apart.
pub(super) const VOLUME_SWITCH_REBOOTS: Scenario = Scenario {
    name: "volume-switch-reboots",
    make: |draft| {
        let (at, _) = with_arbiter(draft);
        draft.plan.cluster.private = true;
        for id in 0..draft.plan.cluster.nodes {
            let [from, until] = [at, at + secs(60)].map(|at| at + draft.rng.time(ms(0), secs(4)));
            draft.add_fault(from, until - from, Fault::Cut(Wire::Lan(id)));
        }
        draft.plan.healed = at + secs(75);
    },
    judge: |plan, facts, _| expect_no_reset(facts).and_then(|()| expect_no_move(plan, facts)),
};

/// The standby dies, and the witness loses its power about when it stores the claim. Then the
/// active node dies, and the other two boot.
pub(super) const RECORD_UNSYNCED: Scenario = Scenario {
    name: "record-unsynced",
    make: |draft| {
        let at = with_witness(draft);
        let dark = at + draft.rng.time(ms(100), ms(1600));
        draft.add_fault(at, secs(4), Fault::PowerCut(1));
        draft.add_fault(dark, secs(3), Fault::WitnessDark);
        draft.add_fault(dark + ms(200), secs(20), Fault::PowerCut(0));
    },
    judge: super::no_extra_checks,
};

/// The active node writes alone, the witness is reinstalled, and the active node dies.
pub(super) const RECORD_LOST: Scenario = Scenario {
    name: "record-lost",
    make: |draft| {
        let at = with_witness(draft);
        draft.add_fault(at, secs(30), replication_cut());
        draft.add_fault(at, secs(30), pair_cut());
        draft.add_fault(at + secs(4), secs(1), Fault::WitnessWiped);
        draft.add_fault(at + secs(12), secs(18), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_no_move(plan, facts),
};

/// The active node is frozen. The standby takes over, writes and dies. The first one gets the
/// lease.
pub(super) const RECORD_FROZEN_OVERTAKEN: Scenario = Scenario {
    name: "record-frozen-overtaken",
    make: |draft| {
        let at = with_witness(draft);
        let these = MachineSet::only(0);
        draft.add_fault(at, secs(30), pair_cut());
        draft.add_fault(
            at,
            secs(8),
            Fault::Apart {
                these,
                those: MachineSet::WITNESS,
                way: Direction::Both,
                on: CutScope::All,
            },
        );
        draft.add_fault(at + secs(6), secs(24), Fault::PowerCut(1));
        if draft.rng.chance(500) {
            draft.add_fault(at + secs(6), secs(1), Fault::WitnessWiped);
        }
    },
    judge: |plan, facts, _| {
        let again = facts
            .tenures_begun(0, first_fault_at(plan), plan.healed)
            .find(|tenure| tenure.machine == 0);
        expect(again.is_none(), || format!("node1 has served again: {again:?}"))
    },
};

/// The witness runs without its state directory while the standby dies, and later with it again.
pub(super) const RECORD_RETURNS: Scenario = Scenario {
    name: "record-returns",
    make: |draft| {
        let at = with_witness(draft);
        let dies = at + draft.rng.time(ms(0), secs(8));
        draft.add_fault(at, secs(20), Fault::WitnessWithoutState);
        if draft.rng.chance(500) {
            draft.add_fault(at, secs(20), Fault::HungDisk(1));
        }
        draft.add_fault(dies, at + secs(21) - dies, Fault::PowerCut(1));
        draft.add_fault(at + secs(19), secs(40), Fault::PowerCut(0));
    },
    judge: super::no_extra_checks,
};

/// The same, but the standby reboots first, and cannot read the right on its state partition. In
/// half of the runs the other node then reboots too.
pub(super) const RECORD_RETURNS_UNREAD: Scenario = Scenario {
    name: "record-returns-unread",
    make: |draft| {
        let at = with_witness(draft);
        draft.add_fault(at, secs(90), Fault::HungDisk(1));
        draft.add_fault(at, secs(90), Fault::WitnessWithoutState);
        draft.add_fault(at, secs(1), Fault::PowerCut(1));
        if draft.rng.index(2) == 0 {
            draft.add_fault(at + secs(35), secs(1), Fault::PowerCut(0));
        }
        draft.add_fault(at + secs(75), secs(16), Fault::PowerCut(1));
        draft.add_fault(at + secs(89), secs(50), Fault::PowerCut(0));
    },
    judge: super::no_extra_checks,
};

/// The witness and the standby are down, and an operator vouches for the other replica. The witness
/// is told when it returns. Then the active node dies, and the standby boots.
pub(super) const RECORD_AFTER_VOUCH: Scenario = Scenario {
    name: "record-after-vouch",
    make: |draft| {
        let at = with_witness(draft);
        draft.add_fault(at, secs(8), Fault::WitnessDark);
        draft.add_fault(at + secs(1), secs(24), Fault::PowerCut(1));
        draft.add_command(at + secs(5), 0, OperatorCommand::Vouch);
        draft.add_fault(at + secs(22), secs(40), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_no_move(plan, facts),
};

/// The witness is set back to a snapshot while the active node writes alone, which then dies.
pub(super) const RECORD_FROM_SNAPSHOT: Scenario = Scenario {
    name: "record-from-snapshot",
    make: |draft| {
        let at = with_witness(draft);
        draft.add_fault(at, secs(6), Fault::WitnessSnapshot);
        draft.add_fault(at + secs(1), secs(20), Fault::PowerCut(1));
        draft.add_fault(at + secs(18), secs(40), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_no_move(plan, facts),
};

/// The standby's disk fails, and works again after both nodes have lost their power.
pub(super) const RECORD_AFTER_DISK_FAILURE: Scenario = Scenario {
    name: "record-after-disk-failure",
    make: |draft| {
        let (at, _) = with_arbiter(draft);
        let dark = at + draft.rng.time(ms(1), secs(3));
        draft.add_fault(at, dark - at, Fault::FailedVolume(1));
        draft.add_fault(dark, secs(2), Fault::PowerCut(1));
        draft.add_fault(dark, secs(40), Fault::PowerCut(0));
    },
    judge: super::no_extra_checks,
};

/// Either node's disk fails together with its state partition, so its right stays there. The other
/// node must claim the record without waiting for the end of the connection.
pub(super) const RECORD_OF_FAILED_DISK: Scenario = Scenario {
    name: "record-of-failed-disk",
    make: |draft| {
        let at = with_witness(draft);
        let failed = draft.rng.index(2);
        draft.add_fault(at, secs(2), Fault::HungDisk(failed));
        draft.add_fault(at, secs(2), Fault::FailedVolume(failed));
        draft.add_fault(at + secs(1), secs(2), Fault::PowerCut(failed));
        draft.add_fault(at + secs(1), secs(60), Fault::PowerCut(1 - failed));
    },
    judge: |plan, facts, _| {
        let served = facts.tenures_begun(0, first_fault_at(plan) + secs(2), plan.healed).next();
        expect(served.is_none(), || format!("the failed disk has served: {served:?}"))
    },
};
