//! Applies the sysctls of the cluster file.

use std::collections::BTreeMap;
use std::fs;

/// The value that each changed sysctl had before.
#[derive(Debug, Default)]
pub(super) struct Sysctls(BTreeMap<String, String>);

fn path(name: &str) -> String {
    format!("/proc/sys/{}", name.replace('.', "/"))
}

impl Sysctls {
    /// Sets the `wanted` sysctls, and restores the original values of those that only earlier calls
    /// have set. Returns an error message for each sysctl that the kernel refuses.
    pub(super) fn apply(&mut self, wanted: &BTreeMap<String, String>) -> Vec<String> {
        for name in wanted.keys() {
            self.0
                .entry(name.clone())
                .or_insert_with(|| fs::read_to_string(path(name)).unwrap_or_default());
        }
        let set = |(name, old): (&String, &String)| {
            // The kernel ignores an empty write.
            let error =
                fs::write(path(name), format!("{}\n", wanted.get(name).unwrap_or(old).trim()))
                    .err()?;
            Some(format!("the sysctl {name}: {error}"))
        };
        self.0.iter().filter_map(set).collect()
    }
}
