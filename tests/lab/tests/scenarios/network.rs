//! Diskless machines boot from `kodo boot-server`. They and the server are connected to two bridges
//! in a separate network namespace.
//!
//! Concerns: `boot-server/src` `boot_server` `enrol`

use std::path::{Path, PathBuf};
use std::process::Command;

use kodo_tests_lab::{FileEdits, PAIR};

use crate::bare::{ChildGuard, kodo, wait_until};
use crate::firmware::Firmware;

const BOTH: &str = "192.168.0.18,192.168.0.19";

/// A network namespace with the nodes' LAN and crossover.
pub(crate) struct BootNetwork(String);

impl BootNetwork {
    pub(crate) fn new(name: &str) -> Self {
        let network = Self(format!("kodo-{}-{name}", std::process::id()));
        network.ip("netns add NS");
        for bridge in ["lan", "crossover"] {
            network.run_inside(&format!("ip link add {bridge} type bridge"));
            network.run_inside(&format!("ip link set {bridge} up"));
            for node in [1, 2] {
                network.run_inside(&format!("ip tuntap add {bridge}{node} mode tap"));
                network.run_inside(&format!("ip link set {bridge}{node} master {bridge} up"));
            }
        }
        // The addresses of this host, and of the gateway that the nodes ping.
        for address in ["192.168.0.5/24", "192.168.0.1/24"] {
            network.run_inside(&format!("ip address add {address} dev lan"));
        }
        network
    }

    fn ip(&self, words: &str) {
        let words = words.replace("NS", &self.0);
        let done = Command::new("ip").args(words.split(' ')).status();
        assert!(done.expect("iproute2").success(), "ip {words}");
    }

    fn run_inside(&self, words: &str) {
        self.ip(&format!("netns exec NS {words}"));
    }

    fn command(&self) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.0]);
        command
    }

    /// Starts dnsmasq as the LAN's DHCP server, on a host of its own.
    pub(crate) fn dnsmasq(&self, options: &str) -> (ChildGuard, BootNetwork) {
        let host = BootNetwork(format!("{}-dhcp", self.0));
        host.ip("netns add NS");
        self.run_inside(&format!(
            "ip link add dhcp master lan up type veth peer name lan netns {}",
            host.0
        ));
        host.run_inside("ip address add 192.168.0.6/24 dev lan");
        host.run_inside("ip link set lan up");
        let words = "/usr/sbin/dnsmasq -k -C /dev/null --pid-file= --leasefile-ro --port=0 --no-ping --dhcp-range=192.168.0.100,192.168.0.110";
        (
            ChildGuard::start(
                host.command().args(words.split(' ')).args(options.split_whitespace()),
            ),
            host,
        )
    }

    /// Starts node `n` with only its NICs. With a `other_network`, the crossover card is
    /// connected to that network instead, and is the first boot device.
    fn start(
        &self,
        directory: &Path,
        n: u8,
        firmware: Firmware,
        other_network: Option<&str>,
    ) -> ChildGuard {
        ChildGuard::start(&mut self.machine(directory, n, firmware, other_network))
    }

    pub(crate) fn machine(
        &self,
        directory: &Path,
        n: u8,
        firmware: Firmware,
        other_network: Option<&str>,
    ) -> Command {
        let directory = directory.join(format!("node{n}"));
        std::fs::create_dir_all(&directory).expect("a directory");
        let mut qemu = ChildGuard::qemu_of(self.command());
        firmware.add_to(&mut qemu, &directory);
        let console = format!("file:{}", console(&directory).display());
        qemu.args(["-m", "512", "-serial", &console]);
        for (card, name) in [(1, "lan"), (2, "crossover")] {
            let cable = match other_network {
                Some(other_network) if card == 2 => format!("{other_network},id={name}"),
                _ => format!("tap,id={name},ifname={name}{n},script=no,downscript=no"),
            };
            let first = match (card, other_network) {
                (2, None) => ",romfile=",
                (2, Some(_)) => ",bootindex=1",
                // The card's ROM has iPXE. UEFI can do without it.
                _ if firmware == Firmware::Bios => ",bootindex=2",
                _ => ",bootindex=2,romfile=",
            };
            let device =
                format!("virtio-net-pci,netdev={name},mac=52:54:00:00:0{n}:0{card}{first}");
            qemu.args(["-netdev", &cable, "-device", &device]);
        }
        qemu.args(["-device", "i6300esb", "-action", "watchdog=reset"]);
        qemu
    }

    /// Waits for this node's page, as a client on the nodes' LAN.
    pub(crate) fn wait_serving(&self, node: &str) {
        const ASK: &str = "exec 3<>/dev/tcp/192.168.0.33/80 && \
                           printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3 && timeout 2 cat <&3";
        wait_until("the node's page", || {
            let asked = self.command().args(["bash", "-c", ASK]).output();
            let answer = asked.expect("bash").stdout;
            let answer = String::from_utf8_lossy(&answer).to_lowercase();
            answer.contains(&format!("x-kodo-node: {node}"))
        });
    }

    /// Runs `kodo` as an operator of these nodes. Returns the output, and whether it succeeded.
    pub(crate) fn kodo(&self, nodes: &str, words: &[&str]) -> (String, bool) {
        kodo(self.command(), nodes, words)
    }

    /// Whether one node serves and the other one stands by.
    fn has_active_and_standby(&self) -> bool {
        let (printed, _) = self.kodo(BOTH, &["status", "--json"]);
        let status: serde_json::Value = serde_json::from_str(&printed).unwrap_or_default();
        ["active", "standby"].iter().all(|role| {
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            nodes.any(|node| node["role"] == *role)
        })
    }

    /// Starts a server for the files that `kodo image` wrote to this directory.
    pub(crate) fn start_boot_server(&self, build: &Path) -> ChildGuard {
        self.start_boot_server_with(build, &["--range", "192.168.0.200-192.168.0.210"])
    }

    pub(crate) fn start_boot_server_with(&self, build: &Path, options: &[&str]) -> ChildGuard {
        let mut server = self.command();
        server
            .arg(kodo_tests_lab::command())
            .args(["boot-server", "--address", "192.168.0.5/24"])
            .args(options)
            .arg(build);
        ChildGuard::start(&mut server)
    }
}

impl Drop for BootNetwork {
    fn drop(&mut self) {
        // If this fails, the namespace ends with its last process.
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

fn console(machine: &Path) -> PathBuf {
    machine.join("console")
}

/// The console output of a machine since it was started.
pub(crate) fn console_text(machine: &Path) -> String {
    let bytes = std::fs::read(console(machine)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// An image build, and a directory for machines that boot from it.
fn build(name: &str) -> (PathBuf, PathBuf) {
    build_and_machine_dirs(&kodo_tests_lab::disk(PAIR, "disk"), name)
}

pub(crate) fn build_and_machine_dirs(image: &Path, name: &str) -> (PathBuf, PathBuf) {
    let machines = image.with_file_name(name);
    // Removes the console output of an earlier run.
    let _ = std::fs::remove_dir_all(&machines);
    std::fs::create_dir_all(&machines).expect("a directory");
    (image.parent().expect("a directory").to_owned(), machines)
}

/// The server has two slots, as a disk has.
#[test]
#[ignore = "long"]
fn a_pair_without_disks_gets_a_new_image_and_returns_from_a_bad_one() {
    let image = kodo_tests_lab::disk(PAIR, "served");
    let (build, machines) = build_and_machine_dirs(&image, "served-machines");
    let network = BootNetwork::new("served");
    let _server = network.start_boot_server(&build);
    let start = |n, firmware| network.start(&machines, n, firmware, None);
    let _pair = [start(1, Firmware::Uefi), start(2, Firmware::Bios)];
    wait_until("both nodes to be members", || network.has_active_and_standby());
    let update = |nodes: &str, image: &Path| {
        let [served, image] = [&build, image].map(|path| path.display().to_string());
        network.kodo(nodes, &["update", "--served", &served, &image])
    };
    let new = kodo_tests_lab::disk(PAIR, "new");
    let (printed, done) = update(BOTH, &new);
    assert!(done, "{printed}");
    let (printed, done) = update(BOTH, &new);
    assert!(done && printed.matches("already").count() == 2, "{printed}");

    let bad = kodo_tests_lab::broken_disk();
    let (printed, done) = update("192.168.0.19", &bad);
    assert!(!done && printed.contains("rolled back to its old image"), "{printed}");
    wait_until("both nodes to be members again", || network.has_active_and_standby());
}

/// The image from the server has no key. The machine was started from a stick once and ordered to
/// store the keys.
#[test]
#[ignore = "long"]
fn an_enrolled_machine_brings_its_key() {
    const ENROLLED: FileEdits = &[
        ("[cluster]\n", "[cluster]\nenrolled = true\n"),
        (
            "key = \"6578616d706c6521206e6576657220757365206f7574736964652061206c6162\"",
            "key_file = \"../enrolled.key\"",
        ),
    ];
    let (other, _) = build("enrolled-key");
    let key = "5d0c1f2e3a4b69788796a5b4c3d2e1f00f1e2d3c4b5a69788f3a61d2c4b5907e\n";
    std::fs::write(other.with_file_name("enrolled.key"), key).expect("a key");
    let image = kodo_tests_lab::disk(PAIR.with(ENROLLED), "enrolled");
    let (build, machines) = build_and_machine_dirs(&image, "enrolled-machines");
    let network = BootNetwork::new("enrolled");

    let stick = format!("if=none,id=stick,format=raw,snapshot=on,file={}", image.display());
    let mut qemu = network.machine(&machines, 1, Firmware::Uefi, None);
    qemu.args(["-drive", &stick, "-device", "virtio-blk-pci,drive=stick,bootindex=0"]);
    let machine = ChildGuard::start(&mut qemu);
    network.wait_serving("node1");
    let (enrol_output, done) = network.kodo("192.168.0.18", &["enrol"]);
    assert!(done, "{enrol_output}");
    drop(machine);

    let _server = network.start_boot_server(&build);
    let _stranger = network.start(&machines, 2, Firmware::Uefi, None);
    let _machine = network.start(&machines, 1, Firmware::UefiAgain, None);
    network.wait_serving("node1");
    wait_until("the other machine to say what it lacks", || {
        console_text(&machines.join("node2")).contains("is not enrolled on this machine")
    });
}

/// The firmware first tries a network whose DHCP server offers addresses but nothing to boot.
#[test]
#[ignore = "long"]
fn a_dhcp_server_on_each_network() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let (build, machines) = build("two-servers");
    let network = BootNetwork::new("two-servers");
    let _server = network.start_boot_server(&build);
    // UEFI does the same, but takes minutes.
    let _node = network.start(&machines, 1, Firmware::Bios, Some("user,net=10.9.0.0/24"));
    wait_until("the node to know itself", || {
        console_text(&machines.join("node1")).contains("node1 of cluster web")
    });
}

/// Tests each way in which UEFI loads a program from the network.
#[test]
#[ignore = "long"]
fn what_is_not_signed_is_refused_from_the_network() {
    let (build, machines) = build("unsigned");
    let files = machines.join("network");
    std::fs::create_dir_all(&files).expect("a directory");
    let mut program = std::fs::read(build.join("network/kodo.efi")).expect("a program");
    // After the change of one bit, the signature is invalid.
    program[4096] ^= 1;
    std::fs::write(files.join("kodo.efi"), program).expect("a program");
    let network = BootNetwork::new("unsigned");
    let _server = network.start_boot_server(&machines);
    let _node = network.start(&machines, 1, Firmware::SecureBoot, None);
    wait_until("the firmware's refusals", || {
        let printed = console_text(&machines.join("node1"));
        let refused = |way: &str| {
            let tried = printed.split(">>Start ").filter(|part| part.starts_with(way));
            tried.into_iter().any(|part| part.contains("Access Denied"))
        };
        refused("PXE over IPv4") && refused("HTTP Boot over IPv4")
    });
}
