//! A client that trusts one authority, and ignores dates: a wrong clock or an expired certificate
//! must not block the command that repairs it.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::validity::validity;

/// The certificates that a client trusts.
#[derive(Debug)]
pub struct Authority {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Authority {
    /// Reads its certificates from PEM; `None` if there is none.
    #[must_use]
    pub fn read(pem: &str) -> Option<Authority> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        #[expect(deprecated, reason = "only its signature algorithms are used")]
        let algorithms = ring::default_provider().signature_verification_algorithms;
        (!roots.is_empty()).then_some(Authority { roots, algorithms })
    }

    /// Checks that it issued a chain for this name. A loopback address stands for any name, because
    /// it is the end of a tunnel that the operator made.
    ///
    /// # Errors
    /// Why the chain is refused.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let (issued, _) = validity(leaf).ok_or(CertificateError::BadEncoding)?;
        let newest = rest.iter().filter_map(|it| validity(it)).fold(issued, |at, it| at.max(it.0));
        let then = UnixTime::since_unix_epoch(Duration::from_secs(newest.unsigned_abs()));
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(
            &leaf,
            &self.roots,
            rest,
            then,
            self.algorithms.all,
        )?;
        match name {
            ServerName::IpAddress(address) if std::net::IpAddr::from(*address).is_loopback() => {
                Ok(())
            }
            _ => verify_server_name(&leaf, name),
        }
    }

    /// The settings of a client that trusts only this authority.
    ///
    /// # Errors
    /// If the cryptography lacks a version of TLS, which it does not.
    pub fn client(self) -> Result<ClientConfig, Error> {
        Ok(ClientConfig::builder_with_provider(Arc::new(crate::provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth())
    }
}

impl ServerCertVerifier for Authority {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, rest, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
