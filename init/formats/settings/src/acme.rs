//! Certificates that the cluster orders itself.

use core::net::IpAddr;

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

use crate::Secret;
use crate::monitoring::TrustedAuthorities;

/// The TCP port on which nodes exchange their certificates.
pub const PORT: u16 = 5583;
/// The most certificates of a cluster.
pub const CERTIFICATES: usize = 12;

/// A certificate authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The URL of its ACME directory.
    pub directory: String,
    /// Who certifies that server.
    pub trust: TrustedAuthorities,
}

/// What the authority is told about the account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// Mail addresses of its owners.
    pub contact: Vec<String>,
    /// The id and the key of an external account binding. The key is in base64url, without padding.
    pub binding: Option<(String, Secret)>,
}

/// The certificate of one proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedCertificate {
    /// The proxy's name.
    pub proxy: String,
    /// The group whose active node orders it.
    pub group: String,
    /// Its host names, sorted and in lower case.
    pub names: Vec<String>,
}

/// The settings of the acme process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setup {
    /// Where it orders.
    pub authority: Authority,
    /// As whom it orders.
    pub account: Account,
    /// What it orders.
    pub wanted: Vec<WantedCertificate>,
    /// The other nodes, with their addresses.
    pub peers: Vec<(String, Vec<IpAddr>)>,
    /// Derived from the cluster keys. The first one seals.
    pub keys: Vec<Key>,
}
