//! Clusters from other programs' files: the output of `kodo import` boots and serves.
//!
//! Concerns: `cli/import/src/write`

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::{Cluster, FROM_CIB, FROM_GATEWAY, FROM_HEARTBEAT, Scenario};

/// Time of a takeover: deadtime (6 s), agreement, start of the service under emulation, and
/// announcement.
const TAKEOVER: Duration = Duration::from_secs(20);
/// Enough for an image with Apache in it, and its service.
const MEMORY_MB: u32 = 256;

#[test]
#[ignore = "long"]
fn heartbeat_pair() {
    assert_fails_over(FROM_HEARTBEAT);
}

#[test]
#[ignore = "long"]
fn heartbeat_2_cib() {
    assert_fails_over(FROM_CIB);
}

fn assert_fails_over(cluster: Cluster) {
    let scenario = Scenario::powered_off_with_memory(cluster, MEMORY_MB).boot_and_settle();
    let active = scenario.wait_active(TAKEOVER);
    assert_eq!(active, scenario.nodes()[0], "the old files' first node");
    let standby = scenario.other_node(&active);
    let outage = scenario.cut_power(&active, &standby, TAKEOVER);
    println!("imported: outage {outage:?}");
    scenario.end();
}

#[test]
#[ignore = "long"]
fn gateway_whose_uplink_had_no_vip_forwards_and_translates() {
    let scenario = Scenario::powered_off_with_memory(FROM_GATEWAY, MEMORY_MB);
    let outside = Host::join(&scenario.lab, "lan", "outside", &["192.168.0.50/24"]);
    let inside = Host::join(&scenario.lab, "lan2", "inside", &["10.1.0.21/24"]);
    inside.ip("route add default via 10.1.0.1");
    let [allowed, _denied] = [443, 80]
        .map(|port| outside.enter(|| TcpListener::bind(("0.0.0.0", port))).expect("a free port"));
    let scenario = scenario.boot_and_settle();
    for node in ["node1", "node2"] {
        scenario.wait_holder(node, "office", Some(node), TAKEOVER);
        let connect = |port| {
            inside.enter(|| {
                TcpStream::connect_timeout(
                    &([192, 168, 0, 50], port).into(),
                    Duration::from_secs(2),
                )
            })
        };
        let _open = scenario.wait_for("a connection", TAKEOVER, |_| connect(443).ok());
        assert_eq!(allowed.accept().expect("its other end").1.ip(), scenario.vip());
        assert!(connect(80).is_err());
        scenario.lab.power_off(node).expect("power");
    }
    scenario.end_unchecked();
}
