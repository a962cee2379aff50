//! `kodo simulate FILE`: shows what a cluster would do, before it exists or from its present state.
//!
//! Owns the events on the command line, in the order in which the operator typed them, and the
//! output. `foresee` simulates the cluster. Talks to no node: the caller passes the running
//! cluster's status.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, ValueEnum as _};
use kodo_api::Status;
use kodo_config::Cluster;
use kodo_config::words::and;
use kodo_engine::config::Config;
use kodo_engine::types::{GroupId, NodeId, NodeSet};

use kodo_simulation::{self as simulation, Event, PredictedState, action, judged};

use crate::cluster::access::NodeAccess;
use crate::error::Error;
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster};
use crate::output::terminal::print;

/// Arguments of `kodo simulate`.
#[derive(Clone, Debug)]
pub(crate) struct Simulate {
    pub(crate) file: PathBuf,
    start: StartOptions,
    events: Vec<(Event, String)>,
}

/// The initial state, and the groups to explain.
#[derive(Clone, Debug, Args)]
struct StartOptions {
    /// Begin with the running cluster as it is now: where its groups run, their failures, and
    /// operators' commands. Asks a node of --node or KODO_NODE, which must run FILE.
    #[arg(long, conflicts_with_all = ["down", "runs"])]
    running: bool,
    /// Node that is down from the start; may be given several times.
    #[arg(long, value_name = "NODE")]
    down: Vec<String>,
    /// Node that runs a group at first; placement puts the other groups. May be given several
    /// times, for a clone once for each node.
    #[arg(long, value_name = "GROUP=NODE")]
    runs: Vec<String>,
    /// After each event, show the arguments for and against this group on every node.
    #[arg(long, value_name = "GROUP")]
    why: Vec<String>,
}

impl Simulate {
    /// Whether the simulation begins with a running cluster.
    pub(crate) fn is_of_running(&self) -> bool {
        self.start.running
    }
}

impl Args for Simulate {
    fn augment_args(command: clap::Command) -> clap::Command {
        let file = Arg::new("file")
            .help("The cluster file")
            .default_value(DEFAULT_FILE)
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf));
        let command = StartOptions::augment_args(command.arg(file));
        let event = |event: &Event| {
            let arg = Arg::new(event.name())
                .long(event.name())
                .help(event.to_possible_value()?.get_help()?.clone())
                .help_heading("Events, in the order in which they happen")
                .action(ArgAction::Append);
            Some(match event.value_name() {
                Some(name) => arg.value_name(name),
                None => arg.num_args(0).default_missing_value(""),
            })
        };
        command.args(Event::value_variants().iter().filter_map(event))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Simulate::augment_args(command)
    }
}

impl FromArgMatches for Simulate {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Simulate, clap::Error> {
        let mut events = Vec::new();
        for event in Event::value_variants() {
            let name = event.name();
            let places = matches.indices_of(&name).into_iter().flatten();
            let values = matches.get_many::<String>(&name).into_iter().flatten();
            events.extend(places.zip(values.map(|value| (*event, value.clone()))));
        }
        events.sort_by_key(|(at, _)| *at);
        let file = matches.get_one::<PathBuf>("file").cloned();
        Ok(Simulate {
            file: file.unwrap_or_default(),
            start: StartOptions::from_arg_matches(matches)?,
            events: events.into_iter().map(|(_, event)| event).collect(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Simulate::from_arg_matches(matches)?;
        Ok(())
    }
}

pub(crate) const EXAMPLES: &str = "\
What would the running cluster do now, if node1 failed, or `web` stopped for good?
  kodo simulate --running --fail node1
  kodo simulate --running --stop web

Can the cluster lose any one node?
  kodo simulate --fail node1
  kodo simulate --fail node2

What will this maintenance do, and where would the database go?
  kodo simulate --standby node1 --online node1 --why db

Will the groups return by themselves?
  kodo simulate --fail node1 --join node1 --wait

What does the changed file do to the running cluster?
  kodo simulate --running --apply changed.toml

For each node, `--why` prints why the group cannot run there, or else the node's score from
locations, colocations and stickiness.";

pub(crate) fn run(args: &Simulate, access: &NodeAccess) -> Result<(), Error> {
    let status = if args.is_of_running() {
        Some(access.with_file(&args.file).client_for_any_node()?.status()?)
    } else {
        None
    };
    let cluster = load_cluster(&args.file).map_err(Error::invalid_file)?;
    print(
        &render_prediction(&cluster, status.as_ref(), args, &load_cluster)
            .map_err(Error::refused)?,
    )
}

/// The text of the simulation. It begins with the running cluster in `status`, or else with a new
/// one. `load` reads another cluster file.
///
/// # Errors
/// When the command line names something that the file does not have, another file is refused, or
/// the status lacks facts.
pub(crate) fn render_prediction(
    cluster: &Cluster,
    status: Option<&Status>,
    args: &Simulate,
    load: &dyn Fn(&Path) -> Result<Cluster, String>,
) -> Result<String, String> {
    let start = &args.start;
    let mut file = cluster.clone();
    let mut future = initial_state(simulation::config(cluster)?, status, start)?;
    let mut text = match status {
        Some(status) => format!("current state, from {}\n", status.node),
        None => String::from("initial state\n"),
    };
    for n in 0..future.config().groups.len() {
        let _ = writeln!(text, "  {}", place(&future, GroupId::from_index(n)));
    }
    append_reasons(&mut text, &future, &start.why)?;
    for (event, value) in &args.events {
        let _ = writeln!(text, "\n{}", format!("{} {value}", event.name()).trim_end());
        let mut lines: Vec<_> = future.happen(*event, value)?.into_iter().collect();
        if *event == Event::Apply {
            let new = load(Path::new(value))?;
            match future.apply(&file, &new) {
                Ok(output) => {
                    lines.extend(output);
                    file = new;
                }
                Err(why) => lines.push(why),
            }
        }
        let actions = future.settle();
        for (n, one) in actions.iter().enumerate() {
            lines.push(action(future.config(), *one));
            if let simulation::Action::Down(group) = one {
                lines.extend(future.outlook(*group).map(|outlook| format!("  {outlook}")));
            }
            // for a clone that starts on several nodes, only once
            let more = |next: &simulation::Action| next.starts() == one.starts();
            let last = !actions.get(n + 1).is_some_and(more);
            let started = one.starts().filter(|_| last);
            let because = started.and_then(|group| future.because(group));
            lines.extend(because.map(|why| format!("  because {why}")));
        }
        if lines.is_empty() {
            lines.push("no action".to_owned());
        }
        for line in lines {
            let _ = writeln!(text, "  {line}");
        }
        let down = actions.iter().filter_map(|one| match one {
            simulation::Action::Down(group) | simulation::Action::Keep(group, _) => {
                Some(future.config().groups[group.index()].name.to_string())
            }
            _ => None,
        });
        let down: Vec<String> = down.filter(|name| !start.why.contains(name)).collect();
        append_reasons(&mut text, &future, &down)?;
        append_reasons(&mut text, &future, &start.why)?;
    }
    Ok(text)
}

/// The cluster before the first event.
fn initial_state(
    config: Config,
    status: Option<&Status>,
    start: &StartOptions,
) -> Result<PredictedState, String> {
    if let Some(status) = status {
        return PredictedState::running(config, status);
    }
    let down = start.down.iter().map(|name| simulation::node(&config, name));
    let down: NodeSet = down.collect::<Result<Vec<_>, _>>()?.into_iter().collect();
    let runs = start.runs.iter().map(|pair| simulation::pair(&config, pair));
    let runs: Vec<_> = runs.collect::<Result<_, _>>()?;
    let mut future = PredictedState::new(config, down);
    future.settle();
    future.put(&runs);
    Ok(future)
}

/// The nodes that run a group.
fn place(future: &PredictedState, group: GroupId) -> String {
    let config = future.config();
    let name = |node: NodeId| &config.nodes[node.index()];
    let nodes: Vec<_> = future.runs(group).iter().map(name).collect();
    let name = &config.groups[group.index()].name;
    if !nodes.is_empty() {
        return format!("{name} on {}", and(&nodes));
    }
    let outlook = future.outlook(group).map(|outlook| format!("\n    {outlook}"));
    format!("{name} is down{}", outlook.unwrap_or_default())
}

/// Appends, for each of the groups, why each node can or cannot run it.
fn append_reasons(
    text: &mut String,
    future: &PredictedState,
    groups: &[String],
) -> Result<(), String> {
    for name in groups {
        let _ = writeln!(text, "  why {name}:");
        for (node, verdict) in future.why(simulation::group(future.config(), name)?) {
            let _ = writeln!(text, "    {}", judged(future.config(), node, verdict));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_config::report::{RenderStyle, load};

    #[derive(clap::Parser)]
    struct CommandLine {
        #[command(flatten)]
        simulate: Simulate,
    }

    fn run(events: &[&str]) -> Result<String, String> {
        run_with_status(None, events)
    }

    fn run_with_status(status: Option<&Status>, events: &[&str]) -> Result<String, String> {
        use clap::Parser as _;
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/web.toml");
        let line = ["simulate", file].into_iter().chain(events.iter().copied());
        let line = CommandLine::try_parse_from(line).map_err(|error| error.to_string())?;
        let load = |path: &Path| Ok(load(path, RenderStyle::Plain)?.0);
        render_prediction(&load(&line.simulate.file)?, status, &line.simulate, &load)
    }

    #[test]
    fn events_happen_in_the_order_in_which_they_are_typed() {
        let output = run(&[
            "--fail",
            "node1",
            "--join",
            "node1",
            "--wait",
            "--move",
            "www=node1",
            "--fail",
            "node2",
        ]);
        assert_eq!(
            output.unwrap(),
            "initial state\n  www on node1\n\
             \nfail node1\n  start www on node2 (failover)\n    because node1: not a member\n\
             \njoin node1\n  no action\n\
             \nwait\n  no action\n\
             \nmove www=node1\n  stop www on node2\n  start www on node1 (operator command)\n    \
             because worth 1 there; node2: open, worth 0\n\
             \nfail node2\n  no action\n"
        );
    }

    #[test]
    fn group_that_is_down_is_explained() {
        let output = run(&["--down", "node2", "--standby", "node1"]).unwrap();
        assert!(
            output.ends_with("standby node1\n  stop www on node1\n  www is down\n  why www:\n    node1: on standby\n    node2: not a member\n"),
            "{output}"
        );
    }

    #[test]
    fn a_group_that_is_down_is_retried_where_it_is_banned() {
        let output = run(&["--broken", "www=node1", "--fail", "node2", "--wait"]).unwrap();
        assert!(
            output.contains("www is down\n    it is retried on node1 after a back-off"),
            "{output}"
        );
        assert!(output.contains("wait\n  start www on node1 (failover)\n"), "{output}");
        let output = run(&["--broken", "www=node1", "--wait", "--move", "www=node1"]).unwrap();
        assert!(output.contains("refused"), "the ban stays while node2 serves: {output}");
    }

    #[test]
    fn a_group_that_maintenance_holds_down_is_explained() {
        let output = run(&["--maintenance", "on", "--fail", "node1"]).unwrap();
        assert!(
            output.contains("www is down\n    it stays down because maintenance is on"),
            "{output}"
        );
    }

    #[test]
    fn same_file_changes_nothing_and_bad_arguments_are_reported() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/web.toml");
        let output = run(&["--runs", "www=node2", "--apply", file]).unwrap();
        assert!(
            output.starts_with("initial state\n  www on node2\n")
                && output.ends_with("no action\n"),
            "{output}"
        );
        assert!(run(&["--fail", "node3"]).unwrap_err().contains("no node `node3`"));
        assert!(run(&["--broken", "www"]).unwrap_err().contains("not GROUP=NODE"));
    }
    /// The example pair in node2's status. node2 holds the group, an operator prefers node1 for it
    /// once node1 may run it again, and node1 is on standby.
    fn running(change: impl Fn(&mut serde_json::Value)) -> Status {
        let facts = serde_json::json!({"leaving": false, "foreign": false, "reachable": true,
            "lost": false, "found": true, "unsteady": false});
        let node = |name: &str, standby: bool| {
            serde_json::json!({"name": name, "role": "standby", "standby": standby, "boot": null,
                "silent_ms": null, "same_file": true, "placement": facts, "paths": []})
        };
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/web.toml");
        let cluster = load(Path::new(file), RenderStyle::Plain).unwrap().0;
        let config = simulation::config(&cluster).unwrap();
        let mut status = serde_json::json!({
            "schema": 1, "cluster": "web", "node": "node2", "uptime_ms": 1, "role": "active",
            "file": format!("{:016x}", config.file_hash), "health": "degraded", "concerns": [],
            "notes": [], "view": {"epoch": 3, "members": ["node1", "node2"]}, "reachable": true,
            "watchdog": null, "nodes": [node("node1", true), node("node2", false)],
            "groups": [{"name": "www", "holder": "node2", "epoch": 3, "state": "started",
                "failures": 0, "members": [],
                "placement": {"planned": ["node2"], "holders": ["node2"], "banned": [],
                    "waiting": [], "damped": false, "first": false,
                    "prefer": {"node": "node1", "pending": true, "once": false}}}],
            "counters": {}, "last_event": ""});
        change(&mut status);
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn simulation_starts_from_the_running_clusters_state() {
        let output =
            run_with_status(Some(&running(|_| ())), &["--running", "--online", "node1"]).unwrap();
        assert_eq!(
            output,
            "current state, from node2\n  www on node2\n\
             \nonline node1\n  stop www on node2\n  start www on node1 (operator command)\n    \
             because worth 1 there; node2: open, worth 0\n"
        );
        let banned = running(|status| {
            status["groups"][0]["placement"]["banned"] = serde_json::json!(["node1"]);
        });
        let output = run_with_status(Some(&banned), &["--running", "--online", "node1"]).unwrap();
        assert!(output.ends_with("no action\n"), "it failed there: {output}");
        let alone = running(|status| {
            status["view"]["members"] = serde_json::json!(["node2"]);
        });
        let output = run_with_status(Some(&alone), &["--running", "--standby", "node2"]).unwrap();
        assert!(output.contains("node1: not a member"), "{output}");
    }

    #[test]
    fn apply_reports_a_file_that_nodes_would_refuse() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/examples/web.toml");
        let text = std::fs::read_to_string(file).unwrap();
        // the comparison covers settings that the engine does not see, too
        let other = text.replace("ping = [\"192.168.0.1\"]", "ping = [\"192.168.0.9\"]");
        let other = Cluster::parse("other", &other, &kodo_config::no_files).unwrap();
        let line =
            <CommandLine as clap::Parser>::try_parse_from(["simulate", file, "--apply", "other"]);
        let load = |path: &Path| match path.to_str() {
            Some("other") => Ok(other.clone()),
            _ => Ok(load(path, RenderStyle::Plain)?.0),
        };
        let simulate = line.unwrap().simulate;
        let output =
            render_prediction(&load(&simulate.file).unwrap(), None, &simulate, &load).unwrap();
        let expected = "`kodo apply` would refuse it: cluster: ping: 192.168.0.1 -> 192.168.0.9";
        assert!(output.contains(expected), "{output}");
    }

    #[test]
    fn incomplete_status_of_a_running_cluster_is_refused() {
        for (word, change) in [
            ("not a member", "view"),
            ("another cluster file", "file"),
            ("too old", "groups"),
            ("cannot reach node1", "nodes"),
        ] {
            let status = running(|status| match change {
                "view" => status["view"] = serde_json::Value::Null,
                "nodes" => status["nodes"][0]["role"] = serde_json::json!("dead"),
                "file" => status["file"] = serde_json::json!("0123456789abcdef"),
                _ => status["groups"][0]["placement"] = serde_json::Value::Null,
            });
            let why = run_with_status(Some(&status), &["--running"]).unwrap_err();
            assert!(
                why.contains(word) && why.contains("--node") || word == "another cluster file",
                "{why}"
            );
        }
        assert!(run(&["--running", "--down", "node1"]).is_err(), "one way to begin");
    }
}
