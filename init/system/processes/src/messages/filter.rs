//! Messages of the filter helper and the conntrack process.

use kodo_api::ForwardedTable;
use kodo_node::io::{Token, VipIndex};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToFilter {
    /// Put an encoded ruleset in force, with its public rules if `is_open`. Answered by `Loaded`.
    Load { rules: Vec<u8>, is_open: bool },
    /// Check a ruleset, and apply it to the API's port for a few seconds. Answered by `Tried`.
    Try(Token, Vec<u8>),
    /// No longer report that trial. The kernel ends it by itself.
    EndTrial,
    /// A channel to a new admin process is attached.
    Observer,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromFilter {
    /// Why `Load` has failed, if it has.
    Loaded(Option<String>),
    /// Whether the rules are being tried.
    Tried(Token, bool),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum ToConntrack {
    /// Whether this node has a VIP of the gateway's group.
    Active(bool),
    /// Answered by `Flushed` when the other nodes have all connections so far.
    Flush(Token, VipIndex),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromConntrack {
    /// A part of the table has arrived.
    Loading,
    /// The whole table has arrived, or no other node is active.
    Ready,
    Flushed(Token, VipIndex),
    Table(ForwardedTable),
}
