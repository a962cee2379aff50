//! Seeing and operating a pair: the page, events, metrics, TLS, and an API under load.
//!
//! Concerns: `admin/src/http` `admin/src/stores`

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use kodo_image::program::Programs;
use kodo_image::progress::NoProgress;
use kodo_program::OptimisationLevel;
use kodo_tests_lab::hosts::{Host, skip_reason};
use kodo_tests_lab::{FileEdits, OperatorDir, PAIR, Scenario, TOKEN, command};
use serde_json::Value;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const SOON: Duration = Duration::from_secs(60);
const OFF: &str = "tls = \"off\"";
/// A directory that is the same for desks and images, and for every run.
macro_rules! tls {
    ($mode:literal) => {
        &[(
            OFF,
            concat!(
                "tls = \"",
                $mode,
                "\"\ncertificates = \"",
                env!("CARGO_TARGET_TMPDIR"),
                "/tls\""
            ),
        )]
    };
}
const BOTH: FileEdits = tls!("both");
const REQUIRED: FileEdits = tls!("required");
const AUTHORITY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/tls/authority.crt");

/// Runs `kodo WORDS`, which must succeed. Returns its output.
#[track_caller]
fn kodo_ok(scenario: &Scenario, words: &[&str]) -> String {
    let result = scenario.kodo(words);
    assert_eq!(result.code, 0, "{}", result.text);
    result.text
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

/// The body of an answer of a node's API.
fn api_get(scenario: &Scenario, node: &str, path: &str) -> String {
    let url = format!("http://{}{path}", scenario.admin(node).address());
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "-H", &format!("Authorization: Bearer {TOKEN}"), &url]);
    String::from_utf8(curl.output().expect("curl").stdout).expect("UTF-8")
}

fn events(scenario: &Scenario, node: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(&api_get(scenario, node, "/v1/events")).expect("JSON");
    all["events"].as_array().expect("events").clone()
}

#[test]
#[ignore = "boots machines, in CI"]
fn a_failover_is_seen_on_the_page_in_the_log_and_in_the_metrics() {
    let scenario = Scenario::start(PAIR);
    let workdir = OperatorDir::new("page", PAIR);
    let both = workdir.write_cluster_file(BOTH, "");
    kodo_ok(&scenario, &["keygen", "--tls", path_str(&both)]);
    let before = scenario.now();
    kodo_ok(&scenario, &["apply", "--yes", path_str(&both)]);
    scenario.set_active_file(&both);
    kodo_ok(&scenario, &["status", "--ca", AUTHORITY]);
    assert_eq!(scenario.lab.client().failures(before.at), []);

    let old = events(&scenario, "node1")
        .into_iter()
        .rfind(|event| event["node"] == "node1")
        .expect("events");
    let url = format!("https://{}/", scenario.admin("node2").address());
    let mut browser = Command::new("node");
    browser.args(["lab.js", &url, TOKEN]).arg(both.with_file_name(""));
    let browser = browser.current_dir(Path::new(ROOT).join("tests/page")).stdout(Stdio::piped());
    let mut browser = browser.spawn().expect("Node.js");
    for request in BufReader::new(browser.stdout.take().expect("its output")).lines() {
        match request.expect("a line").as_str() {
            "cut" => drop(scenario.cut_power("node1", "node2", SOON)),
            "restore" => scenario.restore_power("node1"),
            other => println!("{other}"),
        }
    }
    assert!(browser.wait().expect("its end").success());

    // node1 has no disk, so this came back from its peer.
    let is_same =
        |value: &Value| ["node", "boot", "seq", "text"].iter().all(|key| value[key] == old[key]);
    let kept = scenario
        .wait_for("the old event", SOON, |_| events(&scenario, "node1").into_iter().find(is_same));
    let time = |event: &Value| event["time_ms"].as_u64().expect("a time") / 1000;
    assert!(time(&kept).abs_diff(time(&old)) < 5, "{kept} was {old}");
    assert!(UNIX_EPOCH.elapsed().expect("a time").as_secs().abs_diff(time(&kept)) < 600);
    let log = kodo_ok(&scenario, &["log"]);
    assert!(log.contains(old["text"].as_str().expect("text")) && log.contains("Z node2 "));
    let timeline = kodo_ok(&scenario, &["timeline", "www"]);
    assert!(timeline.contains("www failed over from node1 to node2: running again after"));
    assert!(
        kodo_ok(&scenario, &["log", "--kernel", "--grep", "linux version"]).contains("Z node1 ")
    );
    assert!(kodo_ok(&scenario, &["status", "--nagios"]).starts_with("KODO OK: "));

    let metrics = api_get(&scenario, "node2", "/metrics");
    assert!(metrics.contains("kodo_failovers_total{group=\"www\"} 1\n"), "{metrics}");
    workdir.write("metrics", &metrics);
    let input = std::fs::File::open(both.with_file_name("metrics")).expect("the file");
    let checked = Command::new("promtool").args(["check", "metrics"]).stdin(input).status();
    assert!(checked.expect("promtool").success());

    let archive = both.with_file_name("support.tar.gz");
    assert!(!kodo_ok(&scenario, &["support", path_str(&archive)]).contains("missing"));
    let unpacked = Command::new("tar").arg("-xzOf").arg(&archive).output().expect("tar").stdout;
    let unpacked = String::from_utf8(unpacked).expect("text");
    let file = std::fs::read_to_string(&both).expect("the file");
    let key = file.split("\nkey = \"").nth(1).map(|rest| &rest[..64]).expect("the key");
    assert!(unpacked.contains("kodo_healthy") && unpacked.contains("Linux version"));
    assert!([key, TOKEN, "PRIVATE KEY"].iter().all(|secret| !unpacked.contains(secret)));
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn with_tls_required_no_token_is_on_the_wire() {
    let workdir = OperatorDir::new("tls", PAIR);
    let both = workdir.write_cluster_file(BOTH, "");
    let required = workdir.write_cluster_file(REQUIRED, "");
    let changed = workdir.write_cluster_file(
        REQUIRED,
        "[[location]]\ngroup = \"www\"\nnodes = [\"node1\"]\nscore = 1\n",
    );
    let made = Command::new(command()).args(["keygen", "--tls"]).arg(&both).status();
    assert!(made.expect("kodo").success());
    let scenario = Scenario::start(PAIR);
    let began = scenario.now();
    kodo_ok(&scenario, &["apply", "--yes", path_str(&both)]);
    assert!(scenario.is_on_the_wire(began, TOKEN), "the capture shows a token in plain HTTP");
    kodo_ok(&scenario, &["apply", "--yes", path_str(&required)]);

    let before = scenario.now();
    assert!(scenario.kodo(&["status"]).text.contains("requires TLS"));
    kodo_ok(&scenario, &["status", "--ca", AUTHORITY]);
    kodo_ok(&scenario, &["apply", "--yes", path_str(&changed)]);

    assert!(!scenario.is_on_the_wire(before, TOKEN));
    assert_eq!(scenario.lab.client().failures(began.at), []);
    scenario.end_unchecked();
}

/// A second service, which prints 10,000 lines at its start.
const NOISY: FileEdits = &[
    ("members = [\"web\", ", "members = [\"web\", \"noisy\", "),
    (
        "[[vip]]",
        r#"[[service]]
name = "noisy"
program = "/bin/bash"
arguments = ["-c", "printf 'line %s \\e[2J\\n' {1..10000}; read -t 1 <&1; echo last; kill -STOP $$; :"]
port = 81
start_timeout = "60s"
probe = { kind = "exec", command = ["/bin/bash", "-c", ":"], timeout = "20s", interval = "30s" }

[[vip]]"#,
    ),
];

#[test]
#[ignore = "long"]
fn a_services_output_displaces_no_event() {
    let scenario = Scenario::start(PAIR.with(NOISY));
    let output = || kodo_ok(&scenario, &["log", "--service", "noisy"]);
    let output = scenario
        .wait_for("its output", SOON, |_| Some(output()).filter(|text| text.contains("line 40 ")));
    assert!(!output.contains('\x1b'));
    let own = events(&scenario, "node1").into_iter().filter(|event| event["node"] == "node1");
    for (event, seq) in own.zip(0..) {
        assert!(event["seq"] == seq && !event["text"].to_string().contains("line 1"), "{event}");
    }
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn slow_connections_and_random_requests_delay_no_heartbeat() {
    const NODE: &str = "192.168.0.18:5580";
    if let Some(why) = skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    let scenario = Scenario::start(PAIR);
    let host = Host::join(&scenario.lab, "lan", "load", &["192.168.0.50/24"]);
    let available = || {
        let machine: Value =
            serde_json::from_str(&api_get(&scenario, "node1", "/v1/machine")).ok()?;
        machine["memory_available"].as_u64()
    };
    let before = scenario.now();
    let memory = scenario.wait_for("its memory", SOON, |_| available());
    let slow: Vec<_> = host.enter(|| {
        let open = |_| {
            let mut stream = TcpStream::connect_timeout(&NODE.parse().ok()?, SOON).ok()?;
            // The node may have closed it already.
            let _ = stream.write_all(b"GET /v1/status HTTP/1.1\r\nHost: ");
            Some(stream)
        };
        (0..1000).filter_map(open).collect()
    });
    assert_eq!(slow.len(), 1000);
    kodo_ok(&scenario, &["status"]);
    let under_load = scenario.wait_for("its memory", SOON, |_| available());
    // Anybody on the network can do this much, so it must cost no client a request.
    scenario.assert_undisturbed("node1", before);

    let mut fuzzer = Command::new("schemathesis");
    fuzzer
        .current_dir(env!("CARGO_TARGET_TMPDIR"))
        .arg("run")
        .arg(Path::new(ROOT).join("docs/openapi.json"));
    fuzzer.args([
        "--url",
        &format!("http://{NODE}"),
        "-H",
        &format!("Authorization: Bearer {TOKEN}"),
    ]);
    // These would stop the node or its service, as they should.
    fuzzer.args(["--exclude-path-regex", "halt|drill|reboot|restart|standby|move|takeover"]);
    fuzzer.args(["--checks", "response_schema_conformance,content_type_conformance"]);
    let fuzzed = host.run(fuzzer.args([
        "--max-examples",
        "20",
        "--phases",
        "coverage,fuzzing",
        "--seed",
        "1",
    ]));
    let report = String::from_utf8_lossy(&fuzzed.stdout);
    println!("{report}");
    assert!(fuzzed.status.success());

    let after = scenario.wait_for("its memory", SOON, |_| available());
    println!(
        "available memory: {memory} before, {under_load} with slow connections, {after} after"
    );
    assert!(memory.saturating_sub(under_load.min(after)) < 16 << 20);
    for node in scenario.nodes() {
        assert!(events(&scenario, &node).iter().all(|event| event["kind"] != "node-late"));
    }
    assert_eq!(scenario.takeovers(before), [""; 0]);
    scenario.end_unchecked();
}

#[test]
#[ignore = "boots machines, in CI"]
fn pid_1_and_the_example_stay_small() {
    if OptimisationLevel::from_environment() == OptimisationLevel::Quick {
        return kodo_tests_support::skip::skip("the quick build is larger");
    }
    let program = Programs::checkout(Path::new(ROOT).canonicalize().expect("the checkout"))
        .node(&[kodo_program::INIT])(&mut NoProgress)
    .map(|programs| programs.concat())
    .expect("the program");
    assert!(program.len() <= 2_500_000, "{} bytes", program.len());
    let boot = kodo_qemu::BootDescription::read(&kodo_tests_lab::boot_json(kodo_tests_lab::PAIR))
        .expect("a boot.json");
    let node = &boot.nodes["node1"];
    let size = |path| std::fs::metadata(path).expect("a file").len();
    let image = size(&node.kernel) + size(&node.initrd);
    assert!(image < 18_000_000, "{image} bytes");
}
