//! Writes `kodo.img` to a disk or USB drive, after showing the device to the user.

use crate::Result;
use kodo_image::disk::InstallTarget;
use kodo_image::plan::Plan;
use kodo_image::progress::Progress;
use rustix::fs::{OFlags, major, minor};
use std::fs::OpenOptions;
use std::io::{self, BufRead, IsTerminal};
use std::os::linux::fs::MetadataExt;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// A whole disk. It stays open, because its name may belong to another disk at the time of the
/// write.
#[derive(Debug)]
pub(crate) struct TargetDisk {
    target: InstallTarget,
    path: PathBuf,
    model: String,
    size: u64,
}

impl TargetDisk {
    /// Opens the disk without writing. Fails before the build if the user lacks permission. With
    /// `erase`, no partition is kept.
    pub(crate) fn at(path: &Path, plan: &Plan, erase: bool) -> Result<Self> {
        let refuse = |why: String| format!("{} is {why}", path.display());
        let metadata =
            std::fs::metadata(path).map_err(|error| refuse(format!("not a disk: {error}")))?;
        if !metadata.file_type().is_block_device() {
            return Err(refuse(
                "not a disk\n  next: `lsblk -d -o PATH,SIZE,MODEL` lists the disks; for a file, use --out".into(),
            )
            .into());
        }
        let number = metadata.st_rdev();
        let sysfs = PathBuf::from(format!("/sys/dev/block/{}:{}", major(number), minor(number)));
        if sysfs.join("partition").exists() {
            return Err(refuse(
                "a partition\n  next: name its disk; kodo.img has partitions of its own".into(),
            )
            .into());
        }
        let attribute = |name: &str| {
            let text = std::fs::read_to_string(sysfs.join(name)).unwrap_or_default();
            text.trim().to_owned()
        };
        let vendor_and_model = [attribute("device/vendor"), attribute("device/model")].join(" ");
        let sectors: u64 = attribute("size").parse().unwrap_or_default();
        let disk = OpenOptions::new()
            .read(true)
            .write(true)
            // For a disk, `O_EXCL` means: only if nothing on it is mounted or otherwise in use.
            .custom_flags(OFlags::EXCL.bits().cast_signed())
            .open(path);
        let disk = disk.map_err(|error| describe_open_error(path, &error))?;
        let sector = attribute("queue/logical_block_size").parse();
        let sector = sector.map_err(|_| refuse("a disk of unknown sector size".into()))?;
        let mut target = InstallTarget::new(disk, path, sector)?;
        if !erase {
            target.keep_data(plan)?;
        }
        Ok(Self {
            target,
            path: path.to_owned(),
            model: vendor_and_model.trim().to_owned(),
            // The kernel counts in units of 512 bytes, whatever the disk's own sector size is.
            size: sectors * 512,
        })
    }

    /// Asks the user to confirm the disk.
    pub(crate) fn confirm(&self) -> Result {
        if !io::stdin().is_terminal() {
            return Err("--to needs --yes when standard input is not a terminal".into());
        }
        match self.target.kept().as_str() {
            "" => eprint!("{self}\nEverything on it will be lost. Type yes: "),
            kept => eprint!("{self}\nKept: {kept}. Everything else on it will be lost. Type yes: "),
        }
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        match answer.trim() {
            "yes" => Ok(()),
            _ => Err("nothing was written".into()),
        }
    }

    /// Bytes at the start of the disk that `kodo.img` may use.
    pub(crate) fn room(&self) -> u64 {
        self.target.room()
    }

    /// Writes the image.
    pub(crate) fn write(self, image: &Path, progress: &mut dyn Progress) -> Result {
        Ok(self.target.install(image, progress)?)
    }
}

fn describe_open_error(path: &Path, error: &io::Error) -> String {
    let next = match error.kind() {
        io::ErrorKind::ResourceBusy => "\n  next: it is in use: unmount what is on it",
        io::ErrorKind::PermissionDenied => "\n  next: run this as root",
        _ => "",
    };
    format!("cannot write {}: {error}{next}", path.display())
}

impl std::fmt::Display for TargetDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let gigabytes = self.size as f64 / 1e9;
        write!(f, "{}: {gigabytes:.1} GB", self.path.display())?;
        match self.model.as_str() {
            "" => Ok(()),
            model => write!(f, ", {model}"),
        }
    }
}
