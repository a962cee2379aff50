//! The behaviour of each kind of watchdog, measured from outside, beside the node's own report.
//!
//! Concerns: `watchdog` `helpers/feeder`

use std::time::Duration;

use kodo_qemu::{Event, Watchdog};
use kodo_tests_lab::{Cluster, PAIR, PROMOTABLE, Story};

/// Time for the consequences of a fault or an order, with the wait for a guarded group.
const SOON: Duration = Duration::from_secs(40);
/// Tolerance of the measured times. A node sends its heartbeat shortly before it feeds the watchdog
/// in the same turn. QEMU reports at once when one of its own watchdogs fires, but reports a reset
/// only when it is complete, which takes seconds on a busy host.
const SLACK: Duration = Duration::from_secs(3);

/// The timeout that a node reports for its watchdog, and measured times.
struct Row {
    name: String,
    said: Duration,
    /// From the last heartbeat, and so from the last feeding of the watchdog, to the reset.
    took: Duration,
    /// From the last heartbeat to the first sign that another node serves.
    taken: Duration,
}

/// The name of a node's watchdog, and the time after which it resets the node.
fn watchdog(story: &Story, node: &str) -> (String, Duration) {
    story.status(node, "a watchdog", SOON, |status| {
        let name = status["watchdog"]["name"].as_str()?.to_owned();
        let said = status["watchdog"]["timeout_ms"].as_u64()?;
        Some((name, Duration::from_millis(said)))
    })
}

/// Hangs PID 1 of the node that serves, and waits for the reset. Then another node must serve; if
/// the group is guarded, not before the reset.
fn freeze(story: &Story, guarded: bool) -> Row {
    let node = story.serving(SOON);
    let (name, said) = watchdog(story, &node);
    let before = story.now();
    story.drill(&node, "pid1-stuck");
    let reset = story
        .lab
        .wait_event("the reset", before, SOON, |entry| match &entry.event {
            Event::Watchdog { node: of, .. } | Event::Reset { node: of, .. } => {
                (**of == *node).then_some(entry.at)
            }
            _ => None,
        })
        .unwrap_or_else(|error| panic!("{error}"));
    let frames = story.lab.wire().frames("crossover", before.at);
    let own = frames.iter().filter(|frame| *frame.from == *node);
    let last = own.map(|frame| frame.at).filter(|at| *at < reset).max();
    let last = last.unwrap_or(before.at);
    let took = reset - last;

    let heir = story.lab.wait_for("another node that serves", SOON, |lab| {
        let mut tenures = lab.wire().tenures(story.vip()).into_iter();
        tenures.find(|tenure| *tenure.node != *node && tenure.from > before.at)
    });
    let heir = heir.unwrap_or_else(|error| panic!("{error}"));
    let taken = heir.from - last;
    println!("{name}: said {said:?}, took {took:?}, taken over after {taken:?}");
    assert!(took <= said + SLACK, "{name} took {took:?}, not {said:?}");
    if guarded {
        assert!(heir.from > reset, "taken over before the reset");
    }
    Row { name, said, took, taken }
}

/// Intel's TCO has a minimum of 3 s and fires at the second expiry. The other node has only the
/// watchdog of its management controller.
#[test]
#[ignore = "long"]
fn chipset_and_controller() {
    let story = Story::on(PAIR, |options| {
        let of = |node: &str, watchdog| (node.to_owned(), watchdog);
        options.watchdogs = [of("node1", Watchdog::Tco), of("node2", Watchdog::Ipmi)].into();
    });
    assert_eq!(watchdog(&story, "node1"), ("iTCO_wdt".to_owned(), Duration::from_secs(6)));
    let (name, said) = watchdog(&story, "node2");
    assert_eq!(name, "IPMI");
    assert!(said >= Duration::from_secs(4), "{said:?}");
    assert_eq!(story.serving(SOON), "node1");
    freeze(&story, false);
    story.measured();
}

/// All watchdogs. No node takes a guarded group over before the reset.
#[test]
#[ignore = "long"]
fn watchdog_table() {
    const GUARDED: Cluster = PROMOTABLE.with(&[("timeout = \"5s\"", "timeout = \"6s\"")]);
    const SOFTWARE: Cluster = PAIR.with(&[("softdog = false", "softdog = true")]);
    let story = Story::on(GUARDED, |options| {
        let of = |node: &str, watchdog| (node.to_owned(), watchdog);
        options.watchdogs = [of("node2", Watchdog::Tco), of("node3", Watchdog::Ipmi)].into();
    });
    let mut rows = Vec::new();
    for node in story.nodes() {
        if story.serving(SOON) != node {
            let asked = story.admin(&node).move_group("primary", &node);
            asked.expect("agreed");
            story.served_by(&node, SOON);
        }
        rows.push(freeze(&story, true));
        story.settled();
    }
    story.measured();
    let story = Story::on(SOFTWARE, |options| {
        let missing = |node: &str| (node.to_owned(), Watchdog::Missing);
        options.watchdogs = ["node1", "node2"].map(missing).into();
    });
    rows.push(freeze(&story, false));
    story.measured();
    println!("| watchdog | its node says | last heartbeat to reset | other node begins |");
    println!("| --- | --- | --- | --- |");
    for row in &rows {
        let [said, took, taken] = [row.said, row.took, row.taken].map(|time| time.as_secs_f64());
        let name = &row.name;
        println!("| {name} | {said:.2} s | {took:.2} s | {taken:.2} s |");
    }
    let mut names: Vec<_> = rows.iter().map(|row| row.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), 4, "each kind once: {names:?}");
}
