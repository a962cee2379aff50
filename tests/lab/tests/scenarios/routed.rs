//! Routed VIPs behind Debian's FRR.
//!
//! Concerns: `bgp` `src/bird` `node/src/routes`

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::resizing::ResizableCluster;
use kodo_tests_lab::router::{self, ROUTED, Router, VIP};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, hide_vip};
use kodo_tests_lab::{Cluster, FileEdits, GROUP, PAIR, Scenario, sabotage};

const SOON: Duration = Duration::from_secs(60);
/// Moves node2 to a LAN of its own, and adds IPv6 and the packet filter.
const RACKS: FileEdits = &[
    ("node1\"\nbgp = [", "node1\"\nbgp = [{ peer = \"fd00::254\", asn = 65000 }, "),
    (
        "node2\"\nbgp = [{ peer = \"192.168.0.",
        "node2\"\nbgp = [{ peer = \"fd01::254\", asn = 65000 }, { peer = \"192.168.1.",
    ),
    (
        "address = [\"192.168.0.18/24\"]",
        "heartbeat = \"udp\"\naddress = [\"192.168.0.18/24\", \"fd00::18/64\"]",
    ),
    (
        "0.19/24\"]\ngateway = [\"192.168.0.",
        "1.19/24\", \"fd01::19/64\"]\nheartbeat = \"udp\"\ngateway = [\"192.168.1.",
    ),
    ("80/32\"", "80/32\", \"2001:db8::80/128\""),
    ("bfd = \"100ms\"", "[filter]"),
    ("timeout = \"5s\"", "timeout = \"20s\""),
];

fn vip(port: u16) -> SocketAddr {
    SocketAddr::new(VIP.parse().expect("an address"), port)
}

/// A host that sends to one node whatever BGP says, so that the judge sees every owner.
fn stale_router(scenario: &Scenario, switch: &str, own: &str, node: &str) -> (LoopThread, Host) {
    let host = Host::join(&scenario.lab, switch, &format!("stale-{switch}"), &[own]);
    host.ip(&format!("route add {VIP} via {node}"));
    let ask = || {
        let _ = TcpStream::connect_timeout(&vip(80), Duration::from_millis(50));
        std::thread::sleep(Duration::from_millis(50));
    };
    (LoopThread::on(&host, ask), host)
}

#[test]
#[ignore = "long"]
fn vip_fails_over_between_racks() {
    if let Some(reason) = router::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let cluster = PAIR.with([ROUTED, RACKS].concat().leak());
    let scenario = Scenario::powered_off_from(
        cluster,
        router::behind_router(sabotage::with_signaller(cluster)),
        |options| {
            options.memory_mb = 160;
            options.probe.every = Duration::from_millis(100);
        },
    );
    let lab = &scenario.lab;
    let mut router = Router::join(&scenario.lab);
    router.serve_client(lab);
    router.host.plug(lab, "lan-b", "frr-b", &["192.168.1.254/24", "fd01::254/64"]);
    router.start(lab, "");
    let _stale = [
        stale_router(&scenario, "lan", "192.168.0.50/24", "192.168.0.18"),
        stale_router(&scenario, "lan-b", "192.168.1.50/24", "192.168.1.19"),
    ];
    lab.power_on_all().expect("power");
    scenario.wait_settled();
    let net = scenario.kodo(&["net"]).text;
    assert_eq!(
        net.lines().filter(|line| line.contains("BFD up") && line.contains("Established")).count(),
        4
    );

    for fault in [
        "power loss",
        "stuck PID 1",
        "cut uplink",
        "planned move",
        "killed BIRD",
        "restarted router",
        "dead helper",
    ] {
        let (active, standby) = scenario.wait_roles(SOON);
        let before = scenario.now();
        let signal = |line: &str| lab.type_in(&active, line.as_bytes()).expect("a console");
        match fault {
            "power loss" => {
                lab.power_off(&active).expect("power");
                scenario.wait_served_by(&standby, SOON);
                lab.power_on(&active).expect("power");
            }
            "stuck PID 1" => {
                scenario.drill(&active, "pid1-stuck");
                scenario.wait_served_by(&standby, SOON);
                scenario.wait_for("the withdrawal", Duration::from_secs(4), |_| {
                    (router.announcers().len() == 1).then_some(())
                });
                let withdrawn = scenario.now();
                scenario.wait_reset(&active, before, SOON);
                // IPv4 and TCP, from or to port 179.
                let is_bgp = |data: &[u8]| {
                    data[12..14] == [8, 0]
                        && data[23] == 6
                        && [&data[34..36], &data[36..38]].contains(&&[0, 179][..])
                };
                assert!(
                    !lab.wire()
                        .frames(&format!("lan-{active}"), withdrawn.at)
                        .iter()
                        .any(|frame| *frame.from == *active && is_bgp(&frame.data)),
                    "BGP goes on"
                );
            }
            "cut uplink" => {
                scenario.cut(&[&format!("lan-{active}")]);
                scenario.wait_served_by(&standby, SOON);
                lab.heal_all();
            }
            "planned move" => {
                assert_eq!(scenario.kodo(&["move", "--once", GROUP, &standby]).code, 0);
                scenario.wait_served_by(&standby, SOON);
            }
            "killed BIRD" => {
                signal("9 bird\n");
                scenario.wait_log(&active, "BIRD is restarted", before, SOON);
            }
            "restarted router" => {
                router.stop();
                scenario.wait_unserved(SOON);
                router.start(lab, "");
            }
            _ => {
                // The wait before each restart grows, until BIRD is out of control for too long.
                signal(&"9 kodo-bgp\n".repeat(7));
                scenario.wait_served_by(&standby, 2 * SOON);
                scenario.wait_status(&standby, "the concern", SOON, |status| {
                    status["concerns"].to_string().contains("has no BGP session").then_some(())
                });
                break;
            }
        }
        scenario.wait_settled();
        let ipv6 = "[2001:db8::80]:80".parse().expect("an address");
        scenario.wait_for("IPv6", SOON, |_| {
            router.host.enter(|| TcpStream::connect_timeout(&ipv6, Duration::from_secs(1))).ok()
        });
        println!("{fault}: outage {:?}", scenario.outage(before));
    }
    assert!(lab.wire().tenures(scenario.vip()).len() >= 6, "the judge sees both LANs");
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn session_that_never_comes_up_causes_an_alert_and_so_does_its_return() {
    if let Some(reason) = router::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let cluster = PAIR.with([ROUTED, &[WEBHOOK]].concat().leak());
    let scenario = Scenario::powered_off(cluster, |options| options.memory_mb = 160);
    let monitor = AlertReceiver::join(&scenario);
    let mut router = Router::join(&scenario.lab);
    scenario.lab.power_on("node1").expect("power");
    scenario.wait_for("an alert", 3 * SOON, |_| {
        monitor.kinds().contains(&"peering-down".to_owned()).then_some(())
    });
    router.start(&scenario.lab, "");
    scenario.wait_for("its end", SOON, |_| {
        monitor.kinds().contains(&"peering-up".to_owned()).then_some(())
    });
    scenario.end_unchecked();
}

/// A cluster of so many active-active directors with one routed VIP.
fn directors(count: u8) -> Cluster {
    let node = |n| {
        format!(
            r#"[[node]]
name = "node{n}"
bgp = [{{ peer = "192.168.0.254", asn = 65000 }}]
nic = [
    {{ role = "lan", mac = "52:54:00:00:0{n}:01", address = ["192.168.0.1{n}/24"], gateway = ["192.168.0.254"] }},
    {{ role = "crossover", mac = "52:54:00:00:0{n}:02" }},
]
"#
        )
    };
    let head = r#"schema = 1
bgp = { asn = 65001, bfd = "1s" }
vip = [{ name = "front", address = "203.0.113.80/32", routed = true }]
group = [{ name = "directors", members = ["front"], clones = "all" }]

[cluster]
name = "directors"
suite = "trixie"
key = "6578616d706c6521206e6576657220757365206f7574736964652061206c6162"
profile = "lab"
split_brain = "quorum"

[admin]
token = [{ name = "operator", sha256 = "f1949bfbff34061457ffa7ce51d172d8a25882868e9ef2a472ff9bc525a098f3" }]

[[balancer]]
name = "echo"
vip = "front"
port = 7
forward = "direct"
schedule = "mh"
probe = { kind = "tcp" }
server = [{ address = "192.168.0.21" }, { address = "192.168.0.22" }]
"#;
    Cluster::from_text(head.to_owned() + &(1..=count).map(node).collect::<String>()).with_ports(&[])
}

#[test]
#[ignore = "long"]
fn active_directors_keep_300_connections_when_nodes_come_and_go() {
    if let Some(reason) = router::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let site =
        ResizableCluster::start([3, 4].map(directors), "ecmp", router::behind_router, |_| {});
    let scenario = &site.scenario;
    let lab = &site.scenario.lab;
    let mut router = Router::join(lab);
    router.host.ip("address add 10.9.0.254/24 dev eth0");
    router.start(lab, "");
    let _servers =
        [("one", "192.168.0.21/24"), ("two", "192.168.0.22/24")].map(|(name, address)| {
            let host = Host::join(lab, "lan", name, &[address]);
            hide_vip(&host, VIP.parse().expect("an address"));
            host.ip("route add default via 192.168.0.254");
            (echo_server(&host, 7, name), host)
        });
    let client = Host::join(lab, "lan", "clients", &[]);
    // Opens so many connections from each of 100 addresses, and sees that these nodes carry some.
    let open = |each: usize, nodes: usize| {
        scenario
            .wait_for("all routes", SOON, |_| (router.announcers().len() == nodes).then_some(()));
        let before = scenario.now();
        let all: Vec<_> = (1..=100)
            .flat_map(|n| {
                client.ip(&format!("address replace 10.9.0.{n}/24 dev eth0"));
                client.ip(&format!("route replace default via 10.9.0.254 src 10.9.0.{n}"));
                EchoConnection::open(&client, vip(7), each)
            })
            .collect();
        // To the VIP, with only the TCP flag SYN.
        let is_syn =
            |data: &[u8]| data.get(30..34) == Some(&[203, 0, 113, 80]) && data.get(47) == Some(&2);
        let spread: Vec<_> = scenario
            .nodes()
            .iter()
            .map(|node| {
                lab.wire()
                    .frames(&format!("lan-{node}"), before.at)
                    .iter()
                    .filter(|frame| *frame.from == **node && is_syn(&frame.data))
                    .count()
            })
            .collect();
        println!("new connections by node: {spread:?}");
        assert_eq!(spread.iter().filter(|count| **count >= 5).count(), nodes);
        all
    };
    site.wait_healthy(3);
    let mut all = open(3, 3);
    assert!(scenario.kodo(&["balancer"]).text.contains("on node1, node2, node3"));
    assert_eq!(all.iter().map(|connection| &connection.server).collect::<BTreeSet<_>>().len(), 2);
    let mut survive = |nodes| {
        open(1, nodes);
        assert_eq!(EchoConnection::count_working(&mut all), 300);
    };
    lab.power_off("node1").expect("power");
    survive(2);
    lab.power_on("node1").expect("power");
    site.wait_healthy(3);
    survive(3);
    site.run_resize(true);
    survive(4);
    assert_eq!(scenario.kodo(&["drain", "node2"]).code, 0);
    survive(3);
}
