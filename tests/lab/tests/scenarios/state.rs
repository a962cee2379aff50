//! Operators' orders on disk: they survive a loss of all power. Also disks that hang or are
//! missing.
//!
//! Concerns: `state_partition` `engine/persist`

use std::time::Duration;

use kodo_tests_lab::{Desk, GROUP, PAIR, Story, Variant, Way, named};
use serde_json::Value;

use crate::reload::{KEY_LINE, NEW_KEY, OLD_KEY, running, taken_over};

/// Time until an order has reached all nodes and a group has moved, in the lab profile under
/// emulation.
const SOON: Duration = Duration::from_secs(20);
/// Time for a machine to boot under emulation and join.
const BOOT: Duration = Duration::from_secs(90);
/// As SOON, plus the time that a write may take before it causes an alert.
const OVERDUE: Duration = Duration::from_secs(30);

/// Both nodes have a state partition, which an emulated machine finds late.
const DISKS: Variant = &[
    ("# state_partition = \"kodo-state\"", "state_partition = \"kodo-state\""),
    ("# [timing]\n", "[timing]\nlinkwait = \"30s\"\n"),
];

/// The steps of a rotation from the image's key to another one.
const ROTATION: [(Variant, &str, &[&str]); 3] = [
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"1.key\"")], "1.key", &[OLD_KEY, NEW_KEY]),
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"2.key\"")], "2.key", &[NEW_KEY, OLD_KEY]),
    (&[DISKS[0], DISKS[1], (KEY_LINE, "key_file = \"3.key\"")], "3.key", &[NEW_KEY]),
];

/// Whether a status reports this state for a node's disk.
fn disk(status: &Value, node: &str, state: &str) -> Option<()> {
    (named(&status["nodes"], node)?["disk"] == state).then_some(())
}

/// Waits until both nodes report that both disks have all orders.
fn kept(story: &Story) {
    for asked in story.nodes() {
        story.status(&asked, "all wishes on both disks", SOON, |status| {
            let mut nodes = story.nodes().into_iter();
            nodes.try_for_each(|node| disk(status, &node, "kept"))
        });
    }
}

/// Waits until both nodes report these settings for maintenance and for the standby of `node`.
fn know(story: &Story, maintenance: bool, node: &str, standby: bool) {
    for asked in story.nodes() {
        story.status(&asked, "what was wished", BOOT, |status| {
            let both = status["view"]["members"].as_array()?.len() == 2;
            let found = named(&status["nodes"], node)?;
            let known = status["maintenance"] == maintenance && found["standby"] == standby;
            (both && known).then_some(())
        });
    }
}

/// Simulates and causes a loss of all power, then restores it.
fn blackout(story: &Story, starts: &[&str]) {
    kept(story);
    story.simulate_one_of(&[Way::Documented(starts)]);
    for node in story.nodes() {
        story.lab.power_off(&node).expect("power off");
    }
    story.lab.power_on_all().expect("power");
}

/// Rotates the cluster key, as an operator does. Then the nodes no longer accept the key in their
/// images.
fn rotate(story: &Story) {
    let desk = Desk::new("kept-keys", PAIR);
    for (words, name, keys) in ROTATION {
        desk.write(name, &(keys.join("\n") + "\n"));
        taken_over(story, &desk.file(words, ""));
    }
}

/// A move, a standby and maintenance survive a loss of all power. Later orders replace them, and
/// survive the next loss. So does the cluster file that was applied, with its keys.
#[test]
#[ignore = "boots machines"]
fn all_power_lost() {
    let story = Story::begin(DISKS);
    let (active, other) = story.roles(SOON);
    story.simulate(&format!("--move {GROUP}={other}"));
    let admin = story.admin(&active);
    let answer = admin.move_group(GROUP, &other).expect("agreed");
    assert_eq!(answer["kept_on"], serde_json::json!(story.nodes()));
    assert_eq!(answer["forgotten_by"], "");
    story.served_by(&other, SOON);
    story.simulate(&format!("--standby {active}"));
    admin.standby(&active, true).expect("agreed");
    story.admin(&other).maintenance(true).expect("agreed");
    know(&story, true, &active, true);

    blackout(&story, &[]);
    know(&story, true, &active, true);
    story.nobody_serves(SOON);
    let start = format!("start {GROUP} on {other}");
    story.simulate_one_of(&[Way::Documented(&[&start])]);
    story.admin(&active).maintenance(false).expect("agreed");
    story.served_by(&other, SOON);
    story.simulate(&format!("--online {active}"));
    let online = story.admin(&active).standby(&active, false);
    online.expect("agreed");
    know(&story, false, &active, false);

    rotate(&story);
    let applied = running(&story);
    blackout(&story, &[&start]);
    know(&story, false, &active, false);
    assert_eq!(running(&story), applied, "not the file of the images");
    story.served_by(&other, BOOT);
    story.settled();
    story.end();
}

/// The active node's disk hangs while an operator gives an order. This causes only an alert. The
/// order is on disk once the disk answers again.
#[test]
#[ignore = "long"]
fn disk_hangs() {
    let story = Story::begin(DISKS);
    kept(&story);
    let (active, other) = story.roles(SOON);
    let before = story.now();
    story.lab.disk_hangs(&active).expect("it has a disk");
    story.admin(&active).maintenance(true).expect("agreed");
    story.says(&active, "a write is not confirmed", before, OVERDUE);
    for asked in [&active, &other] {
        story.status(asked, "which disk holds it", SOON, |status| {
            disk(status, &active, "failing").and(disk(status, &other, "kept"))
        });
    }
    story.watch(Duration::from_secs(15));
    let recovers = story.now();
    story.lab.disk_recovers(&active).expect("it has a disk");
    story.says(&active, "works again", recovers, SOON);
    kept(&story);
    assert!(story.takeovers(before).is_empty(), "nobody took over");
    for (node, word) in [(&other, "late"), (&other, "is dead"), (&active, "late")] {
        assert!(!story.said(node, word, before), "{node} said {word}");
    }
    story.end();
}

/// One node's disk has no partition with the right name. The node reports that, and serves.
#[test]
#[ignore = "long"]
fn partition_missing() {
    let story = Story::dark_with(DISKS, |boot| {
        let first = boot.nodes.values_mut().next().expect("nodes");
        first.state_partition = Some("scratch".to_owned());
    });
    story.lab.power_on_all().expect("power");
    let [poor, other] = story.nodes().try_into().expect("a pair");
    // The other node goes on alone if the search takes longer than its own boot.
    story.serving(BOOT);
    story.says(&poor, "state partition: not found", story.began(), BOOT);
    for asked in [&poor, &other] {
        story.status(asked, "which disk holds all", SOON, |status| {
            let both = status["view"]["members"].as_array()?.len() == 2;
            disk(status, &poor, "failing").and(disk(status, &other, "kept")).filter(|()| both)
        });
    }
    let answer = story.admin(&poor).maintenance(false).expect("agreed");
    assert_eq!(answer["kept_on"], serde_json::json!([other]));
    story.end();
}
