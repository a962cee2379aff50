//! Finds the long scenarios that a change concerns.
//!
//! The documentation of each module with such scenarios has a line `Concerns: TEXT...`. The module
//! is concerned by a change of itself, or of a file whose path contains one of those texts.

use std::collections::BTreeSet;

use crate::{Result, workspace};

const SCENARIOS: &str = "tests/lab/tests/scenarios";

/// The modules with long scenarios, each with the texts of its paths.
fn long_modules() -> Result<Vec<(String, Vec<String>)>> {
    let mut modules = Vec::new();
    for entry in std::fs::read_dir(workspace().join(SCENARIOS))? {
        let file = entry?.file_name();
        let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".rs")) else { continue };
        let path = format!("{SCENARIOS}/{name}.rs");
        let source = std::fs::read_to_string(workspace().join(&path))?;
        if source.contains(&format!("#[ignore = \"{}\"]", crate::test::LONG)) {
            let lines = source.lines().filter_map(|line| line.strip_prefix("//! Concerns: "));
            let texts = lines.flat_map(|line| line.split(' ')).map(|text| text.replace('`', ""));
            modules.push((name.to_owned(), texts.chain([path]).collect()));
        }
    }
    Ok(modules)
}

/// The names of the concerned modules, as `cargo xtask test` takes them.
pub(crate) fn concerned_modules(paths: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let is_scenario_input =
        |path: &&String| path.starts_with(SCENARIOS) || !path.contains("/tests");
    let is_changed =
        |text: &String| paths.iter().filter(is_scenario_input).any(|path| path.contains(text));
    let concerned = long_modules()?.into_iter().filter(|(_, texts)| texts.iter().any(is_changed));
    Ok(concerned.map(|(name, _)| format!("{name}::")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_module_names_files_that_exist() {
        let files = ignore::WalkBuilder::new(workspace()).require_git(false).build().flatten();
        let files: Vec<String> = files.map(|file| file.path().display().to_string()).collect();
        for (module, texts) in long_modules().unwrap() {
            assert!(texts.len() > 1, "{module} lacks a line `//! Concerns: `");
            for text in texts {
                assert!(files.iter().any(|file| file.contains(&text)), "{module}: {text}");
            }
        }
    }

    #[test]
    fn change_of_a_source_or_of_a_scenario_names_its_modules() {
        let of = |path: &str| concerned_modules(&[path.to_owned()].into()).unwrap();
        assert!(of("init/programs/worker/src/helpers/volume/mirror/drbd.rs").contains("volumes::"));
        assert_eq!(of("tests/lab/tests/scenarios/time.rs"), ["time::".to_owned()].into());
        assert!(of("init/programs/worker/src/helpers/volume/format/tests.rs").is_empty());
        assert!(of("README.md").is_empty());
    }
}
