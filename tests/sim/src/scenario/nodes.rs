//! Scenarios in which a machine dies, stalls, or leaves by order.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs};
use super::{
    Scenario, Verdict, expect, expect_takeover, first_fault_at, no_extra_checks, takeover_bound,
};
use crate::facts::{NOTICEABLE_OUTAGE, RunResults};
use crate::plan::{Fault, OperatorCommand, Plan, Policy};
use crate::story::RunLog;

pub(super) const POWER_LOSS: Scenario = Scenario {
    name: "power-loss",
    make: |draft| {
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(8), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        let bound = takeover_bound(plan);
        expect_takeover(plan, facts, bound)?;
        let outage = facts.longest_outage(0, first_fault_at(plan), plan.healed);
        expect(outage <= bound + NOTICEABLE_OUTAGE, || {
            format!("the client waited {outage:?}, the bound is {bound:?}")
        })
    },
};

/// Whatever the policy, the standby's death is not a reason to stop the group.
pub(super) const STANDBY_LOSS: Scenario = Scenario {
    name: "standby-loss",
    make: |draft| {
        if draft.rng.chance(400) {
            draft.set_cluster(2, Policy::Witness);
        }
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(200), secs(8));
        let fault = draft.rng.pick(&[Fault::PowerCut(1), Fault::Pause(1), Fault::Stall(1)]);
        draft.add_fault(at, lasts, fault);
    },
    judge: super::expect_undisturbed,
};

pub(super) const KERNEL_PANIC: Scenario = Scenario {
    name: "kernel-panic",
    make: |draft| {
        let at = draft.draw_fault_time();
        draft.add_fault(at, ms(0), Fault::Crash(0, secs(1)));
        draft.plan.healed = at + secs(4);
    },
    judge: |plan, facts, _| expect_takeover(plan, facts, takeover_bound(plan)),
};

pub(super) const PID1_STUCK: Scenario = Scenario {
    name: "pid1-stuck",
    make: |draft| {
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(6), Fault::Stuck(0));
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), plan.healed).next();
        expect(begun.is_some_and(|tenure| tenure.machine == 1), || {
            format!("node2 should have had the VIP: {begun:?}")
        })?;
        let reset = facts.ends.iter().any(|end| end.machine == 0);
        expect(reset, || "node1's watchdog should have fired".into())
    },
};

pub(super) const GRACEFUL_MOVE: Scenario = Scenario {
    name: "graceful-move",
    make: |draft| {
        let at = draft.draw_fault_time();
        let by = draft.rng.index(2);
        let wish = draft.rng.pick(&[OperatorCommand::Move(1), OperatorCommand::Standby(0)]);
        draft.add_command(at, by, wish);
        draft.plan.healed = at + secs(5);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let agreed = facts.requests.first().and_then(|asked| asked.agreed);
        expect(agreed == Some(true), || format!("the command was not accepted: {agreed:?}"))?;
        expect_takeover(plan, facts, secs(2))?;
        // Stop of the service, start of the other one, and three keepalives for the reports.
        let bound = ms(60 + 3 * 100 + 250) + plan.machines[1].startup + NOTICEABLE_OUTAGE;
        let outage = facts.longest_outage(0, from, plan.healed);
        expect(outage <= bound, || format!("the client waited {outage:?}, the bound is {bound:?}"))
    },
};

/// The old holder's helper is slow, and the new holder must wait for it.
pub(super) const SLOW_RELEASE: Scenario = Scenario {
    name: "slow-release",
    make: |draft| {
        let at = draft.draw_fault_time();
        let late = draft.rng.time(ms(100), ms(900));
        draft.add_fault(at, secs(6), Fault::SlowNet(0, late));
        let by = draft.rng.index(2);
        let wish = draft.rng.pick(&[
            OperatorCommand::Move(1),
            OperatorCommand::Standby(0),
            OperatorCommand::Reboot,
        ]);
        let by = if wish == OperatorCommand::Reboot { 0 } else { by };
        draft.add_command(at + ms(10), by, wish);
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), plan.healed).next();
        expect(begun.is_some_and(|tenure| tenure.machine == 1), || {
            format!("node2 should have had the VIP: {begun:?}")
        })
    },
};

/// A pause of about deadtime, or much longer.
fn add_halt(draft: &mut PlanBuilder, fault: Fault) {
    let at = draft.draw_fault_time();
    let long = draft.rng.chance(600);
    let lasts =
        if long { draft.rng.time(ms(900), ms(6000)) } else { draft.rng.time(ms(50), ms(900)) };
    draft.add_fault(at, lasts, fault);
}

/// Checks that a machine which stalled for longer than a takeover lost its group.
fn judge_halt(plan: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    let episode = &plan.episodes[0];
    let bound = takeover_bound(plan);
    if episode.until - episode.from > bound {
        expect_takeover(plan, facts, bound)?;
    }
    Ok(())
}

pub(super) const PAUSE: Scenario =
    Scenario { name: "pause", make: |draft| add_halt(draft, Fault::Pause(0)), judge: judge_halt };

/// The machine's helper is slow too. The gate silences the machine, not the removal of the address.
pub(super) const PAUSE_SLOW_NET: Scenario = Scenario {
    name: "pause-slow-net",
    make: |draft| {
        add_halt(draft, Fault::Pause(0));
        let until = draft.plan.episodes[0].until;
        let late = draft.rng.time(ms(60), ms(400));
        draft.add_fault(until - ms(10), ms(1500), Fault::SlowNet(0, late));
        // In a profile with a long release, only the gate silences it in time.
        if draft.rng.chance(500) {
            draft.set_profile("lab");
        }
    },
    judge: judge_halt,
};

pub(super) const STALL: Scenario =
    Scenario { name: "stall", make: |draft| add_halt(draft, Fault::Stall(0)), judge: judge_halt };

pub(super) const FAST_REBOOT: Scenario = Scenario {
    name: "fast-reboot",
    make: |draft| {
        let at = draft.draw_fault_time();
        let who = draft.rng.index(2);
        draft.plan.machines[who].boot = draft.rng.time(ms(80), ms(400));
        draft.add_fault(at, ms(0), Fault::Crash(who, ms(5)));
        draft.plan.healed = at + secs(3);
    },
    judge: |plan, facts, _| match plan.episodes[0].fault {
        Fault::Crash(0, _) => {
            // The takeover begins when the new incarnation is heard, or after deadtime.
            expect_takeover(plan, facts, takeover_bound(plan))
        }
        _ => expect(facts.move_count(0) == 0, || "the VIP should not have moved".into()),
    },
};

/// The preferred node dies and returns.
fn add_loss_and_return(draft: &mut PlanBuilder, auto: bool) {
    draft.plan.cluster.auto_failback = auto;
    let at = draft.draw_fault_time();
    let gone = draft.rng.time(ms(3000), ms(9000));
    draft.add_fault(at, gone, Fault::PowerCut(0));
    draft.plan.calm = secs(12);
}

pub(super) const FAILBACK_AUTO: Scenario = Scenario {
    name: "failback-auto",
    make: |draft| add_loss_and_return(draft, true),
    judge: |_, facts, _| {
        let holders: Vec<_> = facts.tenures.iter().map(|tenure| tenure.machine).collect();
        expect(holders == [0, 1, 0], || format!("the VIP was at {holders:?}"))
    },
};

pub(super) const FAILBACK_MANUAL: Scenario = Scenario {
    name: "failback-manual",
    make: |draft| add_loss_and_return(draft, false),
    judge: |_, facts, _| {
        let holders: Vec<_> = facts.tenures.iter().map(|tenure| tenure.machine).collect();
        expect(holders == [0, 1], || format!("the VIP was at {holders:?}"))
    },
};

pub(super) const CLOCK_SKEW: Scenario = Scenario {
    name: "clock-skew",
    make: |draft| {
        let slow_first = draft.rng.chance(500);
        let [a, b] = if slow_first { [-9_900, 9_900] } else { [9_900, -9_900] };
        draft.plan.machines[0].ppm = a;
        draft.plan.machines[1].ppm = b;
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(300), ms(5000));
        let fault = draft.rng.pick(&[
            Fault::PowerCut(0),
            Fault::Pause(0),
            Fault::Stall(0),
            Fault::Mute(crate::plan::Wire::Lan(0), crate::plan::Direction::Both),
        ]);
        for wire in draft.private_wires() {
            if draft.rng.chance(700) {
                draft.add_fault(at, lasts, Fault::Cut(wire));
            }
        }
        draft.add_fault(at + Duration::from_millis(1), lasts, fault);
    },
    judge: no_extra_checks,
};

/// Hosts that give their virtual machines processor time in bursts.
pub(super) const UNEVEN_TIME: Scenario = Scenario {
    name: "uneven-time",
    make: |draft| {
        // The profile for such hosts. No burst comes near its deadtime.
        draft.set_profile("lab");
        for machine in 0..2 {
            let mut at = draft.draw_fault_time();
            for _ in 0..40 {
                let stall_time = draft.rng.time(ms(20), ms(400));
                draft.add_fault(at, stall_time, Fault::Stall(machine));
                at += stall_time + draft.rng.time(ms(5), ms(300));
            }
        }
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), Duration::MAX).count();
        expect(begun == 0, || format!("{begun} tenures began, none was due"))?;
        let replays = &facts.replays;
        expect(replays.values().all(|count| *count == 0), || {
            format!("heartbeats were called replayed: {replays:?}")
        })
    },
};
