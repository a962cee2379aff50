//! A pair and its witness, a real `kodo witness` on a host on the LAN.
//!
//! Concerns: `witness`

use std::time::Duration;

use kodo_tests_lab::{Story, WITNESS};

const SOON: Duration = Duration::from_secs(20);

#[test]
#[ignore = "long"]
fn witness_restarts_and_is_lost() {
    let story = Story::of(WITNESS);
    let holder = story.serving(SOON);
    let since = story.now();
    story.lab.stop_witness();
    for node in story.nodes() {
        story.says(&node, "the witness does not answer", since, SOON);
    }
    assert_eq!(story.serving(SOON), holder);
    story.start_witness(WITNESS);
    for node in story.nodes() {
        story.says(&node, "the witness was restarted", since, SOON);
    }
    story.settled();
    // The loss of the witness's cable has no effect except in the log.
    story.cut(&["lan-witness"]);
    for node in story.nodes() {
        story.status(&node, "no answer", SOON, |status| {
            (status["witness"]["reachable"] == false).then_some(())
        });
    }
    story.heal(&["lan-witness"]);
    story.settled();
    assert!(story.outage(since) < Duration::from_secs(2));
    story.end();
}
