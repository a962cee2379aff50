//! Every way to name a node, a token and a cluster file, against a host that offers only HTTP.

use std::fs;
use std::io::Read as _;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use itertools::iproduct;
use kodo_host_tools::lab_token::Registration;
use kodo_tests_support::mock::{Request, Response};

const NODE: &str = "192.168.0.18";
const VIP: &str = "192.168.0.33";

/// The tokens that a host without TLS has received.
#[derive(Clone, Default)]
struct PlainHttpHost(Arc<Mutex<Vec<String>>>);

impl PlainHttpHost {
    fn listen(&self, address: &str) -> SocketAddr {
        let listener = TcpListener::bind(address).unwrap();
        let address = listener.local_addr().unwrap();
        let tokens = Arc::clone(&self.0);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut first = [0];
                let is_http =
                    (&stream).read_exact(&mut first).is_ok() && first[0].is_ascii_uppercase();
                let Some(request) = is_http.then(|| Request::read(first.chain(&stream))).flatten()
                else {
                    continue;
                };
                if !request.token().is_empty() {
                    tokens.lock().unwrap().push(request.token().to_owned());
                }
                Response::new(405, "").send(&stream);
            }
        });
        address
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

/// Runs `kodo`. Words of the form `NAME=value` are variables. Returns its errors.
fn kodo(directory: &Path, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
    command.env_clear().current_dir(directory).stdin(Stdio::null());
    for word in line.split_whitespace() {
        match word.split_once('=') {
            Some((name, value)) => command.env(name, value),
            None => command.arg(word),
        };
    }
    String::from_utf8(command.output().unwrap().stderr).unwrap()
}

/// A cluster's directory whose file requires TLS. Returns that file's text and the operator's
/// token.
fn initialise(home: &Path) -> (String, String) {
    kodo(home, "init");
    kodo(home, "keygen --tls");
    fs::create_dir(home.join(".lab")).unwrap();
    let read = |name| fs::read_to_string(home.join(name)).unwrap();
    (read("cluster.toml"), read("operator.token").trim().to_owned())
}

/// Puts a cluster file of this kind in place. Returns whether its owner has chosen HTTP.
fn write_cluster_file(file: &Path, text: &str, kind: &str) -> bool {
    let _ = fs::remove_file(file).or_else(|_| fs::remove_dir(file));
    let with_tls = |mode: &str| text.replace("tls = \"required\"", mode);
    let content = match kind {
        "required" => text.into(),
        "off" => with_tls("tls = \"off\"").into_bytes(),
        "both" => with_tls("tls = \"both\"").into_bytes(),
        "default" => with_tls("").into_bytes(),
        "misspelt value" => with_tls("tls = \"requierd\"").into_bytes(),
        "misspelt key" => with_tls("tsl = \"required\"").into_bytes(),
        "misspelt table" => text.replace("[admin]", "[admn]").into_bytes(),
        "syntax error" => format!("{text}\n<<<<<<< HEAD").into_bytes(),
        "missing files" => text.replace("# files = ", "files = ").into_bytes(),
        "not UTF-8" => [text.as_bytes(), b"# \xe9"].concat(),
        "empty" => Vec::new(),
        "dangling link" => return symlink("nothing", file).map(|()| false).unwrap(),
        "directory" => return fs::create_dir(file).map(|()| false).unwrap(),
        _ => unreachable!("{kind}"),
    };
    fs::write(file, content).unwrap();
    ["off", "both", "default"].contains(&kind)
}

const KINDS: [&str; 13] = [
    "required",
    "off",
    "both",
    "default",
    "misspelt value",
    "misspelt key",
    "misspelt table",
    "syntax error",
    "missing files",
    "not UTF-8",
    "empty",
    "dangling link",
    "directory",
];

/// The impostor has the addresses of the nodes and the VIP, in a network namespace of its own.
#[test]
#[ignore = "needs root"]
fn token_travels_by_http_only_where_the_owner_chose_it() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    kodo_sys::process::unshare_network().unwrap();
    let script = format!(
        "ip link set lo up; for a in {NODE} 192.168.0.19 {VIP}; do ip address add $a dev lo; done"
    );
    assert!(Command::new("sh").args(["-ec", &script]).status().unwrap().success());
    let impostor = PlainHttpHost::default();
    impostor.listen("0.0.0.0:5580");
    let home = tempfile::tempdir().unwrap();
    let (text, token) = initialise(home.path());
    let file = home.path().join("cluster.toml");
    let elsewhere = home.path().join("tls");
    let outside = tempfile::tempdir().unwrap();
    // The directory of another cluster, which has no TLS.
    let plain = tempfile::tempdir().unwrap();
    write_cluster_file(&plain.path().join("cluster.toml"), &text, "off");

    // Each way, and whether it names a node of the file.
    let nodes = [
        (String::new(), true),
        ("--node node1".into(), true),
        (format!("--node {NODE}"), true),
        (format!("--node {VIP}"), false),
        (format!("KODO_NODE={VIP}:5580"), false),
        (format!("--node {NODE},{VIP}"), false),
        ("--node localhost".into(), false),
        ("--node 127.0.0.1:5580".into(), false),
    ];
    let token_file = format!("--token-file {}", home.path().join("operator.token").display());
    let tokens = [String::new(), format!("KODO_TOKEN={token}"), token_file.clone()];
    let places = [(home.path(), ""), (&elsewhere, "--cluster ../cluster.toml")];
    for kind in KINDS {
        let is_http = write_cluster_file(&file, &text, kind);
        for ((node, is_own), named, (directory, option)) in iproduct!(&nodes, &tokens, places) {
            let line = format!("status {option} {node} {named}");
            let errors = kodo(directory, &line);
            let is_expected = is_http && (*is_own || !named.is_empty());
            assert_eq!(impostor.take().contains(&token), is_expected, "{kind}: {line}\n{errors}");
        }
        // The file also counts below its directory, and wherever its token is named.
        for (directory, named) in
            [(&*elsewhere, &tokens[1]), (outside.path(), &token_file), (plain.path(), &token_file)]
        {
            kodo(directory, &format!("status --node {VIP} {named}"));
            assert_eq!(impostor.take().contains(&token), is_http, "{kind}: {directory:?}");
        }
        kodo(home.path(), &format!("status --node {VIP} {token_file} --ca tls/authority.crt"));
        assert_eq!(impostor.take(), [""; 0], "{kind}");

        let commands =
            ["diff", "apply --yes", "apply --yes --lab", "cleanup www", "log", "rotate --yes"];
        for (command, node) in iproduct!(commands, ["", "--node localhost"]).filter(|_| !is_http) {
            kodo(home.path(), &format!("{command} {node} {token_file}"));
            assert_eq!(impostor.take(), [""; 0], "{kind}: {command} {node}");
        }
    }
    // A cluster file of another name has its authority beside it.
    fs::remove_dir(&file).unwrap();
    kodo(home.path(), &format!("status --node {VIP} KODO_TOKEN={token}"));
    assert_eq!(impostor.take(), [""; 0]);
    // Without any file of a cluster, leaving out --ca is the choice.
    kodo(outside.path(), &format!("status --node {VIP} KODO_TOKEN={token}"));
    assert_eq!(impostor.take(), [token]);
}

#[test]
fn lab_gets_only_its_own_token() {
    let home = tempfile::tempdir().unwrap();
    let (_, token) = initialise(home.path());
    let lab = PlainHttpHost::default();
    let address = lab.listen("127.0.0.1:0");
    let cache = kodo_image::cache::Cache::at(home.path().join("cache/kodo"));
    let run = |command: &str| {
        let cache = home.path().join("cache");
        kodo(
            home.path(),
            &format!("{command} KODO_NODE={address} XDG_CACHE_HOME={}", cache.display()),
        );
        let mut tokens = lab.take();
        tokens.dedup();
        tokens
    };
    let registration = Registration::new(&cache, "of-the-lab", [address].into_iter()).unwrap();
    for command in [
        "status",
        "status --token-file operator.token",
        &format!("diff KODO_TOKEN={token}"),
        "apply --yes --lab",
    ] {
        assert_eq!(run(command), ["of-the-lab"], "{command}");
    }
    drop(registration);
    assert_eq!(run("status"), [""; 0]);
    // A lab that was killed leaves its files behind, and a tunnel may get the port.
    fs::write(cache.root().join(format!("labs/{address}")), "of-the-lab").unwrap();
    assert_eq!(run("status"), [""; 0]);
}
