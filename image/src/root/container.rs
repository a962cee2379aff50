//! A container image as the origin of a root: its files, how it starts, and where it cannot run as
//! under a container engine.

use std::path::Path;

use kodo_config::start::ImageStartSettings;

use super::oci::{self, RunConfig};
use super::{RootRequest, identity};
use crate::archive::Tree;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::source::{Source, SourceKind};

/// An unpacked container image.
pub(super) struct Container {
    pub(super) tree: Tree,
    pub(super) start: ImageStartSettings,
    /// Its name and digest, for the manifest.
    pub(super) source: Source,
    run: RunConfig,
}

/// Unpacks the container image at `path`, which messages call `shown`.
pub(super) fn read(path: &Path, shown: &str, progress: &mut dyn Progress) -> Result<Container> {
    let refuse = |why: &dyn std::fmt::Display| Error::file("use the container image", path, why);
    let file = std::fs::File::open(path).map_err(|error| {
        refuse(&error).next("correct `oci`; it is relative to the cluster file")
    })?;
    progress.begin(&format!("unpack {shown}"), None);
    let step = |layer: usize, layers: usize| progress.item(&format!("layer {layer} of {layers}"));
    let image = oci::read(&mut std::io::BufReader::new(file), step)
        .map_err(|fault| refuse(&fault).next(fault.remedy()))?;
    progress.end(&crate::report::size(image.tree.size()));
    let oci::Image { mut tree, run, .. } = image;
    // `ENTRYPOINT [""]` removes the entry point of a base image.
    let mut command = run.entrypoint.clone().filter(|words| *words != [""]).unwrap_or_default();
    let mut arguments = run.cmd.clone().unwrap_or_default();
    if command.is_empty() && !arguments.is_empty() {
        command.push(arguments.remove(0));
    }
    let pairs = run.env.iter().flatten().filter_map(|pair| pair.split_once('='));
    let mut start = ImageStartSettings {
        entrypoint: command,
        arguments,
        environment: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        directory: run.working_dir.clone().filter(|directory| !directory.is_empty()),
        identity: None,
    };
    if let Some(first) = start.entrypoint.first_mut() {
        let path = start.environment.get("PATH");
        let path = path.map_or(kodo_config::start::PATH, String::as_str);
        let directory = start.directory.as_deref().unwrap_or("/");
        if let Some(found) = find_in_path(&tree, first, path, directory) {
            *first = found;
        }
    }
    identity::keep_access(&mut tree, run.user.as_deref().unwrap_or_default());
    let source = Source {
        name: image.name.unwrap_or_else(|| shown.to_owned()),
        sha256: image.digest.strip_prefix("sha256:").map(str::to_owned),
        version: Some(image.digest),
        kind: SourceKind::Oci,
    };
    Ok(Container { tree, start, source, run })
}

impl Container {
    /// Takes the image's user, unless the service names its own. Returns a note for each setting of
    /// the image that the service does not get, with its remedy.
    pub(super) fn adapt_to(&mut self, wanted: &RootRequest) -> Result<Vec<String>> {
        let run = &self.run;
        let mut notes = Vec::new();
        if wanted.root.user.is_none() {
            let user = identity::of_image(&self.tree, run.user.as_deref().unwrap_or_default());
            self.start.identity = user.map_err(|why| {
                Error::new("cannot use the container image's `USER`")
                    .because(why)
                    .next("write `user` in the service")
            })?;
            if self.start.identity.is_none() {
                notes.push(
                    "it would run as root, and gets a user of its own instead. Write `user`; if its entry \
                     point needs root, also `command` and `arguments`"
                        .to_owned(),
                );
            }
        }
        // Java and Node.js leave these caches in the images that they ran in.
        let is_cache =
            |path: &String| path.starts_with("tmp/hsperfdata_") || path.contains("-compile-cache");
        for cache in self.tree.below("tmp").into_iter().filter(is_cache) {
            self.tree.remove(&cache);
        }
        if let Some(file) = self.tree.below("tmp").first().filter(|_| !wanted.is_mounted("/tmp")) {
            notes.push(format!("its /tmp is read-only, because it has /{file}. If that is not needed, add /tmp to `writable`"));
        }
        let volumes = run.volumes.iter().flatten().map(|(path, _)| path.trim_end_matches('/'));
        for path in volumes.filter(|path| *path != "/tmp" && !wanted.is_mounted(path)) {
            notes.push(format!(
                "its VOLUME {path} is read-only. Add it to `persistent` or `writable`"
            ));
        }
        let ports =
            run.exposed_ports.iter().flatten().map(|(port, _)| port.trim_end_matches("/tcp"));
        let ports: Vec<u16> = ports.filter_map(|port| port.parse().ok()).collect();
        if let Some(port) =
            ports.first().filter(|_| wanted.port != 0 && !ports.contains(&wanted.port))
        {
            notes.push(format!(
                "it exposes port {port}, and ports are not mapped. Write `port = {port}`, unless it \
                 listens on {}",
                wanted.port
            ));
        }
        let is_used = |signal: &&str| ["15", "TERM"].contains(signal) || wanted.has_stop_signal;
        let signal = run.stop_signal.as_deref().map(|signal| signal.trim_start_matches("SIG"));
        if let Some(signal) = signal.filter(|signal| !is_used(signal)) {
            notes.push(format!("its STOPSIGNAL {signal} is ignored. Write `stop_signal`"));
        }
        Ok(notes)
    }
}

/// Resolves `command` to an absolute path, as a shell would. `path` is the value of `PATH`, and
/// `directory` is the working directory.
pub(super) fn find_in_path(
    tree: &Tree,
    command: &str,
    path: &str,
    directory: &str,
) -> Option<String> {
    if command.starts_with('/') {
        return Some(command.to_owned());
    }
    let at = |place: &str| format!("{}/{command}", place.trim_end_matches('/'));
    let is_there = |path: &String| tree.content(path).is_some();
    if command.contains('/') {
        Some(at(directory)).filter(is_there)
    } else {
        path.split(':').map(at).find(is_there)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The notes and the UID for an image with this `USER` and file, in a service with these
    /// settings.
    fn fit(user: &str, file: &str, settings: &str) -> (Vec<String>, Option<u32>) {
        let text = include_str!("../../examples/database.toml").replace(
            "recipe = \"postgresql-volume\"\ndebian = [\"postgresql-17\"]",
            &format!("oci = 'a.tar'\n{settings}\n#"),
        );
        let cluster = kodo_config::Cluster::parse("", &text, &kodo_config::no_files).unwrap();
        let run = serde_json::json!({
            "User": user, "StopSignal": "SIGQUIT", "ExposedPorts": {"80/tcp": {}},
            "Volumes": {"/var/lib/app/": {}, "/data": {}, "/tmp": {}},
        });
        let mut tree = Tree::default();
        tree.file(file, 0o644, Vec::new(), "a");
        let source =
            Source { name: String::new(), version: None, sha256: None, kind: SourceKind::Oci };
        let run = serde_json::from_value(run).unwrap();
        let mut image = Container { tree, start: ImageStartSettings::default(), source, run };
        let notes =
            image.adapt_to(&super::super::requests(&cluster, Path::new("")).unwrap()[0]).unwrap();
        (notes, image.start.identity.map(|identity| identity.user))
    }

    #[test]
    fn each_difference_is_noted_until_its_remedy_is_written() {
        let (notes, _) = fit("", "tmp/app.jar", "");
        let subjects =
            ["as root", "/tmp/app.jar", "VOLUME /var/lib/app ", "port 80", "STOPSIGNAL QUIT"];
        assert_eq!(notes.len(), subjects.len(), "{notes:?}");
        assert!(
            notes.iter().zip(subjects).all(|(note, subject)| note.contains(subject)),
            "{notes:?}"
        );

        let remedies = "persistent = { '/var/lib/app' = '/data/app' }\nstop_signal = 'SIGQUIT'";
        let (notes, user) = fit("101", "tmp/hsperfdata_root/7", remedies);
        assert_eq!((notes.len(), user), (1, Some(101)), "{notes:?}");
        assert_eq!(fit("unknown", "a", "user = 1000").1, None, "the image's user is not looked up");
    }
}
