//! The decision path allocates nothing: two nodes live through boot, service, an
//! operator's commands that go to disk, noise, the death of one and its return, and not one call
//! of `handle`, `poll` or `poll_deadline` asks for memory.

use std::time::Duration;

use crate::pair::{CLUSTER, World};
use kodo_config::Cluster;
use kodo_engine::surface::Command;
use kodo_engine::{GroupId, NodeId};
use kodo_node::io::{Input, Line, Port, Request, Token};
use kodo_node::status::NodeRole;
use kodo_sys::counting::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

#[test]
fn a_whole_life_without_an_allocation() {
    let mut world = World::new();
    world.boot(0);
    world.boot(1);
    world.run(Duration::from_secs(30));
    assert_eq!((world.role(0), world.role(1)), (NodeRole::Active, NodeRole::Standby));

    let file = CLUSTER.replace("port = 80", "port = 81");
    assert_ne!(file, CLUSTER);
    let load = kodo_config::no_files;
    let next = Cluster::parse("test", &file, &load).expect("a good file");
    for (n, name) in ["node1", "node2"].into_iter().enumerate() {
        let config = next.node(name).expect("one of its nodes");
        world.handle_input(n, Input::Stage(Token(7), &config));
    }
    world.run(Duration::from_secs(1));
    world.command(1, Command::Adopt(next.file_hash()));
    world.run(Duration::from_secs(9));
    for node in world.nodes.iter().flatten() {
        assert_eq!(node.status().file, next.file_hash());
    }
    assert_eq!(world.role(0), NodeRole::Active, "it starts again where it ran");

    world.request(0, Request::Status);
    world.request(1, Request::Log { from: 0 });
    world.command(0, Command::Move(GroupId(0), NodeId(1), false));
    world.run(Duration::from_secs(5));
    assert_eq!(world.role(1), NodeRole::Active);
    world.command(1, Command::Standby(NodeId(1), true));
    world.run(Duration::from_secs(5));
    world.command(0, Command::Standby(NodeId(1), false));
    world.run(Duration::from_secs(5));

    for length in 0..200u8 {
        let noise: Vec<u8> = (0..length).map(|i: u8| i.wrapping_mul(7) ^ 13).collect();
        world.handle_input(0, Input::Serial(Line(0), &noise));
        world.handle_input(0, Input::Packet(Port(0), &noise));
    }
    world.run(Duration::from_secs(5));

    let active = usize::from(world.role(1) == NodeRole::Active);
    world.nodes[active] = None;
    world.run(Duration::from_secs(20));
    assert_eq!(world.role(1 - active), NodeRole::Active, "the survivor takes over");
    world.boot(active);
    world.run(Duration::from_secs(30));
    world.handle_input(active, Input::PowerButton);
    world.run(Duration::from_secs(10));

    assert!(world.writes > 3, "{} writes", world.writes);
    assert!(
        world.calls > 2_000 && world.lines > 20,
        "{} calls, {} lines",
        world.calls,
        world.lines
    );
}
