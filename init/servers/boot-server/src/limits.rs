//! Every limit of the boot server.

use std::time::Duration;

/// Bytes of a request: the payload of an Ethernet frame.
pub(crate) const DATAGRAM: usize = 1500;
/// Lease time in seconds. A node uses its static addresses once it runs.
pub(crate) const LEASE: u32 = 600;
/// Machines whose latest boot attempt is remembered.
pub(crate) const ATTEMPTS: usize = 256;
/// Duration of one boot attempt. UEFI repeats its DHCPDISCOVER for 60 s.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(90);

/// TFTP transfers at once. Each has a thread, and a node allows this process 32.
pub(crate) const TRANSFERS: usize = 24;
/// Time until unacknowledged TFTP blocks are sent again, unless the client sets another one.
pub(crate) const RESEND: Duration = Duration::from_secs(1);
/// How often they are sent in all. Some firmware abandons a transfer without notice.
pub(crate) const SENDS: u32 = 10;
/// TFTP blocks that are sent without waiting for an acknowledgement.
pub(crate) const WINDOW: u16 = 64;

/// Events that wait for the log. Further ones are dropped.
pub(crate) const EVENTS: usize = 256;
/// A warning is not repeated within this time.
pub(crate) const QUIET: Duration = Duration::from_secs(600);
/// Different warnings within [`QUIET`], so that foreign hosts cannot flood a node's log.
pub(crate) const WARNINGS: usize = 32;
/// Time for a BIOS machine to fetch its loader after another DHCP server has answered it.
pub(crate) const BIOS_FETCH: Duration = Duration::from_secs(20);
