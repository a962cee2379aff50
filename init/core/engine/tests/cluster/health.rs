//! An unhealthy node: its groups leave it if the file says so, only once, and not after a burst.

use kodo_engine::NodeId;
use kodo_engine::config::HealthRule;
use kodo_engine::surface::Health;

use crate::world::{A, B, C, World, ms, three_nodes};

/// Reports a machine's health every two seconds for this long.
fn report_health_for(world: &mut World, n: usize, health: Health, seconds: u64) {
    for _ in 0..seconds / 2 {
        world.report_health(n, health);
        world.run(ms(2000));
    }
}

fn migrating_on_red() -> World {
    three_nodes(|config| config.groups[0].health = HealthRule::MigrateOnRed)
}

#[test]
fn group_leaves_an_unhealthy_node_once_and_stays_away() {
    let mut world = migrating_on_red();
    report_health_for(&mut world, A, Health::Red, 16);
    assert!(world.serves(B) || world.serves(C), "it left");
    assert_eq!(world.engine(C).health(NodeId(0)), Health::Red);
    assert!(!world.log_lines(A, "this node is unhealthy").is_empty());
    // It is healthy again, but its readings flap: nothing moves back, and nothing is logged twice.
    for _ in 0..4 {
        report_health_for(&mut world, A, Health::Green, 30);
        report_health_for(&mut world, A, Health::Red, 4);
    }
    assert!(!world.serves(A));
    assert_eq!(world.log_lines(A, "this node is").len(), 1);
    world.assert_one_owner();
}

#[test]
fn red_burst_or_yellow_health_moves_nothing() {
    let mut world = migrating_on_red();
    report_health_for(&mut world, A, Health::Red, 8);
    report_health_for(&mut world, A, Health::Green, 20);
    report_health_for(&mut world, A, Health::Yellow, 30);
    assert!(world.serves(A));
    assert_eq!(world.engine(B).health(NodeId(0)), Health::Yellow);
}

#[test]
fn group_stays_if_all_nodes_are_unhealthy() {
    let mut world = migrating_on_red();
    for n in 0..20 {
        world.report_health(B, Health::Red);
        world.report_health(C, Health::Red);
        if n > 5 {
            world.report_health(A, Health::Red);
        }
        world.run(ms(2000));
    }
    assert_eq!(world.engine(C).health(NodeId(0)), Health::Red);
    assert!(world.serves(A));
    assert_eq!(world.machines[A].starts[crate::world::WEB.index()].len(), 1);
    world.assert_one_owner();
}

#[test]
fn node_becomes_healthy_when_its_readings_stop() {
    let mut world = migrating_on_red();
    report_health_for(&mut world, A, Health::Red, 16);
    assert_eq!(world.engine(B).health(NodeId(0)), Health::Red);
    world.run(ms(155_000));
    assert_eq!(world.engine(B).health(NodeId(0)), Health::Green);
}
