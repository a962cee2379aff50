//! The packet filter, as nmap and an operator on the LAN see it.
//!
//! Concerns: `features/filter` `src/nftables` `helpers/filter` `apply/lockout`

use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::site::AlertReceiver;
use kodo_tests_lab::{Cluster, PROXY, Scenario, TOKEN, command};

const FILTERED: Cluster = PROXY.with(&[
    ("\"192.168.0.18/24\"", "\"192.168.0.18/24\", \"fd00::18/64\""),
    ("\"192.168.0.19/24\"", "\"192.168.0.19/24\", \"fd00::19/64\""),
    ("\"192.168.0.33/24\"", "[\"192.168.0.33/24\", \"fd00::33/64\"]"),
    ("[watchdog]", "[filter]\nadmin_from = [\"192.168.0.0/27\", \"192.168.0.64/26\", \"192.168.0.50\"]\nallow = [{ tcp = [4000], udp = [4001] }]\n\n[watchdog]"),
]);

/// The ports that answer at all, among the low ones and those that kodo uses.
fn scan(host: &Host, address: &str) -> String {
    let mut nmap = Command::new("nmap");
    nmap.args("-n -Pn -sS -sU -T4 --min-rate 2000 --max-rate 2000 --max-retries 1 -oG - -p T:1-1100,3990-4010,5570-5620,7788,8080,40000,U:1-170,4001,5582,8848".split(' '));
    let text = String::from_utf8(
        host.run(nmap.args(address.contains(':').then_some("-6")).arg(address)).stdout,
    )
    .expect("text");
    text.split_whitespace()
        .filter(|word| !word.contains("filtered"))
        .filter_map(|word| Some(word.split_once("//")?.0))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
#[ignore = "long"]
fn only_implied_ports_answer_and_no_change_locks_the_operator_out() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off(FILTERED, |options| {
        options.memory_mb = 224;
        options.probe.balanced = true;
        options.probe.every = Duration::from_millis(200);
    });
    let host = Host::join(&scenario.lab, "lan", "operator", &["192.168.0.50/24", "fd00::50/64"]);
    let monitor = AlertReceiver::join(&scenario);
    let scenario = scenario.boot_and_settle();
    let active = scenario.wait_active(Duration::from_secs(10));
    let before = scenario.now();
    for (address, expected) in [
        ("192.168.0.18", "4000/closed/tcp 5580/open/tcp 4001/closed/udp"),
        ("192.168.0.33", "80/open/tcp 4000/closed/tcp 5580/closed/tcp 4001/closed/udp"),
        ("fd00::19", "4000/closed/tcp 4001/closed/udp"),
        ("fd00::33", "80/open/tcp 4000/closed/tcp 4001/closed/udp"),
    ] {
        assert_eq!(scan(&host, address), expected, "{address}");
    }
    assert!(
        monitor.metrics("node1", ["kodo_filter_dropped_packets_total{chain=\"input\"}"])[0]
            > 1000.0
    );

    let file = format!("{}.new", scenario.cluster_file());
    let text = std::fs::read_to_string(scenario.cluster_file()).expect("the file");
    let line = format!(
        "line {} ",
        1 + text.lines().position(|line| line == "[[proxy]]").expect("a proxy")
    );
    assert!(scenario.kodo(&["filter"]).text.lines().any(|row| row.contains(&line)
        && row.contains("proxy site")
        && !row.contains(" 0 packets")));
    let apply = |old: &str, new: &str| {
        std::fs::write(&file, text.replace(old, new)).expect("written");
        let mut kodo = Command::new(command());
        let done = host.run(kodo.args(["apply", "--yes", &file]).env("KODO_TOKEN", TOKEN));
        scenario.record_kodo(&kodo, done)
    };
    let refused = apply("192.168.0.50", "192.168.0.51");
    assert!(refused.code == 1 && refused.text.contains("the change was undone"));
    assert_eq!(apply("[4000]", "[3999]").code, 0);
    assert_eq!(scan(&host, "fd00::18"), "3999/closed/tcp 4001/closed/udp");
    scenario.assert_undisturbed(&active, before);
    scenario.end();
}
