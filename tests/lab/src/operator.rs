//! An operator who uses the real `kodo` command with separate cluster files, beside a running
//! scenario.
//!
//! Owns the operator's files, and the nodes' addresses for the command. The nodes are on the lab's
//! LAN, which this machine reaches only through loopback ports.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::image::{
    Cluster, FileEdits, cluster_text, command, copy_example, large_disk, workspace,
};
use crate::story::{Scenario, TOKEN};

/// The result of a command.
#[derive(Debug)]
pub struct KodoOutput {
    /// Its exit code.
    pub code: i32,
    /// Its whole output.
    pub text: String,
}

/// An operator's directory, with cluster files and the files that they name.
#[derive(Debug)]
pub struct OperatorDir {
    directory: PathBuf,
    cluster: Cluster,
    files: Cell<u32>,
}

impl OperatorDir {
    /// Creates an empty directory for a scenario with this cluster.
    pub fn new(name: &str, cluster: Cluster) -> OperatorDir {
        let directory = workspace().join("target/lab/desks").join(name);
        let _ = std::fs::remove_dir_all(&directory);
        std::fs::create_dir_all(&directory).expect("a directory for the operator");
        OperatorDir { directory, cluster, files: Cell::new(0) }
    }

    /// Writes a file that a cluster file names, such as a key file or a page of a service.
    pub fn write(&self, name: &str, content: &str) {
        let path = self.directory.join(name);
        let parent = path.parent().expect("it lies in the directory");
        std::fs::create_dir_all(parent).expect("a directory");
        std::fs::write(&path, content).expect("written");
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.directory
    }

    /// Copies the files of an example here.
    pub fn copy_example(&self, example: &str) {
        copy_example(example, &self.directory);
    }

    /// Writes `cluster.toml`, and the cluster's `kodo.img` in this subdirectory, as `kodo image`
    /// would with optimised programs. Returns the image.
    pub fn build_image(&self, out: &'static str) -> PathBuf {
        self.write("cluster.toml", &cluster_text(self.cluster).replace("../desks/", "../"));
        let image = self.directory.join(out).join("kodo.img");
        std::fs::create_dir_all(self.directory.join(out))
            .and_then(|()| std::fs::rename(large_disk(self.cluster, out), &image))
            .expect("an image");
        image
    }

    /// The content of a file here.
    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory.join(name)).expect("a file")
    }

    /// Writes a new cluster file: the scenario's own with these replacements, and `more` at its
    /// end.
    pub fn write_cluster_file(&self, edits: FileEdits, more: &str) -> PathBuf {
        let number = self.files.get() + 1;
        self.files.set(number);
        let file = self.directory.join(format!("cluster-{number}.toml"));
        let content = cluster_text(self.cluster.with(edits)) + more;
        std::fs::write(&file, content).expect("written");
        file
    }

    /// Runs `kodo WORDS FILE` for all nodes of the scenario.
    pub fn kodo(scenario: &Scenario, words: &[&str], file: &Path) -> KodoOutput {
        scenario.kodo(&[words, &[&*file.to_string_lossy()]].concat())
    }
}

impl Scenario {
    /// The cluster file from which the nodes booted.
    pub fn cluster_file(&self) -> &str {
        self.file.to_str().expect("a path in UTF-8")
    }

    /// Runs `kodo WORDS` for all nodes of the scenario.
    pub fn kodo(&self, words: &[&str]) -> KodoOutput {
        self.run_kodo(&mut self.kodo_command(words))
    }

    /// Builds the command `kodo WORDS` for all nodes, without running it.
    pub fn kodo_command(&self, words: &[&str]) -> Command {
        let nodes = self.nodes().into_iter();
        let places = nodes.map(|node| self.admin(&node).address().to_string());
        let places: Vec<String> = places.collect();
        let mut kodo = Command::new(command());
        kodo.args(words).env("KODO_NODE", places.join(",")).env("KODO_TOKEN", TOKEN);
        kodo
    }

    /// Reboots a node by `kodo halt`.
    pub fn reboot(&self, node: &str) {
        let mut kodo = Command::new(command());
        kodo.args(["halt", "--reboot"])
            .env("KODO_NODE", self.admin(node).address().to_string())
            .env("KODO_TOKEN", TOKEN);
        assert_eq!(self.run_kodo(&mut kodo).code, 0);
    }

    /// Runs a `kodo` command, and notes it in the timeline.
    pub fn run_kodo(&self, kodo: &mut Command) -> KodoOutput {
        let done = kodo.output().expect("kodo runs");
        self.record_kodo(kodo, done)
    }

    /// Notes a `kodo` command that has ended in the timeline.
    pub fn record_kodo(&self, kodo: &Command, done: std::process::Output) -> KodoOutput {
        let words: Vec<_> = kodo.get_args().map(|word| word.to_string_lossy()).collect();
        let text =
            [done.stdout, done.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
        let result = KodoOutput { code: done.status.code().unwrap_or(-1), text: text.concat() };
        let ended = format!("kodo {}: exit {}", words.join(" "), result.code);
        println!("{ended}\n{}", result.text);
        self.lab.note(ended);
        result
    }
}
