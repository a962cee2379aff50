//! Orders given in both parts of a split, after it heals.

use kodo_engine::NodeId;
use kodo_engine::surface::{Command, Event};

use crate::world::{A, B, C, World, ms, settled, three};

/// Cuts node2 off from the others.
fn cut_off(world: &mut World) {
    world.set_wire(
        |passage| if passage.from == B || passage.to == B { vec![] } else { vec![ms(1)] },
    );
    world.until("node1 and node3 go on", ms(3000), |w| settled(w, &[A, C]) && w.serves(A));
}

fn heal(world: &mut World) {
    world.set_wire(|_| vec![ms(1)]);
    world.until("healed", ms(8000), |w| settled(w, &[A, B, C]));
}

fn standby(world: &mut World, at: usize, node: u8) {
    let wish = Command::Standby(NodeId(node), true);
    world.command(at, wish).expect("taken");
}

#[test]
fn a_merge_that_leaves_no_node_keeps_the_holder_and_alerts() {
    let mut world = three(|_| ());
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
    world.command(C, online).expect("taken");
    world.until("node2 has it", ms(3000), |w| w.serves(B));
    world.one_owner();
}

#[test]
fn a_merge_that_leaves_a_node_is_obeyed() {
    let mut world = three(|_| ());
    cut_off(&mut world);
    standby(&mut world, B, 0);
    heal(&mut world);
    world.until("it has left node1", ms(3000), |w| w.serves(B) || w.serves(C));
    world.one_owner();
}

#[test]
fn the_newest_wish_of_both_parts_counts_everywhere() {
    let mut world = three(|_| ());
    cut_off(&mut world);
    standby(&mut world, B, 2);
    standby(&mut world, A, 2);
    // The majority's view is newer than all that node2 knows.
    let online = Command::Standby(NodeId(2), false);
    world.command(A, online).expect("taken");
    heal(&mut world);
    world.run(ms(1000));
    assert!((A..=C).all(|n| !world.engine(n).standby(NodeId(2))));
}

#[test]
fn setting_that_loses_in_a_merge_is_reported() {
    let mut world = three(|_| ());
    cut_off(&mut world);
    standby(&mut world, A, 1);
    world.command(B, Command::Standby(NodeId(1), false)).expect("taken");
    heal(&mut world);
    assert!(world.engine(B).standby(NodeId(1)));
    assert_eq!([A, B].map(|n| world.said(n, "was overridden by one given to node1").len()), [0, 1]);
}
