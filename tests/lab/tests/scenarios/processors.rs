//! Nodes with several processors keep their clients' packets away from PID 1.
//!
//! Concerns: `processors` `net/queues`

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use kodo_qemu::{EtherType, NicModel};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::{Flood, Packet};
use kodo_tests_lab::traffic::Running;
use kodo_tests_lab::{PAIR, Story};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);
const FLOOD: Duration = Duration::from_secs(20);
/// The heartbeats' interval in the profile `lab`.
const KEEPALIVE: Duration = Duration::from_millis(250);

/// Where the packets of a port's NIC are handled.
fn queues(story: &Story, node: &str, port: &str) -> Value {
    let told = story.kodo(&["net", "--json", "--node", &story.admin(node).address().to_string()]);
    let net: Value = serde_json::from_str(&told.text).expect("JSON");
    let links = net["links"].as_array().expect("links");
    links.iter().find(|link| link["port"] == port).expect("the port")["queues"].clone()
}

/// Floods the active node as fast as the host can send, and watches its heartbeats on the
/// crossover.
fn flood(processors: usize, steering: &Value) {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let story = Story::dark_on(PAIR, |options| {
        options.memory_mb = 192;
        options.qemu_args.extend(["-smp".to_owned(), processors.to_string()]);
    });
    let flooder = Host::join(&story.lab, "lan", "flooder", &["192.168.0.50/24"]);
    let story = story.up();
    let (active, standby) = story.roles(SOON);
    let lan = queues(&story, &active, "lan");
    assert_eq!(&json!([lan["threads"], lan["interrupts"], lan["rps"]]), steering);
    assert_eq!(queues(&story, &active, "crossover")["interrupts"], "0");

    let mut packets =
        Flood::new(&flooder, SocketAddrV4::new(Ipv4Addr::new(192, 168, 0, 33), 80), Packet::Ack);
    let before = story.now();
    let flood = Running::on(&flooder, move || packets.send(20_000, 2_000_000));
    story.watch(FLOOD);
    drop(flood);
    let frames = story.lab.wire().frames("crossover", before.at);
    let heartbeats = frames.iter().filter(|frame| {
        *frame.from == *active && EtherType::of(&frame.data) == Some(EtherType::KODO)
    });
    let sent: Vec<_> = heartbeats.map(|frame| frame.at).collect();
    let times = [&[before.at], &sent[..], &[before.at + FLOOD]].concat();
    let longest =
        times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().expect("heartbeats");
    println!(
        ">> {processors} processors: {} heartbeats, the longest gap is {longest:?}",
        sent.len()
    );
    assert!(longest < 2 * KEEPALIVE, "a heartbeat was missed");
    assert!(!story.said(&standby, "path crossover is down", before));
    story.measured();
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_one_processor() {
    flood(1, &json!([true, "0", ""]));
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_two_processors() {
    flood(2, &json!([false, "1", ""]));
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_four_processors() {
    flood(4, &json!([false, "1", "2-3"]));
}

#[test]
#[ignore = "long"]
fn two_numa_nodes_and_several_queues() {
    const TUNED: kodo_tests_lab::Variant = &[
        ("role = \"lan\"", "role = \"lan\"\nrx_ring = 512"),
        ("[watchdog]", "[sysctl]\nnet.ipv4.tcp_fin_timeout = 20\n\n[watchdog]"),
    ];
    let story = Story::on(PAIR.with(TUNED), |options| {
        options.memory_mb = 512;
        options.nic_model = NicModel::Vmxnet3;
        let machine = "-smp 4,sockets=2 -object memory-backend-ram,id=near,size=256M -object memory-backend-ram,id=far,size=256M \
                       -numa node,memdev=near,cpus=0-1 -numa node,memdev=far,cpus=2-3";
        options.qemu_args.extend(machine.split_whitespace().map(str::to_owned));
    });
    let active = story.serving(SOON);
    let lan = queues(&story, &active, "lan");
    assert_eq!(
        json!([lan["count"], lan["ring"], lan["interrupts"], lan["rps"]]),
        json!([4, 512, "1-3", "1-3"])
    );
    let shown = story.kodo(&["net"]).text;
    assert!(shown.contains("interrupts on processors") && shown.contains("1-3"), "{shown}");
    assert!(!story.said(&active, "sysctl", story.began()));
    story.end();
}
