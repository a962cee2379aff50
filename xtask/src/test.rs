//! `cargo xtask test`: runs all checks, as named parts with their times. The other parts still run
//! after a failure.

mod python;
mod record;
mod sample;

pub(crate) use self::record::Record;

use std::cell::OnceCell;
use std::io::IsTerminal as _;
use std::process::Command;
use std::time::Instant;

use clap::builder::PossibleValuesParser;
use kodo_host_tools::{Need, Tools};
use kodo_image::program::Programs;
use kodo_image::progress::Silent;
use kodo_program::cargo;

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
    /// One test program, named by the directory of its crate and its target.
    Program(&'static str, &'static [&'static str]),
    /// A few of the long scenarios.
    Sample,
}

const SIMULATION: &str = "tests/sim scenarios";
const MODEL: &str = "tests/model quick";
const LAB: &str = "tests/lab scenarios";
const SOAK: &str = "tests/lab soak";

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
    part("simulation", Needs::Little, Work::Program(SIMULATION, &[])),
    part("model", Needs::Little, Work::Program(MODEL, &[])),
    part("image", Needs::Machines, Work::Image),
    part("lab", Needs::Machines, Work::Program(LAB, &[ALONE])),
    part("lab-sample", Needs::Machines, Work::Sample),
    part("lab-long", Needs::Hours, Work::Program(LAB, &[ALONE, "--ignored"])),
    part("soak", Needs::Hours, Work::Program(SOAK, &["--ignored"])),
    part("seeds", Needs::Hours, Work::Xtask("sim --seeds 1000")),
    part("canaries", Needs::Hours, Work::Xtask("sim --canaries")),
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

pub(crate) fn run(args: &Args, tools: &Tools) -> Result {
    let parts: Vec<&Part> = PARTS.iter().filter(|part| args.chooses(part)).collect();
    let (mut tally, programs) = (Tally::for_this_host(), OnceCell::new());
    // These variables make other tests of the same sources.
    let is_plain = ["KODO_SEED", "KODO_LAB_FILTER", "KODO_QUICK"]
        .iter()
        .all(|it| std::env::var_os(it).is_none());
    if is_plain && parts.iter().any(|part| part.needs == Needs::Hours) {
        tally.record = Record::of(&crate::target().join("passed"), record::sources(&workspace())?)?;
    }
    let (passed, parts): (Vec<&Part>, Vec<&Part>) =
        parts.into_iter().partition(|it| tally.record.has(it.name));
    for part in passed {
        println!("{} has passed on these sources", part.name);
    }
    if args.list {
        for part in parts {
            println!("{} remains", part.name);
            part.remaining(&programs, &tally.record)?.iter().for_each(|it| println!("  {it}"));
        }
        return Ok(());
    }
    tools.host.require(&[Need::StaticLinker, Need::Rustfmt, Need::Clippy])?;
    let needs_image = parts.iter().any(|part| matches!(part.work, Work::Image));
    let meanwhile = || {
        if needs_image {
            std::thread::spawn(compile_ahead);
        }
    };
    let mut done = Vec::new();
    let mut run = |part: &&Part| -> Result {
        println!("== {}", part.name);
        let (start, skips) = (Instant::now(), tally.skips());
        let passed = part.run(tools, &programs, &mut tally, meanwhile).unwrap_or_else(|error| {
            println!("{error}");
            false
        });
        if passed && tally.skips() == skips {
            tally.record.add(part.name)?;
        }
        done.push((part.name, start.elapsed(), passed));
        Ok(())
    };
    // Cargo's own checks run during the installation, unless that may ask the user.
    let is_early =
        |part: &&&Part| matches!(part.work, Work::Cargo(_)) && !std::io::stdin().is_terminal();
    let (early, late) = parts.split_at(parts.iter().take_while(is_early).count());
    std::thread::scope(|scope| -> Result {
        let installed = scope.spawn(|| install(&parts, tools).map_err(|why| why.to_string()));
        early.iter().try_for_each(&mut run)?;
        Ok(installed.join().map_err(|_| "the installation panicked")??)
    })?;
    late.iter().try_for_each(run)?;
    println!("== parts");
    for (name, time, passed) in &done {
        println!("{}", binaries::row(*time, *passed, name));
    }
    if programs.get().is_some() {
        println!("{}", tally.summary());
    }
    done.retain(|(_, _, passed)| !passed);
    let failed: Vec<&str> = done.iter().map(|(name, ..)| *name).collect();
    match failed[..] {
        [] => Ok(()),
        _ => Err(format!("failed: {0}; again: cargo xtask test {0}", failed.join(" ")).into()),
    }
}

/// Installs the programs that the tests of these parts start.
fn install(parts: &[&Part], tools: &Tools) -> Result {
    let mut needs = vec![Need::Git, Need::Sgdisk];
    // Unit tests start these too: QEMU with a tiny guest, not with an image.
    needs.extend([Need::IpmiSim, Need::Pyghmi, Need::Venv, Need::Curl, Need::Ip, Need::Qemu]);
    needs.extend([Need::Mkfs, Need::SqlClients, Need::Openssl, Need::Haproxy]);
    needs.extend([Need::Monitors, Need::Browser, Need::Npm]);
    if parts.iter().any(|part| part.needs != Needs::Little) {
        needs.extend([Need::Ovmf, Need::Umoci, Need::Grub, Need::Sbsign]);
    }
    if parts.iter().any(|part| part.needs == Needs::Hours) {
        needs.push(Need::Iscsi);
    }
    tools.host.require(&needs)?;
    if parts.iter().any(|part| matches!(part.work, Work::Units)) {
        // Its test reports itself as skipped.
        python::install(python::SUSHY).unwrap_or_else(|error| println!("{error}"));
    }
    if parts.iter().any(|part| part.name == "lab-long") {
        python::install(python::SCHEMATHESIS)?;
    }
    if parts
        .iter()
        .any(|part| matches!(part.work, Work::Page | Work::Sample | Work::Program(LAB, _)))
    {
        install_page_tools()?;
    }
    Ok(())
}

fn npm(words: &[&str]) -> Result<bool> {
    Ok(Command::new("npm")
        .args(words)
        .current_dir(workspace().join("tests/page"))
        .status()?
        .success())
}

fn install_page_tools() -> Result {
    let is_installed =
        npm(&["ls", "--silent"])? || npm(&["ci", "--no-audit", "--no-fund", "--ignore-scripts"])?;
    is_installed.then_some(()).ok_or_else(|| "`npm ci` failed in tests/page".into())
}

/// Compiles the node's programs at a low priority. The parts `image` and `lab` wait for cargo's lock,
/// and report errors.
fn compile_ahead() {
    // On Linux this concerns only the thread and its children.
    let _ = rustix::process::nice(10);
    let programs = Programs::checkout(workspace());
    let _ = programs.node(&kodo_program::NODE)(&mut Silent);
}

/// The test programs. The first call builds them.
fn built(programs: &OnceCell<Vec<Binary>>) -> Result<&Vec<Binary>> {
    match programs.get() {
        Some(built) => Ok(built),
        None => binaries::build().map(|built| programs.get_or_init(|| built)),
    }
}

fn program<'p>(programs: &'p OnceCell<Vec<Binary>>, name: &str) -> Result<&'p Binary> {
    Ok(built(programs)?
        .iter()
        .find(|it| it.name == name)
        .ok_or_else(|| format!("there is no test program {name}"))?)
}

impl Part {
    /// The test program, if the part is one, and its arguments.
    fn program(&self) -> Option<(&str, &[&str])> {
        match self.work {
            Work::Program(name, words) => Some((name, words)),
            Work::Sample => Some((LAB, &[ALONE, "--ignored"])),
            _ => None,
        }
    }

    /// Its tests that have not passed yet.
    fn remaining(&self, programs: &OnceCell<Vec<Binary>>, record: &Record) -> Result<Vec<String>> {
        let Some((name, words)) = self.program() else { return Ok(Vec::new()) };
        let binary = program(programs, name)?;
        let (mut all, long) = (binary.list(&[])?, binary.list(&["--ignored"])?);
        all.retain(|it| long.contains(it) == words.contains(&"--ignored"));
        if all.is_empty() {
            return Err(format!("{name} lists no tests").into());
        }
        if matches!(self.work, Work::Sample) {
            all = sample::choose(all, record::sources(&workspace())?);
        }
        all.retain(|it| !record.has(&format!("{name} {it}")));
        Ok(all)
    }

    /// Runs the part. Returns whether it passed. Calls `meanwhile` when a processor becomes free: most unit tests wait.
    fn run(
        &self,
        tools: &Tools,
        programs: &OnceCell<Vec<Binary>>,
        tally: &mut Tally,
        meanwhile: impl FnOnce(),
    ) -> Result<bool> {
        let succeeds = |command: &mut Command| -> Result<bool> {
            Ok(command.current_dir(workspace()).status()?.success())
        };
        match self.work {
            Work::Image => prepare(tools).map(|()| true),
            Work::Cargo(words) => {
                succeeds(cargo().args(words.split(' ')).env("RUSTDOCFLAGS", "-D warnings"))
            }
            Work::Xtask(words) => {
                succeeds(Command::new(std::env::current_exe()?).args(words.split(' ')))
            }
            Work::Page => Ok(npm(&["run", "--silent", "check"])? && npm(&["test", "--silent"])?),
            Work::Units => {
                let mut passed = true;
                let all = built(programs)?;
                meanwhile();
                for binary in all {
                    if ![SIMULATION, MODEL, LAB, SOAK].contains(&binary.name.as_str()) {
                        passed &= binary.run(&[], Show::Program, tally)?;
                    }
                }
                Ok(passed)
            }
            Work::Program(..) | Work::Sample => {
                let tests = self.remaining(programs, &tally.record)?;
                println!("{} to run", tests.len());
                let Some((name, words)) = self.program().filter(|_| !tests.is_empty()) else {
                    return Ok(true);
                };
                // A test program prints its failures when it ends, so a stopped run would lose them.
                let at_once = if self.needs == Needs::Hours { 1 } else { tests.len() };
                let mut passed = true;
                for tests in tests.chunks(at_once) {
                    let mut words = [words, &["--exact"]].concat();
                    words.extend(tests.iter().map(String::as_str));
                    passed &= program(programs, name)?.run(&words, Show::EachTest, tally)?;
                }
                Ok(passed)
            }
        }
    }
}
