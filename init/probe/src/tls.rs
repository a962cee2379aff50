//! TLS to a service on this node, with any certificate.
//!
//! No certificate matches a loopback address, and a node knows no authorities. So the probe does
//! not check whose certificate it is. It does read when the certificate ends, because an expired
//! certificate takes whole sites down.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, Error, RootCertStore};

/// Warn when a certificate has less time left than this: enough to renew it.
const SOON: Duration = Duration::from_secs(14 * DAY);
const DAY: u64 = 24 * 60 * 60;

/// The client's side of every handshake.
pub(crate) struct Client(TlsConnector);

impl Client {
    pub(crate) fn new() -> Result<Client, Error> {
        Ok(Client(TlsConnector::from(Arc::new(kodo_tls::any_certificate()?))))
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

/// Whole days until the service's certificate ends, if it ends within [`SOON`]; below 0 when it has
/// ended.
pub(crate) fn days_left(stream: &TlsStream<TcpStream>) -> Option<i64> {
    let shown = stream.get_ref().1.peer_certificates()?;
    let certificate = ParsedCertificate::try_from(shown.first()?).ok()?;
    let now = UnixTime::now().as_secs();
    let soon = UnixTime::since_unix_epoch(Duration::from_secs(now) + SOON);
    // The check looks at the end date before the issuer. No issuer is trusted here.
    let nobody = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&certificate, &nobody, &[], soon, &[]) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            let left = i128::from(not_after.as_secs()) - i128::from(now);
            i64::try_from(left.div_euclid(DAY.into())).ok()
        }
        _ => None,
    }
}
