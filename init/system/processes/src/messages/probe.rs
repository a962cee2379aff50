//! The messages between PID 1 and the probe process. [`crate::channel`] encodes them.

use std::time::Duration;

use kodo_node::io::{ProbeError, ServiceId, Token};
use kodo_settings::service::ProbeKind;
use serde::{Deserialize, Serialize};

/// From PID 1 to the probe process.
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
    /// Whether to report a proxy's [`UnservedRoutes`] too.
    pub routes: bool,
}

/// The routes of a proxy that cannot serve. Other services have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnservedRoutes {
    /// The number of those without a server that takes clients.
    pub unserved: u32,
    /// The name of one of them.
    pub example: String,
    /// Whether another route's servers all wait for their first health check.
    pub unchecked: bool,
}

/// From the probe process to PID 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Precedes the result of a request that asked for it.
    Routes {
        /// The service.
        service: ServiceId,
        /// Its routes.
        routes: UnservedRoutes,
    },
}

/// The result of the [`ProbeRequest`] with the same token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    /// From the request.
    pub token: Token,
    /// The promotion score of a service that is healthy, or the reason why it is not.
    pub result: Result<i16, ProbeError>,
}

/// The probes of all services, by `ServiceId`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeConfig {
    /// One for each service that the node knows; `None` for a service without a probe.
    pub services: Vec<Option<Target>>,
}

/// The probe of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// TCP port on 127.0.0.1.
    pub port: u16,
    /// Kind of probe.
    pub kind: ProbeKind,
    /// The `Host` header, unless it is `localhost`.
    pub host: Option<String>,
    /// Time from connecting to the last byte that is read.
    pub timeout: Duration,
    /// Whether the service runs a group's proxies.
    pub proxy: bool,
}
