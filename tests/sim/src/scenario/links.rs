//! Scenarios in which cables break.

use core::time::Duration;

use super::draft::{PlanBuilder, SETTLED, ms, secs, timing};
use super::{Scenario, Verdict, expect, expect_undisturbed, first_fault_at, no_extra_checks};
use crate::facts::RunResults;
use crate::plan::{Direction, Fault, Plan, Policy, Wire, WireQuality};
use crate::story::RunLog;

pub(super) const CROSSOVER_CUT: Scenario = Scenario {
    name: "crossover-cut",
    make: |draft| {
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(100), ms(8000));
        let fault = draft.rng.pick(&[
            Fault::Cut(Wire::Crossover),
            Fault::Mute(Wire::Crossover, Direction::Both),
            Fault::Mute(Wire::Crossover, Direction::Out),
            Fault::Mute(Wire::Crossover, Direction::In),
        ]);
        draft.add_fault(at, lasts, fault);
    },
    judge: expect_undisturbed,
};

pub(super) const SERIAL_CUT: Scenario = Scenario {
    name: "serial-cut",
    make: |draft| {
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(100), ms(8000));
        let way = draft.rng.pick(&[Direction::Both, Direction::Out, Direction::In]);
        draft.add_fault(at, lasts, Fault::Mute(Wire::Serial, way));
    },
    judge: expect_undisturbed,
};

pub(super) const SERIAL_NOISE: Scenario = Scenario {
    name: "serial-noise",
    make: |draft| {
        let at = draft.draw_fault_time();
        for to in 0..2 {
            let every = draft.rng.time(ms(3), ms(120));
            draft.add_fault(at, secs(8), Fault::Noise { to, every });
        }
        if draft.rng.chance(500) {
            // Only the noisy line is left, for less than a lease.
            draft.add_fault(at + secs(2), ms(150), Fault::Cut(Wire::Crossover));
        }
    },
    judge: expect_undisturbed,
};

pub(super) const LAN_CUT_ACTIVE: Scenario = Scenario {
    name: "lan-cut-active",
    make: |draft| {
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(8000), ms(14000));
        let mut faults = vec![Fault::Cut(Wire::Lan(0))];
        if draft.plan.cluster.pings {
            // If carrier stays, only a ping group can show it.
            faults.push(Fault::Mute(Wire::Lan(0), Direction::Both));
        }
        let fault = draft.rng.pick(&faults);
        draft.add_fault(at, lasts, fault);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let first = facts.tenures_begun(0, from, from + secs(4)).next();
        expect(first.is_some_and(|tenure| tenure.machine == 1), || {
            format!("the VIP should have moved to node2: {first:?}")
        })?;
        let begun = facts.tenures_begun(0, from, plan.healed).count();
        expect(begun == 1, || format!("{begun} tenures began, one was due"))
    },
};

pub(super) const ONE_WAY_LOSS: Scenario = Scenario {
    name: "one-way-loss",
    make: |draft| {
        let at = draft.draw_fault_time();
        let lasts = if draft.rng.chance(50) { secs(600) } else { secs(40) };
        let way = draft.rng.pick(&[Direction::Out, Direction::In]);
        let mut wires = vec![Wire::Crossover, Wire::Serial, Wire::Lan(0), Wire::Lan(1)];
        while wires.len() > 1 && draft.rng.chance(600) {
            let out = draft.rng.index(wires.len());
            wires.remove(out);
        }
        for wire in wires {
            draft.add_fault(at, lasts, Fault::Mute(wire, way));
        }
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), plan.healed).count();
        let limit = if plan.cluster.policy == Policy::Ping { 1 } else { 2 };
        expect(begun <= limit, || format!("{begun} tenures began under one lasting fault"))
    },
};

/// Cuts everything between the nodes except the LAN. Returns the start and the duration.
fn cut_private_wires(draft: &mut PlanBuilder) -> (Duration, Duration) {
    let at = draft.draw_fault_time();
    let lasts = draft.rng.time(ms(200), ms(9000));
    for wire in draft.private_wires() {
        let fault = match wire {
            Wire::Serial => Fault::Mute(wire, Direction::Both),
            _ if draft.rng.chance(500) => Fault::Cut(wire),
            _ => Fault::Mute(wire, Direction::Both),
        };
        let early = draft.rng.time(ms(0), ms(700));
        draft.add_fault(at - early, lasts + early, fault);
    }
    (at, lasts)
}

pub(super) const SPLIT_PING: Scenario = Scenario {
    name: "split-ping",
    make: |draft| {
        draft.set_ping_decides(true);
        let (at, lasts) = cut_private_wires(draft);
        let lost = draft.rng.index(2);
        let fault = draft.rng.pick(&[
            Fault::Cut(Wire::Lan(lost)),
            Fault::Mute(Wire::Lan(lost), Direction::Both),
            Fault::Mute(Wire::Lan(lost), Direction::Out),
            Fault::Mute(Wire::Lan(lost), Direction::In),
        ]);
        draft.add_fault(at, lasts.max(secs(4)), fault);
        for episode in &mut draft.plan.episodes {
            episode.until = at + lasts.max(secs(4));
        }
    },
    judge: |plan, facts, _| {
        let lan = plan.episodes.iter().find_map(|episode| match episode.fault {
            Fault::Cut(Wire::Lan(lost)) | Fault::Mute(Wire::Lan(lost), _) => Some(lost),
            _ => None,
        });
        let Some(lost) = lan else { return Ok(()) };
        let late = plan.healed - ms(200);
        let holder = facts.holder(0, late);
        expect(holder == Some(1 - lost), || {
            format!("only machine {} reaches the group, the VIP is at {holder:?}", 1 - lost)
        })
    },
};

/// Only one side reaches the ping group at any time, but the side changes.
pub(super) const ARBITER_SWINGS: Scenario = Scenario {
    name: "arbiter-swings",
    make: |draft| {
        draft.set_ping_decides(true);
        let at = draft.draw_fault_time();
        let swings = draft.rng.range(2, 6);
        let mut from = at;
        let mut lost = draft.rng.index(2);
        for _ in 0..swings {
            let lasts = draft.rng.time(ms(100), ms(3000));
            let way = draft.rng.pick(&[Direction::Both, Direction::In, Direction::Out]);
            // There is never a moment at which both reach it.
            let overlap = draft.rng.time(ms(0), ms(30));
            draft.add_fault(from, lasts + overlap, Fault::Mute(Wire::Lan(lost), way));
            from += lasts;
            lost = 1 - lost;
        }
        for wire in draft.private_wires() {
            draft.add_fault(at, from - at, Fault::Mute(wire, Direction::Both));
        }
        draft.add_fault(at, from - at, Fault::EatHeartbeats);
        draft.plan.patience = Some(ms(500));
    },
    judge: no_extra_checks,
};

pub(super) const ARBITER_LOST: Scenario = Scenario {
    name: "arbiter-lost",
    make: |draft| {
        draft.set_ping_decides(true);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(100), ms(20_000));
        let fault =
            draft.rng.pick(&[Fault::Cut(Wire::Host), Fault::Mute(Wire::Host, Direction::Both)]);
        draft.add_fault(at, lasts, fault);
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), Duration::MAX).count();
        expect(begun == 0, || format!("{begun} tenures began, none was due"))
    },
};

pub(super) const FLAPPING_NIC: Scenario = Scenario {
    name: "flapping-nic",
    make: |draft| {
        let at = draft.draw_fault_time();
        let period = draft.rng.time(ms(60), ms(1500));
        let wire = draft.rng.pick(&[Wire::Lan(0), Wire::Lan(0), Wire::Lan(1), Wire::Crossover]);
        draft.add_fault(at, period * 40, Fault::Flap(wire, period));
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let window = timing(plan).deadtime * 10;
        let starts: Vec<_> =
            facts.tenures_begun(0, from, plan.healed).map(|tenure| tenure.from).collect();
        for pair in starts.windows(2) {
            let gap = pair[1] - pair[0];
            expect(gap >= window, || {
                format!("two failovers {gap:?} apart, the damping window is {window:?}")
            })?;
        }
        Ok(())
    },
};

pub(super) const LOSSY: Scenario =
    Scenario { name: "lossy", make: |draft| use_lossy_wires(draft, secs(240)), judge: judge_lossy };

/// The lossy scenario for an hour.
pub(super) const LOSSY_HOUR: Scenario = Scenario {
    name: "lossy-hour",
    make: |draft| use_lossy_wires(draft, secs(3600)),
    judge: judge_lossy,
};

/// An hour on a healthy network, which loses two packets in a thousand, with the `prompt` profile
/// and two cables between the nodes.
pub(super) const SOUND_HOUR: Scenario = Scenario {
    name: "sound-hour",
    make: |draft| {
        draft.set_profile("prompt");
        draft.plan.cluster.baud = None;
        let sound = WireQuality {
            loss: 2,
            duplicate: 1,
            corrupt: 0,
            reorder: 1,
            delay: ms(0),
            jitter: ms(2),
        };
        let wires = draft.every_wire().into_iter();
        draft.plan.wires = wires.map(|wire| (wire, sound)).collect();
        draft.add_fault(secs(3600), secs(14), Fault::PowerCut(0));
    },
    judge: judge_lossy,
};

/// With the `instant` profile, the standby's power loss does not end the active node's lease.
pub(super) const INSTANT: Scenario = Scenario {
    name: "instant",
    make: |draft| {
        draft.set_cluster(2, Policy::Ping);
        draft.set_profile("instant");
        draft.plan.cluster.baud = None;
        let phase = draft.rng.time(ms(0), ms(10));
        draft.add_fault(secs(20) + phase, secs(2), Fault::PowerCut(1));
        draft.add_fault(secs(40) + phase, secs(14), Fault::PowerCut(0));
    },
    judge: |_, facts, _| {
        expect(facts.tenures_of(0).filter(|tenure| tenure.from < secs(40)).count() == 1, || {
            "the active node released its VIP".into()
        })
    },
};

/// Makes every wire lossy, and cuts the first node's power at `until`.
pub(super) fn use_lossy_wires(draft: &mut PlanBuilder, until: Duration) {
    // The draft may have the `prompt` profile, whose deadtime forgives the loss of one heartbeat,
    // but not of several in a row.
    draft.set_profile("default");
    // Two LAN cables in a row lose as much as one of the other cables.
    let rough = |loss| WireQuality {
        loss,
        duplicate: 50,
        corrupt: 20,
        reorder: 50,
        delay: ms(0),
        jitter: ms(10),
    };
    draft.plan.wires = draft
        .every_wire()
        .into_iter()
        .map(|wire| match wire {
            Wire::Lan(_) | Wire::Private(_) => (wire, rough(163)),
            _ => (wire, rough(300)),
        })
        .collect();
    draft.plan.patience = Some(ms(500));
    draft.add_fault(until, secs(14), Fault::PowerCut(0));
}

/// Checks that loss alone moves nothing, and that the real failure causes a failover.
pub(super) fn judge_lossy(plan: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    let cut = first_fault_at(plan);
    // On such wires the gateway's first answer may come late, and with it the first start.
    let first = facts.tenures_of(0).next().map_or(cut, |tenure| tenure.from);
    let settled = SETTLED.max(first + ms(1));
    let before = facts.tenures_begun(0, settled, cut).count();
    expect(before == 0, || {
        format!("{before} tenures began before the real failure, none was due")
    })?;
    if facts.holder(0, cut - ms(1)) != Some(0) {
        return Ok(());
    }
    // The arbiter must answer for W without a gap, which may take long on such wires.
    let first = facts.tenures_begun(0, cut, cut + secs(10)).next();
    expect(first.is_some_and(|tenure| tenure.machine != 0), || {
        format!("the real failure caused no failover: {first:?}")
    })
}
