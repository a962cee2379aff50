//! Relays the sealed messages of a volume's export or import. This process cannot open them.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::rejection::QueryRejection;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::routing::post;
use kodo_api::{ArchiveStep, ErrorCode, MOST_EXTRA_TIME, VOLUME_ARCHIVE};
use kodo_processes::admin::FromAdmin;
use kodo_sealed::archive::LARGEST;

use crate::app::App;
use crate::http::access::Operator;
use crate::http::extract::RawBody;
use crate::http::reply::Failure;
use crate::limits;

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new().route(VOLUME_ARCHIVE, post(exchange).layer(DefaultBodyLimit::max(LARGEST)))
}

async fn exchange(
    State(app): State<Arc<App>>,
    Operator(operator): Operator,
    step: Result<Query<ArchiveStep>, QueryRejection>,
    RawBody(request): RawBody,
) -> Result<Bytes, Failure> {
    let Ok(Query(step)) = step else {
        let hint = "use `kodo volume NAME export` or `import`";
        return Err(Failure::new(ErrorCode::BadRequest, "the query is not understood", hint));
    };
    let message = |token| FromAdmin::Archive { token, operator, step };
    let limit = limits::FILE_TIMEOUT + MOST_EXTRA_TIME;
    app.node.transfer_within(message, &request, limit).await?.map_err(|why| {
        let hint = "`kodo log` of that node shows how the last export or import ended";
        Failure::new(ErrorCode::Invalid, why, hint)
    })
}
