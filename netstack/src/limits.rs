//! All limits and intervals of the netstack, checked against each other. Every queue, table and
//! timer must have one here.

use crate::types::Now;

/// Network ports of one node: NICs, bonds, and the VLANs on them.
pub const PORTS: usize = 32;
/// Static addresses of one port: two of each family.
pub const ADDRESSES: usize = 4;
/// Gateways of one port: two of each family.
pub const GATEWAYS: usize = 4;
/// Static routes of one port.
pub const ROUTES: usize = 16;
/// Serial lines of one node.
pub const LINES: usize = 4;
/// VIPs of a cluster.
pub const VIPS: usize = 64;
/// Addresses of one VIP.
pub const LIST: usize = 256;
/// Addresses of all VIPs.
pub const VIP_ADDRESSES: usize = 1024;
/// Destinations of UDP heartbeats: 31 other nodes on each of eight paths.
pub const PEERS: usize = 248;
/// Ping targets of a node.
pub const TARGETS: usize = 8;
/// Hardware addresses of members: 32 nodes with two LAN ports each.
pub const MEMBERS: usize = 64;

/// Bytes of the longest heartbeat.
pub const HEARTBEAT: usize = 2944;
/// Bytes of the longest heartbeat that one Ethernet frame or a serial line carries.
pub const FRAME: usize = 1280;
/// Bytes of one part of a longer heartbeat, and of the longest one in a single UDP datagram.
pub const PART: usize = 1200;
/// Heartbeats whose parts arrive at the same time: one of each node.
pub const JOINING: usize = 32;
/// The smallest MTU that carries every frame of the netstack.
pub const MTU: u16 = 1300;
/// Bytes of a question to the witness, or of its answer.
pub const DATAGRAM: usize = 160;
/// The UDP port from which questions are sent and at which answers arrive. A witness listens on the
/// same number by default.
pub const WITNESS_PORT: u16 = 5581;
/// The UDP port of heartbeats, unless the cluster file sets one.
pub const UDP_PORT: u16 = 5582;
/// Bytes of the largest Ethernet frame sent: a 1500-byte MTU and its header.
pub const PACKET: usize = 1514;
/// Bytes of the largest serial transmission: one framed heartbeat.
pub const SERIAL: usize = 1300;
/// Heartbeats waiting to be sent: one for each path. More means that the caller does not drain.
pub const HEARTBEATS: usize = 8;
/// Echo requests of one target whose time of sending is kept.
pub const ECHOES: usize = 128;

/// ARP or NDP probes of one search (RFC 5227, PROBE_NUM).
pub const PROBES: u8 = 3;
/// Time between two probes. RFC 5227 asks for a second or more, for networks with unknown delays. A
/// server LAN answers in well under a millisecond, and a takeover has to wait for this.
pub const PROBE_SPACING: Now = Now::from_millis(25);
/// Random part of that time, so that two nodes do not probe at the same moments.
pub const PROBE_JITTER: Now = Now::from_millis(5);
/// Time from the first probe to the result. Probing may add at most 100 ms to a takeover.
pub const PROBE_TIME: Now = Now::from_millis(90);
/// Time for an answer to the one question that a takeover asks although it has a valid result. A
/// real machine binds an address sooner than its LAN answers.
pub const LAST_QUESTION: Now = Now::from_millis(1);
/// The most addresses of a VIP that gets that question. A longer list would delay the failover; its
/// announcements ask too.
pub const LAST_QUESTIONS: usize = 16;
/// Time between two searches for a VIP that may come to this node. A conflicting machine that sends
/// nothing by itself stays undetected for up to this time, as on the node that has the VIP.
pub const SEARCH: Now = REFRESH;
/// How long the result "free" is valid: until the next search has ended.
pub const VERDICT_VALID: Now = Now::from_secs(11);
/// If a conflict appears this soon after a VIP was bound, the other machine had the address first,
/// and this node gives it up.
pub const YOUNG: Now = Now::from_secs(1);
/// Time from the first question to the result that a conflicting machine is gone. It is long,
/// because a machine that answers slowly is still there.
pub const GONE_TIME: Now = Now::from_secs(1);
/// Time between two of these questions.
pub const GONE_SPACING: Now = Now::from_millis(300);
/// Time between two searches while there is a conflict.
pub const REPROBE: Now = Now::from_secs(3);

/// Announcements in one burst. RFC 5227 says two; one more is for switches that lose frames.
pub const BURST: u8 = 3;
/// Time between two announcements of a burst.
pub const BURST_SPACING: Now = Now::from_millis(40);
/// Time from the first burst to the second, for switches that learn slowly after a change.
pub const SECOND_BURST: Now = Now::from_secs(5);
/// Time between two refreshes, shorter than the usual lifetimes of neighbour and switch tables. A
/// conflicting machine that sends nothing by itself stays undetected for up to this time.
pub const REFRESH: Now = Now::from_secs(10);
/// Random part of [`REFRESH`], so that VIPs do not refresh at the same moments.
pub const REFRESH_JITTER: Now = Now::from_secs(1);
/// At most one defence, and one conflict event, for each VIP in this time.
pub const DEFEND_INTERVAL: Now = Now::from_secs(1);

/// Announcements and questions that a node sends in a second, unless the cluster file sets a rate.
pub const ANNOUNCE_RATE: u32 = 6_400;
/// Batches of them in a second. One batch at the default rate fits in a socket's buffer.
pub const BATCHES: u32 = 100;

/// UDP heartbeats to a peer without one in return, after which its next hop is resolved again with
/// each heartbeat. From the end of this range on, the peer is probably down: [`ASK_INTERVAL`]
/// applies.
pub const UNANSWERED: core::ops::Range<u8> = 3..32;
/// At most one question for a next hop's hardware address in this time (RFC 1122, 2.3.2.1). Also
/// the time without an answer to a ping after which the question is repeated.
pub const ASK_INTERVAL: Now = Now::from_secs(1);

const _: () = assert!(
    40 + 8 + crate::parts::PART_PREAMBLE + PART <= 1280,
    "a UDP heartbeat passes every link that can carry IPv6, and so every usual tunnel"
);
const _: () = assert!(crate::parts::PREAMBLE + FRAME <= MTU as usize, "a heartbeat fits the MTU");
const _: () = assert!(PROBE_TIME.as_millis() <= 100, "probing adds at most 100 ms to a takeover");
const _: () = assert!(
    (PROBES as u128 - 1) * (PROBE_SPACING.as_millis() + PROBE_JITTER.as_millis()) + 25
        <= PROBE_TIME.as_millis(),
    "the last probe leaves time for an answer"
);
const _: () = assert!(
    (PROBES as u128 - 1) * (GONE_SPACING.as_millis() + PROBE_JITTER.as_millis()) + 300
        <= GONE_TIME.as_millis(),
    "the last question leaves time for a slow answer"
);
const _: () = assert!(
    SEARCH.as_millis() + 2 * PROBE_TIME.as_millis() < VERDICT_VALID.as_millis(),
    "a verdict holds until the next one"
);
const _: () =
    assert!(GONE_TIME.as_millis() < REPROBE.as_millis(), "one search ends before the next begins");
const _: () = assert!(
    (BURST as u128 - 1) * BURST_SPACING.as_millis() <= 100,
    "a burst is over within 100 ms"
);
const _: () = assert!(
    BURST as u128 * BURST_SPACING.as_millis() < SECOND_BURST.as_millis(),
    "bursts do not overlap"
);
const _: () = assert!(
    SECOND_BURST.as_millis() < REFRESH.as_millis() - REFRESH_JITTER.as_millis(),
    "the refresh is the slow one"
);
const _: () =
    assert!(crate::ethernet::wire_len(FRAME) <= PACKET, "a heartbeat fits in one Ethernet frame");
const _: () = assert!(
    crate::serial::wire_len(FRAME) <= SERIAL,
    "a framed heartbeat fits in one serial transmission"
);
