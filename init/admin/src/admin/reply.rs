//! HTTP answers: JSON, and errors that say what to do next.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kodo_api::{Error, FileRefused};
use kodo_engine::surface::Refusal;
use kodo_node::io::{Refused, Reply};
use serde::Serialize;

use super::node::NoAnswer;

/// A JSON body.
pub(super) struct Json<T>(pub T);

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

/// The answer to a request that was not carried out: a status and the reason.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) status: StatusCode,
    pub(super) body: Error,
}

impl Failure {
    pub(super) fn new(
        status: StatusCode,
        error: impl Into<String>,
        hint: impl Into<String>,
    ) -> Failure {
        Failure { status, body: Error::new(error, hint) }
    }

    /// PID 1 answered another request. This cannot happen.
    pub(super) fn mismatched() -> Failure {
        Failure::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the node sent an unexpected response",
            "this is a bug: please report it with the node's log",
        )
    }
}

impl From<NoAnswer> for Failure {
    fn from(none: NoAnswer) -> Failure {
        match none {
            NoAnswer::Busy => Failure::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many requests are open at once",
                "nothing was done; try again in a second",
            ),
            NoAnswer::Silent => Failure::new(
                StatusCode::GATEWAY_TIMEOUT,
                "the node's decision loop did not answer within 2 s",
                "the command may still have been executed: check the status on another node \
                 first; the watchdog resets a node that stays stuck",
            ),
        }
    }
}

impl From<FileRefused> for Failure {
    fn from(refused: FileRefused) -> Failure {
        let status = match refused {
            FileRefused::Busy => StatusCode::CONFLICT,
            FileRefused::Unread | FileRefused::Wrong(_) => StatusCode::UNPROCESSABLE_ENTITY,
        };
        let body = refused.into();
        Failure { status, body }
    }
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Failure {
        let status = match refused {
            Refused::Engine(Refusal::Unknown) => StatusCode::NOT_FOUND,
            Refused::Engine(_)
            | Refused::NothingToReload
            | Refused::NothingToRestart
            | Refused::Promoted => StatusCode::CONFLICT,
            Refused::DrillsForbidden => StatusCode::FORBIDDEN,
        };
        let body = refused.into();
        Failure { status, body }
    }
}

/// For a reply that does not fit the request.
impl From<Reply> for Failure {
    fn from(reply: Reply) -> Failure {
        match reply {
            Reply::Refused(refused) => refused.into(),
            _ => Failure::mismatched(),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(self.body)).into_response();
        let headers = response.headers_mut();
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}
