//! The request logs of a proxy, and of the nginx behind it, at rsyslog.
//!
//! Concerns: `syslog`

use std::collections::BTreeSet;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{OperatorDir, PAIR, Scenario};
use kodo_tests_receivers::Site;

use crate::sql::SLOW;

const TABLES: &str = r#"[[syslog]]
host = "192.168.0.5"
port = 601
transport = "tcp"

[[proxy]]
name = "front"
vip = "vip"
port = 8080
request_log = false
[[proxy.route]]
server = [{ service = "web" }]

[[group]]"#;

#[test]
#[ignore = "long"]
fn rsyslog_gets_each_request_and_its_absence_delays_none() {
    if let Some(why) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    let cluster = PAIR
        .with(&[
            ("kind = \"builtin\"", "recipe = \"nginx\"\nmode = \"everywhere\""),
            ("[[group]]", TABLES),
        ])
        .with_edits_applied();
    let scenario = Scenario::powered_off_with_memory(cluster, 320);
    let site = Site::new([192, 168, 0, 5].into());
    let host = Host::join(&scenario.lab, "lan", "monitor", &["192.168.0.5/24"]);
    let rsyslog = host.enter(|| site.rsyslog(601, "tcp"));
    let scenario = scenario.boot_and_settle();
    let file = OperatorDir::new("request-log", cluster).write_cluster_file(
        &[("log = false", "log = true"), ("recipe =", "request_log = true\nrecipe =")],
        "",
    );
    assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    scenario.wait_settled();
    let requests = |query: &str| {
        let done = host.run(&mut curl(&format!(
            "-IZ --parallel-max 8 -m5 http://192.168.0.33:8080/?{query}=[1-10000]"
        )));
        assert_eq!(String::from_utf8_lossy(&done.stdout).matches("HTTP/1.1 200").count(), 10_000);
    };
    requests("first");
    let lines = rsyslog.wait("?first=", 20_000);
    let request = |line: &String| {
        let record: serde_json::Value = serde_json::from_str(line).ok()?;
        let number = record["msg"].as_str()?.split_once("?first=")?.1.split(' ').next()?;
        Some(format!("{} {number}", record["app-name"]))
    };
    assert_eq!(
        (lines.len(), lines.iter().filter_map(request).collect::<BTreeSet<_>>().len()),
        (20_000, 20_000)
    );

    drop(rsyslog);
    let before = scenario.now();
    requests(&"second".repeat(10));
    scenario.wait_log(
        &scenario.wait_active(SLOW),
        "lines of the request log were lost",
        before,
        SLOW,
    );
    host.enter(|| site.rsyslog(601, "tcp")).wait("lines of the request log were lost", 1);
    scenario.end_unchecked();
}
