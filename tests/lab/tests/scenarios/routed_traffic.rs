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
use kodo_tests_lab::site::{Monitor, WEBHOOK};
use kodo_tests_lab::traffic::{Echo, Running, echo_server, hide_vip, line};
use kodo_tests_lab::{Desk, GROUP, PAIR, Story, Told, Variant};

const SOON: Duration = Duration::from_secs(60);
/// Two failed health checks with their intervals, the comparison between the nodes, and a failover.
const GIVES_WAY: Duration = Duration::from_millis(2 * (1000 + 1000) + 1500 + 2000);

/// A TCP proxy, and hardened sessions: that of node2 without BFD.
const PROXIED: Variant = &[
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
const DIRECTORS: Variant = &[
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

struct Site {
    story: Story,
    variant: Variant,
    router: Router,
    monitor: Monitor,
    client: Host,
    server: Host,
    _echoes: [Running; 2],
}

impl Site {
    fn start(variants: &[Variant], start: impl FnOnce(&mut Router, &Story)) -> Option<Site> {
        if let Some(reason) = router::obstacle() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let variant = &*variants.concat().leak();
        let cluster = PAIR.with(variant).serving(&[]);
        let story =
            Story::dark_from(cluster, router::behind(kodo_tests_lab::read(cluster)), |options| {
                options.memory_mb = 256;
            });
        let mut router = Router::join(&story.lab);
        let monitor = Monitor::join(&story);
        router.host.ip("address add 10.9.0.254/24 dev eth0");
        start(&mut router, &story);
        let server = Host::join(
            &story.lab,
            "lan",
            "server",
            &["192.168.0.21/24", "192.168.0.22/24", "192.168.0.23/24"],
        );
        hide_vip(&server, VIP.parse().expect("an address"));
        server.ip("route add default via 192.168.0.254");
        let client = Host::join(&story.lab, "lan", "remote", &["10.9.0.1/24"]);
        client.ip("route add default via 10.9.0.254");
        Some(Site {
            _echoes: [7, 9].map(|port| echo_server(&server, port, "server")),
            variant,
            story: story.up(),
            router,
            monitor,
            client,
            server,
        })
    }

    /// Cuts a node off from the servers for as long as clients fail, and sees that all nodes report
    /// it.
    fn cut_off(&self, node: &str, port: u16) {
        let Site { story, client, server, monitor, .. } = self;
        let failed_at = Arc::new(Mutex::new(None));
        let clients: Vec<_> = (0..4)
            .map(|_| {
                let failed_at = Arc::clone(&failed_at);
                Running::on(client, move || {
                    let began = Instant::now();
                    let patience = Duration::from_millis(900);
                    let stream = std::net::TcpStream::connect_timeout(&vip(port), patience);
                    if stream
                        .and_then(|stream| {
                            stream
                                .set_read_timeout(Some(patience))
                                .and_then(|()| line(&mut std::io::BufReader::new(stream)))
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
        for asked in story.nodes() {
            story.status(&asked, "the problem", SOON, |status| {
                status["concerns"]
                    .to_string()
                    .contains(&format!("{node} reaches no server"))
                    .then_some(())
            });
        }
        story.waits("the alert", SOON, |_| {
            monitor.kinds().contains(&"no-server".to_owned()).then_some(())
        });
        story.watch(GIVES_WAY);
        drop(clients);
        let failed_for = failed_at
            .lock()
            .expect("no panic")
            .expect("a failure")
            .saturating_duration_since(began);
        println!("{node} cut off from its servers: clients failed for {failed_for:?}");
        assert!(failed_for < GIVES_WAY && story.kodo(&["status"]).code == 1);
        server.ip(&format!("route del blackhole {address}"));
        story.settled();
    }

    fn apply(&self, changes: Variant) -> Told {
        let file = Desk::new(&format!("routed-{}", self.variant.len()), PAIR)
            .file([self.variant, changes].concat().leak(), "");
        Desk::kodo(&self.story, &["apply", "--yes"], &file)
    }

    fn end(self) {
        self.story.measured();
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
    let start = |router: &mut Router, story: &Story| {
        router.start(&story.lab, "neighbor kodo ttl-security hops 1");
    };
    let started = Site::start(&[ROUTED, PROXIED], start);
    let Some(site @ Site { story, router, client, monitor, .. }) = &started else { return };
    let mut changes = router
        .host
        .start(Command::new("ip").args(["-4", "monitor", "route"]).stdout(Stdio::piped()));
    let before = story.now();
    let mut open = Vec::new();
    for (node, address) in [("node2", "192.168.0.19"), ("node1", "192.168.0.18")].repeat(10) {
        open = Echo::open(client, vip(8), 4);
        assert_eq!(story.kodo(&["move", "--once", GROUP, node]).code, 0);
        story.waits("one route", SOON, |_| (router.announcers() == [address]).then_some(()));
        assert_eq!(Echo::working(&mut open), 4, "the move has ended connections");
    }
    story.waits("the end of the old sessions", SOON, |_| (site.sessions() == 0).then_some(()));
    drop(open);
    let is_bfd = |data: &&[u8]| {
        data[12..14] == [8, 0] && data[23] == 17 && data[36..38] == 4784_u16.to_be_bytes()
    };
    let frames = story.lab.wire().frames("lan-node1", before.at);
    let mut bfd = frames
        .iter()
        .filter(|frame| *frame.from == *"node1")
        .map(|frame| &frame.data[..])
        .filter(is_bfd)
        .peekable();
    assert!(bfd.peek().is_some() && bfd.all(|data| data[34] >= 0xc0), "BFD's source port");

    story.reboot("node1");
    story.waits("the notice", SOON, |_| {
        monitor.kinds().contains(&"node-left".to_owned()).then_some(())
    });
    story.settled();
    assert_eq!(monitor.problems(), [""; 0], "planned work pages nobody");

    let wrong = site.apply(&[("peer = \"192.168.0.254", "peer = \"192.168.0.99")]);
    assert!(wrong.code == 1 && wrong.text.contains("the change was undone"));
    let mut text = String::new();
    changes
        .0
        .kill()
        .and_then(|()| changes.0.stdout.take().expect("a pipe").read_to_string(&mut text))
        .expect("its output");
    assert!(text.matches(VIP).count() >= 20 && !text.contains(&format!("Deleted {VIP}")), "{text}");

    let more: Variant = &[("80/32\"]", "80/32\", \"203.0.113.82/32\"]"), ("\"30s\",", "\"21s\",")];
    assert_eq!(site.apply(more).code, 0);
    let added = SocketAddr::from(([203, 0, 113, 82], 80));
    story.waits("the added address", SOON, |_| {
        client.enter(|| std::net::TcpStream::connect_timeout(&added, Duration::from_secs(1))).ok()
    });
    story.settled();
    assert_eq!(story.kodo(&["move", "--once", GROUP, "node2"]).code, 0);
    story.waits("one route", SOON, |_| (router.announcers() == ["192.168.0.19"]).then_some(()));
    site.cut_off("node2", 8);
    started.into_iter().for_each(Site::end);
}

#[test]
#[ignore = "long"]
fn directors_behind_bird_serve_a_small_mtu_and_give_way_without_servers() {
    let start =
        |router: &mut Router, story: &Story| router.start_bird(&story.lab, "ttl security on;");
    let started = Site::start(&[ROUTED, PROXIED, DIRECTORS], start);
    let Some(site @ Site { story, router, client, .. }) = &started else { return };
    story.waits("both routes", SOON, |_| (router.next_hops() == 2).then_some(()));
    // The router would send its own errors to the right node.
    let tunnel = Host::join(&story.lab, "lan", "tunnel", &["192.168.0.253/24", "10.9.0.253/24"]);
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
                Echo::open(client, vip(port), 1)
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
    let mut open = Echo::open(client, vip(7), 20);
    site.server.ip("address add 192.168.0.20/32 dev eth0");
    assert_eq!(
        site.apply(&[(
            "{ address = \"192.168.0.22\" }",
            "{ address = \"192.168.0.22\" }, { address = \"192.168.0.20\" }",
        )])
        .code,
        0
    );
    story.settled();
    assert_eq!(Echo::working(&mut open), 20);
    site.cut_off("node2", 7);
    assert_eq!(router.next_hops(), 2);
    started.into_iter().for_each(Site::end);
}
