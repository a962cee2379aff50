//! What the generated files of HAProxy have in common with the processes that query it.

use core::net::Ipv4Addr;

/// The address of the read-only command socket. Its port is the service's.
pub const STATISTICS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The address of the master's read-only command socket, with the same port.
pub const MASTER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The highest `max_connections`.
pub const MAX_CONNECTIONS: u32 = 500_000;

/// The directory in the service's root with the files that the node writes itself.
pub const LOCAL: &str = "/var/lib/haproxy";
/// The configuration there, which HAProxy reads first. It sets the variables below.
pub const LOCAL_CONFIGURATION: &str = "local.cfg";
/// The variable with the thumbprint of the ACME account's key.
pub const THUMBPRINT: &str = "KODO_ACME_THUMBPRINT";

/// The variable that is `disabled` while a server is drained.
#[must_use]
pub fn drain_variable(server: crate::balancer::Endpoint) -> String {
    format!("KODO_SERVER_{:08x}", server.mark())
}

/// The variable with the path of a proxy's certificate from ACME, once there is one.
#[must_use]
pub fn certificate_variable(proxy: &str) -> String {
    format!("KODO_CERTIFICATE_{:08x}", kodo_engine::operator::tag(proxy))
}
