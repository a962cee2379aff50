//! Messages between PID 1 and the DHCP client.

use std::time::Duration;

use crate::net::DhcpLease;

/// The first message: the node's name, the port's hardware address, and the end of the lease that
/// the port still has. The socket is attached.
pub type Setup = (String, [u8; 6], Duration);

/// A lease with its end on the boot clock, or that there is none.
pub type LeaseUpdate = Option<(DhcpLease, Duration)>;
