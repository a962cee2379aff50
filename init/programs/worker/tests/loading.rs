//! A node that boots does not serve while the applied files of its services are being loaded.

use std::time::Duration;

use crate::pair::World;
use kodo_node::io::Input;
use kodo_node::status::NodeRole;

/// Longer than `linkwait` and `initdead` together.
const LONG: Duration = Duration::from_secs(300);

fn set_loading(world: &mut World, n: usize, loading: bool) {
    world.nodes[n].as_mut().expect("it is on").set_files_loading(world.now, loading);
    world.handle_input(n, Input::Timer);
}

fn is_member(world: &World, n: usize) -> bool {
    world.nodes[n].as_ref().expect("it is on").status().view.is_some()
}

#[test]
fn after_a_power_loss_the_first_node_that_has_its_files_serves() {
    let mut world = World::new();
    for n in [0, 1] {
        world.boot(n);
        set_loading(&mut world, n, true);
    }
    world.run(LONG);
    assert!(!is_member(&world, 0) && !is_member(&world, 1) && world.claims.is_empty());

    // The group prefers the first node.
    set_loading(&mut world, 1, false);
    world.run(LONG);
    assert_eq!((is_member(&world, 0), world.role(1)), (false, NodeRole::Active));

    set_loading(&mut world, 0, false);
    world.run(LONG);
    assert_eq!([world.role(0), world.role(1)], [NodeRole::Active, NodeRole::Standby]);

    // A member keeps serving while it receives an update.
    world.service_stops.clear();
    set_loading(&mut world, 0, true);
    world.run(LONG);
    assert_eq!((world.role(0), world.service_stops.len()), (NodeRole::Active, 0));
}
