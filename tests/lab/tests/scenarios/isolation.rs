//! A compromised service tries to reach its own two nodes, and an operator looks for secrets in
//! their output.

use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::{Cluster, PAIR, Scenario, TOKEN, boot_json};

use crate::reload::KEY_LINE;
use crate::services::{MEMORY_MB, ROGUE, get_from_node, successful_attempts};

const SOON: Duration = Duration::from_secs(120);
const MARKER: &str = "planted-secret";
/// node1 runs the intruder and `near`. node2 runs `public` and `private`.
const NEIGHBOURS: &str = r#"[[service]]
name = "near"
port = 3306
private = true
[[service]]
name = "private"
port = 3307
private = true
[[service]]
name = "public"
port = 5432
[[group]]
name = "other"
members = ["private", "public"]
prefer = ["node2", "node1"]

[[sync]]
name = "data"
mount = "/data"
[[proxy]]
name = "site"
vip = "vip"
port = 81
route = [{ sticky = "1min", server = [{ address = "127.0.0.1:3306" }] }]
[[balancer]]
name = "direct"
vip = "vip"
port = 5432
forward = "direct"
server = [{ address = "192.168.0.1" }]
probe = { kind = "tcp" }

[snmp]
community_file = "../planted.community"
[[webhook]]
url_file = "../planted.url"

[[vip]]"#;

/// What the intruder does, the result, and the targets.
const ATTEMPTS: [(&str, &str, &str); 12] = [
    // HAProxy's commands and sessions, a synced directory, and the boot files.
    (
        "connect",
        "PermissionDenied",
        "127.0.0.2:5600 127.0.0.3:5600 [::ffff:127.0.0.2]:5600 192.168.0.18:5601 192.168.0.19:5601",
    ),
    (
        "connect",
        "PermissionDenied",
        "0.0.0.0:7788 [::1]:7788 192.168.0.33:7788 192.168.0.19:7788 192.168.0.18:69 192.168.0.19:69",
    ),
    (
        "send",
        "PermissionDenied",
        "192.168.0.18:69 192.168.0.19:69 [::ffff:192.168.0.19]:69 224.0.0.81:8848 127.0.0.1:8851 [::1]:8851",
    ),
    (
        "bind",
        "AddrInUse",
        "0.0.0.0:5432 [::]:5432 127.0.0.1:3307 192.168.0.33:5432 192.168.0.33:5580 127.0.0.9:5600",
    ),
    ("connect", "ConnectionRefused", "192.168.0.19:3307"),
    // Other services, other hosts and free ports.
    (
        "connect",
        "done",
        "127.0.0.1:3306 [::1]:3306 192.168.0.19:5432 192.168.0.33:81 192.168.0.19:5580",
    ),
    ("send", "done", "192.168.0.1:69 192.168.0.1:8848 192.168.0.19:7788"),
    ("bind", "done", "0.0.0.0:9000 [::]:443 192.168.0.34:81 0.0.0.0:0"),
    (
        "sysctl",
        "1",
        "kernel/yama/ptrace_scope kernel/unprivileged_bpf_disabled kernel/kexec_load_disabled",
    ),
    ("sysctl", "2", "kernel/kptr_restrict kernel/io_uring_disabled"),
    ("sysctl", "1", "fs/protected_symlinks fs/protected_hardlinks"),
    ("sysctl", "2", "fs/protected_fifos fs/protected_regular"),
];

fn cluster() -> Cluster {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/lab");
    std::fs::create_dir_all(directory).expect("a directory");
    for (name, before) in [("community", ""), ("url", "http://192.168.0.19:5432/")] {
        std::fs::write(format!("{directory}/planted.{name}"), [before, MARKER].concat())
            .expect("a file");
    }
    let service = format!("{ROGUE}\nenvironment = {{ DB_PASSWORD = \"{MARKER}-variable\" }}");
    PAIR.with(
        vec![
            ("kind = \"builtin\"", &*service.leak()),
            ("[cluster]\n", "[cluster]\nboot_range = \"192.168.0.211-192.168.0.220\"\n"),
            ("members = [\"web\"", "members = [\"data\", \"near\", \"web\""),
            ("[[vip]]", NEIGHBOURS),
        ]
        .leak(),
    )
}

/// A compromised service gets no privileges on either node, and no output has a secret.
#[test]
#[ignore = "boots machines, in CI"]
fn service_has_no_standing_and_no_output_has_a_secret() {
    let cluster = cluster();
    let scenario = Scenario::powered_off(cluster, |options| {
        options.memory_mb = 2 * MEMORY_MB;
        options.probe.every *= 10;
    });
    scenario.lab.power_on_all().expect("power");
    scenario.wait_served_by("node1", SOON);
    scenario.wait_holder("node1", "other", Some("node2"), SOON);
    let reached = successful_attempts(&get_from_node(&scenario, "node1", "/reach"));
    assert!(reached.is_empty(), "reached: {reached:?}");
    let mut wrong = Vec::new();
    for (verb, result, targets) in ATTEMPTS {
        let answers = targets.split(' ').map(|target| {
            (verb, target, get_from_node(&scenario, "node1", &format!("/{verb}/{target}")))
        });
        wrong.extend(answers.filter(|(.., answer)| answer.lines().last() != Some(result)));
    }
    assert_eq!(wrong, []);
    assert!(scenario.kodo(&["log", "--kernel"]).text.contains("locked down"));
    // The files that it tried to read exist.
    let build = boot_json(cluster).with_file_name("");
    let manifest = std::fs::read_to_string(build.join("manifest.json")).expect("a manifest");
    for there in ["\"/etc/kodo/cluster.toml\"", "\"/srv/web/", "\"/lib/modules/"] {
        assert!(manifest.contains(there), "the image has no {there}");
    }
    assert_no_secret_shown(&scenario, &build);
    scenario.end_unchecked();
}

/// Searches the output of commands, the support bundle, the build's public files, the consoles and
/// the frames for secrets.
fn assert_no_secret_shown(scenario: &Scenario, build: &std::path::Path) {
    let home = tempfile::tempdir().expect("a directory");
    let bundle = home.path().join("bundle.tar.gz").display().to_string();
    let commands = [
        "alert test",
        "status",
        "status --json",
        "log",
        "log --service web",
        "timeline",
        "processes",
        "net --json",
        &format!("support {bundle}"),
    ];
    let mut texts = Vec::from(
        commands.map(|command| scenario.kodo(&command.split(' ').collect::<Vec<_>>()).text),
    );
    let mut public = Command::new("find");
    // The scenario has written the cluster file.
    public
        .arg(build)
        .args("-type f -perm -004 ! -name cluster.toml ! -name vmlinu? -exec cat {} +".split(' '));
    for command in [Command::new("tar").args(["-xOf", &bundle]), &mut public] {
        let text = String::from_utf8_lossy(&command.output().expect("it runs").stdout).into_owned();
        assert!(text.contains("node2"), "{command:?}");
        texts.push(text);
    }
    let file_hash = kodo_config::secrets::hex(&kodo_config::secrets::sha256(
        &std::fs::read_to_string(scenario.cluster_file()).expect("a file"),
    ));
    for secret in [MARKER, TOKEN, KEY_LINE.split('"').nth(1).expect("a key"), &file_hash] {
        assert_eq!(
            texts.iter().flat_map(|text| text.lines()).find(|line| line.contains(secret)),
            None
        );
        assert!(
            scenario.nodes().iter().all(|node| !scenario.has_logged(
                node,
                secret,
                scenario.start_mark()
            )),
            "{secret}"
        );
    }
    let key = kodo_config::secrets::parse_keys(KEY_LINE.split('"').nth(1).expect("a key"))
        .expect("a key");
    assert!(
        scenario.is_on_the_wire(scenario.start_mark(), "Kodo-Node")
            && !scenario.is_on_the_wire(scenario.start_mark(), kodo_sealed::member_token(&key[0]))
    );
}
