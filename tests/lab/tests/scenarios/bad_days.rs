//! Ordinary bad days of a mirrored volume, which it outlasts without an operator.
//!
//! Concerns: `volume/mirror` `engine/replica` `engine/src/record` `commands/witness`

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kodo_qemu::{Boot, Event, Mark, WitnessProgram};
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, write};
use kodo_tests_lab::{Cluster, Story, named, previous_command, previous_image, read};
use tempfile::TempDir;

/// A healthy pair, the node that serves, and the other one.
fn pair() -> (Story, String, String) {
    let story = Story::sized(cluster(&[]), MEMORY_MB).up();
    let (active, standby) = story.roles(SOON);
    (story, active, standby)
}

/// Runs `faults` while a client writes to all nodes. Then `survivor` must have every record that
/// was acknowledged, and take more.
pub(crate) fn keeps_records(story: &Story, survivor: &str, base: u32, faults: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let mut kept = story.writes(&story.serving(SOON), base..base + 5);
    let ports: Vec<u16> = story.nodes().iter().map(|node| story.port(node)).collect();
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
        let stop = Stop(&is_over);
        faults();
        story.served_by(survivor, SOON);
        story.volume(survivor, "writes", |volume| {
            volume["frozen"] == false && volume["stalled"] == false
        });
        drop(stop);
        kept.extend(client.join().expect("the client"));
    });
    kept.extend(story.writes(survivor, base + 5..base + 10));
    let found = story.records(survivor);
    assert!(found.is_superset(&kept), "lost: {:?}", kept.difference(&found));
}

/// Waits until a node's status opens with this text.
fn opens_with(story: &Story, node: &str, text: &str) {
    story.status(node, text, SOON, |status| {
        status["concerns"][0].as_str()?.contains(text).then_some(())
    });
}

/// Fails if a machine has reset, or a node has restarted the service.
fn assert_nothing_restarted(story: &Story, since: Mark) {
    let reset =
        story.lab.wait_event("a reset", since, Duration::ZERO, |entry| match &entry.event {
            Event::Reset { node, .. } => Some(node.to_string()),
            _ => None,
        });
    assert_eq!(reset.ok(), None);
    for node in story.nodes() {
        assert!(!story.said(&node, "service web exited", since), "{node}");
    }
}

/// First the standby returns. Then only the witness does, later than the kernel lets a task hang.
#[test]
#[ignore = "long"]
fn standby_dies_while_the_witness_is_down() {
    let (story, active, standby) = pair();
    let before = story.now();
    let lose_both = || {
        story.lab.stop_witness();
        story.lab.power_off(&standby).expect("power");
        opens_with(&story, &active, "until the witness or the other node answers");
    };
    keeps_records(&story, &active, 0, || {
        lose_both();
        story.lab.power_on(&standby).expect("power");
    });
    story.start_witness(cluster(&[]));
    story.settled();
    keeps_records(&story, &active, 1_000_000, || {
        lose_both();
        story.watch(Duration::from_secs(130));
        story.start_witness(cluster(&[]));
    });
    assert_nothing_restarted(&story, before);
    story.volume(&active, "recorded", |it| it["copy"] == "alone" && it["risk"].is_null());
    story.measured();
}

#[test]
#[ignore = "long"]
fn either_node_serves_alone_after_a_power_loss_of_all_machines() {
    let (story, ..) = pair();
    for (base, is_active) in [(0, false), (1_000_000, true)] {
        let (active, standby) = story.roles(SOON);
        let survivor = if is_active { active } else { standby };
        keeps_records(&story, &survivor, base, || {
            story.lab.stop_witness();
            story.nodes().iter().for_each(|node| story.lab.power_off(node).expect("power"));
            story.lab.power_on(&survivor).expect("power");
            opens_with(&story, &survivor, "until the witness or the other node answers");
            story.start_witness(cluster(&[]));
        });
        story.lab.power_on(&story.other(&survivor)).expect("power");
        story.settled();
    }
    story.measured();
}

/// As under one SAN whose path fails over.
#[test]
#[ignore = "long"]
fn both_disks_stall() {
    let (story, active, _) = pair();
    let before = story.now();
    for (base, seconds) in [(0, 25), (1_000_000, 130)] {
        keeps_records(&story, &active, base, || {
            story.nodes().iter().for_each(|node| story.lab.disk_hangs(node).expect("a disk"));
            opens_with(&story, &active, "waits for a disk");
            story.watch(Duration::from_secs(seconds));
            story.nodes().iter().for_each(|node| story.lab.disk_recovers(node).expect("a disk"));
        });
        story.settled();
    }
    assert_nothing_restarted(&story, before);
    assert_eq!(story.takeovers(before), [""; 0]);
    story.measured();
}

/// First the disk stalls until the active node goes on without it. Then its requests fail for a
/// while.
#[test]
#[ignore = "long"]
fn standby_uses_its_disk_again() {
    let (story, active, standby) = pair();
    let file = story.lab.disk(&standby).and_then(|path| path.metadata().ok()).expect("a disk");
    let fails_beyond = |bytes: u64| {
        let line = format!("qemu-io disk \"reopen -o size={bytes}\"");
        story.lab.monitor(&standby, &line).expect("a monitor");
    };
    let before = story.now();
    keeps_records(&story, &standby, 0, || {
        story.lab.disk_hangs(&standby).expect("a disk");
        story.says(&active, "requests wait for a disk", before, SOON);
        story.volume(&active, "alone", |volume| volume["copy"] == "alone");
        story.lab.disk_recovers(&standby).expect("a disk");
        story.settled();

        fails_beyond(2 << 20);
        story.says(&standby, "the disk on this node has failed", before, SOON);
        story.volume(&active, "alone", |volume| volume["copy"] == "alone");
        fails_beyond(file.len());
        story.says(&standby, "answers, and is attached again", before, SOON);
        story.settled();
        assert_nothing_restarted(&story, before);
        story.lab.power_off(&active).expect("power");
    });
    story.measured();
}

/// Nothing writes, so DRBD has no request that could time out.
#[test]
#[ignore = "long"]
fn start_on_a_hung_disk_ends_after_disk_timeout() {
    let impatient = cluster(&[("mount = ", "disk_timeout = \"30s\"\nmount = ")]);
    let story = Story::sized(impatient, MEMORY_MB).up();
    let (active, standby) = story.roles(SOON);
    keeps_records(&story, &active, 0, || {
        let before = story.now();
        for node in [&standby, &active] {
            story.kodo(&["standby", node]);
        }
        story.says(&active, "www: stopped", before, SOON);
        story.lab.disk_hangs(&standby).expect("a disk");
        story.kodo(&["online", &standby]);
        story.says(&standby, "www: starting", before, SOON);
        story.kodo(&["online", &active]);
    });
    story.measured();
}

/// DRBD asks nobody when a disk fails. The disk works again after a power loss of both nodes.
#[test]
#[ignore = "long"]
fn replica_whose_disk_has_failed_does_not_serve_alone() {
    let (story, active, standby) = pair();
    keeps_records(&story, &active, 0, || {
        let before = story.now();
        story.lab.disk_fails(&standby).expect("a disk");
        let (at, _) =
            story.lab.wait_line("witness", "recorded that", before, SOON).expect("a claim");
        println!(">> the claim was stored {:?} after the disk had failed", at - before.at);
        story.volume(&active, "recorded", |it| it["copy"] == "alone" && it["risk"].is_null());
        story.nodes().iter().for_each(|node| story.lab.power_off(node).expect("power"));
        story.lab.power_on(&standby).expect("power");
        opens_with(&story, &standby, "is outdated, because the other node was allowed");
        story.lab.power_on(&active).expect("power");
    });
    story.settled();
    story.measured();
}

/// The active node's port fails first, and returns last.
#[test]
#[ignore = "long"]
fn switch_is_off_for_a_minute() {
    let (story, active, standby) = pair();
    let [own, other] = [&active, &standby].map(|node| format!("lan-{node}"));
    let before = story.now();
    keeps_records(&story, &active, 0, || {
        story.cut(&[&own]);
        story.watch(Duration::from_secs(3));
        story.cut(&[&other]);
        story.watch(Duration::from_secs(60));
        story.heal(&[&other]);
        story.watch(Duration::from_secs(3));
        story.heal(&[&own]);
    });
    story.settled();
    assert_nothing_restarted(&story, before);
    assert!(!story.said(&standby, "www: starting", before));
    story.measured();
}

/// Machines that are off, and can each boot this release or the previous one.
struct Releases {
    story: Story,
    new: Boot,
    old: Boot,
    /// Each node boots what its links in this directory name.
    links: TempDir,
}

impl Releases {
    fn of(file: Cluster) -> Releases {
        let links = tempfile::tempdir().expect("a directory");
        let mut linked = read(file);
        for (name, node) in &mut linked.nodes {
            node.kernel = links.path().join(format!("{name}.kernel"));
            node.initrd = links.path().join(format!("{name}.initrd"));
            node.pvh = None;
        }
        let old = Boot::read(&previous_image(file)).expect("a boot.json");
        let story = Story::dark_from(file, linked, |machines| machines.memory_mb = MEMORY_MB);
        Releases { story, new: read(file), old, links }
    }

    fn boot(&self, node: &str, is_new: bool) {
        self.story.lab.power_off(node).expect("power");
        let from = &if is_new { &self.new } else { &self.old }.nodes[node];
        for (name, target) in [("kernel", &from.kernel), ("initrd", &from.initrd)] {
            let link = self.links.path().join(format!("{node}.{name}"));
            let _ = std::fs::remove_file(&link);
            std::os::unix::fs::symlink(target, link).expect("a link");
        }
        self.story.lab.power_on(node).expect("power");
    }
}

/// Fails if a node that has just booted mounts the volume, though it reaches the arbiter.
fn assert_stays_down(story: &Story, node: &str) {
    story.volume(node, "its disk", |volume| volume["copy"] == "unsure");
    story.status(node, "the end of its wait", SOON, |status| {
        let has_arbiter = status["witness"]["reachable"] == true
            || named(&status["nodes"], "node3").is_some_and(|voter| voter["role"] == "standby");
        (has_arbiter && status["uptime_ms"].as_u64()? > 45_000).then_some(())
    });
    story.volume(node, "not mounted", |volume| volume["mounted"] == false);
}

/// A voter's record outlasts a power loss. The voter erases it for a node that is rolled back,
/// because that node writes alone without a claim.
#[test]
#[ignore = "long"]
fn voter_keeps_the_record_until_a_node_is_rolled_back() {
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
    let releases = Releases::of(file);
    let story = &releases.story;
    let writer = "node1";
    let other = "node2";
    let voter = "node3";
    let cut_power = || {
        story.nodes().iter().for_each(|node| story.lab.power_off(node).expect("power"));
    };
    // Three machines leave little of two processors for a resync.
    for node in [writer, other] {
        crate::volumes::shrink_disk(story, node, 24);
    }
    story.nodes().iter().for_each(|node| releases.boot(node, true));
    story.settled();
    keeps_records(story, other, 0, || {
        cut_power();
        releases.boot(voter, true);
        releases.boot(other, true);
    });
    releases.boot(writer, true);
    story.settled();

    cut_power();
    releases.boot(voter, true);
    releases.boot(writer, false);
    assert_stays_down(story, writer);
    let told = story.kodo(&["volume", "data", "vouch", writer, "--yes"]);
    assert_eq!(told.code, 0, "{told:?}");
    story.served_by(writer, SOON);
    story.writes(writer, 1_000_000..1_000_010);
    cut_power();
    releases.boot(voter, true);
    releases.boot(other, true);
    assert_stays_down(story, other);
    releases.story.measured();
}

/// The witness and the nodes each run either release. In each mixture one node writes alone and
/// dies. The other one then serves nothing, also after both the witness and that node change their
/// release.
#[test]
#[ignore = "long"]
fn no_old_replica_serves_beside_the_previous_release() {
    let file = cluster(&[]);
    let releases = Releases::of(file);
    let story = &releases.story;
    let run_witness = |is_new: bool| {
        story.lab.stop_witness();
        let words = ["witness", "--hold-off", "3s", "--cluster", story.cluster_file()];
        let arguments = words.map(str::to_owned).to_vec();
        let program = WitnessProgram { program: previous_command(), arguments };
        if is_new {
            story.start_witness(file);
        } else {
            story.lab.start_witness(&program).expect("a witness");
        }
    };
    // The releases of the witness, the node that writes alone and the other one: first, and
    // afterwards.
    let rounds = [
        ([true, false, false], [true, true]),
        ([false, true, true], [true, true]),
        ([true, true, true], [false, false]),
        ([true, false, true], [true, true]),
    ];
    let writer = "node1";
    let other = "node2";
    let mut kept = BTreeSet::new();
    for (base, (first, afterwards)) in (0..).step_by(10).zip(rounds) {
        run_witness(first[0]);
        releases.boot(writer, first[1]);
        releases.boot(other, first[2]);
        story.settled();
        story.lab.power_off(other).expect("power");
        story.served_by(writer, SOON);
        kept.extend(story.writes(writer, base..base + 10));
        story.lab.power_off(writer).expect("power");
        run_witness(afterwards[0]);
        releases.boot(other, afterwards[1]);
        assert_stays_down(story, other);
        releases.boot(writer, afterwards[1]);
        story.served_by(writer, 2 * SOON);
        assert_eq!(story.records(writer), kept);
    }
    releases.story.measured();
}
