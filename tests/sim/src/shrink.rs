//! Finds the smallest plan that still fails in the same way.
//!
//! It drops faults, shortens them, drops groups and nodes, and makes machines and wires ordinary.
//! The search is greedy, and repeated until nothing more can be removed. Every candidate is a
//! complete run.

use core::time::Duration;

use crate::check::Violation;
use crate::plan::{FOREVER, Fault, MachineSet, Plan, Policy, Wire};
use crate::run::run;

/// The smallest number of nodes. A smaller cluster would be of another kind.
const MIN_NODES: usize = 3;
/// The largest number of runs in a search.
const MAX_RUNS: u32 = 400;

/// The smallest plan found that breaks the same promise. Calls `tick` for each run.
#[must_use]
pub fn shrink(plan: &Plan, mut tick: impl FnMut()) -> Plan {
    let mut search = Shrinker {
        kind: match run(plan, false).violation {
            Some(violation) => failure_signature(&violation),
            None => return plan.clone(),
        },
        best: plan.clone(),
        runs: 0,
        tick: &mut tick,
    };
    loop {
        let before = search.best.clone();
        search.drop_episodes();
        search.shorten_episodes();
        search.drop_groups();
        search.drop_nodes();
        search.remove_clock_drift();
        search.remove_wire_noise();
        let after = &search.best;
        let same = before.episodes == after.episodes && before.wires.len() == after.wires.len();
        if same || search.runs >= MAX_RUNS {
            return search.best;
        }
    }
}

/// The promise and the first words of the observation, without numbers. A smaller plan that breaks
/// something else is another failure.
fn failure_signature(violation: &Violation) -> (&'static str, String) {
    let words = violation.text.split_whitespace();
    let plain = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
    (violation.promise, plain.take(4).collect())
}

/// The smallest failing plan so far, and the number of runs that were tried.
struct Shrinker<'a> {
    kind: (&'static str, String),
    best: Plan,
    runs: u32,
    tick: &'a mut dyn FnMut(),
}

impl Shrinker<'_> {
    /// Keeps a change if the plan still fails.
    fn attempt(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        if self.runs >= MAX_RUNS {
            return false;
        }
        let mut plan = self.best.clone();
        change(&mut plan);
        self.runs += 1;
        (self.tick)();
        let fails = run(&plan, false)
            .violation
            .is_some_and(|violation| failure_signature(&violation) == self.kind);
        if fails {
            self.best = plan;
        }
        fails
    }

    /// Tries to remove blocks of episodes, and halves the block size after each pass.
    fn drop_episodes(&mut self) {
        let mut size = self.best.episodes.len();
        while size > 0 {
            let mut at = 0;
            while at < self.best.episodes.len() {
                let end = (at + size).min(self.best.episodes.len());
                if !self.attempt(|plan| drop(plan.episodes.drain(at..end))) {
                    at = end;
                }
            }
            size /= 2;
        }
    }

    /// Tries to halve each episode, up to four times.
    fn shorten_episodes(&mut self) {
        for at in 0..self.best.episodes.len() {
            for _ in 0..4 {
                let episode = &self.best.episodes[at];
                let len = episode.until.saturating_sub(episode.from);
                let short = len < Duration::from_millis(20) || episode.fault.is_instant();
                if short
                    || episode.until == FOREVER
                    || !self.attempt(|plan| plan.episodes[at].until -= len / 2)
                {
                    break;
                }
            }
        }
    }

    fn drop_groups(&mut self) {
        while self.best.cluster.groups.len() > 1 {
            let gone = self.attempt(|plan| {
                plan.cluster.groups.pop();
                let left = plan.cluster.groups.len();
                plan.cluster.rules.retain(|rule| {
                    let (one, other) = rule.groups();
                    one < left && other < left
                });
            });
            if !gone {
                break;
            }
        }
    }

    /// Removes the last node if no fault concerns it.
    fn drop_nodes(&mut self) {
        while self.best.cluster.nodes > MIN_NODES && !needs_last_node(&self.best) {
            let gone = self.attempt(|plan| {
                let file = &mut plan.cluster;
                file.nodes -= 1;
                let last = file.nodes;
                file.voters = file.voters.saturating_sub(1);
                file.votes.truncate(last);
                file.agents = file.agents.min(u8::try_from(file.runners()).unwrap_or(0));
                for group in &mut file.groups {
                    group.prefer.retain(|node| *node != last);
                }
                plan.machines.remove(last);
                let gone = |wire: Wire| match wire {
                    Wire::Lan(at) | Wire::Private(at) | Wire::Line(at) => at == last,
                    _ => false,
                };
                plan.wires.retain(|(wire, _)| !gone(*wire));
                plan.episodes.retain_mut(|episode| match &mut episode.fault {
                    Fault::Apart { these, those, .. } => {
                        *these = these.without(last);
                        *those = those.without(last);
                        *these != MachineSet::default() && *those != MachineSet::default()
                    }
                    _ => true,
                });
            });
            if !gone {
                break;
            }
        }
    }

    fn remove_clock_drift(&mut self) {
        for at in 0..self.best.machines.len() {
            if self.best.machines[at].ppm != 0 {
                self.attempt(|plan| plan.machines[at].ppm = 0);
            }
        }
    }

    fn remove_wire_noise(&mut self) {
        for at in (0..self.best.wires.len()).rev() {
            self.attempt(|plan| {
                plan.wires.remove(at);
            });
        }
    }
}

/// Whether a fault names the last node, other than in a set; or whether the file would be of
/// another kind without that node.
fn needs_last_node(plan: &Plan) -> bool {
    let last = plan.cluster.nodes - 1;
    let twins = plan.machines.len() > plan.cluster.nodes;
    let even = plan.cluster.policy == Policy::QuorumFirst || plan.cluster.policy == Policy::Witness;
    let mut faults = plan.episodes.iter().map(|episode| &episode.fault);
    twins || even || faults.any(|fault| fault.concerns(last))
}
