//! Situations from twenty years of bug trackers, on the shipped image. Each module has one kind of
//! situation, each test one case. `tests/lab/src/story.rs` shows how they start.

mod agents;
mod archives;
mod bare;
mod boots;
mod cables;
mod database;
mod deaths;
mod fencing;
mod firmware;
mod hardware;
mod health;
mod hostile;
mod imported;
mod matrix;
mod media;
mod network;
mod operators;
mod origins;
mod plain;
mod policy;
mod postgresql;
mod promotable;
mod releases;
mod reload;
mod services;
mod shared;
mod sql;
mod state;
mod suites;
mod synced;
mod tutorial;
mod volumes;
mod votes;
mod watchdogs;
mod witness;
