//! Messages between PID 1 and the balancer helper.

use kodo_node::fact::LogClass;
use kodo_node::io::{Token, UnservedCounts};
use kodo_node::status::Name;
use kodo_settings::balancer::{Balancer, BalancerTimeouts};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToBalancer {
    /// The first message, unless `Cluster` precedes it. Sent again when the cluster file changes.
    Setup(BalancerSetup),
    /// The first crossover has this link index.
    Crossover(u32),
    /// The channel from a new checker is attached. It brings the states of all servers.
    Checker,
    /// PID 1's end of the channel to the admin process is attached. Reports go there from now on.
    Observer,
    /// A channel is attached on which the connections process asks for pages of the helper's table.
    List,
    /// The cluster has changed.
    Cluster(ClusterState),
    /// The VIP of a balancer is being bound.
    Takeover,
    /// Send the newest connections to the other nodes. Answered by `Flushed`.
    Flush(Token),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerSetup {
    /// The hash of the cluster's name.
    pub cluster: u32,
    /// This node's name.
    pub node: String,
    /// The other nodes that share the connection table with this one.
    pub peers: Vec<String>,
    pub balancers: Vec<Balancer>,
    pub timeouts: BalancerTimeouts,
}

/// What the helper must know of the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The groups that this node holds.
    pub groups: Vec<String>,
    /// The nodes that hold a group with a balancer.
    pub active: Vec<String>,
    /// The marks of drained servers.
    pub marks: Vec<u32>,
    /// Each VIP for which another host answers, and that host's hardware address.
    pub conflicts: Vec<(String, String)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromBalancer {
    /// All servers were checked, and the other nodes have sent their tables. Sent once.
    Ready,
    /// The table is still arriving.
    Loading,
    Flushed(Token),
    /// For each group, how many balancers lack servers.
    Servers(Vec<(Name, UnservedCounts)>),
    Log(LogClass, String),
}
