//! `kodo drill all`: checks that the test can run, has the steps carried out, and writes the
//! report.

mod bench;
mod by_hand;
mod probe;
mod report;
mod steps;

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use kodo_api::{self as api, DrillKind, Health};
use kodo_config::Cluster;
use kodo_config::explain::Outages;

use self::bench::{DrillRun, ProbeClient};
use self::probe::{Probe, Target};
use self::report::{Hardware, Report, milliseconds};
use crate::cluster::access::NodeAccess;
use crate::cluster::nodes::{self, ReachableNode};
use crate::cluster::order;
use crate::error::Error;
use crate::interrupt::catch_interrupt;
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster};
use crate::output::terminal::{ask_to_begin, print};
use crate::output::text::format_timestamp;

/// The interval of the attempts at each VIP, for up to four of them.
const INTERVAL: Duration = Duration::from_millis(25);

/// Arguments of `kodo drill`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub(crate) struct Arguments {
    /// The kind of failure.
    #[arg(required = true)]
    pub(crate) kind: Option<DrillKind>,
    #[command(subcommand)]
    pub(crate) all: Option<AllDrillsArguments>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AllDrillsArguments {
    /// The acceptance test: a planned move and every drill on each node in turn.
    ///
    /// This host probes the VIPs meanwhile, so run it in the clients' network. Each outage is
    /// printed beside what `kodo explain timing` promises. It stops at the first failure, moves the
    /// groups back, and writes a report with the hardware. Every node is reset three times.
    All(Options),
}

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The cluster file that the nodes run.
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Also have cables and power pulled: it says what to do, waits for that, and measures.
    #[arg(long)]
    by_hand: bool,
    /// Also probe this TCP port, such as one behind a gateway; may be given several times.
    #[arg(long, value_name = "ADDR:PORT")]
    probe: Vec<SocketAddr>,
    /// S: the time that a group may need to stop and start.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = kodo_config::time::parse)]
    start_time: Duration,
    /// How long to wait for a boot, for health, and for a hand.
    #[arg(long, value_name = "TIME", default_value = "10min", value_parser = kodo_config::time::parse)]
    timeout: Duration,
    /// The new file for the report [default: drill-CLUSTER-TIME.txt]
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Print the report as JSON, and the steps on standard error.
    #[arg(long)]
    json: bool,
}

/// Finds all nodes, and checks that the test can run: drills are on, the token is an operator's,
/// and each node is healthy, runs this cluster file and has a watchdog.
fn find_ready_nodes(
    args: &Options,
    cluster: &Cluster,
    access: &NodeAccess,
) -> Result<Vec<ReachableNode>, Error> {
    let refused = |why: String| Error::refused(format!("nothing was tested: {why}"));
    let file = args.file.display();
    if cluster.runners().count() < 2 {
        return Err(refused("a failover needs two nodes that can run groups".to_owned()));
    } else if !cluster.drills {
        return Err(refused("drills are off".to_owned())
            .hint(format!("drills = true in [cluster], and `kodo apply {file}`")));
    }
    let login = access.login_with_default_ca(None)?;
    let nodes = nodes::find(cluster, access.node_addresses(cluster)?, &login)?;
    if !nodes.missing.is_empty() {
        let missing = nodes.missing.join(", ");
        let silent: String = nodes.silent.iter().map(|why| format!("  {why}\n")).collect();
        return Err(Error::unknown(format!(
            "nothing was tested: no answer from {missing}\n{silent}  "
        ))
        .hint("name all nodes in --node, or none"));
    }
    for ReachableNode { name, status, client, .. } in &nodes.found {
        if !client.get::<api::Overview>(api::OVERVIEW)?.operator {
            return Err(refused("the token is a viewer's".to_owned()).hint("an operator's token"));
        } else if status.file != api::hash(cluster.file_hash()) {
            return Err(refused(format!("{name} runs another cluster file"))
                .hint(format!("kodo diff {file}")));
        } else if status.watchdog.is_none() {
            return Err(refused(format!(
                "{name} has no watchdog, so a hang would last until its power is cut"
            ))
            .hint(steps::WATCHDOG_ADVICE));
        } else if status.health != Health::Healthy {
            return Err(refused(format!(
                "the cluster is not healthy: {}",
                status.concerns.join("; ")
            ))
            .hint("kodo status"));
        }
    }
    Ok(nodes.found)
}

/// Starts a client for each port of a group that this host reaches, and for each `--probe`.
fn start_clients(
    args: &Options,
    cluster: &Cluster,
    report: &mut Report,
) -> Result<Vec<ProbeClient>, Error> {
    let mut chosen = Vec::new();
    let mut worst = Outages { moves_unnoticed: true, ..Outages::default() };
    for group in &cluster.groups {
        let outages = Outages::of(cluster, group);
        let targets = Target::of(cluster, group);
        let name = &group.name;
        if targets.is_empty() {
            continue;
        } else if (0..cluster.nodes.len()).filter(|node| group.may_run(*node)).count() < 2 {
            report.untested.push(format!("the outages of {name}: only one node may run it"));
            continue;
        }
        worst = worst.worst(outages);
        let first = chosen.len();
        for target in targets {
            // One address for each port is enough. Ping is used only if no port is reachable.
            let is_covered = |(_, other, _): &(_, Target, _)| match (target, other) {
                (Target::Connect(new), Target::Connect(old)) => new.port() == old.port(),
                _ => true,
            };
            if chosen[first..].iter().any(is_covered) {
                continue;
            }
            // The first attempt may have to wait for ARP.
            match target.attempt().or_else(|_| target.attempt()) {
                Ok(()) => {
                    let title = match target {
                        Target::Connect(address) if chosen.len() > first => {
                            format!("{name}:{}", address.port())
                        }
                        _ => name.clone(),
                    };
                    chosen.push((title, target, outages));
                }
                Err(why) => {
                    report.untested.push(format!("{name} by {target}: from this host, {why}"));
                }
            }
        }
    }
    for address in &args.probe {
        let target = Target::Connect(*address);
        target.attempt().map_err(|why| {
            Error::refused(format!("nothing was tested: cannot connect to {address}: {why}"))
        })?;
        chosen.push((address.to_string(), target, worst));
    }
    if chosen.is_empty() {
        return Err(Error::refused(format!(
            "this host reaches no VIP{}  ",
            report.untested_text()
        ))
        .hint("run the drill from a host in the clients' network, or add --probe ADDR:PORT"));
    }
    let interval = INTERVAL * u32::try_from(chosen.len().div_ceil(4)).unwrap_or(1);
    Ok(chosen
        .into_iter()
        .map(|(name, target, promised)| ProbeClient {
            name,
            target,
            promised,
            probe: Probe::start(target, interval),
        })
        .collect())
}

/// Asks the operator for confirmation, unless `--yes` was given.
fn confirm(args: &Options, cluster: &Cluster) -> Result<(), Error> {
    let question = format!(
        "This moves all groups of {}, kills their services, and crashes each node three times.\nClients lose their connections. Begin?",
        cluster.name
    );
    if args.yes { Ok(()) } else { ask_to_begin("drill all", &question, "nothing was tested") }
}

pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> Result<(), Error> {
    match (args.kind, &args.all) {
        (Some(kind), None) => order::send(
            &access.client_for_single_node()?,
            &api::OperatorCommand::Drill { kind },
            "the drill begins",
        ),
        (None, Some(AllDrillsArguments::All(options))) => {
            run_all(options, &access.with_file(&options.file))
        }
        _ => Err(Error::usage("name either one drill, or `all`")),
    }
}

fn run_all(args: &Options, access: &NodeAccess) -> Result<(), Error> {
    let cluster = load_cluster(&args.file).map_err(Error::invalid_file)?;
    let nodes = find_ready_nodes(args, &cluster, access)?;
    let mut report = Report {
        time: format_timestamp(milliseconds(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())),
        cluster: cluster.name.clone(),
        deadtime_ms: milliseconds(cluster.timing.deadtime),
        machines: nodes.iter().map(Hardware::of).collect(),
        ..Report::default()
    };
    for group in &nodes[0].status.groups {
        let preference = group.placement.as_ref().and_then(|facts| facts.prefer.as_ref());
        if let Some(preference) = preference.filter(|preference| {
            !preference.once && group.holder.as_ref() != Some(&preference.node)
        }) {
            eprintln!(
                "note: the test ends the effect of the earlier `kodo move {} {}`",
                group.name, preference.node
            );
        }
    }
    confirm(args, &cluster)?;
    let clients = start_clients(args, &cluster, &mut report)?;
    report.probes = clients
        .iter()
        .map(|ProbeClient { name, target, .. }| format!("{name} is probed by {target}"))
        .collect();
    let default_path =
        || format!("drill-{}-{}.txt", cluster.name, report.time[..19].replace(':', "")).into();
    let path = args.report.clone().unwrap_or_else(default_path);
    let write_error = |why| Error::refused(format!("cannot write {}: {why}", path.display()));
    let mut file = File::create_new(&path).map_err(write_error)?;

    let mut drill = DrillRun {
        args,
        cluster: &cluster,
        nodes: &nodes,
        clients,
        report,
        is_interrupted: catch_interrupt(),
    };
    drill.say(&drill.report.probes.iter().map(|line| format!("{line}\n")).collect::<String>());
    drill.say(&format!(
        "S is the time in which a group stops and starts; {} is allowed (--start-time)\n\n",
        kodo_config::time::ExactDuration(args.start_time)
    ));
    let tested = steps::run_all(&mut drill).and_then(|()| by_hand::run_all(&mut drill));
    let failures: Vec<_> = tested.err().into_iter().chain(drill.restore().err()).collect();
    drill.say(&drill.report.untested_text());
    let mut report = drill.report;
    report.passed = failures.is_empty();
    report.failure = Some(failures.join("\n")).filter(|text| !text.is_empty());
    file.write_all(report.text().as_bytes()).map_err(write_error)?;
    let verdict =
        if report.passed { "PASSED, and the groups are where they were" } else { "FAILED" };
    print(&if args.json {
        format!("{:#}\n", serde_json::json!(report))
    } else {
        format!("\n{verdict}. The report is {}.\n", path.display())
    })?;
    report.failure.map_or(Ok(()), |why| Err(Error::refused(why)))
}
