//! `kodo init` in an empty directory, as a new user runs it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use kodo_config::secrets;

/// Runs `kodo` in a directory. Returns its exit code and all its output.
fn kodo(directory: &Path, args: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
    let output = command.args(args).current_dir(directory).env_clear().output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

/// The entries of a directory of `image/`.
fn sources(directory: &str) -> Vec<PathBuf> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image").join(directory);
    fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn every_example_is_accepted_and_has_no_published_secret() {
    let mut keys = Vec::new();
    for source in sources("examples") {
        let name = source.file_stem().unwrap().to_str().unwrap();
        let home = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(home.path().join(name)).unwrap();
        let (code, output) = kodo(home.path(), &["init", "--example", name]);
        assert_eq!(code, 0, "{output}");
        let path = home.path().join("cluster.toml");
        let text = read("cluster.toml");
        for file in kodo_image::selection::read_all(home.path()).unwrap() {
            assert!(
                !String::from_utf8_lossy(&file.content).contains("kodo-example"),
                "{name}: {}",
                file.path
            );
        }
        let cluster = kodo_config::Cluster::parse(name, &text, &secrets::beside(&path)).unwrap();
        assert!(!format!("{:?}", cluster.notes).contains("published"), "{:?}", cluster.notes);
        let token = read("operator.token");
        assert_eq!(cluster.admin.unwrap().tokens[0].sha256, secrets::sha256(token.trim()));
        assert!(!output.contains(token.trim()));
        for secret in ["cluster.key", "operator.token"] {
            let mode = fs::metadata(home.path().join(secret)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        assert!(!keys.contains(&read("cluster.key")));
        keys.push(read("cluster.key"));
        assert!(kodo(home.path(), &["init", "--list"]).1.contains(&format!("\n  {name} ")));
    }
}

#[test]
fn nothing_is_written_if_one_file_exists() {
    for existing in ["cluster.toml", "cluster.key", "operator.token"] {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(existing), "mine").unwrap();
        let (code, output) = kodo(home.path(), &["init"]);
        assert!(code == 1 && output.contains(&format!("{existing} exists")), "{output}");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(home.path().join(existing)).unwrap(), "mine");
        assert_eq!(kodo(home.path(), &["init", "new/web.toml"]).0, 0);
        assert_eq!(kodo(home.path(), &["check", "new/web.toml"]).0, 0);
    }
}

#[test]
fn every_recipe_is_copied_completely() {
    let home = tempfile::tempdir().unwrap();
    for source in sources("recipes") {
        let name = source.file_name().unwrap().to_str().unwrap();
        let (code, output) = kodo(home.path(), &["init", "--recipe", name]);
        assert!(code == 0 && output.contains(&format!("recipe = \"./{name}\"")), "{output}");
        let files = |path: &Path| -> Vec<_> {
            let files = kodo_image::selection::read_all(path).unwrap().into_iter();
            files.map(|file| (file.path, file.mode & 0o100, file.content)).collect()
        };
        assert!(files(&home.path().join(name)) == files(&source), "{name}");
        assert_eq!(kodo(home.path(), &["init", "--recipe", name]).0, 1);
    }
    let (code, output) = kodo(home.path(), &["init", "--recipe", "../examples"]);
    assert!(code == 1 && output.contains("choose one of: apache"), "{output}");
}
