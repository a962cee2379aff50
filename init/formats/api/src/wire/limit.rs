//! The limits of a node that load can reach, and how much of each is used.

use serde::{Deserialize, Serialize};

use crate::Bytes;

/// One limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Limit {
    /// What is limited.
    pub kind: LimitKind,
    /// The service; empty for a limit of the whole node.
    pub service: String,
    /// How much is in use.
    pub used: u64,
    /// The limit.
    pub limit: u64,
}

/// What a [`Limit`] counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum LimitKind {
    /// Client connections of a proxy.
    Connections,
    /// Open files of the service's process that has most.
    OpenFiles,
    /// Processes and threads.
    Processes,
    /// Bytes of memory: of one service, or of all together.
    Memory,
    /// Entries of the balancers' connection table.
    IpvsTable,
    /// Entries of the kernel's connection tracking.
    ConntrackTable,
    /// IPv4 or IPv6 neighbours, whichever are more.
    NeighbourTable,
    /// Connections of a proxy to the server that has most. Each takes a local port.
    LocalPorts,
    /// Unfinished requests of the built-in web server.
    Requests,
    /// A limit that only a newer node knows.
    #[serde(other)]
    Unknown,
}

impl LimitKind {
    /// Its name in JSON and in the metrics.
    #[must_use]
    pub fn word(self) -> &'static str {
        self.texts().0
    }

    /// Three texts for this kind: its name, what it counts, and what happens at the limit.
    fn texts(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Connections => {
                ("connections", "connections", "new clients wait; raise `max_connections`")
            }
            Self::OpenFiles => ("open-files", "open files", "new clients wait; add memory"),
            Self::Processes => {
                ("processes", "processes and threads", "no more start; raise `pids`")
            }
            Self::Memory => (
                "memory",
                "of memory",
                "a service is killed; see `kodo processes`, and raise `memory` or add memory",
            ),
            Self::IpvsTable => (
                "ipvs-table",
                "entries of the connection table",
                "new clients are refused; shorten the timeouts of `[balancing]`, or add memory",
            ),
            Self::ConntrackTable => (
                "conntrack-table",
                "entries of connection tracking",
                "new clients are dropped; add memory",
            ),
            Self::NeighbourTable => (
                "neighbour-table",
                "neighbour entries",
                "further hosts are not reached; add memory",
            ),
            Self::LocalPorts => (
                "local-ports",
                "local ports for one server",
                "further connections to it fail; add a server, or list it under a second address or port",
            ),
            Self::Requests => (
                "requests",
                "concurrent requests",
                "new clients wait; the recipe `nginx` serves more",
            ),
            Self::Unknown => ("unknown", "of an unknown limit", "work is refused"),
        }
    }
}

impl Limit {
    /// From this percentage on, the status warns.
    pub const NEAR: u64 = 90;

    /// A limit of a service, or of the node if `service` is empty.
    #[must_use]
    pub fn new(kind: LimitKind, service: &str, used: u64, limit: u64) -> Limit {
        Limit { kind, service: service.to_owned(), used, limit }
    }

    /// Whether at least `percent` of the limit is used.
    #[must_use]
    pub fn reaches(&self, percent: u64) -> bool {
        self.used.saturating_mul(100) >= self.limit.saturating_mul(percent)
    }

    /// A warning if the limit is nearly reached. `node` is the node's name for the message.
    #[must_use]
    pub fn concern(&self, node: &str) -> Option<String> {
        let (_, what, consequence) = self.kind.texts();
        let [used, limit] = [self.used, self.limit].map(|amount| match self.kind {
            LimitKind::Memory => Bytes(amount).to_string(),
            _ => amount.to_string(),
        });
        let subject = match self.service.as_str() {
            "" => node.to_owned(),
            service => format!("{service} on {node}"),
        };
        self.reaches(Self::NEAR)
            .then(|| format!("{subject} uses {used} of {limit} {what}: at the limit {consequence}"))
    }
}
