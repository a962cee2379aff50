//! The certificate authority of `kodo keygen --tls`, and the API certificates that it issues.
//!
//! Its key stays on the operator's host. It is constrained to the nodes' names and networks, so a
//! browser that trusts it can be deceived about no other site. Files of another issuer are never
//! replaced.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use kodo_config::admin::{Tls, TlsMode};
use kodo_config::cluster::{Cidr, Node};
use kodo_config::{Cluster, secrets};
use kodo_tls::{Authority, Identity};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
};
use rustls::pki_types::ServerName;
use time::{Duration, OffsetDateTime};

use crate::offline::SECRET_MODE;

const KEY: &str = "authority.key";
/// Safari refuses a longer validity.
const NODE_DAYS: i64 = 825;
const AUTHORITY_DAYS: i64 = 20 * 365;
/// A certificate is renewed in its last days.
const RENEW_DAYS: i64 = 30;

/// The certificates of one cluster file.
pub(crate) struct Certificates<'a> {
    cluster: &'a Cluster,
    tls: &'a Tls,
    directory: PathBuf,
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

    /// Creates what is missing, the authority included. Returns a line for each file written.
    pub(crate) fn create(&self) -> Result<String, String> {
        let path = self.directory.join(KEY);
        let mut report = String::new();
        if !path.exists() {
            let mut all = self.cluster.nodes.iter().map(|node| self.path(node));
            if let Some(other) =
                all.find(|it| it.exists()).or(Some(self.authority()).filter(|it| it.exists()))
            {
                return Err(format!(
                    "{} exists without {}, so nothing was written\n  try: restore the key; renew \
                     the site's own certificates at their issuer; or move the directory away, to \
                     begin with a new authority",
                    other.display(),
                    path.display()
                ));
            }
            write(&path, &KeyPair::generate().map_err(failed)?.serialize_pem(), SECRET_MODE)?;
            report += &format!("Wrote {}. Keep it secret, like the cluster key.\n", path.display());
        }
        self.issue(true).map(|issued| report + &issued)
    }

    /// Renews the certificates of kodo's own authority that end soon.
    pub(crate) fn renew(&self) -> Result<String, String> {
        match self.mode() != TlsMode::Off && self.directory.join(KEY).exists() {
            true => self.issue(false),
            false => Ok(String::new()),
        }
    }

    fn path(&self, node: &Node) -> PathBuf {
        self.directory.join(format!("{}.pem", node.name))
    }

    /// `complete`: also for new nodes and addresses.
    fn issue(&self, complete: bool) -> Result<String, String> {
        let path = self.directory.join(KEY);
        let key = KeyPair::from_pem(&read(&path)?.unwrap_or_default())
            .map_err(|why| format!("{} is not a private key: {why}", path.display()))?;
        let own = self.own_parameters(&key);
        let issuer = Issuer::from_params(&own, &key);
        let mut trusted = read(&self.authority())?.unwrap_or_default();
        let mut report = String::new();
        for node in &self.cluster.nodes {
            let path = self.path(node);
            let old = read(&path)?.map(|pem| Identity::read(&pem)).transpose();
            let old = old.map_err(|why| format!("{}: {why}\n  try: delete it", path.display()))?;
            let is_due = match &old {
                None => complete,
                // A loopback address stands for any name.
                Some(old) if !is_valid(old, &trusted, &["127.0.0.1".to_owned()]) => {
                    if complete {
                        return Err(format!(
                            "{} was not issued by {}\n  try: delete it, to get a new one",
                            path.display(),
                            self.authority().display()
                        ));
                    }
                    false
                }
                Some(old) => {
                    old.days_left() < RENEW_DAYS
                        || (complete && !is_valid(old, &trusted, &names(node)))
                }
            };
            if !is_due {
                continue;
            }
            let pem = certificate(node, &issuer).map_err(failed)?;
            if !is_valid(&Identity::read(&pem)?, &trusted, &names(node)) {
                // The older constraints stay valid for the certificates that nodes still present.
                report += &match trusted.is_empty() {
                    true => format!("Wrote {}, for clients.\n", self.authority().display()),
                    false => format!(
                        "Extended {} to new names or networks: give clients a new copy.\n",
                        self.authority().display()
                    ),
                };
                trusted = own.self_signed(&key).map_err(failed)?.pem() + &trusted;
                write(&self.authority(), &trusted, 0o644)?;
            }
            write(&path, &pem, SECRET_MODE)?;
            let names = names(node).join(", ");
            report += &format!("Wrote {} for {names}: {NODE_DAYS} days.\n", path.display());
        }
        Ok(report)
    }

    fn own_parameters(&self, key: &KeyPair) -> CertificateParams {
        // The name follows from the key, so it is the same at every renewal.
        let id = secrets::hex(&secrets::sha256(&key.public_key_pem())[..4]);
        let mut own = parameters(&format!("kodo authority {id}"), AUTHORITY_DAYS);
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let nodes = &self.cluster.nodes;
        let networks = nodes.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
        let names = nodes.iter().map(|node| GeneralSubtree::DnsName(node.name.clone()));
        let mut permitted_subtrees = Vec::new();
        for subtree in names.chain(networks.map(network)) {
            if !permitted_subtrees.contains(&subtree) {
                permitted_subtrees.push(subtree);
            }
        }
        own.name_constraints =
            Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        own
    }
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
    [node.name.clone()].into_iter().chain(addresses.map(|it| it.address.to_string())).collect()
}

fn is_valid(identity: &Identity, trusted: &str, names: &[String]) -> bool {
    let (Some(authority), [leaf, rest @ ..]) = (Authority::read(trusted), identity.chain()) else {
        return false;
    };
    let mut names = names.iter().filter_map(|name| ServerName::try_from(name.as_str()).ok());
    names.all(|name| authority.verify(leaf, rest, &name).is_ok())
}

fn parameters(name: &str, days: i64) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    // Browsers refuse a start in the future, and their clock may be behind.
    parameters.not_before = OffsetDateTime::now_utc() - Duration::DAY;
    parameters.not_after = parameters.not_before + Duration::days(days) - Duration::SECOND;
    parameters
}

fn certificate(node: &Node, issuer: &Issuer<'_, &KeyPair>) -> Result<String, rcgen::Error> {
    let mut own = parameters(&node.name, NODE_DAYS);
    own.subject_alt_names = CertificateParams::new(names(node))?.subject_alt_names;
    own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    own.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    Ok(own.signed_by(&key, issuer)?.pem() + &key.serialize_pem())
}

fn failed(why: impl std::fmt::Display) -> String {
    format!("cannot make a certificate: {why}")
}

fn read(path: &Path) -> Result<Option<String>, String> {
    let text = path.exists().then(|| kodo_config::text::read(path)).transpose();
    text.map_err(|why| format!("cannot read {}: {why}", path.display()))
}

/// Replaces a file as a whole, so that a full disk leaves the old one.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), String> {
    let new = path.with_extension("new");
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| {
        let mut options = fs::OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    });
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}
