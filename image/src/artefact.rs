//! The files that boot a node, except kernel and initramfs: the kernel's command line, `boot.json`,
//! iPXE scripts and GRUB snippets. `boot.json` is a stable contract for hypervisors and PXE
//! servers: fields are only ever added. These files must not hold secrets: every process of the
//! node can read the command line.

use kodo_config::cluster::Image;
use kodo_settings::image::PREEMPTION;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Names of the files in the output directory.
pub mod name {
    /// The kernel as packaged, for every loader.
    pub const KERNEL: &str = "vmlinuz";
    /// The initramfs, packed with zstd.
    pub const INITRD: &str = "initramfs.cpio.zst";
    /// The kernel unpacked, with a PVH entry.
    pub const PVH_KERNEL: &str = "vmlinux";
    /// The initramfs, not packed.
    pub const PVH_INITRD: &str = "initramfs.cpio";
    /// The machine-readable description of how to boot the nodes.
    pub const BOOT: &str = "boot.json";
    /// Disk image with everything, for disks, USB drives and CDs.
    pub const DISK: &str = "kodo.img";
    /// Directory with the files for network boot.
    pub const NETWORK: &str = "network";
    /// The list of the image's contents.
    pub const MANIFEST: &str = "manifest.json";
    /// The exact packages of the build.
    pub const LOCK: &str = "kodo.lock";
    /// The bill of materials.
    pub const SBOM: &str = "sbom.spdx.json";
}

/// `boot.json`. Paths are relative to the file itself.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootFile {
    /// Version of this contract: 1.
    pub(crate) schema: u32,
    pub(crate) cluster: String,
    /// Virtual addresses with prefix length, in file order.
    pub(crate) vips: Vec<String>,
    /// The LAN of each of these addresses, counted from 1; omitted if all are on the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) vip_lans: Vec<usize>,
    /// The witness that the nodes ask, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) witness: Option<BootWitness>,
    pub(crate) nodes: BTreeMap<String, BootNode>,
    /// Whether the files for network boot have no keys, because nodes are enrolled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) enrolled: bool,
}

/// A host outside the cluster on which `kodo witness` must listen.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootWitness {
    pub(crate) address: String,
    pub(crate) port: u16,
}

#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootNode {
    pub(crate) kernel: String,
    pub(crate) initrd: String,
    pub(crate) append: String,
    /// Network adapters in file order, each once.
    pub(crate) nics: Vec<BootNic>,
    /// The ports on these adapters, in file order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ports: Vec<BootPort>,
    /// Serial ports: the n-th is ttyS<n>.
    pub(crate) serial: Vec<BootSerial>,
    /// Whether the node needs a hardware watchdog (`-device i6300esb` under QEMU).
    pub(crate) watchdog: bool,
    /// GPT name of the partition that stores operators' commands. It may be on any disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state_partition: Option<String>,
    /// GPT name of the partition for heartbeats, on a disk that the machines share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) heartbeat_partition: Option<String>,
    /// GPT names of the partitions with copies of volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) volumes: Vec<String>,
    /// The same node in the form that boots fastest under emulation: an ELF kernel with a PVH
    /// entry, and both files unpacked. QEMU's `-kernel` and `-initrd` accept it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pvh: Option<BootForm>,
}

/// The kernel and the initramfs of another way to boot the same node.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootForm {
    pub(crate) kernel: String,
    pub(crate) initrd: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootNic {
    /// The role of the first port on this adapter.
    pub(crate) role: String,
    /// MAC address, if the node identifies the adapter by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mac: Option<String>,
    /// PCI address, if the node identifies the adapter by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pci: Option<String>,
    /// First static address of that port, with prefix length. In a bond, the first member has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) more_addresses: Vec<String>,
}

/// An adapter, a bond of adapters, or a VLAN on either. The n-th ports of one role, on all nodes,
/// belong to one network.
#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootPort {
    /// `lan`, `crossover` or `management`.
    pub(crate) role: String,
    /// The adapter or the members of the bond, as positions in `nics`, from 0.
    pub(crate) nics: Vec<usize>,
    /// `active-backup` or `802.3ad`, for a bond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bond_mode: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vlan: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mtu: Option<u16>,
    /// Static addresses with prefix length.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) addresses: Vec<String>,
    /// Whether the port needs a DHCP server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) dhcp: bool,
    /// The default gateways and the next hops of the static routes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) routers: Vec<String>,
    /// `ethernet`, `udp` or `none`.
    pub(crate) heartbeat: String,
    /// Whether the node forwards the packets that arrive here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) forward: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, PartialEq, Eq)]
pub(crate) struct BootSerial {
    /// `console`, `heartbeat` or `unused`.
    pub(crate) role: String,
    /// Bits per second, if not 115200.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) baud: Option<u32>,
    /// The node at the other end of a heartbeat line. If two nodes share several lines, the first
    /// line of one connects to the first line of the other, and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) peer: Option<String>,
}

/// The kernel's command line for a node. Without a name, the node identifies itself by its network
/// cards.
///
/// - Debian's kernel halts for ever on a panic by default. A node must restart instead.
/// - There are two consoles: the screen, for a person at the machine, and the serial port. The last
///   one named, the serial port, is `/dev/console`.
/// - The kernel's crypto self-tests and unconfigured security modules take half a second of an
///   emulated boot, and protect nothing that the node uses.
/// - Huge pages cause compaction stalls in a real-time loop, so only programs that ask get them.
/// - Without full preemption, a heartbeat waits for whatever the kernel does for another process,
///   such as loading a module or closing thousands of sockets.
/// - A later `lockdown=` cannot lower the level, so the cluster file's replaces the default.
/// - A node that boots others keeps its initramfs for them.
pub(crate) fn kernel_command_line(
    node: Option<&str>,
    image: &Image,
    starts_others: bool,
) -> String {
    let name = node.map(|name| format!("kodo.node={name}"));
    let consoles = format!("console=tty0 console={}", image.console);
    let words = [
        Some(consoles.as_str()),
        name.as_deref(),
        Some("panic=1 oops=panic softlockup_panic=1 nmi_watchdog=panic"),
        Some("loglevel=4 cryptomgr.notests lsm=lockdown,yama,landlock"),
        Some("transparent_hugepage=madvise"),
        Some("slab_nomerge debugfs=off"),
        image
            .kernel_parameters
            .iter()
            .all(|word| !word.starts_with("lockdown="))
            .then_some("lockdown=integrity"),
        Some(PREEMPTION),
        Some(crate::memory::ROOTFS_PARAMETER),
        starts_others.then_some("retain_initrd"),
    ];
    words
        .into_iter()
        .flatten()
        .chain(image.kernel_parameters.iter().map(String::as_str))
        .collect::<Vec<_>>()
        .join(" ")
}

/// The iPXE script. It fetches the files from the place of the script itself.
pub(crate) fn ipxe_script(cluster: &str, node: &str, append: &str) -> String {
    let kernel = name::KERNEL;
    let initrd = name::INITRD;
    format!(
        "#!ipxe\n\
         # kodo: node {node} of cluster {cluster}\n\
         # The initramfs carries the cluster key: serve it on a trusted network only.\n\
         kernel {kernel} initrd={initrd} {append}\n\
         initrd --name {initrd} {initrd}\n\
         boot\n"
    )
}

/// The GRUB snippet, to `source` or to paste into grub.cfg.
pub(crate) fn grub_snippet(cluster: &str, node: &str, append: &str) -> String {
    let kernel = name::KERNEL;
    let initrd = name::INITRD;
    format!(
        "# kodo: node {node} of cluster {cluster}\n\
         # Set kodo to the directory that holds the files; /kodo unless set.\n\
         if [ -z \"$kodo\" ]; then set kodo=/kodo; fi\n\
         menuentry 'kodo {cluster} {node}' {{\n    \
         linux $kodo/{kernel} {append}\n    \
         initrd $kodo/{initrd}\n}}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boot(pvh: Option<BootForm>) -> BootFile {
        let node = BootNode {
            kernel: name::KERNEL.into(),
            initrd: name::INITRD.into(),
            append: "console=ttyS0".into(),
            nics: vec![
                BootNic {
                    role: "lan".into(),
                    mac: Some("52:54:00:00:01:01".into()),
                    pci: None,
                    address: Some("192.168.0.18/24".into()),
                    more_addresses: Vec::new(),
                },
                BootNic {
                    role: "crossover".into(),
                    mac: Some("52:54:00:00:01:02".into()),
                    pci: None,
                    address: None,
                    more_addresses: Vec::new(),
                },
            ],
            ports: Vec::new(),
            serial: ["console", "heartbeat"]
                .map(|role| BootSerial { role: role.into(), baud: None, peer: None })
                .into(),
            watchdog: true,
            state_partition: None,
            heartbeat_partition: None,
            volumes: Vec::new(),
            pvh,
        };
        BootFile {
            schema: 1,
            cluster: "web".into(),
            vips: vec!["192.168.0.33/24".into()],
            vip_lans: Vec::new(),
            witness: None,
            nodes: [("node1".to_owned(), node)].into(),
            enrolled: false,
        }
    }

    #[test]
    fn boot_json_keeps_its_format() {
        let want = serde_json::json!({
            "schema": 1, "cluster": "web", "vips": ["192.168.0.33/24"],
            "nodes": {"node1": {
                "kernel": "vmlinuz", "initrd": "initramfs.cpio.zst", "append": "console=ttyS0",
                "nics": [
                    {"role": "lan", "mac": "52:54:00:00:01:01", "address": "192.168.0.18/24"},
                    {"role": "crossover", "mac": "52:54:00:00:01:02"}
                ],
                "serial": [{"role": "console"}, {"role": "heartbeat"}],
                "watchdog": true
            }}
        });
        assert_eq!(serde_json::to_value(boot(None)).expect("serialises"), want);
    }

    #[test]
    fn boot_json_loads_with_unknown_or_missing_fields() {
        let form = BootForm { kernel: name::PVH_KERNEL.into(), initrd: name::PVH_INITRD.into() };
        let text = serde_json::to_string(&boot(Some(form))).expect("serialises");
        let back: BootFile = serde_json::from_str(&text).expect("reads");
        assert_eq!(back.nodes["node1"].pvh.as_ref().expect("pvh").kernel, "vmlinux");
        let back: BootFile =
            serde_json::from_str(&text.replace("\"pvh\"", "\"later\"")).expect("reads");
        assert_eq!(back.nodes["node1"].pvh, None);
    }

    #[test]
    fn boot_json_names_the_witness() {
        let mut boot = boot(None);
        boot.witness = Some(BootWitness { address: "192.168.0.5".into(), port: 5581 });
        let value = serde_json::to_value(boot).expect("serialises");
        let want = serde_json::json!({"address": "192.168.0.5", "port": 5581});
        assert_eq!(value["witness"], want);
    }

    #[test]
    fn ipxe_and_grub_get_the_same_command_line() {
        let console = kodo_config::cluster::Console { port: 1, baud: 57_600 };
        let append =
            kernel_command_line(Some("node2"), &Image { console, ..Image::default() }, false);
        assert!(append.starts_with("console=tty0 console=ttyS1,57600 "));
        assert!(append.contains("kodo.node=node2") && append.contains("panic=1"));
        let ipxe = ipxe_script("web", "node2", &append);
        let grub = grub_snippet("web", "node2", &append);
        assert!(ipxe.starts_with("#!ipxe\n") && ipxe.contains(&append));
        assert!(grub.contains(&format!("linux $kodo/vmlinuz {append}\n")));
    }
}
