//! The cluster file in the engine's terms.
//!
//! `kodo-config` makes it from a validated file. The engine only asserts that it is valid.

use core::fmt;
use core::hash::{Hash, Hasher};

use heapless::{String, Vec};
use serde::{Deserialize, Serialize};

use crate::surface::Health;
use crate::types::{GroupId, Key, NodeId, NodeSet, Now, ResourceId};
use crate::{codec, limits, operator, timing};

/// A name from the cluster file, for log lines.
pub type Name = String<{ limits::NAME }>;

/// One node's view of the cluster file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Hash of the cluster's name. Frames of other clusters are rejected by it.
    pub cluster_id: u32,
    /// Hash of the cluster file without its secrets.
    pub file_hash: u64,
    /// The accepted keys. The first one signs.
    pub keys: Vec<Key, 2>,
    /// This node.
    pub me: NodeId,
    /// Names of all nodes. The length is the size of the cluster.
    pub nodes: Vec<Name, { limits::NODES }>,
    /// Votes of each node, in the same order.
    pub votes: Vec<u8, { limits::NODES }>,
    /// Timing, already validated.
    pub timing: Timing,
    /// Which part of the cluster decides when the nodes do not hear each other.
    pub split_brain: SplitBrain,
    /// While the last node is added or removed: the policy of the cluster without it.
    pub split_brain_without_last: Option<SplitBrain>,
    /// Key of the witness, if one is configured; not a cluster key.
    pub witness_key: Option<Key>,
    /// Identifies the witness once its key was replaced: its first key, which no longer signs.
    pub witness_id: Option<Key>,
    /// True if ping targets are configured. Whether clients reach a node then depends on them too.
    pub pings: bool,
    /// Heartbeat paths, cluster-wide.
    pub paths: Vec<Path, { limits::PATHS }>,
    /// Resources, cluster-wide.
    pub resources: Vec<Resource, { limits::RESOURCES }>,
    /// Groups, cluster-wide.
    pub groups: Vec<Group, { limits::GROUPS }>,
    /// Capacity of each node, in the units of [`Group::weight`] and the order of `nodes`.
    pub capacity: Vec<u16, { limits::NODES }>,
    /// Groups that must or should run together, or apart.
    pub colocations: Vec<Colocation, { limits::COLOCATIONS }>,
    /// Groups that start after others.
    pub orders: Vec<Order, { limits::ORDERS }>,
    /// When a node that dies again and again runs nothing any more.
    pub quarantine: Option<QuarantinePolicy>,
    /// This node has a state partition, which keeps operators' commands through a loss of power.
    pub keeps_state: bool,
}

/// How often a node may die before it is put into quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantinePolicy {
    /// The number of deaths that leads to quarantine.
    pub exits: u8,
    /// The longest time between two of them.
    pub window: Now,
}

/// The protocol's durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// Interval between heartbeats on an ordinary path.
    pub keepalive: Now,
    /// Silence after which a peer counts as late.
    pub warntime: Now,
    /// Silence after which a peer counts as dead.
    pub deadtime: Now,
    /// How long a fresh node waits for the others before it may decide alone.
    pub initdead: Now,
    /// How long a fresh node waits for carrier before `initdead` starts anyway.
    pub linkwait: Now,
    /// Lease length L.
    pub lease: Now,
    /// R: the longest release of a light group after a lease ends. Its gates silence it in that
    /// time.
    pub release: Now,
    /// R of a guarded group, whose node the hardware watchdog must reset first.
    pub guard: Now,
}

/// Which part of the cluster decides when parts do not hear each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitBrain {
    /// Every part. Two owners are possible, and accepted.
    Accept,
    /// The part with more than half of all votes.
    Votes(TieBreaker),
    /// The part that has switched the other nodes off.
    Fence,
}

/// Which of two parts decides if each has exactly half of the votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TieBreaker {
    /// Neither.
    Nobody,
    /// The part with the first node of the file.
    First,
    /// The part that an arbiter outside the cluster votes for.
    Arbiter {
        /// The arbiter votes for one part at a time (a witness). Otherwise it answers every part
        /// that reaches it (a ping group): that proves isolation, not exclusivity.
        exclusive: bool,
    },
}

impl SplitBrain {
    /// A majority of votes, and nothing else.
    pub const QUORUM: SplitBrain = SplitBrain::Votes(TieBreaker::Nobody);
    /// A ping group breaks ties.
    pub const PING: SplitBrain = SplitBrain::Votes(TieBreaker::Arbiter { exclusive: false });
    /// A witness breaks ties.
    pub const WITNESS: SplitBrain = SplitBrain::Votes(TieBreaker::Arbiter { exclusive: true });
}

/// One heartbeat path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Path {
    /// The name in the cluster file: `crossover`, `lan`, `serial`.
    pub name: Name,
    /// Interval between heartbeats on this path; never shorter than [`Timing::keepalive`].
    pub keepalive: Now,
    /// Largest heartbeat in bytes that this path carries.
    pub budget: usize,
    /// True for a network with clients.
    pub public: bool,
    /// The nodes that it connects.
    pub ends: NodeSet,
}

/// One resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The name in the cluster file.
    pub name: Name,
    /// On how many nodes it may be active.
    pub exclusivity: Exclusivity,
    /// A hash of its definition. If it changes, the resource was redefined and must restart.
    pub spec_hash: u32,
    /// It starts while the member before it is still starting, if both are [`Exclusivity::Shared`].
    pub starts_early: bool,
    /// A start that takes longer has failed.
    pub start_timeout: Now,
    /// A stop that takes longer has failed.
    pub stop_timeout: Now,
}

/// On how many nodes a resource may be active. The engine knows nothing else about its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exclusivity {
    /// On one. A gate silences it when the lease ends.
    Gated,
    /// On several.
    Shared,
    /// On one: it is the promoted role of that resource's instance.
    Promoted(ResourceId),
    /// On one of two nodes that each have a replica of its data. A replica accepts no write alone
    /// without the engine's permission, so it does no harm after the lease has ended.
    Mirrored,
    /// On one. Its start takes its data away from all other nodes, so an earlier holder does no
    /// harm to it.
    Seized,
}

impl Exclusivity {
    /// It must never be active on two nodes, whatever group it is in.
    pub fn is_exclusive(self) -> bool {
        self != Exclusivity::Shared
    }

    /// It is the data of its group.
    pub fn is_data(self) -> bool {
        matches!(self, Exclusivity::Mirrored | Exclusivity::Seized)
    }

    /// It stops before all others when this node gives way. Data is in use until
    /// the others have stopped.
    pub(crate) fn stops_at_once(self) -> bool {
        matches!(self, Exclusivity::Gated | Exclusivity::Promoted(_))
    }

    /// A gate silences it while there is no lease.
    pub fn is_gated(self) -> bool {
        self == Exclusivity::Gated
    }

    /// The resource whose instance it promotes.
    pub fn promotes(self) -> Option<ResourceId> {
        match self {
            Exclusivity::Promoted(instance) => Some(instance),
            _ => None,
        }
    }
}

/// An ordered set of resources: started first to last, stopped last to first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The name in the cluster file.
    pub name: Name,
    /// It holds data. All of it is exclusive, and another node takes it only when the stop here is
    /// confirmed, or proved by the watchdog.
    pub guarded: bool,
    /// The resources in start order.
    pub members: Vec<ResourceId, { limits::MEMBERS }>,
    /// The score of each node for this group, in the order of [`Config::nodes`]. A node without a
    /// score must not run it.
    pub location: Vec<Option<Score>, { limits::NODES }>,
    /// If two groups cannot both run, the one with the higher priority does.
    pub priority: i16,
    /// How much of a node's capacity it uses.
    pub weight: u16,
    /// The number of nodes that run it at once; nothing of it is exclusive then. `None` for a group
    /// that one node at a time holds.
    pub clones: Option<u8>,
    /// How much higher another node's score must be before the group moves there by itself.
    pub stickiness: Score,
    /// What happens when a more preferred node returns.
    pub failback: Failback,
    /// Number of failures on a node within `failure_timeout` that bans the group there.
    pub migration_threshold: u8,
    /// Time without a new failure after which the count is reset.
    pub failure_timeout: Now,
    /// Which nodes are too unhealthy for it.
    pub health: HealthRule,
    /// A failed start bans it from the node at once. Otherwise it counts as one failure.
    pub start_failure_is_fatal: bool,
    /// While it is down, it is tried again on nodes that it is banned from.
    pub retry_when_down: bool,
    /// What happens when a stop fails.
    pub on_stop_failure: OnStopFailure,
    /// A clone that serves this group's clients, but that the group can run without. The group
    /// avoids the nodes where that clone is banned, as long as an instance runs on another node.
    pub optional_clone: Option<GroupId>,
}

/// Which nodes are too unhealthy for a group, like Pacemaker's `node-health-strategy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthRule {
    /// None.
    None,
    /// Nodes with red health.
    MigrateOnRed,
    /// Nodes with red or yellow health.
    OnlyGreen,
}

impl HealthRule {
    /// Whether a node of this health must not run the group.
    pub fn bars(self, health: Health) -> bool {
        match self {
            HealthRule::None => false,
            HealthRule::MigrateOnRed => health == Health::Red,
            HealthRule::OnlyGreen => health != Health::Green,
        }
    }
}

/// What happens when a resource of the group cannot be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnStopFailure {
    /// The node resets itself, so that another node can take over.
    Fence,
    /// The group stays where it is, and is not touched until an operator has looked.
    Block,
}

/// When a group returns to a more preferred node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failback {
    /// As soon as that node is a healthy member.
    Auto,
    /// After that node has been a healthy member for this long. A group that nobody holds is not
    /// delayed.
    Delayed(Now),
    /// Only when an operator moves it.
    Manual,
}

/// A score for running a group on a node. Bounded, so that sums cannot overflow.
pub type Score = i32;

/// The range of scores. `kodo-config` refuses others.
pub const SCORES: core::ops::RangeInclusive<Score> = -1_000_000..=1_000_000;

/// A preference for two groups to run on one node, or on different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Colocation {
    /// The group that follows.
    pub group: GroupId,
    /// The group that is followed.
    pub with: GroupId,
    /// The strength of the preference.
    pub affinity: Affinity,
}

/// How strongly one group wants another on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Affinity {
    /// It runs only where the other group runs.
    Must,
    /// It never runs on the other group's node.
    Never,
    /// The score for running on the same node; negative to keep them apart.
    Score(Score),
}

/// One group starts after another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Starts first and stops last.
    pub first: GroupId,
    /// Starts when `first` runs, wherever that is.
    pub then: GroupId,
    /// `then` also stops when `first` stops. Otherwise only starts at the same time are ordered.
    pub must: bool,
}

impl Group {
    /// A group with the defaults of the cluster file.
    pub fn new(
        name: Name,
        members: Vec<ResourceId, { limits::MEMBERS }>,
        location: Vec<Option<Score>, { limits::NODES }>,
    ) -> Group {
        Group {
            name,
            guarded: false,
            members,
            location,
            priority: 0,
            weight: 0,
            clones: None,
            stickiness: 0,
            failback: Failback::Manual,
            migration_threshold: 3,
            failure_timeout: Now::from_secs(600),
            health: HealthRule::None,
            start_failure_is_fatal: true,
            retry_when_down: true,
            on_stop_failure: OnStopFailure::Fence,
            optional_clone: None,
        }
    }

    /// Whether the file lets a node run the group.
    pub fn may_run(&self, node: NodeId) -> bool {
        self.score(node).is_some()
    }

    /// A node's score for the group, if it may run there.
    pub fn score(&self, node: NodeId) -> Option<Score> {
        self.location.get(node.index()).copied().flatten()
    }
}

/// The scores for a plain list of nodes, the best first: each has one more than the next.
pub fn ranked(nodes: usize, prefer: &[NodeId]) -> Vec<Option<Score>, { limits::NODES }> {
    let rank = |node: usize| prefer.iter().rev().position(|known| known.index() == node);
    let score = |rank: usize| Score::try_from(rank).unwrap_or(Score::MAX);
    (0..nodes).map(|node| rank(node).map(score)).collect()
}

/// The file's hash stands for its content. The keys go into no other hash.
impl Hash for Config {
    fn hash<H: Hasher>(&self, to: &mut H) {
        (self.me, self.file_hash).hash(to);
    }
}

impl Config {
    /// Every node of the file.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (0..self.nodes.len()).map(NodeId::from_index)
    }

    /// Every group of the file.
    pub fn group_ids(&self) -> impl Iterator<Item = GroupId> + Clone + use<> {
        (0..self.groups.len()).map(GroupId::from_index)
    }

    /// Every resource of the file.
    pub fn resource_ids(&self) -> impl Iterator<Item = ResourceId> + Clone + use<> {
        (0..self.resources.len()).map(ResourceId::from_index)
    }

    /// On how many nodes a resource of this file may be active.
    pub fn exclusivity(&self, resource: ResourceId) -> Exclusivity {
        self.resources[resource.index()].exclusivity
    }

    /// The clone that a group promotes, and the resource of it that gets the role.
    pub fn promoted(&self, group: GroupId) -> Option<(GroupId, ResourceId)> {
        let mut members = self.groups.get(group.index())?.members.iter();
        let exclusivity =
            |member: &ResourceId| Some(self.resources.get(member.index())?.exclusivity);
        let instance = members.find_map(|member| exclusivity(member)?.promotes())?;
        let has_instance = |group: &Group| group.members.contains(&instance);
        let clone = self.groups.iter().position(has_instance)?;
        Some((GroupId::from_index(clone), instance))
    }

    /// Whether the bans of a group are lifted for a retry: it is down, or it is a clone and a group
    /// that needs one of its instances is down.
    pub fn needs_retry(&self, id: GroupId, is_down: impl Fn(GroupId) -> bool) -> bool {
        let group = &self.groups[id.index()];
        let is_needed_by_down_group = |pair: &Colocation| {
            pair.with == id && pair.affinity == Affinity::Must && is_down(pair.group)
        };
        let is_needed =
            group.clones.is_some() && self.colocations.iter().any(is_needed_by_down_group);
        group.retry_when_down && (is_down(id) || is_needed)
    }

    /// A hash of the settings that nodes must share to agree on views: the names and votes of the
    /// first `nodes` nodes in order, the witness's identity, and the split-brain policy `rule`.
    pub(crate) fn terms(&self, nodes: usize, rule: SplitBrain) -> u32 {
        let policy = match rule {
            SplitBrain::Accept => 0,
            SplitBrain::Votes(TieBreaker::Nobody) => 1,
            SplitBrain::Votes(TieBreaker::First) => 2,
            SplitBrain::Votes(TieBreaker::Arbiter { exclusive: false }) => 3,
            SplitBrain::Votes(TieBreaker::Arbiter { exclusive: true }) => 4,
            SplitBrain::Fence => 5,
        };
        // Mixes like FNV, with its 32-bit prime.
        let mix = |terms: u32, value: u32| (terms.rotate_left(7) ^ value).wrapping_mul(0x0100_0193);
        let nodes = self.nodes.iter().zip(&self.votes).take(nodes);
        let node = |(name, votes): (&Name, &u8)| operator::tag(name) ^ u32::from(*votes) << 8;
        let witness = self.witness_id.as_ref().or(self.witness_key.as_ref());
        let witness = witness.into_iter().flat_map(|key| key.0).map(u32::from);
        nodes.map(node).chain(witness).fold(policy, mix)
    }

    /// Asserts that an engine can run this file. `kodo-config` guarantees it.
    pub(crate) fn assert_valid(&self) {
        if let Some(fault) = self.fault() {
            panic!("{fault}");
        }
    }

    /// The reason why an engine cannot run this file, if any. Safe for any values.
    pub fn fault(&self) -> Option<ConfigFault> {
        let mut faults =
            [self.timing_fault(), self.cluster_fault(), self.path_fault(), self.group_fault()]
                .into_iter();
        faults.find_map(|fault| fault)
    }

    /// Checks the durations against each other and against their limits.
    fn timing_fault(&self) -> Option<ConfigFault> {
        let timing = &self.timing;
        let wait = timing::wait_bound(timing.lease, timing.release);
        let heartbeats = timing.deadtime.as_nanos() / timing.keepalive.as_nanos().max(1);
        let times = [timing.initdead, timing.linkwait, timing.guard];
        first_fault([
            (times.iter().all(|time| *time <= limits::LONGEST), ConfigFault::Longest),
            (!timing.keepalive.is_zero() && !timing.lease.is_zero(), ConfigFault::Interval),
            (timing.deadtime > timing.keepalive.saturating_mul(2), ConfigFault::Deadtime),
            (heartbeats <= limits::HEARTBEATS_PER_DEADTIME as u128, ConfigFault::Heartbeats),
            (
                timing.warntime > timing.keepalive && timing.warntime < timing.deadtime,
                ConfigFault::Warntime,
            ),
            (timing.initdead >= timing.deadtime, ConfigFault::Initdead),
            (timing.guard >= timing.release, ConfigFault::Guard),
            (wait <= timing.deadtime, ConfigFault::Wait),
        ])
    }

    /// Checks the tables of nodes, the keys and the quarantine rule.
    fn cluster_fault(&self) -> Option<ConfigFault> {
        let nodes = self.nodes.len();
        first_fault([
            (self.me.index() < nodes, ConfigFault::Me),
            (self.votes.len() == nodes, ConfigFault::Votes),
            (!self.keys.is_empty() && !self.paths.is_empty(), ConfigFault::KeyOrPath),
            (self.capacity.len() == nodes, ConfigFault::Capacity),
            (
                self.quarantine.is_none_or(|rule| rule.window <= limits::LONGEST),
                ConfigFault::Longest,
            ),
        ])
    }

    /// Checks the interval, budget and ends of each path.
    fn path_fault(&self) -> Option<ConfigFault> {
        let all = NodeSet::first(self.nodes.len());
        let floor = codec::floor(self.groups.len(), 2);
        self.paths.iter().find_map(|path| {
            first_fault([
                (path.keepalive >= self.timing.keepalive, ConfigFault::PathRate),
                (path.keepalive <= limits::LONGEST, ConfigFault::Longest),
                (path.budget >= floor, ConfigFault::PathBudget),
                (path.ends.is_subset(all), ConfigFault::PathEnds),
            ])
        })
    }

    /// Checks the groups, their resources, and the constraints between groups.
    fn group_fault(&self) -> Option<ConfigFault> {
        let known = |group: GroupId| group.index() < self.groups.len();
        let are_two_groups = |a: GroupId, b: GroupId| known(a) && known(b) && a != b;
        let pairs = self.colocations.iter().map(|pair| (pair.group, pair.with));
        let orders = self.orders.iter().map(|order| (order.first, order.then));
        let tags = || self.groups.iter().map(|group| operator::tag(&group.name));
        let is_unique_tag = |(n, tag): (usize, u32)| tags().skip(n + 1).all(|other| other != tag);
        let members = || self.groups.iter().flat_map(|group| group.members.iter());
        let is_unique_member =
            |(n, member): (usize, &ResourceId)| members().skip(n + 1).all(|other| other != member);
        let bounded = |score: Score| (2 * *SCORES.start()..=2 * *SCORES.end()).contains(&score);
        let are_affinities_bounded = self.colocations.iter().all(|pair| match pair.affinity {
            Affinity::Score(score) => bounded(score),
            Affinity::Must | Affinity::Never => true,
        });
        let mut times = self
            .resources
            .iter()
            .flat_map(|resource| [resource.start_timeout, resource.stop_timeout])
            .chain(self.groups.iter().flat_map(|group| match group.failback {
                Failback::Delayed(delay) => [group.failure_timeout, delay],
                Failback::Auto | Failback::Manual => [group.failure_timeout; 2],
            }));
        let groups = self.groups.iter().find_map(|group| {
            let known = |resource: &ResourceId| resource.index() < self.resources.len();
            let scores = group.location.iter().flatten().chain([&group.stickiness]);
            first_fault([
                (
                    !group.members.is_empty() && group.members.iter().all(known),
                    ConfigFault::Members,
                ),
                (group.location.len() == self.nodes.len(), ConfigFault::Location),
                (scores.copied().all(bounded), ConfigFault::Score),
            ])
        });
        let shared = |of: ResourceId| {
            let of = self.resources.get(of.index());
            of.is_some_and(|of| !of.exclusivity.is_exclusive())
        };
        let promotes = |resource: &Resource| resource.exclusivity.promotes();
        let mut roles = self.resources.iter().filter_map(promotes).map(shared);
        let mut promoted = (0..self.groups.len()).map(GroupId::from_index).map(|id| {
            let promoted = self.promoted(id);
            promoted.is_none_or(|(of, _)| self.groups[of.index()].clones.is_some())
        });
        let other_fault = first_fault([
            (pairs.chain(orders).all(|(a, b)| are_two_groups(a, b)), ConfigFault::Constraint),
            (roles.all(|is_valid| is_valid), ConfigFault::Role),
            (promoted.all(|is_valid| is_valid), ConfigFault::Promoted),
            (are_affinities_bounded, ConfigFault::Score),
            (tags().enumerate().all(is_unique_tag), ConfigFault::Tags),
            (members().enumerate().all(is_unique_member), ConfigFault::Shared),
            (times.all(|time| time <= limits::LONGEST), ConfigFault::Longest),
        ]);
        groups.or(other_fault)
    }
}

/// The fault of the first condition that does not hold.
fn first_fault<const N: usize>(all: [(bool, ConfigFault); N]) -> Option<ConfigFault> {
    let mut broken = all.into_iter().filter(|(holds, _)| !holds);
    broken.next().map(|(_, fault)| fault)
}

/// Why an engine cannot run a file. `kodo-config` refuses such a file earlier, and names the line;
/// this is the last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is spelled out by its Display")]
pub enum ConfigFault {
    Me,
    Votes,
    KeyOrPath,
    Interval,
    Longest,
    Deadtime,
    Heartbeats,
    Warntime,
    Initdead,
    Guard,
    Wait,
    PathRate,
    PathBudget,
    PathEnds,
    Capacity,
    Constraint,
    Role,
    Promoted,
    Members,
    Shared,
    Location,
    Score,
    Tags,
}

impl fmt::Display for ConfigFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConfigFault::Me => "this node is not in the file",
            ConfigFault::Votes => "a node has no votes, or too many have",
            ConfigFault::KeyOrPath => "there is no key, or no path",
            ConfigFault::Interval => "an interval is zero",
            ConfigFault::Longest => "a time is longer than a century",
            ConfigFault::Deadtime => "deadtime spans less than two heartbeats",
            ConfigFault::Heartbeats => "deadtime spans more heartbeats than are remembered",
            ConfigFault::Warntime => "warntime does not lie between `keepalive` and deadtime",
            ConfigFault::Initdead => "a fresh node waits for less than deadtime",
            ConfigFault::Guard => "a guarded group is let go before its addresses",
            ConfigFault::Wait => "a silent holder may act after it is called dead",
            ConfigFault::PathRate => "the heartbeats of a path are faster than the tick",
            ConfigFault::PathBudget => "a path does not carry a heartbeat",
            ConfigFault::PathEnds => "a path ends at a node that there is not",
            ConfigFault::Capacity => "a node has no capacity, or too many have",
            ConfigFault::Constraint => "a constraint does not join two groups",
            ConfigFault::Role => "a role is of what only one node may have",
            ConfigFault::Promoted => "what is promoted is not an instance of a clone",
            ConfigFault::Members => "a group has no members, or unknown ones",
            ConfigFault::Shared => "two groups share a member",
            ConfigFault::Location => "a group has no score for a node, or too many",
            ConfigFault::Score => "a score is out of bounds",
            ConfigFault::Tags => "two groups share a tag",
        })
    }
}
