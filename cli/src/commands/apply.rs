//! `kodo apply` and `kodo diff`: a changed cluster file for running nodes.
//!
//! Owns the order of the steps. The operator can stop at any step but the last:
//!
//! - check the file here and find every node
//! - let each node compare the file with the one that it runs
//! - show the differences and the resulting moves, and ask
//! - send every node the services' roots and files that it lacks, and have them tried
//! - stage the cluster file on every node, and see that its routers accept it and its packet filter
//!   admits this host
//! - have all nodes switch together, and wait until they have, and have stored it
//!
//! Decides nothing: each node checks the file itself, and the nodes agree on the instant. If any
//! node refuses, nothing changes anywhere.

mod advice;
mod comparison;
mod delivery;
mod lab;
mod lockout;
mod peers;
pub(super) mod report;
mod requests;
pub(crate) mod rollback;
mod roots;
mod started;
mod storage;
mod switch;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kodo_config::report::Needed;
use kodo_config::words::and;
use kodo_config::{Bundle, Cluster, secrets};

use self::advice::{closing_advice, key_step};
use self::comparison::{Comparison, Content};
use self::lab::Lab;
pub(crate) use self::rollback::Rollback;
use self::roots::Deploys;
use self::storage::Stored;
use crate::cluster::access::Access;
use crate::cluster::client::{Login, NOBODY_ANSWERS};
use crate::cluster::nodes::{self, Nodes};
use crate::cluster::service_files::ServiceFiles;
use crate::error::Error;
use crate::interrupt;
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::{DEFAULT_FILE, loaded_with, warnings};
use crate::output::terminal::{agrees, say};

/// Arguments of `kodo apply`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Apply {
    /// The changed cluster file.
    #[arg(default_value = DEFAULT_FILE)]
    pub(crate) file: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Continue without this node, which does not answer; may be given several times.
    #[arg(long, value_name = "NODE")]
    pub(crate) without: Vec<String>,
    /// Deploy this service with Debian's current packages, although its settings are unchanged.
    #[arg(long, value_name = "SERVICE")]
    pub(crate) rebuild: Vec<String>,
    /// Build new root file systems from exactly the packages of this kodo.lock.
    #[arg(long, value_name = "FILE")]
    pub(crate) lock: Option<PathBuf>,
    /// The nodes are those of `kodo lab`: use its times.
    #[arg(long)]
    pub(crate) lab: bool,
    /// Fail instead of warning if something is skipped: a container image or program that cannot be
    /// read, or a test that cannot run.
    #[arg(long)]
    pub(crate) strict: bool,
}

impl Apply {
    /// Reports something that the command has to skip.
    fn skips(&self, what: &str) -> Result<(), Error> {
        if self.strict {
            return Err(Error::refused(what).hint("correct that, or leave out --strict"));
        }
        eprintln!("kodo: warning: {what}");
        Ok(())
    }
}

/// Applies a file, or only shows what it would change. Returns whether there were differences.
///
/// # Errors
/// When this host or a node refuses the file, or no node could answer.
pub(crate) fn run(asked: &Apply, mode: Mode, access: &Access) -> Result<bool, Error> {
    if mode == Mode::Apply && !asked.yes && !std::io::stdin().is_terminal() {
        return Err(Error::usage("apply needs --yes when there is no terminal")
            .hint("`kodo diff` shows the changes without applying them"));
    }
    if access.cluster.as_ref().is_some_and(|other| *other != asked.file) {
        return Err(Error::usage("two cluster files were named")
            .hint("leave out --cluster: the changed file names its own nodes"));
    }
    let access = &access.with_file(&asked.file);
    let look_only = matches!(mode, Mode::Look { .. });
    let lab = Lab::of(asked, access)?;
    let (cluster, bundle) = read(&asked.file, mode, lab.as_ref())?;
    eprint!("{}", warnings(&asked.file, &cluster));
    let certificates = Certificates::of(&cluster, &asked.file);
    let login = access.login_or(None)?;
    let served = ServiceFiles::read(&asked.file, &cluster).map_err(Error::refused)?;
    let places = access.places(&cluster)?;
    let nodes = nodes::find(&cluster, places, &login)?;
    check_missing(asked, &format!("apply {}", asked.file.display()), mode, &nodes)?;
    let deploys = roots::build(asked, &cluster, &nodes.found)?;
    if asked.strict && !nodes.take_manifests() {
        asked.skips("a node runs an earlier release, which tests nothing")?;
    }
    let content = Content { cluster: &cluster, bundle, served: &served, deploys, active_key: None };
    let differs = change(asked, mode, content, &nodes, &login)?;
    for node in nodes.found.iter().filter(|node| node.status.certificate_due && !look_only) {
        if node.client.status().is_ok_and(|status| status.certificate_due)
            && let Some(why) = certificates
                .as_ref()
                .and_then(|certificate| certificate.why_not_renewed(&node.name))
        {
            eprintln!("kodo: warning: {why}");
        }
    }
    Ok(differs)
}

/// Whether the operator has already confirmed a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consent {
    Given,
    Ask,
}

/// Applies a cluster file as one step of another command, so it prints no closing advice.
///
/// # Errors
/// As [`run`], and unless every node has stored it.
pub(crate) fn store(
    file: &Path,
    consent: Consent,
    nodes: &Nodes,
    login: &Login,
) -> Result<(), Error> {
    let (cluster, bundle) = read(file, Mode::Step, None).map_err(Error::refused)?;
    let served = ServiceFiles::read(file, &cluster).map_err(Error::refused)?;
    let asked = Apply { file: file.to_owned(), yes: consent == Consent::Given, ..Apply::default() };
    let deploys = Deploys::new();
    let content = Content { cluster: &cluster, bundle, served: &served, deploys, active_key: None };
    change(&asked, Mode::Step, content, nodes, login)?;
    let stored = Stored::awaited(&nodes.found);
    stored.is_everywhere().then_some(()).ok_or_else(|| Error::refused(stored.describe()))
}

/// Who changes the nodes: `kodo diff` does not, `kodo apply`, `kodo rollback`, or another command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Look { json: bool },
    Apply,
    Rollback,
    Step,
}

impl Mode {
    /// Whether an unchanged file is sent again, which retries a write to the state partition.
    fn repeats_write(self, stored: &Stored<'_>) -> bool {
        match self {
            Mode::Look { .. } => false,
            Mode::Apply | Mode::Rollback => stored.has_failed(),
            Mode::Step => stored.has_failed() || !stored.is_everywhere(),
        }
    }
}

/// Compares a cluster file with what the nodes run and, unless `mode` is `Look`, applies it.
/// Returns whether the nodes differed from the file.
fn change(
    asked: &Apply,
    mode: Mode,
    content: Content<'_>,
    nodes: &Nodes,
    login: &Login,
) -> Result<bool, Error> {
    let comparison = Comparison::new(content, nodes, login);
    if mode == (Mode::Look { json: true }) {
        return report::print(comparison);
    }
    let comparison = comparison?;
    let stored = Stored::before(&nodes.found);
    if !comparison.differs() && !mode.repeats_write(&stored) {
        return confirm_unchanged(&comparison, mode, &stored).map(|()| false);
    }
    comparison.print();
    let question = match mode {
        Mode::Look { .. } => return Ok(true),
        Mode::Rollback => "Return to the previous version?",
        Mode::Apply | Mode::Step => "Change all nodes to this file?",
    };
    if !asked.yes && !agrees(question) {
        return Err(Error::refused("nothing was changed"));
    }
    switch::run(asked, &comparison, login, |state| {
        // Another command explains its own interruption.
        if mode != Mode::Step {
            interrupt::leaves(state);
        }
    })?;
    if mode != Mode::Step {
        conclude(asked, &comparison, mode)?;
    }
    Ok(true)
}

/// Reports that the nodes run the file already. Fails if a service does not run with it, or if a
/// node has not stored it.
fn confirm_unchanged(
    comparison: &Comparison<'_>,
    mode: Mode,
    stored: &Stored<'_>,
) -> Result<(), Error> {
    let Comparison { cluster, served, nodes, .. } = comparison;
    say("Every node runs this file already: nothing to do.\n");
    say(&served.not_compared(nodes));
    let statuses: Vec<_> = nodes.found.iter().map(|node| node.status.clone()).collect();
    let failure =
        cluster.services.iter().find_map(|service| started::failure(&statuses, &service.name));
    if let Some(error) = failure.filter(|_| mode == Mode::Apply) {
        return Err(error);
    }
    if matches!(mode, Mode::Look { .. }) || !stored.is_unknown() {
        return Ok(());
    }
    // An earlier command was interrupted while the nodes were writing.
    let stored = Stored::awaited(&nodes.found);
    say(&stored.describe());
    stored.result()
}

/// After the switch: waits until the nodes have stored the change and their services run.
fn conclude(asked: &Apply, comparison: &Comparison<'_>, mode: Mode) -> Result<(), Error> {
    let Comparison { cluster, served, nodes, verdicts, keeps_token, .. } = comparison;
    let stored = Stored::awaited(&nodes.found);
    if *keeps_token {
        let advice = "The change is active, because it could not be tried first. Correct the file, or apply the previous one.";
        started::wait(&nodes.found, cluster, &comparison.restarted())
            .map_err(|error| error.followed_by(advice))?;
    }
    if mode == Mode::Rollback {
        say(&stored.describe());
        return stored.result();
    }
    say(&closing_advice(&asked.file, &stored, key_step(cluster, verdicts), nodes));
    say(&served.not_compared(nodes));
    if !keeps_token {
        say("From now on use a token of this file: --token-file FILE or KODO_TOKEN.\n");
    }
    stored.result()
}

/// Loads the cluster file, and builds the bundle for the nodes. `kodo apply` first renews API
/// certificates that expire soon, except for a `lab`.
fn read(path: &Path, mode: Mode, lab: Option<&Lab>) -> Result<(Cluster, Bundle), Error> {
    // Prints errors with their lines, and makes the checks that only this host can make.
    let cluster = loaded_with(path, Needed::Files)?;
    if let Some(certificates) =
        Certificates::of(&cluster, path).filter(|_| mode == Mode::Apply && lab.is_none())
    {
        say(&certificates.renew()?);
    }
    let name = path.display().to_string();
    let text = kodo_config::text::read(path).map_err(|error| format!("{name}: {error}"))?;
    let text = match lab {
        Some(lab) => lab.adapted(path, text),
        None => text,
    };
    let read = Cluster::gather(&name, &text, &secrets::beside(path));
    let (bundle, cluster) = read.map_err(|items| items.iter().join("\n"))?;
    Ok((cluster, bundle))
}

/// A node that does not answer would keep the old file, so the operator must name it to go on.
fn check_missing(asked: &Apply, command: &str, mode: Mode, nodes: &Nodes) -> Result<(), Error> {
    let silent = nodes.silent.join("\n  ");
    if nodes.found.is_empty() {
        return Err(Error::unknown(format!("no node answered\n  {silent}")).hint(NOBODY_ANSWERS));
    }
    let is_left_out = |name: &&String| !asked.without.contains(name);
    let left_out: Vec<&String> = nodes.missing.iter().filter(is_left_out).collect();
    if left_out.is_empty() {
        return Ok(());
    }
    if matches!(mode, Mode::Look { .. }) {
        return Err(Error::unknown(format!(
            "{} did not answer, so the differences are unknown\n  {silent}",
            and(&left_out)
        ))
        .hint("repeat the command when all nodes are back"));
    }
    let mut flags = left_out.iter().map(|name| format!("--without {name}"));
    Err(Error::unknown(format!(
        "{} did not answer; nothing was changed\n  {silent}",
        and(&left_out)
    ))
    .hint(format!(
        "`kodo {command}` when they are back; or now with {}: \
         they get it {} when they are back",
        flags.join(" "),
        if nodes.share_changes() { "from the other nodes" } else { "when you apply it again" }
    )))
}
