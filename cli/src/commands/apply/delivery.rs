//! Sends nodes the content that they lack, and has them try each service's new files or version,
//! before anything becomes active.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{self as api, FileRead, Status};
use kodo_config::Cluster;
use kodo_config::cluster::{Group, Member, ProbeKind, Service};
use kodo_config::files::Id;
use kodo_engine::Key;
use kodo_sealed::transfer::{Extent, Message, Range, Trial};
use kodo_sys::machine::random;

use super::Apply;
use super::roots::Deploys;
use super::started::{self, runs};
use crate::cluster::client::RequestError;
use crate::cluster::nodes::ReachableNode;
use crate::cluster::service_files::ServiceFiles;
use crate::commands::apply::requests::{retry, service_has_change};
use crate::error::Error;
use crate::interrupt::catch_interrupt;
use crate::output::terminal::{Progress, say};
use crate::output::text::printable;
use crate::wait;

/// Interval of keepalive requests. A node undoes its trials after a minute without a request.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a node to create a large root, during which it answers no request about files.
const ROOT_CREATION_TIME: Duration = Duration::from_secs(120);
/// The most results of a health check that a trial needs.
const PROBES: u32 = 6;
/// Megabytes between two reports of an upload's progress.
const PROGRESS_STEP_MB: u64 = 10;

/// A change whose content travels separately.
pub(super) struct Delivery<'a> {
    pub(super) args: &'a Apply,
    pub(super) nodes: &'a [ReachableNode],
    /// The key of its manifest.
    pub(super) key: &'a Key,
    /// That of the active change, if content that this host lacks comes from the nodes.
    pub(super) active_key: Option<&'a Key>,
    pub(super) cluster: &'a Cluster,
    pub(super) served: &'a ServiceFiles,
    pub(super) deploys: &'a Deploys,
    /// The differences that each node has found between its cluster file and the new one.
    pub(super) verdicts: &'a [FileRead],
    /// The services whose changes need a restart, or whose health check changes.
    pub(super) restarted: &'a [&'a Service],
}

/// The nodes on which services run with the change.
pub(super) type RunningTrials<'a> = Vec<(&'a ReachableNode, &'a Service)>;

impl<'a> Delivery<'a> {
    /// Brings the content to all nodes, runs the trials, and adds those that stay in effect to
    /// `tried`.
    ///
    /// # Errors
    /// When a node refuses the files, or a trial fails. Call [`Delivery::cancel`] then.
    pub(super) fn prepare(
        &self,
        sealed: &[u8],
        tried: &mut RunningTrials<'a>,
    ) -> Result<(), Error> {
        let is_affected = |service: &&Service| {
            let name = &service.name;
            self.nodes.iter().any(|node| self.served.differs_on(name, &node.status))
                || (self.is_restarted(name)
                    && (service.is_deployable()
                        || service_has_change(self.verdicts, name, |change| change.key == "probe")))
                || (service.has_check() && service_has_change(self.verdicts, name, |_| true))
        };
        let affected: Vec<&Service> = self.cluster.services.iter().filter(is_affected).collect();
        if affected.is_empty() && self.deploys.is_empty() {
            return Ok(());
        }
        let mut contents = self.served.contents();
        contents.extend(
            self.deploys
                .values()
                .flat_map(|deploy| &deploy.contents)
                .map(|(id, bytes)| (*id, &bytes[..])),
        );
        let contents = &contents;
        let sent = thread::scope(|scope| {
            let (report, reports) = mpsc::channel();
            let upload = move |node| {
                let report = report.clone();
                scope.spawn(move || self.upload(node, sealed, contents, &report))
            };
            let uploads: Vec<_> = self.nodes.iter().map(upload).collect();
            show_progress(reports);
            let join = |thread: thread::ScopedJoinHandle<'_, _>| {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            uploads.into_iter().map(join).collect::<Result<Vec<u64>, Error>>()
        })?;
        for (node, bytes) in self.nodes.iter().zip(sent).filter(|(_, bytes)| *bytes > 0) {
            say(&format!("{}: sent {} kB of files\n", node.name, bytes.div_ceil(1024)));
        }
        let interrupted = catch_interrupt();
        let result = affected.into_iter().try_for_each(|service| {
            tried.extend(
                self.try_service(service, interrupted)?.into_iter().map(|node| (node, service)),
            );
            Ok(())
        });
        // From now on, the first signal ends the command.
        if interrupted.swap(true, Ordering::Relaxed) {
            result.and(Err(Error::refused("interrupted")))
        } else {
            result
        }
    }

    /// Makes sure that no service has failed since its trial: one without clients may fail under
    /// load.
    pub(super) fn confirm(&self, tried: &RunningTrials<'_>) -> Result<(), Error> {
        let never_interrupted = AtomicBool::new(false);
        tried.iter().try_for_each(|(node, service)| {
            self.await_trial(node, service, &never_interrupted).map(drop)
        })
    }

    /// Asks the nodes to discard the uploaded content and undo their trials. A node that misses the
    /// request does both after a timeout.
    pub(super) fn cancel(&self) {
        for node in self.nodes {
            let _ = self.exchange(node, &Message::Cancel);
        }
        if let Err(why) = started::wait(self.nodes, self.cluster, self.restarted) {
            eprintln!("kodo: warning: after the rollback: {why}");
        }
    }

    /// Sends a node the content that it lacks, and reports the size of each piece on `report`.
    /// Returns the number of bytes sent.
    fn upload(
        &self,
        node: &ReachableNode,
        sealed: &[u8],
        contents: &HashMap<Id, &[u8]>,
        report: &Sender<u64>,
    ) -> Result<u64, Error> {
        retry(|| node.client.post::<()>(api::FILES_OFFER, sealed))
            .map_err(|error| node_error(node, error))?;
        let extent = |&Range { id, offset, length }: &Range| {
            let start = usize::try_from(offset).ok()?;
            let length = usize::try_from(length).ok()?;
            let bytes = contents.get(&id)?.get(start..)?.get(..length)?.to_vec();
            Some(Extent { id, offset, bytes })
        };
        let mut message = Message::Ask;
        let mut sent = 0;
        let mut previous = Vec::new();
        loop {
            let wanted = match self.exchange(node, &message)? {
                Message::Want(wanted) if wanted.is_empty() => return Ok(sent),
                Message::Want(wanted) if wanted != previous => wanted,
                _ => return Err(unexpected_response(node)),
            };
            let extents: Option<Vec<Extent>> = wanted.iter().map(extent).collect();
            message = match extents {
                Some(extents) => Message::Content(extents),
                None => self.fetch(node, &wanted)?,
            };
            let bytes = wanted.iter().map(|range| range.length).sum::<u64>();
            sent += bytes;
            let _ = report.send(bytes);
            previous = wanted;
        }
    }

    /// Gets the content that the node `to` lacks from any other node.
    fn fetch(&self, to: &ReachableNode, wanted: &[Range]) -> Result<Message, Error> {
        let key = self.active_key.ok_or_else(|| unexpected_response(to))?;
        let request = Message::Want(wanted.to_vec());
        let found = self.nodes.iter().find_map(|node| exchange(node, key, &request).ok());
        found.ok_or_else(|| {
            Error::refused("no node has kept the previous version, for lack of room")
                .hint("deploy it with `kodo apply` from its files")
        })
    }

    /// Runs the trial of a service on one node, preferably a node that runs the service but serves
    /// none of its clients. If the change needs a restart, repeats the trial on the other nodes
    /// that run the service, one at a time. The remaining nodes check a new root. Returns the nodes
    /// on which the service runs with the change.
    fn try_service(
        &self,
        service: &Service,
        interrupted: &AtomicBool,
    ) -> Result<Vec<&'a ReachableNode>, Error> {
        let name = &service.name;
        let users = groups_that_use(self.cluster, name);
        let restarts =
            service_has_change(self.verdicts, name, |change| change.cost == api::Cost::Restart);
        // The lowest rank goes first: a node whose files differ, that runs the service, that serves
        // none of its clients, and that has no group at all.
        let rank = |status: &&Status| {
            let held =
                status.groups.iter().filter(|group| group.holder.as_ref() == Some(&status.node));
            let has_clients = held.clone().any(|group| users.contains(&group.name.as_str()));
            (
                !self.served.differs_on(name, status),
                !runs(status, name),
                has_clients,
                held.count() > 0,
            )
        };
        let has_new_root = self.deploys.contains_key(name) && service.has_check();
        let mut tried_on = BTreeSet::new();
        let mut running = Vec::new();
        loop {
            // The group may have moved.
            let statuses = self.nodes.iter().map(|node| {
                retry(|| node.client.status()).map_err(|error| node_error(node, error))
            });
            let statuses = statuses.collect::<Result<Vec<Status>, Error>>()?;
            let is_due = |(node, status): &(&ReachableNode, &Status)| {
                let is_standby =
                    has_new_root && self.cluster.runners().any(|runner| runner.name == node.name);
                tried_on.is_empty()
                    || (!tried_on.contains(&node.name)
                        && (is_standby || (restarts && runs(status, name))))
            };
            let Some((node, _)) = self
                .nodes
                .iter()
                .zip(&statuses)
                .filter(is_due)
                .min_by_key(|(_, status)| rank(status))
            else {
                return Ok(running);
            };
            let (checked, probed) = self.await_trial(node, service, interrupted)?;
            self.report(node, service, (checked, probed), tried_on.is_empty())?;
            tried_on.insert(&node.name);
            if probed {
                running.push(node);
            }
        }
    }

    /// Runs the trial of `service` on `node`. Returns whether its check command has passed, and
    /// whether the running service has passed its health check.
    fn await_trial(
        &self,
        node: &ReachableNode,
        service: &Service,
        interrupted: &AtomicBool,
    ) -> Result<(bool, bool), Error> {
        let name = &service.name;
        let periods = self
            .cluster
            .services
            .iter()
            .map(|service| service.probe.interval + service.probe.timeout);
        let timeout = started::restart_time(self.cluster)
            + ROOT_CREATION_TIME
            + service.check_timeout()
            + periods.max().unwrap_or_default() * PROBES;
        let mut keepalive_at = None;
        let mut ask = || {
            // A node undoes its trials if it gets no request for a while.
            if keepalive_at.is_none_or(|at: Instant| at.elapsed() >= KEEPALIVE_INTERVAL) {
                self.nodes
                    .iter()
                    .try_for_each(|node| self.exchange(node, &Message::Ask).map(drop))?;
                keepalive_at = Some(Instant::now());
            }
            match self.exchange(node, &Message::Try(name.clone()))? {
                Message::Trial(Trial::Running) => Ok(None),
                Message::Trial(Trial::Passed { checked, probed }) => Ok(Some((checked, probed))),
                Message::Trial(Trial::Failed(why)) => {
                    Err(Error::refused(format!("service {name}: {why}")).at(&node.name))
                }
                _ => Err(unexpected_response(node)),
            }
        };
        let mut poll = wait::throttled(timeout, || match ask() {
            Ok(None) => Err(format!("{}: trying {name}", node.name)),
            Ok(Some(passed)) => Ok(Ok(passed)),
            Err(failure) => Ok(Err(failure)),
        });
        let ended = wait::until(timeout, || {
            if interrupted.load(Ordering::Relaxed) {
                return Ok(Err(Error::refused("interrupted")));
            }
            poll()
        });
        ended.map_err(|_| {
            Error::unknown(format!("the trial of {name} did not end")).at(&node.name)
        })?
    }

    /// Prints how a service has passed on a node, and what that leaves open.
    fn report(
        &self,
        node: &ReachableNode,
        service: &Service,
        (checked, probed): (bool, bool),
        is_first: bool,
    ) -> Result<(), Error> {
        let name = &service.name;
        let is_restarted = self.is_restarted(&service.name);
        let result = match (checked, probed) {
            (_, true) if is_restarted => "is healthy with the new version",
            (true, true) => "passed its check command, and is healthy with the new files",
            (false, true) => "is healthy with the new files",
            (true, false) if is_first => "passed its check command; it was not tried while running",
            (true, false) => "passed its check command",
            (false, false) => {
                "was not tested: it passed no check command, and could not be tried while running"
            }
        };
        say(&format!("{}: {name} {result}\n", node.name));
        // Earlier releases have no notes.
        if let Ok(Message::Notes(notes)) = self.exchange(node, &Message::AskNotes(name.clone())) {
            for note in notes.iter().filter(|_| !is_restarted || !probed) {
                say(&format!("  {}\n", note.lines().map(printable).join("\n")));
            }
        }
        let is_testable =
            is_restarted || service.has_check() || service.probe.kind != ProbeKind::Process;
        if self.args.strict && is_first && is_testable && !checked && !probed {
            self.args.warn_skipped(&format!("{name} was not tested"))?;
        }
        if service.kind.root().is_some() && probed && !is_restarted {
            say(&match (service.reload_signal, checked) {
                (None, _) => format!(
                    "  files that it reads only when it starts take effect after `kodo restart {name}`; see also `restart_for_files`\n"
                ),
                (Some(_), false) => "  no check command has shown that it also starts with them: see `check_arguments`\n".into(),
                (Some(_), true) => String::new(),
            });
        }
        Ok(())
    }

    fn is_restarted(&self, name: &str) -> bool {
        self.restarted.iter().any(|service| service.name == name)
    }

    fn exchange(&self, node: &ReachableNode, message: &Message) -> Result<Message, Error> {
        exchange(node, self.key, message)
    }
}

/// Sends a sealed message to a node and returns the reply. Retries while the node is busy.
fn exchange(node: &ReachableNode, key: &Key, message: &Message) -> Result<Message, Error> {
    let nonce = random().map_err(Error::refused)?;
    let sealed = message.seal(key, nonce).map_err(|_| unexpected_response(node))?;
    let begun = Instant::now();
    let answer = loop {
        match retry(|| node.client.bytes("POST", api::FILES, &sealed)) {
            Err(RequestError::Uncertain(..))
                if begun.elapsed() < ROOT_CREATION_TIME && node.client.status().is_ok() => {}
            answer => break answer,
        }
    };
    Message::open(answer.map_err(|error| node_error(node, error))?, key)
        .ok_or_else(|| unexpected_response(node))
}

/// Shows the sum of the bytes that the uploads report, until all of them have ended.
fn show_progress(reports: impl IntoIterator<Item = u64>) {
    let begun = Instant::now();
    let mut progress = Progress::new();
    let mut sent = 0;
    for bytes in reports {
        sent += bytes;
        let megabytes = (sent >> 20) / PROGRESS_STEP_MB * PROGRESS_STEP_MB;
        if megabytes > 0 {
            progress.say(&format!("sent {megabytes} MB to the nodes"), begun.elapsed());
        }
    }
}

fn node_error(node: &ReachableNode, failure: RequestError) -> Error {
    match failure {
        RequestError::Refused(_, error) => {
            Error::refused(format!("{} refuses the files: {}", node.name, error.error))
        }
        failure => Error::from(failure).at(&node.name),
    }
}

fn unexpected_response(node: &ReachableNode) -> Error {
    Error::unknown(format!("{} sent an unexpected response about the files", node.name))
}

/// The groups that run on one node and bring clients to a service: as a member, or by its role.
fn groups_that_use<'a>(cluster: &'a Cluster, service: &str) -> Vec<&'a str> {
    let is_service = |member: &Member| matches!(member, Member::Service(at) if cluster.services[*at].name == service);
    let has_service = |group: &Group| group.members.iter().any(is_service);
    let uses = |group: &&Group| {
        let clone = group.promotes.or(group.optional_clone);
        has_service(group) || clone.is_some_and(|clone| has_service(&cluster.groups[clone]))
    };
    let single = cluster.groups.iter().filter(|group| group.clones.is_none());
    single.filter(uses).map(|group| group.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_standby_has_clients_only_through_its_own_group() {
        let text = include_str!("../../../../image/examples/web.toml")
            .replace("kind = \"builtin\"", "mode = \"everywhere\"\nkind = \"builtin\"")
            + "[[vip]]\nname = \"second\"\naddress = \"192.168.0.34/24\"\n\
               [[group]]\nname = \"other\"\nmembers = [\"second\"]\n";
        for option in ["", "requires_services = false\n"] {
            let text = text.replacen("members = ", &format!("{option}members = "), 1);
            let cluster =
                Cluster::parse("test", &text, &|_, _| unreachable!("it names no file")).unwrap();
            assert_eq!(groups_that_use(&cluster, "web"), ["www"], "{option}");
        }
    }
}
