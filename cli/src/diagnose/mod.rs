//! The commands that replace a shell on a node.

pub(crate) mod capture;
pub(crate) mod connections;
pub(crate) mod net_test;
pub(crate) mod processes;

use crate::access::Access;
use crate::client::Client;
use crate::exit::Error;

/// Runs a command on each named node, also after a failure. The result is the first error.
pub(crate) fn on_each(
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
    let has_answers = errors.iter().filter(|error| matches!(error, Error::Unknown(_))).count()
        < access.node.len();
    let errors = errors.into_iter().map(|error| match error {
        Error::Unknown(_) if has_answers => beside_answers(&error),
        error => error,
    });
    errors.reduce(|first, later| first.followed_by(later.text())).map_or(Ok(()), Err)
}

/// The error about silent nodes, if others have answered.
fn beside_answers(silence: &Error) -> Error {
    Error::Unknown(silence.text().replace("no node answered", "not every node answered"))
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}
