//! Rollbacks, and whether a node works with its image.

use crate::{BarCause, ClusterRole, GroupState, Rollback, Slots, Status};

impl Slots {
    /// One problem for each rollback.
    pub fn concerns(&self) -> impl Iterator<Item = crate::Problem> {
        self.rollbacks.iter().map(|Rollback { node, image, reason, .. }| {
            let text = format!(
                "{node} rolled back from image {image}: {reason}; `kodo update` installs a \
                 corrected image, `kodo update --clear` dismisses this"
            );
            crate::Reason::Rollback.of("", text).at(node)
        })
    }
}

/// Why a node does not work with the image that it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageDefect {
    /// It is not a cluster member.
    NoMember,
    /// It does not reach the clients' network.
    NoNetwork,
    /// The watchdog driver that the cluster file names has found no device.
    NoWatchdog,
    /// This group failed on it.
    Failed(String),
    /// This group is starting, stopping or blocked on it.
    Unsettled(String, GroupState),
}

impl ImageDefect {
    /// The worst defect of the node that reports this status. An image on trial is judged by this.
    #[must_use]
    pub fn of(status: &Status) -> Option<ImageDefect> {
        let failed = status
            .groups
            .iter()
            .find(|group| matches!(group.barred, Some(bar) if bar.by == BarCause::Failure));
        let unsettled = |state| !matches!(state, GroupState::Stopped | GroupState::Started);
        let unsettled = status.groups.iter().find(|group| unsettled(group.state));
        let member = matches!(status.role, ClusterRole::Standby | ClusterRole::Active);
        let waits = status.image.as_ref().is_some_and(|image| image.awaits_peers);
        match (failed, unsettled) {
            (Some(group), _) => Some(ImageDefect::Failed(group.name.clone())),
            _ if !status.reachable => Some(ImageDefect::NoNetwork),
            _ if waits => None,
            _ if !member => Some(ImageDefect::NoMember),
            (None, group) => {
                group.map(|group| ImageDefect::Unsettled(group.name.clone(), group.state))
            }
        }
    }
}

impl std::fmt::Display for ImageDefect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ImageDefect::NoMember => f.write_str("it is not a cluster member"),
            ImageDefect::NoNetwork => f.write_str("it does not reach the public network"),
            ImageDefect::NoWatchdog => {
                f.write_str("the `driver` of `[watchdog]` finds no device there")
            }
            ImageDefect::Failed(group) => write!(f, "{group} failed there"),
            ImageDefect::Unsettled(group, state) => write!(f, "{group} is {} there", state.word()),
        }
    }
}
