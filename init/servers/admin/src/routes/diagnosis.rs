//! The routes that replace a shell. Each checks and logs its request, and another process does the
//! work.

use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Router};
use kodo_api::{self as api, Capture, ConnectionKind, ErrorCode, NetTest, Selection};
use kodo_config::cluster::Network;
use kodo_config::filter::protocol_number;
use kodo_processes::Process;
use kodo_processes::admin::FromAdmin;
use kodo_processes::streams::{CaptureTask, ConnectionsTask, RunTask};

use crate::app::App;
use crate::http::extract::{JsonBody, Parameters, RawBody, bad_request};
use crate::http::gate::Transport;
use crate::http::reply::Failure;
use crate::kernel::blocking;
use crate::limits;
use crate::routes::stream::StreamClient;
use crate::routes::{net, processes};

const JSON_LINES: &str = "application/jsonl";

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(api::CAPTURE, post(capture))
        .route(api::CONNECTIONS, get(connections))
        .route(api::CONNECTIONS_DELETE, post(delete))
        .route(api::NET_TEST, post(net_test))
        .route(api::RUN, post(run).layer(DefaultBodyLimit::max(kodo_sealed::run::LARGEST)))
        .route(api::PROCESSES, get(processes::show))
}

/// Writes an operator's command to the node's log, with the name of the operator's token.
async fn log_command(StreamClient { app, token, .. }: &StreamClient, command: String) {
    app.log_command(&token.name, &command).await;
}

/// Handles a request for a packet capture, and streams it as pcapng. Requires TLS. Without named
/// ports, all LAN ports are captured.
async fn capture(
    client: StreamClient,
    Extension(transport): Extension<Transport>,
    JsonBody(request): JsonBody<Capture, { limits::CAPTURE }>,
) -> Result<Response, Failure> {
    if transport != Transport::Tls {
        let hint = match client.app.tls() {
            Some(_) => "give `kodo` --ca tls/authority.crt or KODO_CA; other clients use https://",
            None => {
                "run `kodo keygen --tls FILE`, set tls = \"both\" in [admin], `kodo apply FILE`, and pass --ca tls/authority.crt"
            }
        };
        return Err(Failure::new(
            ErrorCode::Forbidden,
            "a capture has the clients' data, so it needs TLS",
            hint,
        ));
    }
    if let Some(why) = request.violated_limit() {
        return Err(bad_request(why.to_owned()));
    }
    let mut links = blocking(net::ports).await?;
    let names = |links: &[(String, u32)]| {
        links.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>().join(", ")
    };
    if let Some(unknown) =
        request.ports.iter().find(|port| links.iter().all(|(name, _)| name != *port))
    {
        return Err(Failure::new(
            ErrorCode::NotFound,
            format!("this node has no port {unknown:?}"),
            format!("it has {}", names(&links)),
        ));
    }
    links.retain(|(name, _)| {
        if request.ports.is_empty() {
            name.starts_with("lan")
        } else {
            request.ports.contains(name)
        }
    });
    log_command(&client, format!("capture on {} {}", names(&links), request.expression)).await;
    let config = client.app.config();
    let task = CaptureTask {
        request,
        links,
        api_port: config.port,
        boot_range: config.boot_range.clone(),
    };
    client.stream_from(Process::Capture, &task, "application/x-pcapng").await
}

/// Forwards a sealed request of `kodo run` to the run process. This process can decrypt neither the
/// request nor the answer.
async fn run(mut client: StreamClient, RawBody(request): RawBody) -> Result<Response, Failure> {
    let memory = kodo_processes::channel::memory::share(&request);
    client.attached =
        Some(memory.map_err(|error| {
            Failure::new(ErrorCode::Unavailable, error.to_string(), "try again")
        })?);
    let task = RunTask { operator: client.token.name.to_string() };
    client.stream_from(Process::Run, &task, "application/octet-stream").await
}

/// Checks a client's selection, and turns it into a task that lists those connections.
fn connections_task(
    app: &App,
    Selection { address, port, protocol, kind, limit }: &Selection,
) -> Result<ConnectionsTask, Failure> {
    let network = address.as_ref().map(|text| {
        let wrong = || {
            bad_request(format!("{text:?} is neither an address nor a network such as 10.1.0.0/24"))
        };
        Network::read(text).map(|network| network.0).ok_or_else(wrong)
    });
    let protocol = protocol.as_deref().map(protocol_number).transpose().map_err(bad_request)?;
    let has_filter = app.node.facts().filter.summary.is_some();
    let mut kinds = vec![ConnectionKind::Socket, ConnectionKind::Balanced];
    if has_filter {
        kinds.push(ConnectionKind::Flow);
    }
    kinds.retain(|other| kind.is_none_or(|kind| kind == *other));
    Ok(ConnectionsTask {
        kinds,
        network: network.transpose()?,
        port: *port,
        protocol,
        limit: *limit,
        deletes: false,
    })
}

/// Handles a request to list connections, and streams them as JSON lines.
async fn connections(
    mut client: StreamClient,
    Parameters(selection): Parameters<Selection>,
) -> Result<Response, Failure> {
    let task = connections_task(&client.app, &selection)?;
    let entries =
        client.app.node.facts().balancing.entries.as_ref().map_or(0, |entries| entries.used);
    // The kernel lists a large table too slowly, so the balancer helper lists its copy instead.
    if entries > limits::KERNEL_LIST
        && task.kinds.contains(&ConnectionKind::Balanced)
        && let Ok((near, far)) = kodo_sys::seqpacket::pair()
        && client.app.node.send_with_descriptor(&FromAdmin::BalancerList, far.into()).await.is_ok()
    {
        client.attached = Some(near.into());
    }
    client.stream_from(Process::Connections, &task, JSON_LINES).await
}

/// Handles a request to delete tracked flows, which must be selected by address or port.
async fn delete(
    client: StreamClient,
    JsonBody(selection): JsonBody<Selection>,
) -> Result<Response, Failure> {
    let refused = |why, hint| Err(Failure::new(ErrorCode::BadRequest, why, hint));
    if selection.kind.is_some_and(|kind| kind != ConnectionKind::Flow) {
        return refused(
            "only flows can be deleted",
            "`kodo restart` ends the sockets of a service",
        );
    }
    if selection.address.is_none() && selection.port.is_none() {
        return refused("this would delete all flows", "select them by address or port");
    }
    let task = connections_task(
        &client.app,
        &Selection { kind: Some(ConnectionKind::Flow), ..selection.clone() },
    )?;
    let words =
        [selection.protocol, selection.address, selection.port.map(|port| format!("port {port}"))];
    log_command(
        &client,
        format!(
            "delete the flows of {}",
            words.into_iter().flatten().collect::<Vec<_>>().join(" ")
        ),
    )
    .await;
    client
        .stream_from(Process::Connections, &ConnectionsTask { deletes: true, ..task }, JSON_LINES)
        .await
}

/// Handles a request for a ping, a test connection or a DNS lookup, and streams the results.
async fn net_test(
    client: StreamClient,
    JsonBody(test): JsonBody<NetTest>,
) -> Result<Response, Failure> {
    let command = match &test {
        NetTest::Ping { host, count: 1..=100, size: ..=9000, .. } => format!("ping {host}"),
        NetTest::Ping { .. } => {
            return Err(bad_request(
                "a ping has 1 to 100 requests, of at most 9,000 bytes".to_owned(),
            ));
        }
        NetTest::Connect { host, port, .. } => format!("connect to port {port} of {host}"),
        NetTest::Lookup { host } => format!("look up {host}"),
    };
    log_command(&client, command).await;
    client.stream_from(Process::NetTest, &test, JSON_LINES).await
}
