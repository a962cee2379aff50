//! Shared disks: reservations on the kernel's own iSCSI target, and heartbeats over a disk.
//!
//! Concerns: `volume/shared` `volume/heartbeat` `reservation`

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use kodo_qemu::{JournalMark, make_disk};
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, write};
use kodo_tests_lab::scripted::ScriptedMachines;
use kodo_tests_lab::{FileEdits, GROUP, PAIR, Scenario};

/// Two volumes, each with a group that prefers another node.
const SHARED: FileEdits = &[
    ("mount =", "shared = true\nmount ="),
    // A node that hangs lives on for long after the takeover.
    ("timeout = \"5s\"", "timeout = \"20s\""),
    (
        "[[vip]]",
        "[[volume]]\nname = \"logs\"\npartition = \"logs\"\nmount = \"/data\"\nshared = true\n\
         [[service]]\nname = \"log\"\nprogram = \"../records\"\narguments = [\"81\"]\nport = 81\nuser = 1001\n\
         [[group]]\nname = \"logging\"\nmembers = [\"logs\", \"log\"]\nprefer = [\"node2\"]\n[[vip]]",
    ),
];

/// Boots the storage server. Returns it, and the arguments that give a machine its disks.
fn start_iscsi_target(home: &Path) -> (ScriptedMachines, Vec<String>) {
    let free =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
    let portal = free.expect("a port");
    let mut server = format!(
        "-netdev user,id=san,restrict=on,hostfwd=tcp:{portal}-:3260 -device virtio-net-pci,netdev=san,romfile="
    );
    let mut nodes = "-device virtio-scsi-pci".to_owned();
    for (lun, name) in ["data", "logs"].into_iter().enumerate() {
        let file = home.join(name);
        make_disk(&file, &[(name, 512)]).expect("a disk");
        server += &format!(" -drive if=virtio,format=raw,file={}", file.display());
        nodes += &format!(
            " -drive if=none,id={name},format=raw,file=iscsi://{portal}/iqn.2026-01.test.kodo:disks/{lun} \
             -device scsi-block,drive={name},share-rw=on"
        );
    }
    let [server, nodes] = [server, nodes].map(|line| line.split(' ').map(str::to_owned).collect());
    let modules =
        "virtio_pci virtio_net virtio_blk crc32c_generic target_core_iblock iscsi_target_mod";
    (ScriptedMachines::start(PAIR, modules, include_str!("target.sh"), server), nodes)
}

#[test]
#[ignore = "long"]
fn a_preempted_node_cannot_write() {
    let home = tempfile::tempdir().expect("a directory");
    let (target, disks) = start_iscsi_target(home.path());
    let scenario = Scenario::start_on(cluster(SHARED), |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.qemu_args = disks;
        // A stuck PID 1 occupies one processor. The service writes on with the other.
        machines.qemu_args.extend(["-smp", "2"].map(str::to_owned));
    });
    let assert_reserved = |disk: &str, node: &str| {
        let ask = |file| target.run(&format!("cat core/iblock_0/{disk}/pr/{file}"));
        assert!(ask("res_holder").contains(node), "{disk} is not reserved by {node}");
        let kind = ask("res_pr_type");
        assert!(kind.contains("Write Exclusive Access") && !kind.contains("Registrants"), "{kind}");
        assert_eq!(ask("res_pr_registered_i_pts").matches("Key:").count(), 1);
    };
    if scenario.wait_active(SOON) == "node1" {
        scenario.move_group(GROUP, "node1", "node2", SOON);
    }
    assert_reserved("vda", "node2");
    scenario.move_group(GROUP, "node2", "node1", SOON);
    assert_reserved("vda", "node1");
    assert_reserved("vdb", "node2");

    // Its service writes on, until the disk refuses that.
    let mut kept = scenario.write_records("node1", 0..5);
    crate::disks::assert_shared_disk_refused(&scenario, "node2");
    scenario.simulate("--fail node1 --join node1");
    let port = scenario.service_port("node1");
    let before = scenario.now();
    scenario.drill("node1", "pid1-stuck");
    kept.extend(write(port, 5..u32::MAX));
    scenario.wait_log("node1", "reservation conflict", before, SOON);
    scenario.wait_served_by("node2", SOON);
    assert_reserved("vda", "node2");
    assert!(scenario.read_records("node2").is_superset(&kept), "acknowledged records are lost");
    println!("shared: all {} records are there, outage {:?}", kept.len(), scenario.outage(before));
    scenario.wait_reset("node1", before, SOON);
    scenario.wait_settled();

    // After a crash of both, their old reservations are in nobody's way. A new QEMU would be a new
    // iSCSI session, which this target lets preempt no other session of the same initiator.
    scenario.check_simulation();
    scenario.nodes().iter().for_each(|node| scenario.lab.reset(node).expect("a reset"));
    scenario.wait_unserved(SOON);
    scenario.wait_settled();
    if scenario.wait_active(SOON) != "node1" {
        scenario.move_group(GROUP, "node2", "node1", SOON);
    }
    assert_eq!(scenario.kodo(&["volume", "data", "grow"]).code, 0);
    scenario.wait_log("node1", "its file system has", before, SOON);

    // The holder loses its way to the disk.
    scenario.simulate("--fail node1");
    scenario.lab.monitor("node1", "drive_del data").expect("a disk");
    scenario.wait_served_by("node2", SOON);
    assert!(scenario.read_records("node2").is_superset(&kept), "acknowledged records are lost");
    scenario.end();
}

/// With every cable between them cut, the nodes hear each other over the disk, and stay one
/// cluster.
#[test]
#[ignore = "long"]
fn heartbeats_pass_over_a_disk() {
    let scenario =
        Scenario::start_pair(&[("[[node]]\n", "[[node]]\nheartbeat_partition = \"beats\"\n")]);
    let (active, other) = scenario.wait_roles(SOON);
    assert!(scenario.has_logged(&active, "writing heartbeats to beats", JournalMark::default()));
    let before = scenario.now();
    scenario.isolate(&active);
    scenario.wait_path_state(&other, "serial", "down", SOON);
    // Twice the deadtime.
    scenario.run_for(Duration::from_secs(4));
    scenario.wait_path_state(&other, "disk", "up", SOON);
    scenario.assert_undisturbed(&active, before);
    scenario.lab.heal_all();
    scenario.wait_path_state(&other, "crossover", "up", SOON);
    scenario.lab.monitor(&active, "drive_del shared").expect("a disk");
    scenario.wait_path_state(&other, "disk", "down", SOON);
    scenario.assert_undisturbed(&active, before);
    scenario.end();
}
