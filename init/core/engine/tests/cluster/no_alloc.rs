//! Proves that the engine allocates nothing: a counting allocator watches every call of a long and
//! eventful incarnation.

use kodo_engine::config::SplitBrain;
use kodo_engine::surface::{Command, ResourceReport};
use kodo_engine::{Key, NodeId};
use kodo_sys::counting::CountingAllocator;

use crate::world::{A, ALL, B, CROSSOVER, LAN, LASTING, VIP, WEB, WWW, World, ms, pair};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

#[test]
fn engine_allocates_nothing_in_a_long_scenario() {
    let kept = CountingAllocator::allocations();
    drop(Box::new(1));
    assert!(CountingAllocator::allocations() > kept, "the counter works");

    let mut world = World::new(|config| {
        config.split_brain = SplitBrain::PING;
        config.pings = true;
        config.witness_key = Some(Key([9; 32]));
        config.keeps_state = true;
    });
    world.start_witness(ms(1000));
    world.allocation_count = || CountingAllocator::allocations();
    world.power_on(A);
    world.power_on(B);
    world.run_until("node1 serves", ms(5000), |w| w.serves(A));
    for n in [A, B] {
        let staged = world.stage(n, |config| {
            config.file_hash = 2;
            config.resources[WEB.index()].spec_hash = 1;
        });
        assert_eq!(staged, Ok(()));
    }
    world.run(ms(300));
    world.command(B, Command::Adopt(2)).expect("accepted");
    world.run_until("node1 serves by the new file", ms(3000), |w| {
        w.serves(A) && w.engine(A).config().file_hash == 2
    });
    let recorded = world.recorded.clone();
    let twin = world.add(pair(0));
    world.power_on(twin);
    world.run(ms(3000));
    world.power_off(twin);
    for path in ALL {
        world.cut(path);
        world.run(ms(400));
        world.reconnect(path);
    }
    world.command(A, Command::Move(WWW, NodeId(1), LASTING)).expect("accepted");
    world.run(ms(1000));
    world.command(B, Command::Standby(NodeId(1), true)).expect("accepted");
    world.run(ms(1000));
    world.report(A, WEB, ResourceReport::Failed);
    world.report(A, WEB, ResourceReport::Recovered);
    world.report(A, VIP, ResourceReport::Obstructed);
    world.command(B, Command::Standby(NodeId(1), false)).expect("accepted");
    world.run(ms(1000));
    let written = |n: usize| world.machines[n].disk.writes > 2;
    assert!(written(A) && written(B), "settings went to disk");
    world.power_off(A);
    world.run(ms(2000));
    world.power_on(A);
    world.run(ms(4000));
    for recording in recorded.iter().take(200) {
        let _ = world.inject(B, recording.path, &recording.bytes);
        let _ = world.inject(A, recording.path, &recording.bytes[1..]);
    }
    world.mute(CROSSOVER);
    world.mute(LAN);
    world.run(ms(2000));
    world.command(A, Command::Leave).expect("accepted");
    world.run(ms(3000));
    assert!(world.serves(B) || world.serves(A) || world.owners().is_empty());
}
