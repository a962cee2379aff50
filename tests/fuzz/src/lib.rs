//! Fuzzes every decoder of the product with random and mutated bytes, and state machines with
//! sequences of operations.
//!
//! A target is a function that takes bytes and panics on an error. The runner passes it the corpus
//! in the repository, examples from the product's own encoders, and mutations of both. Input `n` of
//! a seed depends only on the corpus, the seed and `n`, so these are enough to reproduce a crash.
//! The input is also saved to a file.
//!
//! The runner works on stable Rust, without coverage feedback. Instead, targets repair the parts
//! that a mutation cannot guess (checksums, signatures). With a nightly compiler, cargo-fuzz can
//! use the same functions.

pub mod mutate;
pub mod rng;
pub mod runner;
pub mod targets;

pub use runner::{Budget, Crash, RunSummary, run};
pub use targets::{TARGETS, Target};
