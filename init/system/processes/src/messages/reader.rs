//! Messages between PID 1 and the reader process.

use serde::{Deserialize, Serialize};

use crate::admin::ActiveConfiguration;
use crate::plan::RuntimeSettings;

/// To the reader, one after the other, each with its data attached as memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToReader {
    /// The cluster file of this node's image.
    Image,
    /// The cluster file that this node runs.
    Running {
        node: String,
        /// The cluster file and the service files that are active here.
        active: Box<ActiveConfiguration>,
        /// The name of the sender.
        by: String,
    },
    /// The sealed change to read.
    ChangeSet(ChangeSource),
}

/// Where a change comes from, which decides the keys that may open it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeSource {
    Operator,
    /// From an operator too: the configuration of an image, which is only compared.
    Image,
    /// This node's state partition.
    Disk,
    /// A host at the address of another node.
    Peer,
}

/// Further results of reading a change, each in memory of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExtraResult {
    /// The sealed change for other nodes.
    Nodes,
    /// The plan for the files helper, if the change concerns it.
    Files,
}

/// From the reader: its parts, and then one answer.
#[derive(Debug, Serialize, Deserialize)]
pub enum FromReader {
    /// One part of the result. Comes before `Read`.
    Part(ExtraResult),
    /// The change was refused, and why.
    Refused(String),
    /// The hash of an image's cluster file, and the applied settings that the image would replace.
    Compared(u64, Vec<String>),
    /// This node can run the file. The data that the node must keep of it is attached.
    Read(Box<ReadResult>),
}

/// The result for a file that this node can run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReadResult {
    /// The differences from the running file, one per line.
    pub changes: Vec<String>,
    pub settings: Vec<kodo_api::Change>,
    pub key_step: Option<kodo_api::KeyStep>,
    pub config: kodo_node::Config,
    /// Settings for helpers and children.
    pub duties: RuntimeSettings,
    /// Hashes of the cluster file and service files, once they are active.
    pub active: ActiveConfiguration,
}
