//! `kodo backup restore`: an import whose files go from the repository straight to the node.

use std::path::PathBuf;

use clap::Args;
use kodo_sealed::archive::{Plan, read_list};
use kodo_settings::backup::Task;

use super::choice::BackupChoice;
use super::{Backup, run_task};
use crate::cluster::transfer::{self, IncomingFiles, MountedVolume, PendingReplacement};
use crate::error::Error;
use crate::output::terminal::confirm;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Files or directories, such as /data/media [default: all]
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    choice: BackupChoice,
    /// Erase the old files first. That is the default if the backup does not fit beside them.
    #[arg(long)]
    in_place: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) fn run(args: &Arguments, backup: Backup<'_>) -> Result<(), Error> {
    let volume = &backup.source.volume;
    let paths = transfer::paths(backup.cluster, volume, &args.paths)?;
    let target = MountedVolume::find(backup.cluster, volume, None, backup.access)?;
    let chosen = args.choice.choose(backup.list()?)?;
    let named = paths.iter().filter(|_| !paths.is_all());
    let named = named.map(|path| path.to_string_lossy().into_owned());
    let arguments: Vec<String> = std::iter::once(chosen.id.clone()).chain(named).collect();
    let mut names = IncomingFiles::default();
    for (path, size) in read_list(&backup.run(Task::Files, &arguments)?) {
        names.add(path.to_owned(), size);
    }
    let is_whole = paths.is_all();
    let plan = Plan { paths, in_place: args.in_place, from_backup: true };
    let replacement = PendingReplacement::describe(&target, backup.cluster, plan, Some(&names))?;
    if !args.yes {
        confirm(&format!("Restore {}, and restart the services of {volume}?", chosen.short_id()))?;
    }
    let reservation = backup.reserve()?;
    let work = move || run_task(reservation, Task::Restore, &arguments).map(drop);
    replacement.run(|session| session.receive_from_backup(work))?;
    // The services do not wait for this.
    let adopted = if is_whole { backup.run(Task::Adopt, &[]).map(drop) } else { Ok(()) };
    target.await_restart()?;
    adopted.map_err(|error| {
        error
            .followed_by("The restore is complete.")
            .hint("`kodo backup now --start-over` resumes the backups")
    })
}
