//! The image that a node runs, and the progress of a rolling upgrade on it.

use serde::{Deserialize, Serialize};

/// `POST`: a part of a new image, sealed or plain, which begins at byte `?at=N`.
pub const IMAGE: &str = "/v1/image";
/// `POST`: the node boots the uploaded image next.
pub const IMAGE_START: &str = "/v1/image/start";
/// `POST`: the node hands its groups over and reboots, if the other nodes can serve alone. With
/// `?check=true` it only answers whether it would.
pub const IMAGE_REBOOT: &str = "/v1/image/reboot";
/// `POST`: the node forgets its last rollback, and an uploaded image that it has not booted.
pub const IMAGE_CLEAR: &str = "/v1/image/clear";
/// `POST`: the sealed cluster file and listings of an image. The answer is a
/// [`FileRead`](crate::FileRead) with the applied settings that the image would replace. Since
/// 0.4.0.
pub const IMAGE_DIFF: &str = "/v1/image/diff";
/// `GET`: the node's own [`Rollback`], or `null`. For other nodes.
pub const ACTIVE_ROLLBACK: &str = "/v1/active/rollback";

/// Value of [`Slots::slot`] for a node that booted over the network. Its image is on a server.
pub const NETWORK: &str = "network";

/// The image that a node booted from, and the slot that holds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Slots {
    /// Name of the image: digits that follow from its content.
    #[serde(rename = "name")]
    pub image: String,
    /// The partition that holds the image, or [`NETWORK`]; empty until the node has found its disk.
    pub slot: String,
    /// Whether the machine has booted by UEFI; absent from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uefi: Option<bool>,
    /// Bytes of the packed image that it keeps in memory to boot other nodes. The machine's total
    /// lacks them.
    #[serde(default)]
    pub retained: u64,
    /// Progress of a new image. Unknown while `slot` is empty.
    pub trial: Trial,
    /// Whether the node takes sealed uploads and [`IMAGE_REBOOT`]; false from an older node.
    #[serde(default)]
    pub guarded: bool,
    /// Differs at each boot. Parts that are sealed for it are useless afterwards. `null` from an
    /// older node.
    #[serde(default)]
    pub upload_id: Option<String>,
    /// The other slot has a release that drops heartbeats with more than eight groups.
    #[serde(default)]
    pub old_fallback: bool,
    /// Name of the uploaded image that the node boots next.
    #[serde(default)]
    pub next: Option<String>,
    /// Whether the node is handing its groups over, or leaving the cluster.
    #[serde(default)]
    pub leaving: bool,
    /// Why the latest [`IMAGE_REBOOT`] was cancelled after it had begun.
    #[serde(default)]
    pub cancelled: Option<String>,
    /// The node cannot join before its peers have a file with the same nodes and votes.
    #[serde(default)]
    pub awaits_peers: bool,
    /// Rollbacks that were not cleared: of this node, and of the others that answer.
    #[serde(default)]
    pub rollbacks: Vec<Rollback>,
}

/// Progress of a new image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Trial {
    /// There is no new image: the running one is confirmed.
    #[default]
    None,
    /// The new image is in the other slot, and the node boots it next.
    Next,
    /// The node runs the new image, and has not confirmed it yet.
    Running,
    /// Only from an older node: it was healthy with the new image, and confirms it after its next
    /// boot.
    Proved,
    /// The new image failed, and the node runs the previous one again.
    Returned,
}

/// A node's return from a new image to the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Rollback {
    /// Name of the node.
    pub node: String,
    /// Name of the image that failed.
    pub image: String,
    /// Why it failed.
    pub reason: String,
    /// The last lines that services printed, which may contain secrets. Only that node reports
    /// them.
    #[serde(default)]
    pub output: String,
}
