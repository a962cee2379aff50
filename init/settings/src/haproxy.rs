//! What the generated files of HAProxy have in common with the processes that query it.

use core::net::Ipv4Addr;

/// The address of the read-only command socket. Its port is the service's.
pub const STATISTICS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The address of the master's read-only command socket, with the same port.
pub const MASTER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The highest `max_connections`.
pub const MAX_CONNECTIONS: u32 = 500_000;
