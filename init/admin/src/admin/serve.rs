//! Listening sockets and connections.
//!
//! Owns the sockets and their limits. If an address does not exist yet, because its NIC still
//! negotiates or IPv6 still looks for duplicates, the child tries it again until it does.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use hyper::server::conn::http1;
use hyper::service::Service as _;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::events::{Events, Nuisance, tell};
use super::gate::{Connections, Peer};
use super::limits;
use super::routes::{self, App};

/// Starts to serve every address, in the background.
pub(super) fn start(app: &Arc<App>) {
    let router = routes::router(Arc::clone(app));
    let connections = Arc::new(Mutex::new(Connections::default()));
    for address in &app.config.addresses {
        let address = SocketAddr::new(*address, app.config.port);
        let (connections, events) = (Arc::clone(&connections), Arc::clone(&app.events));
        tokio::spawn(listen(address, router.clone(), connections, events));
    }
}

async fn listen(
    address: SocketAddr,
    router: Router,
    connections: Arc<Mutex<Connections>>,
    events: Arc<Events>,
) {
    let listener = bind(address).await;
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            // For example, no descriptors are left: other connections must close first.
            sleep(limits::BIND_RETRY).await;
            continue;
        };
        let (peer, place, gone) = {
            let mut connections = connections.lock().unwrap_or_else(PoisonError::into_inner);
            connections.enter(from.ip())
        };
        if let Some(gone) = gone {
            events.happened(Nuisance::Crowd, gone);
        }
        tokio::spawn(converse(stream, peer, place, router.clone()));
    }
}

async fn bind(address: SocketAddr) -> TcpListener {
    let mut tries = 0_u32;
    loop {
        let bound = try_bind(address);
        tries = tries.saturating_add(1);
        match bound {
            Ok(listener) => {
                if tries > limits::BIND_TRIES {
                    tell(&format!("serves {address} now"));
                }
                return listener;
            }
            Err(error) if tries == limits::BIND_TRIES => {
                tell(&format!("cannot serve {address}: {error}; retrying"));
            }
            Err(_) => {}
        }
        sleep(limits::BIND_RETRY).await;
    }
}

fn try_bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(16)
}

async fn converse(stream: TcpStream, peer: Peer, place: oneshot::Receiver<()>, router: Router) {
    let inner = TowerToHyperService::new(router);
    let service = hyper::service::service_fn(move |mut request: hyper::Request<_>| {
        request.extensions_mut().insert(peer.clone());
        inner.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits::HEAD_TIMEOUT)
        .max_buf_size(limits::HEAD)
        .max_headers(limits::HEADERS)
        .serve_connection(TokioIo::new(stream), service);
    // No client is left to be told why the connection ended.
    tokio::select! {
        _ = timeout(limits::CONNECTION_LIFE, connection) => {}
        _ = place => {}
    }
}
