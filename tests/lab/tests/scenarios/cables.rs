//! Cables are cut, in both directions or one, and machines stop for a while.
//!
//! Concerns: `engine/lease` `engine/lateness` `src/pauses`

use std::time::Duration;

use kodo_tests_lab::{Story, Way};

const SOON: Duration = Duration::from_secs(15);

pub(crate) fn crossover_cut(story: &Story) {
    let active = story.serving(SOON);
    let before = story.now();

    // Both ends lose carrier.
    story.cut(&["crossover"]);
    for node in story.nodes() {
        story.path(&node, "crossover", "down", SOON);
        story.path(&node, "lan", "up", SOON);
    }
    story.heal(&["crossover"]);
    story.settled();

    // Carrier stays, but nothing passes.
    story.fault("crossover", |faults| faults.drop = true);
    for node in story.nodes() {
        story.path(&node, "crossover", "down", SOON);
    }
    story.heal(&["crossover"]);
    story.settled();
    story.undisturbed(&active, before);
}

/// A cut null-modem cable has no consequences. A node without its LAN cable loses the group.
pub(crate) fn serial_cut_and_lan_cut_active(story: &Story) {
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.cut(&["serial"]);
    for node in story.nodes() {
        story.path(&node, "serial", "down", SOON);
    }
    story.heal(&["serial"]);
    story.settled();
    story.undisturbed(&active, before);

    let lan = format!("lan-{active}");
    let before = story.now();
    story.simulate(&format!("--lose-clients {active}"));
    story.cut(&[&lan]);
    story.served_by(&standby, SOON);
    println!("lan-cut-active: outage {:?}", story.outage(before));
    story.simulate(&format!("--regain-clients {active}"));
    story.heal(&[&lan]);
    story.settled();
    assert_eq!(story.serving(SOON), standby, "failback is manual: it stays");
}

/// Cuts all paths between the nodes. With `ping`, only the active node's LAN cable is cut of the
/// two, so only the other node reaches the ping group.
pub(crate) fn all_paths_cut_and_heal(story: &Story) {
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.simulate_cut_off(&active);
    story.cut(&["crossover", "serial", &format!("lan-{active}")]);
    story.served_by(&standby, SOON);
    println!("all-paths-cut: outage {:?}", story.outage(before));

    let healed = story.now();
    story.simulate(&format!("--join {active}"));
    story.heal(&["crossover", "serial", &format!("lan-{active}")]);
    story.settled();
    story.healed_well(&standby, healed);
}

#[test]
#[ignore = "long"]
fn pause() {
    let story = Story::begin(&[]);
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    // The paused node gives way when it resumes.
    story.simulate_cut_off(&active);
    story.lab.pause(&active).expect("pause");
    story.served_by(&standby, SOON);
    let resumed = story.now();
    story.lab.resume(&active).expect("resume");
    story.says(&active, "giving way", resumed, SOON);
    story.settled();
    assert_eq!(story.serving(SOON), standby);
    let window = story.two_owners();
    println!(
        "pause: outage {:?}; the old owner spoke for {window:?} after it woke",
        story.outage(before)
    );
    // The limit is 50 ms after the first fresh frame, which comes with the next heartbeat.
    assert!(window <= Duration::from_millis(300), "the old owner spoke for {window:?}");
    story.agree();
}

/// No lease ends in this case. The gate closes because nothing extends its deadline.
#[test]
#[ignore = "long"]
fn stall_accepted() {
    let story = Story::begin(&[("split_brain = \"ping\"", "split_brain = \"accept\"")]);
    stall_past_deadtime(&story);
    story.end();
}

/// The host stops the machine while its clocks go on. When it resumes, its gate is closed, or its
/// watchdog resets it.
pub(crate) fn stall_past_deadtime(story: &Story) {
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    // When it resumes it gives way, unless its watchdog resets it first.
    let dead = format!("--fail {active} --join {active}");
    story.simulate_one_of(&[Way::CutOff(&active), Way::Events(&dead)]);
    story.stall_between_answers(&active);
    story.served_by(&standby, SOON);
    let resumed = story.now();
    story.lab.unstall(&active).expect("unstall");
    story.settled();
    assert_eq!(story.serving(SOON), standby);
    println!(
        "stall: for {:?}, outage {:?}",
        resumed.at.saturating_sub(before.at),
        story.outage(before),
    );
    assert_eq!(story.spoke(&active, resumed), Duration::ZERO, "the old owner never answers again");
}
