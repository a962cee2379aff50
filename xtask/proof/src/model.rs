//! `cargo xtask model`: runs the engine under the model checker, and prints a table of the searches
//! and the history of a violation.
//!
//! Owns the command line and the table. The model searches, shrinks and judges.

use crate::Result;
use crate::canaries::{self, Detector};
use indicatif::ProgressBar;
use kodo_tests_model::{ModelConfig, Outcome};
use std::io::IsTerminal;
use std::time::Duration;

/// Check the engine with an explicit-state model checker
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Use the large limits: takes up to an hour
    #[arg(long)]
    deep: bool,
    /// Model to search; can be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    model: Vec<String>,
    /// Threads [default: one for each processor]
    #[arg(long, value_name = "J")]
    jobs: Option<usize>,
    /// Stop each search after so many minutes, even if it is incomplete
    #[arg(long, value_name = "M")]
    minutes: Option<u64>,
    /// Remove one rule after the other in a copy of the source tree, all or those named; the models
    /// must detect each
    #[arg(long, value_name = "NAME", num_args = 0.., conflicts_with_all = ["deep", "model", "minutes"])]
    canaries: Option<Vec<String>>,
}

pub(crate) fn run(args: &Args) -> Result {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = args.jobs.unwrap_or(processors);
    if let Some(names) = &args.canaries {
        return canaries::run(Detector::Checker, names, jobs);
    }
    let limit = args.minutes.map(|minutes| Duration::from_secs(60 * minutes));
    let models = chosen_models(args)?;
    // The history shows a failed assertion of the engine. The panic message would only garble the
    // table.
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    println!(
        "{:<18} {:<44} {:>10} {:>10} {:>6} {:>8} {:>9}  result",
        "model", "budget", "states", "ticks", "depth", "settles", "time"
    );
    let mut failed = Vec::new();
    for setting in &models {
        let spinner = if std::io::stderr().is_terminal() {
            ProgressBar::new_spinner()
        } else {
            ProgressBar::hidden()
        };
        let outcome = kodo_tests_model::search(setting, jobs, limit, |states| {
            spinner.set_message(format!("{}: {states} states", setting.name));
            spinner.tick();
        });
        spinner.finish_and_clear();
        let verdict = verdict(setting, &outcome);
        println!(
            "{} {}",
            table_row(setting, &outcome),
            verdict.as_ref().map_or_else(String::as_str, |()| if setting.walks.is_some() {
                "holds in random walks"
            } else {
                "holds"
            })
        );
        if verdict.is_err() {
            failed.push(setting.name);
            narrate(setting, &outcome);
        }
    }
    std::panic::set_hook(previous_hook);
    match failed[..] {
        [] => Ok(()),
        _ => Err(format!("broken or unfinished: {}", failed.join(", ")).into()),
    }
}

fn chosen_models(args: &Args) -> Result<Vec<ModelConfig>> {
    let all = if args.deep { kodo_tests_model::deep() } else { kodo_tests_model::quick() };
    if let Some(name) =
        args.model.iter().find(|name| all.iter().all(|setting| setting.name != **name))
    {
        let names: Vec<&str> = all.iter().map(|setting| setting.name).collect();
        return Err(format!("no model is called `{name}`; there are {}", names.join(", ")).into());
    }
    let chosen = |setting: &ModelConfig| {
        args.model.is_empty() || args.model.iter().any(|name| name == setting.name)
    };
    Ok(all.into_iter().filter(chosen).collect())
}

fn table_row(setting: &ModelConfig, outcome: &Outcome) -> String {
    format!(
        "{:<18} {:<44} {:>10} {:>10} {:>6} {:>8} {:>7.1} s ",
        setting.name,
        setting.budget.to_string(),
        outcome.unique,
        outcome.ticks,
        outcome.longest,
        outcome.slowest,
        outcome.took.as_secs_f64()
    )
}

/// The text for a search that found a violation, did not finish, or missed a required state.
fn verdict(setting: &ModelConfig, outcome: &Outcome) -> Result<(), String> {
    if let Some(violation) = &outcome.violation {
        return Err(format!("BROKEN: {}", violation.promise));
    }
    if !outcome.finished {
        return Err("holds so far, UNFINISHED".into());
    }
    let missing = outcome.missing(setting);
    match missing[..] {
        [] => Ok(()),
        _ => Err(format!("EMPTY: never reached {}", missing.join(", "))),
    }
}

/// Prints the shortest history that violates the promise.
fn narrate(setting: &ModelConfig, outcome: &Outcome) {
    let Some(violation) = &outcome.violation else {
        return;
    };
    let shrunk = kodo_tests_model::shrink(setting, violation);
    for line in kodo_tests_model::narrate(setting, &shrunk) {
        println!("    {line}");
    }
}
