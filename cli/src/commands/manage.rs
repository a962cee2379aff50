//! `kodo manage` and `kodo unmanage`: maintenance mode for one group.

use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;

/// Runs `kodo manage` if `on` is set, and otherwise `kodo unmanage`.
pub(crate) fn run(group: String, on: bool, access: &NodeAccess) -> Result<(), Error> {
    let message = if on {
        format!("{group} is managed again")
    } else {
        format!("{group} is unmanaged: it is only monitored")
    };
    order::send(&access.client_for_any_node()?, &OperatorCommand::Manage { group, on }, &message)
}
