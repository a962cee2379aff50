//! The HTTP API of a node.
//!
//! It runs in an unprivileged process, and knows no cluster key. Everything that it sends to PID 1
//! is authenticated, bounded and re-encoded ([`kodo_processes::admin`]). It decides nothing: it
//! passes a command to the node, and returns the node's answer.
//!
//! [`kodo_api`] holds the JSON that operators' programs see.

pub mod admin;
