//! Reads the states of a proxy's servers from HAProxy's `show stat`, and logs their changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use kodo_api::{Balancer, EventKind, Server, ServerState};
use kodo_config::haproxy::{STATISTICS, server_name};
use kodo_engine::surface::Level;
use kodo_node::fact::Fact;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::app::{App, lock};
use super::{Proxies, limits};

/// Bytes of the table: thousands of servers.
const TABLE: u64 = 4 << 20;

/// The servers that were logged as down, by route and address.
pub(super) type Down = BTreeSet<(String, String)>;

/// Logs each server of one HAProxy that goes down or comes back, for ever.
pub(super) async fn watch(app: Arc<App>, proxy: Proxies) {
    loop {
        sleep(limits::PROXY_LOOK).await;
        for Balancer { name, servers, .. } in routes(&proxy).await {
            for Server { address, state, reason, .. } in servers {
                let key = (name.clone(), address.clone());
                let (level, kind, what) = match state {
                    ServerState::Down if lock(&app.down).insert(key.clone()) => (
                        Level::Warn,
                        EventKind::ServerDown,
                        format!("is down, and gets no clients: {reason}"),
                    ),
                    ServerState::Down | ServerState::Unknown => continue,
                    _ if lock(&app.down).remove(&key) => {
                        (Level::Info, EventKind::ServerUp, "is up again".to_owned())
                    }
                    _ => continue,
                };
                let text = format!("proxy {name}: server {address} {what}");
                app.node.note(level, Fact::of(kind, &name), &text).await;
            }
        }
    }
}

/// The routes of one HAProxy; none if it does not run on this node.
pub(super) async fn routes(proxy: &Proxies) -> Vec<Balancer> {
    let Ok(mut stream) = TcpStream::connect((STATISTICS, proxy.port)).await else {
        return Vec::new();
    };
    let mut table = String::new();
    let read = async {
        // Type 4 selects the servers.
        stream.write_all(b"show stat -1 4 -1\n").await?;
        (&mut stream).take(TABLE).read_to_string(&mut table).await
    };
    // A server that is missing from the table stays unknown.
    let _ = timeout(limits::PROXY_TIMEOUT, read).await;
    let mut lines = table.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let (head, rows) = (lines.next().unwrap_or_default(), lines.collect::<Vec<_>>());
    let mut routes = proxy.routes.clone();
    for route in &mut routes {
        for server in &mut route.servers {
            let name = server.address.parse().map(server_name).unwrap_or_default();
            if let Some(row) = rows.iter().find(|row| row.starts_with(&[&route.name, &name])) {
                complete(server, |column| {
                    Some(*row.get(head.iter().position(|it| *it == column)?)?)
                });
            }
        }
        let is_needed = route.servers.iter().all(|it| it.emergency || it.state != ServerState::Up);
        for spare in route
            .servers
            .iter_mut()
            .filter(|it| it.emergency && it.state == ServerState::Up && !is_needed)
        {
            spare.state = ServerState::Spare;
        }
    }
    routes
}

fn complete<'r>(server: &mut Server, field: impl Fn(&str) -> Option<&'r str>) {
    server.connections = field("scur").and_then(|count| count.parse().ok()).unwrap_or(0);
    let check = field("check_status").unwrap_or_default().trim_start_matches("* ");
    server.state = match field("status") {
        Some(status) if status.starts_with("DOWN") => ServerState::Down,
        _ if check == "INI" => ServerState::Unknown,
        _ if server.weight == 0 => ServerState::Drained,
        _ => ServerState::Up,
    };
    if server.state == ServerState::Down {
        server.reason = match check {
            "L4CON" => "connection refused, or host unreachable".to_owned(),
            "L4TOUT" | "L6TOUT" | "L7TOUT" => "no answer in time".to_owned(),
            "L6RSP" => "TLS handshake failed".to_owned(),
            "L7STS" => format!("HTTP status {}", field("check_code").unwrap_or_default()),
            "L7RSP" => "invalid answer, or the expected text is missing".to_owned(),
            "L4OK" | "L6OK" | "L7OK" => "it has not passed enough checks again".to_owned(),
            other => format!("health check result {other}"),
        };
    }
}
