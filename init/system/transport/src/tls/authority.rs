//! A client that trusts one authority, and ignores dates: a wrong clock or an expired certificate
//! must not block the command that repairs it.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::tls::Validity;
use crate::tls::der::{certificates, element};

/// What an authority may issue certificates for (RFC 5280, 4.2.1.10).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PermittedName {
    /// A host name.
    Name(String),
    /// The bytes of a network's address, followed by those of its mask.
    Network(Vec<u8>),
}

/// The certificates that a client trusts.
#[derive(Debug)]
pub struct TrustAnchors {
    roots: RootCertStore,
    /// A server's own certificate among them is trusted without its issuer.
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustAnchors {
    /// Reads its certificates from PEM; `None` if there is none.
    #[must_use]
    pub fn read(pem: &str) -> Option<TrustAnchors> {
        let mut roots = RootCertStore::empty();
        let listed = certificates(pem);
        roots.add_parsable_certificates(listed.iter().cloned());
        #[expect(deprecated, reason = "only its signature algorithms are used")]
        let algorithms = ring::default_provider().signature_verification_algorithms;
        (!roots.is_empty()).then_some(TrustAnchors { roots, listed, algorithms })
    }

    /// Whether one of its certificates has this public key.
    #[must_use]
    pub fn has_key(&self, public: &[u8]) -> bool {
        self.roots.roots.iter().any(|root| root.subject_public_key_info.ends_with(public))
    }

    /// The names and networks that the name constraints of the authority's certificates permit.
    #[must_use]
    pub fn permitted(&self) -> Vec<PermittedName> {
        const PERMITTED: u8 = 0xa0;
        const NAME: u8 = 0x82;
        const NETWORK: u8 = 0x87;
        let mut all = Vec::new();
        for constraints in self.roots.roots.iter().filter_map(|root| root.name_constraints.as_ref())
        {
            let Some((PERMITTED, mut list, _)) = element(constraints) else { continue };
            while let Some((_, subtree, rest)) = element(list) {
                all.extend(match element(subtree) {
                    Some((NAME, name, _)) => {
                        String::from_utf8(name.into()).ok().map(PermittedName::Name)
                    }
                    Some((NETWORK, bytes, _)) => Some(PermittedName::Network(bytes.into())),
                    _ => None,
                });
                list = rest;
            }
        }
        all
    }

    /// Checks that this authority issued the chain `leaf` and `rest` for `name`, ignoring the
    /// clock. For a loopback address the name is not checked, because it is the end of an
    /// operator's tunnel.
    ///
    /// # Errors
    /// Why the chain is refused.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let issued = Validity::of(leaf).ok_or(CertificateError::BadEncoding)?.from;
        let latest_start = rest
            .iter()
            .filter_map(|rest| Validity::of(rest))
            .fold(issued, |at, validity| at.max(validity.from));
        let is_listed = self.listed.contains(leaf);
        let verify_at =
            UnixTime::since_unix_epoch(Duration::from_secs(latest_start.unsigned_abs()));
        let leaf = ParsedCertificate::try_from(leaf)?;
        if !is_listed {
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                &self.roots,
                rest,
                verify_at,
                self.algorithms.all,
            )?;
        }
        match name {
            ServerName::IpAddress(address) if std::net::IpAddr::from(*address).is_loopback() => {
                Ok(())
            }
            _ => verify_server_name(&leaf, name),
        }
    }

    /// Checks `identity` as a client would that trusts this authority and connects to `name`, which
    /// is a host name or an address.
    ///
    /// # Errors
    /// Why the client would refuse it.
    pub fn accepts(&self, identity: &crate::tls::Identity, name: &str) -> Result<(), Error> {
        let (leaf, rest) = identity.chain().split_first().ok_or(Error::NoCertificatesPresented)?;
        let name = ServerName::try_from(name).map_err(|_| Error::UnsupportedNameType)?;
        self.verify(leaf, rest, &name)
    }

    /// The settings of a client that trusts only this authority.
    ///
    /// # Errors
    /// If the crypto provider supports no default TLS version. That does not happen with `ring`.
    pub fn client(self) -> Result<ClientConfig, Error> {
        Ok(ClientConfig::builder_with_provider(Arc::new(crate::tls::provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth())
    }
}

impl ServerCertVerifier for TrustAnchors {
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
