//! `kodo reload`: makes a group's services reload their files.

use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::client::RequestError;
use crate::error::Error;
use crate::output::terminal::print;

/// Sends the command to every node, because only those that run the group can carry it out.
pub(crate) fn run(group: &str, access: &NodeAccess) -> Result<(), Error> {
    let order = OperatorCommand::Reload { group: group.to_owned() };
    let mut has_reloaded = false;
    let mut refused = None;
    let mut silent = None;
    for (node, named) in access.client_for_each_node()? {
        match node.order(&order) {
            Ok(_) => {
                has_reloaded = true;
                print(&format!("{group} reloads its files on {named}\n"))?;
            }
            Err(failure @ RequestError::Refused(..)) => refused = Some(failure),
            Err(failure) => silent = Some(failure),
        }
    }
    // A refusal counts only if no node runs the group.
    match (silent, refused) {
        (Some(failure), _) => Err(failure.into()),
        (None, Some(failure)) if !has_reloaded => Err(failure.into()),
        (None, _) => Ok(()),
    }
}
