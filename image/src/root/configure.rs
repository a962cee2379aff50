//! Makes the files that some packages generate when they are installed: the CA bundle, the local
//! time zone, and PHP's list of extensions.

use std::collections::BTreeSet;

use super::put;
use crate::apt::Package;
use crate::archive::Tree;
use crate::error::Result;

const BUNDLE: &str = "etc/ssl/certs/ca-certificates.crt";
/// Where OpenSSL looks for the CA bundle.
const OPENSSL_BUNDLE: &str = "usr/lib/ssl/cert.pem";
const ZONES: &str = "usr/share/zoneinfo";

/// Adds the generated files of a package that has just been unpacked.
pub(super) fn add_generated_files(tree: &mut Tree, package: &Package) -> Result<()> {
    let name = &package.name;
    let origin = &package.origin();
    let files = |tree: &Tree, ending: &str| {
        let paths = tree
            .below(&format!("usr/share/{name}"))
            .into_iter()
            .filter(|path| path.ends_with(ending));
        paths
            .filter_map(|path| {
                Some((String::from_utf8_lossy(tree.content(&path)?).into_owned(), path))
            })
            .collect::<Vec<_>>()
    };
    if name == "ca-certificates" {
        let all = files(tree, ".crt").into_iter().map(|(pem, _)| pem.trim_end().to_owned() + "\n");
        put(tree, BUNDLE, 0o644, all.collect::<String>().into_bytes(), origin)?;
        tree.symlink(OPENSSL_BUNDLE, &format!("/{BUNDLE}"), origin);
    } else if name == "tzdata" {
        tree.symlink("etc/localtime", &format!("/{ZONES}/Etc/UTC"), origin);
    } else if let Some((version, _)) = name
        .strip_prefix("php")
        .and_then(|rest| rest.split_once('-'))
        .filter(|(version, _)| version.contains('.'))
    {
        // PHP's own extensions have a template. Those from PECL ship the finished file.
        let finished = tree
            .below(&format!("etc/php/{version}/mods-available"))
            .into_iter()
            .filter(|path| tree.get(path).is_some_and(|entry| entry.origin == *origin));
        for path in files(tree, ".ini")
            .into_iter()
            .map(|(_, path)| path)
            .chain(finished)
            .collect::<Vec<_>>()
        {
            let text = String::from_utf8_lossy(tree.content(&path).map_or(&[], |bytes| bytes))
                .into_owned();
            let priority = text
                .lines()
                .find_map(|line| line.strip_prefix("; priority=")?.trim().parse().ok())
                .unwrap_or(20_u8);
            let file = path.rsplit('/').next().unwrap_or_default();
            for server in ["apache2", "cli", "fpm"] {
                let enabled = format!("etc/php/{version}/{server}/conf.d/{priority:02}-{file}");
                put(tree, &enabled, 0o644, text.clone().into_bytes(), origin)?;
            }
        }
    }
    Ok(())
}

/// Returns the data paths to keep for `ca-certificates` and `tzdata`, if `packages` names them.
/// Omits a path if `kept` already selects files in it.
pub(super) fn data_paths(packages: &[String], kept: &BTreeSet<String>) -> Vec<String> {
    let data = [("ca-certificates", OPENSSL_BUNDLE), ("tzdata", ZONES)].into_iter();
    let named = data.filter(|(name, _)| packages.iter().any(|package| package == name));
    named
        .map(|(_, path)| path.to_owned())
        .filter(|path| !kept.iter().any(|file| file.starts_with(path)))
        .collect()
}
