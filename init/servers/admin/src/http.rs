//! Connections, authentication and the form of answers.

pub(crate) mod access;
pub(crate) mod auth;
pub(crate) mod extract;
pub(crate) mod gate;
pub(crate) mod members;
pub(crate) mod reply;

use axum::http::{HeaderMap, header};

/// The length of a request's body, if its headers fix it.
pub(crate) fn content_length(headers: &HeaderMap) -> Option<usize> {
    let length = headers
        .get(header::CONTENT_LENGTH)
        .filter(|_| !headers.contains_key(header::TRANSFER_ENCODING))?;
    length.to_str().ok()?.parse().ok()
}
