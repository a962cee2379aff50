//! Commands that need no cluster: check a cluster file, explain its timing, simulate it,
//! create secrets.
//!
//! Owns the output and the files that it writes; `kodo_config` checks cluster files. Talks to no
//! node. Never overwrites a key, because the old one may be the only way to talk to a running
//! cluster.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use itertools::Itertools as _;
use kodo_api::Status;
use kodo_config::cluster::Origin;
use kodo_config::report::{Style, load, load_with, summary};
use kodo_config::{Cluster, FileKind, Severity, explain, secrets, text, words};

pub(crate) use kodo_sys::machine::random;

use crate::exit::Error;
use crate::simulate::{self, Simulate};
use crate::terminal::say;

/// Random bytes of a token: 160 bits, 40 characters to copy.
pub(crate) const TOKEN_BYTES: usize = 20;
/// Only the owner can read and write the file.
pub(crate) const SECRET_MODE: u32 = 0o600;

/// `kodo check FILE`: prints the errors, or the remarks and one line about the file.
pub(crate) fn check(path: &Path) -> Result<(), Error> {
    let (cluster, remarks) = load_with_remarks(path)?;
    say(&remarks);
    say(&crate::apply::check_published(path, &cluster).map_err(Error::Refused)?);
    say(&crate::secret_files::warn_of_readable(path, &cluster));
    crate::certificates::check(&cluster, path).map_err(Error::Refused)?;
    say(&warnings_of_haproxy_files(path, &cluster));
    say(&warning_of_placeholders(path));
    say(&ends_of_support(&cluster));
    say(&format!("{}; file {:016x}\n", verdict(path, &cluster), cluster.file_hash()));
    Ok(())
}

/// `kodo check --without-secrets FILE`: as [`check`], and lists the files that it did not read.
pub(crate) fn check_without_secrets(path: &Path) -> Result<(), Error> {
    let (cluster, remarks, mut unread) = load_without_secrets(path)?;
    say(&remarks);
    say(&warnings_of_haproxy_files(path, &cluster));
    say(&warning_of_placeholders(path));
    say(&ends_of_support(&cluster));
    unread.extend(cluster.proxies.iter().flat_map(|proxy| proxy.certificates.clone()));
    if !unread.is_empty() {
        say(&format!("Not read: {}.\n", unread.iter().join(", ")));
    }
    say(
        "Not checked: whatever depends on the secrets, and whether a service's `files` would publish one.\n",
    );
    say(&format!("{}; without its secrets\n", verdict(path, &cluster)));
    Ok(())
}

/// Reads a cluster file with stand-ins for its secrets. Also returns its remarks, and the names of
/// the secret files.
pub(crate) fn load_without_secrets(
    path: &Path,
) -> Result<(Cluster, String, BTreeSet<String>), Error> {
    let unread = RefCell::new(BTreeSet::new());
    let loader = |secret, name: &str| {
        if secret == FileKind::Recipe {
            return secrets::beside(path)(secret, name);
        }
        unread.borrow_mut().insert(name.to_owned());
        secrets::stand_in(secret, name)
    };
    let (cluster, remarks) =
        load_with(path, style(io::stdout().is_terminal()), &loader).map_err(Error::Drawn)?;
    Ok((cluster, remarks, unread.take()))
}

/// One warning for each line in the services' own `haproxy.cfg` files that is unsuitable for a
/// node.
fn warnings_of_haproxy_files(path: &Path, cluster: &Cluster) -> String {
    let mut warnings = Vec::new();
    for directory in cluster.services.iter().filter_map(|service| service.files.as_ref()) {
        for file in ["haproxy.cfg", "etc/haproxy/haproxy.cfg"]
            .map(|name| path.with_file_name(directory.get_ref()).join(name))
        {
            for (line, why) in
                kodo_import::unfit_haproxy_lines(&text::read(&file).unwrap_or_default())
            {
                warnings.push(format!("{}:{line}: warning: {why}\n", file.display()));
            }
        }
    }
    warnings.concat()
}

/// A warning that lists the lines whose comment still marks a placeholder.
fn warning_of_placeholders(path: &Path) -> String {
    let text = text::read(path).unwrap_or_default();
    let marked = (1..).zip(text.lines()).filter(|(_, line)| line.contains("# REPLACE"));
    match marked.map(|(number, _)| number).join(", ") {
        none if none.is_empty() => none,
        lines => format!(
            "{}: warning: these lines are still marked REPLACE: {lines}\n  try: enter your own values, and remove the marks\n",
            path.display()
        ),
    }
}

/// A note for the suite, and for each database, whose support has ended or ends soon.
fn ends_of_support(cluster: &Cluster) -> String {
    let suite = cluster.image.suite.unwrap_or_default().end_of_support().map(str::to_owned);
    let databases = cluster.services.iter().filter_map(|service| {
        let Origin::Debian(packages) = service.kind.root()?.origin.get_ref() else { return None };
        let note = kodo_image::root::postgresql::end_of_support(packages)?;
        Some(format!("service {}: {note}", service.name))
    });
    suite.into_iter().chain(databases).map(|note| format!("note: {note}\n\n")).collect()
}

/// `kodo explain timing FILE`: prints every bound and where it comes from.
pub(crate) fn explain_timing(path: &Path) -> Result<(), Error> {
    say(&explain::timing(&load_with_remarks(path)?.0));
    Ok(())
}

/// `kodo simulate FILE`: prints the cluster's reaction to each event. With a `status`, begins with
/// the running cluster.
pub(crate) fn simulate(asked: &Simulate, status: Option<&Status>) -> Result<(), Error> {
    let (file, _) = load_with_remarks(&asked.file)?;
    let style = style(io::stdout().is_terminal());
    let cluster = |path: &Path| load(path, style).map(|(cluster, _)| cluster);
    say(&simulate::render_prediction(&file, status, asked, &cluster).map_err(Error::Refused)?);
    Ok(())
}

/// Reads a cluster file for `kodo apply`. The error shows the wrong lines.
pub(crate) fn loaded(path: &Path) -> Result<Cluster, String> {
    load(path, style(io::stderr().is_terminal())).map(|(cluster, _)| cluster)
}

/// The warnings about a file, one line each.
pub(crate) fn warnings(path: &Path, cluster: &Cluster) -> String {
    let warnings = cluster.notes.iter().filter(|note| note.severity == Severity::Warning);
    let lines =
        warnings.filter_map(|warning| Some(format!("{}\n", warning.to_string().lines().next()?)));
    match String::from_iter(lines) {
        none if none.is_empty() => none,
        lines => format!("{lines}`kodo check {}` explains each warning.\n", path.display()),
    }
}

/// `kodo keygen FILE`: writes a new cluster key to a file that does not exist yet.
pub(crate) fn keygen(path: &Path) -> Result<(), Error> {
    let written = random::<32>().and_then(|key| create(path, &format!("{}\n", secrets::hex(&key))));
    let path = path.display();
    written.map_err(|error| {
        Error::Refused(match error.kind() {
            io::ErrorKind::AlreadyExists => format!(
                "{path} exists and was not overwritten: it may be the key of a running \
                 cluster.\nName another file, or move {path} away first."
            ),
            _ => format!("no key was written to {path}: {error}"),
        })
    })?;
    say(&format!(
        "Wrote a new key to {path}. Set in `[cluster]`, or for a witness's key in `[witness]`:\n\n    key_file = \"{path}\"\n\nThe path is relative to the cluster file. All nodes need images with the same key; use `kodo apply` to change the key of running nodes.\n"
    ));
    Ok(())
}

/// `kodo keygen --token NAME [FILE]`: creates an operator's token and shows it once. Appends its
/// hash to the tokens file, or prints it as a table for the cluster file.
pub(crate) fn keygen_token(name: &str, viewer: bool, file: Option<&Path>) -> Result<(), Error> {
    let made = make_token(name, viewer, file);
    say(&made.map_err(|why| Error::Refused(format!("no token was created: {why}")))?);
    Ok(())
}

fn make_token(name: &str, viewer: bool, file: Option<&Path>) -> Result<String, String> {
    let token = random::<TOKEN_BYTES>().map_err(|error| error.to_string())?;
    let token = secrets::hex(&token);
    let (word, key) = if viewer { (" viewer", "    role = \"viewer\"\n") } else { ("", "") };
    let line = format!("{}{word}\n", secrets::token_line(name, &token).trim_end());
    // The same parser as on a node checks the name.
    secrets::parse_tokens(&line)?;
    let shown = if let Some(file) = file {
        add_line(file, &line)?;
        let file = file.display();
        format!(
            "Added {name} to {file}. The token is shown only once:\n\n    {token}\n\nSet in `[admin]` of the cluster file: tokens_file = \"{file}\"\n"
        )
    } else {
        let hash = secrets::hex(&secrets::sha256(&token));
        format!(
            "The token of {name} is shown only once:\n\n    {token}\n\nAdd to the cluster file, below `[admin]`:\n\n    [[admin.token]]\n    name = \"{name}\"\n    sha256 = \"{hash}\"\n{key}"
        )
    };
    let when = "Nodes accept the token after `kodo apply`, or with an image built from that file.";
    Ok(format!("{shown}\n{when}\n"))
}

/// Appends a line to a tokens file, if the result is still a valid one.
fn add_line(file: &Path, line: &str) -> Result<(), String> {
    let place = |error: io::Error| format!("{}: {error}", file.display());
    let bytes = match std::fs::read(file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(place(error)),
    };
    let mut text =
        text::decode(bytes.clone()).map_err(|why| format!("{}: {why}", file.display()))?;
    let gap = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    text.push_str(gap);
    text.push_str(line);
    secrets::parse_tokens(&text).map_err(|why| format!("{}: {why}", file.display()))?;
    let mut open =
        OpenOptions::new().append(true).create(true).mode(SECRET_MODE).open(file).map_err(place)?;
    open.write_all(&text::encode_like(&bytes, &format!("{gap}{line}"))).map_err(place)
}

/// Loads a cluster file. Returns the cluster, and the remarks on it formatted for standard output.
pub(crate) fn load_with_remarks(path: &Path) -> Result<(Cluster, String), Error> {
    load(path, style(io::stdout().is_terminal())).map_err(Error::Drawn)
}

/// One line about an accepted file.
fn verdict(path: &Path, cluster: &Cluster) -> String {
    let nodes: Vec<&str> = cluster.nodes.iter().map(|node| &*node.name).collect();
    let paths = cluster.paths.iter().map(|path| &path.name).join(", ");
    let groups = cluster.groups.iter().map(|group| &group.name).join(", ");
    let remarks = match summary(&cluster.notes) {
        none if none.is_empty() => String::new(),
        some => format!(", with {some}"),
    };
    format!(
        "{} is accepted{remarks}: cluster {}, nodes {}, heartbeats on {}, groups {}",
        path.display(),
        cluster.name,
        words::and(&nodes),
        paths,
        if groups.is_empty() { "none" } else { &groups },
    )
}

fn style(terminal: bool) -> Style {
    let colours = terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    if colours { Style::Terminal } else { Style::Plain }
}

/// Creates a file that only its owner can read.
pub(crate) fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(SECRET_MODE).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    fn scratch(name: &str) -> PathBuf {
        let directory =
            std::env::temp_dir().join(format!("kodo-offline-{}-{name}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        directory
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_key_is_fresh_private_and_never_overwritten() {
        let directory = scratch("key");
        let (one, two) = (directory.join("one.key"), directory.join("two.key"));
        assert!(keygen(&one).is_ok() && keygen(&two).is_ok());
        assert_eq!(mode(&one), SECRET_MODE);
        let (first, second) =
            (fs::read_to_string(&one).unwrap(), fs::read_to_string(&two).unwrap());
        assert_ne!(first, second);
        assert_eq!(secrets::parse_keys(&first).unwrap().len(), 1);
        assert!(matches!(keygen(&one), Err(Error::Refused(_))));
        assert_eq!(fs::read_to_string(&one).unwrap(), first);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_token_is_shown_once_and_kept_as_a_hash() {
        let directory = scratch("token");
        let file = directory.join("operators.tokens");
        let shown = make_token("ada", false, Some(&file)).unwrap();
        fs::write(&file, fs::read_to_string(&file).unwrap().trim_end()).unwrap();
        make_token("bob", false, Some(&file)).unwrap();
        let kept = fs::read_to_string(&file).unwrap();
        let tokens = secrets::parse_tokens(&kept).unwrap();
        let token = shown.lines().find(|line| line.starts_with("    ")).unwrap().trim();
        assert_eq!(tokens[0].sha256, secrets::sha256(token));
        assert_eq!((tokens.len(), tokens[1].name.as_str()), (2, "bob"));
        assert!(!kept.contains(token));
        assert!(make_token("ada", false, Some(&file)).unwrap_err().contains("already"));
        assert_eq!(fs::read_to_string(&file).unwrap(), kept);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_token_can_go_into_the_cluster_file() {
        let shown = make_token("ada", false, None).unwrap();
        assert!(shown.contains("[[admin.token]]\n    name = \"ada\"\n    sha256 = \""));
        assert!(make_token("a b", false, None).is_err());
    }

    #[test]
    fn the_example_is_accepted_and_explained() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/examples/web.toml");
        assert!(check(&path).is_ok() && explain_timing(&path).is_ok());
        let (cluster, _) = load(&path, Style::Plain).unwrap();
        let line = verdict(&path, &cluster);
        assert!(
            line.contains(
                "is accepted, with 2 warnings and 2 notes: cluster web, nodes node1 and node2"
            ),
            "{line}"
        );
        assert!(check(Path::new("no-such-file.toml")).is_err());
    }
}
