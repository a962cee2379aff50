//! The commands and options of `kodo`, and their help texts.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use kodo_api::DrillKind;
use kodo_host_tools::{image, lab};

use crate::boot_server::BootServer;
use crate::cable::Cable;
use crate::fence::Fence;
use crate::simulate::Simulate;

const AFTER: &str = "\
First steps:
  export KODO_NODE=192.168.0.18,192.168.0.19   every node, the first that answers is asked
  export KODO_TOKEN=...                        your operator token, or --token-file FILE
  kodo status                                  is all well? what is not?
  kodo --node 192.168.0.19 log                 what that node saw and did, and why

To see one fail over, on this host:
  kodo lab                       two emulated machines, and a prompt that breaks them

Before there is a cluster:
  kodo import ha.cf haresources -o cluster.toml   coming from Heartbeat or keepalived?
  kodo keygen cluster.key        the key that signs heartbeats
  kodo keygen --token anna       a token for an operator
  kodo check cluster.toml        is the cluster file sound?
  kodo explain timing cluster.toml   what will clients notice of a failure?
  kodo simulate cluster.toml --fail node1   what will the cluster do about it?
  kodo cable /dev/ttyUSB0        is this null-modem line sound?
  kodo hw                        which network cards and disks have a driver?
  kodo image --cluster cluster.toml --to /dev/sdb   what the nodes start from, on a stick

Before you touch a running cluster:
  kodo simulate cluster.toml --running --standby node1   what would be done, and why?

A changed cluster file for nodes that run:
  kodo diff changed.toml         what would change? can they do it while they run?
  kodo apply changed.toml        checks, shows, asks, then changes all nodes together

A new release, or a file that needs new images:
  kodo update kodo.img   each node in turn, while the others serve; what fails returns by itself

Planned work on node1:
  kodo drain node1       its groups move away; says when it may be switched off
  ...                    work, restart, reflash
  kodo online node1      it is a full member again

A node that hangs, and cannot be reached:
  kodo fence node1 status --file cluster.toml   does its management controller answer?
  kodo fence node1 reboot --file cluster.toml   off at once, and on again

Planned work on everything, such as the switch between the nodes:
  kodo maintenance on    nothing is started, stopped or moved, whatever is seen
  ...                    work
  kodo status            is all as it was?
  kodo maintenance off   failures are acted on again

Exit codes:
  0   done; of status: healthy
  1   refused; of status: degraded; of check: not a cluster file to build from
  2   unknown: no node answered, or none accepted the token
  64  the command line was not understood";

const IMPORT: &str = "\
From Heartbeat 1:
  kodo import /etc/ha.d/ha.cf /etc/ha.d/haresources /etc/ha.d/authkeys -o cluster.toml

From Heartbeat 2 or Pacemaker:
  cibadmin -Q > cib.xml          (or: crm configure show > crm.txt)
  kodo import cib.xml -o cluster.toml          (of Heartbeat: /etc/ha.d/ha.cf too)

From keepalived, with the file of each node and what it includes:
  kodo import node1/keepalived.conf node2/keepalived.conf -o cluster.toml

With what only you know, so that nothing of it is left to replace:
  kodo import ha.cf haresources -o cluster.toml --gateway 192.168.0.1 \\
    --machine node1=192.168.0.18/24,52:54:00:00:01:01,52:54:00:00:01:02 \\
    --machine node2=192.168.0.19/24,52:54:00:00:02:01,52:54:00:00:02:02

Then make a key (kodo keygen cluster.key), name it in the file, and: kodo check cluster.toml";

const SIMULATE: &str = "\
What would the running cluster do now, if node1 failed, or `web` stopped for good?
  kodo simulate cluster.toml --running --fail node1
  kodo simulate cluster.toml --running --stop web

Can the cluster lose any one node?
  kodo simulate cluster.toml --fail node1
  kodo simulate cluster.toml --fail node2

What will this maintenance do, and where would the database go?
  kodo simulate cluster.toml --standby node1 --online node1 --why db

Will the groups return by themselves?
  kodo simulate cluster.toml --fail node1 --join node1 --wait

What does the changed file do to the running cluster?
  kodo simulate cluster.toml --running --apply changed.toml

Of each node `--why` says what speaks against the group there; where it is open, what the
place is worth by location, colocations and stickiness.";

const APPLY: &str = "\
What can change while the nodes run: groups and all their words, locations, colocations, orders,
services' probes and timeouts, services and VIPs that come or go, capacities, operators' tokens,
keys, drills, and what is in the directories that `files` names. What a group is made of stops and
starts again; all else goes on.

What needs images of the new file, and booting the nodes from them one by one: nodes, network
ports, serial lines, timing, split_brain and who decides it, ping, the watchdog, the API's port,
and where a service comes from. Such a file is refused as a whole.

A new cluster key without a missed beat, in three steps, each followed by `kodo apply`:
  1. add the new key as the second line of the key file: both are accepted, the old one signs
  2. swap the two lines: the new one signs
  3. delete the second line, the old key
A step that would cut nodes off is refused.

A node that missed it gets it from the others when it is back. After a loss of all power, nodes
without a state partition run the file of their images: build images of this one when it is
convenient, and before step 3 of a new key.";

/// Builds, tests and operates kodo clusters.
///
/// Talks to the admin API of one node over HTTP. All nodes know the same state, but each has its
/// own log.
#[derive(Debug, Parser)]
#[command(name = "kodo", version, after_help = AFTER, max_term_width = 100, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) access: Access,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// How to reach a node.
#[derive(Debug, Args)]
pub(crate) struct Access {
    /// Address of a node, such as 192.168.0.18; with a port if it is not 5580. Several addresses,
    /// separated by commas, are tried in turn.
    #[arg(
        long = "node",
        global = true,
        id = "address",
        env = "KODO_NODE",
        value_name = "ADDR",
        value_delimiter = ','
    )]
    pub(crate) node: Vec<String>,
    /// File with your operator token on its first line. Without it, the token is read from
    /// KODO_TOKEN. There is no option for the token itself, because other users can see the command
    /// line.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show groups, nodes, paths and problems.
    ///
    /// Exits with 0 when the cluster is healthy, 1 when it is degraded, and 2 when no node could be
    /// asked. A monitoring system can run it as it is.
    Status {
        /// Print the API's JSON instead.
        #[arg(long)]
        json: bool,
    },
    /// Show a node's log: its decisions and the reasons.
    ///
    /// A node keeps the newest 256 lines since its boot. Times are seconds since the boot.
    Log {
        /// Show only this many of the newest lines.
        #[arg(short = 'n', long, value_name = "LINES")]
        lines: Option<usize>,
        /// Go on showing new lines until interrupted.
        #[arg(short, long)]
        follow: bool,
    },
    /// Take a node out of service: its groups move away, and it takes none until `online`.
    ///
    /// The order survives reboots. It survives a power loss of all nodes only with a state
    /// partition: the answer says which disks keep it.
    Standby {
        /// The node's name in the cluster file.
        node: String,
    },
    /// Take a node out of service like `standby`, and wait until it runs nothing.
    ///
    /// Says what the node still runs, and when you can switch it off. Exits with 1 when groups
    /// still run there after the timeout, or stay because nothing is moved at present. Exits with 2
    /// when no node can tell. The node stays on standby in any case.
    Drain {
        /// The node's name in the cluster file.
        node: String,
        /// How long to wait.
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = kodo_config::time::parse)]
        timeout: std::time::Duration,
    },
    /// Undo `standby`, `drain` or a quarantine: the node may run groups again.
    ///
    /// The cluster file's `failback` decides whether groups return at once. A node is in quarantine
    /// when it died more often than the cluster file allows. Find out why first.
    Online {
        /// The node's name in the cluster file.
        node: String,
    },
    /// Run a group on this node, and prefer the node from now on, unless `--once`.
    ///
    /// The old node finishes the requests that it has, and new connections go to the new node. If
    /// the node cannot run the group now, the answer says why and what happens instead. The order
    /// stays open.
    Move {
        /// The group's name in the cluster file.
        group: String,
        /// The node that is to run the group.
        node: String,
        /// Do not prefer the node from now on. When the group has to move again, the order of nodes
        /// in the cluster file counts.
        #[arg(long)]
        once: bool,
    },
    /// Leave all groups alone while people work on the cluster, or end that.
    ///
    /// While maintenance is on, no group is started, stopped or moved, and no failure is counted. A
    /// service that you restart by hand is not restarted elsewhere. If a node dies, its groups run
    /// nowhere until maintenance is off. Leases still count: a node that loses contact with the
    /// others stops what must not run twice.
    Maintenance {
        /// Begin or end maintenance.
        switch: Switch,
        /// Maintenance of a single node does not exist: see `drain`.
        #[arg(hide = true)]
        node: Option<String>,
    },
    /// Manage a group again after `unmanage`.
    Manage {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Leave one group alone: the cluster only watches it.
    ///
    /// Like `maintenance on`, for this group. No node takes it over when its node dies.
    Unmanage {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Confirm that the silent node is dead, so that the cluster takes over its groups.
    ///
    /// The cluster then needs no other evidence. Only for the case that a surviving node says that
    /// it waits for evidence, and you know that the other machine is off. If that machine still
    /// runs, both own the address and the data. Pull its power first. The order has no effect on a
    /// node whose heartbeats arrive.
    TakeoverAnyway {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show a volume on all nodes; compare, grow or repair it.
    Volume(crate::volume::Asked),
    /// Forget a group's failures on every node, so that all nodes may run it again.
    ///
    /// If the group could not be stopped and the cluster file says `on_stop_failure = "block"`, its
    /// node tries the stop again. Fix the cause first.
    Cleanup {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Make a group's services read their files again, without closing connections.
    ///
    /// Asks every node that is named. Those that run the group send its services their
    /// `reload_signal`. The effect depends on the program: nginx and Apache httpd start new
    /// processes, and the old ones finish their requests.
    Reload {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Break a node on purpose, to see how the cluster handles it.
    ///
    /// Works only if the cluster file says `drills = true`. Name exactly one node with --node.
    Drill {
        /// The kind of failure.
        kind: DrillKind,
    },
    /// Stop everything on a node in order, then power it off or reboot it.
    ///
    /// Name exactly one node with --node.
    Halt(Halt),
    /// Switch a node's machine off or on through its management controller.
    ///
    /// Talks to the controllers that the cluster file names, not to a node, so it also works when
    /// every node is dead. `status` tries out whether they answer. Without --yes, it asks before it
    /// switches a machine off.
    Fence(Fence),
    /// Check a cluster file: every error, where it is, why, and what to write instead.
    ///
    /// An image build makes the same checks. Needs no node.
    Check {
        /// The cluster file.
        file: PathBuf,
    },
    /// Explain what a cluster file means in practice. Needs no node.
    Explain {
        #[command(subcommand)]
        what: Explain,
    },
    /// Simulate a cluster: where groups start, and what happens after events.
    ///
    /// Uses the same placement code as the nodes. At first every node is healthy and every group is
    /// where it starts; with `--running`, everything is as in the running cluster. Then the events
    /// happen in the order in which you type them. For each, the command prints every action in its
    /// order, with the cause and the arguments for and against the nodes. Changes nothing anywhere.
    /// Needs no node without `--running`.
    #[command(after_help = SIMULATE)]
    Simulate(Simulate),
    /// Show the differences between two cluster files, or between one and the running cluster.
    ///
    /// `kodo diff OLD NEW` needs no node. `kodo diff NEW` asks every node of the file to compare it
    /// with the file that it runs, and changes nothing. Exits with 0 when running nodes can switch
    /// to the new file (`kodo apply`). Exits with 1 when they cannot, and says why.
    Diff {
        /// The changed file; if there are two, the old one.
        file: PathBuf,
        /// The changed file, when the first one is the old one.
        new: Option<PathBuf>,
    },
    /// Switch running nodes to a changed cluster file, all together.
    ///
    /// Checks the file here and on every node, shows the differences and the moves that follow, and
    /// asks. Then all nodes switch at one instant. No heartbeat is missed, and only groups that the
    /// change affects stop. If any node refuses the file, nothing changes anywhere. Finds the nodes
    /// by the addresses in the file, unless --node names others.
    #[command(after_help = APPLY)]
    Apply(Apply),
    /// Build the boot image of a cluster from its cluster file.
    ///
    /// `kodo.img` boots from a disk, a USB stick or a CD. The build also writes files for network
    /// boot and hypervisors. Needs a Debian host, for the kernel and the services' packages.
    Image(Installing<image::Args>),
    /// Run a cluster in QEMU on this host: no root, no bridges, virtual cables to pull.
    ///
    /// Without COMMAND, builds the image, boots all nodes and shows a prompt (`help` lists its
    /// commands). With COMMAND, sends it to the lab that runs in this directory: `kodo lab status`.
    /// `kodo lab run SCRIPT` runs a script from a cold start.
    Lab(Installing<lab::Args>),
    /// Give the nodes a new image, one after the other, while the cluster serves.
    ///
    /// For nodes that started from a kodo.img, or with --served over the network. Each node named
    /// by --node gets the image into the slot that it does not run from, hands over its groups, and
    /// boots the image. When the node is well again, the next one follows. If it does not become
    /// well, it returns to its old image, and the update ends. A node keeps the new image for good
    /// when its next start goes well too.
    Update(Update),
    /// Store the cluster's keys in the firmware of machines.
    ///
    /// For clusters whose file says `enrolled = true`. Boot each machine once from a kodo.img, by
    /// UEFI, and name it by --node: it writes the keys into its firmware. From then on, the image
    /// that it loads over the network contains no key. Repeat this when the keys have changed.
    Enrol,
    /// List the network cards and disks that nodes have drivers for, and those of the nodes named.
    Hw,
    /// Boot nodes over the network, from the files that an image build wrote.
    ///
    /// For machines without a disk, by BIOS and by UEFI. Runs until you end it. Needs root for the
    /// ports of DHCP, TFTP and HTTP. Says which machine boots, and which settings another DHCP
    /// server would need instead.
    BootServer(BootServer),
    /// Run a witness: when a cluster splits, it decides which part may go on.
    ///
    /// For a third machine that shares neither power feed nor switch with the nodes. Keeps no state
    /// and runs until it is killed. Run exactly one for a cluster, and restart it when its machine
    /// was restored from a snapshot. If only the witness fails, nothing stops.
    Witness(Witness),
    /// Convert the configuration of Heartbeat, Pacemaker or keepalived to a cluster file.
    ///
    /// Recognises each file by its content: ha.cf, haresources, authkeys, cib.xml, crm.txt,
    /// keepalived.conf. The new file says REPLACE where the old files lack a value. At its end it
    /// lists everything that was not converted, with the line and the reason.
    #[command(after_help = IMPORT)]
    Import(Import),
    /// Test a null-modem line before heartbeats depend on it.
    ///
    /// For a laptop with a serial port or USB adapter at one end of the line. If a second laptop
    /// runs the same command at the other end, both directions are measured. If a kodo node sends
    /// its heartbeats there, only that direction is. Exits with 0 when the line is sound, 1 when it
    /// is not, and 2 when nothing arrives.
    Cable(Cable),
    /// Create a cluster key, or an operator's token. Needs no node.
    ///
    /// `kodo keygen FILE` writes a new cluster key to a file that does not exist yet.
    /// `kodo keygen --token NAME` shows a new token once, and the table for the cluster file that
    /// makes nodes accept it. With FILE, the token's hash is added to that tokens file instead.
    Keygen {
        /// Create a token for this operator instead of a key.
        #[arg(long, value_name = "NAME")]
        token: Option<String>,
        /// Output: a new file for a key, a tokens file for a token.
        #[arg(required_unless_present = "token")]
        file: Option<PathBuf>,
    },
}

/// Arguments of `kodo apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// The changed cluster file.
    pub(crate) file: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Go on without this node, which does not answer; may be given several times.
    #[arg(long, value_name = "NODE")]
    pub(crate) without: Vec<String>,
}

/// Arguments of `kodo update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// The new kodo.img.
    pub(crate) image: PathBuf,
    /// The nodes start over the network, from the files in this directory, which `kodo boot-server`
    /// serves on this host.
    #[arg(long, value_name = "DIR")]
    pub(crate) served: Option<PathBuf>,
    /// Go on even if other nodes are missing, so that no node serves while one restarts.
    #[arg(long)]
    pub(crate) accept_outage: bool,
}

/// Arguments of a command that needs other programs on this host.
#[derive(Debug, Args)]
pub(crate) struct Installing<T: Args> {
    #[command(flatten)]
    pub(crate) args: T,
    /// Never install missing programs; print the command that installs them instead.
    #[arg(long)]
    pub(crate) no_install: bool,
}

/// Arguments of `kodo import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The old files of all nodes, in any order.
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// New file for the cluster file. Without it, the cluster file is printed.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Values of a node that the old files lack: its address, the MAC address of its LAN port, and
    /// the MAC address of the port to the other node.
    #[arg(long = "machine", value_name = "NAME=ADDRESS/PREFIX[,MAC[,MAC]]")]
    pub(crate) nodes: Vec<kodo_import::NodeOption>,
    /// The gateway of the LAN.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) gateway: Option<std::net::IpAddr>,
}

/// Arguments of `kodo witness`.
#[derive(Debug, Args)]
pub(crate) struct Witness {
    /// Address to listen on. Use the same address as in the cluster files: nodes reject an answer
    /// from any other address of this machine.
    #[arg(long, value_name = "ADDR:PORT", default_value = "0.0.0.0:5581")]
    pub(crate) listen: std::net::SocketAddr,
    /// A list of clusters, or a cluster file; may name several.
    ///
    /// A list has, for each cluster: `[[cluster]]`, `name = "web"`, `key_file = "web.key"` (or
    /// `key`), and for the log `nodes = ["node1", "node2"]`. A key file may hold two keys while the
    /// nodes change from one to the other. Of a cluster file, only the name, the nodes and the
    /// witness's key are read, so this machine does not need the cluster's key.
    #[arg(long, value_name = "FILE", required = true, num_args = 1..)]
    pub(crate) cluster: Vec<PathBuf>,
    /// Time after a start in which the witness grants nothing. It keeps nothing on disk, so its
    /// earlier grants must be over by then. It serves no cluster whose bound W is longer. Never
    /// start it with a shorter time than it ran with before.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = kodo_config::time::parse)]
    pub(crate) hold_off: std::time::Duration,
}

/// Topics of `kodo explain`.
#[derive(Debug, Subcommand)]
pub(crate) enum Explain {
    /// How long it takes to notice a failure and to serve elsewhere, and where each bound comes
    /// from.
    Timing {
        /// The cluster file.
        file: PathBuf,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    /// From now on.
    On,
    /// No longer.
    Off,
}

/// The step after an orderly leave.
#[derive(Clone, Copy, Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Halt {
    /// Power the machine off.
    #[arg(long)]
    pub(crate) power_off: bool,
    /// Reboot the machine.
    #[arg(long)]
    pub(crate) reboot: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_and_argument_is_explained() {
        fn look(command: &clap::Command) {
            assert!(command.get_about().is_some(), "{}", command.get_name());
            for argument in command.get_arguments() {
                assert!(
                    argument.get_help().is_some(),
                    "{} {}",
                    command.get_name(),
                    argument.get_id()
                );
            }
            command.get_subcommands().for_each(look);
        }
        look(&Cli::command());
    }

    #[test]
    fn several_nodes() {
        let cli = Cli::try_parse_from(["kodo", "--node", "192.0.2.1,192.0.2.2", "status"]).unwrap();
        assert_eq!(cli.access.node, ["192.0.2.1", "192.0.2.2"]);
    }

    #[test]
    fn the_node_to_ask_is_not_the_node_to_act_on() {
        let cli = Cli::try_parse_from(["kodo", "--node", "192.0.2.1", "standby", "node2"]).unwrap();
        assert_eq!(cli.access.node, ["192.0.2.1"]);
        assert!(matches!(cli.command, Command::Standby { node } if node == "node2"));
    }

    #[test]
    fn halt_wants_exactly_one_kind() {
        let parse =
            |args: &[&str]| Cli::try_parse_from(["kodo", "halt"].iter().chain(args)).is_ok();
        assert!(parse(&["--reboot"]) && parse(&["--power-off"]));
        assert!(!parse(&[]) && !parse(&["--reboot", "--power-off"]));
    }
}
