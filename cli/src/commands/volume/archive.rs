//! `kodo volume NAME export` and `import`: a tar archive from or to the volume's active node.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use kodo_api::{Direction, VolumeKind};
use kodo_config::Cluster;
use kodo_sealed::archive::{Plan, Summary};

use super::{Arguments, NodeVolume};
use crate::cluster::access::NodeAccess;
use crate::cluster::transfer::{self, IncomingFiles, MountedVolume, PendingReplacement, Session};
use crate::error::Error;
use crate::local::cluster_file::load_cluster;

/// The name of standard input or output.
const PIPE: &str = "-";
const CHANGED: &str =
    "files changed during the export: the archive is complete, but may be inconsistent";

pub(super) fn run(
    args: &Arguments,
    access: &NodeAccess,
    direction: Direction,
    found: &[NodeVolume],
) -> Result<(), Error> {
    let name = &args.volume;
    let Some(file) = &args.target else {
        return Err(Error::usage(format!("{direction} needs a FILE")));
    };
    if found[0].volume.kind == VolumeKind::Synced {
        return Err(Error::refused(format!("{name} is a synced directory, not a volume")));
    }
    let cluster = load_cluster(access.file()).map_err(Error::invalid_file)?;
    let plan = Plan { paths: transfer::paths(&cluster, name, &args.path)?, ..Plan::default() };
    let mounted = found.iter().find(|one| one.volume.mounted);
    let target = || MountedVolume::find(&cluster, name, mounted.map(|one| &one.client), access);
    if direction == Direction::Import {
        return import(file, args, &cluster, plan, target);
    }
    let target = target()?;
    let mut session = Session::new(&target.client, &cluster, name, direction, plan);
    let Summary { entries, changed } = export(&mut session, file, args.stop)?;
    eprintln!("exported {entries} files, directories and links");
    if args.stop && mounted.is_some() {
        target.await_restart()?;
    }
    if changed {
        return Err(Error::refused(CHANGED)
            .hint("export with --stop, or update the nodes: since 0.6.0 they export a snapshot"));
    }
    Ok(())
}

/// Writes the archive to `file` or to standard output.
fn export(session: &mut Session<'_>, file: &str, stop: bool) -> Result<Summary, Error> {
    if file != PIPE {
        save(file, |out| session.run(|session| session.download(stop, out)))
    } else if io::stdout().is_terminal() {
        Err(Error::usage("an archive is not written to a terminal"))
    } else {
        session.run(|session| session.download(stop, &mut io::stdout().lock()))
    }
}

/// Saves what `download` writes. The file gets its name only when all of it is on the disk.
fn save(
    file: &str,
    download: impl FnOnce(&mut File) -> Result<Summary, Error>,
) -> Result<Summary, Error> {
    if Path::new(file).symlink_metadata().is_ok() {
        return Err(Error::usage(format!("{file} exists already, and is not overwritten")));
    }
    let partial = format!("{file}.partial");
    let write_error = |error| Error::refused(format!("cannot write {partial}: {error}"));
    let mut out = create_partial(Path::new(&partial)).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            write_error(error).hint("delete that file, unless another export is writing it")
        }
        _ => write_error(error),
    })?;
    let written = download(&mut out)
        .and_then(|summary| out.sync_all().map(|()| summary).map_err(write_error));
    if written.is_err() && is_at(&out, partial.as_ref()) {
        let _ = fs::remove_file(&partial);
    }
    let summary = written?;
    let warning = if summary.changed { format!(". Also, {CHANGED}") } else { String::new() };
    if let Err(error) = publish(&out, partial.as_ref(), file.as_ref()) {
        let cause = format!("cannot save {partial} as {file}: {error}");
        return Err(if is_at(&out, partial.as_ref()) {
            Error::refused(cause + &warning)
                .hint(format!("rename {partial} to keep it: the next export replaces it"))
        } else {
            Error::refused(cause)
        });
    }
    let directory = Path::new(".").join(file).with_file_name(".");
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(|error| {
        Error::refused(format!("saved {file}, but cannot sync its directory: {error}{warning}"))
    })?;
    Ok(summary)
}

/// Gives the finished archive `out` its final name.
fn publish(out: &File, partial: &Path, file: &Path) -> io::Result<()> {
    // A lock does not stop every other export: on NFS it may be known to one host only.
    if !is_at(out, partial) {
        return Err(io::Error::other("it was removed or replaced during the export"));
    }
    if file.symlink_metadata().is_ok() {
        return Err(io::Error::other("that name was taken during the export; both files are kept"));
    }
    fs::rename(partial, file)
}

/// Whether `path` still names this open file.
fn is_at(file: &File, path: &Path) -> bool {
    let [open, named] = [file.metadata(), path.symlink_metadata()]
        .map(|metadata| metadata.ok().map(|metadata| (metadata.dev(), metadata.ino())));
    open.is_some() && open == named
}

/// Creates and locks the file of an unfinished archive. It replaces one that is not locked, which
/// an earlier export has left.
fn create_partial(path: &Path) -> io::Result<File> {
    if File::options().read(true).write(true).open(path).is_ok_and(|left| left.try_lock().is_ok()) {
        fs::remove_file(path)?;
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    // On a file system without locks, the test above fails too, and nothing is replaced.
    let _ = file.try_lock();
    Ok(file)
}

fn import(
    file: &str,
    args: &Arguments,
    cluster: &Cluster,
    plan: Plan,
    target: impl FnOnce() -> Result<MountedVolume, Error>,
) -> Result<(), Error> {
    let read_error = |error| Error::usage(format!("cannot read {file}: {error}"));
    let mut input =
        File::open(if file == PIPE { "/dev/stdin" } else { file }).map_err(read_error)?;
    let size = Some(input.metadata().map_err(read_error)?.len()).filter(|size| *size > 0);
    let names = IncomingFiles::of_archive(&mut input, &plan.paths).map_err(|why| {
        let why = why.to_string();
        Error::refused(format!(
            "{file} is not a usable tar archive: {}. The volume's files are unchanged",
            why.escape_debug()
        ))
        .hint("decompress a compressed archive first")
    })?;
    let target = target()?;
    let plan = Plan { in_place: args.in_place, ..plan };
    let replacement = PendingReplacement::describe(&target, cluster, plan, names.as_ref())?;
    // Scripts rely on an import that fails without changing anything.
    if replacement.is_in_place && args.yes && !args.in_place {
        return Err(Error::refused(
            "nothing was changed: --yes alone does not erase the old files first",
        )
        .hint("add --in-place, or make room on the volume"));
    }
    args.confirm(&format!("Import {file}, and restart the services of {}?", args.volume))?;
    let entries = replacement.run(|session| session.upload(input, size))?;
    eprintln!("imported {entries} files, directories and links");
    target.await_restart()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn partial_file_is_replaced_only_after_its_export_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("all.tar.partial");
        let mut first = create_partial(&path).unwrap();
        first.write_all(b"half").unwrap();
        assert_eq!(create_partial(&path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"half");

        // Not `drop`: a child of another test may hold a copy of the descriptor until its `exec`.
        first.unlock().unwrap();
        create_partial(&path).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"");
    }

    #[test]
    fn finished_archive_is_kept_if_its_name_is_taken_meanwhile() {
        let directory = tempfile::tempdir().unwrap();
        let [partial, file] = ["a.partial", "a"].map(|name| directory.path().join(name));
        let saved = save(file.to_str().unwrap(), |out| {
            out.write_all(b"whole").unwrap();
            fs::write(&file, "mine").unwrap();
            Ok(Summary { entries: 1, changed: true })
        });
        let error = format!("{:?}", saved.unwrap_err());
        assert!(error.contains(CHANGED) && error.contains("a.partial to keep it"), "{error}");
        assert_eq!(fs::read(&partial).unwrap(), b"whole");
        assert_eq!(fs::read(&file).unwrap(), b"mine");
    }

    #[test]
    fn removed_archive_is_not_called_complete() {
        let directory = tempfile::tempdir().unwrap();
        let saved = save(directory.path().join("a").to_str().unwrap(), |_| {
            fs::remove_file(directory.path().join("a.partial")).unwrap();
            Ok(Summary { entries: 1, changed: true })
        });
        let error = format!("{:?}", saved.unwrap_err());
        assert!(error.contains("was removed") && !error.contains(CHANGED), "{error}");
    }

    #[test]
    fn export_neither_publishes_the_file_of_another_nor_overwrites_one() {
        let directory = tempfile::tempdir().unwrap();
        let [partial, file] = ["a.partial", "a"].map(|name| directory.path().join(name));
        let first = create_partial(&partial).unwrap();
        first.unlock().unwrap();
        let second = create_partial(&partial).unwrap();
        publish(&first, &partial, &file).unwrap_err();
        assert!(!file.exists());

        fs::write(&file, "mine").unwrap();
        publish(&second, &partial, &file).unwrap_err();
        assert_eq!(fs::read(&file).unwrap(), b"mine");

        fs::remove_file(&file).unwrap();
        publish(&second, &partial, &file).unwrap();
        assert!(is_at(&second, &file));
    }
}
