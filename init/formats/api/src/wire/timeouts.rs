//! The time that nodes and `kodo` allow a request beyond its usual limit.

use std::time::Duration;

use crate::{
    CAPTURE, CONNECTIONS, CONNECTIONS_DELETE, DISK_COMMAND, DISKS, FILE, FILE_DIFF, FILES_OFFER,
    IMAGE_DIFF, NET_TEST, RUN, VOLUME_ARCHIVE,
};

/// The most time that a request gets beyond its usual limit. A busy node gives transfers and the
/// check of a cluster file little of its processor.
pub const MOST_EXTRA_TIME: Duration = Duration::from_secs(40);

/// The extra time for a body of this length.
#[must_use]
pub fn transfer_time(bytes: usize) -> Duration {
    const BYTES_PER_SECOND: usize = 32 << 10;
    Duration::from_secs((bytes / BYTES_PER_SECOND) as u64).min(MOST_EXTRA_TIME)
}

/// The extra time for a request to `path` with a body of this length. The requests for which the
/// node starts a process always get the maximum.
#[must_use]
pub fn extra_time(path: &str, bytes: usize) -> Duration {
    let starts_process = [
        FILE,
        FILE_DIFF,
        FILES_OFFER,
        IMAGE_DIFF,
        CAPTURE,
        CONNECTIONS,
        CONNECTIONS_DELETE,
        NET_TEST,
        RUN,
        DISKS,
        DISK_COMMAND,
        VOLUME_ARCHIVE,
    ];
    let route = path.split_once('?').map_or(path, |(route, _)| route);
    if starts_process.contains(&route) { MOST_EXTRA_TIME } else { transfer_time(bytes) }
}
