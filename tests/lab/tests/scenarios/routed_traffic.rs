//! Routed VIPs with clients, and with real servers that a node can lose.
//!
//! Concerns: `bgp` `src/bird` `engine/servers`

use std::io::Read as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::router::{self, ROUTED, Router, VIP};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, hide_vip, read_line};
use kodo_tests_lab::{FileEdits, GROUP, KodoOutput, OperatorDir, PAIR, Scenario};

const SOON: Duration = Duration::from_secs(60);
/// Two failed health checks with their intervals, the comparison between the nodes, and a failover.
const FAILOVER_TIME: Duration = Duration::from_millis(2 * (1000 + 1000) + 1500 + 2000);

/// A TCP proxy, and hardened sessions: that of node2 without BFD.
const PROXIED: FileEdits = &[
    ("node1\"\nbgp = [{", "node1\"\nbgp = [{ ttl_security = true, multihop = 1,"),
    (
        "node2\"\nbgp = [{",
        "node2\"\nbgp = [{ ttl_security = true, bfd = false, hold_time = \"30s\",",
    ),
    ("bfd = \"100ms\"", "bfd = \"1s\""),
    (
        "[watchdog]",
        r#"[[proxy]]
name = "echo"
vip = "vip"
protocol = "tcp"
port = 8
route = [{ server = [{ address = "192.168.0.21:7" }], probe = { interval = "1s", timeout = "1s" } }]

[watchdog]"#,
    ),
    WEBHOOK,
];

/// Both nodes are active, with a balancer too, and without BFD.
const DIRECTORS: FileEdits = &[
    ("node1\"\nbgp = [{", "node1\"\nbgp = [{ bfd = false,"),
    ("prefer = [\"node1\", \"node2\"]", "clones = \"all\""),
    ("failback =", "# failback ="),
    (
        "[[proxy]]",
        r#"[[balancer]]
name = "direct"
vip = "vip"
port = 7
forward = "direct"
schedule = "mh"
probe = { interval = "1s", timeout = "1s" }
server = [{ address = "192.168.0.21" }, { address = "192.168.0.22" }, { address = "192.168.0.23" }]

[[balancer]]
name = "marked"
vip = "vip"
port = [9, 10]
forward = "direct"
schedule = "mh"
probe = { interval = "1s", timeout = "1s" }
server = [{ address = "192.168.0.21" }]

[[proxy]]"#,
    ),
];

fn vip(port: u16) -> SocketAddr {
    SocketAddr::new(VIP.parse().expect("an address"), port)
}

struct Fixture {
    scenario: Scenario,
    variant: FileEdits,
    router: Router,
    monitor: AlertReceiver,
    client: Host,
    server: Host,
    _echoes: [LoopThread; 2],
}

impl Fixture {
    fn start(
        variants: &[FileEdits],
        start: impl FnOnce(&mut Router, &Scenario),
    ) -> Option<Fixture> {
        if let Some(reason) = router::skip_reason() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let variant = &*variants.concat().leak();
        let cluster = PAIR.with(variant).with_ports(&[]);
        let scenario = Scenario::powered_off_from(
            cluster,
            router::behind_router(kodo_tests_lab::read_boot(cluster)),
            |options| {
                options.memory_mb = 256;
            },
        );
        let mut router = Router::join(&scenario.lab);
        let monitor = AlertReceiver::join(&scenario);
        router.host.ip("address add 10.9.0.254/24 dev eth0");
        start(&mut router, &scenario);
        let server = Host::join(
            &scenario.lab,
            "lan",
            "server",
            &["192.168.0.21/24", "192.168.0.22/24", "192.168.0.23/24"],
        );
        hide_vip(&server, VIP.parse().expect("an address"));
        server.ip("route add default via 192.168.0.254");
        let client = Host::join(&scenario.lab, "lan", "remote", &["10.9.0.1/24"]);
        client.ip("route add default via 10.9.0.254");
        Some(Fixture {
            _echoes: [7, 9].map(|port| echo_server(&server, port, "server")),
            variant,
            scenario: scenario.boot_and_settle(),
            router,
            monitor,
            client,
            server,
        })
    }

    /// Cuts a node off from the servers for as long as clients fail, and sees that all nodes report
    /// it.
    fn cut_off(&self, node: &str, port: u16) {
        let Fixture { scenario, client, server, monitor, .. } = self;
        let failed_at = Arc::new(Mutex::new(None));
        let clients: Vec<_> = (0..4)
            .map(|_| {
                let failed_at = Arc::clone(&failed_at);
                LoopThread::on(client, move || {
                    let began = Instant::now();
                    let timeout = Duration::from_millis(900);
                    let stream = std::net::TcpStream::connect_timeout(&vip(port), timeout);
                    if stream
                        .and_then(|stream| {
                            stream
                                .set_read_timeout(Some(timeout))
                                .and_then(|()| read_line(&mut std::io::BufReader::new(stream)))
                        })
                        .is_err()
                    {
                        *failed_at.lock().expect("no panic") = Some(began);
                    }
                    std::thread::sleep(Duration::from_millis(100));
                })
            })
            .collect();
        let address = if node == "node1" { "192.168.0.18" } else { "192.168.0.19" };
        let began = Instant::now();
        server.ip(&format!("route add blackhole {address}"));
        for asked in scenario.nodes() {
            scenario.wait_status(&asked, "the problem", SOON, |status| {
                status["concerns"]
                    .to_string()
                    .contains(&format!("{node} reaches no server"))
                    .then_some(())
            });
        }
        scenario.wait_for("the alert", SOON, |_| {
            monitor.kinds().contains(&"no-server".to_owned()).then_some(())
        });
        scenario.run_for(FAILOVER_TIME);
        drop(clients);
        let failed_for = failed_at
            .lock()
            .expect("no panic")
            .expect("a failure")
            .saturating_duration_since(began);
        println!("{node} cut off from its servers: clients failed for {failed_for:?}");
        assert!(failed_for < FAILOVER_TIME && scenario.kodo(&["status"]).code == 1);
        server.ip(&format!("route del blackhole {address}"));
        scenario.wait_settled();
    }

    fn apply(&self, changes: FileEdits) -> KodoOutput {
        let file = OperatorDir::new(&format!("routed-{}", self.variant.len()), PAIR)
            .write_cluster_file([self.variant, changes].concat().leak(), "");
        OperatorDir::kodo(&self.scenario, &["apply", "--yes"], &file)
    }

    fn end(self) {
        self.scenario.end_unchecked();
    }

    /// The connections that the server has open.
    fn sessions(&self) -> usize {
        let listed = self.server.run(Command::new("ss").args([
            "-Htn",
            "state",
            "established",
            "sport",
            "7",
        ]));
        String::from_utf8_lossy(&listed.stdout).lines().count()
    }
}

#[test]
#[ignore = "long"]
fn proxy_keeps_its_route_through_moves_changes_and_the_loss_of_its_servers() {
    let start = |router: &mut Router, scenario: &Scenario| {
        router.start(&scenario.lab, "neighbor kodo ttl-security hops 1");
    };
    let started = Fixture::start(&[ROUTED, PROXIED], start);
    let Some(fixture @ Fixture { scenario, router, client, monitor, .. }) = &started else {
        return;
    };
    let mut changes = router
        .host
        .start(Command::new("ip").args(["-4", "monitor", "route"]).stdout(Stdio::piped()));
    let before = scenario.now();
    let mut open = Vec::new();
    for (node, address) in [("node2", "192.168.0.19"), ("node1", "192.168.0.18")].repeat(10) {
        open = EchoConnection::open(client, vip(8), 4);
        assert_eq!(scenario.kodo(&["move", "--once", GROUP, node]).code, 0);
        scenario.wait_for("one route", SOON, |_| (router.announcers() == [address]).then_some(()));
        assert_eq!(EchoConnection::count_working(&mut open), 4, "the move has ended connections");
    }
    scenario
        .wait_for("the end of the old sessions", SOON, |_| (fixture.sessions() == 0).then_some(()));
    drop(open);
    // IPv4 and UDP, to the port of multihop BFD. Source ports must be from 49152 (0xc000) on.
    let is_bfd = |data: &&[u8]| {
        data[12..14] == [8, 0] && data[23] == 17 && data[36..38] == 4784_u16.to_be_bytes()
    };
    let frames = scenario.lab.wire().frames("lan-node1", before.at);
    let mut bfd = frames
        .iter()
        .filter(|frame| *frame.from == *"node1")
        .map(|frame| &frame.data[..])
        .filter(is_bfd)
        .peekable();
    assert!(bfd.peek().is_some() && bfd.all(|data| data[34] >= 0xc0), "BFD's source port");

    scenario.reboot("node1");
    scenario.wait_for("the notice", SOON, |_| {
        monitor.kinds().contains(&"node-left".to_owned()).then_some(())
    });
    scenario.wait_settled();
    assert_eq!(monitor.problems(), [""; 0], "planned work pages nobody");

    let wrong = fixture.apply(&[("peer = \"192.168.0.254", "peer = \"192.168.0.99")]);
    assert!(wrong.code == 1 && wrong.text.contains("the change was undone"));
    let mut text = String::new();
    changes
        .0
        .kill()
        .and_then(|()| changes.0.stdout.take().expect("a pipe").read_to_string(&mut text))
        .expect("its output");
    assert!(text.matches(VIP).count() >= 20 && !text.contains(&format!("Deleted {VIP}")), "{text}");

    let more: FileEdits =
        &[("80/32\"]", "80/32\", \"203.0.113.82/32\"]"), ("\"30s\",", "\"21s\",")];
    assert_eq!(fixture.apply(more).code, 0);
    let added = SocketAddr::from(([203, 0, 113, 82], 80));
    scenario.wait_for("the added address", SOON, |_| {
        client.enter(|| std::net::TcpStream::connect_timeout(&added, Duration::from_secs(1))).ok()
    });
    scenario.wait_settled();
    assert_eq!(scenario.kodo(&["move", "--once", GROUP, "node2"]).code, 0);
    scenario
        .wait_for("one route", SOON, |_| (router.announcers() == ["192.168.0.19"]).then_some(()));
    fixture.cut_off("node2", 8);
    started.into_iter().for_each(Fixture::end);
}

#[test]
#[ignore = "long"]
fn directors_behind_bird_serve_a_small_mtu_and_give_way_without_servers() {
    let start = |router: &mut Router, scenario: &Scenario| {
        router.start_bird(&scenario.lab, "ttl security on;");
    };
    let started = Fixture::start(&[ROUTED, PROXIED, DIRECTORS], start);
    let Some(fixture @ Fixture { scenario, router, client, .. }) = &started else { return };
    scenario.wait_for("both routes", SOON, |_| (router.next_hops() == 2).then_some(()));
    // The router would send its own errors to the right node.
    let tunnel = Host::join(&scenario.lab, "lan", "tunnel", &["192.168.0.253/24", "10.9.0.253/24"]);
    tunnel.sysctl("ipv4/ip_forward", "1");
    tunnel.ip("route add default via 192.168.0.254");
    tunnel.ip("route replace 10.9.0.0/24 dev eth0 mtu lock 1300");
    router.host.ip("route replace 10.9.0.0/24 via 192.168.0.253");
    // A server remembers the MTU of each address.
    for (port, first) in [(7, 11), (8, 31), (9, 51)] {
        let mut all: Vec<_> = (first..first + 20)
            .flat_map(|last| {
                client.ip(&format!("address add 10.9.0.{last}/24 dev eth0"));
                client.ip(&format!("route replace default via 10.9.0.254 src 10.9.0.{last}"));
                EchoConnection::open(client, vip(port), 1)
            })
            .collect();
        let began = Instant::now();
        std::thread::scope(|scope| {
            for echo in &mut all {
                scope.spawn(|| echo.exchange(20_000).expect("a large answer"));
            }
        });
        println!("port {port}: 20 large answers through an MTU of 1300 in {:?}", began.elapsed());
    }
    // A new first server makes the directors add the others anew.
    let mut open = EchoConnection::open(client, vip(7), 20);
    fixture.server.ip("address add 192.168.0.20/32 dev eth0");
    assert_eq!(
        fixture
            .apply(&[(
                "{ address = \"192.168.0.22\" }",
                "{ address = \"192.168.0.22\" }, { address = \"192.168.0.20\" }",
            )])
            .code,
        0
    );
    scenario.wait_settled();
    assert_eq!(EchoConnection::count_working(&mut open), 20);
    fixture.cut_off("node2", 7);
    assert_eq!(router.next_hops(), 2);
    started.into_iter().for_each(Fixture::end);
}
