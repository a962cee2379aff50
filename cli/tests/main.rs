//! The `kodo` program, run as an operator runs it. One topic a file.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod apply;
mod cable;
mod command;
mod common;
mod directory;
mod fence;
mod import;
mod init;
mod limits;
mod pipeline;
mod released;
mod saved_files;
mod secrets;
mod tls;
mod tokens;
mod update;
mod witness;
