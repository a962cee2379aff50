//! Complete configurations: our own, each with its expected cluster file, and real ones of other
//! projects if they are available.
//!
//! `KODO_BLESS=1` rewrites the expected files. Read them before you commit them.

use std::fs;
use std::path::{Path, PathBuf};

use kodo_config::cluster::TlsMode;
use kodo_import::{OperatorAdditions, SourceFile};

use super::import_and_check;

fn cases(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root).into_iter().flatten();
    let mut cases: Vec<PathBuf> =
        entries.map(|entry| entry.expect("a case").path()).filter(|path| path.is_dir()).collect();
    cases.sort();
    cases
}

/// The configurations that are part of the project.
pub(crate) fn own_samples() -> Vec<PathBuf> {
    let cases = cases(&Path::new(env!("CARGO_MANIFEST_DIR")).join("samples"));
    assert!(cases.len() >= 5, "{cases:?}");
    cases
}

pub(crate) fn sources(case: &Path) -> Vec<SourceFile> {
    let mut files: Vec<PathBuf> = fs::read_dir(case)
        .expect("a case")
        .map(|entry| entry.expect("a file").path())
        .filter(|path| !path.ends_with("cluster.toml"))
        .collect();
    files.sort();
    let source = |path: PathBuf| SourceFile {
        path: path.file_name().expect("a name").to_string_lossy().into_owned(),
        bytes: fs::read(&path).expect("its bytes"),
    };
    files.into_iter().map(source).collect()
}

/// The cluster file of one of our configurations, and its notes, one on each line.
pub(crate) fn import_sample(name: &str) -> (String, String) {
    let case = own_samples().into_iter().find(|case| case.ends_with(name)).expect("a sample");
    let (made, _) =
        import_and_check(&sources(&case), &OperatorAdditions::default()).expect("a cluster file");
    (made.text, made.notes.iter().map(|note| format!("{note}\n")).collect())
}

#[test]
fn each_configuration_gives_its_cluster_file() {
    for case in own_samples() {
        let made = import_and_check(&sources(&case), &OperatorAdditions::default());
        let text = made.unwrap_or_else(|why| panic!("{}: {why}", case.display())).0.text;
        let expected = case.join("cluster.toml");
        if std::env::var_os("KODO_BLESS").is_some() {
            fs::write(&expected, &text).expect("blessed");
        }
        let known = fs::read_to_string(&expected).unwrap_or_default();
        assert_eq!(text, known, "{}", case.display());
    }
}

/// Files of other projects are not part of this repository. The test uses them if they are beside
/// it.
#[test]
fn real_configurations_give_a_valid_cluster_file() {
    let cases =
        cases(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/foreign/import"));
    if cases.is_empty() {
        println!("not tried: ../shared/foreign/import is not there");
    }
    for case in cases {
        let made = import_and_check(&sources(&case), &OperatorAdditions::default());
        let (made, cluster) = made.unwrap_or_else(|why| panic!("{}: {why}", case.display()));
        let what = format!("{}: {}", case.display(), made.text);
        assert!(cluster.nodes.len() >= 2, "{what}");
        assert!(!cluster.groups.is_empty() || !made.notes.is_empty(), "{what}");
    }
}

/// Parsers are total: a file that is truncated anywhere, or has any byte changed, gives a valid
/// cluster file or an error.
#[test]
#[ignore = "computes for minutes"]
fn damaged_files_give_a_result_or_a_reason() {
    for case in own_samples() {
        let files = sources(&case);
        for (index, source) in files.iter().enumerate() {
            let step = (source.bytes.len() / 6).max(1);
            for at in (0..source.bytes.len()).step_by(step) {
                for odd in [b'}', b'"', 0xff] {
                    let mut damaged = files.clone();
                    damaged[index].bytes[at] = odd;
                    let _ = import_and_check(&damaged, &OperatorAdditions::default());
                }
                let mut damaged = files.clone();
                damaged[index].bytes.truncate(at);
                let _ = import_and_check(&damaged, &OperatorAdditions::default());
            }
        }
    }
}

#[test]
fn every_import_requires_tls() {
    for case in own_samples() {
        let (_, cluster) = import_and_check(&sources(&case), &OperatorAdditions::default())
            .expect("a cluster file");
        assert_eq!(cluster.admin.map(|admin| admin.tls.mode), Some(TlsMode::Required));
    }
}

#[test]
fn import_without_timing_table_uses_its_profile() {
    for case in own_samples() {
        let text = import_and_check(&sources(&case), &OperatorAdditions::default())
            .expect("a cluster file")
            .0
            .text;
        if !text.contains("\n[timing]") {
            continue;
        }
        let tables: Vec<_> =
            text.split("\n\n").filter(|table| !table.starts_with("[timing]")).collect();
        let cluster = kodo_config::Cluster::parse("", &tables.join("\n\n"), &super::passwords);
        assert_eq!(cluster.expect("a sound file").timing.deadtime.as_millis(), 215, "{text}");
    }
}
