//! The program in the root of a `[[backup]]`'s service. It drives restic, as a job or for
//! `kodo backup`.
//!
//! restic stores a backup even if it could not read all files. So a backup gets the tag
//! [`COMPLETE`] only after restic has succeeded, and the volume helper has confirmed that the
//! snapshot was intact until then. Only such backups are listed and restored.
//!
//! Another tag names the volume's *series*. A volume adds only to its own series, so the empty
//! volume of a rebuilt cluster never becomes the latest backup.

pub(crate) mod lease;
mod restic;

use std::collections::HashSet;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use kodo_api::Bytes;
use kodo_sealed::archive::{NEW, listed, unpacked_path};
use kodo_settings::backup::{COMPLETE, HOST, ListedBackup, Task};
use kodo_settings::service::LAST_SUCCESS;
use kodo_settings::volume::OWN_DIRECTORY;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{clock, time_of_day};
use serde::Deserialize;

use self::lease::{Denial, FILES, LIVE, Lease, Request};
use self::restic::{NoRepository, ResticCommand};
use crate::Outcome;

/// The beginning of the tag with the id of a series.
const SERIES_TAG_PREFIX: &str = "series-";
/// Each check reads another of this many parts of the data.
const VERIFY_PARTS: u64 = 8;
const DAY: u64 = 24 * 3600;
/// The interval of progress lines for an operator.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn run(arguments: &[String]) -> Outcome {
    let task = arguments.first().and_then(|word| Task::named(word));
    match (task, arguments.get(1..).unwrap_or_default()) {
        (Some(Task::Idle), []) => idle(),
        (Some(Task::Create), []) => create(),
        (Some(Task::Verify), []) => verify(),
        (Some(Task::Prune), policy) => prune(policy),
        (Some(Task::List), []) => list(),
        (Some(Task::Files), [id, paths @ ..]) => list_files(id, paths),
        (Some(Task::Restore), [id, paths @ ..]) => restore(id, paths),
        (Some(Task::Adopt), []) => adopt_latest_series(),
        _ => Err("use `kodo backup`, of the same release as the nodes".into()),
    }
}

/// Waits for SIGTERM. This is the main process of the service; jobs and commands do the work.
fn idle() -> Outcome {
    // The first process of a PID namespace gets no signal that it does not handle.
    let signals = SignalFd::new(&[Signal::Terminate])?;
    let poller = Poller::new()?;
    poller.add(&signals, 0, Interest::Read)?;
    while signals.take().is_none() {
        poller.wait(&mut EventBuffer::new(), None)?;
    }
    Ok(())
}

/// All backups of this volume, the oldest first.
fn list_backups(lease: Option<&mut Lease>) -> Outcome<Vec<ListedBackup>> {
    let mut all = Vec::<ListedBackup>::new();
    let call =
        ResticCommand::of(&["snapshots", "--json", "--no-lock", "--host", &std::env::var(HOST)?]);
    call.run(lease, |line| {
        all = serde_json::from_str(line)?;
        Ok(true)
    })?;
    all.sort_by(|one, other| one.time.cmp(&other.time));
    Ok(all)
}

fn series_of(backup: &ListedBackup) -> Option<&str> {
    backup.tags.iter().find_map(|tag| tag.strip_prefix(SERIES_TAG_PREFIX))
}

fn latest_series(all: &[ListedBackup]) -> Option<&str> {
    all.iter().filter(|backup| backup.is_complete()).rev().find_map(series_of)
}

/// Backs up a snapshot of the volume and tags the backup as complete. Creates the repository before
/// the first backup.
fn create() -> Outcome {
    let (mut lease, series) = Lease::acquire(&Request::Begin)?;
    let all = match list_backups(Some(&mut lease)) {
        // A repository that has vanished needs an operator's attention.
        Err(error) if error.is::<NoRepository>() && std::env::var(LAST_SUCCESS).is_err() => {
            eprintln!("creating the repository");
            // Without this limit, the choice of the key derivation's cost takes 500 MB.
            let call =
                ResticCommand { memory: Some("64MiB"), ..ResticCommand::of(&["init", "--json"]) };
            call.run(Some(&mut lease), |_| Ok(true)).map(|()| Vec::new())?
        }
        all => all?,
    };
    let latest = latest_series(&all);
    if latest.is_some_and(|latest| !series.iter().any(|own| own == latest)) {
        return Err("the repository has backups of an earlier volume. `kodo backup restore` brings them back; `kodo backup now --start-over` continues with the present files".into());
    }
    let id = match save_snapshot(&mut lease, latest) {
        Err(error) if matches!(error.downcast_ref(), Some(Denial::Overflow(_))) => {
            eprintln!(
                "the snapshot has overflowed: sending the files as they are, so that the next one is needed only briefly"
            );
            save_live(&mut lease, all.iter().rfind(|backup| backup.is_complete()))?;
            save_snapshot(&mut lease, latest)?
        }
        saved => saved?,
    };
    // This exits with 0 even if it fails. An append-only repository keeps the entry without the tag
    // too.
    let tag = ResticCommand {
        is_quiet: true,
        ..ResticCommand::of(&["tag", "--json", "--add", COMPLETE, &id])
    };
    tag.run(Some(&mut lease), |_| Ok(true))?;
    let is_tagged =
        |listed: &ListedBackup| listed.is_complete() && listed.original.as_ref() == Some(&id);
    let tagged = list_backups(Some(&mut lease))?.into_iter().find(is_tagged);
    let tagged = tagged.ok_or("the repository has not stored that the backup is complete")?;
    let totals = tagged.summary.unwrap_or_default();
    println!(
        "backup {} is complete: {} files, {}; {} sent",
        tagged.short_id(),
        totals.total_files_processed,
        Bytes(totals.total_bytes_processed),
        Bytes(totals.data_added_packed),
    );
    Ok(())
}

/// Saves the files of a new snapshot. Returns the backup's id.
fn save_snapshot(lease: &mut Lease, series: Option<&str>) -> Outcome<String> {
    let own = lease.request(&Request::Snapshot)?;
    let series = series.or(own.first().map(String::as_str)).unwrap_or_default();
    let id = save(lease, &backup_command(FILES, series)?)?;
    lease.request(&Request::Release)?;
    Ok(id)
}

/// Saves the files while they change, only so that the repository has most of their data. This has
/// another path, so restic never takes it for the parent of a backup.
fn save_live(lease: &mut Lease, parent: Option<&ListedBackup>) -> Outcome {
    lease.request(&Request::Live)?;
    let mut call = ResticCommand { may_skip_files: true, ..backup_command(LIVE, "none")? };
    call.arguments.extend(parent.map(|parent| format!("--parent={}", parent.id)));
    save(lease, &call).map(drop)
}

/// Builds the `restic backup` command for the directory `name`, tagged with this series.
fn backup_command(name: &str, series: &str) -> Outcome<ResticCommand> {
    let host = std::env::var(HOST)?;
    let tag = format!("{SERIES_TAG_PREFIX}{series}");
    let mut call =
        ResticCommand::of(&["backup", "--json", "--no-scan", "--host", &host, "--tag", &tag, "."]);
    // One empty directory stays, because restic refuses to save nothing.
    let excluded = ["lost+found", &format!("{OWN_DIRECTORY}/*")]
        .map(|pattern| lease::mount_point(name).join(pattern));
    call.arguments.extend(excluded.map(|path| format!("--exclude={}", path.display())));
    call.directory = Some(lease::mount_point(name));
    Ok(call)
}

/// Runs a `restic backup` command, and returns the id of the new backup.
fn save(lease: &mut Lease, call: &ResticCommand) -> Outcome<String> {
    let mut progress = ProgressPrinter::new("read");
    call.run(Some(lease), |line| Ok(progress.handle_line(line)))?;
    Ok(progress.last.snapshot_id.ok_or("restic has not reported a backup")?)
}

/// Checks the repository's structure, and today's part of its data.
fn verify() -> Outcome {
    let (mut lease, _) = Lease::acquire(&Request::Begin)?;
    let part = time_of_day::now().as_secs() / DAY % VERIFY_PARTS + 1;
    let subset = format!("--read-data-subset={part}/{VERIFY_PARTS}");
    ResticCommand::of(&["check", "--json", &subset]).run(Some(&mut lease), |_| Ok(false))?;
    println!(
        "the repository's structure is intact, and so is part {part} of {VERIFY_PARTS} of its data"
    );
    Ok(())
}

/// Forgets failed attempts and the backups that `policy` does not keep, and frees their data.
fn prune(policy: &[String]) -> Outcome {
    let (mut lease, _) = Lease::acquire(&Request::Begin)?;
    let all = list_backups(Some(&mut lease))?;
    // A later attempt still has data that the next one need not send.
    let older = &all[..all.iter().rposition(ListedBackup::is_complete).unwrap_or(0)];
    let failed = older.iter().filter(|backup| series_of(backup).is_some() && !backup.is_complete());
    let ids: Vec<&str> = failed.map(|backup| backup.id.as_str()).collect();
    if !ids.is_empty() {
        let call = ResticCommand::of(&[&["forget", "--quiet"], &ids[..]].concat());
        call.run(Some(&mut lease), |_| Ok(false))?;
    }
    let host = std::env::var(HOST)?;
    let mut forget = ResticCommand::of(&["forget", "--quiet", "--host", &host, "--tag", COMPLETE]);
    forget.arguments.extend_from_slice(policy);
    forget.run(Some(&mut lease), |_| Ok(false))?;
    // While no backup succeeds, nothing is forgotten, and so the data of the attempts stays.
    if list_backups(Some(&mut lease))?.len() == all.len() {
        return Ok(());
    }
    ResticCommand::of(&["prune", "--quiet"]).run(Some(&mut lease), |_| Ok(false))
}

/// Prints the complete backups as JSON.
fn list() -> Outcome {
    let mut all = list_backups(None)?;
    all.retain(ListedBackup::is_complete);
    println!("{}", serde_json::to_string(&all)?);
    Ok(())
}

/// A line of `restic ls --json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedFile {
    path: String,
    size: u64,
    inode: u64,
}

/// Prints the path and size of each file below `paths` in the backup `id`.
fn list_files(id: &str, paths: &[String]) -> Outcome {
    let mut call = ResticCommand::of(&["ls", "--json", "--no-lock", "--recursive", id]);
    call.arguments.extend(paths.iter().map(|path| format!("/{path}")));
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut inodes = HashSet::new();
    call.run(None, |line| {
        let ListedFile { path, size, inode } = serde_json::from_str(line)?;
        // The first line describes the backup. A file with several names needs room once.
        if !path.is_empty() {
            let size = if inodes.insert(inode) { size } else { 0 };
            out.write_all(&listed(&unpacked_path(Path::new(&path)), size))?;
        }
        Ok(true)
    })?;
    Ok(out.flush()?)
}

/// Restores `paths` of the backup `id` into the staging directory of the volume.
fn restore(id: &str, paths: &[String]) -> Outcome {
    let (mut lease, _) = Lease::acquire(&Request::BeginRestore)?;
    let target = lease::mount_point(FILES).join(NEW);
    // A full or read-only repository takes no lock, and the old files may be erased already.
    let mut call = ResticCommand::of(&["restore", "--json", "--no-lock", "--sparse", id]);
    call.arguments.push(format!("--target={}", target.display()));
    call.arguments.extend(paths.iter().map(|path| format!("--include=/{}", escape_pattern(path))));
    let mut progress = ProgressPrinter::new("restored");
    call.run(Some(&mut lease), |line| Ok(progress.handle_line(line)))
}

/// The pattern that matches only this path.
fn escape_pattern(path: &str) -> String {
    ['\\', '*', '?', '['].iter().fold(path.to_owned(), |pattern, special| {
        pattern.replace(*special, &format!("\\{special}"))
    })
}

/// Lets this volume continue the repository's latest series of backups.
fn adopt_latest_series() -> Outcome {
    let (mut lease, _) = Lease::acquire(&Request::Begin)?;
    let all = match list_backups(Some(&mut lease)) {
        Err(error) if error.is::<NoRepository>() => Vec::new(),
        all => all?,
    };
    if let Some(series) = latest_series(&all) {
        lease.request(&Request::Adopt(series.to_owned()))?;
    }
    Ok(())
}

/// A line of the JSON that `restic backup` or `restic restore` prints.
#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct ResticStatus {
    #[serde(alias = "files_restored")]
    files_done: u64,
    #[serde(alias = "bytes_restored")]
    bytes_done: u64,
    snapshot_id: Option<String>,
}

struct ProgressPrinter {
    verb: &'static str,
    last: ResticStatus,
    /// When the next line is printed. A job prints none.
    due_at: Option<Duration>,
}

impl ProgressPrinter {
    fn new(verb: &'static str) -> ProgressPrinter {
        let is_job = std::env::var("KODO_EVENT").is_ok_and(|event| event == "JOB");
        ProgressPrinter {
            verb,
            last: ResticStatus::default(),
            due_at: (!is_job).then(|| clock::boottime() + PROGRESS_INTERVAL),
        }
    }

    /// Records a line of restic's output, and prints the progress if that is due. Returns whether
    /// the line shows progress.
    fn handle_line(&mut self, line: &str) -> bool {
        let Ok(status) = serde_json::from_str::<ResticStatus>(line) else { return false };
        if status == self.last || self.last.snapshot_id.is_some() {
            return false;
        }
        let now = clock::boottime();
        if status.bytes_done > 0 && self.due_at.is_some_and(|due| now >= due) {
            self.due_at = Some(now + PROGRESS_INTERVAL);
            eprintln!("{} {} files, {}", self.verb, status.files_done, Bytes(status.bytes_done));
        }
        self.last = status;
        true
    }
}
