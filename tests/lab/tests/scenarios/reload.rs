//! Config updates of a running cluster with `kodo apply`: activated without a missed heartbeat, or
//! refused without a change.
//!
//! Concerns: `commands/apply` `file_change` `changes/cluster_file` `worker/src/reader`

use std::path::Path;
use std::time::{Duration, SystemTime};

use kodo_qemu::{EtherType, Mark};
use kodo_tests_lab::{Desk, GROUP, PAIR, Story, Told, Variant};

use crate::hostile::{counted, counter, heartbeats};
use crate::services::ask;

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);
/// The lab profile's `warntime`: a node that is silent for this long is reported as late.
pub(crate) const WARNTIME: Duration = Duration::from_secs(1);

/// Enough heartbeats to notice a missing one.
const BEATS: Duration = Duration::from_secs(3);

pub(crate) const NEW_KEY: &str = "5eb63bbbe01eeed093cb22bb8f5acdc3a1b2c3d4e5f60718293a4b5c6d7e8f90";
/// The key of the example.
pub(crate) const OLD_KEY: &str = "6578616d706c6521206e6576657220757365206f7574736964652061206c6162";

/// A second group that is independent of the first one.
const API: &str = "\n[[service]]\nname = \"api\"\nport = 81\n\n[[vip]]\nname = \"vip2\"\n\
                   address = \"192.168.0.34/24\"\n\n[[group]]\nname = \"api\"\n\
                   members = [\"api\", \"vip2\"]\n";

/// Starts the pair. A node that checks a file has little processor time left under emulation, so
/// clients send fewer requests and wait longer for the answer.
fn begin(words: Variant) -> Story {
    Story::on(PAIR.with(words), |options| {
        options.memory_mb = 128;
        options.probe.every = Duration::from_millis(100);
        options.probe.timeout = Duration::from_secs(5);
    })
}

fn apply(story: &Story, file: &Path) -> Told {
    Desk::kodo(story, &["apply", "--yes"], file)
}

/// Simulates and applies a cluster file that the nodes accept.
pub(crate) fn taken_over(story: &Story, file: &Path) -> Told {
    story.simulate(&format!("--apply {}", file.display()));
    let told = apply(story, file);
    assert_eq!(told.code, 0, "{}", told.text);
    story.goes_on_with(file);
    told
}

/// The hash of a node's active cluster file, and that of its staged one.
fn files(story: &Story, node: &str) -> (String, Option<String>) {
    story.status(node, "its files", SOON, |status| {
        let staged = status["staged"].as_str().map(str::to_owned);
        Some((status["file"].as_str()?.to_owned(), staged))
    })
}

/// The hash of the cluster file that is active on all nodes.
pub(crate) fn running(story: &Story) -> String {
    let nodes = story.nodes().into_iter();
    let mut all: Vec<String> = nodes.map(|node| files(story, &node).0).collect();
    all.dedup();
    assert_eq!(all.len(), 1, "one file everywhere: {all:?}");
    all.remove(0)
}

/// Fails if clients or operators could have noticed anything since a mark.
fn undisturbed(story: &Story, since: Mark, active: &str) {
    story.undisturbed(active, since);
    for node in story.nodes() {
        let late = story.said(&node, "is late", since);
        assert!(!late, "a beat of somebody was late at {node}");
    }
}

/// The longest silence of any node on its own cables since a mark, by recorded frames.
pub(crate) fn longest_silence(story: &Story, since: Mark) -> Duration {
    let now = story.now().at;
    let mut longest = Duration::ZERO;
    for node in story.nodes() {
        for cable in ["crossover".to_owned(), format!("lan-{node}")] {
            let frames = story.lab.wire().frames(&cable, since.at);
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
            assert!(count > 4, "{node} beats on {cable}");
        }
    }
    longest
}

/// Changes of placement, timeouts and thresholds stop and move nothing.
#[test]
#[ignore = "boots machines, in CI"]
fn reload() {
    let story = begin(&[]);
    let active = story.serving(SOON);
    let desk = Desk::new("reload", PAIR);
    let before = running(&story);
    let file = desk.file(
        &[
            ("failback = \"manual\"", "failback = \"auto\""),
            ("migration_threshold = 3", "migration_threshold = 5"),
            ("fall = 2", "fall = 3"),
        ],
        "",
    );
    let looked = Desk::kodo(&story, &["diff"], &file);
    assert_eq!(looked.code, 0, "{}", looked.text);
    assert!(looked.text.contains("group www: failback: manual -> auto"), "{}", looked.text);
    assert_eq!(running(&story), before, "to look changes nothing");

    let since = story.now();
    let told = taken_over(&story, &file);
    assert!(told.text.contains("Placement: nothing is moved."), "{}", told.text);
    assert_ne!(running(&story), before);
    story.settled();
    undisturbed(&story, since, &active);
    story.watch(BEATS);
    let silence = longest_silence(&story, since);
    println!("reload: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a beat was missed: {silence:?}");

    // A takeover with the new settings.
    let other = story.other(&active);
    story.power_loss(&active, &other, SOON);
    story.end();
}

/// A new group starts, with files that no image contains. A changed group restarts, and the other
/// group goes on.
#[test]
#[ignore = "long"]
fn reload_touches_only_what_it_names() {
    let story = begin(&[]);
    let active = story.serving(SOON);
    let desk = Desk::new("reload-groups", PAIR);
    desk.write("site/index.html", "hello");
    let since = story.now();
    let more = |port: &str| API.replace("port = 81", &format!("{port}\nfiles = \"site\""));
    let told = taken_over(&story, &desk.file(&[], &more("port = 81")));
    assert!(told.text.contains("group api: new"), "{}", told.text);
    story.settled();

    let told = taken_over(&story, &desk.file(&[], &more("port = 82")));
    let says = "port: 81 -> 82 (its group restarts)";
    assert!(told.text.contains(says), "{}", told.text);
    story.settled();

    taken_over(&story, &desk.file(&[], ""));
    story.settled();
    undisturbed(&story, since, &active);
    for node in story.nodes() {
        assert!(!story.said(&node, &format!("{GROUP}: stopping"), since));
    }
    story.end();
}

/// Invalid files, and files that need new images.
#[test]
#[ignore = "long"]
fn reload_refused() {
    let story = begin(&[]);
    let active = story.serving(SOON);
    let desk = Desk::new("reload-refused", PAIR);
    let before = running(&story);
    let since = story.now();
    for (file, says) in [
        (desk.file(&[], "\n[[group]\n"), "error"),
        (
            desk.file(&[("profile = \"lab\"", "profile = \"default\"")], ""),
            "timing: keepalive: 250ms -> 100ms (needs new images)",
        ),
        (
            desk.file(&[(OLD_KEY, NEW_KEY)], ""),
            "signs with a key that the running one does not accept",
        ),
    ] {
        let told = apply(&story, &file);
        assert_eq!(told.code, 1, "{}", told.text);
        assert!(told.text.contains(says), "{says}: {}", told.text);
        for node in story.nodes() {
            assert_eq!(files(&story, &node), (before.clone(), None));
        }
    }
    undisturbed(&story, since, &active);
    story.end();
}

/// A new key is added, it becomes the signing key, and the old key is dropped. Recorded frames show
/// whether heartbeats were missed. Replayed ones show whether nodes still accept the old key.
#[test]
#[ignore = "long"]
fn key_rotation() {
    let story = begin(&[]);
    let active = story.serving(SOON);
    let desk = Desk::new("key-rotation", PAIR);
    let since = story.now();
    let mut old_key = Vec::new();
    let keys = |keys: &[&str]| keys.join("\n") + "\n";
    for (step, words, name, keys) in [
        ("step 1 of 3", &[(KEY_LINE, "key_file = \"1.key\"")], "1.key", keys(&[OLD_KEY, NEW_KEY])),
        ("step 2 of 3", &[(KEY_LINE, "key_file = \"2.key\"")], "2.key", keys(&[NEW_KEY, OLD_KEY])),
        ("step 3 of 3", &[(KEY_LINE, "key_file = \"3.key\"")], "3.key", keys(&[NEW_KEY])),
    ] {
        if step == "step 2 of 3" {
            old_key = heartbeats(&story, "crossover", since);
        }
        desk.write(name, &keys);
        let told = taken_over(&story, &desk.file(words, ""));
        assert!(told.text.contains(step), "{}", told.text);
        running(&story);
    }
    story.settled();
    undisturbed(&story, since, &active);
    story.watch(BEATS);
    let silence = longest_silence(&story, since);
    println!("key rotation: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a beat was missed: {silence:?}");

    // Frames signed with the old key now count as forged, not as old.
    for node in story.nodes() {
        let before = counter(&story, &node, "forged");
        let theirs = old_key.iter().filter(|(from, _)| *from != node);
        let mut sent = 0;
        for (from, frame) in theirs.take(20) {
            story.lab.inject("crossover", from, frame).expect("a cable");
            sent += 1;
        }
        assert!(sent > 0);
        counted(&story, &node, &["forged"], before, sent);
    }
    story.settled();
    story.end();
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
    let desk = Desk::new("pages", PAIR);
    desk.write("site/index.html", "the first page");
    let story = begin(&[PAGE]);
    let (active, standby) = story.roles(SOON);
    assert!(ask(&story, &active, "/").contains("the first page"));

    let since = story.now();
    desk.write("site/index.html", "the second page");
    let told = apply(&story, &desk.file(&[PAGE], ""));
    assert_eq!(told.code, 0, "{}", told.text);
    assert!(ask(&story, &active, "/").contains("the second page"));
    let file = desk.file(&[PAGE, ("migration_threshold = 3", "migration_threshold = 5")], "");
    taken_over(&story, &file);
    undisturbed(&story, since, &active);

    // All but the number of bytes that a node had to load.
    let state = |status: &serde_json::Value| {
        let mut active = status["active"].clone();
        active.get_mut("applied")?.as_object_mut()?.remove("progress");
        Some(active)
    };
    let applied = story.status(&active, "what is active", BOOT, state);
    story.lab.reset(&standby).expect("reset");
    story.status(&standby, "what it missed", BOOT, |status| {
        state(status).filter(|state| *state == applied)
    });
    story.settled();
    undisturbed(&story, since, &active);
    story.power_loss(&active, &standby, SOON);
    assert!(ask(&story, &standby, "/").contains("the second page"));
    story.end();
}

/// A self-signed certificate that is valid for this many days, and its key.
pub(crate) fn certificate(days: u64) -> (String, String) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut subject = rcgen::CertificateParams::new(["shop.example".to_owned()]).expect("a name");
    subject.not_after = (SystemTime::now() + Duration::from_secs(days * 24 * 3600 - 60)).into();
    (subject.self_signed(&key).expect("signed").pem(), key.serialize_pem())
}

/// nginx on both nodes. It is checked over HTTPS, and serves the lab's client on port 80.
const NGINX: Variant = &[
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
    let desk = Desk::new("nginx", PAIR);
    let configure = |from: &str, to: &str| {
        let text = include_str!("../../../../image/recipes/nginx-tls/overlay/srv/nginx.conf");
        let text = text.replace("@PORT@", "443").replace("server {", "server { listen 80;");
        desk.write("site/nginx.conf", &text.replace(from, to));
    };
    let certify = |days: u64| {
        let (certificate, key) = certificate(days);
        desk.write("site/tls/certificate.pem", &certificate);
        desk.write("site/tls/key.pem", &key);
    };
    configure("", "");
    certify(90);
    let story = Story::on(PAIR.with(NGINX).serving(&[80]), |options| {
        options.memory_mb = 256;
        options.probe.every = Duration::from_millis(100);
        options.probe.timeout = Duration::from_secs(5);
    });
    let (active, standby) = story.roles(SOON);
    let file = desk.file(NGINX, "");
    let since = story.now();
    for (from, to, says) in [
        ("listen 80", "lisen 80", "unknown directive \"lisen\""),
        ("index index.html", "return 500", "HTTP status 500"),
    ] {
        configure(from, to);
        let told = apply(&story, &file);
        assert!(told.code == 1 && told.text.contains(says), "{}", told.text);
    }
    story.says(&standby, "previous files restored", since, SOON);
    story.settled();

    configure("", "");
    certify(3);
    assert_eq!(apply(&story, &file).code, 0);
    story.status(&active, "the expiring certificate", SOON, |status| {
        status["concerns"].to_string().contains("expires in 2 to 3 days").then_some(())
    });
    certify(90);
    assert_eq!(apply(&story, &file).code, 0);
    story.settled();
    story.undisturbed(&active, since);
    story.end();
}
