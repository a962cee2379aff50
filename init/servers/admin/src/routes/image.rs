//! The endpoints of a rolling upgrade.

use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::routing::{get, post};
use kodo_api::{self as api, ErrorCode, Rollback};
use kodo_processes::admin::{FromAdmin, ImageStep};
use kodo_sealed::slot::SEALED_PART;
use serde::Deserialize;

use crate::app::App;
use crate::http::access::{AuthenticatedNode, Operator};
use crate::http::extract::RawBody;
use crate::http::reply::{Answer, Failure, Json};
use crate::reports::rollback;

const IMAGE_STAYS: &str = "the node keeps its image; correct this and run `kodo update` again";
const NODE_STAYS: &str = "`kodo status` shows the cause; --accept-outage reboots the node anyway";

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(api::IMAGE, post(part).layer(DefaultBodyLimit::max(SEALED_PART)))
        .route(api::IMAGE_START, post(start))
        .route(api::IMAGE_REBOOT, post(reboot))
        .route(api::IMAGE_CLEAR, post(clear))
        .route(api::ACTIVE_ROLLBACK, get(own_rollback))
}

#[derive(Deserialize)]
struct PartQuery {
    at: u64,
}

/// Writes one part of an uploaded image.
async fn part(
    State(app): State<Arc<App>>,
    Operator(operator): Operator,
    place: Result<Query<PartQuery>, QueryRejection>,
    RawBody(part): RawBody,
) -> Answer<()> {
    let Ok(Query(PartQuery { at })) = place else {
        return Err(Failure::new(
            ErrorCode::BadRequest,
            "at is missing or not a number",
            "POST /v1/image?at=0, then the following parts: `kodo update` does it",
        ));
    };
    if at == 0 {
        app.log_command(&operator, "upload an image").await;
    }
    ask(&app, ImageStep::Part(at), Some(&part)).await
}

async fn start(State(app): State<Arc<App>>, Operator(operator): Operator) -> Answer<()> {
    app.log_command(&operator, "boot the uploaded image").await;
    ask(&app, ImageStep::Start, None).await
}

async fn clear(State(app): State<Arc<App>>, Operator(operator): Operator) -> Answer<()> {
    app.log_command(&operator, "clear the report of a rollback").await;
    ask(&app, ImageStep::Clear, None).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RebootQuery {
    #[serde(default)]
    check: bool,
}

async fn reboot(
    State(app): State<Arc<App>>,
    Operator(operator): Operator,
    mode: Result<Query<RebootQuery>, QueryRejection>,
) -> Answer<()> {
    let Ok(Query(RebootQuery { check })) = mode else {
        let hint = "POST /v1/image/reboot, or /v1/image/reboot?check=true";
        return Err(Failure::new(ErrorCode::BadRequest, "the query is not understood", hint));
    };
    ask(&app, ImageStep::Reboot { operator, check }, None).await
}

/// Asks PID 1 to carry out one step of an image update.
async fn ask(app: &App, step: ImageStep, bytes: Option<&[u8]>) -> Answer<()> {
    let (code, hint) = match step {
        ImageStep::Reboot { .. } => (ErrorCode::Conflict, NODE_STAYS),
        _ => (ErrorCode::Invalid, IMAGE_STAYS),
    };
    let done = app.node.execute(|token| FromAdmin::Image { token, step }, bytes).await?;
    done.map(Json).map_err(|why| Failure::new(code, why, hint))
}

/// For nodes of earlier releases. Others read it in the sealed report.
async fn own_rollback(State(app): State<Arc<App>>, _: AuthenticatedNode) -> Json<Option<Rollback>> {
    Json(rollback(&app))
}
