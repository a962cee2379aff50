//! Machines boot together.

use std::time::Duration;

use kodo_tests_lab::Story;

const SOON: Duration = Duration::from_secs(15);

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
