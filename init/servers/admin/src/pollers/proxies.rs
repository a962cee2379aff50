//! Logs the changes of state of a proxy's servers.

use std::sync::Arc;

use kodo_api::{Balancer, EventKind, Server, ServerState};
use kodo_engine::surface::Level;
use kodo_node::fact::LogClass;
use kodo_probe::haproxy::WorkerInfo;
use tokio::time::sleep;

use crate::app::App;
use crate::haproxy::{info, routes};
use crate::lock::lock;
use crate::{ProxyInstance, limits};

/// Logs each server of one HAProxy that goes down or comes back, for ever.
pub(crate) async fn watch(app: Arc<App>, proxy: ProxyInstance) {
    tokio::spawn(watch_log(app.clone(), proxy.clone()));
    loop {
        sleep(limits::PROXY_POLL).await;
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
                app.node.note(LogClass::new(level, kind, &name), &text).await;
            }
            let key = (name.clone(), String::new());
            if is_served {
                lock(&app.down).remove(&key);
            } else if let Some(text) = outage.filter(|_| lock(&app.down).insert(key)) {
                app.node
                    .note(LogClass::alert(EventKind::NoServer, &name), &format!("proxy {text}"))
                    .await;
            }
        }
    }
}

/// Logs how many log lines HAProxy has dropped, which happens when its threads write at once.
async fn watch_log(app: Arc<App>, proxy: ProxyInstance) {
    let mut known = 0;
    loop {
        sleep(limits::PROXY_LOG_POLL).await;
        let Some(WorkerInfo { dropped_lines, .. }) = info(&proxy).await else { continue };
        // A reload resets the count.
        if let lost @ 1.. = dropped_lines.checked_sub(known).unwrap_or(dropped_lines) {
            app.node
                .note(
                    LogClass::WARN,
                    &format!("{lost} lines of a proxy's log were lost: HAProxy has dropped them"),
                )
                .await;
        }
        known = dropped_lines;
    }
}
