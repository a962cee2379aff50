//! Faults that last and move nothing: each must show on both nodes, and reach whoever is on call.
//!
//! Concerns: `api/src/health` `admin/src/metrics`

use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::controllers::with_controllers;
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{PAIR, Scenario};
use kodo_tests_receivers::{Site, has, installed};
use serde_json::json;

use crate::fencing::{BMCS, FENCE_INSTEAD_OF_PING};
use crate::services::{MEMORY_MB, ROGUE, get_from_node};

/// BMCs are checked every minute, and a problem must last a minute.
const TIMEOUT: Duration = Duration::from_secs(150);
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/prometheus/rules.yml");
/// The path is a part of the image's name, so it is fixed.
const URL_FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/problems.url");

/// Asserts that the shipped rules fire once for each of these reasons, if both nodes' metrics stay
/// as they are.
fn assert_firing(scenario: &Scenario, site: &Site, reasons: &[&str]) {
    let mut input = Vec::new();
    for node in scenario.nodes() {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "-fsS", "--oauth2-bearer", kodo_tests_lab::TOKEN]);
        let scrape = curl
            .arg(format!("http://{}/metrics", scenario.admin(&node).address()))
            .output()
            .expect("curl");
        assert!(scrape.status.success(), "{scrape:?}");
        for (series, value) in String::from_utf8_lossy(&scrape.stdout)
            .lines()
            .filter_map(|line| line.rsplit_once("} "))
        {
            input.push(json!({ "series": format!("{series},instance={node:?}}}"), "values": format!("{value}x9") }));
        }
    }
    let expected = reasons
        .iter()
        .map(|reason| json!({ "labels": format!("{{reason={reason:?}}}"), "value": 1 }));
    let firing = json!({
        "expr": "count by (reason) (ALERTS{alertstate='firing'})",
        "eval_time": "7m",
        "exp_samples": expected.collect::<Vec<_>>(),
    });
    let test = json!({ "interval": "1m", "input_series": input, "promql_expr_test": [firing] });
    let file =
        site.write("rules-test", &json!({ "rule_files": [RULES], "tests": [test] }).to_string());
    let done =
        Command::new("promtool").args(["test", "rules"]).arg(file).output().expect("promtool");
    assert!(done.status.success(), "{done:?}");
}

#[test]
#[ignore = "long"]
fn dead_bmc_and_full_directory_page_until_they_are_repaired() {
    if let Some(why) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    if !installed() || !has("/usr/bin/curl", "curl") || !has("/usr/bin/promtool", "prometheus") {
        return;
    }
    std::fs::write(URL_FILE, "http://192.168.0.5/hook").expect("written");
    let hook = format!("\n[[webhook]]\nurl_file = {URL_FILE:?}\n[watchdog]").leak();
    let variant =
        [FENCE_INSTEAD_OF_PING, BMCS, &[("kind = \"builtin\"", ROGUE), ("\n[watchdog]", hook)]]
            .concat();
    let scenario = Scenario::powered_off_with_memory(PAIR.with(variant.leak()), MEMORY_MB + 32);
    let site = Site::new(Ipv4Addr::new(192, 168, 0, 5).into());
    let host = Host::join(&scenario.lab, "lan", "monitor", &["192.168.0.5/24"]);
    let web = host.enter(|| site.web(80, "http", &[]));
    let await_alerts = |kind: &str| {
        for text in ["a BMC of node1", "/tmp is 100% full"] {
            let is_sent =
                || web.lines(text).iter().any(|alert| alert.contains(&format!("] {kind} (")));
            scenario.wait_for(text, TIMEOUT, |_| is_sent().then_some(()));
        }
    };
    with_controllers(&scenario.lab, || {
        scenario.lab.power_on_all().expect("power");
        scenario.wait_settled();
        let active = scenario.wait_active(TIMEOUT);
        let before = scenario.now();
        scenario.cut(&["lan-ipmi"]);
        assert!(get_from_node(&scenario, &active, "/fill").contains("No space left"));
        await_alerts("degraded");
        for node in scenario.nodes() {
            let result = scenario.kodo(&[
                "--node",
                &scenario.admin(&node).address().to_string(),
                "status",
                "--nagios",
            ]);
            assert!(
                result.code == 1 && result.text.contains("BMC") && result.text.contains("% full"),
                "{result:?}"
            );
        }
        assert_firing(&scenario, &site, &["bmc", "directory-full"]);

        scenario.heal(&["lan-ipmi"]);
        assert_eq!(scenario.kodo(&["restart", "web"]).code, 0);
        await_alerts("recovered");
        scenario.wait_settled();
        assert_firing(&scenario, &site, &[]);
        assert_eq!(scenario.takeovers(before), [""; 0]);
    });
    scenario.end_unchecked();
}
