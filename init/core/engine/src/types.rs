//! Identifiers and time, shared by every module of the engine.
//!
//! An id is an index into the tables of [`crate::Config`], in the order of the cluster file. So an
//! id means the same on every node with the same file.

use serde::{Deserialize, Serialize};

use crate::limits;

/// Monotonic time since this node booted (`CLOCK_BOOTTIME`): the engine's only clock, and the
/// node's uptime.
pub type Now = core::time::Duration;

/// A node, by its position in the cluster file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u8);

/// A heartbeat path (one cable or network that all its ends share), cluster-wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PathId(pub u8);

/// A group: an ordered set of resources that runs on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupId(pub u8);

/// A resource: anything that a node starts and stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ResourceId(pub u8);

/// One incarnation (boot) of a node: random, drawn at boot, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BootId(pub u64);

/// A cluster key for the heartbeat's HMAC-SHA-256. Never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key(pub [u8; 32]);

impl core::fmt::Debug for Key {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Key(secret)")
    }
}

/// A set of nodes, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeSet(pub u32);

impl NodeSet {
    /// No node.
    pub const EMPTY: NodeSet = NodeSet(0);

    /// Only this node.
    pub const fn only(node: NodeId) -> NodeSet {
        NodeSet(1 << node.0)
    }

    /// The first `count` nodes of the cluster file.
    pub fn first(count: usize) -> NodeSet {
        (0..count).map(NodeId::from_index).collect()
    }

    /// Whether `node` is in the set. False for ids that no set can hold.
    pub fn contains(self, node: NodeId) -> bool {
        node.index() < limits::NODES && self.0 & (1 << node.0) != 0
    }

    /// The set with `node`.
    #[must_use]
    pub fn with(self, node: NodeId) -> NodeSet {
        NodeSet(self.0 | 1 << node.0)
    }

    /// The set without `node`.
    #[must_use]
    pub fn without(self, node: NodeId) -> NodeSet {
        NodeSet(self.0 & !(1 << node.0))
    }

    /// The set without the nodes of `other`.
    #[must_use]
    pub const fn minus(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & !other.0)
    }

    /// The nodes that are also in `other`.
    #[must_use]
    pub const fn both(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & other.0)
    }

    /// The set with the nodes of `other`.
    #[must_use]
    pub const fn union(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 | other.0)
    }

    /// True if every node of the set is also in `other`.
    pub fn is_subset(self, other: NodeSet) -> bool {
        self.0 & !other.0 == 0
    }

    /// True if no node is in both sets.
    pub fn is_disjoint(self, other: NodeSet) -> bool {
        self.0 & other.0 == 0
    }

    /// True if the set has no node.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The number of nodes in the set.
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// The nodes, lowest id first.
    pub fn iter(self) -> impl Iterator<Item = NodeId> {
        let mut left = self;
        core::iter::from_fn(move || left.lowest().inspect(|node| left = left.without(*node)))
    }

    /// The lowest id in the set.
    pub fn lowest(self) -> Option<NodeId> {
        (!self.is_empty()).then(|| NodeId::from_index(self.0.trailing_zeros() as usize))
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<T: IntoIterator<Item = NodeId>>(nodes: T) -> NodeSet {
        nodes.into_iter().fold(NodeSet::EMPTY, NodeSet::with)
    }
}

/// Converts between ids and positions. The bounds of the tables are asserted here only.
macro_rules! position {
    ($id:ident, $limit:expr) => {
        impl $id {
            /// Its position in the cluster file's table.
            pub fn index(self) -> usize {
                usize::from(self.0)
            }

            /// The id at a position. [`limits`] bounds the tables that positions come from.
            pub fn from_index(index: usize) -> $id {
                debug_assert!(index < $limit, "tables are bounded");
                $id(u8::try_from(index).unwrap_or(u8::MAX))
            }
        }
    };
}

position!(NodeId, limits::NODES);
position!(PathId, limits::PATHS);
position!(GroupId, limits::GROUPS);
position!(ResourceId, limits::RESOURCES);
