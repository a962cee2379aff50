//! Walks the table of processes: kills each one, stops each one, and sees the declared result.
//!
//! Concerns: `init/system/processes/src` `pid1/supervise`

use std::sync::mpsc;
use std::time::{Duration, Instant};

use kodo_processes::Process;
use kodo_processes::spec::{HangDetection, OnDeath, StartedBy};
use kodo_qemu::{JournalMark, Watchdog};
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::records::{SOON, cluster};
use kodo_tests_lab::router::{self, Router, VIP};
use kodo_tests_lab::site::{AlertReceiver, WEBHOOK};
use kodo_tests_lab::traffic::{EchoConnection, LoopThread, echo_server, web_server};
use kodo_tests_lab::{Cluster, GROUP, KodoOutput, Scenario, sabotage};

use crate::pebble::{self, Authority};

const KILL: u8 = 9;
const CONTINUE: u8 = 18;
const STOP: u8 = 19;
/// Added to the table's times: PID 1 pings at whole seconds, and not in a process's first ten.
const SLACK: Duration = Duration::from_secs(15);
/// Time in which a node is healthy again after the death of a process.
const RECOVERY: Duration = Duration::from_secs(10);
const ACTIVE: &str = "node1";
const STANDBY: &str = "node2";

const DHCP: &str = r#"role = "management"
order = 2
address = "dhcp"

[[node.nic]]
role = "crossover""#;
const BMC: &str = r#"name = "node2"
bgp = [{ peer = "192.168.0.1", asn = 65000 }]
fence = [{ kind = "redfish", address = "192.168.0.9", user = "kodo", password = "secret" }]"#;
const RESOURCES: &str = r#"[[balancer]]
name = "mail"
vip = "vip"
port = 25
forward = "direct"
server = [{ address = "192.168.0.21" }]

[filter]
allow = [{ forward = true }]

[bgp]
asn = 65001

[acme]
directory = "https://192.168.0.6/directory"

[[vip]]
name = "secure"
address = "192.168.0.34/24"

[[proxy]]
name = "shop"
vip = "secure"
acme = ["shop.test"]
route = [{ redirect = "http://shop.test" }]

[[sync]]
name = "spool"
mount = "/data"

[[service]]
name = "spooler"
program = "../records"
user = "1001"
port = 81
arguments = ["81"]
probe = { kind = "tcp" }

[[group]]
name = "spooling"
members = ["spool", "spooler", "secure"]

[[group]]"#;
const SETTINGS: &str =
    "[cluster]\nboot_range = \"192.168.0.211-192.168.0.220\"\nntp = [\"192.168.0.1\"]\n";

/// A cluster that needs every process.
fn cluster_with_every_process() -> Cluster {
    cluster(&[
        WEBHOOK,
        ("gateway =", "forward = true\ngateway ="),
        ("[cluster]\n", SETTINGS),
        ("role = \"crossover\"", DHCP),
        ("name = \"node2\"", BMC),
        ("[[group]]", RESOURCES),
        ("user = \"1000\"", "user = \"1000\"\nport = 82\narguments = [\"82\"]"),
    ])
    .with_ports(&[82])
}

/// The machines, with further kernel parameters for each.
fn boot_machines(parameters: [&str; 2]) -> Scenario {
    let mut boot = sabotage::with_signaller(cluster_with_every_process());
    for (node, words) in boot.nodes.values_mut().zip(parameters) {
        // As from a `kodo.img`, so that the helpers for its partitions run.
        node.append += &format!(" kodo.image=0123456789abcdef retain_initrd {words}");
    }
    let scenario = Scenario::powered_off_from(cluster_with_every_process(), boot, |options| {
        options.memory_mb = 512;
        options.watchdogs = [(STANDBY.to_owned(), Watchdog::Ipmi)].into();
    });
    scenario.lab.power_on_all().expect("power");
    scenario
}

/// Sends a signal as soon as the process exists.
fn send_signal(scenario: &Scenario, node: &str, number: u8, process: Process) -> JournalMark {
    let before = scenario.now();
    let line = format!("{number} kodo-{}\n", process.name());
    scenario.lab.type_in(node, line.as_bytes()).expect("a console");
    before
}

/// The longest time until PID 1 notices that this process hangs.
fn hang_detection_time(process: Process) -> Duration {
    SLACK
        + match process.spec().hang {
            HangDetection::Ping { silence, answer_timeout } => silence + answer_timeout,
            HangDetection::Deadline(time) => time,
            HangDetection::Watchdog | HangDetection::Tolerated => Duration::ZERO,
        }
}

/// The processes whose death has this declared result.
fn processes_with(death: OnDeath) -> impl Iterator<Item = Process> {
    Process::ALL.into_iter().filter(move |process| process.spec().death == death)
}

/// Stops each restartable process that is not a helper. PID 1 must replace it, unless its hang is
/// tolerated.
fn check_restarts(scenario: &Scenario) {
    for process in processes_with(OnDeath::Restart).filter(|process| !process.spec().is_helper()) {
        let name = process.name();
        let stopped = send_signal(scenario, ACTIVE, STOP, process);
        if process.spec().hang == HangDetection::Tolerated {
            scenario.run_for(SLACK);
            assert!(!scenario.has_logged(ACTIVE, &format!("{name} process"), stopped));
        } else {
            scenario.wait_log(
                ACTIVE,
                &format!("{name} process: it hangs"),
                stopped,
                hang_detection_time(process),
            );
            scenario.wait_log(ACTIVE, &format!("{name} process: signal 9"), stopped, SLACK);
        }
        let next = send_signal(scenario, ACTIVE, CONTINUE, process);
        scenario.wait_log(ACTIVE, &format!("signal {CONTINUE} to kodo-{name}"), next, SLACK);
    }
}

/// Gives a process a task. Returns whether that succeeded, if a command shows it.
fn run_task(scenario: &Scenario, process: Process) -> Option<bool> {
    let home = tempfile::tempdir().expect("a directory");
    let file = scenario.cluster_file();
    let archive = home.path().join("data.tar").display().to_string();
    let changed = format!("{file}.new");
    let text = std::fs::read_to_string(file).expect("the cluster file");
    std::fs::write(&changed, text.replace("drills = true", "drills = false")).expect("written");
    let result = match process {
        Process::Archive => {
            scenario.kodo(&["volume", "data", "export", &archive, "--cluster", file])
        }
        Process::Reader => scenario.kodo(&["apply", "--yes", &changed]),
        _ => return None,
    };
    Some(result.code == 0)
}

/// Kills and stops each process that runs for one task. Only that task may fail.
fn check_failed_tasks(scenario: &Scenario) {
    // Those for streams run only while an operator reads: see `diagnosis.rs`.
    for process in processes_with(OnDeath::TaskFails)
        .filter(|process| process.spec().start != StartedBy::ForStreams)
    {
        for (number, why) in [(KILL, ""), (STOP, "it hangs")] {
            let before = send_signal(scenario, ACTIVE, number, process);
            match run_task(scenario, process) {
                Some(succeeded) => assert!(!succeeded, "{process:?}"),
                None => {
                    scenario.wait_log(
                        ACTIVE,
                        &format!("its process failed: {why}"),
                        before,
                        hang_detection_time(process),
                    );
                    scenario.run_for(SLACK / 3);
                }
            }
            assert!(
                scenario.has_logged(ACTIVE, &format!("signal {number} to"), before),
                "{process:?}"
            );
        }
        assert_ne!(run_task(scenario, process), Some(false), "{process:?}");
    }
}

/// Stops and continues each pinged helper. The node must report both, and must not reset.
fn check_helper_alerts(scenario: &Scenario) {
    let is_pinged = |process: &Process| {
        process.spec().is_helper() && matches!(process.spec().hang, HangDetection::Ping { .. })
    };
    let helpers: Vec<_> = Process::ALL.into_iter().filter(is_pinged).collect();
    let before = scenario.now();
    for (number, result) in [(STOP, "helper hangs"), (CONTINUE, "process works again")] {
        for process in &helpers {
            send_signal(scenario, STANDBY, number, *process);
        }
        for process in &helpers {
            scenario.wait_log(
                STANDBY,
                &format!("the {} {result}", process.name()),
                before,
                hang_detection_time(*process),
            );
        }
    }
    scenario.admin(STANDBY).status().expect("it goes on");
    assert!(!scenario.has_logged(STANDBY, "reset: reason", before));
}

/// Kills each process that the node cannot run without, and stops each feeder of a watchdog. The
/// node must reset.
fn check_resets(scenario: &Scenario) {
    let kills = processes_with(OnDeath::Reset)
        .filter(|process| *process != Process::Loader)
        .map(|process| (KILL, process));
    let feeders =
        Process::ALL.into_iter().filter(|process| process.spec().hang == HangDetection::Watchdog);
    for (number, process) in kills.chain(feeders.map(|process| (STOP, process))) {
        let before = send_signal(scenario, STANDBY, number, process);
        scenario.wait_reset(STANDBY, before, SLACK);
        scenario.wait_log(STANDBY, "hardware watchdog fires after", before, SOON);
    }
}

/// Boots the machines, and waits until the groups run on [`ACTIVE`].
fn start_cluster() -> Scenario {
    let scenario = boot_machines(["", ""]);
    // At the first start, a group goes to the node whose new replica is ready first.
    if scenario.wait_active(2 * SOON) != ACTIVE {
        scenario.admin(STANDBY).move_group(GROUP, ACTIVE).expect("accepted");
    }
    scenario.wait_served_by(ACTIVE, SOON);
    let has_started = |node| scenario.has_logged(node, "spooling: started", scenario.start_mark());
    scenario.wait_for("spooling", SOON, |_| {
        [ACTIVE, STANDBY].into_iter().find(|node| has_started(node))
    });
    if !has_started(ACTIVE) {
        // It is refused until the directory has been copied.
        scenario.wait_for("its move", SOON, |_| {
            scenario.admin(STANDBY).move_group("spooling", ACTIVE).ok()
        });
    }
    scenario.wait_log(ACTIVE, "spooling: started", scenario.start_mark(), SOON);
    scenario
}

#[test]
#[ignore = "long"]
fn each_process_dies_and_hangs_as_the_table_declares() {
    let scenario = start_cluster();
    let before = scenario.now();
    check_restarts(&scenario);
    for blame in ["is busy", "answers no client"] {
        assert!(!scenario.has_logged(ACTIVE, blame, before), "a service is blamed for its probe");
    }
    // The update also starts the files helper.
    check_failed_tasks(&scenario);
    check_helper_alerts(&scenario);
    scenario.assert_undisturbed(ACTIVE, before);
    check_resets(&scenario);
    assert_eq!(scenario.takeovers(before), [""; 0]);
    scenario.end_unchecked();
}

/// Exports the volume, stops the export's process on `node`, and calls `meanwhile`.
fn export_with_stopped_process(
    scenario: &Scenario,
    node: &str,
    meanwhile: impl FnOnce(),
) -> KodoOutput {
    let home = tempfile::tempdir().expect("a directory");
    let archive = home.path().join("data.tar").display().to_string();
    let file = scenario.cluster_file();
    let mut kodo =
        scenario.kodo_command(&["volume", "data", "export", &archive, "--cluster", file]);
    let before = send_signal(scenario, node, STOP, Process::Archive);
    let done = std::thread::scope(|scope| {
        let export = scope.spawn(|| kodo.output().expect("kodo"));
        scenario.wait_log(node, &format!("signal {STOP} to kodo-archive"), before, SOON);
        meanwhile();
        export.join().expect("an export")
    });
    scenario.record_kodo(&kodo, done)
}

#[test]
#[ignore = "long"]
fn starved_archive_process_fails_no_export_and_delays_no_move() {
    let scenario = start_cluster();
    let interrupted = export_with_stopped_process(&scenario, ACTIVE, || {
        scenario.admin(ACTIVE).move_group(GROUP, STANDBY).expect("accepted");
        scenario.wait_served_by(STANDBY, SLACK);
    });
    assert!(interrupted.text.contains("is being unmounted"), "{}", interrupted.text);
    let continued = export_with_stopped_process(&scenario, STANDBY, || {
        scenario.run_for(Duration::from_secs(15));
        send_signal(&scenario, STANDBY, CONTINUE, Process::Archive);
    });
    assert_eq!(continued.code, 0, "{}", continued.text);
    scenario.end_unchecked();
}

/// The gateway of `edge.toml`, with all that can be restarted.
fn gateway() -> String {
    // IPVS would take the answers for a forwarded port to the same socket for its own.
    let balancer = crate::edge::UNUSED_FEATURES.replace(".21:7", ".21:8");
    let mut text = crate::edge::edge_toml() + &balancer + WEBHOOK.1.trim_end_matches("[watchdog]");
    text += &format!(
        r#"
[bgp]
asn = 65001
bfd = "1s"

[[vip]]
name = "routed"
address = "{VIP}/32"
routed = true

[[proxy]]
name = "far"
vip = "routed"
protocol = "tcp"
port = 7
route = [{{ server = [{{ address = "10.1.0.21:7" }}] }}]
"#
    );
    let node = "state_partition = \"kodo-state\"\nbgp = [{ peer = \"192.168.0.254\", asn = 65000 }]\nnic = [";
    let bmc = BMC.replace("bgp =", "# bgp =");
    let dhcp = "01:03\" },\n{ role = \"management\", order = 4, address = \"dhcp\" },";
    [
        ("[cluster]\n", SETTINGS),
        ("name = \"node2\"", &bmc),
        ("nic = [", node),
        ("01:03\" },", dhcp),
        ("\"inside\"]", "\"inside\", \"routed\"]\nprefer = [\"node1\", \"node2\"]"),
        ("[[syslog]]\nhost = \"192.168.0.50\"", ""),
    ]
    .iter()
    .fold(text, |text, (old, new)| text.replace(old, new))
}

#[test]
#[ignore = "long"]
fn each_killed_process_comes_back_and_no_connection_is_lost() {
    if let Some(reason) = router::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let site = pebble::site();
    let cluster = Cluster::from_text(gateway()).with_ports(&[]);
    let mut boot = sabotage::with_signaller(cluster);
    boot.nodes
        .values_mut()
        .for_each(|node| node.append += " kodo.image=0123456789abcdef retain_initrd");
    let scenario = Scenario::powered_off_from(cluster, boot, |options| options.memory_mb = 512);
    let lab = &scenario.lab;
    let monitor = AlertReceiver::join(&scenario);
    let mut router = Router::join(&scenario.lab);
    let inside = Host::join(lab, "lan2", "inside", &["10.1.0.21/24", "fd01::21/64"]);
    inside.ip("route add default via 10.1.0.1");
    let authority = Authority::join(&scenario, site);
    let _servers = (
        echo_server(&inside, 7, "in"),
        echo_server(&inside, 8, "balanced"),
        echo_server(&router.host, 7, "out"),
        web_server(&inside, 80, "shop"),
    );
    let _pebble = authority.start(&scenario, 90 * 86_400);
    router.start(lab, "");
    kodo_tests_lab::controllers::with_controllers(lab, || {
        lab.power_on_all().expect("power");
        scenario.wait_settled();
        // This starts the files helper.
        let changed =
            authority.site.write("cluster.toml", &gateway().replace("port = 143", "port = 144"));
        assert_eq!(scenario.kodo(&["apply", "--yes", &changed.to_string_lossy()]).code, 0);
        scenario.wait_settled();

        let routed = format!("{VIP}:7");
        let paths = [
            (&router.host, "192.168.0.33:7000"),
            (&router.host, "192.168.0.33:2222"),
            (&inside, "192.168.0.254:7"),
            (&router.host, &routed),
        ];
        let open = |(client, to): &(&Host, &str)| {
            EchoConnection::open(client, to.parse().expect("an address"), 10)
        };
        let mut idle: Vec<_> = paths[..3].iter().flat_map(open).collect();
        let (report, results) = mpsc::channel();
        let clients = paths.map(|path @ (client, to)| {
            let report = report.clone();
            let mut echoes = open(&path);
            let to = to.parse().expect("an address");
            LoopThread::on(client, move || {
                let used = echoes.iter_mut().try_for_each(|echo| echo.exchange(1000));
                let opened = kodo_tests_lab::traffic::connect(to)
                    .and_then(|mut new| kodo_tests_lab::traffic::read_line(&mut new));
                report
                    .send(used.and(opened).map_err(|error| format!("{to}: {error}")))
                    .expect("a receiver");
                std::thread::sleep(Duration::from_millis(200));
            })
        });
        let before = scenario.now();
        for process in processes_with(OnDeath::Restart) {
            let name = process.name();
            let begun = Instant::now();
            let killed = send_signal(&scenario, ACTIVE, KILL, process);
            scenario.wait_log(ACTIVE, &format!("the {name} process works again"), killed, RECOVERY);
            scenario.wait_status(
                ACTIVE,
                "health",
                RECOVERY.saturating_sub(begun.elapsed()),
                |status| (status["health"] == "healthy").then_some(()),
            );
            println!("{name}: healthy after {:.1?}", begun.elapsed());
        }
        drop(clients);
        let (served, lost): (Vec<_>, Vec<_>) = results.try_iter().partition(Result::is_ok);
        println!("{} rounds, each with 10 open connections and a new one", served.len());
        assert!(served.len() > 100 && lost.is_empty(), "{lost:?}");
        for sign in ["router: stopped", "is down, and gets no clients", "BGP with", "New worker"] {
            assert!(!scenario.has_logged(ACTIVE, sign, before), "{sign}");
        }
        authority.wait_certificate(&scenario, "shop.test");
        assert_eq!((authority.orders(), scenario.takeovers(before)), (1, Vec::new()));
        assert!(monitor.problems().contains(&"process-down".to_owned()));

        // The standby gets the idle connections from the restarted processes.
        lab.power_off(STANDBY).expect("power");
        scenario.wait_log(ACTIVE, "node2 is dead", before, SOON);
        lab.power_on(STANDBY).expect("power");
        scenario.wait_settled();
        let failed = scenario.now();
        lab.power_off(ACTIVE).expect("power");
        scenario.wait_log(STANDBY, "router: started", failed, SOON);
        assert_eq!(EchoConnection::count_working(&mut idle), 30);
    });
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn node_without_its_loader_reboots() {
    let scenario = boot_machines(["-- 9 kodo-loader", "-- 19 kodo-loader"]);
    for (node, why) in [(ACTIVE, "died"), (STANDBY, "hangs")] {
        scenario.wait_log(node, &format!("the loader process {why}"), scenario.start_mark(), SOON);
        scenario.wait_reset(node, scenario.start_mark(), SOON);
    }
    scenario.end_unchecked();
}
