//! Package lists: kodo's own for a suite, in the cache, or those of the host. The own lists use the
//! host's settings for proxies and credentials, but not its sources, pins and hooks.

use super::mirrors::{self, Mirrors};
use super::{Package, Packages, apt_command, run};
use crate::cache::{Cache, make_directory, write};
use crate::error::{Error, Result};
use kodo_config::cluster::Suite;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

/// The file whose time is that of the last complete update.
const UPDATE_STAMP: &str = "updated";
const SETTINGS: &str = "apt.conf";

/// The package lists that apt is asked about: the host's, or kodo's own for one suite.
#[derive(Clone, Debug)]
pub(super) enum Lists {
    Host,
    Own { suite: Suite, directory: PathBuf },
}

impl Lists {
    /// The own lists of a suite. They may be empty.
    pub(super) fn own(suite: Suite, cache: &Cache) -> Result<Self> {
        let directory = cache.directory(&format!("lists-1/{suite}"))?;
        make_directory(&directory.join("lists/partial"))?;
        Ok(Self::Own { suite, directory })
    }

    /// Time since the last update of own lists. `None` if there was none.
    pub(super) fn age(&self) -> Option<Duration> {
        let Self::Own { directory, .. } = self else { return None };
        let updated = std::fs::metadata(directory.join(UPDATE_STAMP)).ok()?.modified().ok()?;
        // A time in the future says nothing about the age.
        Some(updated.elapsed().unwrap_or(Duration::MAX))
    }

    /// Fetches own lists. apt verifies their signatures.
    pub(super) fn update(&self, mirrors: &Mirrors) -> Result<()> {
        let Self::Own { suite, directory } = self else { return Ok(()) };
        let _lock = self.lock()?;
        let Mirrors { main, security, trust } = mirrors;
        let sources = [(main, ""), (main, "-updates"), (security, "-security")].map(|(uri, part)| {
            format!("deb [arch=amd64 target=Packages {trust}] {uri} {suite}{part} main non-free-firmware\n")
        });
        write(&directory.join("sources.list"), sources.concat().as_bytes())?;
        let cleared = ["Update::Pre-Invoke", "Update::Post-Invoke", "Update::Post-Invoke-Success"];
        let cleared = cleared.map(|hook| format!("#clear APT::{hook};\n")).concat();
        let settings = cleared + "#clear APT::Default-Release;\n#clear APT::Architectures;\n";
        write(&directory.join(SETTINGS), settings.as_bytes())?;
        let mut update = self.apt_command("apt-get");
        // By default apt exits with 0 if a mirror cannot be reached.
        update.args(["-qq", "-o", "APT::Update::Error-Mode=any", "update"]);
        let output = run(&mut update)?;
        if !output.status.success() {
            return Err(Error::new(format!("cannot fetch the package lists of {suite}"))
                .because(String::from_utf8_lossy(&output.stderr))
                .next(mirrors::ADVICE));
        }
        write(&directory.join(UPDATE_STAMP), b"\n")
    }

    /// Keeps other builds from changing own lists, until the result is dropped.
    fn lock(&self) -> Result<Option<File>> {
        let Self::Own { directory, .. } = self else { return Ok(None) };
        let lock = || File::open(directory).and_then(|file| file.lock().map(|()| Some(file)));
        lock().map_err(|error| Error::file("lock", directory, &error))
    }

    /// A command for one of apt's programs that uses these lists.
    pub(super) fn apt_command(&self, program: &str) -> Command {
        let mut command = apt_command(program);
        let Self::Own { directory, .. } = self else { return command };
        command.arg("-c").arg(directory.join(SETTINGS));
        command.args(["-o", "APT::Architecture=amd64"]);
        for (option, path) in [
            ("Etc::sourcelist", "sources.list"),
            ("Etc::sourceparts", "/dev/null"),
            ("Etc::preferences", "/dev/null"),
            ("Etc::preferencesparts", "/dev/null"),
            ("State::lists", "lists"),
            ("Cache::pkgcache", "pkgcache.bin"),
            ("Cache::srcpkgcache", "srcpkgcache.bin"),
        ] {
            command.arg("-o").arg(format!("Dir::{option}={}", directory.join(path).display()));
        }
        command
    }

    /// Runs a command while no other build can change the lists.
    fn query(&self, command: &mut Command) -> Result<Output> {
        let _lock = self.lock()?;
        run(command)
    }

    /// The candidates for these names. Names that the lists lack are left out.
    pub(super) fn candidates(&self, names: &[&str]) -> Result<Packages> {
        let output = self.query(&mut self.show_command(names))?;
        let suite = match self {
            Self::Host => None,
            Self::Own { suite, .. } => Some(*suite),
        };
        let text = String::from_utf8_lossy(&output.stdout);
        let packages = text.split("\n\n").filter_map(|stanza| Package::parse(stanza, suite));
        Ok(packages.map(|package| (package.name.clone(), package)).collect())
    }

    /// The command that prints the candidates for these names.
    pub(super) fn show_command(&self, names: &[&str]) -> Command {
        let mut command = self.apt_command("apt-cache");
        command.args(["show", "--no-all-versions"]).args(names);
        command
    }

    /// These packages and all their dependencies, without recommended packages, as apt would
    /// install them on an empty machine.
    pub(super) fn with_dependencies(&self, names: &[String]) -> Result<Packages> {
        let output = self.query(&mut self.install_command(names))?;
        let refuse = |why: &str| {
            let is_named =
                |name: &&str| why.split_whitespace().any(|word| word.trim_matches('\'') == *name);
            let all = names.iter().map(String::as_str);
            let mut missing: Vec<&str> = all.clone().filter(is_named).collect();
            if missing.is_empty() {
                missing.extend(all);
            }
            Error::new(format!("cannot find the packages {} in {self}", missing.join(", ")))
                .because(why)
                .caused_by_stale_lists()
                .next(
                    "correct `debian` or `whole_packages` in the cluster file or its recipe, or choose another `suite`",
                )
        };
        if !output.status.success() {
            return Err(refuse(&String::from_utf8_lossy(&output.stderr)));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let wanted: BTreeMap<String, String> = text.lines().filter_map(parse_uri_line).collect();
        let known: Vec<&str> = wanted.keys().map(String::as_str).collect();
        let mut packages = self.candidates(&known)?;
        packages.retain(|name, package| wanted.get(name) == Some(&package.version));
        match wanted.keys().find(|name| !packages.contains_key(*name)) {
            Some(lost) => Err(refuse(&format!("apt chose {lost}, but does not offer it"))),
            None => Ok(packages),
        }
    }

    /// The command that prints what an installation would download. It installs nothing.
    pub(super) fn install_command(&self, names: &[String]) -> Command {
        let mut command = self.apt_command("apt-get");
        command.args(["-qq", "install", "--print-uris", "--yes", "--no-install-recommends"]);
        command.args(names);
        command
    }
}

impl std::fmt::Display for Lists {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Host => f.write_str("this host's package lists"),
            Self::Own { suite, .. } => write!(f, "Debian {suite}"),
        }
    }
}

/// Name and version from a line `'URI' NAME_VERSION_ARCHITECTURE.deb SIZE HASH`.
pub(super) fn parse_uri_line(line: &str) -> Option<(String, String)> {
    let file = line.split_whitespace().nth(1)?.strip_suffix(".deb")?;
    let (name, rest) = file.split_once('_')?;
    let (version, _) = rest.rsplit_once('_')?;
    Some((name.to_owned(), version.replace("%3a", ":")))
}
