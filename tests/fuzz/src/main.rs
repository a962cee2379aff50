//! `cargo run -p kodo-tests-fuzz -- TARGET --seconds N`: fuzzes one target for any length of time.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::Parser;
use kodo_tests_fuzz::{Budget, TARGETS, Target, run, runner};

/// Feeds the product's decoders with random and mutated bytes until one panics.
#[derive(Parser)]
struct Arguments {
    /// Target to fuzz; without one, all of them in turn.
    #[arg(value_parser = clap::builder::PossibleValuesParser::new(
        TARGETS.iter().map(|target| target.name)
    ))]
    target: Option<String>,
    /// Seconds to fuzz each target.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Seed of the random numbers. By default it is taken from the clock, and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// Passes only this file to the target, and does not catch the panic.
    #[arg(long, requires = "target")]
    input: Option<PathBuf>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let wanted =
        |target: &&Target| arguments.target.as_ref().is_none_or(|name| name == target.name);
    let seed = arguments.seed.unwrap_or_else(seed_from_clock);
    for target in TARGETS.iter().filter(wanted) {
        if let Some(file) = &arguments.input {
            match std::fs::read(file) {
                Ok(bytes) => (target.run)(&bytes),
                Err(error) => {
                    eprintln!("cannot read {}: {error}", file.display());
                    return ExitCode::FAILURE;
                }
            }
            println!("{}: no panic", target.name);
            continue;
        }
        let inputs = runner::corpus(target).len();
        println!("{}: seed {seed}, {inputs} inputs to begin with", target.name);
        match run(target, seed, Budget::Time(Duration::from_secs(arguments.seconds))) {
            Ok(done) => println!(
                "{}: {} inputs in {:.1} s, no panic",
                target.name,
                done.inputs,
                done.time.as_secs_f64()
            ),
            Err(crash) => {
                eprintln!("{crash}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn seed_from_clock() -> u64 {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    time.map_or(0, |time| u64::from(time.subsec_nanos()) ^ time.as_secs() << 30)
}
