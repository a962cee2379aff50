//! A planned move, as the gates and the services of both nodes see it.

use std::time::Duration;

use crate::pair::World;
use kodo_engine::surface::Command;
use kodo_engine::{GroupId, NodeId};
use kodo_node::io::GateSetting;
use kodo_node::limits::LAST_REQUESTS;
use kodo_node::status::NodeRole;

#[test]
fn the_old_node_answers_until_the_new_one_does() {
    let mut world = World::new();
    world.boot(0);
    world.boot(1);
    world.run(Duration::from_secs(30));
    assert_eq!(world.role(0), NodeRole::Active);
    world.gates.clear();
    world.service_stops.clear();
    let asked = world.now;
    world.command(0, Command::Move(GroupId(0), NodeId(1), false));
    world.run(Duration::from_secs(5));

    let is_open = |(at, _, passage): &(Duration, usize, GateSetting)| passage.until > *at;
    let of = |node| world.gates.iter().filter(move |(_, n, _)| *n == node);
    let (closed, _, old) = of(0).find(|gate| !is_open(gate)).expect("it gives way");
    let (opened, _, new) = of(1).find(|gate| is_open(gate)).expect("it takes over");
    assert!(closed < opened && *opened < asked + Duration::from_secs(1));
    assert_eq!(old.neighbour, Some([0x52, 0x54, 0, 0, 2, 1]), "connections go there");
    assert_eq!(new.neighbour, Some([0x52, 0x54, 0, 0, 1, 1]), "and from there");
    assert!(old.shared > *opened && new.shared > *opened);

    // Before its address is bound, the new node's gate sends everything back.
    let mut early = of(1).take_while(|gate| !is_open(gate));
    assert!(early.all(|(_, _, passage)| passage.shared.is_zero()));

    let (ended, node) = world.service_stops[0];
    assert_eq!(node, 0);
    assert!(ended >= *opened + LAST_REQUESTS, "requests under way have their time");
}

/// The VIP is still bound on the first node when it returns there, so it is announced at once.
#[test]
fn no_announcement_meets_a_closed_gate() {
    let mut world = World::new();
    world.file = world.file.replace("port = 80", "port = 80\nmode = \"everywhere\"");
    world.boot(0);
    world.boot(1);
    world.run(Duration::from_secs(30));
    world.command(0, Command::Move(GroupId(0), NodeId(1), false));
    world.run(Duration::from_secs(5));
    assert_eq!(world.role(1), NodeRole::Active);
    world.command(0, Command::Move(GroupId(0), NodeId(0), false));
    world.run(Duration::from_secs(10));
    world.claims.dedup();
    assert_eq!(world.claims, [(0, true), (1, true), (0, true)]);
}

/// The move is reversed at each of its steps, until just before the first node's service would
/// stop.
#[test]
fn reversed_move_is_prompt_and_keeps_the_running_service() {
    for delay in [0, 1, 2, 3, 4, 6, 8, 12, 50, 300, 1900].map(Duration::from_millis) {
        let mut world = World::new();
        world.boot(0);
        world.boot(1);
        world.run(Duration::from_secs(30));
        world.service_stops.clear();
        world.command(0, Command::Move(GroupId(0), NodeId(1), false));
        world.run(delay);
        world.command(0, Command::Move(GroupId(0), NodeId(0), false));
        world.run(Duration::from_millis(300));
        let (.., gate) = world.gates.iter().rfind(|(_, node, _)| *node == 0).expect("a gate");
        assert!(gate.until > world.now, "after {delay:?}: the VIP is not back");
        world.run(Duration::from_secs(40));
        assert_eq!(world.role(0), NodeRole::Active);
        assert!(
            world.service_stops.iter().all(|(_, node)| *node == 1),
            "{delay:?}: {:?}",
            world.service_stops
        );
    }
}

/// The hot standby's role stops after the other service, and the group's release waits for it.
#[test]
fn an_ordinary_service_beside_a_hot_standby_does_not_delay_the_move() {
    let mut world = World::new();
    let hot = "[[service]]\nname = \"hot\"\nkind = \"builtin\"\nport = 81\nmode = \"everywhere\"\n";
    world.file = world.file.replace("members = [", "members = [\"hot\", ") + hot;
    moves_within_a_second(world);
}

/// That VIP stops after the service, and the group's release waits for it.
#[test]
fn a_service_after_a_vip_does_not_delay_the_move() {
    let mut world = World::new();
    let early = "[[vip]]\nname = \"early\"\naddress = \"192.168.0.34/24\"\n";
    world.file = world.file.replace("members = [", "members = [\"early\", ") + early;
    moves_within_a_second(world);
}

fn moves_within_a_second(mut world: World) {
    world.boot(0);
    world.boot(1);
    world.run(Duration::from_secs(30));
    assert_eq!(world.role(0), NodeRole::Active);
    world.command(0, Command::Move(GroupId(0), NodeId(1), false));
    world.run(Duration::from_secs(1));
    let (.., gate) = world.gates.iter().rfind(|(_, node, _)| *node == 1).expect("a gate");
    assert!(gate.until > world.now, "the VIP has not moved");
}
