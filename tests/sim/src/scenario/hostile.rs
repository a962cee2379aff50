//! Scenarios with frames that no node of the cluster sent, and with another machine that uses the
//! VIP's address.

use super::draft::{PlanBuilder, ms, secs};
use super::{Scenario, Verdict, expect, first_fault_at};
use crate::facts::RunResults;
use crate::plan::{Fault, Plan, ReplaySource};
use crate::story::RunLog;

/// Reboots machines, so that there are earlier incarnations to replay.
pub(super) fn add_reboots(draft: &mut PlanBuilder) {
    let at = draft.draw_fault_time();
    for who in 0..2 {
        if draft.rng.chance(700) {
            let early = draft.rng.time(ms(0), secs(4));
            draft.add_fault(at + early, ms(0), Fault::Crash(who, ms(500)));
        }
    }
}

pub(super) const FORGED: Scenario = Scenario {
    name: "forged",
    make: |draft| {
        let at = draft.draw_fault_time();
        for to in 0..2 {
            let every = draft.rng.time(ms(2), ms(60));
            draft.add_fault(at, secs(8), Fault::Forge { to, every });
            let every = draft.rng.time(ms(2), ms(60));
            draft.add_fault(at, secs(8), Fault::Junk { to, every });
        }
    },
    judge: judge_forged,
};

/// Checks that nothing moved, and that the nodes counted nine of ten forged frames.
pub(super) fn judge_forged(plan: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    let begun = facts.tenures_begun(0, first_fault_at(plan), plan.healed).count();
    expect(begun == 0, || format!("{begun} tenures began, none was due"))?;
    let sent = facts.forged;
    let counted = facts.counted;
    expect(counted * 10 >= sent * 9, || {
        format!("{sent} forged frames were sent, {counted} counted")
    })
}

pub(super) const REPLAYED: Scenario = Scenario {
    name: "replayed",
    make: |draft| {
        add_reboots(draft);
        let at = draft.draw_fault_time();
        for to in 0..2 {
            for what in [ReplaySource::Peers, ReplaySource::EarlierLife, ReplaySource::Own] {
                let every = draft.rng.time(ms(5), ms(120));
                draft.add_fault(at, secs(12), Fault::Replay { to, what, every });
            }
        }
    },
    judge: judge_replayed,
};

/// Checks that frames were replayed, and that the nodes counted some.
pub(super) fn judge_replayed(_: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    expect(facts.replayed > 0, || "nothing was replayed".into())?;
    expect(facts.counted > 0, || "nothing was counted".into())
}

pub(super) const DUPLICATE_ADDRESS: Scenario = Scenario {
    name: "duplicate-address",
    make: |draft| {
        let before = draft.rng.chance(600);
        let at = if before { ms(0) } else { draft.draw_fault_time() };
        // The check for a second holder that stays silent runs every ten seconds.
        let lasts = draft.rng.time(secs(11), secs(16));
        draft.add_fault(at, lasts, Fault::Stranger);
        draft.plan.patience = Some(ms(500));
    },
    judge: |plan, facts, story| {
        let mut alerts = story.alerts().iter();
        let named = alerts.any(|alert| alert.text.contains("VIP"));
        expect(named, || "no alert reported the foreign host".into())?;
        let episode = &plan.episodes[0];
        let begun = facts.tenures_begun(0, episode.from, episode.until).count();
        expect(!episode.from.is_zero() || begun == 0, || {
            "the VIP was bound although a foreign host has it".into()
        })
    },
};
