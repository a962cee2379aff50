//! Blocking HTTPS requests to one BMC, each over a connection of its own.
//!
//! Redirects are followed here, because the method, the body and the password must stay with the
//! BMC.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kodo_transport::http::{BodyEnd, Method, Request, Response, header};
use rustls::AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::path;
use crate::deadline::Deadline;
use crate::{Device, Error};

/// Time for one request: half of the device's timeout, so that a hung one is retried, but at least
/// this much.
const REQUEST: Duration = Duration::from_secs(10);
/// Bytes of a response's body. A system's resource has some ten thousand.
const BODY: usize = 512 * 1024;
/// Redirects of one request.
const REDIRECTS: usize = 3;

/// Shared by all threads, because each runtime takes several descriptors.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

/// Sends requests to one BMC.
pub(super) struct Client<'d> {
    device: &'d Device,
    tls: TlsConnector,
    deadline: Deadline,
}

impl<'d> Client<'d> {
    pub(super) fn new(device: &'d Device, deadline: Deadline) -> Result<Client<'d>, Error> {
        let tls = kodo_transport::tls::accept_any_certificate()
            .map_err(|error| unreachable_error(&error))?;
        Ok(Client { device, tls: Arc::new(tls).into(), deadline })
    }

    /// Fetches a resource. After a redirect, `path` is where it was found.
    pub(super) fn get(&self, path: &mut String) -> Result<Vec<u8>, Error> {
        self.request_with_redirects(&Method::GET, path, "")
    }

    pub(super) fn post(&self, path: &mut String, json: &str) -> Result<(), Error> {
        self.request_with_redirects(&Method::POST, path, json).map(drop)
    }

    /// Sends a request, follows redirects, and returns the body of a successful response.
    fn request_with_redirects(
        &self,
        method: &Method,
        path: &mut String,
        json: &str,
    ) -> Result<Vec<u8>, Error> {
        let runtime = RUNTIME.as_ref().map_err(|error| unreachable_error(error))?;
        for _ in 0..=REDIRECTS {
            let time = self.deadline.within(REQUEST.max(self.device.timeout / 2));
            let time = time.left().ok_or(Error::Silent)?;
            let response =
                runtime.block_on(async { timeout(time, self.send(method, path, json)).await });
            let Response { head, body, .. } = response.map_err(|_| Error::Silent)??;
            let location =
                head.headers.get(header::LOCATION).and_then(|header| header.to_str().ok());
            match (head.status.as_u16(), location) {
                (200..=299, _) => return Ok(body),
                // The action was accepted, and its result is elsewhere.
                (303, _) if method == Method::POST => return Ok(body),
                (301..=303 | 307 | 308, Some(location)) => {
                    *path = path::redirected(path, location, self.device.address)?;
                }
                (401, _) => return Err(Error::Login),
                (403, _) => return Err(Error::Forbidden),
                (status, _) => return Err(Error::Status(status)),
            }
        }
        Err(Error::Foreign("too many redirects"))
    }

    async fn send(&self, method: &Method, path: &str, json: &str) -> Result<Response, Error> {
        let Device { address, user, password, .. } = self.device;
        let login = STANDARD.encode(format!("{user}:{}", password.expose()));
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, address.to_string())
            .header(header::AUTHORIZATION, format!("Basic {login}"))
            .header(header::ACCEPT, "application/json")
            .header(header::CONNECTION, "close");
        if !json.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(json.to_owned()).map_err(|_| path::INVALID)?;

        let stream = TcpStream::connect(*address).await?;
        stream.set_nodelay(true)?;
        let stream = self.tls.connect(ServerName::from(address.ip()), stream).await;
        match kodo_transport::http::send(stream.map_err(handshake_error)?, request, BODY).await {
            Ok(Response { end: BodyEnd::Limit, .. }) => {
                Err(Error::Foreign("a body that is too large"))
            }
            // Many BMCs end a body by a broken connection. A truncated one is not valid JSON.
            Ok(response) => Ok(response),
            Err(error) if error.is_parse() => Err(Error::Foreign("not HTTP")),
            Err(error) => Err(unreachable_error(&error)),
        }
    }
}

/// Translates a failed TLS handshake, and recognises a BMC whose TLS is too old.
fn handshake_error(error: io::Error) -> Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(
            rustls::Error::AlertReceived(HandshakeFailure | InsufficientSecurity | ProtocolVersion)
            | rustls::Error::PeerIncompatible(_),
        ) => Error::OldTls,
        _ => error.into(),
    }
}

fn unreachable_error(error: &dyn std::error::Error) -> Error {
    Error::Unreachable(error.to_string())
}
