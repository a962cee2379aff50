//! The HTTP API of a node.
//!
//! It runs in an unprivileged process, as a function of the one static binary, so HTTP and JSON
//! never enter PID 1. It knows no cluster key. Everything that it sends to PID 1 is authenticated,
//! bounded and re-encoded ([`relay`]). It decides nothing: it passes a command to the node, and
//! returns the node's answer.
//!
//! [`kodo_api`] holds the JSON that operators' programs see.

pub mod admin;
