//! The hashes by which nodes know that they run the same cluster file. They must not change between
//! releases: nodes of two releases with different hashes for the same file refuse moves.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use kodo_config::Cluster;

/// One line for each file: its hash, and its path from the root of the sources. Lines may be added,
/// but never changed.
const PINNED: &str = include_str!("hashes.txt");

#[test]
fn an_unchanged_file_keeps_its_hash() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = String::new();
    for line in PINNED.lines() {
        let (_, path) = line.split_once(' ').unwrap();
        let mut text = fs::read_to_string(root.join(path)).unwrap();
        // The examples are pinned as users copied them from a release, with the profile `lab`.
        if path.starts_with("image/examples") {
            text = kodo_config::lab::slowed(&text).unwrap();
        }
        let cluster = Cluster::parse(path, &text, &|_, _| Err("there is none".into()));
        let cluster = cluster.unwrap_or_else(|items| panic!("{path}: {}", items[0]));
        writeln!(found, "{:016x} {path}", cluster.file_hash()).unwrap();
    }
    assert_eq!(found, PINNED);
}
