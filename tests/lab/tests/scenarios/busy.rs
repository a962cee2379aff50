//! A busy day: a service that is full or starved keeps its clients, and one that hangs among
//! clients still fails over.
//!
//! Concerns: `svc/check` `svc/examiner` `svc/evidence` `init/servers/probe/src`
//! Concerns: `resource/src/service`

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Daemon, Host};
use kodo_tests_lab::load::{RequestLoad, SlowClients, saturate, saturate_with};
use kodo_tests_lab::sabotage::{self, SPIN_TRIGGER, STOP_TRIGGER};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK, curl};
use kodo_tests_lab::{Cluster, GROUP, OperatorDir, PAIR, PROXY, Scenario};
use rcgen::{CertificateParams, KeyPair};

const SOON: Duration = Duration::from_secs(60);
const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
const DOWNLOAD: &[u8] = b"GET /large HTTP/1.1\r\nHost: lab.test\r\n\r\n";
/// The beginnings of a request and of a TLS handshake.
const UNFINISHED_REQUEST: &[u8] = b"GET / HTTP/1.1\r\n";
const TLS_HELLO: &[u8] = b"\x16\x03\x01";

/// One kind of service under load.
struct OverloadCase {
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
fn case_with_service(
    service: &str,
    crowd: (usize, &'static [u8]),
    more: &[(&'static str, &'static str)],
) -> OverloadCase {
    let port = if crowd.1 == TLS_HELLO { 443 } else { 80 };
    let edits = [
        WEBHOOK,
        ("kind = \"builtin\"", &*service.to_owned().leak()),
        ("port = 80\n", &*format!("port = {port}\n").leak()),
        ("migration_threshold = 3", "migration_threshold = 1"),
    ];
    OverloadCase {
        cluster: PAIR.with([&edits, more].concat().leak()).with_ports(&[]),
        service: "web",
        port,
        crowd,
        downloads: service.contains("files"),
        phase: Duration::from_secs(30),
        detection: Duration::from_secs(3),
    }
}

/// A web server's recipe, with a large file among its pages.
fn case_with_recipe(
    name: &str,
    crowd: (usize, &'static [u8]),
    more: &[(&'static str, &'static str)],
) -> OverloadCase {
    let files = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("busy").join(name);
    let write = |path: &str, content: &[u8]| {
        let path = files.join(path);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(path, content).expect("written");
    };
    write(if crowd.1 == TLS_HELLO { "html/large" } else { "large" }, &vec![b'x'; 4 << 20]);
    if crowd.1 == TLS_HELLO {
        let key = KeyPair::generate().expect("a key");
        let names = CertificateParams::new(["lab.test".to_owned()]).expect("a name");
        write("tls/certificate.pem", names.self_signed(&key).expect("signed").pem().as_bytes());
        write("tls/key.pem", key.serialize_pem().as_bytes());
    }
    case_with_service(&format!("recipe = \"{name}\"\nfiles = {files:?}"), crowd, more)
}

impl OverloadCase {
    fn url(&self) -> String {
        format!("{}://{VIP}/", if self.port == 443 { "https" } else { "http" })
    }

    /// Overloads the service, then stops it on one node, and makes it spin on the other.
    fn run(&self) {
        self.overload_then(|scenario, client| {
            self.hang_service(
                scenario,
                client,
                ["node1", "node2"],
                STOP_TRIGGER,
                "was stopped by a signal",
            );
            assert_eq!(scenario.kodo(&["cleanup", GROUP]).code, 0);
            self.hang_service(
                scenario,
                client,
                ["node2", "node1"],
                SPIN_TRIGGER,
                "uses the processor",
            );
        });
    }

    /// Boots the pair and overloads its service. `rest` then gets the pair and the clients' host.
    fn overload_then(&self, rest: impl FnOnce(&Scenario, &Host)) {
        if let Some(reason) = hosts::skip_reason() {
            return kodo_tests_support::skip::skip(reason);
        }
        let boot = sabotage::with_library(self.cluster, self.service);
        let scenario =
            Scenario::powered_off_from(self.cluster, boot, |options| options.memory_mb = 448);
        let addresses =
            ["192.168.0.50", STOP_TRIGGER, SPIN_TRIGGER].map(|address| format!("{address}/24"));
        let client = Host::join(
            &scenario.lab,
            "lan",
            "browser",
            &addresses.each_ref().map(|address| &**address),
        );
        client.sysctl("ipv4/tcp_rmem", "4096 32768 32768");
        let monitor = AlertReceiver::join(&scenario);
        let scenario = scenario.boot_and_settle();
        self.overload(&scenario, &client, &monitor);
        rest(&scenario, &client);
        assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
        scenario.end_unchecked();
    }

    /// A client whose one connection must outlast the load. It prints each new connection.
    fn start_lasting_client(&self, client: &Host) -> Daemon {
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

    /// Uses up the service's connections, then the node's processor. The lasting client must keep
    /// its connection, and nothing may restart.
    fn overload(&self, scenario: &Scenario, client: &Host, monitor: &AlertReceiver) {
        let node = "node1";
        let before = scenario.now();
        wait_healthy(scenario);
        let mut lasting_client = self.start_lasting_client(client);
        scenario.wait_for("the first connection", SOON, |_| {
            let table = client.enter(|| std::fs::read_to_string("/proc/thread-self/net/tcp"));
            // State 01 is ESTABLISHED.
            table.expect("sockets").contains(&format!(":{:04X} 01 ", self.port)).then_some(())
        });
        let crowd = SlowClients::start(client, (VIP, self.port).into(), self.crowd.0, self.crowd.1);
        for asked in scenario.nodes() {
            let concern =
                scenario.wait_status(&asked, "the limit among the concerns", SOON, |status| {
                    let mut concerns = status["concerns"]
                        .as_array()?
                        .iter()
                        .filter_map(|concern| concern.as_str());
                    concerns
                        .find(|concern| {
                            concern.contains(" on node1 ") && concern.contains("connections")
                        })
                        .map(str::to_owned)
                });
            println!("{asked}: {concern}");
        }
        scenario.run_for(self.phase);

        let times = ["kodo_cpu_seconds_total{mode=\"idle\"}", "kodo_uptime_seconds"];
        let mut flood = None;
        let mut under_way = 128;
        // The flood grows until it has saturated the node for a whole phase. It has gaps while
        // the machine that runs the lab has no processor for its sender.
        scenario.wait_for("a saturated processor", 2 * SOON, |_| {
            drop(flood.take());
            flood = Some(saturate_with(client, VIP, under_way));
            under_way = (under_way + 128).min(768);
            let [idle, uptime] = monitor.metrics(node, times);
            scenario.run_for(self.phase);
            let [idle_now, uptime_now] = monitor.metrics(node, times);
            let idle = (idle_now - idle) / (uptime_now - uptime);
            println!("the processor was idle for {:.0} % of the flood", 100.0 * idle);
            (idle < 0.1).then_some(())
        });
        drop((flood, crowd));

        let ended = scenario
            .wait_for("the client's end", 2 * SOON, |_| lasting_client.0.try_wait().expect("curl"));
        let printed =
            std::io::read_to_string(lasting_client.0.stderr.take().expect("a pipe")).expect("text");
        assert!(
            ended.success() && printed.replace('0', "") == "1",
            "the connection was lost: {printed}"
        );
        wait_healthy(scenario);
        // An agent's `monitor` action that times out ends with "; killed". The service does not.
        let harm = ["was killed", "is killed", "failed too often", "failover"];
        for (node, text) in scenario.nodes().iter().flat_map(|node| harm.map(|text| (node, text))) {
            assert!(!scenario.has_logged(node, text, before), "{node}: {text}");
        }
        assert_eq!(monitor.problems(), ["overloaded"]);
    }

    /// Breaks the active node's service by a connection from `trigger`, while clients are
    /// connected.
    fn hang_service(
        &self,
        scenario: &Scenario,
        client: &Host,
        [from, to]: [&str; 2],
        trigger: &str,
        reason: &str,
    ) {
        wait_healthy(scenario);
        // The workers of a server whose listener spins would go on with downloads, and it would
        // work.
        let request = if trigger == SPIN_TRIGGER && self.port == 80 {
            UNFINISHED_REQUEST
        } else {
            self.crowd.1
        };
        let _crowd = SlowClients::start(client, (VIP, self.port).into(), 12, request);
        scenario.wait_for("twelve connections", SOON, |_| {
            let table = client.enter(|| std::fs::read_to_string("/proc/thread-self/net/tcp"));
            let open = table.expect("sockets").matches(&format!(":{:04X} 01 ", self.port)).count();
            (open >= 12).then_some(())
        });
        let url = self.url();
        let before = scenario.now();
        let began = Instant::now();
        let _trigger =
            client.start(curl(&format!("--interface {trigger} {url}")).stderr(Stdio::null()));
        scenario.wait_log(from, "health check failed too often", before, SOON);
        let took = began.elapsed();
        println!("{} ({took:?})", scenario.wait_log(from, reason, before, SOON));
        // The console and the examination itself take a moment.
        assert!(took < self.detection + Duration::from_secs(2), "detected after {took:?}");
        scenario.wait_holder(to, GROUP, Some(to), SOON);
        scenario.wait_for("a page", SOON, |_| {
            client.run(&mut curl(&format!("-m3 {url}"))).status.success().then_some(())
        });
    }
}

fn wait_healthy(scenario: &Scenario) {
    for node in scenario.nodes() {
        scenario.wait_status(&node, "health", 2 * SOON, |status| {
            (status["health"] == "healthy").then_some(())
        });
    }
}

/// The case whose service is the rogue program with a pool of threads.
fn case_with_program() -> OverloadCase {
    let service =
        concat!("program = \"", env!("CARGO_BIN_EXE_rogue"), "\"\narguments = [\"pool\"]");
    case_with_service(service, (60, UNFINISHED_REQUEST), &[])
}

#[test]
#[ignore = "boots machines, in CI"]
fn overload_causes_no_failover() {
    OverloadCase { phase: Duration::from_secs(6), ..case_with_program() }.overload_then(|_, _| {});
}

#[test]
#[ignore = "long"]
fn plain_program() {
    case_with_program().run();
}

#[test]
#[ignore = "long"]
fn proxy() {
    let edits = &[WEBHOOK, ("max_url = 4096", "max_connections = 500\nclient_timeout = \"5min\"")];
    let cluster = PROXY.with(edits).with_ports(&[]);
    let detection = Duration::from_secs(10);
    OverloadCase {
        cluster,
        service: "www-proxy",
        crowd: (700, UNFINISHED_REQUEST),
        detection,
        ..case_with_program()
    }
    .run();
}

#[test]
#[ignore = "long"]
fn nginx() {
    case_with_recipe("nginx", (1100, DOWNLOAD), &[]).run();
}

#[test]
#[ignore = "long"]
fn apache_tls() {
    case_with_recipe("apache-tls", (600, TLS_HELLO), &[]).run();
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
    OverloadCase {
        detection: Duration::from_secs(25),
        ..case_with_recipe("ocf-apache", (600, DOWNLOAD), &slow)
    }
    .run();
}

#[test]
#[ignore = "long"]
fn cluster_file_is_applied_on_a_saturated_node() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let cluster = PROXY.with_ports(&[]);
    let scenario = Scenario::powered_off_with_memory(cluster, 384);
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let scenario = scenario.boot_and_settle();
    wait_healthy(&scenario);
    let file = OperatorDir::new("saturated", cluster)
        .write_cluster_file(&[("max_url = 4096", "max_url = 2048")], "");
    let before = scenario.now();
    let load = (saturate(&client, VIP), RequestLoad::start(&client, (VIP, 80).into(), 20));
    assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    drop(load);
    wait_healthy(&scenario);
    assert!(!scenario.nodes().iter().any(|node| scenario.has_logged(node, "failover", before)));
    scenario.end_unchecked();
}
