//! All secrets of a cluster: those in its file, and those in the files that it names.

use kodo_sealed::cipher::hex;
use kodo_settings::Secret;

use super::Cluster;
use crate::diagnostic::is_secret_name;

/// The kind of a file that the cluster file names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// The cluster's `key_file`.
    Key,
    /// The witness's `key_file`.
    Witness,
    /// The `tokens_file`.
    Tokens,
    /// The `password_file` of a BMC.
    Password,
    /// Another secret, such as a private key. Images have it sealed with the cluster key.
    Sealed,
    /// A recipe. It is not a secret, but is read in the same way.
    Recipe,
}

/// A file with a secret. The parser records each one that it reads.
#[derive(Clone, Debug)]
pub struct SecretFile {
    /// What it is for.
    pub kind: FileKind,
    /// Its path, as the cluster file has it.
    pub path: String,
    content: Secret,
}

impl SecretFile {
    /// Records a file that the parser has read. Returns `None` if the file holds no secret: a
    /// recipe, or certificates without a private key.
    pub(crate) fn new(kind: FileKind, path: &str, content: &str) -> Option<SecretFile> {
        let is_public = kind == FileKind::Recipe
            || (content.contains("BEGIN CERTIFICATE")
                && !content.contains("PRIVATE KEY")
                && !path.ends_with(".env"));
        (!is_public).then(|| SecretFile {
            kind,
            path: path.to_owned(),
            content: content.trim().into(),
        })
    }
}

impl Cluster {
    /// Returns a description and the value of each secret. API tokens are not included, because the
    /// cluster knows only their hashes.
    #[must_use]
    pub fn secrets(&self) -> Vec<(String, Secret)> {
        let mut all: Vec<_> = self
            .keys
            .iter()
            .map(|key| ("the cluster key".to_owned(), hex(&key.0).into()))
            .collect();
        all.extend(
            self.witness
                .iter()
                .map(|witness| ("the witness's key".to_owned(), hex(&witness.key.0).into())),
        );
        all.extend(
            self.secret_files
                .iter()
                .map(|file| (format!("the secret of {}", file.path), file.content.clone())),
        );
        for node in &self.nodes {
            all.extend(node.fences.iter().map(|fence| {
                (format!("the BMC password of {}", node.name), fence.password.clone())
            }));
        }
        for (service, root) in
            self.services.iter().filter_map(|service| Some((&service.name, service.kind.root()?)))
        {
            let variables = root
                .environment
                .iter()
                .chain(root.agent.iter().flat_map(|agent| &agent.parameters));
            all.extend(
                variables.filter(|(name, _)| is_secret_name(name)).map(|(name, value)| {
                    (format!("{name} of the service {service}"), value.clone())
                }),
            );
        }
        all
    }

    /// The paths of all files and directories with secrets, relative to the cluster file.
    pub fn secret_paths(&self) -> impl Iterator<Item = &String> {
        self.secret_files
            .iter()
            .map(|file| &file.path)
            .chain(self.proxies.iter().flat_map(|proxy| &proxy.certificates))
    }
}
