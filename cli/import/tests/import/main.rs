//! Imports realistic files and checks the resulting cluster file.

mod balancers;
mod defaults;
mod failover;
mod fences;
mod firewalls;
mod formats;
mod heartbeat;
mod keepalived;
mod lists;
mod media;
mod networks;
mod pacemaker;
mod pound;
mod properties;
mod recognition;
mod results;
mod samples;
mod scripts;
mod sites;
mod storage;
mod values;

use kodo_config::{Cluster, FileKind, LoadError};
use kodo_import::{Imported, OperatorAdditions, SourceFile, import};

/// Files written in a test.
type Files<'a> = &'a [(&'a str, &'a str)];

fn sources(files: Files<'_>) -> Vec<SourceFile> {
    let source = |(path, text): &(&str, &str)| SourceFile {
        path: (*path).to_owned(),
        bytes: text.as_bytes().to_vec(),
    };
    files.iter().map(source).collect()
}

/// Provides the password files that the operator creates, and no other file.
fn passwords(secret: FileKind, name: &str) -> Result<String, LoadError> {
    (secret == FileKind::Password)
        .then(|| "secret".to_owned())
        .ok_or(format!("{name} is not read").into())
}

/// The result of an import, and the cluster that the checker reads from it. Absolute paths must
/// give the same.
fn import_and_check(
    files: &[SourceFile],
    known: &OperatorAdditions,
) -> Result<(Imported, Cluster), String> {
    let made = import(files, known).map_err(|fault| fault.to_string());
    let elsewhere = |file: &SourceFile| SourceFile {
        path: format!("/home/ha.cf/init.d/old/{}", file.path),
        bytes: file.bytes.clone(),
    };
    let other = import(&files.iter().map(elsewhere).collect::<Vec<_>>(), known);
    let other = other.map(|made| made.text).map_err(|fault| fault.to_string());
    assert_eq!(other, made.clone().map(|made| made.text), "the paths make a difference");
    let made = made?;
    match Cluster::parse("cluster.toml", &made.text, &passwords) {
        Ok(cluster) => Ok((made, cluster)),
        Err(items) => panic!("the checker refuses it: {items:#?}\n{}", made.text),
    }
}

fn text_of(files: Files<'_>) -> String {
    let made = import_and_check(&sources(files), &OperatorAdditions::default());
    made.expect("a cluster file").0.text
}

/// The text of the cluster file without the notes.
fn text_without_notes(files: Files<'_>) -> String {
    let text = text_of(files);
    let end = text.find(", by reason:").and_then(|at| text[..at].rfind('\n')).unwrap_or(text.len());
    text[..end].to_owned()
}

/// The notes, one line each.
fn notes_of(files: Files<'_>) -> Vec<String> {
    let made =
        import_and_check(&sources(files), &OperatorAdditions::default()).expect("a cluster file");
    made.0.notes.iter().map(ToString::to_string).collect()
}

/// The error of a failed import.
fn fault_of(files: Files<'_>) -> String {
    match import(&sources(files), &OperatorAdditions::default()) {
        Ok(made) => panic!("it was imported:\n{}", made.text),
        Err(fault) => fault.to_string(),
    }
}

fn nodes_of(files: Files<'_>) -> Vec<String> {
    cluster_of(files).nodes.into_iter().map(|node| node.name).collect()
}

fn cluster_of(files: Files<'_>) -> Cluster {
    import_and_check(&sources(files), &OperatorAdditions::default()).expect("a cluster file").1
}

/// The tables of one kind and those below them, each on one line, without quotes and comments.
fn tables(text: &str, kind: &str) -> Vec<String> {
    let table = |block: &str| {
        let mut lines = block.lines().map(|line| line.split("   # ").next().unwrap_or(line));
        let path: Vec<&str> = lines.next()?.trim_matches(['[', ']']).split('.').collect();
        let keys = lines.map(|line| format!(" {}", line.replacen(" = ", "=", 1).replace('"', "")));
        (path[0] == kind).then(|| format!("{}:{}", path[path.len() - 1], keys.collect::<String>()))
    };
    text.split("\n\n").filter_map(table).collect()
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in\n{text}");
    }
}

#[track_caller]
fn assert_lacks(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(!text.contains(part), "{part:?} is in\n{text}");
    }
}
