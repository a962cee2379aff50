//! Machines with real QEMU processes and a guest of two hundred bytes: power, resets, consoles, the
//! null-modem line and carriers. Also checks that no machine outlives the lab.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use kodo_qemu::{Accel, Entry, Event, JournalMark, Lab, Options, Power};
use tempfile::TempDir;

const SOON: Duration = Duration::from_secs(30);

fn lab() -> (TempDir, Lab) {
    let dir = tempfile::tempdir().unwrap();
    let boot = crate::guest::write(dir.path());
    let options = Options { accel: Some(Accel::Tcg), memory_mb: 16, ..Options::default() };
    let lab = Lab::start(&boot, options).unwrap();
    (dir, lab)
}

fn carrier(lab: &Lab, cable: &str) -> [bool; 2] {
    let mut cables = lab.wire().cables().into_iter();
    let found = cables.find(|state| *state.name == *cable);
    found.unwrap().carrier
}

/// Waits for an event of this kind.
fn sees(lab: &Lab, since: JournalMark, is_it: impl Fn(&Event) -> bool) {
    let look = |entry: &Entry| is_it(&entry.event).then_some(());
    lab.wait_event("an event", since, SOON, look).unwrap();
}

#[test]
#[ignore = "needs QEMU"]
fn the_power_switch_and_the_carriers() {
    let (_dir, lab) = lab();
    let start = lab.mark();
    lab.power_on("node1").unwrap();
    lab.wait_line("node1", "kodo[    0.000100] info hello", start, SOON).unwrap();
    let crossover = carrier(&lab, "crossover");
    assert_eq!(crossover, [false, false], "the peer is off");
    assert_eq!(carrier(&lab, "lan-node1"), [true, true]);
    lab.power_on("node2").unwrap();
    assert_eq!(carrier(&lab, "crossover"), [true, true]);

    let down = lab.mark();
    lab.power_off("node1").unwrap();
    assert_eq!(lab.machine("node1").unwrap().power(), Power::Off);
    let fell = |event: &Event| matches!(event, Event::Carrier { cable, end, up: false } if **cable == *"crossover" && **end == *"node2");
    sees(&lab, down, fell);

    let again = lab.mark();
    lab.power_on("node1").unwrap();
    lab.wait_line("node1", "hello", again, SOON).unwrap();
    assert_eq!(lab.machine("node1").unwrap().boots, 2);
    let unknown = lab.power_on("node3").unwrap_err().to_string();
    assert!(unknown.contains("node1 and node2"), "{unknown}");
}

#[test]
#[ignore = "needs QEMU"]
fn resets_and_endings_are_noticed() {
    let (_dir, lab) = lab();
    let start = lab.mark();
    lab.power_on("node1").unwrap();
    lab.wait_line("node1", "hello", start, SOON).unwrap();

    let mark = lab.mark();
    lab.type_in("node1", b"r").unwrap();
    let reset = |event: &Event| matches!(event, Event::Reset { why, .. } if why == "guest-reset");
    sees(&lab, mark, reset);
    lab.wait_line("node1", "hello", mark, SOON).unwrap();

    let mark = lab.mark();
    lab.reset("node1").unwrap();
    lab.wait_line("node1", "hello", mark, SOON).unwrap();
    assert_eq!(lab.machine("node1").unwrap().boots, 3);

    let mark = lab.mark();
    lab.type_in("node1", b"q").unwrap();
    let off = |event: &Event| matches!(event, Event::PowerOff { why, .. } if why == "it powered itself off");
    sees(&lab, mark, off);
    assert_eq!(lab.machine("node1").unwrap().power(), Power::Off);
    assert_eq!(carrier(&lab, "lan-node1"), [false, false]);
}

#[test]
#[ignore = "needs QEMU"]
fn the_null_modem_line_carries_loses_and_heals() {
    let (_dir, lab) = lab();
    let start = lab.mark();
    lab.power_on_all().unwrap();
    for node in ["node1", "node2"] {
        lab.wait_line(node, "hello", start, SOON).unwrap();
    }
    let mark = lab.mark();
    lab.type_in("node1", b"b").unwrap();
    lab.wait_line("node2", "beat", mark, SOON).unwrap();

    lab.cut("serial").unwrap();
    let mark = lab.mark();
    lab.type_in("node1", b"b").unwrap();
    let lost = |lab: &Lab| {
        let cables = lab.wire().cables();
        let mut lost = cables.iter().map(|cable| cable.flows[0].counters.cut);
        lost.any(|lost| lost > 0).then_some(())
    };
    lab.wait_for("bytes that fell off the cut line", SOON, lost).unwrap();
    lab.heal("serial").unwrap();
    lab.inject("serial", "node1", b"forged\n").unwrap();
    lab.wait_line("node2", "forged", mark, SOON).unwrap();
    let lines = lab.console("node2", mark);
    assert!(lines.iter().all(|(_, line)| !line.contains("beat")));
}

#[test]
#[ignore = "needs QEMU"]
fn paused_and_stalled_machines_do_not_hold_the_lab_up() {
    let (_dir, lab) = lab();
    let start = lab.mark();
    lab.power_on_all().unwrap();
    lab.wait_line("node2", "hello", start, SOON).unwrap();
    lab.pause("node2").unwrap();
    lab.wait_for("node2 paused", SOON, |lab| {
        (lab.machine("node2").unwrap().power() == Power::Paused).then_some(())
    })
    .unwrap();
    // A paused machine takes no data. Data for it is lost and counted, without delay for the
    // sender.
    let begun = Instant::now();
    for _ in 0..3000 {
        lab.inject("serial", "node1", &[b'x'; 64]).unwrap();
        lab.inject("crossover", "node1", &[0xff; 600]).unwrap();
    }
    let took = begun.elapsed();
    assert!(took < Duration::from_secs(10), "{took:?}");
    lab.wait_for("more than 2000 overruns", SOON, |lab| {
        let cables = lab.wire().cables();
        let overruns = cables.iter().map(|cable| cable.flows[0].counters.overrun);
        (overruns.sum::<u64>() > 2000).then_some(())
    })
    .unwrap();
    lab.resume("node2").unwrap();
    let mark = lab.mark();
    lab.wait_for("some of it on node2's console", SOON, |lab| {
        lab.inject("serial", "node1", b"\n").unwrap();
        lab.console("node2", start).iter().any(|(_, line)| line.contains("xxxxxxxx")).then_some(())
    })
    .unwrap();

    lab.stall("node2").unwrap();
    assert_eq!(lab.machine("node2").unwrap().power(), Power::Stalled);
    lab.cut("crossover").unwrap();
    lab.unstall("node2").unwrap();
    lab.qmp("node2", "query-status", serde_json::Value::Null).unwrap();
    let story = lab.timeline().since(mark.at).to_string();
    assert!(story.contains("crossover carrier down at node2"), "{story}");
    lab.stall("node2").unwrap();
    lab.power_off("node2").unwrap();
    assert_eq!(lab.machine("node2").unwrap().power(), Power::Off);
}

#[test]
#[ignore = "needs QEMU"]
fn a_machine_that_cannot_start_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let boot = crate::guest::write(dir.path());
    let options = Options {
        accel: Some(Accel::Tcg),
        qemu_args: vec!["-device".into(), "no-such-thing".into()],
        ..Options::default()
    };
    let lab = Lab::start(&boot, options).unwrap();
    let message = lab.power_on("node1").unwrap_err().to_string();
    assert!(message.contains("node1") && message.contains("no-such-thing"), "{message}");
    assert_eq!(lab.machine("node1").unwrap().power(), Power::Off);
}

/// Not a test, but the lab that [`machines_die_with_a_lab_that_is_killed`] kills.
#[test]
#[ignore = "a part of another test"]
fn a_lab_to_be_killed() {
    let (_dir, lab) = lab();
    lab.power_on_all().unwrap();
    lab.stall("node2").unwrap();
    for node in ["node1", "node2"] {
        println!("machine {}", lab.machine(node).unwrap().pid.unwrap());
    }
    println!("ready");
    lab.wait_for("the end", Duration::from_secs(600), |_| None::<()>).unwrap_err();
}

#[test]
#[ignore = "needs QEMU"]
fn machines_die_with_a_lab_that_is_killed() {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", "machines::a_lab_to_be_killed", "--nocapture"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut machines = Vec::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok) {
        if let Some(pid) = line.strip_prefix("machine ") {
            machines.push(format!("/proc/{pid}/exe"));
        }
        if line == "ready" {
            break;
        }
    }
    assert_eq!(machines.len(), 2);
    let runs = |exe: &String| {
        std::fs::read_link(exe).is_ok_and(|exe| exe.to_string_lossy().contains("qemu"))
    };
    assert!(machines.iter().all(runs));
    // After SIGKILL the lab cannot clean up.
    child.kill().unwrap();
    child.wait().unwrap();
    let deadline = Instant::now() + SOON;
    while machines.iter().any(runs) {
        assert!(Instant::now() < deadline, "a machine outlived its lab");
        std::thread::yield_now();
    }
}
