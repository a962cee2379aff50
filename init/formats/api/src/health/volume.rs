//! The problems of a volume.

use kodo_node::io;

use crate::{
    Bytes, CopyState, Disk, Group, Problem, Reason, RecordState, ReplicaRisk, Status, Volume,
    VolumeKind,
};
use kodo_settings::time::span;

pub(super) fn check_volume(
    status: &Status,
    volume: &Volume,
    concerns: &mut Vec<Problem>,
    notes: &mut Vec<String>,
) {
    let has_volume = |group: &&Group| group.members.iter().any(|member| member.name == volume.name);
    let group = status.groups.iter().find(has_volume);
    let arbiter = if status.witness.is_some() { "the witness" } else { "the third node" };
    let replica = LocalReplica { volume, status, group, arbiter };
    let subject = group.map_or("", |group| &group.name);
    concerns.extend(replica.concern().map(|text| Reason::Replica.of(subject, text)));
    concerns.extend(volume.usage_concern().map(|text| Reason::VolumeUsage.of(&volume.name, text)));
    notes.extend(replica.note());
}

impl Volume {
    /// How much was written to this replica alone, and since when.
    #[must_use]
    pub fn generation(&self) -> String {
        let since = match self.apart_ms {
            Some(apart) => format!("in the last {}", span(apart)),
            None => "since before its node booted".to_owned(),
        };
        format!("up to {} changed {since}", Bytes(self.differing))
    }

    /// A warning if the volume is nearly full, or its file system has errors. Only the node that
    /// has mounted the volume can know this.
    #[must_use]
    pub fn usage_concern(&self) -> Option<String> {
        let name = &self.name;
        let used = self.used_percent?;
        if used >= io::FileSystemUsage::FULL {
            let free = Bytes(self.free?);
            return Some(format!(
                "{name} is {used} % full, {free} free: delete data, or enlarge its disks and run `kodo volume {name} grow`"
            ));
        }
        (self.file_system_errors > 0).then(|| {
            format!("the file system of {name} has recorded errors: run `kodo volume {name} repair`, or its next mount needs time for a full check")
        })
    }
}

/// A volume on the node that answers.
struct LocalReplica<'a> {
    volume: &'a Volume,
    status: &'a Status,
    group: Option<&'a Group>,
    /// The machine that keeps its record.
    arbiter: &'static str,
}

impl LocalReplica<'_> {
    /// Why it needs an operator, or would not survive the next fault.
    fn concern(&self) -> Option<String> {
        let LocalReplica { volume, arbiter, .. } = self;
        let name = &volume.name;
        let node = &self.status.node;
        if let Some(text) = &volume.problem {
            return Some(format!("{name} on {node}: {text}"));
        }
        let discard = format!("`kodo volume {name} discard NODE` names the replica to overwrite");
        Some(match (volume.copy, volume.resync) {
            _ if volume.diverged => self.describe_divergence(&discard),
            _ if volume.stalled && !volume.frozen => format!(
                "{name} on {node} waits for a disk that does not answer: check the storage of both nodes"
            ),
            (CopyState::InSync, None) if volume.differing > 0 => {
                format!("the replicas of {name} differ in {}. {discard}", Bytes(volume.differing))
            }
            (CopyState::InSync | CopyState::Unknown, _) => match volume.record? {
                RecordState::NotYet => format!(
                    "{arbiter} has not yet recorded that both replicas of {name} are current"
                ),
                RecordState::Failing => format!(
                    "the witness cannot write to its state directory, so {name} would not survive the failure of a node: see the witness's log"
                ),
                _ => return None,
            },
            (CopyState::Alone, None) if volume.contested => format!(
                "{name} runs degraded on {node}: a comparison found differences, so no resync \
                 starts by itself. {discard}"
            ),
            (CopyState::Alone, Some(progress)) => {
                format!("{name} is being copied from {node} to the other node: {progress}")
            }
            (_, Some(progress)) => format!("{name} is being copied to {node}: {progress}"),
            (CopyState::Alone, None) if volume.risk == Some(ReplicaRisk::Unrecorded) => format!(
                "the replica of {name} on {node} is the only current one, and {arbiter} has not \
                 recorded that: boot the other node only while {node} runs, or it may serve old data"
            ),
            (CopyState::Alone, None) => format!(
                "the replica of {name} on {node} is the only current one: the other replica is not connected"
            ),
            (CopyState::Unsure, None) if volume.kind == VolumeKind::Synced => {
                format!("{name} on {node} is not in sync with the other nodes: see its log")
            }
            (CopyState::Unsure, None) => self.describe_disconnected(),
            (CopyState::Unusable, None) if volume.kind == VolumeKind::Shared => {
                format!("{node} cannot use the shared disk of {name}: see its log")
            }
            (CopyState::Unusable, None) => {
                format!("{node} has no usable replica of {name}: see its log")
            }
        })
    }

    /// The sentence for a complete replica that has lost the other one.
    fn describe_disconnected(&self) -> String {
        let LocalReplica { volume, arbiter, .. } = self;
        let name = &volume.name;
        let node = &self.status.node;
        let vouch = format!("`kodo volume {name} vouch {node}`");
        let what = if volume.frozen && volume.mounted {
            format!("writes to {name} are paused on {node}")
        } else {
            format!("{node} cannot serve {name}")
        };
        match volume.risk {
            Some(ReplicaRisk::AwaitsTakeover) if volume.frozen => {
                format!(
                    "{what}: the other replica is unreachable, and its node may still take over"
                )
            }
            Some(ReplicaRisk::AwaitsTakeover) => format!(
                "the replica of {name} on {node} is current, but the other replica is not connected"
            ),
            Some(ReplicaRisk::AwaitsArbiter)
                if volume.peer.as_ref().is_some_and(|peer| !self.status.is_dead(peer)) =>
            {
                format!("{what} until {arbiter} answers, or the replicas are connected again")
            }
            Some(ReplicaRisk::AwaitsArbiter) => format!(
                "{what} until {arbiter} or the other node answers: bring either of them back. Only \
                 if both are off for good, {vouch}"
            ),
            Some(ReplicaRisk::LeftBehind) => format!(
                "the replica of {name} on {node} is outdated, because the other node was allowed to \
                 run degraded: boot or reconnect that node. Only if its disk is lost, {vouch}"
            ),
            _ => format!(
                "{node} does not know whether its replica of {name} is current: boot or reconnect \
                 the other node, which may be serving; only if that is off for good, {vouch}"
            ),
        }
    }

    /// The sentence for diverged replicas. It advises keeping the replica that serves, which has
    /// the clients' newest writes, whatever the figures suggest.
    fn describe_divergence(&self, discard: &str) -> String {
        let name = &self.volume.name;
        let node = &self.status.node;
        let advice = self.group.and_then(|group| {
            let holder = group.holder.as_ref()?;
            let other = if holder == node { self.volume.peer.as_ref()? } else { node };
            Some(format!(
                "{holder} serves its replica; to keep that one, run `kodo volume {name} discard {other}`"
            ))
        });
        format!(
            "the replicas of {name} have diverged (split brain); on {node} {}. {}",
            self.volume.generation(),
            advice.as_deref().unwrap_or(discard)
        )
    }

    /// A note if the volume may have to wait for both nodes after a power loss.
    fn note(&self) -> Option<String> {
        let LocalReplica { volume, status, arbiter, .. } = self;
        let name = &volume.name;
        let this_node = &status.node;
        let has_no_partition =
            status.nodes.iter().any(|node| node.name == *this_node && node.disk == Disk::None);
        let why = match volume.record? {
            RecordState::OlderRelease => {
                format!("{arbiter} or the other node runs an older release")
            }
            RecordState::InMemory if status.witness.is_some() => {
                "the witness has no usable state directory (see its log)".to_owned()
            }
            RecordState::InMemory => format!("{arbiter} has no state partition"),
            RecordState::OnDisk if has_no_partition => {
                format!("{this_node} has no state partition")
            }
            _ => return None,
        };
        Some(format!("{why}, so after a power loss {name} may wait for both nodes"))
    }
}
