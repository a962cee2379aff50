//! The encoding of messages between PID 1 and its helpers and unprivileged processes. Each of
//! those has its messages in a `messages` module.
//!
//! Encoded by postcard, one message per datagram, at most [`MESSAGE`] bytes. Bytes that do not
//! decode are an error of the sender, never a panic.

use serde::{Deserialize, Serialize};

/// The largest are a status and a parsed cluster file with every table full.
pub(crate) const MESSAGE: usize = 128 * 1024;

pub(crate) fn encode<'b, T: Serialize>(
    message: &T,
    buffer: &'b mut [u8],
) -> kodo_sys::Result<&'b [u8]> {
    match postcard::to_slice(message, buffer) {
        Ok(bytes) => Ok(bytes),
        Err(_) => Err(std::io::ErrorKind::InvalidInput.into()),
    }
}

/// Decodes a whole message.
pub(crate) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> kodo_sys::Result<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        _ => Err(std::io::ErrorKind::InvalidData.into()),
    }
}
