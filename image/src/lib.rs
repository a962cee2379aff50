//! Builds the boot files from cluster file, kernel package and services: kernel, initramfs, loader
//! snippets, `boot.json`. Owns the image's layout and its size budgets. Never installs anything on
//! the host and never edits its package sources. Keeps secrets out of every file except the
//! initramfs.
//!
//! Order of a build: [`apt`] finds the packages, [`root`] builds the services' roots, `check` tests
//! their configurations, [`kernel`] fetches and unpacks the package into the [`cache`], [`modules`]
//! chooses the modules, [`program`] compiles, `assemble` packs and writes.

pub mod apt;
pub mod archive;
pub mod artefact;
mod assemble;
mod bytecode;
mod bzimage;
pub mod cache;
pub mod certificates;
mod check;
mod deb;
pub mod deploy;
pub mod disk;
mod error;
mod file;
mod firmware;
mod hex;
pub mod initramfs;
pub mod kernel;
mod limits;
mod manifest;
pub mod memory;
mod microcode;
mod modinfo;
pub mod modules;
pub mod plan;
mod ports;
mod private;
pub mod program;
pub mod progress;
pub mod report;
pub mod root;
pub mod sbom;
mod secrets;
pub mod selection;
pub mod served;
pub mod source;
mod tools;
mod userland;
mod volumes;
mod watched;

pub use assemble::{BuildRequest, BuildResult, DiskRequirements, build};
pub use error::{Error, Result};
pub use userland::UserlandFiles;

/// The example cluster file: a pair of web servers, ready for the lab.
pub const EXAMPLE: &str = include_str!("../examples/web.toml");
