//! Groups the commands by task, and hides the connection options where no node is contacted.

use std::fmt::Write as _;

use clap::{Arg, Command, CommandFactory as _};

use super::Cli;
use crate::cluster::access::CONNECTION;

/// Each task, with rows of commands and their purpose.
pub(super) const TASKS: &[(&str, &[(&str, &str)])] = &[
    (
        "Start",
        &[
            ("lab", "try a cluster in QEMU on this host"),
            ("init", "write a cluster file with new secrets"),
            ("import", "convert Heartbeat, Pacemaker, keepalived, LVS or Pound"),
        ],
    ),
    (
        "Set up a cluster",
        &[
            ("keygen", "create keys, tokens and certificates"),
            ("check, explain, simulate", "validate the cluster file, and preview what it does"),
            ("image", "build the boot image, or write it to a disk"),
            ("vm, boot-server, enrol", "boot nodes as virtual machines, or over the network"),
            ("witness", "run a quorum server for a pair"),
            ("hw, cable, alert, drill", "test drivers, a serial cable, alerts and failovers"),
        ],
    ),
    (
        "Watch",
        &[
            ("status", "show what runs where, and any problems"),
            ("log, timeline", "show all events, or explain the last failover"),
        ],
    ),
    (
        "Change",
        &[
            ("diff, apply", "show or apply changed settings, files and services"),
            ("update", "install a new image, one node at a time"),
            ("resize, rotate", "add or remove a node; replace the cluster's keys"),
        ],
    ),
    (
        "Operate",
        &[
            ("move", "move a group to another node"),
            (
                "drain, standby, online, halt",
                "take a node out of service, bring it back, shut it down",
            ),
            ("maintenance, unmanage, manage", "suspend failovers, for all groups or for one"),
            ("restart, reload, run", "restart or reload services; run a command in one"),
            ("rollback, jobs", "undo a service's last deploy; list scheduled jobs"),
            ("backup", "list, make, restore or try backups"),
            ("volume, disk", "manage volumes; install on, replace or erase disks"),
            ("balancer, certificate", "manage real servers and certificates"),
        ],
    ),
    (
        "Diagnose and repair",
        &[
            ("net, filter, connections", "show links, filter rules and connections"),
            ("ping, connect, lookup, capture", "test the network from the nodes; capture packets"),
            ("processes, support", "show processes; write an archive for a bug report"),
            ("cleanup", "clear a group's failures and bans"),
            ("fence, takeover-anyway", "power a node off by its BMC; force a failover"),
            ("recover", "extract a lost cluster file or key from an image"),
        ],
    ),
    (
        "For editors and shells",
        &[("schema, completions, man", "write a JSON Schema, completions or man pages")],
    ),
];

/// The commands that contact no running node of the cluster.
const OFFLINE: [&str; 16] = [
    "lab",
    "init",
    "import",
    "keygen",
    "check",
    "explain",
    "image",
    "vm",
    "boot-server",
    "witness",
    "cable",
    "fence",
    "recover",
    "schema",
    "completions",
    "man",
];

pub(super) const EXIT_STATUS: &str = "Exit status: 0 done or healthy; 1 refused or degraded; 2 no node answered, or none accepted the token; 64 invalid command line.";

/// Builds the clap definition of `kodo`, with the commands grouped by task in its help.
pub(crate) fn command() -> Command {
    let kodo = Cli::command();
    let connection =
        kodo.get_arguments().filter(|option| option.get_help_heading() == Some(CONNECTION));
    let hidden: Vec<Arg> = connection.map(|option| option.clone().hide(true)).collect();
    // A command's own option takes the place of the global one with the same id.
    let kodo = kodo.mut_subcommands(|command| {
        if OFFLINE.contains(&command.get_name()) { command.args(&hidden) } else { command }
    });
    kodo.help_template(format!("{{about}}\n\n{{usage-heading}} {{usage}}\n{}\nOptions:\n{{options}}{{after-help}}", overview()))
        .after_help(format!("In a cluster's directory, commands need no options. `kodo COMMAND --help` has the details.\n{EXIT_STATUS}"))
}

fn overview() -> String {
    let mut text = String::new();
    for (task, rows) in TASKS {
        let _ = writeln!(text, "\n{task}:");
        for (commands, purpose) in *rows {
            let _ = writeln!(text, "  {commands:32}{purpose}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::*;

    #[test]
    fn each_command_is_listed_once() {
        let listed =
            TASKS.iter().flat_map(|(_, rows)| *rows).flat_map(|(names, _)| names.split(", "));
        itertools::assert_equal(
            listed.sorted(),
            command().get_subcommands().map(Command::get_name).sorted(),
        );
    }

    #[test]
    fn offline_commands_accept_the_connection_options_but_hide_them() {
        let help = |name| {
            command().try_get_matches_from(["kodo", name, "--help"]).unwrap_err().to_string()
        };
        assert!(help("status").contains(CONNECTION));
        assert_eq!(OFFLINE.into_iter().find(|name| help(name).contains(CONNECTION)), None);
        command().try_get_matches_from(["kodo", "explain", "timing", "--node", "node1"]).unwrap();
    }
}
