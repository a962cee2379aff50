//! The kinds of fault from which a random run draws.

use core::time::Duration;

use crate::plan::{
    ClusterPlan, ClusterVariant, CutScope, Direction, Fault, MachineSet, OperatorCommand, Policy,
    ReplaySource, TransientFault, Wire, WireQuality,
};
use crate::rng::Rng;
use crate::scenario::data;
use crate::scenario::draft::{PlanBuilder, ms, secs};

/// Draws one fault of a kind.
pub(super) type FaultGenerator = fn(&mut PlanBuilder) -> Fault;

/// The kinds that suit a cluster, each as often as its weight.
pub(super) fn kinds(cluster: &ClusterPlan) -> Vec<FaultGenerator> {
    let only = |suits: bool, weight| if suits { weight } else { 0 };
    let weighted: [(usize, FaultGenerator); _] = [
        (4, draw_partition),
        (3, draw_runner_cut),
        (3, draw_cable_fault),
        (1, draw_unsteady_cable),
        (4, |draft| Fault::PowerCut(draw_node(draft))),
        (1, |draft| Fault::Crash(draw_node(draft), draft.rng.time(ms(1), ms(1500)))),
        (4, |draft| Fault::Stall(draw_node(draft))),
        (2, draw_halt),
        (2, draw_service_fault),
        (3, draw_net_helper_fault),
        (1, draw_foreign_frames),
        (1, |_| Fault::Stranger),
        (2, draw_mishap),
        (4, draw_planned_move),
        (2, |draft| Fault::Operator(draw_node(draft), OperatorCommand::Standby(draw_node(draft)))),
        (2, draw_maintenance),
        (2, draw_command),
        (1, draw_file_change),
        (only(cluster.pings, 2), draw_flood),
        (only(cluster.policy == Policy::Witness, 3), draw_witness_fault),
        (only(cluster.policy == Policy::Fence, 1), |draft| Fault::NoFence(draw_node(draft))),
        (only(cluster.volume, 3), |_| data::replication_cut()),
        (only(cluster.volume, 4), |draft| {
            Fault::Operator(draw_node(draft), OperatorCommand::TakeoverAnyway)
        }),
        (only(cluster.volume, 3), |draft| Fault::StalledVolume(draft.rng.index(2))),
        (only(cluster.volume, 2), |draft| Fault::FailedVolume(draft.rng.index(2))),
        (only(cluster.volume, 4), arbiter_off),
        (only(cluster.disks, 1), |draft| Fault::HungDisk(draw_node(draft))),
        (only(cluster.servers.is_some(), 3), |draft| Fault::NoServers(draw_node(draft))),
        (only(cluster.router.is_some(), 6), draw_speaker_fault),
        (only(cluster.router.is_some(), 6), |draft| {
            Fault::Operator(draw_node(draft), OperatorCommand::Adopt(ClusterVariant::Grown))
        }),
    ];
    weighted.into_iter().flat_map(|(weight, kind)| core::iter::repeat_n(kind, weight)).collect()
}

/// Whether a fault may stay for good beside others. See also [`draw_recurring`].
pub(super) fn may_last(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Cut(_)
            | Fault::Mute(..)
            | Fault::EatHeartbeats
            | Fault::Apart { .. }
            | Fault::WitnessDark
            | Fault::PowerCut(_)
            | Fault::HungDisk(_)
            | Fault::FailedVolume(_)
            | Fault::NoFence(_)
            | Fault::NoServers(_)
            | Fault::NoSession(_)
            | Fault::Flood(..)
    )
}

/// A fault of one node that comes back for ever.
pub(super) fn draw_recurring(draft: &mut PlanBuilder, deadtime: Duration) -> (Fault, Duration) {
    let id = draft.rng.index(draft.plan.cluster.runners());
    let period = deadtime * 2 + draft.rng.time(ms(0), secs(8));
    let cluster = &draft.plan.cluster;
    // Row: the only link between the nodes flaps.
    let needs_link = cluster.volume || matches!(cluster.policy, Policy::Fence | Policy::Accept);
    if (cluster.private || !needs_link) && draft.rng.chance(500) {
        return (Fault::Flap(Wire::Lan(id), period), period);
    }
    // Crashes that are further apart than `failure_timeout` are restarted in place.
    let period = period.min(cluster.failure_timeout / 2);
    (Fault::CrashLoop(id, period), period)
}

/// Whether a fault shows only when something is started or stopped. It must last for that.
pub(super) fn is_latent(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::SlowNet(..)
            | Fault::DeadNet(_)
            | Fault::IgnoreTerm(_)
            | Fault::NoExec(_)
            | Fault::HookHang(_)
            | Fault::NoFence(_)
    )
}

/// The faults for which a cluster is built. One of them shows what the others have left behind.
pub(super) fn draw_final_fault(draft: &mut PlanBuilder) -> Fault {
    if draft.rng.chance(500) {
        Fault::PowerCut(draft.rng.index(draft.plan.cluster.runners()))
    } else {
        draw_runner_cut(draft)
    }
}

/// The command that takes an earlier one back.
pub(super) fn reversal(draft: &mut PlanBuilder, order: Fault) -> Option<Fault> {
    let Fault::Operator(_, wish) = order else { return None };
    let back = match wish {
        OperatorCommand::Standby(node) => OperatorCommand::Online(node),
        OperatorCommand::Maintenance(true) => OperatorCommand::Maintenance(false),
        OperatorCommand::Manage(group, false) => OperatorCommand::Manage(group, true),
        OperatorCommand::MoveOf(group, _) => {
            OperatorCommand::MoveOf(group, draft.plan.cluster.prefer(group)[0])
        }
        _ => return None,
    };
    Some(Fault::Operator(draw_node(draft), back))
}

/// A cut between two nodes that run groups. All others still reach both.
fn draw_runner_cut(draft: &mut PlanBuilder) -> Fault {
    let pair = draft.draw_nodes(draft.plan.cluster.runners(), 2);
    Fault::Apart {
        these: MachineSet::only(pair[0]),
        those: MachineSet::only(pair[1]),
        way: draft.rng.pick(&[Direction::Both, Direction::Both, Direction::Out]),
        on: draft.rng.pick(&[CutScope::All, CutScope::Heartbeats]),
    }
}

fn draw_node(draft: &mut PlanBuilder) -> usize {
    draft.rng.index(draft.plan.cluster.nodes)
}

/// Draws a wire's quality, with a loss of less than `worst` thousandths.
pub(super) fn draw_quality(rng: &mut Rng, worst: u64) -> WireQuality {
    let mut part = |most: u64| u32::try_from(rng.below(most)).unwrap_or(0);
    WireQuality {
        loss: part(worst),
        duplicate: part(100),
        corrupt: part(50),
        reorder: part(100),
        delay: Duration::from_micros(part(4_000).into()),
        jitter: Duration::from_micros(part(15_000).into()),
    }
}

/// A random cable.
fn draw_wire(draft: &mut PlanBuilder) -> Wire {
    let nodes = draft.plan.cluster.nodes;
    let lines = draft.plan.cluster.line_ends().len();
    let rng = &mut draft.rng;
    let machine = rng.index(nodes);
    match (nodes, rng.below(6)) {
        (2, 0 | 1) => Wire::Crossover,
        (2, 2) => Wire::Serial,
        (3.., 0 | 1) => Wire::Private(machine),
        (3.., 2) if lines > 0 => Wire::Line(machine.min(lines - 1)),
        (_, 2..5) => Wire::Lan(machine),
        _ => Wire::Host,
    }
}

/// A cut between some nodes and some others.
fn draw_partition(draft: &mut PlanBuilder) -> Fault {
    let nodes = draft.plan.cluster.nodes;
    let these = 1 + draft.rng.index(nodes - 1);
    let order = draft.draw_nodes(nodes, nodes);
    let (these, others) = order.split_at(these);
    let those =
        if draft.rng.chance(500) { others.len() } else { 1 + draft.rng.index(others.len()) };
    let rng = &mut draft.rng;
    Fault::Apart {
        these: these.iter().copied().collect(),
        those: others[..those].iter().copied().collect(),
        way: rng.pick(&[Direction::Both, Direction::Both, Direction::Out, Direction::In]),
        on: rng.pick(&[
            CutScope::All,
            CutScope::All,
            CutScope::Heartbeats,
            CutScope::Heartbeats,
            CutScope::Lan,
            CutScope::Private,
        ]),
    }
}

/// A fault of the witness, or on the way to it.
fn draw_witness_fault(draft: &mut PlanBuilder) -> Fault {
    let nodes = draft.plan.cluster.nodes;
    let rng = &mut draft.rng;
    let apart = Fault::Apart {
        these: MachineSet::only(rng.index(nodes)),
        those: MachineSet::WITNESS,
        way: rng.pick(&[Direction::Both, Direction::Out, Direction::In]),
        on: CutScope::Lan,
    };
    rng.pick(&[
        apart,
        apart,
        apart,
        Fault::Cut(Wire::Witness),
        Fault::Mute(Wire::Witness, Direction::Out),
        Fault::WitnessDark,
        Fault::WitnessDark,
        Fault::WitnessWiped,
        Fault::WitnessWithoutState,
        Fault::WitnessPause,
        Fault::WitnessStall,
    ])
}

/// The witness or the last node loses its power.
fn arbiter_off(draft: &mut PlanBuilder) -> Fault {
    let cluster = &draft.plan.cluster;
    if cluster.policy == Policy::Witness {
        Fault::WitnessDark
    } else {
        Fault::PowerCut(cluster.nodes - 1)
    }
}

/// The fault that one cause gives the other replica's node at the same time: a power feed or a SAN.
pub(super) fn common_cause(cluster: &ClusterPlan, fault: Fault) -> Option<Fault> {
    match fault {
        Fault::PowerCut(id @ 0..2) if cluster.volume => Some(Fault::PowerCut(1 - id)),
        Fault::StalledVolume(id) => Some(Fault::StalledVolume(1 - id)),
        _ => None,
    }
}

fn has_carrier(wire: Wire) -> bool {
    !matches!(wire, Wire::Serial | Wire::Line(_))
}

fn draw_cable_fault(draft: &mut PlanBuilder) -> Fault {
    let wire = draw_wire(draft);
    let rng = &mut draft.rng;
    match rng.below(8) {
        0 => Fault::EatHeartbeats,
        1..4 if has_carrier(wire) => Fault::Cut(wire),
        _ => Fault::Mute(wire, rng.pick(&[Direction::Both, Direction::Out, Direction::In])),
    }
}

fn draw_unsteady_cable(draft: &mut PlanBuilder) -> Fault {
    let wire = draw_wire(draft);
    let rng = &mut draft.rng;
    if has_carrier(wire) && rng.chance(400) {
        Fault::Flap(wire, rng.time(ms(40), ms(1500)))
    } else {
        Fault::Rough(wire, draw_quality(rng, 700))
    }
}

/// Pauses a machine, or makes its PID 1 stuck or slow to wake up.
fn draw_halt(draft: &mut PlanBuilder) -> Fault {
    let who = draw_node(draft);
    let late = draft.rng.time(ms(1), ms(12));
    draft.rng.pick(&[Fault::Pause(who), Fault::Stuck(who), Fault::Sluggish(who, late)])
}

fn draw_service_fault(draft: &mut PlanBuilder) -> Fault {
    use Fault::{HookHang, IgnoreTerm, NoExec, ServiceCrash, ServiceHang, Unkillable};
    draft.rng.pick(&[ServiceCrash, ServiceHang, IgnoreTerm, Unkillable, NoExec, HookHang])(
        draw_node(draft),
    )
}

fn draw_net_helper_fault(draft: &mut PlanBuilder) -> Fault {
    let who = draw_node(draft);
    let [slow, overdue] =
        [ms(400), secs(2)].map(|most| Fault::SlowNet(who, draft.rng.time(most / 2, most)));
    draft.rng.pick(&[slow, overdue, Fault::DeadNet(who), Fault::RefusedNet(who)])
}

/// Frames that no node has sent.
fn draw_foreign_frames(draft: &mut PlanBuilder) -> Fault {
    let to = draw_node(draft);
    let every = draft.rng.time(ms(4), ms(200));
    let what = draft.rng.pick(&[ReplaySource::Peers, ReplaySource::EarlierLife, ReplaySource::Own]);
    draft.rng.pick(&[
        Fault::Noise { to, every },
        Fault::Replay { to, what, every },
        Fault::Forge { to, every },
        Fault::Junk { to, every },
    ])
}

fn draw_mishap(draft: &mut PlanBuilder) -> Fault {
    use TransientFault::{
        DiskVanishes, Export, Heat, HelperDies, PortVanishes, PowerButton, Update,
    };
    let all = [HelperDies, DiskVanishes, PortVanishes, Heat, Export, PowerButton, Update];
    Fault::Mishap(draw_node(draft), draft.rng.pick(&all))
}

fn draw_speaker_fault(draft: &mut PlanBuilder) -> Fault {
    let who = draw_node(draft);
    draft.rng.pick(&[
        Fault::NoSession(who),
        Fault::DeafSpeaker(who),
        Fault::Mishap(who, TransientFault::SpeakerDies),
    ])
}

fn draw_flood(draft: &mut PlanBuilder) -> Fault {
    Fault::Flood(draft.rng.pick(&[0, 500, 800]), draft.rng.time(ms(10), secs(2)))
}

fn draw_planned_move(draft: &mut PlanBuilder) -> Fault {
    let group = draft.rng.index(draft.plan.cluster.group_count());
    let to = draft.rng.index(draft.plan.cluster.runners());
    Fault::Operator(draw_node(draft), OperatorCommand::MoveOf(group, to))
}

fn draw_maintenance(draft: &mut PlanBuilder) -> Fault {
    let on = draft.rng.chance(700);
    Fault::Operator(
        draw_node(draft),
        draft.rng.pick(&[OperatorCommand::Maintenance(on), OperatorCommand::Manage(0, !on)]),
    )
}

fn draw_command(draft: &mut PlanBuilder) -> Fault {
    use OperatorCommand::{
        Ask, Cleanup, Drill, Online, PowerOff, Reboot, Reload, Restart, TakeoverAnyway,
    };
    let online = Online(draw_node(draft));
    let all = [online, Cleanup, PowerOff, Reboot, Ask, Restart, Reload, Drill, TakeoverAnyway];
    Fault::Operator(draw_node(draft), draft.rng.pick(&all))
}

fn draw_file_change(draft: &mut PlanBuilder) -> Fault {
    let file = draft.rng.pick(&[
        ClusterVariant::Changed,
        ClusterVariant::Remade,
        ClusterVariant::Remade,
        ClusterVariant::BothKeys,
    ]);
    Fault::Operator(draw_node(draft), OperatorCommand::Adopt(file))
}
