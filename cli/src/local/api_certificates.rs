//! The certificate authority of `kodo keygen --tls`, and the API certificates that it issues.
//!
//! Its key stays on the operator's host. It is constrained to the nodes' names and networks, so a
//! browser that trusts it can be deceived about no other site. Files of another issuer are never
//! replaced.

use std::path::{Path, PathBuf};

use kodo_config::cluster::{Cidr, Node, Tls, TlsMode};
use kodo_config::{Cluster, secrets};
use kodo_sys::machine::random;
use kodo_transport::tls::{Identity, PermittedName, TrustAnchors};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
};
use rustls::pki_types::ServerName;
use time::{Duration, OffsetDateTime};

use crate::error::Error;
use crate::local::file::{SECRET_MODE, read, replace};
use crate::output::terminal::say;

/// Safari refuses a longer validity.
const NODE_DAYS: i64 = 825;
const AUTHORITY_DAYS: i64 = 20 * 365;
/// Everybody may read the authority's certificate.
pub(crate) const PUBLIC_MODE: u32 = 0o644;

/// Verifies all certificates of a cluster file, and prints the warnings.
pub(crate) fn check(cluster: &Cluster, file: &Path) -> Result<(), String> {
    let warnings = kodo_image::certificates::check(cluster, file).map_err(|why| why.to_string())?;
    warnings.iter().for_each(|warning| say(&format!("warning: {warning}\n")));
    Ok(())
}

/// The certificates of one cluster file.
pub(crate) struct Certificates<'a> {
    cluster: &'a Cluster,
    tls: &'a Tls,
    directory: PathBuf,
}

/// Which node certificates are issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IssueScope {
    /// Also those of new nodes and addresses.
    Complete,
    /// Only those that expire soon.
    Due,
}

impl<'a> Certificates<'a> {
    /// `None` if the cluster has no API.
    pub(crate) fn of(cluster: &'a Cluster, file: &Path) -> Option<Certificates<'a>> {
        let tls = &cluster.admin.as_ref()?.tls;
        Some(Certificates { cluster, tls, directory: file.with_file_name(&tls.directory) })
    }

    pub(crate) fn mode(&self) -> TlsMode {
        self.tls.mode
    }

    pub(crate) fn authority(&self) -> PathBuf {
        self.directory.join(Tls::AUTHORITY)
    }

    /// The same files in another directory.
    pub(crate) fn in_directory(&self, directory: PathBuf) -> Certificates<'a> {
        Certificates { directory, ..*self }
    }

    /// The files with private keys: the authority's, and those of the nodes.
    pub(crate) fn private_files(&self) -> impl Iterator<Item = PathBuf> {
        let nodes = self.cluster.nodes.iter().map(|node| self.path(node));
        [self.directory.join(Tls::AUTHORITY_KEY)].into_iter().chain(nodes)
    }

    /// Whether this host has the private key that matches the authority's certificate.
    pub(crate) fn can_issue(&self) -> bool {
        let text = |path: PathBuf| read(&path).ok().flatten().unwrap_or_default();
        let key = KeyPair::from_pem(&text(self.directory.join(Tls::AUTHORITY_KEY))).ok();
        let both = TrustAnchors::read(&text(self.authority())).zip(key);
        both.is_some_and(|(authority, key)| authority.has_key(key.public_key_raw()))
    }

    /// Explains why `node` still reports that its certificate is due for renewal after it got these
    /// certificates. `None` if there is no readable certificate for the node.
    pub(crate) fn why_not_renewed(&self, node: &str) -> Option<String> {
        let pem = self.tls.certificates.get(self.cluster.node_by_name(node)?)?.as_ref()?;
        let path = self.tls.path(node);
        Some(match Identity::read(pem.expose()).ok()?.validity().due() {
            None => format!(
                "{path} is not due for renewal by the clock of this host, so the clock of {node} \
                 seems wrong\n  try: `kodo status` shows it; set `ntp` in [cluster]"
            ),
            Some(_) => format!(
                "{path} was not renewed, because the key of its issuer is not in {}\n  try: run \
                 this command on the host that has that file; renew the site's own certificate at \
                 its issuer",
                self.directory.join(Tls::AUTHORITY_KEY).display()
            ),
        })
    }

    /// Creates what is missing, the authority included. Returns a line for each file written.
    pub(crate) fn create(&self) -> Result<String, Error> {
        let path = self.directory.join(Tls::AUTHORITY_KEY);
        let mut report = String::new();
        if !path.exists() {
            let mut all = self.cluster.nodes.iter().map(|node| self.path(node));
            if let Some(other) = all
                .find(|path| path.exists())
                .or(Some(self.authority()).filter(|path| path.exists()))
            {
                let cause = format!(
                    "{} exists without {}, so nothing was written",
                    other.display(),
                    path.display()
                );
                return Err(Error::refused(cause).hint(
                    "restore the key; renew the site's own certificates at their issuer; or move \
                     the directory away, to begin with a new authority",
                ));
            }
            replace(
                &path,
                &KeyPair::generate().map_err(creation_error)?.serialize_pem(),
                SECRET_MODE,
            )?;
            report += &format!("Wrote {}. Keep it secret, like the cluster key.\n", path.display());
        }
        self.issue(IssueScope::Complete).map(|issued| report + &issued)
    }

    /// Renews the certificates of kodo's own authority that end soon.
    pub(crate) fn renew(&self) -> Result<String, Error> {
        if self.mode() != TlsMode::Off && self.can_issue() {
            self.issue(IssueScope::Due)
        } else {
            Ok(String::new())
        }
    }

    fn path(&self, node: &Node) -> PathBuf {
        self.directory.join(format!("{}.pem", node.name))
    }

    /// Issues the node certificates of a scope.
    fn issue(&self, scope: IssueScope) -> Result<String, Error> {
        let path = self.directory.join(Tls::AUTHORITY_KEY);
        let key = KeyPair::from_pem(&read(&path)?.unwrap_or_default())
            .map_err(|why| format!("{} is not a private key: {why}", path.display()))?;
        let mut trusted = read(&self.authority())?.unwrap_or_default();
        let is_ours = |pem: &&str| {
            TrustAnchors::read(pem).is_some_and(|authority| authority.has_key(key.public_key_raw()))
        };
        let (ours, others): (String, String) =
            trusted.split_inclusive("-----END CERTIFICATE-----").partition(is_ours);
        let params = self.own_parameters(&key, &ours)?;
        let issuer = Issuer::from_params(&params, &key);
        let mut report = String::new();
        for node in &self.cluster.nodes {
            let path = self.path(node);
            let old = read(&path)?.map(|pem| Identity::read(&pem)).transpose();
            let old = old.map_err(|why| {
                Error::refused(format!("{}: {why}", path.display())).hint("delete it")
            })?;
            let is_due = match &old {
                None => scope == IssueScope::Complete,
                // A loopback address stands for any name.
                Some(old) if !is_valid(old, &trusted, &["127.0.0.1".to_owned()]) => {
                    if scope == IssueScope::Complete {
                        let cause = format!(
                            "{} was not issued by {}",
                            path.display(),
                            self.authority().display()
                        );
                        return Err(Error::refused(cause).hint("delete it, to get a new one"));
                    }
                    false
                }
                Some(old) => {
                    old.validity().due().is_some()
                        || (scope == IssueScope::Complete && !is_valid(old, &trusted, &names(node)))
                }
            };
            if !is_due {
                continue;
            }
            let pem = certificate(node, &issuer).map_err(creation_error)?;
            if !is_valid(&Identity::read(&pem)?, &trusted, &names(node)) {
                report += &if trusted.is_empty() {
                    format!("Wrote {}, for clients.\n", self.authority().display())
                } else {
                    format!(
                        "Extended {} to new names or networks: give clients a new copy.\n",
                        self.authority().display()
                    )
                };
                trusted =
                    params.self_signed(&key).map_err(creation_error)?.pem() + others.trim_start();
                replace(&self.authority(), &trusted, PUBLIC_MODE)?;
            }
            replace(&path, &pem, SECRET_MODE)?;
            let names = names(node).join(", ");
            report += &format!("Wrote {} for {names}: {NODE_DAYS} days.\n", path.display());
        }
        Ok(report)
    }

    /// The parameters of the authority's own certificate. They also permit the names and networks
    /// of the `earlier` certificates (PEM), because nodes still present certificates for those.
    fn own_parameters(&self, key: &KeyPair, earlier: &str) -> Result<CertificateParams, String> {
        // The name follows from the key, so it is the same at every renewal.
        let id = secrets::hex(&secrets::sha256(&key.public_key_pem())[..4]);
        let mut params = parameters(&format!("kodo authority {id}"), AUTHORITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // By default it follows from the key, and browsers refuse a second certificate with it.
        params.serial_number = Some(random::<16>().map_err(creation_error)?.to_vec().into());
        let earlier =
            TrustAnchors::read(earlier).into_iter().flat_map(|authority| authority.permitted());
        let nodes = &self.cluster.nodes;
        let networks = nodes.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
        let names = nodes.iter().map(|node| GeneralSubtree::DnsName(node.name.clone()));
        let mut permitted_subtrees = Vec::new();
        for subtree in names.chain(networks.map(network)).chain(earlier.filter_map(to_subtree)) {
            if !permitted_subtrees.contains(&subtree) {
                permitted_subtrees.push(subtree);
            }
        }
        let excluded_subtrees = excluded(&permitted_subtrees);
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees });
        Ok(params)
    }
}

/// Converts a name constraint of an existing certificate to the type that rcgen takes.
fn to_subtree(permitted: PermittedName) -> Option<GeneralSubtree> {
    let bytes = match permitted {
        PermittedName::Name(name) => return Some(GeneralSubtree::DnsName(name)),
        PermittedName::Network(bytes) => bytes,
    };
    // The bytes are an address followed by its mask.
    Some(GeneralSubtree::IpAddress(match bytes.len() {
        8 => CidrSubnet::V4(*bytes.first_chunk()?, *bytes.last_chunk()?),
        _ => CidrSubnet::V6(*bytes.first_chunk()?, *bytes.last_chunk()?),
    }))
}

/// The exclusions that narrow `permitted` to exactly its entries. In X.509, a permitted name
/// includes its subdomains, and all IP addresses are allowed if no network is permitted.
fn excluded(permitted: &[GeneralSubtree]) -> Vec<GeneralSubtree> {
    let subdomains = |subtree: &GeneralSubtree| match subtree {
        GeneralSubtree::DnsName(name) => Some(GeneralSubtree::DnsName(format!(".{name}"))),
        _ => None,
    };
    let mut all: Vec<_> = permitted.iter().filter_map(subdomains).collect();
    // All entries are names, so no network is permitted.
    if all.len() == permitted.len() {
        let any = [CidrSubnet::V4([0; 4], [0; 4]), CidrSubnet::V6([0; 16], [0; 16])];
        all.extend(any.map(GeneralSubtree::IpAddress));
    }
    all
}

fn network(cidr: &Cidr) -> GeneralSubtree {
    let mut subnet = CidrSubnet::from_addr_prefix(cidr.address, cidr.prefix);
    let (address, mask): (&mut [u8], &[u8]) = match &mut subnet {
        CidrSubnet::V4(address, mask) => (address, mask),
        CidrSubnet::V6(address, mask) => (address, mask),
    };
    address.iter_mut().zip(mask).for_each(|(byte, mask)| *byte &= mask);
    GeneralSubtree::IpAddress(subnet)
}

/// A node's name and its static addresses.
fn names(node: &Node) -> Vec<String> {
    let addresses = node.nics.iter().flat_map(|nic| &nic.addresses);
    [node.name.clone()]
        .into_iter()
        .chain(addresses.map(|address| address.address.to_string()))
        .collect()
}

/// Whether an authority in `trusted` (PEM) accepts the certificate for all of `names`.
fn is_valid(identity: &Identity, trusted: &str, names: &[String]) -> bool {
    let mut names = names.iter().filter(|name| ServerName::try_from(name.as_str()).is_ok());
    TrustAnchors::read(trusted)
        .is_some_and(|authority| names.all(|name| authority.accepts(identity, name).is_ok()))
}

fn parameters(name: &str, days: i64) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    // Browsers refuse a start in the future, and their clock may be behind.
    parameters.not_before = OffsetDateTime::now_utc() - Duration::DAY;
    parameters.not_after = parameters.not_before + Duration::days(days) - Duration::SECOND;
    parameters
}

/// Issues a node's certificate. Returns it as PEM, followed by its new private key.
fn certificate(node: &Node, issuer: &Issuer<'_, &KeyPair>) -> Result<String, rcgen::Error> {
    let mut params = parameters(&node.name, NODE_DAYS);
    params.subject_alt_names = CertificateParams::new(names(node))?.subject_alt_names;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    Ok(params.signed_by(&key, issuer)?.pem() + &key.serialize_pem())
}

fn creation_error(why: impl std::fmt::Display) -> String {
    format!("cannot make a certificate: {why}")
}
