//! Chooses the long scenarios that one commit must pass too.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

const COUNT: usize = 2;
/// The beginnings of the names of those that take several minutes from an empty cache, or need a
/// program that only `lab-long` installs.
const TOO_LONG: &[&str] = &[
    "acme::",
    "busy::",
    "database::",
    "edge::",
    "fencing::",
    "heartbeats::",
    "large_bodies::",
    "matrix::",
    "media::a_power_cut",
    "media::an_image",
    "media::three_nodes",
    "network::a_pair_without_disks_gets",
    "operator_plane::slow",
    "operator_plane::the_command",
    "policy::n_plus_one",
    "postgresql::",
    "processes::each",
    "releases::",
    "resizing::",
    "rotation::",
    "routed::active",
    "shared::",
    "suites::",
    "tables::",
    "tutorial::",
];

/// The same sources always get the same scenarios.
pub(super) fn choose(mut all: Vec<String>, sources: u64) -> Vec<String> {
    all.retain(|name| !TOO_LONG.iter().any(|it| name.starts_with(it)));
    all.sort_by_key(|name| BuildHasherDefault::<DefaultHasher>::new().hash_one((sources, name)));
    all.truncate(COUNT);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_cover_all_affordable_scenarios() {
        let all =
            Vec::from_iter((0..50).map(|n| format!("cables::{n}")).chain([TOO_LONG[0].to_owned()]));
        let seen =
            std::collections::BTreeSet::from_iter((0..500).flat_map(|it| choose(all.clone(), it)));
        assert_eq!(seen, all[..50].iter().cloned().collect());
    }
}
