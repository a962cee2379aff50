//! Finds a group in a status, and waits until it runs again.

use std::time::Duration;

use kodo_api::{Group, GroupState, Status};

use crate::cluster::client::Client;
use crate::error::Error;

/// The node gives up on a start after the service's `start_timeout`. This only bounds the command.
const TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The group that has this member.
pub(crate) fn group_of<'s>(status: &'s Status, member: &str) -> Option<&'s Group> {
    status.groups.iter().find(|group| group.members.iter().any(|known| known.name == member))
}

/// Waits until all of a group runs on a node again. `before` is its state before its services
/// stopped.
pub(crate) fn await_restart(client: &Client, node: &str, before: &Group) -> Result<(), Error> {
    let name = &before.name;
    // `Some(true)`: all members run. `Some(false)`: the group has failed. `None`: no answer.
    let ready = client.poll_status(TIMEOUT, |status| {
        let Some(status) = status else { return Ok(None) };
        let group = status.groups.iter().find(|group| group.name == *name);
        // An import can interrupt the group's start.
        let runs = |group: &&Group| {
            matches!(group.state, GroupState::Starting | GroupState::Started)
                && group.failures <= before.failures
        };
        let Some(group) = group.filter(runs) else { return Ok(Some(false)) };
        match group.members.iter().find(|member| member.state != GroupState::Started) {
            Some(member) => Err(format!("waiting for {} on {node}", member.name)),
            None => Ok(Some(true)),
        }
    })?;
    match ready {
        Ok(Some(true)) => Ok(()),
        Ok(Some(false)) => Err(Error::refused(format!("{name} did not start again on {node}"))
            .hint("`kodo log` of that node has the reason")),
        Ok(None) => Err(Error::unknown(format!("{node} no longer answers")).hint("kodo status")),
        Err(waiting) => Err(Error::refused(format!("still {waiting}"))),
    }
}
