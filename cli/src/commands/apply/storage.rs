//! Reports whether a change survives a power loss of all nodes, as the nodes confirm it.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use kodo_api::{Applied, Status, Storage};
use kodo_config::words::and;

use crate::cluster::client::RequestError;
use crate::cluster::nodes::ReachableNode;
use crate::error::Error;
use crate::wait;

/// Time without progress after which a node is not waited for. It reports a hanging disk sooner.
const TIMEOUT: Duration = Duration::from_secs(45);
/// Progress is shown only once a write has taken this long.
const USUAL_WRITE: Duration = Duration::from_secs(2);

/// What is known of the change on one node's state partition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum StorageState {
    Stored,
    NoPartition,
    Failed(String),
    /// The node is still writing, or does not answer.
    Unknown,
    /// The node cannot report it: it runs an earlier release, or has revoked the token.
    Unreported,
}

impl StorageState {
    fn of(applied: Option<&Applied>) -> StorageState {
        applied.map_or(StorageState::Unreported, |applied| match applied.storage {
            Storage::Stored => StorageState::Stored,
            Storage::None => StorageState::NoPartition,
            Storage::Failed => StorageState::Failed(applied.storage_error.clone()),
            Storage::Writing => StorageState::Unknown,
        })
    }
}

/// The state of the applied configuration on a node. `None` from an earlier release.
pub(super) fn applied(status: &Status) -> Option<&Applied> {
    status.active.as_ref()?.applied.as_ref()
}

/// What the nodes report about their state partitions.
pub(super) struct StorageReport<'a>(Vec<(&'a str, StorageState)>);

impl<'a> StorageReport<'a> {
    /// The state when the nodes were found.
    pub(super) fn before(nodes: &'a [ReachableNode]) -> StorageReport<'a> {
        StorageReport(
            nodes
                .iter()
                .map(|node| (node.name.as_str(), StorageState::of(applied(&node.status))))
                .collect(),
        )
    }

    /// Waits until the nodes have written the change, for as long as they make progress.
    pub(super) fn await_writes(nodes: &'a [ReachableNode]) -> StorageReport<'a> {
        StorageReport(nodes.iter().map(|node| (node.name.as_str(), await_write(node))).collect())
    }

    fn nodes(&self, kept: &StorageState) -> Vec<&str> {
        self.0.iter().filter(|(_, state)| state == kept).map(|(name, _)| *name).collect()
    }

    pub(super) fn is_everywhere(&self) -> bool {
        self.nodes(&StorageState::Stored).len() == self.0.len()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.iter().any(|(_, state)| matches!(state, StorageState::Failed(_)))
    }

    pub(super) fn is_unknown(&self) -> bool {
        !self.nodes(&StorageState::Unknown).is_empty()
    }

    /// One line for each state that some node is in.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for (kept, before, after) in [
            (StorageState::Stored, "Kept through a power loss on", "."),
            (
                StorageState::NoPartition,
                "NOT kept through a power loss on",
                ": no state partition.",
            ),
            (StorageState::Unknown, "NOT confirmed as kept on", ": no progress, or no answer."),
            (StorageState::Unreported, "Not confirmed as kept through a power loss on", "."),
        ] {
            let nodes = self.nodes(&kept);
            if !nodes.is_empty() {
                let _ = writeln!(text, "{before} {}{after}", and(&nodes));
            }
        }
        for (name, kept) in &self.0 {
            if let StorageState::Failed(why) = kept {
                let _ = writeln!(text, "NOT kept through a power loss on {name}: {why}.");
            }
        }
        text
    }

    /// The command's result. A node without a state partition is not an error: it was set up that
    /// way.
    ///
    /// # Errors
    /// If a state partition lacks the change, or may lack it.
    pub(super) fn result(&self) -> Result<(), Error> {
        let hint = "kodo status; correct what it reports, and run this command again";
        if self.has_failed() {
            Err(Error::refused("the change is active, but a state partition does not keep it")
                .hint(hint))
        } else if self.is_unknown() {
            Err(Error::unknown(
                "the change is active, but a node has not confirmed that it is stored",
            )
            .hint(hint))
        } else {
            Ok(())
        }
    }
}

/// Polls a node until it has written the change, or has made no progress for `TIMEOUT`.
fn await_write(node: &ReachableNode) -> StorageState {
    let begun = Instant::now();
    let mut bytes = 0;
    let mut advanced_at = begun;
    let written = wait::until(Duration::MAX, || {
        match node.client.status() {
            Ok(status) => match applied(&status) {
                Some(&Applied { storage: Storage::Writing, progress: now, .. }) => {
                    if std::mem::replace(&mut bytes, now) != now {
                        advanced_at = Instant::now();
                    }
                }
                applied => return Ok(StorageState::of(applied)),
            },
            Err(RequestError::Unauthorised(..)) => return Ok(StorageState::Unreported),
            Err(_) => {}
        }
        if advanced_at.elapsed() >= TIMEOUT {
            Ok(StorageState::Unknown)
        } else if begun.elapsed() < USUAL_WRITE {
            Err(wait::QUIETLY)
        } else {
            Err(format!("{} is writing its state partition", node.name))
        }
    });
    written.unwrap_or(StorageState::Unknown)
}
