//! Every bound of the engine, and the relations between them. Every queue, table and loop must have
//! its bound here.

use crate::types::Now;

/// Nodes of a cluster. Commercial products stop at 32 too.
pub const NODES: usize = 32;
/// Heartbeat paths of a cluster: two LANs, two crossovers, a few serial lines.
pub const PATHS: usize = 8;
/// Groups of a cluster.
pub const GROUPS: usize = 64;
/// Colocations of a cluster: four for each group.
pub const COLOCATIONS: usize = 256;
/// Ordering constraints of a cluster: four for each group.
pub const ORDERS: usize = 256;
/// Groups that placement can handle; one bit each.
pub const PLACED: usize = 64;
/// Arrangements that placement tries before it takes the best one found. That is exact for clusters
/// of usual size, and takes less than a millisecond.
pub const TRIES: usize = 2_000;
/// Different reasons in the log line of one decision; there is no room for more.
pub const REASONS: usize = 6;
/// Members of one group: a gateway has an address on each of its LANs.
pub const MEMBERS: usize = 32;
/// Volumes of a cluster, of all kinds.
pub const VOLUMES: usize = 4;
/// Resources of a cluster: 64 of each of three kinds, and the volumes.
pub const RESOURCES: usize = 3 * 64 + VOLUMES;
/// The budget of a network path in bytes, unless the cluster needs more ([`crate::codec::budget`]).
/// A path with less is narrow. It is part of every cluster file's hash.
pub const FRAME: usize = 1280;
/// Bytes of the longest heartbeat: that of the largest cluster.
pub const HEARTBEAT: usize = 2944;
/// Bytes of a node, group, path or resource name.
pub const NAME: usize = 32;
/// Heartbeats that one deadtime may span.
pub const HEARTBEATS_PER_DEADTIME: usize = 64;

/// How long after the loss of its carrier a node counts as lost to its clients. The other nodes may
/// have lost theirs by the same switch, and have reported it by then.
pub const CUT_OFF: Now = Now::from_millis(20);

/// Ports that fail or return within this time are one event for a group with data, as when their
/// switch reboots. Moving such a group costs a restart of its members.
pub const SWITCH_SETTLES: Now = Now::from_secs(5);

/// Heartbeats in the ring of send times. Extra heartbeats come at most four times as often as
/// ordinary ones, and the ring must always span a deadtime.
pub const SENT: usize = HEARTBEATS_PER_DEADTIME * 8;
/// Extra heartbeats (after a change of state) per keepalive, at most.
pub const EXTRA_HEARTBEATS: u32 = 4;
/// Unconfirmed incarnations of one node that are echoed at a time. Enough for a restarted node amid
/// replays of its earlier incarnations.
pub const CANDIDATES: usize = 4;
/// Superseded incarnations of one node that are remembered. A forgotten one still cannot prove
/// itself, because it echoes nothing recent.
pub const SUPERSEDED: usize = 8;
/// Keepalives without a frame after which a path no longer counts as heard. Also how long to wait
/// for a newcomer's vote, and how long a gap between members must last before it counts.
pub const MISSED: u32 = 3;
/// Deadtimes without an answer from the ping group after which a node with carrier counts as cut
/// off from its clients. At 30 % loss each way half of all pings go unanswered, and an hour of that
/// must not look like a dead LAN.
pub const PING_SILENCE: u32 = 4;
/// Once heartbeats have been getting lost for this long, extra ones go on until none was lost for
/// as long. They hide most losses, so a few loss-free seconds say nothing about the network.
pub const LASTING_LOSS: Now = Now::from_secs(60);
/// Replaces [`PING_SILENCE`] while a flood arrives, behind which most answers are lost.
pub const FLOODED_SILENCE: Now = Now::from_secs(30);
/// Deadtimes between two moves of one group for reachability alone. Doubles with each move.
pub const DAMPING: u32 = 10;
/// No group fails back to a node that lost its clients within as many deadtimes, or within this
/// time: a loose cable flaps no faster because deadtime is short.
pub const STEADY: Now = Now::from_secs(5);
/// A failover avoids a node that has dropped out this often, with less than the longest damping
/// between two times. A switch that reboots takes a port down twice.
pub const DROPOUTS: u8 = 3;
/// The longest damping. A group that has stayed for twice its damping begins with the first one
/// again.
pub const DAMPING_LONGEST: Now = Now::from_secs(60);
/// Deadtimes for which shared resources keep running behind closed gates, in case the lease
/// returns.
pub const SUSPENSION: u32 = 3;
/// The smallest lease margin is remembered for at least this long, so that a scraper sees it.
pub const MARGIN_WINDOW: Now = Now::from_secs(300);
/// How long the witness must be slow before that is reported.
pub const WITNESS_SLOW: Now = Now::from_secs(5);
/// How long readings must be bad before they are reported. A burst does not count.
pub const UNHEALTHY_AFTER: Now = Now::from_secs(10);
/// How long readings must be good before the node is trusted again. So a node whose readings flap
/// moves a group at most once in this time.
pub const HEALTHY_AFTER: Now = Now::from_secs(120);
/// How long a reading is valid. A node whose readings stop must not stay unhealthy for ever.
pub const READING: Now = Now::from_secs(30);
/// Longest back-off, in deadtimes, of a node that does not answer proposals.
pub const BACKOFF: u32 = 16;
/// Effects waiting to be polled: the actions, and log lines.
pub const EFFECTS: usize = ACTIONS + 110 + 3 * GROUPS;
/// Room in that queue that only actions use; log lines are dropped (and counted) first. A resource
/// starts, stops, is announced, and its gate opens and closes. A tick sends on every path, and
/// changes do so once more. One question goes to the witness, and one table to the disk.
pub const ACTIONS: usize = 6 * RESOURCES + 2 * PATHS + 2;
/// Marks that operators can have set at once.
pub const MARKS: usize = 64;
/// Operators' registers: standby and quarantine per node; preference, cleanup and "unmanaged" per
/// group; maintenance; the cluster file; the marks.
pub const REGISTERS: usize = 2 * NODES + 3 * GROUPS + 2 + MARKS;
/// Registers in a table on disk: the operators', and two statements about each volume.
pub const STORED: usize = REGISTERS + 2 * VOLUMES;
/// Bytes of the table of all registers on disk. [`crate::table`] asserts that a full table fits,
/// and `kodo-node` that it fits a slot.
pub const STATE: usize = 7700;
/// An unread state partition is an alert this long after the kernel's boot. Slow firmware on a
/// storage controller takes ten seconds.
pub const STATE_UNREAD: Now = Now::from_secs(20);
/// How long a write may stay unconfirmed before it is an alert. A disk that spins up, or a
/// controller that resets, takes a few seconds, and every command waits for it.
pub const STATE_OVERDUE: Now = Now::from_secs(5);
/// Time that a booting node gets to load the applied cluster file, before its image's is an alert.
pub const LOAD_FILE: Now = Now::from_secs(60);
/// Time between a refused write and the next attempt.
pub const STATE_RETRY: Now = Now::from_secs(10);
/// A disk without a write for this long is written again, because it may have failed since. So the
/// failure is reported within the hour, and not only with the next command.
pub const STATE_PROOF: Now = Now::from_secs(3600);
/// Deadtimes for which a command for another cluster file waits for votes, beyond the time of the
/// stops, before it is withdrawn. For this long, two different files are a change under way and are
/// not logged.
pub const SWITCH: u32 = 10;
/// Time from the end of an address conflict until another node may take the group. The holder
/// checks for itself in this time, and goes on without a move.
pub const ADDRESS_FREE: Now = Now::from_secs(5);
/// Time from a ban until a group that is down is tried there again. Another node that can run the
/// group has taken it by then. It doubles with each failed retry.
pub const RETRY_FIRST: Now = Now::from_secs(5);
/// The longest time between two retries, and so the longest outage after the cause has gone.
pub const RETRY_LONGEST: Now = Now::from_secs(120);
/// How long a node without groups waits before it switches a silent one off. That one may be alive
/// and do the same, which takes a slow management controller several seconds.
pub const FENCE_WAIT: Now = Now::from_secs(10);
/// How long even the active node waits before it fences, so that a hiccup costs no power cycle.
pub const FENCE_GRACE: Now = Now::from_secs(1);
/// Time between two queries whether a node is off.
pub const POWER_AGAIN: Now = Now::from_secs(5);
/// Time between two attempts to switch a node off.
pub const FENCE_AGAIN: Now = Now::from_secs(30);
/// Time after which a replica that still asks gets its answer again.
pub const ANSWER_AGAIN: Now = Now::from_secs(1);
/// Time in which the replication notices that its connection is lost, or that it is back.
pub const FREEZE_NOTICED: Now = Now::from_millis(2500);
/// Time in which replicas connect again once their nodes reach each other.
pub const RECONNECT: Now = Now::from_secs(10);
/// No right to promote is lengthened beyond this. Writes may be frozen for as long, and
/// `kodo check` allows a minute.
pub const LONG_RIGHT: Now = Now::from_secs(50);
/// The longest time in a file. Sums with the uptime cannot overflow.
pub const LONGEST: Now = Now::from_secs(100 * 365 * 24 * 3600);
/// Bytes of the longest message between a node and a witness; proven by test.
pub const WITNESS: usize = 160;
/// Incarnations of nodes that a witness remembers in one cluster: each node's present one, and as
/// many again that ended, or were refused as a second machine, within one W.
pub const WITNESS_INCARNATIONS: usize = 2 * NODES;
/// Time between two log lines about rejected frames of one reason.
pub const REJECT_LOG: Now = Now::from_secs(10);

const _: () = assert!(
    SENT >= HEARTBEATS_PER_DEADTIME * EXTRA_HEARTBEATS as usize + HEARTBEATS_PER_DEADTIME,
    "deadtime fits the ring"
);
const _: () = assert!(EFFECTS > ACTIONS, "log lines have room too");
const _: () = assert!(
    UNHEALTHY_AFTER.as_secs() < READING.as_secs() && READING.as_secs() < HEALTHY_AFTER.as_secs(),
    "one reading makes no node unhealthy for long"
);
const _: () = assert!(PATHS <= 8, "path bitmaps are a u8");
const _: () = assert!(NODES <= 32, "NodeSet is a u32");
const _: () = assert!(GROUPS <= PLACED && PLACED <= 64, "sets of groups are a u64");
const _: () = assert!(MEMBERS <= RESOURCES, "a group's members are resources");

/// The time in which one node's news of a real server reaches another one: a poll of HAProxy, and a
/// heartbeat.
pub const SERVER_STATE_DELAY: Now = Now::from_millis(1500);
/// How long a node that gave way must reach its servers before it takes clients again. The time
/// doubles with each repetition.
pub const GIVE_WAY_FIRST: Now = Now::from_secs(15);
/// The longest such time. A node that has served for so long begins with the first one again.
pub const GIVE_WAY_LONGEST: Now = Now::from_secs(600);
