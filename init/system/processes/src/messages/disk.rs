//! Messages between PID 1 and the disk helper.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToDisk {
    /// Look for the partition with this name, now and whenever a disk appears. The first message,
    /// sent when all other drivers are loaded.
    Find(String),
    /// Write the events that are attached, as memory. Not answered.
    Journal,
    /// Record for the next boot that this shutdown is graceful. Not answered.
    Shutdown,
    /// Write a table. Answered by `Written` when it is on the disk.
    Write {
        /// Serial number, which selects the slot.
        serial: u64,
        /// The table. It fits into a slot.
        table: Vec<u8>,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromDisk {
    /// The partition is open: the contents of its slots. The cluster file stored there is attached.
    Found {
        /// The kernel's name for it.
        device: String,
        slots: [Vec<u8>; 2],
    },
    /// To `Write`: done, or the kernel's errno.
    Written {
        serial: u64,
        result: Result<(), i32>,
    },
    /// Follows `Found`. The events on the partition are attached, if it has any.
    Journal,
    /// The partition records that the last shutdown was graceful.
    CleanShutdown,
    Gone,
    Trouble(String),
}
