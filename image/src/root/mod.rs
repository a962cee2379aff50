//! Builds a service's root directory, and finds out how to start the service in it.
//!
//! Order: the origin ([`debian`], [`oci`], `host`), then links, the recipe's overlay and the
//! service's files, where later ones replace earlier ones. Last, the mount points for the node. The
//! started program must exist in the result. Equal inputs give equal trees.

mod closure;
pub mod debian;
pub mod elf;
pub(crate) mod host;
mod identity;
pub mod oci;
pub mod postgresql;
mod recipes;
mod script;
pub mod unpack;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kodo_config::cluster::{
    Agent, Cluster, Member, Origin, ProbeKind, Provider, Root, ServiceKind, Volume,
};
use kodo_config::start::{Launch, Start};

use crate::apt::Repository;
use crate::archive::{Node, Tree};
use crate::error::{Error, Result};
use crate::file::{File, add_directory, placed};
use crate::progress::Progress;
use crate::served;
use crate::source::{Source, SourceKind};

/// A service with a root, as requested.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Its name.
    pub name: String,
    /// Its TCP port, which overlays refer to.
    pub port: u16,
    /// The root's description in the cluster file and its recipe.
    pub root: Root,
    /// Its health check.
    pub probe: ProbeKind,
    /// Its `files`, as written in the cluster file.
    pub files: Option<String>,
    /// Files that are made from the cluster file.
    pub(crate) generated: Vec<File>,
    /// Where it sees the volume of its group, if there is one.
    pub volume: Option<String>,
    /// The cluster file's directory.
    pub base: PathBuf,
}

/// A complete root.
#[derive(Clone, Debug)]
pub struct Built {
    /// The service's name.
    pub name: String,
    /// Its files.
    pub tree: Tree,
    /// Start settings that the image must store.
    pub start: Start,
    /// How it is started.
    pub launch: Launch,
    /// The sources of its files, except the operator's own files.
    pub sources: Vec<Source>,
}

/// The services of a cluster that have a root. `base` is the cluster file's directory.
pub fn wanted(cluster: &Cluster, base: &Path) -> Result<Vec<Wanted>> {
    let mut all = Vec::new();
    for (at, service) in cluster.services.iter().enumerate() {
        let ServiceKind::Root(root) = &service.kind else { continue };
        let mut generated = Vec::from_iter(served::resolver(cluster));
        let mut files = service.files.as_ref().map(|files| files.get_ref().clone());
        if let Some(at) = root.files_at.as_ref().filter(|_| service.proxies_of.is_some()) {
            generated.extend(served::local());
            let made = served::files(cluster, service, base)?.unwrap_or_default();
            generated.extend(placed(made, &files.take().unwrap_or_default(), at));
        }
        all.push(Wanted {
            volume: volume(cluster, at).map(|volume| volume.mount.clone()),
            name: service.name.clone(),
            port: service.port,
            root: (**root).clone(),
            probe: service.probe.kind.clone(),
            files,
            generated,
            base: base.to_owned(),
        });
    }
    Ok(all)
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
    wanted: &Wanted,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Built> {
    let of_service = |error: Error| error.within(&format!("service {}", wanted.name));
    unnamed(wanted, repository, progress).map_err(of_service)
}

/// Builds the root; errors do not name the service.
fn unnamed(wanted: &Wanted, repository: &Repository, progress: &mut dyn Progress) -> Result<Built> {
    let root = &wanted.root;
    let over = overlay(wanted)?;
    let beside = beside(root, &wanted.probe);
    let mut keep = root.keep.clone();
    let brought = beside.iter().filter(|(_, path)| over.find(path).is_none());
    keep.extend(brought.map(|(_, path)| (*path).to_owned()));
    let mut start = Start::default();
    let (mut tree, sources) = match root.origin.get_ref() {
        Origin::Debian(packages) => {
            let keep = Patterns::new(&keep)?;
            let asked = debian::Wanted {
                packages,
                keep: &keep,
                command: root.command.as_deref().unwrap_or_default(),
                overlay: &over,
            };
            debian::root(&asked, repository, progress)?
        }
        Origin::Program(program) => {
            progress.begin(&format!("gather what {program} needs"), None);
            let (tree, command, mut sources) =
                host::root(&wanted.base.join(program), program, &keep)?;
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
        Origin::Oci(file) => {
            let (tree, known, source) = container(&wanted.base.join(file), file, progress)?;
            start = known;
            (tree, vec![source])
        }
    };
    lay_over(&mut tree, &over);
    add_hosts(&mut tree)?;
    if let Some(agent) = &root.agent {
        prepare(&mut tree, agent, &wanted.name, progress)?;
    }
    put(&mut tree, Root::STARTER, 0o755, Vec::new(), OWN_PROGRAM)?;
    let writable = root.writable.iter().map(String::as_str);
    let places = ["/dev", "/proc"].into_iter().chain(wanted.volume.as_deref());
    for place in places.chain(writable) {
        mount_point(&mut tree, place)?;
    }
    if let Some(user) = &root.user {
        let identity = identity::of_file(&tree, user).map_err(|why| {
            Error::new("cannot use `user`")
                .because(why)
                .next("write a number, or put an etc/passwd with that user into the service's `files` or a recipe's overlay")
        })?;
        start.identity = Some(identity);
    }
    let launch = root.launch(&start).map_err(|why| {
        let refused = Error::new("cannot start it").because(why);
        refused.next("add `command` to the service")
    })?;
    startable(&tree, &launch)?;
    for (word, path) in beside {
        executable(&tree, path).map_err(|why| {
            let refused = Error::new(format!("cannot run {path} for `{word}`")).because(why);
            refused.next(format!("correct `{word}`; it is a path in the service's root"))
        })?;
    }
    Ok(Built { name: wanted.name.clone(), tree, start, launch, sources })
}

/// Lets the name `localhost` resolve, unless the root has its own `/etc/hosts`.
fn add_hosts(tree: &mut Tree) -> Result<()> {
    const HOSTS: &[u8] = b"127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";
    // Container engines leave an empty file where they mount their own.
    let has_own = match tree.get("etc/hosts").map(|entry| &entry.node) {
        Some(Node::File(own)) => !own.trim_ascii().is_empty(),
        // A link may lead to a file that is written at the start.
        other => other.is_some(),
    };
    if has_own {
        return Ok(());
    }
    put(tree, "etc/hosts", 0o644, HOSTS.to_vec(), "the name localhost")
}

/// The files on top of the origin: links, the recipe's overlay, the service's own files.
fn overlay(wanted: &Wanted) -> Result<Tree> {
    let root = &wanted.root;
    let mut over = Tree::default();
    for file in &wanted.generated {
        put(&mut over, &file.path, file.mode, file.content.clone(), &file.origin)?;
    }
    for (from, to) in &root.links {
        link(&mut over, from, to)?;
    }
    if let Some(recipe) = &root.recipe {
        let files = recipes::overlay(recipe, &wanted.base, &wanted.name, wanted.port)?;
        lay_over(&mut over, &files);
    }
    if let (Some(directory), Some(at)) = (&wanted.files, &root.files_at) {
        let mut files = Vec::new();
        add_directory(&wanted.base.join(directory), directory, at, &mut files)?;
        for file in files {
            put(&mut over, &file.path, file.mode, file.content, &file.origin)?;
        }
    }
    Ok(over)
}

fn container(
    path: &Path,
    shown: &str,
    progress: &mut dyn Progress,
) -> Result<(Tree, Start, Source)> {
    let refuse = |why: &dyn std::fmt::Display| Error::file("use the container image", path, why);
    let file = std::fs::File::open(path).map_err(|error| {
        refuse(&error).next("correct `oci`; it is relative to the cluster file")
    })?;
    progress.begin(&format!("unpack {shown}"), None);
    let step = |layer: usize, layers: usize| progress.item(&format!("layer {layer} of {layers}"));
    let image = oci::read(&mut std::io::BufReader::new(file), step).map_err(|fault| {
        refuse(&fault).next("save it again: `podman save`, `docker save` and `skopeo copy … oci-archive:FILE` write what is read here")
    })?;
    progress.end(&crate::report::size(image.tree.size()));
    let oci::Image { tree, run, .. } = image;
    let mut command: Vec<String> = run.entrypoint.unwrap_or_default();
    let mut arguments = run.cmd.unwrap_or_default();
    if command.is_empty() && !arguments.is_empty() {
        command.push(arguments.remove(0));
    }
    let pairs = run.env.unwrap_or_default();
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut start = Start {
        entrypoint: command,
        arguments,
        environment: pairs.collect(),
        directory: run.working_dir.filter(|directory| !directory.is_empty()),
        identity: None,
    };
    if let Some(first) = start.entrypoint.first_mut() {
        let path = start.environment.get("PATH");
        let path = path.map_or(kodo_config::start::PATH, String::as_str);
        let directory = start.directory.as_deref().unwrap_or("/");
        if let Some(found) = looked_up(&tree, first, path, directory) {
            *first = found;
        }
    }
    let user = run.user.unwrap_or_default();
    start.identity = identity::of_image(&tree, &user)
        .map_err(|why| refuse(&why).next("name another `user` in the cluster file"))?;
    if start.identity.is_none() {
        let why = "would run as root; it gets a user of its own instead";
        progress.note(&format!("{shown} {why}"));
    }
    let source = Source {
        name: image.name.unwrap_or_else(|| shown.to_owned()),
        sha256: image.digest.strip_prefix("sha256:").map(str::to_owned),
        version: Some(image.digest),
        kind: SourceKind::Oci,
    };
    Ok((tree, start, source))
}

/// The absolute path of a command, found as a shell would find it.
fn looked_up(tree: &Tree, command: &str, path: &str, directory: &str) -> Option<String> {
    if command.starts_with('/') {
        return Some(command.to_owned());
    }
    let at = |place: &str| format!("{}/{command}", place.trim_end_matches('/'));
    let is_there = |path: &String| tree.content(path).is_some();
    match command.contains('/') {
        true => Some(at(directory)).filter(is_there),
        false => path.split(':').map(at).find(is_there),
    }
}

/// Copies a tree's files over those of another.
pub(crate) fn lay_over(tree: &mut Tree, over: &Tree) {
    for (path, entry) in over.entries() {
        if entry.node == Node::Directory {
            continue;
        }
        // If a file is in the place of a directory that the overlay needs, the overlay replaces it.
        for (end, _) in path.match_indices('/') {
            let above = &path[..end];
            if !tree.is_directory(above)
                && let Some(blocked) = tree.settle(above)
            {
                tree.remove(&blocked);
            }
        }
        if let Some(at) = tree.settle(path) {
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
    let refused = || blocked(&format!("put {origin} at /{path}"), "choose another place");
    let at = tree.settle(path).ok_or_else(refused)?;
    tree.file(&at, mode, content, origin);
    Ok(())
}

/// Creates a link between two paths of a root.
fn link(tree: &mut Tree, from: &str, to: &str) -> Result<()> {
    let refused = || blocked(&format!("make the link {from}"), "correct `links`");
    let at = tree.settle(from.trim_start_matches('/'));
    tree.symlink(&at.ok_or_else(refused)?, to, "links");
    Ok(())
}

fn blocked(what: &str, next: &str) -> Error {
    let why = "a file stands where a directory is needed";
    Error::new(format!("cannot {what}")).because(why).next(next)
}

/// Creates the mount points for the node's program, which runs resource agents, under all its
/// names. Checks the agent if it is a plain script.
fn prepare(
    tree: &mut Tree,
    agent: &Agent,
    service: &str,
    progress: &mut dyn Progress,
) -> Result<()> {
    put(tree, Agent::RUNNER, 0o755, Vec::new(), OWN_PROGRAM)?;
    for name in Agent::SCORE {
        // A package's file here belongs to the real Pacemaker, which is not used.
        if let Some(at) = tree.settle(name.trim_start_matches('/')) {
            tree.remove(&at);
        }
        link(tree, name, Agent::RUNNER)?;
    }
    if matches!(agent.provider, Provider::Ocf(_)) {
        return Ok(());
    }
    let program = agent.program();
    script::answers(tree, &program)?;
    let lacks = Vec::from_iter(script::lacks(tree, &program)).join(", ");
    if !lacks.is_empty() {
        progress.note(&format!("{program} names what the root of {service} lacks: {lacks}; what it needs goes into `keep`"));
    }
    Ok(())
}

/// Creates a mount point. The node resolves links from its own root, not from the service's, so the
/// path must not contain any.
fn mount_point(tree: &mut Tree, place: &str) -> Result<()> {
    let path = place.trim_start_matches('/');
    let (why, next) = match tree.resolve(path).map(|found| found.path) {
        Some(there) if there != path => {
            let next = format!("write \"/{there}\" in `writable` instead");
            (format!("it is a link to /{there}"), next)
        }
        Some(_) if tree.is_directory(path) => return Ok(()),
        Some(_) => ("it is a file".into(), "name its directory".into()),
        None if tree.settle(path).as_deref() == Some(path) && tree.get(path).is_none() => {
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

/// The node mounts its own program over this file.
const OWN_PROGRAM: &str = "the node's own program";

/// The programs that run beside a service, each with its key in the cluster file.
fn beside<'a>(root: &'a Root, probe: &'a ProbeKind) -> Vec<(&'static str, &'a str)> {
    let command = match probe {
        ProbeKind::Exec(command) => command.first(),
        _ => None,
    };
    let all = [
        ("before_start", root.before_start.first()),
        ("before_stop", root.before_stop.first()),
        ("command", command),
    ];
    let named = |(word, path): (_, Option<&'a String>)| Some((word, path?.as_str()));
    all.into_iter().filter_map(named).collect()
}

/// Whether a program exists and is executable; otherwise the reason.
fn executable(tree: &Tree, path: &str) -> Result<(), &'static str> {
    let Some((_, entry)) = tree.find(path) else {
        return Err("it is not in the root");
    };
    match entry.node {
        Node::File(_) if entry.mode & 0o111 != 0 => Ok(()),
        Node::File(_) => Err("it is not executable"),
        _ => Err("it is no file"),
    }
}

/// Checks that the started program exists and is executable.
fn startable(tree: &Tree, launch: &Launch) -> Result<()> {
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
    executable(tree, command).map_err(|why| refused(why).next(next))?;
    let directory = &launch.directory;
    if directory == "/" || tree.is_directory(directory) {
        return Ok(());
    }
    Err(Error::new(format!("cannot start {command} in {directory}"))
        .because("the root has no such directory")
        .next("correct `directory`"))
}

/// A root with a merged `/usr`, as in Debian since version 12. Packages and programs may use either
/// path for the same file.
pub(crate) fn merged() -> Tree {
    let mut tree = Tree::default();
    for name in ["bin", "lib", "lib64", "sbin"] {
        tree.directory(&format!("usr/{name}"), 0o755);
        tree.symlink(name, &format!("usr/{name}"), "layout");
    }
    tree
}

/// Patterns of kept files.
#[derive(Debug)]
pub struct Patterns(Vec<(String, glob::Pattern)>);

impl Patterns {
    /// Parses them.
    pub fn new(texts: &[String]) -> Result<Self> {
        let read = |text: &String| {
            let pattern = glob::Pattern::new(text).map_err(|error| {
                let refused = Error::new(format!("cannot keep {text}")).because(error);
                refused.next("correct `keep`")
            })?;
            Ok((text.clone(), pattern))
        };
        texts.iter().map(read).collect::<Result<_>>().map(Self)
    }

    /// Paths of matching files and links, and the patterns without a match. The plain path of a
    /// directory stands for everything in it.
    pub fn matches(&self, tree: &Tree) -> (BTreeSet<String>, Vec<String>) {
        const OPTIONS: glob::MatchOptions = glob::MatchOptions {
            case_sensitive: true,
            require_literal_separator: true,
            require_literal_leading_dot: false,
        };
        let (mut kept, mut unmatched) = (BTreeSet::new(), Vec::new());
        let node = |path: &String| tree.get(path).map(|entry| &entry.node);
        let is_leaf = |path: &String| node(path).is_some_and(|node| *node != Node::Directory);
        let is_file = |path: &String| matches!(node(path), Some(Node::File(_)));
        for (text, pattern) in &self.0 {
            let mut found: Vec<String> = match tree.resolve(text) {
                Some(mut found) => {
                    let below = tree.below(&found.path);
                    found.links.push(found.path);
                    found.links.extend(below);
                    found.links
                }
                None => {
                    let paths = tree.entries().map(|(path, _)| path.to_owned());
                    // Files below /bin, /lib or /sbin are really below /usr.
                    let matched = |path: &String| {
                        let full = format!("/{path}");
                        let short = full.strip_prefix("/usr");
                        let short = short.filter(|rest| tree.resolve(rest).is_some());
                        let is = |path: &str| pattern.matches_with(path, OPTIONS);
                        is(&full) || short.is_some_and(is)
                    };
                    paths.filter(matched).collect()
                }
            };
            found.retain(is_leaf);
            if !found.iter().any(is_file) {
                unmatched.push(text.clone());
            }
            kept.extend(found);
        }
        (kept, unmatched)
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
