//! `kodo.lock`: the exact packages of a build. It names no mirror, so it is valid on every host.

use super::{Package, Packages};
use crate::error::{Error, Result};
use kodo_config::cluster::Suite;
use serde::{Deserialize, Serialize};
use std::path::Path;

const SCHEMA: u32 = 1;

/// The content of a lock file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    schema: u32,
    pub(crate) packages: Vec<Package>,
}

/// A package of a lock file that Debian has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutdatedPackage {
    /// Its name.
    pub name: String,
    /// The version in the lock file.
    pub locked: String,
    /// The newer version. `None` if the package is no longer offered, such as an old kernel.
    pub newer: Option<String>,
}

impl Lock {
    pub(super) fn new(packages: Vec<Package>) -> Self {
        Self { schema: SCHEMA, packages }
    }

    /// Reads and checks a lock file.
    pub fn read(path: &Path) -> Result<Self> {
        let next = "`kodo image` writes kodo.lock into its output directory";
        let refuse = |why: &dyn std::fmt::Display| Error::file("use", path, why).next(next);
        let text = kodo_config::text::read(path)
            .map_err(|why| Error::file("read", path, &why).next(next))?;
        let lock: Self = serde_json::from_str(&text).map_err(|error| refuse(&error))?;
        if lock.schema != SCHEMA {
            return Err(refuse(&format!("it has schema {}, not {SCHEMA}", lock.schema)));
        }
        // Names and versions become arguments of apt and names of files in the cache.
        let is_safe_name = |text: &str| {
            text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.:~".contains(c))
        };
        let is_valid = |package: &&Package| {
            let stays_on_mirror =
                package.suite.is_none() || package.filename.split(['/', '_']).all(is_safe_name);
            [&package.name, &package.version, &package.sha256]
                .into_iter()
                .all(|text| is_safe_name(text))
                && package.sha256.len() == 64
                && stays_on_mirror
        };
        match lock.packages.iter().find(|package| !is_valid(package)) {
            Some(package) => Err(refuse(&format!("the entry of {:?} is damaged", package.name))),
            None => Ok(lock),
        }
    }

    /// Notices about the end of support for the suite and the PostgreSQL version of these packages.
    #[must_use]
    pub fn ends_of_support(&self) -> Vec<&'static str> {
        // A root with PostgreSQL may be from another suite than the image, but the kernel is not.
        let kernel = self.packages.iter().filter(|package| package.name.starts_with("linux-"));
        let suite = kernel.filter_map(|package| package.suite).min();
        let suite = suite.or(self.packages.iter().filter_map(|package| package.suite).min());
        let databases = self.packages.iter().map(|package| std::slice::from_ref(&package.name));
        let database = databases.filter_map(crate::root::postgresql::end_of_support).next();
        suite.and_then(Suite::end_of_support).into_iter().chain(database).collect()
    }

    /// The packages from one suite, or with `None` from the lists of a host.
    pub(super) fn packages_of(&self, suite: Option<Suite>) -> Packages {
        let packages = self.packages.iter().filter(|package| package.suite == suite);
        packages.map(|package| (package.name.clone(), package.clone())).collect()
    }
}
