//! The parameters and bodies of requests, as handlers take them.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, FromRequest, FromRequestParts, Query, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use kodo_api::ErrorCode;
use serde::de::DeserializeOwned;

use crate::app::App;
use crate::http::content_length;
use crate::http::reply::Failure;
use crate::limits;
use crate::node::NoAnswer;

/// The parameters in a request's query.
pub(crate) struct Parameters<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        Query::try_from_uri(&parts.uri)
            .map(|Query(all)| Parameters(all))
            .map_err(|why| bad_request(why.body_text()))
    }
}

/// A 400 response for an invalid parameter.
pub(crate) fn bad_request(why: String) -> Failure {
    Failure::new(ErrorCode::BadRequest, why, "docs/openapi.json lists the parameters")
}

/// The extractor for the shared state.
pub(crate) type Shared = State<Arc<App>>;

/// A 400 response for a body that is not the expected JSON.
pub(crate) fn invalid_json(error: &serde_json::Error) -> Failure {
    Failure::new(
        ErrorCode::BadRequest,
        format!("the body is not the JSON that this endpoint expects: {error}"),
        "see the table of endpoints in the documentation of the admin API",
    )
}

/// A body of JSON, with at most so many bytes.
pub(crate) struct JsonBody<T, const LIMIT: usize = { limits::BODY }>(pub(crate) T);

impl<T: DeserializeOwned, const LIMIT: usize> FromRequest<Arc<App>> for JsonBody<T, LIMIT> {
    type Rejection = Failure;

    async fn from_request(mut request: Request, app: &Arc<App>) -> Result<Self, Failure> {
        DefaultBodyLimit::max(LIMIT).apply(&mut request);
        let body = Bytes::from_request(request, app)
            .await
            .map_err(|rejection| unreadable_body(&rejection, LIMIT))?;
        serde_json::from_slice(&body).map(JsonBody).map_err(|error| invalid_json(&error))
    }
}

/// A body of any bytes.
pub(crate) struct RawBody(pub(crate) Bytes);

impl FromRequest<Arc<App>> for RawBody {
    type Rejection = Failure;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<RawBody, Failure> {
        let length = content_length(request.headers()).unwrap_or(limits::FILE).min(limits::FILE);
        let room = Arc::clone(&app.body_room)
            .acquire_many_owned(u32::try_from(length).unwrap_or(u32::MAX))
            .await
            .map_err(|_| NoAnswer::Busy)?;
        let bytes = Bytes::from_request(request, app)
            .await
            .map_err(|rejection| unreadable_body(&rejection, limits::FILE))?;
        Ok(RawBody(Bytes::from_owner(CountedBytes { bytes, _room: room })))
    }
}

/// Bytes that count against [`limits::BODIES`] until they are dropped.
struct CountedBytes {
    bytes: Bytes,
    _room: tokio::sync::OwnedSemaphorePermit,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The response for a body that is too long, or could not be read.
pub(crate) fn unreadable_body(rejection: &BytesRejection, limit: usize) -> Failure {
    match rejection.status() {
        StatusCode::PAYLOAD_TOO_LARGE => Failure::new(
            ErrorCode::TooLarge,
            format!("the body is longer than {limit} bytes"),
            "no request needs that much",
        ),
        _ => Failure::new(ErrorCode::BadRequest, "the body could not be read", "send it again"),
    }
}
