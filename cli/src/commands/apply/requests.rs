//! Sends a change to the nodes, and reads their answers.

use std::fmt::Write as _;
use std::thread::sleep;
use std::time::Instant;

use kodo_api as api;
use kodo_api::{FileRead, Install, Status};

use super::storage::applied;
use crate::cluster::client::RequestError;
use crate::cluster::nodes::ReachableNode;
use crate::error::Error;
use crate::output::terminal::say;
use crate::wait;

/// Tries for a request that a busy node does not answer in time.
const TRIES: usize = 5;

/// Whether a node has installed the files of its active change. An earlier release does at once.
pub(super) fn install_state(status: &Status) -> Install {
    applied(status).map_or(Install::Done, |applied| applied.install)
}

/// Whether any node reports a change of `service` that satisfies `predicate`.
pub(super) fn service_has_change(
    verdicts: &[FileRead],
    service: &str,
    predicate: fn(&api::Change) -> bool,
) -> bool {
    verdicts.iter().any(|verdict| {
        verdict.has_change(|change| {
            change.table == "service" && change.name == service && predicate(change)
        })
    })
}

/// Whether a change makes a new version of a service: it needs a restart or alters the health
/// check.
pub(super) fn is_new_version(change: &api::Change) -> bool {
    change.cost == api::Cost::Restart || change.key == "probe"
}

/// The nodes' task with a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ApplyStep {
    /// Report the differences.
    Compare,
    /// Store it until all nodes switch together.
    Stage,
    /// Take only the services' files from it, because the nodes run this cluster file already.
    Serve,
}

/// Sends the file to every node and shows each verdict. Fails when a node refuses it.
pub(super) fn send_to_all(
    nodes: &[ReachableNode],
    sealed: &[u8],
    step: ApplyStep,
) -> Result<Vec<FileRead>, Error> {
    let stage = step != ApplyStep::Compare;
    let path = if stage { api::FILE } else { api::FILE_DIFF };
    let mut verdicts = Vec::new();
    let mut refusals = String::new();
    let mut has_silent_node = false;
    for node in nodes {
        match retry(|| node.client.post::<FileRead>(path, sealed)) {
            Ok(verdict) => {
                if stage {
                    say(&format!("{}: accepted\n", node.name));
                }
                verdicts.push(verdict);
            }
            Err(RequestError::Refused(_, error)) => {
                let _ = writeln!(refusals, "{} refuses the file: {}", node.name, error.error);
                // Another command may be on its way through the nodes.
                if stage {
                    break;
                }
            }
            Err(failure) => {
                has_silent_node = true;
                let _ = writeln!(refusals, "{}: {failure}", node.name);
            }
        }
    }
    if refusals.is_empty() {
        return Ok(verdicts);
    }
    refusals.push_str(if step == ApplyStep::Serve && !verdicts.is_empty() {
        "The others serve the new files. Apply it again."
    } else {
        "Nothing was changed anywhere."
    });
    Err(if has_silent_node { Error::unknown(refusals) } else { Error::refused(refusals) })
}

/// Repeats a request while the node reads another file or restarts its API.
pub(super) fn retry<T>(
    mut ask: impl FnMut() -> Result<T, RequestError>,
) -> Result<T, RequestError> {
    let deadline = Instant::now() + api::MOST_EXTRA_TIME;
    let mut tries = 1;
    loop {
        match ask() {
            Err(RequestError::Unreachable(_) | RequestError::Uncertain(..)) if tries < TRIES => {
                tries += 1;
            }
            Err(RequestError::Refused(_, error))
                if error.is_busy() && Instant::now() < deadline => {}
            answer => return answer,
        }
        sleep(wait::LONGEST_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::client::ApiAddress;

    #[test]
    fn node_that_reads_another_file_is_asked_until_it_is_done() {
        let busy = |_| {
            RequestError::Refused(
                ApiAddress::parse("node1").unwrap(),
                api::FileRefused::Busy.into(),
            )
        };
        let mut refusals = (0..TRIES).map(busy);
        assert!(retry(|| refusals.next().map_or(Ok(()), Err)).is_ok());
    }
}
