//! Every limit of the web service.

use std::time::Duration;

/// Connections at once. Further ones wait in the kernel's queue.
pub(crate) const CONNECTIONS: usize = 256;
/// Length of the kernel's queue.
pub(crate) const BACKLOG: u32 = 256;
/// Time to receive a request's head, and the longest pause between two requests.
pub(crate) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of a request's head.
pub(crate) const HEAD: usize = 16 * 1024;
/// Header lines of a request.
pub(crate) const HEADERS: usize = 64;
/// A client that takes no byte of an answer for this long is gone.
pub(crate) const WRITE_STALL: Duration = Duration::from_secs(30);
/// Time to finish open requests after TERM. Shorter than any sane stop timeout.
pub(crate) const GRACE: Duration = Duration::from_millis(1500);
/// Pause after a failed accept, for example when no descriptors are left.
pub(crate) const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Bytes of a file that are read at a time.
pub(crate) const CHUNK: usize = 64 * 1024;
/// Bytes of a decoded path.
pub(crate) const PATH: usize = 1024;
