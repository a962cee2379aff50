//! The commands that operators can give to a node.

use serde::{Deserialize, Serialize};

/// A command, answered with [`Done`](crate::Done). The path is `/v1/` and the command's name, and
/// the body holds its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[allow(missing_docs, reason = "fields are named after what they hold")]
#[cfg_attr(feature = "schema", schemars(rename = "Order"))]
pub enum OperatorCommand {
    /// On: the node gives up all its groups and takes none. Off: it may run groups again.
    Standby { node: String, on: bool },
    /// Run the group on the node, and prefer that node from now on, unless `once` is set.
    Move {
        group: String,
        node: String,
        /// Left out of the JSON when false, because older nodes do not know it.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        once: bool,
    },
    /// On: the cluster starts, stops and moves nothing, and counts no failure. Off: normal
    /// operation.
    Maintenance { on: bool },
    /// On: the cluster manages the group again. Off: it only watches the group.
    Manage { group: String, on: bool },
    /// Forget the group's failures.
    Cleanup { group: String },
    /// Send the reload signal to the group's services, if they run on the node that answers.
    Reload { group: String },
    /// Stop the service on the node that answers, and start it again there.
    Restart {
        #[cfg_attr(feature = "schema", schemars(with = "String"))]
        service: kodo_node::status::Name,
    },
    /// Take over the groups of silent nodes. The operator confirms that these nodes are dead.
    TakeoverAnyway,
    /// A step of `kodo resize`: count votes without the last node. All others have stored the
    /// transitional file.
    Shrink {},
    /// Break the node that answers, on purpose.
    Drill { kind: DrillKind },
    /// The node that answers shuts down gracefully, and then powers off or reboots.
    Halt { kind: HaltKind },
    /// On: the real server with this address, with or without a port, gets no new clients.
    Drain { server: String, on: bool },
    /// The group's active node replaces the proxy's certificate from ACME now. The status shows the
    /// result.
    #[serde(rename = "certificate/renew")]
    Renew {
        #[cfg_attr(feature = "schema", schemars(with = "String"))]
        proxy: kodo_node::status::Name,
    },
    /// All members switch to the cluster file with this hash. Each of them has staged it.
    #[serde(rename = "file/adopt")]
    Adopt { hash: String },
}

impl OperatorCommand {
    /// Names of all commands that have a body.
    pub const NAMES: [&str; 13] = [
        "standby",
        "move",
        "maintenance",
        "manage",
        "cleanup",
        "reload",
        "restart",
        "drill",
        "halt",
        "drain",
        "file/adopt",
        "shrink",
        "certificate/renew",
    ];
}

/// Ways to break a node on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum DrillKind {
    /// KILL the main process of every service. The node restarts them in place.
    ServiceKill,
    /// Panic the kernel. The node resets itself, and another node takes over.
    KernelPanic,
    /// Make PID 1 spin forever. The hardware watchdog resets the node.
    Pid1Stuck,
    /// Abort PID 1. The kernel panics and resets the node.
    Pid1Dies,
}

/// The step that follows an orderly leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum HaltKind {
    /// Power off.
    PowerOff,
    /// Reboot.
    Reboot,
}

/// The answer to an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Done {
    /// Number of nodes that the command reaches, the answering one included.
    pub nodes: u8,
    /// Number of nodes in the cluster file.
    pub of: u8,
    /// The event that would make the cluster forget the command; empty if there is nothing to
    /// forget.
    pub forgotten_by: String,
    /// Why the command is not carried out yet, and what happens instead; empty if nothing prevents
    /// it.
    #[serde(default)]
    pub warning: String,
    /// Nodes whose disks will keep the command through a power loss of all nodes. A disk has it
    /// once the node's `disk` in the status is `kept`.
    #[serde(default)]
    pub kept_on: Vec<String>,
}
