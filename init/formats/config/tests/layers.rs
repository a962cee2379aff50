//! The import rules inside this crate.

use std::fs;
use std::path::{Path, PathBuf};

/// Each may import only those before it, so no import circle spans two of them.
const ORDER: &[&str] = &[
    "diagnostic",
    "cluster",
    "shared",
    "features::timing",
    "features::fence",
    "features::node",
    "features::boot",
    "features::general",
    "features::admin",
    "features::monitoring",
    "features::vip",
    "features::group",
    "features::quorum",
    "features::volume",
    "features::service",
    "features::backup",
    "features::balancer",
    "features::proxy",
    "features::bgp",
    "features::filter",
    "features::sysctl",
    "assembly",
    "tools",
];

fn rank(module: &str) -> Option<usize> {
    ORDER.iter().position(|unit| format!("{module}::").starts_with(&format!("{unit}::")))
}

fn sources(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// The paths at the start of this text: one, or one for each name in its braces.
fn leading_paths(text: &str) -> Vec<String> {
    let is_part = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | ':');
    let (path, rest) = text.split_at(text.find(|letter| !is_part(letter)).unwrap_or(text.len()));
    match rest.strip_prefix('{').and_then(|names| names.split_once("};")) {
        Some((names, _)) if path.is_empty() || path.ends_with("::") => {
            let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
            names.map(|name| format!("{path}{name}")).collect()
        }
        _ => vec![path.to_owned()],
    }
}

/// The paths from the crate's root that a module's code names, without its tests.
fn imports(module: &str, source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = lines.flat_map(|line| [line, "\n"]).collect();
    let mut found: Vec<_> = code.split("crate::").skip(1).flat_map(leading_paths).collect();
    let mut ancestors: Vec<_> = module.split("::").collect();
    for steps in 1..=ancestors.len() {
        ancestors.pop();
        let prefix: String = ancestors.iter().flat_map(|name| [name, "::"]).collect();
        let paths = code
            .split(&"super::".repeat(steps))
            .skip(1)
            .flat_map(leading_paths)
            .collect::<Vec<_>>();
        found.extend(
            paths
                .iter()
                .filter(|path| !path.starts_with("super"))
                .map(|path| format!("{prefix}{path}")),
        );
    }
    found
}

#[test]
fn no_module_imports_a_later_layer_or_feature() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut checked = 0;
    for file in sources(&root) {
        let relative = file.strip_prefix(&root).unwrap().with_extension("");
        let module = relative.to_str().unwrap().replace('/', "::");
        if ["lib", "features"].contains(&module.as_str()) || module.ends_with("::tests") {
            continue;
        }
        let own = rank(&module).unwrap_or_else(|| panic!("add {module} to ORDER"));
        for import in imports(&module, &fs::read_to_string(&file).unwrap()) {
            assert!(rank(&import).is_some_and(|other| other <= own), "{module} imports {import}");
            checked += 1;
        }
    }
    assert!(checked > 1000, "only {checked} imports were found");
}
