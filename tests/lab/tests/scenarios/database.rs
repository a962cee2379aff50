//! A database on a mirrored volume, while a client writes. No fault loses an acknowledged record.
//! The disks are judged from outside, by their files.
//!
//! Concerns: `-volume/` `volume/mirror` `engine/replica`

use std::time::Duration;

use kodo_qemu::Direction;
use kodo_tests_lab::{Cluster, DATABASE, MARIADB, Story};
use serde_json::json;

use crate::sql::{self, Client, SLOW};
use crate::volumes::shrink_disk;

/// A fault, for the node that serves and the other one. It ends with its repair.
type Fault = fn(&Story, &mut Client, &str, &str);

fn suffers(cluster: Cluster, faults: &[Fault]) {
    let (story, mut client) = sql::start(cluster);
    for fault in faults {
        story.settled();
        client.has_lost_nothing(&story, "healthy");
        let (active, other) = story.roles(SLOW);
        fault(&story, &mut client, &active, &other);
    }
    story.settled();
    client.has_lost_nothing(&story, "healthy");
    story.agree();
    let (active, other) = story.roles(SLOW);
    for node in [&other, &active] {
        assert_eq!(story.kodo(&["drain", node]).code, 0);
        assert!(!story.said(node, "each replica has writes", story.began()));
    }
    assert!(data(&story, &active) == data(&story, &other), "the disks differ");
    story.end();
}

/// The volume on a node's disk, without the state partition before it and DRBD's metadata at its
/// end.
fn data(story: &Story, node: &str) -> Vec<u8> {
    let mut disk = std::fs::read(story.lab.disk(node).expect("a disk")).expect("its file");
    disk.truncate(disk.len() - (1 << 20) - (64 << 10));
    disk.split_off(2 << 20)
}

fn drill(story: &Story, client: &mut Client, [active, other]: [&str; 2], kind: &str) {
    let before = story.now();
    story.simulate(&format!("--fail {active} --join {active}"));
    story.drill(active, kind);
    story.served_by(other, SLOW);
    client.has_lost_nothing(story, kind);
    story.resets(active, before, SLOW);
}

/// MariaDB loses its node's power. Then an operator restarts it.
#[test]
#[ignore = "long"]
fn mariadb_survives_a_power_loss() {
    let (story, mut client) = sql::start(MARIADB);
    story.settled();
    client.has_lost_nothing(&story, "healthy");
    let (active, other) = story.roles(SLOW);
    story.power_loss(&active, &other, SLOW);
    client.has_lost_nothing(&story, "power loss");

    let before = story.now();
    assert_eq!(story.kodo(&["restart", "mariadb"]).code, 0);
    assert!(story.said(&other, "Normal shutdown", before));
    client.has_lost_nothing(&story, "restart");
    story.end();
}

/// Each of these single faults lasts until the other node serves.
#[test]
#[ignore = "long"]
fn one_way_and_silent_faults_cause_a_failover() {
    suffers(
        DATABASE,
        &[
            |story, client, active, other| {
                story.agree();
                story.fault(&format!("lan-{active}"), |faults| faults.drop = true);
                story.served_by(other, SLOW);
                client.has_lost_nothing(story, "the active node's LAN dies with its carrier up");
                story.lab.heal_all();
            },
            |story, client, active, other| {
                story.agree();
                for cable in ["crossover", &format!("lan-{active}")] {
                    let to = Direction::To(active.to_owned());
                    story.lab.fault(cable, &to, |faults| faults.drop = true).expect("a cable");
                }
                story.served_by(other, SLOW);
                client.has_lost_nothing(story, "the active node is deaf");
                story.lab.heal_all();
            },
            |story, client, active, other| {
                story.simulate(&format!("--fail {active}"));
                story.lab.stall_witness(true).expect("a witness");
                story.lab.power_off(active).expect("power");
                story.watch(Duration::from_millis(3500));
                story.lab.stall_witness(false).expect("a witness");
                story.served_by(other, SLOW);
                client.has_lost_nothing(story, "the witness stalls during a failover");
                story.power_back(active);
            },
        ],
    );
}

/// Too many clients restart nothing. A full volume is reported, and `grow` alone ends the outage.
#[test]
#[ignore = "long"]
fn database_is_overloaded_and_fills_its_volume() {
    let story = sql::dark(DATABASE);
    story.nodes().iter().for_each(|node| shrink_disk(&story, node, 128));
    story.lab.power_on_all().expect("power");
    let mut client = Client::start(&story);
    story.settled();
    let (active, other) = story.roles(SLOW);
    let before = story.now();
    client.server.overload(&story);
    client.has_lost_nothing(&story, "200 clients");
    assert!(!story.said(&active, "is restarted in place", before));

    story.agree();
    let sql = |statement| client.server.sql(statement);
    story.waits("a table", SLOW, |_| sql("create table if not exists bulk (filler text)"));
    let bulk = "insert into bulk select repeat('x', 1900) from generate_series(1, 1000)";
    story.waits("an alert", SLOW, |_| {
        sql(bulk);
        story.said(&active, "% full", before).then_some(())
    });
    let standby_first = [&other, &active].map(|node| story.admin(node).address().to_string());
    story.waits("the alert in the status", SLOW, |_| {
        let told = story.kodo(&["--node", &standby_first.join(","), "status"]);
        (told.code == 1 && told.text.contains("% full")).then_some(())
    });
    story.waits("a server that has no room for its log", SLOW, |_| {
        sql(bulk).or_else(|| sql("select pg_switch_wal()"));
        story.said(&active, "PANIC", before).then_some(())
    });
    for node in story.nodes() {
        let size = json!({ "device": "disk", "size": 224 << 20 });
        story.lab.qmp(&node, "block_resize", size).expect("a larger disk");
    }
    assert_eq!(story.kodo(&["volume", "data", "grow"]).code, 0);
    client.has_lost_nothing(&story, "a full volume has grown");
    let active = story.serving(SLOW);
    story.volume(&active, "free space", |volume| volume["free"].as_u64() > Some(64 << 20));
    story.end();
}

#[test]
#[ignore = "long"]
fn machines_fail() {
    suffers(
        DATABASE,
        &[
            |story, client, active, other| {
                story.power_loss(active, other, SLOW);
                client.has_lost_nothing(story, "power loss");
                story.power_back(active);
            },
            |story, client, active, other| drill(story, client, [active, other], "kernel-panic"),
            |story, client, active, other| drill(story, client, [active, other], "pid1-stuck"),
            |story, client, active, other| {
                story.agree();
                [active, other].iter().for_each(|node| story.lab.power_off(node).expect("power"));
                story.lab.power_on_all().expect("power");
                client.has_lost_nothing(story, "power cut of both");
            },
        ],
    );
}

#[test]
#[ignore = "long"]
fn cables_are_cut() {
    suffers(
        DATABASE,
        &[
            |story, client, active, other| {
                let before = story.now();
                story.cut(&["crossover"]);
                story.says(active, "mirrored over the LAN", before, SLOW);
                client.has_lost_nothing(story, "crossover cut");
                for node in [active, other] {
                    story
                        .volume(node, "in sync over the LAN", |volume| volume["copy"] == "in-sync");
                }
                story.power_loss(active, other, SLOW);
                client.has_lost_nothing(story, "power loss without a crossover");
                story.heal(&["crossover"]);
                story.power_back(active);
                story.says(other, "mirrored over the crossover again", before, SLOW);
            },
            |story, client, active, other| {
                story.isolate(active);
                client.has_lost_nothing(story, "all paths cut");
                writes_alone(story, client, active, other);
            },
            |story, client, active, other| {
                story.agree();
                story.cut(&["crossover", &format!("lan-{active}")]);
                story.served_by(other, SLOW);
                client.has_lost_nothing(story, "all cables of the primary cut");
                writes_alone(story, client, other, active);
            },
        ],
    );
}

/// Fails unless only the first node's disk changes while records are written. Then heals the split.
fn writes_alone(story: &Story, client: &mut Client, writer: &str, other: &str) {
    let before = [writer, other].map(|node| data(story, node));
    client.has_lost_nothing(story, "alone");
    assert!(data(story, writer) != before[0] && data(story, other) == before[1]);
    story.lab.heal_all();
}

#[test]
#[ignore = "long"]
fn disks_fail() {
    fn moves_on(story: &Story, client: &mut Client, [active, other]: [&str; 2], what: &str) {
        story.served_by(other, SLOW);
        client.has_lost_nothing(story, what);
        // That gives the machine its disk back.
        story.lab.power_off(active).expect("power");
        story.power_back(active);
    }
    let impatient = DATABASE.with(&[("mount = ", "disk_timeout = \"30s\"\nmount = ")]);
    suffers(
        impatient,
        &[
            |story, client, active, other| {
                story.simulate(&format!("--fail {active}"));
                story.lab.disk_fails(active).expect("a disk");
                moves_on(story, client, [active, other], "the primary's disk fails");
            },
            |story, client, active, other| {
                story.simulate(&format!("--fail {active}"));
                story.lab.disk_hangs(active).expect("a disk");
                moves_on(story, client, [active, other], "the primary's disk hangs");
            },
            |story, client, active, other| {
                story.lab.disk_hangs(other).expect("a disk");
                story.volume(active, "alone", |volume| volume["copy"] == "alone");
                moves_on(story, client, [other, active], "the standby's disk hangs");
            },
        ],
    );
}
