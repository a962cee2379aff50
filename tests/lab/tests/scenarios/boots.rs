//! Machines boot together.

use std::time::Duration;

use kodo_tests_lab::Scenario;

const SOON: Duration = Duration::from_secs(15);

/// After a boot of both nodes, the preferred one is the first and only owner of the VIP.
pub(crate) fn simultaneous_boot(scenario: &Scenario) {
    let first = scenario.wait_active(SOON);
    assert_eq!(first, scenario.nodes()[0]);
    scenario.wait_status(&first, "two network cards with drivers", SOON, |status| {
        let mut devices = status["devices"].as_array()?.clone();
        devices.retain(|device| device["kind"] == "network" && device["driver"].is_string());
        (devices.len() == 2).then_some(())
    });
    let tenures = scenario.lab.wire().tenures(scenario.vip());
    assert_eq!(tenures.len(), 1, "one owner until now: {tenures:?}");
}
