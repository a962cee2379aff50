//! `whole_packages`: which packages and files a root gets without `keep`.

use std::collections::BTreeSet;

use crate::apt::{Package, Packages};

/// Packages that programs expect on every system. They must be listed here, because Debian packages
/// declare no dependencies on essential packages.
const BASE: [&str; 7] =
    ["ca-certificates", "coreutils", "dash", "grep", "netbase", "sed", "tzdata"];
/// More such packages, which the lock file of an earlier release may lack.
pub(super) const TOOLS: [&str; 3] = ["findutils", "gzip", "tar"];
/// Dependencies, by name or virtual name, that are kept only if they are named: they install
/// packages, start daemons, or are services of their own.
const UNUSED: [&str; 20] = [
    "adduser",
    "apache2-bin",
    "cron-daemon",
    "dbconfig-common",
    "dbconfig-mysql",
    "dbconfig-pgsql",
    "debconf",
    "default-mysql-client",
    "default-mysql-server",
    "dpkg",
    "httpd",
    "init-system-helpers",
    "logrotate",
    "mail-transport-agent",
    "passwd",
    "postgresql",
    "systemd",
    "ucf",
    "virtual-mysql-client",
    "virtual-mysql-server",
];

/// Returns the [`BASE`] packages, or nothing if no whole package is `named`.
pub(super) fn base(named: &[String]) -> impl Iterator<Item = String> {
    BASE.into_iter().filter(|_| !named.is_empty()).map(str::to_owned)
}

/// The offered packages that satisfy a dependency of a package.
pub(super) fn dependencies<'a>(
    name: &str,
    offers: &'a Packages,
) -> impl Iterator<Item = &'a Package> + use<'a> {
    let needs = offers.get(name).map_or(&[][..], |package| &package.needs);
    offers.values().filter(|package| names(package).any(|name| needs.contains(name)))
}

/// The virtual names that a package provides, and its real name.
fn names(package: &Package) -> impl Iterator<Item = &String> {
    package.provides.iter().chain([&package.name])
}

/// Returns the `named` packages, the base packages, and their transitive dependencies except those
/// in [`UNUSED`].
pub(super) fn with_dependencies(named: &[String], offers: &Packages) -> BTreeSet<String> {
    let mut open: Vec<_> = named.iter().cloned().chain(base(named)).collect();
    let tools = TOOLS.into_iter().filter(|name| !named.is_empty() && offers.contains_key(*name));
    open.extend(tools.map(str::to_owned));
    let mut all: BTreeSet<_> = open.clone().into_iter().collect();
    while let Some(name) = open.pop() {
        for package in dependencies(&name, offers) {
            if !names(package).any(|name| UNUSED.contains(&name.as_str()))
                && all.insert(package.name.clone())
            {
                open.push(package.name.clone());
            }
        }
    }
    all
}

/// Whether to keep this path of a whole package. Documentation is dropped. Translations are kept
/// only if the package `is_named` in `whole_packages`, and is not just a dependency.
pub(super) fn includes(path: &str, is_named: bool) -> bool {
    match path.strip_prefix("usr/share/").and_then(|rest| rest.split('/').next()) {
        Some("bash-completion" | "bug" | "doc" | "doc-base" | "info" | "lintian" | "man") => false,
        Some("locale") => is_named,
        _ => true,
    }
}
