//! A machine that overheats.
//!
//! Concerns: `dev/heat` `dev/checkup` `engine/health`

use std::time::Duration;

use kodo_tests_lab::{PAIR, Story, Variant};
use serde_json::Value;

use crate::services::{MEMORY_MB, ROGUE};

/// A temperature counts after ten seconds. Then the group moves, in the lab profile under
/// emulation.
const SOON: Duration = Duration::from_secs(40);

/// The service is the rogue program. Its group leaves a node with bad health.
const LEAVES: Variant = &[
    ("kind = \"builtin\"", ROGUE),
    ("migration_threshold = 3", "health = \"migrate-on-red\"\nmigration_threshold = 3"),
];

/// Whether a status contains this concern.
fn concern(status: &Value, text: &str) -> Option<()> {
    let mut concerns = status["concerns"].as_array()?.iter();
    concerns.any(|concern| concern == text).then_some(())
}

/// A hot machine loses its group, once. Both nodes report the sensor and the temperature.
#[test]
#[ignore = "long"]
fn a_hot_node_loses_its_group() {
    let story = Story::sized(PAIR.with(LEAVES), MEMORY_MB).up();
    let (active, heir) = story.roles(SOON);
    story.simulate(&format!("--red {active}"));
    let hot = story.now();
    story.lab.heat(&active, 97).expect("a thermometer");
    story.served_by(&heir, SOON);
    let outage = story.outage(hot);
    println!("hot-node: outage {outage:?}");
    let reading = "acpitz has 97 C, its limit is 95 C";
    story.says(&active, reading, hot, SOON);
    let text = format!("{active} is unhealthy: {reading} (hot 95 C)");
    for asked in [&active, &heir] {
        story.status(asked, &text, SOON, |status| concern(status, &text));
    }
    // The machine cools down without the group, but the group does not return so soon.
    story.lab.heat(&active, 40).expect("a thermometer");
    story.watch(Duration::from_secs(15));
    assert_eq!(story.takeovers(hot), [heir]);
    story.end();
}
