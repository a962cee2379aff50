//! `kodo diff`: compares two cluster files, or one with the running cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use kodo_config::report::RequiredInputs;
use kodo_config::{Change, ChangeCost};

use crate::cluster::access::NodeAccess;
use crate::cluster::service_files;
use crate::commands::apply::report::{Difference, Report};
use crate::commands::apply::{self, Apply, Mode};
use crate::error::{DIFFERENT, DONE, Error};
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster_with, load_without_secrets, warnings};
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
    /// The nodes are those of `kodo lab`: use its times.
    #[arg(long, conflicts_with = "new")]
    lab: bool,
}

pub(crate) fn run(args: &Diff, access: &NodeAccess) -> Result<u8, Error> {
    let differs = match &args.new {
        Some(new) => compare_files(&args.file, new, args)?,
        None => {
            let apply_args = Apply { file: args.file.clone(), lab: args.lab, ..Apply::default() };
            apply::run(&apply_args, Mode::Diff { json: args.json }, access)?
        }
    };
    Ok(if differs && args.exit_code { DIFFERENT } else { DONE })
}

/// Prints the differences, and returns whether there are any. Fails if running nodes could not
/// switch.
fn compare_files(old_path: &Path, new_path: &Path, args: &Diff) -> Result<bool, Error> {
    let load = |path| {
        if args.without_secrets {
            load_without_secrets(path, RequiredInputs::Files).map(|(cluster, ..)| cluster)
        } else {
            load_cluster_with(path, RequiredInputs::Files).map_err(Error::invalid_file)
        }
    };
    let old = load(old_path)?;
    let new = load(new_path)?;
    eprint!("{}", warnings(new_path, &new));
    let changes = new.changes(&old);
    let mut lines: Vec<_> = changes.iter().map(Change::to_string).collect();
    if args.without_secrets {
        eprintln!("Not compared: the secrets, and the files of services.");
    } else {
        lines.extend(service_files::differences((old_path, &old), (new_path, &new)));
    }
    let differs = !lines.is_empty();
    let can_switch = new.check_live_change(&old, &changes);
    if args.json {
        let changes = lines.into_iter().map(|text| Difference { text, node: None }).collect();
        Report { differs, refusal: can_switch.clone().err(), changes }.print();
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
    can_switch.map(|()| differs).map_err(Error::refused)
}
