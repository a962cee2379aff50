//! Overlays of recipes: configuration files for a service's root. Those of built-in recipes are
//! embedded in the program, so it needs no checkout.

use std::path::Path;

use kodo_config::cluster::Recipe;
use kodo_config::files;

use super::put;
use crate::apt::Repository;
use crate::archive::Tree;
use crate::error::Result;
use crate::file::{File, place_files};
use crate::selection;

/// Placeholders in an overlay's text files: the service's port and name.
const PORT_PLACEHOLDER: &str = "@PORT@";
const NAME_PLACEHOLDER: &str = "@NAME@";
/// A comment prefix in overlay files. With `request_log`, the prefix is removed, which enables the
/// setting on that line.
const REQUEST_LOG: &str = "# request_log: ";

macro_rules! overlay {
    ($($recipe:literal: $($path:literal),+;)+) => {
        &[$(($recipe, &[$((
            $path,
            include_bytes!(concat!("../../recipes/", $recipe, "/overlay/", $path)),
        )),+])),+]
    };
}

type Overlay = (&'static str, &'static [(&'static str, &'static [u8])]);

const READY: &[Overlay] = overlay! {
    "apache": "etc/apache2/apache2.conf", "var/www/html/index.html";
    "apache-tls": "srv/apache2.conf", "srv/html/index.html";
    "haproxy": "etc/haproxy/haproxy.cfg", "etc/haproxy/index.html";
    "mariadb-volume": "etc/mysql/my.cnf", "etc/passwd", "usr/bin/check-database", "usr/bin/prepare-database",
        "usr/local/bin/mariadb";
    "nginx": "etc/nginx/nginx.conf", "var/www/html/index.html";
    "nginx-tls": "srv/nginx.conf", "srv/html/index.html";
    "ocf-apache": "etc/apache2/apache2.conf", "etc/apache2/envvars", "var/www/html/index.html";
    "php": "etc/apache2/apache2.conf", "etc/php/conf.d/00-defaults.ini", "var/www/html/index.html";
    "postgresql": "etc/passwd", "etc/postgresql/pg_hba.conf", "etc/postgresql/postgresql.conf",
        "usr/lib/ocf/resource.d/kodo/postgresql";
    "postgresql-volume": "etc/passwd", "etc/postgresql/pg_hba.conf", "etc/postgresql/postgresql.conf",
        "usr/bin/check-configuration", "usr/bin/check-database", "usr/bin/choose-sizes", "usr/bin/postgres",
        "usr/bin/prepare-database", "usr/local/bin/psql";
    "python": "app/gunicorn.conf.py", "app/wsgi.py", "usr/bin/gunicorn";
    "unbound": "etc/unbound/unbound.conf", "usr/bin/run-unbound";
};

/// Whether a service logs its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestLog {
    On,
    Off,
}

/// The overlay of a recipe for one service; `base` is the cluster file's directory.
pub(crate) fn overlay(
    recipe: &Recipe,
    base: &Path,
    service: &str,
    port: u16,
    log: RequestLog,
) -> Result<Tree> {
    let files: Vec<File> = match recipe {
        Recipe::Ready(name) => {
            let known = READY.iter().find(|(known, _)| known == name);
            // Some built-in recipes have no files.
            let files = known.map_or(&[][..], |(_, files)| files);
            let file = |(path, content): &(&str, &[u8])| File {
                path: (*path).to_owned(),
                mode: if content.starts_with(b"#!") { 0o755 } else { 0o644 },
                content: content.to_vec(),
                origin: format!("recipe {name}"),
            };
            files.iter().map(file).collect()
        }
        Recipe::Directory(path) => {
            let files = own_overlay(path, base)?.unwrap_or_default();
            place_files(files, &format!("{path}/overlay"), "").collect()
        }
    };
    let mut tree = Tree::default();
    for file in files {
        let content = match String::from_utf8(file.content) {
            Ok(text) => {
                let text = if log == RequestLog::On { text.replace(REQUEST_LOG, "") } else { text };
                text.replace(PORT_PLACEHOLDER, &port.to_string())
                    .replace(NAME_PLACEHOLDER, service)
                    .into_bytes()
            }
            Err(binary) => binary.into_bytes(),
        };
        put(&mut tree, &file.path, file.mode, content, &file.origin)?;
    }
    Ok(tree)
}

/// The overlay of the operator's recipe in the directory `recipe`, if it has one.
pub(crate) fn own_overlay(recipe: &str, base: &Path) -> Result<Option<Vec<files::File>>> {
    let directory = base.join(recipe).join("overlay");
    directory.is_dir().then(|| selection::read_all(&directory)).transpose()
}

/// Optional programs that were added to a built-in recipe after its first release. Each entry has
/// the recipe, the program's pattern in `keep`, and a package that only this program needs.
const LATER_ADDITIONS: [[&str; 3]; 3] = [
    ["postgresql-volume", "/usr/lib/postgresql/*/bin/psql", "libtinfo6"],
    ["mariadb-volume", "/usr/bin/openssl", "openssl"],
    ["mariadb-volume", "/usr/bin/mariadb-dump", "mariadb-client"],
];

/// Removes each program of [`LATER_ADDITIONS`] from `packages` and `keep` if the lock file lacks
/// its package.
pub(super) fn fit_to_lock(
    recipe: Option<&Recipe>,
    packages: &mut Vec<String>,
    keep: &mut Vec<String>,
    repository: &Repository,
) {
    for [name, program, package] in LATER_ADDITIONS {
        if recipe == Some(&Recipe::Ready(name.into()))
            && repository.is_locked_without(package, super::postgresql::choose(packages).1)
        {
            packages.retain(|other| other != package);
            keep.retain(|other| other != program);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_has_every_file_of_the_ready_recipes() {
        let recipes = Path::new(env!("CARGO_MANIFEST_DIR")).join("recipes");
        for (name, _) in kodo_config::recipe::READY {
            let ready =
                overlay(&Recipe::Ready(name.into()), Path::new(""), "web", 81, RequestLog::Off)
                    .expect(name);
            let copied = Recipe::Directory(name.into());
            let copied = overlay(&copied, &recipes, "web", 81, RequestLog::Off).expect(name);
            let paths = |tree: &Tree| tree.below("");
            assert_eq!(paths(&ready), paths(&copied), "{name}");
            let all: Vec<_> = paths(&ready)
                .iter()
                .filter_map(|path| ready.content(path))
                .map(|c| String::from_utf8_lossy(c).into_owned())
                .collect();
            assert!(
                all.is_empty() || all.iter().any(|text| text.contains("81")),
                "{name} serves on no port"
            );
            assert!(
                all.iter().all(
                    |text| !text.contains(PORT_PLACEHOLDER) && !text.contains(NAME_PLACEHOLDER)
                ),
                "{name}"
            );
        }
    }
}
