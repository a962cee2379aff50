//! A watchdog that cannot be fed, a slow driver, and the notice of a reset.

use std::time::Duration;

use crate::pair::World;
use kodo_engine::surface::ResetReason;
use kodo_node::ResetCause;
use kodo_node::io::Input;
use kodo_node::status::NodeRole;

const SECOND: Duration = Duration::from_secs(1);

fn settled(mut world: World) -> World {
    world.boot(0);
    world.boot(1);
    world.run(30 * SECOND);
    assert_eq!(world.role(0), NodeRole::Active);
    world
}

/// The second node has a majority by itself.
fn with_quorum(is_guarded: bool) -> World {
    let mut world = World::new();
    world.file = world
        .file
        .replace("\"accept\"", "\"quorum\"")
        .replace("name = \"node2\"", "name = \"node2\"\nvotes = 2");
    world.file += &format!("guarded = {is_guarded}\n");
    settled(world)
}

#[test]
fn slow_removal_behind_a_closed_gate_resets_nothing() {
    for is_guarded in [false, true] {
        let mut world = with_quorum(is_guarded);
        world.resetting_until = world.now + 14 * SECOND;
        world.run(13 * SECOND);
        assert_eq!(world.role(1), NodeRole::Active);
        assert!(world.fed_at[0] + SECOND > world.now, "the watchdog would fire");
        assert!(
            !is_guarded || world.service_stops.iter().any(|(_, node)| *node == 0),
            "its service still runs"
        );
        world.run(60 * SECOND);
        assert_eq!(world.role(0), NodeRole::Active);
    }
}

#[test]
fn guarded_group_avoids_a_node_whose_watchdog_is_not_armed() {
    let mut world = with_quorum(true);
    // With no better node, the group stays where it is.
    for (node, is_armed, active) in [(0, false, 1), (1, false, 1), (0, true, 0)] {
        world.handle_input(node, Input::Watchdog { granted: 5 * SECOND, name: "IPMI", is_armed });
        world.run(20 * SECOND);
        assert_eq!(world.role(active), NodeRole::Active, "{node} {is_armed}");
        assert!(world.fed_at[node] + SECOND > world.now, "feeding goes on");
    }
}

#[test]
fn notice_is_logged_once_and_only_if_it_is_authentic_and_current() {
    let mut world = settled(World::new());
    let notices =
        world.nodes[0].as_mut().unwrap().reset_notices(ResetCause::Fatal(ResetReason::HelperLost));
    let notices: Vec<_> = notices.map(|(port, frame)| (port, frame.to_vec())).collect();
    let is_logged = |world: &mut World, (port, frame): &(_, Vec<u8>)| {
        let lines = world.lines;
        world.handle_input(1, Input::Packet(*port, frame));
        let newest = world.nodes[1].as_ref().unwrap().status().last_event;
        world.lines > lines && newest == "node1 announced its reset: a privileged helper died"
    };
    let mut forged = notices[0].clone();
    *forged.1.last_mut().unwrap() ^= 1;
    assert_eq!(
        [&forged, &notices[0], &notices[1]].map(|frame| is_logged(&mut world, frame)),
        [false, true, false]
    );
    assert!(!is_logged(&mut settled(world), &notices[0]), "a replay after a reboot");
}
