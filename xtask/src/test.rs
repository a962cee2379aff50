//! `cargo xtask test`: runs all checks, as named parts with their times. The other parts still run
//! after a failure.

mod install;
mod python;
mod record;
mod shard;

pub(crate) use self::record::Record;

use std::io::IsTerminal as _;
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use kodo_host_tools::{Need, Tools};
use kodo_image::program::Programs;
use kodo_image::progress::Silent;
use kodo_program::cargo;

use self::install::{install, npm};
use self::shard::Shard;
use crate::binaries::{Binary, Show};
use crate::tally::Tally;
use crate::{Result, binaries, prepare, workspace};

/// Run the tests
///
/// Without PART, runs all that every change must pass. `--all` adds parts that take hours: long
/// scenarios, many seeds, the large models, and tests with removed rules. A run with such a part can be
/// stopped: the next one skips what has passed on the same sources. Delete target/passed to repeat it.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave out tests that boot machines
    #[arg(long)]
    fast: bool,
    /// Add tests that take too long for every change
    #[arg(long, conflicts_with_all = ["fast", "part"])]
    all: bool,
    /// List the parts and scenarios that remain, and run none
    #[arg(long)]
    list: bool,
    /// Run the K-th of N shares, to split a run over N hosts
    #[arg(long, value_name = "K/N", default_value = "1/1")]
    shard: Shard,
    /// Run only these parts
    #[arg(value_parser = PossibleValuesParser::new(PARTS.iter().map(|part| part.name)))]
    part: Vec<String>,
}

/// A part of the tests, which can run alone.
struct Part {
    name: &'static str,
    needs: Needs,
    work: Work,
}

const fn part(name: &'static str, needs: Needs, work: Work) -> Part {
    Part { name, needs, work }
}

/// The requirements of a part, which also decide when it runs by default.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Little,
    Machines,
    /// Runs only if named, or with `--all`.
    Hours,
}

enum Work {
    /// Builds the example's image, which the scenarios share.
    Image,
    Cargo(&'static str),
    Xtask(&'static str),
    /// Lints, types and browser tests of the web page.
    Page,
    /// The test programs that are not a part of their own.
    Units,
    /// The test programs in [`RANDOM`].
    Random,
    /// One test program, named by the directory of its crate and its target.
    Program(&'static str, &'static [&'static str]),
    /// Builds the files of a release, and runs the scripts of `tests/release` on them.
    Release,
}

const SIMULATION: &str = "tests/sim scenarios";
const MODEL: &str = "tests/model quick";
const LAB: &str = "tests/lab scenarios";
const SOAK: &str = "tests/lab soak";

/// Test programs that compute with generated input, and have no time limits.
const RANDOM: [&str; 2] = ["tests/fuzz targets", "tests/sim determinism"];

pub(crate) fn boots_machines(program: &str) -> bool {
    [LAB, SOAK].contains(&program)
}

const LINTS: &str = "clippy --quiet --locked --workspace --all-targets -- -D warnings";
/// The binaries `init` and `kodo` are documented too. `RUSTDOCFLAGS` makes warnings errors.
const DOCS: &str = "doc --quiet --locked --workspace --no-deps";
/// One test at a time, because two pairs of emulated machines would slow each other's clocks.
const ALONE: &str = "--test-threads=1";

/// Sorted by duration, so that errors show early.
const PARTS: &[Part] = &[
    part("format", Needs::Little, Work::Cargo("fmt --all --check")),
    part("lints", Needs::Little, Work::Cargo(LINTS)),
    part("docs", Needs::Little, Work::Cargo(DOCS)),
    part("page", Needs::Little, Work::Page),
    part("units", Needs::Little, Work::Units),
    part("random", Needs::Little, Work::Random),
    part("simulation", Needs::Little, Work::Program(SIMULATION, &[])),
    part("model", Needs::Little, Work::Program(MODEL, &[])),
    part("image", Needs::Machines, Work::Image),
    part("lab", Needs::Machines, Work::Program(LAB, &[ALONE])),
    part("lab-long", Needs::Hours, Work::Program(LAB, &[ALONE, "--ignored"])),
    part("release", Needs::Hours, Work::Release),
    part("old-suite", Needs::Hours, Work::Program("image combinations", &["--ignored"])),
    part("soak", Needs::Hours, Work::Program(SOAK, &["--ignored"])),
    part("seeds", Needs::Hours, Work::Xtask("sim --minutes 20")),
    part("canaries", Needs::Hours, Work::Xtask("sim --canaries")),
    part("whole-model", Needs::Hours, Work::Xtask("model")),
    part("deep-model", Needs::Hours, Work::Xtask("model --deep")),
    part("model-canaries", Needs::Hours, Work::Xtask("model --canaries")),
];

impl Args {
    fn chooses(&self, part: &Part) -> bool {
        if !self.part.is_empty() {
            return self.part.iter().any(|name| name == part.name);
        }
        match part.needs {
            Needs::Little => true,
            Needs::Machines => !self.fast,
            Needs::Hours => self.all,
        }
    }
}

/// The name of a part, its time, and whether it passed.
type Outcome = (&'static str, Duration, bool);

/// What the parts of a run share.
struct Run<'t> {
    tools: &'t Tools,
    shard: Shard,
    programs: OnceLock<Vec<Binary>>,
}

/// The chosen parts that this shard runs. All shards run the parts with scenarios, and split those.
fn chosen(args: &Args) -> Vec<&'static Part> {
    let all = Vec::from_iter(PARTS.iter().filter(|part| args.chooses(part)));
    let is_shared = |part: &Part| matches!(part.work, Work::Image | Work::Program(LAB, _));
    let whole = all.iter().filter(|part| !is_shared(part)).map(|part| part.name);
    let own = args.shard.select(whole.collect());
    all.into_iter().filter(|part| is_shared(part) || own.contains(&part.name)).collect()
}

pub(crate) fn run(args: &Args, tools: &Tools) -> Result {
    let (parts, mut tally) = (chosen(args), Tally::for_this_host());
    let run = Run { tools, shard: args.shard, programs: OnceLock::new() };
    // These variables make other tests of the same sources.
    let is_plain = ["KODO_SEED", "KODO_LAB_FILTER", "KODO_QUICK"]
        .iter()
        .all(|name| std::env::var_os(name).is_none());
    if is_plain && parts.iter().any(|part| part.needs == Needs::Hours) {
        tally.record = Record::of(&crate::target().join("passed"), record::sources(&workspace())?)?;
    }
    let (passed, parts): (Vec<&Part>, Vec<&Part>) =
        parts.into_iter().partition(|part| tally.record.has(part.name));
    for part in passed {
        println!("{} has passed on these sources", part.name);
    }
    if args.list {
        for part in parts {
            println!("{} remains", part.name);
            run.remaining(part, &tally.record)?.iter().for_each(|test| println!("  {test}"));
        }
        return Ok(());
    }
    tools.host.require(&[Need::StaticLinker, Need::Rustfmt, Need::Clippy])?;
    let start = Instant::now();
    let outcomes = run.all(&parts, &mut tally)?;
    println!("== parts");
    for (name, time, passed) in &outcomes {
        println!("{}", binaries::row(*time, *passed, name));
    }
    let failed = outcomes.iter().filter(|(_, _, passed)| !passed);
    let failed = Vec::from_iter(failed.map(|(name, ..)| *name)).join(" ");
    println!("{}", binaries::row(start.elapsed(), failed.is_empty(), "in all"));
    if run.programs.get().is_some() {
        println!("{}", tally.summary());
    }
    if !failed.is_empty() {
        return Err(format!("failed: {failed}; again: cargo xtask test {failed}").into());
    }
    Ok(())
}

impl Part {
    /// Whether it has no time limits, and so can run at a low priority beside other tests.
    fn only_computes(&self) -> bool {
        matches!(self.work, Work::Xtask(_) | Work::Random | Work::Program(SIMULATION | MODEL, _))
    }
}

impl Run<'_> {
    /// Runs the parts: first the short ones without machines, then the others.
    fn all(&self, parts: &[&Part], tally: &mut Tally) -> Result<Vec<Outcome>> {
        // Cargo's own checks run during the installation, unless that may ask the user.
        let is_early =
            |part: &&&Part| matches!(part.work, Work::Cargo(_)) && !std::io::stdin().is_terminal();
        let (early, late) = parts.split_at(parts.iter().take_while(is_early).count());

        let mut outcomes = std::thread::scope(|scope| -> Result<_> {
            let installed =
                scope.spawn(|| install(parts, self.tools).map_err(|why| why.to_string()));
            let outcomes = self.in_turn(early, tally);
            installed.join().map_err(|_| "the installation panicked")??;
            Ok(outcomes)
        })?;
        let (little, heavy): (Vec<&Part>, Vec<&Part>) =
            late.iter().partition(|part| part.needs == Needs::Little);
        let needs_image = heavy.iter().any(|part| matches!(part.work, Work::Image));
        if little.iter().any(|part| part.only_computes()) {
            self.built()?;
        }
        outcomes.extend(self.overlapped(&little, tally, || {
            if needs_image {
                // The part `image` reports errors.
                let _ = Programs::checkout(workspace()).node(&kodo_program::NODE)(&mut Silent);
            }
        })?);
        outcomes.extend(self.overlapped(&heavy, tally, || {})?);
        Ok(outcomes)
    }

    /// Most tests wait, so `first` and the parts that only compute run beside them, at the lowest priority.
    fn overlapped(
        &self,
        parts: &[&Part],
        tally: &mut Tally,
        first: impl FnOnce() + Send,
    ) -> Result<Vec<Outcome>> {
        let (computing, waiting): (Vec<&Part>, Vec<&Part>) =
            parts.iter().partition(|part| part.only_computes());
        let mut background_tally = Tally::for_this_host();
        background_tally.record = tally.record.clone();
        let outcomes = std::thread::scope(|scope| -> Result<_> {
            let background = scope.spawn(|| {
                // On Linux this affects only the calling thread, and the programs that it starts.
                let _ = rustix::process::nice(19);
                first();
                self.in_turn(&computing, &mut background_tally)
            });
            let outcomes = self.in_turn(&waiting, tally);
            Ok([outcomes, background.join().map_err(|_| "a part panicked")?].concat())
        })?;
        tally.add(background_tally);
        Ok(outcomes)
    }

    fn in_turn(&self, parts: &[&Part], tally: &mut Tally) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for part in parts {
            println!("== {}", part.name);
            let (start, skips) = (Instant::now(), tally.skips());
            let result = self.part(part, tally).and_then(|passed| {
                let is_whole = self.shard.is_whole() || !matches!(part.work, Work::Program(LAB, _));
                if passed && is_whole && tally.skips() == skips {
                    tally.record.add(part.name)?;
                }
                Ok(passed)
            });
            let passed = result.inspect_err(|error| println!("{error}")).unwrap_or(false);
            outcomes.push((part.name, start.elapsed(), passed));
        }
        outcomes
    }

    /// The test programs. The first call builds them.
    fn built(&self) -> Result<&Vec<Binary>> {
        match self.programs.get() {
            Some(built) => Ok(built),
            None => {
                binaries::build(&["--workspace"]).map(|built| self.programs.get_or_init(|| built))
            }
        }
    }

    fn program(&self, name: &str) -> Result<&Binary> {
        let found = self.built()?.iter().find(|binary| binary.name == name);
        Ok(found.ok_or_else(|| format!("there is no test program {name}"))?)
    }

    /// The tests of a part that have not passed yet.
    fn remaining(&self, part: &Part, record: &Record) -> Result<Vec<String>> {
        let Work::Program(name, words) = part.work else { return Ok(Vec::new()) };
        let binary = self.program(name)?;
        let (mut all, long) = (binary.list(&[])?, binary.list(&["--ignored"])?);
        all.retain(|test| long.contains(test) == words.contains(&"--ignored"));
        if all.is_empty() {
            return Err(format!("{name} lists no tests").into());
        }
        if name == LAB {
            all = self.shard.select(all);
        }
        all.retain(|test| !record.has(&format!("{name} {test}")));
        Ok(all)
    }

    /// Runs a part. Returns whether it passed.
    fn part(&self, part: &Part, tally: &mut Tally) -> Result<bool> {
        let succeeds = |command: &mut Command| -> Result<bool> {
            Ok(command.current_dir(workspace()).status()?.success())
        };
        let mut passed = true;
        match part.work {
            Work::Image => prepare(self.tools)?,
            Work::Cargo(words) => {
                passed =
                    succeeds(cargo().args(words.split(' ')).env("RUSTDOCFLAGS", "-D warnings"))?;
            }
            Work::Xtask(words) => {
                passed = succeeds(Command::new(std::env::current_exe()?).args(words.split(' ')))?;
            }
            Work::Page => {
                passed = npm(&["run", "--silent", "check"])? && npm(&["test", "--silent"])?;
            }
            Work::Units => {
                let in_other_parts = [&[SIMULATION, MODEL, LAB, SOAK][..], &RANDOM].concat();
                for binary in self.built()? {
                    if !in_other_parts.contains(&binary.name.as_str()) {
                        passed &= binary.run(&[], Show::Program, tally)?;
                    }
                }
            }
            Work::Release => {
                crate::dist::run(self.tools)?;
                for script in ["package", "container", "libvirt"] {
                    let script = workspace().join("tests/release").join(script);
                    passed &= succeeds(Command::new(script).arg(crate::target().join("dist")))?;
                }
            }
            Work::Random => {
                for name in RANDOM {
                    passed &= self.program(name)?.run(&[], Show::Program, tally)?;
                }
            }
            Work::Program(name, words) => {
                let tests = self.remaining(part, &tally.record)?;
                println!("{} to run", tests.len());
                if tests.is_empty() {
                    return Ok(true);
                }
                // A test program prints its failures when it ends, so a stopped run would lose them.
                let at_once = if part.needs == Needs::Hours { 1 } else { tests.len() };
                let show = if part.only_computes() { Show::Program } else { Show::EachTest };
                for tests in tests.chunks(at_once) {
                    let mut words = [words, &["--exact"]].concat();
                    words.extend(tests.iter().map(String::as_str));
                    passed &= self.program(name)?.run(&words, show, tally)?;
                }
            }
        }
        Ok(passed)
    }
}
