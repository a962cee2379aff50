//! Relays the sealed messages that carry services' files: from operators and other nodes to this
//! node, and from this node to others when it lacks content. This process cannot open them.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::routing::post;
use kodo_api::{self as api, ErrorCode, Install};
use kodo_processes::admin::FromAdmin;
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::http::access::{Operator, OperatorOrMember};
use crate::http::extract::RawBody;
use crate::http::members;
use crate::http::reply::{Failure, Json};
use crate::limits;

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(api::FILES_OFFER, post(offer))
        .route(api::FILES, post(exchange))
        .layer(DefaultBodyLimit::max(limits::FILE))
}

async fn offer(
    State(app): State<Arc<App>>,
    Operator(operator): Operator,
    RawBody(update): RawBody,
) -> Result<Json<()>, Failure> {
    app.node.submit_change(|token| FromAdmin::Offer { token, operator }, &update).await??;
    Ok(Json(()))
}

async fn exchange(
    State(app): State<Arc<App>>,
    _: OperatorOrMember,
    RawBody(message): RawBody,
) -> Result<Bytes, Failure> {
    app.node.transfer(FromAdmin::Transfer, &message).await?.map_err(|why| {
        Failure::new(ErrorCode::Invalid, why, "correct that, and run `kodo apply` again")
    })
}

/// Fetches content from the other nodes whenever this node lacks some.
pub(crate) async fn fetch_missing(app: Arc<App>) {
    let config = app.config();
    let others = &config.others;

    loop {
        for address in others.nodes.iter().flat_map(|(_, addresses)| addresses) {
            fetch_from(&app, SocketAddr::new(*address, config.port)).await;
        }
        sleep(limits::FIRST_PEER_POLL).await;
    }
}

/// Passes messages back and forth until nothing is missing, or one side fails.
async fn fetch_from(app: &App, peer: SocketAddr) -> Option<()> {
    let is_missing = || {
        let facts = app.node.facts();
        let applied = facts.active.as_ref().and_then(|active| active.applied.as_ref());
        applied.is_some_and(|applied| applied.install == Install::Missing)
    };
    // An empty message asks this node what it lacks.
    let mut content = Bytes::new();
    while is_missing() {
        let wanted = app.node.transfer(FromAdmin::Transfer, &content).await.ok()?.ok()?;
        let answer = members::request(app, peer, api::FILES, Some(wanted), limits::FILE);
        content = timeout(limits::CHANGE_TIMEOUT, answer).await.ok()??;
    }
    Some(())
}
