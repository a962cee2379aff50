//! A busy day: a service that is full or starved keeps its clients, and one that hangs among
//! clients still fails over.
//!
//! Concerns: `svc/check` `svc/examiner` `svc/evidence` `init/servers/probe/src`
//! Concerns: `resource/src/service`

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Daemon, Host};
use kodo_tests_lab::load::{Crowd, Requests, saturate, saturate_with};
use kodo_tests_lab::sabotage::{self, SPINS, STOPS};
use kodo_tests_lab::site::{Monitor, WEBHOOK, curl};
use kodo_tests_lab::{Cluster, Desk, GROUP, PAIR, PROXY, Story};
use rcgen::{CertificateParams, KeyPair};

const SOON: Duration = Duration::from_secs(60);
const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
const DOWNLOAD: &[u8] = b"GET /large HTTP/1.1\r\nHost: lab.test\r\n\r\n";
/// The beginnings of a request and of a TLS handshake.
const UNFINISHED: &[u8] = b"GET / HTTP/1.1\r\n";
const HELLO: &[u8] = b"\x16\x03\x01";

/// One kind of service under load.
struct Day {
    cluster: Cluster,
    service: &'static str,
    port: u16,
    /// More clients than it takes, and what they send.
    crowd: (usize, &'static [u8]),
    /// Whether the client that must stay downloads a file, or repeats a request.
    downloads: bool,
    /// The time of each kind of load.
    phase: Duration,
    /// `fall` timeouts of its health check, and an interval.
    detection: Duration,
}

/// The example pair with another service, which fails over at its first failure.
fn day(service: &str, crowd: (usize, &'static [u8]), more: &[(&'static str, &'static str)]) -> Day {
    let port = if crowd.1 == HELLO { 443 } else { 80 };
    let words = [
        WEBHOOK,
        ("kind = \"builtin\"", &*service.to_owned().leak()),
        ("port = 80\n", &*format!("port = {port}\n").leak()),
        ("migration_threshold = 3", "migration_threshold = 1"),
    ];
    Day {
        cluster: PAIR.with([&words, more].concat().leak()).serving(&[]),
        service: "web",
        port,
        crowd,
        downloads: service.contains("files"),
        phase: Duration::from_secs(30),
        detection: Duration::from_secs(3),
    }
}

/// A web server's recipe, with a large file among its pages.
fn recipe(name: &str, crowd: (usize, &'static [u8]), more: &[(&'static str, &'static str)]) -> Day {
    let files = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("busy").join(name);
    let write = |path: &str, content: &[u8]| {
        let path = files.join(path);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(path, content).expect("written");
    };
    write(if crowd.1 == HELLO { "html/large" } else { "large" }, &vec![b'x'; 4 << 20]);
    if crowd.1 == HELLO {
        let key = KeyPair::generate().expect("a key");
        let names = CertificateParams::new(["lab.test".to_owned()]).expect("a name");
        write("tls/certificate.pem", names.self_signed(&key).expect("signed").pem().as_bytes());
        write("tls/key.pem", key.serialize_pem().as_bytes());
    }
    day(&format!("recipe = \"{name}\"\nfiles = {files:?}"), crowd, more)
}

impl Day {
    fn url(&self) -> String {
        format!("{}://{VIP}/", if self.port == 443 { "https" } else { "http" })
    }

    fn run(&self) {
        self.overloaded_then(|story, client| {
            self.hang(story, client, ["node1", "node2"], STOPS, "was stopped by a signal");
            assert_eq!(story.kodo(&["cleanup", GROUP]).code, 0);
            self.hang(story, client, ["node2", "node1"], SPINS, "uses the processor");
        });
    }

    /// Boots the pair and overloads its service. `rest` then gets the pair and the clients' host.
    fn overloaded_then(&self, rest: impl FnOnce(&Story, &Host)) {
        if let Some(reason) = hosts::obstacle() {
            return kodo_tests_support::skip::skip(reason);
        }
        let boot = sabotage::boot(self.cluster, self.service);
        let story = Story::dark_from(self.cluster, boot, |options| options.memory_mb = 448);
        let addresses = ["192.168.0.50", STOPS, SPINS].map(|address| format!("{address}/24"));
        let client = Host::join(
            &story.lab,
            "lan",
            "browser",
            &addresses.each_ref().map(|address| &**address),
        );
        client.sysctl("ipv4/tcp_rmem", "4096 32768 32768");
        let monitor = Monitor::join(&story);
        let story = story.up();
        self.overload(&story, &client, &monitor);
        rest(&story, &client);
        assert_eq!(story.two_owners(), Duration::ZERO);
        story.measured();
    }

    /// A client whose one connection must outlast the load. It prints each new connection.
    fn guest(&self, client: &Host) -> Daemon {
        let url = self.url();
        let seconds = 2 * self.phase.as_secs() + 15;
        let what = if self.downloads {
            format!("--limit-rate {} {url}large", (4 << 20) / seconds)
        } else {
            format!("--rate 1/s {url}?[1-{seconds}]")
        };
        let mut curl = curl(&format!("--fail-early -w %{{stderr}}%{{num_connects}} {what}"));
        client.start(curl.stdout(Stdio::null()).stderr(Stdio::piped()))
    }

    fn overload(&self, story: &Story, client: &Host, monitor: &Monitor) {
        let node = "node1";
        let before = story.now();
        healthy(story);
        let mut guest = self.guest(client);
        story.waits("the first connection", SOON, |_| {
            let table = client.enter(|| std::fs::read_to_string("/proc/thread-self/net/tcp"));
            table.expect("sockets").contains(&format!(":{:04X} 01 ", self.port)).then_some(())
        });
        let crowd = Crowd::start(client, (VIP, self.port).into(), self.crowd.0, self.crowd.1);
        for asked in story.nodes() {
            let concern = story.status(&asked, "the limit among the concerns", SOON, |status| {
                let mut concerns =
                    status["concerns"].as_array()?.iter().filter_map(|concern| concern.as_str());
                concerns
                    .find(|concern| {
                        concern.contains(" on node1 ") && concern.contains("connections")
                    })
                    .map(str::to_owned)
            });
            println!("{asked}: {concern}");
        }
        story.watch(self.phase);

        let times = ["kodo_cpu_seconds_total{mode=\"idle\"}", "kodo_uptime_seconds"];
        let mut flood = None;
        let mut under_way = 128;
        // The flood grows until it has saturated the node for a whole phase. It has gaps while
        // the machine that runs the lab has no processor for its sender.
        story.waits("a saturated processor", 2 * SOON, |_| {
            drop(flood.take());
            flood = Some(saturate_with(client, VIP, under_way));
            under_way = (under_way + 128).min(768);
            let [idle, uptime] = monitor.metrics(node, times);
            story.watch(self.phase);
            let [idle_now, uptime_now] = monitor.metrics(node, times);
            let idle = (idle_now - idle) / (uptime_now - uptime);
            println!("the processor was idle for {:.0} % of the flood", 100.0 * idle);
            (idle < 0.1).then_some(())
        });
        drop((flood, crowd));

        let ended =
            story.waits("the client's end", 2 * SOON, |_| guest.0.try_wait().expect("curl"));
        let said = std::io::read_to_string(guest.0.stderr.take().expect("a pipe")).expect("text");
        assert!(ended.success() && said.replace('0', "") == "1", "the connection was lost: {said}");
        healthy(story);
        // An agent's `monitor` action that times out ends with "; killed". The service does not.
        let harm = ["was killed", "is killed", "failed too often", "failover"];
        for (node, text) in story.nodes().iter().flat_map(|node| harm.map(|text| (node, text))) {
            assert!(!story.said(node, text, before), "{node}: {text}");
        }
        assert_eq!(monitor.problems(), ["overloaded"]);
    }

    /// Breaks the active node's service by a connection from `trigger`, while clients are
    /// connected.
    fn hang(&self, story: &Story, client: &Host, [from, to]: [&str; 2], trigger: &str, says: &str) {
        healthy(story);
        // The workers of a server whose listener spins would go on with downloads, and it would
        // work.
        let request = if trigger == SPINS && self.port == 80 { UNFINISHED } else { self.crowd.1 };
        let _crowd = Crowd::start(client, (VIP, self.port).into(), 12, request);
        story.waits("twelve connections", SOON, |_| {
            let table = client.enter(|| std::fs::read_to_string("/proc/thread-self/net/tcp"));
            let open = table.expect("sockets").matches(&format!(":{:04X} 01 ", self.port)).count();
            (open >= 12).then_some(())
        });
        let url = self.url();
        let before = story.now();
        let began = Instant::now();
        let _trigger =
            client.start(curl(&format!("--interface {trigger} {url}")).stderr(Stdio::null()));
        story.says(from, "health check failed too often", before, SOON);
        let took = began.elapsed();
        println!("{} ({took:?})", story.says(from, says, before, SOON));
        // The console and the examination itself take a moment.
        assert!(took < self.detection + Duration::from_secs(2), "detected after {took:?}");
        story.holds(to, GROUP, Some(to), SOON);
        story.waits("a page", SOON, |_| {
            client.run(&mut curl(&format!("-m3 {url}"))).status.success().then_some(())
        });
    }
}

fn healthy(story: &Story) {
    for node in story.nodes() {
        story.status(&node, "health", 2 * SOON, |status| {
            (status["health"] == "healthy").then_some(())
        });
    }
}

fn program() -> Day {
    let service =
        concat!("program = \"", env!("CARGO_BIN_EXE_rogue"), "\"\narguments = [\"pool\"]");
    day(service, (60, UNFINISHED), &[])
}

#[test]
#[ignore = "boots machines, in CI"]
fn overload_causes_no_failover() {
    Day { phase: Duration::from_secs(6), ..program() }.overloaded_then(|_, _| {});
}

#[test]
#[ignore = "long"]
fn plain_program() {
    program().run();
}

#[test]
#[ignore = "long"]
fn proxy() {
    let words = &[WEBHOOK, ("max_url = 4096", "max_connections = 500\nclient_timeout = \"5min\"")];
    let cluster = PROXY.with(words).serving(&[]);
    let detection = Duration::from_secs(10);
    Day { cluster, service: "www-proxy", crowd: (700, UNFINISHED), detection, ..program() }.run();
}

#[test]
#[ignore = "long"]
fn nginx() {
    recipe("nginx", (1100, DOWNLOAD), &[]).run();
}

#[test]
#[ignore = "long"]
fn apache_tls() {
    recipe("apache-tls", (600, HELLO), &[]).run();
}

#[test]
#[ignore = "long"]
fn apache_by_its_ocf_agent() {
    let slow = [
        ("\npath = ", "\n# path = "),
        ("timeout = \"1s\"\n", "timeout = \"10s\"\n"),
        ("start_timeout = \"10s\"", "start_timeout = \"60s\""),
        ("interval = \"1s\"", "interval = \"5s\""),
    ];
    Day { detection: Duration::from_secs(25), ..recipe("ocf-apache", (600, DOWNLOAD), &slow) }
        .run();
}

#[test]
#[ignore = "long"]
fn cluster_file_is_applied_on_a_saturated_node() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let cluster = PROXY.serving(&[]);
    let story = Story::sized(cluster, 384);
    let client = Host::join(&story.lab, "lan", "browser", &["192.168.0.50/24"]);
    let story = story.up();
    healthy(&story);
    let file = Desk::new("saturated", cluster).file(&[("max_url = 4096", "max_url = 2048")], "");
    let before = story.now();
    let load = (saturate(&client, VIP), Requests::start(&client, (VIP, 80).into(), 20));
    assert_eq!(Desk::kodo(&story, &["apply", "--yes"], &file).code, 0);
    drop(load);
    healthy(&story);
    assert!(!story.nodes().iter().any(|node| story.said(node, "failover", before)));
    story.measured();
}
