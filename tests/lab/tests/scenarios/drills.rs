//! `kodo drill all`, from a host on the clients' LAN.
//!
//! Concerns: `commands/drill`

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use kodo_qemu::Watchdog;
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{PAIR, Scenario, TOKEN, command};

/// Runs `kodo drill all`, and pulls the power and cables as it asks. Returns the scenario, and the
/// command's exit status, errors and report. `None` if the test must be skipped.
fn drill_all(
    watchdog: Watchdog,
    options: &[&str],
) -> Option<(Scenario, Option<i32>, String, String)> {
    if let Some(reason) = hosts::skip_reason() {
        kodo_tests_support::skip::skip(reason);
        return None;
    }
    let scenario = Scenario::start_on(PAIR, |machines| {
        machines.watchdogs = [("node1".to_owned(), watchdog)].into();
        machines.probe.every *= 20;
    });
    let host = Host::join(&scenario.lab, "lan", "operator", &["192.168.0.50/24"]);
    let home = tempfile::tempdir().expect("a directory");
    let mut kodo = Command::new(command());
    kodo.args([
        "drill",
        "all",
        scenario.cluster_file(),
        "--yes",
        "--timeout",
        "2min",
        "--report",
        "report",
    ])
    .args(options);
    let mut kodo = host.start(
        kodo.current_dir(home.path())
            .env("KODO_TOKEN", TOKEN)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped()),
    );
    for line in BufReader::new(kodo.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok)
    {
        println!("{line}");
        let words: Vec<_> = line.trim_end_matches('.').split(' ').collect();
        let cable = |path: &str, node: &str| {
            if path == "lan" { format!("lan-{node}") } else { path.to_owned() }
        };
        match words[..] {
            ["->", "Pull", "the", "power", "of", node, _] => {
                scenario.lab.power_off(node).expect("power");
            }
            ["->", "Connect", "the", "power", "of", node, _] => {
                scenario.lab.power_on(node).expect("power");
            }
            ["->", "Pull", "the", path, "cable", "of", node, _] => {
                scenario.cut(&[&cable(path, node)]);
            }
            ["->", "Connect", "the", path, "cable", "of", node, _] => {
                scenario.heal(&[&cable(path, node)]);
            }
            _ => {}
        }
    }
    let errors = std::io::read_to_string(kodo.0.stderr.take().expect("a pipe")).expect("text");
    println!("{errors}");
    let code = kodo.0.wait().expect("its end").code();
    Some((
        scenario,
        code,
        errors,
        std::fs::read_to_string(home.path().join("report")).expect("a report"),
    ))
}

#[test]
#[ignore = "long"]
fn sound_pair_passes_and_keeps_its_groups() {
    let Some((scenario, code, _, report)) = drill_all(Watchdog::I6300esb, &["--by-hand"]) else {
        return;
    };
    println!("{report}");
    assert_eq!(code, Some(0));
    for node in scenario.nodes() {
        for step in [
            "planned move to it",
            "service-kill",
            "kernel-panic",
            "pid1-dies",
            "pid1-stuck",
            "power pulled",
            "lan cable pulled",
        ] {
            assert!(report.contains(&format!("ok      {node}: {step}")), "{step}");
        }
    }
    assert!(
        report.contains("i6300ESB timer")
            && report.contains("virtio")
            && !report.contains("Not tested")
    );
    assert_eq!(scenario.admin("node2").status().expect("a status")["groups"][0]["holder"], "node1");
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn watchdog_that_never_fires_is_named_and_the_advice_recovers_the_node() {
    let Some((scenario, code, errors, report)) = drill_all(Watchdog::Disabled, &[]) else { return };
    assert_eq!(code, Some(1));
    assert!(
        errors.contains("its watchdog (iTCO_wdt, 6 s) has not reset it")
            && errors.contains("to recover node1: press its reset button")
    );
    assert!(
        report.contains("FAILED  node1: pid1-stuck") && !report.contains("node2: service-kill")
    );
    scenario.lab.reset("node1").expect("a reset");
    scenario.wait_settled();
    scenario.end_unchecked();
}
