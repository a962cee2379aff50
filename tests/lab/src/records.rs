//! A pair whose service keeps numbered records in `/data` (`bin/records.rs`), and its client.

use std::collections::BTreeSet;
use std::ops::Range;
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

use serde_json::{Value, json};

use crate::image::workspace;
use crate::{Cluster, DATABASE, FileEdits, Scenario, find_named, get};

/// Enough for an image with the programs for volumes.
pub const MEMORY_MB: u32 = 256;
/// Time for a takeover or a resync, under emulation.
pub const SOON: Duration = Duration::from_secs(90);
/// The volume in the cluster file.
pub const VOLUME: &str = "[[volume]]\nname = \"data\"\npartition = \"data\"";

/// Leaves out a key of the examples that the previous release does not know.
pub const NO_BOOT_DISK: (&str, &str) = ("boot_disk = \"all\"", "#");

const SERVICE: FileEdits = &[
    (
        "recipe = \"postgresql-volume\"",
        "program = \"../records\"\nuser = \"1000\"\nprobe = { kind = \"tcp\" }",
    ),
    ("debian = [\"postgresql-17\"]", "#"),
    ("port = 5432\n", ""),
    NO_BOOT_DISK,
    ("\"postgresql\"", "\"web\""),
    ("\"database\"", "\"www\""),
];

/// The example with a volume, with this service and these changes.
pub fn cluster(changes: FileEdits) -> Cluster {
    compile_service();
    DATABASE.with_ports(&[80]).with([SERVICE, changes].concat().leak())
}

/// Compiles the service. Cargo builds it for this crate's tests only, and not for benchmarks.
pub fn compile_service() {
    static COMPILED: Once = Once::new();
    COMPILED.call_once(|| {
        let words =
            "--edition=2024 -O -Cstrip=symbols --out-dir=target/lab tests/lab/src/bin/records.rs";
        let compiled =
            Command::new("rustc").args(words.split(' ')).current_dir(workspace()).status();
        assert!(compiled.expect("rustc runs").success());
    });
}

/// The text of an answer of the service behind a port of this host.
pub fn get_body(port: u16, path: &str, within: Duration) -> Option<String> {
    get(port, path, within).split_once("\r\n\r\n").map(|(_, text)| text.to_owned())
}

/// Writes these records until one is not acknowledged. Returns the acknowledged ones.
pub fn write(port: u16, numbers: Range<u32>) -> BTreeSet<u32> {
    let timeout = Duration::from_secs(10);
    numbers
        .take_while(|n| get_body(port, &format!("/add/{n}"), timeout) == Some(format!("{n}\n")))
        .collect()
}

/// Has the service write a file with this number. Returns whether that was acknowledged.
pub fn upload(port: u16, number: u32, kibibytes: u32) -> bool {
    get_body(port, &format!("/upload/{number}/{kibibytes}"), SOON) == Some(number.to_string())
}

impl Scenario {
    /// The port of this host that leads to a node's own service.
    pub fn service_port(&self, node: &str) -> u16 {
        self.lab.own_port(node).expect("a node on the LAN")
    }

    /// Writes records to a node, which must acknowledge all of them.
    pub fn write_records(&self, node: &str, numbers: Range<u32>) -> BTreeSet<u32> {
        let kept = write(self.service_port(node), numbers.clone());
        assert_eq!(kept.len(), numbers.len(), "{node} acknowledges all records");
        kept
    }

    /// Runs `action` while a flush of the service is in flight on a node's disk. A breakpoint of
    /// QEMU's `blkdebug` holds it, and all later flushes wait for it.
    pub fn during_a_flush<T>(&self, node: &str, action: impl FnOnce() -> T) -> T {
        let run = |command: &str| {
            self.lab.monitor(node, &format!("qemu-io disk \"{command}\"")).expect("a monitor");
        };
        let layers = self.lab.qmp(node, "query-named-block-nodes", json!({})).expect("a monitor");
        let layers = layers.as_array().expect("a list");
        if !layers.iter().any(|layer| layer["drv"] == "blkdebug") {
            let path = self.lab.disk(node).expect("a disk");
            let is_disk = |layer: &&Value| layer["drv"] == "file" && layer["file"] == json!(path);
            let file = &layers.iter().find(is_disk).expect("the disk's file")["node-name"];
            let layer = json!({ "driver": "blkdebug", "node-name": "debug", "image": file });
            self.lab.qmp(node, "blockdev-add", layer).expect("a layer");
            run("reopen -o file=debug");
        }
        run("break flush_to_os held");
        assert_eq!(get_body(self.service_port(node), "/flush", SOON).as_deref(), Some("flushing"));
        self.wait_volume(node, "a flush in flight", |volume| volume["stalled"] == true);
        let result = action();
        run("remove_break held");
        result
    }

    /// The records that a node serves.
    pub fn read_records(&self, node: &str) -> BTreeSet<u32> {
        let text = get_body(self.service_port(node), "/all", SOON).expect("an answer");
        text.lines().map(|line| line.parse().expect("a number")).collect()
    }

    /// Waits until `check` accepts the volume in a node's status.
    pub fn wait_volume(&self, node: &str, what: &str, check: impl Fn(&Value) -> bool) {
        self.wait_status(node, what, SOON, |status| {
            check(find_named(&status["volumes"], "data")?).then_some(())
        });
    }
}
