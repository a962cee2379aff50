//! Finds the problems of the status that no event has reported, as after a boot, and the end of those
//! whose end no event reports. No I/O, and no clock.

use std::time::Instant;

use kodo_api::{Event, EventKind, Problem, Reason, Status};
use kodo_processes::notify::{Fact, Level};

use crate::collect::{reporting_node, reports_servers_of};
use crate::{limits, reasons};

/// The kinds that have no kind for their end.
pub(crate) const WITHOUT_END: [EventKind; 6] = [
    EventKind::NoQuorum,
    EventKind::GroupDown,
    EventKind::NoServer,
    EventKind::VolumeDegraded,
    EventKind::CertificateExpiry,
    EventKind::Degraded,
];

struct Known {
    fact: Fact,
    since: Instant,
    /// Whether an event has reported it.
    is_logged: bool,
    /// The status's last sentence about it.
    text: Option<String>,
}

#[derive(Default)]
pub(crate) struct Standing(Vec<Known>);

impl Standing {
    /// The entry for a problem. A new problem gets an entry that begins at `now`.
    fn entry(&mut self, fact: Fact, now: Instant) -> &mut Known {
        let at = self.0.iter().position(|known| known.fact == fact).unwrap_or_else(|| {
            self.0.push(Known { fact, since: now, is_logged: false, text: None });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// Records that this node has logged an event, so that its problem is not logged a second time.
    pub(crate) fn observe(&mut self, Event { kind, subject, peer, .. }: &Event, now: Instant) {
        if Reason::ALL
            .iter()
            .filter_map(|reason| reasons::rule(*reason))
            .any(|rule| rule.kind == *kind)
        {
            // All overload is one problem.
            let subject = if *kind == EventKind::Overloaded { "" } else { subject };
            let fact = Fact {
                peer: peer.as_str().try_into().unwrap_or_default(),
                ..Fact::of(*kind, subject)
            };
            self.entry(fact, now).is_logged = true;
        }
    }

    /// Compares a status with the known problems. Returns the events to log: problems that have
    /// lasted long enough without an event, and the ends of problems that have no event for their
    /// end.
    pub(crate) fn look(&mut self, status: &Status, now: Instant) -> Vec<(Level, Fact, String)> {
        let (mut events, mut present) = (Vec::new(), Vec::new());
        let lacks_node = status.problems.iter().any(|problem| problem.reason == Reason::NodeAbsent);
        for problem @ Problem { reason, text, .. } in &status.problems {
            let Some((rule, fact)) = reasons::rule(*reason).zip(reasons::fact(problem)) else {
                continue;
            };
            let known = self.entry(fact.clone(), now);
            known.text = Some(text.clone());
            // What planned work causes, a missing node causes too. That has its own alert.
            if lacks_node && rule.after == limits::LATER && *reason != Reason::NodeAbsent {
                known.since = now;
            }
            let is_of_servers = matches!(reason, Reason::NoServer | Reason::ServerDown);
            let is_ours = match is_of_servers {
                true => reports_servers_of(&problem.subject, status),
                false => !rule.is_shared || *reporting_node(status) == status.node,
            };
            // A standby has logged it without an alert, and must send one if it becomes active.
            known.is_logged &= is_ours || !is_of_servers;
            if !known.is_logged && is_ours && now >= known.since + rule.after {
                known.is_logged = true;
                let level =
                    if *reason == Reason::CertificateEnding { Level::Alert } else { Level::Warn };
                events.push((level, fact.clone(), text.clone()));
            }
            present.push(fact);
        }
        // The status may show a problem a little later than its event.
        let is_over = |known: &mut Known| {
            !present.contains(&known.fact)
                && (known.text.is_some() || now >= known.since + limits::BUSY_WAIT)
        };
        for Known { fact, is_logged, text, .. } in self.0.extract_if(.., is_over) {
            if let Some(text) = text.filter(|_| is_logged && WITHOUT_END.contains(&fact.kind)) {
                events.push((
                    Level::Info,
                    Fact { kind: EventKind::Recovered, ..fact },
                    format!("this is over: {text}"),
                ));
            }
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(problems: &[Problem]) -> Status {
        let status = json!({
            "schema": 1, "cluster": "web", "node": "a", "uptime_ms": 1, "role": "active", "health": "degraded",
            "concerns": [], "problems": problems, "notes": [], "reachable": true, "counters": {}, "last_event": "",
            "nodes": [], "groups": [],
        });
        serde_json::from_value(status).unwrap()
    }

    /// The kinds that are logged in so many minutes.
    fn logged(
        standing: &mut Standing,
        now: &mut Instant,
        minutes: u32,
        problems: &[Problem],
    ) -> Vec<EventKind> {
        let look = |_| {
            *now += limits::SOON;
            standing.look(&status(problems), *now)
        };
        (0..minutes).flat_map(look).map(|(_, fact, _)| fact.kind).collect()
    }

    #[test]
    fn each_problem_that_lasts_is_logged_once_and_so_is_its_end() {
        for reason in Reason::ALL {
            let (mut standing, now) = (Standing::default(), &mut Instant::now());
            let (problems, kind) =
                ([reason.of("x", String::new())], reasons::rule(*reason).map(|rule| rule.kind));
            assert_eq!(logged(&mut standing, now, 1, &problems), [], "{reason:?} at once");
            assert_eq!(logged(&mut standing, now, 60, &problems), Vec::from_iter(kind));
            let has_own_end = kind
                .is_none_or(|kind| crate::collect::ENDS.iter().any(|(_, ended)| *ended == kind));
            let expected = Vec::from_iter((!has_own_end).then_some(EventKind::Recovered));
            assert_eq!(logged(&mut standing, now, 2, &[]), expected, "{reason:?}");
        }
    }

    #[test]
    fn dead_node_and_its_consequences_are_not_reported_again() {
        let (mut standing, now) = (Standing::default(), &mut Instant::now());
        let dead = json!({ "node": "a", "boot": "", "seq": 1, "time_ms": 1, "level": "alert", "kind": "node-dead", "subject": "", "peer": "b", "text": "" });
        standing.observe(&serde_json::from_value(dead).unwrap(), *now);
        let problems = [
            Reason::NodeAbsent.of("", String::new()).at("b"),
            Reason::TooFewClones.of("www", String::new()),
        ];
        assert_eq!(logged(&mut standing, now, 60, &problems), []);
        assert_eq!(logged(&mut standing, now, 60, &problems[1..]), [EventKind::Degraded]);
    }
}
