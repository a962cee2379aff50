//! The API's TLS mode and the roles of tokens.

use serde::{Deserialize, Serialize};

/// Which connections the API accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsMode {
    /// Plain HTTP only.
    #[default]
    Off,
    /// HTTP and HTTPS on the same port, while clients change over.
    Both,
    /// HTTPS only, except for the sealed messages between nodes.
    Required,
}

/// What a token may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenRole {
    /// Everything.
    #[default]
    Operator,
    /// Only read.
    Viewer,
}
