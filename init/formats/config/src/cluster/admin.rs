//! The API's settings.

use core::fmt;
use core::ops::Range;

use kodo_settings::Secret;
use kodo_settings::admin::TlsMode;
use serde::Serialize;

/// The API's TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// Which connections are accepted.
    pub mode: TlsMode,
    /// The directory of the certificates, relative to the cluster file.
    pub directory: String,
    /// For each node, its chain and its private key as PEM, if the file exists.
    pub certificates: Vec<Option<Secret>>,
    pub(crate) place: Range<usize>,
}

/// The operators' API.
#[derive(Clone, Debug, Serialize)]
pub struct Admin {
    /// The TCP port, on every static LAN address.
    pub port: u16,
    /// The tokens of the operators who may use it.
    #[serde(skip)]
    pub tokens: Vec<Token>,
    /// Its TLS.
    #[serde(skip)]
    pub tls: Tls,
}

/// An operator's token, as a node stores it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The operator's name, for the log.
    pub name: String,
    /// The SHA-256 of the token's text.
    pub sha256: [u8; 32],
    /// What it may do.
    pub role: kodo_settings::admin::TokenRole,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("name", &self.name).finish_non_exhaustive()
    }
}
