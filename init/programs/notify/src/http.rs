//! Lets threads wait for [`kodo_transport::http`].

use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// Shared by all threads, because each runtime takes several descriptors.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

/// Blocks the thread until `exchange` completes. Fails with a timeout error after `limit`.
pub(crate) fn block_on_with_timeout<T>(
    limit: Duration,
    exchange: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let runtime = RUNTIME.as_ref().map_err(io::Error::kind)?;
    runtime.block_on(async { tokio::time::timeout(limit, exchange).await })?
}
