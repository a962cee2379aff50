//! UEFI variables, which the firmware stores permanently.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};

use crate::Result;

/// Mount point of `efivarfs`.
pub const DIRECTORY: &str = "/sys/firmware/efi/efivars";
/// Vendor GUID of kodo's variables.
const VENDOR_GUID: &str = "b56cf71f-95a2-4bd5-8a5c-2e7d0c1f9a43";
/// Non-volatile, and accessible both to boot loaders and to the running system.
const ATTRIBUTES: [u8; 4] = 7_u32.to_le_bytes();

fn path(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(format!("{name}-{VENDOR_GUID}"))
}

/// The value of a variable.
pub fn read(name: &str) -> Result<Vec<u8>> {
    let bytes = std::fs::read(path(name))?;
    Ok(bytes.get(ATTRIBUTES.len()..).unwrap_or_default().to_vec())
}

/// Sets a variable.
pub fn write(name: &str, value: &[u8]) -> Result<()> {
    let path = path(name);
    // The kernel marks existing variables immutable, to protect them from accidental deletion.
    if let Ok(existing) = File::open(&path) {
        ioctl_setflags(&existing, ioctl_getflags(&existing)? - IFlags::IMMUTABLE)?;
    }
    let mut options = File::options();
    let mut file = options.write(true).create(true).truncate(false).open(path)?;
    // Each write sets the whole value.
    file.write_all(&[&ATTRIBUTES, value].concat())
}
