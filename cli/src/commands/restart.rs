//! `kodo restart`: restarts a service in place, and waits until it is ready again.

use kodo_api::{GroupState, OperatorCommand};

use crate::cluster::client::{Client, RequestError};
use crate::cluster::groups::{await_restart, group_of};
use crate::error::Error;
use crate::output::terminal::say;

/// Arguments of `kodo restart`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restart {
    /// The service's name in the cluster file.
    service: String,
}

pub(crate) fn run<'a>(
    args: &Restart,
    nodes: impl Iterator<Item = (Client, &'a String)>,
) -> Result<(), Error> {
    let name = &args.service;
    let unknown =
        || Error::refused(format!("no service {name} runs on the named nodes: see `kodo status`"));
    let service = name.as_str().try_into().map_err(|_| unknown())?;
    let order = OperatorCommand::Restart { service };
    let mut restarted = false;
    let mut failure = None::<RequestError>;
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
            Ok(_) => await_restart(&client, &status.node, group)?,
            // The other instances can be restarted all the same.
            Err(refused @ RequestError::Refused(..)) => {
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
