//! Reads the parts of a root that the operator brings: a container image, a program with its
//! libraries, and a recipe's overlay. Refuses those that contain a secret of the cluster.

use std::path::Path;

use kodo_config::cluster::{Cluster, Origin, Recipe, Service};

use super::container::{self, Container};
use super::{host, recipes};
use crate::archive::{Node, Tree};
use crate::error::{Error, Result};
use crate::limits;
use crate::progress::{Progress, Silent};
use crate::root::recipes::RequestLog;
use crate::secrets::Secrets;
use crate::source::Source;

/// Checks these parts of a service's root, without building it. `base` is the cluster file's
/// directory. Returns warnings.
pub fn check(cluster: &Cluster, service: &Service, base: &Path) -> Result<Vec<String>> {
    let Some(wanted) = super::without_files(cluster, service, base) else { return Ok(Vec::new()) };
    let root = &wanted.root;
    let secrets = &wanted.secrets;
    let check = || {
        if let Some(recipe @ Recipe::Directory(_)) = &root.recipe {
            let overlay =
                recipes::overlay(recipe, base, &service.name, service.port, RequestLog::Off)?;
            search_overlay(&overlay, secrets)?;
        }
        match root.origin.get_ref() {
            Origin::Oci(file) => {
                let notes = container(base, file, secrets, &mut Silent)?.fit(&wanted)?;
                Ok(notes.iter().map(|note| format!("{file}: {note}")).collect())
            }
            // Its libraries may be only on the host that builds the image.
            Origin::Program(file) => search_program(base, file, secrets).map(|()| Vec::new()),
            Origin::Debian(_) => Ok(Vec::new()),
        }
    };
    check().map_err(|error| error.within(&format!("service {}", service.name)))
}

/// As [`container::read`].
pub(super) fn container(
    base: &Path,
    file: &str,
    secrets: &Secrets,
    progress: &mut dyn Progress,
) -> Result<Container> {
    let remedy = "build the container image without it, for example with a .dockerignore. If others \
        could fetch this image, replace the secret: see docs/operate/key-rotation.md";
    let image = container::read(&base.join(file), file, progress)?;
    search(&image.tree, secrets, |path, _| format!("/{path} in {file}"), remedy)?;
    for (name, value) in &image.start.environment {
        if let Some(finding) = secrets.find(value.as_bytes()) {
            return Err(finding.refusal(&format!("the variable {name} of {file}"), remedy));
        }
    }
    Ok(image)
}

/// As [`host::root`].
pub(super) fn program(
    base: &Path,
    file: &str,
    keep: &[String],
    secrets: &Secrets,
) -> Result<(Tree, String, Vec<Source>)> {
    search_program(base, file, secrets)?;
    let (tree, command, sources) = host::root(&base.join(file), file, keep)?;
    search(&tree, secrets, |path, _| format!("/{path}"), "write a `keep` that does not match it")?;
    Ok((tree, command, sources))
}

fn search_program(base: &Path, file: &str, secrets: &Secrets) -> Result<()> {
    let path = base.join(file);
    let refuse = |why: &dyn std::fmt::Display| {
        Error::file("use the program", &path, why)
            .next("correct `program`; it is relative to the cluster file")
    };
    if path.metadata().map_err(|why| refuse(&why))?.len() > limits::FILES_BYTES {
        return Err(refuse(&format!("it has more than {} GB", limits::FILES_BYTES >> 30)));
    }
    let finding = secrets.find(&std::fs::read(&path).map_err(|why| refuse(&why))?);
    finding.map_or(Ok(()), |finding| Err(finding.refusal(file, "build the program without it")))
}

pub(super) fn search_overlay(overlay: &Tree, secrets: &Secrets) -> Result<()> {
    search(overlay, secrets, |_, origin| origin.to_owned(), "move it out of the recipe")
}

/// `shown` makes a file's name in the message from its path and its origin.
fn search(
    tree: &Tree,
    secrets: &Secrets,
    shown: impl Fn(&str, &str) -> String,
    remedy: &str,
) -> Result<()> {
    for (path, entry) in tree.entries() {
        if let Node::File(content) = &entry.node
            && let Some(finding) = secrets.find(content)
        {
            return Err(
                finding.refusal(&shown(path, &entry.origin).escape_debug().to_string(), remedy)
            );
        }
    }
    Ok(())
}
