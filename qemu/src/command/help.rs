//! Help texts of the lab's commands.

use clap::CommandFactory as _;

use super::Command;

const EXPR: &str = "\
An EXPR is one or several comparisons joined by `and`; = != < <= > >= compare.
  client = NODE|none|any       who answers the client behind the VIP
  vip = NODE|none|A+B          who answers for the first VIP on the wire (vip.ADDRESS: another)
  NODE.power = on|off|paused|stalled
  NODE.boots >= 2              times it began to boot
  NODE.role = active|standby|observer|refused|silent
  NODE.health = healthy|degraded|silent
  NODE.path.PATH = up|one-way|down   a heartbeat path (lan, crossover, serial), at its worst
                               where it leads to several nodes; NODE.path.PATH.PEER: to this one
  NODE.holder.GROUP = NODE|none      a group's active node, as this node reports
  NODE.runs.GROUP = A+B|none         where all of a group runs, as this node reports
  NODE.waits.GROUP = FIRST|none      what a group waits for on this node
  NODE.maintenance = true|false      also NODE.managed.GROUP, NODE.quarantined.PEER
  NODE.failures.GROUP = 0      failures counted on this node
  NODE.witness.word = granted  idle, granted, taken, holding-off; also .reachable, .holder
  NODE.counter.NAME >= 1       forged, malformed, replayed, stale, twin, noise, unsent
  NODE.seen.PEER = dead        a peer's role as this node reports
  CABLE.carrier = up|down
  outage <= 3s                 longest outage since the mark; gap: longest time between answers
  failures = 0                 requests without a good answer since the mark
  overlap = 0                  longest time with two owners of a VIP since the mark
  owners = 1                   nodes that answer for the first VIP now
  log NODE|any \"TEXT\"          a console line since the mark contains TEXT
  log NODE|any absent \"TEXT\"   no such line
";

/// The list of commands, or the details of one.
#[must_use]
pub fn text(about: Option<&str>) -> String {
    match about {
        None => Command::command().get_subcommands().map(|command| rows("", command)).collect(),
        Some("expr") => EXPR.to_owned(),
        Some(verb @ ("wait" | "expect")) => usage(verb) + EXPR,
        Some(verb) => usage(verb),
    }
}

/// The syntax and the effect of a command.
pub(super) fn usage(verb: &str) -> String {
    match Command::command().find_subcommand(verb) {
        Some(command) => rows("", command),
        None => format!("There is no command `{verb}`. `help` lists the commands.\n"),
    }
}

fn rows(parent: &str, command: &clap::Command) -> String {
    let mut syntax = format!("{parent}{} ", command.get_name());
    if command.has_subcommands() {
        return command.get_subcommands().map(|inner| rows(&syntax, inner)).collect();
    }
    let options = command.get_arguments().filter(|argument| !argument.is_positional());
    for argument in command.get_positionals().chain(options) {
        let choices = argument.get_possible_values();
        let choices: Vec<&str> =
            choices.iter().map(clap::builder::PossibleValue::get_name).collect();
        let name = argument.get_value_names().map_or("", |names| &names[0]);
        let value = if choices.is_empty() { name.to_owned() } else { choices.join("|") };
        syntax += &match argument.get_long() {
            Some(option) => format!("[{option} {value}] "),
            None if matches!(argument.get_action(), clap::ArgAction::Append) => value + "… ",
            None if argument.is_required_set() => value + " ",
            None => format!("[{value}] "),
        };
    }
    format!("  {syntax:<48}{}\n", command.get_about().unwrap_or_default())
}

/// The first word of every command.
pub(crate) fn verbs() -> Vec<String> {
    Command::command().get_subcommands().map(|command| command.get_name().to_owned()).collect()
}
