//! A pair and its witness, a real `kodo witness` on a host on the LAN.
//!
//! Concerns: `witness`

use std::time::Duration;

use kodo_tests_lab::{Scenario, WITNESS};

const SOON: Duration = Duration::from_secs(20);

#[test]
#[ignore = "long"]
fn witness_restarts_and_is_lost() {
    let scenario = Scenario::start(WITNESS);
    let holder = scenario.wait_active(SOON);
    let since = scenario.now();
    scenario.lab.stop_witness();
    for node in scenario.nodes() {
        scenario.wait_log(&node, "the witness does not answer", since, SOON);
    }
    assert_eq!(scenario.wait_active(SOON), holder);
    scenario.start_witness(WITNESS);
    for node in scenario.nodes() {
        scenario.wait_log(&node, "the witness was restarted", since, SOON);
    }
    scenario.wait_settled();
    // The loss of the witness's cable has no effect except in the log.
    scenario.cut(&["lan-witness"]);
    for node in scenario.nodes() {
        scenario.wait_status(&node, "no answer", SOON, |status| {
            (status["witness"]["reachable"] == false).then_some(())
        });
    }
    scenario.heal(&["lan-witness"]);
    scenario.wait_settled();
    assert!(scenario.outage(since) < Duration::from_secs(2));
    scenario.end();
}
