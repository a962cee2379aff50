//! `kodo diff`: compares two cluster files, or one with the running cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use kodo_config::report::Needed;
use kodo_config::{Change, ChangeCost};

use crate::cluster::access::Access;
use crate::cluster::service_files;
use crate::commands::apply::report::{Difference, Report};
use crate::commands::apply::{self, Apply, Mode};
use crate::error::{DIFFERENT, DONE, Error};
use crate::local::cluster_file::{DEFAULT_FILE, load_without_secrets, loaded_with, warnings};
use crate::output::terminal::say;

/// Arguments of `kodo diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// The changed file; if there are two, the old one.
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// The changed file, when the first one is the old one.
    new: Option<PathBuf>,
    /// Print the differences as JSON.
    #[arg(long)]
    json: bool,
    /// Exit with 3 instead of 0 if there are differences.
    #[arg(long)]
    exit_code: bool,
    /// Compare two files without reading their secrets, or the files of their services.
    #[arg(long, requires = "new")]
    without_secrets: bool,
}

pub(crate) fn run(asked: &Diff, access: &Access) -> Result<u8, Error> {
    let differs = match &asked.new {
        Some(new) => of_files(&asked.file, new, asked)?,
        None => {
            let look = Apply { file: asked.file.clone(), ..Apply::default() };
            apply::run(&look, Mode::Look { json: asked.json }, access)?
        }
    };
    Ok(if differs && asked.exit_code { DIFFERENT } else { DONE })
}

/// Prints the differences, and returns whether there are any. Fails if running nodes could not
/// switch.
fn of_files(old_path: &Path, new_path: &Path, asked: &Diff) -> Result<bool, Error> {
    let load = |path| {
        if asked.without_secrets {
            load_without_secrets(path, Needed::Files).map(|(cluster, ..)| cluster)
        } else {
            loaded_with(path, Needed::Files).map_err(Error::invalid_file)
        }
    };
    let old = load(old_path)?;
    let new = load(new_path)?;
    eprint!("{}", warnings(new_path, &new));
    let changes = new.changes(&old);
    let mut lines: Vec<_> = changes.iter().map(Change::to_string).collect();
    if asked.without_secrets {
        eprintln!("Not compared: the secrets, and the files of services.");
    } else {
        lines.extend(service_files::differences((old_path, &old), (new_path, &new)));
    }
    let differs = !lines.is_empty();
    let fitness = new.unfit(&old, &changes);
    if asked.json {
        let changes = lines.into_iter().map(|text| Difference { text, node: None }).collect();
        Report { differs, refusal: fitness.clone().err(), changes }.print();
    } else if differs {
        say(&(lines.join("\n") + "\n"));
        if changes.iter().any(|change| change.takes == ChangeCost::Images) {
            say(
                "This assumes an image of the old file. `kodo diff FILE` asks the nodes what theirs has.\n",
            );
        }
    } else {
        say("The two files mean the same.\n");
    }
    fitness.map(|()| differs).map_err(Error::refused)
}
