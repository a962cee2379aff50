//! Cables are cut, in both directions or one, and machines stop for a while.
//!
//! Concerns: `engine/lease` `engine/lateness` `src/pauses`

use std::time::Duration;

use kodo_tests_lab::{ExpectedOutcome, Scenario};

const SOON: Duration = Duration::from_secs(15);

/// Cuts the crossover, with and without a loss of carrier. Nothing moves.
pub(crate) fn crossover_cut(scenario: &Scenario) {
    let active = scenario.wait_active(SOON);
    let before = scenario.now();

    // Both ends lose carrier.
    scenario.cut(&["crossover"]);
    for node in scenario.nodes() {
        scenario.wait_path_state(&node, "crossover", "down", SOON);
        scenario.wait_path_state(&node, "lan", "up", SOON);
    }
    scenario.heal(&["crossover"]);
    scenario.wait_settled();

    // Carrier stays, but nothing passes.
    scenario.set_faults("crossover", |faults| faults.drop = true);
    for node in scenario.nodes() {
        scenario.wait_path_state(&node, "crossover", "down", SOON);
    }
    scenario.heal(&["crossover"]);
    scenario.wait_settled();
    scenario.assert_undisturbed(&active, before);
}

/// A cut null-modem cable has no consequences. A node without its LAN cable loses the group.
pub(crate) fn serial_cut_and_lan_cut_active(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.cut(&["serial"]);
    for node in scenario.nodes() {
        scenario.wait_path_state(&node, "serial", "down", SOON);
    }
    scenario.heal(&["serial"]);
    scenario.wait_settled();
    scenario.assert_undisturbed(&active, before);

    let lan = format!("lan-{active}");
    let before = scenario.now();
    scenario.simulate(&format!("--lose-clients {active}"));
    scenario.cut(&[&lan]);
    scenario.wait_served_by(&standby, SOON);
    println!("lan-cut-active: outage {:?}", scenario.outage(before));
    scenario.simulate(&format!("--regain-clients {active}"));
    scenario.heal(&[&lan]);
    scenario.wait_settled();
    assert_eq!(scenario.wait_active(SOON), standby, "failback is manual: it stays");
}

/// Cuts all paths between the nodes. With `ping`, only the active node's LAN cable is cut of the
/// two, so only the other node reaches the ping group.
pub(crate) fn all_paths_cut_and_heal(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.simulate_cut_off(&active);
    scenario.cut(&["crossover", "serial", &format!("lan-{active}")]);
    scenario.wait_served_by(&standby, SOON);
    println!("all-paths-cut: outage {:?}", scenario.outage(before));

    let healed = scenario.now();
    scenario.simulate(&format!("--join {active}"));
    scenario.heal(&["crossover", "serial", &format!("lan-{active}")]);
    scenario.wait_settled();
    scenario.assert_clean_heal(&standby, healed);
}

/// The active node is paused past `deadtime`, and gives up its group when it resumes.
#[test]
#[ignore = "long"]
fn pause() {
    let scenario = Scenario::start_pair(&[]);
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    // The paused node gives way when it resumes.
    scenario.simulate_cut_off(&active);
    scenario.lab.pause(&active).expect("pause");
    scenario.wait_served_by(&standby, SOON);
    let resumed = scenario.now();
    scenario.lab.resume(&active).expect("resume");
    scenario.wait_log(&active, "giving way", resumed, SOON);
    scenario.wait_settled();
    assert_eq!(scenario.wait_active(SOON), standby);
    let window = scenario.time_with_two_owners();
    println!(
        "pause: outage {:?}; the old owner answered for {window:?} after it woke",
        scenario.outage(before)
    );
    // The limit is 50 ms after the first fresh frame, which comes with the next heartbeat.
    assert!(window <= Duration::from_millis(300), "the old owner answered for {window:?}");
    scenario.check_simulation();
}

/// No lease ends in this case. The gate closes because nothing extends its deadline.
#[test]
#[ignore = "long"]
fn stall_accepted() {
    let scenario = Scenario::start_pair(&[("split_brain = \"ping\"", "split_brain = \"accept\"")]);
    stall_past_deadtime(&scenario);
    scenario.end();
}

/// The host stops the machine while its clocks go on. When it resumes, its gate is closed, or its
/// watchdog resets it.
pub(crate) fn stall_past_deadtime(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    // When it resumes it gives way, unless its watchdog resets it first.
    let dead = format!("--fail {active} --join {active}");
    scenario.simulate_one_of(&[ExpectedOutcome::CutOff(&active), ExpectedOutcome::Events(&dead)]);
    scenario.stall_between_answers(&active);
    scenario.wait_served_by(&standby, SOON);
    let resumed = scenario.now();
    scenario.lab.unstall(&active).expect("unstall");
    scenario.wait_settled();
    assert_eq!(scenario.wait_active(SOON), standby);
    println!(
        "stall: for {:?}, outage {:?}",
        resumed.at.saturating_sub(before.at),
        scenario.outage(before),
    );
    assert_eq!(
        scenario.answered_for(&active, resumed),
        Duration::ZERO,
        "the old owner never answers again"
    );
}
