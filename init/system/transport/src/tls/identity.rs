//! A certificate chain with its private key, as a server presents it.

use std::sync::Arc;

use base64::Engine as _;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::tls::Validity;

/// A chain whose first certificate belongs to the key.
#[derive(Debug)]
pub struct Identity {
    certified: Arc<CertifiedKey>,
    key: PrivateKeyDer<'static>,
    validity: Validity,
}

/// Encodes DER as one PEM section with this label.
fn section((label, der): (&str, &[u8])) -> String {
    let line = |part| base64::engine::general_purpose::STANDARD.encode(part) + "\n";
    let lines: String = der.chunks(48).map(line).collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// The certificates in a text as clean PEM, without anything else.
#[must_use]
pub fn certificates_as_pem(text: &str) -> String {
    crate::tls::der::certificates(text)
        .iter()
        .map(|certificate| section(("CERTIFICATE", certificate)))
        .collect()
}

impl Identity {
    /// Reads a chain and a key from PEM, in any order.
    ///
    /// # Errors
    /// What is missing or does not fit.
    pub fn read(pem: &str) -> Result<Identity, String> {
        let pem = crate::tls::der::clean(pem);
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let chain = chain.map_err(|error| format!("it is not valid PEM: {error}"))?;
        let leaf = chain.first().ok_or("it contains no certificate in PEM format")?;
        let validity = Validity::of(leaf).ok_or("its first certificate is damaged")?;
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| "it contains no private key without a passphrase")?;
        let signer = rustls::crypto::ring::sign::any_supported_type(&key)
            .map_err(|_| "its key is not RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519")?;
        let public = signer.public_key();
        let leaf_contains = |public: &[u8]| leaf.windows(public.len()).any(|part| part == public);
        if !public.is_some_and(|public| leaf_contains(&public)) {
            return Err("its private key does not belong to its first certificate".into());
        }
        Ok(Identity { certified: Arc::new(CertifiedKey::new(chain, signer)), key, validity })
    }

    /// The validity period of the server's own certificate, the first in the chain.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// Its chain, the server's own certificate first.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

    /// Chain and key as clean PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        let label = match self.key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        let chain = self.chain().iter().map(|certificate| ("CERTIFICATE", &certificate[..]));
        chain.chain([(label, self.key.secret_der())]).map(section).collect()
    }

    /// The settings of a server that presents it.
    ///
    /// # Errors
    /// If the crypto provider supports no default TLS version. That does not happen with `ring`.
    pub fn server(&self) -> Result<ServerConfig, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(Arc::new(crate::tls::provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.certified))));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(config)
    }
}
