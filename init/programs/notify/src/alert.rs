//! An alert: the events of one incident, named after the most important one.

use kodo_api::{Event, EventKind, Level};

use crate::{limits, text};

/// How urgent an alert is. The numbers are those of `kodoAlertSeverity` in the MIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    Info = 1,
    Warning = 2,
    Critical = 3,
}

impl Severity {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

/// The kinds of alerts, the most important first, each with the number of its notification in the
/// MIB.
pub(crate) const KINDS: [(EventKind, Severity, u32); 27] = [
    (EventKind::SplitBrain, Severity::Critical, 1),
    (EventKind::GroupDown, Severity::Critical, 2),
    (EventKind::Failover, Severity::Critical, 3),
    (EventKind::NoQuorum, Severity::Critical, 4),
    (EventKind::NodeDead, Severity::Critical, 5),
    (EventKind::NodeFenced, Severity::Critical, 6),
    (EventKind::NoServer, Severity::Critical, 17),
    (EventKind::ServiceFailed, Severity::Warning, 7),
    (EventKind::ProcessDown, Severity::Warning, 23),
    (EventKind::VolumeDegraded, Severity::Warning, 8),
    (EventKind::ServerDown, Severity::Warning, 9),
    (EventKind::Overloaded, Severity::Warning, 18),
    (EventKind::PeeringDown, Severity::Warning, 21),
    (EventKind::PathDown, Severity::Warning, 10),
    (EventKind::CertificateExpiry, Severity::Warning, 20),
    (EventKind::Degraded, Severity::Warning, 25),
    (EventKind::NodeLeft, Severity::Info, 11),
    (EventKind::NodeUp, Severity::Info, 12),
    (EventKind::ServiceRecovered, Severity::Info, 13),
    (EventKind::ServerUp, Severity::Info, 14),
    (EventKind::LoadNormal, Severity::Info, 19),
    (EventKind::PeeringUp, Severity::Info, 22),
    (EventKind::PathUp, Severity::Info, 15),
    (EventKind::ProcessUp, Severity::Info, 24),
    (EventKind::Recovered, Severity::Info, 26),
    (EventKind::AlertTest, Severity::Info, 16),
    // Only webhooks and mail get it.
    (EventKind::AllWell, Severity::Info, 0),
];

/// The place of a kind in [`KINDS`], if it causes alerts.
pub(crate) fn rank(kind: EventKind) -> Option<usize> {
    KINDS.iter().position(|(known, ..)| *known == kind)
}

#[derive(Clone, Debug)]
pub(crate) struct Alert {
    pub(crate) cluster: String,
    /// The most important event.
    pub(crate) event: Event,
    pub(crate) severity: Severity,
    /// The number of its SNMP notification.
    pub(crate) notification: u32,
    /// The first events of the incident, oldest first.
    pub(crate) events: Vec<Event>,
    /// Set once the problem has ended, for receivers that track that.
    pub(crate) ended_ms: Option<u64>,
    /// The recipients of a mail that have accepted it, or refused it for good.
    pub(crate) settled: Vec<String>,
}

impl Alert {
    /// `None` if `event` is not of a kind that causes alerts.
    pub(crate) fn new(cluster: &str, event: &Event, events: &[Event]) -> Option<Alert> {
        let (_, severity, notification) = KINDS[rank(event.kind)?];
        // These kinds can be a warning or critical. The event's level decides which.
        let severity = match event.kind {
            EventKind::CertificateExpiry if event.level == Level::Alert => Severity::Critical,
            EventKind::NodeDead | EventKind::NoServer if event.level == Level::Warn => {
                Severity::Warning
            }
            _ => severity,
        };
        let events = events.iter().take(limits::LISTED).cloned().collect();
        Some(Alert {
            cluster: cluster.into(),
            event: event.clone(),
            severity,
            notification,
            events,
            ended_ms: None,
            settled: Vec::new(),
        })
    }

    /// The same for every try, so that a receiver can discard duplicates.
    pub(crate) fn id(&self) -> String {
        format!("{}-{}-{}", self.event.node, self.event.boot, self.event.seq)
    }

    /// A key that identifies the alert's problem. It is the same for every occurrence of the
    /// problem, and for the alert that reports its end.
    pub(crate) fn problem_key(&self) -> String {
        let Event { node, subject, peer, .. } = &self.event;
        format!("kodo/{}/{node}/{}/{subject}/{peer}", self.cluster, self.kind())
    }

    pub(crate) fn kind(&self) -> String {
        text::word(self.event.kind)
    }

    /// The alert in one line.
    pub(crate) fn summary(&self) -> String {
        let Event { node, text, .. } = &self.event;
        text::line(&format!("[{}] {} ({node}): {text}", self.cluster, self.kind()))
    }
}
