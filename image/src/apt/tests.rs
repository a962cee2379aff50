//! The real apt against a mirror in a temporary directory.

use super::lists::{Lists, parse_uri_line};
use super::mirrors::Mirrors;
use super::*;
use crate::cache::{Cache, make_directory, read, write};
use crate::hex::hex;
use crate::progress::NoProgress;
use kodo_config::cluster::Suite;
use sha2::{Digest, Sha256};
use std::path::PathBuf;

/// A Debian mirror in a temporary directory.
struct Mirror(tempfile::TempDir);

impl Mirror {
    /// Both suites have `web` and the `library` that it needs, in versions 12 and 13.
    fn new() -> Self {
        let mirror = Self(tempfile::tempdir().unwrap());
        for (suite, version) in [("bookworm", "12"), ("trixie", "13")] {
            mirror.publish(suite, &[("web", version), ("library", version)]);
            mirror.publish(&format!("{suite}-updates"), &[]);
            mirror.publish(&format!("{suite}-security"), &[]);
        }
        mirror
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Replaces the list of a suite. The content of a package's file is its name and version.
    fn publish(&self, suite: &str, packages: &[(&str, &str)]) {
        make_directory(&self.path("pool")).unwrap();
        let stanza = |(name, version): &(&str, &str)| {
            let file = format!("pool/{name}_{version}_all.deb");
            let content = format!("{name} {version}");
            write(&self.path(&file), content.as_bytes()).unwrap();
            let depends = if *name == "web" { "Depends: library\n" } else { "" };
            format!(
                "Package: {name}\nVersion: {version}\nArchitecture: all\n{depends}Filename: {file}\nSize: {}\nSHA256: {}\n\n",
                content.len(),
                hex(&Sha256::digest(&content))
            )
        };
        let list: String = packages.iter().map(stanza).collect();
        let directory = self.path("dists").join(suite);
        make_directory(&directory.join("main/binary-amd64")).unwrap();
        write(&directory.join("main/binary-amd64/Packages"), list.as_bytes()).unwrap();
        let release = format!(
            "Codename: {suite}\nDate: Thu, 01 Jan 2015 00:00:00 UTC\nComponents: main\nArchitectures: amd64\n\
             SHA256:\n {} {} main/binary-amd64/Packages\n",
            hex(&Sha256::digest(&list)),
            list.len()
        );
        write(&directory.join("Release"), release.as_bytes()).unwrap();
    }

    fn repository(&self, suite: Suite, lock: Option<Lock>, trust: &str) -> Repository {
        let repository = Repository::new(&Cache::at(self.path("cache")), Some(suite), lock);
        let uri = format!("copy:{}", self.0.path().display());
        let mirrors = Mirrors { main: uri.clone(), security: uri, trust: trust.into() };
        repository.mirrors.set(Some(mirrors)).unwrap();
        repository
    }

    fn trusted(&self, suite: Suite, lock: Option<Lock>) -> Repository {
        self.repository(suite, lock, "trusted=yes")
    }
}

/// Downloads `web` with its dependencies. Returns the contents of the files.
fn fetch(repository: &Repository) -> Result<Vec<String>> {
    let packages = repository.with_dependencies(&["web".into()], None, &mut NoProgress)?;
    let download = |package| {
        repository.record(package);
        let scratch = repository.cache().scratch()?;
        let file = repository.download(package, scratch.path(), &mut NoProgress)?;
        Ok(String::from_utf8(read(&file)?).unwrap())
    };
    packages.values().map(download).collect()
}

#[test]
#[ignore = "needs apt"]
fn packages_come_from_the_named_suite() {
    let mirror = Mirror::new();
    assert_eq!(fetch(&mirror.trusted(Suite::Trixie, None)).unwrap(), ["library 13", "web 13"]);
    assert_eq!(fetch(&mirror.trusted(Suite::Bookworm, None)).unwrap(), ["library 12", "web 12"]);
}

#[test]
#[ignore = "needs apt"]
fn unsigned_lists_and_changed_files_are_refused() {
    let mirror = Mirror::new();
    let error = fetch(&mirror.repository(Suite::Trixie, None, "signed-by=/dev/null")).unwrap_err();
    assert!(error.to_string().contains("is not signed"), "{error}");
    write(&mirror.path("pool/web_13_all.deb"), b"web 66").unwrap();
    let error = fetch(&mirror.trusted(Suite::Trixie, None)).unwrap_err();
    // apt 3 gives no reason for a copied file, so the repair must show it.
    assert!(error.to_string().contains("cannot download web 13"), "{error}");
    write(&mirror.path("pool/web_13_all.deb"), b"web 13").unwrap();
    fetch(&mirror.trusted(Suite::Trixie, None)).unwrap();
}

#[test]
#[ignore = "needs apt"]
fn lock_keeps_the_versions_and_outdated_lists_the_security_update() {
    let mirror = Mirror::new();
    let first = mirror.trusted(Suite::Trixie, None);
    fetch(&first).unwrap();
    write(&mirror.path("kodo.lock"), &serde_json::to_vec(&first.used_packages()).unwrap()).unwrap();
    let lock = Lock::read(&mirror.path("kodo.lock")).unwrap();
    let outdated = || mirror.trusted(Suite::Trixie, None).outdated(&lock, &mut NoProgress);
    assert_eq!(outdated().unwrap(), []);

    mirror.publish("trixie-security", &[("library", "13+u1")]);
    let update = OutdatedPackage {
        name: "library".into(),
        locked: "13".into(),
        newer: Some("13+u1".into()),
    };
    assert_eq!(outdated().unwrap(), [update]);
    assert_eq!(fetch(&mirror.trusted(Suite::Trixie, None)).unwrap(), ["library 13+u1", "web 13"]);
    let locked = mirror.trusted(Suite::Trixie, Some(lock.clone()));
    assert_eq!(fetch(&locked).unwrap(), ["library 13", "web 13"]);
    assert_eq!(locked.used_packages(), lock);

    let error = fetch(&mirror.trusted(Suite::Bookworm, Some(lock.clone()))).unwrap_err();
    assert!(error.to_string().contains("without --lock"), "{error}");
    std::fs::remove_dir_all(mirror.path("dists")).unwrap();
    assert!(outdated().is_err(), "lists that cannot be fetched prove nothing");
}

#[test]
fn lock_with_a_path_as_a_name_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (name, valid) in [("libstdc++6", true), ("../web", false), ("--web", false)] {
        let version = "1:2~a".into();
        let sha256 = "0".repeat(64);
        let package = Package { name: name.into(), version, sha256, ..Package::default() };
        write(file.path(), &serde_json::to_vec(&Lock::new(vec![package])).unwrap()).unwrap();
        assert_eq!(Lock::read(file.path()).is_ok(), valid, "{name}");
    }
}

#[test]
fn uri_line_gives_name_and_version() {
    let line =
        "'http://x/zlib1g_1%3a1.2.13_amd64.deb' zlib1g_1%3a1.2.13.dfsg-1_amd64.deb 86684 SHA256:ab";
    let want = ("zlib1g".to_owned(), "1:1.2.13.dfsg-1".to_owned());
    assert_eq!(parse_uri_line(line), Some(want));
    assert_eq!(parse_uri_line("Reading package lists..."), None);
}

/// A client with two packages in its lists. This host has already downloaded one, and has
/// installed the other in a version that no source offers.
#[test]
#[ignore = "needs apt"]
fn what_this_host_has_changes_no_answer() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name).display().to_string();
    for made in ["lists/partial", "archives/partial"] {
        std::fs::create_dir_all(at(made)).expect("a directory");
    }
    let offer = |name: &str, depends: &str| {
        format!(
            "Package: {name}\nVersion: 1\nArchitecture: all\n{depends}\
             Filename: ./{name}_1_all.deb\nSize: 3\nSHA256: ab\n\n"
        )
    };
    let offers = offer("web", "Depends: library\n") + &offer("library", "");
    let settings = format!(
        "Dir::Etc::sourcelist \"{}\"; Dir::Etc::sourceparts \"/dev/null\";\n\
         Dir::State::lists \"{}\"; Dir::State::status \"{}\"; Dir::Cache \"{}\";\n",
        at("sources.list"),
        at("lists"),
        at("status"),
        dir.path().display()
    );
    for (name, text) in [
        ("settings", &*settings),
        ("sources.list", "deb [trusted=yes] file:/packages ./\n"),
        ("lists/_packages_._Packages", &*offers),
        ("archives/library_1_all.deb", "deb"),
        (
            "status",
            "Package: web\nStatus: install ok installed\nVersion: 2\nArchitecture: all\n\
             Maintainer: a\nDescription: a\n\n",
        ),
    ] {
        std::fs::write(at(name), text).expect("a file");
    }
    let stdout_of = |mut command: Command| {
        let output = command.env("APT_CONFIG", at("settings")).output();
        let output = output.expect("Debian's package client");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let both = ["library", "web"].map(|name| (name.to_owned(), "1".to_owned()));
    let text = stdout_of(Lists::Host.install_command(&["web".to_owned()]));
    assert_eq!(text.lines().filter_map(parse_uri_line).collect::<Vec<_>>(), both);
    let text = stdout_of(Lists::Host.show_command(&["web"]));
    let offered = text
        .split("\n\n")
        .find_map(|paragraph| Package::parse(paragraph, None))
        .expect("a candidate");
    assert_eq!(offered.version, "1");
}
