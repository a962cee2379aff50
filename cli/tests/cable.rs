//! `kodo cable` on pseudo terminals that a thread connects like a cable.

use std::io::{ErrorKind, Read as _, Write as _};
use std::process::{Command, Output, Stdio};
use std::thread;

use serde_json::Value;
use serialport::{SerialPort as _, TTYPort};

/// Runs the command at both ends of a cable that damages one byte in `damage_every`. Returns both
/// outputs.
fn both_ends(damage_every: usize) -> [Output; 2] {
    let (mut a, near) = TTYPort::pair().unwrap();
    let (mut b, far) = TTYPort::pair().unwrap();
    let ends = [near, far].map(|end| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
        command.args(["cable", "--json", "--time", "1s", "--wait", "30s"]).arg(end.name().unwrap());
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        (child.spawn().unwrap(), end)
    });
    let mut one = a.try_clone_native().unwrap();
    let mut other = b.try_clone_native().unwrap();
    let wires = [
        thread::spawn(move || forward_bytes(&mut a, &mut b, usize::MAX)),
        thread::spawn(move || forward_bytes(&mut other, &mut one, damage_every)),
    ];
    let outputs = ends.map(|(child, end)| (child.wait_with_output().unwrap(), end));
    // the last descriptors of the ends are closed, so the threads end
    let outputs = outputs.map(|(output, _)| output);
    wires.into_iter().for_each(|wire| wire.join().unwrap());
    outputs
}

/// One direction of the cable, until its end is closed.
fn forward_bytes(from: &mut TTYPort, to: &mut TTYPort, damage_every: usize) {
    let mut buffer = [0; 256];
    let mut passed = 0;
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return,
            Ok(len) => {
                for byte in &mut buffer[..len] {
                    passed += 1;
                    if passed % damage_every == 0 {
                        *byte ^= 0x10;
                    }
                }
                if to.write_all(&buffer[..len]).is_err() {
                    return;
                }
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => {}
            Err(_) => return,
        }
    }
}

fn verdict(output: &Output) -> (Option<i32>, Value) {
    let text = String::from_utf8_lossy(&output.stdout);
    let report: Value = serde_json::from_str(&text).unwrap_or_else(|error| {
        panic!("{error}: {text}{}", String::from_utf8_lossy(&output.stderr))
    });
    (output.status.code(), report["verdict"].clone())
}

#[test]
fn a_sound_cable_and_a_noisy_one() {
    for output in both_ends(usize::MAX) {
        assert_eq!(verdict(&output), (Some(0), "sound".into()));
        assert!(!output.stderr.is_empty(), "it says what it does");
    }
    for output in both_ends(2_000) {
        assert_eq!(verdict(&output), (Some(1), "noisy".into()));
    }
}

#[test]
fn silence_and_a_missing_device_are_told_apart() {
    let (_far, near) = TTYPort::pair().unwrap();
    let name = near.name().unwrap();
    let run = |device: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
        command.args(["cable", device, "--wait", "100ms"]).output().unwrap()
    };
    let silent = run(&name);
    assert_eq!(silent.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&silent.stdout).contains("nothing arrives"));
    assert_eq!(run("/dev/no-such-line").status.code(), Some(64));
}
