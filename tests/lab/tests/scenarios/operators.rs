//! Orders of operators, and changes to the cluster while they work.
//!
//! Concerns: `engine/agree` `engine/command`

use std::time::Duration;

use kodo_tests_lab::{GROUP, Story};

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);

pub(crate) fn standby_and_online(story: &Story) {
    let (active, standby) = story.roles(SOON);
    story.simulate(&format!("--standby {active}"));
    story.admin(&active).standby(&active, true).expect("agreed");
    story.served_by(&standby, SOON);
    story.simulate(&format!("--move {GROUP}={active}"));
    let refused = story.admin(&standby).move_group(GROUP, &active);
    assert!(refused.is_err(), "a node on standby takes nothing");
    story.simulate(&format!("--online {active}"));
    story.admin(&standby).standby(&active, false).expect("agreed");
    story.settled();
    assert_eq!(story.serving(SOON), standby, "failback is manual: it stays");
}

/// One node has an image with a changed cluster file. Heartbeats and takeovers go on, voluntary
/// moves are suspended, and the alert names the difference.
#[test]
#[ignore = "long"]
fn mixed_files() {
    let story =
        Story::mixed(&[], &[("failure_timeout = \"10min\"", "failure_timeout = \"20min\"")]);
    for node in story.nodes() {
        story.status(&node, "two members with different files", BOOT, |status| {
            let members = status["view"]["members"].as_array()?.len();
            let differs = status["nodes"].as_array()?.iter().any(|node| node["same_file"] == false);
            (members == 2 && differs).then_some(())
        });
    }
    let (active, standby) = story.roles(BOOT);
    story.says(&active, "another cluster file", story.began(), SOON);
    story.simulate(&format!("--move {GROUP}={standby}"));
    let refused = story.admin(&active).move_group(GROUP, &standby).expect_err("moves are frozen");
    assert!(refused.to_string().contains("different"), "{refused}");
    story.power_loss(&active, &standby, SOON);
    story.end();
}

/// An operator moves the group to the other node and back, and no client notices.
pub(crate) fn planned_moves(story: &Story) {
    let (active, standby) = story.roles(SOON);
    story.moves_unnoticed(&active, &standby);
    story.moves_unnoticed(&standby, &active);
}
