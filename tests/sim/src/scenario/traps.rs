//! Schedules that are difficult for agreement protocols. Each was designed as a way to two owners,
//! to no owner for ever, or to a needless move.

use super::draft::{PlanBuilder, SETTLED, ms, secs, timing};
use super::{Scenario, expect, multi_node_takeover_bound, no_extra_checks};
use crate::plan::{
    ClusterVariant, CutScope, Direction, Fault, GroupPlan, MachineSet, OperatorCommand, Plan,
    Policy, Wire,
};

/// Random pairs of nodes lose each other for a minute, and the owner may die. There must be one
/// owner if some live nodes all hear each other and have enough votes. Then nothing moves any more.
pub(super) const TORN_MESH: Scenario = Scenario {
    name: "torn-mesh",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 4, 4, 5, 5, 6, 7]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        // The coordinator and the owner need not be the same node.
        let prefer = draft.draw_nodes(nodes, nodes);
        draft.plan.cluster.groups =
            vec![GroupPlan { prefer, guarded: false, ..GroupPlan::default() }];
        let at = draft.draw_fault_time();
        let torn = draft.rng.pick(&[150, 300, 500]);
        for a in 0..nodes {
            for b in a + 1..nodes {
                if draft.rng.chance(torn) {
                    let late = draft.rng.time(ms(0), ms(500));
                    let fault = heartbeat_cut(MachineSet::only(a), MachineSet::only(b));
                    draft.add_fault(at + late, secs(60) - late, fault);
                }
            }
        }
        if draft.rng.chance(500) {
            let owner = draft.plan.cluster.groups[0].prefer[0];
            draft.add_fault(at + secs(20), secs(40), Fault::PowerCut(owner));
        }
        draft.plan.healed = at + secs(60);
    },
    judge: |plan, facts, _| {
        let cliques = quorate_cliques(plan);
        let late = plan.healed - ms(20);
        let holders: Vec<_> = facts.holders(0, late).collect();
        // Without such a set no node may start the group. A holder that a majority hears goes on.
        let right = holders.len() == 1 || (holders.is_empty() && cliques == 0);
        expect(right, || {
            format!("{holders:?} hold the VIP; {cliques} sets that suffice all hear each other")
        })?;
        let steady = plan.healed - secs(25);
        let begun = facts.tenures_begun(0, steady, late).count();
        expect(begun == 0, || format!("{begun} tenures began under lasting cuts"))?;
        let views = facts.views.iter();
        let changes = views.filter(|view| (steady..late).contains(&view.at)).count();
        expect(changes == 0, || format!("{changes} views were installed under lasting cuts"))
    },
};

fn heartbeat_cut(these: MachineSet, those: MachineSet) -> Fault {
    Fault::Apart { these, those, way: Direction::Both, on: CutScope::Heartbeats }
}

/// The number of sets of live nodes that are a majority and all hear each other in spite of the
/// lasting cuts.
fn quorate_cliques(plan: &Plan) -> usize {
    let nodes = plan.cluster.nodes;
    let mut torn = Vec::new();
    for episode in &plan.episodes {
        match episode.fault {
            Fault::Apart { these, those, .. } => torn.push((these, those)),
            Fault::PowerCut(dead) => torn.push((MachineSet::only(dead), MachineSet::only(dead))),
            _ => {}
        }
    }
    let whole = |set: MachineSet| {
        let cut = |(these, those): &(MachineSet, MachineSet)| {
            these.iter().any(|a| set.has(a)) && those.iter().any(|b| set.has(b))
        };
        !torn.iter().any(cut)
    };
    let sets = (1..1_u64 << nodes).map(MachineSet);
    sets.filter(|set| super::is_quorate(&plan.cluster, *set) && whole(*set)).count()
}

/// The first node has only its serial lines left. It must not delay the others.
pub(super) const SERIAL_ONLY: Scenario = Scenario {
    name: "serial-only",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 4, 4, 5]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        draft.plan.cluster.private = draft.rng.chance(700);
        draft.plan.cluster.baud = Some(115_200);
        draft.plan.cluster.lines = draft.rng.pick(&[1, nodes]);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(20), Fault::Cut(Wire::Lan(0)));
        let wire = Wire::Private(0);
        let fault = draft.rng.pick(&[Fault::Cut(wire), Fault::Mute(wire, Direction::Both)]);
        draft.add_fault(at, secs(20), fault);
    },
    judge: |plan, facts, _| {
        let late = plan.healed - ms(20);
        let holders: Vec<_> = facts.holders(0, late).collect();
        expect(holders.len() == 1 && holders[0] != 0, || {
            format!("{holders:?} hold the VIP, one of those with a LAN should")
        })
    },
};

/// Some nodes are dead. Pairs of the others lose each other for about deadtime, but not longer. The
/// view stays as it was, and must forget no node.
pub(super) const TORN_AND_HEALED: Scenario = Scenario {
    name: "torn-and-healed",
    make: |draft| {
        let nodes = draft.rng.pick(&[3, 5, 5]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        let at = draft.draw_fault_time();
        let dead = draft.rng.index(nodes.div_ceil(2));
        for who in draft.draw_nodes(nodes, dead) {
            draft.add_fault(at, secs(20), Fault::PowerCut(who));
        }
        let deadtime = timing(&draft.plan).deadtime;
        let mut from = at + secs(4);
        for _ in 0..draft.rng.range(1, 5) {
            let pair = draft.draw_nodes(nodes, 2);
            let lasts = deadtime - ms(120) + draft.rng.time(ms(0), ms(500));
            let fault = heartbeat_cut(MachineSet::only(pair[0]), MachineSet::only(pair[1]));
            draft.add_fault(from, lasts, fault);
            from += draft.rng.time(ms(0), ms(900));
        }
        draft.plan.healed = at + secs(20);
    },
    judge: |plan, facts, _| {
        let late = plan.healed - ms(20);
        let holders: Vec<_> = facts.holders(0, late).collect();
        expect(holders.len() == 1, || {
            format!("{holders:?} hold the VIP, and a majority hears each other")
        })
    },
};

/// The first owner is paused during two takeovers. When it continues it gives way, and the third
/// owner is not disturbed.
pub(super) const SLEEPER: Scenario = Scenario {
    name: "sleeper",
    make: |draft| {
        let nodes = draft.rng.pick(&[5, 5, 7]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.cluster.auto_failback = false;
        draft.plan.patience = Some(ms(500));
        let at = draft.draw_fault_time();
        let sleeps = secs(8) + draft.rng.time(ms(0), secs(4));
        let fault = draft.rng.pick(&[Fault::Pause(0), Fault::Stall(0)]);
        draft.add_fault(at, sleeps, fault);
        let second = secs(3) + draft.rng.time(ms(0), secs(1));
        draft.add_fault(at + second, secs(16), Fault::PowerCut(1));
    },
    judge: |plan, facts, _| {
        let wakes = plan.episodes[0].until;
        if facts.holder(0, plan.episodes[1].from - ms(1)) != Some(0)
            && !facts.holders(0, plan.episodes[1].from - ms(1)).any(|holder| holder == 1)
        {
            return Ok(());
        }
        let begun: Vec<_> = facts.tenures_begun(0, wakes, plan.healed).collect();
        expect(begun.is_empty(), || format!("the sleeper woke up and {begun:?} began"))
    },
};

/// A majority is dead, and an operator declares that. The survivors are split, and the dead nodes
/// return on one side. The operator's statement was true.
pub(super) const VOUCHED_RETURN: Scenario = Scenario {
    name: "vouched-return",
    make: |draft| {
        let nodes = draft.rng.pick(&[5, 5, 7, 7, 6]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        for machine in &mut draft.plan.machines {
            machine.boot = draft.rng.time(ms(100), ms(900));
        }
        let at = draft.draw_fault_time();
        let order = draft.draw_nodes(nodes, nodes);
        let (dead, alive) = order.split_at(nodes / 2 + 1);
        let gone = secs(7);
        for who in dead {
            let back = draft.rng.time(ms(0), secs(4));
            draft.add_fault(at, gone + back, Fault::PowerCut(*who));
        }
        draft.add_command(at + secs(3), alive[0], OperatorCommand::TakeoverAnyway);
        // The survivors are split, and each of the other nodes is on one side or the other.
        let parted = at + secs(5) + draft.rng.time(ms(0), secs(3));
        let mut sides = [MachineSet::default(), MachineSet::default()];
        let one = 1 + draft.rng.index(alive.len());
        for (n, who) in alive.iter().enumerate() {
            let side = usize::from(n >= one.min(alive.len() - 1));
            sides[side] = MachineSet(sides[side].0 | MachineSet::only(*who).0);
        }
        for who in dead {
            let side = draft.rng.index(2);
            sides[side] = MachineSet(sides[side].0 | MachineSet::only(*who).0);
        }
        let lasts = draft.rng.time(secs(3), secs(9));
        draft.add_fault(parted, lasts, heartbeat_cut(sides[0], sides[1]));
    },
    judge: no_extra_checks,
};

/// Some nodes are dead, and an operator declares that. The owner is left out of the view, because
/// one of the others does not hear it. Then it is cut off from all of them, and the dead nodes
/// return on its side. Together they are a majority of the file, but the others went on by the
/// remaining votes.
pub(super) const WRITTEN_OFF_RETURN: Scenario = Scenario {
    name: "written-off-return",
    make: |draft| {
        draft.set_cluster(7, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        for machine in &mut draft.plan.machines {
            machine.boot = draft.rng.time(ms(100), ms(900));
        }
        // Of two nodes that do not hear each other, the later one is left out.
        let owner = 6;
        let order = draft.draw_nodes(owner, owner);
        let (dead, alive) = order.split_at(3);
        draft.plan.cluster.groups = vec![GroupPlan {
            prefer: [owner].into_iter().chain(order.iter().copied()).collect(),
            guarded: false,
            ..GroupPlan::default()
        }];
        let at = draft.draw_fault_time();
        let torn = at + secs(3) + draft.rng.time(ms(0), secs(1));
        let parted = torn + secs(3) + draft.rng.time(ms(0), secs(1));
        for who in dead {
            let back = draft.rng.time(ms(0), secs(2));
            draft.add_fault(at, parted + back - at, Fault::PowerCut(*who));
        }
        draft.add_command(at + secs(2), alive[0], OperatorCommand::TakeoverAnyway);
        let healed = parted + secs(16) + draft.rng.time(ms(0), secs(4));
        // Not the node that coordinates without the owner.
        let deaf = alive[0].max(alive[1]);
        let gap = heartbeat_cut(MachineSet::only(owner), MachineSet::only(deaf));
        draft.add_fault(torn, healed - torn, gap);
        let near: MachineSet = dead.iter().copied().chain([owner]).collect();
        let far: MachineSet = alive.iter().copied().collect();
        draft.add_fault(parted, healed - parted, heartbeat_cut(near, far));
    },
    judge: no_extra_checks,
};

/// Half of the nodes boot while the owner dies. They must not delay the takeover.
pub(super) const BOOT_STORM: Scenario = Scenario {
    name: "boot-storm",
    make: |draft| {
        let nodes = draft.rng.pick(&[4, 5, 5, 8, 16]);
        draft.set_cluster(nodes, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        let early = nodes / 2 + 2;
        // The first of them are up alone after initdead.
        let at = SETTLED + secs(6) + draft.rng.time(ms(0), secs(2));
        for machine in &mut draft.plan.machines[early.min(nodes)..] {
            let before = machine.boot + draft.rng.time(ms(0), secs(1));
            machine.power_on = Some(at - before);
        }
        draft.add_fault(at, secs(9), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        let from = plan.episodes[0].from;
        if facts.holder(0, from - ms(1)) != Some(0) {
            return Ok(());
        }
        let bound = multi_node_takeover_bound(plan);
        let first = facts.tenures_begun(0, from, from + bound).next();
        expect(first.is_some_and(|tenure| tenure.machine != 0), || {
            format!("another node should have had the VIP within {bound:?}: {first:?}")
        })
    },
};

/// Two machines have the same identity, and each is in another part. Their vote counts once.
pub(super) const TWINS_AND_PARTS: Scenario = Scenario {
    name: "twins-and-parts",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        draft.plan.cluster.private = false;
        draft.plan.cluster.baud = None;
        let order = draft.draw_nodes(3, 3);
        let twin_of = order[0];
        let others = [order[1], order[2]];
        let mut twin = draft.plan.machines[twin_of].clone();
        twin.power_on = Some(draft.draw_fault_time());
        twin.boot = draft.rng.time(ms(500), ms(3000));
        draft.plan.machines.push(twin);
        let at = draft.draw_fault_time() + secs(5);
        let lasts = draft.rng.time(secs(3), secs(12));
        let these = [twin_of, others[0]].into_iter().collect();
        let those = [3, others[1]].into_iter().collect();
        draft.add_fault(at, lasts, heartbeat_cut(these, those));
    },
    judge: no_extra_checks,
};

/// One of three pairs is cut, then another. The holder leaves a view and joins the next one, while
/// another node may count on a grant from the time in between.
pub(super) const REVOLVING_CUT: Scenario = Scenario {
    name: "revolving-cut",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        draw_preference(draft);
        let deadtime = timing(&draft.plan).deadtime;
        let from = draft.draw_fault_time();
        let mut at = from;
        for _ in 0..draft.rng.range(3, 9) {
            let step = draft.rng.time(deadtime / 10, deadtime * 8 / 5);
            let pair = draft.draw_nodes(3, 2);
            let late = draft.rng.time(ms(0), deadtime / 8);
            let a = MachineSet::only(pair[0]);
            let b = MachineSet::only(pair[1]);
            draft.add_fault(at + late, step, heartbeat_cut(a, b));
            if draft.rng.chance(200) {
                let third = 3 - pair[0] - pair[1];
                draft.add_fault(at, step, heartbeat_cut(a, MachineSet::only(third)));
            }
            at += step;
        }
    },
    judge: no_extra_checks,
};

/// The only node that hears both of the others restarts, and has forgotten to which one it granted
/// a lease. When it is back, it hears only the other one.
pub(super) const AMNESIAC_GRANTOR: Scenario = Scenario {
    name: "amnesiac-grantor",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.patience = Some(ms(500));
        draw_preference(draft);
        for machine in &mut draft.plan.machines {
            machine.boot = draft.rng.time(ms(30), ms(300));
            machine.negotiation = draft.rng.time(ms(1), ms(20));
            machine.startup = draft.rng.time(ms(5), ms(60));
        }
        let at = draft.draw_fault_time();
        let order = draft.draw_nodes(3, 3);
        let [one, grantor, other] = [order[0], order[1], order[2]].map(MachineSet::only);
        let before = secs(1) + draft.rng.time(ms(0), secs(4));
        draft.add_fault(at, before + secs(3), heartbeat_cut(one, other));
        let early = draft.rng.time(ms(0), ms(60));
        draft.add_fault(at + before - early, secs(3), heartbeat_cut(one, grantor));
        let dead = draft.rng.time(ms(1), ms(30));
        draft.add_fault(at + before, ms(0), Fault::Crash(order[1], dead));
    },
    judge: no_extra_checks,
};

/// Some nodes have a file with a longer deadtime, so their leases last longer than the other nodes'
/// W.
pub(super) const MIXED_TIMING: Scenario = Scenario {
    name: "mixed-timing",
    make: |draft| {
        if draft.rng.chance(600) {
            draft.set_cluster(3, Policy::Quorum);
            draw_preference(draft);
        } else {
            draft.set_ping_decides(true);
        }
        draft.plan.patience = Some(ms(500));
        let nodes = draft.plan.cluster.nodes;
        for who in draft.draw_nodes(nodes, 1 + nodes / 3) {
            draft.plan.machines[who].file = ClusterVariant::Slower;
        }
        let mut at = draft.draw_fault_time();
        for _ in 0..draft.rng.range(1, 4) {
            let lasts = draft.rng.time(ms(300), secs(9));
            let pair = draft.draw_nodes(nodes, 2);
            let way = draft.rng.pick(&[Direction::Both, Direction::Both, Direction::Out]);
            let fault = match draft.rng.below(4) {
                0 => Fault::PowerCut(pair[0]),
                1 => Fault::Mute(Wire::Lan(pair[0]), way),
                _ => Fault::Apart {
                    these: MachineSet::only(pair[0]),
                    those: (0..nodes).filter(|node| *node != pair[0]).collect(),
                    way,
                    on: CutScope::Heartbeats,
                },
            };
            draft.add_fault(at, lasts, fault);
            at += draft.rng.time(ms(0), lasts);
        }
    },
    judge: no_extra_checks,
};

/// Any of three nodes may be the preferred one. Leases are often long.
fn draw_preference(draft: &mut PlanBuilder) {
    if draft.rng.chance(600) {
        draft.set_profile("lab");
    }
    let prefer = draft.draw_nodes(3, 3);
    draft.plan.cluster.groups = vec![GroupPlan { prefer, guarded: false, ..GroupPlan::default() }];
}
