//! A machine that overheats.
//!
//! Concerns: `dev/heat` `dev/checkup` `engine/health`

use std::time::Duration;

use kodo_tests_lab::{FileEdits, PAIR, Scenario};
use serde_json::Value;

use crate::services::{MEMORY_MB, ROGUE};

/// A temperature counts after ten seconds. Then the group moves, in the lab profile under
/// emulation.
const SOON: Duration = Duration::from_secs(40);

/// The service is the rogue program. Its group leaves a node with bad health.
const MIGRATE_ON_RED: FileEdits = &[
    ("kind = \"builtin\"", ROGUE),
    ("migration_threshold = 3", "health = \"migrate-on-red\"\nmigration_threshold = 3"),
];

/// Whether a status contains this concern.
fn find_concern(status: &Value, text: &str) -> Option<()> {
    let mut concerns = status["concerns"].as_array()?.iter();
    concerns.any(|concern| concern == text).then_some(())
}

/// A hot machine loses its group, once. Both nodes report the sensor and the temperature.
#[test]
#[ignore = "long"]
fn a_hot_node_loses_its_group() {
    let scenario =
        Scenario::powered_off_with_memory(PAIR.with(MIGRATE_ON_RED), MEMORY_MB).boot_and_settle();
    let (active, successor) = scenario.wait_roles(SOON);
    scenario.simulate(&format!("--red {active}"));
    let hot = scenario.now();
    scenario.lab.heat(&active, 97).expect("a thermometer");
    scenario.wait_served_by(&successor, SOON);
    let outage = scenario.outage(hot);
    println!("hot-node: outage {outage:?}");
    let reading = "acpitz has 97 C, its limit is 95 C";
    scenario.wait_log(&active, reading, hot, SOON);
    let text = format!("{active} is unhealthy: {reading} (hot 95 C)");
    for asked in [&active, &successor] {
        scenario.wait_status(asked, &text, SOON, |status| find_concern(status, &text));
    }
    // The machine cools down without the group, but the group does not return so soon.
    scenario.lab.heat(&active, 40).expect("a thermometer");
    scenario.run_for(Duration::from_secs(15));
    assert_eq!(scenario.takeovers(hot), [successor]);
    scenario.end();
}
