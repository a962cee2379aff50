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

mod delivery;
mod lab;
mod lockout;
mod peers;
pub(super) mod report;
pub(crate) mod rollback;
mod roots;
mod started;
mod storage;

use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use itertools::Itertools as _;
use kodo_api::{self as api, FileRead, Install, KeyStep, Order, Status};
use kodo_config::report::Needed;
use kodo_config::words::and;
use kodo_config::{Bundle, Cluster, Update, secrets};
use kodo_engine::Key;
use kodo_sealed::bundle::NONCE;
use kodo_sealed::history::History;
use kodo_sealed::manifest::{AnyUpdate, Manifest};
use kodo_simulation::{self as simulation, Future, action};
use kodo_sys::machine::random;

use self::delivery::Delivery;
use self::lab::Lab;
use self::report::{Difference, Report};
pub(crate) use self::rollback::Rollback;
use self::roots::Deploys;
use self::storage::{Stored, applied};
use crate::cluster::access::Access;
use crate::cluster::client::{Failure, Login, NOBODY_ANSWERS};
use crate::cluster::many_groups;
use crate::cluster::nodes::{self, Node, Nodes};
use crate::cluster::service_files::ServiceFiles;
use crate::error::{Error, Kind};
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::{DEFAULT_FILE, loaded_with, warnings};
use crate::output::terminal::{agrees, say};
use crate::{interrupt, wait};

/// Time for the nodes to agree, which takes seconds, in addition to the time that groups need to
/// stop.
const AGREE: Duration = Duration::from_secs(30);
/// Tries for a request that a busy node does not answer in time.
const TRIES: usize = 5;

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

/// All that an update consists of.
struct Content<'a> {
    cluster: &'a Cluster,
    bundle: Bundle,
    served: &'a ServiceFiles,
    deploys: Deploys,
    /// The key of the active update, if content that a node lacks must come from the others.
    active_key: Option<Key>,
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
    let (cluster, bundle) = read(&asked.file, !look_only, lab.as_ref())?;
    eprint!("{}", warnings(&asked.file, &cluster));
    let certificates = Certificates::of(&cluster, &asked.file);
    let login = access.login_or(None)?;
    let served = ServiceFiles::read(&asked.file, &cluster).map_err(Error::refused)?;
    let places = access.places(&cluster)?;
    let nodes = nodes::find(&cluster, places, &login)?;
    check_missing(asked, &format!("apply {}", asked.file.display()), look_only, &nodes)?;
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

/// Applies a cluster file as one step of another command, so it prints no closing advice. With
/// `yes`, it asks for no confirmation.
///
/// # Errors
/// As [`run`], and unless every node has stored it.
pub(crate) fn store(file: &Path, yes: bool, nodes: &Nodes, login: &Login) -> Result<(), Error> {
    let (cluster, bundle) = read(file, false, None).map_err(Error::refused)?;
    let served = ServiceFiles::read(file, &cluster).map_err(Error::refused)?;
    let asked = Apply { file: file.to_owned(), yes, ..Apply::default() };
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

/// Compares a cluster file with what the nodes run and, unless `mode` is `Look`, applies it.
/// Returns whether the nodes differed from the file.
fn change(
    asked: &Apply,
    mode: Mode,
    Content { cluster, bundle, served, deploys, active_key }: Content<'_>,
    nodes: &Nodes,
    login: &Login,
) -> Result<bool, Error> {
    let look_only = matches!(mode, Mode::Look { .. });
    let json = mode == Mode::Look { json: true };
    let statuses: Vec<_> = nodes.found.iter().map(|node| &node.status).collect();
    many_groups::allow(cluster.groups.len(), &statuses, true)?;
    let key = Key(random().map_err(Error::refused)?);
    let sealed = seal(bundle, served, &deploys, cluster, nodes, &key)?;
    let read = verdicts(&nodes.found, &sealed, Step::Compare);
    if json
        && let Err(why) = &read
        && why.kind == Kind::Refused
    {
        Report { differs: true, refusal: Some(why.to_string()), changes: Vec::new() }.print();
    }
    let read = read?;
    let hash = api::hash(cluster.file_hash());
    let same_file = nodes.found.iter().all(|node| node.status.file == hash);
    let compared = nodes.share_updates();
    let is_served = |status: &Status| !compared || served.is_on(status);
    let is_done = |status: &Status| {
        status.file == hash
            && is_served(status)
            && (cluster.filter.is_none()
                || status.filter.as_ref().is_some_and(|filter| filter.file == hash))
            && install(status) == Install::Done
            && served.is_loaded_on(status)
    };
    let has_new_roots = deploys.keys().any(|name| changes(&read, name, |_| true));
    let differs = has_new_roots || !nodes.found.iter().all(|node| is_done(&node.status));
    if json {
        let changes = nodes.found.iter().zip(read).flat_map(|(node, verdict)| {
            verdict
                .changes
                .into_iter()
                .map(|text| Difference { text, node: Some(node.name.clone()) })
        });
        Report { differs, refusal: None, changes: changes.collect() }.print();
        return Ok(differs);
    }
    // Applying the same again is the way to retry a write that failed.
    let before = Stored::before(&nodes.found);
    let retries_write =
        !look_only && (before.has_failed() || (mode == Mode::Step && !before.is_everywhere()));
    if !differs && !retries_write {
        say("Every node runs this file already: nothing to do.\n");
        say(&served.not_compared(nodes));
        let statuses: Vec<_> = statuses.into_iter().cloned().collect();
        if mode == Mode::Apply
            && let Some(why) = cluster
                .services
                .iter()
                .find_map(|service| started::failure(&statuses, &service.name))
        {
            return Err(why);
        }
        if look_only || !before.is_unknown() {
            return Ok(false);
        }
        // An earlier command was interrupted while the nodes were writing.
        let stored = Stored::awaited(&nodes.found);
        say(&stored.describe());
        return stored.result().map(|()| false);
    }
    say(&differences(&nodes.found, &read));
    say(&moves(cluster, nodes));
    for service in cluster.services.iter().filter(|service| service.everywhere) {
        if changes(&read, &service.name, |change| change.cost == api::Cost::Restart) {
            say(&format!(
                "While {} restarts on the active node, its group may move to a standby.\n",
                service.name
            ));
        }
    }
    let known = knows(cluster, login.token.expose());
    if !known {
        say("Your token is not in this file: the nodes refuse it once they run the file.\n");
    }
    if look_only {
        return Ok(true);
    }
    let question = match mode {
        Mode::Rollback => "Return to the previous version?",
        _ => "Change all nodes to this file?",
    };
    if !asked.yes && !agrees(question) {
        return Err(Error::refused("nothing was changed"));
    }
    let leaves = |state| (mode != Mode::Step).then(|| interrupt::leaves(state));
    leaves("Nothing was applied. A node that is trying the change undoes it within a minute.");
    let step = if same_file { Step::Serve } else { Step::Stage };
    let restarted: Vec<_> = cluster
        .services
        .iter()
        .filter(|service| {
            roots::all_deploy(&nodes.found) && changes(&read, &service.name, is_new_version)
        })
        .collect();
    let delivery = Delivery {
        asked,
        nodes: &nodes.found,
        key: &key,
        active_key: active_key.as_ref(),
        cluster,
        served,
        deploys: &deploys,
        read: &read,
        restarted: &restarted,
    };
    let mut tried = Vec::new();
    let prepared = if nodes.take_manifests() {
        delivery.prepare(&sealed, &mut tried).map_err(unchanged)
    } else {
        Ok(())
    };
    let mut filtering =
        nodes.found.iter().filter(|node| cluster.filter.is_some() && node.status.file != hash);
    let prepared = prepared.and_then(|()| {
        peers::try_out(asked, &nodes.found, &read, &sealed, &hash).map_err(unchanged)?;
        filtering
            .try_for_each(|node| lockout::prevent(node, login, &sealed, &hash).map_err(unchanged))
    });
    let prepared = prepared.and_then(|()| delivery.confirm(&tried).map_err(unchanged));
    if prepared.is_ok() {
        leaves("The change may be active already. Run the same command again to finish it.");
    }
    if let Err(error) = prepared.and_then(|()| verdicts(&nodes.found, &sealed, step)) {
        if nodes.take_manifests() {
            delivery.cancel();
        }
        return Err(error);
    }
    if !nodes.take_manifests() && nodes.found.iter().any(|node| !is_served(&node.status)) {
        say("The new `files` were not tested: a node runs an earlier release.\n");
    }
    // If only the services' files differ, the nodes already serve them and need no agreement.
    if !same_file {
        let hash = hash.clone();
        match nodes.found[0].client.order(&Order::Adopt { hash }) {
            // The order may have arrived. The nodes' status shows whether it did.
            Ok(_) | Err(Failure::Uncertain(..)) => {}
            Err(Failure::Refused(place, error)) => {
                if nodes.take_manifests() {
                    delivery.cancel();
                }
                return Err(Error::refused(format!(
                    "{place} refused: {}; nothing was changed",
                    error.error
                ))
                .hint(error.hint));
            }
            Err(failure) => return Err(failure.into()),
        }
    }
    let number = |status: &Status| status.active.as_ref().map(|active| active.number);
    let previous = nodes.found.iter().filter_map(|node| number(&node.status)).max();
    let has_switched =
        |status: &Status| is_done(status) && (!has_new_roots || number(status) > previous);
    await_switch(&nodes.found, &has_switched, known, patience(cluster))?;
    if mode == Mode::Step {
        return Ok(true);
    }
    let stored = Stored::awaited(&nodes.found);
    if known {
        started::wait(&nodes.found, cluster, &restarted).map_err(|error| error.followed_by( "The update is active, because it could not be tried first. Correct the file, or apply the previous one."))?;
    }
    if mode == Mode::Rollback {
        say(&stored.describe());
        return stored.result().map(|()| true);
    }
    say(&after(&asked.file, &stored, key_step(cluster, &read), nodes));
    say(&served.not_compared(nodes));
    if !known {
        say("From now on use a token of this file: --token-file FILE or KODO_TOKEN.\n");
    }
    stored.result().map(|()| true)
}

/// Whether a node has installed the files of its active update. An earlier release does at once.
fn install(status: &Status) -> Install {
    applied(status).map_or(Install::Done, |applied| applied.install)
}

/// Whether any node reports a change of `service` that satisfies `predicate`.
fn changes(read: &[FileRead], service: &str, predicate: fn(&api::Change) -> bool) -> bool {
    read.iter().any(|verdict| {
        verdict.has_change(|change| {
            change.table == "service" && change.name == service && predicate(change)
        })
    })
}

/// Whether a change makes a new version of a service: it needs a restart or alters the health
/// check.
fn is_new_version(change: &api::Change) -> bool {
    change.cost == api::Cost::Restart || change.key == "probe"
}

/// Adds to an error before the switch that the cluster is as it was.
fn unchanged(error: Error) -> Error {
    error.followed_by("The update was not applied: all nodes keep their previous files.")
}

/// Loads the cluster file, and builds the bundle for the nodes. `renew` first renews API
/// certificates that expire soon. `is_lab` adapts the file to `kodo lab`, and renews nothing.
fn read(path: &Path, renew: bool, lab: Option<&Lab>) -> Result<(Cluster, Bundle), Error> {
    // Prints errors with their lines, and makes the checks that only this host can make.
    let cluster = loaded_with(path, Needed::Files)?;
    if let Some(certificates) = Certificates::of(&cluster, path).filter(|_| renew && lab.is_none())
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
fn check_missing(
    asked: &Apply,
    command: &str,
    look_only: bool,
    nodes: &Nodes,
) -> Result<(), Error> {
    let silent = nodes.silent.join("\n  ");
    if nodes.found.is_empty() {
        return Err(Error::unknown(format!("no node answered\n  {silent}")).hint(NOBODY_ANSWERS));
    }
    let is_left_out = |name: &&String| !asked.without.contains(name);
    let left_out: Vec<&String> = nodes.missing.iter().filter(is_left_out).collect();
    if left_out.is_empty() {
        return Ok(());
    }
    if look_only {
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
        if nodes.share_updates() { "from the other nodes" } else { "when you apply it again" }
    )))
}

/// Seals the file with the key that signs from now on. The nodes must accept that key already.
fn seal(
    bundle: Bundle,
    served: &ServiceFiles,
    deploys: &Deploys,
    cluster: &Cluster,
    nodes: &Nodes,
    content_key: &Key,
) -> Result<Vec<u8>, Error> {
    let listed = nodes.take_manifests();
    let nodes = &nodes.found;
    let hash = |node: &Node| u64::from_str_radix(&node.status.file, 16).ok();
    let running: Vec<u64> = nodes.iter().filter_map(hash).sorted().dedup().collect();
    let nonce = random::<NONCE>().map_err(|error| error.to_string())?;
    let key = cluster.keys.first().ok_or_else(|| Error::refused("the file has no key"))?;
    let next = |node: &Node| Some(node.status.active.as_ref()?.number + 1);
    let numbers: Option<Vec<u64>> = nodes.iter().map(next).collect();
    let Some(number) = numbers.and_then(|numbers| numbers.into_iter().max()) else {
        // A node of the first release takes only the cluster file.
        return bundle.seal(key, &running, nonce).map_err(Error::refused);
    };
    let update = if listed {
        let key = content_key.clone();
        let listings = served.listings()?;
        let roots =
            deploys.iter().map(|(name, deploy)| (name.clone(), deploy.root.clone())).collect();
        let clocks = nodes.iter().flat_map(|node| &node.status.clock);
        let began_at = clocks.map(|clock| clock.time_ms).max().unwrap_or(0);
        let history = History { began_at, ..History::default() };
        AnyUpdate::Listed(Manifest { number, bundle, key, listings, roots, history })
    } else {
        AnyUpdate::Inline(Update { number: Some(number), bundle, files: served.inline(nodes)? })
    };
    update.seal(key, &running, nonce).map_err(Error::refused)
}

/// The nodes' task with a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Report the differences.
    Compare,
    /// Store it until all nodes switch together.
    Stage,
    /// Take only the services' files from it, because the nodes run this cluster file already.
    Serve,
}

/// Sends the file to every node and shows each verdict. Fails when a node refuses it.
fn verdicts(nodes: &[Node], sealed: &[u8], step: Step) -> Result<Vec<FileRead>, Error> {
    let stage = step != Step::Compare;
    let path = if stage { api::FILE } else { api::FILE_DIFF };
    let mut read = Vec::new();
    let mut refused = String::new();
    let mut unknown = false;
    for node in nodes {
        match patiently(|| node.client.post::<FileRead>(path, sealed)) {
            Ok(verdict) => {
                if stage {
                    say(&format!("{}: accepted\n", node.name));
                }
                read.push(verdict);
            }
            Err(Failure::Refused(_, error)) => {
                let _ = writeln!(refused, "{} refuses the file: {}", node.name, error.error);
                // Another command may be on its way through the nodes.
                if stage {
                    break;
                }
            }
            Err(failure) => {
                unknown = true;
                let _ = writeln!(refused, "{}: {failure}", node.name);
            }
        }
    }
    if refused.is_empty() {
        return Ok(read);
    }
    refused.push_str(if step == Step::Serve && !read.is_empty() {
        "The others serve the new files. Apply it again."
    } else {
        "Nothing was changed anywhere."
    });
    Err(if unknown { Error::unknown(refused) } else { Error::refused(refused) })
}

/// Repeats a request while the node reads another file or restarts its API.
fn patiently<T>(mut ask: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let mut tries = 1;
    loop {
        match ask() {
            Err(Failure::Unreachable(_) | Failure::Uncertain(..)) if tries < TRIES => {}
            Err(Failure::Refused(_, error)) if tries < TRIES && error.is_busy() => {}
            answer => return answer,
        }
        tries += 1;
        sleep(wait::LONGEST_PAUSE);
    }
}

/// The differences from the files that the nodes run. Nodes with the same differences share a
/// paragraph.
fn differences(nodes: &[Node], read: &[FileRead]) -> String {
    let mut text = String::new();
    for changes in read.iter().map(|verdict| &verdict.changes).unique() {
        let same = nodes.iter().zip(read).filter(|(_, verdict)| verdict.changes == *changes);
        let names: Vec<&String> = same.map(|(node, _)| &node.name).collect();
        if changes.is_empty() {
            let _ = writeln!(text, "{}: no difference", and(&names));
            continue;
        }
        let _ = writeln!(text, "What changes on {}:", and(&names));
        for change in changes {
            let _ = writeln!(text, "  {change}");
        }
    }
    text
}

/// The moves that follow from the new file, from where groups run now.
fn moves(cluster: &Cluster, nodes: &Nodes) -> String {
    let all = nodes.found.iter().map(|node| foretold(cluster, &node.status));
    match all.find_or_first(Result::is_ok) {
        None => String::new(),
        Some(Ok(lines)) if lines.is_empty() => "Placement: nothing is moved.\n".to_owned(),
        Some(Ok(lines)) => format!("Placement, besides restarts:\n  {}\n", lines.join("\n  ")),
        Some(Err(why)) => format!("Placement cannot be predicted: {why}\n"),
    }
}

fn foretold(cluster: &Cluster, status: &Status) -> Result<Vec<String>, String> {
    let mut future = Future::under(simulation::config(cluster)?, status)?;
    let actions = future.settle();
    let told = actions.iter().map(|one| action(future.config(), *one));
    Ok(told.collect())
}

/// How long the switch may take. Services that the new file changes must stop first.
fn patience(cluster: &Cluster) -> Duration {
    let stops = cluster.services.iter().map(|service| service.stop_timeout);
    AGREE + stops.sum::<Duration>()
}

/// Whether the nodes still accept this token when they run the file.
fn knows(cluster: &Cluster, token: &str) -> bool {
    let hash = secrets::sha256(token);
    let mut tokens = cluster.admin.iter().flat_map(|admin| &admin.tokens);
    tokens.any(|one| one.sha256 == hash)
}

/// Waits until every node `runs` the file. `known`: the file contains the operator's token. If it
/// does not, a node that refuses the token runs the new file, because it accepted the token until
/// then.
fn await_switch(
    nodes: &[Node],
    runs: &dyn Fn(&Status) -> bool,
    known: bool,
    patience: Duration,
) -> Result<(), Error> {
    let mut waiting: Vec<&Node> = nodes.iter().collect();
    let mut has_given_up = false;
    let switched = wait::until(patience, || {
        has_given_up = false;
        for node in std::mem::take(&mut waiting) {
            match node.client.status() {
                Ok(status) if runs(&status) => say(&format!("{}: runs it\n", node.name)),
                Ok(status) if install(&status) == Install::Failed && status.staged.is_none() => {
                    let applied =
                        status.active.and_then(|active| active.applied).unwrap_or_default();
                    let why = format!(
                        "{} cannot install the files: {}",
                        node.name, applied.install_error
                    );
                    return Ok(Err(Error::refused(why)));
                }
                Ok(status) => {
                    has_given_up |= status.staged.is_none();
                    waiting.push(node);
                }
                Err(Failure::Unauthorised(..)) if !known => {
                    say(&format!("{}: runs it, and refuses your old token\n", node.name));
                }
                Err(Failure::Unreachable(_) | Failure::Uncertain(..)) => waiting.push(node),
                Err(failure) => return Ok(Err(failure.into())),
            }
        }
        if waiting.is_empty() { Ok(Ok(())) } else { Err(wait::QUIETLY) }
    });
    switched.map_err(|_| {
        let names = and(&waiting.iter().map(|node| &node.name).collect::<Vec<_>>());
        let dropped = if has_given_up { ", and dropped the staged file" } else { "" };
        Error::unknown(format!("{names} did not switch within {} s{dropped}", patience.as_secs()))
            .hint("kodo status and kodo log on those nodes; apply the file again")
    })?
}

/// Remarks after a successful switch.
fn after(file: &Path, stored: &Stored<'_>, step: Option<KeyStep>, nodes: &Nodes) -> String {
    let file = file.display();
    let images = format!("`kodo image --cluster {file} --out DIR`");
    let mut text = format!("\nEvery node that answers runs {file}.\n");
    text += &stored.describe();
    let shared = nodes.share_updates();
    text += &match (stored.is_everywhere(), step) {
        (true, Some(KeyStep::Remove)) => format!(
            "The images still have the old key, and a node that cannot read its state partition \
             returns to it: build a new image ({images}), and install it with `kodo update`.\n"
        ),
        (true, _) => String::new(),
        (false, Some(KeyStep::Add | KeyStep::Swap)) => format!(
            "Unless the images have both keys, put images of {file} in place before the next step \
             ({images}): a node that boots with only the old key does not get the new one from the \
             others.\n"
        ),
        (false, Some(KeyStep::Remove)) => format!(
            "Put images of {file} in place now ({images}): a node that boots an image with the old \
             key cannot join the cluster, and cannot be given this file.\n"
        ),
        (false, _) if shared => format!(
            "A node that boots gets it from the others. Unless one of them has kept it, a power loss \
             of all nodes undoes it: build and install images of it ({images}).\n"
        ),
        (false, _) => format!(
            "A node that boots runs the file of its image again: put images of {file} in place before \
             the next boot ({images}), or apply it again after it.\n"
        ),
    };
    if !nodes.missing.is_empty() {
        let missing = and(&nodes.missing);
        let _ = if !shared {
            writeln!(
                text,
                "{missing}: comes back with the file of its image; then apply {file} again."
            )
        } else if step.is_some() {
            writeln!(
                text,
                "{missing}: apply {file} again when it is back, before any further step."
            )
        } else {
            writeln!(text, "{missing}: gets it from the others when it is back.")
        };
    }
    text + match step {
        Some(KeyStep::Add) => {
            "Keys, step 1 of 3 is done: both are accepted, the old one signs. Next: swap the two lines \
             of the key file, and apply again.\n"
        }
        Some(KeyStep::Swap) => {
            "Keys, step 2 of 3 is done: the new one signs. Next: delete the second line of the key \
             file, the old key, and apply again.\n"
        }
        Some(KeyStep::Remove) => {
            "Keys, step 3 of 3 is done: no running node accepts the old one any more.\n"
        }
        Some(KeyStep::Unknown) | None => "",
    }
}

/// The step of a key rotation that the file makes. Releases before 0.2.0 only name the changed key.
/// That is enough to recognise the last step, after which old images are useless.
fn key_step(cluster: &Cluster, read: &[FileRead]) -> Option<KeyStep> {
    let is_key = |change: &api::Change| change.table == "cluster" && change.key == "key";
    let is_last = cluster.keys.len() == 1 && read.iter().any(|verdict| verdict.has_change(is_key));
    read.iter().find_map(|verdict| verdict.key_step).or(is_last.then_some(KeyStep::Remove))
}
