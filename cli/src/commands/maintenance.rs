//! `kodo maintenance`: stops and resumes all actions of the cluster.

use clap::ValueEnum;
use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    /// Begin maintenance.
    On,
    /// End maintenance.
    Off,
}

pub(crate) fn run(switch: Switch, node: Option<&str>, access: &NodeAccess) -> Result<(), Error> {
    if let Some(node) = node {
        return Err(Error::usage("maintenance is for the whole cluster").hint(format!("to work on {node} alone: `kodo drain {node}`, and `kodo online {node}` when you are done")));
    }
    let message = match switch {
        Switch::On => "maintenance is on: nothing is started, stopped or moved",
        Switch::Off => "maintenance is off",
    };
    order::send(
        &access.client_for_any_node()?,
        &OperatorCommand::Maintenance { on: switch == Switch::On },
        message,
    )
}
