//! A volume that two nodes mirror.
//!
//! The replication judges its data in every run: no acknowledged write is lost, no old replica is
//! written to, and never two replicas at once.

use super::draft::{PlanBuilder, ms, secs, timing};
use super::{
    Scenario, Verdict, expect, expect_takeover, fence, first_fault_at, multi_node_takeover_bound,
    no_extra_checks, witness,
};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{CutScope, Direction, Fault, MachineSet, OperatorCommand, Plan, Policy, Wire};

/// A pair with a witness or with power fencing, or two nodes with replicas and others that vote.
pub(super) fn use_mirrored_cluster(draft: &mut PlanBuilder) {
    match draft.rng.below(6) {
        0..3 => witness::use_witness_pair(draft),
        3 => fence::use_fenced_pair(draft),
        4 => with_voters(draft, 1),
        _ => with_voters(draft, 3),
    }
    draft.plan.cluster.witness_state = draft.rng.chance(600);
    with_volume(draft);
}

/// Makes a cluster of two nodes that run groups, and this many voters.
pub(super) fn with_voters(draft: &mut PlanBuilder, voters: usize) {
    draft.set_cluster(2 + voters, Policy::Quorum);
    draft.plan.cluster.voters = voters;
    draft.plan.patience = Some(ms(500));
}

/// Gives the first group a mirrored volume.
pub(super) fn with_volume(draft: &mut PlanBuilder) {
    draft.plan.cluster.volume = true;
    // Longer than a volume may take to start.
    draft.plan.cluster.failure_timeout = secs(90);
    // A group with a volume returns by itself only when its replica there is in sync.
    draft.plan.cluster.auto_failback = false;
}

/// Nothing passes between the two replicas.
pub(super) fn replication_cut() -> Fault {
    let these = MachineSet::only(0);
    let those = MachineSet::only(1);
    Fault::Apart { these, those, way: Direction::Both, on: CutScope::Replication }
}

/// Nothing passes between the two nodes with replicas.
pub(super) fn pair_cut() -> Fault {
    let these = MachineSet::only(0);
    let those = MachineSet::only(1);
    Fault::Apart { these, those, way: Direction::Both, on: CutScope::All }
}

/// An operator powers nodes off, and confirms that with `takeover-anyway` on the node `by`. Often
/// that node was cut off before. The others boot again later. Returns the time of the command.
pub(super) fn declare_dead(draft: &mut PlanBuilder, from: At, by: usize) -> At {
    let deadtime = timing(&draft.plan).deadtime;
    let mut off_at = from;
    if draft.rng.chance(500) {
        let apart = draft.rng.time(deadtime, deadtime * 4 + secs(4));
        draft.split(from, apart, MachineSet::only(by));
        off_at += apart;
    }
    let asked_at = off_at + draft.rng.time(deadtime, deadtime * 2 + secs(2));
    let are_all_off = draft.rng.chance(700);
    for other in (0..draft.plan.cluster.nodes).filter(|other| *other != by) {
        if are_all_off || draft.rng.chance(500) {
            let back_at = asked_at + draft.rng.time(ms(1), secs(6));
            draft.add_fault(off_at, back_at - off_at, Fault::PowerCut(other));
        }
    }
    draft.add_command(asked_at, by, OperatorCommand::TakeoverAnyway);
    asked_at
}

/// T′, after which the other node certainly has no right to promote any more, and the time that the
/// kernel needs to notice that its partner is gone.
fn go_alone_bound(plan: &Plan) -> At {
    let timing = timing(plan);
    let controller = if plan.cluster.policy == Policy::Fence { ms(2500) } else { ms(0) };
    (timing.deadtime + timing.keepalive * 4).mul_f64(1.03) + ms(1800) + controller
}

/// Checks who holds the group at a time.
fn expect_holder(facts: &RunResults, at: At, due: Option<usize>) -> Verdict {
    let holder = facts.holder(0, at);
    expect(holder == due, || {
        format!("{holder:?} holds the volume's group at {at:?}, {due:?} should")
    })
}

/// The primary loses its power. The other node has every acknowledged write, and takes over.
pub(super) const VOLUME_POWER_LOSS: Scenario = Scenario {
    name: "volume-power-loss",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(20), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        let within = match plan.cluster.policy {
            Policy::Fence => fence::fence_bound(plan),
            _ => multi_node_takeover_bound(plan) + timing(plan).deadtime,
        };
        expect_takeover(plan, facts, within + ms(400))
    },
};

/// The secondary disappears, or only its connection. The primary goes on alone.
pub(super) const VOLUME_ALONE: Scenario = Scenario {
    name: "volume-alone",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let fault = draft.rng.pick(&[Fault::PowerCut(1), replication_cut()]);
        draft.add_fault(at, secs(12), fault);
    },
    judge: |plan, facts, story| {
        super::expect_undisturbed(plan, facts, story)?;
        expect_holder(facts, plan.healed, Some(0))?;
        let within = go_alone_bound(plan);
        expect(facts.frozen <= within, || {
            format!("writes stalled for {:?}, {within:?} are allowed", facts.frozen)
        })
    },
};

/// The primary went on alone, then it dies. The other node is alive and has old data: nobody serves
/// until the first one is back.
pub(super) const VOLUME_STALE_COPY: Scenario = Scenario {
    name: "volume-stale-copy",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        // Where a third node votes, the holder may be the one that is left out.
        let pair = draft.plan.cluster.policy == Policy::Witness;
        let fault = if pair && draft.rng.chance(500) { pair_cut() } else { replication_cut() };
        let dies = at + draft.rng.time(secs(6), secs(8));
        draft.add_fault(at, secs(14), fault);
        draft.add_fault(dies, secs(4), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        let dies = plan.episodes[1].from;
        expect(dies > first_fault_at(plan) + go_alone_bound(plan), || {
            "the primary died too early".into()
        })?;
        expect_holder(facts, dies - ms(1), Some(0))?;
        let taken = facts.tenures_begun(0, dies, plan.healed).find(|tenure| tenure.machine == 1);
        expect(taken.is_none(), || format!("node2 served old data: {taken:?}"))
    },
};

/// The standby is cut off, and the primary goes on alone. Then the primary and the voter lose their
/// power, and an operator declares them dead. The standby's replica is old, and stays unused.
pub(super) const VOLUME_TAKEOVER_ANYWAY: Scenario = Scenario {
    name: "volume-takeover-anyway",
    make: |draft| {
        with_voters(draft, 1);
        with_volume(draft);
        let at = draft.draw_fault_time();
        draft.split(at, secs(10), MachineSet::only(1));
        draft.add_fault(at + secs(8), secs(12), Fault::PowerCut(0));
        draft.add_fault(at + secs(8), secs(12), Fault::PowerCut(2));
        draft.add_command(at + secs(12), 1, OperatorCommand::TakeoverAnyway);
    },
    judge: |plan, facts, _| {
        let agreed = facts.requests.first().and_then(|asked| asked.agreed);
        expect(agreed == Some(true), || format!("the command: {agreed:?}"))?;
        let taken = facts
            .tenures_begun(0, first_fault_at(plan), plan.healed)
            .find(|tenure| tenure.machine == 1);
        expect(taken.is_none(), || format!("node2 served old data: {taken:?}"))
    },
};

/// An operator has declared the standby and the voters dead. They boot again, and are cut off from
/// the primary at any moment of their return.
pub(super) const VOLUME_DECLARED_DEAD_RETURN: Scenario = Scenario {
    name: "volume-declared-dead-return",
    make: |draft| {
        let voters = draft.rng.pick(&[1, 3]);
        with_voters(draft, voters);
        with_volume(draft);
        let at = draft.draw_fault_time();
        let voters_back_at = at + secs(14);
        // Voters that return first, and do not reach the primary, have a view of their own by then.
        let head_start = draft.rng.pick(&[ms(0), secs(14)]);
        let back_at = voters_back_at + head_start;
        draft.add_fault(at, back_at - at, Fault::PowerCut(1));
        for voter in 2..2 + voters {
            draft.add_fault(at + secs(6), voters_back_at - at - secs(6), Fault::PowerCut(voter));
        }
        draft.add_command(at + secs(9), 0, OperatorCommand::TakeoverAnyway);
        let cut_at = back_at + draft.rng.time(ms(500), secs(9));
        // Without their LAN they wait before they join, while the replicas are resynced.
        draft.plan.cluster.private = true;
        draft.add_fault(back_at - ms(1), cut_at - back_at, Fault::Cut(Wire::Lan(1)));
        for voter in 2..2 + voters {
            let fault = if head_start == ms(0) {
                Fault::Cut(Wire::Lan(voter))
            } else {
                let these = MachineSet::only(voter);
                Fault::Apart {
                    these,
                    those: MachineSet::only(0),
                    way: Direction::Both,
                    on: CutScope::All,
                }
            };
            draft.add_fault(voters_back_at - ms(1), cut_at - voters_back_at + ms(2), fault);
        }
        draft.split(cut_at, secs(25), MachineSet::only(0));
        if draft.rng.chance(500) {
            draft.add_fault(cut_at + secs(5), secs(20), Fault::PowerCut(0));
        }
    },
    judge: no_extra_checks,
};

/// The primary dies soon after it lost the other replica, while the other node may still take over.
/// So it must not have written alone.
pub(super) const VOLUME_EARLY_DEATH: Scenario = Scenario {
    name: "volume-early-death",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let dies = at + draft.rng.time(ms(100), ms(1500));
        draft.add_fault(at, secs(12), replication_cut());
        draft.add_fault(dies, secs(10), Fault::PowerCut(0));
    },
    judge: no_extra_checks,
};

/// The primary went on alone and died, and the nodes do not hear each other when it returns. The
/// other node has old data, so it leaves the witness to the first one, whose disk says that it
/// counts alone.
pub(super) const VOLUME_NOT_IN_THE_WAY: Scenario = Scenario {
    name: "volume-not-in-the-way",
    make: |draft| {
        witness::use_witness_pair(draft);
        with_volume(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(40), pair_cut());
        draft.add_fault(at + secs(6), secs(3), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_holder(facts, plan.healed - ms(100), Some(0)),
};

/// The primary loses the other replica, and a moment later everybody, while its lease still runs.
/// The other node takes over by its right, so the first one must not have written alone.
pub(super) const VOLUME_CUT_OFF: Scenario = Scenario {
    name: "volume-cut-off",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let later = at + draft.rng.time(ms(0), ms(1500));
        let dies = later + draft.rng.time(ms(0), timing(&draft.plan).keepalive * 3);
        draft.add_fault(at, secs(8), replication_cut());
        draft.add_fault(later, secs(6), pair_cut());
        draft.add_fault(dies, secs(6), Fault::PowerCut(0));
    },
    judge: no_extra_checks,
};

/// One node is paused. The other one goes on alone and dies. When the first one wakes, its own
/// clock says that its right or its lease still lasts.
pub(super) const VOLUME_PAUSED: Scenario = Scenario {
    name: "volume-paused",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let who = draft.rng.index(2);
        draft.add_fault(at, secs(8), Fault::Pause(who));
        draft.add_fault(at, secs(8), pair_cut());
        draft.add_fault(at + secs(7), secs(8), Fault::PowerCut(1 - who));
    },
    judge: no_extra_checks,
};

/// The primary dies while it stops the group for a planned move. The other node takes over.
pub(super) const VOLUME_DEATH_IN_A_MOVE: Scenario = Scenario {
    name: "volume-death-in-a-move",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let dies = at + draft.rng.time(ms(0), ms(150));
        draft.add_command(at, 0, OperatorCommand::Move(1));
        draft.add_fault(dies, secs(20), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_holder(facts, plan.healed - ms(100), Some(1)),
};

/// The holder switched the other node off and went on alone. That one starts again, and still hears
/// nobody. Its replica is old, so it switches nobody off.
pub(super) const VOLUME_OLD_COPY_BOOTS: Scenario = Scenario {
    name: "volume-old-copy-boots",
    make: |draft| {
        fence::use_fenced_pair(draft);
        with_volume(draft);
        let at = draft.draw_fault_time() + secs(4);
        if draft.rng.chance(500) {
            // The same without the boot, because the holder cannot switch it off.
            draft.add_fault(at - secs(4), secs(74), replication_cut());
            draft.add_fault(at, secs(70), Fault::NoFence(1));
        }
        draft.add_fault(at, secs(70), pair_cut());
    },
    judge: |plan, facts, _| {
        let again = facts.tenures_begun(0, first_fault_at(plan), plan.healed).next();
        expect(again.is_none(), || format!("the holder was disturbed: {again:?}"))?;
        expect_holder(facts, plan.healed, Some(0))
    },
};

/// Both lose their power at once. One of them returns much later: without a state partition, it
/// cannot know that its replica is the newest.
pub(super) const VOLUME_BOTH_DARK: Scenario = Scenario {
    name: "volume-both-dark",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let first = draft.rng.index(2);
        draft.add_fault(at, secs(2), Fault::PowerCut(first));
        draft.add_fault(at, secs(20), Fault::PowerCut(1 - first));
    },
    judge: |plan, facts, _| expect_holder(facts, plan.healed - ms(100), None),
};

/// An operator moves the group to the other node and back.
pub(super) const VOLUME_MOVE: Scenario = Scenario {
    name: "volume-move",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        draft.add_command(at, 0, OperatorCommand::Move(1));
        draft.add_command(at + secs(5), 1, OperatorCommand::Move(0));
        draft.plan.healed = at + secs(10);
    },
    judge: |plan, facts, _| {
        expect_holder(facts, plan.episodes[1].from - ms(1), Some(1))?;
        expect_holder(facts, plan.healed, Some(0))
    },
};

/// Nodes, cables, replication and the arbiter fail, one after the other or at once.
pub(super) const VOLUME_AMID_FAULTS: Scenario = Scenario {
    name: "volume-amid-faults",
    make: |draft| {
        use_mirrored_cluster(draft);
        let pair = draft.plan.cluster.policy == Policy::Witness;
        let mut at = draft.draw_fault_time();
        for _ in 0..draft.rng.range(2, 8) {
            let who = draft.rng.index(2);
            let lasts = draft.rng.time(ms(100), secs(9));
            let arbiter = if pair { MachineSet::WITNESS } else { MachineSet::only(2) };
            let fault = match draft.rng.below(14) {
                0..3 => Fault::PowerCut(who),
                3..5 => replication_cut(),
                5..7 => pair_cut(),
                7 => Fault::Apart {
                    these: MachineSet::only(0),
                    those: MachineSet::only(1),
                    way: Direction::Both,
                    on: CutScope::Heartbeats,
                },
                8..10 => Fault::Apart {
                    these: MachineSet::only(who),
                    those: arbiter,
                    way: Direction::Both,
                    on: CutScope::All,
                },
                10 => Fault::Stuck(who),
                11 => Fault::Stall(who),
                12 if pair => Fault::WitnessDark,
                _ => Fault::Crash(who, ms(300)),
            };
            draft.add_fault(at, lasts, fault);
            if draft.rng.chance(200) {
                let when = draft.rng.time(ms(0), lasts);
                let to = draft.rng.index(2);
                let order = draft.rng.pick(&[
                    OperatorCommand::Move(to),
                    OperatorCommand::Move(to),
                    OperatorCommand::Reboot,
                ]);
                draft.add_command(at + when, who, order);
            }
            at += draft.rng.time(ms(0), secs(7));
        }
    },
    judge: no_extra_checks,
};
