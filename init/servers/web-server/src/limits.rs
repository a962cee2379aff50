//! Every limit of the web service.

use std::time::Duration;

/// Connections that are served at once. An idle one is closed to make room for a new one.
pub const CONNECTIONS: usize = 256;
/// Further connections from this machine itself, so that clients cannot block the health check.
pub(crate) const LOCAL_CONNECTIONS: usize = 16;
/// Connections that wait while all others are busy. Beyond that, the oldest one is closed.
pub(crate) const WAITING: usize = 256;
/// Time for a new connection to send its first request before it counts as idle.
pub(crate) const FIRST_REQUEST: Duration = Duration::from_secs(1);
/// Interval at which idle connections are looked for while others wait.
pub(crate) const MAKE_ROOM: Duration = Duration::from_millis(50);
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
/// Files larger than [`CHUNK`] whose entity tags are cached, and as many others.
pub(crate) const TAGS: usize = 4096;
/// Large files that are hashed at once.
pub(crate) const HASHING: usize = 8;
/// Time that a request waits for a file's hash. After that it is answered without an entity tag.
pub(crate) const TAG_WAIT: Duration = Duration::from_millis(250);
