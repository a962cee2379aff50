//! What a real server needs from the image: drivers that load, and a power button.
//!
//! Concerns: `image/src/modules` `image/src/firmware` `helpers/dev` `image/src/kernel`

use std::time::Duration;

use kodo_image::modules::MANIFEST;
use kodo_tests_lab::scripted::ScriptedMachines;
use kodo_tests_lab::{FileEdits, PAIR, Scenario, disk, single_node};
use serde_json::{Value, json};

use crate::bare::{ChildGuard, wait_until};
use crate::firmware::Firmware;
use crate::media::MachineDir;

const SOON: Duration = Duration::from_secs(15);

/// Tries again each module that is not loaded although its dependencies are, and prints the result
/// unless the module only lacks its hardware.
const LIST_FAILURES_SCRIPT: &str = r#"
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
    let machine =
        ScriptedMachines::start(PAIR, &modules.join(" "), LIST_FAILURES_SCRIPT, Vec::new());
    let failures = machine.run("failures");
    assert!(failures.trim_end().ends_with("answer:"), "{failures}");
    let loaded = machine.run("grep -c -E '^(bnx2x|uas|ftdi_sio|mpi3mr) ' /proc/modules");
    assert!(loaded.trim_end().ends_with("answer: 4"), "{loaded}");
}

#[test]
#[ignore = "long"]
fn power_button_hands_over_and_powers_off() {
    let scenario = Scenario::start_pair(&[]);
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.simulate(&format!("--leave {active} --fail {active}"));
    scenario.lab.press_power_button(&active).expect("a button");
    scenario.wait_served_by(&standby, SOON);
    scenario.wait_event("the machine off", before, SOON, |event| match event {
        kodo_qemu::Event::PowerOff { node, .. } => (**node == *active).then_some(()),
        _ => None,
    });
    println!("power button: outage {:?}", scenario.outage(before));
    scenario.end();
}

/// A node with many devices. Its state partition and its slots are on the SD card.
#[test]
#[ignore = "long"]
fn server_with_many_devices_and_quirks() {
    const QUIRKS: FileEdits = &[
        (
            "[cluster]\n",
            "[cluster]\nkernel_parameters = [\"intel_iommu=on\", \"e1000e.InterruptThrottleRate=3000\"]\n",
        ),
        (
            "mac = \"52:54:00:00:01:01\"",
            "mac = \"52:54:00:00:01:01\"\nspeed = 100\ndisable_offloads = [\"tso\", \"gro\", \"rxvlan\"]",
        ),
        (
            "[[vip]]",
            "[[node.nic]]\nrole = \"management\"\nmac = \"52:54:00:00:01:02\"\naddress = [\"10.0.2.15/24\"]\nfec = \"rs\"\n\n[[vip]]",
        ),
    ];
    // The BIOS does not try to boot from disks with these blocks.
    const DISKS: &str = "-m 768 -device sdhci-pci -device sd-card,drive=medium -blockdev null-co,node-name=empty,read-zeroes=on \
-device scsi-hd,bus=scsi.0,drive=empty,logical_block_size=4096,physical_block_size=4096";
    let cluster = single_node().with(QUIRKS).with_edits_applied();
    // The kernel refuses to load the driver with this value.
    let bad = disk(cluster.with(&[("Rate=3000", "Rate=fast")]), "bad-quirk");
    let mut place = MachineDir::of(&disk(cluster, "quirks"), "server");
    place.nics = ["e1000e", "vmxnet3"];
    // The size of an SD card is a power of two.
    std::fs::File::options()
        .write(true)
        .open(place.file("medium"))
        .and_then(|card| card.set_len(256 << 20))
        .expect("a card");
    let boot = |devices: &str| {
        place.wait_serving(ChildGuard::start(
            &mut place.machine(Firmware::Bios, &format!("{devices} {DISKS}")),
        ))
    };
    let machine = boot("-smp 16 -device intel-iommu -device megasas,id=scsi");
    let wait_output = |command: &str, texts: &[&str]| {
        for text in texts {
            wait_until(text, || {
                place.kodo(&command.split(' ').collect::<Vec<_>>()).0.contains(text)
            });
        }
    };
    wait_output("log", &["it is mmcblk0p6", "its driver refuses `fec`"]);
    wait_output("hw", &["e1000e", "vmxnet3", "sdhci-pci", "megaraid_sas"]);
    wait_output(
        "log --kernel",
        &["16 CPUs", "Adding to iommu group", "[sda] Attached", "set to 3000"],
    );
    let net: Value = serde_json::from_str(&place.kodo(&["net", "--json"]).0).expect("JSON");
    let lan = net["links"].as_array().expect("links").iter().find(|link| link["port"] == "lan");
    let settings = &lan.expect("the LAN")["settings"];
    assert_eq!(
        json!([settings["pause"], settings["offloads"]]),
        json!([false, ["rx", "tx", "sg", "gso"]])
    );
    assert!(!place.console_has("refuses `speed`"));
    println!("{}", place.kodo(&["net"]).0);

    // QEMU's pvscsi does not work in a machine with an IOMMU.
    drop(machine);
    let machine = boot("-device pvscsi,id=scsi");
    wait_output("hw", &["vmw_pvscsi"]);
    wait_output("log --kernel", &["[sda] Attached"]);
    let (output, is_done) = place.update(&bad);
    assert!(!is_done && output.contains("rolled back to its old image"), "{output}");
    place.wait_serving(machine);
}
