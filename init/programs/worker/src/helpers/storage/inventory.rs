//! The disks of this machine, as sysfs describes them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::helpers::block_devices::{is_on_usb, number};
use crate::helpers::children;
use crate::helpers::whole_disk::{self, WholeDisk};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Drive {
    /// Its directory in sysfs.
    pub(super) directory: PathBuf,
    /// The kernel never gives this number to another disk, unlike the name of its device.
    pub(super) sequence: u64,
    pub(super) size: u64,
}

/// The disks that have a medium, without CD drives and virtual devices. No disk is asked.
pub(super) fn drives(block: &Path) -> Vec<Drive> {
    let drive = |link: PathBuf| {
        let is_set = |name| number(&link.join(name)).is_some_and(|value| value != 0);
        // 5 is the SCSI type of CD drives.
        let is_cd = number(&link.join("device/type")) == Some(5);
        let size = whole_disk::geometry(&link)?.size;
        (link.join("device").exists() && !is_set("hidden") && !is_cd && size > 0).then_some(Drive {
            directory: fs::canonicalize(&link).ok()?,
            sequence: number(&link.join("diskseq"))?,
            size,
        })
    };
    let mut all: Vec<Drive> = children(block).into_iter().filter_map(drive).collect();
    all.sort_by_key(|drive| drive.sequence);
    all
}

impl Drive {
    pub(super) fn device(&self) -> String {
        self.directory.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(super) fn is_present(&self) -> bool {
        number(&self.directory.join("diskseq")) == Some(self.sequence)
    }

    /// Opens it for writing, unless the name of its device has passed to another disk.
    pub(super) fn open(&self) -> io::Result<WholeDisk> {
        let disk = WholeDisk::open(&self.directory)?;
        if self.is_present() { Ok(disk) } else { Err(io::Error::other("the disk is gone")) }
    }

    /// Whether `other` is the same disk by another path. Only the `naa.` and `eui.` forms of a
    /// world-wide name are certainly unique.
    pub(super) fn is_other_path_of(&self, other: &Drive) -> bool {
        let name = |drive: &Drive| drive.text("device/wwid").or_else(|| drive.text("wwid"));
        let own = name(self).filter(|name| name.starts_with("naa.") || name.starts_with("eui."));
        self != other && own.is_some() && own == name(other)
    }

    pub(super) fn is_on_usb(&self) -> bool {
        is_on_usb(&self.directory)
    }

    pub(super) fn model(&self) -> String {
        let Some(model) = self.text("device/model").or_else(|| self.text("device/name")) else {
            return String::new();
        };
        // Every SATA disk has this vendor.
        let vendor = self.text("device/vendor").filter(|vendor| vendor != "ATA");
        vendor.map_or_else(|| model.clone(), |vendor| format!("{vendor} {model}"))
    }

    /// Empty if it has none. For virtio, this asks the device.
    pub(super) fn serial(&self) -> String {
        // The page "Unit Serial Number" of SCSI has a header of four bytes.
        let page =
            || printable_text(fs::read(self.directory.join("device/vpd_pg80")).ok()?.get(4..)?);
        let of_usb_device = || {
            let device =
                self.directory.ancestors().find(|parent| parent.join("idVendor").exists())?;
            printable_text(&fs::read(device.join("serial")).ok()?)
        };
        let own = self.text("serial").or_else(|| self.text("device/serial"));
        own.or_else(page).or_else(of_usb_device).unwrap_or_default().replace(' ', "_")
    }

    /// Its place on its bus, such as `0:0:1:0` or `virtio2`.
    pub(super) fn address(&self) -> String {
        let parent = self.directory.parent().filter(|parent| parent.ends_with("block"));
        let device = parent.and_then(Path::parent).and_then(Path::file_name);
        device.map_or_else(|| self.device(), |name| name.to_string_lossy().into_owned())
    }

    /// Whether smartctl can ask it.
    pub(super) fn may_have_smart(&self) -> bool {
        ["sd", "nvme"].iter().any(|prefix| self.device().starts_with(prefix))
    }

    fn text(&self, name: &str) -> Option<String> {
        printable_text(&fs::read(self.directory.join(name)).ok()?)
    }
}

/// The printable words of a text from a disk's firmware.
fn printable_text(bytes: &[u8]) -> Option<String> {
    let words = bytes.split(|byte| !byte.is_ascii_graphic()).filter(|word| !word.is_empty());
    let words: Vec<_> = words.map(String::from_utf8_lossy).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_are_identified_on_each_bus() {
        let sys = tempfile::tempdir().unwrap();
        let block = sys.path().join("block");
        fs::create_dir(&block).unwrap();
        let disks: [(&str, &[(&str, &str)]); 6] = [
            (
                "ata1/0:0:0:0/block/sda",
                &[
                    ("device/vendor", "ATA  \n"),
                    ("device/model", "SSD 1\n"),
                    ("device/vpd_pg80", "\0\x01\0\x30  S 1\0"),
                ],
            ),
            ("nvme0/nvme0n1", &[("device/model", "Fast\x1b\n"), ("device/serial", "N1   \n")]),
            ("virtio2/block/vda", &[("device/vendor", "0x1af4\n"), ("serial", "")]),
            (
                "usb1/1-1/6:0:0:0/block/sdb",
                &[
                    ("device/vendor", "Pen\n"),
                    ("device/model", "Drive\n"),
                    ("../../../idVendor", "1"),
                    ("../../../serial", "U1\n"),
                ],
            ),
            ("ata2/1:0:0:0/block/sr0", &[("device/type", "5\n")]),
            ("virtual/block/drbd0", &[]),
        ];
        for (sequence, (path, files)) in disks.into_iter().enumerate() {
            let path = sys.path().join(path);
            let sequence = sequence.to_string();
            let common =
                [("queue/logical_block_size", "512\n"), ("size", "8\n"), ("diskseq", &sequence)];
            for (name, content) in common.iter().chain(files) {
                fs::create_dir_all(path.join(name).parent().unwrap()).unwrap();
                fs::write(path.join(name), content).unwrap();
            }
            std::os::unix::fs::symlink(&path, block.join(path.file_name().unwrap())).unwrap();
        }
        let describe =
            |drive: &Drive| format!("{}|{}|{}", drive.model(), drive.serial(), drive.address());
        let found: Vec<String> = drives(&block).iter().map(describe).collect();
        assert_eq!(
            found,
            ["SSD 1|S_1|0:0:0:0", "Fast|N1|nvme0n1", "||virtio2", "Pen Drive|U1|6:0:0:0"]
        );
    }
}
