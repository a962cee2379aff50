//! Draws a cluster: size, policy, timing, features and machines, in any combination that the parser
//! accepts.

use super::faults::draw_quality;
use crate::plan::{GroupPlan, Policy, RouterPlan, Rule};
use crate::rng::Rng;
use crate::scenario::draft::{PlanBuilder, ms, secs};
use crate::scenario::{data, policy};

pub(super) fn draw(draft: &mut PlanBuilder) {
    draw_size(draft);
    draw_timing(draft);
    draw_groups(draft);
    draw_features(draft);
    draw_machines(draft);
}

/// Draws the size, the policy and the networks. The work grows with the square of the size, so the
/// largest clusters have a scenario of their own.
fn draw_size(draft: &mut PlanBuilder) {
    use Policy::{Accept, Fence, Ping, Quorum, QuorumFirst, Witness};
    let (nodes, policies): (usize, &[Policy]) = match draft.rng.below(100) {
        0..68 => (2, &[Accept, Ping, Ping, Ping, Witness, Witness, Witness, Fence, Fence]),
        68..94 => (3, &[Quorum, Quorum, Quorum, Quorum, Quorum, Accept]),
        94..98 => (4, &[Quorum, QuorumFirst, Witness]),
        _ => (5, &[Quorum]),
    };
    let policy = draft.rng.pick(policies);
    draft.set_cluster(nodes, policy);
    let file = &mut draft.plan.cluster;
    let rng = &mut draft.rng;
    file.voters = usize::from(nodes > 2 && policy != Accept && rng.chance(600));
    if nodes > 3 && rng.chance(300) {
        file.voters = nodes - 2;
    }
    file.private = rng.chance(500);
    file.baud = rng.chance(150).then_some(115_200);
}

fn draw_timing(draft: &mut PlanBuilder) {
    let file = &mut draft.plan.cluster;
    let rng = &mut draft.rng;
    let (profile, deadtime) = match rng.below(20) {
        0 => ("fast", ms(200)),
        1..3 => ("lab", secs(2)),
        3 => ("patient", ms(1500)),
        4..9 => ("prompt", ms(215)),
        9..13 => ("default", ms(500)),
        _ => {
            let keepalive = rng.range(80, 300);
            let deadtime = ms(rng.range(keepalive * 4, keepalive * 7));
            file.times = Some((ms(keepalive), deadtime));
            ("default", deadtime)
        }
    };
    profile.clone_into(&mut file.profile);
    file.boot_wait = rng.chance(900).then_some(secs(2).max(deadtime * 2));
    file.failure_timeout = rng.time(ms(2100), secs(10));
    file.watchdog = secs(rng.range(2, 4));
    file.hold_off = deadtime + ms(500);
    file.witness_ppm = draw_drift(rng);
}

fn draw_groups(draft: &mut PlanBuilder) {
    let file = &mut draft.plan.cluster;
    let rng = &mut draft.rng;
    let runners = file.runners();
    let count = rng.pick(&[1, 1, 1, 2, 2, 3]);
    let first = rng.index(runners);
    // Each group prefers another node, then the others in turn.
    let group = |number| GroupPlan {
        prefer: (0..runners).map(|n| (first + number + n) % runners).collect(),
        guarded: file.policy.is_exclusive() && rng.chance(80),
        promotable: rng.chance(150),
        ..GroupPlan::default()
    };
    file.groups = (0..count).map(group).collect();
    if file.groups.iter().any(|group| group.guarded) {
        file.hold_off += file.watchdog;
    }
    if count > 1 && rng.chance(300) {
        file.rules = policy::draw_rules(rng, runners);
        file.rules.extend((count > 2).then_some(Rule::After { first: 1, then: 2, must: true }));
    } else if count > 1 && rng.chance(300) {
        // A web group that needs its database.
        file.rules = vec![Rule::After { first: 0, then: 1, must: true }];
    }
}

fn draw_features(draft: &mut PlanBuilder) {
    let file = &mut draft.plan.cluster;
    let rng = &mut draft.rng;
    let runners = u8::try_from(file.runners()).unwrap_or(0);
    file.disks = rng.chance(300);
    file.udp = rng.chance(150);
    file.balancer = rng.chance(150);
    file.servers = (file.balancer && rng.chance(500)).then_some(2);
    file.agents = if rng.chance(250) { runners } else { 0 };
    file.quarantine = rng.chance(50).then_some((2, secs(60)));
    if file.policy.is_exclusive() && runners == 2 && rng.chance(450) {
        file.groups[0].promotable = false;
        file.servers = None;
        file.disks = rng.chance(700);
        file.witness_state = rng.chance(700);
        data::with_volume(draft);
    } else if file.policy.is_exclusive() && !file.balancer && rng.chance(100) {
        file.router =
            Some(RouterPlan { delay: rng.time(ms(20), ms(800)), compares_med: rng.chance(600) });
        file.agents = runners;
    }
}

fn draw_machines(draft: &mut PlanBuilder) {
    let rng = &mut draft.rng;
    for machine in &mut draft.plan.machines {
        let latest = if rng.chance(40) { secs(8) } else { ms(200) };
        machine.power_on = Some(rng.time(ms(0), latest));
        if rng.chance(300) {
            machine.ppm = draw_drift(rng);
        }
        if rng.chance(200) {
            machine.boot = rng.time(ms(60), ms(500));
        }
        if rng.chance(40) {
            machine.negotiation = rng.time(ms(500), secs(6));
        }
    }
    if rng.chance(150) {
        let quality = draw_quality(rng, 20);
        for wire in draft.every_wire() {
            draft.plan.wires.push((wire, quality));
        }
    }
}

/// A clock's error in millionths, within what the protocol allows.
fn draw_drift(rng: &mut Rng) -> i64 {
    i64::try_from(rng.range(0, 18_000)).unwrap_or(0) - 9_000
}
