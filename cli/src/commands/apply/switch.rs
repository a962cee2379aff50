//! Makes a change active on all nodes, or on none.

use std::time::Duration;

use kodo_api::{ErrorCode, Install, OperatorCommand, Status, View};
use kodo_config::Cluster;
use kodo_config::words::and;

use super::comparison::Comparison;
use super::delivery::Delivery;
use super::requests::{ApplyStep, install_state, send_to_all};
use super::{Apply, lockout, peers};
use crate::cluster::client::{Login, RequestError};
use crate::cluster::nodes::ReachableNode;
use crate::error::Error;
use crate::output::terminal::say;
use crate::wait;

/// Time for the nodes to agree, which takes seconds, in addition to the time that groups need to
/// stop.
const AGREEMENT_TIME: Duration = Duration::from_secs(30);

/// Returns when every node runs the change. `on_interrupt` gets the state in which Ctrl-C would
/// leave the cluster from then on.
pub(super) fn run(
    args: &Apply,
    comparison: &Comparison<'_>,
    login: &Login,
    on_interrupt: impl Fn(&'static str),
) -> Result<(), Error> {
    let Comparison { cluster, nodes, sealed, hash, .. } = comparison;
    let restarted = comparison.restarted();
    let delivery = Delivery {
        args,
        nodes: &nodes.found,
        key: &comparison.key,
        active_key: comparison.active_key.as_ref(),
        cluster,
        served: comparison.served,
        deploys: &comparison.deploys,
        verdicts: &comparison.verdicts,
        restarted: &restarted,
    };
    let cancel = || {
        if nodes.accept_manifests() {
            delivery.cancel();
        }
    };
    on_interrupt(
        "Nothing was applied. A node that is trying the change undoes it within a minute.",
    );
    try_out(comparison, &delivery, login).map_err(note_not_applied).inspect_err(|_| cancel())?;

    on_interrupt("The change may be active already. Run the same command again to finish it.");
    // If only the services' files differ, the nodes serve them at once and need no agreement.
    let behind = || nodes.found.iter().filter(|node| node.status.file != *hash);
    let has_new_file = behind().next().is_some();
    let step = if has_new_file { ApplyStep::Stage } else { ApplyStep::Serve };
    send_to_all(&nodes.found, sealed, step).inspect_err(|_| cancel())?;
    if !nodes.accept_manifests()
        && nodes.found.iter().any(|node| !comparison.has_files(&node.status))
    {
        say("The new `files` were not tested: a node runs an earlier release.\n");
    }
    if has_new_file {
        // A node that runs the file already refuses the command while a member runs another one.
        let receiver = behind().find(|node| node.status.view.is_some()).unwrap_or(&nodes.found[0]);
        let view_has_file = nodes.found.iter().any(|node| {
            let is_member = |view: &View| view.members.contains(&node.status.node);
            node.status.file == *hash && receiver.status.view.as_ref().is_none_or(is_member)
        });
        match receiver.client.order(&OperatorCommand::Adopt { hash: hash.clone() }) {
            // The command may have arrived. The nodes' status shows whether it did.
            Ok(_) | Err(RequestError::Uncertain(..)) => {}
            // If the view runs the file already, each node switches as soon as it has staged it.
            Err(RequestError::Refused(_, error))
                if error.code == Some(ErrorCode::FilesDiffer) && view_has_file => {}
            Err(RequestError::Refused(place, error)) => {
                cancel();
                let text = format!("{place} refused: {}; nothing was changed", error.error);
                return Err(Error::refused(text).hint(error.hint));
            }
            Err(failure) => return Err(failure.into()),
        }
    }
    await_switch(comparison)
}

/// Has the nodes try the services' files, the BGP peers and the packet filter.
fn try_out(
    comparison: &Comparison<'_>,
    delivery: &Delivery<'_>,
    login: &Login,
) -> Result<(), Error> {
    let Comparison { cluster, nodes, sealed, hash, verdicts, .. } = comparison;
    let mut tried = Vec::new();
    if nodes.accept_manifests() {
        delivery.prepare(sealed, &mut tried)?;
    }
    peers::try_out(delivery.args, &nodes.found, verdicts, sealed, hash)?;
    if cluster.filter.is_some() {
        for node in nodes.found.iter().filter(|node| node.status.file != *hash) {
            lockout::check_still_reachable(node, login, sealed, hash)?;
        }
    }
    delivery.confirm(&tried)
}

/// Adds to an error before the switch that the cluster is as it was.
fn note_not_applied(error: Error) -> Error {
    error.followed_by("The change was not applied: all nodes keep their previous files.")
}

/// How long the switch may take. Services that the new file changes must stop first.
fn time_limit(cluster: &Cluster) -> Duration {
    let stops = cluster.services.iter().map(|service| service.stop_timeout);
    AGREEMENT_TIME + stops.sum::<Duration>()
}

/// Waits until every node runs the change. If that lacks the operator's token, a node that refuses
/// the token has switched, because it accepted the token until then.
fn await_switch(comparison: &Comparison<'_>) -> Result<(), Error> {
    let nodes = &comparison.nodes.found;
    let number = |status: &Status| status.active.as_ref().map(|active| active.number);
    let previous = nodes.iter().filter_map(|node| number(&node.status)).max();
    let runs = |status: &Status| {
        comparison.is_active_on(status)
            && (!comparison.has_new_roots() || number(status) > previous)
    };
    let time_limit = time_limit(comparison.cluster);
    let mut waiting: Vec<&ReachableNode> = nodes.iter().collect();
    let mut has_given_up = false;
    let switched = wait::until(time_limit, || {
        has_given_up = false;
        for node in std::mem::take(&mut waiting) {
            match node.client.status() {
                Ok(status) if runs(&status) => say(&format!("{}: runs it\n", node.name)),
                Ok(status)
                    if install_state(&status) == Install::Failed && status.staged.is_none() =>
                {
                    let applied =
                        status.active.and_then(|active| active.applied).unwrap_or_default();
                    let why = format!(
                        "{} cannot install the files: {}",
                        node.name, applied.install_error
                    );
                    return Ok(Err(Error::refused(why)));
                }
                Ok(status) => {
                    has_given_up |= status.staged.is_none();
                    waiting.push(node);
                }
                Err(RequestError::Unauthorised(..)) if !comparison.keeps_token => {
                    say(&format!("{}: runs it, and refuses your old token\n", node.name));
                }
                Err(RequestError::Unreachable(_) | RequestError::Uncertain(..)) => {
                    waiting.push(node);
                }
                Err(failure) => return Ok(Err(failure.into())),
            }
        }
        if waiting.is_empty() { Ok(Ok(())) } else { Err(wait::QUIETLY) }
    });
    switched.map_err(|_| {
        let names = and(&waiting.iter().map(|node| &node.name).collect::<Vec<_>>());
        let dropped = if has_given_up { ", and dropped the staged file" } else { "" };
        Error::unknown(format!("{names} did not switch within {} s{dropped}", time_limit.as_secs()))
            .hint("kodo status and kodo log on those nodes; apply the file again")
    })?
}
