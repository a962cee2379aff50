//! HTTPS for the client. ureq's own TLS cannot take a verifier, and this one must ignore dates.

use std::io::{Read as _, Write as _};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, ClientConnection, StreamOwned};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

/// Why a node's certificate is refused.
pub(super) const WRONG_AUTHORITY: &str =
    "its certificate is not from the authority of the cluster file, --ca or KODO_CA";

/// Wraps every connection in TLS.
#[derive(Debug)]
pub(super) struct TlsConnector(pub(super) Arc<ClientConfig>);

/// A handshake failed, so nothing was sent.
#[derive(Debug)]
pub(super) struct HandshakeError(std::io::Error);

impl std::error::Error for HandshakeError {}

impl std::fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        use rustls::Error::{InvalidCertificate, InvalidMessage};
        match self.0.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(InvalidMessage(_)) => f.write_str(
                "it does not speak TLS, which the cluster file or --ca requires; to turn TLS on, first apply `tls = \"both\"` without --ca",
            ),
            Some(InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => f.write_str(WRONG_AUTHORITY),
            _ => write!(f, "TLS failed: {}", self.0),
        }
    }
}

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = TlsTransport;

    fn connect(
        &self,
        to: &ConnectionDetails<'_>,
        tcp: Option<In>,
    ) -> Result<Option<TlsTransport>, Error> {
        let Some(tcp) = tcp else { return Ok(None) };
        let failed = |error| Error::Other(Box::new(HandshakeError(error)));
        let host = to.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|_| Error::HostNotFound)?;
        let conn = ClientConnection::new(Arc::clone(&self.0), name);
        let mut conn = conn.map_err(|error| failed(std::io::Error::other(error)))?;
        let mut sock = TransportAdapter::new(tcp.boxed(), to.current_time.clone());
        // The connect timeout is short, to skip a machine that is off. The TLS handshake gets more
        // time, because the node may be busy.
        sock.set_timeout(NextTimeout { after: super::REQUEST_TIMEOUT.into(), ..to.timeout });
        conn.complete_io(&mut sock).map_err(failed)?;
        let buffers =
            LazyBuffers::new(to.config.input_buffer_size(), to.config.output_buffer_size());
        Ok(Some(TlsTransport { buffers, tls: StreamOwned { conn, sock } }))
    }
}

pub(super) struct TlsTransport {
    buffers: LazyBuffers,
    tls: StreamOwned<ClientConnection, TransportAdapter>,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TLS")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.tls.sock.set_timeout(timeout);
        Ok(self.tls.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.tls.sock.set_timeout(timeout);
        let amount = self.tls.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.tls.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
