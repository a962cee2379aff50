//! TLS to a service on this node, with any certificate.
//!
//! No certificate matches a loopback address, and a node knows no authorities. So the probe does
//! not check whose certificate it is. It does read when the certificate ends, because an expired
//! certificate takes whole sites down.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::Error;
use tokio_rustls::rustls::pki_types::ServerName;

/// The client's side of every handshake.
pub(crate) struct Client(TlsConnector);

impl Client {
    pub(crate) fn new() -> Result<Client, Error> {
        Ok(Client(TlsConnector::from(Arc::new(kodo_transport::tls::accept_any_certificate()?))))
    }

    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        // The same name as in the request's `Host`.
        self.connect_to(stream, "localhost").await
    }

    pub(crate) async fn connect_to(
        &self,
        stream: TcpStream,
        name: &str,
    ) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        self.0.connect(name, stream).await
    }
}

/// Whole days until the service's certificate ends, if its renewal is overdue; below 0 when it has
/// ended.
pub(crate) fn days_left(stream: &TlsStream<TcpStream>) -> Option<i64> {
    let shown = stream.get_ref().1.peer_certificates()?;
    crate::certificates::overdue(kodo_transport::tls::Validity::of(shown.first()?)?)
}
