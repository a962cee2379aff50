//! The random run: each seed draws its own cluster, and a few kinds of fault for it.
//!
//! With all kinds in every run, the harsh ones would hide the subtle ones (swarm testing). Faults
//! come in bursts, so that they meet the moves and failovers that earlier ones have caused.

mod clusters;
mod faults;

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::limits;

use super::Scenario;
use super::draft::{PlanBuilder, ms, secs, timing};
use crate::plan::{FOREVER, Fault, OperatorCommand, Policy};
use crate::rng::Rng;

pub(super) const RANDOM: Scenario = Scenario {
    name: "random",
    make: |draft| {
        clusters::draw(draft);
        let timing = timing(&draft.plan);
        let kinds = faults::kinds(&draft.plan.cluster);
        let kinds: Vec<_> = (0..draft.rng.range(2, 4)).map(|_| draft.rng.pick(&kinds)).collect();
        // A lease may expire at any time on wires that lose heartbeats.
        let lasting =
            if draft.plan.wires.is_empty() { draft.rng.pick(&[0, 300, 300, 700]) } else { 0 };
        let booted = secs(3) + timing.deadtime * 3;
        let mut at = if draft.rng.chance(100) {
            ms(300)
        } else {
            booted + secs(if draft.plan.cluster.volume { 4 } else { 0 })
        };
        let mut commands = Vec::new();
        for _ in 0..draft.rng.range(1, 7) {
            at += draw_duration(&mut draft.rng, &timing);
            let fault = draft.rng.pick(&kinds)(draft);
            let twin = faults::common_cause(&draft.plan.cluster, fault);
            if let Some(twin) = twin.filter(|_| draft.rng.chance(300)) {
                let lasts = draw_fault_length(draft, &timing, twin);
                draft.add_fault(at, lasts, twin);
            }
            match fault {
                Fault::Operator(by, OperatorCommand::Adopt(file)) => {
                    at = super::reload::add_file_change(draft, at, file, by);
                }
                Fault::Operator(by, OperatorCommand::TakeoverAnyway)
                    if draft.plan.cluster.volume =>
                {
                    at = super::data::declare_dead(draft, at, by);
                }
                _ if fault.is_instant() => {
                    draft.add_fault(at, ms(0), fault);
                    commands.push(fault);
                }
                _ if faults::may_last(&fault) && draft.rng.chance(lasting) => {
                    draft.add_fault(at, FOREVER - at, fault);
                }
                _ => {
                    let lasts = draw_fault_length(draft, &timing, fault);
                    draft.add_fault(at, lasts, fault);
                }
            }
        }
        if lasting > 0 && draft.rng.chance(500) {
            at += draw_duration(&mut draft.rng, &timing);
            let fault = faults::draw_final_fault(draft);
            draft.add_fault(at, FOREVER - at, fault);
        }
        let mut recurs = None;
        if lasting == 0 && draft.plan.wires.is_empty() && draft.rng.chance(250) {
            at += draw_duration(&mut draft.rng, &timing);
            let (fault, period) = faults::draw_recurring(draft, timing.deadtime);
            draft.add_fault(at, FOREVER - at, fault);
            recurs = Some(period * 4);
        }
        // Operators come back while the faults last.
        if draft.rng.chance(500) {
            for command in commands {
                if let Some(reversal) = faults::reversal(draft, command) {
                    at += draw_duration(&mut draft.rng, &timing);
                    draft.add_fault(at, ms(0), reversal);
                }
            }
        }
        draft.plan.healed = booted;
        draft.plan.endures = (lasting > 0).then(|| longest_cycle(draft, &timing)).or(recurs);
        draft.plan.calm = timing.deadtime * 2;
        draft.plan.patience = Some(ms(500));
        if draft.plan.endures.is_none() && draft.rng.chance(100) {
            super::deploys::add_deploy(draft, at);
        }
    },
    judge: |plan, facts, _| super::policy::expect_rules_kept(plan, facts),
};

/// A fault of any kind that suits the cluster.
pub(super) fn any_fault(draft: &mut PlanBuilder) -> Fault {
    draft.rng.pick(&faults::kinds(&draft.plan.cluster))(draft)
}

/// The length of a fault that passes.
fn draw_fault_length(draft: &mut PlanBuilder, timing: &Timing, fault: Fault) -> Duration {
    let more = match fault {
        Fault::StalledVolume(_) if draft.rng.chance(300) => secs(60),
        _ if faults::is_latent(&fault) => secs(4),
        _ => ms(0),
    };
    draw_duration(&mut draft.rng, timing) + draft.rng.time(ms(0), more)
}

/// The length of a fault, or the time between two. Many are near the lease, some beyond all bounds.
fn draw_duration(rng: &mut Rng, timing: &Timing) -> Duration {
    match rng.below(32) {
        0..8 => rng.time(ms(1), ms(150)),
        8..16 => rng.time(timing.lease / 3, timing.deadtime * 5 / 4),
        16..26 => rng.time(timing.deadtime, timing.deadtime * 4),
        26..31 => rng.time(secs(1), secs(4)),
        _ => rng.time(secs(4), secs(15)),
    }
}

/// The longest time in which a cluster that never settles could look calm.
fn longest_cycle(draft: &PlanBuilder, timing: &Timing) -> Duration {
    let mut lasting = draft
        .plan
        .episodes
        .iter()
        .filter(|episode| episode.until == FOREVER)
        .map(|episode| episode.fault);
    if draft.plan.cluster.policy == Policy::Fence
        && lasting.clone().any(|fault| matches!(fault, Fault::Apart { .. }))
    {
        secs(8) + timing.linkwait + timing.initdead + limits::FENCE_WAIT * 3
    } else if lasting.any(|fault| matches!(fault, Fault::Flood(..))) {
        timing.deadtime * (limits::DAMPING + limits::PING_SILENCE)
    } else {
        timing.deadtime * 6
    }
}
