//! Finds the partition of a volume, and enlarges it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Outcome;
use super::tools::{feed, run};
pub(super) use crate::helpers::block_devices::Partition;
use crate::helpers::block_devices::find;
use crate::helpers::children;

/// Time for a partition to appear before its absence is reported.
pub(super) const APPEARS: Duration = Duration::from_secs(20);

/// The partition with this name, if it exists.
pub(super) fn named(name: &str) -> Outcome<Option<Partition>> {
    let mut found = find(name);
    if found.len() < 2 {
        return Ok(found.pop());
    }
    let devices: Vec<&str> = found.iter().map(|one| one.device.as_str()).collect();
    Err(format!(
        "{} are all named {name}: leave one such partition, and one path to its disk",
        devices.join(", ")
    ))
}

pub(super) fn absent(name: &str) -> String {
    format!("no disk has a partition named {name}")
}

/// Bytes of a block device. The disk is not asked, so this never hangs.
pub(super) fn size(device: &Path) -> u64 {
    let known = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default());
    let sectors = fs::read_to_string(known.join("size")).unwrap_or_default();
    sectors.trim().parse().unwrap_or(0) * 512
}

/// Bytes of a logical sector of a partition's disk; 0 if that is unknown.
pub(super) fn sector_size(device: &Path) -> u64 {
    let known = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default());
    let bytes = fs::read_to_string(known.join("../queue/logical_block_size")).unwrap_or_default();
    bytes.trim().parse().unwrap_or(0)
}

impl Partition {
    pub(super) fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.device)
    }

    /// The device of its disk.
    pub(super) fn whole(&self) -> PathBuf {
        Path::new("/dev").join(self.disk.file_name().unwrap_or_default())
    }

    pub(super) fn is_alone_on_its_disk(&self) -> bool {
        children(&self.disk).iter().filter(|child| child.join("partition").exists()).count() == 1
    }

    /// Its number on the disk. A SCSI disk is asked for its size too, which others announce.
    fn rescan(&self) -> Outcome<String> {
        let _ = fs::write(self.disk.join("device/rescan"), "1");
        let number = fs::read_to_string(self.disk.join(&self.device).join("partition"));
        number
            .map(|number| number.trim().to_owned())
            .map_err(|_| format!("{} is gone", self.device))
    }

    /// Adds the free space that follows it on the disk, if there is any.
    pub(super) fn enlarge(&self) -> Outcome {
        self.resize("+")
    }

    /// Undoes [`Partition::enlarge`]: it had so many bytes.
    pub(super) fn restore(&self, size: u64) -> Outcome {
        let sectors = size.checked_div(sector_size(&self.path()));
        self.resize(&sectors.ok_or("its disk is gone")?.to_string())
    }

    fn resize(&self, sectors: &str) -> Outcome {
        let (number, disk) = (self.rescan()?, self.whole());
        let disk = &*disk.to_string_lossy();
        let in_use = ["--no-reread", "--no-tell-kernel", "--wipe-partitions=never"];
        let arguments = [&in_use[..], &["--quiet", "-N", &number, disk]].concat();
        feed("usr/sbin/sfdisk", &arguments, &format!(", {sectors}\n"))?;
        self.reread()
    }

    /// Tells the kernel the size that the disk's table has for it.
    pub(super) fn reread(&self) -> Outcome {
        // A partition that is not open would be made anew, without its name.
        let _open =
            fs::File::open(self.path()).map_err(|error| format!("it cannot be opened: {error}"))?;
        run(
            "usr/bin/partx",
            &["--update", "--nr", &self.rescan()?, &self.whole().to_string_lossy()],
        )
    }
}
