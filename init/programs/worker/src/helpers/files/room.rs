//! Whether a change fits into memory, and onto the state partition.

use std::fs;
use std::io::{Error, ErrorKind};
use std::path::Path;

use kodo_sys::Result;
use kodo_sys::beneath::ConfinedDir;
use kodo_sys::disk::PAGE;

use super::{Helper, persistence};
use crate::helpers::files::change_set::ChangeSet;
use crate::helpers::state_partition::record;

/// Bytes of memory that new files must leave to the services and the node. On a small node it is
/// half of the available memory.
const RESERVE: u64 = 24 << 20;
const BY_IMAGE: &str = "build an image, and install it with `kodo update`";

impl Helper {
    /// Fails if the missing content of a change does not fit into memory.
    pub(super) fn check_memory(&self, update: &ChangeSet) -> Result<()> {
        let needed = self.store.missing(&update.wanted).map(|range| in_memory(range.length));
        require_memory(needed.sum(), free_memory(self.store.directory())?)
    }

    /// Fails if a change with roots does not fit onto the state partition. Storing only its
    /// cluster file would be useless without the roots.
    pub(super) fn check_partition(&self, update: &ChangeSet) -> Result<()> {
        let has_roots = update.plan.services.iter().any(|service| service.index.is_some());
        let Some(device) = self.partition.as_ref().filter(|_| has_roots) else { return Ok(()) };
        // Unlike the device, sysfs answers while the disk hangs. It counts sectors of 512 bytes.
        let sectors = fs::read_to_string(self.host.blocks.join(device).join("size"))?;
        let sectors: u64 = sectors.trim().parse().map_err(Error::other)?;
        let [needed, room] = [
            persistence::pages(&update.plan, &update.ranges_to_store()),
            record::capacity(sectors * 512).into(),
        ]
        .map(|pages| pages * (PAGE as u64 >> 10));
        if needed <= room {
            Ok(())
        } else {
            Err(Error::other(format!(
                "the changes since the node's image was built need {needed} kB, and its state partition has room for {room} kB; {BY_IMAGE}"
            )))
        }
    }
}

/// The memory that a file of `size` bytes occupies, rounded up to whole pages.
pub(super) fn in_memory(size: u64) -> u64 {
    size.next_multiple_of(PAGE as u64)
}

/// The bytes that new files in a directory may take.
pub(super) fn free_memory(directory: &Path) -> Result<u64> {
    let text = fs::read_to_string("/proc/meminfo")?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    let available = kilobytes.ok_or(ErrorKind::InvalidData)? << 10;
    let free = available - RESERVE.min(available / 2);
    Ok(ConfinedDir::open(directory)?.free()?.map_or(free, |limit| limit.min(free)))
}

pub(super) fn require_memory(needed: u64, free: u64) -> Result<()> {
    if needed <= free {
        return Ok(());
    }
    let needed = needed.div_ceil(1 << 20);
    let free = free >> 20;
    Err(Error::other(format!(
        "the new files need at least {needed} MB of memory, and {free} MB are free for files; add memory, or {BY_IMAGE}"
    )))
}
