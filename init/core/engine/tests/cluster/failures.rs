//! Failures and their consequences: the order within a group, failed starts, failed stops.

use kodo_engine::config::{Affinity, Colocation, Config, Exclusivity, OnStopFailure};
use kodo_engine::surface::{ActionReason, Command, Refusal, ResetReason, ResourceReport, RunState};
use kodo_engine::{GroupId, NodeId, ResourceId};

use crate::world::{
    A, B, BASE, C, DB, LASTING, VIP, WEB, WWW, World, ms, share_one_view, three_nodes,
};

/// A pair whose group has a second service between web and VIP.
fn pair_with_two_services(edit: impl Fn(&mut Config)) -> World {
    World::running(|config| {
        let mut base = config.resources[WEB.index()].clone();
        base.name = crate::world::name("base");
        let _ = config.resources.push(base);
        config.groups[0].members = [WEB, BASE, VIP].into_iter().collect();
        assert!(config.resources[VIP.index()].exclusivity == Exclusivity::Gated);
        edit(config);
    })
}

fn is_active(world: &World, n: usize, resource: ResourceId) -> bool {
    world.machines[n].is_active[resource.index()]
}

fn starts(world: &World, n: usize, resource: ResourceId) -> usize {
    world.machines[n].starts[resource.index()].len()
}

#[test]
fn later_members_restart_after_a_failed_member() {
    let mut world = pair_with_two_services(|_| ());
    world.machines[A].is_active[WEB.index()] = false;
    world.report(A, WEB, ResourceReport::Failed);
    world.run_until("base is stopped", ms(200), |w| !is_active(w, A, BASE));
    assert_eq!(world.machines[A].stops[BASE.index()], [ActionReason::Recover]);
    world.run(ms(2000));
    assert_eq!(starts(&world, A, BASE), 1, "not before web runs again");
    world.machines[A].is_active[WEB.index()] = true;
    world.report(A, WEB, ResourceReport::Recovered);
    world.run_until("base runs", ms(200), |w| is_active(w, A, BASE));
    assert_eq!(world.machines[A].starts[BASE.index()].last(), Some(&ActionReason::Recover));
    assert_eq!(starts(&world, A, WEB), 1, "its supervisor restarts it");
    assert!(world.machines[A].stops[VIP.index()].is_empty() && world.serves(A));
    assert_eq!(starts(&world, B, WEB), 0, "nothing moved");
    world.assert_one_owner();
}

/// Moves a chain to B, where its services take so long to start, and returns when the first one
/// begins.
fn starting_on_b(is_early: bool, [web, base]: [u64; 2]) -> World {
    let mut world = pair_with_two_services(|config| {
        config.resources[WEB.index()].start_timeout = ms(60_000);
        config.resources[BASE.index()].starts_early = is_early;
    });
    world.machines[B].behaviour[WEB.index()].start = ms(web);
    world.machines[B].behaviour[BASE.index()].start = ms(base);
    world.power_off(A);
    world.run_until("web begins", ms(2000), |w| starts(w, B, WEB) == 1);
    world
}

#[test]
fn only_an_early_member_starts_beside_the_one_before_it() {
    for is_early in [false, true] {
        let mut world = starting_on_b(is_early, [3000, 100]);
        world.run(ms(2900));
        assert_eq!(starts(&world, B, BASE), usize::from(is_early));
        assert_eq!(starts(&world, B, VIP), 0, "the VIP waits for both");
        world.run_until("B serves", ms(1000), |w| w.serves(B));
    }
}

#[test]
fn an_early_start_that_fails_is_repeated_once_in_order() {
    for recovers in [true, false] {
        let mut world = starting_on_b(true, [3000, 100]);
        world.report(B, BASE, ResourceReport::StartFailed);
        if !recovers {
            world.machines[B].behaviour[BASE.index()].outcome = ResourceReport::StartFailed;
        }
        world.run(ms(2800));
        assert_eq!(starts(&world, B, BASE), 1, "it waits for the member before it");
        assert!(world.machines[B].stops[WEB.index()].is_empty());
        world.run(ms(600));
        assert_eq!((starts(&world, B, BASE), world.serves(B)), (2, recovers));
        assert_eq!(world.machines[B].stops[WEB.index()].is_empty(), recovers);
    }
}

#[test]
fn the_time_limit_of_an_early_member_begins_when_the_one_before_it_runs() {
    let mut world = starting_on_b(true, [30_000, 34_000]);
    world.run_until("B serves", ms(35_000), |w| w.serves(B));
    assert!(world.machines[B].stops[BASE.index()].is_empty());

    let mut world = starting_on_b(true, [30_000, 40_000]);
    world.run_until("base fails", ms(36_000), |w| !w.machines[B].stops[BASE.index()].is_empty());
}

#[test]
fn an_early_member_starts_again_after_a_failure_of_the_one_before_it() {
    let mut world = starting_on_b(true, [3000, 100]);
    world.run_until("B serves", ms(4000), |w| w.serves(B));
    world.report(B, WEB, ResourceReport::Failed);
    world.run(ms(2000));
    assert!(!is_active(&world, B, BASE));
    world.report(B, WEB, ResourceReport::Recovered);
    world.run_until("base runs", ms(500), |w| is_active(w, B, BASE));
}

#[test]
fn earlier_members_keep_running_when_a_member_fails() {
    let mut world = pair_with_two_services(|_| ());
    world.report(A, BASE, ResourceReport::Failed);
    world.report(A, BASE, ResourceReport::Recovered);
    world.run(ms(500));
    let stops = &world.machines[A].stops;
    assert!(stops.iter().all(Vec::is_empty), "{stops:?}");
}

#[test]
fn two_failed_members_restart_in_group_order() {
    let mut world = pair_with_two_services(|_| ());
    world.report(A, BASE, ResourceReport::Failed);
    world.report(A, WEB, ResourceReport::Failed);
    world.report(A, WEB, ResourceReport::Recovered);
    world.run_until("base is stopped", ms(300), |w| w.machines[A].stops[BASE.index()].len() == 1);
    world.run_until("and started again", ms(300), |w| starts(w, A, BASE) == 2);
    world.run(ms(200));
    assert!(world.serves(A) && is_active(&world, A, BASE));
}

#[test]
fn failure_in_an_unmanaged_group_restarts_no_other_member() {
    let mut world = pair_with_two_services(|_| ());
    world.command(A, Command::Manage(WWW, false)).expect("accepted");
    world.report(A, WEB, ResourceReport::Failed);
    world.report(A, WEB, ResourceReport::Recovered);
    world.run(ms(500));
    assert!(world.machines[A].stops[BASE.index()].is_empty());
}

#[test]
fn a_failure_that_moves_the_group_restarts_nothing_here() {
    let mut world = pair_with_two_services(|config| config.groups[0].migration_threshold = 1);
    world.report(A, WEB, ResourceReport::Failed);
    world.run_until("moved", ms(2000), |w| w.serves(B));
    world.run(ms(500));
    assert_eq!(starts(&world, A, BASE), 1);
    world.assert_one_owner();
}

/// A cluster in which node1 cannot start web.
fn unstartable(fatal: bool) -> World {
    let mut world = World::new(|config| {
        config.groups[0].start_failure_is_fatal = fatal;
        config.groups[0].migration_threshold = 3;
    });
    world.machines[A].behaviour[WEB.index()].outcome = ResourceReport::StartFailed;
    world.power_on(A);
    world.power_on(B);
    world
}

#[test]
fn failed_start_bans_at_once_or_counts_towards_the_threshold() {
    for (fatal, tries) in [(true, 1), (false, 3)] {
        let mut world = unstartable(fatal);
        world.run_until("node2 serves", ms(8000), |w| w.serves(B));
        world.run(ms(1000));
        assert_eq!(starts(&world, A, WEB), tries, "fatal: {fatal}");
        assert_eq!(starts(&world, A, VIP), 0);
        world.assert_one_owner();
    }
}

#[test]
fn a_start_that_succeeds_at_the_second_try_stays() {
    let mut world = unstartable(false);
    world.run_until("it failed once", ms(8000), |w| starts(w, A, WEB) == 2);
    world.machines[A].behaviour[WEB.index()].outcome = ResourceReport::Started;
    world.run_until("node1 serves", ms(8000), |w| w.serves(A));
    world.run(ms(3000));
    assert_eq!(starts(&world, B, WEB), 0);
}

#[test]
fn an_overdue_start_is_stopped_before_it_is_tried_again() {
    let mut world = unstartable(false);
    world.machines[A].behaviour[WEB.index()].start = ms(60_000);
    world.run_until("tried again", ms(20_000), |w| starts(w, A, WEB) == 2);
    assert_eq!(world.machines[A].stops[WEB.index()], [ActionReason::Recover]);
    world.assert_one_owner();
}

fn block_on_stop_failure(config: &mut Config) {
    for group in &mut config.groups {
        group.on_stop_failure = OnStopFailure::Block;
    }
}

/// A resource cannot be stopped when its group is ordered to another node.
fn move_until_blocked(
    world: &mut World,
    at: usize,
    resource: ResourceId,
    (group, name): (GroupId, &str),
    to: u8,
) {
    world.machines[at].behaviour[resource.index()].stuck = true;
    let away = Command::Move(group, NodeId(to), LASTING);
    world.command(A, away).expect("accepted");
    let line = format!("{name} is blocked");
    world.run_until("blocked", ms(8000), |w| !w.log_lines(at, &line).is_empty());
}

#[test]
fn blocked_group_is_not_taken_over_until_cleanup() {
    let mut world = three_nodes(block_on_stop_failure);
    world.machines[B].behaviour[BASE.index()].stuck = true;
    world.command(A, Command::Move(DB, NodeId(2), LASTING)).expect("accepted");
    world.run_until("blocked", ms(8000), |w| {
        !w.log_lines(B, "db is blocked: base could not be stopped").is_empty()
    });
    world.run(ms(5000));
    assert_eq!(world.machines[B].reset, None);
    assert_eq!(world.engine(B).resource(BASE), RunState::Blocked);
    assert_eq!(starts(&world, A, BASE) + starts(&world, C, BASE), 0);
    assert_eq!(world.engine(A).stuck_on(DB), Some(NodeId(1)));
    let again = Command::Move(DB, NodeId(0), LASTING);
    assert_eq!(world.command(A, again), Err(Refusal::Blocked));
    // An operator's command repeats the stop, and then the group moves as ordered.
    world.machines[B].behaviour[BASE.index()].stuck = false;
    world.command(C, Command::Cleanup(DB)).expect("accepted");
    world.run_until("moved", ms(2000), |w| is_active(w, C, BASE));
    assert_eq!(world.engine(A).stuck_on(DB), None);
    assert!(!is_active(&world, B, BASE));
}

#[test]
fn a_retry_that_fails_too_blocks_again() {
    let mut world = three_nodes(block_on_stop_failure);
    world.machines[B].behaviour[BASE.index()].stuck = true;
    let away = Command::Move(DB, NodeId(2), LASTING);
    world.command(A, away).expect("accepted");
    for times in 1..=2 {
        world.run_until("blocked", ms(8000), |w| w.log_lines(B, "db is blocked").len() == times);
        world.command(C, Command::Cleanup(DB)).expect("accepted");
    }
    assert_eq!(world.machines[B].reset, None);
}

#[test]
fn stuck_resource_that_stops_unblocks_the_group() {
    let mut world = three_nodes(block_on_stop_failure);
    move_until_blocked(&mut world, B, BASE, (DB, "db"), 2);
    world.machines[B].is_active[BASE.index()] = false;
    world.report(B, BASE, ResourceReport::Stopped);
    world.run_until("moved", ms(2000), |w| is_active(w, C, BASE));
}

#[test]
fn a_blocked_holder_that_is_cut_off_resets_itself() {
    let mut world = three_nodes(block_on_stop_failure);
    move_until_blocked(&mut world, B, BASE, (DB, "db"), 2);
    world.set_wire(|frame| if frame.from == B || frame.to == B { vec![] } else { vec![ms(1)] });
    world
        .run_until("reset", ms(1000), |w| w.machines[B].reset == Some(ResetReason::ReleaseOverdue));
    assert_eq!(starts(&world, A, BASE) + starts(&world, C, BASE), 0);
    world.run_until("taken over", ms(2000), |w| is_active(w, A, BASE) || is_active(w, C, BASE));
}

#[test]
fn released_vip_moves_although_its_service_is_stuck() {
    let mut world = three_nodes(block_on_stop_failure);
    world.machines[A].behaviour[WEB.index()].stuck = true;
    world.command(A, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run_until("node2 serves", ms(2000), |w| w.serves(B));
    world.run_until("blocked", ms(8000), |w| !w.log_lines(A, "www is blocked").is_empty());
    // node1 must not run it again, whichever node dies.
    world.power_off(B);
    world.run_until("node3 serves", ms(4000), |w| w.serves(C));
    assert_eq!(world.machines[A].reset, None);
    world.assert_one_owner();
}

#[test]
fn blocked_node_without_exclusive_resources_survives_a_lost_lease() {
    let mut world = three_nodes(block_on_stop_failure);
    move_until_blocked(&mut world, A, WEB, (WWW, "www"), 1);
    for path in crate::world::ALL {
        world.cut(path);
    }
    world.run(ms(3000));
    assert_eq!(world.machines[A].reset, None, "nothing exclusive is left");
    world.assert_one_owner();
}

#[test]
fn a_blocked_node_gives_its_address_up_when_it_is_cut_off() {
    let mut world = three_nodes(|config| {
        block_on_stop_failure(config);
        // The service is stopped first, so the address is still up.
        config.groups[0].members = [VIP, WEB].into_iter().collect();
    });
    move_until_blocked(&mut world, A, WEB, (WWW, "www"), 1);
    world.run(ms(2000));
    assert_eq!(world.owners(), [A], "the address stays with it");
    world.set_wire(|frame| if frame.from == A || frame.to == A { vec![] } else { vec![ms(1)] });
    world.run_until("taken over", ms(2000), |w| w.serves(B) || w.serves(C));
    assert_eq!(world.machines[A].reset, None, "nothing exclusive is left");
    world.assert_one_owner();
}

#[test]
fn colocated_group_stays_with_a_blocked_group() {
    let mut world = three_nodes(|config| {
        block_on_stop_failure(config);
        let _ =
            config.colocations.push(Colocation { group: WWW, with: DB, affinity: Affinity::Must });
    });
    let home = (A..=C).find(|n| is_active(&world, *n, BASE)).expect("it runs");
    assert!(world.serves(home));
    move_until_blocked(&mut world, home, BASE, (DB, "db"), 2);
    world.run_until("together", ms(3000), |w| w.serves(home));
    world.assert_one_owner();
}

#[test]
fn failures_far_apart_do_not_add_up() {
    let mut world = World::running(|config| config.groups[0].migration_threshold = 2);
    for _ in 0..3 {
        world.report(A, WEB, ResourceReport::Failed);
        world.report(A, WEB, ResourceReport::Recovered);
        world.run(ms(61_000));
    }
    assert!(world.serves(A), "each was forgotten before the next one");
    assert_eq!(starts(&world, B, WEB), 0);
}

#[test]
fn leaving_node_with_a_stuck_resource_resets_itself() {
    let mut world = three_nodes(block_on_stop_failure);
    move_until_blocked(&mut world, B, BASE, (DB, "db"), 2);
    world.command(B, Command::Leave).expect("accepted");
    assert_eq!(world.machines[B].reset, Some(ResetReason::StopFailed));
    world.run_until("taken over", ms(3000), |w| {
        share_one_view(w, &[A, C]) && (is_active(w, A, BASE) || is_active(w, C, BASE))
    });
}
