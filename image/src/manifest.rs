//! `manifest.json`: every file of the image with its origin, and how each service with a root is
//! started. It names secrets but never contains them.

use crate::archive::{EntryContent, Tree};
use crate::hex::hex;
use crate::kernel::{self, Kernel};
use crate::root;
use crate::source::Source;
use serde::Serialize;
use sha2::{Digest, Sha256};

#[derive(Debug, Serialize)]
pub(crate) struct ImageManifest<'a> {
    schema: u32,
    /// Version and build of the node's program.
    release: Option<&'a str>,
    kernel: &'a kernel::Origin,
    kernel_release: &'a str,
    services: Vec<ServiceEntry<'a>>,
    files: Vec<FileEntry<'a>>,
}

#[derive(Debug, Serialize)]
struct ServiceEntry<'a> {
    name: &'a str,
    command: Vec<String>,
    /// Names only: values may be secrets.
    environment: Vec<&'a str>,
    directory: &'a str,
    /// Absent if the service gets a user of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<u32>,
    sources: Vec<String>,
}

#[derive(Debug, Serialize)]
struct FileEntry<'a> {
    path: String,
    mode: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<usize>,
    /// The hash and the size are omitted if they would help to guess a password in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    sha256: Option<String>,
    origin: &'a str,
}

impl<'a> ImageManifest<'a> {
    pub(crate) fn of(kernel: &'a Kernel, trees: &[&'a Tree], roots: &'a [root::BuiltRoot]) -> Self {
        let mut files = Vec::new();
        let mut release = None;
        for (path, entry) in trees.iter().flat_map(|tree| tree.entries()) {
            let (link, content) = match &entry.node {
                EntryContent::File(content) => (None, Some(content)),
                EntryContent::Symlink(target) => (Some(target.as_str()), None),
                EntryContent::Directory | EntryContent::Fifo | EntryContent::CharDevice { .. } => {
                    continue;
                }
            };
            if let (Some(program), true) = (content, path == "init") {
                release = kodo_program::release::of_program(program);
            }
            let content = content.filter(|_| !kodo_config::secrets::is_guessable(path));
            files.push(FileEntry {
                path: format!("/{path}"),
                mode: format!("{:04o}", entry.mode),
                link,
                size: content.map(|content| content.len()),
                sha256: content.map(|content| hex(&Sha256::digest(content.as_slice()))),
                origin: &entry.origin,
            });
        }
        Self {
            schema: 1,
            release,
            kernel: &kernel.origin,
            kernel_release: &kernel.release,
            services: roots.iter().map(service_entry).collect(),
            files,
        }
    }
}

fn service_entry(root: &root::BuiltRoot) -> ServiceEntry<'_> {
    let pairs = root.launch.environment.iter();
    let names = pairs.filter_map(|pair| pair.split('=').next());
    let source = |source: &Source| match &source.version {
        Some(version) => format!("{} {version}", source.name),
        None => source.name.clone(),
    };
    ServiceEntry {
        name: &root.name,
        command: root
            .launch
            .arguments
            .iter()
            .map(|word| kodo_config::diagnostic::without_secrets(word))
            .collect(),
        environment: names.collect(),
        directory: &root.launch.directory,
        user: root.launch.identity.as_ref().map(|identity| identity.user),
        sources: root.sources.iter().map(source).collect(),
    }
}
