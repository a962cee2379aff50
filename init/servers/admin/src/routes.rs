//! The endpoints. Each translates one HTTP request into one request to PID 1.

pub(crate) mod archive;
pub(crate) mod diagnosis;
pub(crate) mod disks;
pub(crate) mod files;
pub(crate) mod image;
pub(crate) mod net;
pub(crate) mod observe;
pub(crate) mod page;
pub(crate) mod processes;
pub(crate) mod stream;

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Query, Request, State};
use axum::http::{Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use kodo_api::{self as api, ErrorCode, OperatorCommand};
use kodo_node::io::{Reply, Request as Ask};
use kodo_settings::admin::TlsMode;
use serde::Deserialize;
use tokio::time::timeout;

use crate::app::App;
use crate::http::access::{AuthenticatedNode, Operator, OperatorOrMember};
use crate::http::extract::{JsonBody, RawBody, Shared, invalid_json, unreadable_body};
use crate::http::gate::Transport;
use crate::http::reply::{Answer, Failure, Json, done};
use crate::http::{content_length, members};
use crate::limits;
use crate::node::NoAnswer;
use kodo_processes::admin::FromAdmin;

/// Routes that stay on plain HTTP: a node that missed the change to TLS gets it there. What they
/// carry is sealed, or no secret.
const BETWEEN_NODES: [&str; 5] =
    [api::ACTIVE, api::ACTIVE_CHANGE, api::ACTIVE_ROLLBACK, api::FILES, crate::reports::PATH];

pub(crate) fn router(app: Arc<App>) -> Router {
    let mut router = page::routes()
        .route(api::STATUS, get(status))
        .route(api::LOG, get(log))
        .route(api::ACTIVE, get(active))
        .route(api::ACTIVE_CHANGE, get(update))
        .route("/v1/takeover-anyway", post(takeover_anyway))
        .route(api::VOLUME, post(volume))
        .route(api::ENROL, post(enrol));
    for name in OperatorCommand::NAMES {
        router = router.route(&format!("/v1/{name}"), post(order));
    }
    let large = |limit| DefaultBodyLimit::max(limit);
    router
        .route(api::FILE, post(submit_change).layer(large(limits::FILE)))
        .route(api::FILE_DIFF, post(submit_change).layer(large(limits::FILE)))
        .route(api::IMAGE_DIFF, post(submit_change).layer(large(limits::FILE)))
        .merge(image::routes())
        .merge(observe::routes())
        .route(api::NET, get(net::show))
        .route(api::FILTER, get(net::filter))
        .merge(files::routes())
        .merge(archive::routes())
        .merge(disks::routes())
        .merge(diagnosis::routes())
        .fallback(not_found)
        .method_not_allowed_fallback(wrong_method)
        .layer(DefaultBodyLimit::max(limits::BODY))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), apply_common_rules))
        .with_state(app)
}

/// Applies to every answer: a time limit, no caching, and no guessing of the content type.
async fn apply_common_rules(State(app): Shared, request: Request, next: Next) -> Response {
    let is_plain = request.extensions().get() == Some(&Transport::Plain);
    let is_for_nodes = BETWEEN_NODES.contains(&request.uri().path());
    if is_plain && app.config().tls == TlsMode::Required && !is_for_nodes {
        let hint = "give `kodo` --ca tls/authority.crt or KODO_CA; other clients use https://";
        return Failure::new(ErrorCode::Forbidden, "this node requires TLS", hint).into_response();
    }
    let late = || {
        Failure::new(
            ErrorCode::Timeout,
            "the request did not arrive in time",
            "send it at once; nothing was done",
        )
    };
    // Only a route that has checked the token reads a large body.
    let length = content_length(request.headers()).unwrap_or(0);
    let limit = limits::REQUEST_TIMEOUT + api::extra_time(request.uri().path(), length);
    let answer = timeout(limit, next.run(request)).await;
    let headers = [
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        ),
    ];
    let challenge =
        is_for_nodes.then(|| [(members::CHALLENGE, members::challenge(&app.config(), 0))]);
    (headers, challenge, answer.unwrap_or_else(|_| late().into_response())).into_response()
}

async fn status(State(app): Shared, _: Operator) -> Answer<api::Status> {
    app.status().await.map(Json)
}

/// Reports this node's active configuration to another node.
async fn active(State(app): Shared, _: AuthenticatedNode) -> Answer<api::PeerReport> {
    let active = app.node.facts().active.clone().ok_or(NoAnswer::Silent)?;
    let degraded_bonds = app.node.facts().bonds.clone();
    Ok(Json(api::PeerReport { active, release: app.config().release.clone(), degraded_bonds }))
}

/// Returns the active change, sealed.
async fn update(State(app): Shared, _: OperatorOrMember) -> Result<Bytes, Failure> {
    let update = app.node.facts().update.clone();
    update.ok_or_else(|| {
        Failure::new(
            ErrorCode::NotFound,
            "nothing was applied since this node booted",
            "what is active came with its image",
        )
    })
}

#[derive(Deserialize)]
struct LogQuery {
    #[serde(default)]
    from: u64,
}

async fn log(
    State(app): Shared,
    _: Operator,
    page: Result<Query<LogQuery>, QueryRejection>,
) -> Answer<api::Log> {
    let Ok(Query(LogQuery { from })) = page else {
        return Err(Failure::new(
            ErrorCode::BadRequest,
            "from is not a number",
            "start with GET /v1/log?from=0, then set `from` to the `next` of each answer",
        ));
    };
    match app.node.ask(Ask::Log { from }).await? {
        Reply::Log { lines, next } => {
            let lines = lines.iter().map(api::LogLine::from).collect();
            Ok(Json(api::Log { lines, next }))
        }
        other => Err(other.into()),
    }
}

/// Handles the operator's command that the path names.
async fn order(
    State(app): Shared,
    Operator(operator): Operator,
    path: Uri,
    body: Result<Bytes, BytesRejection>,
) -> Answer<api::Done> {
    let body = body.map_err(|rejection| unreadable_body(&rejection, limits::BODY))?;
    let name = path.path().trim_start_matches("/v1/");
    app.execute_command(
        OperatorCommand::read(name, &body).map_err(|error| invalid_json(&error))?,
        operator,
    )
    .await
}

async fn volume(
    State(app): Shared,
    Operator(operator): Operator,
    JsonBody(order): JsonBody<api::VolumeOrder>,
) -> Answer<()> {
    let result = app.node.execute(|token| FromAdmin::Volume { token, operator, order }, None);
    done(result.await?, "`kodo volume NAME` shows it on every node")
}

/// Handles `kodo takeover-anyway`, and ignores the body.
async fn takeover_anyway(State(app): Shared, Operator(operator): Operator) -> Answer<api::Done> {
    app.execute_command(OperatorCommand::TakeoverAnyway, operator).await
}

/// Handles a sealed change, to stage it or only to compare it.
async fn submit_change(
    State(app): Shared,
    Operator(operator): Operator,
    path: Uri,
    RawBody(file): RawBody,
) -> Answer<api::FileRead> {
    let message = |token| match path.path() {
        api::IMAGE_DIFF => FromAdmin::ImageFile { token, operator },
        path => FromAdmin::File { token, operator, stage: path == api::FILE },
    };
    let read = app.node.submit_change(message, &file).await??;
    Ok(Json(api::FileRead {
        hash: api::hash(read.hash),
        changes: read.changes,
        settings: read.settings,
        staged: read.staged,
        key_step: read.key_step,
    }))
}

async fn enrol(State(app): Shared, Operator(operator): Operator) -> Answer<()> {
    app.log_command(&operator, "store the keys in the firmware").await;
    let hint = "without enrolled keys, this machine must boot from its own disk or USB drive, or from files that contain the keys";
    done(app.node.execute(FromAdmin::Enrol, None).await?, hint)
}

async fn not_found() -> Failure {
    Failure::new(ErrorCode::NotFound, "no such endpoint", "docs/openapi.json lists the routes")
}

async fn wrong_method() -> Failure {
    Failure::new(
        ErrorCode::MethodNotAllowed,
        "this endpoint does not support this method",
        "use GET for status and log, and POST for commands",
    )
}
