//! Loads a cluster file, with its errors formatted for the terminal.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::path::Path;

use kodo_config::report::{RenderStyle, RequiredInputs, load, load_with};
use kodo_config::{Cluster, FileKind, Severity, secrets};
pub(crate) use kodo_host_tools::DEFAULT_FILE;

use crate::error::Error;

/// Reads a cluster file with stand-ins for its secrets. Also returns its remarks, and the names of
/// the secret files.
pub(crate) fn load_without_secrets(
    path: &Path,
    needed: RequiredInputs,
) -> Result<(Cluster, String, BTreeSet<String>), Error> {
    let unread = RefCell::new(BTreeSet::new());
    let loader = |secret, name: &str| {
        if secret == FileKind::Recipe {
            return secrets::beside(path)(secret, name);
        }
        unread.borrow_mut().insert(name.to_owned());
        secrets::placeholder(secret, name)
    };
    let (cluster, remarks) = load_with(path, style(io::stdout().is_terminal()), &loader, needed)
        .map_err(Error::invalid_file)?;
    Ok((cluster, remarks, unread.take()))
}

/// Reads a cluster file with its secrets. The error shows the wrong lines.
pub(crate) fn load_cluster(path: &Path) -> Result<Cluster, String> {
    load_cluster_with(path, RequiredInputs::Nothing)
}

/// As [`load_cluster`], for a command that also needs the services' inputs.
pub(crate) fn load_cluster_with(path: &Path, needed: RequiredInputs) -> Result<Cluster, String> {
    let style = style(io::stderr().is_terminal());
    load_with(path, style, &secrets::beside(path), needed).map(|(cluster, _)| cluster)
}

/// The warnings about a file, one line each.
pub(crate) fn warnings(path: &Path, cluster: &Cluster) -> String {
    let warnings = cluster.notes.iter().filter(|note| note.severity == Severity::Warning);
    let lines =
        warnings.filter_map(|warning| Some(format!("{}\n", warning.to_string().lines().next()?)));
    match lines.collect::<String>() {
        none if none.is_empty() => none,
        lines => format!("{lines}`kodo check {}` explains each warning.\n", path.display()),
    }
}

/// Loads a cluster file. Returns the cluster, and the remarks on it formatted for standard output.
pub(crate) fn load_with_remarks(path: &Path) -> Result<(Cluster, String), Error> {
    load(path, style(io::stdout().is_terminal())).map_err(Error::invalid_file)
}

fn style(terminal: bool) -> RenderStyle {
    let colours = terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    if colours { RenderStyle::Terminal } else { RenderStyle::Plain }
}
