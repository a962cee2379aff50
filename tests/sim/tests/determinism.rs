//! A seed determines a run bit for bit, on any number of threads, with or without its story.

use kodo_tests_sim::{RunBatch, run, scenario};

/// Scenarios that take long and would show nothing more.
const LONG: [&str; 4] = ["lossy", "sound-hour", "asymmetric", "big"];

/// The hash of two seeds of every third scenario, run on this many threads.
fn fleet_hash(jobs: usize) -> u64 {
    let all: Vec<_> = scenario::all()
        .iter()
        .filter(|scenario| !LONG.iter().any(|long| scenario.name.starts_with(long)))
        .step_by(3)
        .collect();
    let fleet =
        RunBatch { scenarios: &all, first: 77, seeds: 2, jobs, enough: usize::MAX, limit: None };
    fleet.run(&|_| {}).hash
}

#[test]
#[ignore = "computes for minutes"]
fn threads_change_nothing() {
    assert_eq!(fleet_hash(1), fleet_hash(3));
}

#[test]
fn a_story_changes_nothing_and_a_plan_survives_json() {
    let plan = scenario::named("random").expect("a scenario").plan(5);
    let json = serde_json::to_string(&plan).expect("JSON");
    let again = serde_json::from_str(&json).expect("a plan");
    let work = || {
        let without_story = run(&plan, false);
        let with_story = run(&again, true);
        assert_eq!(without_story.hash, with_story.hash);
        assert!(without_story.story.is_empty() && !with_story.story.is_empty());
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(16 << 20);
        let thread = thread.spawn_scoped(scope, work).expect("a thread");
        thread.join().expect("equal runs");
    });
}
