//! Reads the states of a proxy's servers from HAProxy's `show stat`, and logs their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kodo_api::{Balancer, EventKind, Server, ServerState};
use kodo_config::haproxy::server_name;
use kodo_engine::surface::Level;
use kodo_node::fact::Class;
use kodo_probe::haproxy::{self, Info, Row, Servers};
use tokio::time::{sleep, timeout};

use crate::app::{App, lock};
use crate::{Proxies, limits};

/// The servers that were logged as down, by route and address. Without an address: the route.
pub(crate) type Down = BTreeSet<(String, String)>;

/// By route and server: its connections, and whether it takes new ones. For the other nodes.
pub(crate) type Used = BTreeMap<String, BTreeMap<String, (u64, bool)>>;

/// Adds another node's use of a route to this node's view of it: adds that node's connections, and
/// shows a drained server as up if it takes new connections there.
pub(crate) fn add_use(route: &mut Balancer, used: &Used) {
    for server in &mut route.servers {
        let Some(&(connections, takes)) =
            used.get(&route.name).and_then(|servers| servers.get(&server.address))
        else {
            continue;
        };
        server.connections += connections;
        if takes && server.state == ServerState::Drained {
            server.state = ServerState::Up;
        }
    }
}

/// Logs each server of one HAProxy that goes down or comes back, for ever.
pub(crate) async fn watch(app: Arc<App>, proxy: Proxies) {
    tokio::spawn(watch_log(app.clone(), proxy.clone()));
    loop {
        sleep(limits::PROXY_LOOK).await;
        for route in routes(&proxy).await {
            let outage = route.outage();
            let Balancer { name, servers, .. } = route;
            let used = |server: &Server| {
                (
                    server.address.clone(),
                    (
                        server.connections,
                        !matches!(server.state, ServerState::Drained | ServerState::Down),
                    ),
                )
            };
            lock(&app.used).insert(name.clone(), servers.iter().map(used).collect());
            let is_served =
                servers.iter().any(|server| !server.emergency && server.state == ServerState::Up);
            for Server { address, state, reason, .. } in servers {
                let key = (name.clone(), address.clone());
                let (level, kind, what) = match state {
                    ServerState::Down if lock(&app.down).insert(key.clone()) => (
                        Level::Warn,
                        EventKind::ServerDown,
                        format!("is down, and gets no clients: {reason}"),
                    ),
                    ServerState::Down | ServerState::Unknown | ServerState::Drained => continue,
                    _ if lock(&app.down).remove(&key) => {
                        (Level::Info, EventKind::ServerUp, "is up again".to_owned())
                    }
                    _ => continue,
                };
                let text = format!("proxy {name}: server {address} {what}");
                app.node.note(Class::new(level, kind, &name), &text).await;
            }
            let key = (name.clone(), String::new());
            if is_served {
                lock(&app.down).remove(&key);
            } else if let Some(text) = outage.filter(|_| lock(&app.down).insert(key)) {
                app.node
                    .note(Class::alert(EventKind::NoServer, &name), &format!("proxy {text}"))
                    .await;
            }
        }
    }
}

/// Logs how many log lines HAProxy has dropped, which happens when its threads write at once.
async fn watch_log(app: Arc<App>, proxy: Proxies) {
    let mut known = 0;
    loop {
        sleep(limits::PROXY_LOG_LOOK).await;
        let Some(Info { dropped_lines, .. }) = info(&proxy).await else { continue };
        // A reload resets the count.
        if let lost @ 1.. = dropped_lines.checked_sub(known).unwrap_or(dropped_lines) {
            app.node
                .note(
                    Class::WARN,
                    &format!("{lost} lines of a proxy's log were lost: HAProxy has dropped them"),
                )
                .await;
        }
        known = dropped_lines;
    }
}

/// The state of one HAProxy, if it runs on this node and answers.
pub(crate) async fn info(proxy: &Proxies) -> Option<Info> {
    timeout(limits::PROXY_TIMEOUT, haproxy::info(proxy.port)).await.ok()?
}

/// The routes of one HAProxy; none if it does not run on this node.
pub(crate) async fn routes(proxy: &Proxies) -> Vec<Balancer> {
    let both = async {
        let newest = Servers::of(proxy.port).await.ok()?;
        Some((newest, Servers::of_old_workers(proxy.port).await))
    };
    // A server that is missing from the table stays unknown.
    let both = timeout(limits::PROXY_TIMEOUT, both).await;
    let is_late = both.is_err();
    let Some((newest, old)) = both.unwrap_or(Some(Default::default())) else { return Vec::new() };
    let open = |row: Row<'_>| row.get("scur").parse().unwrap_or(0);
    let mut rows = BTreeMap::new();
    rows.extend(newest.rows().map(|(names, row)| (names, (row, open(row)))));
    for (names, row) in old.iter().flat_map(Servers::rows) {
        rows.entry(names).and_modify(|(_, connections)| *connections += open(row));
    }
    let mut routes = proxy.routes.clone();
    for route in &mut routes {
        let mut is_served = false;
        for server in &mut route.servers {
            let name = server.address.parse().map(server_name).unwrap_or_default();
            if let Some((row, connections)) = rows.get(&(&route.name, &name)) {
                server.connections = *connections;
                set_server_state(server, *row);
                if is_served && server.state == ServerState::Up && row.get("bck") == "1" {
                    server.state = ServerState::Spare;
                }
                is_served |= server.state == ServerState::Up;
            } else if is_late {
                "HAProxy did not report in time; it may be overloaded"
                    .clone_into(&mut server.reason);
            }
        }
    }
    routes
}

/// Sets a server's state from its row in `show stat`, with the reason if it is down.
fn set_server_state(server: &mut Server, row: Row<'_>) {
    server.state = match () {
        () if row.is_down() => ServerState::Down,
        () if row.is_drained() => ServerState::Drained,
        () if row.is_unchecked() => ServerState::Unknown,
        () => ServerState::Up,
    };
    if server.state == ServerState::Down {
        server.reason = match row.check() {
            "L4CON" => "connection refused, or host unreachable".to_owned(),
            "L4TOUT" | "L6TOUT" | "L7TOUT" => "no answer in time".to_owned(),
            "L6RSP" => "TLS handshake failed".to_owned(),
            "L7STS" => format!("HTTP status {}", row.get("check_code")),
            "L7RSP" => "invalid answer, or the expected text is missing".to_owned(),
            "L4OK" | "L6OK" | "L7OK" => "it has not passed enough checks again".to_owned(),
            // An emergency server is checked in a backend of its own.
            "" => "it accepts no connection".to_owned(),
            other => format!("health check result {other}"),
        };
    }
}
