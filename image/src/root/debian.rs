//! Builds a root from Debian packages, reduced to the started programs, the named files and their
//! dependencies.
//!
//! The package client knows the dependencies between packages. Packages are fetched only when
//! needed: first the named ones, then the dependencies of those whose programs lack a library. No
//! maintainer script runs; `configure` makes the files that applications miss most.

use super::closure::{self, Closure, Files};
use super::unpack::{MergeRules, RemainingSpace, Unpacker};
use kodo_config::cluster::Suite;

use super::{Matches, Patterns, configure, merged_usr_root, postgresql, whole};
use crate::apt::{Package, Packages, Repository};
use crate::archive::{EntryContent, Tree};
use crate::cache::read;
use crate::deb;
use crate::error::{Error, Result};
use crate::hex::hex;
use crate::progress::{NoProgress, Progress};
use crate::source::Source;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Request for a root from packages.
#[derive(Debug)]
pub struct DebianRootRequest<'a> {
    /// Names of the packages.
    pub packages: &'a [String],
    /// The subset of `packages` that is kept whole, with dependencies.
    pub whole: &'a [String],
    /// Patterns of files to keep.
    pub keep: &'a Patterns,
    /// The started program.
    pub command: &'a str,
    /// Files that are added later. Their dependencies count as well.
    pub overlay: &'a Tree,
    /// The suite of the packages, if it is not that of the image.
    pub suite: Option<Suite>,
}

const OLD_ZONES: &str = "tzdata-legacy";

/// Builds the root. Also returns the packages whose files it contains.
pub fn root(
    wanted: &DebianRootRequest<'_>,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<(Tree, Vec<Source>)> {
    let (mut packages, suite) = postgresql::choose(wanted.packages);
    let suite = wanted.suite.or(suite);
    packages.extend(whole::base(wanted.whole));
    let has_tools = !wanted.whole.is_empty() && !repository.is_locked_without("findutils", suite);
    packages.extend(whole::TOOLS.into_iter().filter(|_| has_tools).map(str::to_owned));
    let mut offers = repository.with_dependencies(&packages, suite, progress)?;
    if suite == Some(Suite::Trixie) && packages.iter().any(|name| name == "tzdata") {
        // Clients ask for time zones such as US/Eastern. An older lock file lacks their package.
        let more = [&packages[..], &[OLD_ZONES.to_owned()]].concat();
        let found = repository.with_dependencies(&more, suite, progress).ok();
        if let Some(found) = found.filter(|found| found.get(OLD_ZONES).is_some()) {
            packages = more;
            offers = found;
        }
    }
    from_offers(
        &DebianRootRequest { packages: &packages, ..*wanted },
        &offers,
        repository,
        progress,
    )
}

/// Unpacks packages of `offers` in rounds, until no further one could supply a missing file.
fn from_offers(
    wanted: &DebianRootRequest<'_>,
    offers: &Packages,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<(Tree, Vec<Source>)> {
    let whole = whole::with_dependencies(wanted.whole, offers);
    let mut next: BTreeSet<String> = wanted.packages.iter().chain(&whole).cloned().collect();
    let mut pool = UnpackedPackages {
        tree: merged_usr_root(),
        room: RemainingSpace::default(),
        have: BTreeSet::new(),
        whole,
        offers,
    };
    loop {
        pool.fetch(&next, repository, progress)?;
        let state = pool.requirements(wanted);
        next = pool.next_packages(&state);
        if next.is_empty() {
            let root = pool.into_reduced_root(&state, wanted)?;
            let users: BTreeSet<_> = state
                .closure
                .missing
                .iter()
                .filter_map(|(name, users)| Some(format!("{} needs {name}", users.first()?)))
                .collect();
            super::note_list(
                progress,
                "files that cannot run; if one is needed, add the package that it lacks",
                &users,
            );
            return Ok(root);
        }
    }
}

/// Packages unpacked so far.
struct UnpackedPackages<'a> {
    tree: Tree,
    room: RemainingSpace,
    have: BTreeSet<String>,
    /// The packages that are kept whole.
    whole: BTreeSet<String>,
    offers: &'a Packages,
}

/// The files needed from the pool, and the missing ones.
struct Requirements {
    closure: Closure,
    /// The part of `closure` in which a missing dependency is an error. It excludes files that may
    /// never run, such as scripts and the operator's own files.
    required: Closure,
    /// Kept links without a target.
    dangling: BTreeSet<String>,
    kept: BTreeSet<String>,
    /// Patterns without a match.
    unmatched: Vec<String>,
}

impl Files for Tree {
    fn open(&self, path: &str) -> Option<(String, Arc<Vec<u8>>)> {
        let (found, entry) = self.find(path)?;
        match &entry.node {
            EntryContent::File(content) => Some((format!("/{}", found.path), Arc::clone(content))),
            _ => None,
        }
    }
}

impl UnpackedPackages<'_> {
    /// Downloads these packages, and unpacks them into the tree.
    fn fetch(
        &mut self,
        names: &BTreeSet<String>,
        repository: &Repository,
        progress: &mut dyn Progress,
    ) -> Result<()> {
        let mut debs = Vec::new();
        for name in names {
            self.have.insert(name.clone());
            let Some(package) = self.offers.get(name) else {
                return Err(Error::new(format!("cannot use the package {name}"))
                    .because("it is virtual: others provide it")
                    .next("name the real package in `debian`"));
            };
            debs.push((package, fetch_deb(package, repository, progress)?));
        }
        let step = match &debs[..] {
            [] => return Ok(()),
            [(package, _)] => format!("unpack {}", package.name),
            all => format!("unpack {} packages", all.len()),
        };
        let total = debs.iter().map(|(package, _)| package.size).sum();
        let mut done = 0;
        progress.begin_packages(&step, total);
        for (package, deb) in debs {
            let origin = package.origin();
            let tree = &mut self.tree;
            let room = &mut self.room;
            let mut unpacker = Unpacker::new(tree, room, MergeRules::Package, &origin);
            let refuse = |why: super::unpack::UnpackError| {
                Error::file("unpack", &deb, &why).next("report it: Debian ships no such package")
            };
            deb::for_each_entry(&deb, &mut NoProgress, |entry| {
                unpacker.entry(entry).map_err(refuse)
            })?;
            configure::add_generated_files(&mut self.tree, package)?;
            done += package.size;
            progress.advance(done);
        }
        progress.end(&crate::report::size(total));
        Ok(())
    }

    /// Finds which of the unpacked files the root needs, and which files are still missing.
    fn requirements(&self, wanted: &DebianRootRequest<'_>) -> Requirements {
        let mut tree = self.tree.clone();
        super::lay_over(&mut tree, wanted.overlay);
        let Matches { mut kept, on_the_way, unmatched } = wanted.keep.matches(&tree);
        kept.extend(configure::data_paths(wanted.packages, &kept));
        let dangling = follow_links(&tree, &mut kept);
        let is_elf = |path: &&str| tree.content(path).is_some_and(|file| closure::is_elf(file));
        let is_script =
            |path: &&str| tree.content(path).is_some_and(|file| file.starts_with(b"#!"));
        let absolute = |path: &str| format!("/{path}");

        let mut from: BTreeSet<_> =
            kept.iter().map(String::as_str).filter(is_elf).map(absolute).collect();
        from.insert(wanted.command.to_owned());
        from.extend(wanted.overlay.entries().filter_map(|(path, entry)| match &entry.node {
            EntryContent::Symlink(target)
                if tree.find(path).is_none() || tree.content(path).is_some() =>
            {
                Some(target.clone())
            }
            _ => None,
        }));
        let required = closure::follow(&tree, &from, &[]);

        let whole = self.tree.entries().filter(|(path, entry)| {
            let package = package_of(&entry.origin);
            self.whole.contains(package)
                && whole::includes(path, wanted.whole.iter().any(|name| name == package))
        });
        let whole: Vec<_> = whole.map(|(path, _)| path).collect();
        let chosen =
            kept.iter().map(String::as_str).chain(wanted.overlay.entries().map(|(path, _)| path));
        from.extend(chosen.filter(|path| is_elf(path) || is_script(path)).map(absolute));
        from.extend(whole.iter().copied().filter(is_elf).map(absolute));
        kept.extend(whole.into_iter().map(str::to_owned).chain(on_the_way));
        Requirements {
            closure: closure::follow(&tree, &from, &[]),
            required,
            dangling,
            kept,
            unmatched,
        }
    }

    /// Packages that may have the missing files: dependencies of the packages that need them.
    fn next_packages(&self, state: &Requirements) -> BTreeSet<String> {
        let missing = &state.closure.missing;
        let named = missing.values().any(|users| users.contains(""));
        let has_unknown_owner = !state.unmatched.is_empty() || named;
        let incomplete: BTreeSet<&str> = if has_unknown_owner {
            // Dependencies of any package.
            self.have.iter().map(String::as_str).collect()
        } else {
            let users = missing.values().flatten().chain(&state.dangling);
            let owner = |path: &String| {
                let entry = self.tree.find(path).map(|(_, entry)| entry).or(self.tree.get(path));
                Some(package_of(&entry?.origin))
            };
            users.filter_map(owner).collect()
        };
        let names = incomplete.into_iter().flat_map(|name| whole::dependencies(name, self.offers));
        let names = names.map(|package| package.name.clone());
        names.filter(|name| !self.have.contains(name)).collect()
    }

    /// The tree reduced to the kept and needed files.
    fn into_reduced_root(
        self,
        state: &Requirements,
        wanted: &DebianRootRequest<'_>,
    ) -> Result<(Tree, Vec<Source>)> {
        let refuse = |why: String| {
            let packages = wanted.packages.join(", ");
            Error::new(format!("the packages {packages} are not enough")).because(why)
        };
        if let Some(pattern) = state.unmatched.first() {
            return Err(refuse(format!("nothing in them matches {pattern}"))
                .next("correct `keep`, or add the package that has it to `debian`: `apt-file search` and packages.debian.org find it"));
        }
        if !state.required.missing.is_empty() {
            return Err(refuse(format!("they lack {}", closure::describe_missing(&state.required.missing)))
                .next("add the packages that have these to `debian`; essential ones such as dash or coreutils are nobody's dependency"));
        }
        if let Some((path, why)) = state.required.broken.first() {
            return Err(
                refuse(format!("{path} cannot be used: {why}")).next("leave it out of `keep`")
            );
        }
        let mut root = merged_usr_root();
        let needed = state.closure.paths.iter().map(String::as_str);
        for path in needed.chain(state.kept.iter().map(String::as_str)) {
            if let Some(entry) = self.tree.get(path) {
                root.insert(path, entry.clone());
            }
            // Files that are missing here come from the overlay.
            let Some((found, _)) = self.tree.find(path) else {
                continue;
            };
            for path in found.links.iter().chain([&found.path]) {
                if let Some(entry) = self.tree.get(path) {
                    root.insert(path, entry.clone());
                }
            }
        }
        let entries = root.entries().map(|(_, entry)| entry);
        let entries = entries.filter(|entry| entry.node != EntryContent::Directory);
        let used: BTreeSet<&str> = entries.map(|entry| package_of(&entry.origin)).collect();
        let packages = self.offers.values();
        let packages = packages.filter(|package| used.contains(package.name.as_str()));
        let sources = packages.map(Package::source).collect();
        Ok((root, sources))
    }
}

/// Adds to `kept` the content of each directory that a kept path resolves to. Returns the dangling
/// links.
fn follow_links(tree: &Tree, kept: &mut BTreeSet<String>) -> BTreeSet<String> {
    let mut open: Vec<_> = kept.iter().cloned().collect();
    let mut dangling = BTreeSet::new();
    while let Some(path) = open.pop() {
        match tree.find(&path) {
            Some((found, _)) => open.extend(
                tree.below(&found.path).into_iter().filter(|inner| kept.insert(inner.clone())),
            ),
            None => _ = dangling.insert(path),
        }
    }
    dangling
}

/// The package name in the text of [`Package::origin`].
fn package_of(origin: &str) -> &str {
    origin.split(' ').next().unwrap_or(origin)
}

/// The package's file, from the cache or the client.
fn fetch_deb(
    package: &Package,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<PathBuf> {
    let key = format!("deb/{}.deb", package.tag());
    let download = |scratch: &Path| repository.download(package, scratch, progress);
    repository.record(package);
    let deb = repository.cache().get_or_make(&key, download)?;
    if hex(&Sha256::digest(read(&deb)?)) != package.sha256 {
        return Err(Error::file("use", &deb, &"its hash differs from the package lists")
            .next("delete that file and run the same command again"));
    }
    Ok(deb)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::{Cache, make_directory, write};
    use crate::progress::NoProgress;
    use crate::root::unpack::tests::{archive, file};

    /// Puts a package into the cache, as if it had been fetched.
    fn package(cache: &Path, name: &str, needs: &[&str], files: &[(&str, &str)]) -> Package {
        let entries: Vec<_> =
            files.iter().map(|(path, text)| file(path, text.as_bytes())).collect();
        let data = archive(&entries);
        let mut deb = ar::Builder::new(Vec::new());
        let header = ar::Header::new(b"data.tar".to_vec(), data.len() as u64);
        deb.append(&header, data.as_slice()).expect("a package");
        let deb = deb.into_inner().expect("a package");
        make_directory(&cache.join("deb")).expect("directory");
        let sha256 = hex(&Sha256::digest(&deb));
        write(&cache.join(format!("deb/{name}_1_{sha256:.32}.deb")), &deb).expect("file");
        Package {
            name: name.into(),
            version: "1".into(),
            sha256,
            needs: needs.iter().map(|need| (*need).to_owned()).collect(),
            provides: vec![format!("{name}-virtual")],
            ..Package::default()
        }
    }

    fn offers(cache: &Path) -> Packages {
        let app: &[_] = &[
            ("./usr/bin/app", "#!/bin/shell"),
            ("./usr/share/doc/app", "x"),
            ("./etc/app/a.conf", "a"),
        ];
        let shell = package(
            cache,
            "shell",
            &["base"],
            &[("./bin/shell", "#!/bin/base"), ("./bin/other", "x")],
        );
        let all = [
            package(cache, "app", &["shell-virtual", "idle"], app),
            package(cache, "base", &["never"], &[("./usr/bin/base", "x")]),
            package(cache, "idle", &["never"], &[("./usr/bin/idle", "x")]),
            // No package needs this one, and a download would fail.
            Package { name: "never".into(), provides: Vec::new(), ..shell.clone() },
        ];
        let all = all.into_iter().chain([shell]);
        all.map(|package| (package.name.clone(), package)).collect()
    }

    fn build(
        cache: &Path,
        offers: &Packages,
        keep: &[&str],
        over: &Tree,
    ) -> Result<(Tree, Vec<Source>)> {
        let keep: Vec<String> = keep.iter().map(|pattern| (*pattern).to_owned()).collect();
        let keep = Patterns::new(&keep)?;
        let wanted = DebianRootRequest {
            suite: None,
            whole: &[],
            packages: &["app".to_owned()],
            keep: &keep,
            command: "/usr/bin/app",
            overlay: over,
        };
        from_offers(
            &wanted,
            offers,
            &Repository::new(&Cache::at(cache.to_owned()), None, None),
            &mut NoProgress,
        )
    }

    #[test]
    fn only_needed_packages_and_files_are_in_the_root() {
        let dir = tempfile::tempdir().expect("directory");
        let offers = offers(dir.path());
        let (tree, sources) = build(dir.path(), &offers, &["/etc/app/*.conf"], &Tree::default())
            .unwrap_or_else(|error| panic!("{error}"));
        let files: Vec<&str> = tree
            .entries()
            .filter(|(_, entry)| matches!(entry.node, EntryContent::File(_)))
            .map(|(path, _)| path)
            .collect();
        assert_eq!(files, ["etc/app/a.conf", "usr/bin/app", "usr/bin/base", "usr/bin/shell"]);
        assert_eq!(tree.get("usr/bin/shell").expect("shell").origin, "shell 1");
        let names: Vec<&str> = sources.iter().map(|source| source.name.as_str()).collect();
        assert_eq!(names, ["app", "base", "shell"]);
    }

    #[test]
    fn link_target_is_kept() {
        let dir = tempfile::tempdir().expect("directory");
        let mut offers = offers(dir.path());
        offers.remove("never");
        let mut over = Tree::default();
        over.symlink("usr/bin/awk", "/bin/other", "links");
        let (tree, _) =
            build(dir.path(), &offers, &[], &over).unwrap_or_else(|error| panic!("{error}"));
        assert!(tree.get("usr/bin/other").is_some());
        over.symlink("usr/bin/which", "/bin/gone", "links");
        let error = build(dir.path(), &offers, &[], &over).expect_err("refused");
        assert!(error.to_string().contains("they lack /bin/gone"), "{error}");
    }

    #[test]
    fn script_that_never_runs_is_no_error() {
        let dir = tempfile::tempdir().expect("directory");
        let mut over = Tree::default();
        over.file("app/vendor/bin/tool", 0o755, b"#!/opt/python".to_vec(), "files");
        build(dir.path(), &offers(dir.path()), &[], &over)
            .unwrap_or_else(|error| panic!("{error}"));
    }

    #[test]
    fn kept_links_bring_directories_or_dangle() {
        let mut tree = merged_usr_root();
        tree.file("js/lib/a.js", 0o644, Vec::new(), "b 1");
        tree.symlink("js/lib/self", ".", "b 1");
        tree.symlink("app/lib", "../js/lib", "a 1");
        tree.symlink("app/gone", "/gone", "a 1");
        let mut kept: BTreeSet<_> = tree.below("app").into_iter().collect();
        assert_eq!(follow_links(&tree, &mut kept).into_iter().collect::<Vec<_>>(), ["app/gone"]);
        assert!(kept.contains("js/lib/a.js"));
    }

    #[test]
    fn missing_interpreter_and_unmatched_pattern_are_reported() {
        let dir = tempfile::tempdir().expect("directory");
        let mut offers = offers(dir.path());
        offers.remove("base");
        offers.remove("never");
        let refused = |keep: &[&str]| {
            build(dir.path(), &offers, keep, &Tree::default()).expect_err("refused").to_string()
        };
        assert!(
            refused(&[]).contains("they lack /bin/base (needed by /bin/shell)"),
            "{}",
            refused(&[])
        );
        assert!(refused(&["/etc/gone"]).contains("nothing in them matches /etc/gone"));
        let mut over = Tree::default();
        over.file("usr/bin/base", 0o755, b"x".to_vec(), "overlay");
        build(dir.path(), &offers, &[], &over).unwrap_or_else(|error| panic!("{error}"));
    }

    #[test]
    fn package_with_a_wrong_hash_is_refused() {
        let dir = tempfile::tempdir().expect("directory");
        let offers = offers(dir.path());
        write(&dir.path().join(format!("deb/{}.deb", offers["app"].tag())), b"other")
            .expect("file");
        let error = build(dir.path(), &offers, &[], &Tree::default()).expect_err("refused");
        assert!(error.to_string().contains("hash differs"), "{error}");
    }
}
