//! The cluster file from its text to what a node runs, one topic a file.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod applications;
mod carried;
mod cases;
mod explaining;
mod fences;
mod filter;
mod hashes;
mod images;
mod layers;
mod limits;
mod manual;
mod many;
mod meaning;
mod messages;
mod networks;
mod origins;
mod policy;
mod ports;
mod reload;
mod seccomp;
mod slots;
mod volumes;
