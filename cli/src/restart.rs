//! `kodo restart`: restarts a service in place, and waits until it is ready again.

use std::time::Duration;

use kodo_api::{Group, GroupState, Order, Status};

use crate::client::{Client, Failure};
use crate::exit::Error;
use crate::terminal::say;

/// Pause between two status requests.
const LOOK: Duration = Duration::from_millis(250);
/// The node gives up on a start after the service's `start_timeout`. This only bounds the command.
const PATIENCE: Duration = Duration::from_secs(60 * 60);

/// Arguments of `kodo restart`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restart {
    /// The service's name in the cluster file.
    service: String,
}

pub(crate) fn run<'a>(
    asked: &Restart,
    nodes: impl Iterator<Item = (Client, &'a String)>,
) -> Result<(), Error> {
    let name = &asked.service;
    let unknown =
        || Error::Refused(format!("no service {name} runs on the named nodes: see `kodo status`"));
    let service = name.as_str().try_into().map_err(|_| unknown())?;
    let order = Order::Restart { service };
    let (mut restarted, mut failure) = (false, None::<Failure>);
    for (client, _) in nodes {
        let status = match client.status() {
            Ok(status) => status,
            Err(silent) => {
                failure = Some(silent);
                continue;
            }
        };
        let Some(group) = group_of(&status, name).filter(|group| {
            group.state != GroupState::Stopped && group.state != GroupState::Blocked
        }) else {
            continue;
        };
        match client.order(&order) {
            Ok(_) => wait(&client, &status.node, group)?,
            // The other instances can be restarted all the same.
            Err(refused @ Failure::Refused(..)) => {
                failure = Some(refused);
                continue;
            }
            Err(failure) => return Err(failure.into()),
        }
        say(&format!("{name} was restarted on {}\n", status.node));
        restarted = true;
        if group.clones.is_none() {
            return Ok(());
        }
    }
    match failure {
        Some(failure) => Err(failure.into()),
        None if restarted => Ok(()),
        None => Err(unknown()),
    }
}

/// The group that has this member.
pub(crate) fn group_of<'s>(status: &'s Status, member: &str) -> Option<&'s Group> {
    status.groups.iter().find(|group| group.members.iter().any(|known| known.name == member))
}

/// Waits until all of a group runs on a node again. `before` is its state before its services stopped.
pub(crate) fn wait(client: &Client, node: &str, before: &Group) -> Result<(), Error> {
    let name = &before.name;
    let ready = client.watch(LOOK, PATIENCE, |status| {
        let Some(status) = status else { return Ok(None) };
        let group = status.groups.iter().find(|group| group.name == *name);
        let runs = |group: &&Group| {
            group.state == GroupState::Started && group.failures <= before.failures
        };
        let Some(group) = group.filter(runs) else { return Ok(Some(false)) };
        match group.members.iter().find(|member| member.state != GroupState::Started) {
            Some(member) => Err(format!("waiting for {} on {node}", member.name)),
            None => Ok(Some(true)),
        }
    })?;
    match ready {
        Ok(Some(true)) => Ok(()),
        Ok(Some(false)) => Err(Error::Refused(format!(
            "{name} did not start again on {node}\n  try: `kodo log` of that node has the reason"
        ))),
        Ok(None) => Err(Error::Unknown(format!("{node} no longer answers\n  try: kodo status"))),
        Err(waiting) => Err(Error::Refused(format!("still {waiting}"))),
    }
}
