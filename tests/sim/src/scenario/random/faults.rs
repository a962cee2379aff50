//! The kinds of fault from which a random run draws.

use core::time::Duration;

use crate::plan::{
    ClusterPlan, Fault, File, Mishap, On, Part, Policy, Quality, Tape, Way, Wire, Wish,
};
use crate::rng::Rng;
use crate::scenario::data;
use crate::scenario::draft::{Draft, ms, secs};

/// Draws one fault of a kind.
pub(super) type Kind = fn(&mut Draft) -> Fault;

/// The kinds that suit a cluster, each as often as its weight.
pub(super) fn kinds(cluster: &ClusterPlan) -> Vec<Kind> {
    let only = |suits: bool, weight| if suits { weight } else { 0 };
    let weighted: [(usize, Kind); _] = [
        (4, apart),
        (3, parted_runners),
        (3, cable),
        (1, unsteady_cable),
        (4, |draft| Fault::PowerCut(node(draft))),
        (1, |draft| Fault::Crash(node(draft), draft.rng.time(ms(1), ms(1500)))),
        (4, |draft| Fault::Stall(node(draft))),
        (2, standstill),
        (2, service),
        (3, net_helper),
        (1, foreign),
        (1, |_| Fault::Stranger),
        (2, mishap),
        (4, planned_move),
        (2, |draft| Fault::Operator(node(draft), Wish::Standby(node(draft)))),
        (2, maintenance),
        (2, command),
        (1, new_file),
        (only(cluster.pings, 2), flood),
        (only(cluster.policy == Policy::Witness, 3), witness),
        (only(cluster.policy == Policy::Fence, 1), |draft| Fault::NoFence(node(draft))),
        (only(cluster.volume, 3), |_| data::unreplicated()),
        (only(cluster.volume, 4), |draft| Fault::Operator(node(draft), Wish::TakeoverAnyway)),
        (only(cluster.volume, 3), |draft| Fault::StalledVolume(draft.rng.index(2))),
        (only(cluster.volume, 2), |draft| Fault::FailedVolume(draft.rng.index(2))),
        (only(cluster.volume, 4), arbiter_off),
        (only(cluster.disks, 1), |draft| Fault::HungDisk(node(draft))),
        (only(cluster.servers.is_some(), 3), |draft| Fault::NoServers(node(draft))),
        (only(cluster.router.is_some(), 6), speaker),
        (only(cluster.router.is_some(), 6), |draft| {
            Fault::Operator(node(draft), Wish::Adopt(File::Grown))
        }),
    ];
    weighted.into_iter().flat_map(|(weight, kind)| core::iter::repeat_n(kind, weight)).collect()
}

/// Whether a fault may stay for good beside others. See also [`recurring`].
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
pub(super) fn recurring(draft: &mut Draft, deadtime: Duration) -> (Fault, Duration) {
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
pub(super) fn last_blow(draft: &mut Draft) -> Fault {
    if draft.rng.chance(500) {
        Fault::PowerCut(draft.rng.index(draft.plan.cluster.runners()))
    } else {
        parted_runners(draft)
    }
}

/// The order that takes an earlier one back.
pub(super) fn reversal(draft: &mut Draft, order: Fault) -> Option<Fault> {
    let Fault::Operator(_, wish) = order else { return None };
    let back = match wish {
        Wish::Standby(node) => Wish::Online(node),
        Wish::Maintenance(true) => Wish::Maintenance(false),
        Wish::Manage(group, false) => Wish::Manage(group, true),
        Wish::MoveOf(group, _) => Wish::MoveOf(group, draft.plan.cluster.prefer(group)[0]),
        _ => return None,
    };
    Some(Fault::Operator(node(draft), back))
}

/// A cut between two nodes that run groups. All others still reach both.
fn parted_runners(draft: &mut Draft) -> Fault {
    let pair = draft.some(draft.plan.cluster.runners(), 2);
    Fault::Apart {
        these: Part::only(pair[0]),
        those: Part::only(pair[1]),
        way: draft.rng.pick(&[Way::Both, Way::Both, Way::Out]),
        on: draft.rng.pick(&[On::All, On::Heartbeats]),
    }
}

fn node(draft: &mut Draft) -> usize {
    draft.rng.index(draft.plan.cluster.nodes)
}

pub(super) fn rough(rng: &mut Rng, worst: u64) -> Quality {
    let mut part = |most: u64| u32::try_from(rng.below(most)).unwrap_or(0);
    Quality {
        loss: part(worst),
        duplicate: part(100),
        corrupt: part(50),
        reorder: part(100),
        delay: Duration::from_micros(part(4_000).into()),
        jitter: Duration::from_micros(part(15_000).into()),
    }
}

/// A random cable.
fn wire(draft: &mut Draft) -> Wire {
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
fn apart(draft: &mut Draft) -> Fault {
    let nodes = draft.plan.cluster.nodes;
    let these = 1 + draft.rng.index(nodes - 1);
    let order = draft.some(nodes, nodes);
    let (these, others) = order.split_at(these);
    let those =
        if draft.rng.chance(500) { others.len() } else { 1 + draft.rng.index(others.len()) };
    let rng = &mut draft.rng;
    Fault::Apart {
        these: these.iter().copied().collect(),
        those: others[..those].iter().copied().collect(),
        way: rng.pick(&[Way::Both, Way::Both, Way::Out, Way::In]),
        on: rng.pick(&[On::All, On::All, On::Heartbeats, On::Heartbeats, On::Lan, On::Private]),
    }
}

/// A fault of the witness, or on the way to it.
fn witness(draft: &mut Draft) -> Fault {
    let nodes = draft.plan.cluster.nodes;
    let rng = &mut draft.rng;
    let apart = Fault::Apart {
        these: Part::only(rng.index(nodes)),
        those: Part::WITNESS,
        way: rng.pick(&[Way::Both, Way::Out, Way::In]),
        on: On::Lan,
    };
    rng.pick(&[
        apart,
        apart,
        apart,
        Fault::Cut(Wire::Witness),
        Fault::Mute(Wire::Witness, Way::Out),
        Fault::WitnessDark,
        Fault::WitnessDark,
        Fault::WitnessWiped,
        Fault::WitnessWithoutState,
        Fault::WitnessPause,
        Fault::WitnessStall,
    ])
}

/// The witness or the last node loses its power.
fn arbiter_off(draft: &mut Draft) -> Fault {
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

fn cable(draft: &mut Draft) -> Fault {
    let wire = wire(draft);
    let rng = &mut draft.rng;
    match rng.below(8) {
        0 => Fault::EatHeartbeats,
        1..4 if has_carrier(wire) => Fault::Cut(wire),
        _ => Fault::Mute(wire, rng.pick(&[Way::Both, Way::Out, Way::In])),
    }
}

fn unsteady_cable(draft: &mut Draft) -> Fault {
    let wire = wire(draft);
    let rng = &mut draft.rng;
    if has_carrier(wire) && rng.chance(400) {
        Fault::Flap(wire, rng.time(ms(40), ms(1500)))
    } else {
        Fault::Rough(wire, rough(rng, 700))
    }
}

fn standstill(draft: &mut Draft) -> Fault {
    let who = node(draft);
    let late = draft.rng.time(ms(1), ms(12));
    draft.rng.pick(&[Fault::Pause(who), Fault::Stuck(who), Fault::Sluggish(who, late)])
}

fn service(draft: &mut Draft) -> Fault {
    use Fault::{HookHang, IgnoreTerm, NoExec, ServiceCrash, ServiceHang, Unkillable};
    draft.rng.pick(&[ServiceCrash, ServiceHang, IgnoreTerm, Unkillable, NoExec, HookHang])(node(
        draft,
    ))
}

fn net_helper(draft: &mut Draft) -> Fault {
    let who = node(draft);
    let [slow, overdue] =
        [ms(400), secs(2)].map(|most| Fault::SlowNet(who, draft.rng.time(most / 2, most)));
    draft.rng.pick(&[slow, overdue, Fault::DeadNet(who), Fault::RefusedNet(who)])
}

/// Frames that no node has sent.
fn foreign(draft: &mut Draft) -> Fault {
    let to = node(draft);
    let every = draft.rng.time(ms(4), ms(200));
    let what = draft.rng.pick(&[Tape::Peers, Tape::EarlierLife, Tape::Own]);
    draft.rng.pick(&[
        Fault::Noise { to, every },
        Fault::Replay { to, what, every },
        Fault::Forge { to, every },
        Fault::Junk { to, every },
    ])
}

fn mishap(draft: &mut Draft) -> Fault {
    use Mishap::{DiskVanishes, Export, Heat, HelperDies, PortVanishes, PowerButton, Update};
    let all = [HelperDies, DiskVanishes, PortVanishes, Heat, Export, PowerButton, Update];
    Fault::Mishap(node(draft), draft.rng.pick(&all))
}

fn speaker(draft: &mut Draft) -> Fault {
    let who = node(draft);
    draft.rng.pick(&[
        Fault::NoSession(who),
        Fault::DeafSpeaker(who),
        Fault::Mishap(who, Mishap::SpeakerDies),
    ])
}

fn flood(draft: &mut Draft) -> Fault {
    Fault::Flood(draft.rng.pick(&[0, 500, 800]), draft.rng.time(ms(10), secs(2)))
}

fn planned_move(draft: &mut Draft) -> Fault {
    let group = draft.rng.index(draft.plan.cluster.group_count());
    let to = draft.rng.index(draft.plan.cluster.runners());
    Fault::Operator(node(draft), Wish::MoveOf(group, to))
}

fn maintenance(draft: &mut Draft) -> Fault {
    let on = draft.rng.chance(700);
    Fault::Operator(node(draft), draft.rng.pick(&[Wish::Maintenance(on), Wish::Manage(0, !on)]))
}

fn command(draft: &mut Draft) -> Fault {
    use Wish::{Ask, Cleanup, Drill, Online, PowerOff, Reboot, Reload, Restart, TakeoverAnyway};
    let online = Online(node(draft));
    let all = [online, Cleanup, PowerOff, Reboot, Ask, Restart, Reload, Drill, TakeoverAnyway];
    Fault::Operator(node(draft), draft.rng.pick(&all))
}

fn new_file(draft: &mut Draft) -> Fault {
    let file = draft.rng.pick(&[File::Changed, File::Remade, File::Remade, File::BothKeys]);
    Fault::Operator(node(draft), Wish::Adopt(file))
}
