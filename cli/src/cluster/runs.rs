//! Runs programs in a service's root, on the node that has the service.

mod session;

use std::io::{self, Stdin, Write};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kodo_api::{BarCause, Group, GroupState, OperatorCommand};
use kodo_config::Cluster;
use kodo_engine::Key;
use kodo_sealed::run::{self, Event, Request};

use self::session::{EventReceiver, RequestSender};
use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::cluster::groups::group_of;
use crate::error::{Error, Kind};
use crate::output::terminal::Progress;

/// The command gives up when the service's group has been down on all named nodes for this long.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A node on which a program may run. While it is reserved, the service and the later ones of its
/// group stay down there if they cannot start, and the group keeps its node.
pub(crate) struct ReservedNode {
    pub(crate) node: String,
    requests: RequestSender,
    events: EventReceiver,
}

/// Keeps a reservation without a program, until it is dropped.
pub(crate) struct ReservationGuard(Option<(Sender<()>, JoinHandle<()>)>);

impl Drop for ReservationGuard {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

impl ReservedNode {
    /// Waits for the node that has the members before `service`. Starts a group that has failed.
    pub(crate) fn new(
        service: &str,
        cluster: &Cluster,
        access: &NodeAccess,
    ) -> Result<Self, Error> {
        first_ready(service, reserve(service, &run::key(&cluster.keys[0]), access)?)
    }

    pub(crate) fn client(&self) -> Client {
        self.requests.client.clone()
    }

    /// Holds the reservation in a background thread, until the guard is dropped.
    pub(crate) fn keep(mut self) -> ReservationGuard {
        let (sender, dropped) = channel();
        // The node sends a sign of life every few seconds.
        let thread = thread::spawn(move || {
            while dropped.try_recv() == Err(TryRecvError::Empty) && self.events.receive().is_ok() {}
        });
        ReservationGuard(Some((sender, thread)))
    }

    /// Runs a program to its end, and returns its exit status. Its errors go to those of `kodo`.
    pub(crate) fn run(
        self,
        command: Vec<String>,
        input: Option<Stdin>,
        output: &mut impl Write,
    ) -> Result<u8, Error> {
        let ReservedNode { node, mut requests, mut events } = self;
        requests.send(&Request::Start(command))?;
        let (input_wanted_sender, input_wanted) = channel();
        let (input_error_sender, input_errors) = channel();
        if let Some(input) = input {
            thread::spawn(move || {
                requests
                    .send_input(input, &input_wanted)
                    .or_else(|error| input_error_sender.send(error))
                    .ok()
            });
        }
        let connection_lost = |why: io::Error| {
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
            let written = match events.receive().map_err(connection_lost)? {
                Event::Output(bytes) => output.write_all(&bytes).and_then(|()| output.flush()),
                Event::Errors(bytes) => io::stderr().write_all(&bytes),
                Event::WantsInput => input_wanted_sender.send(()).or(Ok(())),
                Event::Ended(result) => {
                    return result
                        .map_err(|why| Error::refused(format!("{node}: the command {why}")));
                }
                Event::Opened(_) | Event::Ready | Event::Waiting => Ok(()),
            };
            written.map_err(|error| match error.kind() {
                io::ErrorKind::BrokenPipe => Error::new(Kind::Closed, error),
                _ => Error::refused(format!(
                    "cannot write the output, so the command is stopped: {error}"
                )),
            })?;
            if let Ok(error) = input_errors.try_recv() {
                return Err(
                    error.followed_by("The input is incomplete, so the command is stopped.")
                );
            }
        }
    }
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
fn reserve(service: &str, key: &Key, access: &NodeAccess) -> Result<Vec<ReservedNode>, Error> {
    let mut nodes = Vec::new();
    let mut failure = None;
    for (client, _) in access.client_for_each_node()? {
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
        Ok(ReservedNode { node, requests, events })
    };
    nodes.into_iter().map(open).collect()
}

/// Waits until a node has started the group members that precede the service, and returns that
/// node. If the group is down after failures, clears them once so that it starts again.
fn first_ready(service: &str, mut candidates: Vec<ReservedNode>) -> Result<ReservedNode, Error> {
    let began = Instant::now();
    let mut progress = Progress::new();
    let mut seen_at = began;
    let mut is_cleaned_up = false;
    for turn in 0.. {
        let at = turn % candidates.len();
        let ReservedNode { node, requests, events } = &mut candidates[at];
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
            requests.client.order(&OperatorCommand::Cleanup { group: group.name.clone() })?;
            seen_at = Instant::now();
            is_cleaned_up = true;
        } else if !matches!(group.state, GroupState::Stopped | GroupState::Blocked) {
            seen_at = Instant::now();
        } else if seen_at.elapsed() > TIMEOUT {
            break;
        }
        progress.say(
            &format!("waiting for the group {} to start, up to {service}", group.name),
            began.elapsed(),
        );
    }
    Err(Error::refused(format!(
        "nothing was run: no named node has started the members before {service}"
    ))
    .hint("name all nodes with --node; `kodo status` shows why a group is down"))
}
