//! Many runs at once: every scenario over a range of seeds, on a few threads.
//!
//! Owns the order of work and the sums. Results do not depend on the number of threads: the runs
//! are independent, and failures are sorted by seed. The next run is of the scenario that has had
//! the least of its share of the time, so a time limit is not used up by the slowest ones.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::check::Violation;
use crate::clock::At;
use crate::coverage::Coverage;
use crate::plan::Plan;
use crate::run::run;
use crate::scenario::Scenario;

/// Stack size. A whole node is built on the stack before it moves to the heap.
const STACK: usize = 16 << 20;
/// Random clusters get as much time as this many scripted scenarios.
const RANDOM_SHARE: u32 = 1000;
/// In this many random clusters, every input, effect and state must occur.
const RUNS_FOR_COVERAGE: u64 = 2000;

/// A set of runs.
#[derive(Clone, Debug)]
pub struct RunBatch<'a> {
    /// The scenarios.
    pub scenarios: &'a [&'static Scenario],
    /// The first seed.
    pub first: u64,
    /// The number of seeds for each scenario.
    pub seeds: u64,
    /// The number of threads.
    pub jobs: usize,
    /// No new run begins after this many failures.
    pub enough: usize,
    /// No new run begins after this time.
    pub limit: Option<Duration>,
}

/// A run that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The plan.
    pub plan: Plan,
    /// How it failed.
    pub violation: Violation,
}

/// The sums over all runs.
#[derive(Debug, Default)]
pub struct BatchSummary {
    /// Runs done.
    pub runs: u64,
    /// Those of random clusters.
    pub random: u64,
    /// What has occurred in any of them.
    pub coverage: Coverage,
    /// World time of all runs together.
    pub simulated: Duration,
    /// A hash of all runs that does not depend on their order.
    pub hash: u64,
    /// A hash of the nodes' decisions, by scenario, which does not depend on the order either.
    pub decisions: BTreeMap<&'static str, u64>,
    /// Sorted by scenario and seed.
    pub failures: Vec<Failure>,
    /// The longest time that a cluster needed to settle after the last fault, the stated time, and
    /// the run.
    pub slowest: Option<(Duration, Duration, String, u64)>,
}

impl BatchSummary {
    /// What has never occurred, although there were enough random clusters for everything.
    #[must_use]
    pub fn uncovered(&self) -> Vec<&'static str> {
        if self.random < RUNS_FOR_COVERAGE { Vec::new() } else { self.coverage.missing() }
    }
}

/// The runs of one scenario so far.
#[derive(Clone, Copy, Debug, Default)]
struct ScenarioUsage {
    begun: u64,
    spent: Duration,
}

impl RunBatch<'_> {
    /// The position of the scenario whose turn it is, and its next seed.
    fn next_run(&self, accounts: &mut [ScenarioUsage]) -> Option<(usize, u64)> {
        let open =
            accounts.iter_mut().enumerate().filter(|(_, account)| account.begun < self.seeds);
        let (at, account) = open.min_by_key(|(_, account)| (account.spent, account.begun))?;
        account.begun += 1;
        Some((at, self.first + account.begun - 1))
    }

    /// Runs everything. Calls `done` after each run with the time simulated in it.
    pub fn run(&self, done: &(dyn Fn(At) + Sync)) -> BatchSummary {
        let tally = Mutex::new(BatchSummary::default());
        let accounts = Mutex::new(vec![ScenarioUsage::default(); self.scenarios.len()]);
        let accounts = || accounts.lock().unwrap_or_else(PoisonError::into_inner);
        let stop = AtomicBool::new(false);

        let start = Instant::now();
        std::thread::scope(|scope| {
            let work = || {
                while !stop.load(Ordering::Relaxed) {
                    let Some((at, seed)) = self.next_run(&mut accounts()) else { break };
                    let scenario = self.scenarios[at];
                    let began = Instant::now();
                    let failures = run_one(scenario, seed, &tally, done);
                    accounts()[at].spent +=
                        began.elapsed() / if scenario.is_random() { RANDOM_SHARE } else { 1 };
                    let late = self.limit.is_some_and(|limit| start.elapsed() >= limit);
                    if late || failures >= self.enough {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            };
            let spawn = |_| {
                let thread = std::thread::Builder::new().stack_size(STACK);
                thread.spawn_scoped(scope, work).expect("a thread")
            };
            let threads: Vec<_> = (0..self.jobs.max(1)).map(spawn).collect();
            for thread in threads {
                thread.join().expect("runs catch their panics");
            }
        });
        let mut tally = tally.into_inner().unwrap_or_else(PoisonError::into_inner);
        tally
            .failures
            .sort_by(|a, b| (&a.plan.scenario, a.plan.seed).cmp(&(&b.plan.scenario, b.plan.seed)));
        tally
    }
}

/// Does one run. Returns the number of failures so far.
fn run_one(
    scenario: &'static Scenario,
    seed: u64,
    tally: &Mutex<BatchSummary>,
    done: &(dyn Fn(At) + Sync),
) -> usize {
    let plan = scenario.plan(seed);
    let outcome = run(&plan, false);
    done(outcome.simulated);
    let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
    tally.runs += 1;
    tally.random += u64::from(scenario.is_random());
    tally.coverage.add(outcome.coverage);
    tally.simulated += outcome.simulated;
    tally.hash = tally.hash.wrapping_add(outcome.hash);
    let decisions = tally.decisions.entry(scenario.name).or_default();
    *decisions = decisions.wrapping_add(outcome.decisions);
    if let Some(at) = outcome.facts.converged {
        let took = at.saturating_sub(outcome.facts.healed);
        if tally.slowest.as_ref().is_none_or(|slowest| slowest.0 < took) {
            tally.slowest = Some((took, outcome.facts.bound, plan.scenario.clone(), seed));
        }
    }
    if let Some(violation) = outcome.violation {
        tally.failures.push(Failure { plan, violation });
    }
    tally.failures.len()
}
