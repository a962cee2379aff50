//! The answer to a request that was not carried out.

use serde::{Deserialize, Serialize};

/// The answer to any request that was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Error {
    /// The kind of refusal, for programs; `null` before 0.5.0.
    #[serde(default)]
    pub code: Option<ErrorCode>,
    /// The reason for the refusal.
    pub error: String,
    /// The next step for the operator.
    pub hint: String,
}

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    /// The request is malformed.
    BadRequest,
    /// The token is missing or wrong.
    Unauthorized,
    /// The token, the transport or the cluster file does not allow it.
    Forbidden,
    /// The route or a name is unknown.
    NotFound,
    /// The route has another method.
    MethodNotAllowed,
    /// The request took too long.
    Timeout,
    /// The present state does not allow it.
    Conflict,
    /// The node is reading another cluster file. Try again.
    Busy,
    /// The node is not a cluster member.
    NotMember,
    /// The node may not run the group.
    NotEligible,
    /// Maintenance is on, or the group is not managed.
    Unmanaged,
    /// A member has not staged the cluster file.
    NotStaged,
    /// The nodes run different cluster files.
    FilesDiffer,
    /// The body exceeds its limit.
    TooLarge,
    /// The content was refused.
    Invalid,
    /// A bug.
    Internal,
    /// Nothing was done. Try again, or use another node.
    Unavailable,
    /// The command may or may not have been executed.
    NoAnswer,
    /// A code that only a newer node knows.
    #[serde(other)]
    Unknown,
}

impl ErrorCode {
    /// Its HTTP status.
    #[must_use]
    pub fn status(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::Timeout => 408,
            Self::Conflict
            | Self::Busy
            | Self::NotMember
            | Self::NotEligible
            | Self::Unmanaged
            | Self::NotStaged
            | Self::FilesDiffer => 409,
            Self::TooLarge => 413,
            Self::Invalid => 422,
            Self::Internal | Self::Unknown => 500,
            Self::Unavailable => 503,
            Self::NoAnswer => 504,
        }
    }
}

/// Why a node did not take a cluster file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum FileRefused {
    /// The node is reading another file at the moment.
    Busy,
    /// The process that reads the file crashed or took too long.
    Unread,
    /// The file is wrong, for this reason.
    Wrong(String),
}
