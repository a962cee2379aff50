//! Verifies the API's certificates as `kodo` will, before nodes get them, and finds certificates of
//! any kind that are due for renewal. Also makes the certificate of an example.

use std::path::Path;
use std::time::{Duration, SystemTime};

use kodo_config::cluster::{Cluster, NicRole, Node, Tls, TlsMode};
use kodo_transport::tls::{Identity, TrustAnchors, Validity};
use rustls::CertificateError::{NotValidForNameContext, UnknownIssuer};

use crate::error::{Error, Result};

const REMEDY: &str = "run `kodo keygen --tls FILE`, or put the site's own chain and key there";
/// The error for a node's API certificate that cannot be used.
fn unusable(tls: &Tls, node: &Node, why: &str) -> Error {
    let path = tls.path(&node.name);
    Error::new(format!("cannot use the API's certificate {path}")).because(why).next(REMEDY)
}

/// The certificate that the examples' proxies name. `kodo init` and the lab create it.
pub const EXAMPLE: &str = "site.pem";

/// A new self-signed certificate with its key, in PEM format.
pub fn self_signed() -> Result<String> {
    /// Safari refuses a longer validity than 825 days.
    const VALIDITY: Duration = Duration::from_hours(824 * 24);
    let create = || {
        let key = rcgen::KeyPair::generate()?;
        let mut parameters =
            rcgen::CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()])?;
        parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        parameters.not_before = (SystemTime::now() - Duration::from_hours(24)).into();
        parameters.not_after = parameters.not_before + VALIDITY;
        Ok(parameters.self_signed(&key)?.pem() + &key.serialize_pem())
    };
    create().map_err(|why: rcgen::Error| Error::new("cannot make a certificate").because(why))
}

/// Refuses a file that turns on TLS for the API while a node has no certificate.
pub fn require(cluster: &Cluster) -> Result<()> {
    let Some(tls) = cluster.admin.as_ref().map(|admin| &admin.tls) else { return Ok(()) };
    let missing = cluster.nodes.iter().zip(&tls.certificates).find(|(_, pem)| pem.is_none());
    missing.map_or(Ok(()), |(node, _)| Err(unusable(tls, node, "it cannot be read")))
}

/// Refuses certificates that would lock `kodo` out. Returns warnings about all others.
pub fn check(cluster: &Cluster, file: &Path) -> Result<Vec<String>> {
    let base = file.parent().unwrap_or(Path::new(""));
    let api = cluster.admin.as_ref().map(|admin| check_api_certificates(cluster, &admin.tls, base));
    let mut warnings = api.transpose()?.unwrap_or_default();
    // Whoever needs these files reports that they cannot be read.
    for path in cluster.proxies.iter().flat_map(|proxy| &proxy.certificates) {
        let identity = crate::served::certificate(&base.join(path)).ok();
        warnings.extend(identity.and_then(|identity| expiry(path, identity.validity())));
    }
    for service in &cluster.services {
        let selection = crate::served::select(cluster, service, base).ok().flatten();
        let found = selection.iter().flat_map(|selection| &selection.found);
        let certificates = found.filter(|found| kodo_config::files::is_certificate(&found.path));
        for file in certificates.filter_map(|found| found.read().ok()) {
            let validity = Validity::of_pem(&String::from_utf8_lossy(&file.content));
            let name = format!("{} of service {}", file.path, service.name);
            warnings.extend(validity.and_then(|validity| expiry(&name, validity)));
        }
    }
    Ok(warnings)
}

/// A warning for a certificate that has expired or is due for renewal.
#[must_use]
pub fn expiry(name: &str, validity: Validity) -> Option<String> {
    Some(match validity.due()? {
        ..0 => format!("the certificate {name} has expired"),
        0 => format!("the certificate {name} expires within a day"),
        days => format!("the certificate {name} expires within {} days", days + 1),
    })
}

/// Verifies each node's API certificate against the authority, and returns the warnings. Fails if a
/// certificate is invalid, or would lock `kodo` out.
fn check_api_certificates(cluster: &Cluster, tls: &Tls, base: &Path) -> Result<Vec<String>> {
    if tls.certificates.iter().all(Option::is_none) {
        return Ok(Vec::new());
    }
    let path = base.join(&tls.directory).join(Tls::AUTHORITY);
    let pem = kodo_config::text::read(&path).unwrap_or_default();
    let name = path.display();
    let mut warnings: Vec<_> = match Validity::of_pem(&pem) {
        Some(validity) => expiry(&name.to_string(), validity),
        None => Some(format!("{name} has no certificate, so the API's issuer was not verified")),
    }
    .into_iter()
    .collect();
    for (node, own) in cluster.nodes.iter().zip(&tls.certificates) {
        let Some(own) = own else { continue };
        let identity = Identity::read(own.expose()).map_err(|why| unusable(tls, node, &why))?;
        // Without the issuer, the addresses can still be verified.
        let authority = TrustAnchors::read(&pem).or_else(|| TrustAnchors::read(own.expose()));
        match authority.and_then(|authority| find_rejection(&authority, &identity, node)) {
            Some(Rejection { why, locks_out: true }) if tls.mode == TlsMode::Required => {
                return Err(unusable(tls, node, &format!("{why}, so `kodo` would be locked out")));
            }
            Some(Rejection { why, .. }) => {
                warnings.push(format!("{}: {why}", tls.path(&node.name)));
            }
            None => {}
        }
        warnings.extend(expiry(&tls.path(&node.name), identity.validity()));
    }
    Ok(warnings)
}

/// Why a client refuses a certificate.
struct Rejection {
    why: String,
    /// It does so at every address of the node, and the certificate is not meant for a host name.
    locks_out: bool,
}

/// Finds why a client that trusts `authority` would refuse a node's certificate. `None` if the
/// client accepts it at all addresses outside crossovers.
fn find_rejection(authority: &TrustAnchors, identity: &Identity, node: &Node) -> Option<Rejection> {
    // At a loopback address only the issuer counts.
    if let Err(error) = authority.accepts(identity, "127.0.0.1") {
        let why = match error {
            rustls::Error::InvalidCertificate(UnknownIssuer) => {
                format!("it was not issued by {}", Tls::AUTHORITY)
            }
            other => format!("a client that trusts {} refuses it ({other})", Tls::AUTHORITY),
        };
        return Some(Rejection { why, locks_out: true });
    }
    let ports = node.nics.iter().filter(|nic| nic.role != NicRole::Crossover);
    let mut refused = Vec::new();
    let mut locks_out = !node.nics.iter().any(|nic| nic.dhcp);
    for address in ports.flat_map(|nic| &nic.addresses).map(|address| address.address.to_string()) {
        let Err(error) = authority.accepts(identity, &address) else {
            locks_out = false;
            continue;
        };
        if let rustls::Error::InvalidCertificate(NotValidForNameContext { presented, .. }) = error {
            let has = |kind, part| {
                presented.iter().any(|line| line.starts_with(kind) && line.contains(part))
            };
            let is_for_names = has("DnsName", ".") || (has("DnsName", "") && !has("IpAddress", ""));
            locks_out &= !is_for_names;
        }
        refused.push(address);
    }
    let why = format!("it is not valid for the address {} of {}", refused.join(", "), node.name);
    (!refused.is_empty()).then_some(Rejection { why, locks_out })
}
