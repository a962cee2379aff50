//! The one list of open problems, with what has been logged and sent about each. No I/O, and no
//! clock.
//!
//! An event opens its problem at once. The status opens the problems that no event has reported,
//! for example after a boot, and decides when a problem has ended.

use std::collections::BTreeMap;
use std::time::Instant;

use kodo_api::{Event, EventKind, Problem, Reason, Scope, Severity, Status};
use kodo_processes::notify::{Level, LogClass};

use crate::alert::{Alert, rank};
use crate::collect::{ENDS, reporting_node, reports_servers_of};
use crate::limits;
use crate::reasons::rule;

/// Identifies a problem by the event that reports it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProblemKey {
    pub(crate) kind: EventKind,
    pub(crate) subject: String,
    pub(crate) peer: String,
}

impl ProblemKey {
    pub(crate) fn of(event: &Event) -> ProblemKey {
        ProblemKey { kind: event.kind, subject: event.subject.clone(), peer: event.peer.clone() }
    }

    /// The key of the status problem that matches `event`. All overload events share one key.
    fn in_status(event: &Event) -> ProblemKey {
        match event.kind {
            EventKind::Overloaded => ProblemKey { subject: String::new(), ..ProblemKey::of(event) },
            _ => ProblemKey::of(event),
        }
    }

    /// The key of a problem in the status; `None` if it causes no alert.
    fn of_problem(Problem { reason, subject, peer, .. }: &Problem) -> Option<ProblemKey> {
        let (kind, _) = rule(*reason)?;
        let subject = match (kind, subject.is_empty()) {
            (EventKind::Degraded, true) => reason.word().to_owned(),
            (EventKind::Degraded, false) => format!("{}/{subject}", reason.word()),
            (EventKind::Overloaded, _) => String::new(),
            _ => subject.clone(),
        };
        // An event has only the beginning of a long subject.
        let (_, fact) = LogClass::alert(kind, &subject).into_parts();
        Some(ProblemKey { kind, subject: fact.subject.to_string(), peer: peer.clone() })
    }

    /// Whether this problem's end is logged as `Recovered`, because it has no end event of its own.
    pub(crate) fn ends_as_recovered(&self) -> bool {
        let mut rules = Reason::ALL.iter().filter_map(|reason| rule(*reason));
        rules.any(|(kind, _)| kind == self.kind)
            && ENDS.iter().all(|(_, ended)| *ended != self.kind)
    }
}

/// What has been logged and sent about one problem.
#[derive(Default)]
struct ProblemState {
    /// When it began; `None` once it has ended.
    since: Option<Instant>,
    /// The problem's latest message in the status.
    text: Option<String>,
    /// Whether an event has reported it.
    is_logged: bool,
    /// Whether this node has sent its beginning, and not yet its end.
    is_sent: bool,
    /// The alert that was sent to the pagers, and when to repeat it.
    page: Option<(Alert, Instant)>,
}

/// The open problems. The cluster file bounds their number.
#[derive(Default)]
pub(crate) struct OpenProblems(BTreeMap<ProblemKey, ProblemState>);

impl OpenProblems {
    /// Records an event of this node, so that its problem is not logged a second time.
    pub(crate) fn mark_logged(&mut self, event: &Event, now: Instant) {
        if rank(event.kind).is_some() {
            let entry = self.0.entry(ProblemKey::in_status(event)).or_default();
            entry.since.get_or_insert(now);
            entry.is_logged = true;
        }
    }

    /// Records that the beginning of a problem was sent, or with `false` its end. Returns whether
    /// that is a change.
    pub(crate) fn mark_sent(&mut self, key: ProblemKey, is_sent: bool) -> bool {
        core::mem::replace(&mut self.0.entry(key).or_default().is_sent, is_sent) != is_sent
    }

    /// The problems whose beginning this node has sent, and not yet their end.
    pub(crate) fn sent(&self) -> impl Iterator<Item = &ProblemKey> {
        self.0.iter().filter(|(_, entry)| entry.is_sent).map(|(key, _)| key)
    }

    /// Records an alert that has gone to receivers which track its end.
    pub(crate) fn mark_paged(&mut self, alert: &Alert, now: Instant) {
        self.0.entry(ProblemKey::of(&alert.event)).or_default().page =
            Some((alert.clone(), now + limits::REPEAT));
    }

    /// Returns the events to log: problems that have lasted long enough without an event, and the
    /// ends of problems that have no event for their end.
    pub(crate) fn update_from_status(
        &mut self,
        status: &Status,
        now: Instant,
    ) -> Vec<(LogClass, String)> {
        let mut events = Vec::new();
        let mut present = Vec::new();
        let lacks_node = status.problems.iter().any(|problem| problem.reason == Reason::NodeAbsent);
        for problem @ Problem { reason, text, .. } in &status.problems {
            let Some(((kind, after), key)) = rule(*reason).zip(ProblemKey::of_problem(problem))
            else {
                continue;
            };
            let entry = self.0.entry(key.clone()).or_default();
            entry.text = Some(text.clone());
            // The problems with the delay `LATER` also result from a missing node, which has its
            // own alert. So restart their timers while a node is missing.
            entry
                .since
                .take_if(|_| lacks_node && after == limits::LATER && *reason != Reason::NodeAbsent);
            let is_ours = match reason.scope() {
                Scope::Cluster => *reporting_node(status) == status.node,
                Scope::Servers => reports_servers_of(&problem.subject, status),
                Scope::EachNode | Scope::OneNode => true,
            };
            // A standby logs a server problem without an alert. It must log the problem again, and
            // so send the alert, if it becomes active.
            entry.is_logged &= is_ours || reason.scope() != Scope::Servers;
            if now >= *entry.since.get_or_insert(now) + after && is_ours && !entry.is_logged {
                entry.is_logged = true;
                let level = if problem.severity == Some(Severity::Critical) {
                    Level::Alert
                } else {
                    Level::Warn
                };
                events.push((LogClass::new(level, kind, &key.subject).at(&key.peer), text.clone()));
            }
            present.push(key);
        }
        // End the problems that the status no longer lists.
        for (key, entry) in self.0.iter_mut().filter(|(key, _)| !present.contains(key)) {
            let text = entry.text.take();
            // The status may show a problem a little later than its event.
            if entry
                .since
                .take_if(|since| text.is_some() || now >= *since + limits::BUSY_WAIT)
                .is_some()
                && core::mem::take(&mut entry.is_logged)
                && let Some(text) = text.filter(|_| key.ends_as_recovered())
            {
                let class = LogClass::new(Level::Info, EventKind::Recovered, &key.subject);
                events.push((class.at(&key.peer), format!("this is over: {text}")));
            }
        }
        self.0.retain(|_, entry| entry.since.is_some() || entry.is_sent || entry.page.is_some());
        events
    }

    /// Returns the paged alerts that have ended, or are due for a repetition. Without a status,
    /// none ends.
    pub(crate) fn due_pages(
        &mut self,
        status: Option<&Status>,
        now: Instant,
        now_ms: u64,
    ) -> Vec<Alert> {
        let due = |entry: &mut ProblemState| {
            let (alert, repeat_at) = entry.page.as_mut()?;
            let is_old = now_ms.abs_diff(alert.event.time_ms) >= limits::SHORTEST_PROBLEM_MS;
            // One alert stands for all problems of an incident.
            let lasts = |status| {
                alert.events.iter().chain([&alert.event]).any(|part| is_ongoing(part, status))
            };
            if is_old && !status.is_none_or(lasts) {
                return entry
                    .page
                    .take()
                    .map(|(alert, _)| Alert { ended_ms: Some(now_ms), ..alert });
            }
            (now >= *repeat_at).then(|| {
                *repeat_at = now + limits::REPEAT;
                alert.clone()
            })
        };
        self.0.values_mut().filter_map(due).collect()
    }
}

/// Whether `status` still lists the problem that an event has reported, or one that follows from
/// it.
fn is_ongoing(event: &Event, status: &Status) -> bool {
    use EventKind::{
        Failover, GroupDown, NodeDead, NodeFenced, PathDown, ServiceFailed, SplitBrain,
    };
    let is_incident = matches!(
        event.kind,
        SplitBrain | GroupDown | Failover | NodeDead | NodeFenced | ServiceFailed
    );
    let is_about = |name: &String| {
        let groups = status.groups.iter().filter(|group| group.name == *name);
        *name == event.subject
            || groups.flat_map(|group| &group.members).any(|member| member.name == event.subject)
    };
    let follows = |problem: &Problem| match problem.kind() {
        // The status has no problem for the paths to a node that is dead.
        Reason::NodeAbsent | Reason::NodeRefused => {
            (is_incident || event.kind == PathDown) && problem.peer == event.peer
        }
        Reason::GroupDown
        | Reason::GroupUnsettled
        | Reason::GroupBanned
        | Reason::GroupStuck
        | Reason::TooFewClones => is_incident && is_about(&problem.subject),
        _ => false,
    };
    let key = Some(ProblemKey::in_status(event));
    status.problems.iter().any(|problem| follows(problem) || ProblemKey::of_problem(problem) == key)
}

#[cfg(test)]
mod tests;
