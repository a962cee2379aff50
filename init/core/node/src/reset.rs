//! The cause of a reset, which the other nodes log: this node has no time to store it.

use core::fmt;

use kodo_engine::surface::{Level, ResetReason};
use kodo_engine::{BootId, NodeId};
use kodo_netstack::Transmit;
use serde::{Deserialize, Serialize};

use crate::config::PathEndpoint;
use crate::fact::{EventKind, LogClass};
use crate::io::{Drill, Port};
use crate::node::Node;

/// Why a node is about to reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResetCause {
    /// It resets itself.
    Fatal(ResetReason),
    /// An operator has ordered this fault.
    Drill(Drill),
}

impl Node {
    /// Builds the frames that report `cause` to the other nodes, each with the port to send it on.
    /// Serial lines are left out, because they are too slow.
    pub fn reset_notices(
        &mut self,
        cause: ResetCause,
    ) -> impl Iterator<Item = (Port, impl core::ops::Deref<Target = [u8]>)> {
        let notice = self.engine.seal_notice(&cause);
        for wire in
            self.config.paths.iter().flatten().filter(|wire| matches!(wire, PathEndpoint::Port(_)))
        {
            self.netstack.send(self.now, *wire, &notice);
        }
        core::iter::from_fn(|| self.netstack.poll_transmit()).filter_map(
            |transmit| match transmit {
                Transmit::Port(port, frame) => Some((port, frame)),
                Transmit::Line(..) => None,
            },
        )
    }

    /// Logs the notice of another node, once.
    pub(crate) fn log_reset_notice(&mut self, (node, boot, cause): (NodeId, BootId, ResetCause)) {
        if self.announced_resets[node.index()].replace(boot) != Some(boot) {
            let name = &self.config.engine.nodes[node.index()];
            let class = LogClass::new(Level::Warn, EventKind::ResetAnnounced, "").at(name);
            self.log.write(self.now, class, format_args!("{name} announced its reset: {cause}"));
        }
    }
}

impl fmt::Display for ResetCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ResetCause::Fatal(fatal) => f.write_str(fatal_text(*fatal)),
            ResetCause::Drill(drill) => write!(f, "an operator's drill {drill}"),
        }
    }
}

/// The text of a fatal reason.
fn fatal_text(fatal: ResetReason) -> &'static str {
    match fatal {
        ResetReason::StopFailed => "a VIP, service or volume could not be stopped in time",
        ResetReason::ReleaseOverdue => {
            "the lease ended, and its resources were not released in time"
        }
        ResetReason::HelperLost => "a privileged helper died",
        ResetReason::DiskLost => "the disk of a volume in use failed, or was taken away",
        ResetReason::VolumeFrozen => {
            "a volume with paused writes had to be given up, and could not be unmounted"
        }
        ResetReason::RequestLost => {
            "DRBD lost a flush request, so a volume hung; no acknowledged write is lost"
        }
        ResetReason::Drill => "an operator's drill",
    }
}
