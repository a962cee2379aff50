//! The problems of a volume.

use kodo_node::io;

use crate::wording::seconds;
use crate::{Bytes, CopyState, Volume, VolumeKind};

impl Volume {
    /// How much was written to this copy alone, and since when.
    #[must_use]
    pub fn generation(&self) -> String {
        let since = match self.apart_ms {
            Some(apart) => format!("in the last {}", seconds(apart)),
            None => "since before its node booted".to_owned(),
        };
        format!("up to {} changed {since}", Bytes(self.differing))
    }

    /// Why it needs an operator, or would not survive the next fault. `node` is the one that answers.
    pub(crate) fn concern(&self, node: &str) -> Option<String> {
        let problem = self.problem.as_ref().map(|text| format!("{} on {node}: {text}", self.name));
        problem.or_else(|| self.replication_concern(node))
    }

    /// A warning if the volume is nearly full, or its file system has errors. Only the node that
    /// has mounted the volume can know this.
    #[must_use]
    pub fn usage_concern(&self) -> Option<String> {
        let (name, used) = (&self.name, self.used_percent?);
        if used >= io::Usage::FULL {
            let free = Bytes(self.free?);
            return Some(format!(
                "{name} is {used} % full, {free} free: delete data, or enlarge its disks and run `kodo volume {name} grow`"
            ));
        }
        (self.file_system_errors > 0).then(|| {
            format!("the file system of {name} has recorded errors: its next mount needs time for a full check")
        })
    }

    fn replication_concern(&self, node: &str) -> Option<String> {
        let name = &self.name;
        let discard = format!("`kodo volume {name} discard NODE` names the replica to overwrite");
        Some(match (self.copy, self.resync) {
            _ if self.frozen && self.mounted => format!(
                "writes to {name} are paused on {node}: the other replica is unreachable, and its \
                 node may still take over"
            ),
            _ if self.diverged => format!(
                "the replicas of {name} have diverged (split brain); on {node} {}. {discard}",
                self.generation()
            ),
            (CopyState::InSync, None) if self.differing > 0 => {
                format!("the replicas of {name} differ in {}. {discard}", Bytes(self.differing))
            }
            (CopyState::InSync | CopyState::Unknown, _) => return None,
            (CopyState::Alone, None) if self.contested => format!(
                "{name} runs degraded on {node}: a comparison found differences, so no resync \
                 starts by itself. {discard}"
            ),
            (CopyState::Alone, Some(progress)) => {
                format!("{name} is being copied from {node} to the other node: {progress}")
            }
            (_, Some(progress)) => format!("{name} is being copied to {node}: {progress}"),
            (CopyState::Alone, None) => format!(
                "the replica of {name} on {node} is the only current one: the other replica is not connected"
            ),
            (CopyState::Unsure, None) if self.kind == VolumeKind::Synced => {
                format!("{name} on {node} is not in sync with the other nodes: see its log")
            }
            (CopyState::Unsure, None) => format!(
                "{node} does not know whether its replica of {name} is current: boot or reconnect \
                 the other node, which may be serving; only if that is off for good, `kodo volume {name} vouch {node}`"
            ),
            (CopyState::Unusable, None) if self.kind == VolumeKind::Shared => {
                format!("{node} cannot use the shared disk of {name}: see its log")
            }
            (CopyState::Unusable, None) => {
                format!("{node} has no usable replica of {name}: see its log")
            }
        })
    }
}
