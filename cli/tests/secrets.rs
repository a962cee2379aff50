//! Plants a marker in every kind of secret, and looks for it in what the commands print and write. Also
//! tests the limits for input that multiplies.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

const MARKER: &str = "7301958246";
const FILES: [&str; 9] =
    ["bmc", "bgp", "community", "snmp", "pager", "mail", "eab", "url", "variables"];
const TABLES: &str = r#"
[[service]]
name = "database"
recipe = "postgresql"
port = 5432
environment_file = "variables"
environment = { POSTGRES_PASSWORD = "7301958246-inline-variable", DATABASE_URL = "7301958246-in-a-url" }
[service.parameters]
password = "7301958246-parameter"
[[service]]
name = "pages"
port = 8080
files = "site"
[[group]]
name = "more"
members = ["database", "pages"]
prefer = ["node1", "node2"]

[[proxy]]
name = "site"
vip = "front"
port = 443
acme = ["www.example.org"]
route = [{ server = [{ address = "192.168.0.9:80" }] }]
[acme]
eab_key_id = "id"
eab_key_file = "eab"
[snmp]
community_file = "community"
user = [{ name = "nms", password_file = "snmp" }]
[[webhook]]
url_file = "url"
token_file = "pager"
[[mail]]
host = "192.168.0.9"
from = "kodo@example.org"
to = ["admin@example.org"]
user = "kodo"
password_file = "mail"
"#;

/// Runs `kodo` within 256 MB of data and these seconds of processor time. Returns its exit code and output.
fn limited(home: &Path, seconds: u32, arguments: &str) -> (Option<i32>, String) {
    let script = format!("ulimit -d 262144; ulimit -t {seconds}; exec \"$0\" {arguments} 2>&1");
    let output = Command::new("/bin/sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_kodo")])
        .current_dir(home)
        .env_clear()
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

struct Planted {
    home: TempDir,
    text: String,
    markers: Vec<String>,
}

impl Planted {
    fn new() -> Planted {
        let mut planted = Planted {
            home: tempfile::tempdir().unwrap(),
            text: String::new(),
            markers: vec![MARKER.to_owned()],
        };
        planted.kodo("init --example routed");
        let bmc = |number, password| {
            format!(
                "name = \"node{number}\"\nfence = [{{ kind = \"ipmi\", address = \"192.168.0.{number}1\", user = \"kodo\", {password} }}]"
            )
        };
        planted.text = planted
            .read("cluster.toml")
            .replace("[cluster]\n", "[cluster]\ndns = [\"192.168.0.1\"]\nntp = [\"192.168.0.1\"]\n")
            .replace("name = \"web\"", "name = \"web\"\nport = 8081")
            .replace("asn = 65000", "asn = 65000, password_file = \"bgp\"")
            .replace("name = \"node1\"", &bmc(1, "password_file = \"bmc\""))
            .replace("name = \"node2\"", &bmc(2, "password = \"7301958246-of-a-bmc\""))
            + TABLES;
        for name in FILES {
            let before = match name {
                "url" => "https://192.168.0.9/",
                "variables" => "SECRET_KEY=",
                _ => "",
            };
            planted.write(name, &format!("{before}{MARKER}{name:A<10}\n"));
        }
        fs::create_dir(planted.home.path().join("site")).unwrap();
        planted.write("cluster.toml", &planted.text);
        let (code, output) = planted.kodo("keygen --tls cluster.toml");
        assert_eq!(code, Some(0), "{output}");
        for name in ["cluster.key", "operator.token", "tls/authority.key"] {
            let line =
                planted.read(name).lines().rfind(|line| line.len() >= 40).unwrap()[..16].to_owned();
            planted.markers.push(line);
        }
        planted
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.home.path().join(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.home.path().join(name), text).unwrap();
    }

    /// Runs a command, whose output must have no marker.
    fn kodo(&self, arguments: &str) -> (Option<i32>, String) {
        let (code, output) = limited(self.home.path(), 60, arguments);
        assert!(
            matches!(code, Some(0 | 1))
                && self.markers.iter().all(|marker| !output.contains(marker)),
            "{arguments}: {code:?}\n{output}"
        );
        (code, output)
    }
}

#[test]
fn no_command_prints_a_secret_even_from_a_line_with_a_mistake() {
    let planted = Planted::new();
    planted.write("new.toml", &planted.text.replace(MARKER, &format!("{MARKER}0")));
    for command in [
        "check cluster.toml",
        "explain timing cluster.toml",
        "simulate cluster.toml",
        "diff cluster.toml new.toml",
        "diff --json cluster.toml new.toml",
    ] {
        let (code, output) = planted.kodo(command);
        assert_eq!(code, Some(0), "{output}");
    }
    let text = planted.text.replace(
        "key_file = \"cluster.key\"",
        &format!("key = \"{MARKER}{}\"", &planted.read("cluster.key")[..54]),
    );
    let mistakes: [fn(&str) -> String; 12] = [
        |line| format!("- {}", line.replace(" =", ":")),
        |line| format!("[table] {line}"),
        |line| line.replace('"', ""),
        |line| line.replace('"', "“"),
        |line| line.replace(" =", ":"),
        |line| line.replacen(" =", "s =", 1),
        |line| line.replace(MARKER, &format!("\\q{MARKER} ")),
        |line| line.replace(MARKER, &format!("\"{MARKER}")),
        |line| line.replace(MARKER, &format!("\n{MARKER}")),
        |line| format!("{line}\n{line}"),
        |line| format!("{line} and more"),
        |line| {
            line.split('"')
                .map(|part| if part.starts_with(MARKER) { "<>" } else { part })
                .collect::<Vec<_>>()
                .join("\"")
                .replace("\"<>\"", MARKER)
        },
    ];
    for line in text.lines().filter(|line| line.contains(MARKER)) {
        for mistake in mistakes {
            planted.write("new.toml", &text.replace(line, &mistake(line)));
            planted.kodo("check new.toml");
            planted.kodo("check --without-secrets new.toml");
        }
    }
    for name in FILES.iter().chain(&["cluster.key", "operators.tokens", "tls/node1.pem"]) {
        let good = planted.read(name);
        planted.write(name, &format!("{MARKER}! '{MARKER}\n{MARKER}\n"));
        assert_eq!(planted.kodo("check cluster.toml").0, Some(1), "{name}");
        planted.write(name, &good);
    }
}

#[test]
fn no_secret_is_published_or_offered_to_git() {
    let planted = Planted::new();
    let link = planted.home.path().join("site/page.html");
    let check = |target: &str| {
        let _ = fs::remove_file(&link);
        symlink(format!("../{target}"), &link).unwrap();
        planted.kodo("check cluster.toml")
    };
    for name in
        FILES.iter().chain(&["cluster.key", "cluster.toml", "operator.token", "tls/authority.key"])
    {
        let (code, output) = check(name);
        assert!(
            code == Some(1) && output.contains("every client could download it"),
            "{name}: {output}"
        );
    }
    assert!(check("tls/authority.crt").1.contains("leaves its directory"));
    assert!(check("nothing").1.contains("not searched for secrets"));
    let git = Command::new("sh")
        .args(["-c", "git init -q && git ls-files -o --exclude-standard"])
        .current_dir(&planted.home)
        .output();
    assert_eq!(
        String::from_utf8(git.unwrap().stdout).unwrap(),
        ".gitignore\ncluster.toml\nsite/page.html\n"
    );
}

/// The impostor has a node's address, in a network namespace of its own.
#[test]
fn host_that_poses_as_a_node_gets_no_plain_request() {
    if !kodo_tests_skip::require_root() {
        return;
    }
    let planted = Planted::new();
    std::thread::spawn(move || {
        kodo_sys::process::new_network().unwrap();
        assert!(
            Command::new("sh")
                .args(["-c", "ip link set lo up && ip address add 192.168.0.18 dev lo"])
                .status()
                .unwrap()
                .success()
        );
        let impostor = std::net::TcpListener::bind("192.168.0.18:5580").unwrap();
        let command = std::thread::spawn(move || {
            limited(
                planted.home.path(),
                60,
                "status --node 192.168.0.18 --token-file operator.token",
            )
        });
        let mut first = [0];
        impostor.accept().unwrap().0.read_exact(&mut first).unwrap();
        command.join().unwrap();
        assert_eq!(first, [0x16], "a TLS handshake");
    })
    .join()
    .unwrap();
}

#[test]
fn includes_that_multiply_and_a_damaged_length_are_refused_at_once() {
    let home = tempfile::tempdir().unwrap();
    for number in 0..12 {
        fs::write(home.path().join(format!("keepalived{number}.conf")), "include *.conf\n")
            .unwrap();
    }
    let disk = fs::File::create(home.path().join("kodo.img")).unwrap();
    disk.set_len(3 << 30).unwrap();
    let label = [&b"kodoslot"[..], &(2_u64 << 30).to_le_bytes(), &[b'0'; 16]].concat();
    disk.write_all_at(&label, kodo_sealed::slot::PLACE + 64).unwrap();
    for (command, cause) in
        [("import *.conf", "include each other"), ("recover kodo.img out", "damaged")]
    {
        let (code, output) = limited(home.path(), 1, command);
        assert!(code == Some(1) && output.contains(cause), "{command}: {code:?} {output}");
    }
}
