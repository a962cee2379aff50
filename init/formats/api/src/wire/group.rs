//! The groups in a status.

use serde::{Deserialize, Serialize};

/// State of a group, or of a member of a group, on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum GroupState {
    /// Nothing of it runs on this node.
    Stopped,
    /// It is starting.
    Starting,
    /// All of it runs on this node.
    Started,
    /// It is stopping.
    Stopping,
    /// This node may not start it at present.
    Blocked,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// One group, as seen by the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Group {
    /// Its name in the cluster file.
    pub name: String,
    /// False while the cluster only watches it, and does not start, stop or move it.
    #[serde(default = "yes")]
    pub managed: bool,
    /// Number of nodes that run it at once when all is well; `null` if a single node holds it.
    #[serde(default)]
    pub clones: Option<u8>,
    /// The node that holds it; `null` for a clone.
    pub holder: Option<String>,
    /// Nodes on which all of it runs. A clone has several.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// The clone of which this group promotes an instance.
    #[serde(default)]
    pub promotes: Option<String>,
    /// Nodes whose instance it could promote, with their promotion scores.
    #[serde(default)]
    pub promotion: Vec<Fitness>,
    /// The group that must run before the answering node starts this one.
    #[serde(default)]
    pub waits_for: Option<String>,
    /// The node on which it could not be stopped. It stays there until `cleanup`.
    #[serde(default)]
    pub stuck_on: Option<String>,
    /// Epoch of the current holder's tenure.
    pub epoch: u64,
    /// Its state on the answering node.
    pub state: GroupState,
    /// Number of its failures on the answering node.
    pub failures: u8,
    /// Why the answering node may not run it at present, unless a stop failed.
    #[serde(default)]
    pub barred: Option<Bar>,
    /// Facts that placement uses; `null` from an older node.
    #[serde(default)]
    pub placement: Option<GroupFacts>,
    /// Its members on the answering node.
    pub members: Vec<Member>,
}

/// Why a group may not run on a node at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Bar {
    /// The cause.
    pub by: BarCause,
    /// Time until the bar ends by itself; `null` if it ends with its cause.
    pub left_ms: Option<u64>,
}

/// The cause that bars a group from a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum BarCause {
    /// The group failed there. `cleanup` ends the bar early.
    Failure,
    /// A machine outside the cluster uses one of its addresses.
    Address,
    /// The group is guarded, and the node has no watchdog, or one that would fire too late.
    Watchdog,
    /// Its mirrored data: the replica on the other node may be newer.
    Copy,
    /// The node needs the witness's vote, and does not hear the witness.
    Witness,
    /// A cause that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// Facts about a group that placement uses. All fields but the flags are names of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupFacts {
    /// Nodes that the plan chose for it.
    pub planned: Vec<String>,
    /// Its holder; for a clone, the nodes that run it.
    pub holders: Vec<String>,
    /// Members that may not run it at present.
    pub banned: Vec<String>,
    /// Nodes that give way, because they reach fewer of its servers than others do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_off: Vec<String>,
    /// Members that returned too recently for a delayed failback.
    pub waiting: Vec<String>,
    /// The node that an operator prefers for it.
    pub prefer: Option<Preference>,
    /// It was moved for reachability within the damping window.
    pub damped: bool,
    /// No node has held it before.
    pub first: bool,
}

/// The node that an operator prefers for a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Preference {
    /// Name of the node.
    pub node: String,
    /// The group has not reached the node yet.
    pub pending: bool,
    /// The preference ends when the group moves again.
    pub once: bool,
}

/// Promotion score of a node's instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Fitness {
    /// Name of the node.
    pub node: String,
    /// The score that the instance reports. The highest is promoted first.
    pub score: i16,
}

/// Default for a field that older nodes do not send.
fn yes() -> bool {
    true
}

/// One member of a group on the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Member {
    /// Its name in the cluster file.
    pub name: String,
    /// Its state on the node.
    pub state: GroupState,
    /// For a service that is busy: the rest of a sentence that says how.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
}

impl Group {
    /// Whether `node` is the group's active node, or runs one of its clones.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.holder.iter().chain(&self.nodes).any(|name| name == node)
    }
}

impl GroupState {
    /// The word for it in a sentence.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            GroupState::Stopped => "stopped",
            GroupState::Starting => "starting",
            GroupState::Started => "started",
            GroupState::Stopping => "stopping",
            GroupState::Blocked => "blocked",
            GroupState::Unknown => "in a state that this program does not know",
        }
    }
}
