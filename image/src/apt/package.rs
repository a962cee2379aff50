//! A package, as the package lists describe it (Debian Policy, 5.3 and 7.1).

use crate::source::{Source, SourceKind};
use kodo_config::cluster::Suite;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A package in one version. This is also its form in a lock file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    /// Binary package name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// The suite whose lists have it. `None` for the lists of the host.
    pub suite: Option<Suite>,
    /// Name of the source package, by which Debian tracks vulnerabilities.
    pub upstream: String,
    /// Path of the .deb on a mirror.
    pub filename: String,
    /// Size of the .deb in bytes.
    pub size: u64,
    /// SHA-256 of the .deb from the signed list, in hex.
    pub sha256: String,
    /// Dependencies, the first alternative of each.
    pub depends: Vec<Dependency>,
    /// Names of all dependencies, all alternatives.
    pub needs: Vec<String>,
    /// Other names that the package provides.
    pub provides: Vec<String>,
}

/// A package that another one needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// Its name.
    pub name: String,
    /// The required version, if only one is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// Packages by name.
pub type Packages = BTreeMap<String, Package>;

impl Package {
    /// The package's file name in the cache. The name includes the hash, so that a package from an
    /// altered lock file is never reused by another build.
    pub fn tag(&self) -> String {
        format!("{}_{}_{:.32}", self.name, self.version.replace(':', "%3a"), self.sha256)
    }

    /// The origin that `manifest.json` gives for files of this package.
    pub fn origin(&self) -> String {
        format!("{} {}", self.name, self.version)
    }

    /// The package as a source of the image.
    pub(crate) fn source(&self) -> Source {
        Source {
            name: self.name.clone(),
            version: Some(self.version.clone()),
            sha256: Some(self.sha256.clone()),
            kind: SourceKind::Debian,
        }
    }

    /// Reads one stanza of `apt-cache show`.
    pub(super) fn parse(stanza: &str, suite: Option<Suite>) -> Option<Self> {
        let lines = || stanza.lines().filter_map(|line| line.split_once(": "));
        let field = |key: &str| Some(lines().find(|(known, _)| *known == key)?.1);
        let depends = field("Depends").unwrap_or_default();
        let all = [depends, field("Pre-Depends").unwrap_or_default()];
        let needs = all.iter().flat_map(|clauses| names(clauses));
        let name = field("Package")?;
        Some(Self {
            name: name.to_owned(),
            version: field("Version")?.to_owned(),
            suite,
            upstream: names(field("Source").unwrap_or(name)).next()?,
            filename: field("Filename")?.to_owned(),
            size: field("Size")?.parse().ok()?,
            sha256: field("SHA256")?.to_owned(),
            depends: depends.split(',').filter_map(dependency).collect(),
            needs: needs.collect(),
            provides: names(field("Provides").unwrap_or_default()).collect(),
        })
    }
}

/// Every name of a list of clauses, without versions and architectures.
fn names(clauses: &str) -> impl Iterator<Item = String> {
    clauses.split([',', '|']).filter_map(|clause| {
        let name = clause.split_whitespace().next()?;
        Some(name.split(':').next().unwrap_or(name).to_owned())
    })
}

/// Reads `name`, `name (= version)` or `name (>= version) | other`.
fn dependency(clause: &str) -> Option<Dependency> {
    let first = clause.split('|').next()?.trim();
    let name = first.split_whitespace().next()?.to_owned();
    let exact = first.split_once("(= ");
    let version = exact.and_then(|(_, rest)| rest.strip_suffix(')'));
    Some(Dependency { name, version: version.map(str::to_owned) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_stanza() {
        let text = "Package: linux-image-6.12-amd64\nVersion: 6.12.1-1\nInstalled-Size: 13\n\
                    Source: linux-signed-amd64 (6.12.1+1)\nFilename: pool/a.deb\n\
                    Depends: linux-image-6.12.1+deb12-amd64 (= 6.12.1-1), kmod (>= 3) | x\n\
                    Size: 1324\nSHA256: ab\n";
        let package = Package::parse(text, None).expect("parses");
        assert_eq!(package.version, "6.12.1-1");
        assert_eq!(package.size, 1324);
        assert_eq!(package.upstream, "linux-signed-amd64");
        assert_ne!(package.tag(), Package { sha256: "0".repeat(64), ..package.clone() }.tag());
        assert_eq!(package.needs, ["linux-image-6.12.1+deb12-amd64", "kmod", "x"]);
        let [kernel, kmod] = package.depends.as_slice() else {
            panic!("{:?}", package.depends);
        };
        assert_eq!(kernel.name, "linux-image-6.12.1+deb12-amd64");
        assert_eq!(kernel.version.as_deref(), Some("6.12.1-1"));
        assert_eq!((kmod.name.as_str(), kmod.version.as_deref()), ("kmod", None));
    }

    #[test]
    fn stanza_without_a_hash_is_ignored() {
        assert_eq!(Package::parse("Package: x\nVersion: 1\nFilename: x\nSize: 3\n", None), None);
    }
}
