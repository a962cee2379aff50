//! Identities: second machines, replays from this incarnation and earlier ones, frames signed with
//! a wrong key, frames of another cluster.

use crate::world::{A, B, CROSSOVER, LAN, RecordedFrame, VIP, World, ms, pair, role};
use kodo_engine::surface::{Event, MemberState, RejectReason};
use kodo_engine::{Engine, Key, NodeId};

/// The state that rejected frames must not change.
fn observable_state(engine: &Engine) -> impl PartialEq + std::fmt::Debug + use<> {
    let peers: Vec<_> = engine
        .peers()
        .map(|peer| (engine.boot_of(peer), engine.role_of(peer), engine.same_file(peer)))
        .collect();
    let standby: Vec<_> = (0..2).map(|n| engine.standby(NodeId(n))).collect();
    (
        engine.view(),
        engine.role(),
        engine.group(crate::world::WWW),
        engine.claim(crate::world::WWW),
        peers,
        standby,
    )
}

/// Replays recordings to some machines while they run, one every few milliseconds.
#[track_caller]
fn replay(world: &mut World, recorded: &[RecordedFrame], listeners: &[usize]) {
    let since = world.now;
    let before: Vec<_> = listeners.iter().map(|n| observable_state(world.engine(*n))).collect();
    let rejected: u64 = listeners.iter().map(|n| world.engine(*n).counters().rejected()).sum();
    let mut accepted = 0;
    for recording in recorded {
        world.run(ms(3));
        for n in listeners {
            accepted += u32::from(world.inject(*n, recording.path, &recording.bytes).is_ok());
        }
    }
    assert_eq!(accepted, 0, "no recording is accepted");
    let after: Vec<_> = listeners.iter().map(|n| observable_state(world.engine(*n))).collect();
    assert_eq!(before, after);
    assert_eq!(world.owner_changes_since(since), 0);
    let counted: u64 = listeners.iter().map(|n| world.engine(*n).counters().rejected()).sum();
    assert!(counted >= rejected + (recorded.len() * listeners.len()) as u64, "each one is counted");
    world.run(ms(2000));
    assert_eq!(world.owner_changes_since(since), 0);
    assert_eq!(world.in_common_view(), [true, true]);
}

#[test]
fn replay_of_the_present_incarnation_changes_nothing() {
    let mut world = World::running(|_| {});
    world.run(ms(3000));
    let recorded = world.recorded.clone();
    replay(&mut world, &recorded, &[A, B]);
    // Backwards, so that each one is older than the one before.
    let recorded: Vec<_> = recorded.into_iter().rev().collect();
    replay(&mut world, &recorded, &[A, B]);
    world.assert_one_owner();
}

#[test]
fn replay_after_a_reboot_of_one_node_changes_nothing() {
    for reboot in [A, B] {
        let mut world = World::running(|_| {});
        world.run(ms(2000));
        let recorded = world.recorded.clone();
        world.power_off(reboot);
        world.run(ms(3000));
        world.power_on(reboot);
        world.run_until("both are members again", ms(5000), |w| w.in_common_view() == [true, true]);
        world.run(ms(2000));
        replay(&mut world, &recorded, &[A, B]);
        world.assert_one_owner();
    }
}

#[test]
fn replay_after_a_reboot_of_both_nodes_changes_nothing() {
    let mut world = World::running(|_| {});
    world.run(ms(10_000));
    let recorded = world.recorded.clone();
    world.power_off(A);
    world.power_off(B);
    world.run(ms(3000));
    world.power_on(A);
    world.power_on(B);
    world.run_until("both are members again", ms(5000), |w| w.in_common_view() == [true, true]);
    world.run(ms(2000));
    replay(&mut world, &recorded, &[A, B]);
    assert!(!world.log_lines(B, "frame rejected").is_empty(), "and reported");
    world.assert_one_owner();
}

#[test]
fn replay_of_a_dead_peer_does_not_delay_the_takeover() {
    // Replays of the dead peer's frames neither keep it alive nor bring it back.
    let mut world = World::running(|_| {});
    world.run(ms(1000));
    let recorded: Vec<_> = world.recorded.iter().filter(|frame| frame.from == A).cloned().collect();
    world.power_off(A);
    let cut = world.now;
    let mut n = 0;
    while !world.serves(B) {
        assert!(world.now - cut < ms(1000), "takeover is not put off");
        world.run(ms(5));
        let recording = &recorded[n % recorded.len()];
        assert!(world.inject(B, recording.path, &recording.bytes).is_err());
        n += 1;
    }
    for recording in &recorded {
        world.run(ms(3));
        assert!(world.inject(B, recording.path, &recording.bytes).is_err());
    }
    assert_eq!(world.owners(), [B]);
    assert_eq!(world.engine(B).view().map(|view| view.members.len()), Some(1));
}

#[test]
fn delayed_frames_of_a_dead_peer_are_stale() {
    // Frames that never arrived, so their sequence numbers are new. Only their echoes are old.
    let mut world = World::running(|_| {});
    world.run(ms(1000));
    world.set_wire(|frame| if frame.from == A { vec![] } else { vec![ms(1)] });
    let cut = world.now;
    world.run(ms(300));
    world.power_off(A);
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
    world.run(ms(1000));
    let held: Vec<_> =
        world.recorded.iter().filter(|frame| frame.from == A && frame.at > cut).cloned().collect();
    assert!(held.len() >= 6);
    let before = observable_state(world.engine(B));
    let since = world.now;
    for recording in &held {
        assert_eq!(world.inject(B, recording.path, &recording.bytes), Err(RejectReason::Stale));
        world.run(ms(10));
    }
    world.run(ms(1000));
    assert_eq!(before, observable_state(world.engine(B)));
    assert_eq!(world.owner_changes_since(since), 0);
}

#[test]
fn replay_does_not_delay_a_node_that_boots_alone() {
    let mut world = World::running(|_| {});
    world.run(ms(1000));
    let recorded: Vec<_> = world.recorded.iter().filter(|frame| frame.from == A).cloned().collect();
    world.power_off(A);
    world.power_off(B);
    world.run(ms(1000));
    world.power_on(B);
    let boot = world.now;
    let mut n = 0;
    while !world.serves(B) {
        assert!(world.now - boot < ms(3300), "recordings do not put off a lonely boot");
        world.run(ms(5));
        let _ =
            world.inject(B, recorded[n % recorded.len()].path, &recorded[n % recorded.len()].bytes);
        n += 1;
    }
    assert!(world.now - boot >= ms(3000));
}

#[test]
fn replay_does_not_keep_a_rebooted_node_out() {
    let mut world = World::running(|_| {});
    world.run(ms(2000));
    let recorded: Vec<_> = world.recorded.iter().filter(|frame| frame.from == A).cloned().collect();
    world.power_off(A);
    world.power_off(B);
    world.run(ms(1000));
    world.power_on(B);
    world.run_until("node2 serves", ms(5000), |w| w.serves(B));
    world.power_on(A);
    let boot = world.now;
    let mut n = 0;
    while world.in_common_view() != [true, true] {
        assert!(world.now - boot < ms(3000));
        world.run(ms(5));
        let _ =
            world.inject(B, recorded[n % recorded.len()].path, &recorded[n % recorded.len()].bytes);
        n += 1;
    }
}

#[test]
fn frame_on_the_wrong_path_is_rejected() {
    let mut world = World::running(|_| {});
    world.set_wire(|frame| if frame.path == CROSSOVER { vec![] } else { vec![ms(1)] });
    world.run(ms(1000));
    let newest = world
        .recorded
        .iter()
        .rev()
        .find(|frame| frame.from == A && frame.path == CROSSOVER)
        .expect("a heartbeat")
        .clone();
    assert_eq!(world.inject(B, LAN, &newest.bytes), Err(RejectReason::WrongPath));
    assert_eq!(world.engine(B).counters().wrong_path, 1);
}

#[test]
fn own_frame_is_rejected() {
    let mut world = World::running(|_| {});
    let newest =
        world.recorded.iter().rev().find(|frame| frame.from == A).expect("a heartbeat").clone();
    let before = observable_state(world.engine(A));
    assert_eq!(world.inject(A, newest.path, &newest.bytes), Err(RejectReason::Own));
    assert!(before == observable_state(world.engine(A)));
}

#[test]
fn frames_with_a_wrong_key_or_cluster_are_rejected() {
    let mut world = World::running(|_| {});
    let mut wrong_key = pair(0);
    wrong_key.keys[0] = Key([8; 32]);
    let mut foreign = pair(0);
    foreign.cluster_id += 1;
    for (config, reject) in
        [(wrong_key, RejectReason::Forged), (foreign, RejectReason::OtherCluster)]
    {
        let machine = world.add(config);
        world.power_on(machine);
        let before = observable_state(world.engine(B));
        world.run(ms(10_000));
        assert!(before == observable_state(world.engine(B)));
        assert!(world.serves(A));
        assert!(world.engine(B).counters().of(reject) > 50);
        let logged = world
            .log
            .iter()
            .filter(|(_, n, event, _)| *n == B && matches!(event, Event::Rejected { .. }))
            .count();
        assert!((1..=2).contains(&logged), "reported, but not every time: {logged}");
        world.power_off(machine);
        world.log.clear();
    }
}

#[test]
fn key_rotation() {
    let old = Key([7; 32]);
    let new = Key([9; 32]);
    let mut world = World::running(|_| {});
    // Node by node: first accept both keys, then sign with the new one, then drop the old one.
    let steps = [[old.clone(), new.clone()], [new.clone(), old]];
    for keys in &steps {
        for n in [B, A] {
            world.machines[n].config.keys = keys.iter().cloned().collect();
            world.power_off(n);
            world.power_on(n);
            world.run_until("members", ms(5000), |w| w.in_common_view() == [true, true]);
        }
    }
    for n in [B, A] {
        world.machines[n].config.keys = [new.clone()].into_iter().collect();
        world.power_off(n);
        world.power_on(n);
        world.run_until("members", ms(5000), |w| w.in_common_view() == [true, true]);
        world.run(ms(500));
        assert_eq!(world.engine(A).counters().forged + world.engine(B).counters().forged, 0);
    }
}

#[test]
fn duplicate_of_the_active_node_is_refused() {
    // A second machine with node1's identity is powered on while node1 serves.
    for uptime in [0, 30, 5000] {
        let mut world = World::running(|_| {});
        world.run(ms(20_000));
        let since = world.now;
        let twin = world.add(pair(0));
        world.power_on_up_since(twin, ms(uptime));
        world.run(ms(10_000));
        assert_eq!(world.owners(), [A], "uptime {uptime}");
        assert_eq!(world.owner_changes_since(since), 0);
        assert_eq!(role(&world, twin), MemberState::Refused);
        assert_eq!(role(&world, A), MemberState::Member);
        assert!(world.machines[twin].reset.is_none(), "no restart loop");
        assert!(!world.log_lines(A, "two machines are node1").is_empty());
        assert!(!world.log_lines(B, "two machines are node1").is_empty());
        assert!(!world.log_lines(twin, "another machine is node1").is_empty());
        world.assert_one_owner();
        // The first machine dies. node2 takes over, and the second machine may take its place.
        world.power_off(A);
        world.run_until("node2 serves", ms(2000), |w| w.serves(B));
        world.run_until("the other one takes part", ms(5000), |w| {
            role(w, twin) == MemberState::Member
        });
        world.assert_one_owner();
    }
}

#[test]
fn duplicate_of_the_standby_is_refused() {
    let mut world = World::running(|_| {});
    world.run(ms(5000));
    let since = world.now;
    let twin = world.add(pair(1));
    world.power_on(twin);
    world.run(ms(10_000));
    assert_eq!(role(&world, twin), MemberState::Refused);
    assert_eq!(role(&world, B), MemberState::Member);
    assert_eq!(world.owner_changes_since(since), 0);
    world.assert_one_owner();
}

#[test]
fn peer_refuses_a_duplicate_that_the_original_cannot_see() {
    // node2 hears both machines, and refuses the second one.
    let mut world = World::running(|_| {});
    world.run(ms(5000));
    let twin = world.add(pair(0));
    world.set_wire(move |frame| {
        if [frame.from, frame.to] == [A, twin] || [frame.from, frame.to] == [twin, A] {
            vec![]
        } else {
            vec![ms(1)]
        }
    });
    world.power_on(twin);
    world.run(ms(10_000));
    assert_eq!(world.owners(), [A]);
    assert_eq!(role(&world, twin), MemberState::Refused);
    world.assert_one_owner();
}

#[test]
fn one_of_two_duplicates_that_boot_together_is_refused() {
    for skew in [0, 1, 2, 40] {
        let mut world = World::new(|_| {});
        let twin = world.add(pair(0));
        world.power_on(A);
        world.run(ms(skew));
        world.power_on(twin);
        world.power_on(B);
        world.run(ms(15_000));
        let roles = [role(&world, A), role(&world, twin)];
        assert!(
            roles.contains(&MemberState::Refused) && roles.contains(&MemberState::Member),
            "skew {skew}: {roles:?}"
        );
        assert_eq!(world.owners().len(), 1);
        world.assert_one_owner();
    }
}

#[test]
fn rebooted_node_rejoins_despite_a_late_frame_of_its_old_boot() {
    let mut world = World::running(|_| {});
    // An old frame arrives after the new incarnation's clock began.
    world.set_wire(|frame| if frame.path == LAN { vec![ms(60)] } else { vec![] });
    world.run(ms(1000));
    world.power_off(A);
    world.power_on(A);
    world.run_until("node2 serves or node1 is back", ms(3000), |w| {
        w.in_common_view() == [true, true] || w.serves(B)
    });
    world.run_until("both are members", ms(5000), |w| w.in_common_view() == [true, true]);
    world.run(ms(3000));
    assert_eq!(world.owners(), [A]);
    assert!(world.machines[A].is_active[VIP.index()]);
    world.assert_one_owner();
}

#[test]
fn reboot_after_a_long_silence_is_not_a_duplicate() {
    let mut world = World::running(|_| {});
    world.power_off(A);
    world.run(ms(60_000));
    world.power_on_up_since(A, ms(3000));
    world.run_until("failback", ms(5000), |w| w.serves(A));
    assert!(world.log_lines(B, "two machines").is_empty());
    world.assert_one_owner();
}
