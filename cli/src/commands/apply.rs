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
use kodo_config::report::RequiredInputs;
use kodo_config::words::and;
use kodo_config::{Bundle, Cluster, secrets};

use self::advice::{closing_advice, key_step};
use self::comparison::{ChangeContent, Comparison};
use self::lab::LabSettings;
pub(crate) use self::rollback::Rollback;
use self::roots::Deploys;
use self::storage::StorageReport;
use crate::cluster::access::NodeAccess;
use crate::cluster::client::{Login, NOBODY_ANSWERS};
use crate::cluster::nodes::{self, Nodes};
use crate::cluster::service_files::ServiceFiles;
use crate::error::Error;
use crate::interrupt;
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster_with, warnings};
use crate::output::terminal::{ask_yes_no, say};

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
    fn warn_skipped(&self, what: &str) -> Result<(), Error> {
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
pub(crate) fn run(args: &Apply, mode: Mode, access: &NodeAccess) -> Result<bool, Error> {
    if mode == Mode::Apply && !args.yes && !std::io::stdin().is_terminal() {
        return Err(Error::usage("apply needs --yes when there is no terminal")
            .hint("`kodo diff` shows the changes without applying them"));
    }
    if access.cluster.as_ref().is_some_and(|other| *other != args.file) {
        return Err(Error::usage("two cluster files were named")
            .hint("leave out --cluster: the changed file names its own nodes"));
    }
    let access = &access.with_file(&args.file);
    let is_diff = matches!(mode, Mode::Diff { .. });
    let lab = LabSettings::of(args, access)?;
    let (cluster, bundle) = load_cluster_and_bundle(&args.file, mode, lab.as_ref())?;
    eprint!("{}", warnings(&args.file, &cluster));
    let certificates = Certificates::of(&cluster, &args.file);
    let login = access.login_with_default_ca(None)?;
    let service_files = ServiceFiles::read(&args.file, &cluster).map_err(Error::refused)?;
    let addresses = access.node_addresses(&cluster)?;
    let nodes = nodes::find(&cluster, addresses, &login)?;
    check_missing(args, &format!("apply {}", args.file.display()), mode, &nodes)?;
    let deploys = roots::build(args, &cluster, &nodes.found)?;
    if args.strict && !nodes.accept_manifests() {
        args.warn_skipped("a node runs an earlier release, which tests nothing")?;
    }
    let content = ChangeContent {
        cluster: &cluster,
        bundle,
        served: &service_files,
        deploys,
        active_key: None,
    };
    let differs = compare_and_apply(args, mode, content, &nodes, &login)?;
    for node in nodes.found.iter().filter(|node| node.status.certificate_due && !is_diff) {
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
    let (cluster, bundle) =
        load_cluster_and_bundle(file, Mode::Step, None).map_err(Error::refused)?;
    let service_files = ServiceFiles::read(file, &cluster).map_err(Error::refused)?;
    let args = Apply { file: file.to_owned(), yes: consent == Consent::Given, ..Apply::default() };
    let deploys = Deploys::new();
    let content = ChangeContent {
        cluster: &cluster,
        bundle,
        served: &service_files,
        deploys,
        active_key: None,
    };
    compare_and_apply(&args, Mode::Step, content, nodes, login)?;
    let stored = StorageReport::await_writes(&nodes.found);
    if stored.is_everywhere() { Ok(()) } else { Err(Error::refused(stored.describe())) }
}

/// The command on whose behalf the nodes are compared or changed. `Step` is a step of another
/// command, such as `kodo rotate`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Diff { json: bool },
    Apply,
    Rollback,
    Step,
}

impl Mode {
    /// Whether an unchanged file is sent again, which retries a write to the state partition.
    fn repeats_write(self, stored: &StorageReport<'_>) -> bool {
        match self {
            Mode::Diff { .. } => false,
            Mode::Apply | Mode::Rollback => stored.has_failed(),
            Mode::Step => stored.has_failed() || !stored.is_everywhere(),
        }
    }
}

/// Compares a cluster file with what the nodes run and, unless `mode` is `Diff`, applies it.
/// Returns whether the nodes differed from the file.
fn compare_and_apply(
    args: &Apply,
    mode: Mode,
    content: ChangeContent<'_>,
    nodes: &Nodes,
    login: &Login,
) -> Result<bool, Error> {
    let comparison = Comparison::new(content, nodes, login)?.ask_nodes();
    if mode == (Mode::Diff { json: true }) {
        return report::print(comparison);
    }
    let comparison = comparison?;
    let stored = StorageReport::before(&nodes.found);
    if !comparison.differs() && !mode.repeats_write(&stored) {
        return confirm_unchanged(&comparison, mode, &stored).map(|()| false);
    }
    comparison.print();
    let question = match mode {
        Mode::Diff { .. } => return Ok(true),
        Mode::Rollback => "Return to the previous version?",
        Mode::Apply | Mode::Step => "Change all nodes to this file?",
    };
    if !args.yes && !ask_yes_no(question) {
        return Err(Error::refused("nothing was changed"));
    }
    switch::run(args, &comparison, login, |state| {
        // Another command explains its own interruption.
        if mode != Mode::Step {
            interrupt::set_message(state);
        }
    })?;
    if mode != Mode::Step {
        finish_change(args, &comparison, mode)?;
    }
    Ok(true)
}

/// Reports that the nodes run the file already. Fails if a service does not run with it, or if a
/// node has not stored it.
fn confirm_unchanged(
    comparison: &Comparison<'_>,
    mode: Mode,
    stored: &StorageReport<'_>,
) -> Result<(), Error> {
    let Comparison { cluster, served: service_files, nodes, .. } = comparison;
    say("Every node runs this file already: nothing to do.\n");
    say(&service_files.not_compared_remark(nodes));
    let statuses: Vec<_> = nodes.found.iter().map(|node| node.status.clone()).collect();
    let failure =
        cluster.services.iter().find_map(|service| started::failure(&statuses, &service.name));
    if let Some(error) = failure.filter(|_| mode == Mode::Apply) {
        return Err(error);
    }
    if matches!(mode, Mode::Diff { .. }) || !stored.is_unknown() {
        return Ok(());
    }
    // An earlier command was interrupted while the nodes were writing.
    let stored = StorageReport::await_writes(&nodes.found);
    say(&stored.describe());
    stored.result()
}

/// After the switch: waits until the nodes have stored the change and their services run.
fn finish_change(args: &Apply, comparison: &Comparison<'_>, mode: Mode) -> Result<(), Error> {
    let Comparison { cluster, served: service_files, nodes, verdicts, keeps_token, .. } =
        comparison;
    let stored = StorageReport::await_writes(&nodes.found);
    if *keeps_token {
        let advice = "The change is active, because it could not be tried first. Correct the file, or apply the previous one.";
        started::wait(&nodes.found, cluster, &comparison.restarted())
            .map_err(|error| error.followed_by(advice))?;
    }
    if mode == Mode::Rollback {
        say(&stored.describe());
        return stored.result();
    }
    say(&closing_advice(&args.file, &stored, key_step(cluster, verdicts), nodes));
    say(&service_files.not_compared_remark(nodes));
    if !keeps_token {
        say("From now on use a token of this file: --token-file FILE or KODO_TOKEN.\n");
    }
    stored.result()
}

/// Loads the cluster file, and builds the bundle for the nodes. `kodo apply` first renews API
/// certificates that expire soon, except for a `lab`.
fn load_cluster_and_bundle(
    path: &Path,
    mode: Mode,
    lab: Option<&LabSettings>,
) -> Result<(Cluster, Bundle), Error> {
    // Prints errors with their lines, and makes the checks that only this host can make.
    let cluster = load_cluster_with(path, RequiredInputs::Files)?;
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

/// Fails if a node does not answer and `--without` does not name it, because that node would keep
/// the old file.
fn check_missing(args: &Apply, command: &str, mode: Mode, nodes: &Nodes) -> Result<(), Error> {
    let silent = nodes.silent.join("\n  ");
    if nodes.found.is_empty() {
        return Err(Error::unknown(format!("no node answered\n  {silent}")).hint(NOBODY_ANSWERS));
    }
    let is_left_out = |name: &&String| !args.without.contains(name);
    let left_out: Vec<&String> = nodes.missing.iter().filter(is_left_out).collect();
    if left_out.is_empty() {
        return Ok(());
    }
    if matches!(mode, Mode::Diff { .. }) {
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
