//! A witness: a program outside the cluster that grants a lease to one part of it at a time.
//!
//! Owns the protocol between a node and a witness, without I/O: the messages ([`codec`]), the
//! witness's decision ([`VoteGranter`]) and the node's side ([`Client`]). The program
//! `kodo witness`, the simulator and the engine run this code, each with its own clock; time and
//! randomness are arguments. The lease stage decides what a grant is worth in votes.
//!
//! # The protocol
//!
//! ```text
//! node                                                      witness
//!  | -- question: incarnation, number, W, side, challenge --> |
//!  | <-- answer: the same number, verdict, challenge -------- |
//! ```
//!
//! A node asks once per keepalive, for a *side*: the voting members whose grants, together with the
//! witness's, would carry its lease. The empty side asks for nothing; it keeps the challenge young
//! and shows that the witness answers. In a pair, a node asks for itself alone.
//!
//! # Why no two sides may act by its grant
//!
//! - *A grant is a lease.* When the witness receives a question and grants it, it grants nothing to
//!   an excluded side for W by its own clock. The node counts L from when it *sent* the question,
//!   which is earlier. W = (1 + rho)(L / (1 - rho) + R) covers both clocks and the release
//!   ([`crate::timing`]). W is the asker's own, so two cluster files may differ in it. Answers may
//!   come late, twice or in any order: each stands for the send time of its own question, and that
//!   does not change.
//! - *Sides exclude each other if no node is in both.* Half of the votes can decide with the
//!   witness. Two such halves either share a voting member, whose own grants exclude one of them,
//!   or share none, and then the witness excludes one. So the witness grants a side while every
//!   other valid grant is for a side with a member in common. A node's grant is for one side until
//!   it expires.
//! - *Incarnations exclude each other.* A grant belongs to one incarnation of a node. A restarted
//!   node has forgotten it, and waits until it expires like every other node; so does a second
//!   machine.
//! - *A restarted witness has forgotten its grants.* It grants nothing for its hold-off, and never
//!   to a question whose W is longer than that. So forgotten grants have expired by then.
//! - *Old questions change nothing.* A question is fresh if it echoes a challenge of this witness
//!   incarnation that is at most W old, and has the newest number of its node's incarnation. The
//!   challenge is the witness's own clock, so it needs no memory. Only incarnations with a fresh
//!   question are remembered, as long as their questions could be fresh.
//! - *A challenge from the future* proves that the witness's machine was set back to an earlier
//!   state (a snapshot). The witness then holds off again. That is a safety net, not a promise: a
//!   witness must not be restored from a snapshot without a restart, and there must be only one of
//!   it.
//!
//! The witness also keeps the [records](crate::record) of a pair's mirrored volumes. A fresh
//! question may have requests about them, and each answer shows them.
//!
//! If the witness's machine stops for a while, its grants last longer, which is safe.

mod client;
pub mod codec;
mod granter;
#[cfg(test)]
mod tests;

pub use client::{AnswerOutcome, Client, WitnessReachability};
pub use codec::{Answer, Challenge, Codec, GrantHolder, KeptRecords, Question, WitnessVerdict};
pub use granter::VoteGranter;

use crate::limits;
use heapless::Vec;

/// One message between a node and a witness, encoded and authenticated.
pub type WitnessFrame = Vec<u8, { limits::WITNESS }>;
