//! Rules of the file and operators' commands that involve time: start order, clones, delays,
//! maintenance. The test of placement covers where groups go.

use std::time::Duration;

use kodo_engine::config::{Affinity, Colocation, Config, Failback, Order, QuarantinePolicy};
use kodo_engine::surface::{ActionReason, Command, MemberState, Refusal, ResourceReport};
use kodo_engine::{NodeId, ResourceId};

use crate::world::{
    A, B, BASE, C, DB, LASTING, ONCE, WEB, WWW, World, ms, share_one_view, three_nodes,
};

fn order_db_before_www(config: &mut Config, must: bool) {
    let _ = config.orders.push(Order { first: DB, then: WWW, must });
}

fn runs(world: &World, n: usize, resource: ResourceId) -> bool {
    world.machines[n].is_active[resource.index()]
}

/// Runs for this long. `broken` must not hold at any millisecond.
#[track_caller]
fn assert_never(world: &mut World, time: Duration, broken: impl Fn(&World) -> bool) {
    let end = world.now + time;
    while world.now < end {
        assert!(!broken(world), "at {:?}", world.now);
        world.run(ms(1));
    }
}

#[test]
fn dependent_group_waits_for_the_group_that_it_needs() {
    let mut world = three_nodes(|config| order_db_before_www(config, true));
    assert!(world.serves(A) && runs(&world, B, BASE), "each at home");
    // db dies with node2. www stops, db starts elsewhere, and www starts again where it was.
    world.power_off(B);
    let early = |w: &World| {
        let db = (A..=C).any(|n| w.machines[n].engine.is_some() && runs(w, n, BASE));
        // The death is not known yet, or the stop is under way.
        let is_death_known = share_one_view(w, &[A, C]);
        let stopped =
            w.machines[A].stops[WEB.index()].len() == w.machines[A].starts[WEB.index()].len();
        is_death_known && stopped && w.serves(A) && !db
    };
    assert_never(&mut world, ms(3000), early);
    assert!(runs(&world, A, BASE) || runs(&world, C, BASE), "db is back");
    assert!(world.serves(A), "www is back");
    assert_eq!(world.machines[A].starts[WEB.index()].len(), 2, "www was restarted");
    assert!(!world.log_lines(A, "waiting for group db").is_empty());
    world.assert_one_owner();
}

#[test]
fn needed_group_stops_after_its_dependents() {
    let mut world = three_nodes(|config| order_db_before_www(config, true));
    world.command(A, Command::Move(DB, NodeId(2), LASTING)).expect("accepted");
    let early = |w: &World| {
        let stopping = !runs(w, B, BASE) && !runs(w, C, BASE);
        stopping && (A..=C).any(|n| runs(w, n, WEB))
    };
    assert_never(&mut world, ms(2000), early);
    assert!(runs(&world, C, BASE) && world.serves(A));
    world.assert_one_owner();
}

#[test]
fn optional_order_stops_nothing() {
    let mut world = three_nodes(|config| order_db_before_www(config, false));
    world.power_off(B);
    assert_never(&mut world, ms(3000), |w| !w.serves(A));
    assert!(runs(&world, A, BASE), "db moved on");
    assert_eq!(world.machines[A].starts[WEB.index()].len(), 1);
}

#[test]
fn clones_run_everywhere_and_need_no_lease() {
    let mut world = three_nodes(|config| config.groups[1].clones = Some(u8::MAX));
    let everywhere = |w: &World| (A..=C).all(|n| runs(w, n, BASE));
    assert!(everywhere(&world));
    // The minority releases the address, and keeps the instances, which harm nobody.
    for path in crate::world::ALL {
        world.cut(path);
    }
    world.run(ms(3000));
    assert!(world.owners().is_empty(), "no part has a majority");
    assert!(everywhere(&world), "the clone stays up");
    for path in crate::world::ALL {
        world.reconnect(path);
    }
    world.run_until("healed", ms(5000), |w| w.serves(A));
    assert_eq!(world.machines[A].starts[BASE.index()].len(), 1);
    // Standby stops only that node's instance.
    world.command(A, Command::Standby(NodeId(2), true)).expect("accepted");
    world.run_until("node3 is empty", ms(1000), |w| !runs(w, C, BASE));
    assert!(runs(&world, A, BASE) && runs(&world, B, BASE));
    world.assert_one_owner();
}

#[test]
fn a_clone_runs_on_as_many_nodes_as_it_wants() {
    let mut world = three_nodes(|config| config.groups[1].clones = Some(2));
    let count = |w: &World| (A..=C).filter(|n| runs(w, *n, BASE)).count();
    assert_eq!(count(&world), 2);
    world.power_off(B);
    world.run_until("the third takes over", ms(2000), |w| runs(w, A, BASE) && runs(w, C, BASE));
}

#[test]
fn failback_delay_does_not_apply_to_the_first_start() {
    let delay = |config: &mut Config| config.groups[0].failback = Failback::Delayed(ms(8000));
    let mut world = three_nodes(delay);
    assert!(world.serves(A), "nobody held it: no delay");
    world.power_off(A);
    world.run_until("node2 or node3 serves", ms(2000), |w| w.serves(B) || w.serves(C));
    world.power_on(A);
    world.run_until("node1 is back", ms(5000), |w| share_one_view(w, &[A, B, C]));
    let waited = world.run_until("it returns", ms(12_000), |w| w.serves(A));
    assert!(waited >= ms(7500), "after {waited:?}");
    world.assert_one_owner();
}

#[test]
fn maintenance_moves_nothing_and_counts_no_failures() {
    let mut world = three_nodes(|config| order_db_before_www(config, true));
    world.command(B, Command::Maintenance(true)).expect("accepted");
    world.run(ms(500));
    for _ in 0..5 {
        world.report(A, WEB, ResourceReport::Failed);
        world.report(A, WEB, ResourceReport::Recovered);
    }
    world.run(ms(2000));
    assert!(world.serves(A), "failures are not counted");
    assert_eq!(world.command(A, Command::Move(WWW, NodeId(1), LASTING)), Err(Refusal::Untouched));
    world.power_off(B);
    world.run(ms(3000));
    assert!(!runs(&world, A, BASE) && !runs(&world, C, BASE), "db is down");
    assert!(world.serves(A), "what needs it is left alone too");
    world.command(C, Command::Maintenance(false)).expect("accepted");
    world.run_until("db runs again", ms(2000), |w| runs(w, A, BASE) || runs(w, C, BASE));
    world.run_until("and what needs it", ms(2000), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn shutdown_in_maintenance_keeps_the_order() {
    let mut world = three_nodes(|config| order_db_before_www(config, true));
    world.command(A, Command::Move(DB, NodeId(0), LASTING)).expect("accepted");
    world.run_until("both run on node1", ms(3000), |w| runs(w, A, BASE) && w.serves(A));
    world.command(A, Command::Maintenance(true)).expect("accepted");
    world.run(ms(500));
    world.machines[A].behaviour[WEB.index()].stop = ms(200);
    world.command(A, Command::Leave).expect("accepted");
    assert_never(&mut world, ms(2000), |w| runs(w, A, WEB) && !runs(w, A, BASE));
    assert!(!runs(&world, A, BASE));
}

#[test]
fn maintenance_never_keeps_two_owners() {
    let mut world = three_nodes(|_| ());
    world.command(A, Command::Maintenance(true)).expect("accepted");
    world.run(ms(500));
    for path in crate::world::ALL {
        world.cut(path);
    }
    world.run(ms(3000));
    assert!(world.owners().is_empty(), "no lease, no address");
    world.assert_one_owner();
}

#[test]
fn an_unmanaged_group_is_watched_only() {
    let mut world = three_nodes(|_| ());
    world.command(C, Command::Manage(DB, false)).expect("accepted");
    world.run(ms(500));
    world.power_off(B);
    world.run(ms(3000));
    assert!(!runs(&world, A, BASE) && !runs(&world, C, BASE));
    assert!(world.serves(A), "the other group is managed as ever");
    world.command(A, Command::Manage(DB, true)).expect("accepted");
    world.run_until("db runs", ms(2000), |w| runs(w, A, BASE) || runs(w, C, BASE));
}

#[test]
fn one_time_move_leaves_no_preference() {
    let auto = |config: &mut Config| config.groups[0].failback = Failback::Manual;
    for once in [true, false] {
        let mut world = three_nodes(auto);
        world.command(A, Command::Move(WWW, NodeId(2), once)).expect("accepted");
        world.run_until("moved", ms(2000), |w| w.serves(C));
        world.power_off(C);
        world.run_until("taken over", ms(2500), |w| w.serves(A));
        world.run(ms(500));
        world.power_on(C);
        world.run_until("back", ms(5000), |w| share_one_view(w, &[A, B, C]));
        world.power_off(A);
        let successor = if once { B } else { C };
        world.run_until("the successor serves", ms(3000), |w| w.serves(successor));
        world.assert_one_owner();
    }
}

#[test]
fn one_time_move_is_not_undone_by_failback() {
    let mut world = three_nodes(|config| config.groups[0].failback = Failback::Auto);
    let once = Command::Move(WWW, NodeId(2), ONCE);
    world.command(A, once).expect("accepted");
    world.run_until("moved", ms(2000), |w| w.serves(C));
    assert_never(&mut world, ms(10_000), |w| !w.serves(C));
    // The order ends when something else moves the group on.
    world.power_off(C);
    world.run_until("home", ms(2500), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn node_that_crashes_repeatedly_is_quarantined() {
    let rule = |config: &mut Config| {
        config.quarantine = Some(QuarantinePolicy { exits: 3, window: Duration::from_secs(60) });
        config.groups[0].failback = Failback::Auto;
    };
    let mut world = three_nodes(rule);
    let dies = |world: &mut World| {
        world.power_off(A);
        world.run(ms(1500));
        world.power_on(A);
        world.run_until("node1 is back", ms(5000), |w| share_one_view(w, &[A, B, C]));
        world.run(ms(300));
    };
    for _ in 0..3 {
        dies(&mut world);
    }
    world.run(ms(9000));
    assert!(!world.serves(A), "it would come home by failback");
    assert_eq!(
        [B, C].iter().filter(|n| !world.log_lines(**n, "crashed 3 times").is_empty()).count(),
        1
    );
    // The order may go to any node: all of them reset their counts of the deaths.
    world.command(A, Command::Standby(NodeId(0), false)).expect("accepted");
    world.run_until("called online", ms(8000), |w| w.serves(A));
    dies(&mut world);
    world.run_until("one more death is the first", ms(8000), |w| w.serves(A));
    world.assert_one_owner();
}

#[test]
fn anti_colocated_groups_swap_nodes_without_overlap() {
    let mut world = three_nodes(|config| {
        let _ =
            config.colocations.push(Colocation { group: WWW, with: DB, affinity: Affinity::Never });
        config.groups[0].failback = Failback::Manual;
        config.groups[0].priority = 1;
    });
    assert!(world.serves(A) && runs(&world, B, BASE));
    for (group, node) in [(WWW, NodeId(1)), (DB, NodeId(0))] {
        let moved = Command::Move(group, node, LASTING);
        world.command(A, moved).expect("accepted");
    }
    assert_never(&mut world, ms(3000), |w| (A..=C).any(|n| runs(w, n, WEB) && runs(w, n, BASE)));
    assert!(world.serves(B) && runs(&world, A, BASE), "they changed places");
    assert_eq!(world.machines[B].stops[BASE.index()], [ActionReason::Move]);
}

/// The log line of a decision names the reasons for the node, and against the others.
#[test]
fn placement_log_gives_the_reason_for_each_node() {
    let mut world = three_nodes(|_| {});
    let standby = |node| Command::Standby(NodeId(node), true);
    assert!(world.command(A, standby(2)).is_ok());
    world.run(ms(1000));
    world.power_off(A);
    world.run_until("node2 serves", ms(6000), |w| w.serves(B));
    assert_eq!(
        world.log_lines(B, "www: goes to").last(),
        Some(&"www: goes to node2 (failover); node1: not a member; node3: on standby")
    );
    assert!(world.command(B, standby(1)).is_ok());
    world.run(ms(1000));
    assert_eq!(
        world.log_lines(B, "www: no node may run it"),
        ["www: no node may run it; node1: not a member; node2, node3: on standby"]
    );
}

#[test]
fn last_instance_of_a_needed_clone_stops_after_its_dependents() {
    let mut world = three_nodes(|config| {
        order_db_before_www(config, true);
        config.groups[1].clones = Some(u8::MAX);
    });
    assert!(world.serves(A) && runs(&world, A, BASE));
    for n in [B, C] {
        let node = NodeId(u8::try_from(n).expect("few"));
        world.command(A, Command::Standby(node, true)).expect("accepted");
        world.run_until("another instance is enough", ms(1000), |w| !runs(w, n, BASE));
    }
    assert!(world.serves(A));
    world.command(A, Command::Leave).expect("accepted");
    world.run_until("node1 has left", ms(3000), |w| {
        assert!(runs(w, A, BASE) || !runs(w, A, WEB), "www needs it to the last");
        w.engine(A).role() == MemberState::Left
    });
    assert!(!runs(&world, A, BASE) && !runs(&world, A, WEB));
    world.assert_one_owner();
}

#[test]
fn leaving_node_stops_a_needed_group_after_its_dependents() {
    let mut world = three_nodes(|config| order_db_before_www(config, true));
    assert!(world.serves(A) && runs(&world, B, BASE));
    world.command(B, Command::Leave).expect("accepted");
    world.run_until("node2 has left", ms(3000), |w| {
        let first = w.machines[A].starts[WEB.index()].len() == 1;
        assert!(
            runs(w, B, BASE) || !(first && runs(w, A, WEB)),
            "www stops before db, and starts again after it"
        );
        w.engine(B).role() == MemberState::Left
    });
    world.run_until("both run again", ms(3000), |w| {
        w.serves(A) && (runs(w, A, BASE) || runs(w, C, BASE))
    });
    world.assert_one_owner();
}
