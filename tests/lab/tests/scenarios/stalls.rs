//! A node that stalls for a moment.
//!
//! Concerns: `machine/stalls` `engine/resume`

use std::time::Duration;

use kodo_tests_lab::{PAIR, Story};

const SOON: Duration = Duration::from_secs(60);

#[test]
#[ignore = "long"]
fn group_resumes_after_a_stall_in_maintenance() {
    let story = Story::of(PAIR);
    let (active, standby) = story.roles(SOON);
    story.admin(&active).maintenance(true).expect("accepted");
    story.status(&standby, "maintenance", SOON, |status| {
        (status["maintenance"] == true).then_some(())
    });
    let before = story.now();
    story.lab.stall(&active).expect("a node");
    story.says(&standby, "is dead", before, SOON);
    story.lab.unstall(&active).expect("a node");
    for text in ["ms late", "likely cause of the", "www: resuming", "www: started"] {
        println!("{}", story.says(&active, text, before, SOON));
    }
    story.served_by(&active, SOON);
    assert!(!story.said(&active, "member web is up", before), "the service was restarted");
    assert_eq!(story.admin(&active).status().expect("a status")["lease_margin_ms"], 0);
    story.measured();
}

#[test]
#[ignore = "long"]
fn twelve_stalls_of_240_ms_move_nothing() {
    let story = Story::of(PAIR.with(&[("profile = \"lab\"", "profile = \"steady\"")]));
    let active = story.serving(SOON);
    let before = story.now();
    for _ in 0..12 {
        story.lab.stall(&active).expect("a node");
        std::thread::sleep(Duration::from_millis(240));
        story.lab.unstall(&active).expect("a node");
        // Each stall begins at another phase of the heartbeat.
        story.watch(Duration::from_millis(2069));
    }
    story.undisturbed(&active, before);
    assert!(
        story.said(&active, "stalled for", before) && !story.said(&active, "lease expired", before)
    );
    println!(
        "smallest lease margin: {} ms",
        story.admin(&active).status().expect("a status")["lease_margin_ms"]
    );
    story.end();
}
