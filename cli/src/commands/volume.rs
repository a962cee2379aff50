//! `kodo volume`: shows a volume as each node has it, and sends an action to the nodes that it
//! concerns. The nodes decide whether it is safe.

mod archive;
mod repair;

use std::path::PathBuf;

use clap::ValueEnum;
use clap::builder::PossibleValue;
use kodo_api::{CopyState, Direction, VOLUME, Volume, VolumeAction, VolumeKind};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::error::Error;
use crate::output::table::table;
use crate::output::terminal::{confirm, print};
use crate::output::volume::row;

pub(crate) const EXAMPLES: &str = "\
Copy a volume's files to this host, and back to this or another cluster:
  kodo volume data export backup.tar
  kodo volume data import backup.tar

Replace one directory:
  kodo volume data import backup.tar --path /data/media

With compression; the options report a failed export, and keep an earlier backup:
  set -o pipefail -o noclobber
  kodo volume data export - | zstd > backup.tar.zst
  zstd -dc backup.tar.zst | kodo volume data import - --yes";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The volume's name in the cluster file.
    volume: String,
    /// Without an action, the state of the volume is shown.
    pub(crate) action: Option<Action>,
    /// The node whose replica is discarded or vouched for; or the archive, `-` for a pipe.
    #[arg(value_name = "NODE|FILE", required_if_eq_any = [("action", "discard"), ("action", "vouch"), ("action", "export"), ("action", "import")])]
    target: Option<String>,
    /// Stop the volume's services during the export, instead of taking a snapshot.
    #[arg(long)]
    stop: bool,
    /// Export or replace only this file or directory; may be repeated.
    #[arg(long, value_name = "PATH")]
    path: Vec<PathBuf>,
    /// Erase the old files before the import. Without --yes, that is offered if the new files do
    /// not fit beside them.
    #[arg(long)]
    in_place: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    OperatorCommand(VolumeAction),
    Repair,
    Transfer(Direction),
}

impl ValueEnum for Action {
    fn value_variants<'a>() -> &'a [Action] {
        &[
            Action::OperatorCommand(VolumeAction::Compare),
            Action::OperatorCommand(VolumeAction::Grow),
            Action::OperatorCommand(VolumeAction::Discard),
            Action::OperatorCommand(VolumeAction::Vouch),
            Action::Repair,
            Action::Transfer(Direction::Export),
            Action::Transfer(Direction::Import),
        ]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = match self {
            Action::OperatorCommand(order) => return order.to_possible_value(),
            Action::Repair => {
                ("repair", "Compare the replicas, stop the services, and run e2fsck or xfs_repair")
            }
            Action::Transfer(Direction::Export) => {
                ("export", "Write the volume's files to a new tar archive FILE")
            }
            Action::Transfer(Direction::Import) => (
                "import",
                "Replace the volume's files by those of the tar archive FILE, and restart its services",
            ),
        };
        Some(PossibleValue::new(name).help(help))
    }
}

/// The volume on one node.
struct NodeVolume {
    client: Client,
    node: String,
    volume: Volume,
}

pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> Result<(), Error> {
    let name = &args.volume;
    let mut found = find(name, access.client_for_each_node()?)?;
    let action = match args.action {
        Some(Action::Transfer(direction)) => {
            return archive::run(args, access, direction, &found);
        }
        _ if args.in_place || !args.path.is_empty() => {
            return Err(Error::usage("--path and --in-place are for export and import"));
        }
        Some(Action::Repair) if args.target.is_some() => {
            return Err(Error::usage("repair takes no node: it repairs both replicas"));
        }
        Some(Action::Repair) => return repair::run(args, access.file(), &found),
        Some(Action::OperatorCommand(action)) => Some(action),
        None => None,
    };
    print(&table(found.iter().map(|entry| row(&entry.node, &entry.volume))))?;
    let problems =
        found.iter().filter_map(|entry| Some((&entry.node, entry.volume.problem.as_ref()?)));
    print(&problems.map(|(node, text)| format!("{node}: {text}\n")).collect::<Vec<_>>().concat())?;
    let Some(mut action) = action else { return Ok(()) };
    let mut others = Vec::new();
    if let Some(node) = &args.target {
        (found, others) = found.into_iter().partition(|entry| entry.node == *node);
        if found.is_empty() {
            return Err(Error::usage(format!("{node} is not one of the nodes above")));
        }
    }
    // A file system can grow only when both partitions have.
    found.sort_by_key(|entry| entry.volume.mounted);
    let last = &found[found.len() - 1..];
    let node = &last[0].node;
    let grows = if last[0].volume.mounted {
        "it grows"
    } else {
        "the file system grows when its group next starts (after failures: `kodo cleanup GROUP`)"
    };
    let (recipients, message) = match action {
        VolumeAction::Compare => (last, "the replicas are being compared"),
        VolumeAction::Grow if last[0].volume.kind != VolumeKind::Mirrored => (last, grows),
        VolumeAction::Grow if found.len() < 2 => {
            return Err(Error::usage("both replicas must grow: --node ADDR,ADDR"));
        }
        VolumeAction::Grow => (&found[..], grows),
        VolumeAction::Discard | VolumeAction::Keep => {
            args.confirm(&format!(
                "All data of {name} that only {node} has will be lost. Continue?"
            ))?;
            // The other node holds the resync back, and knows which blocks differ.
            others.retain(|NodeVolume { volume, .. }| {
                volume.contested && (volume.mounted || volume.copy == CopyState::Alone)
            });
            if others.is_empty() || last[0].volume.mounted || last[0].volume.diverged {
                (last, "the other replica replaces it")
            } else {
                action = VolumeAction::Keep;
                (&others[..], "the blocks that differ are being overwritten")
            }
        }
        VolumeAction::Vouch => {
            if let Some(other) = others.first() {
                return Err(Error::refused(format!(
                    "nothing was done: {} answers, and vouch is for a volume whose other node is powered off. Repair the network between the nodes",
                    other.node
                )));
            }
            args.confirm(&format!(
                "Writes that {node} has missed will be lost. The other node must not boot again \
                 while {node} is off.\nIs the other node powered off?"
            ))?;
            (last, "this replica is the current one from now on")
        }
    };
    let body = serde_json::json!({ "volume": name, "action": action }).to_string();
    recipients.iter().try_for_each(|entry| entry.client.post::<()>(VOLUME, body.as_bytes()))?;
    print(&format!("{message}: `kodo volume {name}` shows the result\n"))
}

impl Arguments {
    fn confirm(&self, question: &str) -> Result<(), Error> {
        if self.yes { Ok(()) } else { confirm(question) }
    }
}

/// The volume on all nodes that answer and have it: at least one.
fn find<'a>(
    name: &str,
    nodes: impl Iterator<Item = (Client, &'a String)>,
) -> Result<Vec<NodeVolume>, Error> {
    let mut found = Vec::new();
    let mut error = Error::usage(format!("no node has a volume {name}: see `kodo status`"));
    for (client, address) in nodes {
        // A busy node may miss one request.
        match client.status().or_else(|_| client.status()) {
            Ok(status) => {
                let volume = status.volumes.into_iter().find(|volume| volume.name == name);
                found.extend(volume.map(|volume| NodeVolume { client, node: status.node, volume }));
            }
            Err(failure) => {
                // Standard output may be an archive.
                eprintln!("  {address} did not answer");
                error = failure.into();
            }
        }
    }
    if found.is_empty() { Err(error) } else { Ok(found) }
}
