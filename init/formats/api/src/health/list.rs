//! Adds problems to a status, and answers questions about its list.

use crate::{Health, Problem, Reason, Scope, Severity, Status, Volume};

impl Status {
    /// Inserts a problem after those that are at least as severe, and marks the status as degraded.
    /// No other code may set `Degraded`, which ensures that every cause has an alert.
    pub fn add_problem(&mut self, problem: Problem) {
        let at = self.problems.partition_point(|known| known.severity >= problem.severity);
        self.health = Health::Degraded;
        self.concerns.insert(at, problem.text.clone());
        self.problems.insert(at, problem);
    }

    pub(crate) fn set_problems(&mut self, problems: impl IntoIterator<Item = Problem>) {
        self.health = Health::Healthy;
        self.concerns.clear();
        self.problems.clear();
        problems.into_iter().for_each(|problem| self.add_problem(problem));
    }

    /// Adds the problems in `better`, replacing any with the same kind, subject and peer.
    pub fn prefer_problems(&mut self, better: &[Problem]) {
        let mut rest = core::mem::take(&mut self.problems);
        rest.retain(|problem| !better.iter().any(|other| other.is_same(problem)));
        self.set_problems(better.iter().cloned().chain(rest));
    }

    /// Merges the `problems` that `node` has reported: adds those that only `node` can see, and
    /// adopts its more detailed text for its hardware problems and bans.
    pub fn add_report(&mut self, node: &str, problems: &[Problem]) {
        for problem in problems {
            if problem.reason.scope() == Scope::OneNode {
                let mut reported = problem.clone().reported_by(node);
                if !reported.text.split([' ', ':']).any(|word| word == node) {
                    reported.text.insert_str(0, &format!("{node}: "));
                }
                self.add_problem(reported);
            // Heartbeats carry these states, but not their causes.
            } else if matches!(problem.reason, Reason::Hardware | Reason::GroupBanned)
                && problem.peer == node
                && self.problems.iter().any(|own| own.is_same(problem))
            {
                self.prefer_problems(core::slice::from_ref(problem));
            }
        }
    }

    /// Adds what keeps another node from using its replicas. This node sees only that they are
    /// missing.
    pub fn add_replicas(&mut self, node: &str, volumes: &[Volume]) {
        for Volume { name, problem, .. } in volumes {
            if let Some(text) = problem {
                let problem = Reason::Replica.of(name, format!("{name} on {node}: {text}"));
                self.add_problem(problem.reported_by(node));
            }
        }
    }

    /// The severity of the worst problem; `None` if the cluster is healthy.
    #[must_use]
    pub fn severity(&self) -> Option<Severity> {
        self.problems.iter().filter_map(|problem| problem.severity).max()
    }

    /// The number of groups that are down.
    #[must_use]
    pub fn groups_down(&self) -> usize {
        self.problems.iter().filter(|problem| problem.reason == Reason::GroupDown).count()
    }
}
