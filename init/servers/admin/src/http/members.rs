//! Requests between nodes, and their signatures.
//!
//! Each answer carries the node's *challenge*, which changes every minute. A request has a MAC over
//! that challenge, its target and its length, so it is verified before its body is read. Bodies are
//! sealed. A node before 0.5.0 sends no challenge, and exchanges a fixed token instead.

use std::net::SocketAddr;

use axum::http::request::Parts;
use ctutils::CtEq as _;
use kodo_engine::Key;
use kodo_sealed::cipher::{derive, hex};
use kodo_transport::http::{Bytes, Method, Request, StatusCode, header};
use tokio::net::TcpStream;

use crate::AdminConfig;
use crate::app::App;
use crate::clock::uptime_ms;
use crate::lock::lock;

/// The response header that carries the challenge.
pub(crate) const CHALLENGE: &str = "kodo-challenge";
const SCHEME: &str = "Kodo-Node ";

/// The challenge that this node issued `age` minutes ago.
pub(crate) fn challenge(config: &AdminConfig, age: u64) -> String {
    format!("{:x}-{}", config.boot, (uptime_ms() / 60_000).saturating_sub(age))
}

fn signature(key: &Key, challenge: &str, method: &Method, target: &str, length: usize) -> String {
    hex(&derive(key, format!("kodo request {method} {target} {length} {challenge}").as_bytes()))
}

/// Whether a request has a valid signature for the present or the previous challenge.
pub(crate) fn is_signed(config: &AdminConfig, request: &Parts) -> bool {
    let presented = request.headers.get(header::AUTHORIZATION);
    let Some(presented) =
        presented.and_then(|value| value.as_bytes().strip_prefix(SCHEME.as_bytes()))
    else {
        return false;
    };
    let target = request.uri.to_string();
    let length = super::content_length(&request.headers).unwrap_or(0);
    let fits = |key, age| {
        signature(key, &challenge(config, age), &request.method, &target, length)
            .as_bytes()
            .ct_eq(presented)
            .to_bool()
    };
    config.others.keys.iter().any(|key| fits(key, 0) || fits(key, 1))
}

/// Sends a GET, or a POST of `body`, to another node. Returns the body of an answer with
/// status 200.
pub(crate) async fn request(
    app: &App,
    address: SocketAddr,
    target: &str,
    body: Option<Bytes>,
    limit: usize,
) -> Option<Bytes> {
    let config = app.config();
    let method = if body.is_some() { Method::POST } else { Method::GET };
    let body = body.unwrap_or_default();
    // If the known challenge is missing or stale, the first attempt is refused with a new one.
    for _ in 0..2 {
        let known = lock(&app.challenges).get(&address).cloned().unwrap_or(Some(String::new()));
        let proof = match &known {
            Some(challenge) => {
                SCHEME.to_owned()
                    + &signature(
                        config.others.keys.first()?,
                        challenge,
                        &method,
                        target,
                        body.len(),
                    )
            }
            None => format!("Bearer {}", config.others.tokens.first()?.expose()),
        };
        let request = Request::builder()
            .method(&method)
            .uri(target)
            .header(header::HOST, address.to_string())
            .header(header::AUTHORIZATION, proof)
            .body(body.clone());
        let answer = kodo_transport::http::send(
            TcpStream::connect(address).await.ok()?,
            request.ok()?,
            limit,
        )
        .await
        .ok()?;
        let next = answer
            .head
            .headers
            .get(CHALLENGE)
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let is_final = answer.head.status != StatusCode::UNAUTHORIZED || next == known;
        lock(&app.challenges).insert(address, next);
        if is_final {
            return answer.content().map(Bytes::from);
        }
    }
    None
}
