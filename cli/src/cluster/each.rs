//! Sends a request to each node, and combines the results.

use std::thread::scope;

use crate::cluster::access::NodeAccess;
use crate::cluster::client::{Client, RequestError};
use crate::error::{Error, Kind};

/// Calls `ask` for all nodes in parallel, so that their timeouts do not add up. The results are in
/// the order of `nodes`.
pub(crate) fn ask_all<T: Send>(
    nodes: &[Client],
    ask: impl Fn(&Client) -> Result<T, RequestError> + Sync,
) -> Vec<Result<T, RequestError>> {
    scope(|scope| {
        let threads: Vec<_> = nodes.iter().map(|node| scope.spawn(|| ask(node))).collect();
        let joined = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Splits results into the answers, and one failure that lists the unreachable nodes, if any. Fails
/// on any other kind of failure, and if no node answered.
pub(crate) fn split_answers<T>(
    all: Vec<Result<T, RequestError>>,
) -> Result<(Vec<T>, Option<RequestError>), RequestError> {
    let mut answered = Vec::new();
    let mut unreachable = Vec::new();
    for answer in all {
        match answer {
            Ok(answer) => answered.push(answer),
            Err(RequestError::Unreachable(tried)) => unreachable.extend(tried),
            Err(failure) => return Err(failure),
        }
    }
    if answered.is_empty() {
        Err(RequestError::Unreachable(unreachable))
    } else if unreachable.is_empty() {
        Ok((answered, None))
    } else {
        Ok((answered, Some(RequestError::Unreachable(unreachable))))
    }
}

/// Calls `run` for each node, even after a failure. Returns the first error, with the messages of
/// the later ones appended.
pub(crate) fn on_each(
    access: &NodeAccess,
    mut run: impl FnMut(&Client, &str) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut errors = Vec::new();
    let mut has_answers = false;
    for (client, label) in access.client_for_each_node()? {
        match run(&client, label) {
            Ok(()) => has_answers = true,
            Err(error) if error.kind == Kind::Closed => return Err(error),
            Err(error) => {
                has_answers |= error.kind != Kind::Unknown;
                errors.push(error);
            }
        }
    }
    let errors = errors
        .into_iter()
        .map(|error| if has_answers { partial_answer_error(error) } else { error });
    errors.reduce(Error::followed_by).map_or(Ok(()), Err)
}

/// Rewords the error "no node answered" for the case that other nodes did answer.
pub(crate) fn partial_answer_error(mut error: Error) -> Error {
    error.cause = error.cause.replace("no node answered", "not every node answered");
    error
}
