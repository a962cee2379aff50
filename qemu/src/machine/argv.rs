//! QEMU's command line.
//!
//! Owns the arguments. They use the devices that `boot.json` names, so that a QEMU started by hand
//! from that file is the same machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::accel::Accel;
use crate::cabling::MachineEnds;
use crate::options::Options;

/// The model of the NICs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NicModel {
    #[default]
    /// Paravirtual.
    VirtioNet,
    /// Intel's gigabit NIC of 2002.
    E1000,
    /// Its PCI Express successor.
    E1000e,
    /// VMware's paravirtual NIC, which has a queue for each processor.
    Vmxnet3,
}

impl NicModel {
    fn device(self) -> &'static str {
        match self {
            Self::VirtioNet => "virtio-net-pci",
            Self::E1000 => "e1000",
            Self::E1000e => "e1000e",
            Self::Vmxnet3 => "vmxnet3",
        }
    }
}

impl std::str::FromStr for NicModel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "virtio" | "virtio-net" => Ok(Self::VirtioNet),
            "e1000" => Ok(Self::E1000),
            "e1000e" => Ok(Self::E1000e),
            other => Err(format!("`{other}` is not a NIC model: write virtio, e1000 or e1000e")),
        }
    }
}

/// The watchdog device of a machine whose node expects one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watchdog {
    /// Intel's 6300ESB, a PCI device.
    #[default]
    I6300esb,
    /// The timer of an Intel chipset; machine type `q35` only.
    Tco,
    /// The watchdog of an IPMI management controller.
    Ipmi,
    /// No device. The kernel uses its software watchdog.
    Missing,
    /// The chipset's timer, disabled by its strap: the driver finds it, but it never resets the
    /// machine.
    Disabled,
}

impl Watchdog {
    /// The machine type. A `q35` always has a TCO watchdog. If its strap disables it, it never
    /// fires, and its driver cannot notice. So a machine without a watchdog needs an older type.
    fn machine(self, wanted: &str) -> &str {
        match self {
            Self::I6300esb | Self::Tco | Self::Disabled => wanted,
            Self::Ipmi | Self::Missing => "pc",
        }
    }

    fn arguments(self) -> &'static [[&'static str; 2]] {
        match self {
            Self::I6300esb => &[["-device", "i6300esb"]],
            // By default, the strap keeps the timer from resetting the machine.
            Self::Tco => &[["-global", "ICH9-LPC.noreboot=false"]],
            Self::Ipmi => {
                &[["-device", "ipmi-bmc-sim,id=bmc"], ["-device", "isa-ipmi-kcs,bmc=bmc"]]
            }
            Self::Missing => &[],
            Self::Disabled => &[["-global", "ICH9-LPC.noreboot=true"]],
        }
    }
}

/// The disk's id in QEMU, for throttling.
pub(crate) const DISK: &str = "disk";

/// Keeps an emulated kernel from using `cmpxchg16b`. QEMU 7.2 can leave garbage in the flags after
/// that instruction, and an interrupt just then ends in a double fault. The processor model keeps
/// the feature, because HAProxy needs it.
const NO_CMPXCHG16B: &str = " clearcpuid=141";

/// The id of the n-th NIC in QEMU, for `set_link`.
pub(crate) fn nic_id(n: usize) -> String {
    format!("nic{n}")
}

/// QEMU's arguments. QEMU starts stopped (`-S`), so that the link states are set before the guest
/// sees them.
pub(crate) fn arguments(ends: &MachineEnds, options: &Options) -> Vec<String> {
    let node = &ends.boot;
    let (accel, cpu) = match options.accel {
        Some(Accel::Kvm) => (Accel::Kvm, "host"),
        // This processor model has RDRAND. Without it a kernel waits for randomness.
        _ => (Accel::Tcg, "max"),
    };
    let watchdog = options.watchdogs.get(&*ends.node).copied();
    let watchdog = watchdog.unwrap_or_default();
    let mut args: Vec<String> = Vec::new();
    let mut add = |option: &str, value: &str| args.extend([option, value].map(str::to_owned));
    add("-name", &ends.node);
    let machine = watchdog.machine(&options.machine);
    add("-machine", &format!("{machine},accel={accel}"));
    add("-cpu", cpu);
    add("-smp", "1");
    add("-m", &options.memory_mb.to_string());
    add("-display", "none");
    add("-rtc", "base=utc");
    add("-action", "reboot=reset,shutdown=poweroff,watchdog=reset");
    add("-chardev", &socket("qmp", &ends.qmp));
    add("-mon", "chardev=qmp,mode=control");
    if options.disk_image.is_none() {
        let (kernel, initrd) = match &node.pvh {
            Some(form) if options.pvh => (&form.kernel, &form.initrd),
            _ => (&node.kernel, &node.initrd),
        };
        add("-kernel", &kernel.display().to_string());
        add("-initrd", &initrd.display().to_string());
        let append = if accel == Accel::Tcg { NO_CMPXCHG16B } else { "" };
        add("-append", &[&node.append, append].concat());
    }
    for (n, nic) in ends.nics.iter().enumerate() {
        let path = escape(&nic.path);
        let mac = nic.mac;
        let cable = format!("stream,id=net{n},server=off,addr.type=unix,addr.path={path}");
        add("-netdev", &cable);
        let model = options.nic_model.device();
        let id = nic_id(n);
        let mut device = format!("{model},id={id},netdev=net{n},mac={mac},romfile=");
        if let Some(slot) = node.nics.get(n).and_then(|nic| nic.pci.as_deref()) {
            // `0000:00:05.0` is slot 5, function 0.
            device += &format!(",addr={}", slot.rsplit(':').next().unwrap_or(slot));
        }
        let is_bonded = node.ports.iter().any(|port| port.nics.len() > 1 && port.nics.contains(&n));
        if is_bonded && options.nic_model == NicModel::VirtioNet {
            // 802.3ad uses only members that report a speed and full duplex.
            device += ",speed=1000,duplex=full";
        }
        add("-device", &device);
    }
    for (n, path) in ends.serial.iter().enumerate() {
        match path {
            Some(path) => {
                add("-chardev", &socket(&format!("ser{n}"), path));
                add("-serial", &format!("chardev:ser{n}"));
            }
            None => add("-serial", "null"),
        }
    }
    if let Some(path) = &ends.disk {
        let file = escape(path);
        add("-drive", &format!("if=none,id={DISK},format=raw,file={file}"));
        add("-device", &format!("{},drive={DISK},serial={}-disk", options.disk_device, ends.node));
    }
    if node.watchdog {
        for [option, value] in watchdog.arguments() {
            add(option, value);
        }
    }
    args.extend(["-nodefaults", "-no-user-config", "-S"].map(str::to_owned));
    args.extend(options.qemu_args.iter().cloned());
    args
}

/// A SCSI controller with the disks that are plugged in. Only a machine with volumes always has
/// one.
pub(crate) fn bays(ends: &MachineEnds, plugged: &BTreeMap<String, PathBuf>) -> Vec<String> {
    let mut args = Vec::new();
    if !ends.boot.volumes.is_empty() || !plugged.is_empty() {
        args.extend(["-device", "virtio-scsi-pci,id=bays"].map(str::to_owned));
    }
    for (serial, path) in plugged {
        let [drive, device] = bay(serial, path);
        args.extend(["-drive".to_owned(), drive, "-device".to_owned(), device]);
    }
    args
}

/// The drive and the device of a disk in a bay. Both have the id `bay-SERIAL`.
pub(crate) fn bay(serial: &str, path: &Path) -> [String; 2] {
    let id = format!("bay-{serial}");
    [
        format!("if=none,id={id},format=raw,discard=unmap,file={}", escape(path)),
        format!("scsi-hd,bus=bays.0,id={id},drive={id},serial={serial}"),
    ]
}

fn socket(id: &str, path: &Path) -> String {
    format!("socket,id={id},path={},server=off", escape(path))
}

/// QEMU's option lists need doubled commas.
pub(crate) fn escape(path: &Path) -> String {
    path.display().to_string().replace(',', ",,")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boot::BootNode;
    use crate::cabling::NicEnd;
    use crate::network::mac::Mac;

    #[test]
    fn boot_json_becomes_qemu_arguments() {
        let node: BootNode = serde_json::from_str(
            r#"{"kernel": "/k", "initrd": "/i", "append": "console=ttyS0", "pvh": {"kernel": "/v", "initrd": "/j"},
               "nics": [{"role": "lan", "mac": "52:54:00:00:01:01"}, {"role": "crossover", "pci": "0000:00:05.0"}],
               "serial": [{"role": "console"}, {"role": "unused"}], "watchdog": true}"#,
        )
        .unwrap();
        let mut options = Options {
            nic_model: NicModel::E1000,
            qemu_args: vec!["-foo".into()],
            ..Options::default()
        };
        let nic =
            |path: &str| NicEnd { mac: Mac([2, 0, 0, 0, 0, 1]), path: path.into(), plug: None };
        let ends = MachineEnds {
            node: "node1".into(),
            boot: node,
            qmp: "/s/q".into(),
            nics: vec![nic("/s/a,b"), nic("/s/c")],
            serial: vec![Some("/s/0".into()), None],
            lines: Vec::new(),
            ports: Vec::new(),
            console: None,
            disk: Some("/s/d,isk".into()),
        };
        let line = arguments(&ends, &options).join(" ");
        for part in [
            "-machine q35,accel=tcg",
            "-m 128",
            "-kernel /v -initrd /j -append console=ttyS0 clearcpuid=141",
            "-netdev stream,id=net0,server=off,addr.type=unix,addr.path=/s/a,,b",
            "-device e1000,id=nic1,netdev=net1,mac=02:00:00:00:00:01,romfile=,addr=05.0",
            "-serial chardev:ser0 -serial null",
            "-drive if=none,id=disk,format=raw,file=/s/d,,isk -device virtio-blk-pci,drive=disk",
            "-device i6300esb",
            "watchdog=reset",
        ] {
            assert!(line.contains(part), "{part} in {line}");
        }
        assert!(line.ends_with("-S -foo"));
        options.pvh = false;
        let line = arguments(&ends, &options).join(" ");
        assert!(line.contains("-kernel /k -initrd /i"));
    }
}
