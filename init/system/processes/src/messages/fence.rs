//! Messages between PID 1 and the fence process.

use kodo_engine::NodeId;
use serde::{Deserialize, Serialize};

/// To the fence process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToFence {
    /// All nodes by their ids. Comes first, and again when the cluster file changes.
    Setup(Vec<FencedNode>),
    /// Switch this node off at once. Answered by `Off`.
    Off(NodeId),
    /// Query the power of this node. Answered by `Power`.
    Query(NodeId),
}

/// A node and the controllers that switch it off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencedNode {
    pub name: String,
    /// Empty for this node itself.
    pub devices: Vec<kodo_settings::fence::Device>,
}

/// Bytes of the text in a [`FromFence`]: a sentence about each of a node's controllers.
pub const FENCE_TEXT: usize = 512;

/// From the fence process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromFence {
    /// To `Off`: the node is off for certain, or why that is not known.
    Off(NodeId, Result<(), String>),
    /// All controllers of this node answered, or what failed. Sent regularly.
    Checked(NodeId, Result<(), String>),
    /// The node was fenced, and could not be powered on again for this reason.
    StaysOff(NodeId, String),
    /// To `Query`: whether the node is off for certain.
    Power(NodeId, bool),
}
