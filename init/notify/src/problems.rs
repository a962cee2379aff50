//! The open problems, for receivers that track their end: PagerDuty and Alertmanager.
//!
//! The status decides when a problem has ended, because many kinds have no event for that.

use std::collections::BTreeMap;
use std::time::Instant;

use kodo_api::{ClusterRole, Event, EventKind, Group, GroupState, PathState, Status};

use crate::alert::{Alert, Severity};
use crate::api::Api;
use crate::outbox::Outbox;
use crate::{limits, text};

#[derive(Default)]
pub(crate) struct Problems {
    /// Each receiver, and whether it forgets a problem that is not repeated.
    pub(crate) receivers: Vec<(Outbox<Alert>, bool)>,
    /// Each with the time of its next repetition. The cluster file bounds their number.
    open: BTreeMap<String, (Alert, Instant)>,
    looked_at: Option<Instant>,
}

impl Problems {
    /// Sends an alert to the receivers, and tracks its problem as open. Skips informational alerts
    /// other than tests.
    pub(crate) fn report(&mut self, alert: &Alert) {
        let is_test = alert.event.kind == EventKind::AlertTest;
        if self.receivers.is_empty() || (alert.severity == Severity::Info && !is_test) {
            return;
        }
        self.receivers.iter().for_each(|(outbox, _)| outbox.alert(alert));
        self.open.insert(alert.problem(), (alert.clone(), Instant::now() + limits::REPEAT));
    }

    /// Sends the end of each open problem that the status no longer shows, and repeats the others
    /// to the receivers that would forget them. Call this regularly.
    pub(crate) fn follow(&mut self, api: &Api) {
        let now = Instant::now();
        if self.open.is_empty() || self.looked_at.is_some_and(|at| now < at + limits::PROBLEM_LOOK)
        {
            return;
        }
        self.looked_at = Some(now);
        let (status, now_ms) = (api.status(), text::now_ms());
        self.open.retain(|_, (alert, repeat_at)| {
            let is_old = now_ms.abs_diff(alert.event.time_ms) >= limits::SHORTEST_PROBLEM_MS;
            // One alert stands for all problems of an incident.
            let mut parts = alert.events.iter().chain([&alert.event]);
            if is_old
                && status.as_ref().is_some_and(|status| !parts.any(|part| is_ongoing(part, status)))
            {
                alert.ended_ms = Some(now_ms);
                let what = format!("end of the {} alert", alert.kind());
                self.receivers.iter().for_each(|(outbox, _)| outbox.push(&what, alert.clone()));
            } else if now >= *repeat_at {
                *repeat_at = now + limits::REPEAT;
                let forgetful = self.receivers.iter().filter(|(_, forgets)| *forgets);
                forgetful.for_each(|(outbox, _)| outbox.repeat(alert.clone()));
            }
            alert.ended_ms.is_none()
        });
    }
}

/// Whether `status` still shows the problem that an event has reported.
fn is_ongoing(Event { kind, subject, peer, .. }: &Event, status: &Status) -> bool {
    let mut facts = status.problems.iter().filter_map(crate::reasons::fact);
    if facts.any(|fact| (fact.kind, &*fact.subject, &*fact.peer) == (*kind, subject, peer)) {
        return true;
    }
    let mut peer = status.nodes.iter().filter(|node| node.name == *peer);
    let is_subject = |group: &&Group| {
        group.name == *subject || group.members.iter().any(|member| member.name == *subject)
    };
    let mut group = status.groups.iter().filter(is_subject);
    let is_troubled = |group: &Group| {
        group.nodes.is_empty()
            || group.placement.as_ref().is_some_and(|placement| !placement.banned.is_empty())
            || group
                .members
                .iter()
                .any(|member| matches!(member.state, GroupState::Starting | GroupState::Blocked))
    };
    match kind {
        EventKind::Overloaded => kodo_api::load_concerns(status).next().is_some(),
        // The status has no problem for the paths to a node that is dead.
        EventKind::PathDown => peer
            .flat_map(|peer| &peer.paths)
            .any(|path| path.name == *subject && path.state != PathState::Up),
        EventKind::SplitBrain
        | EventKind::GroupDown
        | EventKind::Failover
        | EventKind::NodeDead
        | EventKind::NodeFenced
        | EventKind::ServiceFailed => {
            peer.any(|peer| !matches!(peer.role, ClusterRole::Active | ClusterRole::Standby))
                || group.any(is_troubled)
        }
        _ => false,
    }
}
