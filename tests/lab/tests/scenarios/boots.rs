//! Machines boot: together, alone, late, or by hand.

use std::time::Duration;

use kodo_tests_lab::Story;

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);

/// The preferred node serves first.
pub(crate) fn simultaneous_boot(story: &Story) {
    let first = story.serving(SOON);
    assert_eq!(first, story.nodes()[0]);
    story.status(&first, "two network cards with drivers", SOON, |status| {
        let mut devices = status["devices"].as_array()?.clone();
        devices.retain(|device| device["kind"] == "network" && device["driver"].is_string());
        (devices.len() == 2).then_some(())
    });
    let tenures = story.lab.wire().tenures(story.vip());
    assert_eq!(tenures.len(), 1, "one owner until now: {tenures:?}");
}

/// The LAN gets carrier long after boot, as with spanning tree. No node takes over alone.
#[test]
#[ignore = "long"]
fn slow_link() {
    const LATE: Duration = Duration::from_secs(20);
    let story = Story::dark(&[]);
    let cables = ["lan-node1", "lan-node2", "crossover"];
    // The null-modem cable stays unconnected.
    for cable in cables.iter().chain(&["serial"]) {
        story.lab.cut(cable).expect("a cable");
    }
    let dark = story.now();
    story.lab.power_on_all().expect("power");
    for node in story.nodes() {
        story.says(&node, "boot: ", dark, BOOT);
    }
    story.watch(LATE);
    for cable in cables {
        story.lab.heal(cable).expect("a cable");
    }
    story.serving(BOOT);
    let tenures = story.lab.wire().tenures(story.vip());
    assert_eq!(tenures.len(), 1, "no lonely takeover: {tenures:?}");
    story.end();
}
