//! The commands that replace a shell on a node.

pub(crate) mod capture;
pub(crate) mod connections;
pub(crate) mod net_test;
pub(crate) mod processes;

use crate::access::Access;
use crate::client::Client;
use crate::exit::Error;

/// Runs a command on each named node, also after a failure. The result is the first error.
fn on_each(
    access: &Access,
    mut run: impl FnMut(&Client, &str) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut errors = Vec::new();
    for (client, named) in access.each()? {
        match run(&client, named) {
            Err(Error::Closed) => return Err(Error::Closed),
            result => errors.extend(result.err()),
        }
    }
    errors.into_iter().reduce(|first, later| first.followed_by(later.text())).map_or(Ok(()), Err)
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}
