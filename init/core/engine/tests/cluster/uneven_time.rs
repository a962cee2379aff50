//! A virtual machine gets processor time in bursts. That must have no consequences.

use crate::world::{A, ALL, B, World, ms};

#[test]
fn short_stalls_cause_no_duplicate_heartbeat_or_failover() {
    for gap in [20, 60, 110, 160, 230, 310, 400] {
        let mut world = World::running(|_| {});
        let since = world.now;
        let rejected = [A, B].map(|n| world.engine(n).counters().rejected());
        for round in 0..40 {
            let n = [A, B][round % 2];
            world.stall(n);
            world.run(ms(gap));
            world.unstall(n);
            world.run(ms(70));
        }
        let mut owner_history = world.owner_history.iter().filter(|(at, _)| *at >= since);
        let moved = owner_history.any(|(_, owner)| *owner == Some(B));
        assert!(!moved, "a failover below deadtime, bursts of {gap} ms");
        for n in [A, B] {
            for path in ALL {
                let sent =
                    world.recorded.iter().filter(|frame| frame.from == n && frame.path == path);
                let sent: Vec<_> = sent.map(|frame| &frame.bytes).collect();
                let twice = sent.windows(2).filter(|pair| pair[0] == pair[1]).count();
                assert_eq!(twice, 0, "sent twice by node {n}, bursts of {gap} ms");
            }
            let counters = world.engine(n).counters();
            assert_eq!(counters.rejected(), rejected[n], "{counters:?}, bursts of {gap} ms");
        }
    }
}

#[test]
fn duplicated_heartbeat_is_not_counted_as_a_replay() {
    let mut world = World::running(|_| {});
    let before = world.engine(A).counters();
    world.set_wire(|_| vec![ms(1), ms(4)]);
    world.run(ms(3000));
    let counters = world.engine(A).counters();
    assert!(counters.stale > before.stale + 60, "{counters:?}");
    assert_eq!(counters.replayed, before.replayed);
}
