//! Proxies for TCP, in front of real servers.
//!
//! Concerns: `features/proxy` `src/haproxy` `helpers/proxy`

use std::process::Command;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::{EchoConnection, echo_server};
use kodo_tests_lab::{DATABASE, FileEdits, Scenario};

use crate::sql::{self, SLOW};

const PROXIES: FileEdits = &[
    ("\"postgresql\", \"vip\"]", "\"postgresql\", \"web\", \"vip\"]"),
    (
        "[[group]]",
        concat!(
            r#"[[service]]
name = "web"
recipe = "nginx"
port = 8080
writable = ["/var/lib/nginx"]
files_at = "/etc/nginx"
files = ""#,
            env!("CARGO_MANIFEST_DIR"),
            r#"/sites/proxy-protocol"
probe = { kind = "tcp" }

[[proxy]]
name = "sql"
vip = "vip"
protocol = "tcp"
port = 6432
route = [{ server = [{ service = "postgresql" }] }]

[[proxy]]
name = "pages"
vip = "vip"
protocol = "tcp"
port = 80
route = [{ send_proxy = "v2", server = [{ service = "web" }] }]

[[proxy]]
name = "mail"
vip = "vip"
protocol = "tcp"
port = 143
route = [{ server = [{ address = "192.168.0.41:143" }, { address = "192.168.0.42:143" }] }]

[[group]]"#
        ),
    ),
];

#[test]
#[ignore = "long"]
fn postgresql_the_proxy_protocol_and_a_drain() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = sql::powered_off(DATABASE.with(PROXIES));
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let _servers = [("a", "192.168.0.41/24"), ("b", "192.168.0.42/24")].map(|(name, address)| {
        let host = Host::join(&scenario.lab, "lan", name, &[address]);
        (echo_server(&host, 143, name), host)
    });
    let began = scenario.now();
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(SLOW);
    let prints = |command: &mut Command, text: &str| {
        scenario.wait_for(text, SLOW, |_| {
            (client.run(command).stdout == text.as_bytes()).then_some(())
        });
    };
    prints(
        Command::new("psql").args([
            "-XAtc",
            "select inet_server_port()",
            "postgresql://postgres:kodo-example@192.168.0.33:6432",
        ]),
        "5432\n",
    );
    prints(&mut curl("-m5 192.168.0.33"), "192.168.0.50");
    let warns = |node: &String| scenario.has_logged(node, "config : 'option", began);
    assert!(!scenario.nodes().iter().any(warns), "HAProxy warns about the generated file");
    check_drain(&scenario, &client);
    scenario.end_unchecked();
}

/// Drains a server. It keeps its connections and gets no new ones, until it is enabled again.
fn check_drain(scenario: &Scenario, client: &Host) {
    let at_a = || {
        EchoConnection::open(client, ([192, 168, 0, 33], 143).into(), 10)
            .into_iter()
            .filter(|connection| connection.server == "a")
            .collect::<Vec<_>>()
    };
    let mut open = at_a();
    assert_eq!(scenario.kodo(&["balancer", "drain", "192.168.0.41"]).code, 0);
    assert!(at_a().is_empty());
    for count in [5, 2, 0] {
        open.truncate(count);
        assert_eq!(EchoConnection::count_working(&mut open), count);
        let is_shown = |line: &str| {
            line.contains("DRAINED") && line.contains(&format!(" {count} connections"))
        };
        scenario.wait_for("the count", SLOW, |_| {
            scenario.kodo(&["balancer"]).text.lines().any(is_shown).then_some(())
        });
    }
    assert_eq!(scenario.kodo(&["balancer", "enable", "192.168.0.41"]).code, 0);
    assert_eq!(at_a().len(), 5);
}
