//! A connection table of real size, and a proxy beside its balancers.
//!
//! Concerns: `helpers/balancer` `ipvs`

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::{Flood, StrayPacket};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::traffic::{
    EchoConnection, LoopThread, Page, connect, echo_server, read_line, unix_millis, web_server,
};
use kodo_tests_lab::{Cluster, DIRECTORS, OperatorDir, Scenario, find_named};

const SOON: Duration = Duration::from_secs(60);
const LONG: Duration = Duration::from_secs(400);
const GROUP: &str = "director";
const ECHO: u16 = 7000;
const FLOWS: u16 = 7001;
const PROXY: u16 = 8080;
/// Packets a second that an emulated pair handles.
const RATE: u32 = 1500;

const EDITS: [(&str, &str); 3] = [
    WEBHOOK,
    ("port = 21\nprotocol = \"ftp\"", "port = 7000"),
    (
        "[[group]]",
        r#"[balancing]
udp_timeout = "1h"

[[balancer]]
name = "flows"
vip = "outside"
port = 7001
protocol = "udp"
server = [{ address = "10.1.0.21" }]
probe = { kind = "none" }

[[proxy]]
name = "site"
vip = "outside"
port = 8080
route = [{ server = [{ address = "10.1.0.21:80", weight = 1 }, { address = "10.1.0.22:80", weight = 0 }] }]

[[group]]"#,
    ),
];
const CLUSTER: Cluster = DIRECTORS.with(&EDITS);

fn vip(port: u16) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::new(192, 168, 0, 33), port)
}

/// Runs a scenario on a pair with this much memory. It gets the client, and a way to end all
/// servers.
fn with_pair(
    cluster: Cluster,
    memory_mb: u32,
    test: impl FnOnce(&Scenario, &Host, &AlertReceiver, &mut dyn FnMut()),
) {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off_with_memory(cluster.with_ports(&[]), memory_mb);
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let hosts = [("a", "10.1.0.21/24"), ("b", "10.1.0.22/24")].map(|(name, address)| {
        let host = Host::join(&scenario.lab, "lan2", name, &[address]);
        host.ip("route add default via 10.1.0.1");
        (name, host)
    });
    let _sink = hosts[0].1.enter(|| UdpSocket::bind(("0.0.0.0", FLOWS))).expect("a free port");
    let start = |(name, host): &(&'static str, Host)| {
        [echo_server(host, ECHO, name), web_server(host, 80, name)]
    };
    let mut servers = Vec::from(hosts.each_ref().map(start));
    let monitor = AlertReceiver::join(&scenario);
    let scenario = scenario.boot_and_settle();
    test(&scenario, &client, &monitor, &mut || servers.clear());
    scenario.end();
}

/// The connections that a node has, once it reports the table as complete.
fn wait_table_size(scenario: &Scenario, node: &str, least: u64) -> u64 {
    scenario.wait_status(node, &format!("{least} connections"), LONG, |status| {
        let table = &find_named(&status["nodes"], node)?["table"];
        table["connections"].as_u64().filter(|count| *count >= least && table["complete"] == true)
    })
}

/// Moves the group with connections that were opened just before, which the kernel has not sent
/// yet.
fn assert_move_keeps_connections(
    scenario: &Scenario,
    client: &Host,
    [from, to]: [&str; 2],
    old: &mut [EchoConnection],
) {
    let mut download = client.enter(|| connect(vip(PROXY).into())).expect("a connection");
    Page::get(&mut download, "/clock", "").expect("the beginning");
    scenario.simulate(&format!("--move {GROUP}={to}"));
    let mut new = EchoConnection::open(client, vip(ECHO).into(), 20);
    let before = scenario.now();
    // Sorted, so that taking the servers in turn again cannot look like survival.
    new.sort_by(|one, other| one.server.cmp(&other.server));
    scenario.admin(from).move_group(GROUP, to).expect("accepted");
    scenario.wait_log(to, &format!("{GROUP}: started"), before, SOON);
    assert_eq!(
        [EchoConnection::count_working(&mut new), EchoConnection::count_working(old)],
        [20, old.len()],
        "on {to}"
    );
    drop(EchoConnection::open(client, vip(ECHO).into(), 2));
    let after = unix_millis() + 1000;
    while read_line(&mut download).expect("the proxy's download goes on").parse().unwrap_or(0)
        < after
    {}
    scenario.wait_settled();
}

/// Reboots the standby. Returns the time from the start of its program until it has the table.
fn reboot_standby(scenario: &Scenario) -> Duration {
    scenario.simulate("--fail node2");
    let before = scenario.now();
    scenario.lab.power_off("node2").expect("power");
    scenario.wait_log("node1", "node2 is dead", before, SOON);
    scenario.simulate("--join node2");
    scenario.lab.power_on("node2").expect("power");
    scenario.wait_log("node2", "crossover: carrier", before, SOON);
    let began = Instant::now();
    scenario.wait_log("node2", "the connection table is here", before, LONG);
    let took = began.elapsed();
    assert!(!scenario.has_logged("node2", "joining without", before));
    scenario.wait_settled();
    took
}

#[test]
#[ignore = "long"]
fn half_a_million_entries_survive_moves_and_reach_a_rebooted_standby() {
    with_pair(CLUSTER, 768, |scenario, client, monitor, _| {
        let mut old = EchoConnection::open(client, vip(ECHO).into(), 100);
        old.sort_by(|one, other| one.server.cmp(&other.server));
        // For five seconds after a takeover, the active node adopts unknown connections.
        scenario.run_for(Duration::from_secs(6));
        let before = scenario.now();
        Flood::new(client, vip(ECHO), StrayPacket::Ack).send(150_000, RATE);
        assert!(!scenario.has_logged("node1", "lease expired", before));
        for node in scenario.nodes() {
            let [entries] =
                monitor.metrics(&node, ["kodo_limit_used{limit=\"ipvs-table\",service=\"\"}"]);
            println!("{node} has {entries} entries after 150,000 lone ACKs");
            assert!(entries < 200.0);
        }
        let mut flows = Flood::new(client, vip(FLOWS), StrayPacket::Udp);
        for size in [50_000, 500_000] {
            while let missing @ 1.. =
                u64::saturating_sub(size, wait_table_size(scenario, "node1", 0))
            {
                flows.send(missing.clamp(1000, 50_000).try_into().expect("few"), RATE);
            }
            let took = reboot_standby(scenario);
            let counts =
                [wait_table_size(scenario, "node1", size), wait_table_size(scenario, "node2", 0)];
            println!("{counts:?} entries; the standby had them after {took:?}");
            assert_eq!(counts[0], counts[1]);
        }
        assert_move_keeps_connections(scenario, client, ["node1", "node2"], &mut old);
        assert_move_keeps_connections(scenario, client, ["node2", "node1"], &mut old);
    });
}

#[test]
#[ignore = "long"]
fn full_table_refuses_new_clients_and_keeps_the_others() {
    with_pair(CLUSTER, 224, |scenario, client, monitor, _| {
        let mut old = EchoConnection::open(client, vip(ECHO).into(), 10);
        let series = ["kodo_limit", "kodo_limit_used"]
            .map(|metric| format!("{metric}{{limit=\"ipvs-table\",service=\"\"}}"));
        scenario.wait_for("the first sample of the limits", SOON, |_| {
            monitor.scrape("node1").find(&series[0])
        });
        let table = || monitor.metrics("node1", series.each_ref().map(String::as_str));
        let mut flows = Flood::new(client, vip(FLOWS), StrayPacket::Udp);
        while let [limit, used] = table()
            && used < limit
        {
            flows.send(10_000, RATE);
        }
        flows.send(30_000, RATE);
        let [limit, used] = table();
        assert!(used < limit + 3.0 * f64::from(RATE), "{used} of {limit}");
        assert!(scenario.kodo(&["status"]).text.contains("entries of the connection table"));
        assert!(client.enter(|| connect(vip(ECHO).into())).is_err());
        assert_eq!(EchoConnection::count_working(&mut old), 10);
    });
}

#[test]
#[ignore = "long"]
fn proxy_beside_balancers_is_moved_drained_and_loses_its_servers() {
    with_pair(CLUSTER, 256, |scenario, client, monitor, end_servers| {
        assert_move_keeps_connections(scenario, client, ["node1", "node2"], &mut []);

        let workdir = OperatorDir::new("tables", CLUSTER);
        let apply = |old: &'static str, new: &'static str| {
            let file = workdir.write_cluster_file([&EDITS[..], &[(old, new)]].concat().leak(), "");
            (OperatorDir::kodo(scenario, &["apply", "--yes"], &file), file)
        };
        let (typo, _) = apply("10.1.0.21:80\", weight = 1", "10.1.0.12:81\", weight = 1");
        assert!(typo.code == 1 && typo.text.contains("no server of the route site.1"));
        scenario.wait_status("node1", "the server of the restored files", SOON, |status| {
            let server = &find_named(&status["balancers"], "site.1")?["servers"][0];
            (server["address"] == "10.1.0.21:80" && server["state"] == "up").then_some(())
        });

        let mut download = client.enter(|| connect(vip(PROXY).into())).expect("a connection");
        Page::get(&mut download, "/clock", "").expect("the beginning");
        let swapped = "weight = 0 }, { address = \"10.1.0.22:80\", weight = 1";
        let (done, file) = apply("weight = 1 }, { address = \"10.1.0.22:80\", weight = 0", swapped);
        assert_eq!(done.code, 0);
        assert_eq!(Page::fetch(client, vip(PROXY).into(), "/", "").expect("a page").body, "b");
        scenario.set_active_file(&file);
        scenario.wait_status("node2", "the old worker's connection", SOON, |status| {
            let drained = &find_named(&status["balancers"], "site.1")?["servers"][0];
            (drained["state"] == "drained" && drained["connections"] == 1).then_some(())
        });

        assert_eq!(monitor.problems(), [""; 0]);
        let before = scenario.now();
        end_servers();
        for kind in ["balancer web", "proxy site.1"] {
            scenario.wait_log("node2", &format!("{kind} has no server"), before, SOON);
        }
        scenario.wait_for("a critical alert", SOON, |_| {
            monitor.problems().contains(&"no-server".into()).then_some(())
        });
    });
}

#[test]
#[ignore = "long"]
fn unpaced_flood_that_fills_the_table_moves_nothing() {
    let steady = [&EDITS[..], &[("profile = \"lab\"", "profile = \"steady\"")]].concat();
    with_pair(DIRECTORS.with(steady.leak()), 224, |scenario, client, _, _| {
        let mut open = EchoConnection::open(client, vip(ECHO).into(), 10);
        let before = scenario.now();
        let mut packets = Flood::new(client, vip(FLOWS), StrayPacket::Udp);
        let flood = LoopThread::on(client, move || packets.send(20_000, u32::MAX));
        // Twice as long as a flood excuses unanswered pings.
        scenario.run_for(Duration::from_secs(60));
        scenario.wait_log("node1", "entries of the connection table", before, LONG);
        scenario.run_for(Duration::from_secs(30));
        drop(flood);
        // QEMU has queued minutes of the flood, and requests wait behind it.
        scenario.wait_status("node1", "a full table", 2 * LONG, |status| {
            let table =
                status["limits"].as_array()?.iter().find(|limit| limit["kind"] == "ipvs-table")?;
            (table["used"].as_u64()? >= table["limit"].as_u64()?).then(|| println!("{table}"))
        });
        assert_eq!(EchoConnection::count_working(&mut open), 10);
        for (node, harm) in
            [("node1", "director: stopping"), ("node1", "is dead"), ("node2", "is dead")]
        {
            assert!(!scenario.has_logged(node, harm, before), "{node}: {harm}");
        }
    });
}
