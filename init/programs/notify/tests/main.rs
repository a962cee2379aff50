//! The real program against Debian's servers and clients, on the loopback. The test is its PID 1,
//! and answers for the node's API.

mod alerts;
mod node;
mod snmp;
mod syslog;
