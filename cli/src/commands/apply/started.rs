//! Waits until the services that a change or its rollback restarts are running again.

use std::time::{Duration, Instant};

use kodo_api::{GroupState, Reason, Status};
use kodo_config::cluster::{Cluster, Service};

use super::storage::applied;
use crate::cluster::groups::group_of;
use crate::cluster::nodes::ReachableNode;
use crate::error::Error;
use crate::output::terminal::say;
use crate::wait;

/// A state counts only after this long, because a crash loop or a failover briefly shows every
/// state.
const STEADY_TIME: Duration = Duration::from_secs(3);

/// The longest time for all services to restart, on one node after another.
pub(super) fn restart_time(cluster: &Cluster) -> Duration {
    let each = cluster.services.iter().map(|service| service.stop_timeout + service.start_timeout);
    2 * each.sum::<Duration>() + Duration::from_secs(60)
}

/// Whether `service` is started on the node that reported `status`.
pub(super) fn runs(status: &Status, service: &str) -> bool {
    let mut members = status.groups.iter().flat_map(|group| &group.members);
    members.any(|member| member.name == service && member.state == GroupState::Started)
}

/// The present status of each node that answers.
pub(super) fn statuses(nodes: &[ReachableNode]) -> Vec<Status> {
    nodes.iter().filter_map(|node| node.client.status().ok()).collect()
}

/// Returns the reported failure of a service as an error. `None` if there is no failure, or if the
/// service runs on some node.
pub(super) fn failure(statuses: &[Status], service: &str) -> Option<Error> {
    let mut problems = statuses.iter().flat_map(|status| &status.problems);
    let problem = problems
        .find(|problem| problem.reason == Reason::ServiceFailing && problem.subject == service)?;
    statuses
        .iter()
        .all(|status| !runs(status, service))
        .then(|| Error::refused(problem.text.clone()))
}

/// Waits until the states of `services` are steady.
///
/// # Errors
/// If one of the services fails, or its state is unknown.
pub(super) fn wait(
    nodes: &[ReachableNode],
    cluster: &Cluster,
    services: &[&Service],
) -> Result<(), Error> {
    if services.is_empty() {
        return Ok(());
    }
    let mut known = Vec::new();
    let mut statuses = Vec::new();
    let mut changed_at = Instant::now();
    let is_steady = wait::until(restart_time(cluster), || {
        statuses = self::statuses(nodes);
        let states: Vec<_> =
            services.iter().map(|service| state(&statuses, &service.name)).collect();
        let starting = states.iter().position(|state| *state == GroupState::Starting);
        if starting.is_some() || states != known {
            changed_at = Instant::now();
        }
        known = states;
        match starting {
            Some(at) => Err(format!("waiting for {}", services[at].name)),
            None if changed_at.elapsed() < STEADY_TIME => Err(wait::QUIETLY),
            None => Ok(()),
        }
    })
    .is_ok();
    for (Service { name, .. }, state) in services.iter().zip(known) {
        match (state, failure(&statuses, name)) {
            (GroupState::Started, _) if is_steady => {}
            (_, Some(why)) => return Err(why),
            (GroupState::Stopped, None) if is_steady && statuses.len() == nodes.len() => {
                say(&format!("{name} is not running on any node: `kodo status` shows why.\n"));
            }
            _ => {
                return Err(Error::unknown(format!(
                    "{name} is not known to be running: see `kodo status`"
                )));
            }
        }
    }
    Ok(())
}

/// The state of a service in the cluster. Any transition counts as `Starting`.
fn state(statuses: &[Status], service: &str) -> GroupState {
    let is_changing = |status: &Status| {
        let is_here = group_of(status, service)
            .is_some_and(|group| !matches!(group.state, GroupState::Stopped | GroupState::Blocked));
        applied(status).is_some_and(|applied| applied.deploying)
            || (is_here && !runs(status, service))
    };
    if statuses.iter().any(is_changing) {
        GroupState::Starting
    } else if statuses.iter().any(|status| runs(status, service)) {
        GroupState::Started
    } else {
        GroupState::Stopped
    }
}
