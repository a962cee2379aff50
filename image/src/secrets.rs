//! Finds the cluster's secrets in the files of a service, by their content.
//!
//! | secret | is refused |
//! | --- | --- |
//! | keys of the cluster, the witness, the authority and the nodes; operators' tokens; BMC passwords | anywhere in any file, also in an image |
//! | another file of secrets that the cluster file names, and a cluster file with secrets | as a copy |
//! | any other password, any token, any private key | in a published file |
//!
//! A service may need the last kind, such as its database's password.

use std::io::Read as _;
use std::path::Path;

use kodo_config::cluster::{Cluster, Service, ServiceKind, Tls, Token};
use kodo_config::secrets::{OPERATOR_TOKEN, hex, sha256};
use kodo_packing::Compression;
use kodo_settings::Secret;
use kodo_settings::admin::TokenRole;
use memchr::memmem;

use crate::error::Error;
use crate::initramfs;

/// A larger file is searched only for the first kind. A key with a long chain of certificates has
/// some 10 kB.
const SMALL_FILE_BYTES: usize = 256 << 10;
/// A shorter password may be an ordinary word, so it counts only if it is the whole file.
const DISTINCTIVE_LENGTH: usize = 16;
/// The length of the tokens that `kodo` creates, which is less than that of a key.
const TOKEN_LENGTH: usize = 40;

/// A secret, and its name in messages.
#[derive(Clone, Debug)]
struct NamedSecret {
    name: String,
    value: Secret,
}

impl NamedSecret {
    fn new(name: impl Into<String>, value: &str) -> NamedSecret {
        NamedSecret { name: name.into(), value: value.into() }
    }
}

/// The secrets that one service must not get, or must not publish.
#[derive(Clone, Debug)]
pub(crate) struct Secrets {
    /// In hexadecimal digits.
    keys: Vec<NamedSecret>,
    tokens: Vec<Token>,
    /// Distinctive parts of the other secrets of the first kind.
    parts: Vec<NamedSecret>,
    /// The contents of which the service must have no copy.
    files: Vec<NamedSecret>,
    all: Vec<NamedSecret>,
    /// The service's web server executes PHP scripts.
    runs_scripts: bool,
}

/// A secret in a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ExposedSecret {
    /// The service would get it.
    Given(String),
    /// Its clients would.
    Published(String),
}

impl ExposedSecret {
    /// The refusal of the file `shown`. `remedy` says how to keep that file from the service.
    pub(crate) fn refusal(self, shown: &str, remedy: &str) -> Error {
        match self {
            ExposedSecret::Given(secret) => {
                Error::new(format!("{shown} contains {secret}, and the service could read it"))
                    .next(remedy)
            }
            ExposedSecret::Published(secret) => {
                Error::new(format!("{shown} contains {secret}, and every client could download it"))
                    .next(
                        "move it out of the pages, or name it in .kodoignore. For HTTPS, use \
                         recipe = \"nginx-tls\" or \"apache-tls\", which publish only html/",
                    )
            }
        }
    }
}

impl Secrets {
    /// `base` is the cluster file's directory.
    pub(crate) fn of(cluster: &Cluster, service: &Service, base: &Path) -> Secrets {
        let read = |path: &Path| kodo_config::text::read(path).ok();
        let own_keys =
            cluster.keys.iter().map(|key| NamedSecret::new("the cluster key", &hex(&key.0)));
        let witness_key = cluster
            .witness
            .iter()
            .map(|witness| NamedSecret::new("the witness's key", &hex(&witness.key.0)));

        let mut parts = Vec::new();
        for path in private_keys(cluster) {
            let text = read(&base.join(&path)).unwrap_or_default();
            let name = format!("the private key of {path}");
            parts.extend(private_key_data(&text).map(|line| NamedSecret::new(name, line)));
        }
        let mut files = Vec::new();
        for node in &cluster.nodes {
            for fence in &node.fences {
                let password = fence.password.expose();
                let known =
                    NamedSecret::new(format!("the BMC password of {}", node.name), password);
                if password.len() >= DISTINCTIVE_LENGTH {
                    parts.push(known);
                } else {
                    files.push(known);
                }
            }
        }
        // Services may share their variables.
        let own = service.environment_file.as_ref().and_then(|path| read(&base.join(path)));
        let named = cluster.secret_files.iter().map(|file| file.path.as_str());
        for path in named.chain([OPERATOR_TOKEN]) {
            let Some(text) = read(&base.join(path)) else { continue };
            if own.as_deref().map(str::trim) != Some(text.trim()) {
                files.push(NamedSecret::new(format!("a copy of {path}"), text.trim()));
            }
        }
        let mut all: Vec<NamedSecret> = cluster
            .secrets()
            .into_iter()
            .map(|(name, value)| NamedSecret { name, value })
            .collect();
        for list in [&mut files, &mut all] {
            list.retain(|known| !known.value.expose().is_empty());
        }
        Secrets {
            keys: own_keys.chain(witness_key).collect(),
            tokens: cluster.admin.iter().flat_map(|admin| admin.tokens.clone()).collect(),
            parts,
            files,
            all,
            runs_scripts: service.kind.root().is_some(),
        }
    }

    /// Searches a file that clients cannot download.
    pub(crate) fn find(&self, content: &[u8]) -> Option<ExposedSecret> {
        self.find_forbidden(content).map(ExposedSecret::Given)
    }

    /// Searches the file `path`, which clients can download.
    pub(crate) fn find_published(&self, path: &str, content: &[u8]) -> Option<ExposedSecret> {
        let in_page = || self.find_in_page(path, &small_text(content)?);
        self.find_forbidden(content).or_else(in_page).map(ExposedSecret::Published)
    }

    /// The name of a secret in `content` that no file of the service may have.
    fn find_forbidden(&self, content: &[u8]) -> Option<String> {
        if let Some(image) = initramfs::of_any(content)
            && let Some(secret) = image.values().find_map(|file| self.find_embedded(file))
        {
            return Some(format!("a boot image with {secret}"));
        }
        if let Some(secret) = decompressed(content).and_then(|plain| self.find_embedded(&plain)) {
            return Some(secret);
        }
        let Some(text) = small_text(content) else { return self.find_embedded(content) };
        let whole = text.trim();
        let first_line = whole.lines().next().unwrap_or_default().trim();
        let copy = || self.files.iter().find(|known| known.value.expose() == whole);
        // A token may be longer, but not much.
        let token = || self.operators_token(first_line).filter(|_| first_line.len() <= 1024);
        let in_cluster_file = || {
            let known = self.all.iter().find(|known| text.contains(known.value.expose()));
            known.filter(|_| is_cluster_file(&text))
        };
        self.find_embedded(text.as_bytes())
            .or_else(token)
            .or_else(|| copy().or_else(in_cluster_file).map(|known| known.name.clone()))
    }

    /// The name of a key, an operator's token or a BMC password that occurs anywhere in `content`.
    fn find_embedded(&self, content: &[u8]) -> Option<String> {
        let in_word = |word: &str| {
            let lower = word.to_ascii_lowercase();
            match self.keys.iter().find(|key| lower.contains(key.value.expose())) {
                Some(key) => Some(key.name.clone()),
                None if word.len() == TOKEN_LENGTH => self.operators_token(word),
                None => None,
            }
        };
        let is_there =
            |known: &&NamedSecret| memmem::find(content, known.value.expose().as_bytes()).is_some();
        hex_words(content)
            .find_map(in_word)
            .or_else(|| self.parts.iter().find(is_there).map(|known| known.name.clone()))
    }

    /// The name of this token, if it is an operator's. A viewer's token is for monitoring, which
    /// may be a service.
    fn operators_token(&self, word: &str) -> Option<String> {
        self.token(word).filter(|token| token.role == TokenRole::Operator).map(token_name)
    }

    fn token(&self, word: &str) -> Option<&Token> {
        let hash = sha256(word);
        self.tokens.iter().find(|token| token.sha256 == hash)
    }

    /// The name of any password, token or private key in a published file.
    fn find_in_page(&self, path: &str, text: &str) -> Option<String> {
        if private_key_data(text).is_some() {
            return Some("a private key".to_owned());
        }
        // The server executes a PHP script instead of sending it, so clients do not see its
        // passwords.
        let is_script = self.runs_scripts && path.ends_with(".php") && text.starts_with("<?php");
        let is_there = |known: &&NamedSecret| match known.value.expose() {
            value if value.len() >= DISTINCTIVE_LENGTH && !is_script => text.contains(value),
            value => text.trim() == value,
        };
        let words = text.lines().take(1).map(str::trim).chain(hex_words(text.as_bytes()));
        let token = || words.filter(|_| !is_script).find_map(|word| self.token(word));
        let known = self.all.iter().find(is_there);
        known.map(|known| known.name.clone()).or_else(|| token().map(token_name))
    }
}

fn token_name(token: &Token) -> String {
    format!("the token of {}", token.name)
}

/// The files with the private keys of the authority and of the nodes' APIs, relative to the cluster
/// file. They may exist while TLS is off.
pub(crate) fn private_keys(cluster: &Cluster) -> Vec<String> {
    let Some(admin) = &cluster.admin else { return Vec::new() };
    let of_nodes = cluster.nodes.iter().map(|node| admin.tls.path(&node.name));
    of_nodes.chain([format!("{}/{}", admin.tls.directory, Tls::AUTHORITY_KEY)]).collect()
}

/// Whether clients of `service` can download the file `path` of its `files`.
pub(crate) fn is_published(service: &Service, path: &str) -> bool {
    let ServiceKind::Root(root) = &service.kind else { return true };
    let (Some(at), Some(public)) = (&root.files_at, &root.document_root) else { return false };
    let path = Path::new("/").join(at).join(path);
    let persistent =
        root.layout.persistent.keys().filter(|from| Path::new(from).starts_with(public));
    let mut directories = persistent.map(String::as_str).chain([public.trim_end_matches('/')]);
    directories.any(|directory| path.starts_with(root.layout.stored_at(directory)))
}

/// Whether a text has the tables of a cluster file. It need not be valid.
pub(crate) fn is_cluster_file(text: &str) -> bool {
    let has = |header: &str| text.lines().any(|line| line.trim_start().starts_with(header));
    has("[cluster]") && has("[[node")
}

/// The first megabyte of a compressed file, such as a backup of the secrets.
fn decompressed(content: &[u8]) -> Option<Vec<u8>> {
    let compression = Compression::of(&mut &*content)
        .ok()
        .filter(|compression| *compression != Compression::None)?;
    let stream = compression.open(content).ok()?;
    let mut plain = Vec::new();
    // What precedes any damage is searched all the same.
    let _ = stream.take(4 * SMALL_FILE_BYTES as u64).read_to_end(&mut plain);
    Some(plain)
}

/// The text of a small file, however it is encoded.
fn small_text(content: &[u8]) -> Option<String> {
    let decoded = || kodo_config::text::decode(content.to_vec());
    (content.len() <= SMALL_FILE_BYTES)
        .then(|| decoded().unwrap_or_else(|_| String::from_utf8_lossy(content).into_owned()))
}

/// The runs of at least [`TOKEN_LENGTH`] hexadecimal digits. Looks only at a few of the other
/// bytes.
fn hex_words(content: &[u8]) -> impl Iterator<Item = &str> {
    let mut at = TOKEN_LENGTH - 1;
    std::iter::from_fn(move || {
        while at < content.len() {
            if !content[at].is_ascii_hexdigit() {
                at += TOKEN_LENGTH;
                continue;
            }
            let before = content[..at].iter().rev().take_while(|byte| byte.is_ascii_hexdigit());
            let after = content[at..].iter().take_while(|byte| byte.is_ascii_hexdigit());
            let word = at - before.count()..at + after.count();
            at = word.end + TOKEN_LENGTH;
            if word.len() >= TOKEN_LENGTH {
                return str::from_utf8(&content[word]).ok();
            }
        }
        None
    })
}

/// The first line of data after the label of a private key (RFC 7468). Documentation and scripts
/// that only mention the label have none.
fn private_key_data(text: &str) -> Option<&str> {
    let is_data = |line: &&str| {
        let base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        line.len() >= 60 && line.bytes().all(base64)
    };
    text.split("PRIVATE KEY-----").skip(1).find_map(|rest| {
        let mut lines = rest.lines().skip(1).map(str::trim);
        // An encrypted key has headers before its data (RFC 1421).
        lines.find(|line| !line.is_empty() && !line.contains(": ")).filter(is_data)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(settings: &str, path: &str, content: &str) -> Option<ExposedSecret> {
        let text =
            crate::EXAMPLE.replace("kind = \"builtin\"", &format!("files = \"site\"\n{settings}"));
        let cluster = Cluster::parse("web.toml", &text, &kodo_config::no_files).unwrap();
        let service = &cluster.services[0];
        let content = content.replace("CLUSTER", &hex(&cluster.keys[0].0).to_uppercase());
        let secrets = Secrets::of(&cluster, service, Path::new("/nonexistent"));
        if is_published(service, path) {
            secrets.find_published(path, content.as_bytes())
        } else {
            secrets.find(content.as_bytes())
        }
    }

    #[test]
    fn private_key_of_a_site_is_refused_only_where_it_is_published() {
        let key = format!("-----BEGIN EC PRIVATE KEY-----\r\n{}\r\n", "Ab+9".repeat(16));
        for (settings, path, is_refused) in [
            ("", "tls/key.pem", true),
            ("recipe = \"nginx\"", "tls/key.pem", true),
            ("recipe = \"apache\"", "backup.txt", true),
            ("recipe = \"nginx\"\nfiles_at = \"/srv\"", "tls/key.pem", false),
            ("recipe = \"nginx-tls\"", "tls/key.pem", false),
            ("recipe = \"nginx-tls\"", "html/key.pem", true),
            ("recipe = \"apache-tls\"", "html-keys/key.pem", false),
            ("recipe = \"haproxy\"", "site.pem", false),
        ] {
            let expected = is_refused.then(|| ExposedSecret::Published("a private key".into()));
            assert_eq!(search(settings, path, &key), expected, "{settings}: {path}");
        }
        let page = "It looks like this:\n-----BEGIN PRIVATE KEY-----\nMIIE...\n";
        assert_eq!(search("", "howto.html", page), None);
    }

    #[test]
    fn cluster_key_is_found_at_every_offset_of_a_file_of_any_size() {
        for offset in (0..2 * TOKEN_LENGTH).chain([2 * SMALL_FILE_BYTES]) {
            for padding in ["x", "0"] {
                let content = padding.repeat(offset) + "CLUSTER";
                let found = search("recipe = \"haproxy\"", "notes", &content);
                assert_eq!(found, Some(ExposedSecret::Given("the cluster key".into())), "{offset}");
            }
        }
    }

    #[test]
    fn words_of_a_tokens_length_are_found_at_every_offset() {
        let token = "a".repeat(TOKEN_LENGTH);
        for offset in 0..2 * TOKEN_LENGTH {
            let content = format!("{} {token} {token} {}", "x".repeat(offset), &token[1..]);
            assert_eq!(hex_words(content.as_bytes()).collect::<Vec<_>>(), [&token, &token]);
        }
    }
}
