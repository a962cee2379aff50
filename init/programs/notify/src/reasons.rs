//! The alert for each reason for a degraded status.

use std::time::Duration;

use kodo_api::{EventKind, Reason};

use crate::limits::{LATER, SOON};

/// The kind of alert for a problem, and how long the problem must last, unless an event has
/// reported its beginning. `None` if an operator has set that state, or another node sends the
/// alert.
pub(crate) fn rule(reason: Reason) -> Option<(EventKind, Duration)> {
    Some(match reason {
        Reason::Maintenance | Reason::Standby | Reason::Unmanaged | Reason::Reported => {
            return None;
        }
        Reason::NoQuorum => (EventKind::NoQuorum, SOON),
        Reason::GroupDown | Reason::VolumeIncomplete => (EventKind::GroupDown, SOON),
        Reason::NodeAbsent => (EventKind::NodeDead, LATER),
        Reason::PathDown => (EventKind::PathDown, SOON),
        Reason::PeeringDown => (EventKind::PeeringDown, SOON),
        Reason::Replica => (EventKind::VolumeDegraded, LATER),
        Reason::NoServer | Reason::CutOff => (EventKind::NoServer, SOON),
        Reason::ServerDown => (EventKind::ServerDown, SOON),
        Reason::Overload => (EventKind::Overloaded, SOON),
        Reason::Certificate | Reason::CertificateEnding => (EventKind::CertificateExpiry, SOON),
        Reason::Process => (EventKind::ProcessDown, SOON),
        Reason::TooFewClones
        | Reason::GroupBanned
        | Reason::OtherFiles
        | Reason::ConnectionTable
        | Reason::GroupUnsettled
        | Reason::FilesLoading => (EventKind::Degraded, LATER),
        _ => (EventKind::Degraded, SOON),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alert::{KINDS, rank};
    use crate::text::word;
    use kodo_tests_support::reference::{assert_current, table};

    const PROBLEMS: &str = "# Problems and alerts

## Problems

The status, Nagios, metrics, SNMP, the web page and the alerts all read one list of problems. *Critical* means that clients are not served, or soon will not be.
An event such as a node's death causes its alert at once. Without such an event, a problem causes an alert when it has lasted for the time below.
";
    const ALERTS: &str = "## Alerts

The most important kind comes first. [Troubleshooting](../operate/troubleshooting.md#alerts) has the causes and remedies, and
[alert delivery](../internals/monitoring.md#alert-delivery) has the sender of each.
";

    #[test]
    fn reference_of_problems_is_current() {
        let problems = Reason::ALL.iter().map(|&reason| {
            let alert = rule(reason).map_or("none".to_owned(), |(kind, after)| {
                assert!(rank(kind).is_some(), "{kind:?} is not sent");
                format!("`{}` after {} min", word(kind), after.as_secs() / 60)
            });
            let severity = if reason == Reason::Reported {
                "as its `cause`".into()
            } else {
                word(reason.severity())
            };
            [format!("`{}`", reason.word()), reason.meaning().into(), severity, alert]
        });
        let problems = table(["reason", "meaning", "severity", "alert"], problems);
        let alerts =
            KINDS.map(|(kind, severity, _)| [format!("`{}`", word(kind)), severity.word().into()]);
        let alerts = table(["kind", "usual severity"], alerts);
        assert_current("problems.md", &[PROBLEMS, &problems, ALERTS, &alerts].concat());
    }
}
