//! `kodo takeover-anyway`: the operator confirms that the silent nodes are off.

use std::io::{self, IsTerminal as _};

use kodo_api::OperatorCommand;

use crate::cluster::access::NodeAccess;
use crate::cluster::order;
use crate::error::Error;
use crate::output::terminal::ask_yes_no;

pub(crate) fn run(yes: bool, access: &NodeAccess) -> Result<(), Error> {
    // In a partition, the first node that answers may be on the wrong side.
    if access.node.is_empty() {
        return Err(Error::usage("takeover-anyway needs the node that is to take over")
            .hint("kodo takeover-anyway --node NAME"));
    }
    let client = access.client_for_any_node()?;
    if !yes {
        confirm_takeover()?;
    }
    let message = "the silent nodes are declared dead; `kodo status` shows whether the groups start. \
        A replica that MAY BE OLD stays unused";
    order::send(&client, &OperatorCommand::TakeoverAnyway, message)
}

fn confirm_takeover() -> Result<(), Error> {
    let why = if !io::stdin().is_terminal() {
        "takeover-anyway needs --yes when there is no terminal"
    } else if ask_yes_no(
        "If the silent node still runs, both nodes will own the address and the data.\n\
         Is its power off?",
    ) {
        return Ok(());
    } else {
        "nothing was done"
    };
    Err(Error::usage(why))
}
