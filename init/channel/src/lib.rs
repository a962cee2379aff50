//! The channel between PID 1 and an unprivileged process: one postcard message in each datagram,
//! over a `SOCK_SEQPACKET` socketpair.
//!
//! Both ends are the same binary, so there is no version. The decoder still accepts any bytes
//! without a panic, because PID 1 reads them and the other process may be compromised. Encoding
//! does not allocate, because PID 1 must not.

mod socket;

use serde::{Deserialize, Serialize};

pub use socket::Channel;

/// Bytes of the largest datagram. A status with every table full fits.
pub const DATAGRAM: usize = 96 * 1024;

/// The message does not fit the buffer, or is longer than [`DATAGRAM`] bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge;

/// The bytes are not exactly one message of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// Writes a message to the front of `buffer` and returns that part.
///
/// # Errors
/// [`TooLarge`] when it does not fit.
pub fn encode<'b, T: Serialize>(message: &T, buffer: &'b mut [u8]) -> Result<&'b [u8], TooLarge> {
    let written = postcard::to_slice(message, buffer).map_err(|_| TooLarge)?;
    if written.len() > DATAGRAM { Err(TooLarge) } else { Ok(written) }
}

/// Reads one message that fills the whole datagram.
///
/// # Errors
/// [`Malformed`] for anything else.
pub fn decode<T: for<'de> Deserialize<'de>>(datagram: &[u8]) -> Result<T, Malformed> {
    match postcard::take_from_bytes(datagram) {
        Ok((message, [])) => Ok(message),
        _ => Err(Malformed),
    }
}
