//! The decisions of a rolling upgrade, as a state machine without I/O.
//!
//! The caller polls all nodes, calls [`UpdateMachine::step`], carries out the [`Action`], and
//! passes its [`Outcome`] to [`UpdateMachine::handle`]. All progress is read from the nodes, so a
//! new machine continues where an interrupted one stopped.
//!
//! No node is touched while another one is away, on trial, or unhealthy with the new image. A node
//! decides by itself whether it may leave. For nodes of an older release the machine decides, from
//! the report that precedes the command.

use std::time::Duration;

use kodo_api::Trial;

use super::report::Report;
use crate::error::Error;

/// Time for a node to boot, up to three times, or to end its trial.
const BOOT_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// A node that fell silent less than this long ago may be rebooting for an interrupted update.
const RECENT_SILENCE: Duration = Duration::from_secs(5 * 60);
/// Time for a running node to answer, to find its disk, or to react to a command.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a node to become healthy with the new image, where it does not judge that itself.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// A network-booted node has passed its trial when it was healthy for this long.
const TRIAL_TIME: Duration = Duration::from_secs(20);
/// Time for which a refusal to leave is retried. It is [`RECENT_SILENCE`] once a node has been
/// rebooted, because replicas may have to catch up.
const REFUSAL_RETRY_TIME: Duration = Duration::from_secs(10);
/// Time for which the groups of an older node must have run elsewhere before its reboot.
const HANDOVER_TIME: Duration = Duration::from_secs(5);
/// Uploads to one node, if connections break.
const MAX_UPLOADS: u8 = 3;

/// What the operator asked for.
#[derive(Clone, Debug)]
pub(super) struct UpdateGoal {
    /// Name of the new image.
    pub(super) image: String,
    /// The addresses of the nodes, in the order of their turns.
    pub(super) nodes: Vec<String>,
    /// The nodes boot over the network.
    pub(super) served: bool,
    /// Reboot a node even if the others cannot serve.
    pub(super) accept_outage: bool,
}

/// The next thing to do. Nodes are positions in [`UpdateGoal::nodes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Show this progress, and pause.
    Wait(String),
    /// Print this line.
    Say(String),
    Request(usize, Request),
    /// All nodes run the new image and are healthy.
    Succeed,
    Fail(Error),
    /// Give up on a node that does not answer.
    Unreachable(Error),
}

/// A request to a node, which has an [`Outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Ask whether the node may leave.
    Check,
    /// Make the new image the one that the node boots next.
    Upload,
    /// Take back the upload, and dismiss the last rollback.
    Clear,
    /// Reboot, if the node finds that it may.
    Reboot,
    /// Move the groups of an older node away.
    Drain,
    /// Reboot unconditionally.
    Halt,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    Refused(String),
    /// There was no answer. The node may have carried the request out.
    Lost(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// Waits until all nodes are at rest, and chooses the next one.
    Choose,
    Check(usize),
    Upload(usize),
    Drain(usize),
    /// The groups of an older node are moving. It last had one at this time.
    Draining(usize, Duration),
    Leave(usize),
    /// The reboot was ordered during the boot with this id.
    Reboot(usize, Option<String>),
    /// Takes back the upload, after [`UpdateMachine::failure`] was set.
    Undo(usize),
    /// Withdraws the image from a network-booted node; true if it still runs that image.
    Withdraw(usize, bool),
    /// Reboots a network-booted node into the old image.
    Revert(usize),
    Failed,
}

/// The state of a node with regard to the update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeUpdateState {
    Silent,
    NoDisk,
    Leaving,
    OnTrial,
    Outdated,
    /// Runs the new image, with a defect.
    Unhealthy,
    /// Runs the new image without a defect.
    Healthy,
}

#[derive(Clone, Debug)]
struct Node {
    name: String,
    condition: NodeUpdateState,
    since: Duration,
    /// It was seen with the new image, or rebooted for it. Another image means a rollback.
    switched: bool,
    /// The last defect that it had with the new image.
    defect: Option<String>,
    /// The operator was told that it is done.
    announced: bool,
    /// It had something left to do when the update began.
    pending: bool,
    cleared: bool,
    uploads: u8,
    /// An upload was completed. An older node does not report which image it boots next.
    uploaded: bool,
}

#[derive(Debug)]
pub(super) struct UpdateMachine {
    goal: UpdateGoal,
    nodes: Vec<Node>,
    phase: Phase,
    /// When the phase began, or last made progress.
    since: Duration,
    /// The latest refusal to leave, until it has been shown.
    refusal: Option<String>,
    /// Why the update cannot go on.
    failure: Option<Error>,
    rebooted: bool,
}

impl UpdateMachine {
    /// Time counts from zero.
    pub(super) fn new(goal: UpdateGoal) -> UpdateMachine {
        let node = |address: &String| Node {
            name: address.clone(),
            condition: NodeUpdateState::Silent,
            since: Duration::ZERO,
            switched: false,
            defect: None,
            announced: false,
            pending: false,
            cleared: false,
            uploads: 0,
            uploaded: false,
        };
        UpdateMachine {
            nodes: goal.nodes.iter().map(node).collect(),
            goal,
            phase: Phase::Choose,
            since: Duration::ZERO,
            refusal: None,
            failure: None,
            rebooted: false,
        }
    }

    /// Decides from a fresh report of each node; `None` for a node that did not answer.
    pub(super) fn step(&mut self, now: Duration, reports: &[Option<Report>]) -> Action {
        for (node, report) in self.nodes.iter_mut().zip(reports) {
            node.observe(now, report.as_ref(), &self.goal.image);
        }
        loop {
            if let Some(action) = self.decide(now, reports) {
                return action;
            }
        }
    }

    /// Takes the outcome of the request that [`UpdateMachine::step`] returned last.
    pub(super) fn handle(&mut self, now: Duration, outcome: Outcome, report: Option<&Report>) {
        let next = match (self.phase.clone(), outcome) {
            (Phase::Check(n), Outcome::Done) => Phase::Upload(n),
            (Phase::Check(_) | Phase::Leave(_), Outcome::Refused(why))
            | (Phase::Check(_), Outcome::Lost(why)) => {
                self.refusal = Some(why);
                return;
            }
            (Phase::Upload(n), Outcome::Done) => {
                self.nodes[n].uploaded = true;
                Phase::Drain(n)
            }
            (Phase::Upload(n), Outcome::Lost(_)) if self.nodes[n].uploads < MAX_UPLOADS => {
                Phase::Choose
            }
            (Phase::Upload(n), Outcome::Refused(why) | Outcome::Lost(why)) => {
                self.failure = Some(Error::refused(format!(
                    "{} did not take the image: {why}",
                    self.nodes[n].name
                )));
                Phase::Failed
            }
            (Phase::Drain(n), Outcome::Refused(_)) => Phase::Leave(n),
            (Phase::Drain(n), _) => Phase::Draining(n, now),
            (Phase::Leave(n), _) => Phase::Reboot(n, report.and_then(|report| report.boot.clone())),
            (Phase::Withdraw(n, true), _) => Phase::Revert(n),
            (Phase::Withdraw(..) | Phase::Revert(_), _) => Phase::Failed,
            (Phase::Choose, Outcome::Refused(why) | Outcome::Lost(why)) => {
                self.failure =
                    Some(Error::refused(format!("the last rollback was not cleared: {why}")));
                Phase::Failed
            }
            _ => Phase::Choose,
        };
        self.enter(now, next);
    }

    /// Enters a phase. Always returns `None`, so that the new phase decides next.
    fn enter(&mut self, now: Duration, phase: Phase) -> Option<Action> {
        self.phase = phase;
        self.since = now;
        self.refusal = None;
        None
    }

    /// Decides the next action in the current phase. `None` if only the phase has changed.
    fn decide(&mut self, now: Duration, reports: &[Option<Report>]) -> Option<Action> {
        let n = match self.phase {
            Phase::Choose => return self.choose_next_node(now, reports),
            Phase::Failed => {
                let unexplained = || Error::refused("the update has failed");
                return Some(Action::Fail(self.failure.clone().unwrap_or_else(unexplained)));
            }
            Phase::Undo(n) | Phase::Withdraw(n, _) => {
                return Some(Action::Request(n, Request::Clear));
            }
            Phase::Revert(n) => return Some(Action::Request(n, Request::Halt)),
            Phase::Reboot(n, _) => return self.await_reboot(now, n, reports[n].as_ref()),
            Phase::Check(n)
            | Phase::Upload(n)
            | Phase::Drain(n)
            | Phase::Draining(n, _)
            | Phase::Leave(n) => n,
        };
        // Something else happened to this node, or another one began a trial.
        let busy = |node: &Node| {
            matches!(node.condition, NodeUpdateState::OnTrial | NodeUpdateState::Unhealthy)
        };
        let report =
            reports[n].as_ref().filter(|_| self.nodes[n].condition == NodeUpdateState::Outdated);
        let Some(report) = report.filter(|_| !self.nodes.iter().any(busy)) else {
            return self.enter(now, Phase::Choose);
        };
        let staged = if report.guarded {
            report.next.as_ref() == Some(&self.goal.image)
        } else {
            self.nodes[n].uploaded && report.trial == Some(Trial::Next)
        };
        let forced = self.goal.accept_outage;
        match self.phase {
            Phase::Check(_) if forced => self.enter(now, Phase::Upload(n)),
            Phase::Upload(_) if staged => self.enter(now, Phase::Drain(n)),
            Phase::Upload(_) => {
                self.nodes[n].uploads = self.nodes[n].uploads.saturating_add(1);
                Some(Action::Request(n, Request::Upload))
            }
            Phase::Drain(_) if report.guarded || !report.holds || report.obstacle.is_some() => {
                self.enter(now, Phase::Leave(n))
            }
            Phase::Drain(_) => Some(Action::Request(n, Request::Drain)),
            Phase::Draining(_, held_at) => {
                let held_at = if report.holds { now } else { held_at };
                self.phase = Phase::Draining(n, held_at);
                if now >= held_at + HANDOVER_TIME || now >= self.since + ANSWER_TIMEOUT {
                    self.enter(now, Phase::Leave(n))
                } else {
                    Some(Action::Wait(format!("{} hands over its groups", report.name)))
                }
            }
            Phase::Leave(_) if report.guarded && !self.goal.served && !staged => {
                let name = &report.name;
                self.failure = Some(Error::refused(format!(
                    "another update has replaced the image sent to {name}"
                )));
                self.enter(now, Phase::Failed)
            }
            Phase::Leave(_) if forced => Some(Action::Request(n, Request::Halt)),
            _ => self.ask_to_leave(now, n, report),
        }
    }

    /// The check before the upload, or the reboot after it. Refusals are retried for a while.
    fn ask_to_leave(&mut self, now: Duration, n: usize, report: &Report) -> Option<Action> {
        let is_checking = self.phase == Phase::Check(n);
        let obstacle = report.obstacle.clone().filter(|_| !report.guarded);
        let Some(why) = self.refusal.take().or(obstacle) else {
            return match (is_checking, report.guarded) {
                (true, true) => Some(Action::Request(n, Request::Check)),
                (true, false) => self.enter(now, Phase::Upload(n)),
                (false, true) => Some(Action::Request(n, Request::Reboot)),
                (false, false) => Some(Action::Request(n, Request::Halt)),
            };
        };
        if now < self.since + if self.rebooted { RECENT_SILENCE } else { REFUSAL_RETRY_TIME } {
            return Some(Action::Wait(format!("{} cannot leave yet: {why}", report.name)));
        }
        self.failure = Some(outage_error(&report.name, &why));
        self.enter(now, if is_checking { Phase::Failed } else { Phase::Undo(n) })
    }

    /// Waits until a node that was told to reboot shows another boot id.
    fn await_reboot(&mut self, now: Duration, n: usize, report: Option<&Report>) -> Option<Action> {
        let name = self.nodes[n].name.clone();
        let waited = now - self.since;
        let what = match report {
            Some(report) if self.phase != Phase::Reboot(n, report.boot.clone()) => {
                self.nodes[n].switched = true;
                self.rebooted = true;
                return self.enter(now, Phase::Choose);
            }
            Some(report) if report.leaving => "hands over its groups",
            Some(Report { cancelled: Some(why), .. }) => {
                self.failure = Some(outage_error(&name, why));
                return self.enter(now, Phase::Undo(n));
            }
            // The command was lost.
            Some(_) if waited >= ANSWER_TIMEOUT => return self.enter(now, Phase::Leave(n)),
            Some(_) | None => "reboots",
        };
        Some(if waited < BOOT_TIMEOUT {
            Action::Wait(format!("{name} {what}"))
        } else {
            Action::Fail(
                Error::refused(format!("{name} is not back after 30 minutes"))
                    .hint("look at its console"),
            )
        })
    }

    /// Waits until no node is away, on trial or unhealthy, and then begins the turn of the first
    /// outdated node. `None` if only the phase has changed.
    fn choose_next_node(&mut self, now: Duration, reports: &[Option<Report>]) -> Option<Action> {
        let outdated =
            self.nodes.iter().position(|node| node.condition == NodeUpdateState::Outdated);
        let mut waiting_for = None;
        for (n, report) in reports.iter().enumerate() {
            let node = &self.nodes[n];
            let skipped = self.goal.accept_outage && outdated.is_some() && !node.switched;
            match self.examine(now, n, report.as_ref(), reports) {
                Some(_) if node.condition == NodeUpdateState::Silent && skipped => {}
                Some(Action::Fail(why)) if self.goal.served && node.switched => {
                    // Only this command can make a network-booted node return.
                    let runs = node.condition != NodeUpdateState::Outdated;
                    self.failure = Some(why);
                    return self.enter(now, Phase::Withdraw(n, runs));
                }
                Some(Action::Wait(what)) => waiting_for = waiting_for.or(Some(what)),
                Some(Action::Say(line)) => {
                    self.nodes[n].announced = true;
                    return Some(Action::Say(line));
                }
                Some(end) => return Some(end),
                None => {}
            }
        }
        if let Some(what) = waiting_for {
            return Some(Action::Wait(what));
        }
        if self.failure.is_some() {
            return self.enter(now, Phase::Failed);
        }
        if let Some(n) = outdated {
            return self.enter(now, Phase::Check(n));
        }
        // The running image is the wanted one, so traces of any other are out of date.
        let stale = |report: &Report| {
            report.guarded && (report.rollback.is_some() || report.next.is_some())
        };
        let mut all = self.nodes.iter_mut().zip(reports).enumerate();
        match all.find(|(_, (node, report))| !node.cleared && report.as_ref().is_some_and(stale)) {
            Some((n, (node, _))) => {
                node.cleared = true;
                Some(Action::Request(n, Request::Clear))
            }
            None => Some(Action::Succeed),
        }
    }

    /// The action that node `n` requires before any node may take its turn. `None` if it requires
    /// none.
    fn examine(
        &self,
        now: Duration,
        n: usize,
        report: Option<&Report>,
        all: &[Option<Report>],
    ) -> Option<Action> {
        let node = &self.nodes[n];
        let name = &node.name;
        let lasted = now - node.since;
        let defect = report.and_then(|report| report.defect.as_ref());
        let defect = defect.map_or(String::new(), |defect| format!(": {defect}"));
        let (what, timeout) = match node.condition {
            NodeUpdateState::Silent => {
                let mut silences = all.iter().flatten().filter_map(|report| report.peer_silent);
                let recent = silences.any(|silent| silent < RECENT_SILENCE);
                let timeout = if node.switched || recent { BOOT_TIMEOUT } else { ANSWER_TIMEOUT };
                let what = format!("{name} does not answer");
                let advice = "power it on; or name only the other nodes, with --accept-outage";
                return Some(if lasted < timeout {
                    Action::Wait(what)
                } else {
                    Action::Unreachable(Error::unknown(what).hint(advice))
                });
            }
            NodeUpdateState::NoDisk if lasted < RECOVERY_TIMEOUT => {
                ("looks for its boot disk".to_owned(), RECOVERY_TIMEOUT)
            }
            NodeUpdateState::NoDisk => {
                ("has not found the disk that it booted from".to_owned(), RECOVERY_TIMEOUT)
            }
            NodeUpdateState::Leaving => ("hands over its groups".to_owned(), BOOT_TIMEOUT),
            NodeUpdateState::OnTrial => (format!("has its image on trial{defect}"), BOOT_TIMEOUT),
            NodeUpdateState::Unhealthy => {
                (format!("is not healthy with the new image{defect}"), RECOVERY_TIMEOUT)
            }
            NodeUpdateState::Healthy if self.goal.served && lasted < TRIAL_TIME => {
                ("has its image on trial".to_owned(), BOOT_TIMEOUT)
            }
            NodeUpdateState::Healthy if node.announced => return None,
            NodeUpdateState::Healthy if node.pending => {
                return Some(Action::Say(format!("{name} runs the new image, and is healthy")));
            }
            NodeUpdateState::Healthy => {
                return Some(Action::Say(format!("{name} runs this image already")));
            }
            NodeUpdateState::Outdated if node.switched => {
                let reason =
                    report.and_then(|report| report.rollback.as_ref()).or(node.defect.as_ref());
                let reason =
                    reason.map_or("the new image did not boot, or was replaced", |reason| reason);
                let error =
                    Error::refused(format!("{name} rolled back to its old image: {reason}"));
                return Some(Action::Fail(
                    error.hint("correct the image; no further node was changed"),
                ));
            }
            NodeUpdateState::Outdated => return None,
        };
        Some(if lasted < timeout {
            Action::Wait(format!("{name} {what}"))
        } else {
            Action::Fail(
                Error::refused(format!("{name} {what}")).hint(format!("kodo log --node {name}")),
            )
        })
    }
}

impl Node {
    /// Updates the node's condition from its latest report. `image` is the new image.
    fn observe(&mut self, now: Duration, report: Option<&Report>, image: &str) {
        let condition = match report {
            None => NodeUpdateState::Silent,
            Some(report) if report.leaving => NodeUpdateState::Leaving,
            Some(Report { trial: None, .. }) => NodeUpdateState::NoDisk,
            Some(Report { trial: Some(Trial::Running), .. }) => NodeUpdateState::OnTrial,
            Some(report) if report.image != image => NodeUpdateState::Outdated,
            Some(Report { defect: Some(_), .. }) => NodeUpdateState::Unhealthy,
            Some(_) => NodeUpdateState::Healthy,
        };
        if condition != self.condition {
            self.condition = condition;
            self.since = now;
        }
        self.pending |= condition != NodeUpdateState::Healthy;
        let Some(report) = report else {
            return;
        };
        self.name.clone_from(&report.name);
        if report.image == image {
            self.switched = true;
            self.defect = report.defect.clone().or(self.defect.take());
        }
    }
}

/// The error for a node that is not updated, because its reboot would cause an outage.
fn outage_error(name: &str, why: &str) -> Error {
    Error::refused(format!(
        "{name} keeps its image, because it cannot leave without an outage: {why}"
    ))
    .hint("run this command again once that cause has ended; or add --accept-outage")
}
