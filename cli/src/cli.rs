//! The commands and options of `kodo`, and their help texts.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use kodo_host_tools::{image, lab};

use crate::access::Access;
use crate::boot_server::BootServer;
use crate::cable::Cable;
use crate::diagnose::{capture, connections, net_test};
use crate::fence::Fence;
use crate::init::Init;
use crate::observe;
use crate::simulate::Simulate;

const AFTER: &str = "\
Try a failover on this host:
  kodo lab                       two emulated machines, and a prompt that injects faults

Set up a cluster:
  kodo init                      write an example cluster file with new secrets
  kodo import ha.cf haresources -o cluster.toml   convert Heartbeat, Pacemaker or keepalived
  kodo keygen cluster.key        create the key that signs heartbeats
  kodo keygen --token admin      create a token for an operator
  kodo keygen --tls cluster.toml create the certificates for HTTPS
  kodo check cluster.toml        validate the cluster file
  kodo explain timing cluster.toml   show how long each kind of failover takes
  kodo simulate cluster.toml --fail node1   show what a failure would cause
  kodo cable /dev/ttyUSB0        test a null-modem cable
  kodo hw                        list the supported NICs and disk controllers
  kodo image --cluster cluster.toml --to /dev/sdb   write a boot disk or USB drive

Inspect a running cluster:
  export KODO_NODE=192.168.0.18,192.168.0.19   all nodes; the first that answers is used
  export KODO_TOKEN=...                        your operator token, or --token-file FILE
  export KODO_CA=tls/authority.crt             if the cluster uses TLS
  kodo status                                  show what runs where, and any problems
  kodo log --follow                            show the events of all nodes
  kodo timeline                                explain the last failover
  kodo simulate cluster.toml --running --standby node1   preview a command

Find out why a client cannot connect:
  kodo explain packet cluster.toml tcp 198.51.100.7 192.168.0.33:443   which rule it meets
  kodo filter --drops                          the packets that were dropped last
  kodo connections --address 198.51.100.7      its sockets, balanced connections and NAT flows
  kodo connect 10.1.0.21:80                    test a server from each node; also ping and lookup
  kodo --node 192.168.0.18 capture -w lan.pcapng host 198.51.100.7

Change the configuration, or upgrade:
  kodo diff changed.toml         show the changes, and whether they need a new image
  kodo apply changed.toml        validate, confirm, then apply to the running nodes
  kodo update kodo.img           rolling upgrade, with rollback if a node stays unhealthy
  kodo rotate cluster.toml --out new   rotate the keys of cluster, API and witness

Maintain node1:
  kodo drain node1       move its groups away, and wait until it can be powered off
  kodo online node1      let it run groups again

Fence a node that hangs (STONITH):
  kodo fence node1 status --file cluster.toml   query its BMC
  kodo fence node1 reboot --file cluster.toml   power it off and on

Maintain everything, such as the switch between the nodes:
  kodo maintenance on    nothing is started, stopped or moved, even after a failure
  kodo status            check the cluster when you are done
  kodo maintenance off   failures cause failovers again

Exit status:
  0   done; for status: healthy
  1   refused; for status: degraded; for check: the cluster file is invalid
  2   unknown: no node answered, or none accepted the token
  64  invalid command line";

const IMPORT: &str = "\
From Heartbeat 1:
  kodo import /etc/ha.d/ha.cf /etc/ha.d/haresources /etc/ha.d/authkeys -o cluster.toml

From Heartbeat 2 or Pacemaker:
  cibadmin -Q > cib.xml          (or: crm configure show > crm.txt)
  kodo import cib.xml -o cluster.toml          (for Heartbeat, add /etc/ha.d/ha.cf)

With DRBD, add its files for the disks and replication addresses:
  kodo import cib.xml /etc/drbd.d/*.res -o cluster.toml

From keepalived, with the file of each node and what it includes:
  kodo import node1/keepalived.conf node2/keepalived.conf -o cluster.toml

From LVS directors (ldirectord, Piranha, or `ipvsadm --save -n > ipvs.txt`), or from Pound:
  kodo import ha.cf haresources ldirectord.cf -o cluster.toml
  kodo import /etc/pound/pound.cfg -o cluster.toml

With the values that the old files lack, so that fewer are marked REPLACE:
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

For each node, `--why` prints why the group cannot run there, or else the node's score from
locations, colocations and stickiness.";

const APPLY: &str = "\
These can change while the nodes run: groups and all their keys, locations, colocations, orders,
health checks and timeouts, added or removed services and VIPs, capacities, operators' tokens, keys,
drills, and the content of the directories that `files` names. A group whose members change is
restarted; all other groups keep running.

These need a new image and a rolling upgrade (`kodo update`): nodes, NICs, serial links, timing,
split_brain and its arbiter, ping, the watchdog, the API's port, and where a service comes from.
A file with such a change is refused as a whole.

Rotate the cluster key in three steps, each followed by `kodo apply`:
  1. add the new key as the second line of the key file: both are accepted, the old one signs
  2. swap the two lines: the new one signs
  3. delete the second line, the old key
A step that would cut nodes off is refused.

A node that was off fetches the change from the others. After a loss of all power, nodes
without a state partition run the file of their images: build images of this one when it is
convenient, and before step 3 of a new key.";

/// Builds, tests and operates kodo clusters.
///
/// Talks to the nodes' admin API, over HTTPS with --ca, and otherwise over HTTP.
#[derive(Debug, Parser)]
#[command(name = "kodo", version = env!("KODO_RELEASE"), after_help = AFTER, max_term_width = 100, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) access: Access,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show groups, nodes, paths and problems.
    ///
    /// Exits with 0 when the cluster is healthy, 1 when it is degraded, and 2 when no node could be
    /// asked. A monitoring system can run it as it is.
    Status(observe::status::Asked),
    /// Show the events of all nodes, a service's output, or the kernel's log.
    ///
    /// Times are UTC. Each node keeps its newest 1,024 events, and copies of those of other nodes
    /// and earlier boots, so the events of a dead or rebooted node are included.
    Log(observe::log::Log),
    /// Show the last failover: its cause and each step, from the events of all nodes.
    Timeline(observe::timeline::Timeline),
    /// Write the status, events, kernel log, counters, drops, processes and connections of all nodes to one archive.
    ///
    /// For a bug report. It contains names and addresses, also those of clients, but no key, token, password or payload.
    Support(observe::support::Support),
    /// Test the alerts by mail, webhook, syslog and SNMP.
    Alert {
        #[command(subcommand)]
        what: Alert,
    },
    /// Take a node out of service: its groups move away, and it takes none until `online`.
    ///
    /// The setting survives reboots. It survives a power loss of all nodes only with a state
    /// partition: the output names the nodes that saved it.
    Standby {
        /// The node's name in the cluster file.
        node: String,
    },
    /// Take a node out of service like `standby`, and wait until it runs nothing.
    ///
    /// Prints what the node still runs, and when you can power it off. Exits with 1 when groups
    /// still run there after the timeout, or stay because nothing is moved at present. Exits with 2
    /// when no node answers. The node stays on standby in any case.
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
    /// when it failed more often than the cluster file allows. Find out why first.
    Online {
        /// The node's name in the cluster file.
        node: String,
    },
    /// Move a group to a node (switchover), and prefer that node from now on, unless `--once`.
    ///
    /// The old node finishes the requests that it has, and new connections go to the new node. If
    /// the node cannot run the group now, the output explains why, and the move stays pending.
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
    /// Turn maintenance mode on or off.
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
    /// Stop managing one group: the cluster only monitors it.
    ///
    /// Like `maintenance on`, for this group. It does not fail over when its node dies.
    Unmanage {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Force a failover: confirm that the unreachable node is powered off.
    ///
    /// The cluster then needs no other evidence. Use it only if a surviving node reports that it
    /// has no quorum or waits for evidence, and you know that the other machine is off. If that
    /// machine still runs, both nodes own the VIP and the data (split brain). Pull its power first.
    /// The command has no effect on a node whose heartbeats arrive.
    TakeoverAnyway {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show a volume on all nodes; compare, grow or repair it; export or import its files.
    #[command(after_help = crate::volume::EXAMPLES)]
    Volume(crate::volume::Asked),
    /// Show the real servers of balancers and proxies; drain or enable a balancer's server.
    ///
    /// Shows each server's state, weight and connections, and why it was removed. A drain survives
    /// a failover, like `standby`.
    Balancer(crate::balancer::Asked),
    /// Show the certificates from ACME, with their expiry and next order; or renew one now.
    #[command(alias = "certificates")]
    Certificate(crate::certificate::Asked),
    /// Clear a group's failure counts and bans, so that all nodes may run it again.
    ///
    /// If the group could not be stopped and the cluster file says `on_stop_failure = "block"`, its
    /// node tries the stop again. Fix the cause first.
    Cleanup {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Make a group's services reload their files, without closing connections.
    ///
    /// Asks every node that is named. Those that run the group send its services their
    /// `reload_signal`. The effect depends on the program: nginx and Apache httpd start new
    /// processes, and the old ones finish their requests.
    Reload {
        /// The group's name in the cluster file.
        group: String,
    },
    /// Stop a service and start it again on the same node, and wait until it is ready.
    ///
    /// Its group keeps its node, its VIPs and its volume, and no failure is counted. A service that
    /// runs on several of the named nodes is restarted on one after the other.
    Restart(crate::restart::Restart),
    /// Run a program once with a service's files, user, environment and volume, such as a migration.
    ///
    /// Input and output are streamed without a terminal, and the exit status is the program's. It also
    /// works while the service cannot start. Needs the cluster key and an operator's token.
    Run(crate::run::Asked),
    /// Break a node on purpose, to see how the cluster handles it; `drill all` tests the whole cluster.
    ///
    /// Works only if the cluster file says `drills = true`. For a single drill, name exactly one node with --node.
    Drill(crate::drill::Asked),
    /// Shut a node down gracefully, then power it off or reboot it.
    ///
    /// Name exactly one node with --node.
    Halt(Halt),
    /// Power a node off or on through its BMC (fencing, STONITH).
    ///
    /// Talks to the BMCs that the cluster file names, not to a node, so it also works when every
    /// node is dead. `status` tests whether they answer. Without --yes, it asks before it powers a
    /// machine off.
    Fence(Fence),
    /// Validate a cluster file, and print each error with its place, reason and remedy.
    ///
    /// An image build makes the same checks. Needs no node.
    Check {
        /// The cluster file.
        file: PathBuf,
        /// Read no keys, tokens, passwords or certificates, and list the files that were left out.
        #[arg(long)]
        without_secrets: bool,
    },
    /// Print the JSON Schema of the cluster file, for editors. Needs no node.
    Schema,
    /// Print the definition of a node's virtual machine, for libvirt or Proxmox. Needs no node.
    Vm(crate::vm::Vm),
    /// Explain what a cluster file means in practice. Needs no node.
    Explain {
        #[command(subcommand)]
        what: Explain,
    },
    /// Simulate a cluster: where groups start, and what happens after events.
    ///
    /// Uses the same placement code as the nodes. Initially every node is healthy and every group
    /// is where it starts; with `--running`, everything is as in the running cluster. Then the
    /// events happen in the order in which you type them. For each, the command prints every action
    /// in its order, with the cause and the arguments for and against the nodes. Changes nothing
    /// anywhere. Needs no node without `--running`.
    #[command(after_help = SIMULATE)]
    Simulate(Simulate),
    /// Show the differences between two cluster files, or between one and the running cluster.
    ///
    /// `kodo diff OLD NEW` needs no node. `kodo diff NEW` asks every node of the file to compare it
    /// with the file that it runs, and changes nothing. Exits with 0 when running nodes can switch
    /// to the new file (`kodo apply`). Exits with 1 when they cannot, and says why.
    Diff(crate::diff::Diff),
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
    /// `kodo.img` boots from a disk, a USB drive, or as an ISO. The build also writes files for
    /// network boot and hypervisors. Needs a Debian host, for the kernel and the services'
    /// packages.
    Image(Installing<image::Args>),
    /// Run a cluster in QEMU on this host: no root, no bridges, virtual cables to pull.
    ///
    /// Without COMMAND, builds the image, boots all nodes and shows a prompt (`help` lists its
    /// commands). With COMMAND, sends it to the lab that runs in this directory: `kodo lab status`.
    /// `kodo lab run SCRIPT` runs a script from a cold start.
    Lab(Installing<lab::Args>),
    /// Install a new image on one node after the other, while the cluster serves.
    ///
    /// For nodes that booted from a kodo.img, or with --served over the network. Each node named by
    /// --node receives the image in its spare slot, hands its groups over, and reboots, but only if
    /// the other nodes can serve alone. When it has been healthy for 20 s, the image is confirmed and
    /// the next node follows. Otherwise the node rolls back, and the update ends. To finish an
    /// interrupted update, run the same command again.
    Update(Update),
    /// Replace the cluster key, the API's certificate authority and the witness's key, while the
    /// cluster serves.
    ///
    /// The keys of ACME are replaced too.
    /// Afterwards a retired disk or an old image gives no access to the cluster. Rewrites the key
    /// files and certificates beside FILE, applies them, then builds an image and installs it on
    /// one node after the other. To finish an interrupted rotation, run the same command again.
    Rotate(Installing<crate::rotate::Rotate>),
    /// Add a node to a running cluster, or remove its last one, without an outage.
    ///
    /// Builds an image, and installs it on one node after the other. To finish an interrupted resize, run
    /// the same command again. To go back, swap the two files.
    Resize(Installing<crate::resize::Resize>),
    /// Store the cluster's keys in the firmware of machines.
    ///
    /// For clusters whose file says `enrolled = true`. Boot each machine once from a kodo.img, by
    /// UEFI, and name it by --node: it writes the keys into its firmware. From then on, the image
    /// that it loads over the network contains no key. Repeat this when the keys have changed.
    Enrol,
    /// List the supported NICs and disk controllers, and those in the nodes named by --node.
    Hw,
    /// Show the packet filter and NAT of the nodes named by --node: each rule, the line of the cluster
    /// file that caused it, and its counter; and the packets that were dropped last.
    Filter {
        /// Show all dropped packets that the nodes keep, and no rules.
        #[arg(long)]
        drops: bool,
        /// Print the API's JSON instead, one object for each node.
        #[arg(long)]
        json: bool,
    },
    /// Show the network of the nodes named by --node: links, bond members, queues, addresses, routes,
    /// neighbours and error counters.
    Net {
        /// Print the API's JSON instead, one object for each node.
        #[arg(long)]
        json: bool,
    },
    /// Capture a node's packets for Wireshark or tcpdump, as a pcap file (pcapng).
    ///
    /// Needs TLS and an operator's token. Name exactly one node with --node. The API's own port is left out.
    #[command(after_help = capture::EXAMPLES)]
    Capture(capture::Asked),
    /// List sockets, balanced connections and NAT flows, and which nodes have each; or delete flows.
    ///
    /// Like ss, `ipvsadm -Lnc` and `conntrack -L` on all nodes named by --node.
    Connections(connections::Asked),
    /// Ping a host from each node named by --node.
    Ping(net_test::Ping),
    /// Test a TCP connection from each node named by --node.
    Connect(net_test::Connect),
    /// Look up a name (DNS) from each node named by --node.
    Lookup(net_test::Lookup),
    /// Show processor, memory and state of each service and process on the nodes named by --node.
    #[command(aliases = ["ps", "top"])]
    Processes {
        /// Print the API's JSON instead, one object for each node.
        #[arg(long)]
        json: bool,
    },
    /// Boot nodes over the network (PXE), from the files that an image build wrote.
    ///
    /// For machines without a disk, by BIOS and by UEFI. Runs until interrupted. Needs root for the
    /// ports of DHCP, TFTP and HTTP. Prints which machine boots, and which settings another DHCP
    /// server would need instead.
    BootServer(BootServer),
    /// Run a witness (quorum server): its vote decides a network partition.
    ///
    /// For a third machine that shares neither power feed nor switch with the nodes. Keeps no state
    /// and runs until it is killed. Run exactly one for a cluster, and restart it when its machine
    /// was restored from a snapshot. If only the witness fails, nothing stops.
    Witness(Witness),
    /// Write an example cluster file with new secrets, or copy a built-in recipe. Needs no node.
    ///
    /// Creates the cluster key, an operator's token (operator.token) and the other secret files
    /// beside the cluster file. If any of the files exists, nothing is written.
    Init(Init),
    /// Convert the configuration of Heartbeat, Pacemaker, keepalived, LVS or Pound to a cluster file.
    ///
    /// Recognises each file by its content: ha.cf, haresources, authkeys, cib.xml, crm.txt,
    /// keepalived.conf, ldirectord.cf, lvs.cf, the output of `ipvsadm --save -n`, pound.cfg, DRBD's *.res,
    /// haproxy.cfg, nginx.conf, unbound.conf, conntrackd.conf, nftables.conf, and the output of `iptables-save`.
    /// Values that the old files lack are marked REPLACE. Comments at
    /// the end list everything that was not converted, with the line and the reason.
    #[command(after_help = IMPORT)]
    Import(Import),
    /// Test a serial link (null-modem cable) before heartbeats depend on it.
    ///
    /// For a laptop with a serial port or USB adapter at one end of the cable. If a second laptop
    /// runs the same command at the other end, both directions are measured. If a kodo node sends
    /// its heartbeats there, only that direction is. Exits with 0 when the link is good, 1 when it
    /// is not, and 2 when nothing arrives.
    Cable(Cable),
    /// Create a cluster key, a token, or the API's TLS certificates. Needs no node.
    ///
    /// `kodo keygen FILE` writes a new cluster key to a file that does not exist yet.
    ///
    /// `kodo keygen --token NAME` shows a new token once, and the table for the cluster file that
    /// makes nodes accept it. With FILE, the token's hash is added to that tokens file instead.
    ///
    /// `kodo keygen --tls cluster.toml` creates a certificate authority and a certificate for each
    /// node, in tls/ beside the cluster file. Run it again after adding a node or an address.
    Keygen(crate::keygen::Keygen),
    /// Recover a lost cluster file, key file and other secrets from an image. Needs no node.
    ///
    /// An image has neither the operators' tokens nor tls/authority.key.
    Recover {
        /// A kodo.img, or a node's boot disk such as /dev/sdb.
        image: PathBuf,
        /// A new directory for the files.
        directory: PathBuf,
    },
    /// Print the completions for a shell: `source <(kodo completions bash)`.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write man pages: `kodo man ~/.local/share/man/man1`.
    Man {
        /// The directory for the pages.
        directory: PathBuf,
    },
}

/// Commands of `kodo alert`.
#[derive(Debug, Subcommand)]
pub(crate) enum Alert {
    /// Make each node named by --node send a test to every channel, and show each result.
    Test,
}

/// Arguments of `kodo apply`.
#[derive(Debug, Default, Args)]
pub(crate) struct Apply {
    /// The changed cluster file.
    pub(crate) file: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Continue without this node, which does not answer; may be given several times.
    #[arg(long, value_name = "NODE")]
    pub(crate) without: Vec<String>,
    /// Deploy this service with Debian's current packages, although its settings are unchanged.
    #[arg(long, value_name = "SERVICE")]
    pub(crate) rebuild: Vec<String>,
    /// Build new root file systems from exactly the packages of this kodo.lock.
    #[arg(long, value_name = "FILE")]
    pub(crate) lock: Option<PathBuf>,
    /// The nodes are those of `kodo lab`: use its times, and no TLS.
    #[arg(long)]
    pub(crate) lab: bool,
}

/// Arguments of `kodo update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// The new kodo.img.
    #[arg(required_unless_present = "clear")]
    pub(crate) image: Option<PathBuf>,
    /// The nodes boot over the network, from the files in this directory, which `kodo boot-server`
    /// serves on this host.
    #[arg(long, value_name = "DIR")]
    pub(crate) served: Option<PathBuf>,
    /// Reboot each node even if the other nodes cannot serve meanwhile.
    #[arg(long)]
    pub(crate) accept_outage: bool,
    /// Send the image, with all its secrets, unencrypted to nodes that run release 0.1.0.
    #[arg(long)]
    pub(crate) allow_clear_text: bool,
    /// Install nothing: dismiss reported rollbacks, and images that were uploaded but not booted.
    #[arg(long, conflicts_with_all = ["image", "served", "accept_outage"])]
    pub(crate) clear: bool,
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
    /// Which rule, NAT, balancer or proxy the first packet of a connection meets on the active node.
    ///
    /// For example: kodo explain packet cluster.toml tcp 198.51.100.7 192.168.0.33:443
    Packet(crate::explain_packet::Asked),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    /// Begin maintenance.
    On,
    /// End maintenance.
    Off,
}

/// The step after a graceful shutdown.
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
