//! Chooses the long scenarios that one commit must pass too.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

const COUNT: usize = 1;
/// The beginnings of the names of those that take several minutes from an empty cache, or need a
/// program that only `lab-long` installs.
const TOO_LONG: &[&str] = &[
    "acme::",
    "applications::",
    "boot_ways::every_way",
    "busy::",
    "database::",
    "deploys::",
    "diagnosis::capture_of",
    "edge::",
    "fencing::",
    "hardware::server_with",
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
    "problems::",
    "processes::each",
    "reboots::timeline",
    "releases::",
    "request_log::",
    "resizing::",
    "rotation::",
    "routed::active",
    "runs::",
    "shared::",
    "stalls::",
    "suites::",
    "tables::",
    "tutorial::",
    "volumes::records_survive_beside",
];

/// Modules of scenarios, each with parts of the paths whose code it runs. A path that contains the
/// module's own name needs no entry.
const SUBJECTS: &[(&str, &[&str])] = &[
    ("addresses", &["vip", "netstack/"]),
    ("agents", &["/agent", "/svc/"]),
    ("archives", &["archive"]),
    ("boots", &["/pid1/", "loader"]),
    ("cables", &["/engine/", "netstack/", "/net/"]),
    ("deaths", &["/engine/", "/node/", "/resource/"]),
    ("diagnosis", &["commands/connections", "capture"]),
    ("hardware", &["/dev/", "modules"]),
    ("health", &["/probe/"]),
    ("hostile", &["netstack/", "/gate"]),
    ("imported", &["/import/"]),
    ("media", &["image/src/disk", "slots"]),
    ("monitoring", &["/notify/"]),
    ("nat", &["conntrack", "/filter"]),
    ("network", &["boot-server", "dhcp"]),
    ("operator_plane", &["/admin/", "/api/"]),
    ("origins", &["image/src/root", "recipes"]),
    ("policy", &["/group/", "place"]),
    ("ports", &["/net/", "nics"]),
    ("processors", &["queues", "sysctl"]),
    ("reload", &["apply", "changes", "reader"]),
    ("routed", &["bgp"]),
    ("security", &["/tls/", "/sealed/"]),
    ("services", &["/svc/", "/service"]),
    ("sites", &["files"]),
    ("state", &["state_partition"]),
    ("synced", &["/sync"]),
    ("tcp_proxy", &["proxy"]),
    ("time", &["sntp"]),
    ("volumes", &["volume"]),
    ("votes", &["quorum", "/engine/"]),
];

/// Whether a scenario runs the code in this file.
fn concerns(scenario: &str, path: &str) -> bool {
    let module = scenario.split("::").next().unwrap_or(scenario);
    let mut subjects =
        SUBJECTS.iter().filter(|(name, _)| *name == module).flat_map(|(_, parts)| *parts);
    path.split(['/', '.']).any(|name| name == module) || subjects.any(|part| path.contains(part))
}

/// Prefers the scenarios that concern the most changed paths. Among equals, the digest of the sources decides.
pub(super) fn choose(
    mut all: Vec<String>,
    changed: &BTreeSet<String>,
    sources: u64,
) -> Vec<String> {
    all.retain(|name| !TOO_LONG.iter().any(|prefix| name.starts_with(prefix)));
    all.sort_by_cached_key(|name| {
        let concerned = changed.iter().filter(|path| concerns(name, path)).count();
        (Reverse(concerned), BuildHasherDefault::<DefaultHasher>::new().hash_one((sources, name)))
    });
    all.truncate(COUNT);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scenarios() -> Vec<String> {
        let others = ["routed::a", "proxy::a", "acme::a"].map(str::to_owned);
        (0..50).map(|number| format!("cables::{number}")).chain(others).collect()
    }

    #[test]
    fn changed_paths_choose_their_scenarios() {
        let chosen = |path: &str| {
            choose(scenarios(), &[path.to_owned(), "init/acme/src/main.rs".to_owned()].into(), 1)
        };
        assert_eq!(chosen("init/pid1/src/pid1/bgp.rs"), ["routed::a"]);
        assert_eq!(chosen("init/worker/src/helpers/proxy/mod.rs"), ["proxy::a"]);
    }

    #[test]
    fn unrelated_commits_cover_all_affordable_scenarios() {
        let chosen = (0..500).flat_map(|sources| choose(scenarios(), &BTreeSet::new(), sources));
        assert_eq!(BTreeSet::from_iter(chosen).len(), scenarios().len() - 1);
    }

    #[test]
    fn every_subject_is_a_module_of_scenarios() {
        let directory = crate::workspace().join("tests/lab/tests/scenarios");
        for (module, _) in SUBJECTS {
            assert!(directory.join(format!("{module}.rs")).exists(), "{module}");
        }
    }
}
