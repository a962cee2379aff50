//! The endpoints of a rolling upgrade, and the rollbacks of the other nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use kodo_api::{self as api, Rollback};
use kodo_config::update::slot::SEALED_PART;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::reply::{Failure, Json};
use super::routes::{App, Member, Operator, Sealed};
use super::{Name, limits, others};
use crate::relay::{ImageStep, ToNode};

/// Time between two queries for the rollbacks of the other nodes.
const LOOK: Duration = Duration::from_secs(5);

const IMAGE_STAYS: &str = "the node keeps its image; correct this and run `kodo update` again";
const NODE_STAYS: &str = "`kodo status` shows the cause; --accept-outage reboots the node anyway";

type Answer<T> = Result<Json<T>, Failure>;

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(api::IMAGE, post(part).layer(DefaultBodyLimit::max(SEALED_PART)))
        .route(api::IMAGE_START, post(start))
        .route(api::IMAGE_REBOOT, post(reboot))
        .route(api::IMAGE_CLEAR, post(clear))
        .route(api::ACTIVE_ROLLBACK, get(own_rollback))
}

#[derive(Deserialize)]
struct Place {
    at: u64,
}

async fn part(
    State(app): State<Arc<App>>,
    _: Operator,
    place: Result<Query<Place>, QueryRejection>,
    Sealed(part): Sealed,
) -> Answer<()> {
    let Ok(Query(Place { at })) = place else {
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            "at is missing or not a number",
            "POST /v1/image?at=0, then the following parts: `kodo update` does it",
        ));
    };
    ask(&app, ImageStep::Part(at), Some(&part)).await
}

async fn start(State(app): State<Arc<App>>, _: Operator) -> Answer<()> {
    ask(&app, ImageStep::Start, None).await
}

async fn clear(State(app): State<Arc<App>>, _: Operator) -> Answer<()> {
    ask(&app, ImageStep::Clear, None).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mode {
    #[serde(default)]
    check: bool,
}

async fn reboot(
    State(app): State<Arc<App>>,
    Operator(operator): Operator,
    mode: Result<Query<Mode>, QueryRejection>,
) -> Answer<()> {
    let Ok(Query(Mode { check })) = mode else {
        let hint = "POST /v1/image/reboot, or /v1/image/reboot?check=true";
        return Err(Failure::new(StatusCode::BAD_REQUEST, "the query is not understood", hint));
    };
    ask(&app, ImageStep::Reboot { operator, check }, None).await
}

async fn ask(app: &App, step: ImageStep, bytes: Option<&[u8]>) -> Answer<()> {
    let (status, hint) = match step {
        ImageStep::Reboot { .. } => (StatusCode::CONFLICT, NODE_STAYS),
        _ => (StatusCode::UNPROCESSABLE_ENTITY, IMAGE_STAYS),
    };
    let done = app.node.have_done(|token| ToNode::Image { token, step }, bytes).await?;
    done.map(Json).map_err(|why| Failure::new(status, why, hint))
}

async fn own_rollback(State(app): State<Arc<App>>, _: Member) -> Json<Option<Rollback>> {
    let told = app.node.told();
    Json(told.slots.as_ref().and_then(|slots| slots.rollbacks.first().cloned()))
}

/// The last known rollback of each other node.
#[derive(Debug, Default)]
pub(super) struct Rollbacks(Mutex<BTreeMap<Name, Rollback>>);

impl Rollbacks {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Name, Rollback>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds them to a status.
    pub(super) fn complete(&self, status: &mut api::Status) {
        if let Some(slots) = &mut status.image {
            slots.rollbacks.extend(self.all().values().cloned());
        }
    }
}

/// Polls the other nodes for their rollbacks for ever, if this node can be updated itself.
pub(super) async fn listen(app: Arc<App>) {
    let config = app.config();
    let Some(token) = config.others.tokens.first() else {
        return;
    };
    loop {
        sleep(LOOK).await;
        if app.node.told().slots.is_none() {
            continue;
        }
        for (name, addresses) in &config.others.nodes {
            let mut found = None;
            for address in addresses {
                let address = SocketAddr::new(*address, config.port);
                let query =
                    others::request(address, api::ACTIVE_ROLLBACK, token, None, limits::ACTIVE);
                if let Ok(Some(body)) = timeout(limits::OTHER_TIMEOUT, query).await {
                    found = serde_json::from_slice::<Option<Rollback>>(&body).ok().flatten();
                    break;
                }
            }
            match found {
                Some(rollback) => app.rollbacks.all().insert(name.clone(), rollback),
                None => app.rollbacks.all().remove(name),
            };
        }
    }
}
