//! Messages of the proxy helper, with PID 1 and with the acme process.

use std::collections::{BTreeMap, BTreeSet};

use kodo_api::AcmeCertificate;
use kodo_node::fact::LogClass;
use kodo_node::io::UnservedCounts;
use kodo_node::status::Name;
use kodo_settings::balancer::Endpoint;
use serde::{Deserialize, Serialize};

/// Bytes of the acme process's sealed state.
pub const STATE: usize = 112 << 10;

/// One HAProxy. The helper's settings are a list of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Instance {
    pub service: String,
    pub port: u16,
    pub group: String,
    /// The routes whose servers every node can check. Each has its state while nothing is known of
    /// them.
    pub compared: BTreeMap<String, UnservedCounts>,
    pub servers: BTreeSet<Endpoint>,
    /// The emergency servers, each with its route's name. No drain applies to them.
    pub emergency: BTreeSet<(String, Endpoint)>,
    /// The routes that use one server at a time, and whether each stays on a backup server.
    pub exclusive: BTreeMap<String, bool>,
    /// Its proxies with `acme`, each with its host names.
    pub ordering: Vec<(String, Vec<String>)>,
}

/// What the helper needs of the node's status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyNodeState {
    pub marks: Vec<u32>,
    /// The ports of the services whose clients wait for a restart.
    pub deferred: Vec<u16>,
    /// The groups that run here.
    pub groups: Vec<String>,
    /// The other nodes that are alive.
    pub peers: Vec<String>,
    /// The state partition's device, and whether it is known to be kodo's own.
    pub partition: Option<(String, bool)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToProxy {
    /// Its settings, encoded.
    Setup(Vec<u8>),
    Cluster(ProxyNodeState),
    /// A channel to a new acme process is attached.
    Acme,
    /// A channel to a new admin process is attached.
    Observer,
    /// An operator wants the certificate of this proxy replaced.
    Renew(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromProxy {
    /// Send this service its reload signal.
    Reload(String),
    /// For each group, how many routes lack servers.
    Servers(Vec<(Name, UnservedCounts)>),
    Log(LogClass, String),
    /// Why drains or certificates are not in force, or `None` when they are.
    Fault(Option<String>),
}

/// All that the acme process wants of the helper. It sends this whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredState {
    /// Its sealed state, to be stored. Empty if it has none.
    pub state: Vec<u8>,
    pub thumbprint: String,
    /// Chain and key, by proxy.
    pub certificates: BTreeMap<String, String>,
    pub report: Vec<AcmeCertificate>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToAcme {
    /// A sealed state from the partition, or from the process before this one.
    State(Vec<u8>),
    Facts(OrderPreconditions),
    /// As in [`ToProxy`].
    Renew(String),
}

/// What the acme process must know before it orders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderPreconditions {
    /// The groups that run here, once the partition was read.
    pub groups: Vec<String>,
    pub peers: Vec<String>,
    /// The number of this process's [`DesiredState`] messages that are stored and in force, as far
    /// as that is possible.
    pub fulfilled: u64,
    /// Why that was not possible.
    pub trouble: Option<String>,
}
