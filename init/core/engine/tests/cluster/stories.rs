//! The difficult cases of a pair, with two engines in a simulated world.

use crate::world::{A, ALL, B, CROSSOVER, LAN, LASTING, SERIAL, VIP, WEB, WWW, World, ms, role};
use kodo_engine::config::{Failback, SplitBrain};
use kodo_engine::surface::{
    ActionReason, Command, Effect, Event, MemberState, PathState, PlacementBan, Refusal,
    ResetReason, ResourceReport,
};
use kodo_engine::{Engine, NodeId};
use std::time::Duration;

#[test]
fn simultaneous_boot() {
    for offset in [0, 1, 7, 50, 100, 333, 499, 500, 501, 1000] {
        for first in [A, B] {
            let mut world = World::new(|_| {});
            world.power_on(first);
            world.run(ms(offset));
            world.power_on(1 - first);
            let wait = world.machines[A].config.timing.deadtime - ms(10);
            let held = wait.saturating_sub(world.local_time(1 - first));
            world.run(held);
            let newcomer = world.engine(1 - first);
            assert!(newcomer.view().is_none(), "held back for W");
            world.run_until("one serves", ms(3000), |w| w.serves(A) || w.serves(B));
            world.run(ms(2000));
            assert_eq!(world.owners(), [A], "offset {offset}, machine {first} first");
            assert_eq!(world.in_common_view(), [true, true]);
            world.assert_one_owner();
            assert_eq!(world.machines[A].starts[VIP.index()], [ActionReason::Start]);
        }
    }
}

#[test]
fn power_loss() {
    let mut world = World::running(|_| {});
    world.power_off(A);
    let took = world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    // Deadtime since the last heartbeat, then web 40 ms and VIP 15 ms.
    assert!(took >= ms(400) && took <= ms(560), "{took:?}");
    assert_eq!(world.machines[B].starts[VIP.index()], [ActionReason::Failover]);
    let line = world.log_lines(B, "www: taking over from node1").join("");
    assert!(line.contains("silent 500 ms >= deadtime 500 ms"), "{line}");
    assert!(line.contains("lan silent, crossover no carrier, serial silent"), "{line}");
    assert!(world.machines[B].prepared >= 1, "probed for foreign hosts at warntime");
    world.assert_one_owner();
}

#[test]
fn power_loss_of_the_standby_changes_nothing() {
    for arbiter in [SplitBrain::Accept, SplitBrain::PING] {
        let mut world = World::running(|config| {
            config.split_brain = arbiter;
            config.pings = true;
        });
        let since = world.now;
        world.power_off(B);
        world.run(ms(5000));
        assert!(world.serves(A));
        assert_eq!(world.owner_changes_since(since), 0);
    }
}

#[test]
fn fast_reboot() {
    let mut world = World::running(|_| {});
    world.power_off(A);
    world.run(ms(150));
    world.power_on(A);
    let took = world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    assert!(took < ms(350), "recovers on the new boot id, not on silence: {took:?}");
    assert!(!world.log_lines(B, "node1 restarted").is_empty());
    assert!(world.log_lines(B, "is dead").is_empty());
    world.run(ms(3000));
    assert_eq!(world.owners(), [A], "failback");
    world.assert_one_owner();
}

#[test]
fn fast_reboot_of_the_standby_disturbs_nothing() {
    let mut world = World::running(|_| {});
    let since = world.now;
    world.power_off(B);
    world.run(ms(200));
    world.power_on(B);
    world.run_until("both members again", ms(3000), |w| w.in_common_view() == [true, true]);
    assert_eq!(world.owner_changes_since(since), 0);
    assert!(world.serves(A));
}

#[test]
fn graceful_move() {
    let mut world = World::running(|_| {});
    let since = world.now;
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Ok(2));
    let took = world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    assert!(took < ms(300), "no heartbeat is waited for: {took:?}");
    assert_eq!(world.machines[A].stops[VIP.index()], [ActionReason::Move]);
    assert_eq!(world.machines[B].starts[VIP.index()], [ActionReason::Move]);
    world.run(ms(3000));
    assert_eq!(world.owners(), [B], "the move is a preference too");
    assert_eq!(world.owner_changes_since(since), 1);
    world.assert_one_owner();
    // It returns after a failover, and is preferred from now on.
    world.power_off(B);
    world.run_until("node1 serves", ms(2000), |w| w.serves(A));
    world.power_on(B);
    world.run_until("node2 serves again", ms(4000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn a_move_asked_on_the_other_node_is_the_same() {
    let mut world = World::running(|_| {});
    assert_eq!(world.command(B, Command::Move(WWW, NodeId(1), LASTING)), Ok(2));
    world.run_until("node2 serves", ms(500), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn a_start_waits_for_the_confirmed_stop() {
    let mut world = World::running(|_| {});
    world.machines[A].behaviour[VIP.index()].stop = ms(1500);
    world.command(A, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run(ms(1400));
    assert!(world.machines[B].starts[VIP.index()].is_empty(), "the VIP is not down yet on node1");
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn a_slow_service_does_not_hold_up_the_vip() {
    let mut world = World::running(|_| {});
    world.machines[A].behaviour[WEB.index()].stop = ms(3000);
    world.command(A, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run_until("node2 serves", ms(500), |w| w.serves(B));
    world.assert_one_owner();
    world.run_until("and node1 ends", ms(4000), |w| !w.machines[A].is_active[WEB.index()]);
}

#[test]
fn refused_commands_change_nothing() {
    let mut world = World::running(|_| {});
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(7), LASTING)), Err(Refusal::Unknown));
    assert_eq!(
        world.command(A, Command::Move(kodo_engine::GroupId(3), NodeId(1), LASTING)),
        Err(Refusal::Unknown)
    );
    assert_eq!(world.command(A, Command::Standby(NodeId(9), true)), Err(Refusal::Unknown));
    assert_eq!(world.command(A, Command::TakeoverAnyway), Err(Refusal::PeerAlive));
    world.command(A, Command::Standby(NodeId(1), true)).expect("accepted");
    world.run(ms(500));
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Err(Refusal::NotEligible));
    world.power_off(B);
    world.run(ms(1000));
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Err(Refusal::NotMember));
    assert!(world.serves(A));
}

#[test]
fn standby_and_online() {
    let mut world = World::running(|_| {});
    world.command(B, Command::Standby(NodeId(0), true)).expect("accepted");
    world.run_until("node2 serves", ms(500), |w| w.serves(B));
    assert_eq!(world.machines[A].stops[VIP.index()], [ActionReason::Move]);
    assert!(world.engine(A).standby(NodeId(0)) && world.engine(B).standby(NodeId(0)));
    // The order survives a reboot of the node that it concerns.
    world.power_off(A);
    world.run(ms(1000));
    world.power_on(A);
    world.run_until("members", ms(3000), |w| w.in_common_view() == [true, true]);
    world.run(ms(2000));
    assert_eq!(world.owners(), [B]);
    world.command(A, Command::Standby(NodeId(0), false)).expect("accepted");
    world.run_until("failback", ms(1000), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn standby_of_the_last_node_stops_the_group() {
    let mut world = World::running(|_| {});
    world.command(A, Command::Standby(NodeId(1), true)).expect("accepted");
    world.command(A, Command::Standby(NodeId(0), true)).expect("accepted");
    world.run(ms(1000));
    assert!(world.owners().is_empty());
    assert!(!world.log_lines(A, "no node may run it").is_empty());
    world.command(B, Command::Standby(NodeId(1), false)).expect("accepted");
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
}

#[test]
fn failback_once() {
    let mut world = World::running(|_| {});
    world.power_off(A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    let since = world.now;
    world.power_on(A);
    world.run_until("node1 serves", ms(4000), |w| w.serves(A));
    world.run(ms(10_000));
    assert_eq!(world.owner_changes_since(since + ms(1)), 1);
    assert_eq!(world.machines[B].stops[VIP.index()], [ActionReason::Failback]);
    world.assert_one_owner();
}

#[test]
fn failback_manual_stays() {
    let mut world = World::running(|config| config.groups[0].failback = Failback::Manual);
    world.power_off(A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.power_on(A);
    world.run(ms(10_000));
    assert_eq!(world.owners(), [B]);
    assert_eq!(world.in_common_view(), [true, true]);
    world.command(A, Command::Move(WWW, NodeId(0), LASTING)).expect("accepted");
    world.run_until("node1 serves", ms(1000), |w| w.serves(A));
    world.power_off(A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.power_on(A);
    world.run(ms(5000));
    assert_eq!(world.owners(), [B], "a completed move does not move it again");
    world.assert_one_owner();
}

#[test]
fn leave_in_order() {
    let mut world = World::running(|_| {});
    world.command(A, Command::Leave).expect("accepted");
    let took = world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    assert!(took < ms(300), "{took:?}");
    world.run_until("node1 has left", ms(1000), |w| role(w, A) == MemberState::Left);
    assert_eq!(world.machines[A].stops[VIP.index()], [ActionReason::Shutdown]);
    assert!(!world.log_lines(B, "view").last().expect("a view").contains("node1"));
    world.power_off(A);
    world.run(ms(2000));
    assert!(world.log_lines(B, "node1 is dead").is_empty() || world.serves(B));
    world.assert_one_owner();
}

#[test]
fn leave_alone() {
    let mut world = World::running(|_| {});
    world.power_off(B);
    world.run(ms(1000));
    world.command(A, Command::Leave).expect("accepted");
    world.run_until("node1 has left", ms(1000), |w| role(w, A) == MemberState::Left);
    assert!(world.owners().is_empty());
}

#[test]
fn crossover_cut() {
    for silently in [false, true] {
        let mut world = World::running(|_| {});
        let since = world.now;
        if silently {
            world.mute(CROSSOVER);
        } else {
            world.cut(CROSSOVER);
        }
        world.run(ms(5000));
        assert_eq!(world.owner_changes_since(since), 0);
        assert_eq!(world.in_common_view(), [true, true]);
        assert_eq!(world.engine(A).path_state(NodeId(1), CROSSOVER), PathState::Down);
        assert_eq!(world.engine(A).path_state(NodeId(1), LAN), PathState::Up);
        assert_eq!(world.engine(A).path_state(NodeId(1), SERIAL), PathState::Up);
        assert!(!world.log_lines(A, "node2: path crossover is down").is_empty());
        assert!(world.log_lines(A, "late").is_empty());
        world.reconnect(CROSSOVER);
        world.run(ms(300));
        assert_eq!(world.engine(A).path_state(NodeId(1), CROSSOVER), PathState::Up);
    }
}

#[test]
fn one_way_loss_is_seen_as_such() {
    let mut world = World::running(|_| {});
    world.set_wire(
        |frame| if frame.path == CROSSOVER && frame.from == A { vec![] } else { vec![ms(1)] },
    );
    world.run(ms(2000));
    assert_eq!(world.engine(A).path_state(NodeId(1), CROSSOVER), PathState::OneWay);
    assert_eq!(world.engine(B).path_state(NodeId(0), CROSSOVER), PathState::OneWay);
    assert_eq!(world.engine(B).path_state(NodeId(0), LAN), PathState::Up);
    assert!(world.serves(A));
}

#[test]
fn lan_cut_of_the_active() {
    for pings in [false, true] {
        let mut world = World::running(|config| config.pings = pings);
        let since = world.now;
        world.machines[A].gateway = false;
        world.set_wire(|frame| if frame.path == LAN { vec![] } else { vec![ms(1)] });
        world.set_carrier(A, LAN, false);
        let took = world.run_until("node2 serves", ms(2000), |w| w.serves(B));
        assert!(took < ms(500), "warntime and the move: {took:?}");
        world.run(ms(20_000));
        assert_eq!(world.owner_changes_since(since + ms(1)), 1);
        assert!(!world.log_lines(B, "www").is_empty());
        world.assert_one_owner();
        world.machines[A].gateway = true;
        world.set_wire(|_| vec![ms(1)]);
        world.set_carrier(A, LAN, true);
        world.run_until("failback", ms(6000), |w| w.serves(A));
        world.assert_one_owner();
    }
}

#[test]
fn a_lost_carrier_is_certain_before_warntime() {
    let mut world = World::running(|_| {});
    world.set_wire(|frame| if frame.path == LAN { vec![] } else { vec![ms(1)] });
    world.set_carrier(A, LAN, false);
    let took = world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    let warntime = world.machines[A].config.timing.warntime;
    assert!(took < warntime, "{took:?}");
    world.assert_one_owner();
}

#[test]
fn address_conflict_moves_a_running_group() {
    let mut world = World::running(|_| {});
    // The node has removed the address before it reports the conflict.
    world.machines[A].is_active[VIP.index()] = false;
    world.report(A, VIP, ResourceReport::Obstructed);
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    assert_eq!(world.engine(A).group(WWW).bar, Some(PlacementBan::Address));
    world.assert_one_owner();
}

#[test]
fn conflicting_address_is_not_announced_during_a_move() {
    let mut world = World::running(|_| {});
    world.machines[B].behaviour[VIP.index()].start = ms(500);
    world.machines[B].behaviour[WEB.index()].stop = ms(500);
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Ok(2));
    world.run_until("the VIP starts", ms(1000), |w| !w.machines[B].starts[VIP.index()].is_empty());
    let is_announced =
        |w: &World| w.engine(B).lease_end_while_moving(w.local_time(B), WWW).is_some();
    assert!(is_announced(&world));
    world.report(B, VIP, ResourceReport::Obstructed);
    assert!(!is_announced(&world));
}

#[test]
fn group_moves_only_if_the_other_node_reaches_the_gateway() {
    let mut world = World::running(|config| config.pings = true);
    world.machines[A].gateway = false;
    world.run_until("node2 serves", ms(4 * 500 + 250 + 500), |w| w.serves(B));
    world.assert_one_owner();

    let mut world = World::running(|config| config.pings = true);
    let since = world.now;
    world.machines[A].gateway = false;
    world.run(ms(40));
    world.machines[B].gateway = false;
    world.run(ms(20_000));
    assert_eq!(world.owner_changes_since(since), 0, "only the arbiter disappeared");
}

#[test]
fn flood_excuses_all_pings_only_while_some_heartbeats_are_lost_and_some_arrive() {
    for (lost_of_2000_ms, holder) in [(0, B), (1_800, A), (2_000, B)] {
        let mut world = World::running(|config| config.pings = true);
        world.machines[A].gateway = false;
        world.set_wire(move |frame| {
            let is_lost = (frame.to, frame.path) == (A, LAN)
                && frame.now.as_millis() % 2_000 < lost_of_2000_ms;
            if is_lost { Vec::new() } else { vec![ms(1)] }
        });
        let since = world.now;
        for _ in 0..300 {
            world.report_flood(A);
            world.run(ms(250));
        }
        assert!(world.serves(holder), "{lost_of_2000_ms}");
        assert_eq!(world.owner_changes_since(since) == 0, holder == A);
    }
}

#[test]
fn lost_heartbeats_bring_no_group_back_to_a_busy_node_without_a_gateway() {
    let mut world = World::running(|config| config.pings = true);
    world.machines[A].gateway = false;
    let gaps_from = world.now + ms(40_000);
    world.set_wire(move |frame| {
        let is_lost = (frame.to, frame.path) == (A, LAN)
            && frame.now > gaps_from
            && frame.now.as_millis() % 20_000 < 1_000;
        if is_lost { Vec::new() } else { vec![ms(1)] }
    });
    for _ in 0..400 {
        world.report_flood(A);
        world.run(ms(250));
    }
    assert!(world.serves(B));
    assert_eq!(world.owner_changes_since(gaps_from), 0);
}

#[test]
fn flapping_nic() {
    let mut world = World::running(|_| {});
    let since = world.now;
    for _ in 0..20 {
        world.set_carrier(A, LAN, false);
        world.run(ms(400));
        world.set_carrier(A, LAN, true);
        world.run(ms(400));
    }
    // 16 s of flapping, with damping windows of 5 s.
    let changes = world.owner_changes_since(since + ms(1));
    assert!(changes <= 2, "moved {changes} times");
    world.assert_one_owner();
    world.run_until("settles where it belongs", ms(8000), |w| w.serves(A));
}

#[test]
fn two_flapping_nics() {
    let mut world = World::running(|_| {});
    let since = world.now;
    for round in 0..20 {
        world.set_carrier([A, B][round % 2], LAN, false);
        world.set_carrier([B, A][round % 2], LAN, true);
        world.run(ms(800));
    }
    // 16 s: the first move, and one for each window of 5 s.
    let changes = world.owner_changes_since(since + ms(1));
    assert!(changes <= 4, "moved {changes} times");
    world.assert_one_owner();
}

#[test]
fn a_changed_plan_waits_until_all_follow_it() {
    // The plan names node2, and changes to node1 while the first plan is still on its way.
    for gap in (0..100).step_by(7) {
        let mut world = World::running(|_| {});
        for n in [A, B] {
            world.machines[n].behaviour[WEB.index()].start = ms(0);
            world.machines[n].behaviour[VIP.index()].start = ms(0);
            world.command(A, Command::Standby(NodeId(u8::from(n == B)), true)).expect("accepted");
        }
        world.run(ms(1000));
        assert!(world.owners().is_empty());
        world.set_wire(|_| vec![ms(40)]);
        world.run(ms(500));
        world.command(A, Command::Standby(NodeId(1), false)).expect("accepted");
        world.run(ms(gap));
        world.command(A, Command::Standby(NodeId(1), true)).expect("accepted");
        world.command(A, Command::Standby(NodeId(0), false)).expect("accepted");
        world.run_until("node1 serves", ms(1000), |w| w.serves(A));
        world.run(ms(500));
        assert_eq!(world.owners(), [A]);
        world.assert_one_owner();
    }
}

#[test]
fn single_node_serves_after_linkwait_and_initdead() {
    for kernel in [ms(0), ms(30_000)] {
        let mut world = World::new(|_| {});
        world.power_on_up_since(B, kernel);
        let took = world.run_until("node2 serves", ms(8000), |w| w.serves(B));
        // The crossover has no carrier: linkwait 1 s, then initdead 2 s.
        assert!(took >= ms(3000) && took < ms(3200), "{took:?} after a kernel of {kernel:?}");
        assert!(!world.log_lines(B, "deciding alone: never seen").is_empty());
        world.power_on(A);
        world.run_until("failback", ms(3000), |w| w.serves(A));
        world.assert_one_owner();
    }
}

#[test]
fn a_slow_kernel_does_not_use_up_the_wait_for_the_lan() {
    let mut world = World::new(|_| {});
    for n in [A, B] {
        world.power_on_up_since(n, ms(30_000));
    }
    world.set_carrier(A, LAN, false);
    world.run(ms(700));
    assert!(world.owners().is_empty(), "node1 is not passed over within linkwait");
    world.set_carrier(A, LAN, true);
    world.run_until("node1 serves", ms(1000), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn single_boot_needs_the_arbiter_or_an_operator() {
    let mut world = World::new(|config| {
        config.split_brain = SplitBrain::PING;
        config.pings = true;
    });
    world.machines[B].gateway = false;
    world.power_on(B);
    world.run(ms(20_000));
    assert!(world.owners().is_empty());
    assert_eq!(world.log_lines(B, "nothing proves").len(), 1);
    world.command(B, Command::TakeoverAnyway).expect("accepted");
    world.run_until("node2 serves", ms(500), |w| w.serves(B));
    world.run(ms(5000));
    assert!(world.serves(B), "the operator declared node1 dead");
}

#[test]
fn takeover_anyway_skips_the_wait() {
    let mut world = World::new(|_| {});
    world.power_on(A);
    world.run(ms(100));
    world.command(A, Command::TakeoverAnyway).expect("accepted");
    world.run_until("node1 serves", ms(200), |w| w.serves(A));
    world.power_on(B);
    world.run_until("members", ms(2000), |w| w.in_common_view() == [true, true]);
    world.run(ms(1000));
    assert_eq!(world.owners(), [A]);
    world.assert_one_owner();
}

#[test]
fn nobody_serves_until_carrier_comes_up() {
    let mut world = World::new(|_| {});
    world.power_on(A);
    world.power_on(B);
    for n in [A, B] {
        ALL.iter().for_each(|path| world.set_carrier(n, *path, false));
    }
    world.set_wire(|_| vec![]);
    world.run(ms(20_000));
    assert!(world.owners().is_empty(), "no lonely takeover without carrier");
    for n in [A, B] {
        ALL.iter().for_each(|path| world.set_carrier(n, *path, true));
    }
    world.set_wire(|_| vec![ms(1)]);
    world.run_until("node1 serves", ms(1000), |w| w.serves(A));
    world.run(ms(3000));
    assert_eq!(world.owners(), [A]);
    world.assert_one_owner();
}

#[test]
fn all_paths_cut_with_accept_is_two_owners_and_heals_to_one() {
    let mut world = World::running(|_| {});
    ALL.iter().for_each(|path| world.cut(*path));
    world.run_until("the documented split", ms(2000), |w| w.serves(A) && w.serves(B));
    world.run(ms(3000));
    let before = world.two_owners_time;
    let announced = world.machines[B].announced;
    assert!(before > ms(2000));
    ALL.iter().for_each(|path| world.reconnect(*path));
    let healed = world.now;
    world.run_until("one owner", ms(300), |w| w.owners() == [B]);
    assert!(world.now - healed < ms(250), "within an interval or two: {:?}", world.now - healed);
    assert!(world.machines[B].announced > announced, "the winner announces again");
    assert!(!world.log_lines(A, "giving way to node2").is_empty());
    assert!(!world.log_lines(B, "kept, node1 gives way").is_empty());
    let two_owners_time = world.two_owners_time;
    world.run(ms(10_000));
    assert_eq!(world.two_owners_time, two_owners_time, "the loser does not fight back");
    assert_eq!(world.owners(), [A], "failback, in order");
}

#[test]
fn two_nodes_that_booted_apart_merge_to_one_owner() {
    // Both boot alone, so neither tenure names the other.
    let mut world = World::new(|config| config.groups[0].failback = Failback::Manual);
    world.set_wire(|_| vec![]);
    world.power_on(A);
    world.power_on(B);
    world.run_until("both serve", ms(8000), |w| w.serves(A) && w.serves(B));
    world.set_wire(|_| vec![ms(1)]);
    world.run_until("one owner at most", ms(300), |w| w.owners().len() <= 1);
    let two_owners_time = world.two_owners_time;
    world.run_until("one serves", ms(2000), |w| w.owners().len() == 1);
    world.run(ms(3000));
    assert_eq!(world.owners().len(), 1);
    assert_eq!(world.two_owners_time, two_owners_time);
    assert_eq!(world.in_common_view(), [true, true]);
    assert!(
        !world.log_lines(A, "split brain").is_empty()
            || !world.log_lines(B, "split brain").is_empty()
    );
}

#[test]
fn paused_holder_gives_way_when_it_resumes() {
    let mut world = World::running(|_| {});
    world.pause(A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.run(ms(5000));
    world.resume(A);
    // Its VIP is bound until it hears the first fresh frame.
    let silent =
        world.run_until("node1 is silent", ms(200), |w| !w.machines[A].is_active[VIP.index()]);
    assert!(silent <= ms(110), "one heartbeat and the stop: {silent:?}");
    assert_eq!(world.machines[A].stops[VIP.index()], [ActionReason::Yield]);
    assert!(!world.log_lines(A, "giving way to node2").is_empty());
    let two_owners_time = world.two_owners_time;
    world.run(ms(5000));
    assert_eq!(world.two_owners_time, two_owners_time);
    assert_eq!(world.in_common_view(), [true, true]);
}

#[test]
fn the_first_fresh_frame_silences_an_old_owner_at_once() {
    let mut world = World::running(|_| {});
    world.pause(A);
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.run(ms(3000));
    // The newest frame from node2 waits in the NIC when the machine resumes.
    let newest = world
        .recorded
        .iter()
        .rev()
        .find(|frame| frame.from == B && frame.path == LAN)
        .expect("a heartbeat")
        .clone();
    world.resume(A);
    let superseded = world
        .log
        .iter()
        .find(|(_, n, event, _)| *n == A && matches!(event, Event::Superseded { .. }));
    match superseded {
        Some((at, ..)) => assert_eq!(*at, world.now, "with the very frame"),
        None => {
            let _ = world.inject(A, LAN, &newest.bytes);
        }
    }
    world.run_until("silent", ms(160), |w| !w.machines[A].is_active[VIP.index()]);
}

#[test]
fn stall_of_the_standby_causes_no_takeover() {
    let mut world = World::running(|_| {});
    let since = world.now;
    world.stall(B);
    world.run(ms(5000));
    world.unstall(B);
    world.run(ms(5000));
    assert_eq!(world.owner_changes_since(since), 0, "its own silence is not node1's death");
    assert!(!world.log_lines(B, "stalled").is_empty());
    world.assert_one_owner();
}

#[test]
fn other_file_of_a_joining_node_causes_no_alert() {
    let mut world = World::running(|_| {});
    world.power_off(B);
    world.run(ms(1000));
    world.machines[B].config.file_hash = 2;
    world.power_on(B);
    world.run_until("it is heard", ms(3000), |w| !w.engine(A).same_file(NodeId(1)));
    assert_eq!(world.engine(B).role(), MemberState::Observer);
    assert!(world.log_lines(A, "node2 runs another cluster file").is_empty());
}

#[test]
fn mixed_files_freeze_moves_but_not_failover() {
    let mut world = World::running(|_| {});
    world.power_off(B);
    world.run(ms(1000));
    world.machines[B].config.file_hash = 2;
    world.power_on(B);
    world.run_until("members", ms(3000), |w| w.in_common_view() == [true, true]);
    world.run(ms(500));
    assert!(!world.log_lines(A, "node2 runs another cluster file").is_empty());
    assert!(!world.engine(A).same_file(NodeId(1)));
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Err(Refusal::Frozen));
    assert_eq!(world.command(B, Command::Standby(NodeId(0), true)), Err(Refusal::Frozen));
    world.power_off(A);
    world.run_until("takeover goes on", ms(2000), |w| w.serves(B));
    world.power_on(A);
    world.run(ms(5000));
    assert_eq!(world.owners(), [B], "failback is frozen");
    world.power_off(B);
    world.run_until("node1 serves", ms(2000), |w| w.serves(A));
    world.machines[B].config.file_hash = 1;
    world.power_on(B);
    world.run_until("the same file again", ms(4000), |w| {
        w.engine(A).same_file(NodeId(1)) && w.in_common_view() == [true, true]
    });
    world.assert_one_owner();
}

#[test]
fn service_crash_restarts_in_place_then_moves() {
    let mut world = World::running(|_| {});
    for n in 1..=2 {
        world.report(A, WEB, ResourceReport::Failed);
        assert_eq!(world.engine(A).group(WWW).failures, n);
        world.report(A, WEB, ResourceReport::Recovered);
        world.run(ms(1000));
        assert!(world.serves(A));
    }
    world.report(A, WEB, ResourceReport::Failed);
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    assert!(world.engine(A).group(WWW).banned);
    world.assert_one_owner();
    world.run(ms(10_000));
    assert_eq!(world.owners(), [B], "no failback to a failing node");
    world.run(ms(60_000));
    assert_eq!(world.owners(), [A], "the failure timeout clears the count");
    world.assert_one_owner();
}

#[test]
fn cleanup_forgets_failures() {
    let mut world = World::running(|_| {});
    for _ in 0..3 {
        world.report(A, WEB, ResourceReport::Failed);
    }
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    world.command(B, Command::Cleanup(WWW)).expect("accepted");
    world.run_until("node1 serves", ms(1000), |w| w.serves(A));
    assert_eq!(world.engine(A).group(WWW).failures, 0);
}

#[test]
fn a_failing_service_stays_where_nobody_else_may_run_it() {
    let mut world = World::running(|_| {});
    world.power_off(B);
    world.run(ms(1000));
    for _ in 0..5 {
        world.report(A, WEB, ResourceReport::Failed);
        world.report(A, WEB, ResourceReport::Recovered);
    }
    world.run(ms(5000));
    assert!(world.serves(A));
}

#[test]
fn a_failed_start_moves_the_group() {
    let mut world = World::new(|_| {});
    world.machines[A].behaviour[WEB.index()].outcome = ResourceReport::StartFailed;
    world.power_on(A);
    world.power_on(B);
    world.run_until("node2 serves", ms(4000), |w| w.serves(B));
    assert_eq!(world.machines[A].starts[WEB.index()].len(), 1);
    world.run(ms(5000));
    assert_eq!(
        world.machines[A].starts[WEB.index()].len(),
        1,
        "not tried again before the failure timeout"
    );
    world.assert_one_owner();
}

#[test]
fn an_overdue_start_is_stopped_before_it_counts_as_down() {
    let mut world = World::new(|_| {});
    world.machines[A].behaviour[WEB.index()].start = ms(60_000);
    world.power_on(A);
    world.power_on(B);
    world.run_until("node2 serves", ms(8000), |w| w.serves(B));
    assert_eq!(world.machines[A].stops[WEB.index()].len(), 1);
    world.assert_one_owner();
}

#[test]
fn a_stall_does_not_make_a_start_overdue() {
    let mut world = World::new(|_| {});
    world.machines[A].behaviour[WEB.index()].start = ms(9000);
    world.power_on(A);
    world.run_until("node1 starts", ms(60_000), |w| !w.machines[A].starts[WEB.index()].is_empty());
    world.stall(A);
    world.run(ms(8000));
    world.unstall(A);
    world.run_until("node1 serves", ms(2000), |w| w.serves(A));
    assert!(world.machines[A].stops[WEB.index()].is_empty());
}

#[test]
fn stuck_stop_resets_the_node() {
    let mut world = World::running(|_| {});
    world.machines[A].behaviour[VIP.index()].stuck = true;
    world.command(A, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run_until("node1 resets itself", ms(6000), |w| {
        w.machines[A].reset == Some(ResetReason::StopFailed)
    });
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.assert_one_owner();
}

/// Both nodes have tried to start the VIP, but another machine answers for it. Returns the node
/// that waits with its service up, and the other one.
fn address_conflict_on_both() -> (World, usize, usize) {
    let mut world = World::new(|config| config.groups[0].failback = Failback::Manual);
    for n in [A, B] {
        world.machines[n].behaviour[VIP.index()].outcome = ResourceReport::Obstructed;
    }
    world.power_on(A);
    world.power_on(B);
    world.run(ms(5000));
    assert!(world.owners().is_empty());
    let up = |n: usize| world.machines[n].is_active[WEB.index()];
    assert!(up(A) != up(B), "one waits with its service up");
    let (holder, other) = if up(A) { (A, B) } else { (B, A) };
    assert_eq!(world.engine(other).group(WWW).bar, Some(PlacementBan::Address));
    (world, holder, other)
}

#[test]
fn vip_starts_when_its_address_conflict_ends() {
    let (mut world, holder, _) = address_conflict_on_both();
    assert!(!world.log_lines(holder, "address conflict").is_empty());
    // The other machine is gone, and the VIP comes up by itself.
    world.machines[holder].is_active[VIP.index()] = true;
    world.report(holder, VIP, ResourceReport::Started);
    world.run(ms(1000));
    assert!(world.serves(holder));
    assert!(!world.engine(holder).group(WWW).banned);
}

#[test]
fn ban_ends_with_the_address_conflict() {
    let (mut world, holder, other) = address_conflict_on_both();
    world.machines[other].behaviour[VIP.index()].outcome = ResourceReport::Started;
    let tried = world.machines[other].starts[VIP.index()].len();
    // The other node's check ends first. That is not a reason to move.
    world.report(other, VIP, ResourceReport::Cleared);
    world.run(ms(3500));
    world.machines[holder].is_active[VIP.index()] = true;
    world.report(holder, VIP, ResourceReport::Started);
    world.run(ms(2000));
    assert_eq!(world.machines[other].starts[VIP.index()].len(), tried);
    assert!(!world.engine(other).group(WWW).banned);
    world.power_off(holder);
    world.run_until("the other one serves", ms(1000), |w| w.serves(other));
}

#[test]
fn ban_for_a_failed_bind_ends_when_the_address_is_free() {
    let mut world = World::new(|config| config.groups[0].retry_when_down = false);
    world.machines[A].behaviour[VIP.index()].outcome = ResourceReport::StartFailed;
    world.power_on(A);
    world.run_until("given up", ms(4000), |w| w.engine(A).group(WWW).banned);
    world.run(ms(5000));
    assert!(world.owners().is_empty() && world.engine(A).group(WWW).banned);
    world.machines[A].behaviour[VIP.index()].outcome = ResourceReport::Started;
    world.report(A, VIP, ResourceReport::Cleared);
    world.run_until("served", ms(6000), |w| w.serves(A));
    // A failed service is treated differently.
    world.power_on(B);
    world.run(ms(3000));
    for _ in 0..3 {
        world.report(A, WEB, ResourceReport::Failed);
    }
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    world.report(A, VIP, ResourceReport::Cleared);
    world.run(ms(6000));
    assert!(world.engine(A).group(WWW).banned);
    world.assert_one_owner();
}

#[test]
fn last_node_waits_out_an_address_conflict_with_its_service_up() {
    let (mut world, holder, other) = address_conflict_on_both();
    world.power_off(holder);
    world.run_until("its service is up", ms(1500), |w| w.machines[other].is_active[WEB.index()]);
    world.run(ms(5000));
    assert!(world.owners().is_empty());
    let tried = world.machines[other].starts[VIP.index()].len();
    assert!(tried <= 2, "and does not try again and again: {tried}");
}

#[test]
fn the_watchdog_is_fed_by_ticks_and_by_nothing_else() {
    let mut world = World::running(|_| {});
    let before = world.machines[A].watchdog_feeds;
    world.run(ms(10_000));
    let watchdog_feeds = world.machines[A].watchdog_feeds - before;
    assert!((95..=105).contains(&watchdog_feeds), "about once per keepalive: {watchdog_feeds}");
    // A loop that takes every input except the timer does not feed the watchdog.
    let mut engine = world.engine(A).clone();
    let mut now = world.local_time(A);
    let mut feeds = 0;
    let drain = |engine: &mut Engine| {
        std::iter::from_fn(|| engine.poll_effect()).filter(|e| *e == Effect::FeedWatchdog).count()
    };
    for n in 0..1000u64 {
        now += ms(10);
        match n % 5 {
            0 => drop(engine.handle_frame(now, LAN, &[1, 2, 3])),
            1 => engine.handle_carrier(now, CROSSOVER, n % 2 == 0),
            2 => engine.handle_report(now, WEB, ResourceReport::Recovered),
            3 => engine.handle_ping(now, now),
            _ => drop(engine.handle_command(now, Command::Cleanup(WWW))),
        }
        feeds += drain(&mut engine);
    }
    assert_eq!(feeds, 0);
    engine.handle_timer(now);
    assert_eq!(drain(&mut engine), 1);
}

#[test]
fn no_feed_after_a_reset_was_asked_for() {
    let mut world = World::running(|_| {});
    let mut engine = world.engine(A).clone();
    let mut now = world.local_time(A);
    engine.handle_report(now, VIP, ResourceReport::StopFailed);
    let mut reset = false;
    for _ in 0..100 {
        while let Some(effect) = engine.poll_effect() {
            reset |= matches!(effect, Effect::ResetSelf(ResetReason::StopFailed));
            assert_ne!(effect, Effect::FeedWatchdog, "the watchdog must fire if the reset fails");
        }
        now = now.max(engine.poll_deadline());
        engine.handle_timer(now);
    }
    assert!(reset);
    world.suppress_timeline();
}

#[test]
fn serial_alone_carries_everything() {
    let mut world = World::running(|_| {});
    let since = world.now;
    world.mute(LAN);
    world.mute(CROSSOVER);
    world.run(ms(3000));
    assert_eq!(world.in_common_view(), [true, true]);
    assert_eq!(world.owner_changes_since(since), 0);
    world.command(B, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn lossy_network_causes_no_failover() {
    let mut world = World::running(|_| {});
    let mut random = 12345u64;
    // A linear congruential generator, with the constants of MMIX.
    let mut roll = move |below: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % below
    };
    world.set_wire(move |_| match roll(100) {
        0..30 => vec![],
        30..40 => vec![ms(1 + roll(20)), ms(1 + roll(60))],
        40..60 => vec![ms(1 + roll(80))],
        _ => vec![ms(1)],
    });
    let since = world.now;
    world.run(Duration::from_secs(600));
    assert_eq!(world.owner_changes_since(since), 0);
    assert!(world.log_lines(A, "is dead").is_empty() && world.log_lines(B, "is dead").is_empty());
    world.power_off(A);
    world.run_until("a real failover still works", ms(2000), |w| w.serves(B));
    world.assert_one_owner();
}
