//! `kodo disk`: lists the nodes' disks; installs on one, gives one to a volume, or erases one. The
//! node decides whether that is safe.

mod image;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::time::Duration;

use kodo_api::{Bytes, CopyState, DISKS, DiskPartition, NodeDisk, Status, Volume, VolumeKind};
use kodo_sealed::disks::{self, Command, Plan, Request};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::cluster::disks::DiskSession;
use crate::cluster::each::{ask_all, on_each};
use crate::error::Error;
use crate::interrupt;
use crate::output::terminal::{ask_yes_no, print};
use crate::output::{self, volume};

/// Time for the volume helper to take a new partition into use.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const EXAMPLES: &str = "\
Install a node that has booted from the ISO, and later move its replica to a second disk:
  kodo disk
  kodo disk install node1 S4EVNX0N123456
  kodo disk use node1 WD-WX12A3456789 data";

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    /// Without an action, the disks are listed.
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
    /// Print the API's JSON instead, one object for each node.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Action {
    /// Write kodo.img to a disk of a node that has booted from an ISO, a USB drive or the network.
    ///
    /// A volume on the disk is kept, and stays in use. All else on it is lost.
    Install {
        #[command(flatten)]
        target: Target,
        /// The image to write.
        #[arg(long, value_name = "FILE", default_value = "out/kodo.img")]
        image: PathBuf,
    },
    /// Give a volume a blank disk, or the free space of the boot disk.
    ///
    /// A replica that the node has on another disk is retired, and the new one is copied from the
    /// other node. So move the group to that node first.
    Use {
        #[command(flatten)]
        target: Target,
        /// The volume's name in the cluster file.
        volume: String,
    },
    /// Overwrite a disk, or one partition, with zeros.
    ///
    /// The boot disk and a replica in use are refused. The node goes on if this command is
    /// interrupted.
    Erase {
        #[command(flatten)]
        target: Target,
        /// Erase only this partition. If it is a volume's, it becomes a new replica.
        #[arg(long, value_name = "NAME")]
        partition: Option<String>,
        /// Erase it even if it may have the only current data of a volume.
        #[arg(long)]
        last_replica: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// The node's name in the cluster file.
    node: String,
    /// The disk's serial number, as `kodo disk` shows it.
    serial: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// A command for one disk, with its node and all other nodes that answer.
struct DiskCommand<'a> {
    target: &'a Target,
    client: &'a Client,
    status: &'a Status,
    all: &'a [(Client, Status)],
    session: DiskSession<'a>,
}

pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> Result<(), Error> {
    let Some(action) = &args.action else {
        return on_each(access, |client, _| list(client, args.json));
    };
    let (Action::Install { target, .. }
    | Action::Use { target, .. }
    | Action::Erase { target, .. }) = action;
    let clients: Vec<Client> = access.client_for_each_node()?.map(|(client, _)| client).collect();
    let mut all = Vec::new();
    let mut failure = None;
    for (status, client) in ask_all(&clients, Client::status).into_iter().zip(clients) {
        match status {
            Ok(status) => all.push((client, status)),
            Err(error) => failure = Some(error),
        }
    }
    let Some((client, status)) = all.iter().find(|(_, status)| status.node == target.node) else {
        let names: Vec<&str> = all.iter().map(|(_, status)| &*status.node).collect();
        let is_known =
            all.iter().any(|(_, status)| status.nodes.iter().any(|node| node.name == target.node));
        return Err(match failure {
            Some(failure) if is_known || all.is_empty() => Error::from(failure).at(&target.node),
            _ => Error::usage(format!("{} is not one of {}", target.node, names.join(", "))),
        });
    };
    disks_of(client, status)?;
    let session = DiskSession::new(client, &target.node, access.file())?;
    let found = DiskCommand { target, client, status, all: &all, session };
    match action {
        Action::Install { image, .. } => image::install(&found, image, access.file()),
        Action::Use { volume, .. } => found.assign(volume),
        Action::Erase { partition, last_replica, .. } => found.erase(disks::Action::Erase {
            partition: partition.clone(),
            may_be_last: *last_replica,
        }),
    }
}

fn disks_of(client: &Client, status: &Status) -> Result<Vec<NodeDisk>, Error> {
    client.get_optional(DISKS)?.ok_or_else(|| {
        Error::refused(format!(
            "{} runs {}, which cannot manage disks",
            status.node, status.release
        ))
        .hint("kodo update")
    })
}

fn list(client: &Client, as_json: bool) -> Result<(), Error> {
    let status = client.status()?;
    let disks = disks_of(client, &status)?;
    if as_json {
        return print(&format!("{}\n", serde_json::json!({ "node": status.node, "disks": disks })));
    }
    let text = disks.iter().map(|disk| {
        output::disks::disk(disk, |partition| describe_volume(&status, &disks, partition))
    });
    let text: String = if disks.is_empty() { "  no disks\n".to_owned() } else { text.collect() };
    print(&format!("{}\n{text}", status.node))
}

/// The volume of a partition, and its state on that node.
fn describe_volume(status: &Status, disks: &[NodeDisk], partition: &DiskPartition) -> String {
    let found =
        status.volumes.iter().find(|volume| Some(&volume.name) == partition.volume.as_ref());
    found.map_or_else(String::new, |found| {
        if partition.is_duplicate(disks) {
            return format!("NOT USED: volume {} is on another partition", found.name);
        }
        let in_use = if found.mounted { ", in use" } else { "" };
        format!("volume {}: {}{in_use}", found.name, volume::state(found))
    })
}

impl DiskCommand<'_> {
    fn plan(&self, action: disks::Action) -> Result<Option<Plan>, Error> {
        self.session.plan(Command::Disk(self.target.serial.clone(), action))
    }

    /// Shows what is on the disk, asks, and starts the plan.
    fn start(&self, plan: &Plan, question: &str) -> Result<(), Error> {
        let Target { node, serial, yes } = self.target;
        let disks = disks_of(self.client, self.status)?;
        let remark = |partition: &DiskPartition| {
            let remark = if plan.kept.contains(&partition.start) { "kept" } else { "WILL BE LOST" };
            format!("{remark:12}  {}", describe_volume(self.status, &disks, partition))
        };
        let shown = disks.iter().find(|disk| disk.serial == *serial);
        let shown =
            shown.ok_or_else(|| Error::refused(format!("{node} no longer has disk {serial}")))?;
        print(&format!("{node}\n{}", output::disks::disk(shown, remark)))?;
        if !(*yes || (io::stdin().is_terminal() && ask_yes_no(question))) {
            return Err(Error::usage("nothing was done; --yes confirms it"));
        }
        interrupt::set_message("The node goes on: `kodo disk` shows the progress.");
        self.session.order(&Request::Start(plan.ticket))
    }

    fn erase(&self, action: disks::Action) -> Result<(), Error> {
        let Target { node, serial, .. } = self.target;
        let what = match &action {
            disks::Action::Erase { partition: Some(name), .. } => {
                format!("partition {name} of disk {serial}")
            }
            _ => format!("disk {serial}"),
        };
        let Some(plan) = self.plan(action)? else { return Ok(()) };
        self.start(&plan, &format!("Erase {what} on {node}? All data on it will be lost."))?;
        self.session.follow(&plan, |_| Ok(false))?;
        print(&format!("{node}: {what} is erased\n"))
    }

    /// Runs `kodo disk use`: gives the disk to the volume `name`, and waits until the node uses it.
    fn assign(&self, name: &str) -> Result<(), Error> {
        let Target { node, serial, .. } = self.target;
        let volumes = self.all.iter().flat_map(|(_, status)| &status.volumes);
        let size = volumes.filter(|volume| volume.name == name).map(|volume| volume.size).max();
        let action = disks::Action::Use { volume: name.to_owned(), size: size.unwrap_or(0) };
        let has_old_partition = |disk: &NodeDisk| {
            disk.serial != *serial
                && disk.partitions.iter().any(|partition| partition.volume.as_deref() == Some(name))
        };
        let old = disks_of(self.client, self.status)?.into_iter().find(has_old_partition);
        if let Some(plan) = self.plan(action)? {
            let moved = old.as_ref().map(|old| {
                let gap = ", so it has no second replica until the resync ends";
                let is_attached = old.partitions.iter().any(|partition| partition.attached);
                format!(
                    " Its partition on {} is retired{}.",
                    old.serial,
                    if is_attached { gap } else { "" }
                )
            });
            let size = if plan.length == 0 {
                "its partition".to_owned()
            } else {
                Bytes(plan.length).to_string()
            };
            self.start(
                &plan,
                &format!(
                    "Give {name} {size} of disk {serial} on {node}?{}",
                    moved.unwrap_or_default()
                ),
            )?;
            self.session.follow(&plan, |_| Ok(false))?;
        }
        // Listing its disks makes a node notice a new partition on a shared one.
        let clients: Vec<Client> = self.all.iter().map(|(client, _)| client.clone()).collect();
        ask_all(&clients, |client| client.get::<Vec<NodeDisk>>(DISKS));
        let attached = self.client.poll_status(ATTACH_TIMEOUT, |status| {
            let volume = status
                .into_iter()
                .flat_map(|status| status.volumes)
                .find(|volume| volume.name == name);
            match volume {
                Some(volume) if is_attached(&volume) => Ok(()),
                Some(_) => Err("attaching it".to_owned()),
                None => Err(format!("waiting for {node}")),
            }
        })?;
        attached.map_err(|_| {
            Error::refused(format!(
                "{name} has its partition on disk {serial}, but {node} does not use it"
            ))
            .hint(format!("`kodo volume {name}` shows why"))
        })?;
        print(&format!(
            "{node}: {name} is on disk {serial}. `kodo volume {name}` shows when it is in sync\n"
        ))?;
        let is_old = |disk: &NodeDisk| old.as_ref().is_some_and(|old| old.serial == disk.serial);
        let mut disks = disks_of(self.client, self.status)?.into_iter();
        match disks.find(|disk| is_old(disk) && (disk.error.is_some() || has_old_partition(disk))) {
            Some(NodeDisk { serial, .. }) => print(&format!(
                "Remove disk {serial} before the next boot: its partition may still have the same name\n"
            )),
            None => Ok(()),
        }
    }
}

/// Whether a node can use its partition of a volume. A replica may still need its resync.
fn is_attached(volume: &Volume) -> bool {
    volume.problem.is_none()
        && (volume.kind == VolumeKind::Mirrored || volume.copy != CopyState::Unusable)
}
