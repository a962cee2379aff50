//! Reads the clusters that a witness serves, from its own lists and from cluster files.
//!
//! A cluster file gets the usual checks, but its cluster key and tokens are not read: a witness
//! needs neither and should not have them.

use std::cell::Cell;
use std::collections::HashSet;
use std::path::Path;

use itertools::Itertools as _;
use kodo_config::{Cluster, Diagnostic, FileKind, Severity, secrets};
use kodo_engine::Key;
use kodo_engine::witness::Codec;
use serde::Deserialize;

/// Clusters of one witness. Each costs a few kilobytes, and no work while it is quiet.
const MAX_CLUSTERS: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KnownCluster {
    pub(super) name: String,
    /// Keys that nodes may sign with. An answer is signed with the key of its question.
    pub(super) keys: Vec<Key>,
    /// Names of its nodes, as far as known, in the order of its file.
    pub(super) nodes: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterList {
    cluster: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    key: Option<String>,
    key_file: Option<String>,
    #[serde(default)]
    nodes: Vec<String>,
}

/// The name of each cluster in the state directory. Clusters with one name differ by their first
/// key.
pub(super) fn labels(all: &[KnownCluster]) -> Vec<String> {
    let counts = all.iter().counts_by(|cluster| &cluster.name);
    let label = |cluster: &KnownCluster| match cluster.keys.first() {
        Some(key) if counts[&cluster.name] > 1 => {
            format!("{} {:08x}", cluster.name, Codec::new(0, key).fingerprint())
        }
        _ => cluster.name.clone(),
    };
    all.iter().map(label).collect()
}

/// Reads all files.
pub(super) fn read(files: &[impl AsRef<Path>]) -> Result<Vec<KnownCluster>, String> {
    let mut all: Vec<KnownCluster> = Vec::new();
    for file in files {
        let file = file.as_ref();
        let read = read_file(file).map_err(|why| format!("{}: {why}", file.display()))?;
        all.extend(read);
    }
    if all.len() > MAX_CLUSTERS {
        return Err(format!(
            "{} clusters are more than the {MAX_CLUSTERS} that one witness serves",
            all.len()
        ));
    }
    let mut seen = HashSet::new();
    for cluster in &all {
        for key in &cluster.keys {
            if !seen.insert((Cluster::id_of(&cluster.name), key.0)) {
                return Err(format!(
                    "cluster {} is listed twice, or shares its key with another cluster of that \
                     name: their questions could not be told apart",
                    cluster.name
                ));
            }
        }
    }
    Ok(all)
}

fn read_file(file: &Path) -> Result<Vec<KnownCluster>, String> {
    let text = kodo_config::text::read(file)?;
    let table: toml::Table = text.parse().map_err(|error| format!("{error}"))?;
    if table.get("cluster").is_some_and(toml::Value::is_table) {
        return from_cluster_file(file, &text).map(|cluster| vec![cluster]);
    }
    let list: ClusterList = toml::from_str(&text).map_err(|error| format!("{error}"))?;
    list.cluster
        .into_iter()
        .map(|entry| {
            let name = entry.name.clone();
            from_list_entry(file, entry).map_err(|why| format!("cluster {name}: {why}"))
        })
        .collect()
}

fn from_list_entry(file: &Path, entry: Entry) -> Result<KnownCluster, String> {
    let keys = match (entry.key, entry.key_file) {
        (Some(key), None) => secrets::parse_keys(&key)?,
        (None, Some(path)) => {
            let path = file.with_file_name(path);
            let text = kodo_config::text::read(&path)
                .map_err(|error| format!("{}: {error}", path.display()))?;
            secrets::parse_keys(&text).map_err(|why| format!("{}: {why}", path.display()))?
        }
        _ => return Err("needs either `key` or `key_file`".into()),
    };
    Ok(KnownCluster { name: entry.name, keys, nodes: entry.nodes })
}

fn from_cluster_file(file: &Path, text: &str) -> Result<KnownCluster, String> {
    let here = secrets::beside(file);
    let accepted = Cell::new(None);
    let load = |secret: FileKind, path: &str| match secret {
        // Nodes have one key. The witness has two during a rotation.
        FileKind::Witness => {
            let keys = secrets::parse_keys(&here(secret, path)?)?;
            let first = secrets::key_file(&keys[..1], None);
            accepted.set(Some(keys));
            Ok(first)
        }
        FileKind::Recipe => here(secret, path),
        // Placeholders of the right form. Nothing here uses them.
        FileKind::Key => Ok((0..32).map(|byte| format!("{byte:02x}")).collect()),
        FileKind::Sealed => secrets::placeholder(secret, path),
        FileKind::Password => Ok("nothing".to_owned()),
        FileKind::Tokens => Ok(secrets::token_line("nobody", "nothing")),
    };
    let cluster = Cluster::parse(&file.display().to_string(), text, &load);
    let cluster = cluster.map_err(|diagnostics| {
        let is_error = |item: &&Diagnostic| item.severity == Severity::Error;
        diagnostics.iter().filter(is_error).join("\n")
    })?;
    let witness =
        cluster.witness.ok_or("this cluster has no `[witness]` table: it would never ask")?;
    Ok(KnownCluster {
        keys: accepted.take().unwrap_or_else(|| vec![witness.key]),
        nodes: cluster.nodes.into_iter().map(|node| node.name).collect(),
        name: cluster.name,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use std::path::PathBuf;

    const ONE: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    fn two() -> String {
        ONE.replace("00", "ff")
    }

    /// A directory with these files. Dropping it deletes them.
    struct TemporaryFiles(PathBuf);

    impl TemporaryFiles {
        fn new(test: &str, files: &[(&str, &str)]) -> TemporaryFiles {
            let directory =
                std::env::temp_dir().join(format!("kodo-clusters-{test}-{}", std::process::id()));
            fs::create_dir_all(&directory).unwrap();
            for (name, text) in files {
                fs::write(directory.join(name), text).unwrap();
            }
            TemporaryFiles(directory)
        }

        fn read(&self, names: &[&str]) -> Result<Vec<KnownCluster>, String> {
            let paths: Vec<PathBuf> = names.iter().map(|name| self.0.join(name)).collect();
            read(&paths)
        }
    }

    impl Drop for TemporaryFiles {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn a_list_names_clusters_keys_and_nodes() {
        let list = format!(
            "[[cluster]]\nname = \"web\"\nkey_file = \"web.key\"\nnodes = [\"a\", \"b\"]\n\
             [[cluster]]\nname = \"shop\"\nkey = \"{ONE}\"\n"
        );
        let keys = format!("{ONE}\n{}\n", two());
        let files = TemporaryFiles::new("list", &[("list.toml", &list), ("web.key", &keys)]);
        let served = files.read(&["list.toml"]).unwrap();
        assert_eq!((served[0].keys.len(), served[1].keys.len()), (2, 1));
        assert_eq!((&*served[0].name, &*served[1].name), ("web", "shop"));
        assert_eq!(served[0].nodes, ["a", "b"]);
    }

    #[test]
    fn a_cluster_file_needs_only_the_witness_key() {
        let example = include_str!("../../../../image/examples/web.toml");
        let file = example
            .replace("split_brain = \"ping\"", "split_brain = \"witness\"")
            .replace("ping = [\"192.168.0.1\"]\n", "")
            + "\n[witness]\naddress = \"192.168.0.5\"\nkey_file = \"witness.key\"\n";
        let files = TemporaryFiles::new(
            "file",
            &[("web.toml", &file), ("witness.key", &format!("{ONE}\n{}", two()))],
        );
        let served = files.read(&["web.toml"]).unwrap();
        assert_eq!(served[0].keys.len(), 2);
        assert_eq!(served[0].name, "web");
        assert_eq!(served[0].nodes, ["node1", "node2"]);
        let files = TemporaryFiles::new("without", &[("web.toml", example)]);
        let why = files.read(&["web.toml"]).unwrap_err();
        assert!(why.contains("no `[witness]` table"), "{why}");
    }

    #[test]
    fn errors_in_a_list_are_reported() {
        let entry = |rest: &str| format!("[[cluster]]\nname = \"web\"\n{rest}\n");
        let twice = entry(&format!("key = \"{ONE}\"")).repeat(2);
        for (text, expect) in [
            (entry(""), "either `key` or `key_file`"),
            (entry("key = \"12\""), "cluster web: line 1: 2 characters"),
            (entry("key_file = \"none.key\""), "none.key: No such file"),
            (entry("colour = 1"), "unknown field `colour`"),
            (twice, "listed twice"),
            ("cluster = 3".into(), "invalid type"),
            ("= 3".into(), "line 1"),
        ] {
            let files = TemporaryFiles::new("mistakes", &[("list.toml", &text)]);
            let why = files.read(&["list.toml"]).unwrap_err();
            assert!(why.contains(expect), "{why}");
        }
        let why = read(&["/no/such/file"]).unwrap_err();
        assert!(why.starts_with("/no/such/file: No such file"), "{why}");
    }

    #[test]
    fn one_name_with_two_keys_is_two_clusters() {
        let entry = |key: &str| format!("[[cluster]]\nname = \"web\"\nkey = \"{key}\"\n");
        let text = entry(ONE) + &entry(&two());
        let files = TemporaryFiles::new("names", &[("list.toml", &text)]);
        assert_eq!(files.read(&["list.toml"]).unwrap().len(), 2);
    }
}
