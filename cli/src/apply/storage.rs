//! Reports whether an update survives a power loss of all nodes, as the nodes confirm it.

use std::fmt::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_api::{Applied, Storage};
use kodo_config::words::and;

use super::LOOK;
use super::nodes::Node;

/// Time for a node to write a small update.
const PATIENCE: Duration = Duration::from_secs(20);
/// Bytes that a slow USB drive writes in a second.
const SLOWEST: u64 = 1 << 20;

/// What the nodes report about their state partitions. `None` for one that does not report it.
pub(super) struct Stored<'a>(Vec<(&'a str, Option<Applied>)>);

impl<'a> Stored<'a> {
    /// The state when the nodes were found.
    pub(super) fn before(nodes: &'a [Node]) -> Stored<'a> {
        let applied = |node: &Node| node.status.active.as_ref()?.applied.clone();
        Stored(nodes.iter().map(|node| (node.name.as_str(), applied(node))).collect())
    }

    /// Waits until the nodes have written an update with this many bytes of files.
    pub(super) fn awaited(nodes: &'a [Node], bytes: u64) -> Stored<'a> {
        let deadline = Instant::now() + PATIENCE + Duration::from_secs(bytes / SLOWEST);
        let wait = |node: &Node| loop {
            let status = super::patiently(|| node.client.status());
            match status.ok()?.active?.applied? {
                applied if applied.storage != Storage::Writing || Instant::now() >= deadline => {
                    return Some(applied);
                }
                _ => sleep(LOOK),
            }
        };
        Stored(nodes.iter().map(|node| (node.name.as_str(), wait(node))).collect())
    }

    fn nodes(&self, storage: Option<Storage>) -> Vec<&str> {
        let all = self.0.iter().filter(|(_, it)| it.as_ref().map(|it| it.storage) == storage);
        all.map(|(name, _)| *name).collect()
    }

    pub(super) fn is_everywhere(&self) -> bool {
        self.nodes(Some(Storage::Stored)).len() == self.0.len()
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.nodes(Some(Storage::Failed)).is_empty()
    }

    /// One line for each state that some node is in.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for (storage, before, after) in [
            (Some(Storage::Stored), "Kept through a power loss on", "."),
            (Some(Storage::None), "NOT kept through a power loss on", ": no state partition."),
            (
                Some(Storage::Writing),
                "NOT kept yet on",
                ": the disk is slow or hangs; see `kodo status`.",
            ),
            (None, "Not confirmed as kept through a power loss on", "."),
        ] {
            let nodes = self.nodes(storage);
            if !nodes.is_empty() {
                let _ = writeln!(text, "{before} {}{after}", and(&nodes));
            }
        }
        for (name, applied) in &self.0 {
            if let Some(Applied { storage: Storage::Failed, storage_error, .. }) = applied {
                let _ = writeln!(text, "NOT kept through a power loss on {name}: {storage_error}.");
            }
        }
        text
    }
}
