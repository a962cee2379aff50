//! A service whose records are on a mirrored volume, on the kernel's DRBD.
//!
//! Concerns: `helpers/volume` `engine/replica` `node/src/volumes` `resource/src/volume`

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use kodo_qemu::{Direction, Faults, JournalMark, Options};
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, get_body, write};
use kodo_tests_lab::{FileEdits, GROUP, Scenario};
use serde_json::json;

/// Mebibytes of a small disk.
const SMALL_DISK_MB: u64 = 96;
/// Time in which a node would have ended the connection, if it did not wait for a flush.
const DISCONNECT: Duration = Duration::from_secs(2);
/// Time in which a node would have reset, if DRBD had lost that flush.
const LOST_FLUSH: Duration = Duration::from_secs(8);

/// A healthy pair, the node that serves, and the other one.
fn start_pair(changes: FileEdits) -> (Scenario, String, String) {
    let scenario = Scenario::powered_off_with_memory(cluster(changes), MEMORY_MB).boot_and_settle();
    let (active, other) = scenario.wait_roles(SOON);
    (scenario, active, other)
}

/// Like [`start_pair`], with disks that are copied in a few seconds.
fn start_small_pair(hardware: impl FnOnce(&mut Options)) -> (Scenario, String, String) {
    let scenario = Scenario::powered_off(cluster(&[]), |machines| {
        machines.memory_mb = MEMORY_MB;
        hardware(machines);
    });
    scenario.nodes().iter().for_each(|node| shrink_disk(&scenario, node, SMALL_DISK_MB));
    let scenario = scenario.boot_and_settle();
    let (active, other) = scenario.wait_roles(SOON);
    (scenario, active, other)
}

/// Runs `kodo volume data WORDS`, which must end with this code and say this.
fn expect_volume_command(scenario: &Scenario, words: &[&str], code: i32, expected: &str) {
    let result = scenario.kodo(&[&["volume", "data"], words].concat());
    assert!(result.code == code && result.text.contains(expected), "{result:?}");
}

/// Fails if a node takes the group over by the time that it would have.
fn assert_does_not_serve(scenario: &Scenario, node: &str) {
    let since = scenario.now();
    scenario.wait_unserved(SOON);
    scenario.run_for(Duration::from_secs(10));
    scenario.wait_volume(node, "not mounted", |volume| volume["mounted"] == false);
    assert_eq!(scenario.takeovers(since), [""; 0], "an old replica serves");
}

/// The active node loses its power while a client writes. The other one serves every record that
/// was acknowledged. The first one comes back and gets what was written since. Then it takes over.
#[test]
#[ignore = "boots machines"]
fn acknowledged_records_survive() {
    let (scenario, active, successor) = start_pair(&[]);
    let first = scenario.service_port(&active);
    let mut kept = scenario.write_records(&active, 0..20);
    kept.extend(std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(first, 20..u32::MAX));
        scenario.cut_power(&active, &successor, SOON);
        writer.join().expect("the client")
    }));
    kept.extend(scenario.write_records(&successor, 1_000_000..1_000_020));
    scenario.restore_power(&active);
    scenario.cut_power(&successor, &active, SOON);
    let found = scenario.read_records(&active);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
    scenario.end();
}

/// The active node stalls under a writing client, until its peer has taken over and written more.
#[test]
#[ignore = "long"]
fn node_that_was_replaced_in_a_stall_resets_at_once_and_loses_no_record() {
    let (scenario, active, successor) = start_pair(&[]);
    let first = scenario.service_port(&active);
    let before = scenario.now();
    let mut kept = scenario.write_records(&active, 0..20);
    scenario.simulate_cut_off(&active);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(first, 20..u32::MAX));
        scenario.lab.stall(&active).expect("a node");
        scenario.wait_served_by(&successor, SOON);
        kept.extend(scenario.write_records(&successor, 1_000_000..1_000_020));
        scenario.lab.unstall(&active).expect("a node");
        kept.extend(writer.join().expect("the client"));
    });
    scenario.wait_log(&active, "a volume with paused writes", before, SOON);
    scenario.wait_settled();
    scenario.move_group(GROUP, &successor, &active, SOON);
    let found = scenario.read_records(&active);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
    scenario.end_unchecked();
}

/// With each release as the standby, an old replica stays unused, and a current one takes over.
#[test]
#[ignore = "long"]
fn records_survive_beside_the_previous_release() {
    let old = kodo_tests_lab::previous_image(cluster(&[]));
    let scenario = Scenario::start_with_other_image(cluster(&[]), &old, MEMORY_MB);
    let mut kept = BTreeSet::new();
    for base in [0, 2_000_000] {
        scenario.wait_settled();
        let (active, successor) = scenario.wait_roles(SOON);
        let port = scenario.service_port(&active);
        scenario.isolate(&successor);
        scenario.wait_volume(&active, "alone", |volume| volume["copy"] == "alone");
        kept.extend(scenario.write_records(&active, base..base + 10));
        scenario.lab.power_off(&active).expect("power");
        scenario.lab.heal_all();
        assert_does_not_serve(&scenario, &successor);
        scenario.lab.power_on(&active).expect("power");
        scenario.wait_settled();
        kept.extend(std::thread::scope(|scope| {
            let writer = scope.spawn(|| write(port, base + 10..u32::MAX));
            scenario.lab.power_off(&active).expect("power");
            writer.join().expect("the client")
        }));
        scenario.wait_served_by(&successor, SOON);
        assert!(scenario.read_records(&successor).is_superset(&kept));
        scenario.lab.power_on(&active).expect("power");
    }
    scenario.end_unchecked();
}

/// The active node goes on alone and dies. The other one has old data, and serves only when an
/// operator vouches for it. When the first one is back, the operator chooses between the two.
#[test]
#[ignore = "long"]
fn old_replica_serves_only_after_vouch() {
    let (scenario, active, other) = start_pair(&[]);
    let mut kept = scenario.write_records(&active, 0..5);
    expect_volume_command(&scenario, &["vouch", &other, "--yes"], 1, "powered off");
    scenario.isolate(&other);
    scenario.write_records(&active, 5..10);
    expect_volume_command(&scenario, &["vouch", &other, "--yes"], 1, "nothing was done");
    let only = scenario.admin(&other).address().to_string();
    expect_volume_command(
        &scenario,
        &["vouch", &other, "--yes", "--node", &only],
        1,
        "the witness votes",
    );
    scenario.lab.power_off(&active).expect("power");
    scenario.lab.heal_all();
    assert_does_not_serve(&scenario, &other);
    scenario.lab.reset(&other).expect("a reset");
    scenario.wait_volume(&other, "unsure after its boot", |volume| volume["copy"] == "unsure");
    assert_does_not_serve(&scenario, &other);

    scenario.check_simulation();
    expect_volume_command(&scenario, &["vouch", &other], 64, "--yes");
    expect_volume_command(&scenario, &["vouch", &other, "--yes"], 0, "OUTDATED");
    scenario.wait_served_by(&other, SOON);
    kept.extend(scenario.write_records(&other, 10..15));
    scenario.lab.power_on(&active).expect("power");
    scenario.wait_volume(&active, "barred", |volume| {
        volume["diverged"] == true && volume["copy"] == "unusable"
    });
    scenario.wait_volume(&other, "diverged", |volume| {
        volume["diverged"] == true && volume["differing"] != 0
    });
    let advice = format!("run `kodo volume data discard {active}`");
    scenario.wait_for("the advice", SOON, |_| {
        scenario.kodo(&["status"]).text.contains(&advice).then_some(())
    });
    expect_volume_command(&scenario, &["discard", &other, "--yes"], 1, "in use");
    expect_volume_command(&scenario, &["discard", &active, "--yes"], 0, "DIVERGED");
    scenario.wait_settled();
    scenario.move_group(GROUP, &other, &active, SOON);
    assert_eq!(scenario.read_records(&active), kept);
    scenario.end();
}

const VOTER: &str = "[[node]]\nname = \"node3\"\nvoter = true\nstate_partition = \"kodo-state\"\n\
    [[node.nic]]\nrole = \"lan\"\nmac = \"52:54:00:00:03:01\"\n\
    address = [\"192.168.0.20/24\"]\n\n[[volume]]";

/// The standby is cut off, and the active node writes alone. Then that node and the voter die.
#[test]
#[ignore = "long"]
fn takeover_anyway_starts_no_old_replica() {
    let with_voter = cluster(&[
        ("split_brain = \"witness\"", "split_brain = \"quorum\""),
        ("[witness]\naddress = \"192.168.0.5\"\nkey", "# key"),
        ("[[volume]]", VOTER),
    ]);
    let scenario = Scenario::powered_off_with_memory(with_voter, MEMORY_MB).boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    let replicated = scenario.write_records(&active, 0..5);
    scenario.isolate(&standby);
    scenario.wait_volume(&active, "alone", |volume| volume["copy"] == "alone");
    scenario.write_records(&active, 5..10);
    for node in [&active, "node3"] {
        scenario.lab.power_off(node).expect("power");
    }
    scenario.wait_unserved(SOON);
    let survivor = scenario.admin(&standby).address().to_string();
    let since = scenario.now();
    assert_eq!(scenario.kodo(&["takeover-anyway", "--yes", "--node", &survivor]).code, 0);
    assert_does_not_serve(&scenario, &standby);
    assert_eq!(scenario.takeovers(since), [""; 0]);
    let status = scenario.kodo(&["status", "--node", &survivor]).text;
    assert!(
        status.contains("MAY BE OLD") && status.contains(&format!("vouch {standby}")),
        "{status}"
    );

    expect_volume_command(&scenario, &["vouch", &standby, "--yes"], 0, "MAY BE OLD");
    scenario.wait_served_by(&standby, SOON);
    assert_eq!(scenario.read_records(&standby), replicated);
    scenario.end_unchecked();
}

/// The only current replica dies during a resync. The other node then has nothing to serve.
#[test]
#[ignore = "long"]
fn the_primary_dies_during_a_resync() {
    let (scenario, active, other) = start_pair(&[]);
    scenario.lab.power_off(&other).expect("power");
    let kept = scenario.write_records(&active, 0..5);
    get_body(scenario.service_port(&active), "/fill", SOON).expect("much to copy");
    scenario.lab.power_on(&other).expect("power");
    scenario.wait_volume(&other, "a resync", |volume| volume["resync"].is_object());
    scenario.lab.power_off(&active).expect("power");
    assert_does_not_serve(&scenario, &other);
    expect_volume_command(&scenario, &["vouch", &other, "--yes"], 1, "complete");
    scenario.check_simulation();
    scenario.lab.power_on(&active).expect("power");
    scenario.wait_settled();
    scenario.cut_power(&active, &other, SOON);
    assert_eq!(scenario.read_records(&other), kept);
    scenario.end();
}

/// The standby's disk fails while a flush is in flight. The other disk notes that, so it serves
/// again after a crash.
#[test]
#[ignore = "long"]
fn the_standby_loses_its_disk() {
    let (scenario, active, other) = start_pair(&[]);
    let port = scenario.service_port(&active);
    let mut kept = scenario.write_records(&active, 0..1);
    let before = scenario.now();
    let writer = scenario.during_a_flush(&active, || {
        scenario.lab.disk_fails(&other).expect("a disk");
        let writer = std::thread::spawn(move || write(port, 1..5));
        scenario.wait_log(&other, "the disk on this node has failed", before, SOON);
        scenario.run_for(DISCONNECT);
        writer
    });
    kept.extend(writer.join().expect("the client"));
    assert_eq!(kept, (0..5).collect());
    scenario.run_for(LOST_FLUSH);
    assert!(!scenario.has_logged(&active, "reset: reason", before));
    scenario.wait_volume(&active, "alone", |volume| volume["copy"] == "alone");
    scenario.check_simulation();
    scenario.lab.reset(&active).expect("a reset");
    scenario.wait_unserved(SOON);
    scenario.wait_served_by(&active, SOON);
    assert_eq!(scenario.read_records(&active), kept);
    scenario.end();
}

/// A sector of the standby's disk changes unnoticed. A comparison finds it, an operator repairs it.
#[test]
#[ignore = "long"]
fn a_comparison_finds_a_bad_sector() {
    const AT: u64 = 400 << 20;
    let (scenario, active, other) = start_pair(&[]);
    let disk = open_disk(&scenario, &other);
    disk.write_all_at(b"rot", AT).expect("written");
    expect_volume_command(&scenario, &["compare"], 0, "being compared");
    scenario.wait_log(&active, "the replicas differ in 4 KiB", scenario.start_mark(), SOON);
    assert!(scenario.kodo(&["status"]).text.contains("discard NODE"));
    let before = scenario.now();
    let mut discard = scenario.kodo_command(&["volume", "data", "discard", &other, "--yes"]);
    let discard = scenario.during_a_flush(&active, || {
        let discard = std::thread::spawn(move || discard.output().expect("kodo runs"));
        scenario.wait_log(&active, "overwriting the blocks that differ", before, SOON);
        scenario.run_for(DISCONNECT);
        discard
    });
    let output = discard.join().expect("its thread");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("4 KiB DIFFER"), "{text}");
    scenario.wait_log(&active, "both replicas are in sync", before, 2 * SOON);
    assert!(!scenario.has_logged(&active, "reset: reason", before));
    let mut found = [1; 3];
    disk.read_exact_at(&mut found, AT).expect("read");
    assert_eq!(found, [0; 3]);
    scenario.wait_settled();
    scenario.end();
}

/// The sector changes on the active node, and the standby reboots. Its block is kept until an
/// operator has chosen.
#[test]
#[ignore = "long"]
fn differences_survive_a_reboot_of_the_standby() {
    const AT: u64 = 400 << 20;
    let (scenario, active, other) = start_pair(&[]);
    let copied = || {
        let mut found = [1; 3];
        open_disk(&scenario, &other).read_exact_at(&mut found, AT).expect("read");
        found == *b"rot"
    };
    open_disk(&scenario, &active).write_all_at(b"rot", AT).expect("written");
    expect_volume_command(&scenario, &["compare"], 0, "being compared");
    scenario.wait_log(&active, "the replicas differ in 4 KiB", scenario.start_mark(), SOON);
    let before = scenario.now();
    scenario.lab.reset(&other).expect("a reset");
    scenario.wait_log(&active, "no resync, because the replicas differed", before, SOON);
    scenario.write_records(&active, 0..5);
    scenario
        .wait_volume(&other, "not connected after its boot", |volume| volume["copy"] == "unsure");
    scenario.run_for(Duration::from_secs(6));
    assert!(!copied(), "the standby's block was overwritten");
    expect_volume_command(&scenario, &["discard", &other, "--yes"], 0, "being overwritten");
    scenario.wait_settled();
    assert!(copied());
    scenario.end();
}

fn open_disk(scenario: &Scenario, node: &str) -> std::fs::File {
    let path = scenario.lab.disk(node).expect("a disk");
    std::fs::File::options().read(true).write(true).open(path).expect("its file")
}

/// Makes the blank disk of a machine that is off so many MiB large.
pub(crate) fn shrink_disk(scenario: &Scenario, node: &str, mebibytes: u64) {
    let mut disk = open_disk(scenario, node);
    let mut table = gptman::GPT::find_from(&mut disk).expect("a GPT");
    disk.set_len(mebibytes << 20).expect("a smaller file");
    table.header.update_from(&mut disk, table.sector_size).expect("its size");
    let last = table.iter().filter(|(_, entry)| entry.is_used()).map(|(number, _)| number).max();
    table[last.expect("a partition")].ending_lba = ((mebibytes - 1) << 20) / table.sector_size - 1;
    table.write_into(&mut disk).expect("written");
}

/// Zeroes the first 10 MiB of a node's partition, as `dd bs=1M count=10` does.
fn erase_start(scenario: &Scenario, node: &str) {
    let mut disk = open_disk(scenario, node);
    let table = gptman::GPT::find_from(&mut disk).expect("a GPT");
    let found = table.iter().find(|(_, entry)| entry.partition_name.as_str() == "data");
    let start = found.expect("the partition").1.starting_lba * table.sector_size;
    disk.write_all_at(&vec![0; 10 << 20], start).expect("written");
}

/// Waits until a damaged replica is rebuilt, and fails unless the other node serves these records.
fn wait_rebuilt(
    scenario: &Scenario,
    [damaged, good]: [&str; 2],
    kept: &BTreeSet<u32>,
    since: JournalMark,
) {
    scenario.wait_log(damaged, "will be rebuilt from the other node", since, SOON);
    scenario.wait_served_by(good, SOON);
    assert_eq!(scenario.read_records(good), *kept);
    scenario.wait_volume(damaged, "rebuilt", |volume| volume["copy"] == "in-sync");
    scenario.wait_settled();
    assert!([damaged, good].iter().all(|node| !scenario.has_logged(
        node,
        "creating an ext4",
        since
    )));
}

/// The last packet of node2's handshake arrives long after node1 has found both replicas new.
#[test]
#[ignore = "long"]
fn new_volume_is_mirrored_over_a_slow_link() {
    let scenario = Scenario::powered_off_with_memory(cluster(&[]), MEMORY_MB);
    scenario.nodes().iter().for_each(|node| shrink_disk(&scenario, node, SMALL_DISK_MB));
    let set_delay = |delay| {
        let change = |faults: &mut Faults| faults.delay = delay;
        scenario.lab.fault("crossover", &Direction::Both, change).expect("a cable");
    };
    set_delay(Duration::from_millis(150));
    // The node that comes later begins the handshake, and so completes it last.
    scenario.lab.power_on("node1").expect("power");
    scenario.wait_log("node1", "creating a new replica", JournalMark::default(), SOON);
    scenario.lab.power_on("node2").expect("power");
    let active = scenario.wait_active(SOON);
    scenario.wait_served_by(&active, SOON);
    set_delay(Duration::ZERO);
    scenario.wait_settled();
    assert!(!scenario.has_logged(&active, "full resync", JournalMark::default()));
    let kept = scenario.write_records(&active, 0..5);
    let (_, other) = scenario.wait_roles(SOON);
    scenario.cut_power(&active, &other, SOON);
    assert_eq!(scenario.read_records(&other), kept);
    scenario.end_unchecked();
}

/// The start of each replica is zeroed in turn. No file system is created, the good replica serves,
/// and the damaged one is rebuilt from it.
#[test]
#[ignore = "long"]
fn erased_replica_is_rebuilt() {
    let (scenario, active, other) = start_small_pair(|_| {});
    assert!(scenario.has_logged(&active, "creating an ext4 file system", JournalMark::default()));
    let kept = scenario.write_records(&active, 0..20);

    // Before a boot: first on the crashed primary, from which DRBD would copy. That node is the
    // standby in the second round.
    for _ in 0..2 {
        scenario.check_simulation();
        [&active, &other].iter().for_each(|node| scenario.lab.power_off(node).expect("power"));
        erase_start(&scenario, &active);
        let before = scenario.now();
        scenario.lab.power_on_all().expect("power");
        wait_rebuilt(&scenario, [&active, &other], &kept, before);
    }

    // On the standby, just before a failover. Nobody serves until the good replica is back.
    let standby = active;
    let active = other;
    scenario.check_simulation();
    let before = scenario.now();
    erase_start(&scenario, &standby);
    scenario.lab.power_off(&active).expect("power");
    scenario.wait_log(&standby, "will be rebuilt from the other node", before, SOON);
    scenario.lab.power_on(&active).expect("power");
    wait_rebuilt(&scenario, [&standby, &active], &kept, before);

    // On the active node, while it serves. The replica that was rebuilt takes over.
    scenario.check_simulation();
    let before = scenario.now();
    erase_start(&scenario, &active);
    wait_rebuilt(&scenario, [&active, &standby], &kept, before);
    scenario.end();
}

/// The standby gets a blank disk, and its resync meets an unreadable sector of the only current
/// replica. No file uses that sector, so the active node goes on serving. Then the manual's repair
/// is followed.
#[test]
#[ignore = "long"]
fn replica_with_a_read_error_serves_without_the_resync() {
    let rules = tempfile::NamedTempFile::new().expect("a file");
    let sector = ((SMALL_DISK_MB - 8) << 11) + 1001;
    let rule =
        format!("[inject-error]\nevent = \"read_aio\"\niotype = \"read\"\nsector = \"{sector}\"\n");
    std::fs::write(&rules, rule).expect("written");
    let (scenario, active, other) = start_small_pair(|machines| {
        let config = format!("drive.disk.file.config={}", rules.path().display());
        let arguments = ["-set", "drive.disk.file.driver=blkdebug", "-set", &config];
        machines.qemu_args = arguments.map(str::to_owned).into();
    });
    scenario.check_simulation();
    scenario.lab.power_off(&other).expect("power");
    let mut kept = scenario.write_records(&active, 0..20);
    let blank = vec![0; usize::try_from((SMALL_DISK_MB - 2) << 20).expect("small")];
    open_disk(&scenario, &other).write_all_at(&blank, 1 << 20).expect("erased");
    let before = scenario.now();
    scenario.lab.power_on(&other).expect("power");
    scenario.wait_log(&active, "has a read error, so the resync is stopped", before, 2 * SOON);
    kept.extend(scenario.write_records(&active, 20..40));
    scenario.run_for(Duration::from_secs(20));
    kept.extend(scenario.write_records(&active, 40..60));
    assert_eq!(scenario.read_records(&active), kept);
    assert!(
        ["reset", "replace it", "web: failed"]
            .iter()
            .all(|text| !scenario.has_logged(&active, text, before))
    );
    expect_volume_command(&scenario, &[], 0, "has a read error");

    // A copy of the partition on a new disk has no such sector.
    scenario.check_simulation();
    scenario.lab.power_off(&active).expect("power");
    std::fs::write(&rules, "").expect("written");
    scenario.lab.power_on(&active).expect("power");
    scenario.wait_volume(&other, "the end of the resync", |volume| volume["copy"] == "in-sync");
    scenario.wait_settled();
    scenario.cut_power(&active, &other, SOON);
    assert_eq!(scenario.read_records(&other), kept);
    scenario.end();
}

/// The disks become larger while no node runs the group. The file system grows at the next start.
#[test]
#[ignore = "long"]
fn volume_grows_without_its_service() {
    let (scenario, active, other) = start_pair(&[]);
    let kept = scenario.write_records(&active, 0..5);
    scenario
        .wait_volume(&active, "its free space", |volume| volume["free"].as_u64() > Some(400 << 20));
    scenario.check_simulation();
    for node in [&other, &active] {
        assert_eq!(scenario.kodo(&["drain", node]).code, 0);
        let size = json!({ "device": "disk", "size": 578 << 20 });
        scenario.lab.qmp(node, "block_resize", size).expect("a larger disk");
    }
    expect_volume_command(&scenario, &["grow"], 0, "when its group next starts");
    scenario.wait_volume(&active, "grown", |volume| {
        volume["copy"] == "in-sync" && volume["size"].as_u64() > Some(570 << 20)
    });
    scenario.admin(&active).standby(&active, false).expect("agreed");
    scenario.wait_served_by(&active, SOON);
    scenario.wait_log(&active, "its file system has 57", scenario.start_mark(), SOON);
    assert_eq!(scenario.read_records(&active), kept);
    scenario.end();
}

/// Both disks become larger, and the volume grows while it is in use. Nothing is copied after an
/// orderly restart.
#[test]
#[ignore = "long"]
fn a_volume_grows() {
    for changes in [&[][..], &[("mount =", "file_system = \"xfs\"\nmount =")]] {
        let (scenario, active, other) = start_pair(changes);
        let kept = scenario.write_records(&active, 0..5);
        for node in scenario.nodes() {
            let size = json!({ "device": "disk", "size": 578 << 20 });
            scenario.lab.qmp(&node, "block_resize", size).expect("a larger disk");
        }
        expect_volume_command(&scenario, &["grow"], 0, "it grows");
        scenario.wait_log(&active, "its file system has 57", scenario.start_mark(), SOON);
        scenario.wait_settled();
        scenario.check_simulation();
        [&other, &active]
            .iter()
            .for_each(|node| assert_eq!(scenario.kodo(&["drain", node]).code, 0));
        let before = scenario.now();
        scenario.admin(&active).halt("reboot").expect("agreed");
        scenario.wait_reset(&active, before, SOON);
        scenario.wait_volume(&active, "in sync", |volume| volume["copy"] == "in-sync");
        assert!(!scenario.has_logged(&other, "resync", before));
        scenario.admin(&active).standby(&active, false).expect("agreed");
        scenario.wait_served_by(&active, SOON);
        assert_eq!(scenario.read_records(&active), kept);
        scenario.end();
    }
}
