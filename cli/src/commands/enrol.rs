//! `kodo enrol`: has each node store the cluster's keys in its firmware.

use crate::cluster::access::NodeAccess;
use crate::error::Error;
use crate::output::terminal::print;

pub(crate) fn run(access: &NodeAccess) -> Result<(), Error> {
    access.client_for_each_node()?.try_for_each(|(node, named)| {
        node.post::<()>(kodo_api::ENROL, b"")?;
        print(&format!("{named} has stored the cluster's keys\n"))
    })
}
