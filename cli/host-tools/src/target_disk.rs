//! Writes `kodo.img` to a disk or USB stick, after showing the device to the user.

use crate::Result;
use kodo_image::progress::{Progress, Total};
use rustix::fs::{OFlags, major, minor};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::os::linux::fs::MetadataExt;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Size of a write. Each is synced, so the bar shows the data that is really on the disk.
const PART: usize = 4 << 20;

/// A whole disk. It stays open, because its name may belong to another disk at the time of the
/// write.
#[derive(Debug)]
pub(crate) struct TargetDisk {
    disk: File,
    path: PathBuf,
    model: String,
    size: u64,
}

impl TargetDisk {
    /// Opens the disk without writing. Fails before the build if the user lacks permission.
    pub(crate) fn at(path: &Path) -> Result<Self> {
        let refuse = |why: String| format!("{} is {why}", path.display());
        let about = std::fs::metadata(path).map_err(|error| refuse(format!("no disk: {error}")))?;
        if !about.file_type().is_block_device() {
            return Err(refuse(
                "no disk\n  next: `lsblk -d -o PATH,SIZE,MODEL` lists them; for a file copy kodo.img".into(),
            )
            .into());
        }
        let number = about.st_rdev();
        let facts = PathBuf::from(format!("/sys/dev/block/{}:{}", major(number), minor(number)));
        if facts.join("partition").exists() {
            return Err(refuse(
                "a partition\n  next: name its disk; kodo.img has partitions of its own".into(),
            )
            .into());
        }
        let fact = |name: &str| {
            let text = std::fs::read_to_string(facts.join(name)).unwrap_or_default();
            text.trim().to_owned()
        };
        let words = [fact("device/vendor"), fact("device/model")].join(" ");
        let sectors: u64 = fact("size").parse().unwrap_or_default();
        let disk = OpenOptions::new()
            .write(true)
            // For a disk, `O_EXCL` means: only if nothing on it is mounted or otherwise in use.
            .custom_flags(OFlags::EXCL.bits().cast_signed())
            .open(path);
        Ok(Self {
            disk: disk.map_err(|error| refused(path, &error))?,
            path: path.to_owned(),
            model: words.trim().to_owned(),
            // The kernel counts in units of 512 bytes, whatever the disk's own sector size is.
            size: sectors * 512,
        })
    }

    /// Asks the user to confirm the disk.
    pub(crate) fn confirm(&self) -> Result {
        if !io::stdin().is_terminal() {
            return Err("--to wants --yes when nobody can be asked".into());
        }
        eprint!("{self}\nEverything on it will be lost. Type yes: ");
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        match answer.trim() {
            "yes" => Ok(()),
            _ => Err("nothing was written".into()),
        }
    }

    /// Writes the image.
    pub(crate) fn write(mut self, image: &Path, progress: &mut dyn Progress) -> Result {
        let mut image = File::open(image)?;
        let size = image.metadata()?.len();
        if size > self.size {
            return Err(format!("{self}: too small for an image of {} MB", size / 1_000_000).into());
        }
        progress.begin(&format!("write {}", self.path.display()), Some(Total::Bytes(size)));
        let mut part = vec![0; PART];
        let mut done = 0;
        loop {
            let length = image.read(&mut part)?;
            if length == 0 {
                break;
            }
            let written = self.disk.write_all(&part[..length]);
            let kept = written.and_then(|()| self.disk.sync_data());
            kept.map_err(|error| refused(&self.path, &error))?;
            done += length as u64;
            progress.advance(done);
        }
        progress.end("it can be taken out");
        Ok(())
    }
}

fn refused(path: &Path, error: &io::Error) -> String {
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
