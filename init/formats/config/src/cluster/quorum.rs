//! The split-brain policy.

use core::net::IpAddr;

use kodo_engine::Key;
use serde::Serialize;

/// Which nodes decide in a network partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum SplitBrain {
    /// Every part. Two owners are possible, and accepted.
    Accept,
    /// The node of a pair that reaches the ping group.
    Ping,
    /// The part with more than half of all votes.
    Quorum,
    /// The part with more than half of all votes, or with half of them and the witness.
    Witness,
    /// The node of a pair that has switched the other one off.
    Fence,
}

/// Which of two parts decides, if each has half of all votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum EvenSplit {
    /// Neither.
    None,
    /// The part with the first node of the file.
    First,
}

/// A program on another host. It votes for at most one half of the cluster at a time.
#[derive(Clone, Debug, Serialize)]
pub struct Witness {
    /// The address of its host.
    pub address: IpAddr,
    /// Its UDP port.
    pub port: u16,
    /// The key that signs requests and votes. Never shown.
    #[serde(skip)]
    pub key: Key,
    /// Its first key, once that was replaced. Nodes agree by it that they have the same witness.
    #[serde(skip)]
    pub id: Option<Key>,
}
