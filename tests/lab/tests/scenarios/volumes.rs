//! A service whose records are on a mirrored volume, on the kernel's DRBD.
//!
//! Concerns: `helpers/volume` `engine/replica` `node/src/volumes` `resource/src/volume`

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use kodo_qemu::{Mark, Options};
use kodo_tests_lab::records::{MEMORY_MB, SOON, ask, cluster, write};
use kodo_tests_lab::{GROUP, Story, Variant};
use serde_json::json;

/// Mebibytes of a small disk.
const SMALL: u64 = 96;

/// A healthy pair, the node that serves, and the other one.
fn pair(changes: Variant) -> (Story, String, String) {
    let story = Story::sized(cluster(changes), MEMORY_MB).up();
    let (active, other) = story.roles(SOON);
    (story, active, other)
}

/// The same with disks that are copied in a few seconds.
fn small_pair(hardware: impl FnOnce(&mut Options)) -> (Story, String, String) {
    let story = Story::dark_on(cluster(&[]), |machines| {
        machines.memory_mb = MEMORY_MB;
        hardware(machines);
    });
    story.nodes().iter().for_each(|node| shrink_disk(&story, node, SMALL));
    let story = story.up();
    let (active, other) = story.roles(SOON);
    (story, active, other)
}

/// Runs `kodo volume data WORDS`, which must end with this code and say this.
fn volume(story: &Story, words: &[&str], code: i32, says: &str) {
    let told = story.kodo(&[&["volume", "data"], words].concat());
    assert!(told.code == code && told.text.contains(says), "{told:?}");
}

/// Fails if a node takes the group over by the time that it would have.
fn holds_back(story: &Story, node: &str) {
    let since = story.now();
    story.nobody_serves(SOON);
    story.watch(Duration::from_secs(10));
    story.volume(node, "not mounted", |volume| volume["mounted"] == false);
    assert_eq!(story.takeovers(since), [""; 0], "an old copy serves");
}

/// The active node loses its power while a client writes. The other one serves every record that
/// was acknowledged. The first one comes back and gets what was written since. Then it takes over.
#[test]
#[ignore = "boots machines"]
fn acknowledged_records_survive() {
    let (story, active, heir) = pair(&[]);
    let first = story.port(&active);
    let mut kept = story.writes(&active, 0..20);
    kept.extend(std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(first, 20..u32::MAX));
        story.power_loss(&active, &heir, SOON);
        writer.join().expect("the client")
    }));
    kept.extend(story.writes(&heir, 1_000_000..1_000_020));
    story.power_back(&active);
    story.power_loss(&heir, &active, SOON);
    let found = story.records(&active);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
    story.end();
}

/// The active node stalls under a writing client, until its peer has taken over and written more.
#[test]
#[ignore = "long"]
fn node_that_was_replaced_in_a_stall_resets_at_once_and_loses_no_record() {
    let (story, active, heir) = pair(&[]);
    let first = story.port(&active);
    let before = story.now();
    let mut kept = story.writes(&active, 0..20);
    story.simulate_cut_off(&active);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(first, 20..u32::MAX));
        story.lab.stall(&active).expect("a node");
        story.served_by(&heir, SOON);
        kept.extend(story.writes(&heir, 1_000_000..1_000_020));
        story.lab.unstall(&active).expect("a node");
        kept.extend(writer.join().expect("the client"));
    });
    story.says(&active, "a volume with paused writes", before, SOON);
    story.settled();
    story.moves(GROUP, &heir, &active, SOON);
    let found = story.records(&active);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
    story.measured();
}

/// With each release as the standby, an old replica stays unused, and a current one takes over.
#[test]
#[ignore = "long"]
fn records_survive_beside_the_previous_release() {
    let old = kodo_tests_lab::previous_image(cluster(&[]));
    let story = Story::beside(cluster(&[]), &old, MEMORY_MB);
    let mut kept = BTreeSet::new();
    for base in [0, 2_000_000] {
        story.settled();
        let (active, heir) = story.roles(SOON);
        let port = story.port(&active);
        story.isolate(&heir);
        story.volume(&active, "alone", |volume| volume["copy"] == "alone");
        kept.extend(story.writes(&active, base..base + 10));
        story.lab.power_off(&active).expect("power");
        story.lab.heal_all();
        holds_back(&story, &heir);
        story.lab.power_on(&active).expect("power");
        story.settled();
        kept.extend(std::thread::scope(|scope| {
            let writer = scope.spawn(|| write(port, base + 10..u32::MAX));
            story.lab.power_off(&active).expect("power");
            writer.join().expect("the client")
        }));
        story.served_by(&heir, SOON);
        assert!(story.records(&heir).is_superset(&kept));
        story.lab.power_on(&active).expect("power");
    }
    story.measured();
}

/// The active node goes on alone and dies. The other one has old data, and serves only when an
/// operator vouches for it. When the first one is back, the operator chooses between the two.
#[test]
#[ignore = "long"]
fn an_old_copy_serves_only_by_order() {
    let (story, active, other) = pair(&[]);
    let mut kept = story.writes(&active, 0..5);
    volume(&story, &["vouch", &other, "--yes"], 1, "powered off");
    story.isolate(&other);
    story.writes(&active, 5..10);
    volume(&story, &["vouch", &other, "--yes"], 1, "nothing was done");
    let only = story.admin(&other).address().to_string();
    volume(&story, &["vouch", &other, "--yes", "--node", &only], 1, "the witness votes");
    story.lab.power_off(&active).expect("power");
    story.lab.heal_all();
    holds_back(&story, &other);
    story.lab.reset(&other).expect("a reset");
    story.volume(&other, "unsure after its boot", |volume| volume["copy"] == "unsure");
    holds_back(&story, &other);

    story.agree();
    volume(&story, &["vouch", &other], 64, "--yes");
    volume(&story, &["vouch", &other, "--yes"], 0, "OUTDATED");
    story.served_by(&other, SOON);
    kept.extend(story.writes(&other, 10..15));
    story.lab.power_on(&active).expect("power");
    story.volume(&active, "barred", |volume| {
        volume["diverged"] == true && volume["copy"] == "unusable"
    });
    story.volume(&other, "diverged", |volume| {
        volume["diverged"] == true && volume["differing"] != 0
    });
    let advice = format!("run `kodo volume data discard {active}`");
    story.waits("the advice", SOON, |_| {
        story.kodo(&["status"]).text.contains(&advice).then_some(())
    });
    volume(&story, &["discard", &other, "--yes"], 1, "in use");
    volume(&story, &["discard", &active, "--yes"], 0, "DIVERGED");
    story.settled();
    story.moves(GROUP, &other, &active, SOON);
    assert_eq!(story.records(&active), kept);
    story.end();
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
    let story = Story::sized(with_voter, MEMORY_MB).up();
    let (active, standby) = story.roles(SOON);
    let replicated = story.writes(&active, 0..5);
    story.isolate(&standby);
    story.volume(&active, "alone", |volume| volume["copy"] == "alone");
    story.writes(&active, 5..10);
    for node in [&active, "node3"] {
        story.lab.power_off(node).expect("power");
    }
    story.nobody_serves(SOON);
    let survivor = story.admin(&standby).address().to_string();
    let since = story.now();
    assert_eq!(story.kodo(&["takeover-anyway", "--yes", "--node", &survivor]).code, 0);
    holds_back(&story, &standby);
    assert_eq!(story.takeovers(since), [""; 0]);
    let status = story.kodo(&["status", "--node", &survivor]).text;
    assert!(
        status.contains("MAY BE OLD") && status.contains(&format!("vouch {standby}")),
        "{status}"
    );

    volume(&story, &["vouch", &standby, "--yes"], 0, "MAY BE OLD");
    story.served_by(&standby, SOON);
    assert_eq!(story.records(&standby), replicated);
    story.measured();
}

/// The only current copy dies while it is sent to the other node. That one has nothing to serve.
#[test]
#[ignore = "long"]
fn the_primary_dies_during_a_resync() {
    let (story, active, other) = pair(&[]);
    story.lab.power_off(&other).expect("power");
    let kept = story.writes(&active, 0..5);
    ask(story.port(&active), "/fill", SOON).expect("much to copy");
    story.lab.power_on(&other).expect("power");
    story.volume(&other, "a resync", |volume| volume["resync"].is_object());
    story.lab.power_off(&active).expect("power");
    holds_back(&story, &other);
    volume(&story, &["vouch", &other, "--yes"], 1, "complete");
    story.agree();
    story.lab.power_on(&active).expect("power");
    story.settled();
    story.power_loss(&active, &other, SOON);
    assert_eq!(story.records(&other), kept);
    story.end();
}

/// The standby's disk fails. The other disk notes that, so it serves again after a crash.
#[test]
#[ignore = "long"]
fn the_standby_loses_its_disk() {
    let (story, active, other) = pair(&[]);
    story.lab.disk_fails(&other).expect("a disk");
    let kept = story.writes(&active, 0..5);
    story.volume(&active, "alone", |volume| volume["copy"] == "alone");
    story.agree();
    story.lab.reset(&active).expect("a reset");
    story.nobody_serves(SOON);
    story.served_by(&active, SOON);
    assert_eq!(story.records(&active), kept);
    story.end();
}

/// A sector of the standby's disk changes unnoticed. A comparison finds it, an operator mends it.
#[test]
#[ignore = "long"]
fn a_comparison_finds_a_bad_sector() {
    const AT: u64 = 400 << 20;
    let (story, active, other) = pair(&[]);
    let disk = disk(&story, &other);
    disk.write_all_at(b"rot", AT).expect("written");
    volume(&story, &["compare"], 0, "being compared");
    story.says(&active, "the replicas differ in 4 KiB", story.began(), SOON);
    assert!(story.kodo(&["status"]).text.contains("discard NODE"));
    let before = story.now();
    volume(&story, &["discard", &other, "--yes"], 0, "4 KiB DIFFER");
    story.says(&active, "both replicas are in sync", before, 2 * SOON);
    let mut found = [1; 3];
    disk.read_exact_at(&mut found, AT).expect("read");
    assert_eq!(found, [0; 3]);
    story.settled();
    story.end();
}

/// The sector changes on the active node, and the standby reboots. Its block is kept until an
/// operator has chosen.
#[test]
#[ignore = "long"]
fn differences_survive_a_reboot_of_the_standby() {
    const AT: u64 = 400 << 20;
    let (story, active, other) = pair(&[]);
    let copied = || {
        let mut found = [1; 3];
        disk(&story, &other).read_exact_at(&mut found, AT).expect("read");
        found == *b"rot"
    };
    disk(&story, &active).write_all_at(b"rot", AT).expect("written");
    volume(&story, &["compare"], 0, "being compared");
    story.says(&active, "the replicas differ in 4 KiB", story.began(), SOON);
    let before = story.now();
    story.lab.reset(&other).expect("a reset");
    story.says(&active, "no resync, because the replicas differed", before, SOON);
    story.writes(&active, 0..5);
    story.volume(&other, "not connected after its boot", |volume| volume["copy"] == "unsure");
    story.watch(Duration::from_secs(6));
    assert!(!copied(), "the standby's block was overwritten");
    volume(&story, &["discard", &other, "--yes"], 0, "being overwritten");
    story.settled();
    assert!(copied());
    story.end();
}

fn disk(story: &Story, node: &str) -> std::fs::File {
    let path = story.lab.disk(node).expect("a disk");
    std::fs::File::options().read(true).write(true).open(path).expect("its file")
}

/// Makes the blank disk of a machine that is off so many MiB large.
pub(crate) fn shrink_disk(story: &Story, node: &str, mebibytes: u64) {
    let mut disk = disk(story, node);
    let mut table = gptman::GPT::find_from(&mut disk).expect("a GPT");
    disk.set_len(mebibytes << 20).expect("a smaller file");
    table.header.update_from(&mut disk, table.sector_size).expect("its size");
    let last = table.iter().filter(|(_, entry)| entry.is_used()).map(|(number, _)| number).max();
    table[last.expect("a partition")].ending_lba = ((mebibytes - 1) << 20) / table.sector_size - 1;
    table.write_into(&mut disk).expect("written");
}

/// Zeroes the first 10 MiB of a node's partition, as `dd bs=1M count=10` does.
fn erase_start(story: &Story, node: &str) {
    let mut disk = disk(story, node);
    let table = gptman::GPT::find_from(&mut disk).expect("a GPT");
    let found = table.iter().find(|(_, entry)| entry.partition_name.as_str() == "data");
    let start = found.expect("the partition").1.starting_lba * table.sector_size;
    disk.write_all_at(&vec![0; 10 << 20], start).expect("written");
}

/// Waits until a damaged replica is rebuilt, and fails unless the other node serves these records.
fn is_rebuilt(story: &Story, [damaged, good]: [&str; 2], kept: &BTreeSet<u32>, since: Mark) {
    story.says(damaged, "will be rebuilt from the other node", since, SOON);
    story.served_by(good, SOON);
    assert_eq!(story.records(good), *kept);
    story.volume(damaged, "rebuilt", |volume| volume["copy"] == "in-sync");
    story.settled();
    assert!([damaged, good].iter().all(|node| !story.said(node, "creating an ext4", since)));
}

/// The start of each replica is zeroed in turn. No file system is created, the good replica serves,
/// and the damaged one is rebuilt from it.
#[test]
#[ignore = "long"]
fn erased_replica_is_rebuilt() {
    let (story, active, other) = small_pair(|_| {});
    assert!(story.said(&active, "creating an ext4 file system", Mark::default()));
    let kept = story.writes(&active, 0..20);

    // Before a boot: first on the crashed primary, from which DRBD would copy. That node is the
    // standby in the second round.
    for _ in 0..2 {
        story.agree();
        [&active, &other].iter().for_each(|node| story.lab.power_off(node).expect("power"));
        erase_start(&story, &active);
        let before = story.now();
        story.lab.power_on_all().expect("power");
        is_rebuilt(&story, [&active, &other], &kept, before);
    }

    // On the standby, just before a failover. Nobody serves until the good replica is back.
    let standby = active;
    let active = other;
    story.agree();
    let before = story.now();
    erase_start(&story, &standby);
    story.lab.power_off(&active).expect("power");
    story.says(&standby, "will be rebuilt from the other node", before, SOON);
    story.lab.power_on(&active).expect("power");
    is_rebuilt(&story, [&standby, &active], &kept, before);

    // On the active node, while it serves. The replica that was rebuilt takes over.
    story.agree();
    let before = story.now();
    erase_start(&story, &active);
    is_rebuilt(&story, [&active, &standby], &kept, before);
    story.end();
}

/// The standby gets a blank disk, and its resync meets an unreadable sector of the only current
/// replica. No file uses that sector, so the active node goes on serving. Then the manual's repair
/// is followed.
#[test]
#[ignore = "long"]
fn replica_with_a_read_error_serves_without_the_resync() {
    let rules = tempfile::NamedTempFile::new().expect("a file");
    let sector = ((SMALL - 8) << 11) + 1001;
    let rule =
        format!("[inject-error]\nevent = \"read_aio\"\niotype = \"read\"\nsector = \"{sector}\"\n");
    std::fs::write(&rules, rule).expect("written");
    let (story, active, other) = small_pair(|machines| {
        let config = format!("drive.disk.file.config={}", rules.path().display());
        let arguments = ["-set", "drive.disk.file.driver=blkdebug", "-set", &config];
        machines.qemu_args = arguments.map(str::to_owned).into();
    });
    story.agree();
    story.lab.power_off(&other).expect("power");
    let mut kept = story.writes(&active, 0..20);
    let blank = vec![0; usize::try_from((SMALL - 2) << 20).expect("small")];
    disk(&story, &other).write_all_at(&blank, 1 << 20).expect("erased");
    let before = story.now();
    story.lab.power_on(&other).expect("power");
    story.says(&active, "has a read error, so the resync is stopped", before, 2 * SOON);
    kept.extend(story.writes(&active, 20..40));
    story.watch(Duration::from_secs(20));
    kept.extend(story.writes(&active, 40..60));
    assert_eq!(story.records(&active), kept);
    assert!(
        ["reset", "replace it", "web: failed"]
            .iter()
            .all(|text| !story.said(&active, text, before))
    );
    volume(&story, &[], 0, "has a read error");

    // A copy of the partition on a new disk has no such sector.
    story.agree();
    story.lab.power_off(&active).expect("power");
    std::fs::write(&rules, "").expect("written");
    story.lab.power_on(&active).expect("power");
    story.volume(&other, "the end of the resync", |volume| volume["copy"] == "in-sync");
    story.settled();
    story.power_loss(&active, &other, SOON);
    assert_eq!(story.records(&other), kept);
    story.end();
}

/// The disks become larger while no node runs the group. The file system grows at the next start.
#[test]
#[ignore = "long"]
fn volume_grows_without_its_service() {
    let (story, active, other) = pair(&[]);
    let kept = story.writes(&active, 0..5);
    story.volume(&active, "its free space", |volume| volume["free"].as_u64() > Some(400 << 20));
    story.agree();
    for node in [&other, &active] {
        assert_eq!(story.kodo(&["drain", node]).code, 0);
        let size = json!({ "device": "disk", "size": 578 << 20 });
        story.lab.qmp(node, "block_resize", size).expect("a larger disk");
    }
    volume(&story, &["grow"], 0, "when its group next starts");
    story.volume(&active, "grown", |volume| {
        volume["copy"] == "in-sync" && volume["size"].as_u64() > Some(570 << 20)
    });
    story.admin(&active).standby(&active, false).expect("agreed");
    story.served_by(&active, SOON);
    story.says(&active, "its file system has 57", story.began(), SOON);
    assert_eq!(story.records(&active), kept);
    story.end();
}

/// Both disks become larger, and the volume grows while it is in use. Nothing is copied after an
/// orderly restart.
#[test]
#[ignore = "long"]
fn a_volume_grows() {
    for changes in [&[][..], &[("mount =", "file_system = \"xfs\"\nmount =")]] {
        let (story, active, other) = pair(changes);
        let kept = story.writes(&active, 0..5);
        for node in story.nodes() {
            let size = json!({ "device": "disk", "size": 578 << 20 });
            story.lab.qmp(&node, "block_resize", size).expect("a larger disk");
        }
        volume(&story, &["grow"], 0, "it grows");
        story.says(&active, "its file system has 57", story.began(), SOON);
        story.settled();
        story.agree();
        [&other, &active].iter().for_each(|node| assert_eq!(story.kodo(&["drain", node]).code, 0));
        let before = story.now();
        story.admin(&active).halt("reboot").expect("agreed");
        story.resets(&active, before, SOON);
        story.volume(&active, "in sync", |volume| volume["copy"] == "in-sync");
        assert!(!story.said(&other, "resync", before));
        story.admin(&active).standby(&active, false).expect("agreed");
        story.served_by(&active, SOON);
        assert_eq!(story.records(&active), kept);
        story.end();
    }
}
