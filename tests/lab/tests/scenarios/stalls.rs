//! A node that stalls for a moment.
//!
//! Concerns: `machine/stalls` `engine/resume`

use std::time::Duration;

use kodo_tests_lab::{PAIR, Scenario};

const SOON: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long"]
fn group_resumes_after_a_stall_in_maintenance() {
    let scenario = Scenario::start(PAIR);
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.admin(&active).maintenance(true).expect("accepted");
    scenario.wait_status(&standby, "maintenance", SOON, |status| {
        (status["maintenance"] == true).then_some(())
    });
    let before = scenario.now();
    scenario.lab.stall(&active).expect("a node");
    scenario.wait_log(&standby, "is dead", before, SOON);
    scenario.lab.unstall(&active).expect("a node");
    for text in ["ms late", "likely cause of the", "www: resuming", "www: started"] {
        println!("{}", scenario.wait_log(&active, text, before, SOON));
    }
    scenario.wait_served_by(&active, SOON);
    assert!(!scenario.has_logged(&active, "member web is up", before), "the service was restarted");
    assert_eq!(scenario.admin(&active).status().expect("a status")["lease_margin_ms"], 0);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn twelve_stalls_of_240_ms_move_nothing() {
    let scenario = Scenario::start(PAIR.with(&[("profile = \"lab\"", "profile = \"steady\"")]));
    let active = scenario.wait_active(SOON);
    let before = scenario.now();
    for _ in 0..12 {
        scenario.lab.stall(&active).expect("a node");
        std::thread::sleep(Duration::from_millis(240));
        scenario.lab.unstall(&active).expect("a node");
        // Each stall begins at another phase of the heartbeat.
        scenario.run_for(Duration::from_millis(2069));
    }
    scenario.assert_undisturbed(&active, before);
    assert!(
        scenario.has_logged(&active, "stalled for", before)
            && !scenario.has_logged(&active, "lease expired", before)
    );
    println!(
        "smallest lease margin: {} ms",
        scenario.admin(&active).status().expect("a status")["lease_margin_ms"]
    );
    scenario.end();
}
