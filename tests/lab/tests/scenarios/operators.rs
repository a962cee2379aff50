//! Commands of operators, and changes to the cluster while they work.
//!
//! Concerns: `engine/agree` `engine/command`

use std::time::Duration;

use kodo_tests_lab::{GROUP, Scenario};

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);

/// A node on standby gives its group up, and accepts none until it is online again.
pub(crate) fn standby_and_online(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.simulate(&format!("--standby {active}"));
    scenario.admin(&active).standby(&active, true).expect("agreed");
    scenario.wait_served_by(&standby, SOON);
    scenario.simulate(&format!("--move {GROUP}={active}"));
    let refused = scenario.admin(&standby).move_group(GROUP, &active);
    assert!(refused.is_err(), "a node on standby takes nothing");
    scenario.simulate(&format!("--online {active}"));
    scenario.admin(&standby).standby(&active, false).expect("agreed");
    scenario.wait_settled();
    assert_eq!(scenario.wait_active(SOON), standby, "failback is manual: it stays");
}

/// One node has an image with a changed cluster file. Heartbeats and takeovers go on, voluntary
/// moves are suspended, and the alert names the difference.
#[test]
#[ignore = "long"]
fn mixed_files() {
    let scenario = Scenario::start_mixed_pair(
        &[],
        &[("failure_timeout = \"10min\"", "failure_timeout = \"20min\"")],
    );
    for node in scenario.nodes() {
        scenario.wait_status(&node, "two members with different files", BOOT, |status| {
            let members = status["view"]["members"].as_array()?.len();
            let differs = status["nodes"].as_array()?.iter().any(|node| node["same_file"] == false);
            (members == 2 && differs).then_some(())
        });
    }
    let (active, standby) = scenario.wait_roles(BOOT);
    scenario.wait_log(&active, "another cluster file", scenario.start_mark(), SOON);
    scenario.simulate(&format!("--move {GROUP}={standby}"));
    let refused =
        scenario.admin(&active).move_group(GROUP, &standby).expect_err("moves are frozen");
    assert!(refused.to_string().contains("different"), "{refused}");
    scenario.cut_power(&active, &standby, SOON);
    scenario.end();
}

/// An operator moves the group to the other node and back, and no client notices.
pub(crate) fn planned_moves(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.move_without_failed_request(&active, &standby);
    scenario.move_without_failed_request(&standby, &active);
}
