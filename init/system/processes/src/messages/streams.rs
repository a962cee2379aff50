//! Messages of the processes that answer with a stream.
//!
//! The admin process makes a channel for each stream, and PID 1 passes its far end on. The first
//! message in it is the task, and the first one back is a [`StreamReply`]. Each later datagram is a
//! part of the stream.

use kodo_api::{Capture, ConnectionKind};
use kodo_settings::network::Cidr;
use serde::{Deserialize, Serialize};

/// Bytes of a part.
pub const PART: usize = 32 << 10;

/// The first reply on a stream: whether the task is accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamReply {
    Accepted,
    /// The process has as many tasks as it can have.
    Busy,
    Refused(String),
    /// The task needs the cluster key.
    WrongKey,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CaptureTask {
    pub request: Capture,
    /// The name of each port, and the index of its link.
    pub links: Vec<(String, u32)>,
    /// Its packets are left out.
    pub api_port: u16,
    /// Packets to these addresses are not captured, because boot files contain the cluster key.
    pub boot_range: Option<std::ops::RangeInclusive<std::net::Ipv4Addr>>,
}

/// If a channel is attached, the balancer helper lists its table there in place of the kernel.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectionsTask {
    pub kinds: Vec<ConnectionKind>,
    pub network: Option<Cidr>,
    pub port: Option<u16>,
    pub protocol: Option<u8>,
    pub limit: Option<u64>,
    /// The flows that are listed are also deleted.
    pub deletes: bool,
}

/// The sealed request is attached as memory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunTask {
    pub operator: String,
}
