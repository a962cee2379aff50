//! The behaviour of each kind of watchdog, measured from outside, beside the node's own report.
//!
//! Concerns: `watchdog` `helpers/feeder`

use std::time::Duration;

use kodo_qemu::{Event, Watchdog};
use kodo_tests_lab::{Cluster, PAIR, PROMOTABLE, Scenario};

/// Time for the consequences of a fault or an order, with the wait for a guarded group.
const SOON: Duration = Duration::from_secs(40);
/// Tolerance of the measured times. A node sends its heartbeat shortly before it feeds the watchdog
/// in the same turn. QEMU reports at once when one of its own watchdogs fires, but reports a reset
/// only when it is complete, which takes seconds on a busy host.
const SLACK: Duration = Duration::from_secs(3);

/// The timeout that a node reports for its watchdog, and measured times.
struct WatchdogTimes {
    name: String,
    reported: Duration,
    /// From the last heartbeat, and so from the last feeding of the watchdog, to the reset.
    until_reset: Duration,
    /// From the last heartbeat to the first sign that another node serves.
    until_takeover: Duration,
}

/// The name of a node's watchdog, and the time after which it resets the node.
fn reported_watchdog(scenario: &Scenario, node: &str) -> (String, Duration) {
    scenario.wait_status(node, "a watchdog", SOON, |status| {
        let name = status["watchdog"]["name"].as_str()?.to_owned();
        let reported = status["watchdog"]["timeout_ms"].as_u64()?;
        Some((name, Duration::from_millis(reported)))
    })
}

/// Hangs PID 1 of the node that serves, and waits for the reset. Then another node must serve; if
/// the group is guarded, not before the reset.
fn hang_and_measure(scenario: &Scenario, guarded: bool) -> WatchdogTimes {
    let node = scenario.wait_active(SOON);
    let (name, reported) = reported_watchdog(scenario, &node);
    let before = scenario.now();
    scenario.drill(&node, "pid1-stuck");
    let reset = scenario
        .lab
        .wait_event("the reset", before, SOON, |entry| match &entry.event {
            Event::Watchdog { node: of, .. } | Event::Reset { node: of, .. } => {
                (**of == *node).then_some(entry.at)
            }
            _ => None,
        })
        .unwrap_or_else(|error| panic!("{error}"));
    let frames = scenario.lab.wire().frames("crossover", before.at);
    let own = frames.iter().filter(|frame| *frame.from == *node);
    let last = own.map(|frame| frame.at).filter(|at| *at < reset).max();
    let last = last.unwrap_or(before.at);
    let until_reset = reset - last;

    let successor = scenario.lab.wait_for("another node that serves", SOON, |lab| {
        let mut tenures = lab.wire().tenures(scenario.vip()).into_iter();
        tenures.find(|tenure| *tenure.node != *node && tenure.from > before.at)
    });
    let successor = successor.unwrap_or_else(|error| panic!("{error}"));
    let until_takeover = successor.from - last;
    println!(
        "{name}: said {reported:?}, took {until_reset:?}, taken over after {until_takeover:?}"
    );
    assert!(until_reset <= reported + SLACK, "{name} took {until_reset:?}, not {reported:?}");
    if guarded {
        assert!(successor.from > reset, "taken over before the reset");
    }
    WatchdogTimes { name, reported, until_reset, until_takeover }
}

/// Intel's TCO has a minimum of 3 s and fires at the second expiry. The other node has only the
/// watchdog of its management controller.
#[test]
#[ignore = "long"]
fn chipset_and_controller() {
    let scenario = Scenario::start_on(PAIR, |options| {
        let of = |node: &str, watchdog| (node.to_owned(), watchdog);
        options.watchdogs = [of("node1", Watchdog::Tco), of("node2", Watchdog::Ipmi)].into();
    });
    assert_eq!(
        reported_watchdog(&scenario, "node1"),
        ("iTCO_wdt".to_owned(), Duration::from_secs(6))
    );
    let (name, reported) = reported_watchdog(&scenario, "node2");
    assert_eq!(name, "IPMI");
    assert!(reported >= Duration::from_secs(4), "{reported:?}");
    assert_eq!(scenario.wait_active(SOON), "node1");
    hang_and_measure(&scenario, false);
    scenario.end_unchecked();
}

/// All watchdogs. No node takes a guarded group over before the reset.
#[test]
#[ignore = "long"]
fn watchdog_table() {
    const GUARDED: Cluster = PROMOTABLE.with(&[("timeout = \"5s\"", "timeout = \"6s\"")]);
    const SOFTWARE: Cluster = PAIR.with(&[("softdog = false", "softdog = true")]);
    let scenario = Scenario::start_on(GUARDED, |options| {
        let of = |node: &str, watchdog| (node.to_owned(), watchdog);
        options.watchdogs = [of("node2", Watchdog::Tco), of("node3", Watchdog::Ipmi)].into();
    });
    let mut rows = Vec::new();
    for node in scenario.nodes() {
        if scenario.wait_active(SOON) != node {
            let asked = scenario.admin(&node).move_group("primary", &node);
            asked.expect("agreed");
            scenario.wait_served_by(&node, SOON);
        }
        rows.push(hang_and_measure(&scenario, true));
        scenario.wait_settled();
    }
    scenario.end_unchecked();
    let scenario = Scenario::start_on(SOFTWARE, |options| {
        let missing = |node: &str| (node.to_owned(), Watchdog::Missing);
        options.watchdogs = ["node1", "node2"].map(missing).into();
    });
    rows.push(hang_and_measure(&scenario, false));
    scenario.end_unchecked();
    println!("| watchdog | its node says | last heartbeat to reset | other node begins |");
    println!("| --- | --- | --- | --- |");
    for row in &rows {
        let [reported, until_reset, until_takeover] =
            [row.reported, row.until_reset, row.until_takeover].map(|time| time.as_secs_f64());
        let name = &row.name;
        println!("| {name} | {reported:.2} s | {until_reset:.2} s | {until_takeover:.2} s |");
    }
    let mut names: Vec<_> = rows.iter().map(|row| row.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), 4, "each kind once: {names:?}");
}
