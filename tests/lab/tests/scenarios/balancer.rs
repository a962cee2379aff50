//! A pair of directors between Linux hosts: connections survive failovers, and servers come and go.
//!
//! Concerns: `balancer` `ipvs`

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kodo_qemu::{FtpMode, Options, Protocol, RealServer};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::traffic::{
    EchoConnection, Page, echo_server, hide_vip, tunnel_end, udp_server, web_server,
};
use kodo_tests_lab::{Cluster, DIRECTORS, OperatorDir, PAIR, Scenario, boot_json, find_named};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(40);
const GROUP: &str = "director";
const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
/// IPVS has a table of its own, and health checks have a process.
const MEMORY_MB: u32 = 160;

/// The example, and a balancer for each way to forward. With only one server, a node that does not
/// know a connection would still find the right one.
const THREE_WAYS: Cluster = DIRECTORS.with(&[(
    "[[group]]",
    r#"[[balancer]]
name = "nat"
vip = "outside"
port = 7001
server = [{ address = "10.1.0.31" }, { address = "10.1.0.32:7000" }]

[[balancer]]
name = "direct"
vip = "outside"
port = 7002
forward = "direct"
server = [{ address = "192.168.0.41" }, { address = "192.168.0.42" }]

[[balancer]]
name = "tunnel"
vip = "outside"
port = 7003
forward = "tunnel"
server = [{ address = "192.168.0.41" }, { address = "192.168.0.42" }]

[[group]]"#,
)]);

/// The example with IPv6, a service of the nodes, and a balancer for each fault.
const MANY_EDITS: [(&str, &str); 6] = [
    ("\"192.168.0.18/24\"", "\"192.168.0.18/24\", \"fd00::18/64\""),
    ("\"192.168.0.19/24\"", "\"192.168.0.19/24\", \"fd00::19/64\""),
    ("\"10.1.0.11/24\"", "\"10.1.0.11/24\", \"fd01::11/64\""),
    ("\"10.1.0.12/24\"", "\"10.1.0.12/24\", \"fd01::12/64\""),
    (
        "[\"inside\", \"outside\"]",
        "[\"sorry\", \"inside\", \"inside6\", \"outside\", \"outside6\"]",
    ),
    (
        "[[group]]",
        r#"[[vip]]
name = "outside6"
address = "fd00::33/64"

[[vip]]
name = "inside6"
address = "fd01::1/64"

[[service]]
name = "sorry"
kind = "builtin"
port = 8080

[[balancer]]
name = "weighted"
vip = "outside"
port = 7001
schedule = "wrr"
server = [{ address = "10.1.0.31:7000", weight = 1 }, { address = "10.1.0.32:7000" }]

[[balancer]]
name = "direct"
vip = "outside"
port = 7002
forward = "direct"
server = [{ address = "192.168.0.41" }]

[[balancer]]
name = "sticky"
vip = "outside"
port = [7004, 7005]
schedule = "rr"
sticky = "5min"
server = [{ address = "10.1.0.31" }, { address = "10.1.0.32" }]

[[balancer]]
name = "datagrams"
vip = "outside"
port = 7006
protocol = "udp"
server = [{ address = "10.1.0.31" }, { address = "10.1.0.32" }]

[[balancer]]
name = "shop"
vip = "outside"
port = 7007
emergency = "sorry"
server = [{ address = "10.1.0.31:80" }]

[[balancer]]
name = "six"
vip = "outside6"
port = 7000
server = [{ address = "fd01::31" }]

[[group]]"#,
    ),
];
const MANY_BALANCERS: Cluster = DIRECTORS.with(&MANY_EDITS);

fn vip(port: u16) -> SocketAddr {
    (VIP, port).into()
}

/// The lab's own servers for the example's balancers.
fn add_lab_servers(options: &mut Options) {
    let server = |last| RealServer {
        address: [10, 1, 0, last].into(),
        vips: [].into(),
        ports: [(80, Protocol::Http), (21, Protocol::Ftp)].into(),
    };
    options.servers = vec![server(21), server(22)];
    options.ftp = Some(vip(21));
}

/// A pair that is off, and a client on its outer LAN; `None` if the test must be skipped.
fn powered_off_pair(cluster: Cluster, servers: fn(&mut Options)) -> Option<(Scenario, Host)> {
    if let Some(reason) = hosts::skip_reason() {
        kodo_tests_support::skip::skip(reason);
        return None;
    }
    let scenario = Scenario::powered_off(cluster, |options| {
        options.memory_mb = MEMORY_MB;
        options.probe.balanced = true;
        options.probe.every = Duration::from_millis(100);
        servers(options);
    });
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24", "fd00::50/64"]);
    Some((scenario, client))
}

/// A host behind NAT.
fn inner_host(scenario: &Scenario, name: &str, number: u8) -> Host {
    let addresses = [format!("10.1.0.{number}/24"), format!("fd01::{number}/64")];
    let host = Host::join(&scenario.lab, "lan2", name, &[&addresses[0], &addresses[1]]);
    host.ip("route add default via 10.1.0.1");
    host.ip("route add default via fd01::1");
    host
}

/// A host that answers clients directly.
fn outer_host(scenario: &Scenario, name: &str, address: &str) -> Host {
    let host = Host::join(&scenario.lab, "lan", name, &[address]);
    hide_vip(&host, VIP);
    host
}

/// The number of open connections that a node knows, once it has the whole table.
fn synced_connections(status: &Value, node: &str) -> Option<u64> {
    let table = &find_named(&status["nodes"], node)?["table"];
    table["connections"].as_u64().filter(|_| table["complete"] == true)
}

/// Waits until a node knows exactly so many connections. The lab's client pauses meanwhile.
fn wait_connections(scenario: &Scenario, node: &str, count: usize) {
    scenario.lab.pause_probes(true);
    scenario.wait_status(node, &format!("a table of {count} connections"), SOON, |status| {
        (synced_connections(status, node)? == count as u64).then_some(())
    });
    scenario.lab.pause_probes(false);
}

/// Waits until a node reports this state for a server. Returns the server's entry.
fn wait_server_state(
    scenario: &Scenario,
    node: &str,
    balancer: &str,
    address: &str,
    state: &str,
) -> Value {
    scenario.wait_status(node, &format!("{address} of {balancer} {state}"), SOON, |status| {
        let mut servers = find_named(&status["balancers"], balancer)?["servers"].as_array()?.iter();
        let has_address =
            |value: &Value| value["address"].as_str().is_some_and(|text| text.starts_with(address));
        servers.find(|server| has_address(server) && server["state"] == state).cloned()
    })
}

/// Downloads a file through the balancer by passive and by active FTP.
fn assert_ftp_downloads(scenario: &Scenario) {
    for mode in [FtpMode::Passive, FtpMode::Active] {
        let dialogue = scenario.lab.ftp(mode).unwrap_or_else(|error| panic!("{mode:?}:\n{error}"));
        assert!(dialogue.contains("\nserver"), "{dialogue}");
    }
}

#[test]
#[ignore = "boots machines, in CI"]
fn connections_survive_failovers_by_nat_direct_routing_and_tunnel() {
    const EACH: usize = 100;
    const PORTS: [u16; 3] = [7001, 7002, 7003];
    let Some((scenario, client)) = powered_off_pair(THREE_WAYS, add_lab_servers) else { return };
    let _inner = [("a", 31, 7001), ("b", 32, 7000)].map(|(name, number, port)| {
        let host = inner_host(&scenario, name, number);
        (echo_server(&host, port, name), host)
    });
    let outer = [("c", "192.168.0.41/24"), ("d", "192.168.0.42/24")].map(|(name, address)| {
        let host = outer_host(&scenario, name, address);
        (tunnel_end(&host, VIP), [7002, 7003].map(|port| echo_server(&host, port, name)), host)
    });
    let scenario = scenario.boot_and_settle();
    let (first, second) = scenario.wait_roles(SOON);
    assert_ftp_downloads(&scenario);

    let mut old = PORTS.map(|port| EchoConnection::open(&client, vip(port), EACH));
    // Sorted, so that taking the servers in turn again cannot look like survival.
    old.iter_mut().for_each(|all| all.sort_by(|one, other| one.server.cmp(&other.server)));
    assert_eq!(
        old.each_ref().map(|all| [&*all[0].server, &*all[EACH - 1].server].concat()),
        ["ab", "cd", "cd"]
    );
    old[2][0].exchange(30_000).expect("full-size packets pass the tunnel");
    let ((_, longest), ..) = &outer[0];
    assert_eq!(longest.load(Relaxed), 1500);
    let mut all_work = |after: &str| {
        assert_eq!(
            old.each_mut().map(|connections| EchoConnection::count_working(connections)),
            [EACH; 3],
            "after {after}"
        );
        PORTS.into_iter().for_each(|port| drop(EchoConnection::open(&client, vip(port), 2)));
    };

    // Before the moves: a client that gives up during one leaves a half-open connection.
    wait_connections(&scenario, &second, 3 * EACH);
    scenario.wait_served_by(&first, SOON);
    for (from, to) in [(&first, &second), (&second, &first)] {
        scenario.move_group(GROUP, from, to, SOON);
        all_work(&format!("a move to {to}"));
        scenario.wait_settled();
    }

    scenario.cut_power(&first, &second, SOON);
    all_work("a power loss");

    // The connections are silent from here on, so the kernel does not send them again.
    scenario.restore_power(&first);
    scenario.cut_power(&second, &first, SOON);
    all_work("a power loss just after the standby rebooted");
    assert_ftp_downloads(&scenario);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn example_serves_curl_from_vsftpd_before_and_after_a_failover() {
    if Command::new("vsftpd").arg("-v").output().is_err() {
        return kodo_tests_support::skip::skip("vsftpd is not installed");
    }
    let Some((scenario, client)) =
        powered_off_pair(DIRECTORS.with(&[("[watchdog]", "[filter]\n[watchdog]")]), |_| {})
    else {
        return;
    };
    let _servers = [("one", 21), ("two", 22)].map(|(name, number)| {
        let host = inner_host(&scenario, name, number);
        let home = tempfile::tempdir().expect("a home");
        std::fs::set_permissions(&home, PermissionsExt::from_mode(0o755)).expect("a mode");
        std::fs::write(home.path().join("name"), name).expect("a file");
        // vsftpd needs a file, also if all its settings are arguments.
        let empty = home.path().join("empty.conf");
        std::fs::write(&empty, "").expect("a file");
        let root = home.path().display();
        let settings = format!(
            "listen=YES anonymous_enable=YES ftp_username=daemon connect_from_port_20=YES \
             seccomp_sandbox=NO anon_root={root} secure_chroot_dir={root}"
        );
        let settings = settings.split(' ').map(|setting| format!("-o{setting}"));
        let ftp = host.start(Command::new("vsftpd").arg(empty).args(settings));
        (ftp, web_server(&host, 80, name), host, home)
    });
    let scenario = scenario.boot_and_settle();
    let curl = |words: &str| {
        let mut curl = Command::new("curl");
        let done =
            client.run(curl.args(["-qsSv", "-m15", "--noproxy", "*"]).args(words.split(' ')));
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).expect("a name")
    };
    let both_serve = || {
        scenario.lab.pause_probes(true);
        scenario
            .wait_for("the lab's last request", SOON, |lab| lab.client().is_idle().then_some(()));
        let mut pages = [(); 3].map(|()| curl("http://192.168.0.33/"));
        pages.sort();
        assert_eq!(pages, ["one", "one", "two"], "by their weights");
        scenario.lab.pause_probes(false);
        for mode in ["--epsv", "--disable-epsv", "-P-", "-P- --disable-eprt"] {
            let mut files = [(); 2].map(|()| curl(&format!("{mode} ftp://192.168.0.33/name")));
            files.sort();
            assert_eq!(files, ["one", "two"], "{mode}");
        }
    };
    both_serve();
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.cut_power(&active, &standby, SOON);
    both_serve();
    scenario.end();
}

#[test]
#[ignore = "long"]
fn servers_die_are_drained_and_change_their_weights() {
    let Some((scenario, client)) = powered_off_pair(MANY_BALANCERS, add_lab_servers) else {
        return;
    };
    let inner = [("a", 31), ("b", 32)].map(|(name, n)| (name, inner_host(&scenario, name, n)));
    let direct = outer_host(&scenario, "direct", "192.168.0.41/24");
    let _direct = echo_server(&direct, 7002, "direct");
    let _echoes = [7000, 7004, 7005]
        .map(|port| inner.each_ref().map(|(name, host)| echo_server(host, port, name)));
    let start_udp = || inner.each_ref().map(|(name, host)| (*name, udp_server(host, 7006, name)));
    let mut udp = Vec::from(start_udp());
    let shop = web_server(&inner[0].1, 80, "shop");
    let scenario = scenario.boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    let pair =
        RunningPair { scenario: &scenario, client: &client, active: &active, standby: &standby };

    let six = EchoConnection::open(&client, "[fd00::33]:7000".parse().expect("an address"), 5);
    pair.udp_server_dies(|dead| udp.retain(|(name, _)| *name != dead));
    drop(udp);
    for (name, _) in &inner {
        wait_server_state(&scenario, &active, "datagrams", address_of(name), "down");
    }
    let _udp = start_udp();
    pair.emergency_server_answers(|| drop(shop));
    let _shop = web_server(&inner[0].1, 80, "shop");
    pair.tcp_server_dies();
    scenario.wait_settled();
    pair.weights_change();
    pair.drained_server_stays_drained(six);
    scenario.restore_power(&active);
    RunningPair { active: &standby, standby: &active, ..pair }.server_answers_arp(&direct);
    scenario.end();
}

/// The running pair of [`MANY_BALANCERS`].
#[derive(Clone, Copy)]
struct RunningPair<'a> {
    scenario: &'a Scenario,
    client: &'a Host,
    active: &'a str,
    standby: &'a str,
}

fn address_of(server: &str) -> &'static str {
    if server == "a" { "10.1.0.31" } else { "10.1.0.32" }
}

impl RunningPair<'_> {
    /// The servers of so many new connections, sorted.
    fn servers(&self, port: u16, count: usize) -> String {
        let opened = EchoConnection::open(self.client, vip(port), count);
        let mut names: Vec<String> =
            opened.into_iter().map(|connection| connection.server).collect();
        names.sort();
        names.concat()
    }

    /// `kill` stops the server of a name.
    fn udp_server_dies(&self, kill: impl FnOnce(&str)) {
        let socket = self.client.enter(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
        socket.set_read_timeout(Some(Duration::from_millis(500))).expect("a timeout");
        let ask = || {
            let mut name = [0];
            socket.send_to(b"?", vip(7006)).and_then(|_| socket.recv(&mut name)).ok()?;
            Some(if name == *b"a" { "a" } else { "b" })
        };
        let first = ask().expect("an answer");
        kill(first);
        wait_server_state(self.scenario, self.active, "datagrams", address_of(first), "down");
        self.scenario
            .wait_for("the other UDP server", SOON, |_| ask().filter(|server| *server != first));
    }

    fn emergency_server_answers(&self, kill: impl FnOnce()) {
        let page = || Page::fetch(self.client, vip(7007), "/", "").expect("a page");
        assert_eq!(page().body, "shop");
        kill();
        wait_server_state(self.scenario, self.active, "shop", "10.1.0.31", "down");
        assert_eq!(page().header("x-kodo-node"), Some(self.active));
    }

    /// Cuts a server's cable. Its clients are reset, and new ones get the other server.
    fn tcp_server_dies(&self) {
        let dead = self.servers(7004, 1);
        let address = address_of(&dead);
        let cable = format!("lan2-{dead}");
        let mut old = EchoConnection::open(self.client, vip(7001), 2);
        old.sort_by_key(|connection| connection.server == dead);
        let other = old[0].server.clone();
        let before = self.scenario.now();
        self.scenario.cut(&[&cable]);
        for node in [self.active, self.standby] {
            assert_ne!(
                wait_server_state(self.scenario, node, "weighted", address, "down")["reason"],
                ""
            );
            wait_server_state(self.scenario, node, "sticky", address, "down");
        }
        self.scenario.wait_log(self.active, &format!("{address}:7000 is down"), before, SOON);
        assert!(self.scenario.kodo(&["balancer"]).text.contains("DOWN"));
        old[0].exchange(1).expect("the other server's client notices nothing");
        assert_eq!(
            old[1].exchange(1).map_err(|error| error.kind()),
            Err(ErrorKind::ConnectionReset)
        );
        assert_eq!(self.servers(7001, 4), other.repeat(4));
        assert_eq!(self.servers(7004, 1), other, "the sticky client");
        self.scenario.heal(&[&cable]);
    }

    /// Applies new weights. New connections follow them, and old ones survive.
    fn weights_change(&self) {
        const WORDS: [(&str, &str); 7] = {
            let [a, b, c, d, e, f] = MANY_EDITS;
            [a, b, c, d, e, f, ("weight = 1 }", "weight = 3 }")]
        };
        let mut old = EchoConnection::open(self.client, vip(7001), 8);
        assert_eq!(self.servers(7001, 4), "aabb");
        let file = OperatorDir::new("weights", MANY_BALANCERS).write_cluster_file(&WORDS, "");
        assert_eq!(OperatorDir::kodo(self.scenario, &["apply", "--yes"], &file).code, 0);
        self.scenario.set_active_file(&file);
        assert_eq!(self.servers(7001, 8), "aaaaaabb");
        assert_eq!(EchoConnection::count_working(&mut old), 8);
    }

    /// Powers the active node off. The further connections must survive that.
    fn drained_server_stays_drained(&self, mut further: Vec<EchoConnection>) {
        let mut old = EchoConnection::open(self.client, vip(7004), 1);
        let first = old[0].server.clone();
        let other = if first == "a" { "b" } else { "a" };
        let all_ports = || self.servers(7005, 2) + &self.servers(7004, 2);
        assert_eq!(all_ports(), first.repeat(4), "one server on all ports");
        assert_eq!(self.scenario.kodo(&["balancer", "drain", address_of(&first)]).code, 0);
        wait_server_state(self.scenario, self.active, "sticky", address_of(&first), "drained");
        assert_eq!(all_ports(), other.repeat(4));

        old.append(&mut further);
        // The sum of all would be too high: the kernel does not send a reset by a server.
        self.scenario.wait_for("the newest connection on the standby", SOON, |_| {
            let entry = wait_server_state(
                self.scenario,
                self.standby,
                "sticky",
                address_of(&first),
                "drained",
            );
            (entry["connections"] == 1).then_some(())
        });
        self.scenario.cut_power(self.active, self.standby, SOON);
        assert_eq!(
            EchoConnection::count_working(&mut old),
            old.len(),
            "a drained server keeps its connections"
        );
        assert_eq!(self.servers(7001, 4), other.repeat(4), "still drained");
        assert_eq!(self.scenario.kodo(&["balancer", "enable", address_of(&first)]).code, 0);
        wait_server_state(self.scenario, self.standby, "weighted", address_of(&first), "up");
        assert!(self.servers(7001, 4).contains(&first));
    }

    /// Lets a real server answer ARP for the VIP during a failover. The new active node must report
    /// it.
    fn server_answers_arp(&self, server: &Host) {
        const NAME: &str = "192.168.0.41";
        let before = self.scenario.now();
        server.sysctl("ipv4/conf/all/arp_ignore", "0");
        self.scenario.simulate(&format!("--fail {}", self.active));
        self.scenario.lab.power_off(self.active).expect("power");
        println!("{}", self.scenario.wait_log(self.standby, NAME, before, SOON));
        self.scenario.wait_status(self.standby, "the server that answers ARP", SOON, |status| {
            let mut texts = status.as_object()?.iter().filter(|(key, _)| *key != "balancers");
            texts.any(|(_, value)| value.to_string().contains(NAME)).then_some(())
        });
        server.sysctl("ipv4/conf/all/arp_ignore", "1");
        self.scenario.wait_served_by(self.standby, SOON);
    }
}

#[test]
#[ignore = "boots machines, in CI"]
fn only_images_that_need_them_have_ipvs_and_haproxy() {
    let has = |cluster, text: &str| {
        let boot = kodo_qemu::BootDescription::read(&boot_json(cluster)).expect("a boot.json");
        let node = boot.nodes.values().next().expect("a node");
        let archive = std::fs::read(&node.pvh.as_ref().expect("a plain form").initrd);
        let archive = archive.expect("the archive");
        String::from_utf8_lossy(&archive).contains(text)
    };
    for (file, user) in [("/ip_vs.ko", THREE_WAYS), ("usr/sbin/haproxy\0", super::proxy::SHOP)] {
        assert_eq!([has(user, file), has(PAIR, file)], [true, false], "{file}");
    }
}
