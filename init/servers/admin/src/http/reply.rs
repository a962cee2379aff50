//! HTTP answers: JSON, and errors that say what to do next.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kodo_api::{Error, ErrorCode, FileRefused};
use kodo_node::io::{Reply, RequestRefusal};
use serde::Serialize;

use crate::node::NoAnswer;

/// A JSON body.
pub(crate) struct Json<T>(pub T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(mut body) => {
                body.push(b'\n');
                let json = HeaderValue::from_static("application/json");
                ([(header::CONTENT_TYPE, json)], Body::from(body)).into_response()
            }
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        }
    }
}

/// The answer to a request that was not carried out.
#[derive(Debug)]
pub(crate) struct Failure(pub(crate) Error);

impl Failure {
    pub(crate) fn new(
        code: ErrorCode,
        error: impl Into<String>,
        hint: impl Into<String>,
    ) -> Failure {
        Failure(Error::new(code, error, hint))
    }

    /// The error for a reply that does not fit its request, which would be a bug.
    pub(crate) fn unexpected_reply() -> Failure {
        Failure::new(
            ErrorCode::Internal,
            "the node sent an unexpected response",
            "this is a bug: please report it with the node's log",
        )
    }
}

impl From<NoAnswer> for Failure {
    fn from(none: NoAnswer) -> Failure {
        match none {
            NoAnswer::Busy => Failure::new(
                ErrorCode::Unavailable,
                "too many requests are open at once",
                "nothing was done; try again in a second",
            ),
            NoAnswer::Silent => Failure::new(
                ErrorCode::NoAnswer,
                "the node's decision loop did not answer within 2 s",
                "the command may still have been executed: check the status on another node \
                 first; the watchdog resets a node that stays stuck",
            ),
        }
    }
}

impl From<FileRefused> for Failure {
    fn from(refused: FileRefused) -> Failure {
        Failure(refused.into())
    }
}

impl From<RequestRefusal> for Failure {
    fn from(refused: RequestRefusal) -> Failure {
        Failure(refused.into())
    }
}

/// For a reply that does not fit the request.
impl From<Reply> for Failure {
    fn from(reply: Reply) -> Failure {
        match reply {
            Reply::Refused(refused) => refused.into(),
            _ => Failure::unexpected_reply(),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = self.0.code.and_then(|code| StatusCode::from_u16(code.status()).ok());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(self.0)).into_response();
        let headers = response.headers_mut();
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

pub(crate) type Answer<T> = Result<Json<T>, Failure>;

/// Turns the result of a command into an answer. A refusal gets `hint` as its remedy.
pub(crate) fn done(result: Result<(), String>, hint: &str) -> Answer<()> {
    let refused = |why| Failure::new(ErrorCode::Invalid, why, hint);
    result.map(Json).map_err(refused)
}
