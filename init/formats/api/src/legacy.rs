//! Derives typed values from the answers of releases before 0.5.0.
//!
//! This is the only code that parses the text of a node's messages. The texts come from released
//! programs, so they never change. A typed field always takes precedence.

use crate::{
    Change, Cost, Error, ErrorCode, Event, EventKind, FileRead, NodeReport, Problem, Reason, Status,
};

impl Error {
    /// Whether the same request may succeed in a moment.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        match self.code {
            Some(code) => code == ErrorCode::Busy,
            None => self.error == "another cluster file is being read at this moment",
        }
    }
}

impl Event {
    /// Whether it reports that the watchdog has reset the node.
    #[must_use]
    pub fn is_watchdog_reset(&self) -> bool {
        self.kind == EventKind::WatchdogReset
            || (self.kind == EventKind::Other && self.text.ends_with(" caused the last reset"))
    }
}

impl FileRead {
    /// Whether `selected` returns true for any change.
    pub fn has_change(&self, selected: impl Fn(&Change) -> bool) -> bool {
        match &self.settings {
            Some(all) => all.iter().any(selected),
            None => self
                .changes
                .iter()
                .filter_map(|line| parse_change(line))
                .any(|change| selected(&change)),
        }
    }
}

/// Reads `TABLE NAME: KEY: VALUES`, in which the name and the key may be missing.
fn parse_change(line: &str) -> Option<Change> {
    let (place, rest) = line.split_once(": ")?;
    let (table, name) = place.split_once(' ').unwrap_or((place, ""));
    let key = rest.split_once(": ").map_or("", |(key, _)| key);
    Some(Change { table: table.into(), name: name.into(), key: key.into(), cost: Cost::Unknown })
}

impl Status {
    /// Checks a healthy status against the nodes among `others` that have a volume mounted, and
    /// adds their problems. A standby before 0.5.0 does not know that a service on a volume is
    /// down.
    #[must_use]
    pub fn with_problems_of_active_nodes(mut self, others: impl Iterator<Item = Status>) -> Status {
        if self.problems.is_empty() && self.volumes.iter().any(|volume| !volume.mounted) {
            for other in others.filter(|other| other.volumes.iter().any(|volume| volume.mounted)) {
                let Status { node, problems, .. } = other.with_severities();
                problems
                    .into_iter()
                    .for_each(|problem| self.add_problem(problem.reported_by(&node)));
            }
        }
        self
    }

    /// Gives the problems of an older node their severities, and adds the outages that it does not
    /// list.
    #[must_use]
    pub fn with_severities(mut self) -> Status {
        if self.health == crate::Health::Healthy || self.severity().is_some() {
            return self;
        }
        if self.concerns.is_empty() {
            self.concerns.push("the node names no reason".to_owned());
        }
        let mut judged = self.clone();
        crate::judge(&mut judged, &[]);
        judged
            .problems
            .retain(|problem| matches!(problem.reason, Reason::GroupDown | Reason::NoServer));
        let known = self.concerns.iter().enumerate().map(|(at, text)| {
            self.problems
                .get(at)
                .cloned()
                .map_or_else(|| Reason::Unknown.of("", text.clone()), with_severity)
        });
        let known: Vec<_> =
            known.filter(|old| judged.problems.iter().all(|new| new.text != old.text)).collect();
        self.set_problems(known);
        self.prefer_problems(&judged.problems);
        self
    }
}

/// Gives a problem the severity of its reason.
fn with_severity(problem: Problem) -> Problem {
    Problem { severity: Some(problem.reason.severity()), ..problem }
}

impl NodeReport {
    /// Derives all problems of a node before 0.5.0 from its report. Such a node sends only its
    /// `faults` as problems.
    #[must_use]
    pub fn old_problems(&self, faults: Vec<Problem>) -> Vec<Problem> {
        let volumes = self.volumes.iter().filter_map(|volume| {
            Some(Reason::VolumeUsage.of(&volume.name, volume.usage_concern()?))
        });
        let overload = self.overload.iter().map(|text| Reason::Overload.of("", text.clone()));
        let starting =
            self.members.iter().filter(|(_, state)| **state == crate::GroupState::Starting);
        let starting = starting
            .map(|(name, _)| Reason::GroupUnsettled.of(name, format!("{name} is starting")));
        volumes
            .chain(overload)
            .chain(starting)
            .chain(faults.into_iter().map(with_severity))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_lines_are_parsed_only_without_typed_changes() {
        for (line, place) in [
            ("vip www: peers: none -> 10.0.0.1", ["vip", "www", "peers"]),
            ("node a: bgp: AS 1, BFD 50ms -> AS 2, BFD 50ms", ["node", "a", "bgp"]),
            ("service web: files differ (1 in all)", ["service", "web", ""]),
            ("cluster: key: two -> one", ["cluster", "", "key"]),
        ] {
            let old = FileRead {
                hash: String::new(),
                changes: vec![line.into()],
                settings: None,
                staged: false,
                key_step: None,
            };
            assert!(old.has_change(|change| [&change.table, &change.name, &change.key] == place));
            assert!(!FileRead { settings: Some(Vec::new()), ..old }.has_change(|_| true));
        }
    }

    #[test]
    fn busy_text_is_recognised_only_without_an_error_code() {
        let error =
            Error::new(ErrorCode::Invalid, "another cluster file is being read at this moment", "");
        assert!(!error.is_busy() && Error { code: None, ..error }.is_busy());
        assert!(Error::from(crate::FileRefused::Busy).is_busy());
    }
}
