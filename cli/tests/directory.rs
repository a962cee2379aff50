//! In a cluster's directory, commands find the nodes and the token by themselves.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;

use kodo_tests_support::mock::{self as mock, Response};
use tempfile::TempDir;

const DONE: &str = r#"{"nodes": 2, "of": 2, "forgotten_by": ""}"#;

fn command(directory: &Path, words: &str) -> Command {
    let mut kodo = Command::new(env!("CARGO_BIN_EXE_kodo"));
    kodo.args(words.split(' ')).env_clear().current_dir(directory).stdin(Stdio::null());
    kodo
}

/// The exit code, and all output.
fn kodo(directory: &Path, words: &str) -> (i32, String) {
    let output = command(directory, words).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

fn initialised() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    for words in ["init", "keygen --tls"] {
        assert_eq!(kodo(home.path(), words).0, 0, "{words}");
    }
    home
}

/// The same for a mock, which has no TLS.
fn initialised_for_mock() -> TempDir {
    let home = initialised();
    let file = home.path().join("cluster.toml");
    let text = fs::read_to_string(&file).unwrap().replace("\"required\"", "\"off\"");
    fs::write(file, text).unwrap();
    home
}

#[test]
fn offline_commands_find_the_file_here_or_by_the_option() {
    let home = initialised();
    let elsewhere = home.path().join("tls");
    for words in [
        "check",
        "explain timing",
        "explain packet tcp 192.168.0.50 192.168.0.33:80",
        "simulate --fail node1",
        "vm libvirt node1 --bridges a,b --disk /node1.img",
        "keygen --tls",
    ] {
        let (code, output) = kodo(home.path(), words);
        assert_eq!(code, 0, "{words}: {output}");
        assert_ne!(kodo(&elsewhere, words).0, 0, "{words}");
        assert_eq!(kodo(&elsewhere, &format!("{words} --cluster ../cluster.toml")).0, 0, "{words}");
        assert_eq!(kodo(&elsewhere, &format!("--cluster ../cluster.toml {words}")).0, 0, "{words}");
    }
}

#[test]
fn token_beside_the_file_comes_last_and_goes_to_no_foreign_host() {
    let home = initialised_for_mock();
    let (sender, heads) = mpsc::channel();
    let node = mock::node(move |request| {
        sender.send(request.head).ok().map(|()| Response::new(200, DONE))
    });
    let words = format!("cleanup www --node {node}");
    command(home.path(), &words).env("KODO_TOKEN", "from-a-variable").output().unwrap();
    assert!(heads.recv().unwrap().contains("from-a-variable"));

    let (code, output) = kodo(home.path(), &words);
    assert!(code == 64 && output.contains("does not get operator.token"), "{output}");
}

#[test]
fn another_cluster_than_the_named_one_is_not_changed() {
    const STATUS: &str = r#"{"schema": 1, "cluster": "shop", "node": "node1", "uptime_ms": 1, "role": "active",
        "health": "healthy", "concerns": [], "notes": [], "view": null, "reachable": true, "watchdog": null,
        "nodes": [], "groups": [], "counters": {}, "last_event": ""}"#;
    let node = mock::node(|request| {
        Some(Response::new(200, if request.head.starts_with("GET") { STATUS } else { DONE }))
    });
    let (code, output) = kodo(
        initialised_for_mock().path(),
        &format!("standby node1 --cluster cluster.toml --node {node} --token-file operator.token"),
    );
    assert!(code == 1 && output.contains("of cluster shop, not of web"), "{output}");
}

#[test]
fn no_node_is_guessed() {
    let home = initialised();
    let (code, output) = kodo(home.path(), "halt --reboot");
    assert!(code == 64 && output.contains("exactly one"), "{output}");
    fs::write(home.path().join("cluster.toml"), "schema = 1\n[clster]\n").unwrap();
    let (code, output) = kodo(home.path(), "status");
    assert!(code == 64 && output.contains("clster") && output.contains("--node"), "{output}");
}

#[test]
fn interrupted_command_says_what_it_leaves() {
    let home = initialised_for_mock();
    let (sender, requests) = mpsc::channel();
    let node = mock::node(move |request| {
        let _ = sender.send(());
        Some(Response::new(if request.head.starts_with("POST") { 200 } else { 503 }, DONE))
    });
    let drain =
        command(home.path(), &format!("drain node1 --node {node} --token-file operator.token"))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
    requests.recv().unwrap();
    Command::new("sh").args(["-c", &format!("kill -TERM {}", drain.id())]).status().unwrap();
    let output = drain.wait_with_output().unwrap();
    assert_eq!(output.status.signal(), Some(15));
    assert!(
        String::from_utf8(output.stderr)
            .unwrap()
            .contains("interrupted. The node may be on standby")
    );
}
