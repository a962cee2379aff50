//! Boot media other than the plain disks of the other scenarios. UEFI starts the same files with
//! and without Secure Boot. QEMU's BIOS cannot read disks with 4096-byte sectors.
//!
//! Concerns: `image/src/disk` `image/src/modules`

use std::time::Instant;

use crate::bare::ChildGuard;
use crate::firmware::Firmware::{self, Bios, SecureBoot, Uefi};
use crate::media::{CD, MachineDir, NVME_4K, USB};

/// Runs one boot and prints the time from power-on to the first page.
fn timed(firmware: Firmware, from: &str, start: impl FnOnce()) {
    let began = Instant::now();
    start();
    let firmware = format!("{firmware:?}");
    println!("{firmware:10} {from:20} {:5.1} s", began.elapsed().as_secs_f32());
}

#[test]
#[ignore = "long"]
fn every_medium_serves() {
    for (firmware, medium, name) in [
        (Bios, USB, "USB stick"),
        (Bios, CD, "CD"),
        (SecureBoot, NVME_4K, "NVMe disk, 4096"),
        (SecureBoot, USB, "USB stick"),
        (SecureBoot, CD, "CD"),
    ] {
        let place = MachineDir::new("media");
        timed(firmware, name, || place.assert_serves(firmware, medium));
    }
}

/// Boots with QEMU's `-kernel`. Secure Boot accepts the signed program.
#[test]
#[ignore = "long"]
fn the_kernel_alone_serves() {
    let place = MachineDir::new("kernel");
    let files = kodo_tests_lab::disk(kodo_tests_lab::PAIR, "disk");
    let file = |name: &str| files.with_file_name(name).display().to_string();
    let boot = std::fs::read(file("boot.json")).expect("boot.json");
    let boot: serde_json::Value = serde_json::from_slice(&boot).expect("JSON");
    let append = boot["nodes"]["node1"]["append"].as_str().expect("a line");
    let kernel = file("vmlinuz");
    let initrd = file("initramfs.cpio.zst");
    let whole = ["-kernel", &kernel, "-initrd", &initrd, "-append", append];
    let signed = file("network/kodo.efi");
    for (firmware, words) in
        [(Bios, &whole[..]), (Uefi, &whole), (SecureBoot, &["-kernel", &signed])]
    {
        timed(firmware, "kernel by QEMU", || {
            let mut qemu = place.machine(firmware, "");
            place.wait_serving(ChildGuard::start(qemu.args(words)));
        });
    }
}
