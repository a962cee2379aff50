//! Reads the parts of a root that the operator brings: a container image, a program with its
//! libraries, and a recipe's overlay. Refuses those that contain a secret of the cluster.

use std::path::Path;

use kodo_config::cluster::{Cluster, Recipe, RootOrigin, Service};

use super::container::{self, Container};
use super::{host, recipes};
use crate::archive::{EntryContent, Tree};
use crate::error::{Error, Result};
use crate::limits;
use crate::progress::{NoProgress, Progress};
use crate::root::recipes::RequestLog;
use crate::secrets::Secrets;
use crate::source::Source;

/// Checks these parts of a service's root, without building it. `base` is the cluster file's
/// directory. Returns warnings.
pub fn check(cluster: &Cluster, service: &Service, base: &Path) -> Result<Vec<String>> {
    let Some(wanted) = super::request_without_files(cluster, service, base) else {
        return Ok(Vec::new());
    };
    let root = &wanted.root;
    let secrets = &wanted.secrets;
    let check = || {
        if let Some(recipe @ Recipe::Directory(_)) = &root.recipe {
            let overlay =
                recipes::overlay(recipe, base, &service.name, service.port, RequestLog::Off)?;
            refuse_secrets_in_overlay(&overlay, secrets)?;
        }
        match root.origin.get_ref() {
            RootOrigin::Oci(file) => {
                let notes =
                    read_container(base, file, secrets, &mut NoProgress)?.adapt_to(&wanted)?;
                Ok(notes.iter().map(|note| format!("{file}: {note}")).collect())
            }
            // Its libraries may be only on the host that builds the image.
            RootOrigin::Program(file) => {
                refuse_secrets_in_program(base, file, secrets).map(|()| Vec::new())
            }
            RootOrigin::Debian(_) => Ok(Vec::new()),
        }
    };
    check().map_err(|error| error.within(&format!("service {}", service.name)))
}

/// Unpacks a container image, and refuses it if a file or a variable has a secret.
pub(super) fn read_container(
    base: &Path,
    file: &str,
    secrets: &Secrets,
    progress: &mut dyn Progress,
) -> Result<Container> {
    let remedy = "build the container image without it, for example with a .dockerignore. If others \
        could fetch this image, replace the secret: see docs/operate/key-rotation.md";
    let image = container::read(&base.join(file), file, progress)?;
    refuse_secrets(&image.tree, secrets, |path, _| format!("/{path} in {file}"), remedy)?;
    for (name, value) in &image.start.environment {
        if let Some(finding) = secrets.find(value.as_bytes()) {
            return Err(finding.refusal(&format!("the variable {name} of {file}"), remedy));
        }
    }
    Ok(image)
}

/// Builds the root of a program of this host, and refuses it if a file has a secret.
pub(super) fn gather_program(
    base: &Path,
    file: &str,
    keep: &[String],
    secrets: &Secrets,
) -> Result<(Tree, String, Vec<Source>)> {
    refuse_secrets_in_program(base, file, secrets)?;
    let (tree, command, sources) = host::root(&base.join(file), file, keep)?;
    refuse_secrets(
        &tree,
        secrets,
        |path, _| format!("/{path}"),
        "write a `keep` that does not match it",
    )?;
    Ok((tree, command, sources))
}

fn refuse_secrets_in_program(base: &Path, file: &str, secrets: &Secrets) -> Result<()> {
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

pub(super) fn refuse_secrets_in_overlay(overlay: &Tree, secrets: &Secrets) -> Result<()> {
    refuse_secrets(overlay, secrets, |_, origin| origin.to_owned(), "move it out of the recipe")
}

/// Fails if a file of `tree` has a secret. `shown` makes the file's name in the message from its
/// path and its origin.
fn refuse_secrets(
    tree: &Tree,
    secrets: &Secrets,
    shown: impl Fn(&str, &str) -> String,
    remedy: &str,
) -> Result<()> {
    for (path, entry) in tree.entries() {
        if let EntryContent::File(content) = &entry.node
            && let Some(finding) = secrets.find(content)
        {
            return Err(
                finding.refusal(&shown(path, &entry.origin).escape_debug().to_string(), remedy)
            );
        }
    }
    Ok(())
}
