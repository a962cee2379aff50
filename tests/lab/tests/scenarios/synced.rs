//! A service whose records are in a synced directory.
//!
//! Concerns: `init/servers/sync/src` `volume/synced`

use kodo_qemu::Mark;
use kodo_tests_lab::records::{MEMORY_MB, SOON, VOLUME, cluster};
use kodo_tests_lab::{GROUP, Story};

/// A takeover finds the last version that was copied. A planned move loses nothing, even to a node
/// that has just started with an empty directory.
#[test]
#[ignore = "long"]
fn files_follow_their_group() {
    let story = Story::sized(cluster(&[(VOLUME, "[[sync]]\nname = \"data\"")]), MEMORY_MB).up();
    let (active, other) = story.roles(SOON);
    let mut kept = story.writes(&active, 0..1);
    story.volume(&other, "a version with the record", |volume| volume["size"] != 0);
    story.says(&other, "replacing its files with the version from", Mark::default(), SOON);
    story.power_loss(&active, &other, SOON);
    assert_eq!(story.records(&other), kept);

    story.power_back(&active);
    kept.extend(story.writes(&other, 1..20));
    story.moves(GROUP, &other, &active, SOON);
    // Before the client reads them by HTTP.
    assert!(!story.is_on_the_wire(story.began(), "16\n17\n18\n"), "a file in clear text");
    assert_eq!(story.records(&active), kept);
    story.end();
}
