//! `kodo fence` as an operator runs it, with a simulated controller.

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};

#[path = "../../init/servers/fence/tests/simulator.rs"]
mod simulator;
use simulator::{Machine, PASSWORD, Simulator};

/// A pair of which the first node has the simulated controller.
fn cluster_file(directory: &Path, simulator: &Simulator, password: &str) {
    let controller = format!(
        "[[node.fence]]\nkind = \"ipmi\"\naddress = \"127.0.0.1\"\nport = {}\nuser = \"kodo\"\n\
         password_file = \"bmc.password\"\ntimeout = \"10s\"\n",
        simulator.device().address.port()
    );
    let pair = include_str!("../../init/formats/config/tests/cases/pair.toml");
    let line = "device = \"ttyS1\"\n";
    let text = pair.replacen(line, &format!("{line}{controller}"), 1);
    fs::write(directory.join("cluster.toml"), text).unwrap();
    fs::write(directory.join("bmc.password"), format!("{password}\n")).unwrap();
}

fn fence(directory: &Path, words: &str) -> Output {
    let output = Command::new(env!("CARGO_BIN_EXE_kodo"))
        .arg("fence")
        .args(words.split(' '))
        .args(["--file", "cluster.toml"])
        .current_dir(directory)
        .env_clear()
        .stdin(Stdio::null())
        .output()
        .unwrap();
    for text in [&output.stdout, &output.stderr] {
        assert!(!String::from_utf8_lossy(text).contains(PASSWORD), "the password is never shown");
    }
    output
}

fn code_and_text(output: &Output) -> (i32, String) {
    let text = [&output.stdout[..], &output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

#[test]
#[ignore = "needs ipmi_sim"]
fn an_operator_switches_a_machine_off_and_on() {
    let simulator = Simulator::start(Machine::Obeys);
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    cluster_file(directory, &simulator, PASSWORD);
    let device = simulator.device();
    let line = |power| format!("level 1, {device}: {power}\n");

    let shown = code_and_text(&fence(directory, "node1 status"));
    assert_eq!(shown, (0, line("on") + "node1 is on\n"));
    let (code, why) = code_and_text(&fence(directory, "node1 off"));
    assert!(code == 64 && why.contains("--yes"), "nobody was asked: {why}");
    let shown = code_and_text(&fence(directory, "node1 reboot --yes"));
    assert_eq!(
        shown,
        (0, line("off") + &line("on") + "node1 is on\ncluster web, from cluster.toml\n")
    );

    for _ in 0..2 {
        let output = fence(directory, "node1 off --yes --json");
        let device = device.to_string();
        let step = json!({ "level": 1, "device": device, "power": "off", "error": null });
        let expected = json!({ "node": "node1", "done": true, "power": "off", "steps": [step] });
        assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap(), expected);
        assert_eq!(output.status.code(), Some(0), "also when it is off already");
    }

    cluster_file(directory, &simulator, "another-one");
    let (code, why) = code_and_text(&fence(directory, "node1 on"));
    assert!(code == 1 && why.contains("rejects the user or the password"), "{why}");
    let (code, why) = code_and_text(&fence(directory, "node1 status"));
    assert!(code == 2 && why.contains("node1 is not known"), "{why}");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_node_without_a_controller_is_named() {
    let simulator = Simulator::start(Machine::Obeys);
    let directory = tempfile::tempdir().unwrap();
    cluster_file(directory.path(), &simulator, PASSWORD);
    let (code, why) = code_and_text(&fence(directory.path(), "node2 status"));
    assert!(code == 64 && why.contains("no BMC for node2"), "{why}");
    let (code, why) = code_and_text(&fence(directory.path(), "node3 status"));
    assert!(code == 64 && why.contains("it has node1, node2"), "{why}");
}
