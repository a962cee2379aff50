//! The heartbeat's layout on the wire.
//!
//! Owns the layout, the MAC and every check that needs no memory. Any bytes decode to a valid
//! [`Heartbeat`] or a typed reject. Freshness needs memory, and is checked elsewhere.
//!
//! ```text
//! version 4 | cluster id 4, LE | body (postcard) | MAC 16
//! body = HeartbeatCore | count of echoes, echoes ... | registers until the end
//! ```
//!
//! The MAC is HMAC-SHA-256 over everything before it, truncated to 16 bytes (RFC 2104 section 5).
//! It is verified before the body is decoded. The parts after the core are filled up to the path's
//! budget: only the echo of its peer fits on a narrow line.

use heapless::Vec;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::claims::TenureClaim;
use crate::config::Config;
use crate::limits;
use crate::operator::CommandRegister;
use crate::surface::{AssignmentCause, Frame, GroupPhase, Health, MemberState, RejectReason, View};
use crate::table::DiskStatus;
use crate::types::{BootId, Key, NodeId, NodeSet, Now};

/// Version of the layout. Frames of another version are malformed.
pub const VERSION: u8 = 4;
/// Bytes of the truncated MAC.
pub const MAC: usize = 16;
/// Epochs and sequence numbers stay below this: six varint bytes, a thousand heartbeats a second
/// for a century. Larger values are malformed, so arithmetic on them cannot overflow.
pub const COUNT_LIMIT: u64 = 1 << 42;

const HEADER: usize = 5;
/// Worst-case encoded sizes, proven by test.
const CORE_BYTES: usize = 136;
const GROUP_BYTES: usize = 32;
const ECHO_BYTES: usize = 23;
pub(crate) const REGISTER: usize = 23;

/// The smallest budget that carries a heartbeat with this many groups and this many echoes,
/// whatever the values. `kodo-config` refuses a path below `floor(groups, 2)`: the echo of its
/// peer, and of a candidate.
pub const fn floor(groups: usize, echoes: usize) -> usize {
    HEADER + CORE_BYTES + groups * GROUP_BYTES + 1 + echoes * ECHO_BYTES + MAC
}

/// The budget of a network path: room to echo every other node, and for an operator's register.
pub const fn budget(groups: usize, nodes: usize) -> usize {
    let needed = floor(groups, if nodes > 3 { nodes - 1 } else { 2 }) + REGISTER;
    if needed > limits::FRAME { needed } else { limits::FRAME }
}

const _: () = assert!(budget(limits::GROUPS, limits::NODES) <= limits::HEARTBEAT, "it fits");

/// A heartbeat's content, without the parts that depend on the path's budget.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatCore {
    /// The sender.
    pub sender: NodeId,
    /// The path: [`crate::operator::tag`] of its name.
    #[serde(with = "postcard::fixint::le")]
    pub path: u32,
    /// The sender's incarnation.
    #[serde(with = "postcard::fixint::le")]
    pub boot: u64,
    /// The incarnation's uptime in milliseconds, rounded down.
    pub uptime: u64,
    /// The sequence number, the same on all paths.
    pub seq: u64,
    /// Hash of the sender's active cluster file.
    #[serde(with = "postcard::fixint::le")]
    pub file_hash: u64,
    /// [`crate::operator::mark`] of the cluster file staged there; 0 for none.
    pub next: u32,
    /// All groups that the staged file changes are down there, and stay down until it is active.
    pub ready: bool,
    /// The sender's state in the cluster.
    pub standing: SenderState,
    /// Whether clients reach the sender.
    pub reachable: bool,
    /// The sender's health.
    pub health: Health,
    /// The nodes that it hears both ways.
    pub mesh: NodeSet,
    /// The nodes that operators declared dead there.
    pub declared_dead: NodeSet,
    /// Nodes outside its view to which it has an outstanding grant, by its own clock and W of a
    /// light group. The sender itself is in it while it hands its groups over before it leaves.
    pub outstanding: NodeSet,
    /// The same by W of a guarded group.
    pub outstanding_guarded: NodeSet,
    /// It holds a lease, granted by a deciding set or with the arbiter.
    pub leased: bool,
    /// It has waited for the others long enough to decide without them.
    pub alone: bool,
    /// The largest W of its file, in milliseconds, rounded up.
    pub bound: u32,
    /// Hash of the nodes, votes and policy of its file. Only nodes with the same hash agree on
    /// views.
    #[serde(with = "postcard::fixint::le")]
    pub terms: u32,
    /// The view installed there.
    pub view: Option<View>,
    /// The view it proposes, or agrees to.
    pub ballot: Option<View>,
    /// The newest epoch it knows of.
    pub epoch: u64,
    /// Version of the plan that it makes (coordinator) or follows, under its view.
    pub plan: u32,
    /// The state of its disk, which holds operators' commands.
    pub disk: DiskStatus,
    /// Its report on each group of its file.
    pub groups: Vec<GroupEntry, { limits::GROUPS }>,
}

/// A sender's state, as others must treat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SenderState {
    /// Just booted and held back: must not become a member yet.
    Held,
    /// An observer that may become a member.
    Ready,
    /// A member of the view in the heartbeat.
    Member,
    /// Stops everything, then leaves.
    Leaving,
    /// Gave way to another machine with its identity.
    Refused,
}

impl SenderState {
    /// The role to show to people.
    pub fn role(self) -> MemberState {
        match self {
            SenderState::Held | SenderState::Ready => MemberState::Observer,
            SenderState::Member => MemberState::Member,
            SenderState::Leaving => MemberState::Leaving,
            SenderState::Refused => MemberState::Refused,
        }
    }
}

/// A sender's report on one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupEntry {
    /// [`crate::operator::tag`] of the group's name.
    #[serde(with = "postcard::fixint::le")]
    pub tag: u32,
    /// Its newest tenure.
    pub claim: TenureClaim,
    /// True while the group must not run there, because of failures or an address conflict.
    pub banned: bool,
    /// The group's phase there. Other groups may wait for it.
    pub phase: GroupPhase,
    /// Promotion score of its instance. `None` if this group cannot promote it. For a group with
    /// mirrored data, bits that say how its replica is. For one with balancers or routes, how many
    /// lack servers.
    pub fit: Option<i16>,
    /// The plan's line for the group. `None` if it is not planned yet.
    pub assigned: Option<Assignment>,
}

/// The plan's line for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Assignment {
    /// The node that should run it, or none; several for a clone.
    pub nodes: NodeSet,
    /// The reason.
    pub cause: AssignmentCause,
}

/// The echo: the newest heartbeats that a sender heard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo {
    /// The node heard.
    pub node: NodeId,
    /// Its incarnation.
    #[serde(with = "postcard::fixint::le")]
    pub boot: u64,
    /// Sequence number of the newest authentic heartbeat.
    pub heard: u64,
    /// Sequence number of the newest granted heartbeat. The member's lease runs from when it sent
    /// that one. 0 if nothing was granted.
    pub granted: u64,
    /// Paths on which it was heard lately, one bit each.
    pub paths: u8,
    /// The sender's judgement of that incarnation.
    pub acceptance: PeerAcceptance,
}

/// A sender's judgement of an incarnation that it hears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerAcceptance {
    /// It has not proved itself yet.
    Candidate,
    /// It has proved itself.
    Confirmed,
    /// It is the second machine with this identity.
    Refused,
}

/// A decoded heartbeat: authentic, of this cluster, every value in range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender's state and reports.
    pub core: HeartbeatCore,
    /// Its echoes.
    pub hears: Vec<Echo, { 2 * limits::NODES }>,
    /// Its statements about volumes, and some of the operator settings that it knows.
    pub registers: Vec<CommandRegister, { limits::REGISTERS }>,
}

impl Heartbeat {
    /// The sender's incarnation.
    pub fn boot(&self) -> BootId {
        BootId(self.core.boot)
    }

    /// The sender's uptime, rounded down to a millisecond.
    pub fn uptime(&self) -> Now {
        Now::from_millis(self.core.uptime)
    }

    /// The echo of one incarnation of a node.
    pub fn echo(&self, node: NodeId, boot: BootId) -> Option<&Echo> {
        self.hears.iter().find(|echo| echo.node == node && echo.boot == boot.0)
    }
}

/// Encodes and decodes heartbeats of one cluster.
#[derive(Clone)]
pub struct Codec {
    cluster_id: u32,
    nodes: usize,
    keys: Vec<Hmac<Sha256>, 2>,
}

impl core::fmt::Debug for Codec {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Codec").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}

impl Codec {
    /// Creates the codec for the cluster of this file.
    pub fn new(config: &Config) -> Codec {
        Codec {
            cluster_id: config.cluster_id,
            nodes: config.nodes.len(),
            keys: config.keys.iter().map(hmac_with_key).collect(),
        }
    }

    /// Takes over the keys of another file of this cluster.
    pub(crate) fn adopt_keys(&mut self, config: &Config) {
        self.keys = config.keys.iter().map(hmac_with_key).collect();
    }

    /// Encodes a heartbeat in at most `budget` bytes, with as many of `echoes` and `registers` as
    /// fit, in their order.
    pub fn seal(
        &self,
        core: &HeartbeatCore,
        echoes: impl Iterator<Item = Echo>,
        registers: impl Iterator<Item = CommandRegister>,
        budget: usize,
    ) -> Frame {
        let mut bytes = Frame::new();
        bytes.resize(budget.min(limits::HEARTBEAT), 0).expect("within its capacity");
        let room = bytes.len().saturating_sub(MAC);
        bytes[0] = VERSION;
        bytes[1..HEADER].copy_from_slice(&self.cluster_id.to_le_bytes());
        let mut end = HEADER;
        let fits = append(&mut bytes[..room], &mut end, core) && end < room;
        assert!(fits, "a path's budget is at least codec::floor");
        let count_at = end;
        end += 1;
        for echo in echoes.take(2 * limits::NODES) {
            if !append(&mut bytes[..room], &mut end, &echo) {
                break;
            }
            bytes[count_at] += 1;
        }
        for register in registers.take(limits::REGISTERS) {
            if !append(&mut bytes[..room], &mut end, &register) {
                break;
            }
        }
        let mac = self.sign(&bytes[..end]);
        bytes[end..end + MAC].copy_from_slice(&mac);
        bytes.truncate(end + MAC);
        bytes
    }

    /// Checks and decodes bytes from outside.
    ///
    /// # Errors
    /// [`RejectReason::Malformed`], [`RejectReason::OtherCluster`] or [`RejectReason::Forged`].
    pub fn open(&self, bytes: &[u8]) -> Result<Heartbeat, RejectReason> {
        self.open_in(bytes, &mut None).cloned()
    }

    /// Like [`Codec::open`], but decodes into `storage`. A [`Heartbeat`] has room for the largest
    /// cluster, and copying that costs more than decoding a pair's heartbeat.
    pub(crate) fn open_in<'a>(
        &self,
        bytes: &[u8],
        storage: &'a mut Option<Heartbeat>,
    ) -> Result<&'a Heartbeat, RejectReason> {
        if bytes.len() < HEADER + MAC || bytes.len() > limits::HEARTBEAT || bytes[0] != VERSION {
            return Err(RejectReason::Malformed);
        }
        if bytes[1..HEADER] != self.cluster_id.to_le_bytes() {
            return Err(RejectReason::OtherCluster);
        }
        let (signed, tag) = bytes.split_at(bytes.len() - MAC);
        if !self.is_authentic(signed, tag) {
            return Err(RejectReason::Forged);
        }
        let heartbeat = decode(&signed[HEADER..], storage).ok_or(RejectReason::Malformed)?;
        if self.is_valid(heartbeat) { Ok(heartbeat) } else { Err(RejectReason::Malformed) }
    }

    /// The id of this cluster.
    pub(crate) fn cluster_id(&self) -> u32 {
        self.cluster_id
    }

    /// The MAC of `bytes` by the first key.
    pub(crate) fn sign(&self, bytes: &[u8]) -> [u8; MAC] {
        let mac = self.keys[0].clone().chain_update(bytes).finalize();
        core::array::from_fn(|n| mac.as_bytes()[n])
    }

    /// Whether an accepted key made this MAC.
    pub(crate) fn is_authentic(&self, bytes: &[u8], mac: &[u8]) -> bool {
        self.keys
            .iter()
            .any(|key| key.clone().chain_update(bytes).verify_truncated_left(mac).is_ok())
    }

    /// Whether the node and the epoch in a register's stamp are in range. The node need not be in
    /// the cluster file, because it may have been removed since.
    pub(crate) fn is_stamp_in_range(register: &CommandRegister) -> bool {
        let stamp = &register.stamp;
        stamp.node.index() < limits::NODES && stamp.epoch < COUNT_LIMIT
    }

    /// Checks that every value is in range, so that later code may index and count with it.
    fn is_valid(&self, heartbeat: &Heartbeat) -> bool {
        let is_node = |node: NodeId| node.index() < self.nodes;
        let is_count = |count: u64| count < COUNT_LIMIT;
        let all = NodeSet::first(self.nodes);
        let is_view = |view: &View| {
            is_count(view.epoch)
                && view.epoch > 0
                && view.members.is_subset(all)
                && view.members.contains(view.coordinator)
                && view.written_off.is_subset(all.minus(view.members))
        };
        let core = &heartbeat.core;
        let is_entry = |entry: &GroupEntry| {
            let claim = &entry.claim;
            is_count(claim.tenure)
                && claim.over.is_none_or(|(epoch, over)| {
                    is_count(epoch) && epoch < claim.tenure && over.index() < limits::NODES
                })
                && entry.fit.is_none_or(|fit| fit >= 0)
                && entry.assigned.is_none_or(|assigned| assigned.nodes.is_subset(all))
        };
        let is_echo =
            |echo: &Echo| is_node(echo.node) && is_count(echo.heard) && echo.granted <= echo.heard;
        is_node(core.sender)
            && is_count(core.uptime)
            && is_count(core.seq)
            && core.seq > 0
            && is_count(core.epoch)
            && core.mesh.is_subset(all)
            && core.declared_dead.is_subset(all)
            && !core.declared_dead.contains(core.sender)
            && core.outstanding.is_subset(all)
            && core.outstanding_guarded.is_subset(all)
            && core.view.as_ref().is_none_or(is_view)
            && core.view.is_none_or(|view| view.members.contains(core.sender))
            && match core.standing {
                SenderState::Member => core.view.is_some(),
                SenderState::Leaving => true,
                SenderState::Held | SenderState::Ready | SenderState::Refused => {
                    core.view.is_none()
                }
            }
            && core.ballot.as_ref().is_none_or(is_view)
            && core.groups.iter().all(is_entry)
            && heartbeat.hears.iter().all(is_echo)
            && heartbeat.registers.iter().all(Codec::is_stamp_in_range)
    }
}

/// Decodes a heartbeat and its cluster id without checking the MAC. For a person who tries a cable;
/// no decision may rest on it.
pub fn read_unverified(bytes: &[u8]) -> Option<(u32, Heartbeat)> {
    let body = bytes.strip_prefix(&[VERSION])?;
    let (cluster_id, rest) = body.split_first_chunk()?;
    let (signed, _) = rest.split_last_chunk::<MAC>()?;
    Some((u32::from_le_bytes(*cluster_id), decode(signed, &mut None)?.clone()))
}

/// Creates an HMAC whose key is padded with zeroes to a block, as RFC 2104 pads it.
pub(crate) fn hmac_with_key(key: &Key) -> Hmac<Sha256> {
    let mut block = [0u8; 64];
    block[..key.0.len()].copy_from_slice(&key.0);
    Hmac::new(&block.into())
}

/// Appends a value if it fits; `end` moves only then.
pub(crate) fn append<T: Serialize>(bytes: &mut [u8], end: &mut usize, value: &T) -> bool {
    match postcard::to_slice(value, &mut bytes[*end..]) {
        Ok(used) => {
            *end += used.len();
            true
        }
        Err(_) => false,
    }
}

/// Decodes a heartbeat's body into `storage`, without range checks.
fn decode<'a>(body: &[u8], storage: &'a mut Option<Heartbeat>) -> Option<&'a Heartbeat> {
    let (core, rest) = postcard::take_from_bytes::<HeartbeatCore>(body).ok()?;
    let heartbeat = storage.insert(Heartbeat { core, hears: Vec::new(), registers: Vec::new() });
    let (count, mut rest) = rest.split_first()?;
    for _ in 0..*count {
        let (echo, after) = postcard::take_from_bytes(rest).ok()?;
        heartbeat.hears.push(echo).ok()?;
        rest = after;
    }
    while !rest.is_empty() {
        let (register, after) = postcard::take_from_bytes(rest).ok()?;
        heartbeat.registers.push(register).ok()?;
        rest = after;
    }
    Some(heartbeat)
}

#[cfg(test)]
mod tests;
