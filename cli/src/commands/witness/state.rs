//! The witness's state directory, which holds the records of mirrored volumes.
//!
//! A thread of its own writes them, so that a slow disk delays no vote.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use kodo_engine::limits;
use kodo_engine::record::{ArbiterRecord, Table};
use serde::{Deserialize, Serialize};

const FILE: &str = "records.json";
const VERSION: u32 = 1;

/// The records of each cluster, by [`super::clusters::labels`].
pub(super) type Tables = BTreeMap<String, Table>;

#[derive(Serialize, Deserialize)]
struct StoredState {
    version: u32,
    clusters: BTreeMap<String, Vec<ArbiterRecord>>,
}

/// Makes the state directory the working directory, so that it stays within reach when root is
/// given up. If root has to create it, it belongs to `user`.
pub(super) fn enter(path: &Path, user: u32) -> Result<(), String> {
    let create = || {
        fs::create_dir_all(path)?;
        if fs::metadata(path)?.uid() == 0 { chown(path, Some(user), Some(user)) } else { Ok(()) }
    };
    let created = if path.exists() { Ok(()) } else { create() };
    created
        .and_then(|()| std::env::set_current_dir(path))
        .map_err(|error| format!("cannot use the state directory {}: {error}", path.display()))
}

/// A state directory that this process has locked.
pub(super) struct LockedDirectory {
    path: PathBuf,
    _lock: File,
}

impl LockedDirectory {
    /// Locks the directory, and reads its records. Messages call it `name`.
    pub(super) fn open(path: &Path, name: &Path) -> Result<(LockedDirectory, Tables), String> {
        let shown = name.display();
        let unwritable = |error: io::Error| {
            format!(
                "cannot write to the state directory {shown}: {error}. Give it to the witness's \
                 user. Started as root, the witness runs as nobody"
            )
        };
        let lock = File::open(path).map_err(unwritable)?;
        lock.try_lock().map_err(|error| format!("another witness uses {shown}: {error}"))?;
        let directory = LockedDirectory { path: path.to_owned(), _lock: lock };
        let tables = directory.read().map_err(|why| {
            format!(
                "{}: {why}. Delete this file and restart the witness. Nodes whose replicas are in \
                 sync then open new records",
                name.join(FILE).display()
            )
        })?;
        directory.write(&tables).map_err(unwritable)?;
        Ok((directory, tables))
    }

    fn read(&self) -> Result<Tables, String> {
        let bytes = match fs::read(self.path.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Tables::new()),
            read => read.map_err(|error| error.to_string())?,
        };
        let content: StoredState =
            serde_json::from_slice(&bytes).map_err(|error| error.to_string())?;
        if content.version != VERSION {
            return Err(format!("a newer release has written version {}", content.version));
        }
        let table = |records: Vec<ArbiterRecord>| std::array::from_fn(|n| records.get(n).copied());
        Ok(content.clusters.into_iter().map(|(name, records)| (name, table(records))).collect())
    }

    /// Replaces the file. After a loss of power it has the old records or the new ones.
    fn write(&self, tables: &Tables) -> io::Result<()> {
        let records = |table: &Table| table.iter().flatten().copied().collect();
        let clusters = tables.iter().map(|(name, table)| (name.clone(), records(table))).collect();
        let next = self.path.join(FILE).with_extension("next");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec_pretty(&StoredState { version: VERSION, clusters })?)?;
        file.sync_all()?;
        fs::rename(next, self.path.join(FILE))?;
        File::open(&self.path)?.sync_all()
    }
}

/// Writes one set of tables at a time.
pub(super) struct Writer {
    requests: Sender<Tables>,
    results: Receiver<io::Result<Tables>>,
    /// When the write under way began.
    began_at: Option<Duration>,
    /// When the last write ended.
    ended_at: Duration,
    has_failed: bool,
}

impl Writer {
    pub(super) fn start(directory: LockedDirectory, now: Duration) -> io::Result<Writer> {
        let (requests, queue) = channel::<Tables>();
        let (finished, results) = channel();
        std::thread::Builder::new().spawn(move || {
            let write = |tables| directory.write(&tables).map(|()| tables);
            queue.into_iter().map(write).try_for_each(|result| finished.send(result))
        })?;
        Ok(Writer { requests, results, began_at: None, ended_at: now, has_failed: false })
    }

    /// The result of the write under way. An overdue write counts as failed, and may still succeed.
    pub(super) fn poll(&mut self, now: Duration) -> Option<io::Result<Tables>> {
        let began_at = self.began_at?;
        if let Ok(result) = self.results.try_recv() {
            self.began_at = None;
            self.ended_at = now;
            self.has_failed = result.is_err();
            return Some(result);
        }
        (now >= began_at + limits::STATE_OVERDUE).then(|| Err(ErrorKind::TimedOut.into()))
    }

    /// Begins a write if the tables have changed, or the last write has failed or was long ago. So
    /// a broken disk is found before a claim needs it.
    pub(super) fn write(
        &mut self,
        now: Duration,
        has_changed: bool,
        tables: impl FnOnce() -> Tables,
    ) {
        let pause = if self.has_failed {
            limits::ANSWER_AGAIN
        } else if has_changed {
            Duration::ZERO
        } else {
            limits::STATE_PROOF
        };
        if self.began_at.is_none() && now >= self.ended_at + pause {
            self.began_at = Some(now);
            // If the thread is gone, the write becomes overdue.
            let _ = self.requests.send(tables());
        }
    }
}

#[cfg(test)]
mod tests {
    use kodo_engine::NodeId;
    use kodo_engine::record::Generation;

    use super::*;

    #[test]
    fn version_1_is_read_and_written() {
        let place = tempfile::tempdir().unwrap();
        let text = r#"{"version":1,"clusters":{"web":[
            {"volume":7,"generation":{"id":2147483649,"number":3},"claimant":1}]}}"#;
        fs::write(place.path().join(FILE), text).unwrap();
        let generation = Generation { id: 1 << 31 | 1, number: 3 };
        let record = ArbiterRecord { volume: 7, generation, claimant: Some(NodeId(1)) };
        for _ in 0..2 {
            let (_directory, tables) = LockedDirectory::open(place.path(), place.path()).unwrap();
            assert_eq!(tables["web"], [Some(record), None, None, None]);
        }
    }

    #[test]
    fn damaged_file_and_second_witness_are_refused() {
        let place = tempfile::tempdir().unwrap();
        let refusal =
            || LockedDirectory::open(place.path(), place.path()).err().expect("a refusal");
        let first = LockedDirectory::open(place.path(), place.path()).unwrap();
        assert!(refusal().starts_with("another witness uses"));
        drop(first);
        for text in ["", "{", r#"{"version":2,"clusters":{}}"#] {
            fs::write(place.path().join(FILE), text).unwrap();
            assert!(refusal().contains("Delete this file"), "{text}");
            assert_eq!(fs::read_to_string(place.path().join(FILE)).unwrap(), text);
        }
    }
}
