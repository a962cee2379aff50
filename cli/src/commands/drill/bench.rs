//! What all steps of `kodo drill all` share: sending commands, waiting for health, and comparing
//! outages with their limits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kodo_api::{self as api, GroupState, Health, OperatorCommand, Prediction, Status};
use kodo_config::Cluster;
use kodo_config::cluster::SplitBrain;
use kodo_config::explain::Outages;

use super::Options;
use super::probe::{Probe, Target};
use super::report::{Outage, Report, Step, milliseconds};
use crate::cluster::nodes::ReachableNode;
use crate::output::terminal::say;
use crate::wait;

/// How long the cluster must stay healthy. It is longer than a probe's timeout.
const STEADY_TIME: Duration = Duration::from_secs(3);
/// The outage that still counts as none: one lost packet.
const UNNOTICED: Duration = Duration::from_secs(1);

/// The error is the cause, and what to do.
pub(super) type Outcome<T = ()> = Result<T, String>;

/// A simulated client that probes one address, with the outages that are promised for it.
pub(super) struct ProbeClient {
    pub(super) name: String,
    pub(super) target: Target,
    pub(super) promised: Outages,
    pub(super) probe: Probe,
}

/// One run of `kodo drill all`.
pub(super) struct DrillRun<'a> {
    pub(super) args: &'a Options,
    pub(super) cluster: &'a Cluster,
    /// In the order of the file, each with its status from before the test.
    pub(super) nodes: &'a [ReachableNode],
    pub(super) clients: Vec<ProbeClient>,
    pub(super) report: Report,
    pub(super) is_interrupted: &'static AtomicBool,
}

/// The outage that `kodo explain timing` promises for a planned move. `None` if clients must not
/// notice the move at all.
pub(super) fn planned_move_outage(outages: &Outages) -> Option<Duration> {
    (!outages.moves_unnoticed).then_some(Duration::ZERO)
}

pub(super) fn status(node: &ReachableNode) -> Outcome<Status> {
    node.client.status().map_err(|_| format!("{} does not answer", node.name))
}

/// Sends an operator's command to a node.
pub(super) fn send_command(node: &ReachableNode, command: &OperatorCommand) -> Outcome {
    node.client.order(command).map(drop).map_err(|failure| failure.to_string())
}

/// The name of the node that runs `group`, if any.
fn holder<'s>(status: &'s Status, group: &str) -> Option<&'s String> {
    status.groups.iter().find(|known| known.name == group)?.holder.as_ref()
}

impl DrillRun<'_> {
    /// Prints progress. With `--json` it goes to standard error, so that the output stays valid
    /// JSON.
    pub(super) fn say(&self, text: &str) {
        if self.args.json { eprint!("{text}") } else { say(text) }
    }

    /// Calls `poll` until it succeeds, and shows its error as the progress meanwhile. After
    /// `timeout`, fails with the message that `timeout_message` makes from the last error. Ctrl-C
    /// ends the wait.
    pub(super) fn wait<T>(
        &self,
        timeout: Duration,
        mut poll: impl FnMut() -> Outcome<T>,
        timeout_message: impl FnOnce(String) -> String,
    ) -> Outcome<T> {
        let is_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
        let mut last = String::new();
        let ended = wait::until(timeout, || {
            if self.is_interrupted.load(Ordering::Relaxed) {
                return Ok(Err("the test was interrupted".to_owned()));
            }
            poll().map(Ok).map_err(|state| {
                last = state;
                if is_terminal { format!("{last:.70}") } else { wait::QUIETLY }
            })
        });
        ended.map_err(|_| timeout_message(last))?
    }

    /// Calls `poll` until it succeeds, for at most `--timeout`.
    pub(super) fn wait_for<T>(&self, poll: impl FnMut() -> Outcome<T>) -> Outcome<T> {
        let timeout = self.args.timeout;
        self.wait(timeout, poll, |state| {
            format!("after {} s: {state}\n  try: kodo status, kodo log", timeout.as_secs())
        })
    }

    /// Succeeds if every client has been answered since `time`. The error names a client that has
    /// not.
    pub(super) fn check_served_after(&self, time: Instant) -> Outcome {
        let unserved = self.clients.iter().find(|client| !client.probe.is_answered_after(time));
        unserved.map_or(Ok(()), |client| Err(format!("no answer to {}", client.target)))
    }

    /// Succeeds if all nodes are healthy and no group is starting or stopping. Also lifts
    /// quarantines.
    fn check_health(&self) -> Outcome {
        self.nodes.iter().try_for_each(|node| {
            let status = status(node)?;
            // The crashes of this test are not a reason for a quarantine.
            if status.nodes.iter().any(|other| other.name == node.name && other.quarantined) {
                send_command(
                    node,
                    &OperatorCommand::Standby { node: node.name.clone(), on: false },
                )?;
            }
            let moving = status
                .groups
                .iter()
                .find(|group| matches!(group.state, GroupState::Starting | GroupState::Stopping));
            match (status.health, moving) {
                (Health::Healthy, None) => Ok(()),
                (Health::Healthy, Some(group)) => {
                    Err(format!("{} is {} on {}", group.name, group.state.word(), node.name))
                }
                (Health::Degraded, _) => Err(status.concerns.first().cloned().unwrap_or_default()),
            }
        })
    }

    /// Waits until all nodes have been healthy, and all clients served, for a while.
    pub(super) fn await_steady_health(&self) -> Outcome {
        let mut since = None;
        self.wait_for(|| {
            self.check_health().inspect_err(|_| since = None)?;
            let since = *since.get_or_insert_with(Instant::now);
            self.check_served_after(since)?;
            (since.elapsed() >= STEADY_TIME)
                .then_some(())
                .ok_or_else(|| "the cluster is healthy".to_owned())
        })
    }

    /// Runs one step of the test and adds it to the report: calls `action`, waits until the cluster
    /// is healthy, and compares each client's outage with the one that `promised` selects. If that
    /// is `None`, clients must not notice the step. `action` returns a remark for the report.
    pub(super) fn run_step(
        &mut self,
        (node, name): (&ReachableNode, &str),
        promised: impl Fn(&Outages) -> Option<Duration>,
        action: impl FnOnce(&mut Self) -> Outcome<String>,
    ) -> Outcome {
        self.clients.iter().for_each(|client| client.probe.reset());
        let remark = action(self).and_then(|remark| self.await_steady_health().map(|()| remark));
        let bmcs = self
            .cluster
            .nodes
            .iter()
            .flat_map(|node| &node.fences)
            .filter(|_| self.cluster.split_brain == SplitBrain::Fence);
        let allowance =
            self.args.start_time + bmcs.map(|bmc| bmc.timeout).max().unwrap_or_default();
        let mut outages = Vec::new();
        let mut excess = None;
        for client in &self.clients {
            let measured = client.probe.outage();
            let promised = promised(&client.promised);
            let outage = Outage {
                probe: client.name.clone(),
                measured_ms: milliseconds(measured),
                promised_ms: promised.map(milliseconds),
            };
            if measured > promised.map_or(UNNOTICED, |promised| promised + allowance) {
                excess = Some(format!(
                    "the clients waited too long. {}\n  try: `kodo timeline` shows where the time went; if the group needs it to start, pass --start-time",
                    outage.text()
                ));
            }
            outages.push(outage);
        }
        let failure = remark.as_ref().err().cloned().or(excess);
        let step = Step {
            node: node.name.clone(),
            name: name.to_owned(),
            outages,
            remark: remark.unwrap_or_default(),
            passed: failure.is_none(),
        };
        self.say(&step.text());
        self.report.steps.push(step);
        failure.map_or(Ok(()), Err)
    }

    /// Waits until a group is on a node.
    fn await_move(&self, group: &str, node: &ReachableNode) -> Outcome {
        self.wait_for(|| {
            if holder(&status(node)?, group) == Some(&node.name) {
                Ok(())
            } else {
                Err(format!("{group} is not on {}", node.name))
            }
        })
    }

    /// Whether the node's simulation predicts that a move starts `group` on `node`, and leaves no
    /// group down. False if the group is already there.
    fn can_move(&self, group: &str, node: &ReachableNode) -> Outcome<bool> {
        let path = format!("{}?event=move&value={group}={}", api::SIMULATE, node.name);
        let Prediction { refused, steps } =
            node.client.get(&path).map_err(|failure| failure.to_string())?;
        let arrives = steps
            .iter()
            .any(|step| step.action == "start" && step.group == group && step.node == node.name);
        Ok(refused.is_none() && arrives && steps.iter().all(|step| step.action != "down"))
    }

    /// Moves every group that can move to `node`, as one step of the test. Clones stay.
    pub(super) fn move_groups_to(&mut self, node: &ReachableNode) -> Outcome {
        let cluster = self.cluster;
        let mut movable = Vec::new();
        for group in cluster.groups.iter().filter(|group| group.clones.is_none()) {
            if self.can_move(&group.name, node)? {
                movable.push(&group.name);
            }
        }
        if movable.is_empty() {
            return Ok(());
        }
        self.run_step((node, "planned move to it"), planned_move_outage, |drill| {
            for group in movable {
                if drill.can_move(group, node)? {
                    send_command(
                        node,
                        &OperatorCommand::Move {
                            group: group.clone(),
                            node: node.name.clone(),
                            once: true,
                        },
                    )?;
                    drill.await_move(group, node)?;
                }
            }
            Ok(String::new())
        })
    }

    /// Moves each group back to the node that ran it before the test, with its earlier preference.
    pub(super) fn restore(&self) -> Outcome {
        let was_interrupted = self.is_interrupted.swap(false, Ordering::Relaxed);
        if was_interrupted {
            self.say("waiting for health, to move the groups back; Ctrl-C twice more ends that\n");
            self.await_steady_health()?;
        }
        // One group may have to make room for another, so all are ordered back before any is
        // awaited.
        let mut moves = Vec::new();
        for group in self.nodes[0].status.groups.iter().filter(|group| group.clones.is_none()) {
            let Some(home) =
                self.nodes.iter().find(|node| group.holder.as_ref() == Some(&node.name))
            else {
                continue;
            };
            let preference = group.placement.as_ref().and_then(|facts| facts.prefer.as_ref());
            let once = !preference
                .is_some_and(|preference| !preference.once && preference.node == home.name);
            let ordered = status(home).and_then(|status| {
                if once && holder(&status, &group.name) == Some(&home.name) {
                    Ok(())
                } else {
                    send_command(
                        home,
                        &OperatorCommand::Move {
                            group: group.name.clone(),
                            node: home.name.clone(),
                            once,
                        },
                    )
                }
            });
            moves.push((&group.name, home, ordered));
        }
        let failures: Vec<_> = moves
            .into_iter()
            .filter_map(|(group, home, ordered)| {
                let why = ordered.and_then(|()| self.await_move(group, home)).err()?;
                Some(format!(
                    "{group} is not moved back: {why}\n  try: later, `kodo move --once {group} {}`",
                    home.name
                ))
            })
            .collect();
        if !failures.is_empty() {
            Err(failures.join("\n"))
        } else if self.report.steps.iter().all(|step| step.passed) {
            self.await_steady_health()
        } else {
            Ok(())
        }
    }
}
