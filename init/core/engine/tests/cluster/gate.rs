//! The kernel's gate: a node that no longer decides is silent.

use crate::world::{A, B, VIP, World, ms};
use kodo_engine::NodeId;
use kodo_engine::config::{Config, SplitBrain};
use kodo_engine::surface::{ActionReason, Command, Effect};

fn accept(_: &mut Config) {}

fn ping(config: &mut Config) {
    config.split_brain = SplitBrain::PING;
    config.pings = true;
}

#[test]
fn gate_of_a_stalled_holder_closes_before_the_takeover() {
    for policy in [accept, ping] {
        for phase in 0..30 {
            let mut world = World::running(policy);
            world.run(ms(phase * 7));
            world.stall(A);
            let lease = world.machines[A].config.timing.lease;
            world.run(lease);
            assert!(!world.is_gate_open(A), "the lease is over");
            world.run_until("node2 serves", ms(2000), |w| w.serves(B));
            assert!(world.machines[A].is_active[VIP.index()], "nobody removed it");
            world.run(ms(3000));
            world.assert_one_owner();
        }
    }
}

#[test]
fn holder_that_resumes_after_a_stall_causes_no_second_owner() {
    for policy in [accept, ping] {
        for length in (100..2500).step_by(25) {
            let mut world = World::running(policy);
            world.stall(A);
            world.run(ms(length));
            world.unstall(A);
            world.run(ms(400));
            world.assert_one_owner();
            world.run_until("one serves", ms(8000), |w| w.serves(A) || w.serves(B));
            world.run(ms(6000));
            world.assert_one_owner();
            assert!(world.serves(A), "failback");
        }
    }
}

#[test]
fn single_node_reopens_its_gate_a_deadtime_after_a_stall() {
    let mut world = World::running(accept);
    world.power_off(B);
    world.run(ms(3000));
    world.stall(A);
    world.run(ms(3000));
    world.unstall(A);
    assert!(!world.is_gate_open(A));
    let shut = world.run_until("it serves again", ms(1000), |w| w.serves(A));
    assert!(shut >= world.machines[A].config.timing.deadtime, "{shut:?}");
}

#[test]
fn short_stall_does_not_close_the_gate() {
    let mut world = World::running(accept);
    for _ in 0..20 {
        world.stall(A);
        world.run(ms(200));
        assert!(world.serves(A));
        world.unstall(A);
        world.run(ms(300));
        assert!(world.serves(A));
    }
}

#[test]
fn the_gate_is_never_open_for_longer_than_a_lease() {
    for policy in [accept, ping] {
        let mut world = World::running(policy);
        let lease = world.machines[A].config.timing.lease;
        for _ in 0..500 {
            world.run(ms(3));
            let left = world.machines[A].gate.unwrap() - world.local_time(A);
            assert!(left <= lease, "{left:?}");
        }
    }
}

#[test]
fn gate_of_a_standby_is_closed_from_the_start() {
    let world = World::running(accept);
    assert!(world.machines[B].gate.is_some() && !world.is_gate_open(B));
}

#[test]
fn gate_closes_before_the_vip_is_stopped() {
    let mut world = World::running(accept);
    let mut engine = world.engine(A).clone();
    let now = world.local_time(A);
    let standby = Command::Standby(NodeId(0), true);
    engine.handle_command(now, standby).expect("accepted");
    let effects: Vec<Effect> = std::iter::from_fn(|| engine.poll_effect()).collect();
    let at = |wanted: &dyn Fn(&Effect) -> bool| effects.iter().position(wanted);
    let closed = at(&|effect| *effect == Effect::Gate(VIP, now));
    let stopped = at(&|effect| *effect == Effect::Stop(VIP, ActionReason::Move));
    assert!(closed.is_some() && closed < stopped, "{effects:?}");
    world.suppress_timeline();
}

#[test]
fn gate_hides_a_slow_release() {
    let mut world = World::running(accept);
    world.machines[A].behaviour[VIP.index()].stop = ms(900);
    let standby = Command::Standby(NodeId(0), true);
    world.command(B, standby).expect("accepted");
    world.run_until("node1 is silent", ms(200), |w| w.owners().is_empty());
    assert!(world.machines[A].is_active[VIP.index()]);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    assert!(!world.machines[A].is_active[VIP.index()], "and it waited");
    world.assert_one_owner();
}

#[test]
fn a_late_release_behind_a_closed_gate_costs_no_reset() {
    for works in [false, true] {
        let mut world = World::running(ping);
        world.report_gates(A, works);
        world.machines[A].behaviour[VIP.index()].stop = ms(400);
        world.machines[A].gateway = false;
        world.set_wire(|_| vec![]);
        world.run_until("node2 serves", ms(2000), |w| w.serves(B));
        world.run(ms(1000));
        assert_eq!(world.machines[A].reset.is_none(), works);
        world.assert_one_owner();
    }
}
