//! Nodes with several processors keep their clients' packets away from PID 1.
//!
//! Concerns: `processors` `net/queues`

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use kodo_qemu::{EtherType, NicModel};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::{Flood, StrayPacket};
use kodo_tests_lab::traffic::LoopThread;
use kodo_tests_lab::{PAIR, Scenario};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);
const FLOOD: Duration = Duration::from_secs(20);
/// The heartbeats' interval in the profile `lab`.
const KEEPALIVE: Duration = Duration::from_millis(250);

/// Where the packets of a port's NIC are handled.
fn queues(scenario: &Scenario, node: &str, port: &str) -> Value {
    let result =
        scenario.kodo(&["net", "--json", "--node", &scenario.admin(node).address().to_string()]);
    let net: Value = serde_json::from_str(&result.text).expect("JSON");
    let links = net["links"].as_array().expect("links");
    links.iter().find(|link| link["port"] == port).expect("the port")["queues"].clone()
}

/// Floods the active node as fast as the host can send, and watches its heartbeats on the
/// crossover.
fn assert_flood_delays_no_heartbeat(processors: usize, steering: &Value) {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off(PAIR, |options| {
        options.memory_mb = 192;
        options.qemu_args.extend(["-smp".to_owned(), processors.to_string()]);
    });
    let flooder = Host::join(&scenario.lab, "lan", "flooder", &["192.168.0.50/24"]);
    let scenario = scenario.boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    let lan = queues(&scenario, &active, "lan");
    // `steering` has the expected values of these three fields.
    assert_eq!(&json!([lan["threads"], lan["interrupts"], lan["rps"]]), steering);
    assert_eq!(queues(&scenario, &active, "crossover")["interrupts"], "0");

    let mut packets = Flood::new(
        &flooder,
        SocketAddrV4::new(Ipv4Addr::new(192, 168, 0, 33), 80),
        StrayPacket::Ack,
    );
    let before = scenario.now();
    let flood = LoopThread::on(&flooder, move || packets.send(20_000, 2_000_000));
    scenario.run_for(FLOOD);
    drop(flood);
    let frames = scenario.lab.wire().frames("crossover", before.at);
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
    assert!(!scenario.has_logged(&standby, "path crossover is down", before));
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_one_processor() {
    assert_flood_delays_no_heartbeat(1, &json!([true, "0", ""]));
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_two_processors() {
    assert_flood_delays_no_heartbeat(2, &json!([false, "1", ""]));
}

#[test]
#[ignore = "long"]
fn flood_delays_no_heartbeat_on_four_processors() {
    assert_flood_delays_no_heartbeat(4, &json!([false, "1", "2-3"]));
}

#[test]
#[ignore = "long"]
fn two_numa_nodes_and_several_queues() {
    const TUNED: kodo_tests_lab::FileEdits = &[
        ("role = \"lan\"", "role = \"lan\"\nrx_ring = 512"),
        ("[watchdog]", "[sysctl]\nnet.ipv4.tcp_fin_timeout = 20\n\n[watchdog]"),
    ];
    let scenario = Scenario::start_on(PAIR.with(TUNED), |options| {
        options.memory_mb = 512;
        options.nic_model = NicModel::Vmxnet3;
        let machine = "-smp 4,sockets=2 -object memory-backend-ram,id=near,size=256M -object memory-backend-ram,id=far,size=256M \
                       -numa node,memdev=near,cpus=0-1 -numa node,memdev=far,cpus=2-3";
        options.qemu_args.extend(machine.split_whitespace().map(str::to_owned));
    });
    let active = scenario.wait_active(SOON);
    let lan = queues(&scenario, &active, "lan");
    assert_eq!(
        json!([lan["count"], lan["ring"], lan["interrupts"], lan["rps"]]),
        json!([4, 512, "1-3", "1-3"])
    );
    let shown = scenario.kodo(&["net"]).text;
    assert!(shown.contains("interrupts on processors") && shown.contains("1-3"), "{shown}");
    assert!(!scenario.has_logged(&active, "sysctl", scenario.start_mark()));
    scenario.end();
}
