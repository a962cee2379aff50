//! Joins the features: reads and checks a whole file, hashes it, compares two files, and configures
//! a node.

mod bundle;
mod changes;
mod check;
mod clash;
mod exposure;
mod implied;
pub(crate) mod lower;
pub(crate) mod read;
mod resize;

use core::cell::RefCell;
use std::collections::BTreeMap;

use crate::cluster::{Cluster, SecretFile};
use crate::diagnostic::{Diagnostic, DiagnosticSink, Severity};
use crate::shared::secrets::Loader;
use crate::shared::text::TEXT_MAX;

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
        let mut sink = DiagnosticSink::new(file, text);
        let secret_files = RefCell::new(BTreeMap::new());
        let load = &|kind, path: &str| {
            let content = load(kind, path)?;
            secret_files
                .borrow_mut()
                .insert(path.to_owned(), SecretFile::new(kind, path, &content));
            Ok(content)
        };
        let cluster = if text.len() > TEXT_MAX {
            sink.error(0..0, "this is too large to be a cluster file");
            None
        } else {
            read::read_file(&mut sink)
                .and_then(|tables| check::check_cluster(&mut sink, tables, load))
        };
        match cluster {
            Some(mut cluster) if !sink.has_errors() => {
                cluster.notes = sink.finish();
                cluster.secret_files = secret_files.take().into_values().flatten().collect();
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
