//! What replaces a shell: captures, connections, network tests and processes.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// `POST`, by HTTPS only: a [`Capture`]. Answers with a stream of pcapng.
pub const CAPTURE: &str = "/v1/capture";
/// `GET`, with a [`Selection`] as its query: a stream of [`Line`]s, each with a [`Connection`].
pub const CONNECTIONS: &str = "/v1/connections";
/// `POST`: a [`Selection`]. Deletes these flows on this node, and answers as [`CONNECTIONS`] does.
pub const CONNECTIONS_DELETE: &str = "/v1/connections/delete";
/// `POST`: a [`NetTest`]. Answers with a stream of [`Line`]s, each with an [`Attempt`].
pub const NET_TEST: &str = "/v1/net/test";
/// `POST`: a sealed request of `kodo run`. The first one is answered with a stream of sealed
/// events.
pub const RUN: &str = "/v1/run";
/// The longest time of such a stream.
pub const LONGEST_RUN: Duration = Duration::from_secs(24 * 3600);
/// `GET`: [`Processes`].
pub const PROCESSES: &str = "/v1/processes";
/// The longest life of a stream.
pub const LONGEST_STREAM: Duration = Duration::from_secs(3660);

/// One line of JSON in a stream. A stream without `end` or `error` was cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Line<T> {
    /// A result.
    Item(T),
    /// The number of entries that were examined so far. It comes every second.
    Progress(u64),
    /// The stream is complete, with so many items.
    End(u64),
    /// The stream ends early, for this reason.
    Error(String),
}

/// A request for packets. It ends at the first limit that it reaches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Capture {
    /// The node's ports, such as `lan2` or `crossover`. Empty for all LAN ports.
    pub ports: Vec<String>,
    /// The instructions that `tcpdump -ddd` prints for Ethernet. Empty for all packets.
    pub filter: Vec<(u16, u8, u8, u32)>,
    /// Their expression, for the log.
    pub expression: String,
    /// The bytes that are kept of each packet.
    pub snap_length: u32,
    /// The limit of its time: at most one hour.
    pub duration_ms: u64,
    /// The limit of its size: at most 4 GiB.
    pub bytes: u64,
    /// The limit of its packets.
    pub packets: Option<u64>,
}

impl Default for Capture {
    fn default() -> Capture {
        Capture {
            ports: Vec::new(),
            filter: Vec::new(),
            expression: String::new(),
            snap_length: Capture::WHOLE_PACKETS,
            duration_ms: 60_000,
            bytes: 100 << 20,
            packets: None,
        }
    }
}

impl Capture {
    /// The largest `snap_length`. Offloads make packets of up to 64 KiB.
    pub const WHOLE_PACKETS: u32 = 65_600;

    /// A sentence that states the first limit that this request violates; `None` if it is valid.
    #[must_use]
    pub fn violated_limit(&self) -> Option<&'static str> {
        if !(1..=3_600_000).contains(&self.duration_ms) {
            Some("a capture lasts from 1 ms to 1 h")
        } else if !(1..=4 << 30).contains(&self.bytes) {
            Some("a capture has from 1 byte to 4 GiB")
        } else if !(14..=Capture::WHOLE_PACKETS).contains(&self.snap_length) {
            Some("a capture keeps from 14 to 65,600 bytes of each packet")
        } else if self.packets == Some(0) {
            Some("a capture has at least one packet")
        } else {
            (self.filter.len() > 4000).then_some("a filter has at most 4,000 instructions")
        }
    }
}

/// Selects the connections that meet all of these conditions.
#[derive(Default, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// An address or a network at either end, before or after translation.
    pub address: Option<String>,
    /// A port at either end, before or after translation.
    pub port: Option<u16>,
    /// The name or number of an IP protocol.
    pub protocol: Option<String>,
    /// Only this kind.
    pub kind: Option<ConnectionKind>,
    /// At most so many of each kind.
    pub limit: Option<u64>,
}

/// The table in which a connection is.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum ConnectionKind {
    /// A socket of a service, a proxy or the node itself.
    Socket,
    /// A connection or a sticky client of a balancer (IPVS).
    Balanced,
    /// A forwarded or translated flow (connection tracking).
    Flow,
}

/// A connection. A port is 0 if the protocol has none; a ping has its identifier as the source
/// port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Connection {
    /// Its table.
    pub kind: ConnectionKind,
    /// The name or number of its IP protocol.
    pub protocol: String,
    /// The end that began it. The unspecified address for a socket that listens.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub source: SocketAddr,
    /// The address to which that end sends.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub destination: SocketAddr,
    /// The source after NAT, if it differs.
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub translated: Option<SocketAddr>,
    /// The real server, or the host of a forwarded port.
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub server: Option<SocketAddr>,
    /// Its state, such as `listening`, `unanswered` or `established`.
    pub state: String,
    /// The time until it expires without packets.
    pub expires_ms: Option<u64>,
    /// The user of a socket, as in [`Process`].
    pub user: Option<u32>,
    /// Whether the other nodes should have a copy.
    pub replicated: bool,
}

/// A test of the network, from the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum NetTest {
    /// Sends echo requests, one each second. They are never fragmented.
    Ping {
        /// An address or a name.
        host: String,
        /// An address of the node, or a VIP that it has.
        source: Option<IpAddr>,
        /// The number of requests: at most 100.
        count: u16,
        /// The bytes of data in each: at most 9,000.
        size: u16,
    },
    /// Opens a TCP connection, and closes it again.
    Connect {
        /// An address or a name.
        host: String,
        /// An address of the node, or a VIP that it has.
        source: Option<IpAddr>,
        /// The host's port.
        port: u16,
    },
    /// Queries the name servers of the cluster file.
    Lookup {
        /// A name.
        host: String,
    },
}

/// One echo request, connection or lookup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Attempt {
    /// The address that was tried, or those that were found.
    pub addresses: Vec<IpAddr>,
    /// The node's own address.
    pub source: Option<IpAddr>,
    /// The time that it took, in microseconds.
    pub duration_us: u64,
    /// Why it failed.
    pub error: Option<String>,
}

/// The processes of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Processes {
    /// The time since the boot.
    pub uptime_ms: u64,
    /// By their ids.
    pub processes: Vec<Process>,
}

/// One process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Process {
    /// Its id.
    pub pid: u32,
    /// The name of its program.
    pub name: String,
    /// The service to which it belongs.
    pub service: Option<String>,
    /// Whether it is a thread of the kernel.
    pub kernel: bool,
    /// Its user's id.
    pub user: u32,
    /// `running`, `sleeping`, `blocked` (by a device), `stopped` or `zombie`.
    pub state: String,
    /// The number of its threads.
    pub threads: u64,
    /// The processor time that it has used.
    pub processor_ms: u64,
    /// The time since its start.
    pub age_ms: u64,
    /// Its resident bytes, without those of files and shared memory.
    pub memory: u64,
}
