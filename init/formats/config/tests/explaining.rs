//! The page of `kodo explain timing`, as a reader sees it. `KODO_BLESS=1` renews it.

use std::fs;
use std::path::Path;

use kodo_config::{Cluster, explain};

/// Compares the explanation of the cluster file `file` with `tests/explain/PAGE`.
fn assert_page(file: &str, page: &str) {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(home.join(file)).unwrap();
    let cluster = Cluster::parse(file, &text, &kodo_config::no_files).unwrap();
    let explained = explain::timing(&cluster);
    assert!(explained.lines().all(|line| line.chars().count() <= 88), "{explained}");
    let page = home.join("tests/explain").join(page);
    if std::env::var_os("KODO_BLESS").is_some() {
        fs::write(&page, &explained).unwrap();
    }
    assert_eq!(explained, fs::read_to_string(&page).unwrap_or_default());
}

#[test]
fn page_of_the_web_example() {
    assert_page("../../../image/examples/web.toml", "web.txt");
}

#[test]
fn pages_of_the_other_examples() {
    for name in ["nplus1", "promotable", "three", "voter", "witness"] {
        let file = format!("../../../image/examples/{name}.toml");
        assert_page(&file, &format!("{name}.txt"));
    }
}

#[test]
fn page_with_guarded_and_unguarded_groups_and_uneven_votes() {
    assert_page("tests/good/mixed.toml", "mixed.txt");
}

#[test]
fn page_of_a_single_node() {
    assert_page("tests/good/alone.toml", "alone.txt");
}

#[test]
fn page_with_volumes() {
    assert_page("tests/good/volumes.toml", "volumes.txt");
}

#[test]
fn page_with_all_timings_set_in_the_file() {
    assert_page("tests/good/written.toml", "written.txt");
}
