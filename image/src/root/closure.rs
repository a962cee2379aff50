//! Finds everything that programs need to start: libraries, their libraries, loaders, and
//! interpreters of scripts. Follows the same rules as the dynamic loader (ld.so(8)), without
//! running anything. Files that a program opens by name at run time, such as plug-ins, cannot be
//! found this way: recipes must name them.

use super::elf;
use crate::limits;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Default library directories of Debian's loader, and those of other distributions.
pub(crate) const SYSTEM_DIRECTORIES: [&str; 6] = [
    "/lib/x86_64-linux-gnu",
    "/usr/lib/x86_64-linux-gnu",
    "/lib64",
    "/usr/lib64",
    "/lib",
    "/usr/lib",
];
/// The C library itself opens this library when a thread calls `pthread_exit` or is cancelled.
pub(crate) const UNWINDER: &str = "libgcc_s.so.1";
const LIBC: &str = "libc.so.6";

/// The file system in which objects are looked up.
pub(crate) trait Files {
    /// The file that a path leads to: its resolved path and its content.
    fn open(&self, path: &str) -> Option<(String, Arc<Vec<u8>>)>;
}

/// The result of the search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Closure {
    /// All paths by which objects refer to each other, including the starting ones.
    pub(crate) paths: BTreeSet<String>,
    /// Names that were not found, with the paths of the objects that need them.
    pub(crate) missing: BTreeMap<String, BTreeSet<String>>,
    /// Objects that cannot be used, and why.
    pub(crate) broken: Vec<(String, String)>,
}

/// Collects everything that the absolute paths `from` need. `more` are extra directories for the
/// loader.
pub(crate) fn follow(files: &dyn Files, from: &BTreeSet<String>, more: &[String]) -> Closure {
    let mut all = Closure::default();
    let begin = |path: &String| Dependency { path: path.clone(), ..Dependency::default() };
    let mut queue: VecDeque<Dependency> = from.iter().map(begin).collect();
    while let Some(dependency) = queue.pop_front() {
        if all.paths.len() >= limits::OBJECTS {
            let why = format!("more than {} objects need each other", limits::OBJECTS);
            all.broken.push((dependency.path, why));
            break;
        }
        if all.paths.contains(&dependency.path) {
            continue;
        }
        let Some((real, content)) = files.open(&dependency.path) else {
            all.missing.entry(dependency.path).or_default().insert(dependency.by);
            continue;
        };
        all.paths.insert(dependency.path.clone());
        match elf::needs(&content) {
            Err(why) => all.broken.push((dependency.path, why)),
            Ok(Some(needs)) => {
                let wanted =
                    elf_dependencies(files, &dependency, &real, needs, more, &mut all.missing);
                queue.extend(wanted);
            }
            Ok(None) => queue.extend(script_dependencies(&content).into_iter().map(|path| {
                Dependency { path, by: dependency.path.clone(), ..Dependency::default() }
            })),
        }
    }
    all
}

/// A path that an object refers to.
#[derive(Default)]
struct Dependency {
    path: String,
    by: String,
    /// Search directories (rpath) of the objects that led here.
    rpath: Vec<String>,
}

/// The paths of an object's dependencies.
fn elf_dependencies(
    files: &dyn Files,
    dependency: &Dependency,
    real: &str,
    mut needs: elf::ElfDependencies,
    more: &[String],
    missing: &mut BTreeMap<String, BTreeSet<String>>,
) -> Vec<Dependency> {
    let directory = real.rsplit_once('/').map_or("", |(directory, _)| directory);
    let expand = |path: &String| {
        path.replace("${ORIGIN}", directory)
            .replace("$ORIGIN", directory)
            .replace("$LIB", "lib/x86_64-linux-gnu")
    };
    let mut rpath = dependency.rpath.clone();
    if needs.runpath.is_empty() {
        rpath.extend(needs.rpath.iter().map(expand));
    }
    let own: Vec<String> = if needs.runpath.is_empty() {
        rpath.clone()
    } else {
        needs.runpath.iter().map(expand).collect()
    };
    if dependency.path.ends_with(&format!("/{LIBC}")) {
        needs.libraries.push(UNWINDER.into());
    }
    let next =
        |path: String| Dependency { path, by: dependency.path.clone(), rpath: rpath.clone() };
    let mut wanted: Vec<Dependency> = needs.interpreter.into_iter().map(next).collect();
    for name in needs.libraries {
        if name.contains('/') {
            wanted.push(next(name));
            continue;
        }
        let places = own.iter().chain(more).map(String::as_str).chain(SYSTEM_DIRECTORIES);
        let mut places = places.map(|directory| format!("{directory}/{name}"));
        match places.find(|path| files.open(path).is_some()) {
            Some(path) => wanted.push(next(path)),
            None => {
                missing.entry(name).or_default().insert(dependency.path.clone());
            }
        }
    }
    wanted
}

/// Whether a file is an ELF object.
pub(super) fn is_elf(content: &[u8]) -> bool {
    content.starts_with(b"\x7fELF")
}

/// The interpreter of a script, and the program that `env` starts.
fn script_dependencies(content: &[u8]) -> Vec<String> {
    let rest = content.strip_prefix(b"#!").unwrap_or_default();
    let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(&line[..line.len().min(256)]).into_owned();
    let mut words = line.split_whitespace();
    let Some(interpreter) = words.next() else {
        return Vec::new();
    };
    let mut wanted = vec![interpreter.to_owned()];
    if interpreter.ends_with("/env")
        && let Some(program) = words.find(|word| !word.starts_with('-'))
    {
        wanted.push(format!("/usr/bin/{program}"));
    }
    wanted
}

/// The missing names for a message, each with the objects that need it.
pub(crate) fn describe_missing(missing: &BTreeMap<String, BTreeSet<String>>) -> String {
    let lines = missing.iter().map(|(name, users)| {
        let users = users.iter().map(String::as_str);
        let users: Vec<&str> = users.filter(|user| !user.is_empty()).collect();
        if users.is_empty() {
            name.clone()
        } else {
            format!("{name} (needed by {})", users.join(", "))
        }
    });
    lines.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files by their content.
    struct FakeFiles(BTreeMap<&'static str, Vec<u8>>);

    impl Files for FakeFiles {
        fn open(&self, path: &str) -> Option<(String, Arc<Vec<u8>>)> {
            let content = self.0.get(path)?;
            Some((path.to_owned(), Arc::new(content.clone())))
        }
    }

    fn from(paths: &[&str]) -> BTreeSet<String> {
        paths.iter().map(|path| (*path).to_owned()).collect()
    }

    #[test]
    fn scripts_lead_to_their_interpreters() {
        let files = FakeFiles(BTreeMap::from([
            ("/run.sh", b"#! /usr/bin/env -S perl -w\n".to_vec()),
            ("/usr/bin/env", b"x".to_vec()),
        ]));
        let closure = follow(&files, &from(&["/run.sh"]), &[]);
        assert_eq!(closure.paths, from(&["/run.sh", "/usr/bin/env"]));
        assert_eq!(describe_missing(&closure.missing), "/usr/bin/perl (needed by /run.sh)");
    }

    #[test]
    fn libc_needs_libgcc() {
        const PATH: &str = "/lib/x86_64-linux-gnu/libc.so.6";
        let libc = std::fs::read(PATH).expect("the C library of Debian");
        let files = FakeFiles(BTreeMap::from([(PATH, libc)]));
        let closure = follow(&files, &from(&[PATH]), &[]);
        assert!(closure.missing[UNWINDER].contains(PATH));
    }

    #[test]
    fn libraries_are_found_or_listed_as_missing() {
        let own = std::fs::read("/proc/self/exe").expect("this program");
        let files = FakeFiles(BTreeMap::from([
            ("/p", own),
            ("/opt/libc.so.6", b"not really".to_vec()),
            ("/lib64/ld-linux-x86-64.so.2", b"x".to_vec()),
        ]));
        let closure = follow(&files, &from(&["/p"]), &["/opt".into()]);
        assert!(closure.paths.contains("/opt/libc.so.6"));
        assert!(closure.missing[UNWINDER].contains("/p"), "{:?}", closure.missing);
    }
}
