//! A pair grows to three nodes and shrinks again, while the lab's client sends requests.
//!
//! Concerns: `resize`

use std::time::Duration;

use kodo_tests_lab::resizing::ResizableCluster;
use kodo_tests_lab::{Cluster, GROUP, PAIR};

const SOON: Duration = Duration::from_secs(240);
const THREE: Cluster = PAIR.with(&[
    ("split_brain = \"ping\"", "split_brain = \"quorum\""),
    ("\"node2\"]", "\"node2\", \"node3\"]"),
    (":01:02\"\n\n[[node.serial]]", ":01:02\"\n\n[[node.serial]]\npeer = \"node2\""),
    (":02:02\"\n\n[[node.serial]]", ":02:02\"\n\n[[node.serial]]\npeer = \"node1\""),
    (
        "[[service]]",
        r#"[[node]]
name = "node3"
nic = [{ role = "lan", mac = "52:54:00:00:03:01", address = ["192.168.0.20/24"] }]

[[service]]"#,
    ),
]);

#[test]
#[ignore = "long"]
fn pair_grows_and_shrinks_without_a_failed_request() {
    let site = ResizableCluster::start(
        [PAIR, THREE],
        "disk",
        |cluster| cluster,
        |options| options.probe.every *= 2,
    );
    let scenario = &site.scenario;
    site.wait_healthy(2);
    scenario.wait_active(SOON);
    let before = scenario.now();
    for grows in [true, false] {
        let began = scenario.now();
        let interrupted = site.start_resize(grows);
        scenario.wait_log("node1", "is confirmed", began, SOON);
        drop(interrupted);
        site.run_resize(grows);
        if grows {
            scenario.admin("node3").move_group(GROUP, "node3").expect("agreed");
            scenario.wait_served_by("node3", SOON);
        }
    }
    assert_eq!(scenario.lab.client().failures(before.at), []);
    assert_eq!(scenario.lab.machine("node3").expect("a machine").pid, None);
    scenario.lab.power_off("node1").expect("power");
    scenario.wait_served_by("node2", SOON);
    site.scenario.end();
}
