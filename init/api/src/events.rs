//! Events with their time of day, services' output, and failovers as told by events.

pub use kodo_node::fact::EventKind;
use serde::{Deserialize, Serialize};

use crate::Level;

/// `GET`: the [`Events`] of all nodes; `?limit=N` for the newest only. With `?after=SEQ`, only the
/// events of the answering node since its boot, from that number on.
pub const EVENTS: &str = "/v1/events";
/// `GET`: the [`Output`] of the node's services, from line `?after=SEQ` on; `?service=NAME` for one.
pub const OUTPUT: &str = "/v1/output";
/// `GET`: the kernel's log, as [`Output`].
pub const KERNEL_LOG: &str = "/v1/kernel";
/// `POST`: logs an event of the kind `alert-test`, which is sent to every channel.
pub const ALERT_TEST: &str = "/v1/alert/test";

/// Events, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Events {
    /// The events.
    pub events: Vec<Event>,
}

/// One event of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Event {
    /// The node that logged it.
    pub node: String,
    /// That node's boot id. With `seq` it identifies the event.
    pub boot: String,
    /// Counts from 0 at each boot.
    pub seq: u64,
    /// Milliseconds since 1970 (UTC), by the clock of the node that answers.
    pub time_ms: u64,
    /// Severity.
    pub level: Level,
    /// What happened.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub kind: EventKind,
    /// The group, member, path, balancer or channel; may be empty.
    pub subject: String,
    /// The other node; may be empty.
    pub peer: String,
    /// The silence of a node, or the time that a start took.
    pub duration_ms: Option<u64>,
    /// The event and its cause, in English.
    pub text: String,
}

/// Lines that services or the kernel wrote, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Output {
    /// The lines.
    pub lines: Vec<OutputLine>,
    /// Value of `after` for newer lines. If it is lower than before, the numbers began again.
    pub next: u64,
}

/// One line of output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OutputLine {
    /// Its number among the lines of all services.
    pub seq: u64,
    /// Milliseconds since 1970 (UTC).
    pub time_ms: u64,
    /// The service, or `kernel`.
    pub service: String,
    /// The line.
    pub text: String,
}

/// One failover of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Failover {
    /// The group.
    pub group: String,
    /// The node that had it; may be empty.
    pub from: String,
    /// The node that took over.
    pub to: String,
    /// The last heartbeat of a dead node, or else the failure or stop on the old node, in
    /// milliseconds since 1970.
    pub time_ms: u64,
    /// Time from then until the group ran again; `null` while it does not.
    pub duration_ms: Option<u64>,
    /// The events of both nodes from then on that belong to it.
    pub events: Vec<Event>,
}
