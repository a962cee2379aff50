//! Scenarios of booting: together, alone, without a link, as a second machine, with another file.

use core::time::Duration;

use super::draft::{fault_free_plan, ms, secs, timing};
use super::{Scenario, expect, expect_takeover, takeover_bound};
use crate::plan::{ClusterVariant, Direction, Fault, OperatorCommand, Wire};

pub(super) const SIMULTANEOUS_BOOT: Scenario = Scenario {
    name: "simultaneous-boot",
    make: |draft| {
        let spread = draft.rng.pick(&[ms(0), ms(50), ms(1000), secs(5), secs(15), secs(40)]);
        for at in 0..2 {
            let on = draft.rng.time(ms(0), spread);
            draft.plan.machines[at].power_on = Some(on);
        }
        draft.plan.healed = spread + secs(4);
    },
    judge: |_, facts, _| {
        let moves = facts.move_count(0);
        expect(moves <= 1, || format!("the VIP moved {moves} times"))
    },
};

pub(super) const LONELY_BOOT: Scenario = Scenario {
    name: "lonely-boot",
    make: |draft| {
        let alone = draft.rng.index(2);
        draft.plan.machines[1 - alone].power_on = None;
        draft.plan.healed = secs(60);
        if draft.rng.chance(400) {
            let at = draft.rng.time(secs(6), secs(9));
            draft.add_command(at, alone, OperatorCommand::TakeoverAnyway);
        }
    },
    judge: |plan, facts, _| {
        let alone = usize::from(plan.machines[0].power_on.is_none());
        let machine = &plan.machines[alone];
        let timing = timing(plan);
        let declared_dead = facts.requests.first();
        let start = machine.power_on.unwrap_or_default() + machine.boot;
        // The crossover cable has no carrier, because its other end is off: linkwait passes.
        let held = start + timing.linkwait + timing.initdead;
        let due = match declared_dead {
            Some(asked) if asked.agreed == Some(true) => plan.episodes[0].from,
            _ => held,
        };
        let due = due + timing.deadtime * 2 + machine.startup + secs(1);
        let first = facts.tenures.first();
        let from = first.map_or(Duration::MAX, |tenure| tenure.from);
        expect(first.is_some_and(|tenure| tenure.machine == alone), || {
            format!("the lonely node should have the VIP: {first:?}")
        })?;
        expect(from <= due, || format!("it served at {from:?}, due was {due:?}"))?;
        let early = declared_dead.is_none() && from + ms(300) < held;
        expect(!early, || format!("it served at {from:?}, before linkwait and initdead passed"))
    },
};

/// Carrier comes late, or the switch passes nothing for 30 s after that, as classic spanning tree
/// does.
pub(super) const SLOW_LINK: Scenario = Scenario {
    name: "slow-link",
    make: |draft| {
        let blocked = draft.rng.chance(400);
        let file = &mut draft.plan.cluster;
        file.baud = (!blocked && draft.rng.chance(300)).then_some(115_200);
        file.private = !blocked;
        draft.plan.healed = secs(25);
        let both = draft.rng.chance(500);
        for at in 0..2 {
            if !both && at == 0 {
                continue;
            }
            if blocked {
                let machine = &draft.plan.machines[at];
                let on = machine.power_on.unwrap_or_default();
                let passes = on + machine.boot + machine.negotiation + secs(30);
                draft.add_fault(ms(0), passes, Fault::Mute(Wire::Lan(at), Direction::Both));
                draft.plan.healed = draft.plan.healed.max(passes);
            } else {
                draft.plan.machines[at].negotiation = draft.rng.time(secs(12), secs(22));
            }
        }
        draft.plan.patience = Some(ms(500));
    },
    judge: |plan, facts, _| {
        // With a serial line they agree early. The group then follows the first LAN link, and
        // returns when the preferred node has one too.
        let early = usize::from(plan.cluster.baud.is_some());
        let limit = early + early * usize::from(plan.cluster.auto_failback);
        let moves = facts.move_count(0);
        expect(moves <= limit, || format!("the VIP moved {moves} times"))
    },
};

pub(super) const TWINS: Scenario = Scenario {
    name: "twins",
    make: |draft| {
        let of = draft.rng.index(2);
        let mut twin = fault_free_plan(0).machines[of].clone();
        twin.power_on = Some(draft.draw_fault_time());
        twin.boot = draft.rng.time(ms(500), ms(3000));
        draft.plan.machines.push(twin);
        draft.plan.healed = secs(40);
    },
    judge: |_, facts, story| {
        let twin = facts.tenures.iter().any(|tenure| tenure.machine == 2);
        expect(!twin, || "the second machine got the VIP".into())?;
        expect(facts.move_count(0) == 0, || "the VIP moved".into())?;
        // The first end is the unplugging. More would be a restart loop.
        let ends = facts.ends.len();
        expect(ends == 1, || format!("{ends} incarnations ended: {:?}", facts.ends))?;
        let mut alerts = story.alerts().iter();
        let named = alerts.any(|alert| alert.text.contains("two machines"));
        expect(named, || "no alert reported a second machine".into())?;
        let knows = story.alerts().iter().any(|alert| alert.text.contains("was there first"));
        expect(knows, || "the second machine did not log why it stays idle".into())
    },
};

pub(super) const MIXED_FILES: Scenario = Scenario {
    name: "mixed-files",
    make: |draft| {
        draft.plan.machines[1].file = ClusterVariant::Changed;
        draft.plan.cluster.auto_failback = false;
        let at = draft.draw_fault_time();
        draft.add_fault(at + secs(4), secs(6), Fault::PowerCut(0));
        let by = draft.rng.index(2);
        draft.add_command(at, by, OperatorCommand::Move(1));
    },
    judge: |plan, facts, story| {
        let asked = facts.requests.first().and_then(|asked| asked.agreed);
        expect(asked == Some(false), || format!("a voluntary move should be refused: {asked:?}"))?;
        let mut after = plan.clone();
        after.episodes.remove(0);
        expect_takeover(&after, facts, takeover_bound(plan))?;
        let named = story.alerts().iter().any(|alert| alert.text.contains("file"));
        expect(named, || "no alert reported the different files".into())
    },
};
