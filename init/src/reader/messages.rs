//! Messages between PID 1 and the reader process.

use crate::setup::{Duties, Starts};
use kodo_admin::relay::Active;
use kodo_config::Bundle;
use serde::{Deserialize, Serialize};

/// To the reader, one after the other, each with its data attached as memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToReader {
    /// The cluster file of this node's image, as a [`Running`].
    Image,
    /// The cluster file that this node runs, as a [`Running`].
    Running {
        node: String,
        /// The cluster file and the service files that are active here.
        active: Active,
    },
    /// The sealed update to read.
    Update(Source),
}

/// Where an update comes from, which decides the keys that may open it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Source {
    Operator,
    /// This node's state partition.
    Disk,
    /// A host at the address of another node.
    Peer,
}

/// Data about the running cluster file that a node keeps for the reader of the next one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Running {
    /// The file and its secrets.
    pub(crate) bundle: Bundle,
    /// The node's configuration, with the ids that its services and VIPs have here.
    pub(crate) config: kodo_node::Config,
    /// How the image starts the services that have a root.
    pub(crate) starts: Starts,
}

/// Further results of reading an update, each in memory of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Part {
    /// The sealed update for other nodes.
    Nodes,
    /// The plan for the files helper, if the update concerns it.
    Files,
}

/// From the reader: its parts, and then one answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromReader {
    /// One part of the result. Comes before `Read`.
    Part(Part),
    /// The update was refused, and why.
    Refused(String),
    /// This node can run the file. The data that the node must keep of it is attached, as a
    /// [`Running`] in memory.
    Read(Box<Read>),
}

/// The result for a file that this node can run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Read {
    /// The differences from the running file, one in each line.
    pub(crate) changes: Vec<String>,
    pub(crate) key_step: Option<kodo_api::KeyStep>,
    pub(crate) config: kodo_node::Config,
    /// Settings for helpers and children.
    pub(crate) duties: Duties,
    /// Hashes of the cluster file and service files, once they are active.
    pub(crate) active: Active,
}
