//! Builds a root for one program of the build host: the program, and its libraries from the host. A
//! static program needs no other file.

use super::closure::{self, Files, SYSTEM_DIRECTORIES, UNWINDER};
use super::{Source, SourceKind, merged_usr_root, put};
use crate::archive::Tree;
use crate::cache::read;
use crate::error::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

/// Directory of the program in the root.
const PROGRAM_DIRECTORY: &str = "/usr/bin";

struct HostFiles;

impl Files for HostFiles {
    fn open(&self, path: &str) -> Option<(String, Arc<Vec<u8>>)> {
        let real = std::fs::canonicalize(path).ok()?;
        let content = real.is_file().then(|| std::fs::read(&real));
        Some((real.to_str()?.to_owned(), Arc::new(content?.ok()?)))
    }
}

/// Builds the root. Returns the program's path in it, and the host's packages whose files it
/// contains. `keep` are patterns of more host files; `shown` is the program's name in the cluster
/// file.
pub(crate) fn root(
    program: &Path,
    shown: &str,
    keep: &[String],
) -> Result<(Tree, String, Vec<Source>)> {
    let refuse = |why: &dyn std::fmt::Display| Error::file("use the program", program, why);
    let real = std::fs::canonicalize(program).map_err(|error| {
        refuse(&error).next("correct `program`; it is relative to the cluster file")
    })?;
    let name = program.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| refuse(&"its name is not UTF-8"))?;
    let start = real.to_str().map(str::to_owned);
    let start = start.ok_or_else(|| refuse(&"its path is not UTF-8"))?;
    let kept = matching_files(keep)?;
    let mut from: BTreeSet<String> = kept.iter().cloned().collect();
    from.insert(start.clone());
    let mut closure =
        closure::follow(&HostFiles, &from, &loader_directories(Path::new("/etc/ld.so.conf"), 0));
    // Optional: few programs end threads in a way that needs this library.
    closure.missing.remove(UNWINDER);
    if let Some((path, why)) = closure.broken.first() {
        return Err(refuse(&format!("{path} cannot be used: {why}"))
            .next("build the program for the nodes"));
    }
    if !closure.missing.is_empty() {
        let lost = closure::describe_missing(&closure.missing);
        return Err(refuse(&format!("this host lacks {lost}"))
            .next("install what has these here, or link the program statically"));
    }
    let mut paths = closure.paths.iter();
    let libraries = paths.find_map(|path| path.strip_suffix("/libc.so.6"));
    let libraries = libraries.unwrap_or("/usr/lib");

    let owners = owning_packages(&closure.paths);
    let mut tree = merged_usr_root();
    for path in &closure.paths {
        if *path == start && !kept.contains(path) {
            continue;
        }
        let (directory, file) = path.rsplit_once('/').unwrap_or(("", path));
        let found =
            SYSTEM_DIRECTORIES.contains(&directory) || kept.contains(path) || !file.contains(".so");
        let at = if found { path.clone() } else { format!("{libraries}/{file}") };
        let origin = match owners.get(path) {
            Some(Source { name, version, .. }) => {
                format!("{name} {}", version.as_deref().unwrap_or(""))
            }
            None => format!("host {path}"),
        };
        put(&mut tree, &at, 0o755, read(Path::new(path))?, &origin)?;
    }
    let command = format!("{PROGRAM_DIRECTORY}/{name}");
    put(&mut tree, &command, 0o755, read(&real)?, shown)?;
    let mut sources: Vec<Source> = owners.into_values().collect();
    sources.sort();
    sources.dedup();
    Ok((tree, command, sources))
}

/// The host's files that match patterns.
fn matching_files(patterns: &[String]) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for pattern in patterns {
        let refuse = |why: &dyn std::fmt::Display| {
            Error::new(format!("cannot keep {pattern}")).because(why).next("correct `keep`")
        };
        let paths = glob::glob(pattern).map_err(|error| refuse(&error))?;
        let before = all.len();
        for path in paths {
            let path = path.map_err(|error| refuse(&error))?;
            if path.is_file() {
                let name = path.to_str().map(str::to_owned);
                all.push(name.ok_or_else(|| refuse(&"a name is not UTF-8"))?);
            }
        }
        if all.len() == before {
            return Err(refuse(&"no file of this host matches"));
        }
    }
    Ok(all)
}

/// The directories in the configuration of the host's loader (ld.so.conf).
fn loader_directories(file: &Path, depth: usize) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let mut all = Vec::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        match line.strip_prefix("include ") {
            Some(pattern) if depth < 4 => {
                let base = file.parent().unwrap_or(Path::new("/"));
                let pattern = base.join(pattern.trim());
                let files = pattern.to_str().and_then(|text| glob::glob(text).ok());
                for file in files.into_iter().flatten().flatten() {
                    all.extend(loader_directories(&file, depth + 1));
                }
            }
            None if line.starts_with('/') => all.push(line.to_owned()),
            _ => {}
        }
    }
    all
}

/// The installed packages that own these files. Empty on a host without dpkg.
fn owning_packages(paths: &BTreeSet<String>) -> BTreeMap<String, Source> {
    let dpkg_query = |arguments: &[&str], more: &[&str]| {
        let mut query = Command::new("dpkg-query");
        let output = query.env("LC_ALL", "C").args(arguments).args(more).output();
        let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        text.unwrap_or_default()
    };
    // dpkg knows a file by its path in the package, with or without /usr.
    let with_and_without_usr = |path: &str| {
        let short = path.trim_start_matches("/usr").to_owned();
        [path.to_owned(), format!("/usr{path}"), short]
    };
    let forms = |path: &String| {
        let real = std::fs::canonicalize(path).unwrap_or_default();
        [with_and_without_usr(path), with_and_without_usr(real.to_str().unwrap_or_default())]
            .concat()
    };
    let all: Vec<String> = paths.iter().flat_map(forms).collect();
    let all = all.iter().map(String::as_str);
    let all: Vec<&str> = all.filter(|path| path.starts_with('/')).collect();
    let found = dpkg_query(&["-S"], &all);
    let lines = found.lines().filter_map(|line| line.split_once(": "));
    let lines: BTreeMap<&str, &str> = lines
        .map(|(package, path)| (path, package.split([':', ',']).next().unwrap_or(package)))
        .collect();
    let packages: BTreeSet<&str> = lines.values().copied().collect();
    if packages.is_empty() {
        return BTreeMap::new();
    }
    let packages: Vec<&str> = packages.into_iter().collect();
    let text = dpkg_query(&["-W", "-f", "${Package} ${Version}\n"], &packages);
    let versions = text.lines().filter_map(|line| line.split_once(' '));
    let versions: BTreeMap<&str, &str> = versions.collect();
    let owner = |path: &String| {
        let forms = forms(path);
        let package = *forms.iter().find_map(|form| lines.get(form.as_str()))?;
        let version = versions.get(package)?;
        let source = Source {
            name: package.to_owned(),
            version: Some((*version).to_owned()),
            sha256: None,
            kind: SourceKind::Debian,
        };
        Some((path.clone(), source))
    };
    paths.iter().filter_map(owner).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dynamic_program_brings_its_libraries() {
        let own = std::env::current_exe().expect("this program");
        let (tree, command, _) = root(&own, "bin/self", &[]).expect("builds");
        assert!(tree.content(&command).is_some());
        for library in ["/lib64/ld-linux-x86-64.so.2", "/lib/x86_64-linux-gnu/libc.so.6"] {
            assert!(tree.content(library).is_some(), "{library}");
        }
        let again = closure::follow(&tree, &BTreeSet::from([command]), &[]);
        assert!(again.missing.is_empty(), "{:?}", again.missing);
    }

    #[test]
    fn missing_interpreter_program_and_kept_file_are_reported() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let script = dir.path().join("run");
        std::fs::write(&script, "#!/no/such/shell\n").expect("script");
        let error = root(&script, "run", &[]).expect_err("no interpreter").to_string();
        assert!(error.contains("/no/such/shell"), "{error}");
        let error = root(&dir.path().join("gone"), "gone", &[]).expect_err("gone").to_string();
        assert!(error.contains("correct `program`"), "{error}");
        let error = matching_files(&["/no/such/*".into()]).expect_err("nothing").to_string();
        assert!(error.contains("no file of this host"), "{error}");
    }
}
