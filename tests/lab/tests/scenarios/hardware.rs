//! What a real server needs from the image: drivers that load, a power button, enough memory.

use std::process::Command;
use std::time::Duration;

use kodo_image::modules::MANIFEST;
use kodo_tests_lab::scripted::Scripted;
use kodo_tests_lab::{PAIR, Story, boot_json, command};

use crate::bare::Machine;
use crate::firmware::Firmware;
use crate::media::{DISK, Place};

const SOON: Duration = Duration::from_secs(15);

/// Tries again each module that is not loaded although its dependencies are, and prints the result
/// unless the module only lacks its hardware.
const FAILURES: &str = r#"
failures() {
    sed -n 's/^file //p' modules.index | while read -r module file; do
        [ -e "/sys/module/$module/initstate" ] && continue
        for before in $(sed -n "s/^dep $module //p" modules.index); do
            [ -e "/sys/module/$before/initstate" ] || continue 2
        done
        result=$(insmod "$file" 2>&1) || true
        case $result in *"No such device"*) ;; *) echo "$module: $result" ;; esac
    done
}"#;

#[test]
#[ignore = "long"]
fn every_module_loads_after_its_dependencies() {
    let lines = MANIFEST.lines().filter_map(|line| line.split('#').next()).map(str::trim);
    let modules: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.contains(' ')).collect();
    let machine = Scripted::start(PAIR, &modules.join(" "), FAILURES, Vec::new());
    let failures = machine.run("failures");
    assert!(failures.trim_end().ends_with("answer:"), "{failures}");
    let loaded = machine.run("grep -c -E '^(bnx2x|uas|ftdi_sio|mpi3mr) ' /proc/modules");
    assert!(loaded.trim_end().ends_with("answer: 4"), "{loaded}");
}

#[test]
#[ignore = "long"]
fn power_button_hands_over_and_powers_off() {
    let story = Story::begin(&[]);
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.simulate(&format!("--leave {active} --fail {active}"));
    story.lab.press_power_button(&active).expect("a button");
    story.served_by(&standby, SOON);
    story.sees("the machine off", before, SOON, |event| match event {
        kodo_qemu::Event::PowerOff { node, .. } => (**node == *active).then_some(()),
        _ => None,
    });
    println!("power button: outage {:?}", story.outage(before));
    story.end();
}

#[test]
#[ignore = "long"]
fn disk_image_serves_with_the_printed_minimum_memory() {
    let out = tempfile::tempdir().expect("a directory");
    let mut image = Command::new(command());
    image.arg("image").arg("--cluster").arg(boot_json(PAIR).with_file_name("cluster.toml"));
    let built = image.arg("--out").arg(out.path()).output().expect("the command runs");
    assert!(built.status.success(), "{built:?}");
    let report = String::from_utf8(built.stdout).expect("text");
    for (firmware, name) in [(Firmware::Bios, "by BIOS"), (Firmware::Uefi, "by UEFI")] {
        let (_, rest) = report.split_once(name).expect("a line for this firmware");
        let megabytes: f64 = rest.split_whitespace().next().expect("a size").parse().expect("MB");
        let mebibytes = format!("{:.0}", megabytes * 1e6 / f64::from(1 << 20));
        let place = Place::new(&format!("memory-{mebibytes}"));
        place.answers(Machine::start(place.machine(firmware, DISK).args(["-m", &mebibytes])));
    }
}
