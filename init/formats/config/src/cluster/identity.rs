//! Finds the node that this machine is, and hashes cluster files, cluster names and resources.

use core::fmt;

use kodo_netstack::limits::{ANNOUNCE_RATE, UDP_PORT};
use kodo_sealed::bundle::encoded;
use kodo_settings::admin::{TlsMode, TokenRole};
use kodo_settings::balancer::BalancerTimeouts;
use kodo_settings::network::{Mac, NicId};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::node::Node;
use super::port::Nic;
use super::{Cluster, Volume, group, node, proxy, service, vip};

/// A file's hash, while it is computed.
pub(super) struct FileHasher(Sha256);

impl FileHasher {
    /// Adds a value under a label that no other setting has.
    pub(super) fn add(&mut self, label: &str, value: &impl Serialize) {
        self.0.update(label);
        self.0.update(encoded(value));
    }
}

/// Why a machine cannot tell which node it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityError {
    /// None of its hardware addresses is in the file.
    Unknown,
    /// Its hardware addresses belong to different nodes of the file.
    Ambiguous {
        /// Two of those nodes.
        nodes: [String; 2],
    },
}

impl fmt::Display for IdentityError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str(
                "the cluster file has neither a MAC address nor the serial number of this \
                 machine; correct `mac` or `serial_number` there, or boot with kodo.node=NAME",
            ),
            Self::Ambiguous { nodes: [a, b] } => write!(
                f,
                "this machine has MAC addresses of both {a} and {b}; correct `mac` in the \
                 cluster file, or boot with kodo.node=NAME"
            ),
        }
    }
}

impl std::error::Error for IdentityError {}

impl Cluster {
    /// The position of the node whose machine has this serial number.
    #[must_use]
    pub fn node_by_serial_number(&self, number: &str) -> Option<usize> {
        let number = number.trim().to_ascii_lowercase();
        let mut numbers = self.nodes.iter().map(|node| node.serial_number.as_ref());
        numbers.position(|own| own == Some(&number))
    }

    /// The position of the node that has one of these hardware addresses.
    ///
    /// # Errors
    /// If no node has one, or two nodes do.
    pub fn node_by_mac(&self, macs: &[Mac]) -> Result<usize, IdentityError> {
        let owns = |node: &Node| {
            let mut ids = node.nics.iter().flat_map(Nic::nics);
            ids.any(|id| matches!(id, NicId::Mac(mac) if macs.contains(mac)))
        };
        let mut found = self.nodes.iter().enumerate().filter(|(_, node)| owns(node));
        match (found.next(), found.next()) {
            (None, _) => Err(IdentityError::Unknown),
            (Some((position, _)), None) => Ok(position),
            (Some((_, a)), Some((_, b))) => {
                Err(IdentityError::Ambiguous { nodes: [a.name.clone(), b.name.clone()] })
            }
        }
    }

    /// The hash of everything that all nodes must agree on, secrets included. Two files with the
    /// same meaning have the same hash, whatever their comments and wherever their secrets are
    /// written.
    #[must_use]
    pub fn file_hash(&self) -> u64 {
        // The hash reveals no secret. A key is 256 random bits, and a token enters by its digest:
        // 64 bits of a digest over them tell nothing about either.
        let mut digest =
            Sha256::new().chain_update(b"kodo cluster file 2\0").chain_update(encoded(self));
        let witness = self
            .witness
            .iter()
            .flat_map(|witness| core::iter::once(&witness.key).chain(&witness.id));
        for key in self.keys.iter().chain(witness) {
            digest.update(b"key");
            digest.update(key.0);
        }
        for token in self.admin.iter().flat_map(|admin| &admin.tokens) {
            digest.update(b"token");
            digest.update(token.name.as_bytes());
            digest.update(token.sha256);
            if token.role == TokenRole::Viewer {
                digest.update(b"viewer");
            }
        }
        let mut hash = FileHasher(digest);
        // Newer settings enter the hash only if the file has them, so that an unchanged file keeps
        // its hash.
        if let Some(range) = &self.boot_range {
            hash.add("boot range", range);
        }
        node::hash_newer_settings(&self.nodes, &mut hash);
        vip::hash_newer_settings(&self.vips, &mut hash);
        if (self.udp_port, self.announce_rate) != (UDP_PORT, ANNOUNCE_RATE) {
            hash.add("network", &(self.udp_port, self.announce_rate));
        }
        group::hash_newer_settings(&self.groups, &mut hash);
        if !self.volumes.is_empty() {
            hash.add("volumes", &self.volumes);
        }
        for volume in self.volumes.iter().filter(|volume| !volume.durable.is_empty()) {
            hash.add("durable", &(&volume.name, &volume.durable));
        }
        for volume in self.volumes.iter().filter(|volume| !volume.lan_fallback) {
            hash.add("no LAN fallback", &volume.name);
        }
        for volume in
            self.volumes.iter().filter(|volume| volume.disk_timeout != Volume::DISK_TIMEOUT)
        {
            hash.add("disk timeout", &(&volume.name, volume.disk_timeout));
        }
        for volume in self.volumes.iter().filter(|volume| volume.boot_disk.is_some()) {
            hash.add("boot disk", &(&volume.name, volume.boot_disk));
        }
        service::hash_newer_settings(&self.services, &mut hash);
        proxy::hash_newer_settings(&self.proxies, &mut hash);
        let tls = self.admin.iter().map(|admin| &admin.tls).find(|tls| tls.mode != TlsMode::Off);
        let tls = tls.map(|tls| {
            let certificates = tls.certificates.iter().flatten();
            encoded(&(tls.mode, certificates.collect::<Vec<_>>()))
        });
        for (label, settings) in [
            ("balancers", (!self.balancers.is_empty()).then(|| encoded(&self.balancers))),
            ("proxies", (!self.proxies.is_empty()).then(|| encoded(&self.proxies))),
            ("ntp", (!self.ntp.is_empty()).then(|| encoded(&self.ntp))),
            ("dns", (!self.dns.is_empty()).then(|| encoded(&self.dns))),
            ("monitoring", (!self.monitoring.is_empty()).then(|| encoded(&self.monitoring))),
            ("tls", tls),
            ("bgp", (!self.bgp.is_empty()).then(|| encoded(&self.hashed_bgp().0))),
            ("newer bgp", self.hashed_bgp().1.as_ref().map(encoded)),
            ("resizing", self.resizing.as_ref().map(encoded)),
            ("filter", self.filter.as_ref().map(encoded)),
            (
                "newer filter",
                self.filter.as_ref().and_then(|filter| Some(encoded(&filter.newer_settings()?))),
            ),
            ("acme", self.acme.as_ref().map(encoded)),
            (
                "acme account",
                (self.acme_account != Default::default()).then(|| encoded(&self.acme_account)),
            ),
            ("sysctl", (!self.sysctl.is_empty()).then(|| encoded(&self.sysctl))),
            ("all well", (!self.all_well.is_empty()).then(|| encoded(&self.all_well))),
            (
                "balancing",
                (self.balancing != BalancerTimeouts::default()).then(|| encoded(&self.balancing)),
            ),
        ] {
            if let Some(settings) = settings {
                hash.0.update(label);
                hash.0.update(settings);
            }
        }
        let digest = hash.0.finalize();
        u64::from_be_bytes(first_bytes(&digest))
    }

    /// The hash of the cluster's name. Nodes ignore heartbeats with another one.
    #[must_use]
    pub fn cluster_id(&self) -> u32 {
        Cluster::id_of(&self.name)
    }

    /// The hash of any cluster's name. A witness finds the key for a question by it.
    #[must_use]
    pub fn id_of(name: &str) -> u32 {
        let digest = Sha256::new().chain_update(b"kodo cluster\0").chain_update(name).finalize();
        u32::from_be_bytes(first_bytes(&digest))
    }
}

/// The hash of a resource's definition, without its name.
pub(crate) fn spec_hash(of: &impl Serialize) -> u32 {
    u32::from_be_bytes(first_bytes(&Sha256::digest(encoded(of))))
}

/// The first bytes of a digest.
fn first_bytes<const N: usize>(digest: &[u8]) -> [u8; N] {
    core::array::from_fn(|i| digest[i])
}
