//! What the parser, the nodes and `kodo` must agree on about backups.

use serde::{Deserialize, Serialize};

/// The node's program that drives restic, in the root of a backup's service.
pub const PROGRAM: &str = "/usr/lib/kodo/backup";
/// restic, in that root.
pub const RESTIC: &str = "/usr/bin/restic";
/// The directory in that root through which the program gets the volume's files.
pub const MOUNT: &str = "/backup";
/// restic's tag of the backups that count.
pub const COMPLETE: &str = "complete";
/// The variable with [`Source::host`].
pub const HOST: &str = "KODO_BACKUP_HOST";
/// The variable with the certificates of a `ca_file`.
pub const AUTHORITY: &str = "KODO_BACKUP_CA";

/// What a `[[backup]]` saves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The name of the volume.
    pub volume: String,
    /// The host name of its backups and locks in the repository. It is the same on all nodes.
    pub host: String,
}

/// The first argument of the [`PROGRAM`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Does nothing until SIGTERM. This is the service's main process.
    Idle,
    /// Makes a backup.
    Create,
    /// Checks the repository, and reads a part of its data.
    Verify,
    /// Removes the backups that the arguments, options of `restic forget`, do not keep.
    Prune,
    /// Prints the complete backups as a JSON list of [`ListedBackup`].
    List,
    /// Prints the names and sizes in a backup. The arguments are its id and any paths.
    Files,
    /// Writes the files for a prepared import. The arguments are those of `Files`.
    Restore,
    /// Lets the volume continue the backups that the repository has.
    Adopt,
}

impl Task {
    const WORDS: [(Task, &str); 8] = [
        (Task::Idle, "idle"),
        (Task::Create, "create"),
        (Task::Verify, "verify"),
        (Task::Prune, "prune"),
        (Task::List, "list"),
        (Task::Files, "files"),
        (Task::Restore, "restore"),
        (Task::Adopt, "adopt"),
    ];

    /// The task with this name.
    #[must_use]
    pub fn named(word: &str) -> Option<Task> {
        Task::WORDS.into_iter().find_map(|(task, known)| (known == word).then_some(task))
    }

    /// Its name, which is also that of its job.
    #[must_use]
    pub fn word(self) -> &'static str {
        Task::WORDS[self as usize].1
    }

    /// The command line for it.
    #[must_use]
    pub fn command(self, arguments: &[String]) -> Vec<String> {
        [&[PROGRAM.to_owned(), self.word().to_owned()], arguments].concat()
    }
}

/// An entry of `restic snapshots --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedBackup {
    /// In hexadecimal.
    pub id: String,
    /// When it was made, in UTC, as in RFC 3339.
    pub time: String,
    /// Its tags.
    pub tags: Vec<String>,
    /// Its id before it got another tag.
    pub original: Option<String>,
    /// restic prints this from version 0.17 on.
    pub summary: Option<BackupTotals>,
}

/// The size of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupTotals {
    /// The number of its files.
    pub total_files_processed: u64,
    /// Their bytes.
    pub total_bytes_processed: u64,
    /// The bytes that it has added to the repository.
    pub data_added_packed: u64,
}

impl ListedBackup {
    /// Whether it counts.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.tags.iter().any(|tag| tag == COMPLETE)
    }

    /// The beginning of its id, as restic prints it.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// Its time to the second, such as `2027-01-04 02:30:00`.
    #[must_use]
    pub fn second(&self) -> String {
        self.time.get(..19).unwrap_or(&self.time).replace('T', " ")
    }
}
