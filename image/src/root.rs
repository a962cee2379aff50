//! Builds a service's root directory, and finds out how to start the service in it.
//!
//! Order: the origin ([`debian`], [`oci`], `host`), then links, the recipe's overlay and the
//! service's files, where later ones replace earlier ones. Last, the mount points for the node. The
//! started program must exist in the result. Equal inputs give equal trees.

mod closure;
mod configure;
mod container;
pub mod debian;
pub mod elf;
pub(crate) mod host;
mod identity;
pub mod inputs;
pub mod oci;
mod patterns;
mod persistent;
pub mod postgresql;
pub(crate) mod recipes;
mod script;
mod system;
pub mod unpack;
mod whole;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kodo_config::cluster::{
    Agent, Cluster, Job, Member, ProbeKind, Provider, Recipe, Root, RootOrigin, Service, Signal,
    Suite, Volume,
};
use kodo_config::files::{IdHasher, modified};
use kodo_config::start::{ImageStartSettings, ResolvedStart, default_users};
use kodo_settings::backup;
use kodo_settings::service::{AGENT_RUNNER, STARTER};

use self::patterns::Matches;
pub use self::patterns::Patterns;
use crate::apt::Repository;
use crate::archive::{Entry, EntryContent, Tree};
use crate::error::{Error, Result};
use crate::file::{File, place_files};
use crate::progress::Progress;
use crate::root::recipes::RequestLog;
use crate::secrets::Secrets;
use crate::served;
use crate::source::{Source, SourceKind};

/// A service with a root, as requested.
#[derive(Clone, Debug)]
pub struct RootRequest {
    /// Its name.
    pub name: String,
    /// Its TCP port, which overlays refer to.
    pub port: u16,
    /// Whether overlays turn their request log on.
    pub(crate) request_log: bool,
    /// The root's description in the cluster file and its recipe.
    pub root: Root,
    /// Whether it has another stop signal than the default.
    has_stop_signal: bool,
    /// Its health check.
    pub probe: ProbeKind,
    /// Its scheduled commands.
    pub(crate) jobs: Vec<Job>,
    /// The service's default user id, which applies if the root names no user.
    pub(crate) own_user: u32,
    /// The lines of `/etc/hosts` for the nodes.
    pub(crate) hosts: String,
    /// Its `files`, at their places in the root.
    pub(crate) files: Vec<File>,
    /// Files that are made from the cluster file.
    pub(crate) generated: Vec<File>,
    /// Where it sees the volume of its group, if there is one.
    pub volume: Option<String>,
    /// Whether it is the service of a `[[backup]]`.
    is_backup: bool,
    /// The cluster file's directory.
    pub base: PathBuf,
    /// What the root must not contain.
    secrets: Secrets,
}

/// A complete root.
#[derive(Clone, Debug)]
pub struct BuiltRoot {
    /// The service's name.
    pub name: String,
    /// Its files.
    pub tree: Tree,
    /// Start settings that the image must store.
    pub start: ImageStartSettings,
    /// How it is started.
    pub launch: ResolvedStart,
    /// The sources of its files, except the operator's own files.
    pub sources: Vec<Source>,
    /// The result of [`crate::deploy::source`].
    pub source: u64,
}

/// The services of a cluster that have a root. `base` is the cluster file's directory.
pub fn requests(cluster: &Cluster, base: &Path) -> Result<Vec<RootRequest>> {
    let mut all = Vec::new();
    for service in &cluster.services {
        let Some(wanted) = request_without_files(cluster, service, base) else { continue };
        let directory = service.files.as_ref().filter(|_| wanted.root.layout.places.is_empty());
        let files = place_files(
            served::files(cluster, service, base)?.unwrap_or_default(),
            directory.map_or("files:", |name| name.get_ref()),
            wanted.root.files_at.as_deref().unwrap_or_default(),
        )
        .collect();
        all.push(RootRequest { files, ..wanted });
    }
    Ok(all)
}

/// The request for one service's root, with `files` left empty. `None` if the service has no root.
fn request_without_files(cluster: &Cluster, service: &Service, base: &Path) -> Option<RootRequest> {
    let at = cluster.services.iter().position(|other| other.name == service.name)?;
    let mut generated: Vec<_> = served::resolver(cluster).into_iter().collect();
    if service.proxies_of.is_some() {
        generated.extend(served::local());
    }
    Some(RootRequest {
        root: service.kind.root()?.clone(),
        volume: match service.backup {
            Some(_) => Some(backup::MOUNT.to_owned()),
            None => volume(cluster, at).map(|volume| volume.mount.clone()),
        },
        is_backup: service.backup.is_some(),
        name: service.name.clone(),
        port: service.port,
        request_log: service.request_log,
        has_stop_signal: service.stop_signal != Signal::default(),
        probe: service.probe.kind.clone(),
        jobs: service.jobs.clone(),
        own_user: default_users().nth(at)?,
        hosts: served::hosts(cluster),
        files: Vec::new(),
        generated,
        base: base.to_owned(),
        secrets: Secrets::of(cluster, service, base),
    })
}

/// The volume in the group of the service at a position.
fn volume(cluster: &Cluster, service: usize) -> Option<&Volume> {
    let mut groups = cluster.groups.iter();
    let group = groups.find(|group| group.members.contains(&Member::Service(service)))?;
    group.members.iter().find_map(|member| match member {
        Member::Volume(at) => cluster.volumes.get(*at),
        _ => None,
    })
}

/// Builds a service's root.
pub fn build(
    wanted: &RootRequest,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<BuiltRoot> {
    let of_service = |error: Error| error.within(&format!("service {}", wanted.name));
    build_root(wanted, repository, progress).map_err(of_service)
}

/// Builds the root; errors do not name the service.
fn build_root(
    wanted: &RootRequest,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<BuiltRoot> {
    let root = &wanted.root;
    // Hash the inputs before the build, so that a file that is replaced meanwhile counts as changed
    // next time. An error is returned only at the end, because the build's own errors are clearer.
    let source = crate::deploy::source(root, &wanted.base);
    let overlay_tree = overlay(wanted)?;
    let beside = auxiliary_programs(root, &wanted.probe);
    let mut keep = root.keep.clone();
    let from_origin = beside.iter().filter(|(_, path)| overlay_tree.find(path).is_none());
    keep.extend(from_origin.map(|(_, path)| (*path).to_owned()));
    // The files of the origin.
    let mut start = ImageStartSettings::default();
    let (mut tree, sources) = match root.origin.get_ref() {
        RootOrigin::Debian(packages) => {
            let mut packages = packages.clone();
            recipes::fit_to_lock(root.recipe.as_ref(), &mut packages, &mut keep, repository);
            let keep = Patterns::new(&keep)?;
            let request = debian::DebianRootRequest {
                packages: &packages,
                whole: &root.layout.whole_packages,
                keep: &keep,
                command: root.command.as_deref().unwrap_or_default(),
                overlay: &overlay_tree,
                // Debian 12's restic has no exit statuses for its failures.
                suite: wanted.is_backup.then_some(Suite::Trixie),
            };
            debian::root(&request, repository, progress)?
        }
        RootOrigin::Program(program) => {
            progress.begin(&format!("gather what {program} needs"), None);
            let (tree, command, mut sources) =
                inputs::gather_program(&wanted.base, program, &keep, &wanted.secrets)?;
            progress.end(&crate::report::size(tree.size()));
            start.entrypoint = vec![command];
            sources.push(Source {
                name: program.clone(),
                version: None,
                sha256: None,
                kind: SourceKind::Program,
            });
            (tree, sources)
        }
        RootOrigin::Oci(file) => {
            let mut image = inputs::read_container(&wanted.base, file, &wanted.secrets, progress)?;
            for note in image.adapt_to(wanted)? {
                progress.note(&format!("{file}: {note}"));
            }
            start = image.start;
            // The node makes it writable.
            try_create_mount_point(&mut image.tree, "/tmp");
            (image.tree, vec![image.source])
        }
    };
    // Links, the overlay, and the mount points for the node.
    persistent::relocate(&mut tree, &root.layout)?;
    lay_over(&mut tree, &overlay_tree);
    for (from, to) in root.links.iter().filter(|(_, to)| wanted.is_mounted(to)) {
        add_link(&mut tree, from, to)?;
    }
    if let Some(agent) = &root.agent {
        prepare_agent(&mut tree, agent, &wanted.name, progress)?;
    }
    put(&mut tree, STARTER, 0o755, Vec::new(), OWN_PROGRAM_ORIGIN)?;
    if wanted.is_backup {
        add_link(&mut tree, backup::PROGRAM, STARTER)?;
    }
    let writable = root.writable.iter().map(String::as_str);
    let places = ["/dev", "/proc"].into_iter().chain(wanted.volume.as_deref());
    for place in places.chain(writable) {
        create_mount_point(&mut tree, place)?;
    }
    try_create_mount_point(&mut tree, "/sys/fs/cgroup");
    // The user, and how the service is started.
    if let Some(user) = &root.user {
        let identity = identity::of_file(&tree, user).map_err(|why| {
            Error::new("cannot use `user`")
                .because(why)
                .next("write a number, or put an etc/passwd with that user into the service's `files` or a recipe's overlay")
        })?;
        start.identity = Some(identity);
    }
    system::complete(&mut tree, &overlay_tree, wanted, start.identity.as_ref())?;
    start.environment.entry("HOME".into()).or_insert_with(|| system::home(wanted).into());
    let launch = root.launch(&start).map_err(|why| {
        let refused = Error::new("cannot start it").because(why);
        refused.next("add `command` to the service")
    })?;
    // Every program that the cluster file names must be able to run.
    let on_volume = wanted.volume.iter().chain(root.layout.persistent.keys());
    check_startable(
        &tree,
        &launch,
        &on_volume.filter(|_| root.agent.is_none()).collect::<Vec<_>>(),
    )?;
    let mut hooks: BTreeSet<_> = beside.iter().map(|(_, path)| (*path).to_owned()).collect();
    for (key, path) in beside {
        check_executable(&tree, path).map_err(|why| {
            let refused = Error::new(format!("cannot run {path} for `{key}`")).because(why);
            refused.next(format!("correct `{key}`; it is a path in the service's root"))
        })?;
    }
    for Job { name, command, .. } in
        wanted.jobs.iter().filter(|job| !wanted.is_mounted(&job.command[0]))
    {
        let program = find_program(&tree, &launch, &command[0]).unwrap_or_default();
        check_executable(&tree, &program).map_err(|why| {
            Error::new(format!("cannot run {} for the job {name}", command[0]))
                .because(why)
                .next("correct its `command`, or add the program with `whole_packages` or `keep`")
        })?;
        hooks.insert(program);
    }
    if matches!(root.origin.get_ref(), RootOrigin::Debian(_)) {
        check_references(&tree, wanted, &hooks, progress)?;
    }
    Ok(BuiltRoot { name: wanted.name.clone(), tree, start, launch, sources, source: source? })
}

impl RootRequest {
    /// Whether `path` is in a directory that gets its content at run time: a writable or persistent
    /// directory, the volume, `/dev` or `/proc`.
    fn is_mounted(&self, path: &str) -> bool {
        let own =
            self.root.writable.iter().chain(&self.volume).chain(self.root.layout.persistent.keys());
        own.map(String::as_str)
            .chain(["/dev", "/proc"])
            .any(|directory| Path::new(path).starts_with(directory))
    }
}

/// The absolute path of a program in the service's `PATH`.
pub(crate) fn find_program(tree: &Tree, launch: &ResolvedStart, name: &str) -> Option<String> {
    let path = launch.environment.iter().find_map(|pair| pair.strip_prefix("PATH="))?;
    container::find_in_path(tree, name, path, &launch.directory)
}

/// Refuses hooks that lack their interpreter or a library, and lists the links without a target.
fn check_references(
    tree: &Tree,
    wanted: &RootRequest,
    hooks: &BTreeSet<String>,
    progress: &mut dyn Progress,
) -> Result<()> {
    let missing = closure::follow(tree, hooks, &[]).missing;
    if !missing.is_empty() {
        return Err(Error::new("the packages are not enough")
            .because(format!("they lack {}", closure::describe_missing(&missing)))
            .next("add the packages that have these to `debian`; /bin/sh is in dash"));
    }
    let dangling = tree.entries().filter_map(|(path, entry)| match &entry.node {
        EntryContent::Symlink(target)
            if tree.resolve(path).is_none() && !wanted.is_mounted(target) =>
        {
            Some(format!("/{path} -> {target}"))
        }
        _ => None,
    });
    note_list(
        progress,
        "links without a target; if one is needed, add its package, or supply the target in `files`",
        &dangling.collect(),
    );
    Ok(())
}

/// Prints a note with `title` and the first of the `items`. Prints nothing if there are no items.
fn note_list(progress: &mut dyn Progress, title: &str, items: &BTreeSet<String>) {
    const SHOWN: usize = 20;
    let more = (items.len() > SHOWN).then(|| format!("and {} more", items.len() - SHOWN));
    let lines = items.iter().take(SHOWN).chain(&more);
    if !items.is_empty() {
        progress.note(&lines.fold(format!("{title}:"), |text, line| text + "\n    " + line));
    }
}

/// The files on top of the origin: links, the recipe's overlay, the service's own files.
fn overlay(wanted: &RootRequest) -> Result<Tree> {
    let root = &wanted.root;
    let mut overlay_tree = Tree::default();
    for file in &wanted.generated {
        put(&mut overlay_tree, &file.path, file.mode, file.content.clone(), &file.origin)?;
    }
    for (from, to) in root.links.iter().filter(|(_, to)| !wanted.is_mounted(to)) {
        add_link(&mut overlay_tree, &root.layout.stored_at(from), to)?;
    }
    if let Some(recipe) = &root.recipe {
        let files = recipes::overlay(
            recipe,
            &wanted.base,
            &wanted.name,
            wanted.port,
            if wanted.request_log { RequestLog::On } else { RequestLog::Off },
        )?;
        if let Recipe::Directory(_) = recipe {
            inputs::refuse_secrets_in_overlay(&files, &wanted.secrets)?;
        }
        let mut stored = Tree::default();
        for (path, entry) in files.entries() {
            stored.insert(&root.layout.stored_at(&format!("/{path}"))[1..], entry.clone());
        }
        lay_over(&mut overlay_tree, &stored);
    }
    for file in &wanted.files {
        put(&mut overlay_tree, &file.path, file.mode, file.content.clone(), &file.origin)?;
    }
    Ok(overlay_tree)
}

/// Copies a tree's files over those of another.
pub(crate) fn lay_over(tree: &mut Tree, overlay_tree: &Tree) {
    for (path, entry) in overlay_tree.entries() {
        if entry.node == EntryContent::Directory {
            continue;
        }
        // If a file is in the place of a directory that the overlay needs, the overlay replaces it.
        for (end, _) in path.match_indices('/') {
            let above = &path[..end];
            if !tree.is_directory(above)
                && let Some(blocked) = tree.insertion_path(above)
            {
                tree.remove(&blocked);
            }
        }
        if let Some(at) = tree.insertion_path(path) {
            tree.remove(&at);
            tree.insert(&at, entry.clone());
        }
    }
}

/// Adds or replaces a file in `tree`. `origin` names its source in messages. Fails if another entry
/// blocks the path.
pub(crate) fn put(
    tree: &mut Tree,
    path: &str,
    mode: u32,
    content: Vec<u8>,
    origin: &str,
) -> Result<()> {
    let path = path.trim_start_matches('/');
    let refused =
        || blocked_path_error(&format!("put {origin} at /{path}"), "choose another place");
    let at = tree.insertion_path(path).ok_or_else(refused)?;
    let mut id = IdHasher::new(mode);
    id.update(&content);
    let modified = modified(&id.finish());
    let node = EntryContent::File(content.into());
    tree.remove(&at);
    tree.insert(&at, Entry { mode, owner: (0, 0), modified, node, origin: origin.to_owned() });
    Ok(())
}

/// Creates a link between two paths of a root.
fn add_link(tree: &mut Tree, from: &str, to: &str) -> Result<()> {
    let refused = || blocked_path_error(&format!("make the link {from}"), "correct `links`");
    let at = tree.insertion_path(from.trim_start_matches('/')).ok_or_else(refused)?;
    tree.remove(&at);
    tree.symlink(&at, to, "links");
    Ok(())
}

fn blocked_path_error(what: &str, next: &str) -> Error {
    let why = "a file stands where a directory is needed";
    Error::new(format!("cannot {what}")).because(why).next(next)
}

/// Creates the mount points for the node's program, which runs resource agents, under all its
/// names. Checks the agent if it is a plain script.
fn prepare_agent(
    tree: &mut Tree,
    agent: &Agent,
    service: &str,
    progress: &mut dyn Progress,
) -> Result<()> {
    put(tree, AGENT_RUNNER, 0o755, Vec::new(), OWN_PROGRAM_ORIGIN)?;
    for name in Agent::SCORE {
        // The link replaces Pacemaker's own program of this name.
        add_link(tree, name, AGENT_RUNNER)?;
    }
    if matches!(agent.provider, Provider::Ocf(_)) {
        return Ok(());
    }
    let program = agent.program();
    script::require_status_action(tree, &program)?;
    let lacks = script::missing_files(tree, &program).into_iter().collect::<Vec<_>>().join(", ");
    if !lacks.is_empty() {
        progress.note(&format!("{program} names what the root of {service} lacks: {lacks}; what it needs goes into `keep`"));
    }
    Ok(())
}

/// Creates a mount point. The node resolves links from its own root, not from the service's, so the
/// path must not contain any.
fn create_mount_point(tree: &mut Tree, place: &str) -> Result<()> {
    let path = place.trim_start_matches('/');
    let (why, next) = match tree.resolve(path).map(|found| found.path) {
        Some(there) if there != path => {
            let next = format!("write \"/{there}\" in `writable` instead");
            (format!("it is a link to /{there}"), next)
        }
        Some(_) if tree.is_directory(path) => return Ok(()),
        Some(_) => ("it is a file".into(), "name its directory".into()),
        None if tree.insertion_path(path).as_deref() == Some(path) && tree.get(path).is_none() => {
            tree.directory(path, 0o755);
            return Ok(());
        }
        None => {
            let next = "write the path without links".into();
            ("a link on the way leads elsewhere".into(), next)
        }
    };
    let refused = Error::new(format!("cannot make {place} a mount point"));
    Err(refused.because(why).next(next))
}

/// Creates a mount point that a service can do without, unless a file or link is in its way.
fn try_create_mount_point(tree: &mut Tree, place: &str) {
    let _ = create_mount_point(tree, place);
}

/// The node mounts its own program over this file.
const OWN_PROGRAM_ORIGIN: &str = "the node's own program";

/// The programs that run beside a service, each with its key in the cluster file.
fn auxiliary_programs<'a>(root: &'a Root, probe: &'a ProbeKind) -> Vec<(&'static str, &'a str)> {
    let command = match probe {
        ProbeKind::Exec(command) => command.first(),
        _ => None,
    };
    let all = [
        ("before_start", root.before_start.first()),
        ("before_stop", root.before_stop.first()),
        ("command", command),
    ];
    let named = |(key, path): (_, Option<&'a String>)| Some((key, path?.as_str()));
    all.into_iter().filter_map(named).collect()
}

/// Whether a program exists and is executable; otherwise the reason.
fn check_executable(tree: &Tree, path: &str) -> Result<(), &'static str> {
    let Some((_, entry)) = tree.find(path) else {
        return Err("it is not in the root");
    };
    match entry.node {
        EntryContent::File(_) if entry.mode & 0o111 != 0 => Ok(()),
        EntryContent::File(_) => Err("it is not executable"),
        _ => Err("it is not a file"),
    }
}

/// Checks the started program and its working directory. The node creates one below `on_volume`.
fn check_startable(tree: &Tree, launch: &ResolvedStart, on_volume: &[&String]) -> Result<()> {
    let command = &launch.command;
    let is = |kind: &Provider| command.starts_with(&format!("{}/", kind.directory()));
    let next = if command.starts_with(Agent::ROOT) {
        "correct `ocf`, or add what has that agent: of Debian's packages resource-agents or pacemaker-resource-agents"
    } else if is(&Provider::Lsb) {
        "correct `lsb`, or add the package that has that script to `debian`"
    } else if is(&Provider::ResourceD) {
        "correct `resource_d`, or bring the script by `files`, with files_at = \"/etc/ha.d/resource.d\""
    } else {
        "correct `command`; it is a path in the service's root"
    };
    let refused = |why: &str| Error::new(format!("cannot start {command}")).because(why);
    check_executable(tree, command).map_err(|why| refused(why).next(next))?;
    let directory = &launch.directory;
    let is_created = on_volume.iter().any(|path| Path::new(directory).starts_with(path));
    if directory == "/" || is_created || tree.is_directory(directory) {
        return Ok(());
    }
    Err(Error::new(format!("cannot start {command} in {directory}"))
        .because("the root has no such directory")
        .next("correct `directory`"))
}

/// A root with a merged `/usr`, as in Debian since version 12. Packages and programs may use either
/// path for the same file.
pub(crate) fn merged_usr_root() -> Tree {
    let mut tree = Tree::default();
    for name in ["bin", "lib", "lib64", "sbin"] {
        tree.directory(&format!("usr/{name}"), 0o755);
        tree.symlink(name, &format!("usr/{name}"), "layout");
    }
    tree
}

#[cfg(test)]
mod tests;
