//! The `kodo` program as an operator runs it, against nodes that answer as scripted.

use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use kodo_tests_support::mock::{self as mock, Request, Response};

const TOKEN: &str = "kodo-test-token";

/// A node that gives these answers, one per connection, and records the requests.
struct MockNode {
    address: String,
    asked: mpsc::Receiver<String>,
}

impl MockNode {
    fn new(answers: &[(u16, &str)]) -> MockNode {
        let answers: Vec<_> =
            answers.iter().map(|(status, body)| Response::new(*status, *body)).collect();
        let mut answers = answers.into_iter();
        let (asks, asked) = mpsc::channel();
        let address = mock::node(move |Request { head, body, .. }| {
            answers.next().inspect(|_| drop(asks.send(head + str::from_utf8(&body).unwrap())))
        });
        MockNode { address, asked }
    }

    /// Request line and body of the next request.
    fn next_request(&self) -> (String, String) {
        let request = self.asked.recv_timeout(Duration::from_secs(20)).unwrap();
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        assert!(head.to_lowercase().contains(&format!("authorization: bearer {TOKEN}")), "{head}");
        (head.lines().next().unwrap().to_owned(), body.to_owned())
    }
}

/// Runs `kodo` with a clean environment.
fn kodo(node: &str, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kodo"))
        .args(args)
        .env_clear()
        .env("KODO_NODE", node)
        .env("KODO_TOKEN", TOKEN)
        // A proxy must never see a token.
        .env("http_proxy", "http://127.0.0.1:9")
        .env("ALL_PROXY", "http://127.0.0.1:9")
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// An address that refuses connections.
fn closed_address() -> String {
    TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap().to_string()
}

const HEALTHY: &str = r#"{"schema": 1, "cluster": "web", "node": "node1", "uptime_ms": 5000,
    "role": "active", "health": "healthy", "concerns": [], "notes": [], "view": null,
    "reachable": true, "watchdog": null, "nodes": [], "groups": [], "counters": {},
    "last_event": ""}"#;
const DONE: &str = r#"{"nodes": 2, "of": 2, "forgotten_by": ""}"#;

#[test]
fn status_exit_code_reflects_health() {
    let node = MockNode::new(&[(200, HEALTHY)]);
    let output = kodo(&node.address, &["status"]);
    assert_eq!((code(&output), err(&output).as_str()), (0, ""));
    assert!(out(&output).starts_with("web: healthy, as node1 sees it, up 5 s\n"));
    assert_eq!(node.next_request().0, "GET /v1/status HTTP/1.1");

    let degraded = HEALTHY.replace("healthy", "degraded");
    let node = MockNode::new(&[(200, &degraded)]);
    assert_eq!(code(&kodo(&node.address, &["status"])), 1);

    let output = kodo(&closed_address(), &["status"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).starts_with("kodo: no node answered\n  127.0.0.1:"), "{}", err(&output));
}

#[test]
fn status_as_json() {
    let node = MockNode::new(&[(200, HEALTHY)]);
    let output = kodo(&node.address, &["status", "--json"]);
    let read: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(read["cluster"], "web");
}

#[test]
fn every_node_is_asked_to_reload_and_one_that_does_is_enough() {
    const ELSEWHERE: (u16, &str) = (409, r#"{"error": "nothing of it runs here", "hint": "ask"}"#);
    let nodes = [MockNode::new(&[ELSEWHERE, ELSEWHERE]), MockNode::new(&[(200, DONE), ELSEWHERE])];
    let all = format!("{},{}", nodes[0].address, nodes[1].address);
    let output = kodo(&all, &["reload", "www"]);
    let expected = format!("www reloads its files on {}\n", nodes[1].address);
    assert_eq!((code(&output), out(&output)), (0, expected), "{}", err(&output));
    let asked = ("POST /v1/reload HTTP/1.1".to_owned(), r#"{"group":"www"}"#.to_owned());
    assert_eq!(nodes.each_ref().map(MockNode::next_request), [asked.clone(), asked]);
    let output = kodo(&all, &["reload", "www"]);
    assert_eq!(code(&output), 1);
    assert!(err(&output).contains("nothing of it runs here"));
}

#[test]
fn queries_fall_back_to_the_next_node() {
    let stuck = MockNode::new(&[(504, r#"{"error": "stuck", "hint": "wait"}"#)]);
    let healthy = MockNode::new(&[(200, HEALTHY)]);
    let nodes = format!("{},{},{}", closed_address(), stuck.address, healthy.address);
    assert_eq!(code(&kodo(&nodes, &["status"])), 0);
    let stuck = MockNode::new(&[(504, r#"{"error": "it is stuck", "hint": "wait"}"#)]);
    let output = kodo(&format!("{},{}", closed_address(), stuck.address), &["status"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).contains("it is stuck"), "{}", err(&output));
}

#[test]
fn commands_send_the_expected_requests() {
    for (args, path, body) in [
        (&["standby", "node1"][..], "standby", r#"{"node":"node1","on":true}"#),
        (&["online", "node1"], "standby", r#"{"node":"node1","on":false}"#),
        (&["move", "www", "node2"], "move", r#"{"group":"www","node":"node2"}"#),
        (
            &["move", "--once", "www", "node2"],
            "move",
            r#"{"group":"www","node":"node2","once":true}"#,
        ),
        (&["maintenance", "on"], "maintenance", r#"{"on":true}"#),
        (&["maintenance", "off"], "maintenance", r#"{"on":false}"#),
        (&["manage", "www"], "manage", r#"{"group":"www","on":true}"#),
        (&["unmanage", "www"], "manage", r#"{"group":"www","on":false}"#),
        (&["takeover-anyway", "--yes"], "takeover-anyway", "null"),
        (&["cleanup", "www"], "cleanup", r#"{"group":"www"}"#),
        (&["drill", "service-kill"], "drill", r#"{"kind":"service-kill"}"#),
        (&["drill", "pid1-stuck"], "drill", r#"{"kind":"pid1-stuck"}"#),
        (&["halt", "--power-off"], "halt", r#"{"kind":"power-off"}"#),
        (&["halt", "--reboot"], "halt", r#"{"kind":"reboot"}"#),
    ] {
        // A move looks at the connection tables first.
        let answers = &[(200, HEALTHY), (200, DONE)][usize::from(path != "move")..];
        let node = MockNode::new(answers);
        let output = kodo(&node.address, args);
        assert_eq!(code(&output), 0, "{args:?}: {}", err(&output));
        assert!(out(&output).contains("(2 of 2 nodes know)"));
        let asked = answers.iter().fold(Default::default(), |_, _| node.next_request());
        assert_eq!(asked, (format!("POST /v1/{path} HTTP/1.1"), body.to_owned()), "{args:?}");
    }
}

#[test]
fn command_prints_what_would_lose_the_setting() {
    let done = r#"{"nodes": 1, "of": 2, "forgotten_by": "a power loss of all nodes at once"}"#;
    let node = MockNode::new(&[(200, done)]);
    let output = kodo(&node.address, &["standby", "node2"]);
    let expected = "node2 is on standby (1 of 2 nodes know)\n\
                    forgotten by: a power loss of all nodes at once\n";
    assert_eq!(out(&output), expected);
}

#[test]
fn pending_move_prints_its_reason() {
    let done = r#"{"nodes": 3, "of": 3, "forgotten_by": "",
                   "warning": "node2 is on standby; until that ends www stays on node1"}"#;
    let node = MockNode::new(&[(200, HEALTHY), (200, done)]);
    let output = kodo(&node.address, &["move", "www", "node2"]);
    let expected = "www moves to node2 (3 of 3 nodes know)\n\
                    but not yet: node2 is on standby; until that ends www stays on node1\n";
    assert_eq!(out(&output), expected);
}

#[test]
fn command_reports_storage_after_the_nodes_confirm_it() {
    let done = r#"{"nodes": 2, "of": 2, "forgotten_by": "", "kept_on": ["node1", "node2"]}"#;
    let writing = status_with("active", "node1");
    let kept = writing.replace(r#""standby": false,"#, r#""standby": false, "disk": "kept","#);
    let node = MockNode::new(&[(200, done), (200, &writing), (200, &kept)]);
    let output = kodo(&node.address, &["maintenance", "on"]);
    let expected = "maintenance is on: nothing is started, stopped or moved (2 of 2 nodes know)\n\
                    kept through a loss of all power on node1, node2\n";
    assert_eq!(out(&output), expected);
}

#[test]
fn maintenance_of_one_node_suggests_drain() {
    let output = kodo("127.0.0.1:9", &["maintenance", "on", "node2"]);
    assert_eq!(code(&output), 64);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("kodo drain node2"), "{stderr}");
}

/// A status of node2 in which node1 has this role and www has this holder.
fn status_with(role: &str, holder: &str) -> String {
    let node = |name, role| {
        format!(
            r#"{{"name": "{name}", "role": "{role}", "standby": false, "boot": null,
                "silent_ms": 80, "same_file": true, "paths": []}}"#
        )
    };
    let nodes = [node("node1", role), node("node2", "active")].join(",");
    let group = format!(
        r#"{{"name": "www", "holder": "{holder}", "epoch": 2, "state": "stopped",
            "failures": 0, "members": []}}"#
    );
    HEALTHY
        .replace(r#""nodes": []"#, &format!(r#""nodes": [{nodes}]"#))
        .replace(r#""groups": []"#, &format!(r#""groups": [{group}]"#))
}

#[test]
fn drain_waits_until_the_node_is_empty() {
    let full = status_with("active", "node1");
    let empty = status_with("standby", "node2");
    let busy = r#"{"error": "busy", "hint": "wait"}"#;
    let node = MockNode::new(&[(200, DONE), (200, &full), (503, busy), (200, &empty)]);
    let output = kodo(&node.address, &["drain", "node1"]);
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert_eq!(err(&output), "node1 still holds www\nno node answers\n");
    let shown = out(&output);
    assert!(
        shown.starts_with(
            "node1 is on standby (2 of 2 nodes know)\nnode1 holds nothing any more, after "
        ),
        "{shown}"
    );
    assert!(
        shown.ends_with(
            " s: www on node2\nit can be powered off; `kodo online node1` when it is back\n"
        ),
        "{shown}"
    );
    let asked = node.next_request();
    assert_eq!(
        (asked.0.as_str(), asked.1.as_str()),
        ("POST /v1/standby HTTP/1.1", r#"{"node":"node1","on":true}"#)
    );
    assert_eq!(node.next_request().0, "GET /v1/status HTTP/1.1");
}

#[test]
fn drain_gives_up_and_says_why() {
    let full = status_with("active", "node1");
    let node = MockNode::new(&[(200, DONE), (200, &full)]);
    let output = kodo(&node.address, &["drain", "node1", "--timeout", "0s"]);
    assert_eq!(code(&output), 1);
    assert_eq!(
        err(&output),
        "kodo: node1 still holds www, after 0 s\n  \
         try: kodo status, to see why; node1 stays on standby until `kodo online node1`\n"
    );
    let frozen = full.replace(r#""schema": 1,"#, r#""schema": 1, "maintenance": true,"#);
    let node = MockNode::new(&[(200, DONE), (200, &frozen)]);
    let output = kodo(&node.address, &["drain", "node1"]);
    assert_eq!(code(&output), 1);
    let why = "node1 keeps www: maintenance is on, and nothing is moved\n";
    assert!(err(&output).contains(why), "{}", err(&output));
    // A silent node may still run everything.
    let dead = status_with("dead", "node2");
    let node = MockNode::new(&[(200, DONE), (200, &dead)]);
    let output = kodo(&node.address, &["drain", "node1", "--timeout", "0s"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).contains("node1 is silent"), "{}", err(&output));
    // The command does not wait after a refusal.
    let node = MockNode::new(&[(404, r#"{"error": "no node", "hint": "it has node1"}"#)]);
    assert_eq!(code(&kodo(&node.address, &["drain", "node9"])), 1);
}

#[test]
fn refusals_are_repeated_with_their_hint() {
    let refusal = r#"{"error": "the peer is heard: it is alive", "hint": "use move"}"#;
    let node = MockNode::new(&[(409, refusal)]);
    let output = kodo(&node.address, &["takeover-anyway", "--yes"]);
    assert_eq!(code(&output), 1);
    let expected = format!(
        "kodo: {} refused: the peer is heard: it is alive\n  try: use move\n",
        node.address
    );
    assert_eq!(err(&output), expected);
}

#[test]
fn an_unknown_token_is_not_a_refusal() {
    let node = MockNode::new(&[(
        401,
        r#"{"error": "this token is not known to this node", "hint": "ask"}"#,
    )]);
    let output = kodo(&node.address, &["status"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).contains("this token is not known to this node"));
}

#[test]
fn a_command_is_never_sent_twice() {
    // The order reached the first node, which closed the connection. Whether it was carried out is
    // unknown.
    let first = mock::node(|_| None);
    let second = MockNode::new(&[(200, DONE)]);
    let output = kodo(&format!("{first},{}", second.address), &["standby", "node2"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).contains("did not confirm"), "{}", err(&output));
    second.asked.try_recv().unwrap_err();
    // A node that refused the connection certainly did nothing.
    let third = MockNode::new(&[(200, DONE)]);
    let nodes = format!("{},{}", closed_address(), third.address);
    assert_eq!(code(&kodo(&nodes, &["standby", "node2"])), 0);
    let stuck = MockNode::new(&[(504, r#"{"error": "no answer", "hint": "wait"}"#)]);
    assert_eq!(code(&kodo(&stuck.address, &["standby", "node2"])), 2);
}

#[test]
fn drill_and_halt_require_exactly_one_node() {
    for args in [&["drill", "kernel-panic"][..], &["halt", "--reboot"]] {
        let output = kodo("192.0.2.1,192.0.2.2", args);
        assert_eq!(code(&output), 64);
        assert!(err(&output).contains("exactly one"), "{}", err(&output));
    }
}

#[test]
fn takeover_requires_a_terminal_or_yes() {
    let node = MockNode::new(&[(200, DONE)]);
    let output = kodo(&node.address, &["takeover-anyway"]);
    assert_eq!(code(&output), 64);
    assert!(err(&output).contains("--yes"));
    node.asked.try_recv().unwrap_err();
}

#[test]
fn the_log_of_a_release_without_events_is_read_to_its_end() {
    let line = |seq: u64| {
        let at_us = seq * 1_000_000;
        format!(r#"{{"seq": {seq}, "at_us": {at_us}, "level": "info", "text": "line {seq}"}}"#)
    };
    let pages = [
        format!(r#"{{"lines": [{}, {}], "next": 2}}"#, line(0), line(1)),
        format!(r#"{{"lines": [{}], "next": 3}}"#, line(2)),
        r#"{"lines": [], "next": 3}"#.to_owned(),
    ];
    let pages = pages.iter().map(|page| (200, page.as_str()));
    let answers: Vec<_> = [(404, "{}")].into_iter().chain(pages).collect();
    let node = MockNode::new(&answers);
    let output = kodo(&node.address, &["log", "-n", "2"]);
    assert_eq!(out(&output), "[    1.000000] info  line 1\n[    2.000000] info  line 2\n");
    assert_eq!(node.next_request().0, "GET /v1/events HTTP/1.1");
    for from in [0, 2, 3] {
        assert_eq!(node.next_request().0, format!("GET /v1/log?from={from} HTTP/1.1"));
    }
}

#[test]
fn token_files_beat_the_environment_and_bad_ones_are_named() {
    let file = std::env::temp_dir().join(format!("kodo-token-{}", std::process::id()));
    std::fs::write(&file, "kodo-file-token\nsecond line\n").unwrap();
    let node = MockNode::new(&[(200, HEALTHY)]);
    let output = kodo(&node.address, &["status", "--token-file", file.to_str().unwrap()]);
    std::fs::remove_file(&file).unwrap();
    assert_eq!(code(&output), 0);
    let request = node.asked.recv().unwrap().to_lowercase();
    assert!(request.contains("authorization: bearer kodo-file-token\r\n"), "{request}");
    let output = kodo("192.0.2.1", &["status", "--token-file", "/nonexistent"]);
    assert_eq!(code(&output), 64);
    assert!(err(&output).contains("/nonexistent"));
}

#[test]
fn help_and_usage_errors_give_guidance() {
    let output = kodo("", &["--help"]);
    assert_eq!(code(&output), 0);
    for word in ["Set up a cluster", "Exit status", "takeover-anyway", "KODO_NODE"] {
        assert!(out(&output).contains(word), "{word}");
    }
    assert!(!out(&output).contains(TOKEN), "help shows no secret");
    let output = kodo("", &["stand-by", "node1"]);
    assert_eq!(code(&output), 64);
    assert!(err(&output).contains("standby"), "{}", err(&output));
    let output =
        Command::new(env!("CARGO_BIN_EXE_kodo")).arg("status").env_clear().output().unwrap();
    assert_eq!(code(&output), 64);
    assert!(err(&output).contains("KODO_NODE"));
}

#[test]
fn response_of_another_server_is_reported() {
    let node = MockNode::new(&[(200, "<html>a router</html>")]);
    let output = kodo(&node.address, &["status"]);
    assert_eq!(code(&output), 2);
    assert!(err(&output).contains("is that the admin API of a kodo node?"), "{}", err(&output));
}

#[test]
fn simulate_asks_a_node_only_about_the_running_cluster() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/web.toml");
    let node = MockNode::new(&[(200, HEALTHY)]);
    let output = kodo(&node.address, &["simulate", file, "--running"]);
    assert_eq!(node.next_request().0, "GET /v1/status HTTP/1.1");
    // its status has no view
    assert_eq!((code(&output), out(&output).as_str()), (1, ""));
    assert!(err(&output).contains("name another node with --node"));
    assert_eq!(code(&kodo(&closed_address(), &["simulate", file, "--running"])), 2);
    assert_eq!(code(&kodo(&closed_address(), &["simulate", file])), 0);
}

/// A degraded status with 10.1.0.21:80 as the only server of a balancer, and of a proxy.
fn status_with_server(state: &str) -> String {
    let one = |name, proxy, state| {
        format!(
            r#"{{"name": "{name}", "proxy": {proxy}, "address": "", "method": "", "group": "www",
            "servers": [{{"address": "10.1.0.21:80", "state": "{state}", "emergency": false,
            "weight": 1, "connections": 0, "reason": ""}}]}}"#
        )
    };
    let all =
        format!("\"balancers\": [{}, {}],", one("shop", false, state), one("site.1", true, "up"));
    HEALTHY.replace("healthy", "degraded").replace("\"nodes\"", &(all + "\"nodes\""))
}

/// The same status from the node that runs their group.
fn active_with_server(state: &str) -> String {
    let group = r#""groups": [{"name": "www", "holder": "node1", "epoch": 1, "state": "started",
        "failures": 0, "members": []}]"#;
    status_with_server(state).replace(r#""groups": []"#, group)
}

#[test]
fn balancer_drain_waits_while_a_proxy_uses_the_server() {
    let half = active_with_server("drained");
    let before = active_with_server("up");
    let after = half.replace("\"up\"", "\"drained\"");
    let node = MockNode::new(&[(200, &before), (200, DONE), (200, &half), (200, &after)]);
    // The standby answers first, and runs no proxy.
    let standby = MockNode::new(&[(200, HEALTHY), (200, HEALTHY)]);
    let output =
        kodo(&format!("{},{}", standby.address, node.address), &["balancer", "drain", "10.1.0.21"]);
    assert!(
        err(&output).contains("waiting for the change of 10.1.0.21:80 in site.1"),
        "{}",
        err(&output)
    );
    assert_eq!(code(&output), 0);
    assert!(out(&output).contains("warning: site.1 has no server that takes clients"));
    assert!(out(&output).contains("warning: shop has no server that takes clients"));
}

#[test]
fn enabling_an_address_enables_each_of_its_ports() {
    let before = active_with_server("drained");
    let after = active_with_server("up");
    let node = MockNode::new(&[(200, &before), (200, DONE), (200, DONE), (200, &after)]);
    assert_eq!(code(&kodo(&node.address, &["balancer", "enable", "10.1.0.21"])), 0);
    let bodies = [(); 3].map(|()| node.next_request().1);
    assert!(bodies[1].contains("\"10.1.0.21:80\"") && bodies[2].contains("\"10.1.0.21\""));
}

#[test]
fn enable_reaches_a_port_that_only_the_proxy_of_another_node_has() {
    let up = active_with_server("up");
    let on_8080 = |state| active_with_server(state).replace(":80\"", ":8080\"");
    let first = MockNode::new(&[(200, &up), (200, DONE), (200, DONE), (200, &up)]);
    let drained = on_8080("drained");
    let second = MockNode::new(&[(200, &drained), (200, &drained), (200, &on_8080("up"))]);
    let nodes = format!("{},{}", first.address, second.address);
    let output = kodo(&nodes, &["balancer", "enable", "10.1.0.21"]);
    assert_eq!(code(&output), 0, "{}", err(&output));
    assert!(err(&output).contains("waiting for the change of 10.1.0.21:8080"), "{}", err(&output));
    let bodies = [(); 2].map(|()| first.next_request().1);
    assert!(bodies[1].contains("\"10.1.0.21:8080\""), "{bodies:?}");
}

#[test]
fn drain_and_enable_report_a_server_that_no_node_shows() {
    let run = |action| {
        let standby = MockNode::new(&[(200, HEALTHY), (200, HEALTHY), (200, DONE), (200, HEALTHY)]);
        kodo(&standby.address, &["balancer", action, "10.1.0.21"])
    };
    let drain = run("drain");
    assert_eq!(code(&drain), 1);
    assert!(err(&drain).contains("the proxy runs on no node that answered"), "{}", err(&drain));
    let enable = run("enable");
    assert_eq!(code(&enable), 0);
    assert!(out(&enable).contains("with 10.1.0.21, so it may get no clients"), "{}", out(&enable));
}

#[test]
fn a_balancer_without_a_server_is_critical() {
    for (state, expected) in [("up", 1), ("down", 2), ("drained", 2)] {
        let node = MockNode::new(&[(200, &status_with_server(state))]);
        assert_eq!(code(&kodo(&node.address, &["status", "--nagios"])), expected, "{state}");
    }
}

#[test]
fn simulate_knows_which_replica_may_serve_alone() {
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/database.toml");
    let home = tempfile::tempdir().unwrap();
    let diskless = home.path().join("diskless.toml");
    let text = std::fs::read_to_string(example).unwrap();
    std::fs::write(&diskless, text.replace("state_partition", "# state_partition")).unwrap();
    let old = "it stays down because the replica on node2 may be old";
    let cases = [
        (example, "--down node1", "database on node2"),
        (diskless.to_str().unwrap(), "--down node1", old),
        (example, "--fail node2 --fail node1 --join node2", old),
        (example, "--fail node2 --fail node1 --join node1", "start database on node1"),
        (example, "--lose-clients node1", "as when a switch reboots"),
    ];
    for (file, events, expected) in cases {
        let words: Vec<_> = ["simulate", file].into_iter().chain(events.split(' ')).collect();
        let text = String::from_utf8(kodo(&closed_address(), &words).stdout).unwrap();
        assert!(text.contains(expected), "{events}: {text}");
    }
}
