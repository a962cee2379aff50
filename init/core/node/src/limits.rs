//! Bounds of the node's own buffers, checked against those of its parts.

pub use kodo_netstack::limits::{LINES, LIST, PACKET, PORTS, SERIAL, VIP_ADDRESSES, VIPS};
pub use kodo_resource::service::limits::SERVICES;

/// NICs that the ports of one node use.
pub const NICS: usize = 16;
/// IPv6 addresses of all VIPs. The kernel's time to bind them grows with the square.
pub const VIP_ADDRESSES_IPV6: usize = 256;
/// Volumes and synced directories of a cluster: one for each service that keeps data of its own.
pub const VOLUMES: usize = kodo_engine::limits::VOLUMES;
/// Bytes of the reason why a command stays open: five of the longest names and some text.
pub const WHY: usize = 320;
/// Bytes of the reason why a node is unhealthy: a sensor's name, its reading and its limit.
pub const HEALTH_CAUSE: usize = 120;
/// Bytes of a name.
pub const NAME: usize = kodo_engine::limits::NAME;
/// Bytes of an IPv6 address as text, the longest form.
pub const ADDRESS: usize = 45;
/// Bytes of a hardware address as text.
pub const MAC: usize = 17;
/// Bytes of one of the two slots of the state partition: two pages.
pub const SLOT: usize = 8192;
/// Bytes of one log line: as much as a wide terminal shows.
pub const LOG_TEXT: usize = 200;
/// Delay between the answer to a drill and the fault, so that the operator gets the answer, also
/// from a slow or busy node.
pub const DRILL_DELAY: kodo_engine::Now = kodo_engine::Now::from_millis(1000);
/// After a planned move of a VIP, the old node keeps its connections for this long: enough for a
/// page with everything on it, or a download of ordinary size.
pub const HAND_OVER: kodo_engine::Now = kodo_engine::Now::from_secs(30);
/// The longest wait of a VIP for its balancers' newest connections to reach the other nodes. New
/// clients get no answer meanwhile.
pub const FLUSH: kodo_engine::Now = kodo_engine::Now::from_millis(800);
/// The old node's services run on for this long after the new node's are up, for pending requests.
pub const LAST_REQUESTS: kodo_engine::Now = kodo_engine::Now::from_secs(2);
/// Time for a change of the routes to take effect in the routers.
pub const ROUTERS: kodo_engine::Now = kodo_engine::Now::from_secs(2);
/// The old node's services wait at most this long for the new node's.
pub const LINGER: kodo_engine::Now = kodo_engine::Now::from_secs(10);
/// Running requests get this long before their service is asked to stop for a restart or a move.
/// New clients wait meanwhile.
pub const DRAIN: kodo_engine::Now = LINGER;
/// Time between two announcements of a VIP that no node serves during a planned move. Clients and
/// routers give up on an address that does not resolve for 3 s.
pub const REMINDER: kodo_engine::Now = kodo_engine::Now::from_millis(500);
/// The longest time for which new clients wait while a service restarts. Linux gives up a
/// connection after about as long.
pub const DEFERRAL: kodo_engine::Now = kodo_engine::Now::from_secs(120);
/// Log lines kept in the ring.
pub const LOG_RING: usize = 1024;
/// Log lines in one reply to the admin process.
pub const LOG_PAGE: usize = 16;

const _: () = assert!(SERIAL > kodo_engine::limits::FRAME + 12, "COBS and CRC need room");
const _: () = assert!(
    kodo_netstack::limits::DATAGRAM >= kodo_engine::limits::WITNESS,
    "a datagram carries a question to the witness"
);
const _: () = assert!(
    kodo_engine::limits::ADDRESS_FREE.as_millis()
        > kodo_netstack::limits::REPROBE.as_millis()
            + kodo_netstack::limits::PROBE_TIME.as_millis()
            + kodo_netstack::limits::GONE_TIME.as_millis(),
    "a node that waits for an address sees that it is free before another node takes the group"
);
const _: () = assert!(
    kodo_netstack::limits::HEARTBEAT >= kodo_engine::limits::HEARTBEAT,
    "the netstack carries the longest heartbeat"
);
const _: () = assert!(SLOT >= kodo_engine::limits::STATE, "a slot holds a table");
const _: () = assert!(LOG_PAGE <= LOG_RING, "a page comes from the ring");
const _: () = assert!(HEALTH_CAUSE + 40 <= LOG_TEXT, "a log line holds a whole health cause");
/// More frames a second than this on a port count as a flood. An emulated node is saturated by a
/// few thousand.
pub const FLOOD: u128 = 500;
