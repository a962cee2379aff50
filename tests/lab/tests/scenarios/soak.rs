//! One pair with balancer, proxy, TLS and alerts goes through seeded faults, applies and moves
//! under load. Clients and the webhook judge it. `KODO_SEED` chooses another sequence.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use kodo_qemu::BootDescription;
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK, curl};
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, web_server};
use kodo_tests_lab::{DIRECTORS, FileEdits, OperatorDir, Scenario, boot_json};

const SOAK_DURATION: Duration = Duration::from_secs(15 * 60);
const SOON: Duration = Duration::from_secs(60);
const GROUP: &str = "director";
const VIP: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
/// S of `kodo explain timing` under emulation, and a client's repeated SYN.
const START_ALLOWANCE: Duration = Duration::from_millis(1500);
/// A longer time without an answer is an outage.
const PAUSE: Duration = Duration::from_secs(1);
/// Longer than a node collects the events of one alert.
const ALERTS: Duration = Duration::from_secs(12);
/// The connection table has its final size after this time, and the memory is measured.
const WARM_UP: Duration = Duration::from_secs(240);
/// Bytes by which the free memory varies with logs and caches.
const MEMORY_SLACK: f64 = 8e6;

const PROXIES: &str = r#"[[proxy]]
name = "plain"
vip = "outside"
port = 8080
route = [{ server = [{ address = "10.1.0.21:80" }, { address = "10.1.0.22:80" }] }]

[[proxy]]
name = "secure"
vip = "outside"
certificates = ["CERTIFICATE"]
set_response_headers = { X-Version = "0" }
route = [{ server = [{ address = "10.1.0.21:80" }, { address = "10.1.0.22:80" }] }]

[[group]]"#;

fn seed() -> u64 {
    std::env::var("KODO_SEED").map_or(1, |seed| seed.parse().expect("a number"))
}

/// The cluster file in a version. Each has another header, and every second one another weight.
fn edits_for_version(version: usize) -> FileEdits {
    let certificate = format!("{}/soak-{}.pem", env!("CARGO_TARGET_TMPDIR"), seed());
    if version == 0 {
        let made = rcgen::generate_simple_self_signed(["lab.test".to_owned()]).expect("a key");
        std::fs::write(&certificate, made.cert.pem() + &made.signing_key.serialize_pem())
            .expect("written");
    }
    let proxies =
        PROXIES.replace("CERTIFICATE", &certificate).replace("\"0\"", &format!("\"{version}\""));
    let weight = ("weight = 2", ["weight = 2", "weight = 1"][version % 2]);
    let echo = ("port = 21\nprotocol = \"ftp\"", "port = 7000");
    vec![WEBHOOK, echo, weight, ("[[group]]", proxies.leak())].leak()
}

/// The first figure after a label in the output of `kodo explain timing`.
fn explained_time(text: &str, label: &str) -> Duration {
    let line = text.lines().find_map(|line| line.trim_start().strip_prefix(label));
    let figure = line.and_then(|line| line.split_whitespace().next()).expect("the label");
    let number = figure.trim_end_matches(['m', 's']).parse::<f64>().expect("a number");
    Duration::from_secs_f64(if figure.ends_with("ms") { number / 1000.0 } else { number })
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Move,
    Apply,
    /// Always of node2, so that the other one runs long enough to show a leak.
    PowerLoss,
    ProxyCrash,
    CrossoverCut,
    ServerLoss,
}

struct Soak<'s> {
    scenario: &'s Scenario,
    client: &'s Host,
    monitor: &'s AlertReceiver,
    workdir: OperatorDir,
    version: usize,
    failover: Duration,
}

impl Soak<'_> {
    fn wait_healthy(&self) {
        for node in self.scenario.nodes() {
            self.scenario.wait_status(&node, "health", SOON, |status| {
                (status["health"] == "healthy").then_some(())
            });
        }
    }

    fn active(&self) -> String {
        let holder = |value: &serde_json::Value| {
            Some(
                kodo_tests_lab::find_named(&value["groups"], GROUP)?["holder"].as_str()?.to_owned(),
            )
        };
        self.scenario.wait_status("node1", "the active node", SOON, holder)
    }

    /// Takes a step. Returns the longest outage that it may cause, and whether it is a fault.
    fn take_step(&mut self, step: Step) -> (Duration, bool) {
        let scenario = self.scenario;
        let active = self.active();
        let alerts = self.monitor.problems().len();
        let standby = scenario.other_node(&active);
        let before = scenario.now();
        let alerted = || {
            scenario.wait_for("an alert", SOON, |_| {
                (self.monitor.problems().len() > alerts).then_some(())
            });
        };
        match step {
            Step::Move | Step::Apply => {
                let mut open = EchoConnection::open(self.client, (VIP, 7000).into(), 20);
                if let Step::Move = step {
                    assert_eq!(scenario.kodo(&["move", GROUP, &standby, "--once"]).code, 0);
                    scenario.wait_log(&standby, &format!("{GROUP}: started"), before, SOON);
                } else {
                    self.version += 1;
                    let file = self.workdir.write_cluster_file(edits_for_version(self.version), "");
                    assert_eq!(OperatorDir::kodo(scenario, &["apply", "--yes"], &file).code, 0);
                    let head = self.client.run(&mut curl(&format!("-m9 -i https://{VIP}/"))).stdout;
                    let version = format!("x-version: {}\r", self.version);
                    assert!(String::from_utf8_lossy(&head).contains(&version), "an old route");
                }
                assert_eq!(EchoConnection::count_working(&mut open), open.len());
                return (PAUSE, false);
            }
            Step::PowerLoss => {
                scenario.lab.power_off("node2").expect("power");
                alerted();
                scenario.lab.power_on("node2").expect("power");
                return (
                    if active == "node2" { self.failover + START_ALLOWANCE } else { PAUSE },
                    true,
                );
            }
            Step::ProxyCrash => {
                scenario.drill(&active, "service-kill");
                scenario.wait_log(&standby, "failover alert was accepted", before, SOON);
                assert_eq!(scenario.kodo(&["cleanup", &format!("{GROUP}-proxy")]).code, 0);
                assert_eq!(scenario.kodo(&["cleanup", GROUP]).code, 0);
                return (self.failover + START_ALLOWANCE, true);
            }
            Step::CrossoverCut | Step::ServerLoss => {
                let cable = if let Step::ServerLoss = step { "lan2-b" } else { "crossover" };
                scenario.cut(&[cable]);
                alerted();
                scenario.run_for(ALERTS);
                scenario.heal(&[cable]);
            }
        }
        (PAUSE, true)
    }
}

#[test]
#[ignore = "long, under load"]
fn pair_under_load_has_outages_and_alerts_only_for_its_faults() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let seed = seed();
    let cluster = DIRECTORS.with(edits_for_version(0)).with_ports(&[]);
    let mut boot = BootDescription::read(&boot_json(cluster)).expect("a boot.json");
    // At a reload, HAProxy's old worker stops accepting just before the new one runs. That takes
    // milliseconds, but a second if QEMU must translate the program again for new addresses.
    boot.nodes.values_mut().for_each(|node| node.append += " norandmaps");
    let scenario = Scenario::powered_off_from(cluster, boot, |options| options.memory_mb = 384);
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let _servers = [("a", "10.1.0.21/24"), ("b", "10.1.0.22/24")].map(|(name, address)| {
        let host = Host::join(&scenario.lab, "lan2", name, &[address]);
        host.ip("route add default via 10.1.0.1");
        (web_server(&host, 80, name), echo_server(&host, 7000, name), host)
    });
    let monitor = AlertReceiver::join(&scenario);
    let scenario = scenario.boot_and_settle();
    let failover = explained_time(
        &scenario.kodo(&["explain", "timing", scenario.cluster_file()]).text,
        "failover ",
    );
    let workdir = OperatorDir::new(&format!("soak-{seed}"), cluster);
    let mut soak = Soak {
        scenario: &scenario,
        client: &client,
        monitor: &monitor,
        workdir,
        version: 0,
        failover,
    };
    // An emulated node on a slow host must not be overloaded for good: that would be an alert.
    let load = [(80, 20), (8080, 5)]
        .map(|(port, rate)| RequestLoad::start(&client, SocketAddr::from((VIP, port)), rate));
    // A handshake takes an emulated node half a second during a reload. With HTTP/1.1, the old
    // worker answers one more request, so the handshake comes after the reload.
    let _tls = LoopThread::on(&client, || {
        drop(curl(&format!("-m3 --http1.1 --rate 30/m https://{VIP}/?[1-15]")).output());
    });
    scenario.run_for(ALERTS);

    let free = || monitor.metrics("node1", ["kodo_memory_available_bytes"])[0];
    let began = Instant::now();
    let mut random = fastrand::Rng::with_seed(seed);
    let mut free_when_warm = None;
    let mut steps = Vec::new();
    let mut previous = Duration::ZERO;
    let mut broken = Vec::new();
    while began.elapsed() < SOAK_DURATION {
        if steps.is_empty() {
            use Step::{Apply, CrossoverCut, Move, PowerLoss, ProxyCrash, ServerLoss};
            steps = vec![Move, Move, Apply, Apply, PowerLoss, ProxyCrash, CrossoverCut, ServerLoss];
            random.shuffle(&mut steps);
        }
        let step = steps.remove(0);
        let since = Instant::now();
        let alerts = monitor.problems().len();
        let (allowed, is_fault) = soak.take_step(step);
        soak.wait_healthy();
        scenario.run_for(ALERTS);
        let gaps = load.each_ref().map(|clients| clients.longest_gap(since));
        let counts = load.each_ref().map(|clients| clients.counts(since));
        let alerts = &monitor.problems()[alerts..];
        println!(
            "seed {seed}, {previous:.0?}: {step:?}: gaps {gaps:.1?}, good and failed {counts:?}, {alerts:?}"
        );
        let rules = [
            (gaps.iter().all(|gap| *gap <= allowed), "an outage is too long"),
            (is_fault || counts.iter().all(|(_, failed)| *failed == 0), "requests failed"),
            (alerts.len() == usize::from(is_fault), "too few or too many alerts"),
        ];
        let failed = rules.iter().filter(|(holds, _)| !holds);
        broken.extend(failed.map(|(_, rule)| format!("{previous:.0?}, {step:?}: {rule}")));
        previous = began.elapsed();
        free_when_warm = free_when_warm.or_else(|| (previous >= WARM_UP).then(free));
    }
    let grown = free_when_warm.expect("a measurement") - free();
    println!("seed {seed}: node1 uses {:.1} MB more than after {WARM_UP:?}", grown / 1e6);
    let times = ["kodo_cpu_seconds_total{mode=\"idle\"}", "kodo_uptime_seconds"];
    let [idle, uptime] = monitor.metrics("node1", times);
    println!("seed {seed}: node1 was idle for {:.0} % of the time", 100.0 * idle / uptime);
    assert!(grown < MEMORY_SLACK && broken.is_empty(), "{broken:#?}");
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
    scenario.end_unchecked();
}
