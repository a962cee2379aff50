//! Rolling updates of a pair with `kodo update`, while the lab's client sends requests.
//!
//! Concerns: `commands/update` `slots`

use std::path::Path;
use std::time::Duration;

use kodo_tests_lab::{Cluster, FileEdits, OperatorDir, PAIR, Scenario, disk};

const REPORTED: Duration = Duration::from_secs(30);

/// A settled pair whose machines boot this image from a SATA disk.
fn start_pair(cluster: Cluster, image: &Path) -> Scenario {
    Scenario::start_on(cluster, |options| {
        options.disk_image = Some(image.to_owned());
        options.disk_device = "ide-hd".to_owned();
        options.memory_mb = 256;
        // The usual rate takes most of an emulated processor on a slow host.
        options.probe.every *= 2;
    })
}

/// Updates all nodes in one run. Returns the command's output.
pub(crate) fn update(scenario: &Scenario, image: &Path) -> String {
    let result = OperatorDir::kodo(scenario, &["update", "--allow-clear-text"], image);
    assert_eq!(result.code, 0, "{}", result.text);
    assert_eq!(result.text.matches("runs the new image, and is healthy").count(), 2);
    scenario.wait_settled();
    result.text
}

pub(crate) fn simulate_rolling_reboot(scenario: &Scenario) {
    let turn = |node: &String| format!("--leave {node} --fail {node} --join {node}");
    scenario.simulate(&scenario.nodes().iter().map(turn).collect::<Vec<_>>().join(" "));
}

/// Boots a pair from this image, and updates it to an image built from this checkout.
pub(crate) fn assert_update_fails_no_request(old: &Path) {
    let new = disk(PAIR, "new");
    let scenario = start_pair(PAIR, old);
    let before = scenario.now();
    simulate_rolling_reboot(&scenario);
    assert!(!update(&scenario, &new).contains("clear text"));
    assert_eq!(scenario.lab.client().failures(before.at), [], "requests failed");
    scenario.end();
}

#[test]
#[ignore = "boots machines, in CI"]
fn a_pair_is_updated_without_a_failed_request() {
    assert_update_fails_no_request(&disk(PAIR, "disk"));
}

/// The service of the new image exits at every start. On a standby node that shows only when the
/// other node hands its group over.
#[test]
#[ignore = "long"]
fn a_broken_service_reaches_one_node_which_rolls_back() {
    const BROKEN: FileEdits = &[("kind = \"builtin\"", "program = \"/bin/false\"")];
    let broken = disk(PAIR.with(BROKEN), "ill");
    let scenario = start_pair(PAIR, &disk(PAIR, "disk"));
    let result = OperatorDir::kodo(&scenario, &["update"], &broken);
    assert!(result.code == 1 && result.text.contains("node1 rolled back"), "{}", result.text);
    assert!(result.text.contains("www failed there"), "{}", result.text);
    assert!(!scenario.has_logged("node2", "on trial", scenario.start_mark()));
    scenario.wait_served_by("node2", REPORTED);
    for node in scenario.nodes() {
        scenario.wait_status(&node, "the rollback", REPORTED, |status| {
            status["concerns"].to_string().contains("node1 rolled back from").then_some(())
        });
    }
    assert_eq!(scenario.kodo(&["update", "--clear"]).code, 0);
    scenario.wait_settled();
    scenario.end_unchecked();
}
