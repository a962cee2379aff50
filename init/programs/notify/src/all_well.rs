//! The periodic message of a healthy cluster. A dead man's switch raises an alarm when it is
//! missing.

use std::time::{Duration, Instant};

use kodo_api::{Event, EventKind, Level, Problem, Reason, Status};

use crate::alert::Alert;
use crate::collect::reporting_node;
use crate::outbox::Outbox;
use crate::text;

/// The messages to one channel.
pub(crate) struct AllWell {
    channel: String,
    outbox: Outbox<Alert>,
    interval: Duration,
    due_at: Instant,
}

impl AllWell {
    pub(crate) fn new(channel: &str, outbox: Outbox<Alert>, interval: Duration) -> AllWell {
        AllWell { channel: channel.to_owned(), outbox, interval, due_at: Instant::now() }
    }

    /// Sends the message if it is due, the cluster is healthy, and this node is the one to send it.
    /// An overdue message is sent as soon as the cluster is healthy again.
    pub(crate) fn send_if_due(&mut self, status: &Status, now: Instant) {
        // Only a delivery can show that this channel works again, so each node that has failed
        // tries.
        let is_about_channel = |problem: &Problem| {
            problem.kind() == Reason::Channel && problem.subject == self.channel
        };
        let has_failed = status.problems.iter().any(|problem| problem.reason == Reason::Channel);
        let is_ours = has_failed || *reporting_node(status) == status.node;
        if now < self.due_at || !is_ours || !status.problems.iter().all(is_about_channel) {
            return;
        }
        self.due_at = now + self.interval;
        let event = Event {
            node: status.node.clone(),
            boot: text::word(EventKind::AllWell),
            seq: text::now_ms(),
            time_ms: text::now_ms(),
            level: Level::Info,
            kind: EventKind::AllWell,
            subject: String::new(),
            peer: String::new(),
            duration_ms: None,
            text: if status.problems.is_empty() {
                "the cluster is healthy".to_owned()
            } else {
                "the cluster is healthy, except that a delivery to this channel had failed"
                    .to_owned()
            },
        };
        Alert::new(&status.cluster, &event, &[])
            .into_iter()
            .for_each(|alert| self.outbox.push_if_idle(alert));
    }
}
