//! Operators' settings on disk: they survive a loss of all power. Also disks that hang or are
//! missing.
//!
//! Concerns: `state_partition` `engine/persist`

use std::time::Duration;

use kodo_tests_lab::{ExpectedOutcome, FileEdits, GROUP, OperatorDir, PAIR, Scenario, find_named};
use serde_json::Value;

use crate::reload::{KEY_LINE, NEW_KEY, OLD_KEY, active_hash, apply_accepted};

/// Time until a command has reached all nodes and a group has moved, in the lab profile under
/// emulation.
const SOON: Duration = Duration::from_secs(20);
/// Time for a machine to boot under emulation and join.
const BOOT: Duration = Duration::from_secs(90);
/// As SOON, plus the time that a write may take before it causes an alert.
const OVERDUE: Duration = Duration::from_secs(30);

/// Both nodes have a state partition, which an emulated machine finds late.
const DISKS: FileEdits = &[
    ("# state_partition = \"kodo-state\"", "state_partition = \"kodo-state\""),
    ("# [timing]\n", "[timing]\nlinkwait = \"30s\"\n"),
];

/// The steps of a rotation from the image's key to another one.
const ROTATION: [(FileEdits, &str, &[&str]); 3] = [
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"1.key\"")], "1.key", &[OLD_KEY, NEW_KEY]),
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"2.key\"")], "2.key", &[NEW_KEY, OLD_KEY]),
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"3.key\"")], "3.key", &[NEW_KEY]),
];

/// Whether a status reports this state for a node's disk.
fn disk_has_state(status: &Value, node: &str, state: &str) -> Option<()> {
    (find_named(&status["nodes"], node)?["disk"] == state).then_some(())
}

/// Waits until both nodes report that both disks have all settings.
fn wait_persisted(scenario: &Scenario) {
    for asked in scenario.nodes() {
        scenario.wait_status(&asked, "all settings on both disks", SOON, |status| {
            let mut nodes = scenario.nodes().into_iter();
            nodes.try_for_each(|node| disk_has_state(status, &node, "kept"))
        });
    }
}

/// Waits until both nodes report these settings for maintenance and for the standby of `node`.
fn wait_settings(scenario: &Scenario, maintenance: bool, node: &str, standby: bool) {
    for asked in scenario.nodes() {
        scenario.wait_status(&asked, "the operator's settings", BOOT, |status| {
            let both = status["view"]["members"].as_array()?.len() == 2;
            let found = find_named(&status["nodes"], node)?;
            let known = status["maintenance"] == maintenance && found["standby"] == standby;
            (both && known).then_some(())
        });
    }
}

/// Simulates and causes a loss of all power, then restores it.
fn power_cycle_all(scenario: &Scenario, starts: &[&str]) {
    wait_persisted(scenario);
    scenario.simulate_one_of(&[ExpectedOutcome::Documented(starts)]);
    for node in scenario.nodes() {
        scenario.lab.power_off(&node).expect("power off");
    }
    scenario.lab.power_on_all().expect("power");
}

/// Rotates the cluster key, as an operator does. Then the nodes no longer accept the key in their
/// images.
fn rotate_key(scenario: &Scenario) {
    let workdir = OperatorDir::new("kept-keys", PAIR);
    for (edits, name, keys) in ROTATION {
        workdir.write(name, &(keys.join("\n") + "\n"));
        apply_accepted(scenario, &workdir.write_cluster_file(edits, ""));
    }
}

/// A move, a standby and maintenance survive a loss of all power. Later commands replace them, and
/// survive the next loss. So does the cluster file that was applied, with its keys.
#[test]
#[ignore = "boots machines"]
fn all_power_lost() {
    let scenario = Scenario::start_pair(DISKS);
    let (active, other) = scenario.wait_roles(SOON);
    scenario.simulate(&format!("--move {GROUP}={other}"));
    let admin = scenario.admin(&active);
    let answer = admin.move_group(GROUP, &other).expect("agreed");
    assert_eq!(answer["kept_on"], serde_json::json!(scenario.nodes()));
    assert_eq!(answer["forgotten_by"], "");
    scenario.wait_served_by(&other, SOON);
    scenario.simulate(&format!("--standby {active}"));
    admin.standby(&active, true).expect("agreed");
    scenario.admin(&other).maintenance(true).expect("agreed");
    wait_settings(&scenario, true, &active, true);

    power_cycle_all(&scenario, &[]);
    wait_settings(&scenario, true, &active, true);
    scenario.wait_unserved(SOON);
    let start = format!("start {GROUP} on {other}");
    scenario.simulate_one_of(&[ExpectedOutcome::Documented(&[&start])]);
    scenario.admin(&active).maintenance(false).expect("agreed");
    scenario.wait_served_by(&other, SOON);
    scenario.simulate(&format!("--online {active}"));
    let online = scenario.admin(&active).standby(&active, false);
    online.expect("agreed");
    wait_settings(&scenario, false, &active, false);

    rotate_key(&scenario);
    let applied = active_hash(&scenario);
    power_cycle_all(&scenario, &[&start]);
    wait_settings(&scenario, false, &active, false);
    assert_eq!(active_hash(&scenario), applied, "not the file of the images");
    scenario.wait_served_by(&other, BOOT);
    scenario.wait_settled();
    scenario.end();
}

/// The active node's disk hangs while an operator gives an order. This causes only an alert. The
/// order is on disk once the disk answers again.
#[test]
#[ignore = "long"]
fn disk_hangs() {
    let scenario = Scenario::start_pair(DISKS);
    wait_persisted(&scenario);
    let (active, other) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.lab.disk_hangs(&active).expect("it has a disk");
    scenario.admin(&active).maintenance(true).expect("agreed");
    scenario.wait_log(&active, "a write is not confirmed", before, OVERDUE);
    for asked in [&active, &other] {
        scenario.wait_status(asked, "the state of both disks", SOON, |status| {
            disk_has_state(status, &active, "failing").and(disk_has_state(status, &other, "kept"))
        });
    }
    scenario.run_for(Duration::from_secs(15));
    let recovers = scenario.now();
    scenario.lab.disk_recovers(&active).expect("it has a disk");
    scenario.wait_log(&active, "works again", recovers, SOON);
    wait_persisted(&scenario);
    assert!(scenario.takeovers(before).is_empty(), "nobody took over");
    for (node, word) in [(&other, "late"), (&other, "is dead"), (&active, "late")] {
        assert!(!scenario.has_logged(node, word, before), "{node} said {word}");
    }
    scenario.end();
}

/// One node's disk has no partition with the right name. The node reports that, and serves.
#[test]
#[ignore = "long"]
fn partition_missing() {
    let scenario = Scenario::powered_off_pair_with(DISKS, |boot| {
        let first = boot.nodes.values_mut().next().expect("nodes");
        first.state_partition = Some("scratch".to_owned());
    });
    scenario.lab.power_on_all().expect("power");
    let [without_partition, other] = scenario.nodes().try_into().expect("a pair");
    // The other node goes on alone if the search takes longer than its own boot.
    scenario.wait_active(BOOT);
    scenario.wait_log(
        &without_partition,
        "state partition: not found",
        scenario.start_mark(),
        BOOT,
    );
    for asked in [&without_partition, &other] {
        scenario.wait_status(asked, "the state of both disks", SOON, |status| {
            let both = status["view"]["members"].as_array()?.len() == 2;
            disk_has_state(status, &without_partition, "failing")
                .and(disk_has_state(status, &other, "kept"))
                .filter(|()| both)
        });
    }
    let answer = scenario.admin(&without_partition).maintenance(false).expect("agreed");
    assert_eq!(answer["kept_on"], serde_json::json!([other]));
    scenario.end();
}
