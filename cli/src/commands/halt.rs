//! `kodo halt`: a graceful shutdown of one node.

use kodo_api::{HaltKind, OperatorCommand};

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;

/// The step after a graceful shutdown.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Halt {
    /// Power the machine off.
    #[arg(long)]
    pub(crate) power_off: bool,
    /// Reboot the machine.
    #[arg(long)]
    pub(crate) reboot: bool,
}

pub(crate) fn run(args: Halt, access: &NodeAccess) -> Result<(), Error> {
    let kind = if args.reboot { HaltKind::Reboot } else { HaltKind::PowerOff };
    order::send(
        &access.client_for_single_node()?,
        &OperatorCommand::Halt { kind },
        "the node is shutting down gracefully",
    )
}
