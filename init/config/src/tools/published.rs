//! Refuses secrets among the files that a service publishes.

use core::fmt;

use kodo_sealed::cipher::hex;
use kodo_sealed::files::File;

use crate::cluster::{Cluster, Service, ServiceKind};
use crate::shared::place::below;
use crate::shared::secrets::sha256;

/// Larger files are not searched. A key with a long chain of certificates has some 10 kB.
const SEARCHED: usize = 256 << 10;
/// A shorter password may be an ordinary word, so it counts only if it is the whole file.
const DISTINCTIVE: usize = 16;
/// The length of the tokens that `kodo` creates.
const TOKEN: usize = 40;

/// A secret that every client of a service could download.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposed {
    service: String,
    /// The file, relative to the cluster file or absolute in the service's root.
    path: String,
    secret: String,
}

impl Exposed {
    /// What the operator can do.
    pub const REMEDY: &str = "move it out of the pages. For HTTPS, use recipe = \"nginx-tls\" or \
        \"apache-tls\", which publish only html/. If your own configuration publishes another \
        directory, set `document_root`";

    /// What is wrong.
    #[must_use]
    pub fn reason(&self) -> String {
        let Exposed { service, path, secret } = self;
        format!("service {service}: {path} contains {secret}, and every client could download it")
    }
}

impl fmt::Display for Exposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n  try: {}", self.reason(), Exposed::REMEDY)
    }
}

impl std::error::Error for Exposed {}

/// Checks the files of a service.
///
/// # Errors
/// For the first published file that contains a private key in PEM format, a token, or one of the
/// cluster's secrets.
pub fn check(cluster: &Cluster, service: &Service, files: &[File]) -> Result<(), Exposed> {
    let is_published = |file: &&File| match &service.kind {
        ServiceKind::Builtin => true,
        ServiceKind::Root(root) => {
            let places = root.files_at.as_ref().zip(root.document_root.as_ref());
            places.is_some_and(|(at, public)| {
                let path = format!("{}/{}", at.trim_end_matches('/'), file.path);
                let public = public.trim_end_matches('/');
                let persistent = root.layout.persistent.keys().filter(|from| below(from, public));
                let mut directories = persistent.map(String::as_str).chain([public]);
                directories.any(|directory| below(&path, &root.layout.stored_at(directory)))
            })
        }
    };
    let secrets = cluster.secrets();
    for file in files.iter().filter(is_published).filter(|file| file.content.len() <= SEARCHED) {
        let text = String::from_utf8_lossy(&file.content);
        // The server executes a PHP script instead of sending it, so clients do not see its
        // passwords.
        let is_script = service.kind.root().is_some()
            && file.path.ends_with(".php")
            && text.starts_with("<?php");
        let is_there = |value: &str| match value.len() {
            0 => false,
            DISTINCTIVE.. if !is_script || cluster.keys.iter().any(|key| hex(&key.0) == value) => {
                text.contains(value)
            }
            _ => text.trim() == value,
        };
        let known = || {
            secrets.iter().find(|(_, value)| is_there(value.expose())).map(|(what, _)| what.clone())
        };
        let token = || token_in(cluster, &text).filter(|_| !is_script);
        let Some(secret) = has_private_key(&text)
            .then(|| "a private key".to_owned())
            .or_else(known)
            .or_else(token)
        else {
            continue;
        };
        let is_one_directory = service.layout().is_none_or(|layout| layout.places.is_empty());
        let directory = service
            .files
            .as_ref()
            .filter(|_| is_one_directory)
            .map_or("", |file| file.get_ref().trim_end_matches('/'));
        let path = format!("{directory}/{}", file.path);
        return Err(Exposed { service: service.name.clone(), path, secret });
    }
    Ok(())
}

/// Looks for an API token of the cluster in `text`, as the first line or as a hexadecimal word.
/// Returns a description that names the token's owner.
fn token_in(cluster: &Cluster, text: &str) -> Option<String> {
    let tokens = &cluster.admin.as_ref()?.tokens;
    let words = text.split(|c: char| !c.is_ascii_hexdigit()).filter(|word| word.len() == TOKEN);
    let mut hashes = text.lines().take(1).map(str::trim).chain(words).map(sha256);
    let token = hashes.find_map(|hash| tokens.iter().find(|token| token.sha256 == hash))?;
    Some(format!("the token of {}", token.name))
}

/// Whether a text has the label of a private key (RFC 7468) followed by its data. Documentation and
/// scripts that only mention the label do not count.
fn has_private_key(text: &str) -> bool {
    let is_data = |line: &str| {
        let base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        line.starts_with("Proc-Type:") || (line.len() >= 60 && line.bytes().all(base64))
    };
    let mut after = text.split("PRIVATE KEY-----").skip(1);
    after.any(|rest| rest.lines().nth(1).is_some_and(|line| is_data(line.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(settings: &str, path: &str, content: &str) -> Result<(), Exposed> {
        let text = include_str!("../../../../image/examples/web.toml")
            .replace("kind = \"builtin\"", &format!("files = \"site\"\n{settings}"));
        let cluster = Cluster::parse("web.toml", &text, &|_, _| Err(String::new())).unwrap();
        let content = content.replace("CLUSTER", &hex(&cluster.keys[0].0)).into_bytes();
        check(&cluster, &cluster.services[0], &[File { path: path.into(), mode: 0o644, content }])
    }

    #[test]
    fn private_key_is_refused_only_where_it_is_published() {
        let key = format!("-----BEGIN EC PRIVATE KEY-----\r\n{}\r\n", "Ab+9".repeat(16));
        for (settings, path, refused) in [
            ("", "tls/key.pem", true),
            ("recipe = \"nginx\"", "tls/key.pem", true),
            ("recipe = \"apache\"", "backup.txt", true),
            ("recipe = \"nginx\"\nfiles_at = \"/srv\"", "tls/key.pem", false),
            ("recipe = \"nginx-tls\"", "tls/key.pem", false),
            ("recipe = \"nginx-tls\"", "html/key.pem", true),
            ("recipe = \"apache-tls\"", "html-keys/key.pem", false),
            ("recipe = \"haproxy\"", "site.pem", false),
        ] {
            assert_eq!(verdict(settings, path, &key).is_err(), refused, "{settings}: {path}");
        }
        let text = verdict("", "tls/key.pem", &key).unwrap_err().to_string();
        assert!(text.starts_with("service web: site/tls/key.pem contains a private key"), "{text}");
    }

    #[test]
    fn cluster_key_is_refused_and_documentation_is_not() {
        assert_eq!(verdict("", "cluster.key", "CLUSTER\n").unwrap_err().secret, "the cluster key");
        let page = "It looks like this:\n-----BEGIN PRIVATE KEY-----\nMIIE...\n";
        assert_eq!(verdict("", "howto.html", page), Ok(()));
    }
}
