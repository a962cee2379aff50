//! Reads the kernel's state without blocking the process's only thread.

use std::io;

use kodo_api::ErrorCode;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::http::reply::Failure;
use crate::limits;

/// One thread at most waits for the kernel, whose lock a driver may hold for seconds.
static READER: Semaphore = Semaphore::const_new(1);

/// Runs a function that asks the kernel about links.
pub(crate) async fn blocking<T: Send + 'static>(read: fn() -> io::Result<T>) -> Result<T, Failure> {
    let read = async {
        let permit = READER.acquire().await.map_err(io::Error::other)?;
        tokio::task::spawn_blocking(move || (read(), permit).0).await?
    };
    let result =
        timeout(limits::FILE_TIMEOUT, read).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| {
        let why = format!("the kernel's links cannot be read: {error}");
        Failure::new(ErrorCode::Unavailable, why, "a NIC may be resetting: try again")
    })
}
