//! The API, the metrics and the web page of a node. One topic a file.

#![recursion_limit = "256"]
#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod admin;
mod common;
mod openapi;
mod prometheus;
mod shapes;
mod tls;
