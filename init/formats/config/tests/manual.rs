//! The complete cluster files in the manual.

use kodo_config::{Cluster, FileKind, LoadError, Severity};

fn secrets(secret: FileKind, path: &str) -> Result<String, LoadError> {
    let digits = "5f1c9a7be2d04836a1f7c3905be86d2447ab10fe93c5d7286e0b4a19f3d8c762";
    match secret {
        FileKind::Key => Ok(digits.to_owned()),
        FileKind::Tokens => Ok(format!("admin {digits}\n")),
        FileKind::Sealed => Ok("a certificate".to_owned()),
        _ => Err(LoadError::Unreadable(format!("{path} is not read"))),
    }
}

#[test]
fn network_examples_are_accepted_without_warnings() {
    let page = include_str!("../../../../docs/deploy/networks.md");
    let files = page.split("```toml\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let first = files.clone().next().unwrap();
    let head = first.split_once("[[node]]").unwrap().0;
    let tail = &first[first.find("[[service]]").unwrap()..];
    let paths = files.map(|tables| {
        let head = if tables.starts_with("schema") { "" } else { head };
        let tail = if tables.contains("[[group]]") { "" } else { tail };
        let text = [head, tables, tail].concat();
        let cluster = Cluster::parse("networks.md", &text, &secrets);
        let cluster = cluster.unwrap_or_else(|errors| panic!("{errors:#?}\n{text}"));
        let warning = cluster.notes.iter().find(|note| note.severity == Severity::Warning);
        assert!(warning.is_none(), "{warning:#?}\n{text}");
        cluster.paths.iter().map(|path| path.name.clone()).collect::<Vec<_>>().join(" ")
    });
    assert_eq!(
        paths.collect::<Vec<_>>(),
        ["crossover lan", "crossover lan", "crossover lan", "crossover lan lan2", "lan lan2"]
    );
}
