//! The checker's results, which it sends to the balancer helper.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use kodo_node::io::ProbeError;
use kodo_settings::balancer::{Balancer, Check, RealServer};
use serde::{Deserialize, Serialize};

/// One check of one server.
pub type Target = (SocketAddr, Check);

/// The state of a server; `None` while it is unknown.
pub type Verdict = Option<Result<(), Failure>>;

/// A verdict, and whether the newest check contradicts it.
pub type Checked = (Verdict, bool);

/// Why a real server failed its check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// There is no route, or the host does not answer ARP.
    Unreachable,
    /// The name server answered with this error code.
    Dns(u8),
    /// As for a service.
    Probe(ProbeError),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Unreachable => f.write_str("host unreachable"),
            Failure::Dns(code) => write!(f, "DNS response code {code}"),
            Failure::Probe(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => {
                Failure::Probe(ProbeError::Refused)
            }
            _ => Failure::Unreachable,
        }
    }
}

/// The check of one server of a balancer.
#[must_use]
pub fn target(balancer: &Balancer, server: &RealServer) -> Target {
    let check = balancer.checks[server.check].clone();
    let port = check.port.or(server.endpoint.port).unwrap_or(balancer.ports[0]);
    (SocketAddr::new(server.endpoint.address, port), check)
}

/// All different checks. Verdicts are sent in this order.
#[must_use]
pub fn targets(balancers: &[Balancer]) -> BTreeSet<Target> {
    balancers
        .iter()
        .flat_map(|balancer| balancer.servers.iter().map(|server| target(balancer, server)))
        .collect()
}
