//! Rules for the source tree: allowed imports, files at the top, places of `unsafe`, and names that
//! commits must not contain. See ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crates of this workspace that each crate may import. Dev-dependencies are not checked.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("kodo-engine", &[]),
    ("kodo-resource", &[]),
    ("kodo-netstack", &[]),
    ("kodo-node", &["kodo-engine", "kodo-resource", "kodo-netstack"]),
    ("kodo-settings", &["kodo-engine", "kodo-netstack"]),
    ("kodo-sealed", &["kodo-engine", "kodo-settings", "kodo-api"]),
    (
        "kodo-processes",
        &["kodo-engine", "kodo-node", "kodo-settings", "kodo-api", "kodo-sys", "kodo-channel"],
    ),
    (
        "kodo-pid1",
        &[
            "kodo-engine",
            "kodo-netstack",
            "kodo-node",
            "kodo-settings",
            "kodo-api",
            "kodo-sys",
            "kodo-channel",
            "kodo-processes",
        ],
    ),
    ("kodo-http", &[]),
    ("kodo-partitions", &[]),
    (
        "kodo-config",
        &[
            "kodo-config-derive",
            "kodo-settings",
            "kodo-sealed",
            "kodo-engine",
            "kodo-resource",
            "kodo-netstack",
            "kodo-node",
        ],
    ),
    ("kodo-sys", &[]),
    ("kodo-api", &["kodo-engine", "kodo-node"]),
    ("kodo-tls", &[]),
    ("kodo-sync", &["kodo-sealed", "kodo-settings"]),
    ("kodo-fence", &["kodo-settings", "kodo-http", "kodo-tls"]),
    (
        "kodo-admin",
        &[
            "kodo-settings",
            "kodo-sealed",
            "kodo-http",
            "kodo-processes",
            "kodo-engine",
            "kodo-node",
            "kodo-config",
            "kodo-api",
            "kodo-sys",
            "kodo-channel",
            "kodo-probe",
            "kodo-simulation",
            "kodo-tls",
        ],
    ),
    ("kodo-simulation", &["kodo-engine", "kodo-config", "kodo-api"]),
    ("kodo-channel", &["kodo-sys"]),
    (
        "kodo-probe",
        &["kodo-node", "kodo-settings", "kodo-processes", "kodo-channel", "kodo-tls", "kodo-sys"],
    ),
    (
        "kodo-notify",
        &[
            "kodo-settings",
            "kodo-processes",
            "kodo-http",
            "kodo-tls",
            "kodo-api",
            "kodo-sys",
            "kodo-channel",
        ],
    ),
    (
        "kodo-acme",
        &[
            "kodo-engine",
            "kodo-settings",
            "kodo-processes",
            "kodo-sealed",
            "kodo-http",
            "kodo-tls",
            "kodo-api",
            "kodo-sys",
            "kodo-channel",
        ],
    ),
    ("kodo-web-server", &[]),
    ("kodo-boot-server", &["kodo-web-server"]),
    (
        "kodo-worker",
        &[
            "kodo-partitions",
            "kodo-settings",
            "kodo-sealed",
            "kodo-channel",
            "kodo-processes",
            "kodo-engine",
            "kodo-netstack",
            "kodo-node",
            "kodo-config",
            "kodo-sys",
            "kodo-api",
            "kodo-admin",
            "kodo-sync",
            "kodo-fence",
            "kodo-probe",
            "kodo-web-server",
            "kodo-boot-server",
        ],
    ),
    (
        "kodo",
        &[
            "kodo-partitions",
            "kodo-sealed",
            "kodo-engine",
            "kodo-netstack",
            "kodo-config",
            "kodo-import",
            "kodo-settings",
            "kodo-api",
            "kodo-fence",
            "kodo-boot-server",
            "kodo-sys",
            "kodo-image",
            "kodo-host-tools",
            "kodo-simulation",
            "kodo-tls",
        ],
    ),
    ("kodo-host-tools", &["kodo-config", "kodo-image", "kodo-program", "kodo-qemu"]),
    ("kodo-program", &[]),
    (
        "kodo-import",
        &["kodo-engine", "kodo-netstack", "kodo-node", "kodo-config", "kodo-simulation"],
    ),
    ("kodo-packing", &[]),
    (
        "kodo-image",
        &[
            "kodo-partitions",
            "kodo-settings",
            "kodo-sealed",
            "kodo-config",
            "kodo-packing",
            "kodo-program",
            "kodo-sys",
            "kodo-tls",
        ],
    ),
    ("kodo-qemu", &[]),
    ("xtask", &["kodo-program", "kodo-tests-skip"]),
];

/// Crates that make decisions: no std, no clock, no I/O, no allocation.
const NO_STD: &[&str] = &["init/engine", "init/resource", "init/node", "netstack"];

/// The allowed entries at the top, besides dot files and documents.
const TOP: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    "LICENSE",
    "init",
    "cli",
    "netstack",
    "xtask",
    "image",
    "qemu",
    "tests",
    "docs",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies below the root").to_owned()
}

fn output(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).current_dir(root()).output().expect(program);
    assert!(
        output.status.success(),
        "{program} {args:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// The files that Git does not ignore, and whose paths begin and end like this.
fn files(beginning: &str, end: &str) -> Vec<PathBuf> {
    let mut walk = ignore::WalkBuilder::new(root());
    walk.hidden(false).parents(false).require_git(false);
    let entries = walk.filter_entry(|entry| entry.file_name() != ".git").build().flatten();
    let files = entries.filter(|entry| entry.path().is_file());
    let paths = files.filter_map(|file| Some(file.path().strip_prefix(root()).ok()?.to_owned()));
    paths
        .filter(|path| path.starts_with(beginning) && path.to_string_lossy().ends_with(end))
        .collect()
}

#[test]
fn crates_import_only_what_the_house_allows() {
    let json = output("cargo", &["metadata", "--format-version=1", "--no-deps", "--offline"]);
    let metadata: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let rules: BTreeMap<_, BTreeSet<_>> = MAY_IMPORT
        .iter()
        .map(|(name, allowed)| (*name, allowed.iter().copied().collect()))
        .collect();
    let mut checked = 0;
    for package in metadata["packages"].as_array().expect("packages") {
        let name = package["name"].as_str().expect("name");
        let Some(allowed) = rules.get(name) else {
            continue;
        };
        checked += 1;
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let on = dependency["name"].as_str().expect("name");
            let of_the_house = dependency["path"].is_string();
            if of_the_house && dependency["kind"].is_null() {
                assert!(
                    allowed.contains(on),
                    "{name} must not import {on}: see MAY_IMPORT and ARCHITECTURE.md"
                );
            }
        }
    }
    assert_eq!(checked, rules.len(), "every crate with a rule exists");
}

/// The crates that are linked into a program.
fn linked(package: &str) -> BTreeSet<String> {
    let words = "tree --offline --edges normal,no-proc-macro --prefix none --package";
    let tree = output("cargo", &Vec::from_iter(words.split(' ').chain([package])));
    tree.lines().filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect()
}

#[test]
fn sbom_lists_the_crates_that_the_programs_link() {
    let programs = [
        ("init", "kodo-pid1"),
        ("worker", "kodo-worker"),
        ("notify", "kodo-notify"),
        ("acme", "kodo-acme"),
        ("kodo", "kodo"),
    ];
    let mut crates: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (program, package) in programs {
        let words =
            "tree --offline --edges normal,no-proc-macro --prefix none --format {p}|{l}| --package";
        for line in output("cargo", &Vec::from_iter(words.split(' ').chain([package]))).lines() {
            let [package, licence, _] = Vec::from_iter(line.split('|'))[..] else {
                panic!("{line}")
            };
            // Only kodo's own crates have a path after their version.
            if let [name, version] = Vec::from_iter(package.split(' '))[..] {
                let line = format!(
                    "{name} {} {}",
                    &version[1..],
                    licence.replace(" / ", "/").replace('/', " OR ")
                );
                crates.entry(line).or_default().insert(program);
            }
        }
    }
    let lines = crates
        .into_iter()
        .map(|(line, users)| format!("{} {line}\n", Vec::from_iter(users).join(",")));
    let (found, path) = (String::from_iter(lines), root().join("image/crates.txt"));
    if std::env::var_os("KODO_BLESS").is_some() {
        std::fs::write(&path, &found).expect("a file");
    }
    let listed = std::fs::read_to_string(path).expect("a file");
    assert!(listed == found, "image/crates.txt is outdated: run this test with KODO_BLESS=1");
}

/// Otherwise `cargo test` would compile crates again that `cargo build` has compiled.
#[test]
fn tests_turn_no_feature_on() {
    let crates = |edges| -> BTreeSet<String> {
        let words = "tree --offline --workspace --prefix=none --format={p}{f}".split(' ');
        let tree = output("cargo", &words.chain(["--edges", edges]).collect::<Vec<_>>());
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let with_tests = crates("normal,build,dev");
    let changed: Vec<String> = crates("normal,build").difference(&with_tests).cloned().collect();
    assert_eq!(changed, [""; 0], "add the features of their tests to xtask/analysis/Cargo.toml");
}

#[test]
fn each_crate_has_one_program_of_integration_tests() {
    for manifest in files("", "/Cargo.toml") {
        let tests = root().join(&manifest).with_file_name("tests");
        let modules = std::fs::read_to_string(tests.join("main.rs"));
        let mut programs = 0;
        for path in std::fs::read_dir(&tests).into_iter().flatten().flatten().map(|it| it.path()) {
            let name = path.file_stem().expect("a name").display();
            if path.extension().is_none_or(|it| it != "rs") && !path.join("main.rs").exists() {
                continue;
            }
            let is_module = modules.as_ref().is_ok_and(|it| it.contains(&format!("mod {name};")));
            programs += usize::from(!is_module);
        }
        assert!(programs <= 1, "{}: make its files modules of one main.rs", tests.display());
    }
}

#[test]
fn pid_1_links_no_parser_no_tls_and_no_async_runtime() {
    let all = linked("kodo-pid1");
    assert!(all.contains("kodo-engine") && all.len() <= 50, "{all:?}");
    let barred = "config toml json http hyper ureq tls ssl ring tokio async futures mio";
    for word in barred.split(' ') {
        assert_eq!(all.iter().find(|name| name.contains(word)), None);
    }
}

#[test]
fn users_of_the_settings_do_not_link_the_parser() {
    for package in ["kodo-notify", "kodo-probe", "kodo-fence", "kodo-sealed"] {
        let all = linked(package);
        assert!(all.contains("kodo-settings") && !all.contains("toml"), "{package}");
    }
}

#[test]
fn deciding_crates_are_no_std_and_read_no_clock() {
    for krate in NO_STD {
        let lib = std::fs::read_to_string(root().join(krate).join("src/lib.rs")).expect("lib.rs");
        assert!(
            lib.contains("#![no_std]") || lib.contains("#![cfg_attr(not(test), no_std)]"),
            "{krate} must be no_std"
        );
        for file in files(&format!("{krate}/src"), ".rs") {
            let text = std::fs::read_to_string(root().join(&file)).expect("source");
            let shipped = text.split("#[cfg(test)]").next().expect("a first part");
            for word in ["extern crate std", "extern crate alloc", "Instant::now", "cfg(feature"] {
                // For its status only, as `no_allocation.rs` shows.
                let is_allowed = word.ends_with("alloc") && file.ends_with("init/node/src/lib.rs");
                assert!(
                    is_allowed || !shipped.contains(word),
                    "{}: {word} outside tests",
                    file.display()
                );
            }
        }
    }
}

/// The engine knows only whether a resource is exclusive, so a new kind of resource does not change
/// it.
#[test]
fn the_engine_names_no_kind_of_resource() {
    let files = files("init/engine/src", ".rs");
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(root().join(&file)).expect("source");
        let words = text.split(|c: char| !c.is_alphanumeric());
        for word in words.map(str::to_lowercase) {
            let kinds = ["vip", "vips", "service", "services"];
            assert!(!kinds.contains(&&*word), "{} says `{word}`", file.display());
        }
    }
}

#[test]
fn unsafe_lives_in_sys_only() {
    // Tests may need a counting allocator. They do not ship, and must allow `unsafe` explicitly.
    let allowed = |file: &Path| {
        file.starts_with("init/sys") || file.components().any(|part| part.as_os_str() == "tests")
    };
    for file in files("", ".rs").into_iter().filter(|file| !allowed(file)) {
        let text = std::fs::read_to_string(root().join(&file)).expect("source");
        for (at, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            assert!(
                !code.contains("unsafe {")
                    && !code.contains("unsafe fn")
                    && !code.contains("allow(unsafe_code)"),
                "{}:{}: unsafe outside init/sys",
                file.display(),
                at + 1
            );
        }
    }
}

#[test]
fn every_version_stands_in_the_workspace_manifest() {
    for manifest in files("", "/Cargo.toml") {
        let text = std::fs::read_to_string(root().join(&manifest)).expect("manifest");
        let table: toml::Table = text.parse().expect("TOML");
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for (name, value) in
                table.get(section).and_then(toml::Value::as_table).into_iter().flatten()
            {
                let inherits = value.get("workspace").and_then(toml::Value::as_bool) == Some(true);
                assert!(inherits, "{}: {name} must say `workspace = true`", manifest.display());
            }
        }
    }
}

#[test]
fn nothing_else_stands_at_the_top() {
    let tops: BTreeSet<String> = files("", "")
        .iter()
        .filter_map(|file| file.components().next())
        .map(|part| part.as_os_str().to_string_lossy().into_owned())
        .collect();
    for top in tops {
        let document = Path::new(&top).extension().is_some_and(|extension| extension == "md");
        assert!(
            TOP.contains(&top.as_str()) || document || top.starts_with('.'),
            "{top} stands at the top"
        );
    }
}

#[test]
fn every_file_with_code_says_what_it_owns() {
    for file in files("", ".rs") {
        let text = std::fs::read_to_string(root().join(&file)).expect("source");
        assert!(text.starts_with("//!"), "{}: begins without a module doc", file.display());
    }
}

/// The modules of `cli/src/commands` that a source file imports. `depth` is its distance from there.
fn imported_commands(source: &str, depth: usize) -> BTreeSet<String> {
    let code = source.split("mod tests {").next().expect("a first part");
    let parent = "super::".repeat(depth.max(1));
    let relative = code.split(&parent).skip(1).filter(|_| depth > 0);
    let lists = code.split("commands::").skip(1).chain(relative).flat_map(|rest| {
        match rest.strip_prefix('{') {
            Some(list) => Vec::from_iter(list.split('}').take(1).flat_map(|list| list.split(','))),
            None => vec![rest],
        }
    });
    lists
        .map(|path| path.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect())
        .collect()
}

#[test]
fn no_import_circle_spans_two_commands() {
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in files("cli/src", ".rs") {
        let source = std::fs::read_to_string(root().join(&file)).expect("source");
        let path = file.with_extension("").display().to_string();
        match Vec::from_iter(path.trim_end_matches("/mod").split('/').skip(2))[..] {
            ["main" | "cli" | "dispatch", ..] => continue,
            ["commands", command, ref inner @ ..] => {
                let others = imported_commands(&source, inner.len() + 1)
                    .into_iter()
                    .filter(|name| name != command);
                imports.entry(command.to_owned()).or_default().extend(others);
            }
            _ => assert!(imported_commands(&source, 0).is_empty(), "{path} imports a command"),
        }
        assert!(
            !source.contains("cli::") && !source.contains("dispatch::"),
            "{path} imports upwards"
        );
    }
    assert!(imports["diff"].contains("apply") && imports["drain"].contains("standby"));
    while !imports.is_empty() {
        let leaf =
            imports.iter().find(|(_, used)| used.iter().all(|name| !imports.contains_key(name)));
        let leaf = leaf.unwrap_or_else(|| panic!("a circle: {imports:?}")).0.clone();
        imports.remove(&leaf);
    }
}

/// The anchor of a heading in links.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn links_lead_somewhere() {
    let read = |page: &Path| std::fs::read_to_string(root().join(page)).expect("a page");
    for page in files("", ".md") {
        let text = read(&page);
        let links = text.split("](").skip(1);
        for link in links.filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let beside = page.parent().unwrap_or(Path::new(""));
            let target = match file {
                "" => page.clone(),
                file => beside.join(file),
            };
            let there = root().join(&target).exists();
            assert!(there, "{}: {link} leads nowhere", page.display());
            let headed = heading.is_empty() || {
                let text = read(&target);
                let mut headings = text.lines().filter(|line| line.starts_with('#'));
                headings.any(|line| anchor(line) == heading)
            };
            assert!(headed, "{}: {link} has no such heading", page.display());
        }
    }
}
