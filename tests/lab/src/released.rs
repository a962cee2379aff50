//! Earlier releases, built from this repository's history.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;
use std::process::Command;

use crate::image::{Cluster, text, workspace};

/// Whether this clone has a commit. A shallow one does not.
pub fn has_commit(commit: &str) -> bool {
    Command::new("git")
        .args(["cat-file", "-e", commit])
        .current_dir(workspace())
        .output()
        .is_ok_and(|output| output.status.success())
}

/// Builds a cluster's file, without its `suite`, with the release at `commit`. Returns its `boot.json`.
/// This takes as long as a first build, unless the image of this file is there from an earlier run.
pub fn released(commit: &str, cluster: Cluster) -> PathBuf {
    // The oldest releases do not know these keys, and they do not change the file's hash.
    let text = text(cluster).replace("tls = \"off\"", "").replace("\nsuite =", "\n# suite =");
    // Beside the other clusters, so that relative paths name the same files.
    let out = workspace().join("target/lab").join(format!(
        "{commit}-{:016x}",
        BuildHasherDefault::<DefaultHasher>::new().hash_one(&text)
    ));
    let (boot, file) = (out.join("boot.json"), out.join("cluster.toml"));
    if boot.exists() {
        return boot;
    }
    std::fs::create_dir_all(&out)
        .and_then(|()| std::fs::write(&file, text))
        .expect("a cluster file");
    let mut build = cargo(&checkout(commit));
    build
        .args(["run", "--quiet", "--package", "xtask", "--", "image"])
        .arg("--cluster")
        .arg(&file)
        .arg("--out")
        .arg(&out);
    run(&mut build);
    boot
}

/// Builds the `kodo` command of the release at `commit`.
pub fn released_command(commit: &str) -> PathBuf {
    let tree = checkout(commit);
    run(cargo(&tree).args(["build", "--quiet", "--package", "kodo"]));
    tree.join("target/debug/kodo")
}

/// Checks a commit out, unless that was done before. Returns its directory.
fn checkout(commit: &str) -> PathBuf {
    let tree = workspace().join("target/lab").join(commit);
    if !tree.join("Cargo.toml").exists() {
        // Removes a clone that was interrupted earlier.
        let _ = std::fs::remove_dir_all(&tree);
        run(Command::new("git")
            .args(["clone", "--quiet", "--shared", "--no-checkout"])
            .args([workspace(), &tree]));
        run(Command::new("git").arg("-C").arg(&tree).args(["checkout", "--quiet", commit]));
    }
    tree
}

fn run(command: &mut Command) {
    // On standard output, it would split the line with the test's result.
    let status = command.stdout(std::io::stderr()).status().expect("the program runs");
    assert!(status.success(), "{command:?}: {status}");
}

fn cargo(tree: &std::path::Path) -> Command {
    let mut cargo = kodo_program::cargo();
    cargo
        .current_dir(tree)
        .env_remove("CARGO_TARGET_DIR")
        .env_remove("KODO_QUICK")
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "false");
    cargo
}
