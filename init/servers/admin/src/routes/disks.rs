//! Lists the node's disks, and relays the sealed commands for them. This process cannot open those.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::routing::{get, post};
use kodo_api::{DISK_COMMAND, DISKS, ErrorCode, NodeDisk};
use kodo_processes::admin::FromAdmin;
use kodo_sealed::disks::LARGEST;

use crate::app::App;
use crate::http::access::Operator;
use crate::http::extract::{RawBody, Shared};
use crate::http::reply::{Answer, Failure, Json};
use crate::limits;
use crate::lock::lock;

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(DISKS, get(list))
        .route(DISK_COMMAND, post(command).layer(DefaultBodyLimit::max(LARGEST)))
}

async fn list(State(app): Shared, _: Operator) -> Answer<Vec<NodeDisk>> {
    app.node
        .transfer_within(FromAdmin::Disks, &[], limits::DISK_TIMEOUT)
        .await?
        .map_err(refused)?;
    Ok(Json(lock(&app.node.disks).all.clone()))
}

async fn command(
    State(app): Shared,
    Operator(operator): Operator,
    RawBody(request): RawBody,
) -> Result<Bytes, Failure> {
    let message = |token| FromAdmin::DiskCommand { token, operator };
    app.node.transfer_within(message, &request, limits::DISK_TIMEOUT).await?.map_err(refused)
}

fn refused(why: String) -> Failure {
    Failure::new(ErrorCode::Invalid, why, "correct that or wait, and repeat the command")
}
