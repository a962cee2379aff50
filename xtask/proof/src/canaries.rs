//! `cargo xtask sim --canaries`, `cargo xtask model --canaries`: tests whether the simulator and
//! the model checker detect errors.
//!
//! Each patch in `tests/sim/canaries` removes one rule from a copy of the source tree. The scenario
//! that it names must fail within the number of seeds that it names. If it names a model, that must
//! fail too. The source tree itself does not change.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kodo_program::cargo;

use crate::{Result, target, workspace};

/// A patch that removes one rule.
struct Canary {
    name: String,
    patch: PathBuf,
    /// The removed rule, in one line.
    rule: String,
    /// The scenario that must fail, and within how many seeds.
    scenario_and_seeds: Option<(String, String)>,
    /// The model that must fail.
    model: Option<String>,
}

/// The tool that must detect the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detector {
    /// The simulator, with the scenario of each canary.
    Simulator,
    /// The model checker, with the models of the canaries that name one.
    Checker,
}

/// Tests the canaries with these names, or all that concern the detector.
pub(crate) fn run(detector: Detector, names: &[String], jobs: usize) -> Result {
    let mut canaries = read_canaries(&workspace().join("tests/sim/canaries"))?;
    canaries.retain(|canary| match detector {
        Detector::Simulator => canary.scenario_and_seeds.is_some(),
        Detector::Checker => canary.model.is_some(),
    });
    let known = |name: &&String| canaries.iter().any(|canary| canary.name == **name);
    if let Some(name) = names.iter().find(|name| !known(name)) {
        return Err(format!("no canary is called `{name}`").into());
    }
    canaries.retain(|canary| names.is_empty() || names.contains(&canary.name));
    let home = target().join("canaries");
    let tree = home.join("tree");
    // Two runs would apply their patches to the same copy.
    std::fs::create_dir_all(&home)?;
    let lock = std::fs::File::create(home.join("lock"))?;
    lock.try_lock().map_err(|_| "another run of the canaries is under way")?;
    let mut survivors = Vec::new();
    for canary in &canaries {
        copy_tree(&tree)?;
        apply(&tree, &canary.patch)?;
        let verdict = run_detector(&home, &tree, canary, detector, jobs)?;
        let killed = verdict.strip_prefix("killed ");
        println!(
            "{:<18} {}; {}",
            canary.name,
            killed.map_or_else(|| format!("SURVIVED: {verdict}"), |how| format!("died of {how}")),
            canary.rule
        );
        if killed.is_none() {
            survivors.push(canary.name.as_str());
        }
    }
    // The copy has a removed rule, so it must not be used by accident.
    std::fs::remove_dir_all(&tree)?;
    match survivors[..] {
        [] => Ok(()),
        _ => Err(format!("these canaries were not detected: {}", survivors.join(", ")).into()),
    }
}

/// Reads the patches. Above its first hunk, each has `Rule:`, and `Model:` or `Killed by:` with
/// `Within:`.
fn read_canaries(directory: &Path) -> Result<Vec<Canary>> {
    let mut canaries = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let patch = entry?.path();
        if patch.extension().is_none_or(|extension| extension != "patch") {
            continue;
        }
        let text = std::fs::read_to_string(&patch)?;
        let line = |name: &str| {
            let mut lines = text.lines().take_while(|line| !line.starts_with("--- "));
            let value = lines.find_map(|line| line.strip_prefix(name));
            value.map(|value| value.trim().to_owned())
        };
        let field = |name: &str| {
            line(name).ok_or_else(|| format!("{} lacks the line `{name}`", patch.display()))
        };
        canaries.push(Canary {
            name: patch
                .file_stem()
                .map(|stem| stem.to_string_lossy().into_owned())
                .unwrap_or_default(),
            rule: field("Rule:")?,
            scenario_and_seeds: match (line("Killed by:"), line("Model:")) {
                (None, Some(_)) => None,
                _ => Some((field("Killed by:")?, field("Within:")?.replace(" seeds", ""))),
            },
            model: line("Model:"),
            patch,
        });
    }
    canaries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(canaries)
}

/// Makes `tree` a copy of the tracked files. Writes only files that differ, so that little must be
/// built again.
fn copy_tree(tree: &Path) -> Result {
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(workspace()).output()?;
    let names = String::from_utf8_lossy(&listed.stdout).into_owned();
    for name in names.split('\0').filter(|name| !name.is_empty()) {
        let Ok(bytes) = std::fs::read(workspace().join(name)) else {
            continue;
        };
        let to = tree.join(name);
        if std::fs::read(&to).is_ok_and(|old| old == bytes) {
            continue;
        }
        if let Some(parent) = to.parent() {
            std::fs::create_dir_all(parent)?;
        }
        std::fs::write(&to, bytes)?;
    }
    Ok(())
}

fn apply(tree: &Path, patch: &Path) -> Result {
    let status = Command::new("git")
        .args(["apply", "--whitespace=nowarn"])
        .arg(patch)
        // The copy is inside the checkout, and git must not find that repository.
        .env("GIT_CEILING_DIRECTORIES", tree.parent().unwrap_or(tree))
        .current_dir(tree)
        .status()?;
    if status.success() {
        Ok(())
    } else {
        Err(format!("{} does not apply any more: make it anew", patch.display()).into())
    }
}

/// Builds the copy and runs the detector. The last line of its output is the verdict.
fn run_detector(
    home: &Path,
    tree: &Path,
    canary: &Canary,
    detector: Detector,
    jobs: usize,
) -> Result<String> {
    let jobs = jobs.to_string();
    let (package, example, args) = match detector {
        Detector::Simulator => {
            let (scenario, seeds) = canary.scenario_and_seeds.clone().unwrap_or_default();
            let args = vec![scenario, "1".into(), seeds, jobs];
            ("kodo-tests-sim", "sweep", args)
        }
        Detector::Checker => {
            let args = canary.model.clone().into_iter().chain([jobs]).collect();
            ("kodo-tests-model", "hunt", args)
        }
    };
    let output = cargo()
        .args(["run", "--quiet", "--package", package, "--example", example])
        .args(["--profile", "proof", "--"])
        .args(args)
        .env("CARGO_TARGET_DIR", home.join("build"))
        // Linking would take longer than the search.
        .env("CARGO_PROFILE_PROOF_LTO", "false")
        // Each patch changes only a few functions.
        .env("CARGO_INCREMENTAL", "1")
        .current_dir(tree)
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        // A verdict, so that one outdated patch does not hide the results of the others.
        return Ok("the patched tree does not build, or its detector has crashed".into());
    }
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().last().unwrap_or_default().to_owned())
}
