//! Config updates of a running cluster with `kodo apply`: activated without a missed heartbeat, or
//! refused without a change.
//!
//! Concerns: `commands/apply` `file_change` `changes/cluster_file` `worker/src/reader`

use std::path::Path;
use std::time::{Duration, SystemTime};

use kodo_qemu::{EtherType, JournalMark};
use kodo_tests_lab::{FileEdits, GROUP, KodoOutput, OperatorDir, PAIR, Scenario};

use crate::hostile::{counter, heartbeats, wait_counters};
use crate::services::get_from_node;

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);
/// The lab profile's `warntime`: a node that is silent for this long is reported as late.
pub(crate) const WARNTIME: Duration = Duration::from_secs(1);

/// Enough heartbeats to notice a missing one.
const SEVERAL_HEARTBEATS: Duration = Duration::from_secs(3);

pub(crate) const NEW_KEY: &str = "5eb63bbbe01eeed093cb22bb8f5acdc3a1b2c3d4e5f60718293a4b5c6d7e8f90";
/// The key of the example.
pub(crate) const OLD_KEY: &str = "6578616d706c6521206e6576657220757365206f7574736964652061206c6162";

/// A second group that is independent of the first one.
const API: &str = "\n[[service]]\nname = \"api\"\nport = 81\n\n[[vip]]\nname = \"vip2\"\n\
                   address = \"192.168.0.34/24\"\n\n[[group]]\nname = \"api\"\n\
                   members = [\"api\", \"vip2\"]\n";

/// Starts the pair. A node that checks a file has little processor time left under emulation, so
/// clients send fewer requests and wait longer for the answer.
fn start_pair(edits: FileEdits) -> Scenario {
    Scenario::start_on(PAIR.with(edits), |options| {
        options.memory_mb = 128;
        options.probe.every = Duration::from_millis(100);
        options.probe.timeout = Duration::from_secs(5);
    })
}

fn apply(scenario: &Scenario, file: &Path) -> KodoOutput {
    OperatorDir::kodo(scenario, &["apply", "--yes"], file)
}

/// Simulates and applies a cluster file that the nodes accept.
pub(crate) fn apply_accepted(scenario: &Scenario, file: &Path) -> KodoOutput {
    scenario.simulate(&format!("--apply {}", file.display()));
    let result = apply(scenario, file);
    assert_eq!(result.code, 0, "{}", result.text);
    scenario.set_active_file(file);
    result
}

/// The hash of a node's active cluster file, and that of its staged one.
fn file_hashes(scenario: &Scenario, node: &str) -> (String, Option<String>) {
    scenario.wait_status(node, "its files", SOON, |status| {
        let staged = status["staged"].as_str().map(str::to_owned);
        Some((status["file"].as_str()?.to_owned(), staged))
    })
}

/// The hash of the cluster file that is active on all nodes.
pub(crate) fn active_hash(scenario: &Scenario) -> String {
    let nodes = scenario.nodes().into_iter();
    let mut all: Vec<String> = nodes.map(|node| file_hashes(scenario, &node).0).collect();
    all.dedup();
    assert_eq!(all.len(), 1, "one file everywhere: {all:?}");
    all.remove(0)
}

/// Fails if clients or operators could have noticed anything since a mark.
fn assert_unnoticed(scenario: &Scenario, since: JournalMark, active: &str) {
    scenario.assert_undisturbed(active, since);
    for node in scenario.nodes() {
        let late = scenario.has_logged(&node, "is late", since);
        assert!(!late, "a heartbeat was late at {node}");
    }
}

/// The longest silence of any node on its own cables since a mark, by recorded frames.
pub(crate) fn longest_silence(scenario: &Scenario, since: JournalMark) -> Duration {
    let now = scenario.now().at;
    let mut longest = Duration::ZERO;
    for node in scenario.nodes() {
        for cable in ["crossover".to_owned(), format!("lan-{node}")] {
            let frames = scenario.lab.wire().frames(&cable, since.at);
            let beats = frames.iter().filter(|frame| {
                let beat = EtherType::of(&frame.data) == Some(EtherType::KODO);
                beat && !frame.injected && *frame.from == *node
            });
            let mut last = since.at;
            let mut count = 0;
            for at in beats.map(|beat| beat.at).chain([now]) {
                longest = longest.max(at.saturating_sub(last));
                last = at;
                count += 1;
            }
            assert!(count > 4, "too few heartbeats of {node} on {cable}");
        }
    }
    longest
}

/// Changes of placement, timeouts and thresholds stop and move nothing.
#[test]
#[ignore = "boots machines, in CI"]
fn reload() {
    let scenario = start_pair(&[]);
    let active = scenario.wait_active(SOON);
    let workdir = OperatorDir::new("reload", PAIR);
    let before = active_hash(&scenario);
    let file = workdir.write_cluster_file(
        &[
            ("failback = \"manual\"", "failback = \"auto\""),
            ("migration_threshold = 3", "migration_threshold = 5"),
            ("fall = 2", "fall = 3"),
        ],
        "",
    );
    let diff = OperatorDir::kodo(&scenario, &["diff"], &file);
    assert_eq!(diff.code, 0, "{}", diff.text);
    assert!(diff.text.contains("group www: failback: manual -> auto"), "{}", diff.text);
    assert_eq!(active_hash(&scenario), before, "`kodo diff` changes nothing");

    let since = scenario.now();
    let result = apply_accepted(&scenario, &file);
    assert!(result.text.contains("Placement: nothing is moved."), "{}", result.text);
    assert_ne!(active_hash(&scenario), before);
    scenario.wait_settled();
    assert_unnoticed(&scenario, since, &active);
    scenario.run_for(SEVERAL_HEARTBEATS);
    let silence = longest_silence(&scenario, since);
    println!("reload: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a heartbeat was missed: {silence:?}");

    // A takeover with the new settings.
    let other = scenario.other_node(&active);
    scenario.cut_power(&active, &other, SOON);
    scenario.end();
}

/// A new group starts, with files that no image contains. A changed group restarts, and the other
/// group goes on.
#[test]
#[ignore = "boots machines, in CI"]
fn reload_touches_only_what_it_names() {
    let scenario = start_pair(&[]);
    let active = scenario.wait_active(SOON);
    let workdir = OperatorDir::new("reload-groups", PAIR);
    workdir.write("site/index.html", "hello");
    let since = scenario.now();
    let more = |port: &str| API.replace("port = 81", &format!("{port}\nfiles = \"site\""));
    let result = apply_accepted(&scenario, &workdir.write_cluster_file(&[], &more("port = 81")));
    assert!(result.text.contains("group api: new"), "{}", result.text);
    scenario.wait_settled();

    let result = apply_accepted(&scenario, &workdir.write_cluster_file(&[], &more("port = 82")));
    let expected = "port: 81 -> 82 (its group restarts)";
    assert!(result.text.contains(expected), "{}", result.text);
    scenario.wait_settled();

    apply_accepted(&scenario, &workdir.write_cluster_file(&[], ""));
    scenario.wait_settled();
    assert_unnoticed(&scenario, since, &active);
    for node in scenario.nodes() {
        assert!(!scenario.has_logged(&node, &format!("{GROUP}: stopping"), since));
    }
    scenario.end();
}

/// Invalid files, and files that need new images.
#[test]
#[ignore = "long"]
fn reload_refused() {
    let scenario = start_pair(&[]);
    let active = scenario.wait_active(SOON);
    let workdir = OperatorDir::new("reload-refused", PAIR);
    let before = active_hash(&scenario);
    let since = scenario.now();
    for (file, expected) in [
        (workdir.write_cluster_file(&[], "\n[[group]\n"), "error"),
        (
            workdir.write_cluster_file(&[("profile = \"lab\"", "profile = \"default\"")], ""),
            "timing: keepalive: 250ms -> 100ms (needs new images)",
        ),
        (
            workdir.write_cluster_file(&[(OLD_KEY, NEW_KEY)], ""),
            "signs with a key that the running one does not accept",
        ),
    ] {
        let result = apply(&scenario, &file);
        assert_eq!(result.code, 1, "{}", result.text);
        assert!(result.text.contains(expected), "{expected}: {}", result.text);
        for node in scenario.nodes() {
            assert_eq!(file_hashes(&scenario, &node), (before.clone(), None));
        }
    }
    assert_unnoticed(&scenario, since, &active);
    scenario.end();
}

/// A new key is added, it becomes the signing key, and the old key is dropped. Recorded frames show
/// whether heartbeats were missed. Replayed ones show whether nodes still accept the old key.
#[test]
#[ignore = "long"]
fn key_rotation() {
    let scenario = start_pair(&[]);
    let active = scenario.wait_active(SOON);
    let workdir = OperatorDir::new("key-rotation", PAIR);
    let since = scenario.now();
    let mut old_key = Vec::new();
    let keys = |keys: &[&str]| keys.join("\n") + "\n";
    for (step, edits, name, keys) in [
        ("step 1 of 3", &[(KEY_LINE, "key_file = \"1.key\"")], "1.key", keys(&[OLD_KEY, NEW_KEY])),
        ("step 2 of 3", &[(KEY_LINE, "key_file = \"2.key\"")], "2.key", keys(&[NEW_KEY, OLD_KEY])),
        ("step 3 of 3", &[(KEY_LINE, "key_file = \"3.key\"")], "3.key", keys(&[NEW_KEY])),
    ] {
        if step == "step 2 of 3" {
            old_key = heartbeats(&scenario, "crossover", since);
        }
        workdir.write(name, &keys);
        let result = apply_accepted(&scenario, &workdir.write_cluster_file(edits, ""));
        assert!(result.text.contains(step), "{}", result.text);
        active_hash(&scenario);
    }
    scenario.wait_settled();
    assert_unnoticed(&scenario, since, &active);
    scenario.run_for(SEVERAL_HEARTBEATS);
    let silence = longest_silence(&scenario, since);
    println!("key rotation: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a heartbeat was missed: {silence:?}");

    // Frames signed with the old key now count as forged, not as old.
    for node in scenario.nodes() {
        let before = counter(&scenario, &node, "forged");
        let theirs = old_key.iter().filter(|(from, _)| *from != node);
        let mut sent = 0;
        for (from, frame) in theirs.take(20) {
            scenario.lab.inject("crossover", from, frame).expect("a cable");
            sent += 1;
        }
        assert!(sent > 0);
        wait_counters(&scenario, &node, &["forged"], before, sent);
    }
    scenario.wait_settled();
    scenario.end();
}

pub(crate) const KEY_LINE: &str =
    "key = \"6578616d706c6521206e6576657220757365206f7574736964652061206c6162\"";

/// Adds an operator's page to the service.
const PAGE: (&str, &str) = (
    "# files = \"site\"",
    concat!("files = \"", env!("CARGO_MANIFEST_DIR"), "/../../target/lab/desks/pages/site\""),
);

/// A changed page is served without the activation of a new cluster file. A node that boots has the
/// page and the cluster file of its image, and gets the active ones from the other node.
#[test]
#[ignore = "long"]
fn a_changed_page_and_a_node_that_missed_it() {
    let workdir = OperatorDir::new("pages", PAIR);
    workdir.write("site/index.html", "the first page");
    let scenario = start_pair(&[PAGE]);
    let (active, standby) = scenario.wait_roles(SOON);
    assert!(get_from_node(&scenario, &active, "/").contains("the first page"));

    let since = scenario.now();
    workdir.write("site/index.html", "the second page");
    let result = apply(&scenario, &workdir.write_cluster_file(&[PAGE], ""));
    assert_eq!(result.code, 0, "{}", result.text);
    assert!(get_from_node(&scenario, &active, "/").contains("the second page"));
    let file = workdir
        .write_cluster_file(&[PAGE, ("migration_threshold = 3", "migration_threshold = 5")], "");
    apply_accepted(&scenario, &file);
    assert_unnoticed(&scenario, since, &active);

    // All but the number of bytes that a node had to load.
    let state = |status: &serde_json::Value| {
        let mut active = status["active"].clone();
        active.get_mut("applied")?.as_object_mut()?.remove("progress");
        Some(active)
    };
    let applied = scenario.wait_status(&active, "what is active", BOOT, state);
    scenario.lab.reset(&standby).expect("reset");
    scenario.wait_status(&standby, "what it missed", BOOT, |status| {
        state(status).filter(|state| *state == applied)
    });
    scenario.wait_settled();
    assert_unnoticed(&scenario, since, &active);
    scenario.cut_power(&active, &standby, SOON);
    assert!(get_from_node(&scenario, &standby, "/").contains("the second page"));
    scenario.end();
}

/// A self-signed certificate that is valid for this many days, and its key.
pub(crate) fn certificate(days: u64) -> (String, String) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut subject = rcgen::CertificateParams::new(["shop.example".to_owned()]).expect("a name");
    subject.not_after = (SystemTime::now() + Duration::from_secs(days * 24 * 3600 - 60)).into();
    (subject.self_signed(&key).expect("signed").pem(), key.serialize_pem())
}

/// nginx on both nodes. It is checked over HTTPS, and serves the lab's client on port 80.
const NGINX: FileEdits = &[
    ("kind = \"builtin\"", "recipe = \"nginx-tls\"\nmode = \"everywhere\""),
    ("port = 80\n", "port = 443\n"),
    ("start_timeout = \"10s\"", "start_timeout = \"30s\""),
    ("timeout = \"1s\"\n", "timeout = \"5s\"\n"),
    (
        "# files = \"site\"",
        concat!("files = \"", env!("CARGO_MANIFEST_DIR"), "/../../target/lab/desks/nginx/site\""),
    ),
];

/// A configuration that nginx rejects, and one with which it fails its health check, never reach
/// the active node. A certificate that expires soon is accepted, and shows in the status.
#[test]
#[ignore = "long"]
fn broken_nginx_configuration_is_refused_and_certificate_expiry_is_reported() {
    let workdir = OperatorDir::new("nginx", PAIR);
    let configure = |from: &str, to: &str| {
        let text = include_str!("../../../../image/recipes/nginx-tls/overlay/srv/nginx.conf");
        let text = text.replace("@PORT@", "443").replace("server {", "server { listen 80;");
        workdir.write("site/nginx.conf", &text.replace(from, to));
    };
    let certify = |days: u64| {
        let (certificate, key) = certificate(days);
        workdir.write("site/tls/certificate.pem", &certificate);
        workdir.write("site/tls/key.pem", &key);
    };
    configure("", "");
    certify(90);
    let scenario = Scenario::start_on(PAIR.with(NGINX).with_ports(&[80]), |options| {
        options.memory_mb = 256;
        options.probe.every = Duration::from_millis(100);
        options.probe.timeout = Duration::from_secs(5);
    });
    let (active, standby) = scenario.wait_roles(SOON);
    let file = workdir.write_cluster_file(NGINX, "");
    let since = scenario.now();
    for (from, to, expected) in [
        ("listen 80", "lisen 80", "unknown directive \"lisen\""),
        ("index index.html", "return 500", "HTTP status 500"),
    ] {
        configure(from, to);
        let result = apply(&scenario, &file);
        assert!(result.code == 1 && result.text.contains(expected), "{}", result.text);
    }
    scenario.wait_log(&standby, "previous files restored", since, SOON);
    scenario.wait_settled();

    configure("", "");
    certify(3);
    assert_eq!(apply(&scenario, &file).code, 0);
    scenario.wait_status(&active, "the expiring certificate", SOON, |status| {
        status["concerns"].to_string().contains("expires in 2 to 3 days").then_some(())
    });
    certify(90);
    assert_eq!(apply(&scenario, &file).code, 0);
    scenario.wait_settled();
    scenario.assert_undisturbed(&active, since);
    scenario.end();
}
