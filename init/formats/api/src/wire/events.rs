//! Events with their time of day, services' output, and failovers as told by events.

pub use kodo_node::fact::EventKind;
use serde::{Deserialize, Serialize};

use crate::Level;

/// `GET`: the [`Events`] of all nodes; `?limit=N` for the newest only. With `?after=SEQ`, only the
/// events of the answering node since its boot, from that number on.
pub const EVENTS: &str = "/v1/events";
/// `GET`: the [`Output`] of the node's services, from line `?after=SEQ` on; `?service=NAME` for
/// one.
pub const OUTPUT: &str = "/v1/output";
/// `GET`: the kernel's log, as [`Output`].
pub const KERNEL_LOG: &str = "/v1/kernel";
/// `POST`: logs an event of the kind `alert-test`, which is sent to every channel. Answers with the
/// channels' names.
pub const ALERT_TEST: &str = "/v1/alert/test";

/// Events, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Events {
    /// The events.
    pub events: Vec<Event>,
}

/// One event of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Event {
    /// The node that logged it.
    pub node: String,
    /// That node's boot id. With `seq` it identifies the event.
    pub boot: String,
    /// Counts from 0 at each boot.
    pub seq: u64,
    /// Milliseconds since 1970 (UTC), by the clock of the node that answers.
    pub time_ms: u64,
    /// Severity.
    pub level: Level,
    /// What happened.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub kind: EventKind,
    /// The group, member, path, balancer or channel; may be empty.
    pub subject: String,
    /// The other node; may be empty.
    pub peer: String,
    /// The silence of a node, or the time that a start took.
    pub duration_ms: Option<u64>,
    /// The event and its cause, in English.
    pub text: String,
}

/// Lines that services or the kernel wrote, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Output {
    /// The lines.
    pub lines: Vec<OutputLine>,
    /// Value of `after` for newer lines. If it is lower than before, the numbers began again.
    pub next: u64,
    /// Identifies this node's numbers, and changes when they begin again.
    #[serde(default)]
    pub run: u32,
    /// With `kept=true`: the newest lines of other nodes, and of earlier boots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<KeptLine>,
}

/// A line of output that outlasts its node's power loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeptLine {
    /// The node on which the service ran.
    pub node: String,
    /// The `run` of that node at the time.
    pub run: u32,
    /// The line.
    pub line: OutputLine,
}

/// One line of output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OutputLine {
    /// Its number among the lines of all services.
    pub seq: u64,
    /// Milliseconds since 1970 (UTC).
    pub time_ms: u64,
    /// The service, or `kernel`.
    pub service: String,
    /// The line.
    pub text: String,
}

/// One failover of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Failover {
    /// The group.
    pub group: String,
    /// The node that had it; may be empty.
    pub from: String,
    /// The node that took over.
    pub to: String,
    /// The last heartbeat of a dead node, or else the failure or stop on the old node, in
    /// milliseconds since 1970.
    pub time_ms: u64,
    /// Time from then until the group ran again; `null` while it does not.
    pub duration_ms: Option<u64>,
    /// The events of both nodes from then on that belong to it.
    pub events: Vec<Event>,
}

/// The longest time from a cause to the failover that it explains. Fencing can take a minute.
const CAUSE_MS: u64 = 120_000;
/// Events of one failover.
const MAX_EVENTS: usize = 80;

impl Failover {
    /// The failovers among events that are in the order of their times, newest first.
    pub fn all(events: &[Event]) -> impl Iterator<Item = Failover> {
        let starts =
            events.iter().enumerate().rev().filter(|(_, event)| event.kind == EventKind::Failover);
        starts.map(|(at, start)| Failover::of(&events[..at], start, &events[at + 1..]))
    }

    /// Builds the failover that the event `start` announces, from the events around it.
    fn of(before: &[Event], start: &Event, after: &[Event]) -> Failover {
        let group = &start.subject;
        let from = &start.peer;
        let to = &start.node;
        let is_group_start =
            |event: &Event| event.kind == EventKind::GroupStarted && event.subject == *group;
        // The cause is among the events since the group last started.
        let recent = before.iter().rev().take_while(|event| {
            event.time_ms + CAUSE_MS >= start.time_ms && !is_group_start(event)
        });
        let mut about_old_node =
            recent.clone().filter(|event| event.node == *to && event.peer == *from);
        let liveness_change = about_old_node
            .find(|event| matches!(event.kind, EventKind::NodeDead | EventKind::NodeUp));
        let death = liveness_change.filter(|event| event.kind == EventKind::NodeDead);
        let last_heartbeat =
            death.map(|event| event.time_ms.saturating_sub(event.duration_ms.unwrap_or(0)));
        let mut of_old_node = recent.filter(|event| event.node == *from);
        let failure = of_old_node
            .clone()
            .find(|event| matches!(event.kind, EventKind::ServiceFailed | EventKind::CarrierLost));
        let failure = failure.or_else(|| {
            of_old_node
                .find(|event| event.kind == EventKind::GroupStopped && event.subject == *group)
        });
        let time_ms =
            last_heartbeat.or(failure.map(|event| event.time_ms)).unwrap_or(start.time_ms);
        // The failover ends when the group starts or stops on the new node.
        let is_end = |event: &Event| {
            (&event.node, &event.boot, &event.subject) == (to, &start.boot, group)
                && matches!(event.kind, EventKind::GroupStarted | EventKind::GroupStopped)
        };
        let end = after.iter().position(is_end);
        let until = end.map_or(after, |end| &after[..=end]);
        let all =
            before.iter().filter(|event| event.time_ms >= time_ms).chain([start]).chain(until);
        Failover {
            group: group.clone(),
            from: from.clone(),
            to: to.clone(),
            time_ms,
            duration_ms: end
                .map(|end| &after[end])
                .filter(|event| is_group_start(event))
                .map(|event| event.time_ms.saturating_sub(time_ms)),
            events: all
                .filter(|event| [from, to].contains(&&event.node))
                .take(MAX_EVENTS)
                .cloned()
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(time_ms: u64, node: &str, kind: EventKind, peer: &str) -> Event {
        let boot = String::new();
        let text = String::new();
        let subject = "www".to_owned();
        let node = node.to_owned();
        let peer = peer.to_owned();
        Event {
            node,
            boot,
            seq: 0,
            time_ms,
            level: Level::Info,
            kind,
            subject,
            peer,
            duration_ms: Some(200),
            text,
        }
    }

    #[test]
    fn failover_duration_is_measured_from_its_own_cause() {
        let events = [
            event(1_000, "a", EventKind::GroupStarted, ""),
            event(5_200, "b", EventKind::NodeDead, "a"),
            event(5_210, "b", EventKind::Failover, "a"),
            event(5_300, "b", EventKind::GroupStarted, ""),
            event(9_000, "b", EventKind::ServiceFailed, ""),
            event(9_050, "b", EventKind::GroupStopped, ""),
            event(9_100, "a", EventKind::Failover, "b"),
        ];
        let all = Failover::all(&events).map(|failover| {
            (failover.to, failover.time_ms, failover.duration_ms, failover.events.len())
        });
        assert_eq!(
            all.collect::<Vec<_>>(),
            [("a".into(), 9_000, None, 3), ("b".into(), 5_000, Some(300), 3)]
        );
    }
}
