//! Operators' commands through a loss of power of all machines; and disks that hang.
//!
//! If a node reports that its disk holds all settings, it must know them again after the loss of
//! power, and follow them.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs};
use super::{Scenario, Verdict, expect};
use crate::clock::At;
use crate::facts::{RunResults, StoredSettings};
use crate::plan::{Fault, OperatorCommand, Plan};

/// By this time a disk has completed its earlier requests, however slow it is.
const WRITE_BOUND: Duration = secs(10);

/// When each loss of all power began.
fn blackout_times(plan: &Plan) -> Vec<At> {
    let mut cuts: Vec<At> = plan
        .episodes
        .iter()
        .filter(|episode| matches!(episode.fault, Fault::PowerCut(0)))
        .map(|episode| episode.from)
        .collect();
    cuts.sort_unstable();
    cuts
}

/// The settings that disks keep, and when they were given.
fn commands(plan: &Plan) -> impl Iterator<Item = (At, OperatorCommand)> {
    plan.episodes.iter().filter_map(|episode| match episode.fault {
        Fault::Operator(_, wish) => Some((episode.from, wish)),
        _ => None,
    })
}

/// The last contents that the nodes reported for all disks within this time, if they were equal.
fn agreed_settings(
    plan: &Plan,
    facts: &RunResults,
    after: At,
    before: At,
) -> Option<StoredSettings> {
    let within = |kept: &&StoredSettings| kept.at > after && kept.at < before;
    let last = |machine: usize| {
        let mut reports = facts.kept.iter().rev();
        reports.find(|kept| kept.machine == machine && kept.at < before)
    };
    let last = |machine: usize| last(machine).filter(within);
    let first = last(0)?;
    let all = (0..plan.cluster.nodes)
        .all(|machine| last(machine).is_some_and(|kept| same_settings(kept, first)));
    all.then(|| first.clone())
}

/// Whether two reports have the same contents.
fn same_settings(one: &StoredSettings, other: &StoredSettings) -> bool {
    (&one.standby, one.maintenance) == (&other.standby, other.maintenance)
}

/// The contents with one more command.
fn with_command(mut kept: StoredSettings, wish: OperatorCommand) -> StoredSettings {
    match wish {
        OperatorCommand::Standby(who) => kept.standby.push(who),
        OperatorCommand::Online(who) => kept.standby.retain(|other| *other != who),
        OperatorCommand::Maintenance(on) => kept.maintenance = on,
        _ => {}
    }
    kept.standby.sort_unstable();
    kept.standby.dedup();
    kept
}

/// The contents that may be known after a loss of power: those that all disks certainly held before
/// it, with the later commands, in their order, as far as they reached a disk.
fn possible_settings(plan: &Plan, facts: &RunResults, cut: At) -> Vec<StoredSettings> {
    let before: Vec<_> = commands(plan).filter(|(at, _)| *at < cut).collect();
    for certain in (0..=before.len()).rev() {
        let after = certain.checked_sub(1).map_or(Duration::ZERO, |n| before[n].0);
        let until = before.get(certain).map_or(cut, |(at, _)| *at);
        if let Some(kept) = agreed_settings(plan, facts, after, until) {
            let mut all = vec![kept];
            for (_, wish) in &before[certain..] {
                let newest = all[all.len() - 1].clone();
                all.push(with_command(newest, *wish));
            }
            return all;
        }
    }
    Vec::new()
}

/// All machines lose power at once, each for a time of its own.
fn blackout(draft: &mut PlanBuilder, at: At) {
    for machine in 0..draft.plan.cluster.nodes {
        let dark = draft.rng.time(ms(500), secs(3));
        draft.add_fault(at, dark, Fault::PowerCut(machine));
    }
}

/// After some commands, all machines lose power at any moment, and once more after the opposite
/// orders.
pub(super) const POWER_LOSS_OF_ALL: Scenario = Scenario {
    name: "power-loss-of-all",
    make: |draft| {
        draft.plan.cluster.disks = true;
        draft.plan.cluster.auto_failback = false;
        let mut at = draft.draw_fault_time();
        for on in [true, false] {
            let by = draft.rng.index(2);
            let who = if on { draft.rng.index(2) } else { standby_node(draft) };
            let wish =
                if on { OperatorCommand::Standby(who) } else { OperatorCommand::Online(who) };
            draft.add_command(at, by, wish);
            if draft.rng.chance(500) {
                let after = draft.rng.time(ms(0), secs(1));
                draft.add_command(at + after, by, OperatorCommand::Maintenance(on));
            }
            let soon = draft.rng.time(ms(1), ms(1500));
            at += if draft.rng.chance(400) { soon } else { secs(1) + WRITE_BOUND };
            blackout(draft, at);
            at += secs(20) + draft.rng.time(ms(0), secs(1));
        }
        draft.plan.healed = at;
    },
    judge: |plan, facts, _| {
        for cut in blackout_times(plan) {
            let last = commands(plan).map(|(at, _)| at).take_while(|at| *at < cut).last();
            let asked = last.unwrap_or_default();
            let possible = possible_settings(plan, facts, cut);
            let certain = possible.len() == 1;
            expect(certain || cut < asked + WRITE_BOUND, || {
                format!("the disks should hold what was asked at {asked:?}: {:?}", facts.kept)
            })?;
            expect_remembered(plan, facts, cut, &possible)?;
        }
        Ok(())
    },
};

/// The node that was put on standby before.
fn standby_node(draft: &PlanBuilder) -> usize {
    let sent = commands(&draft.plan).find_map(|(_, wish)| match wish {
        OperatorCommand::Standby(who) => Some(who),
        _ => None,
    });
    sent.unwrap_or(0)
}

/// Checks that after the loss of all power everything is as the disks held it, until the next
/// order.
fn expect_remembered(
    plan: &Plan,
    facts: &RunResults,
    cut: At,
    possible: &[StoredSettings],
) -> Verdict {
    for machine in 0..plan.cluster.nodes {
        let mut reports = facts.kept.iter();
        let first = reports.find(|report| report.machine == machine && report.at > cut);
        let known =
            first.is_some_and(|report| possible.iter().any(|kept| same_settings(kept, report)));
        expect(known, || {
            format!("at the power loss at {cut:?} the disks held {possible:?}, and then {first:?}")
        })?;
    }
    let [kept] = possible else {
        return Ok(());
    };
    let next = commands(plan).map(|(at, _)| at).find(|at| *at > cut);
    let until = next.unwrap_or(plan.healed);
    let wrong = |machine: &usize| kept.standby.contains(machine) || kept.maintenance;
    let begun = facts.tenures_begun(0, cut, until).find(|tenure| wrong(&tenure.machine));
    expect(begun.is_none(), || {
        format!("after the power loss at {cut:?}, by {kept:?}, nobody may begin so: {begun:?}")
    })
}

/// The holder's disk hangs while commands arrive.
pub(super) const DISK_HANGS: Scenario = Scenario {
    name: "disk-hangs",
    make: |draft| {
        draft.plan.cluster.disks = true;
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(1), secs(15));
        draft.add_fault(at, lasts, Fault::HungDisk(0));
        let wish =
            draft.rng.pick(&[OperatorCommand::Maintenance(true), OperatorCommand::Standby(1)]);
        let asked = at + draft.rng.time(ms(10), secs(1));
        draft.add_command(asked, 0, wish);
        draft.plan.healed = at + lasts + WRITE_BOUND;
    },
    judge: |plan, facts, _| {
        let hang = plan.episodes.iter();
        let hang = hang.clone().find(|episode| matches!(episode.fault, Fault::HungDisk(_)));
        let Some(hang) = hang else {
            return Ok(());
        };
        let moved = facts.tenures_begun(0, hang.from, plan.healed).next();
        expect(moved.is_none() && facts.ends.is_empty(), || {
            format!("nothing should have happened: {moved:?}, {:?}", facts.ends)
        })?;
        let mut reports = facts.kept.iter().filter(|kept| kept.machine == 0);
        let early = reports.clone().find(|kept| (hang.from + ms(5)..hang.until).contains(&kept.at));
        expect(early.is_none(), || format!("a hanging disk keeps nothing: {early:?}"))?;
        let later = reports.any(|kept| kept.at >= hang.until);
        expect(later, || "the setting should be stored once the disk works again".into())
    },
};
