//! `cargo xtask sim`: runs the simulator with many seeds, and prints the history of a failure.
//!
//! Owns the command line, the progress bar and the output. The simulator runs, shrinks and judges.

use crate::canaries::{self, Detector};
use crate::{Result, target, workspace};
use indicatif::{ProgressBar, ProgressStyle};
use kodo_tests_sim::plan::Plan;
use kodo_tests_sim::scenario::{self, Scenario};
use kodo_tests_sim::{BatchSummary, Failure, Outcome, RunBatch};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Run the deterministic simulator
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seeds for each scenario [default: 100, or 1 with --seed]
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// First seed; without --seeds the only one, with its history
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Scenario to run; can be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// Number of parallel runs [default: one for each processor]
    #[arg(long, value_name = "J")]
    jobs: Option<usize>,
    /// Start no new run after so many minutes; without --seeds, share that time among the
    /// scenarios, and begin with a seed made from `KODO_SEED` or the commit
    #[arg(long, value_name = "M")]
    minutes: Option<u64>,
    /// Replay a saved plan, with its history
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scenario", "seed", "seeds"])]
    plan: Option<PathBuf>,
    /// List the scenarios
    #[arg(long)]
    list: bool,
    /// Print one number for the nodes' decisions in each scenario. It is equal for two commits that
    /// decide alike, whatever their names and texts
    #[arg(long)]
    digest: bool,
    /// Remove one rule after the other in a copy of the source tree, all or those named; the
    /// scenarios must detect each
    #[arg(long, value_name = "NAME", num_args = 0.., conflicts_with_all = ["scenario", "seed", "seeds", "plan"])]
    canaries: Option<Vec<String>>,
}

/// No new run begins after this many failing seeds.
const MAX_FAILURES: usize = 20;
/// Number of failures that are shrunk and printed.
const PRINTED_FAILURES: usize = 2;
/// Stack size of a run. A node is built on the stack before it moves to the heap.
const STACK_SIZE: usize = 16 << 20;

pub(crate) fn run(args: &Args) -> Result {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = args.jobs.unwrap_or(processors);
    if let Some(names) = &args.canaries {
        return canaries::run(Detector::Simulator, names, jobs);
    }
    if args.list {
        for scenario in scenario::all() {
            println!("{}", scenario.name);
        }
        return Ok(());
    }
    if let Some(path) = &args.plan {
        return replay(path);
    }
    let chosen = chosen_scenarios(&args.scenario)?;
    if let (Some(seed), None, [only]) = (args.seed, args.seeds.or(args.minutes), &chosen[..]) {
        return print_history(&only.plan(seed), &format!("seed {seed}"));
    }
    // The history shows a node's panic. The panic message would only garble the progress bar.
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let default_seeds = match (args.minutes, args.seed) {
        (Some(_), _) => u64::from(u32::MAX),
        (None, Some(_)) => 1,
        (None, None) => 100,
    };
    let fleet = RunBatch {
        scenarios: &chosen,
        first: args.seed.or_else(|| args.minutes.and_then(|_| fresh_seed())).unwrap_or(1),
        seeds: args.seeds.unwrap_or(default_seeds),
        jobs,
        enough: MAX_FAILURES,
        limit: args.minutes.map(|minutes| Duration::from_secs(60 * minutes)),
    };
    let (tally, took) = sweep(&fleet);
    print_summary(&tally, took);
    println!("{} of them were random clusters, from seed {} on", tally.random, fleet.first);
    if args.digest {
        for (scenario, decisions) in &tally.decisions {
            println!("{decisions:016x}  {scenario}");
        }
    }
    let mut kinds: Vec<(&str, &str)> = Vec::new();
    for failure in &tally.failures {
        let kind = (failure.plan.scenario.as_str(), failure.violation.promise);
        if kinds.contains(&kind) {
            continue;
        }
        kinds.push(kind);
        if kinds.len() <= PRINTED_FAILURES {
            shrink(failure)?;
        }
    }
    std::panic::set_hook(previous_hook);
    for failure in &tally.failures {
        let plan = &failure.plan;
        println!("FAILED {} --seed {}: {}", plan.scenario, plan.seed, failure.violation);
    }
    match tally.failures.len() {
        0 if tally.uncovered().is_empty() => Ok(()),
        0 => Err(format!("never occurred: {}", tally.uncovered().join(", ")).into()),
        count => Err(format!("{count} of {} runs broke a promise", tally.runs).into()),
    }
}

fn chosen_scenarios(names: &[String]) -> Result<Vec<&'static Scenario>> {
    if names.is_empty() {
        return Ok(scenario::all().iter().collect());
    }
    let named = |name: &String| {
        scenario::named(name).ok_or_else(|| {
            format!("no scenario is called `{name}`; see cargo xtask sim --list").into()
        })
    };
    names.iter().map(named).collect()
}

/// Runs all seeds with a progress bar. Returns their results and the time that they took.
fn sweep(fleet: &RunBatch<'_>) -> (BatchSummary, Duration) {
    let bar = progress_bar(
        fleet.limit.map_or(fleet.seeds * fleet.scenarios.len() as u64, |limit| limit.as_secs()),
    );
    let simulated = AtomicU64::new(0);
    let start = Instant::now();
    let tally = fleet.run(&|passed| {
        let passed = u64::try_from(passed.as_millis()).unwrap_or(0);
        let total = simulated.fetch_add(passed, Ordering::Relaxed) + passed;
        let hours = total as f64 / 1000.0 / start.elapsed().as_secs_f64().max(0.001);
        bar.set_message(format!("{hours:.0} simulated hours an hour"));
        bar.set_position(fleet.limit.map_or(bar.position() + 1, |_| start.elapsed().as_secs()));
    });
    bar.finish_and_clear();
    (tally, start.elapsed())
}

fn progress_bar(total: u64) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(total);
    let template = "  [{bar:30}] {percent}%, {msg}, {eta} left";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar
}

fn print_summary(tally: &BatchSummary, took: Duration) {
    let seconds = took.as_secs_f64().max(0.001);
    println!(
        "{} runs in {seconds:.1} s: {:.1} seeds/s, {:.0} simulated hours per hour, hash {:016x}, commit {}",
        tally.runs,
        tally.runs as f64 / seconds,
        tally.simulated.as_secs_f64() / seconds,
        tally.hash,
        commit()
    );
    if let Some((took, bound, scenario, seed)) = &tally.slowest {
        println!(
            "slowest convergence after the last fault: {took:?} (bound {bound:?}) in {scenario} --seed {seed}"
        );
    }
}

/// Finds and saves the shortest plan that fails in the same way, and prints its history.
fn shrink(failure: &Failure) -> Result {
    let spinner = if std::io::stderr().is_terminal() {
        ProgressBar::new_spinner()
    } else {
        ProgressBar::hidden()
    };
    spinner.set_message(format!("shrinking {}", failure.violation));
    let plan = on_large_stack(|| kodo_tests_sim::shrink(&failure.plan, || spinner.tick()))?;
    spinner.finish_and_clear();
    let directory = target().join("sim");
    let path = directory.join(format!("{}-{}.json", plan.scenario, plan.seed));
    std::fs::create_dir_all(&directory)?;
    std::fs::write(&path, serde_json::to_string_pretty(&plan)?)?;
    // The result does not matter here, because the failure is reported with all others.
    let _ = print_history(
        &plan,
        &format!("shrunk from seed {}, kept as {}", plan.seed, path.display()),
    );
    Ok(())
}

fn replay(path: &Path) -> Result {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let plan: Plan = serde_json::from_str(&text)
        .map_err(|error| format!("{} is not a plan: {error}", path.display()))?;
    print_history(&plan, &path.display().to_string())
}

/// Runs a plan and prints its history.
fn print_history(plan: &Plan, what: &str) -> Result {
    let outcome: Outcome = on_large_stack(|| kodo_tests_sim::run(plan, true))?;
    println!("== {}: {what}, commit {}", plan.scenario, commit());
    println!("   {:?}", plan.cluster);
    for (at, machine) in plan.machines.iter().enumerate() {
        println!("   machine {at}: {machine:?}");
    }
    for (wire, quality) in &plan.wires {
        println!("   {wire}: {quality:?}");
    }
    for line in &outcome.story {
        println!("{line}");
    }
    println!("   simulated {:?}, hash {:016x}", outcome.simulated, outcome.hash);
    match outcome.violation {
        None => Ok(()),
        Some(violation) => Err(violation.to_string().into()),
    }
}

/// Runs `work` on a stack that is large enough for a node.
fn on_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_SIZE);
        let thread = thread.spawn_scoped(scope, work)?;
        Ok(thread.join().map_err(|_| "the simulator itself panicked")?)
    })
}

/// A first seed that differs for each `KODO_SEED`, or else for each commit, and is far from the
/// others.
fn fresh_seed() -> Option<u64> {
    let number = match std::env::var("KODO_SEED") {
        Ok(seed) => seed.parse(),
        Err(_) => u64::from_str_radix(commit().get(..7)?, 16),
    };
    number.ok()?.checked_mul(1_000_000)
}

/// The present commit, with a mark if the source tree differs from it.
fn commit() -> String {
    let git = |args: &[&str]| {
        let output = Command::new("git").args(args).current_dir(workspace()).output();
        let output = output.ok().filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let Some(commit) = git(&["rev-parse", "--short", "HEAD"]) else {
        return "unknown".into();
    };
    let changed = git(&["status", "--porcelain", "--untracked-files=no"]);
    if changed.is_some_and(|changed| !changed.is_empty()) {
        format!("{commit} with changes")
    } else {
        commit
    }
}
