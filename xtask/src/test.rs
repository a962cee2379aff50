//! `cargo xtask test`: chooses parts and tests, and runs them in order. The other parts still run
//! after a failure.

mod parts;
mod record;
mod run;
mod shard;

pub(crate) use self::parts::LONG;

use std::collections::BTreeSet;
use std::time::Instant;

use kodo_program::{NODE, OptimisationLevel, compile};

use self::parts::{HELPER, PARTS, Part, Tier, Work};
use self::record::PassRecord;
use self::run::{ChosenPart, TestRun};
use self::shard::Shard;
use crate::progress::{StepOutcome, step};
use crate::suite::Suite;
use crate::{Common, Result, previous, target, workspace};

/// Run the tests
///
/// Without NAME, runs `cargo test` and the main scenarios on booted machines. `.ci/run` adds the
/// other checks that a commit must pass. A run with a long part can be stopped: the next one skips
/// what has passed on the same sources. Delete target/passed to repeat it.
#[derive(clap::Args)]
#[command(after_help = format!("Parts: {}", part_names()))]
pub(crate) struct Args {
    /// Run only what `cargo test` runs
    #[arg(long)]
    fast: bool,
    /// Run every part, which takes hours
    #[arg(long, conflicts_with_all = ["fast", "name"])]
    all: bool,
    /// List the parts and scenarios that remain, and run none
    #[arg(long)]
    list: bool,
    /// Run the K-th of N shares, to split a run over N hosts
    #[arg(long, value_name = "K/N", default_value = "1/1")]
    shard: Shard,
    /// Run only this part, or the ignored tests whose names contain this text
    name: Vec<String>,
}

fn part_names() -> String {
    PARTS.iter().map(|part| part.name).collect::<Vec<_>>().join(", ")
}

impl Args {
    /// Whether it asks for the whole part.
    fn chooses(&self, part: &Part) -> bool {
        if !self.name.is_empty() {
            return self.name.iter().any(|name| name == part.name);
        }
        self.all || part.tier == Tier::Cargo || part.tier == Tier::Xtask && !self.fast
    }

    /// The names that are not those of parts.
    fn filters(&self) -> impl Iterator<Item = &str> {
        self.name
            .iter()
            .map(String::as_str)
            .filter(|name| PARTS.iter().all(|part| part.name != *name))
    }

    /// The parts of this shard, with their tests. All shards run the parts with scenarios, and
    /// split those.
    fn choose(&self, ignored: &[(String, String)]) -> Result<Vec<ChosenPart>> {
        for (test, reason) in ignored {
            if reason != HELPER && !PARTS.iter().any(|part| part.has(reason)) {
                return Err(format!("no part runs {test}: see CONTRIBUTING.md for reasons").into());
            }
        }
        let names = || ignored.iter().filter(|(_, reason)| reason != HELPER).map(|(test, _)| test);
        if let Some(text) = self.filters().find(|text| !names().any(|test| test.contains(text))) {
            let parts = part_names();
            return Err(format!(
                "`{text}` is neither a part, nor in the name of an ignored test\n  \
                 next: `cargo test {text}` runs other tests. The parts are {parts}"
            )
            .into());
        }
        let is_split = |part: &Part| matches!(part.work, Work::Scenarios(_));
        let others = PARTS.iter().filter(|part| self.chooses(part) && !is_split(part));
        let own = self.shard.select(others.map(|part| part.name).collect());
        let mut chosen = Vec::new();
        for part in PARTS {
            let is_named = self.chooses(part) && (is_split(part) || own.contains(&part.name));
            let tests = ignored.iter().filter(|(_, reason)| part.has(reason));
            let mut tests: Vec<String> = tests.map(|(test, _)| test.clone()).collect();
            tests.retain(|test| is_named || self.filters().any(|text| test.contains(text)));
            let has_ignored = matches!(part.work, Work::Ignored(_) | Work::Scenarios(_));
            if is_named && has_ignored && tests.is_empty() {
                return Err(format!("the part {} lists no tests", part.name).into());
            }
            if is_split(part) {
                tests = self.shard.select(tests);
            }
            if is_named && !has_ignored || !tests.is_empty() {
                chosen.push(ChosenPart { part, tests });
            }
        }
        Ok(chosen)
    }

    /// What has passed before, if this run continues a long one.
    fn record(&self) -> Result<PassRecord> {
        // These variables make other tests of the same sources.
        let variables = ["KODO_SEED", "KODO_LAB_FILTER", kodo_program::QUICK];
        let is_plain = variables.iter().all(|name| std::env::var_os(name).is_none());
        let is_long = PARTS.iter().any(|part| part.tier == Tier::Long && self.chooses(part));
        if is_plain && is_long && self.filters().next().is_none() {
            PassRecord::of(&target().join("passed"), record::sources_digest(&workspace())?)
        } else {
            Ok(PassRecord::default())
        }
    }
}

pub(crate) fn run(args: &Args, common: Common) -> Result {
    let start = Instant::now();
    let (suite, mut outcomes) = prepare(args, common);
    if outcomes.iter().any(|outcome| !outcome.passed) {
        return Err("no test has run".into());
    }
    let record = args.record()?;
    let mut chosen = args.choose(&suite.ignored)?;
    chosen.retain_mut(|chosen| chosen.drop_passed(&record));
    if args.list {
        for ChosenPart { part, tests } in chosen {
            println!("{} remains", part.name);
            tests.iter().for_each(|test| println!("  {test}"));
        }
        return Ok(());
    }
    let run = TestRun::new(common, suite, record);
    outcomes.extend(run_parts(&run, &chosen));

    let failed = outcomes.iter().filter(|outcome| !outcome.passed).map(|outcome| outcome.name);
    let failed = failed.collect::<Vec<_>>().join(" ");
    outcomes.push(StepOutcome { name: "in all", time: start.elapsed(), passed: failed.is_empty() });
    println!("== parts");
    outcomes.iter().for_each(|outcome| println!("{}", outcome.row()));
    if args.name.is_empty() && !args.all {
        println!("`.ci/run` adds the slower checks that a commit must pass.");
    }
    if chosen.iter().any(|chosen| chosen.part.has_tests()) {
        println!("{}", run.summary());
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("failed: {failed}").into()) }
}

/// Compiles the tests, and downloads their tools meanwhile.
fn prepare(args: &Args, common: Common) -> (Suite, Vec<StepOutcome>) {
    let parts = || PARTS.iter().filter(|part| args.chooses(part));
    let sets: BTreeSet<_> = parts().filter(|_| !args.list).filter_map(Part::tools).collect();
    let download =
        || sets.iter().try_for_each(|set| xtask::run(&mut common.with_tools(set, "true")));
    let mut suite = Suite::default();
    let mut outcomes = Vec::new();
    std::thread::scope(|scope| {
        let tools = (!sets.is_empty()).then(|| scope.spawn(|| step("tools", download)));
        if parts().any(Part::has_tests) || args.filters().next().is_some() {
            let build = || Suite::build(vec!["--workspace".into()]).map(|built| suite = built);
            outcomes.push(step("compile", build));
        }
        outcomes.extend(tools.map(|tools| tools.join().expect("no panic")));
    });
    (suite, outcomes)
}

/// Runs the chosen parts. Most tests wait, so compilers and computations run beside them at the
/// lowest priority. Machines boot only afterwards: beside any computation, one guest can run at
/// half the speed of the other.
fn run_parts(run: &TestRun, chosen: &[ChosenPart]) -> Vec<StepOutcome> {
    let in_turn = |is_selected: fn(&Part) -> bool| -> Vec<StepOutcome> {
        let parts = chosen.iter().filter(|chosen| is_selected(chosen.part));
        parts.map(|chosen| step(chosen.part.name, || run.run_part(chosen))).collect()
    };
    let mut outcomes = Vec::new();
    std::thread::scope(|scope| {
        let background = [
            scope.spawn(|| at_lowest_priority(|| build_programs(chosen))),
            scope.spawn(|| at_lowest_priority(|| in_turn(Part::only_computes))),
        ];
        outcomes.extend(in_turn(|part| !part.has_images() && !part.only_computes()));
        outcomes.extend(background.into_iter().flat_map(|thread| thread.join().expect("no panic")));
    });
    outcomes.extend(in_turn(Part::has_images));
    outcomes
}

/// On Linux this affects only the calling thread, and the programs that it starts.
fn at_lowest_priority<T>(work: impl FnOnce() -> T) -> T {
    let _ = rustix::process::nice(19);
    work()
}

/// Builds the programs that the chosen scenarios need, besides those of `cargo build`.
fn build_programs(chosen: &[ChosenPart]) -> Vec<StepOutcome> {
    let optimise = || {
        xtask::run(
            compile(&workspace(), &NODE, OptimisationLevel::Release, &target()).arg("--quiet"),
        )
    };
    let with_images = || chosen.iter().filter(|chosen| chosen.part.has_images());
    let is_optimised = with_images().count() > 0
        && OptimisationLevel::from_environment() == OptimisationLevel::Release;
    let needs_previous =
        with_images().flat_map(|chosen| &chosen.tests).any(|test| test.contains("release"));
    // Each build ends with minutes on one processor.
    std::thread::scope(|scope| {
        let previous = needs_previous
            .then(|| scope.spawn(|| step("compile previous release", previous::build)));
        let optimised = is_optimised.then(|| step("compile optimised", optimise));
        optimised
            .into_iter()
            .chain(previous.map(|thread| thread.join().expect("no panic")))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn chosen(line: &str, more: &str) -> Result<String> {
        let command = Args::augment_args(clap::Command::new("test").no_binary_name(true));
        let args = Args::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)?;
        let ignored = [("a::x", "boots machines"), ("a::y", LONG), ("b::y", LONG), ("c", more)];
        let ignored = ignored.map(|(test, reason)| (test.to_owned(), reason.to_owned()));
        let chosen = args.choose(&ignored)?.into_iter();
        let words =
            chosen.flat_map(|chosen| [chosen.part.name.to_owned()].into_iter().chain(chosen.tests));
        Ok(words.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn names_choose_parts_and_tests() {
        let chosen = |line| chosen(line, "needs root").unwrap();
        assert_eq!(chosen(""), "units random simulation model lab a::x");
        assert_eq!(chosen("--fast"), "units random simulation model");
        assert_eq!(chosen("a:: system"), "system c lab a::x lab-long a::y");
        assert_eq!(chosen("format docs lab lab-long --shard 2/2"), "docs lab-long b::y");
    }

    #[test]
    fn mistyped_name_and_reason_without_a_part_are_errors() {
        assert!(chosen("lab-lnog", HELPER).unwrap_err().to_string().contains("lab-long"));
        assert!(chosen("system", HELPER).unwrap_err().to_string().contains("lists no tests"));
        assert!(chosen("", "flaky").unwrap_err().to_string().contains("no part runs c"));
    }
}
