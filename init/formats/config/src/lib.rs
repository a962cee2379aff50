//! The cluster file: turns its text into a checked, typed [`Cluster`], or reports all of its
//! mistakes.
//!
//! One TOML file describes the cluster. The image builder, nodes and the operator's command read it
//! with this code. Mistakes are [`Diagnostic`]s. After a syntax error, only syntax errors are
//! reported. Otherwise each table reports its first type error and every unknown key, and all wrong
//! values and relations are reported for the tables that could be read.
//!
//! Parsing opens no file and reads no clock: a [`Loader`] provides secrets and recipes that are in
//! files of their own.
//!
//! Each layer imports only those before it: `diagnostic`, `cluster` (the checked types), `shared`,
//! `features`, `assembly` and `tools`.

mod assembly;
pub mod cluster;
pub mod diagnostic;
mod features;
mod shared;
mod tools;

pub use kodo_sealed::bundle::Bundle;
pub use kodo_sealed::{ChangeSet, files};

pub use crate::assembly::lower::UnknownNode;
pub use crate::cluster::{BootRange, Cluster};
pub use crate::diagnostic::{Diagnostic, Severity};
pub use crate::features::service::bounds::OPEN_FILES;
#[cfg(feature = "seccomp")]
pub use crate::features::service::seccomp;
pub use crate::features::service::{recipe, start};
pub use crate::features::{filter, monitoring};
pub use crate::shared::changes::{Change, ChangeCost, Place};
pub use crate::shared::secrets::{FileKind, LoadError, Loader, no_files};
pub use crate::shared::size::parse_size;
pub use crate::shared::{secrets, text, time, words};
pub use crate::tools::lab;
#[cfg(feature = "report")]
pub use crate::tools::{explain, keys, report};
