//! `kodo run`: runs a program once in a service's root, on the node that has the service.

mod session;

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{BarCause, Group, GroupState, Order};
use kodo_config::Cluster;
use kodo_engine::Key;
use kodo_sealed::run::{self, COMMAND_BYTES, Event, Request};

use self::session::{Events, Requests};
use crate::cluster::access::Access;
use crate::cluster::client::Client;
use crate::cluster::groups::group_of;
use crate::error::{Error, Kind};
use crate::local::cluster_file::loaded;
use crate::output::terminal::Progress;

/// The exit status after a failure of kodo itself, as with `timeout` and `docker run`.
const FAILED: u8 = 125;
/// The command gives up when the service's group has been down on all named nodes for this long.
const PATIENCE: Duration = Duration::from_secs(30);

/// Arguments of `kodo run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The service's name in the cluster file.
    service: String,
    /// The program, which is looked up in the service's PATH, and its arguments. The node logs them.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

/// A node on which the command may run.
struct Candidate {
    node: String,
    requests: Requests,
    events: Events,
}

/// Runs the program on a node. Returns the program's exit status, or `FAILED` if kodo itself fails.
pub(crate) fn run(asked: &Arguments, access: &Access) -> u8 {
    let attempt = || {
        let cluster = loaded(access.file()).map_err(Error::invalid_file)?;
        check(asked, access.file(), &cluster)?;
        let candidates = reserve(&asked.service, &run::key(&cluster.keys[0]), access)?;
        let mut chosen = first_ready(&asked.service, candidates)?;
        chosen.requests.send(&Request::Start(asked.command.clone()))?;
        relay(chosen)
    };
    attempt().unwrap_or_else(|error| {
        error.report();
        FAILED
    })
}

/// Checks that the service exists and has a root file system, and that the command is not too long.
fn check(
    Arguments { service, command }: &Arguments,
    file: &Path,
    cluster: &Cluster,
) -> Result<(), Error> {
    let mut names = cluster
        .services
        .iter()
        .filter(|known| known.kind.root().is_some())
        .map(|known| &known.name);
    if !names.clone().contains(service) {
        return Err(Error::usage(format!(
            "{} has no service {service} with programs to run; it has [{}]",
            file.display(),
            names.join(", ")
        )));
    }
    if command.join(" ").len() > COMMAND_BYTES {
        return Err(Error::usage(format!(
            "the command has more than {COMMAND_BYTES} bytes; pass long texts as input"
        )));
    }
    Ok(())
}

/// Queries a node. Returns its name, and the status of the service's group on that node.
fn query_group(client: &Client, service: &str) -> Result<(String, Group), Error> {
    let status = client.status()?;
    let unknown =
        || Error::refused(format!("{} has no service {service}: see `kodo diff`", status.node));
    Ok((status.node.clone(), group_of(&status, service).ok_or_else(unknown)?.clone()))
}

/// Opens a session with the node that runs the service. If no node runs it, opens a session with
/// every node that answers, because any of them may start it next.
fn reserve(service: &str, key: &Key, access: &Access) -> Result<Vec<Candidate>, Error> {
    let (mut nodes, mut failure) = (Vec::new(), None);
    for (client, _) in access.each()? {
        match query_group(&client, service) {
            Ok((node, group))
                if group.members.iter().all(|member| member.state == GroupState::Started) =>
            {
                nodes = vec![(node, client)];
                break;
            }
            Ok((node, _)) => nodes.push((node, client)),
            Err(error) => failure = Some(error),
        }
    }
    if let Some(error) = failure.filter(|_| nodes.is_empty()) {
        return Err(error);
    }
    let open = |(node, client)| {
        let (mut requests, events) = session::open(client, key)?;
        requests.send(&Request::Reserve(service.to_owned()))?;
        Ok(Candidate { node, requests, events })
    };
    nodes.into_iter().map(open).collect()
}

/// Waits until a node has started the group members that precede the service, and returns that
/// node. If the group is down after failures, clears them once so that it starts again.
fn first_ready(service: &str, mut candidates: Vec<Candidate>) -> Result<Candidate, Error> {
    let (began, mut progress) = (Instant::now(), Progress::new());
    let (mut seen_at, mut is_cleaned_up) = (began, false);
    for turn in 0.. {
        let at = turn % candidates.len();
        let Candidate { node, requests, events } = &mut candidates[at];
        match events.receive().map_err(|why| {
            Error::unknown(format!("nothing was run: the connection to {node} is lost: {why}"))
        })? {
            Event::Ready => return Ok(candidates.swap_remove(at)),
            Event::Ended(Err(why)) => {
                return Err(Error::refused(format!("{node}: the command {why}")));
            }
            _ => {}
        }
        let Ok((_, group)) = query_group(&requests.client, service) else { continue };
        let has_failed =
            group.holder.is_none() && group.barred.is_some_and(|bar| bar.by == BarCause::Failure);
        if has_failed && !is_cleaned_up {
            eprintln!("{} is down after failures: starting it again for this command", group.name);
            requests.client.order(&Order::Cleanup { group: group.name.clone() })?;
            (seen_at, is_cleaned_up) = (Instant::now(), true);
        } else if !matches!(group.state, GroupState::Stopped | GroupState::Blocked) {
            seen_at = Instant::now();
        } else if seen_at.elapsed() > PATIENCE {
            break;
        }
        progress.say(
            &format!("waiting for the members of {} that precede {service}", group.name),
            began.elapsed(),
        );
    }
    Err(Error::refused(format!(
        "nothing was run: no named node has started the members before {service}"
    ))
    .hint("name all nodes with --node; `kodo status` shows why a group is down"))
}

/// Relays standard input, output and error until the program ends. Returns its exit status.
fn relay(Candidate { node, requests, mut events }: Candidate) -> Result<u8, Error> {
    let ((want, wanted), (fail, failed)) = (channel(), channel());
    std::thread::spawn(move || requests.send_input(&wanted).or_else(|error| fail.send(error)).ok());
    let lost = |why: io::Error| {
        let why = if why.kind() == io::ErrorKind::UnexpectedEof {
            "it was closed".to_owned()
        } else {
            why.to_string()
        };
        Error::unknown(format!(
            "the connection to {node} is lost ({why}), so the command's result is unknown"
        ))
        .hint("kodo log")
    };
    loop {
        let written = match events.receive().map_err(lost)? {
            Event::Output(bytes) => {
                io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush())
            }
            Event::Errors(bytes) => io::stderr().write_all(&bytes),
            Event::WantsInput => want.send(()).or(Ok(())),
            Event::Ended(result) => {
                return result.map_err(|why| Error::refused(format!("{node}: the command {why}")));
            }
            Event::Opened(_) | Event::Ready | Event::Waiting => Ok(()),
        };
        written.map_err(|error| match error.kind() {
            io::ErrorKind::BrokenPipe => Error::new(Kind::Closed, error),
            _ => Error::refused(format!(
                "cannot write the output, so the command is stopped: {error}"
            )),
        })?;
        if let Ok(error) = failed.try_recv() {
            return Err(error.followed_by("The input is incomplete, so the command is stopped."));
        }
    }
}
