//! Messages between PID 1 and the balancer helper.

use kodo_config::cluster::{Balancer, Balancing};
use kodo_engine::surface::Level;
use kodo_node::fact::Fact;
use kodo_node::io::Token;
use kodo_probe::servers::Verdict;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToBalancer {
    /// The first message. Sent again when the cluster file changes.
    Setup(BalancerSetup),
    /// The first crossover has this link index.
    Crossover(u32),
    /// The states of the servers, in the order of [`kodo_probe::servers::targets`].
    Health(Vec<Verdict>),
    /// The cluster has changed.
    Cluster(Situation),
    /// The VIP of a balancer is being bound.
    Takeover,
    /// Send the newest connections to the other nodes. Answered by `Flushed`.
    Flush(Token),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BalancerSetup {
    /// The hash of the cluster's name.
    pub(crate) cluster: u32,
    /// This node's name.
    pub(crate) node: String,
    /// The other nodes that share the connection table with this one.
    pub(crate) peers: Vec<String>,
    pub(crate) balancers: Vec<Balancer>,
    pub(crate) timeouts: Balancing,
}

/// What the helper must know of the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Situation {
    /// The groups that this node holds.
    pub(crate) groups: Vec<String>,
    /// The nodes that hold a group with a balancer.
    pub(crate) active: Vec<String>,
    /// The marks of drained servers.
    pub(crate) marks: Vec<u32>,
    /// Each VIP for which another host answers, and that host's hardware address.
    pub(crate) conflicts: Vec<(String, String)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromBalancer {
    /// All servers were checked, and the other nodes have sent their tables. Sent once.
    Ready,
    /// The table is still arriving.
    Loading,
    Flushed(Token),
    /// A [`kodo_admin::relay::Balancing`] is attached, as memory.
    Report,
    Log(Level, Fact, String),
}
