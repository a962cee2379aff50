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

pub mod admin;
pub mod changes;
pub mod cluster;
pub mod diagnostic;
#[cfg(feature = "report")]
pub mod explain;
pub mod filter;
pub mod image;
pub mod lab;
pub mod monitoring;
pub mod published;
#[cfg(feature = "report")]
pub mod report;
#[cfg(feature = "seccomp")]
pub mod seccomp;
pub mod secrets;
pub mod text;
pub mod time;
pub mod words;

pub mod bgp;
mod boot_range;
mod bundle;
mod check;
mod entry;
mod fixed;
mod hints;
mod identity;
mod kind;
mod lists;
mod lower;
mod network;
mod partition;
mod password;
mod raw;
mod read;
mod resize;
mod serial_number;
mod syntax;
pub mod sysctl;
mod value;
#[cfg(feature = "report")]
mod wrap;

pub use boot_range::BootRange;
pub use changes::Change;
pub use cluster::Cluster;
pub use diagnostic::{Diagnostic, Severity};
pub use kind::service::size::parse_size;
pub use kind::service::{recipe, start};
pub use kodo_sealed::bundle::Bundle;
pub use kodo_sealed::{Update, files};
pub use lower::UnknownNode;
pub use secrets::{Loader, Secret};

/// What the balancers of a file need from the kernel.
pub mod ipvs {
    pub use crate::kind::balancer::{ftp_ports, method, modules};
}

/// The generated files of proxies.
pub mod haproxy {
    pub use crate::kind::proxy::haproxy::{
        CONFIGURATION, EXPIRES_FIRST, Failover, MASTER, MAX_CONNECTIONS, NODE_LIMIT, OPEN_FILES,
        STATISTICS, THREADS, authority, certificate, configuration, described, description,
        proxy_of_line, server_name,
    };
}

/// The largest cluster file that is read: a thousand times the example.
const TEXT_MAX: usize = 4 << 20;

impl Cluster {
    /// Reads and checks a cluster file.
    ///
    /// `file` is its name for messages. `load` reads the files that `key_file`, `tokens_file`,
    /// `password_file` and `recipe` name.
    ///
    /// # Errors
    /// All mistakes in the file, with at least one [`Severity::Error`], the most serious first. For
    /// an accepted file, the remaining messages are [`Cluster::notes`].
    pub fn parse(file: &str, text: &str, load: Loader<'_>) -> Result<Self, Vec<Diagnostic>> {
        let mut sink = diagnostic::Sink::new(file, text);
        let cluster = if text.len() > TEXT_MAX {
            sink.error(0..0, "this is too large to be a cluster file");
            None
        } else {
            read::file(&mut sink).and_then(|tables| check::cluster(&mut sink, tables, load))
        };
        match cluster {
            Some(mut cluster) if !sink.failed() => {
                cluster.notes = sink.finish();
                Ok(cluster)
            }
            _ => {
                // Notes on a file that must change anyway would only hide its errors.
                let mut items = sink.finish();
                items.retain(|item| item.severity != Severity::Note);
                Err(items)
            }
        }
    }
}
