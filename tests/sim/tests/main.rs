//! The runs of the simulator that every change must pass.

mod canaries;
mod corpus;
mod determinism;
mod scenarios;
