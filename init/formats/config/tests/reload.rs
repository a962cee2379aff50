//! A config update for running nodes: its sealed form, the list of differences, and the numbers of
//! resources that must stay the same.

use std::fs;
use std::path::Path;

use kodo_config::{Bundle, Cluster, FileKind, LoadError};
use kodo_engine::{Key, ResourceId};
use kodo_node::config::ResourceTarget;
use kodo_node::io::ServiceId;
use kodo_sealed::bundle::{LARGEST, OpenError};

const OLD: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const NEW: &str = "ffeeddccbbaa99887766554433221100fedcba9876543210fedcba9876543210";
const NONCE: [u8; 12] = [7; 12];

fn example() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../image/examples/web.toml");
    fs::read_to_string(path).unwrap()
}

fn load(secret: FileKind, path: &str) -> Result<String, LoadError> {
    match (secret, path) {
        (FileKind::Key, keys) => {
            Ok(keys.replace("old", OLD).replace("new", NEW).replace('+', "\n"))
        }
        (FileKind::Tokens, _) => {
            let of = |name| kodo_config::secrets::token_line(name, name);
            Ok(of("ada") + &of("bob"))
        }
        (FileKind::Witness, _) => Err(LoadError::Unreadable("not found".into())),
        (FileKind::Password | FileKind::Sealed, password) => Ok(format!("{password}\n")),
        (FileKind::Recipe, path) => {
            Ok(format!("debian = [\"a1\"]\ncommand = \"/bin/a\"\narguments = [\"{path}\"]\n"))
        }
    }
}

fn cluster(text: &str) -> Cluster {
    Cluster::parse("new.toml", text, &load).unwrap_or_else(|items| panic!("{}", items[0]))
}

/// The example with these keys: "old", "new+old" and so on.
fn example_with_keys(keys: &str) -> String {
    let text = example();
    let line = text.lines().find(|line| line.starts_with("key = ")).unwrap();
    text.replacen(line, &format!("key_file = \"{keys}\""), 1)
}

/// The differences between two files, as `kodo diff` prints them.
fn listed_changes(old: &str, new: &str) -> Vec<String> {
    let changes = cluster(new).changes(&cluster(old));
    changes.iter().map(ToString::to_string).collect()
}

/// The example with one text replaced.
fn example_with(old: &str, new: &str) -> String {
    let text = example();
    assert!(text.contains(old), "{old}");
    text.replacen(old, new, 1)
}

#[test]
fn sealed_bundle_opens_only_with_its_key_and_keeps_its_content() {
    let (bundle, read) = Cluster::gather("new.toml", &example_with_keys("new+old"), &load).unwrap();
    assert!(!format!("{bundle:?}").contains("key"));
    let signs = read.keys[0].clone();
    let accepted = read.keys[1].clone();
    let sealed = bundle.clone().seal(&signs, &[1, 2], NONCE).unwrap();
    let text = String::from_utf8_lossy(&sealed).into_owned();
    assert!(!text.contains("cluster") && !text.contains(NEW) && !text.contains(OLD));
    for running in [1, 2] {
        let keys = [accepted.clone(), signs.clone()];
        let opened = Bundle::open(&sealed, &keys, running).unwrap();
        assert_eq!(opened, bundle);
        let again = Cluster::of_bundle(&opened, "new.toml").unwrap();
        assert_eq!((again.file_hash(), again.keys), (read.file_hash(), read.keys.clone()));
    }
    let open = |keys: &[Key], running| Bundle::open(&sealed, keys, running).unwrap_err();
    assert_eq!(open(&[accepted], 1), OpenError::Key);
    assert_eq!(open(&[signs], 3), OpenError::Replaces);
    assert_eq!(Bundle::from_bytes(&bundle.to_bytes()), Some(bundle));
}

#[test]
fn bundle_contains_recipes() {
    let text = example_with("kind = \"builtin\"", "recipe = \"./mine\"");
    let (bundle, read) = Cluster::gather("new.toml", &text, &load).unwrap();
    let again = Cluster::of_bundle(&bundle, "new.toml").unwrap();
    assert_eq!(again.file_hash(), read.file_hash());
}

#[test]
fn another_root_or_start_restarts_the_service() {
    let rooted = |settings: &str| example_with("kind = \"builtin\"", settings);
    let base = "recipe = \"./mine\"\nenvironment = { A = \"1\" }";
    let changes_with = |settings: &str| listed_changes(&rooted(base), &rooted(settings));
    assert_eq!(
        changes_with(
            "recipe = \"./mine\"\ndebian = [\"b1\"]\nwritable = [\"/tmp\"]\nenvironment = { A = \"1\" }"
        ),
        [
            "service web: origin: Debian's a1 -> Debian's a1, b1 (the service restarts)",
            "service web: writable: none -> /tmp (the service restarts)",
        ]
    );
    assert_eq!(
        changes_with("recipe = \"./mine\"\narguments = [\"-x\"]\nenvironment = { A = \"2\" }"),
        [
            "service web: arguments: ./mine/recipe.toml -> -x (the service restarts)",
            "service web: environment: A -> A with other values (the service restarts)",
        ]
    );
    assert_eq!(
        changes_with(&format!(
            "{base}\nmemory = \"64M\"\npids = 64\ncpu = 50\nstop_signal = \"SIGQUIT\""
        )),
        [
            "service web: memory: shared -> 64M",
            "service web: pids: 512 -> 64",
            "service web: cpu: shared -> 50",
            "service web: stop_signal: SIGTERM -> SIGQUIT",
        ]
    );
    // Every image can run a service without a filter. A profile is only in an image that was built
    // with it.
    assert_eq!(
        changes_with(&format!("{base}\nseccomp = \"none\"")),
        ["service web: seccomp: common -> none (the service restarts)"]
    );
    assert_eq!(
        changes_with(&format!("{base}\nseccomp = \"a.json\"")),
        ["service web: seccomp: common -> the profile a.json (needs new images)"]
    );
}

#[test]
fn probe_changes_need_no_restart() {
    let asked = |words: &str| example_with("path = \"/\"\n", words);
    let change = |words: &str| listed_changes(&example(), &asked(words));
    assert_eq!(
        change("path = \"/health\"\nstatus = 200\nbody = \"well\"\n"),
        [
            "service web: probe: the page / -> the page /health with status 200 that contains \"well\""
        ]
    );
    assert_eq!(change("kind = \"tcp\"\n"), ["service web: probe: the page / -> a connection"]);
}

#[test]
fn truncated_corrupted_and_oversized_bundles_are_refused() {
    let (bundle, read) = Cluster::gather("new.toml", &example(), &load).unwrap();
    let sealed = bundle.seal(&read.keys[0], &[1], NONCE).unwrap();
    for len in 0..sealed.len() {
        assert!(Bundle::open(&sealed[..len], &read.keys, 1).is_err());
    }
    for position in 0..sealed.len() {
        let mut sealed = sealed.clone();
        sealed[position] ^= 0x10;
        assert!(Bundle::open(&sealed, &read.keys, 1).is_err(), "{position}");
    }
    let long = format!("{}\n# {}", example(), "x".repeat(LARGEST));
    let (bundle, _) = Cluster::gather("new.toml", &long, &load).unwrap();
    let why = bundle.seal(&read.keys[0], &[1], NONCE).unwrap_err();
    assert!(why.to_string().contains("128 kB"));
    assert_eq!(Bundle::from_bytes(b"\xff\xff\xff\xff\x7f"), None);
}

#[test]
fn live_changes_are_listed_and_need_no_image() {
    let second = "\n[[vip]]\nname = \"vip2\"\naddress = \"192.168.0.34/24\"\n";
    let service = "\n[[service]]\nname = \"api\"\nkind = \"builtin\"\nport = 81\n";
    let group = "\n[[group]]\nname = \"api\"\nmembers = [\"api\", \"vip2\"]\n";
    let more = example() + second + service + group;
    assert_eq!(
        listed_changes(&example(), &more),
        [
            "service api: new, builtin on port 81",
            "vip vip2: new, 192.168.0.34/24",
            "group api: new, api, vip2",
        ]
    );
    assert_eq!(
        listed_changes(&more, &example()),
        [
            "service api: gone, was builtin on port 81",
            "vip vip2: gone, was 192.168.0.34/24",
            "group api: gone, was api, vip2",
        ]
    );
    for (old, new, expected) in [
        ("failback = \"manual\"", "failback = \"auto\"", "group www: failback: manual -> auto"),
        (
            "prefer = [\"node1\", \"node2\"]",
            "prefer = [\"node2\", \"node1\"]",
            "group www: prefer: node1, node2 -> node2, node1",
        ),
        (
            "migration_threshold = 3",
            "migration_threshold = 4",
            "group www: migration_threshold: 3 -> 4",
        ),
        ("fall = 2", "fall = 3", "service web: probe fall: 2 -> 3"),
        ("drills = true", "drills = false", "cluster: drills: true -> false"),
        ("name = \"operator\"", "name = \"ada\"", "admin token operator: gone, was valid"),
        ("port = 80\n", "port = 81\n", "service web: port: 80 -> 81 (its group restarts)"),
        (
            "192.168.0.33/24",
            "192.168.0.35/24",
            "vip vip: address: 192.168.0.33/24 -> 192.168.0.35/24",
        ),
        (
            "[\"web\", \"vip\"]",
            "[\"vip\", \"web\"]",
            "group www: members: web, vip -> vip, web (its group restarts)",
        ),
        (
            "migration_threshold = 3",
            "migration_threshold = 3\non_stop_failure = \"block\"",
            "group www: on_stop_failure: fence -> block",
        ),
        (
            "migration_threshold = 3",
            "migration_threshold = 3\nstart_failure_is_fatal = false",
            "group www: start_failure_is_fatal: true -> false",
        ),
        (
            "migration_threshold = 3",
            "migration_threshold = 3\nretry_when_down = false",
            "group www: retry_when_down: true -> false",
        ),
        (
            "drills = true",
            "drills = true\nquarantine_exits = 3",
            "quarantine: new, 3 node failures, each within 10min",
        ),
        (
            "[[node]]\nname = \"node1\"",
            "[[node]]\nname = \"node1\"\ncapacity = 3",
            "node node1: capacity: no limit -> 3",
        ),
    ] {
        let list = listed_changes(&example(), &example_with(old, new));
        assert_eq!(list[0], expected);
        assert!(!list.iter().any(|line| line.contains("needs new images")), "{list:?}");
    }
    assert_eq!(listed_changes(&example(), &example()), [""; 0]);
}

#[test]
fn image_settings_are_listed_as_needing_new_images() {
    for (old, new, expected) in [
        ("name = \"web\"\n", "name = \"web2\"\n", "cluster: name: web -> web2"),
        ("profile = \"steady\"", "profile = \"lab\"", "timing: keepalive: 100ms -> 250ms"),
        (
            "split_brain = \"ping\"",
            "split_brain = \"accept\"",
            "cluster: split_brain: ping -> accept",
        ),
        (
            "ping = [\"192.168.0.1\"]",
            "ping = [\"192.168.0.2\"]",
            "cluster: ping: 192.168.0.1 -> 192.168.0.2",
        ),
        ("port = 5580", "port = 5581", "admin: port 5580 -> port 5581"),
        ("timeout = \"5s\"", "timeout = \"6s\"", "watchdog: timeout: 5s -> 6s"),
        ("52:54:00:00:01:01", "52:54:00:00:01:11", "node node1: nic 1: lan 52:54"),
        (
            "baud = 115200                   #",
            "baud = 57600 #",
            "node node1: serial 1: ttyS1 at 115200 baud",
        ),
    ] {
        let mut text = example_with(old, new);
        if new.starts_with("baud") {
            text = text.replace("baud = 115200", "baud = 57600");
        }
        let list = listed_changes(&example(), &text);
        assert!(list[0].starts_with(expected), "{list:?}");
        assert!(list[0].ends_with(" (needs new images)"), "{list:?}");
    }
}

/// Every change of the hash must be in the list of differences.
#[test]
fn every_hash_change_is_listed_as_a_difference() {
    let lines: Vec<_> = example().lines().map(str::to_owned).collect();
    let mut seen = 0;
    for at in 0..lines.len() {
        for change in [None, Some("3"), Some("\"3s\""), Some("\"accept\"")] {
            let mut lines = lines.clone();
            match (change, lines[at].split_once('=')) {
                (None, _) => lines[at] = String::new(),
                (Some(value), Some((key, _))) => lines[at] = format!("{key}= {value}"),
                (Some(_), None) => continue,
            }
            let Ok(other) = Cluster::parse("new.toml", &lines.join("\n"), &load) else {
                continue;
            };
            let old = cluster(&example());
            let silent = other.changes(&old).is_empty();
            let is_same = other.file_hash() == old.file_hash() && other.image == old.image;
            assert_eq!(silent, is_same, "line {at}, {change:?}");
            seen += usize::from(!silent);
        }
    }
    assert!(seen > 20, "{seen}");
}

#[test]
fn key_rotation_is_described_without_showing_keys() {
    for (old, new, expected) in [
        ("old", "old+new", "one key -> signs with the previous signing key, accepts a new key too"),
        (
            "old+new",
            "new+old",
            "two keys -> signs with the previously accepted key, accepts the previous signing key too",
        ),
        ("new+old", "new", "two keys -> signs with the previous signing key, accepts no other key"),
    ] {
        let list = listed_changes(&example_with_keys(old), &example_with_keys(new));
        assert_eq!(list, [format!("cluster: key: {expected}")]);
        assert_ne!(
            cluster(&example_with_keys(old)).file_hash(),
            cluster(&example_with_keys(new)).file_hash()
        );
    }
}

#[test]
fn resources_keep_their_ids_across_changes() {
    let first = cluster(&example());
    let running = first.node("node1").unwrap();
    let (same, slots) = first.node_after("node1", &running).unwrap();
    assert_eq!((same, &slots[..]), (running.clone(), &[ServiceId(0)][..]));

    let before =
        "[[service]]\nname = \"api\"\nkind = \"builtin\"\nport = 81\n\n[[service]]\nname = \"web\"";
    let text = example_with("[[service]]\nname = \"web\"", before)
        + "\n[[group]]\nname = \"api\"\nmembers = [\"api\"]\n";
    let second = cluster(&text);
    let (config, slots) = second.node_after("node1", &running).unwrap();
    let names: Vec<_> = config.engine.resources.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(names, ["web", "vip", "api"]);
    assert_eq!(config.resources[0], ResourceTarget::Service(ServiceId(0)));
    assert_eq!(config.resources[2], ResourceTarget::Service(ServiceId(1)));
    assert_eq!(config.supervisor.services[1].name, "api");
    assert_eq!(config.engine.groups[1].members[..], [ResourceId(2)]);
    assert_eq!(slots[..], [ServiceId(1), ServiceId(0)]);

    // A removed resource keeps its number, and gets it back when it returns.
    let (third, _) = first.node_after("node1", &config).unwrap();
    assert_eq!(third.engine.resources.len(), 3);
    let members = || third.engine.groups.iter().flat_map(|group| &group.members);
    assert!(members().all(|member| *member != ResourceId(2)));
    let (again, _) = second.node_after("node1", &third).unwrap();
    assert_eq!(again, config);

    let mut running = running;
    for n in 1..kodo_resource::service::limits::SERVICES {
        let text = example_with("name = \"web\"\nkind", &format!("name = \"w{n}\"\nkind"))
            .replace("[\"web\", \"vip\"]", &format!("[\"w{n}\", \"vip\"]"));
        running = cluster(&text).node_after("node1", &running).unwrap().0;
    }
    let why = second.node_after("node1", &running).unwrap_err();
    assert!(why.starts_with("too many services or VIPs"), "{why}");
}

#[test]
fn each_changed_setting_of_a_route_is_named() {
    let old = include_str!("../../../../image/examples/tcp-proxy.toml");
    let route = "[[proxy.route]]\n";
    for (was, becomes, expected) in [
        ("backup = true", "", "3306 weight 1 backup] -> [to"),
        ("port = 9200", "port = 9201", "proxy sql: route 1: probe: HTTP / at port 9200"),
        (route, "[[proxy.route]]\nfailover = 'keep'\n", "route 1: failover: none -> keep"),
        (route, "[[proxy.route]]\nsend_proxy = 'v2'\n", "route 1: send_proxy: none -> v2"),
        (route, "[[proxy.route]]\nschedule = 'wlc'\n", "route 1: schedule: wrr -> wlc"),
    ] {
        let lines = listed_changes(old, &old.replace(was, becomes));
        assert!(lines[0].contains(expected), "{lines:?}");
    }
}
