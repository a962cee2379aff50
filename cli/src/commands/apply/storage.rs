//! Reports whether a change survives a power loss of all nodes, as the nodes confirm it.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use kodo_api::{Applied, Status, Storage};
use kodo_config::words::and;

use crate::cluster::client::Failure;
use crate::cluster::nodes::Node;
use crate::error::Error;
use crate::wait;

/// Time without progress after which a node is not waited for. It reports a hanging disk sooner.
const TIMEOUT: Duration = Duration::from_secs(45);
/// Progress is shown only once a write has taken this long.
const USUAL_WRITE: Duration = Duration::from_secs(2);

/// What is known of the change on one node's state partition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kept {
    Yes,
    NoPartition,
    Failed(String),
    /// The node is still writing, or does not answer.
    Unknown,
    /// The node cannot report it: it runs an earlier release, or has revoked the token.
    Unreported,
}

impl Kept {
    fn of(applied: Option<&Applied>) -> Kept {
        applied.map_or(Kept::Unreported, |applied| match applied.storage {
            Storage::Stored => Kept::Yes,
            Storage::None => Kept::NoPartition,
            Storage::Failed => Kept::Failed(applied.storage_error.clone()),
            Storage::Writing => Kept::Unknown,
        })
    }
}

pub(super) fn applied(status: &Status) -> Option<&Applied> {
    status.active.as_ref()?.applied.as_ref()
}

/// What the nodes report about their state partitions.
pub(super) struct Stored<'a>(Vec<(&'a str, Kept)>);

impl<'a> Stored<'a> {
    /// The state when the nodes were found.
    pub(super) fn before(nodes: &'a [Node]) -> Stored<'a> {
        Stored(
            nodes
                .iter()
                .map(|node| (node.name.as_str(), Kept::of(applied(&node.status))))
                .collect(),
        )
    }

    /// Waits until the nodes have written the change, for as long as they make progress.
    pub(super) fn awaited(nodes: &'a [Node]) -> Stored<'a> {
        Stored(nodes.iter().map(|node| (node.name.as_str(), await_write(node))).collect())
    }

    fn nodes(&self, kept: &Kept) -> Vec<&str> {
        self.0.iter().filter(|(_, state)| state == kept).map(|(name, _)| *name).collect()
    }

    pub(super) fn is_everywhere(&self) -> bool {
        self.nodes(&Kept::Yes).len() == self.0.len()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.iter().any(|(_, state)| matches!(state, Kept::Failed(_)))
    }

    pub(super) fn is_unknown(&self) -> bool {
        !self.nodes(&Kept::Unknown).is_empty()
    }

    /// One line for each state that some node is in.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for (kept, before, after) in [
            (Kept::Yes, "Kept through a power loss on", "."),
            (Kept::NoPartition, "NOT kept through a power loss on", ": no state partition."),
            (Kept::Unknown, "NOT confirmed as kept on", ": no progress, or no answer."),
            (Kept::Unreported, "Not confirmed as kept through a power loss on", "."),
        ] {
            let nodes = self.nodes(&kept);
            if !nodes.is_empty() {
                let _ = writeln!(text, "{before} {}{after}", and(&nodes));
            }
        }
        for (name, kept) in &self.0 {
            if let Kept::Failed(why) = kept {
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

fn await_write(node: &Node) -> Kept {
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
                applied => return Ok(Kept::of(applied)),
            },
            Err(Failure::Unauthorised(..)) => return Ok(Kept::Unreported),
            Err(_) => {}
        }
        if advanced_at.elapsed() >= TIMEOUT {
            Ok(Kept::Unknown)
        } else if begun.elapsed() < USUAL_WRITE {
            Err(wait::QUIETLY)
        } else {
            Err(format!("{} is writing its state partition", node.name))
        }
    });
    written.unwrap_or(Kept::Unknown)
}
