//! Makes sure that each node's routers accept its changed BGP settings.
//!
//! A node that stages a file tries its peers, and goes back to the old ones by itself if they fail.

use std::time::Instant;

use itertools::Itertools as _;
use kodo_api::{self as api, FileRead, PEERING_TRIAL, PeeringTrial, TrialState};

use super::Apply;
use crate::cluster::client::RequestError;
use crate::cluster::nodes::ReachableNode;
use crate::commands::apply::requests::retry;
use crate::error::Error;
use crate::output::terminal::say;
use crate::wait;

/// Runs a trial of the new BGP settings on each node whose settings change: one node at a time, and
/// the active nodes last. `verdicts` has each node's list of changes.
pub(super) fn try_out(
    args: &Apply,
    nodes: &[ReachableNode],
    verdicts: &[FileRead],
    sealed: &[u8],
    hash: &str,
) -> Result<(), Error> {
    let has_changes = |(node, verdict): &(&ReachableNode, &FileRead)| {
        !node.status.bgp.is_empty()
            && verdict.has_change(|change| match (&*change.table, &*change.key) {
                ("node", "bgp") => change.name == node.name,
                place => place == ("vip", "peers"),
            })
    };
    let is_active = |node: &&ReachableNode| {
        node.status.groups.iter().any(|group| group.holder.as_ref() == Some(&node.name))
    };
    let mut changed = nodes
        .iter()
        .zip(verdicts)
        .filter(has_changes)
        .map(|(node, _)| node)
        .sorted_by_key(is_active);
    changed.try_for_each(|node| try_on(args, node, sealed, hash))
}

/// Starts the trial on one node and waits for the result. A node that runs no trial only causes a
/// warning.
fn try_on(args: &Apply, node: &ReachableNode, sealed: &[u8], hash: &str) -> Result<(), Error> {
    let name = &node.name;
    say(&format!(
        "{name}: trying the BGP peers, for up to {} s; changed sessions restart\n",
        PEERING_TRIAL.as_secs()
    ));
    retry(|| node.client.post::<FileRead>(api::FILE, sealed))?;
    let begun = Instant::now();
    let mut has_begun = false;
    let ended = wait::until(3 * PEERING_TRIAL, || {
        match node.client.status().map(|status| status.bgp_trial.filter(|trial| trial.file == hash))
        {
            Ok(Some(PeeringTrial { state: TrialState::Running, .. })) => has_begun = true,
            Ok(Some(PeeringTrial { state: TrialState::Passed, down, .. })) => {
                down.iter()
                    .flat_map(api::Peering::problem)
                    .for_each(|why| eprintln!("kodo: warning: {name}: {why}"));
                return Ok(Ok(()));
            }
            // Before this trial has begun, that is the result of an earlier one.
            Ok(Some(PeeringTrial { down, .. })) if has_begun => {
                let problems = down.iter().flat_map(api::Peering::problem).join("\n  ");
                return Ok(Err(Error::refused(format!("the routers do not accept {name} with the new settings, so the change was undone\n  {problems}")).hint("correct the file, or change the router first")));
            }
            Ok(None) if !has_begun && begun.elapsed() > PEERING_TRIAL / 2 => {
                return Ok(args.warn_skipped(&format!(
                    "the peers were not tried: {name} runs an earlier release, or its bgp process is down"
                )));
            }
            Ok(_) | Err(RequestError::Unreachable(_) | RequestError::Uncertain(..)) => {}
            Err(failure) => return Ok(Err(failure.into())),
        }
        Err(wait::QUIETLY)
    });
    ended.map_err(|_| {
        Error::unknown(format!("{name} has not reported the result of the trial")).hint("kodo log")
    })?
}
