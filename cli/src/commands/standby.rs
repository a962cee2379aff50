//! `kodo standby` and `kodo online`: whether a node may run groups.

use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;

/// Runs `kodo standby` if `on` is set, and otherwise `kodo online`.
pub(crate) fn run(node: String, on: bool, access: &NodeAccess) -> Result<(), Error> {
    let message = format!("{node} is {}", if on { "on standby" } else { "online" });
    order::send(&access.client_for_any_node()?, &OperatorCommand::Standby { node, on }, &message)
}
