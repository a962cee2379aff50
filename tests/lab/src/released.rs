//! Earlier releases, built from this repository's history.

use std::path::PathBuf;
use std::process::Command;

use crate::image::{PAIR, cluster_file, workspace};

/// Whether this clone has a commit. A shallow one does not.
pub fn has_commit(commit: &str) -> bool {
    Command::new("git")
        .args(["cat-file", "-e", commit])
        .current_dir(workspace())
        .output()
        .is_ok_and(|it| it.status.success())
}

/// Builds the pair's cluster file with the release at `commit`. Returns its `boot.json`. This takes
/// as long as a first build, unless the image of this file is there from an earlier run.
pub fn released(commit: &str) -> PathBuf {
    let tree = workspace().join("target/lab").join(commit);
    // Older releases do not know this key, and it does not change the file's hash.
    let (out, file) = (tree.join("target/pair"), cluster_file(PAIR.with(&[("tls = \"off\"", "")])));
    let (boot, built_from) = (out.join("boot.json"), out.join("cluster.toml"));
    if boot.exists() && std::fs::read(&built_from).ok() == std::fs::read(&file).ok() {
        return boot;
    }
    let run = |command: &mut Command| {
        let status = command.status().expect("the program runs");
        assert!(status.success(), "{command:?}: {status}");
    };
    if !tree.join("Cargo.toml").exists() {
        // Removes a clone that was interrupted earlier.
        let _ = std::fs::remove_dir_all(&tree);
        run(Command::new("git")
            .args(["clone", "--quiet", "--shared", "--no-checkout"])
            .args([workspace(), &tree]));
        run(Command::new("git").arg("-C").arg(&tree).args(["checkout", "--quiet", commit]));
    }
    let mut build = kodo_program::cargo();
    build
        .current_dir(&tree)
        .env_remove("CARGO_TARGET_DIR")
        .env("KODO_QUICK", "1")
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .args(["run", "--quiet", "--package", "xtask", "--", "image"])
        .arg("--cluster")
        .arg(&file)
        .arg("--out")
        .arg(&out);
    run(&mut build);
    std::fs::copy(&file, built_from).expect("a copy of the cluster file");
    boot
}
