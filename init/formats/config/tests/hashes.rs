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
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut found = String::new();
    for line in PINNED.lines() {
        let (_, path) = line.split_once(' ').unwrap();
        let mut text = fs::read_to_string(root.join(path)).unwrap();
        // The examples are pinned as users copied them from a release, with the profile `lab` and
        // PostgreSQL 15.
        if path.starts_with("image/examples") {
            text = kodo_config::lab::slowed(&text).unwrap();
            text = text.replace("debian = [\"postgresql-17\"]", "");
        }
        let cluster = Cluster::parse(path, &text, &kodo_config::no_files);
        let cluster = cluster.unwrap_or_else(|items| panic!("{path}: {}", items[0]));
        writeln!(found, "{:016x} {path}", cluster.file_hash()).unwrap();
    }
    assert_eq!(found, PINNED);
}

/// The example with the given recipe and further settings. A recipe in a directory has this text.
fn with_recipe(recipe: &str, settings: &str, text: &str) -> Cluster {
    let service = format!("recipe = \"{recipe}\"\n{settings}");
    let file = include_str!("cases/brief.toml")
        .replace("name = \"www-web\"", &format!("name = \"www-web\"\n{service}"));
    let cluster = Cluster::parse("brief.toml", &file, &|_, _| Ok(text.to_owned()));
    cluster.unwrap_or_else(|items| panic!("{recipe}: {}", items[0]))
}

/// A recipe in a directory is hashed by its content, as built-in ones were in the first releases.
#[test]
fn built_in_recipes_are_hashed_as_first_released() {
    let hashed = Path::new(env!("CARGO_MANIFEST_DIR")).join("hashed-recipes");
    for (name, _) in kodo_config::recipe::READY {
        let script = match name {
            "lsb" => "lsb = \"apache2\"",
            "resource-d" => "resource_d = \"Delay\"",
            _ => "",
        };
        let first = fs::read_to_string(hashed.join(format!("{name}.toml"))).unwrap();
        let copied = with_recipe("./copy", script, &first);
        assert_eq!(with_recipe(name, script, "").file_hash(), copied.file_hash(), "{name}");
    }
}

#[test]
fn service_inherits_check_arguments_and_its_own_change_the_hash() {
    let check = |settings| {
        let cluster = with_recipe("nginx", settings, "");
        let root = cluster.services[0].kind.root().unwrap();
        (root.check_arguments.clone().map(|all| all.join(" ")), cluster.file_hash())
    };
    let (inherited, hash) = check("");
    assert_eq!(inherited.as_deref(), Some("-t -q"));
    let (off, other) = check("check_arguments = []");
    assert_eq!(off.as_deref(), Some(""));
    assert_ne!(other, hash);
    assert_eq!(check("command = \"/bin/wrapper\"").0, None);
}
