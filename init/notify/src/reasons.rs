//! The alert for each reason for a degraded status.

use std::time::Duration;

use kodo_api::{EventKind, Problem, Reason};
use kodo_processes::notify::Fact;

use crate::{limits, text};

/// When a problem that has lasted causes an alert, unless an event has reported its beginning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub(crate) kind: EventKind,
    pub(crate) after: Duration,
    /// Whether all nodes see it, so that one of them reports it.
    pub(crate) is_shared: bool,
}

/// The rule for alerting on a reason: the kind of event, the delay, and whether one node sends it
/// for all. `None` if the reason has no alert; docs/monitoring.md explains why.
pub(crate) fn rule(reason: Reason) -> Option<Rule> {
    use limits::{LATER, SOON};
    let (kind, after, is_shared) = match reason {
        Reason::Maintenance
        | Reason::Standby
        | Reason::Unmanaged
        | Reason::Reported
        | Reason::Unknown => return None,
        Reason::NoQuorum => (EventKind::NoQuorum, SOON, false),
        Reason::GroupDown => (EventKind::GroupDown, SOON, true),
        Reason::NodeAbsent => (EventKind::NodeDead, LATER, true),
        Reason::PathDown => (EventKind::PathDown, SOON, false),
        Reason::PeeringDown => (EventKind::PeeringDown, SOON, false),
        Reason::Replica => (EventKind::VolumeDegraded, LATER, false),
        Reason::NoServer | Reason::CutOff => (EventKind::NoServer, SOON, false),
        Reason::ServerDown => (EventKind::ServerDown, SOON, false),
        Reason::Overload => (EventKind::Overloaded, SOON, false),
        Reason::Certificate | Reason::CertificateEnding => {
            (EventKind::CertificateExpiry, SOON, false)
        }
        Reason::Process => (EventKind::ProcessDown, SOON, false),
        Reason::GroupStuck
        | Reason::NodeRefused
        | Reason::Quarantine
        | Reason::Hardware
        | Reason::StatePartition
        | Reason::Bond
        | Reason::Rollback => (EventKind::Degraded, SOON, true),
        Reason::AddressConflict
        | Reason::Unreachable
        | Reason::NoWatchdog
        | Reason::Witness
        | Reason::VolumeUsage
        | Reason::Rules
        | Reason::FilesFailed
        | Reason::Channel => (EventKind::Degraded, SOON, false),
        Reason::TooFewClones
        | Reason::GroupBanned
        | Reason::OtherFiles
        | Reason::ConnectionTable => (EventKind::Degraded, LATER, true),
        Reason::GroupUnsettled | Reason::FilesLoading => (EventKind::Degraded, LATER, false),
    };
    Some(Rule { kind, after, is_shared })
}

/// The event that reports a problem, without its text.
pub(crate) fn fact(Problem { reason, subject, peer, .. }: &Problem) -> Option<Fact> {
    let kind = rule(*reason)?.kind;
    let subject = match (kind, subject.is_empty()) {
        (EventKind::Degraded, true) => text::word(reason),
        (EventKind::Degraded, false) => format!("{}/{subject}", text::word(reason)),
        _ => subject.clone(),
    };
    Some(Fact { peer: peer.as_str().try_into().unwrap_or_default(), ..Fact::of(kind, &subject) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new reason needs an arm in [`rule`] to compile, and a row in the manual to pass this.
    #[test]
    fn manual_names_the_alert_of_each_reason_or_why_it_has_none() {
        let manual = include_str!("../../../docs/monitoring.md");
        let table = manual
            .split_once("| reasons | alert | after |")
            .unwrap()
            .1
            .split("\n\n")
            .next()
            .unwrap();
        for reason in Reason::ALL {
            let word = format!("`{}`", text::word(reason));
            let mut rows = table.lines().map(|row| Vec::from_iter(row.split(" | ")));
            let row = rows
                .find(|cells| cells[0].contains(&word))
                .unwrap_or_else(|| panic!("no row has {word}"));
            let (alert, after) = match rule(*reason) {
                Some(Rule { kind, after, .. }) => {
                    assert!(crate::alert::rank(kind).is_some(), "{kind:?} is not sent");
                    (format!("`{}`", text::word(kind)), format!("{} min |", after.as_secs() / 60))
                }
                None => ("none: ".to_owned(), "|".to_owned()),
            };
            assert!(
                row[1].starts_with(&alert) && row.last().unwrap().ends_with(&after),
                "{word}: {alert} after {after}"
            );
        }
    }
}
