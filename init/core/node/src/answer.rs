//! The result of an operator's request.

use kodo_engine::MoveBlocker;
use kodo_engine::surface::Ack;

use crate::io::RequestRefusal;

/// The result of a request. [`crate::Node::reply`] makes the reply from it.
#[derive(Clone, Copy, Debug)]
pub struct RequestResult(pub(crate) AnswerKind);

#[derive(Clone, Copy, Debug)]
pub(crate) enum AnswerKind {
    Status,
    Log {
        from: u64,
    },
    Ok(Ack),
    /// Accepted, but the move cannot be carried out now.
    Open(Ack, MoveBlocker),
    Refused(RequestRefusal),
}
