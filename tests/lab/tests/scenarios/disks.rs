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

use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, get_body};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::{FileEdits, Scenario, disk};
use serde_json::Value;

use crate::bad_days::assert_keeps_records;
use crate::media::partition;

/// Mebibytes of a volume that is copied in a few seconds, and of a disk that can take it.
const VOLUME_MB: u64 = 96;
const SPARE_MB: u64 = 128;
/// A disk with another system's data, which no command is aimed at. The BIOS boots only the disk
/// whose name comes first.
const FOREIGN_DISK: &str = "other-system";

/// Machines that are off. node1 also has the foreign disk.
fn powered_off_pair(changes: FileEdits, volume_mb: u64) -> Scenario {
    let scenario = Scenario::powered_off(cluster(changes), |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.volume_mb = volume_mb;
    });
    plug_used_disk(&scenario, "node1", FOREIGN_DISK, 32);
    scenario
}

/// Plugs in a disk that has another system's data.
pub(crate) fn plug_used_disk(scenario: &Scenario, node: &str, serial: &str, mebibytes: u64) {
    scenario
        .lab
        .new_disk(serial, mebibytes)
        .and_then(|()| scenario.lab.fill_disk(serial))
        .expect("a disk");
    scenario.lab.plug_disk(node, serial).expect("a bay");
}

fn plug_blank_disk(scenario: &Scenario, node: &str, serial: &str, mebibytes: u64) {
    scenario
        .lab
        .new_disk(serial, mebibytes)
        .and_then(|()| scenario.lab.plug_disk(node, serial))
        .expect("a disk");
    wait_listed(scenario, node, serial, |disk| disk["content"] == "blank");
}

/// Plugs in a disk without a partition table. Only the first page of its former partition has data.
fn plug_without_its_table(scenario: &Scenario, node: &str, serial: &str) {
    scenario.lab.new_disk(serial, SPARE_MB).expect("a disk");
    let path = scenario.lab.removable_disk_path(serial).expect("a serial number");
    let disk = File::options().write(true).open(path).expect("a disk");
    disk.write_all_at(&[0xa5; 4096], 1 << 20).expect("written");
    scenario.lab.plug_disk(node, serial).expect("a bay");
    wait_listed(scenario, node, serial, |_| true);
}

fn disk_bytes(scenario: &Scenario, serial: &str) -> Vec<u8> {
    std::fs::read(scenario.lab.removable_disk_path(serial).expect("a serial number"))
        .expect("a disk")
}

fn kodo_command(scenario: &Scenario, words: &str) -> Command {
    let mut kodo = scenario.kodo_command(&["--cluster", scenario.cluster_file()]);
    kodo.args(words.split(' '));
    kodo
}

/// Runs `kodo WORDS`, which must end with this code and print this.
pub(crate) fn expect_kodo(scenario: &Scenario, words: &str, code: i32, prints: &str) {
    let result = scenario.run_kodo(&mut kodo_command(scenario, words));
    assert!(result.code == code && result.text.contains(prints), "{words}: {result:?}");
}

/// The first disk of a node that `kodo disk` lists and `check` accepts.
fn find_disk(scenario: &Scenario, node: &str, check: impl Fn(&Value) -> bool) -> Option<Value> {
    let output = kodo_command(scenario, "disk --json").output().expect("kodo runs");
    let nodes = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let own = nodes.flatten().find(|list| list["node"] == node)?;
    own["disks"].as_array()?.iter().find(|disk| check(disk)).cloned()
}

/// Waits until `kodo disk` lists this disk, and `check` accepts it.
pub(crate) fn wait_listed(
    scenario: &Scenario,
    node: &str,
    serial: &str,
    check: impl Fn(&Value) -> bool,
) {
    scenario.wait_for(&format!("disk {serial} of {node}"), SOON, |_| {
        find_disk(scenario, node, |disk| disk["serial"] == serial && check(disk))
    });
}

/// Aims the destructive commands of a node at the shared disk of `data`, which another node uses.
pub(crate) fn assert_shared_disk_refused(scenario: &Scenario, node: &str) {
    let disk = find_disk(scenario, node, |disk| disk["partitions"][0]["name"] == "data");
    let disk = disk.expect("the shared disk");
    let target = format!("{node} {}", disk["serial"].as_str().expect("a serial number"));
    for (words, why) in [
        (format!("erase {target} --last-replica"), "has a shared volume"),
        (format!("erase {target} --partition data --last-replica"), "in use on another node"),
        (format!("use {target} logs"), "needs one blank disk of its own"),
    ] {
        expect_kodo(scenario, &format!("disk {words} --yes"), 1, why);
    }
}

/// Runs `kodo WORDS` until it has shown so many lines with this text. Then cuts the node's power,
/// and boots it again.
fn cut_power_during(
    scenario: &Scenario,
    node: &str,
    words: &str,
    (count, progress): (usize, &str),
) {
    let mut kodo = kodo_command(scenario, words).stderr(Stdio::piped()).spawn().expect("kodo runs");
    let lines = BufReader::new(kodo.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    let mut shown = lines.inspect(|line| println!("{line}")).filter(|line| line.contains(progress));
    assert!(shown.nth(count - 1).is_some(), "{words} has ended too early");
    scenario.lab.power_off(node).expect("power");
    kodo.kill().and_then(|()| kodo.wait()).expect("its end");
    scenario.lab.power_on(node).expect("power");
}

/// Limits a plugged disk to so many requests a second, until its machine is switched off.
fn slow_down(scenario: &Scenario, node: &str, serial: &str, requests: u32) {
    let line = format!("block_set_io_throttle bay-{serial} 0 0 0 0 0 {requests}");
    scenario.lab.monitor(node, &line).expect("a monitor");
}

#[test]
#[ignore = "long"]
fn replica_moves_to_another_disk_which_is_then_replaced() {
    let scenario = powered_off_pair(&[], VOLUME_MB);
    let foreign = disk_bytes(&scenario, FOREIGN_DISK);
    let scenario = scenario.boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    assert_keeps_records(&scenario, &standby, 0, || {
        plug_blank_disk(&scenario, &standby, "small", 32);
        expect_kodo(&scenario, &format!("disk use {standby} small data --yes"), 1, "a larger disk");
        plug_without_its_table(&scenario, &standby, "zapped");
        expect_kodo(
            &scenario,
            &format!("disk use {standby} zapped data --yes"),
            1,
            "zapped is not blank",
        );
        scenario.lab.pull_disk(&standby, "zapped").expect("a disk");
        plug_used_disk(&scenario, &standby, "second", 1024);
        wait_listed(&scenario, &standby, "second", |disk| disk["partitions"][0]["name"] == "used");
        let assign = format!("disk use {standby} second data --yes");
        expect_kodo(&scenario, &assign, 1, "second is not blank");
        let erase = format!("disk erase {standby} second");
        expect_kodo(&scenario, &erase, 64, "WILL BE LOST");
        slow_down(&scenario, &standby, "second", 4);
        cut_power_during(&scenario, &standby, &format!("{erase} --yes"), (1, "writing"));
        wait_listed(&scenario, &standby, "second", |disk| disk["content"] == "partly-erased");
        expect_kodo(&scenario, &assign, 1, "second is not blank");
        expect_kodo(&scenario, &format!("{erase} --yes"), 0, "is erased");
        assert!(disk_bytes(&scenario, "second").iter().all(|byte| *byte == 0));

        scenario.wait_settled();
        for _ in 0..2 {
            expect_kodo(&scenario, &assign, 0, "data is on disk second");
        }
        scenario.wait_settled();
        scenario.reboot(&standby);
        wait_listed(&scenario, &standby, &format!("{standby}-disk"), |disk| {
            disk["partitions"][1]["name"] == "data.old"
        });
        scenario.wait_settled();

        scenario.lab.pull_disk(&standby, "second").expect("a disk");
        scenario.wait_volume(&standby, "the remedy", |volume| {
            volume["problem"].to_string().contains("kodo disk use")
        });
        wait_problem(&scenario, &active, &format!("data on {standby}: no disk has its partition"));
        plug_blank_disk(&scenario, &standby, "third", SPARE_MB);
        expect_kodo(
            &scenario,
            &format!("disk use {standby} third data --yes"),
            0,
            "data is on disk third",
        );
        scenario.wait_settled();
        replug_old_replica(&scenario, &active, &standby);
        expect_kodo(
            &scenario,
            &format!("disk erase {standby} third --partition data --yes"),
            0,
            "is erased",
        );
        scenario.wait_volume(&standby, "a new replica", |volume| volume["problem"].is_null());
        scenario.wait_settled();
        scenario.lab.power_off(&active).expect("power");
    });
    assert!(disk_bytes(&scenario, FOREIGN_DISK) == foreign);
    scenario.end_unchecked();
}

/// Waits until the status of a node has this problem.
fn wait_problem(scenario: &Scenario, node: &str, text: &str) {
    scenario.wait_status(node, text, SOON, |status| {
        status["problems"].to_string().contains(text).then_some(())
    });
}

/// Plugs the disk `second` in again, which has an old replica. The present one on `third` must stay
/// in use.
fn replug_old_replica(scenario: &Scenario, active: &str, standby: &str) {
    let path = scenario.lab.removable_disk_path("second").expect("a serial number");
    let (start, content) = partition(&path, "data");
    let disk = File::options().read(true).write(true).open(path).expect("a disk");
    let last_page = start + content.len() as u64 - 4096;
    let mut metadata = [0; 4096];
    disk.read_exact_at(&mut metadata, last_page).expect("its metadata");
    // Without the metadata, it is another system's partition of the same name.
    disk.write_all_at(&[0; 4096], last_page).expect("written");
    scenario.wait_for("a free bay", SOON, |lab| lab.plug_disk(standby, "second").ok());
    scenario.reboot(standby);
    scenario.wait_settled();

    disk.write_all_at(&metadata, last_page).expect("written");
    wait_listed(scenario, standby, "second", |disk| disk["partitions"][0]["content"] == "replica");
    wait_problem(scenario, active, "disk second has a second partition of volume data");
    expect_kodo(scenario, "disk", 0, "NOT USED: volume data");
    expect_kodo(
        scenario,
        &format!("disk use {standby} third data --yes"),
        0,
        "data is on disk third",
    );
    scenario.wait_settled();
}

/// Both machines boot the ISO, and have one used disk. Returns the path of the image too.
fn boot_from_iso(name: &'static str, qemu_args: &[&str]) -> (Scenario, String) {
    let file = cluster(&[("mount = ", "boot_disk = \"96M\"\nmount = ")]);
    let image = disk(file, name);
    let scenario = Scenario::powered_off(file, |machines| {
        machines.disk_image = Some(image.clone());
        machines.disk_device = "ide-cd".to_owned();
        machines.qemu_args = qemu_args.iter().map(|word| (*word).to_owned()).collect();
        machines.memory_mb = 384;
    });
    scenario.set_active_file(&image.with_file_name("cluster.toml"));
    scenario.nodes().iter().for_each(|node| plug_used_disk(&scenario, node, node, 1024));
    plug_used_disk(&scenario, "node1", FOREIGN_DISK, 32);
    scenario.lab.power_on_all().expect("power");
    scenario.nodes().iter().for_each(|node| wait_listed(&scenario, node, node, |_| true));
    (scenario, image.display().to_string())
}

/// Powers a node off, makes its CD unbootable, and boots it again.
pub(crate) fn boot_without_the_iso(scenario: &Scenario, node: &str) {
    scenario.lab.power_off(node).expect("power");
    let iso = File::create(scenario.lab.disk(node).expect("a CD")).expect("its file");
    iso.set_len(1 << 20).expect("an empty CD");
    scenario.lab.power_on(node).expect("power");
}

#[test]
#[ignore = "long"]
fn nodes_install_themselves_and_refuse_to_destroy_what_they_need() {
    let (scenario, image) = boot_from_iso("installed", &[]);
    let foreign = disk_bytes(&scenario, FOREIGN_DISK);
    let install =
        |node: &str, serial: &str| format!("disk install {node} {serial} --image {image} --yes");
    scenario.wait_volume("node1", "the remedy", |volume| {
        volume["problem"].to_string().contains("kodo disk use")
    });
    for lines in [1, 10] {
        slow_down(&scenario, "node1", "node1", 10);
        cut_power_during(&scenario, "node1", &install("node1", "node1"), (lines, "writing"));
        wait_listed(&scenario, "node1", "node1", |disk| {
            disk["partitions"][0]["name"] == "kodo-incomplete"
        });
    }
    slow_down(&scenario, "node1", "node1", 10);
    let before = scenario.now();
    expect_kodo(&scenario, &install("node1", "node1"), 0, "is installed on disk node1");
    scenario.wait_log("node1", "make the partition of volume data", before, SOON);
    scenario.lab.power_off("node1").and_then(|()| scenario.lab.power_on("node1")).expect("power");
    expect_kodo(&scenario, &install("node2", "node2"), 0, "is installed on disk node2");
    scenario.wait_settled();

    assert_keeps_records(&scenario, "node2", 0, || {
        for node in ["node2", "node1"] {
            boot_without_the_iso(&scenario, node);
            scenario.wait_settled();
        }
        scenario.kodo(&["move", "www", "node2"]);
    });
    assert_keeps_records(&scenario, "node2", 1_000_000, || {
        plug_blank_disk(&scenario, "node2", "spare", SPARE_MB);
        let refusals = |last: &str| {
            for (words, why) in [
                ("disk erase node2 node2 --last-replica", "is its boot disk"),
                ("disk erase node2 node2 --partition kodo-a", "needs kodo-a to boot"),
                ("disk erase node2 node2 --partition data", last),
                ("disk use node2 spare data", last),
                ("disk erase node2 sda", "no disk with the serial number sda"),
            ] {
                expect_kodo(&scenario, &format!("{words} --yes"), 1, why);
            }
            expect_kodo(&scenario, &install("node2", "node2"), 0, "nothing was changed");
        };
        refusals("is in use on this node");
        expect_kodo(
            &scenario,
            "disk erase node2 node2 --partition data --last-replica --yes",
            1,
            "is in use",
        );
        scenario.lab.power_off("node1").expect("power");
        scenario.wait_volume("node2", "alone", |volume| volume["copy"] == "alone");
        let before = scenario.now();
        scenario.kodo(&["standby", "node2"]);
        scenario.wait_log("node2", "www: stopped", before, SOON);
        refusals("may hold the only current data");
        swap_disk_before_confirmation(&scenario, "node2", "spare");
        scenario.kodo(&["online", "node2"]);
    });
    assert!(disk_bytes(&scenario, FOREIGN_DISK) == foreign);
    scenario.end_unchecked();
}

/// Swaps a disk while `kodo disk erase` waits for its confirmation, which must then fail. The other
/// disk has the same serial number, and gets the same device.
fn swap_disk_before_confirmation(scenario: &Scenario, node: &str, serial: &str) {
    let erase = kodo_command(scenario, &format!("disk erase {node} {serial}"));
    let words = std::iter::once(erase.get_program()).chain(erase.get_args());
    let line: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &line.join(" "), "/dev/null"]);
    terminal.envs(erase.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut kodo = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
    let mut lines =
        BufReader::new(kodo.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("blank")));
    scenario
        .lab
        .pull_disk(node, serial)
        .and_then(|()| scenario.lab.fill_disk(serial))
        .expect("a disk");
    let filled = disk_bytes(scenario, serial);
    scenario.wait_for("a free bay", SOON, |lab| lab.plug_disk(node, serial).ok());
    wait_listed(scenario, node, serial, |disk| disk["partitions"][0]["name"] == "used");
    let mut input = kodo.stdin.take().expect("a pipe");
    input.write_all(b"yes\n").expect("an answer");
    assert!(lines.any(|line| line.contains("has changed since it was shown")));
    assert_eq!(kodo.wait().expect("its end").code(), Some(1));
    assert!(disk_bytes(scenario, serial) == filled);
}

/// Installs each node, and moves its replica to a second disk. If that disk is missing at the next
/// boot, the node waits for it instead of making an empty partition.
#[test]
#[ignore = "long"]
fn installed_disk_boots_by_uefi_and_gets_its_partition_only_once() {
    let (scenario, image) = boot_from_iso("installed-uefi", &["-bios", "/usr/share/ovmf/OVMF.fd"]);
    for node in scenario.nodes() {
        plug_blank_disk(&scenario, &node, &format!("{node}-data"), SPARE_MB);
        expect_kodo(
            &scenario,
            &format!("disk use {node} {node}-data data --yes"),
            0,
            "data is on disk",
        );
        expect_kodo(
            &scenario,
            &format!("disk install {node} {node} --image {image} --yes"),
            0,
            "is installed",
        );
    }
    scenario.wait_settled();
    let kept = scenario.write_records(&scenario.wait_active(SOON), 0..5);
    for node in scenario.nodes() {
        scenario.lab.pull_disk(&node, &format!("{node}-data")).expect("a disk");
        boot_without_the_iso(&scenario, &node);
    }
    let before = scenario.now();
    for node in scenario.nodes() {
        scenario.wait_log(&node, "no disk has a partition named data", before, 2 * SOON);
        wait_listed(&scenario, &node, &node, |disk| {
            disk["has_running_image"] == true && disk["progress"].is_null()
        });
        assert!(!scenario.has_logged(&node, "make the partition", before));
        scenario.lab.plug_disk(&node, &format!("{node}-data")).expect("a bay");
    }
    scenario.wait_settled();
    assert_eq!(scenario.read_records(&scenario.wait_active(SOON)), kept);
    scenario.end_unchecked();
}

/// Runs debugfs on the replica of a node that is off.
fn debugfs(scenario: &Scenario, node: &str, request: &str) {
    let path = scenario.lab.disk(node).expect("a disk");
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
    let scenario = powered_off_pair(&[], VOLUME_MB).boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    assert_keeps_records(&scenario, &active, 0, || {
        expect_kodo(&scenario, "volume data repair --yes", 0, "Pass 5");
    });
    let kept = scenario.read_records(&active);

    // Both replicas get the same damage, which `e2fsck -p` does not repair. They also differ.
    let before = scenario.now();
    for node in [&standby, &active] {
        scenario.kodo(&["standby", node]);
    }
    scenario.wait_log(&active, "www: stopped", before, SOON);
    for node in scenario.nodes() {
        // Otherwise both could be erased at the same moment.
        let erase = format!("disk erase {node} {node}-disk --partition data --yes");
        expect_kodo(&scenario, &erase, 1, "is not in use on the other node");
    }
    for node in scenario.nodes() {
        scenario.lab.power_off(&node).expect("power");
        for request in ["unlink lost+found", "ssv state 2"] {
            debugfs(&scenario, &node, request);
        }
    }
    change_byte(scenario.lab.disk(&standby).expect("a disk"));
    let before = scenario.now();
    scenario.lab.power_on_all().expect("power");
    scenario.wait_volume(&active, "in sync", |volume| volume["copy"] == "in-sync");
    scenario.kodo(&["online", &active]);
    scenario.wait_log(&active, "`kodo volume data repair`", before, SOON);
    scenario.kodo(&["online", &standby]);
    expect_kodo(&scenario, "volume data repair --yes", 1, "kodo volume data discard NODE");
    scenario.wait_for("the discard", SOON, |_| {
        (scenario.kodo(&["volume", "data", "discard", &standby, "--yes"]).code == 0).then_some(())
    });
    scenario.wait_volume(&standby, "resynced", |volume| {
        volume["copy"] == "in-sync" && volume["differing"] == 0
    });

    cut_power_during(&scenario, "node1", "volume data repair --yes", (1, "comparing"));
    scenario.wait_volume("node1", "in sync", |volume| volume["copy"] == "in-sync");
    expect_kodo(&scenario, "volume data repair --yes", 0, "FILE SYSTEM WAS MODIFIED");
    scenario.wait_settled();
    let active = scenario.wait_active(SOON);
    assert_eq!(scenario.read_records(&active), kept);
    let before = scenario.now();
    expect_kodo(&scenario, "volume data compare", 0, "are being compared");
    scenario.wait_log(&active, "the replicas are identical", before, SOON);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn xfs_is_repaired_after_a_power_cut_during_its_repair() {
    let scenario =
        powered_off_pair(&[("mount = ", "file_system = \"xfs\"\nmount = ")], 320).boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    assert_keeps_records(&scenario, &standby, 0, || {
        cut_power_during(
            &scenario,
            &active,
            "volume data repair --yes",
            (1, "stopping the services"),
        );
        scenario.wait_settled();
        expect_kodo(&scenario, "volume data repair --yes", 0, "Phase 7");
    });
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn nvme_warning_reaches_the_webhook() {
    let scenario =
        Scenario::powered_off(cluster(&[("192.168.0.5", "192.168.0.6"), WEBHOOK]), |machines| {
            machines.memory_mb = MEMORY_MB;
            machines.disk_device = "nvme,id=nvme".to_owned();
        });
    let monitor = AlertReceiver::join(&scenario);
    let scenario = scenario.boot_and_settle();
    let healthy = ["kodo_disk_healthy{serial=\"node1-disk\"}"];
    wait_listed(&scenario, "node1", "node1-disk", |disk| disk["health"]["passed"] == true);
    assert_eq!(monitor.metrics("node1", healthy), [1.0]);
    let warning = "qom-set /machine/peripheral/nvme smart_critical_warning 4";
    scenario.lab.monitor("node1", warning).expect("a monitor");
    wait_listed(&scenario, "node1", "node1-disk", |disk| disk["health"]["nvme_warning"] == 4);
    expect_kodo(&scenario, "disk", 0, "REPLACE IT: NVMe critical warning: degraded reliability");
    scenario.wait_for("the alert", SOON, |_| {
        monitor.mentions("disk node1-disk: NVMe critical warning").then_some(())
    });
    assert_eq!(monitor.metrics("node1", healthy), [0.0]);
    scenario.end_unchecked();
}

/// Only the active node's disk reads zeros after a discard.
#[test]
#[ignore = "long"]
fn trimming_frees_space_and_leaves_the_replicas_equal() {
    let scenario = powered_off_pair(&[], 384).boot_and_settle();
    let (first, thin) = scenario.wait_roles(SOON);
    plug_blank_disk(&scenario, &thin, "thin", 386);
    expect_kodo(&scenario, &format!("disk use {thin} thin data --yes"), 0, "data is on disk thin");
    scenario.wait_settled();
    scenario.move_group("www", &first, &thin, SOON);
    // The second file replaces the first.
    for path in ["/fill", "/rate"] {
        assert!(get_body(scenario.service_port(&thin), path, 2 * SOON).is_some());
    }
    let allocated = || {
        scenario
            .lab
            .removable_disk_path("thin")
            .map(|path| path.metadata().expect("a file").blocks() / 2048)
    };
    assert!(allocated().expect("a disk") > 256);
    let before = scenario.now();
    scenario.wait_log(&thin, "volume data: trimmed", before, Duration::from_secs(400));
    assert!(allocated().expect("a disk") < 64);
    expect_kodo(&scenario, "volume data compare", 0, "are being compared");
    scenario.wait_log(&thin, "the replicas are identical", before, SOON);
    scenario.end_unchecked();
}
