//! Block devices of the kernel's device mapper (`include/uapi/linux/dm-ioctl.h`).
//!
//! Any call may block for as long as the disks below the device do.

use std::fs;
use std::io::ErrorKind;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use crate::Result;

/// The unit of all offsets and lengths in a table, in bytes.
pub const SECTOR: u64 = 512;

const CONTROL: &str = "/dev/mapper/control";
/// `_IOWR(DM_IOCTL, 0, struct dm_ioctl)`. A [`Command`] is added to it.
const REQUEST: libc::Ioctl = 0xc138_fd00;
/// The major version of the interface.
const VERSION: u32 = 4;
/// The sizes of `struct dm_ioctl` and `struct dm_target_spec`.
const HEADER: usize = 312;
const TARGET: usize = 40;
/// Room for the status of one target.
const STATUS: usize = 512;

const READ_ONLY: u32 = 1;
const SUSPEND: u32 = 1 << 1;
const FIXED_MINOR: u32 = 1 << 3;
const SKIP_FREEZE: u32 = 1 << 10;
const DEFERRED: u32 = 1 << 17;

#[derive(Clone, Copy)]
enum Command {
    Create = 3,
    Remove = 4,
    Suspend = 6,
    Load = 9,
    Status = 12,
}

/// One line of a table. It begins where the line before it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Its length.
    pub sectors: u64,
    /// Its type, such as `linear`.
    pub kind: &'static str,
    /// The arguments of that type.
    pub parameters: String,
}

/// A block device as the parameters of a target name it.
pub fn number(device: &Path) -> Result<String> {
    let number = fs::metadata(device)?.rdev();
    Ok(format!("{}:{}", rustix::fs::major(number), rustix::fs::minor(number)))
}

/// The device with this minor number. It need not exist.
#[derive(Clone, Copy, Debug)]
pub struct Device(pub u8);

impl Device {
    /// Its file, once it has a table.
    #[must_use]
    pub fn path(self) -> PathBuf {
        format!("/dev/dm-{}", self.0).into()
    }

    /// Creates it without a table.
    pub fn create(self) -> Result<()> {
        self.call(Command::Create, FIXED_MINOR, &[]).map(drop)
    }

    /// Loads the table that the next [`Device::resume`] puts in force.
    pub fn load(self, table: &[Target]) -> Result<()> {
        self.call(Command::Load, 0, table).map(drop)
    }

    /// As [`Device::load`], and the device then refuses writes.
    pub fn load_read_only(self, table: &[Target]) -> Result<()> {
        self.call(Command::Load, READ_ONLY, table).map(drop)
    }

    /// Freezes the file system on it, and holds back all I/O until [`Device::resume`].
    pub fn freeze(self) -> Result<()> {
        self.call(Command::Suspend, SUSPEND, &[]).map(drop)
    }

    /// Waits for the I/O in flight, and holds back new I/O until [`Device::resume`].
    pub fn suspend(self) -> Result<()> {
        self.call(Command::Suspend, SUSPEND | SKIP_FREEZE, &[]).map(drop)
    }

    /// Puts a loaded table in force, and ends a freeze or a suspension.
    pub fn resume(self) -> Result<()> {
        self.call(Command::Suspend, SKIP_FREEZE, &[]).map(drop)
    }

    /// Removes it, if it exists. Fails while it is open.
    pub fn remove(self) -> Result<()> {
        self.remove_with(0)
    }

    /// Removes it, if it exists, as soon as it is no longer open.
    pub fn remove_when_closed(self) -> Result<()> {
        self.remove_with(DEFERRED)
    }

    /// The status of its only target.
    pub fn status(self) -> Result<String> {
        let answer = self.call(Command::Status, 0, &[])?;
        let text = std::ffi::CStr::from_bytes_until_nul(&answer[HEADER + TARGET..]);
        Ok(text.or(Err(ErrorKind::InvalidData))?.to_string_lossy().into_owned())
    }

    fn remove_with(self, flags: u32) -> Result<()> {
        match self.call(Command::Remove, flags, &[]) {
            // Without the module, there is no file for the call.
            Err(error) if matches!(crate::errno(&error), libc::ENXIO | libc::ENOENT) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Runs one ioctl on this device, and returns the buffer with the kernel's answer.
    fn call(self, command: Command, flags: u32, table: &[Target]) -> Result<Vec<u8>> {
        let to_u32 = |number: usize| u32::try_from(number).or(Err(ErrorKind::InvalidInput));
        let mut bytes = vec![0; HEADER];
        let mut start = 0_u64;
        for target in table {
            let size = (TARGET + target.parameters.len() + 1).next_multiple_of(8);
            let mut line = vec![0; size];
            // `struct dm_target_spec`: start, length, offset of the next one, type; then the
            // parameters.
            put(&mut line, 0, &start.to_ne_bytes());
            put(&mut line, 8, &target.sectors.to_ne_bytes());
            put(&mut line, 20, &to_u32(size)?.to_ne_bytes());
            put(&mut line, 24, target.kind.as_bytes());
            put(&mut line, TARGET, target.parameters.as_bytes());
            bytes.extend(line);
            start += target.sectors;
        }
        bytes.resize(bytes.len() + STATUS, 0);
        let size = to_u32(bytes.len())?;
        // `struct dm_ioctl`: version, size, start of the data, number of targets, flags, device,
        // name.
        put(&mut bytes, 0, &VERSION.to_ne_bytes());
        put(&mut bytes, 12, &size.to_ne_bytes());
        put(&mut bytes, 16, &to_u32(HEADER)?.to_ne_bytes());
        put(&mut bytes, 20, &to_u32(table.len())?.to_ne_bytes());
        put(&mut bytes, 28, &flags.to_ne_bytes());
        // Other commands refuse a number beside a name.
        if matches!(command, Command::Create) {
            put(&mut bytes, 40, &u64::from(self.0).to_ne_bytes());
        }
        put(&mut bytes, 48, format!("kodo-{}", self.0).as_bytes());
        let control = crate::open(CONTROL, OFlags::RDWR)?;
        let request = REQUEST + command as libc::Ioctl;
        // SAFETY: the kernel reads and writes at most the `size` bytes that the header states.
        crate::check(unsafe { libc::ioctl(control.as_raw_fd(), request, bytes.as_mut_ptr()) })?;
        Ok(bytes)
    }
}

fn put(structure: &mut [u8], offset: usize, field: &[u8]) {
    structure[offset..offset + field.len()].copy_from_slice(field);
}
