//! Messages between PID 1 and the storage helper, and that helper's questions to a volume.

use kodo_api::NodeDisk;
use kodo_engine::Key;
use kodo_node::fact::LogClass;
use kodo_node::io::{Token, VolumeId};
use kodo_node::status::Name;
use kodo_settings::disks::{Progress, Refusal};
use serde::{Deserialize, Serialize};

use crate::volume::VolumeSetup;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToStorage {
    /// The first message, sent when all other drivers are loaded.
    Setup(StorageSetup),
    /// Examine the disks now. Answered by `Disks`, and then `Done`.
    Scan(Token),
    /// A request is attached as memory, sealed with one of these keys. Answered by `Done`, and in
    /// that memory.
    Command { token: Token, operator: Name, keys: Vec<Key> },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StorageSetup {
    /// By their ids; `None` for one that is never used here.
    pub volumes: Vec<Option<VolumeSetup>>,
    pub heartbeat_partition: Option<String>,
    /// The name of the running image, if it has one.
    pub image: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromStorage {
    /// [`Examined`] is attached, as memory.
    Disks {
        /// A thread of the helper has long been waiting for a disk.
        is_stalled: bool,
    },
    Done(Token, Result<(), String>),
    /// A channel is attached, on which the volume helper sends its [`Reply`].
    Ask(VolumeId, VolumeQuery),
    Log(LogClass, String),
}

/// All disks, each with the output of smartctl. Only the admin process parses that.
pub type Examined = Vec<(NodeDisk, Vec<u8>)>;

/// A request of the storage helper to the volume helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeQuery {
    /// May this partition be destroyed?
    CheckLoss(PartitionToErase),
    /// The same; and if so, stop using it.
    GiveUp(PartitionToErase),
    /// Could a repair begin?
    CheckRepair,
    /// The same; and if so, begin it.
    Repair,
    /// The progress of the latest repair, with its output from this line on.
    RepairProgress(u64),
}

/// A partition that an operator wants to destroy. It has the name of a volume's partition, or of
/// its retired one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionToErase {
    /// The kernel's name for it, if the kernel knows it.
    pub device: Option<String>,
    /// Whether it has a replica, or for a shared volume, any data.
    pub has_data: bool,
    /// The operator gives it up even if no other replica is known to be current.
    pub may_be_last: bool,
}

pub type Reply = Result<Progress, Refusal>;
