//! Every way to boot gives the same node: with its kernel parameters, and knowing its image.
//!
//! Concerns: `image/src/disk` `image/src/artefact` `pid1/src/boot`

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use kodo_tests_lab::{PAIR, disk, single_node};
use serde_json::Value;

use self::BootSource::{Disk, Dnsmasq, Node, Server, ServerByTftp};
use crate::bare::{ChildGuard, wait_until};
use crate::firmware::Firmware::{self, Bios, SecureBoot, Uefi, UefiWithIpxe, UefiWithOptions};
use crate::network::{BootNetwork, build_and_machine_dirs, console_text};

const NODE1: &str = "192.168.0.18";
const ONLY_HTTP: &str = "-fw_cfg name=opt/org.tianocore/IPv4PXESupport,string=no -fw_cfg name=opt/org.tianocore/IPv6PXESupport,string=no";
const LOADS_IPXE: &str = "--enable-tftp --tftp-root=/usr/lib/ipxe --dhcp-userclass=set:ipxe,iPXE --pxe-service=tag:!ipxe,X86-64_EFI,iPXE,snponly.efi";

#[derive(Clone, Copy, Debug, PartialEq)]
enum BootSource {
    /// `kodo boot-server --range`.
    Server,
    /// The same without the script for iPXE. QEMU's BIOS has no other PXE, and then boots as a
    /// NIC's own ROM does.
    ServerByTftp,
    /// `kodo boot-server` as a proxy, beside dnsmasq with these options.
    Dnsmasq(&'static str),
    /// The other node of a pair.
    Node,
    Disk,
}

/// Firmware, source, arguments for QEMU, and a text by which the console shows that way.
type BootMethod = (Firmware, BootSource, &'static str, &'static str);

const THROUGH_IPXE: BootMethod = (UefiWithIpxe, Server, "", "http://192.168.0.5:80/kodo.efi");
const BOOT_METHODS: [BootMethod; 12] = [
    THROUGH_IPXE,
    (Bios, Server, "", "http://192.168.0.5:80/kodo.ipxe"),
    (Bios, ServerByTftp, "", "tftp://192.168.0.5/kodo.pxe"),
    (Uefi, Dnsmasq(LOADS_IPXE), "", "http://192.168.0.5:80/kodo.efi"),
    (Bios, Dnsmasq(""), "-kernel /usr/lib/ipxe/ipxe.lkrn", "http://192.168.0.5:80/kodo.ipxe"),
    (UefiWithOptions, Disk, "", "starting Boot0009"),
    (Uefi, Dnsmasq(""), "", "NBP filename is kodo.efi"),
    (SecureBoot, Server, "", "NBP filename is kodo.efi"),
    (SecureBoot, Server, ONLY_HTTP, "URI: http://192.168.0.5:80/kodo.efi"),
    (Bios, Node, "", "http://192.168.0.19:69/kodo.ipxe"),
    (UefiWithIpxe, Node, "", "http://192.168.0.19:69/kodo.ipxe"),
    (Uefi, Node, "", "Server IP address is 192.168.0.19"),
];

pub(crate) fn attach_disk<'a>(qemu: &'a mut Command, image: &Path) -> &'a mut Command {
    let drive = format!("if=none,id=disk,format=raw,snapshot=on,file={}", image.display());
    qemu.args(["-drive", &drive, "-device", "virtio-blk-pci,drive=disk,bootindex=0"])
}

/// Waits until node1 is healthy, and compares it with the files of its build.
fn assert_runs_image(network: &BootNetwork, image: &Path) {
    let ask = |command| {
        serde_json::from_str::<Value>(&network.kodo(NODE1, &[command, "--json"]).0)
            .unwrap_or_default()
    };
    wait_until("a healthy node", || ask("status")["health"] == "healthy");
    let boot =
        kodo_qemu::BootDescription::read(&image.with_file_name("boot.json")).expect("a boot.json");
    let append = boot.nodes["node1"].append.replace("kodo.node=node1 ", "");
    let line = ask("net")["command_line"].to_string();
    assert!(line.contains(&append), "{line}");
    let mut page = [0; kodo_sealed::slot::PAGE];
    fs::File::open(image)
        .and_then(|file| file.read_exact_at(&mut page, kodo_sealed::slot::PLACE))
        .expect("a slot");
    assert_eq!(
        ask("status")["image"]["name"],
        kodo_sealed::slot::Label::read(&page).expect("a label").image
    );
}

/// Boots node1 and checks it. Then updates it to the `new` image, if there is one.
fn boot(
    name: &str,
    method @ (firmware, source, arguments, expected_text): BootMethod,
    image: &Path,
    new: Option<&Path>,
) {
    let began = Instant::now();
    let network = BootNetwork::new(name);
    let (build, home) = build_and_machine_dirs(image, name);
    let copy = |build: &Path, to: &Path| {
        let copied = Command::new("cp")
            .arg("-r")
            .args(["network", "boot.json", "kodo.img"].map(|file| build.join(file)))
            .arg(to)
            .status();
        assert!(copied.expect("cp").success());
        if source == ServerByTftp {
            fs::remove_file(to.join("network/kodo.ipxe")).expect("a script");
        }
    };
    copy(&build, &home);
    let mut qemu = network.machine(&home, 1, firmware, None);
    // Makes the BIOS write to the serial console.
    qemu.args(["-machine", "graphics=off"]).args(arguments.split_whitespace());
    let _servers = match source {
        Server | ServerByTftp => (Some(network.start_boot_server(&home)), None),
        Dnsmasq(options) => {
            (Some(network.start_boot_server_with(&home, &[])), Some(network.dnsmasq(options)))
        }
        Node => {
            let other =
                ChildGuard::start(attach_disk(&mut network.machine(&home, 2, Bios, None), image));
            network.wait_serving("node2");
            (Some(other), None)
        }
        Disk => {
            attach_disk(&mut qemu, image);
            (None, None)
        }
    };
    let _node = ChildGuard::start(&mut qemu);
    assert_runs_image(&network, image);
    let console = console_text(&home.join("node1"));
    assert!(console.contains(expected_text), "{method:?}\n{console}");
    println!("{:4} s until healthy: {method:?}", began.elapsed().as_secs());
    let Some(new) = new else { return };
    let next = tempfile::tempdir().expect("a directory");
    copy(&new.with_file_name(""), next.path());
    let [served, file] =
        [home, next.path().join("kodo.img")].map(|path| path.display().to_string());
    let words = ["update", "--accept-outage", &file, "--served", &served];
    let (output, is_done) = network.kodo(NODE1, &words[..if source == Disk { 3 } else { 5 }]);
    assert!(is_done, "{method:?}\n{output}");
    assert_runs_image(&network, new);
}

#[test]
#[ignore = "boots machines, in CI"]
fn uefi_through_ipxe() {
    if let Some(reason) = kodo_tests_lab::hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    boot("ipxe", THROUGH_IPXE, &disk(single_node(), "alone"), None);
}

#[test]
#[ignore = "long"]
fn every_way_gives_the_same_node() {
    let old = disk(single_node(), "alone");
    let new = disk(
        single_node().with(&[("[cluster]\n", "[cluster]\nkernel_parameters = [\"pci=noaer\"]\n")]),
        "alone-new",
    );
    let pair = PAIR.with(&[
        ("[cluster]\n", "[filter]\n[cluster]\nboot_range = \"192.168.0.211-192.168.0.220\"\n"),
        ("[[node.serial]]", "#"),
        ("device = \"ttyS1\"", "#"),
        ("baud =", "#"),
    ]);
    let pair = disk(pair, "starts-others");
    let methods = Mutex::new(BOOT_METHODS.into_iter().enumerate());
    let next = || methods.lock().expect("not poisoned").next();
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some((number, method)) = next() {
                    let image = if method.1 == Node { &pair } else { &old };
                    // An update does not depend on the loader. `network` has one with a BIOS.
                    let new = (method == THROUGH_IPXE || method.1 == Disk).then_some(&*new);
                    boot(&format!("way{number}"), method, image, new);
                }
            });
        }
    });
}
