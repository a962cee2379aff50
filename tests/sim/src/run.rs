//! One run: a plan in, its outcome out.
//!
//! Owns the order of the verdicts: the checkers', a panic of the node, then the scenario's judge.
//! The same plan always has the same outcome and the same hash.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::check::Violation;
use crate::clock::At;
use crate::coverage::Coverage;
use crate::facts::RunResults;
use crate::plan::Plan;
use crate::scenario;
use crate::story::RunLog;
use crate::world::World;

/// The outcome of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first broken promise, or the complaint of the scenario's judge.
    pub violation: Option<Violation>,
    /// A hash of the whole run.
    pub hash: u64,
    /// A hash of the nodes' decisions, independent of log texts.
    pub decisions: u64,
    /// The simulated time.
    pub simulated: At,
    /// The results for judges.
    pub facts: RunResults,
    /// What has occurred in it.
    pub coverage: Coverage,
    /// The story for people, if it was requested.
    pub story: Vec<String>,
}

/// Runs a plan.
#[must_use]
pub fn run(plan: &Plan, keep_story: bool) -> Outcome {
    let mut world = World::new(plan, keep_story);
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let broken = world.run();
        broken.or_else(|| judge_scenario(plan, &world.facts, &world.story))
    }));
    let at = world.now();
    let violation = match ran {
        Ok(violation) => violation,
        Err(panic) => Some(Violation { promise: "panic", at, text: panic_message(&*panic) }),
    };
    Outcome {
        hash: world.story.hash(),
        decisions: world.story.decisions(),
        simulated: at,
        coverage: world.coverage,
        story: world.story.lines().to_vec(),
        facts: core::mem::take(&mut world.facts),
        violation,
    }
}

/// Runs the judge of the plan's scenario.
fn judge_scenario(plan: &Plan, facts: &RunResults, story: &RunLog) -> Option<Violation> {
    let scenario = scenario::named(&plan.scenario)?;
    let text = (scenario.judge)(plan, facts, story).err()?;
    Some(Violation { promise: "scenario", at: plan.healed, text })
}

fn panic_message(panic: &(dyn core::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a message").to_owned()
}
