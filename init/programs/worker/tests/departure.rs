//! A node leaves: for a halt, and for the guarded reboot of a rolling upgrade.

use std::time::Duration;

use crate::pair::World;
use kodo_engine::surface::Command;
use kodo_engine::{GroupId, NodeId};
use kodo_node::Node;
use kodo_node::io::{Exit, GateSetting, Input, Port, ServiceId};
use kodo_node::limits::LAST_REQUESTS;
use kodo_node::status::{GroupState, NodeRole};

const SECOND: Duration = Duration::from_secs(1);

/// A settled pair whose first node is active. `change` edits the cluster file.
fn pair(change: &[(&str, &str)]) -> World {
    let mut world = World::new();
    for (old, new) in change {
        assert!(world.file.contains(old));
        world.file = world.file.replace(old, new);
    }
    world.boot(0);
    world.boot(1);
    world.run(30 * SECOND);
    assert_eq!([world.role(0), world.role(1)], [NodeRole::Active, NodeRole::Standby]);
    world.gates.clear();
    world.service_stops.clear();
    world
}

fn node(world: &World, n: usize) -> &Node {
    world.nodes[n].as_ref().expect("it is on")
}

/// Orders a guarded reboot. The error is the text of the refusal.
fn reboot(world: &mut World, n: usize) -> Result<(), String> {
    let now = world.now;
    let node = world.nodes[n].as_mut().expect("it is on");
    let begun = node.reboot_guarded(now, "ada").map_err(|why| node.explain(why).to_string());
    world.handle_input(n, Input::Timer);
    begun
}

fn has_left(world: &World, n: usize) -> bool {
    node(world, n).is_departing() && node(world, n).status().view.is_none()
}

fn cancellation_reason(world: &World, n: usize) -> String {
    let node = node(world, n);
    assert!(!node.is_departing());
    node.explain(node.cancelled_reboot().expect("it was cancelled")).to_string()
}

/// The first node's connections are forwarded to it, and its service outlives the move.
#[track_caller]
fn assert_no_request_is_lost(world: &World) {
    let is_open = |(at, _, passage): &&(Duration, usize, GateSetting)| passage.until > *at;
    let of = |node| world.gates.iter().filter(move |(_, n, _)| *n == node);
    let (_, _, old) = of(0).find(|gate| !is_open(gate)).expect("it gives way");
    let (opened, _, new) = of(1).find(is_open).expect("it takes over");
    assert!(old.shared > *opened && new.shared > *opened, "both share the connections");
    let (ended, _) =
        world.service_stops.iter().find(|(_, node)| *node == 0).expect("its service stops");
    assert!(*ended >= *opened + LAST_REQUESTS, "requests under way have their time");
    assert!(has_left(world, 0));
}

const MODES: [&[(&str, &str)]; 2] = [&[], &[("port = 80", "port = 80\nmode = \"everywhere\"")]];

#[test]
fn the_power_button_hands_over_like_a_planned_move() {
    for mode in MODES {
        let mut world = pair(mode);
        world.handle_input(0, Input::PowerButton);
        world.run(6 * SECOND);
        assert_no_request_is_lost(&world);
    }
}

#[test]
fn a_server_of_a_proxy_stays_on_until_its_health_checks_have_failed() {
    let proxy = "[[proxy]]\nname = \"site\"\nvip = \"vip\"\nport = 8080\n[[proxy.route]]\n\
        server = [{ address = \"192.168.0.19:80\" }]\nprobe = { interval = \"1s\", fall = 3 }\n[[group]]";
    for (n, interval, seconds) in [(0, "1s", 0), (1, "1s", 4), (1, "30s", 10)] {
        let mut world = pair(&[("[[group]]", &proxy.replace("1s", interval))]);
        reboot(&mut world, n).unwrap();
        world.run(30 * SECOND);
        let (stopped, _) =
            world.service_stops.iter().rfind(|(_, node)| *node == n).expect("it stops");
        let halted = world.halted_at.expect("it halts");
        assert_eq!((halted - *stopped).as_secs(), seconds);
        assert!(halted - world.fed_at[n] < SECOND, "the watchdog is fed until the halt");
    }
}

#[test]
fn the_last_node_halts_at_once() {
    let mut world = pair(&[]);
    world.nodes[1] = None;
    world.run(20 * SECOND);
    world.handle_input(0, Input::PowerButton);
    world.run(SECOND);
    assert!(has_left(&world, 0));
}

#[test]
fn a_guarded_reboot_hands_over_like_a_planned_move() {
    for mode in MODES {
        let mut world = pair(mode);
        reboot(&mut world, 0).unwrap();
        world.run(15 * SECOND);
        assert_no_request_is_lost(&world);
    }
}

#[test]
fn a_guarded_reboot_works_between_different_cluster_files() {
    let mut world = pair(&[]);
    world.file = world.file.replace("192.168.0.19/24", "192.168.0.29/24");
    world.boot(1);
    world.run(30 * SECOND);
    assert!(!node(&world, 0).status().nodes[1].same_file);
    world.gates.clear();
    reboot(&mut world, 0).unwrap();
    world.run(15 * SECOND);
    assert_no_request_is_lost(&world);
}

#[test]
fn the_only_node_that_can_serve_stays() {
    type Fault = fn(&mut World);
    let faults: [(Fault, &str); 4] = [
        (|world| world.nodes[1] = None, "no other node can run www"),
        (
            |world| world.handle_input(1, Input::Carrier(Port(0), false)),
            "clients do not reach node2",
        ),
        (|world| world.command(0, Command::Standby(NodeId(1), true)), "no other node can run www"),
        (|world| world.command(0, Command::Manage(GroupId(0), false)), "no other node can run www"),
    ];
    for (fault, why) in faults {
        let mut world = pair(&[]);
        fault(&mut world);
        world.run(20 * SECOND);
        let refused = reboot(&mut world, 0).unwrap_err();
        assert!(refused.contains(why), "{refused}");
        world.run(20 * SECOND);
        assert_eq!((world.role(0), world.service_stops.len()), (NodeRole::Active, 0));
    }
}

#[test]
fn a_peer_that_died_a_moment_ago_cancels_the_reboot() {
    let mut world = pair(&[]);
    world.nodes[1] = None;
    reboot(&mut world, 0).expect("its death is not known yet");
    world.run(30 * SECOND);
    assert_eq!(cancellation_reason(&world, 0), "no other node can run www");
    assert_eq!((world.role(0), world.service_stops.len()), (NodeRole::Active, 0));
}

#[test]
fn a_successor_whose_service_fails_cancels_the_reboot() {
    let mut world = pair(&[]);
    reboot(&mut world, 0).unwrap();
    for _ in 0..300 {
        world.run(SECOND / 10);
        if node(&world, 1).status().groups[0].state == GroupState::Started {
            world.handle_input(1, Input::Exited(ServiceId(0), Exit::Code(1)));
        }
    }
    assert_eq!(cancellation_reason(&world, 0), "no other node can run www");
    assert_eq!(node(&world, 0).status().groups[0].state, GroupState::Started);
}

#[test]
fn two_nodes_never_reboot_together() {
    for (first, delay) in [0, 1].into_iter().flat_map(|n| [0, 1, 500, 5500].map(|ms| (n, ms))) {
        let mut world = pair(&[]);
        reboot(&mut world, first).unwrap();
        world.run(Duration::from_millis(delay));
        let _ = reboot(&mut world, 1 - first);
        world.run(30 * SECOND);
        let serves = |n: usize| node(&world, n).status().groups[0].state == GroupState::Started;
        assert!(serves(0) || serves(1), "node {first}, the other one {delay} ms later");
    }
}

/// The first step of adding a node, as `docs/operate/resizing.md` describes it.
#[test]
fn a_pair_changes_to_a_file_with_a_third_node() {
    let mut world = pair(&[("[[node.serial]]\ndevice = \"ttyS1\"\nbaud = 115200\n", "")]);
    let third = "[[node]]\nname = \"node3\"\n[[node.nic]]\nrole = \"lan\"\n\
                 mac = \"52:54:00:00:03:01\"\naddress = [\"192.168.0.20/24\", \"fd00::20/64\"]\n";
    world.file = world
        .file
        .replace("split_brain = \"accept\"", "split_brain = \"quorum\"")
        .replace("name = \"node2\"\n", "name = \"node2\"\nvotes = 3\n")
        .replace("[[service]]", &format!("{third}[[service]]"));
    world.boot(1);
    world.run(60 * SECOND);
    assert_eq!([world.role(0), world.role(1)], [NodeRole::Active, NodeRole::Standby]);
    assert_eq!(world.service_stops, []);

    world.handle_input(0, Input::PowerButton);
    world.run(SECOND);
    assert_eq!(node(&world, 1).status().groups[0].state, GroupState::Started);
    world.boot(0);
    world.run(60 * SECOND);
    assert_eq!(node(&world, 0).status().view.expect("a view").members.len(), 2);
}
