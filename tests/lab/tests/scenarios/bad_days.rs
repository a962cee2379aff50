//! Ordinary bad days of a mirrored volume, which it outlasts without an operator.
//!
//! Concerns: `volume/mirror` `engine/replica` `engine/src/record` `commands/witness`

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kodo_qemu::{BootDescription, Event, JournalMark};
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, write};
use kodo_tests_lab::{Cluster, Scenario, find_named, previous_image, read_boot};
use tempfile::TempDir;

use crate::disks::expect_kodo;

/// A healthy pair, the node that serves, and the other one.
fn start_pair() -> (Scenario, String, String) {
    let scenario = Scenario::powered_off_with_memory(cluster(&[]), MEMORY_MB).boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    (scenario, active, standby)
}

/// Runs `faults` while a client writes to all nodes. Then `survivor` must have every record that
/// was acknowledged, and take more.
pub(crate) fn assert_keeps_records(
    scenario: &Scenario,
    survivor: &str,
    base: u32,
    faults: impl FnOnce(),
) {
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let mut kept = scenario.write_records(&scenario.wait_active(SOON), base..base + 5);
    let ports: Vec<u16> = scenario.nodes().iter().map(|node| scenario.service_port(node)).collect();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let numbers = (base + 10..).take_while(|_| !is_over.load(Ordering::Relaxed));
            let written = numbers.zip(ports.iter().cycle()).flat_map(|(number, port)| {
                std::thread::sleep(Duration::from_millis(50));
                write(*port, number..number + 1)
            });
            written.collect::<BTreeSet<u32>>()
        });
        let stop = StopOnDrop(&is_over);
        faults();
        scenario.wait_served_by(survivor, SOON);
        scenario.wait_volume(survivor, "writes", |volume| {
            volume["frozen"] == false && volume["stalled"] == false
        });
        drop(stop);
        kept.extend(client.join().expect("the client"));
    });
    kept.extend(scenario.write_records(survivor, base + 5..base + 10));
    let found = scenario.read_records(survivor);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
}

/// Waits until a node's status opens with this text.
fn wait_first_concern(scenario: &Scenario, node: &str, text: &str) {
    scenario.wait_status(node, text, SOON, |status| {
        status["concerns"][0].as_str()?.contains(text).then_some(())
    });
}

/// Fails if a machine has reset, or a node has restarted the service.
fn assert_nothing_restarted(scenario: &Scenario, since: JournalMark) {
    let reset =
        scenario.lab.wait_event("a reset", since, Duration::ZERO, |entry| match &entry.event {
            Event::Reset { node, .. } => Some(node.to_string()),
            _ => None,
        });
    assert_eq!(reset.ok(), None);
    for node in scenario.nodes() {
        assert!(!scenario.has_logged(&node, "service web exited", since), "{node}");
    }
}

/// First the standby returns. Then only the witness does, later than the kernel lets a task hang.
#[test]
#[ignore = "long"]
fn standby_dies_while_the_witness_is_down() {
    let (scenario, active, standby) = start_pair();
    let before = scenario.now();
    let lose_both = || {
        scenario.lab.stop_witness();
        scenario.lab.power_off(&standby).expect("power");
        wait_first_concern(&scenario, &active, "until the witness or the other node answers");
    };
    assert_keeps_records(&scenario, &active, 0, || {
        lose_both();
        scenario.lab.power_on(&standby).expect("power");
    });
    scenario.start_witness(cluster(&[]));
    scenario.wait_settled();
    assert_keeps_records(&scenario, &active, 1_000_000, || {
        lose_both();
        scenario.run_for(Duration::from_secs(130));
        scenario.start_witness(cluster(&[]));
    });
    assert_nothing_restarted(&scenario, before);
    scenario.wait_volume(&active, "recorded", |volume| {
        volume["copy"] == "alone" && volume["risk"].is_null()
    });
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn either_node_serves_alone_after_a_power_loss_of_all_machines() {
    let (scenario, ..) = start_pair();
    for (base, is_active) in [(0, false), (1_000_000, true)] {
        let (active, standby) = scenario.wait_roles(SOON);
        let survivor = if is_active { active } else { standby };
        assert_keeps_records(&scenario, &survivor, base, || {
            scenario.lab.stop_witness();
            scenario.nodes().iter().for_each(|node| scenario.lab.power_off(node).expect("power"));
            scenario.lab.power_on(&survivor).expect("power");
            wait_first_concern(&scenario, &survivor, "until the witness or the other node answers");
            scenario.start_witness(cluster(&[]));
        });
        scenario.lab.power_on(&scenario.other_node(&survivor)).expect("power");
        scenario.wait_settled();
    }
    scenario.end_unchecked();
}

/// As under one SAN whose path fails over.
#[test]
#[ignore = "long"]
fn both_disks_stall() {
    let (scenario, active, _) = start_pair();
    let before = scenario.now();
    for (base, seconds) in [(0, 25), (1_000_000, 130)] {
        assert_keeps_records(&scenario, &active, base, || {
            scenario.nodes().iter().for_each(|node| scenario.lab.disk_hangs(node).expect("a disk"));
            wait_first_concern(&scenario, &active, "waits for a disk");
            scenario.run_for(Duration::from_secs(seconds));
            scenario
                .nodes()
                .iter()
                .for_each(|node| scenario.lab.disk_recovers(node).expect("a disk"));
        });
        scenario.wait_settled();
    }
    assert_nothing_restarted(&scenario, before);
    assert_eq!(scenario.takeovers(before), [""; 0]);
    scenario.end_unchecked();
}

/// First the disk stalls until the active node goes on without it. Then its requests fail for a
/// while.
#[test]
#[ignore = "long"]
fn standby_uses_its_disk_again() {
    let (scenario, active, standby) = start_pair();
    let file = scenario.lab.disk(&standby).and_then(|path| path.metadata().ok()).expect("a disk");
    let limit_disk_to = |bytes: u64| {
        let line = format!("qemu-io disk \"reopen -o size={bytes}\"");
        scenario.lab.monitor(&standby, &line).expect("a monitor");
    };
    let before = scenario.now();
    assert_keeps_records(&scenario, &standby, 0, || {
        scenario.lab.disk_hangs(&standby).expect("a disk");
        scenario.wait_log(&active, "requests wait for a disk", before, SOON);
        scenario.wait_volume(&active, "alone", |volume| volume["copy"] == "alone");
        scenario.lab.disk_recovers(&standby).expect("a disk");
        scenario.wait_settled();

        limit_disk_to(2 << 20);
        scenario.wait_log(&standby, "the disk on this node has failed", before, SOON);
        scenario.wait_volume(&active, "alone", |volume| volume["copy"] == "alone");
        limit_disk_to(file.len());
        scenario.wait_log(&standby, "answers, and is attached again", before, SOON);
        scenario.wait_settled();
        assert_nothing_restarted(&scenario, before);
        scenario.lab.power_off(&active).expect("power");
    });
    scenario.end_unchecked();
}

/// The standby leaves without a pause of the writes, so DRBD loses no flush.
#[test]
#[ignore = "long"]
fn standby_gives_its_disk_up_during_a_flush() {
    let (scenario, active, standby) = start_pair();
    let before = scenario.now();
    assert_keeps_records(&scenario, &active, 0, || {
        let erase = format!("disk erase {standby} {standby}-disk --partition data --yes");
        scenario.during_a_flush(&active, || expect_kodo(&scenario, &erase, 0, "is erased"));
        scenario.wait_log(&active, "both replicas are in sync", before, 2 * SOON);
    });
    assert_nothing_restarted(&scenario, before);
    scenario.end_unchecked();
}

/// A flush completes while DRBD pauses the writes. The first time, the replicas connect again at
/// once, and that handshake hangs too. The second time, the standby stays away.
#[test]
#[ignore = "long"]
fn node_resets_and_keeps_its_records_when_drbd_loses_a_flush() {
    let (scenario, active, standby) = start_pair();
    let cables = ["crossover", &format!("lan-{standby}")];
    let mut kept = BTreeSet::new();
    for (numbers, returns) in [(0..5, true), (5..10, false)] {
        scenario.wait_settled();
        kept.extend(scenario.write_records(&active, numbers));
        let before = scenario.now();
        scenario.during_a_flush(&active, || {
            scenario.cut(&cables);
            scenario.wait_volume(&active, "paused", |volume| volume["copy"] == "unsure");
        });
        scenario.wait_log(&active, "running degraded", before, SOON);
        if returns {
            scenario.heal(&cables);
        }
        scenario.wait_log(&active, "reset: reason 7", before, SOON);
        scenario.wait_unserved(SOON);
        scenario.wait_served_by(&active, SOON);
        assert_eq!(scenario.read_records(&active), kept);
    }
    scenario.end_unchecked();
}

/// Nothing writes, so DRBD has no request that could time out.
#[test]
#[ignore = "long"]
fn start_on_a_hung_disk_ends_after_disk_timeout() {
    let impatient = cluster(&[("mount = ", "disk_timeout = \"30s\"\nmount = ")]);
    let scenario = Scenario::powered_off_with_memory(impatient, MEMORY_MB).boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    assert_keeps_records(&scenario, &active, 0, || {
        let before = scenario.now();
        for node in [&standby, &active] {
            scenario.kodo(&["standby", node]);
        }
        scenario.wait_log(&active, "www: stopped", before, SOON);
        scenario.lab.disk_hangs(&standby).expect("a disk");
        scenario.kodo(&["online", &standby]);
        scenario.wait_log(&standby, "www: starting", before, SOON);
        scenario.kodo(&["online", &active]);
    });
    scenario.end_unchecked();
}

/// DRBD asks nobody when a disk fails. The disk works again after a power loss of both nodes.
#[test]
#[ignore = "long"]
fn replica_whose_disk_has_failed_does_not_serve_alone() {
    let (scenario, active, standby) = start_pair();
    assert_keeps_records(&scenario, &active, 0, || {
        let before = scenario.now();
        scenario.lab.disk_fails(&standby).expect("a disk");
        let (at, _) =
            scenario.lab.wait_line("witness", "recorded that", before, SOON).expect("a claim");
        println!(">> the claim was stored {:?} after the disk had failed", at - before.at);
        scenario.wait_volume(&active, "recorded", |volume| {
            volume["copy"] == "alone" && volume["risk"].is_null()
        });
        scenario.nodes().iter().for_each(|node| scenario.lab.power_off(node).expect("power"));
        scenario.lab.power_on(&standby).expect("power");
        wait_first_concern(&scenario, &standby, "is outdated, because the other node was allowed");
        scenario.lab.power_on(&active).expect("power");
    });
    scenario.wait_settled();
    scenario.end_unchecked();
}

/// The active node's port fails first, and returns last.
#[test]
#[ignore = "long"]
fn switch_is_off_for_a_minute() {
    let (scenario, active, standby) = start_pair();
    let [own, other] = [&active, &standby].map(|node| format!("lan-{node}"));
    let before = scenario.now();
    assert_keeps_records(&scenario, &active, 0, || {
        scenario.cut(&[&own]);
        scenario.run_for(Duration::from_secs(3));
        scenario.cut(&[&other]);
        scenario.run_for(Duration::from_secs(60));
        scenario.heal(&[&other]);
        scenario.run_for(Duration::from_secs(3));
        scenario.heal(&[&own]);
    });
    scenario.wait_settled();
    assert_nothing_restarted(&scenario, before);
    assert!(!scenario.has_logged(&standby, "www: starting", before));
    scenario.end_unchecked();
}

#[derive(Clone, Copy, PartialEq)]
enum Release {
    Current,
    Previous,
}

/// Machines that are off, and can each boot this release or the previous one.
struct MixedReleases {
    scenario: Scenario,
    new: BootDescription,
    old: BootDescription,
    /// Each node boots what its links in this directory name.
    links: TempDir,
}

impl MixedReleases {
    fn new(file: Cluster) -> MixedReleases {
        let links = tempfile::tempdir().expect("a directory");
        let mut linked = read_boot(file);
        for (name, node) in &mut linked.nodes {
            node.kernel = links.path().join(format!("{name}.kernel"));
            node.initrd = links.path().join(format!("{name}.initrd"));
            node.pvh = None;
        }
        let old = BootDescription::read(&previous_image(file)).expect("a boot.json");
        let scenario =
            Scenario::powered_off_from(file, linked, |machines| machines.memory_mb = MEMORY_MB);
        MixedReleases { scenario, new: read_boot(file), old, links }
    }

    /// Powers a node off, and boots it with this release.
    fn boot(&self, node: &str, release: Release) {
        self.scenario.lab.power_off(node).expect("power");
        let from = &if release == Release::Current { &self.new } else { &self.old }.nodes[node];
        for (name, target) in [("kernel", &from.kernel), ("initrd", &from.initrd)] {
            let link = self.links.path().join(format!("{node}.{name}"));
            let _ = std::fs::remove_file(&link);
            std::os::unix::fs::symlink(target, link).expect("a link");
        }
        self.scenario.lab.power_on(node).expect("power");
    }
}

/// Fails if a node that has just booted mounts the volume, though it reaches the arbiter.
fn assert_stays_down(scenario: &Scenario, node: &str) {
    scenario.wait_volume(node, "its disk", |volume| volume["copy"] == "unsure");
    scenario.wait_status(node, "the end of its wait", SOON, |status| {
        let has_arbiter = status["witness"]["reachable"] == true
            || find_named(&status["nodes"], "node3")
                .is_some_and(|voter| voter["role"] == "standby");
        (has_arbiter && status["uptime_ms"].as_u64()? > 45_000).then_some(())
    });
    scenario.wait_volume(node, "not mounted", |volume| volume["mounted"] == false);
}

/// A voter's record outlasts a power loss. The voter erases it for a node that is rolled back,
/// because that node writes alone without a claim.
#[test]
#[ignore = "long"]
fn voter_keeps_the_record_until_a_node_boots_the_previous_release() {
    const VOTER: &str = r#"[[node]]
name = "node3"
voter = true
state_partition = "kodo-state"
nic = [{ role = "lan", mac = "52:54:00:00:03:01", address = ["192.168.0.20/24"] }]

[[volume]]"#;
    const WITNESS: &str = r#"[witness]
address = "192.168.0.5"
key = "6578616d706c6521207769746e657373206b657920666f7220746865206c6162""#;
    let file = cluster(&[("\"witness\"", "\"quorum\""), (WITNESS, ""), ("[[volume]]", VOTER)]);
    let releases = MixedReleases::new(file);
    let scenario = &releases.scenario;
    let writer = "node1";
    let other = "node2";
    let voter = "node3";
    let cut_power = || {
        scenario.nodes().iter().for_each(|node| scenario.lab.power_off(node).expect("power"));
    };
    // Three machines leave little of two processors for a resync.
    for node in [writer, other] {
        crate::volumes::shrink_disk(scenario, node, 24);
    }
    scenario.nodes().iter().for_each(|node| releases.boot(node, Release::Current));
    scenario.wait_settled();
    assert_keeps_records(scenario, other, 0, || {
        cut_power();
        releases.boot(voter, Release::Current);
        releases.boot(other, Release::Current);
    });
    releases.boot(writer, Release::Current);
    scenario.wait_settled();

    cut_power();
    releases.boot(voter, Release::Current);
    releases.boot(writer, Release::Previous);
    assert_stays_down(scenario, writer);
    let result = scenario.kodo(&["volume", "data", "vouch", writer, "--yes"]);
    assert_eq!(result.code, 0, "{result:?}");
    scenario.wait_served_by(writer, SOON);
    scenario.write_records(writer, 1_000_000..1_000_010);
    cut_power();
    releases.boot(voter, Release::Current);
    releases.boot(other, Release::Current);
    assert_stays_down(scenario, other);
    releases.scenario.end_unchecked();
}

/// The witness and the nodes each run either release. In each mixture one node writes alone and
/// dies. The other one then serves nothing, also after both the witness and that node change their
/// release.
#[test]
#[ignore = "long"]
fn no_old_replica_serves_beside_the_previous_release() {
    let file = cluster(&[]);
    let releases = MixedReleases::new(file);
    let scenario = &releases.scenario;
    let run_witness = |release: Release| match release {
        Release::Current => {
            scenario.lab.stop_witness();
            scenario.start_witness(file);
        }
        Release::Previous => scenario.start_previous_witness(),
    };
    let new = Release::Current;
    let old = Release::Previous;
    // The releases of the witness, the node that writes alone and the other one: first, and
    // afterwards.
    let rounds = [
        ([new, old, old], [new, new]),
        ([old, new, new], [new, new]),
        ([new, new, new], [old, old]),
        ([new, old, new], [new, new]),
    ];
    let writer = "node1";
    let other = "node2";
    let mut kept = BTreeSet::new();
    for (base, (first, afterwards)) in (0..).step_by(10).zip(rounds) {
        run_witness(first[0]);
        releases.boot(writer, first[1]);
        releases.boot(other, first[2]);
        scenario.wait_settled();
        scenario.lab.power_off(other).expect("power");
        scenario.wait_served_by(writer, SOON);
        kept.extend(scenario.write_records(writer, base..base + 10));
        scenario.lab.power_off(writer).expect("power");
        run_witness(afterwards[0]);
        releases.boot(other, afterwards[1]);
        assert_stays_down(scenario, other);
        releases.boot(writer, afterwards[1]);
        scenario.wait_served_by(writer, 2 * SOON);
        assert_eq!(scenario.read_records(writer), kept);
    }
    releases.scenario.end_unchecked();
}
