//! A service whose records are in a synced directory.
//!
//! Concerns: `init/servers/sync/src` `volume/synced`

use kodo_qemu::JournalMark;
use kodo_tests_lab::records::{MEMORY_MB, SOON, VOLUME, cluster};
use kodo_tests_lab::{GROUP, Scenario};

/// A takeover finds the last version that was copied. A planned move loses nothing, even to a node
/// that has just started with an empty directory.
#[test]
#[ignore = "long"]
fn files_follow_their_group() {
    let scenario = Scenario::powered_off_with_memory(
        cluster(&[(VOLUME, "[[sync]]\nname = \"data\"")]),
        MEMORY_MB,
    )
    .boot_and_settle();
    let (active, other) = scenario.wait_roles(SOON);
    let mut kept = scenario.write_records(&active, 0..1);
    scenario.wait_volume(&other, "a version with the record", |volume| volume["size"] != 0);
    scenario.wait_log(
        &other,
        "replacing its files with the version from",
        JournalMark::default(),
        SOON,
    );
    scenario.cut_power(&active, &other, SOON);
    assert_eq!(scenario.read_records(&other), kept);

    scenario.restore_power(&active);
    kept.extend(scenario.write_records(&other, 1..20));
    scenario.move_group(GROUP, &other, &active, SOON);
    // Before the client reads them by HTTP.
    assert!(
        !scenario.is_on_the_wire(scenario.start_mark(), "16\n17\n18\n"),
        "a file in clear text"
    );
    assert_eq!(scenario.read_records(&active), kept);
    scenario.end();
}
