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
use axum::extract::{DefaultBodyLimit, FromRequest, Query, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use kodo_api::{self as api, ErrorCode, Order};
use kodo_config::cluster::Endpoint;
use kodo_engine::surface::{Command, Refusal};
use kodo_engine::{GroupId, NodeId};
use kodo_node::io::{Refused, Reply, Request as Ask};
use kodo_settings::admin::TlsMode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

pub(crate) use crate::app::App;
pub(crate) use crate::http::access::{Member, Operator, OperatorOrMember};
use crate::http::reply::{Failure, Json};
use crate::http::serve::Transport;
use crate::http::{content_length, members};
use crate::node::NoAnswer;
use crate::{Name, limits};
use kodo_processes::admin::ToNode;

impl App {
    async fn obey(&self, order: Order, operator: Name) -> Answer<api::Done> {
        let command = match order {
            Order::Standby { node, on } => Command::Standby(self.node_id(&node)?, on),
            Order::Move { group, node, once } => {
                Command::Move(self.group_id(&group)?, self.node_id(&node)?, once)
            }
            Order::Maintenance { on } => Command::Maintenance(on),
            Order::Manage { group, on } => Command::Manage(self.group_id(&group)?, on),
            Order::Cleanup { group } => Command::Cleanup(self.group_id(&group)?),
            Order::Drain { server, on } => {
                let command = Command::Mark(self.real_server(&server, on)?.mark(), on);
                // The engine and its log know only the mark.
                let verb = if on { "drain" } else { "enable" };
                self.log_command(&operator, &format!("{verb} the real server {server}")).await;
                command
            }
            Order::TakeoverAnyway => Command::TakeoverAnyway,
            Order::Shrink {} => Command::Shrink,
            Order::Adopt { hash } => Command::Adopt(file_hash(&hash)?),
            Order::Reload { group } => {
                let group = self.group_id(&group)?;
                return self.ask(Ask::Reload { group, operator }, "").await;
            }
            Order::Restart { service } => {
                return self.ask(Ask::Restart { service, operator }, "").await;
            }
            Order::Renew { proxy } => return self.renew(proxy, &operator).await,
            Order::Drill { kind } => {
                let drill = kind.into();
                return self.ask(Ask::Drill { drill, operator }, "").await;
            }
            Order::Halt { kind } => {
                let halt = kind.into();
                return self.ask(Ask::Halt { halt, operator }, "").await;
            }
        };
        // An order that ends a setting leaves nothing to forget.
        let is_setting = match command {
            Command::Standby(_, on) | Command::Maintenance(on) | Command::Mark(_, on) => on,
            Command::Manage(_, on) => !on,
            Command::Move(..) | Command::Adopt(_) => true,
            Command::TakeoverAnyway | Command::Shrink | Command::Cleanup(_) | Command::Leave => {
                false
            }
        };
        let forgotten_by = if is_setting { "a power loss of all nodes at once" } else { "" };
        self.ask(Ask::Command { command, operator }, forgotten_by).await
    }

    /// Logs an operator's command to renew a proxy's ACME certificate, and passes it to PID 1. Does
    /// not wait for the new certificate.
    async fn renew(&self, proxy: Name, operator: &str) -> Answer<api::Done> {
        if self.node.told().acme.iter().all(|certificate| certificate.proxy != *proxy) {
            let text = format!("no proxy {proxy:?} has `acme` on this node");
            return Err(Failure::new(ErrorCode::NotFound, text, "`kodo certificate` lists them"));
        }
        self.log_command(operator, &format!("renew the certificate of {proxy}")).await;
        let Json(()) = done(
            self.node.have_done(|token| ToNode::Renew { token, proxy }, None).await?,
            "see `kodo log --warnings`",
        )?;
        let of = u8::try_from(self.config().nodes.len()).unwrap_or(u8::MAX);
        Ok(Json(api::Done {
            nodes: 1,
            of,
            forgotten_by: String::new(),
            warning: String::new(),
            kept_on: Vec::new(),
        }))
    }

    async fn ask(&self, request: Ask, forgotten_by: &str) -> Answer<api::Done> {
        let (nodes, disks, warning) = match self.node.ask(request).await? {
            Reply::Ok { nodes, disks } => (nodes, disks, String::new()),
            Reply::Open { nodes, disks, why } => (nodes, disks, why.as_str().to_owned()),
            Reply::Refused(Refused::Engine(Refusal::NotStaged(node)))
                if let Some(name) = self.config().nodes.get(node.index()) =>
            {
                return Err(Failure(api::Error::not_staged(name)));
            }
            other => return Err(other.into()),
        };
        let names = &self.config().nodes;
        let disks = disks.iter().filter_map(|node| names.get(node.index()));
        let kept_on: Vec<String> = disks.cloned().collect();
        Ok(Json(api::Done {
            nodes,
            of: u8::try_from(names.len()).unwrap_or(u8::MAX),
            forgotten_by: if kept_on.is_empty() { forgotten_by.to_owned() } else { String::new() },
            warning,
            kept_on,
        }))
    }

    /// The real server with this address. One that the file no longer has can still be enabled.
    fn real_server(&self, text: &str, must_exist: bool) -> Result<Endpoint, Failure> {
        let told = self.node.told();
        let config = self.config();
        let servers = told
            .balancing
            .balancers
            .iter()
            .chain(config.proxies.iter().flat_map(|proxy| &proxy.routes))
            .flat_map(|balancer| &balancer.servers);
        let mut known = servers
            .filter(|server| !server.emergency)
            .filter_map(|server| Endpoint::read(&server.address));
        let exists = |endpoint: &Endpoint| {
            !must_exist
                || known.any(|known| {
                    known == *endpoint
                        || (endpoint.port.is_none() && known.address == endpoint.address)
                })
        };
        Endpoint::read(text).filter(exists).ok_or_else(|| {
            Failure::new(
                ErrorCode::NotFound,
                format!("no balancer or proxy has the real server {text:?}"),
                "`kodo balancer` lists them",
            )
        })
    }

    fn node_id(&self, name: &str) -> Result<NodeId, Failure> {
        position("node", &self.config().nodes, name).map(NodeId)
    }

    fn group_id(&self, name: &str) -> Result<GroupId, Failure> {
        position("group", &self.config().groups, name).map(GroupId)
    }
}

fn file_hash(text: &str) -> Result<u64, Failure> {
    u64::from_str_radix(text, 16).map_err(|_| {
        Failure::new(
            ErrorCode::BadRequest,
            format!("{text:?} is not the hash of a file"),
            "POST /v1/file answers with it",
        )
    })
}

/// The position of a name in the cluster file.
fn position(kind: &str, names: &[String], name: &str) -> Result<u8, Failure> {
    let at = names.iter().position(|known| known == name);
    at.and_then(|at| u8::try_from(at).ok()).ok_or_else(|| {
        Failure::new(
            ErrorCode::NotFound,
            format!("the cluster file has no {kind} {name:?}"),
            format!("it has {}", names.join(", ")),
        )
    })
}

/// Routes that stay on plain HTTP: a node that missed the change to TLS gets it there. What they
/// carry is sealed, or no secret.
const BETWEEN_NODES: [&str; 5] = [
    api::ACTIVE,
    api::ACTIVE_UPDATE,
    api::ACTIVE_ROLLBACK,
    api::FILES,
    crate::pollers::reports::PATH,
];

pub(crate) type Answer<T> = Result<Json<T>, Failure>;
pub(crate) type Shared = State<Arc<App>>;

pub(crate) fn router(app: Arc<App>) -> Router {
    let mut router = page::routes()
        .route(api::STATUS, get(status))
        .route(api::LOG, get(log))
        .route(api::ACTIVE, get(active))
        .route(api::ACTIVE_UPDATE, get(update))
        .route("/v1/takeover-anyway", post(takeover_anyway))
        .route(api::VOLUME, post(volume))
        .route(api::ENROL, post(enrol));
    for name in Order::NAMES {
        router = router.route(&format!("/v1/{name}"), post(order));
    }
    let large = |limit| DefaultBodyLimit::max(limit);
    router
        .route(api::FILE, post(file).layer(large(limits::FILE)))
        .route(api::FILE_DIFF, post(file).layer(large(limits::FILE)))
        .route(api::IMAGE_DIFF, post(file).layer(large(limits::FILE)))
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
        .layer(middleware::from_fn_with_state(Arc::clone(&app), frame))
        .with_state(app)
}

/// Applies to every answer: a time limit, no caching, and no guessing of the content type.
async fn frame(State(app): Shared, request: Request, next: Next) -> Response {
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

async fn active(State(app): Shared, _: Member) -> Answer<api::PeerReport> {
    let active = app.node.told().active.clone().ok_or(NoAnswer::Silent)?;
    let degraded_bonds = app.node.told().bonds.clone();
    Ok(Json(api::PeerReport { active, release: app.config().release.clone(), degraded_bonds }))
}

async fn update(State(app): Shared, _: OperatorOrMember) -> Result<Bytes, Failure> {
    let update = app.node.told().update.clone();
    update.ok_or_else(|| {
        Failure::new(
            ErrorCode::NotFound,
            "nothing was applied since this node booted",
            "what is active came with its image",
        )
    })
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    from: u64,
}

async fn log(
    State(app): Shared,
    _: Operator,
    page: Result<Query<Page>, QueryRejection>,
) -> Answer<api::Log> {
    let Ok(Query(Page { from })) = page else {
        return Err(Failure::new(
            ErrorCode::BadRequest,
            "from is not a number",
            "GET /v1/log?from=0, then from the next that it answers with",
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

async fn order(
    State(app): Shared,
    Operator(operator): Operator,
    path: Uri,
    body: Result<Bytes, BytesRejection>,
) -> Answer<api::Done> {
    let body = body.map_err(|rejection| unread(&rejection, limits::BODY))?;
    let name = path.path().trim_start_matches("/v1/");
    app.obey(Order::read(name, &body).map_err(|error| misshapen(&error))?, operator).await
}

fn misshapen(error: &serde_json::Error) -> Failure {
    Failure::new(
        ErrorCode::BadRequest,
        format!("the body is not the JSON that this endpoint expects: {error}"),
        "see the table of endpoints in the documentation of the admin API",
    )
}

async fn volume(
    State(app): Shared,
    Operator(operator): Operator,
    Posted(order): Posted<api::VolumeOrder>,
) -> Answer<()> {
    let result = app.node.have_done(|token| ToNode::Volume { token, operator, order }, None);
    done(result.await?, "`kodo volume NAME` shows it on every node")
}

/// Ignores the body.
async fn takeover_anyway(State(app): Shared, Operator(operator): Operator) -> Answer<api::Done> {
    app.obey(Order::TakeoverAnyway, operator).await
}

/// Takes an update, to stage it or only to compare it.
async fn file(
    State(app): Shared,
    Operator(operator): Operator,
    path: Uri,
    Sealed(file): Sealed,
) -> Answer<api::FileRead> {
    let message = |token| match path.path() {
        api::IMAGE_DIFF => ToNode::ImageFile { token, operator },
        path => ToNode::File { token, operator, stage: path == api::FILE },
    };
    let read = app.node.file(message, &file).await??;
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
    done(app.node.have_done(ToNode::Enrol, None).await?, hint)
}

fn done(result: Result<(), String>, hint: &str) -> Answer<()> {
    let refused = |why| Failure::new(ErrorCode::Invalid, why, hint);
    result.map(Json).map_err(refused)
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

/// A body of JSON, with at most so many bytes.
pub(crate) struct Posted<T, const LIMIT: usize = { limits::BODY }>(pub(crate) T);

impl<T: DeserializeOwned, const LIMIT: usize> FromRequest<Arc<App>> for Posted<T, LIMIT> {
    type Rejection = Failure;

    async fn from_request(mut request: Request, app: &Arc<App>) -> Result<Self, Failure> {
        DefaultBodyLimit::max(LIMIT).apply(&mut request);
        let body = Bytes::from_request(request, app)
            .await
            .map_err(|rejection| unread(&rejection, LIMIT))?;
        serde_json::from_slice(&body).map(Posted).map_err(|error| misshapen(&error))
    }
}

/// A body of any bytes.
pub(crate) struct Sealed(pub(crate) Bytes);

impl FromRequest<Arc<App>> for Sealed {
    type Rejection = Failure;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Sealed, Failure> {
        let length = content_length(request.headers()).unwrap_or(limits::FILE).min(limits::FILE);
        let room = Arc::clone(&app.body_room)
            .acquire_many_owned(u32::try_from(length).unwrap_or(u32::MAX))
            .await
            .map_err(|_| NoAnswer::Busy)?;
        let bytes = Bytes::from_request(request, app)
            .await
            .map_err(|rejection| unread(&rejection, limits::FILE))?;
        Ok(Sealed(Bytes::from_owner(Counted { bytes, _room: room })))
    }
}

/// Bytes that count against [`limits::BODIES`] until they are dropped.
struct Counted {
    bytes: Bytes,
    _room: tokio::sync::OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn unread(rejection: &BytesRejection, limit: usize) -> Failure {
    match rejection.status() {
        StatusCode::PAYLOAD_TOO_LARGE => Failure::new(
            ErrorCode::TooLarge,
            format!("the body is longer than {limit} bytes"),
            "no request needs that much",
        ),
        _ => Failure::new(ErrorCode::BadRequest, "the body could not be read", "send it again"),
    }
}
