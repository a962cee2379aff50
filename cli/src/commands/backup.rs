//! `kodo backup`: has the backup program on the volume's node list, make, check or restore backups.

mod choice;
mod drill;
mod restore;

use clap::{Args, Subcommand};
use itertools::Itertools as _;
use kodo_api::Bytes;
use kodo_config::Cluster;
use kodo_config::cluster::Service;
use kodo_settings::backup::{ListedBackup, Source, Task};

use crate::cluster::access::NodeAccess;
use crate::cluster::runs::ReservedNode;
use crate::error::{DONE, Error};
use crate::local::cluster_file::load_cluster;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::printable;

pub(crate) const EXAMPLES: &str = "\
Restore everything from the latest backup, or one directory from an earlier one:
  kodo backup restore
  kodo backup restore /data/media --at '2027-01-03 14:00'

Prove in the lab that the latest backup works:
  kodo backup drill -- kodo run postgresql -- pg_amcheck --install-missing";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The name of the `[[backup]]`, if the cluster file has several.
    #[arg(long, global = true, value_name = "NAME")]
    name: Option<String>,
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// List the complete backups. This is the default.
    List,
    /// Make a backup now, such as before a migration.
    Now {
        /// Also if the repository has backups of an earlier volume. `keep` removes those in time.
        #[arg(long)]
        start_over: bool,
    },
    /// Check the repository now, and read an eighth of its data.
    Verify,
    /// Replace the volume's files, or some of them, by those of a backup, and restart its services.
    Restore(restore::Arguments),
    /// Boot the cluster file in a lab on this host with a backup's data, and run a command that
    /// checks it.
    ///
    /// The command gets the lab's nodes in KODO_NODE, and the address of the first VIP in KODO_VIP.
    /// Its exit status is that of the drill. The lab's nodes reach nothing outside the lab.
    Drill(drill::Arguments),
}

/// One `[[backup]]` of the cluster file.
#[derive(Clone, Copy)]
struct Backup<'a> {
    cluster: &'a Cluster,
    service: &'a Service,
    source: &'a Source,
    access: &'a NodeAccess,
}

pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> Result<u8, Error> {
    let cluster = load_cluster(access.file()).map_err(Error::invalid_file)?;
    let backup = Backup::find(&cluster, args.name.as_deref(), access)?;
    match &args.action {
        None | Some(Action::List) => print(&listing(&backup.list()?))?,
        Some(Action::Now { start_over }) => {
            if *start_over {
                backup.run(Task::Adopt, &[])?;
            }
            backup.run_and_print(Task::Create)?;
        }
        Some(Action::Verify) => backup.run_and_print(Task::Verify)?,
        Some(Action::Restore(args)) => restore::run(args, backup)?,
        Some(Action::Drill(args)) => return drill::run(args, backup),
    }
    Ok(DONE)
}

impl<'a> Backup<'a> {
    fn find(
        cluster: &'a Cluster,
        name: Option<&str>,
        access: &'a NodeAccess,
    ) -> Result<Self, Error> {
        let all = cluster.services.iter().filter_map(|service| {
            Some(Backup { cluster, service, source: service.backup.as_ref()?, access })
        });
        let names = all.clone().map(|backup| &backup.service.name).join(", ");
        let named = all.filter(|backup| name.is_none_or(|name| name == backup.service.name));
        named.exactly_one().map_err(|_| {
            if names.is_empty() {
                Error::usage(format!("{} has no `[[backup]]`", access.file().display()))
                    .hint("add one as in docs/operate/backups.md, and run `kodo update`")
            } else {
                Error::usage(format!("choose a backup with --name: {names}"))
            }
        })
    }

    fn reserve(self) -> Result<ReservedNode, Error> {
        ReservedNode::new(&self.service.name, self.cluster, self.access)
    }

    /// Runs a task on the volume's node, and returns its output.
    fn run(self, task: Task, arguments: &[String]) -> Result<Vec<u8>, Error> {
        run_task(self.reserve()?, task, arguments)
    }

    fn run_and_print(self, task: Task) -> Result<(), Error> {
        print(&String::from_utf8_lossy(&self.run(task, &[])?))
    }

    /// The complete backups, the oldest first.
    fn list(self) -> Result<Vec<ListedBackup>, Error> {
        serde_json::from_slice(&self.run(Task::List, &[])?)
            .map_err(|error| Error::unknown(format!("the list of backups is damaged: {error}")))
    }
}

/// Runs a task, and returns its output. The program itself prints why it fails.
fn run_task(reservation: ReservedNode, task: Task, arguments: &[String]) -> Result<Vec<u8>, Error> {
    let node = reservation.node.clone();
    let mut output = Vec::new();
    match reservation.run(task.command(arguments), None, &mut output)? {
        0 => Ok(output),
        _ => Err(Error::refused(format!(
            "`{}` has failed on {node}, for the reason above",
            task.word()
        ))),
    }
}

fn listing(all: &[ListedBackup]) -> String {
    if all.is_empty() {
        return "The repository has no complete backup of this volume.\n".to_owned();
    }
    let header = ["id", "time (UTC)", "files", "size", "added"].map(str::to_owned).to_vec();
    let rows = all.iter().map(|backup| {
        let totals = backup.summary.unwrap_or_default();
        vec![
            printable(backup.short_id()),
            printable(&backup.second()),
            totals.total_files_processed.to_string(),
            Bytes(totals.total_bytes_processed).to_string(),
            Bytes(totals.data_added_packed).to_string(),
        ]
    });
    table(std::iter::once(header).chain(rows))
}
