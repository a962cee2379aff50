//! `kodo reload`: makes a group's services reload their files.

use kodo_api::OperatorCommand;

use crate::cluster::access::Access;
use crate::cluster::client::Failure;
use crate::error::Error;
use crate::output::terminal::print;

/// Sends the command to every node, because only those that run the group can carry it out.
pub(crate) fn run(group: &str, access: &Access) -> Result<(), Error> {
    let order = OperatorCommand::Reload { group: group.to_owned() };
    let mut told = false;
    let mut refused = None;
    let mut silent = None;
    for (node, named) in access.each()? {
        match node.order(&order) {
            Ok(_) => {
                told = true;
                print(&format!("{group} reloads its files on {named}\n"))?;
            }
            Err(failure @ Failure::Refused(..)) => refused = Some(failure),
            Err(failure) => silent = Some(failure),
        }
    }
    match silent.or(refused.filter(|_| !told)) {
        Some(failure) => Err(failure.into()),
        None => Ok(()),
    }
}
