//! The source of all packages of one build. It records each package that the build uses.

use super::lists::Lists;
use super::mirrors::{self, Mirrors};
use super::{Lock, OutdatedPackage, Package, Packages, apt_command, cannot_run_apt, run};
use crate::cache::Cache;
use crate::deb;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::source::Source;
use kodo_config::cluster::Suite;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const HOUR: u64 = 3600;
/// Older lists are fetched again. Debian publishes security updates several times a day.
const MAX_LIST_AGE: Duration = Duration::from_secs(6 * HOUR);
/// Downloads one file with apt's transports, proxies and credentials, and checks its hash.
const APT_HELPER: &str = "/usr/lib/apt/apt-helper";
/// Interval of the progress reports of a download.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// Debian's packages for one build.
#[derive(Debug)]
pub struct Repository {
    cache: Cache,
    /// The suite that the cluster file names. Without one, the host's own sources provide what the
    /// default suite lacks.
    suite: Option<Suite>,
    lock: Option<Lock>,
    /// Whether lists are fetched whatever their age, and must not be used if that fails.
    refresh: bool,
    pub(super) mirrors: OnceCell<Option<Mirrors>>,
    lists: RefCell<BTreeMap<Suite, Lists>>,
    used: RefCell<BTreeMap<(String, Option<Suite>), Package>>,
    extracted: RefCell<Vec<Source>>,
}

impl Repository {
    /// The packages of a suite, or only those of a lock file. Nothing is fetched before it is
    /// needed.
    pub fn new(cache: &Cache, suite: Option<Suite>, lock: Option<Lock>) -> Self {
        Self {
            cache: cache.clone(),
            suite,
            lock,
            refresh: false,
            mirrors: OnceCell::new(),
            lists: RefCell::default(),
            used: RefCell::default(),
            extracted: RefCell::default(),
        }
    }

    /// The default suite, with the user's cache.
    pub fn user() -> Result<Self> {
        Ok(Self::new(&Cache::user()?, None, None))
    }

    /// Fetches the lists whatever their age.
    #[must_use]
    pub(crate) fn refreshed(self) -> Self {
        Self {
            refresh: true,
            mirrors: self.mirrors,
            ..Self::new(&self.cache, self.suite, self.lock)
        }
    }

    pub(crate) fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Whether the build uses a lock file that lacks the package `name`. If `suite` is given, it
    /// overrides the build's suite.
    pub(crate) fn is_locked_without(&self, name: &str, suite: Option<Suite>) -> bool {
        let suites = [Some(suite.or(self.suite).unwrap_or_default()), None];
        self.lock.as_ref().is_some_and(|lock| {
            suites.iter().all(|suite| !lock.packages_of(*suite).contains_key(name))
        })
    }

    /// Whether non-free firmware may be used without being asked for.
    pub(crate) fn allows_firmware(&self) -> bool {
        self.lock.is_some() || mirrors::host_has_firmware()
    }

    fn mirrors(&self) -> Result<Option<&Mirrors>> {
        if let Some(known) = self.mirrors.get() {
            return Ok(known.as_ref());
        }
        let found = Mirrors::of_host()?;
        Ok(self.mirrors.get_or_init(|| found).as_ref())
    }

    /// The package lists of a suite. Fetches them if they are missing or too old.
    fn lists(&self, suite: Suite, progress: &mut dyn Progress) -> Result<Lists> {
        if let Some(known) = self.lists.borrow().get(&suite) {
            return Ok(known.clone());
        }
        let mut lists = Lists::own(suite, &self.cache)?;
        let age = lists.age().filter(|_| !self.refresh);
        if age.is_none_or(|age| age > MAX_LIST_AGE) {
            match self.mirrors()? {
                Some(mirrors) => {
                    progress.begin(&format!("fetch the package lists of {suite}"), None);
                    match (lists.update(mirrors), age) {
                        (Ok(()), _) => progress.end("done"),
                        (Err(error), None) => return Err(error),
                        (Err(error), Some(age)) => {
                            let hours = age.as_secs() / HOUR;
                            progress.end("failed");
                            progress.note(&format!(
                                "using lists that are {hours} hours old, which may lack security updates: {error}"
                            ));
                        }
                    }
                }
                None if self.suite.is_some() => return Err(mirrors::missing()),
                None => {
                    progress.note("this host has no Debian mirror: using its own package lists");
                    lists = Lists::Host;
                }
            }
        }
        self.lists.borrow_mut().insert(suite, lists.clone());
        Ok(lists)
    }

    /// The candidates for these names. Names that the suite lacks are left out.
    pub(crate) fn candidates(
        &self,
        names: &[&str],
        progress: &mut dyn Progress,
    ) -> Result<Packages> {
        let suite = self.suite.unwrap_or_default();
        let Some(lock) = &self.lock else {
            return self.lists(suite, progress)?.candidates(names);
        };
        let all = lock.packages_of(None).into_iter().chain(lock.packages_of(Some(suite)));
        Ok(all.filter(|(name, _)| names.contains(&name.as_str())).collect())
    }

    /// The candidate for the first of these names that has one.
    pub(crate) fn first_candidate(
        &self,
        names: &[&str],
        progress: &mut dyn Progress,
    ) -> Result<Package> {
        let mut offers = self.candidates(names, progress)?;
        let found = names.iter().find_map(|name| offers.remove(*name));
        found.ok_or_else(|| self.missing_package_error(&names.join(" or ")))
    }

    /// Like [`Repository::first_candidate`], but takes the package from the newest suite. Falls
    /// back to the build's own suite if the lock file or the mirrors do not offer it there.
    pub(crate) fn newest_candidate(
        &self,
        names: &[&str],
        progress: &mut dyn Progress,
    ) -> Result<Package> {
        let offers = match &self.lock {
            Some(lock) => Ok(lock.packages_of(Some(Suite::NEWEST))),
            None => self.lists(Suite::NEWEST, progress).and_then(|lists| lists.candidates(names)),
        };
        let found = offers.ok().and_then(|mut all| names.iter().find_map(|name| all.remove(*name)));
        found.map_or_else(|| self.first_candidate(names, progress), Ok)
    }

    /// The error for a package that is not offered.
    pub(crate) fn missing_package_error(&self, what: &str) -> Error {
        let error = Error::new(format!("cannot find the package {what}"));
        let suite = self.suite.unwrap_or_default();
        match self.lock {
            Some(_) => error
                .because("the lock file does not have it for this suite")
                .next("build once without --lock, and keep the new kodo.lock"),
            None => error
                .because(format!("the lists of {suite} do not have it"))
                .caused_by_stale_lists()
                .next(mirrors::ADVICE),
        }
    }

    /// These packages, and at least all their dependencies. `suite` replaces that of the build.
    pub(crate) fn with_dependencies(
        &self,
        names: &[String],
        suite: Option<Suite>,
        progress: &mut dyn Progress,
    ) -> Result<Packages> {
        let suite = suite.or(self.suite).unwrap_or_default();
        if let Some(lock) = &self.lock {
            let mut sets = [Some(suite), None].into_iter().map(|suite| lock.packages_of(suite));
            let complete = sets.find(|set| names.iter().all(|name| set.contains_key(name)));
            return complete
                .ok_or_else(|| self.missing_package_error(&format!("set {}", names.join(", "))));
        }
        let found = self.lists(suite, progress)?.with_dependencies(names);
        if found.is_err()
            && self.suite.is_none()
            && let Ok(packages) = Lists::Host.with_dependencies(names)
        {
            let names = names.join(", ");
            progress
                .note(&format!("{suite} lacks one of {names}: using this host's package lists"));
            return Ok(packages);
        }
        found
    }

    /// Records that the build uses a package.
    pub(crate) fn record(&self, package: &Package) {
        self.used.borrow_mut().insert((package.name.clone(), package.suite), package.clone());
    }

    /// The packages that the build has used.
    pub(crate) fn used_packages(&self) -> Lock {
        Lock::new(self.used.borrow().values().cloned().collect())
    }

    /// The packages that [`Repository::extract_files`] was used on: loaders, firmware, microcode.
    pub(crate) fn extracted(&self) -> Vec<Source> {
        self.extracted.borrow().clone()
    }

    /// The files that `place` selects from a package, at the paths that it returns, in the cache
    /// under `kind`.
    pub(crate) fn extract_files(
        &self,
        package: &Package,
        kind: &str,
        progress: &mut dyn Progress,
        place: impl FnMut(&Path) -> Option<PathBuf>,
    ) -> Result<PathBuf> {
        self.record(package);
        self.extracted.borrow_mut().push(package.source());
        self.cache.get_or_make(&format!("{kind}/{}", package.tag()), |scratch| {
            let deb = self.download(package, scratch, progress)?;
            let root = scratch.join("files");
            deb::extract(&deb, &root, progress, place)?;
            Ok(root)
        })
    }

    /// Downloads exactly `package` into `dir` and returns the file's path. apt checks its hash.
    pub(crate) fn download(
        &self,
        package: &Package,
        dir: &Path,
        progress: &mut dyn Progress,
    ) -> Result<PathBuf> {
        let mut attempts = Vec::new();
        if package.suite.is_some() {
            for uri in self.mirrors()?.ok_or_else(mirrors::missing)?.uris(&package.filename) {
                let mut helper = apt_command(APT_HELPER);
                helper.args(["-qq", "download-file", &uri]).arg(dir.join("package.deb"));
                helper.arg(format!("SHA256:{}", package.sha256));
                attempts.push(helper);
            }
        } else {
            let mut get = apt_command("apt-get");
            get.args(["-qq", "download", &format!("{}={}", package.name, package.version)]);
            attempts.push(get);
        }
        let step = format!("download {}", package.origin());
        progress.begin_packages(&step, package.size);
        let mut reasons = String::new();
        for mut command in attempts {
            match watch_download(&mut command, dir, progress)? {
                Ok(path) => {
                    progress.end(&crate::report::size(package.size));
                    return Ok(path);
                }
                Err(reason) => reasons.push_str(&reason),
            }
        }
        let error = Error::new(format!("cannot {step}")).because(reasons);
        Err(match (&self.lock, package.suite) {
            (Some(_), _) => error.next(
                "mirrors drop old versions: set KODO_MIRROR and KODO_SECURITY_MIRROR to a snapshot of the archives, or build without --lock",
            ),
            (None, Some(_)) => error.caused_by_stale_lists().next(mirrors::ADVICE),
            (None, None) => error.next("check the network, and run `apt-get update` as root"),
        })
    }

    /// Fetches the current lists, and returns the packages of `lock` that have been replaced.
    pub fn outdated(
        self,
        lock: &Lock,
        progress: &mut dyn Progress,
    ) -> Result<Vec<OutdatedPackage>> {
        // With a suite, the lists of the host never stand in for it.
        let this = Self { suite: Some(Suite::default()), ..self.refreshed() };
        let mut outdated = Vec::new();
        for suite in lock.packages.iter().map(|package| package.suite).collect::<BTreeSet<_>>() {
            let locked = lock.packages_of(suite);
            let lists = suite.map_or(Ok(Lists::Host), |suite| this.lists(suite, progress))?;
            let mut offers =
                lists.candidates(&locked.keys().map(String::as_str).collect::<Vec<_>>())?;
            for (name, package) in locked {
                let newer = offers.remove(&name).map(|offer| offer.version);
                if newer.as_ref().map_or(Ok(true), |newer| is_older(&package.version, newer))? {
                    outdated.push(OutdatedPackage { name, locked: package.version, newer });
                }
            }
        }
        Ok(outdated)
    }
}

/// Compares two versions by Debian's rules.
fn is_older(version: &str, other: &str) -> Result<bool> {
    let output = run(Command::new("dpkg").args(["--compare-versions", version, "lt", other]))?;
    match output.status.code() {
        Some(0) => Ok(true),
        Some(1) => Ok(false),
        _ => Err(Error::new(format!("cannot compare the versions {version} and {other}"))
            .because(String::from_utf8_lossy(&output.stderr))),
    }
}

/// Runs a download into `dir`. Returns the file, or the program's error output.
fn watch_download(
    command: &mut Command,
    dir: &Path,
    progress: &mut dyn Progress,
) -> Result<Result<PathBuf, String>> {
    let child = command.current_dir(dir).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| cannot_run_apt(command, &error))?;
    let lost = |error: std::io::Error| Error::new("cannot wait for the download").because(error);
    while child.try_wait().map_err(lost)?.is_none() {
        progress.advance(deb_in(dir).map_or(0, |(_, size)| size));
        std::thread::sleep(REPORT_INTERVAL);
    }
    let output = child.wait_with_output().map_err(lost)?;
    let file = deb_in(dir).filter(|_| output.status.success()).map(|(path, _)| path);
    Ok(file.ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned()))
}

/// The .deb in `dir`, complete or still downloading.
fn deb_in(dir: &Path) -> Option<(PathBuf, u64)> {
    std::fs::read_dir(dir).ok()?.flatten().find_map(|entry| {
        let path = entry.path();
        let deb = path.extension().is_some_and(|ext| ext == "deb");
        deb.then(|| (path, entry.metadata().map_or(0, |meta| meta.len())))
    })
}
