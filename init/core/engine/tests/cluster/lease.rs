//! The lease: with an arbiter, a holder stops before another node takes over.

use crate::world::{A, ALL, B, BASE, CROSSOVER, FrameInTransit, LAN, VIP, WEB, World, ms, with_db};
use kodo_engine::config::{Config, SplitBrain};
use kodo_engine::surface::{ActionReason, Command, ResetReason};
use kodo_engine::{NodeId, timing};

fn ping(config: &mut Config) {
    config.split_brain = SplitBrain::PING;
    config.pings = true;
}

/// Cuts one machine off from all others and the arbiter at the same instant.
fn isolate(world: &mut World, n: usize) {
    world.machines[n].gateway = false;
    world.set_wire(
        move |frame: &FrameInTransit| {
            if frame.from == n || frame.to == n { vec![] } else { vec![ms(1)] }
        },
    );
}

#[test]
fn isolated_holder_releases_before_the_takeover() {
    for drift in [(0, 0), (-10, 10), (10, -10)] {
        for phase in 0..30 {
            let mut world = World::new(ping);
            (world.machines[A].drift, world.machines[B].drift) = drift;
            world.power_on(A);
            world.power_on(B);
            world.run_until("node1 serves", ms(5000), |w| {
                w.serves(A) && w.in_common_view() == [true, true]
            });
            world.run(ms(500 + phase * 7));
            isolate(&mut world, A);
            world.run_until("node2 serves", ms(2000), |w| w.serves(B));
            assert!(!world.machines[A].is_active[VIP.index()]);
            assert_eq!(world.machines[A].stops[VIP.index()], [ActionReason::Yield]);
            assert!(!world.log_lines(A, "the lease expired").is_empty());
            world.assert_one_owner();
        }
    }
}

/// The loop may stop at any moment while a guarded group is being released. The reset that follows
/// from the last feeding must still come before the other node takes over.
#[test]
fn a_guarded_group_that_is_given_up_starves_the_watchdog() {
    for phase in 0..30 {
        let mut world = World::new(|config| {
            ping(config);
            config.groups[0].guarded = true;
        });
        world.power_on(A);
        world.power_on(B);
        let timing = &world.machines[A].config.timing;
        let granted = timing.guard - timing.release;
        world.open_watchdog(A, granted);
        world.open_watchdog(B, granted);
        world.run_until("node1 serves", ms(8000), |w| {
            w.serves(A) && w.in_common_view() == [true, true]
        });
        world.run(ms(500 + phase * 7));
        world.machines[A].behaviour[WEB.index()].stuck = true;
        isolate(&mut world, A);
        let mut feeds = world.machines[A].watchdog_feeds;
        let mut last = world.now;
        world.run_until("node2 serves", ms(8000), |w| {
            if w.machines[A].watchdog_feeds > feeds {
                feeds = w.machines[A].watchdog_feeds;
                last = w.now;
            }
            w.serves(B)
        });
        assert!(world.machines[A].reset.is_some());
        let reset = last + granted;
        assert!(reset <= world.now, "reset {:?} late", reset - world.now);
    }
}

#[test]
fn a_slow_release_within_its_bound_is_still_in_time() {
    // The release takes all of R, and the taker's start takes no time.
    for phase in 0..50 {
        let mut world = World::running(ping);
        world.machines[A].behaviour[VIP.index()].stop = ms(99);
        world.machines[B].behaviour[WEB.index()].start = ms(0);
        world.machines[B].behaviour[VIP.index()].start = ms(0);
        world.run(ms(phase * 7));
        isolate(&mut world, A);
        world.run_until("node2 serves", ms(2000), |w| w.serves(B));
        world.assert_one_owner();
    }
}

#[test]
fn delayed_grants_count_from_the_send_time() {
    let mut world = World::running(ping);
    world.set_wire(|frame| vec![ms(if frame.from == B { 350 } else { 1 })]);
    world.run(ms(2000));
    world.machines[A].gateway = false;
    // Nothing more gets through, but frames sent before still arrive.
    world.set_wire(|_| vec![]);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn a_release_that_is_not_confirmed_resets_the_machine() {
    let mut world = World::running(ping);
    world.machines[A].behaviour[VIP.index()].stuck = true;
    isolate(&mut world, A);
    world.run_until("node1 resets itself", ms(1000), |w| {
        w.machines[A].reset == Some(ResetReason::ReleaseOverdue)
    });
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn the_isolated_standby_takes_nothing() {
    let mut world = World::running(ping);
    let since = world.now;
    isolate(&mut world, B);
    world.run(ms(10_000));
    assert!(world.serves(A), "pings carry its lease");
    assert_eq!(world.owner_changes_since(since), 0);
    assert_eq!(world.log_lines(B, "nothing proves that this node is not the one cut off").len(), 1);
    world.machines[B].gateway = true;
    world.set_wire(|_| vec![ms(1)]);
    world.run_until("both members again", ms(1000), |w| w.in_common_view() == [true, true]);
    world.run(ms(2000));
    assert_eq!(world.owner_changes_since(since), 0);
    world.assert_one_owner();
}

#[test]
fn nobody_serves_while_both_nodes_are_isolated() {
    let mut world = World::running(ping);
    world.machines[A].gateway = false;
    world.machines[B].gateway = false;
    ALL.iter().for_each(|path| world.cut(*path));
    world.run_until("node1 lets go", ms(1000), |w| w.owners().is_empty());
    world.run(ms(5000));
    assert!(world.owners().is_empty());
    world.machines[A].gateway = true;
    world.machines[B].gateway = true;
    ALL.iter().for_each(|path| world.reconnect(*path));
    world
        .run_until("node1 serves", ms(2000), |w| w.serves(A) && w.in_common_view() == [true, true]);
    world.assert_one_owner();
}

#[test]
fn loss_of_the_arbiter_alone_changes_nothing() {
    let mut world = World::running(ping);
    let since = world.now;
    world.machines[A].gateway = false;
    world.machines[B].gateway = false;
    world.run(ms(30_000));
    assert_eq!(world.owner_changes_since(since), 0);
    assert!(world.serves(A));
}

#[test]
fn the_isolated_holder_comes_back_in_order() {
    let mut world = World::running(ping);
    isolate(&mut world, A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.run(ms(5000));
    world.machines[A].gateway = true;
    world.set_wire(|_| vec![ms(1)]);
    world.run_until("failback", ms(8000), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn a_short_cut_costs_a_restart_at_most() {
    // Longer than the lease, shorter than deadtime.
    for length in (380..500).step_by(10) {
        let mut world = World::running(ping);
        world.machines[A].gateway = false;
        world.machines[B].gateway = false;
        world.set_wire(|_| vec![]);
        world.run(ms(length));
        world.machines[A].gateway = true;
        world.machines[B].gateway = true;
        world.set_wire(|_| vec![ms(1)]);
        world.run_until("node1 serves", ms(1500), |w| {
            w.serves(A) && w.in_common_view() == [true, true]
        });
        world.run(ms(1000));
        assert!(world.serves(A));
        world.assert_one_owner();
    }
}

#[test]
fn late_frames_renew_nothing() {
    let mut world = World::running(ping);
    // Everything that node1 receives or sends is a second late, and its pings are lost.
    world.machines[A].gateway = false;
    world.set_wire(|_| vec![ms(1000)]);
    world.run_until("node1 lets go", ms(600), |w| !w.machines[A].is_active[VIP.index()]);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.run(ms(5000));
    world.assert_one_owner();
}

#[test]
fn takeover_anyway_replaces_the_arbiter() {
    let mut world = World::running(ping);
    world.machines[B].gateway = false;
    world.power_off(A);
    world.run(ms(3000));
    assert!(world.owners().is_empty());
    world.command(B, Command::TakeoverAnyway).expect("accepted");
    world.run_until("node2 serves", ms(500), |w| w.serves(B));
    assert!(!world.log_lines(B, "an operator declared it dead").is_empty());
    world.assert_one_owner();
}

#[test]
fn losing_the_lan_and_the_peer_one_after_the_other() {
    // First the LAN fails, with the pings, then the rest. The other node must take over once.
    let mut world = World::running(ping);
    world.machines[A].gateway = false;
    world.set_carrier(A, LAN, false);
    world.set_wire(|frame| if frame.path == LAN { vec![] } else { vec![ms(1)] });
    world.run(ms(100));
    isolate(&mut world, A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn engine_refuses_a_lease_too_long_for_deadtime() {
    let config = crate::world::pair(0);
    let wait = timing::wait_bound(config.timing.lease, config.timing.release);
    assert!(wait <= config.timing.deadtime);
    let mut broken = config;
    broken.timing.lease = broken.timing.deadtime;
    let new = || kodo_engine::Engine::new(broken, kodo_engine::BootId(1), 1, ms(0));
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(new)).is_err());
}

/// A lease that spans two heartbeats and an answer, in a pair that needs both votes.
fn short_lease(config: &mut Config) {
    config.split_brain = SplitBrain::QUORUM;
    let timing = &mut config.timing;
    timing.warntime = ms(150);
    timing.deadtime = ms(215);
    timing.release = ms(5);
    timing.lease = timing::largest_lease(timing.deadtime, timing.release).expect("fits");
}

#[test]
fn short_lease_survives_a_lost_heartbeat_at_any_phase() {
    for phase in (0..100).step_by(10) {
        for lossy in [A, B] {
            let mut world = World::new(short_lease);
            world.power_on(A);
            world.run(ms(phase));
            world.power_on(B);
            world.run_until("node1 serves", ms(5000), |w| w.serves(A));
            world.run(ms(1000));
            let since = world.now;
            // Drops one of every four heartbeats on every path.
            world.set_wire(move |frame| {
                if frame.from == lossy && frame.now.as_millis() % 400 < 100 {
                    vec![]
                } else {
                    vec![ms(1)]
                }
            });
            world.run(ms(20_000));
            let changes = world.owner_changes_since(since + ms(1));
            assert_eq!(changes, 0, "{phase} ms apart, {lossy} is not heard");
            assert!(world.serves(A));
        }
    }
}

#[test]
fn extra_heartbeats_continue_only_after_lasting_loss() {
    // Heartbeats of the holder in ten seconds: half a minute after the last loss, and 40 s later.
    let sent = |edit: fn(&mut Config), losses: u32, apart: u64| {
        let mut world = World::running(edit);
        for _ in 0..losses {
            world.run(ms(apart));
            let until = world.now + ms(100);
            world.set_wire(
                move |frame| {
                    if frame.from == B && frame.now < until { vec![] } else { vec![ms(1)] }
                },
            );
        }
        [(); 2].map(|()| {
            world.run(ms(30_000));
            world.recorded.clear();
            world.run(ms(10_000));
            world.recorded.iter().filter(|frame| frame.from == A && frame.path == CROSSOVER).count()
        })
    };
    assert_eq!(sent(|_| {}, 5, 20_000), [200, 100], "loss for 80 s");
    assert_eq!(sent(|_| {}, 3, 20_000), [100, 100], "loss for 40 s");
    assert_eq!(sent(|_| {}, 2, 70_000), [100, 100], "two losses that are far apart");
    assert_eq!(sent(short_lease, 5, 20_000), [100, 100], "a short lease");
}

#[test]
fn answers_are_not_answered_for_ever() {
    let sent = |edit: fn(&mut Config)| {
        let mut world = World::running(edit);
        world.recorded.clear();
        world.run(ms(10_000));
        let crossover = |from| {
            let own = world.recorded.iter().filter(|frame| frame.from == from);
            own.filter(|frame| frame.path == CROSSOVER).count()
        };
        [crossover(A), crossover(B)]
    };
    let [holder, other] = sent(|_| {});
    assert!(holder <= 101 && other <= 101, "{holder}, {other}");
    let [holder, other] = sent(short_lease);
    assert!(holder <= 101 && other <= 202, "{holder}, {other}");
}

#[test]
fn two_holders_answer_heartbeats_but_not_answers() {
    let mut world = World::running(|config| {
        short_lease(config);
        config.paths.truncate(2);
        with_db(config, &[NodeId(1), NodeId(0)]);
    });
    world.run_until("node2 has the second group", ms(3000), |w| {
        w.machines[B].is_active[BASE.index()]
    });
    world.recorded.clear();
    world.run(ms(10_000));
    for from in [A, B] {
        let own = world.recorded.iter().filter(|frame| frame.from == from);
        let sent = own.filter(|frame| frame.path == CROSSOVER).count();
        assert!((190..=202).contains(&sent), "a tick and an answer: {sent}");
    }
}
