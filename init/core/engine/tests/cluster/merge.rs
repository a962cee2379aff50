//! Commands given in both parts of a split, after it heals.

use kodo_engine::NodeId;
use kodo_engine::surface::{Command, Event};

use crate::world::{A, B, C, World, ms, share_one_view, three_nodes};

/// Cuts node2 off from the others.
fn cut_off(world: &mut World) {
    world.set_wire(|frame| if frame.from == B || frame.to == B { vec![] } else { vec![ms(1)] });
    world.run_until("node1 and node3 go on", ms(3000), |w| {
        share_one_view(w, &[A, C]) && w.serves(A)
    });
}

fn heal(world: &mut World) {
    world.set_wire(|_| vec![ms(1)]);
    world.run_until("healed", ms(8000), |w| share_one_view(w, &[A, B, C]));
}

fn standby(world: &mut World, at: usize, node: u8) {
    let command = Command::Standby(NodeId(node), true);
    world.command(at, command).expect("accepted");
}

#[test]
fn a_merge_that_leaves_no_node_keeps_the_holder_and_alerts() {
    let mut world = three_nodes(|_| ());
    cut_off(&mut world);
    // Each part puts the other part's nodes on standby. Nobody meant to stop everything.
    standby(&mut world, A, 1);
    standby(&mut world, B, 0);
    standby(&mut world, B, 2);
    heal(&mut world);
    world.run(ms(5000));
    for n in [A, B, C] {
        let all = (0..3).all(|node| world.engine(n).standby(NodeId(node)));
        assert!(all, "node{} knows of all three", n + 1);
    }
    assert!(world.serves(A), "the holder keeps it");
    assert_eq!(world.machines[A].starts[crate::world::WEB.index()].len(), 1);
    let kept = |event: &Event| {
        matches!(event, Event::NoEligible { group: crate::world::WWW, kept: Some(NodeId(0)), .. })
    };
    assert!(world.log.iter().any(|(_, _, event, _)| kept(event)), "and says so");
    // One order is enough to run the group where it may run.
    let online = Command::Standby(NodeId(1), false);
    world.command(C, online).expect("accepted");
    world.run_until("node2 has it", ms(3000), |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn standby_from_the_other_side_moves_the_group_after_a_merge() {
    let mut world = three_nodes(|_| ());
    cut_off(&mut world);
    standby(&mut world, B, 0);
    heal(&mut world);
    world.run_until("it has left node1", ms(3000), |w| w.serves(B) || w.serves(C));
    world.assert_one_owner();
}

#[test]
fn newest_command_of_both_sides_wins_after_a_merge() {
    let mut world = three_nodes(|_| ());
    cut_off(&mut world);
    standby(&mut world, B, 2);
    standby(&mut world, A, 2);
    // The majority's view is newer than all that node2 knows.
    let online = Command::Standby(NodeId(2), false);
    world.command(A, online).expect("accepted");
    heal(&mut world);
    world.run(ms(1000));
    assert!((A..=C).all(|n| !world.engine(n).standby(NodeId(2))));
}

#[test]
fn setting_that_loses_in_a_merge_is_reported() {
    let mut world = three_nodes(|_| ());
    cut_off(&mut world);
    standby(&mut world, A, 1);
    world.command(B, Command::Standby(NodeId(1), false)).expect("accepted");
    heal(&mut world);
    assert!(world.engine(B).standby(NodeId(1)));
    assert_eq!(
        [A, B].map(|n| world.log_lines(n, "was overridden by one given to node1").len()),
        [0, 1]
    );
}
