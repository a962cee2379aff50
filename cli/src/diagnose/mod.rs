//! The commands that replace a shell on a node.

pub(crate) mod capture;
pub(crate) mod connections;
pub(crate) mod net_test;
pub(crate) mod processes;

use crate::access::Access;
use crate::client::Client;
use crate::exit::Error;

/// Calls `run` for each named node, even after a failure. Returns the first error, with the
/// messages of the later ones appended.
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
        Error::Unknown(_) if has_answers => partial_answer_error(&error),
        error => error,
    });
    errors.reduce(|first, later| first.followed_by(later.text())).map_or(Ok(()), Err)
}

/// Rewords the error "no node answered" for the case that other nodes did answer.
fn partial_answer_error(silence: &Error) -> Error {
    Error::Unknown(silence.text().replace("no node answered", "not every node answered"))
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}
