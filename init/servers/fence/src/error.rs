//! Why a command to a BMC failed.

use std::io;

use thiserror::Error;

use crate::Power;

/// Why a command to a BMC failed. Contains no text from the BMC.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Error {
    /// No response came in time.
    #[error("the BMC does not answer")]
    Silent,
    /// The network or the BMC refused the connection.
    #[error("the BMC cannot be reached: {0}")]
    Unreachable(String),
    /// The user or the password is wrong.
    #[error("the BMC rejects the user or the password")]
    Login,
    /// The user lacks the privilege.
    #[error("this user may not control the power: give it the Operator role on the BMC")]
    Forbidden,
    /// An IPMI status or completion code.
    #[error("the BMC refused with IPMI code {0:#04x}")]
    Refused(u8),
    /// An HTTP status that is not a success.
    #[error("the BMC answered with HTTP status {0}")]
    Status(u16),
    /// The response does not follow the protocol.
    #[error("the BMC sent an invalid response: {0}")]
    Foreign(&'static str),
    /// The BMC accepted the command, and its status did not follow in time.
    #[error("the BMC accepted the command, but the power is still {0}")]
    Unchanged(Power),
    /// The BMC has no IPMI cipher suite that signs and encrypts.
    #[error("the BMC offers neither cipher suite 17 nor 3: enable one of them")]
    Unprotected,
    /// The password is right, but the session keys differ.
    #[error("the BMC uses an IPMI encryption key (Kg): set it to zeros, or use kind = \"redfish\"")]
    BmcKey,
    /// The BMC and this client have no TLS version or cipher suite in common.
    #[error("the BMC lacks TLS 1.2 with ECDHE and AEAD: update it, or use kind = \"ipmi\"")]
    OldTls,
    /// The BMC lists no system, as some do while they boot.
    #[error("the BMC lists no system")]
    NoSystem,
    /// The BMC has several systems, and the cluster file names none.
    #[error("the BMC has {0} systems: name one with `system`")]
    Ambiguous(usize),
}

impl Error {
    /// Whether the same command cannot succeed a moment later. BMCs lock out users who repeat a
    /// wrong password.
    pub(crate) fn is_final(&self) -> bool {
        use Error::{Ambiguous, BmcKey, Forbidden, Login, OldTls, Unprotected};
        matches!(self, Login | Forbidden | Unprotected | BmcKey | OldTls | Ambiguous(_))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => Error::Silent,
            _ => Error::Unreachable(error.to_string()),
        }
    }
}
