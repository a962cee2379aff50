//! Decides which events become an alert, and whether this node sends it. No I/O, and no clock.
//!
//! The cluster sends one alert for an incident, without a message between the nodes. An event that
//! one node logs is sent by that node. What all survivors observe is sent by the first live member
//! of the view. The end of a problem is sent by the node that sent the problem, so a boot causes no
//! alert.

use std::time::{Duration, Instant};

use kodo_api::{ClusterRole, Event, EventKind, PathState, Status};

use crate::alert::{Alert, rank};
use crate::limits;
use crate::open::{OpenProblems, ProblemKey};

/// Collects the events of one incident into a batch, from which one alert is made.
#[derive(Default)]
pub(crate) struct Collector {
    batch: Vec<Event>,
    /// When the first and the last event that can cause an alert arrived.
    arrived: Option<(Instant, Instant)>,
}

impl Collector {
    /// Adds an event to the batch if it can cause an alert, or adds detail to an incident that has
    /// begun. A full batch drops its least important event.
    pub(crate) fn add(&mut self, event: Event, now: Instant) {
        let is_cause = rank(event.kind).is_some();
        let is_detail = matches!(
            event.kind,
            EventKind::CarrierLost | EventKind::GroupStarted | EventKind::GroupStopped
        );
        if is_cause {
            self.arrived = Some((self.arrived.map_or(now, |(first, _)| first), now));
        } else if !is_detail || self.arrived.is_none() {
            return;
        }
        self.batch.push(event);
        if self.batch.len() > limits::BATCH {
            let importance = |at: &usize| rank(self.batch[*at].kind).unwrap_or(usize::MAX);
            let least = (0..self.batch.len()).max_by_key(importance);
            self.batch.remove(least.unwrap_or_default());
        }
    }

    /// Whether [`Collector::close`] should be called.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.arrived.is_some_and(|(first, last)| {
            let quiet = now - last >= limits::QUIET;
            // A node that has left is about to power off.
            quiet || now - first >= limits::BUSY_WAIT || self.has(EventKind::NodeLeft)
        })
    }

    /// Whether the current batch has an event of this kind.
    fn has(&self, kind: EventKind) -> bool {
        self.batch.iter().any(|event| event.kind == kind)
    }

    /// Whether [`Collector::close`] needs the events of the other nodes.
    pub(crate) fn needs_peer_events(&self) -> bool {
        self.has(EventKind::SplitBrain)
            || self.has(EventKind::Failover)
            || self.stop_after_failure().is_some()
    }

    /// The batch's first event in which a group stopped after one of this node's services had
    /// failed.
    fn stop_after_failure(&self) -> Option<&Event> {
        let mut after =
            self.batch.iter().skip_while(|event| event.kind != EventKind::ServiceFailed);
        after.find(|event| event.kind == EventKind::GroupStopped)
    }

    /// Whether a group has failed over between this node and another live node, and `others` still
    /// lacks that node's event about it.
    fn awaits_other_side(&self, status: &Status, others: &[Event]) -> bool {
        let has_moved = |stop: &&Event| {
            let holder = status.groups.iter().find(|group| group.name == stop.subject);
            holder
                .and_then(|group| group.holder.as_ref())
                .is_some_and(|holder| *holder != status.node)
        };
        let mut failovers = self.batch.iter().filter(|event| event.kind == EventKind::Failover);
        self.stop_after_failure()
            .filter(has_moved)
            .is_some_and(|stop| !was_taken_over(stop, others))
            || failovers.any(|failover| {
                is_alive(status, &failover.peer)
                    && event_of_former_node(failover, EventKind::GroupStopped, others).is_none()
            })
    }

    /// Ends the collection, unless a failover may be about to follow. `others` are recent events of
    /// all nodes.
    pub(crate) fn close(
        &mut self,
        open: &mut OpenProblems,
        status: &Status,
        others: &[Event],
        now: Instant,
    ) -> Option<Alert> {
        let (first, _) = self.arrived?;
        if now - first < limits::VERDICT_WAIT && self.awaits_verdict(status, now - first) {
            return None;
        }
        if now - first < limits::OTHER_SIDE_WAIT && self.awaits_other_side(status, others) {
            return None;
        }
        if now - first < limits::SERVER_WAIT && self.worst_rank() == rank(EventKind::ServerDown) {
            return None;
        }
        let is_failover =
            self.stop_after_failure().is_some_and(|stop| was_taken_over(stop, others));
        self.arrived = None;
        let batch = std::mem::take(&mut self.batch);
        // Find the events that this node must report, and record them as sent.
        let mut causes = Vec::new();
        for (at, event) in batch.iter().enumerate() {
            let sends = match ended_by(event) {
                // Servers of one balancer have the same subject, so theirs stays open.
                Some(problem) if event.kind == EventKind::ServerUp => {
                    open.sent().any(|key| *key == problem)
                }
                // Overload is one incident, however many limits it reaches.
                Some(problem) if event.kind == EventKind::LoadNormal => {
                    // Overload that only the status has shown has no subject.
                    let unnamed = ProblemKey { subject: String::new(), ..problem.clone() };
                    (open.mark_sent(problem, false) | open.mark_sent(unnamed, false))
                        && !is_overloaded(open)
                }
                None if event.kind == EventKind::Recovered => {
                    let is_ended = |key: &&ProblemKey| {
                        key.ends_as_recovered()
                            && key.subject == event.subject
                            && key.peer == event.peer
                    };
                    let ended = open.sent().find(is_ended).cloned();
                    ended.is_some_and(|key| open.mark_sent(key, false))
                }
                None if event.kind == EventKind::Overloaded => {
                    let is_new = !is_overloaded(open);
                    open.mark_sent(ProblemKey::of(event), true);
                    is_new
                }
                Some(problem) => open.mark_sent(problem, false),
                // The alert of the node that took over names it.
                None if event.kind == EventKind::ServiceFailed && is_failover => false,
                // A path to a node that boots works one way for a moment.
                None if event.kind == EventKind::PathDown
                    && batch[at..]
                        .iter()
                        .any(|later| ended_by(later) == Some(ProblemKey::of(event))) =>
                {
                    false
                }
                None if rank(event.kind).is_some() && is_sender(event, status, others) => {
                    open.mark_sent(ProblemKey::of(event), true) || event.kind != EventKind::PathDown
                }
                None => false,
            };
            if sends {
                causes.push(event);
            }
        }
        // The most important one names the alert. A failover also names the failure behind it.
        let mut cause = causes.into_iter().min_by_key(|event| rank(event.kind))?.clone();
        let failure = if cause.kind == EventKind::Failover {
            event_of_former_node(&cause, EventKind::ServiceFailed, others)
        } else {
            None
        };
        if let Some(Event { node, text, .. }) = failure {
            cause.text = format!("{}, after {node}: {text}", cause.text);
        }
        Alert::new(
            &status.cluster,
            &cause,
            &failure.cloned().into_iter().chain(batch).collect::<Vec<_>>(),
        )
    }

    /// The rank of the most important event in the batch. A lower rank is more important.
    fn worst_rank(&self) -> Option<usize> {
        self.batch.iter().filter_map(|event| rank(event.kind)).min()
    }

    /// Whether the batch should wait for a peer to be declared dead: its worst events are failed
    /// paths, and that peer is silent. For a short time, this includes a peer that the status
    /// already shows as dead, because on a busy node the event can arrive after the status.
    fn awaits_verdict(&self, status: &Status, waited: Duration) -> bool {
        let may_lag = waited < limits::BUSY_WAIT;
        let mut peers =
            status.nodes.iter().filter(|node| may_lag || node.role != ClusterRole::Dead);
        self.worst_rank() == rank(EventKind::PathDown)
            && peers.any(|node| {
                let cut_off = node.paths.iter().all(|path| path.state != PathState::Up);
                self.batch.iter().any(|event| event.peer == node.name)
                    && (cut_off || node.silent_ms >= Some(limits::SILENT_MS))
            })
    }
}

/// Whether two events are close enough in time to belong to one incident.
fn is_near(a: &Event, b: &Event) -> bool {
    a.time_ms.abs_diff(b.time_ms) < limits::SAME_INCIDENT_MS
}

fn is_alive(status: &Status, name: &str) -> bool {
    status.nodes.iter().any(|node| node.name == name && node.role != ClusterRole::Dead)
}

/// Whether another node reports the failover of the group that this node stopped.
fn was_taken_over(stop: &Event, others: &[Event]) -> bool {
    others.iter().any(|other| {
        (other.kind, &other.subject, &other.peer)
            == (EventKind::Failover, &stop.subject, &stop.node)
            && is_near(other, stop)
    })
}

/// The newest event of a kind that the formerly active node logged around a failover.
fn event_of_former_node<'e>(
    failover: &Event,
    kind: EventKind,
    others: &'e [Event],
) -> Option<&'e Event> {
    others.iter().rfind(|other| {
        other.kind == kind && other.node == failover.peer && is_near(other, failover)
    })
}

/// Whether an overload alert was sent, and has not ended yet.
fn is_overloaded(open: &OpenProblems) -> bool {
    open.sent().any(|key| key.kind == EventKind::Overloaded)
}

/// The kinds that end a problem, each with the kind that has begun it.
pub(crate) const ENDS: [(EventKind, EventKind); 7] = [
    (EventKind::NodeUp, EventKind::NodeDead),
    (EventKind::PathUp, EventKind::PathDown),
    (EventKind::PeeringUp, EventKind::PeeringDown),
    (EventKind::ProcessUp, EventKind::ProcessDown),
    (EventKind::ServiceRecovered, EventKind::ServiceFailed),
    (EventKind::ServerUp, EventKind::ServerDown),
    (EventKind::LoadNormal, EventKind::Overloaded),
];

/// The problem that an event ends.
fn ended_by(event: &Event) -> Option<ProblemKey> {
    let (_, kind) = ENDS.into_iter().find(|(end, _)| *end == event.kind)?;
    Some(ProblemKey { kind, ..ProblemKey::of(event) })
}

/// The node that sends the alerts for events that every node observes: the first live member, or
/// this node if there is none.
pub(crate) fn reporting_node(status: &Status) -> &String {
    let mut members = status.view.iter().flat_map(|view| &view.members);
    members.find(|name| is_alive(status, name)).unwrap_or(&status.node)
}

/// Whether this node sends the alerts about the servers of a balancer or route. The group's active
/// node does, or the [`reporting_node`] if the group has none.
pub(crate) fn reports_servers_of(balancer: &str, status: &Status) -> bool {
    let balancer = status.balancers.iter().find(|known| known.name == balancer);
    let group = balancer
        .and_then(|balancer| status.groups.iter().find(|group| group.name == balancer.group));
    *group.and_then(|group| group.holder.as_ref()).unwrap_or(reporting_node(status)) == status.node
}

/// Whether this node, and no other, sends an event that it has logged.
fn is_sender(event: &Event, status: &Status, others: &[Event]) -> bool {
    let me = &status.node;
    let node = |name: &String| status.nodes.iter().find(|node| node.name == *name);
    let reporter = reporting_node(status);
    match event.kind {
        EventKind::PathDown => {
            // The reporter does not see a cable between two other nodes.
            let shared =
                |node: &kodo_api::Node| node.paths.iter().any(|path| path.name == event.subject);
            reporter == me || (!node(reporter).is_some_and(shared) && *me < event.peer)
        }
        // A node that has left may be off before its alert is sent.
        EventKind::NodeLeft if event.peer.is_empty() => {
            !status.nodes.iter().any(|node| node.name != *me && node.role != ClusterRole::Dead)
        }
        EventKind::NodeLeft | EventKind::NodeDead | EventKind::GroupDown => reporter == me,
        EventKind::NoServer if event.peer == *me => true,
        EventKind::ServerDown | EventKind::NoServer => reports_servers_of(&event.subject, status),
        // Sometimes only one of the two nodes notices. Without proof of the other's report, send.
        EventKind::SplitBrain => !others.iter().any(|other| {
            (other.kind, &other.node, &other.subject) == (event.kind, &event.peer, &event.subject)
                && other.node < *me
                && is_near(other, event)
        }),
        _ => true,
    }
}
