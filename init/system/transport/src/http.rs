//! The HTTP/1.1 client of a node's processes: hyper's, over a stream that the caller has connected.
//! The caller also sets the time limit. Redirects are not followed.

use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::http::response::Parts;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

pub use hyper::body::Bytes;
pub use hyper::{Error, Method, Request, StatusCode, Uri, header};

/// An answer of a server.
#[derive(Debug)]
pub struct Response {
    /// Its status and headers.
    pub head: Parts,
    /// As much of its body as was read.
    pub body: Vec<u8>,
    /// How that ended.
    pub end: BodyEnd,
}

/// Why no more of a body was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyEnd {
    /// There is no more.
    Complete,
    /// The connection failed, or was closed without TLS's `close_notify`.
    Broken,
    /// It is longer than the caller's limit.
    Limit,
}

impl Response {
    /// The body, if the status is 200 and the body was read completely.
    #[must_use]
    pub fn content(self) -> Option<Vec<u8>> {
        (self.head.status == StatusCode::OK && self.end == BodyEnd::Complete).then_some(self.body)
    }
}

/// Sends one request, and reads a body of up to `limit` bytes. With 0, the body is not awaited.
/// After a complete body, the stream can take another request.
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<impl Into<Bytes>>,
    limit: usize,
) -> Result<Response, Error> {
    // Some BMCs do not recognise header names in lower case.
    let (mut sender, connection) =
        http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    let drive = async {
        // The request reports the connection's errors.
        let _ = connection.await;
        std::future::pending().await
    };
    let exchange = async {
        let response = sender.send_request(request.map(|body| Full::new(body.into()))).await?;
        let (head, incoming) = response.into_parts();
        let mut body = Vec::new();
        let end = read(incoming, &mut body, limit).await;
        Ok(Response { head, body, end })
    };
    tokio::select! {
        never = drive => never,
        response = exchange => response,
    }
}

/// Appends the incoming body to `body` until it ends or exceeds `limit` bytes. Returns why the
/// reading stopped.
async fn read(mut incoming: Incoming, body: &mut Vec<u8>, limit: usize) -> BodyEnd {
    while limit > 0 && body.len() <= limit {
        match incoming.frame().await {
            Some(Ok(frame)) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(_)) => return BodyEnd::Broken,
            None => return BodyEnd::Complete,
        }
    }
    BodyEnd::Limit
}
