//! Nodes that install themselves, and partition, replace, erase and repair their disks by command.
//!
//! Concerns: `helpers/storage` `helpers/whole_disk` `volume/repair` `volume/trim`
//! Concerns: `mirror/attachment` `init/formats/partitions` `commands/disk`

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use kodo_tests_lab::records::{MEMORY_MB, SOON, ask, cluster};
use kodo_tests_lab::site::{Monitor, WEBHOOK};
use kodo_tests_lab::{Story, Variant, disk};
use serde_json::Value;

use crate::bad_days::keeps_records;
use crate::media::partition;

/// Mebibytes of a volume that is copied in a few seconds, and of a disk that can take it.
const VOLUME: u64 = 96;
const SPARE: u64 = 128;
/// A disk with another system's data, which no command is aimed at. The BIOS boots only the disk
/// whose name comes first.
const FOREIGN: &str = "other-system";

/// Machines that are off. node1 also has the foreign disk.
fn machines(changes: Variant, volume_mb: u64) -> Story {
    let story = Story::dark_on(cluster(changes), |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.volume_mb = volume_mb;
    });
    plug_used(&story, "node1", FOREIGN, 32);
    story
}

fn plug_used(story: &Story, node: &str, serial: &str, mebibytes: u64) {
    story
        .lab
        .new_disk(serial, mebibytes)
        .and_then(|()| story.lab.fill_disk(serial))
        .expect("a disk");
    story.lab.plug_disk(node, serial).expect("a bay");
}

fn plug_blank(story: &Story, node: &str, serial: &str, mebibytes: u64) {
    story
        .lab
        .new_disk(serial, mebibytes)
        .and_then(|()| story.lab.plug_disk(node, serial))
        .expect("a disk");
    listed(story, node, serial, |disk| disk["content"] == "blank");
}

/// Only the first page of its former partition has data.
fn plug_without_its_table(story: &Story, node: &str, serial: &str) {
    story.lab.new_disk(serial, SPARE).expect("a disk");
    let path = story.lab.spare_disk(serial).expect("a serial number");
    let disk = File::options().write(true).open(path).expect("a disk");
    disk.write_all_at(&[0xa5; 4096], 1 << 20).expect("written");
    story.lab.plug_disk(node, serial).expect("a bay");
    listed(story, node, serial, |_| true);
}

fn bytes(story: &Story, serial: &str) -> Vec<u8> {
    std::fs::read(story.lab.spare_disk(serial).expect("a serial number")).expect("a disk")
}

fn command(story: &Story, words: &str) -> Command {
    let mut kodo = story.kodo_command(&["--cluster", story.cluster_file()]);
    kodo.args(words.split(' '));
    kodo
}

/// Runs `kodo WORDS`, which must end with this code and print this.
fn run(story: &Story, words: &str, code: i32, prints: &str) {
    let told = story.run_kodo(&mut command(story, words));
    assert!(told.code == code && told.text.contains(prints), "{words}: {told:?}");
}

/// The first disk of a node that `kodo disk` lists and `look` accepts.
fn find(story: &Story, node: &str, look: impl Fn(&Value) -> bool) -> Option<Value> {
    let output = command(story, "disk --json").output().expect("kodo runs");
    let nodes = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let own = nodes.flatten().find(|list| list["node"] == node)?;
    own["disks"].as_array()?.iter().find(|disk| look(disk)).cloned()
}

/// Waits until `kodo disk` lists this disk, and `look` accepts it.
fn listed(story: &Story, node: &str, serial: &str, look: impl Fn(&Value) -> bool) {
    story.waits(&format!("disk {serial} of {node}"), SOON, |_| {
        find(story, node, |disk| disk["serial"] == serial && look(disk))
    });
}

/// Aims the destructive commands of a node at the shared disk of `data`, which another node uses.
pub(crate) fn shared_disk_is_refused(story: &Story, node: &str) {
    let disk = find(story, node, |disk| disk["partitions"][0]["name"] == "data");
    let disk = disk.expect("the shared disk");
    let target = format!("{node} {}", disk["serial"].as_str().expect("a serial number"));
    for (words, why) in [
        (format!("erase {target} --last-replica"), "has a shared volume"),
        (format!("erase {target} --partition data --last-replica"), "in use on another node"),
        (format!("use {target} logs"), "needs one blank disk of its own"),
    ] {
        run(story, &format!("disk {words} --yes"), 1, why);
    }
}

/// Runs `kodo WORDS` until it has shown so many lines with this text. Then cuts the node's power,
/// and boots it again.
fn cut_power_during(story: &Story, node: &str, words: &str, (count, progress): (usize, &str)) {
    let mut kodo = command(story, words).stderr(Stdio::piped()).spawn().expect("kodo runs");
    let lines = BufReader::new(kodo.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    let mut shown = lines.inspect(|line| println!("{line}")).filter(|line| line.contains(progress));
    assert!(shown.nth(count - 1).is_some(), "{words} has ended too early");
    story.lab.power_off(node).expect("power");
    kodo.kill().and_then(|()| kodo.wait()).expect("its end");
    story.lab.power_on(node).expect("power");
}

/// Limits a plugged disk to so many requests a second, until its machine is switched off.
fn slow_down(story: &Story, node: &str, serial: &str, requests: u32) {
    let line = format!("block_set_io_throttle bay-{serial} 0 0 0 0 0 {requests}");
    story.lab.monitor(node, &line).expect("a monitor");
}

#[test]
#[ignore = "long"]
fn replica_moves_to_another_disk_which_is_then_replaced() {
    let story = machines(&[], VOLUME);
    let foreign = bytes(&story, FOREIGN);
    let story = story.up();
    let (active, standby) = story.roles(SOON);
    keeps_records(&story, &standby, 0, || {
        plug_blank(&story, &standby, "small", 32);
        run(&story, &format!("disk use {standby} small data --yes"), 1, "a larger disk");
        plug_without_its_table(&story, &standby, "zapped");
        run(&story, &format!("disk use {standby} zapped data --yes"), 1, "zapped is not blank");
        story.lab.pull_disk(&standby, "zapped").expect("a disk");
        plug_used(&story, &standby, "second", 1024);
        listed(&story, &standby, "second", |disk| disk["partitions"][0]["name"] == "used");
        let assign = format!("disk use {standby} second data --yes");
        run(&story, &assign, 1, "second is not blank");
        let erase = format!("disk erase {standby} second");
        run(&story, &erase, 64, "WILL BE LOST");
        slow_down(&story, &standby, "second", 4);
        cut_power_during(&story, &standby, &format!("{erase} --yes"), (1, "writing"));
        listed(&story, &standby, "second", |disk| disk["content"] == "partly-erased");
        run(&story, &assign, 1, "second is not blank");
        run(&story, &format!("{erase} --yes"), 0, "is erased");
        assert!(bytes(&story, "second").iter().all(|byte| *byte == 0));

        story.settled();
        for _ in 0..2 {
            run(&story, &assign, 0, "data is on disk second");
        }
        story.settled();
        story.reboot(&standby);
        listed(&story, &standby, &format!("{standby}-disk"), |disk| {
            disk["partitions"][1]["name"] == "data.old"
        });
        story.settled();

        story.lab.pull_disk(&standby, "second").expect("a disk");
        story.volume(&standby, "the remedy", |it| {
            it["problem"].to_string().contains("kodo disk use")
        });
        names_problem(&story, &active, &format!("data on {standby}: no disk has its partition"));
        plug_blank(&story, &standby, "third", SPARE);
        run(&story, &format!("disk use {standby} third data --yes"), 0, "data is on disk third");
        story.settled();
        pulled_disk_returns(&story, &active, &standby);
        run(&story, &format!("disk erase {standby} third --partition data --yes"), 0, "is erased");
        story.volume(&standby, "a new replica", |volume| volume["problem"].is_null());
        story.settled();
        story.lab.power_off(&active).expect("power");
    });
    assert!(bytes(&story, FOREIGN) == foreign);
    story.measured();
}

/// Waits until the status of a node has this problem.
fn names_problem(story: &Story, node: &str, text: &str) {
    story.status(node, text, SOON, |it| it["problems"].to_string().contains(text).then_some(()));
}

/// `second` has an old replica, and `third` the present one.
fn pulled_disk_returns(story: &Story, active: &str, standby: &str) {
    let path = story.lab.spare_disk("second").expect("a serial number");
    let (start, content) = partition(&path, "data");
    let disk = File::options().read(true).write(true).open(path).expect("a disk");
    let last_page = start + content.len() as u64 - 4096;
    let mut metadata = [0; 4096];
    disk.read_exact_at(&mut metadata, last_page).expect("its metadata");
    // Without the metadata, it is another system's partition of the same name.
    disk.write_all_at(&[0; 4096], last_page).expect("written");
    story.waits("a free bay", SOON, |lab| lab.plug_disk(standby, "second").ok());
    story.reboot(standby);
    story.settled();

    disk.write_all_at(&metadata, last_page).expect("written");
    listed(story, standby, "second", |disk| disk["partitions"][0]["content"] == "replica");
    names_problem(story, active, "disk second has a second partition of volume data");
    run(story, "disk", 0, "NOT USED: volume data");
    run(story, &format!("disk use {standby} third data --yes"), 0, "data is on disk third");
    story.settled();
}

/// Both machines boot the ISO, and have one used disk. Returns the path of the image too.
fn booted_from_the_iso(name: &'static str, qemu_args: &[&str]) -> (Story, String) {
    let file = cluster(&[("mount = ", "boot_disk = \"96M\"\nmount = ")]);
    let image = disk(file, name);
    let story = Story::dark_on(file, |machines| {
        machines.disk_image = Some(image.clone());
        machines.disk_device = "ide-cd".to_owned();
        machines.qemu_args = qemu_args.iter().map(|word| (*word).to_owned()).collect();
        machines.memory_mb = 384;
    });
    story.goes_on_with(&image.with_file_name("cluster.toml"));
    story.nodes().iter().for_each(|node| plug_used(&story, node, node, 1024));
    plug_used(&story, "node1", FOREIGN, 32);
    story.lab.power_on_all().expect("power");
    story.nodes().iter().for_each(|node| listed(&story, node, node, |_| true));
    (story, image.display().to_string())
}

/// Powers a node off, makes its CD unbootable, and boots it again.
fn boot_without_the_iso(story: &Story, node: &str) {
    story.lab.power_off(node).expect("power");
    let iso = File::create(story.lab.disk(node).expect("a CD")).expect("its file");
    iso.set_len(1 << 20).expect("an empty CD");
    story.lab.power_on(node).expect("power");
}

#[test]
#[ignore = "long"]
fn nodes_install_themselves_and_refuse_to_destroy_what_they_need() {
    let (story, image) = booted_from_the_iso("installed", &[]);
    let foreign = bytes(&story, FOREIGN);
    let install =
        |node: &str, serial: &str| format!("disk install {node} {serial} --image {image} --yes");
    story.volume("node1", "the remedy", |it| it["problem"].to_string().contains("kodo disk use"));
    for lines in [1, 10] {
        slow_down(&story, "node1", "node1", 10);
        cut_power_during(&story, "node1", &install("node1", "node1"), (lines, "writing"));
        listed(&story, "node1", "node1", |disk| disk["partitions"][0]["name"] == "kodo-incomplete");
    }
    slow_down(&story, "node1", "node1", 10);
    let before = story.now();
    run(&story, &install("node1", "node1"), 0, "is installed on disk node1");
    story.says("node1", "make the partition of volume data", before, SOON);
    story.lab.power_off("node1").and_then(|()| story.lab.power_on("node1")).expect("power");
    run(&story, &install("node2", "node2"), 0, "is installed on disk node2");
    story.settled();

    keeps_records(&story, "node2", 0, || {
        for node in ["node2", "node1"] {
            boot_without_the_iso(&story, node);
            story.settled();
        }
        story.kodo(&["move", "www", "node2"]);
    });
    keeps_records(&story, "node2", 1_000_000, || {
        plug_blank(&story, "node2", "spare", SPARE);
        let refusals = |last: &str| {
            for (words, why) in [
                ("disk erase node2 node2 --last-replica", "is its boot disk"),
                ("disk erase node2 node2 --partition kodo-a", "needs kodo-a to boot"),
                ("disk erase node2 node2 --partition data", last),
                ("disk use node2 spare data", last),
                ("disk erase node2 sda", "no disk with the serial number sda"),
            ] {
                run(&story, &format!("{words} --yes"), 1, why);
            }
            run(&story, &install("node2", "node2"), 0, "nothing was changed");
        };
        refusals("is in use on this node");
        run(&story, "disk erase node2 node2 --partition data --last-replica --yes", 1, "is in use");
        story.lab.power_off("node1").expect("power");
        story.volume("node2", "alone", |volume| volume["copy"] == "alone");
        let before = story.now();
        story.kodo(&["standby", "node2"]);
        story.says("node2", "www: stopped", before, SOON);
        refusals("may hold the only current data");
        another_disk_takes_the_place_before_the_confirmation(&story, "node2", "spare");
        story.kodo(&["online", "node2"]);
    });
    assert!(bytes(&story, FOREIGN) == foreign);
    story.measured();
}

/// The other disk has the same serial number, and gets the same device.
fn another_disk_takes_the_place_before_the_confirmation(story: &Story, node: &str, serial: &str) {
    let erase = command(story, &format!("disk erase {node} {serial}"));
    let words = std::iter::once(erase.get_program()).chain(erase.get_args());
    let line: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &line.join(" "), "/dev/null"]);
    terminal.envs(erase.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut kodo = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
    let mut lines =
        BufReader::new(kodo.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("blank")));
    story.lab.pull_disk(node, serial).and_then(|()| story.lab.fill_disk(serial)).expect("a disk");
    let filled = bytes(story, serial);
    story.waits("a free bay", SOON, |lab| lab.plug_disk(node, serial).ok());
    listed(story, node, serial, |disk| disk["partitions"][0]["name"] == "used");
    let mut input = kodo.stdin.take().expect("a pipe");
    input.write_all(b"yes\n").expect("an answer");
    assert!(lines.any(|line| line.contains("has changed since it was shown")));
    assert_eq!(kodo.wait().expect("its end").code(), Some(1));
    assert!(bytes(story, serial) == filled);
}

/// Each node then moves its replica to a second disk. Without these disks, no empty volume serves.
#[test]
#[ignore = "long"]
fn installed_disk_boots_by_uefi_and_gets_its_partition_only_once() {
    let (story, image) =
        booted_from_the_iso("installed-uefi", &["-bios", "/usr/share/ovmf/OVMF.fd"]);
    for node in story.nodes() {
        plug_blank(&story, &node, &format!("{node}-data"), SPARE);
        run(&story, &format!("disk use {node} {node}-data data --yes"), 0, "data is on disk");
        run(
            &story,
            &format!("disk install {node} {node} --image {image} --yes"),
            0,
            "is installed",
        );
    }
    story.settled();
    let kept = story.writes(&story.serving(SOON), 0..5);
    for node in story.nodes() {
        story.lab.pull_disk(&node, &format!("{node}-data")).expect("a disk");
        boot_without_the_iso(&story, &node);
    }
    let before = story.now();
    for node in story.nodes() {
        story.says(&node, "no disk has a partition named data", before, 2 * SOON);
        listed(&story, &node, &node, |disk| {
            disk["has_running_image"] == true && disk["progress"].is_null()
        });
        assert!(!story.said(&node, "make the partition", before));
        story.lab.plug_disk(&node, &format!("{node}-data")).expect("a bay");
    }
    story.settled();
    assert_eq!(story.records(&story.serving(SOON)), kept);
    story.measured();
}

/// Runs debugfs on the replica of a node that is off.
fn debugfs(story: &Story, node: &str, request: &str) {
    let path = story.lab.disk(node).expect("a disk");
    let place = format!("{}?offset={}", path.display(), partition(path, "data").0);
    let done =
        Command::new("debugfs").args(["-w", "-R", request, &place]).output().expect("debugfs");
    assert!(done.status.success(), "{done:?}");
}

/// Changes a byte in an unused block of a node's replica.
fn change_byte(path: &Path) {
    let disk = File::options().write(true).open(path).expect("a disk");
    disk.write_all_at(&[0xff], partition(path, "data").0 + (80 << 20)).expect("written");
}

#[test]
#[ignore = "long"]
fn file_system_that_does_not_mount_is_repaired() {
    let story = machines(&[], VOLUME).up();
    let (active, standby) = story.roles(SOON);
    keeps_records(&story, &active, 0, || run(&story, "volume data repair --yes", 0, "Pass 5"));
    let kept = story.records(&active);

    // Both replicas get the same damage, which `e2fsck -p` does not repair. They also differ.
    let before = story.now();
    for node in [&standby, &active] {
        story.kodo(&["standby", node]);
    }
    story.says(&active, "www: stopped", before, SOON);
    for node in story.nodes() {
        // Otherwise both could be erased at the same moment.
        let erase = format!("disk erase {node} {node}-disk --partition data --yes");
        run(&story, &erase, 1, "is not in use on the other node");
    }
    for node in story.nodes() {
        story.lab.power_off(&node).expect("power");
        for request in ["unlink lost+found", "ssv state 2"] {
            debugfs(&story, &node, request);
        }
    }
    change_byte(story.lab.disk(&standby).expect("a disk"));
    let before = story.now();
    story.lab.power_on_all().expect("power");
    story.volume(&active, "in sync", |volume| volume["copy"] == "in-sync");
    story.kodo(&["online", &active]);
    story.says(&active, "`kodo volume data repair`", before, SOON);
    story.kodo(&["online", &standby]);
    run(&story, "volume data repair --yes", 1, "kodo volume data discard NODE");
    story.waits("the discard", SOON, |_| {
        (story.kodo(&["volume", "data", "discard", &standby, "--yes"]).code == 0).then_some(())
    });
    story.volume(&standby, "resynced", |it| it["copy"] == "in-sync" && it["differing"] == 0);

    cut_power_during(&story, "node1", "volume data repair --yes", (1, "comparing"));
    story.volume("node1", "in sync", |volume| volume["copy"] == "in-sync");
    run(&story, "volume data repair --yes", 0, "FILE SYSTEM WAS MODIFIED");
    story.settled();
    let active = story.serving(SOON);
    assert_eq!(story.records(&active), kept);
    let before = story.now();
    run(&story, "volume data compare", 0, "are being compared");
    story.says(&active, "the replicas are identical", before, SOON);
    story.measured();
}

#[test]
#[ignore = "long"]
fn xfs_is_repaired_after_a_power_cut_during_its_repair() {
    let story = machines(&[("mount = ", "file_system = \"xfs\"\nmount = ")], 320).up();
    let (active, standby) = story.roles(SOON);
    keeps_records(&story, &standby, 0, || {
        cut_power_during(&story, &active, "volume data repair --yes", (1, "stopping the services"));
        story.settled();
        run(&story, "volume data repair --yes", 0, "Phase 7");
    });
    story.measured();
}

#[test]
#[ignore = "long"]
fn nvme_warning_reaches_the_webhook() {
    let story = Story::dark_on(cluster(&[("192.168.0.5", "192.168.0.6"), WEBHOOK]), |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.disk_device = "nvme,id=nvme".to_owned();
    });
    let monitor = Monitor::join(&story);
    let story = story.up();
    let healthy = ["kodo_disk_healthy{serial=\"node1-disk\"}"];
    listed(&story, "node1", "node1-disk", |disk| disk["health"]["passed"] == true);
    assert_eq!(monitor.metrics("node1", healthy), [1.0]);
    let warning = "qom-set /machine/peripheral/nvme smart_critical_warning 4";
    story.lab.monitor("node1", warning).expect("a monitor");
    listed(&story, "node1", "node1-disk", |disk| disk["health"]["nvme_warning"] == 4);
    run(&story, "disk", 0, "REPLACE IT: NVMe critical warning: degraded reliability");
    story.waits("the alert", SOON, |_| {
        monitor.mentions("disk node1-disk: NVMe critical warning").then_some(())
    });
    assert_eq!(monitor.metrics("node1", healthy), [0.0]);
    story.measured();
}

/// Only the active node's disk reads zeros after a discard.
#[test]
#[ignore = "long"]
fn trimming_frees_space_and_leaves_the_replicas_equal() {
    let story = machines(&[], 384).up();
    let (first, thin) = story.roles(SOON);
    plug_blank(&story, &thin, "thin", 386);
    run(&story, &format!("disk use {thin} thin data --yes"), 0, "data is on disk thin");
    story.settled();
    story.moves("www", &first, &thin, SOON);
    // The second file replaces the first.
    for path in ["/fill", "/rate"] {
        assert!(ask(story.port(&thin), path, 2 * SOON).is_some());
    }
    let allocated = || {
        story.lab.spare_disk("thin").map(|path| path.metadata().expect("a file").blocks() / 2048)
    };
    assert!(allocated().expect("a disk") > 256);
    let before = story.now();
    story.says(&thin, "volume data: trimmed", before, Duration::from_secs(400));
    assert!(allocated().expect("a disk") < 64);
    run(&story, "volume data compare", 0, "are being compared");
    story.says(&thin, "the replicas are identical", before, SOON);
    story.measured();
}
