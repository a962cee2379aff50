//! `kodo cleanup`: clears a group's failures and bans.

use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;

pub(crate) fn run(group: String, access: &NodeAccess) -> Result<(), Error> {
    let message = format!("the failures of {group} are cleared");
    order::send(&access.client_for_any_node()?, &OperatorCommand::Cleanup { group }, &message)
}
