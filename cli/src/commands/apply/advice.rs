//! What remains to be done after a change.

use std::fmt::Write as _;
use std::path::Path;

use kodo_api as api;
use kodo_api::{FileRead, KeyStep};
use kodo_config::Cluster;
use kodo_config::words::and;

use super::storage::StorageReport;
use crate::cluster::nodes::Nodes;

/// Remarks after a successful switch.
pub(super) fn closing_advice(
    file: &Path,
    stored: &StorageReport<'_>,
    step: Option<KeyStep>,
    nodes: &Nodes,
) -> String {
    let file = file.display();
    let images = format!("`kodo image --cluster {file} --out DIR`");
    let mut text = format!("\nEvery node that answers runs {file}.\n");
    text += &stored.describe();
    let shared = nodes.share_changes();
    text += &match (stored.is_everywhere(), step) {
        (true, Some(KeyStep::Remove)) => format!(
            "The images still have the old key, and a node that cannot read its state partition \
             returns to it: build a new image ({images}), and install it with `kodo update`.\n"
        ),
        (true, _) => String::new(),
        (false, Some(KeyStep::Add | KeyStep::Swap)) => format!(
            "Unless the images have both keys, put images of {file} in place before the next step \
             ({images}): a node that boots with only the old key does not get the new one from the \
             others.\n"
        ),
        (false, Some(KeyStep::Remove)) => format!(
            "Put images of {file} in place now ({images}): a node that boots an image with the old \
             key cannot join the cluster, and cannot be given this file.\n"
        ),
        (false, _) if shared => format!(
            "A node that boots gets it from the others. Unless one of them has kept it, a power loss \
             of all nodes undoes it: build and install images of it ({images}).\n"
        ),
        (false, _) => format!(
            "A node that boots runs the file of its image again: put images of {file} in place before \
             the next boot ({images}), or apply it again after it.\n"
        ),
    };
    if !nodes.missing.is_empty() {
        let missing = and(&nodes.missing);
        let _ = if !shared {
            writeln!(
                text,
                "{missing}: comes back with the file of its image; then apply {file} again."
            )
        } else if step.is_some() {
            writeln!(
                text,
                "{missing}: apply {file} again when it is back, before any further step."
            )
        } else {
            writeln!(text, "{missing}: gets it from the others when it is back.")
        };
    }
    text + match step {
        Some(KeyStep::Add) => {
            "Keys, step 1 of 3 is done: both are accepted, the old one signs. Next: swap the two lines \
             of the key file, and apply again.\n"
        }
        Some(KeyStep::Swap) => {
            "Keys, step 2 of 3 is done: the new one signs. Next: delete the second line of the key \
             file, the old key, and apply again.\n"
        }
        Some(KeyStep::Remove) => {
            "Keys, step 3 of 3 is done: no running node accepts the old one any more.\n"
        }
        Some(KeyStep::Unknown) | None => "",
    }
}

/// The step of a key rotation that the file makes. Releases before 0.2.0 only name the changed key.
/// That is enough to recognise the last step, after which old images are useless.
pub(super) fn key_step(cluster: &Cluster, verdicts: &[FileRead]) -> Option<KeyStep> {
    let is_key = |change: &api::Change| change.table == "cluster" && change.key == "key";
    let is_last =
        cluster.keys.len() == 1 && verdicts.iter().any(|verdict| verdict.has_change(is_key));
    verdicts.iter().find_map(|verdict| verdict.key_step).or(is_last.then_some(KeyStep::Remove))
}
