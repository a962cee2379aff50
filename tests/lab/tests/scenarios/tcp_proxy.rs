//! Proxies for TCP, in front of real servers.
//!
//! Concerns: `features/proxy` `src/haproxy` `helpers/proxy`

use std::process::Command;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::{Echo, echo_server};
use kodo_tests_lab::{DATABASE, Story, Variant};

use crate::sql::{self, SLOW};

const PROXIES: Variant = &[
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
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let story = sql::dark(DATABASE.with(PROXIES));
    let client = Host::join(&story.lab, "lan", "browser", &["192.168.0.50/24"]);
    let _servers = [("a", "192.168.0.41/24"), ("b", "192.168.0.42/24")].map(|(name, address)| {
        let host = Host::join(&story.lab, "lan", name, &[address]);
        (echo_server(&host, 143, name), host)
    });
    let began = story.now();
    story.lab.power_on_all().expect("power");
    story.serving(SLOW);
    let prints = |command: &mut Command, text: &str| {
        story.waits(text, SLOW, |_| (client.run(command).stdout == text.as_bytes()).then_some(()));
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
    let warns = |node: &String| story.said(node, "config : 'option", began);
    assert!(!story.nodes().iter().any(warns), "HAProxy warns about the generated file");
    drain(&story, &client);
    story.measured();
}

fn drain(story: &Story, client: &Host) {
    let at_a = || {
        Echo::open(client, ([192, 168, 0, 33], 143).into(), 10)
            .into_iter()
            .filter(|connection| connection.server == "a")
            .collect::<Vec<_>>()
    };
    let mut open = at_a();
    assert_eq!(story.kodo(&["balancer", "drain", "192.168.0.41"]).code, 0);
    assert!(at_a().is_empty());
    for count in [5, 2, 0] {
        open.truncate(count);
        assert_eq!(Echo::working(&mut open), count);
        let is_shown = |line: &str| {
            line.contains("DRAINED") && line.contains(&format!(" {count} connections"))
        };
        story.waits("the count", SLOW, |_| {
            story.kodo(&["balancer"]).text.lines().any(is_shown).then_some(())
        });
    }
    assert_eq!(story.kodo(&["balancer", "enable", "192.168.0.41"]).code, 0);
    assert_eq!(at_a().len(), 5);
}
