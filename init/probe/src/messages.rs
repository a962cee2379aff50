//! The messages between PID 1 and the probe child. [`kodo_channel`] encodes them.

use kodo_node::io::{ProbeError, ServiceId, Token};
use serde::{Deserialize, Serialize};

use crate::ProbeConfig;

/// From PID 1 to the probe child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToProbe {
    /// The probes of all services. Comes first, and again when the cluster file changes.
    Setup(ProbeConfig),
    /// Probe one service.
    Ask(ProbeRequest),
}

/// A request to probe a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// Returned with the answer.
    pub token: Token,
    /// The service.
    pub service: ServiceId,
}

/// From the probe child to PID 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromProbe {
    /// The answer to [`ToProbe::Ask`].
    Result(ProbeResult),
    /// A service's certificate expires soon, or has expired. Precedes each result while that is so.
    Certificate {
        /// The service.
        service: ServiceId,
        /// Whole days that are left; below 0 when it has ended.
        days: i64,
    },
}

/// The result of the [`ProbeRequest`] with the same token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    /// From the request.
    pub token: Token,
    /// The promotion score of a service that is well, or the reason why it is not.
    pub result: Result<i16, ProbeError>,
}
