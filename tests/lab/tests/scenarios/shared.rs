//! Shared disks: reservations on the kernel's own iSCSI target, and heartbeats over a disk.
//!
//! Concerns: `volume/shared` `volume/heartbeat` `reservation`

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use kodo_qemu::{Mark, make_disk};
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, write};
use kodo_tests_lab::scripted::Scripted;
use kodo_tests_lab::{GROUP, PAIR, Story, Variant};

/// Two volumes, each with a group that prefers another node.
const SHARED: Variant = &[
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
fn target(home: &Path) -> (Scripted, Vec<String>) {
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
    (Scripted::start(PAIR, modules, include_str!("target.sh"), server), nodes)
}

#[test]
#[ignore = "long"]
fn a_preempted_node_cannot_write() {
    let home = tempfile::tempdir().expect("a directory");
    let (target, disks) = target(home.path());
    let story = Story::on(cluster(SHARED), |machines| {
        machines.memory_mb = MEMORY_MB;
        machines.qemu_args = disks;
        // A stuck PID 1 occupies one processor. The service writes on with the other.
        machines.qemu_args.extend(["-smp", "2"].map(str::to_owned));
    });
    let reserved = |disk: &str, node: &str| {
        let ask = |file| target.run(&format!("cat core/iblock_0/{disk}/pr/{file}"));
        assert!(ask("res_holder").contains(node), "{disk} is not reserved by {node}");
        let kind = ask("res_pr_type");
        assert!(kind.contains("Write Exclusive Access") && !kind.contains("Registrants"), "{kind}");
        assert_eq!(ask("res_pr_registered_i_pts").matches("Key:").count(), 1);
    };
    if story.serving(SOON) == "node1" {
        story.moves(GROUP, "node1", "node2", SOON);
    }
    reserved("vda", "node2");
    story.moves(GROUP, "node2", "node1", SOON);
    reserved("vda", "node1");
    reserved("vdb", "node2");

    // Its service writes on, until the disk refuses that.
    let mut kept = story.writes("node1", 0..5);
    crate::disks::shared_disk_is_refused(&story, "node2");
    story.simulate("--fail node1 --join node1");
    let port = story.port("node1");
    let before = story.now();
    story.drill("node1", "pid1-stuck");
    kept.extend(write(port, 5..u32::MAX));
    story.says("node1", "reservation conflict", before, SOON);
    story.served_by("node2", SOON);
    reserved("vda", "node2");
    assert!(story.records("node2").is_superset(&kept), "acknowledged records are lost");
    println!("shared: all {} records are there, outage {:?}", kept.len(), story.outage(before));
    story.resets("node1", before, SOON);
    story.settled();

    // After a crash of both, their old reservations are in nobody's way. A new QEMU would be a new
    // iSCSI session, which this target lets preempt no other session of the same initiator.
    story.agree();
    story.nodes().iter().for_each(|node| story.lab.reset(node).expect("a reset"));
    story.nobody_serves(SOON);
    story.settled();
    if story.serving(SOON) != "node1" {
        story.moves(GROUP, "node2", "node1", SOON);
    }
    assert_eq!(story.kodo(&["volume", "data", "grow"]).code, 0);
    story.says("node1", "its file system has", before, SOON);

    // The holder loses its way to the disk.
    story.simulate("--fail node1");
    story.lab.monitor("node1", "drive_del data").expect("a disk");
    story.served_by("node2", SOON);
    assert!(story.records("node2").is_superset(&kept), "acknowledged records are lost");
    story.end();
}

/// With every cable between them cut, the nodes hear each other over the disk, and stay one
/// cluster.
#[test]
#[ignore = "long"]
fn heartbeats_pass_over_a_disk() {
    let story = Story::begin(&[("[[node]]\n", "[[node]]\nheartbeat_partition = \"beats\"\n")]);
    let (active, other) = story.roles(SOON);
    assert!(story.said(&active, "writing heartbeats to beats", Mark::default()));
    let before = story.now();
    story.isolate(&active);
    story.path(&other, "serial", "down", SOON);
    // Twice the deadtime.
    story.watch(Duration::from_secs(4));
    story.path(&other, "disk", "up", SOON);
    story.undisturbed(&active, before);
    story.lab.heal_all();
    story.path(&other, "crossover", "up", SOON);
    story.lab.monitor(&active, "drive_del shared").expect("a disk");
    story.path(&other, "disk", "down", SOON);
    story.undisturbed(&active, before);
    story.end();
}
