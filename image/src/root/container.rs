//! A container image as the origin of a root: its files, and how it starts.

use std::path::Path;

use kodo_config::start::Start;

use super::{identity, oci};
use crate::archive::Tree;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::source::{Source, SourceKind};

/// Unpacks the container image at `path`, which messages call `shown`. Returns its files, its start
/// settings, and its name and digest for the manifest.
pub(super) fn read(
    path: &Path,
    shown: &str,
    progress: &mut dyn Progress,
) -> Result<(Tree, Start, Source)> {
    let refuse = |why: &dyn std::fmt::Display| Error::file("use the container image", path, why);
    let file = std::fs::File::open(path).map_err(|error| {
        refuse(&error).next("correct `oci`; it is relative to the cluster file")
    })?;
    progress.begin(&format!("unpack {shown}"), None);
    let step = |layer: usize, layers: usize| progress.item(&format!("layer {layer} of {layers}"));
    let image = oci::read(&mut std::io::BufReader::new(file), step).map_err(|fault| {
        refuse(&fault).next("save it again: `podman save`, `docker save` and `skopeo copy … oci-archive:FILE` write supported formats")
    })?;
    progress.end(&crate::report::size(image.tree.size()));
    let oci::Image { tree, run, .. } = image;
    let mut command: Vec<String> = run.entrypoint.unwrap_or_default();
    let mut arguments = run.cmd.unwrap_or_default();
    if command.is_empty() && !arguments.is_empty() {
        command.push(arguments.remove(0));
    }
    let pairs = run.env.unwrap_or_default();
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut start = Start {
        entrypoint: command,
        arguments,
        environment: pairs.collect(),
        directory: run.working_dir.filter(|directory| !directory.is_empty()),
        identity: None,
    };
    if let Some(first) = start.entrypoint.first_mut() {
        let path = start.environment.get("PATH");
        let path = path.map_or(kodo_config::start::PATH, String::as_str);
        let directory = start.directory.as_deref().unwrap_or("/");
        if let Some(found) = looked_up(&tree, first, path, directory) {
            *first = found;
        }
    }
    let user = run.user.unwrap_or_default();
    start.identity = identity::of_image(&tree, &user)
        .map_err(|why| refuse(&why).next("name another `user` in the cluster file"))?;
    let source = Source {
        name: image.name.unwrap_or_else(|| shown.to_owned()),
        sha256: image.digest.strip_prefix("sha256:").map(str::to_owned),
        version: Some(image.digest),
        kind: SourceKind::Oci,
    };
    Ok((tree, start, source))
}

/// Resolves `command` to an absolute path, as a shell would. `path` is the value of `PATH`, and
/// `directory` is the working directory.
pub(super) fn looked_up(tree: &Tree, command: &str, path: &str, directory: &str) -> Option<String> {
    if command.starts_with('/') {
        return Some(command.to_owned());
    }
    let at = |place: &str| format!("{}/{command}", place.trim_end_matches('/'));
    let is_there = |path: &String| tree.content(path).is_some();
    match command.contains('/') {
        true => Some(at(directory)).filter(is_there),
        false => path.split(':').map(at).find(is_there),
    }
}
