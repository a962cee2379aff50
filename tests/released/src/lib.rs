//! What earlier releases sent and stored. README.md says how it is recorded.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

/// The cluster file of all recordings.
pub const CLUSTER: &str = include_str!("../cluster.toml");
/// The change of that file that was applied.
pub const CHANGE: (&str, &str) = ("migration_threshold = 3", "migration_threshold = 4");
/// The name under which [`Release::disk`] has the partition table.
pub const TABLE: &str = "table";

/// The recording of one release. At its end, the change is applied and node1 is on standby.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Release {
    /// Its commit.
    pub commit: String,
    /// Ethernet frames from the crossover.
    pub heartbeats: Vec<Bytes>,
    /// Parts of node1's disk at the end, by the names of their partitions.
    pub disk: BTreeMap<String, SparseDiskArea>,
    /// The runs of its `kodo`, in order.
    pub commands: Vec<Command>,
}

/// Bytes, in Base64.
#[derive(Debug, Deserialize, Serialize)]
pub struct Bytes(String);

/// A part of a disk, without its zeros.
#[derive(Debug, Deserialize, Serialize)]
pub struct SparseDiskArea {
    /// Its size in bytes.
    pub size: u64,
    /// The data, by its offset.
    pub data: BTreeMap<u64, Bytes>,
}

/// A run of `kodo` that has succeeded.
#[derive(Debug, Deserialize, Serialize)]
pub struct Command {
    /// Its arguments.
    pub words: String,
    /// Its requests. Of equal ones in a row, only the last is kept.
    pub exchanges: Vec<Exchange>,
}

/// A request and its answer.
#[derive(Debug, Deserialize, Serialize)]
pub struct Exchange {
    /// The name of the node that was asked.
    pub node: String,
    /// The request line and the headers.
    pub head: String,
    /// The request's body.
    pub body: Bytes,
    /// The status of the answer.
    pub status: u16,
    /// The body of the answer.
    pub answer: String,
}

fn directory() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// All recordings.
///
/// # Panics
/// If there is none, or one is unreadable.
#[must_use]
pub fn all() -> Vec<Release> {
    let paths =
        fs::read_dir(directory()).expect("the recordings").flatten().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "json"))
        .collect();
    paths.sort();
    assert!(!paths.is_empty());
    let read = |path| serde_json::from_slice(&fs::read(path).expect("a file")).expect("its format");
    paths.iter().map(read).collect()
}

impl Release {
    /// Adds it to the recordings.
    pub fn save(&self) -> std::io::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(directory().join(format!("{}.json", self.commit)), text)
    }
}

impl Bytes {
    /// Encodes them.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Bytes {
        Bytes(BASE64_STANDARD.encode(bytes))
    }

    /// Decodes them.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.0).expect("Base64")
    }
}

impl SparseDiskArea {
    /// Writes it to a new sparse file.
    pub fn write(&self, path: &Path) -> std::io::Result<()> {
        let file = File::create(path)?;
        file.set_len(self.size)?;
        self.data.iter().try_for_each(|(offset, data)| file.write_all_at(&data.to_vec(), *offset))
    }
}

impl Exchange {
    /// The method and the path, without a query.
    #[must_use]
    pub fn route(&self) -> (&str, &str) {
        let mut words = self.head.split([' ', '?']);
        (words.next().unwrap_or_default(), words.next().unwrap_or_default())
    }
}
