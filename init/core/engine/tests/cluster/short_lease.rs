//! A lease that spans two heartbeats. Members answer the holder's heartbeats at once, on the paths
//! that need it.

use crate::world::{A, ALL, B, CROSSOVER, LAN, SERIAL, World, ms};
use kodo_engine::config::{Config, SplitBrain, TieBreaker};
use kodo_engine::{PathId, timing};

fn short_lease(config: &mut Config) {
    config.timing.warntime = ms(150);
    config.timing.deadtime = ms(215);
    config.timing.release = ms(5);
    config.timing.lease = timing::largest_lease(ms(215), ms(5)).expect("fits");
}

/// A short lease needs answers. A serial line carries none while two other paths do.
#[test]
fn a_serial_line_carries_answers_only_beside_a_single_other_path() {
    let mut world = World::running(short_lease);
    let mut sent_in_a_second = |cut: &[PathId]| {
        cut.iter().for_each(|path| world.cut(*path));
        world.run(ms(1000));
        let before = world.recorded.len();
        world.run(ms(1000));
        assert!(world.serves(A));
        let by = |path: PathId| {
            let sent = world.recorded[before..].iter();
            sent.filter(|frame| frame.from == B && frame.path == path).count()
        };
        ALL.map(by)
    };
    // On the other paths, the answers stand for the heartbeats.
    assert_eq!(sent_in_a_second(&[]), [10, 10, 10]);
    let [lan, _, serial] = sent_in_a_second(&[CROSSOVER]);
    assert_eq!((lan, serial), (20, 20));
}

/// The holder is still heard on the LAN, but hears only on the serial line. Its short lease goes
/// on, whatever the phase of the other node's heartbeats.
#[test]
fn a_lan_that_fails_one_way_ends_no_short_lease() {
    for phase in (0..100).step_by(10) {
        let mut world = World::new(|config| {
            short_lease(config);
            config.split_brain = SplitBrain::Votes(TieBreaker::Nobody);
        });
        world.power_on(A);
        world.run(ms(phase));
        world.power_on(B);
        world.run_until("one serves", ms(5000), |w| w.serves(A) || w.serves(B));
        world.cut(CROSSOVER);
        world.run(ms(1000));
        let holder = world.owners()[0];
        world.set_wire(move |frame| match frame.path {
            LAN if frame.from != holder => vec![],
            SERIAL => vec![ms(20)],
            _ => vec![ms(1)],
        });
        world.run(ms(2000));
        let ended = world.log_lines(holder, "the lease expired");
        assert!(ended.is_empty(), "{phase} ms apart");
    }
}
