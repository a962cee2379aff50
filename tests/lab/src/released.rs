//! The previous release, which `cargo xtask test` has built.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;
use std::process::Command;

use kodo_program::PREVIOUS;
use kodo_qemu::WitnessProgram;

use crate::Scenario;
use crate::image::{Cluster, cluster_text, workspace};

/// Its `kodo`. `cargo xtask test` builds it for scenarios that have `release` in their name.
pub fn previous_command() -> PathBuf {
    let path = std::env::var_os(PREVIOUS).map(PathBuf::from).filter(|path| path.exists());
    path.unwrap_or_else(|| panic!("run this with `cargo xtask test`, or name a kodo in {PREVIOUS}"))
}

/// Builds a cluster's image with it, also `kodo.img`. Returns its `boot.json`.
pub fn previous_image(cluster: Cluster) -> PathBuf {
    let text = cluster_text(cluster);
    // Beside the other clusters, so that relative paths name the same files.
    let name = BuildHasherDefault::<DefaultHasher>::new().hash_one(&text);
    let out = workspace().join(format!("target/lab/previous-{name:016x}"));
    let file = out.join("cluster.toml");
    std::fs::create_dir_all(&out).and_then(|()| std::fs::write(&file, text)).expect("a file");
    let mut kodo = Command::new(previous_command());
    let built = kodo.args(["image", "--no-install", "--cluster"]).arg(file).arg("--out").arg(&out);
    let built = built.output().expect("it runs");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    out.join("boot.json")
}

impl Scenario {
    /// Replaces the running witness by that of the previous release.
    pub fn start_previous_witness(&self) {
        self.lab.stop_witness();
        let words = ["witness", "--hold-off", "3s", "--cluster", self.cluster_file()];
        let arguments = words.map(str::to_owned).to_vec();
        let program = WitnessProgram { program: previous_command(), arguments };
        self.lab.start_witness(&program).expect("a witness");
    }
}
