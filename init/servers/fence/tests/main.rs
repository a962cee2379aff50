//! Machines behind BMCs, on loopback: OpenIPMI's simulator, pyghmi, sushy-tools, and a small
//! Redfish endpoint with the quirks of real BMCs.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod endpoint;
mod ipmi;
mod levels;
mod pyghmi;
mod redfish;
mod simulator;
mod sushy;
