//! Bounds of a synced directory and of its connections.

use std::time::Duration;

/// Files, directories and links of a version. The owner looks at each one in every round.
pub(crate) const ENTRIES: usize = 100_000;
/// Memory is used in units of this many bytes.
pub(crate) const PAGE: u64 = 4096;
/// Bytes of a file in one message.
pub(crate) const CHUNK: usize = 64 << 10;
/// Bytes of a message: a chunk, or an entry with the longest paths.
pub(crate) const MESSAGE: usize = CHUNK + 64;
/// Connections that are served at once: two for each node.
pub(crate) const CONNECTIONS: usize = 64;
/// Time for another node's kernel to accept a connection. A takeover waits so long for a dead one.
pub(crate) const CONNECT: Duration = Duration::from_millis(250);
/// The longest silence within a connection, and the time to connect for a node without any files.
pub(crate) const SILENCE: Duration = Duration::from_secs(3);
/// After this many rounds, files that keep changing become a version anyway.
pub(crate) const MAX_UNSTABLE_ROUNDS: u32 = 10;
/// After this many rounds without the owner's exact version, files are taken as they are.
pub(crate) const MISSES: u32 = 3;
/// All files are read again after this many scans: a write to mapped memory changes no time.
pub(crate) const REREAD: u32 = 60;
/// The bits of a mode that are copied. The directory is mounted with `nosuid`.
pub(crate) const MODE: u32 = 0o7777;
