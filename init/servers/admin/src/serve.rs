//! Listening sockets and connections.
//!
//! Owns the sockets and their limits. If an address does not exist yet, because its NIC still
//! negotiates or IPv6 still looks for duplicates, the child tries it again until it does.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use axum::Router;
use hyper::server::conn::http1;
use hyper::service::Service as _;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use crate::app::{App, Tls};
use crate::events::{ClientFault, log_to_console};
use crate::http::gate::{Connections, RequestSender, Transport};
use crate::lock::lock;
use crate::{limits, routes};

/// The first byte of a TLS handshake (RFC 8446, 5.1). No HTTP request begins with it.
const HANDSHAKE: u8 = 22;

/// Starts to serve every address, in the background.
pub(crate) fn start(app: &Arc<App>) {
    let router = routes::router(Arc::clone(app));
    let config = app.config();
    let connections = Arc::new(Mutex::new(Connections::default()));
    let local = config.local_token.as_ref().map(|_| (Ipv4Addr::LOCALHOST.into(), Transport::Local));
    for (address, transport) in
        config.addresses.iter().map(|address| (*address, Transport::Plain)).chain(local)
    {
        let address = SocketAddr::new(address, config.port);
        tokio::spawn(listen(
            (address, transport),
            router.clone(),
            Arc::clone(&connections),
            Arc::clone(app),
        ));
    }
}

/// Accepts connections on one address forever, and serves each in a task of its own.
async fn listen(
    (address, transport): (SocketAddr, Transport),
    router: Router,
    connections: Arc<Mutex<Connections>>,
    app: Arc<App>,
) {
    let listener = bind(address).await;
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            // For example, no descriptors are left: other connections must close first.
            sleep(limits::BIND_RETRY).await;
            continue;
        };
        let (peer, place, gone) = lock(&connections).register(from.ip());
        if let Some(gone) = gone {
            app.events.record(ClientFault::TooManyConnections, gone);
        }
        let is_streaming = Arc::clone(&peer.is_streaming);
        let connection = negotiate(stream, app.tls(), transport, peer, router.clone());
        // No client is left to be told why the connection ended.
        tokio::spawn(async move {
            let life = async {
                sleep(limits::CONNECTION_LIFE).await;
                while is_streaming.swap(false, Ordering::Relaxed) {
                    sleep(limits::CONNECTION_LIFE).await;
                }
            };
            tokio::select! {
                _ = connection => {}
                () = life => {}
                _ = place => {}
            }
        });
    }
}

/// Binds to `address`, and retries until that succeeds.
async fn bind(address: SocketAddr) -> TcpListener {
    let mut tries = 0_u32;
    loop {
        let bound = try_bind(address);
        tries = tries.saturating_add(1);
        match bound {
            Ok(listener) => {
                if tries > limits::BIND_TRIES {
                    log_to_console(&format!("serves {address} now"));
                }
                return listener;
            }
            Err(error) if tries == limits::BIND_TRIES => {
                log_to_console(&format!("cannot serve {address}: {error}; retrying"));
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

/// Serves HTTP or HTTPS, as the client's first byte says.
async fn negotiate(
    stream: TcpStream,
    tls: Option<Arc<Tls>>,
    transport: Transport,
    peer: RequestSender,
    router: Router,
) -> Option<()> {
    // TLS sends head and body of an answer in several writes.
    stream.set_nodelay(true).ok()?;
    let mut first = [0];
    timeout(limits::HEAD_TIMEOUT, stream.peek(&mut first)).await.ok()?.ok()?;
    let (stream, transport): (Box<dyn Stream>, _) = match tls.filter(|_| first == [HANDSHAKE]) {
        Some(tls) => (
            Box::new(timeout(limits::HEAD_TIMEOUT, tls.acceptor.accept(stream)).await.ok()?.ok()?),
            Transport::Tls,
        ),
        None => (Box::new(stream), transport),
    };
    let inner = TowerToHyperService::new(router);
    let service = hyper::service::service_fn(move |mut request: hyper::Request<_>| {
        request.extensions_mut().insert(peer.clone());
        request.extensions_mut().insert(transport);
        inner.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits::HEAD_TIMEOUT)
        .max_buf_size(limits::HEAD)
        .max_headers(limits::HEADERS)
        .serve_connection(TokioIo::new(stream), service);
    connection.await.ok()
}

/// Either kind of connection. One type keeps the server's code in the program once.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
