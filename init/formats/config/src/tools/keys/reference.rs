//! Generates the reference pages of the keys and of the limits.

use kodo_tests_support::reference::{assert_current, table};

use super::{Key, all};
use crate::cluster::{Cluster, Profile};
use crate::features::node::network::lines;
use crate::features::{balancer, proxy};
use crate::shared::changes::{ChangeCost, duration_text};
use crate::shared::secrets;
use crate::shared::value::Choice as _;

/// Each cost of a change, with its word in doc comments and its explanation.
const COSTS: [(ChangeCost, &str, &str); 4] = [
    (ChangeCost::Nothing, "live", "`kodo apply` changes it, and nothing stops"),
    (
        ChangeCost::Deploy,
        "deploy",
        "`kodo apply` [restarts the service](../operate/deploys.md), and the later ones of its group. For the built-in web server, the group restarts",
    ),
    (ChangeCost::Restart, "restart", "`kodo apply` stops the group and starts it again"),
    (ChangeCost::Images, "image", "it needs [a new image](../operate/upgrading.md)"),
];

const GUIDE: &str = include_str!("../../../../../../docs/configure/cluster-file.md");

fn documented_cost(key: &Key) -> &str {
    key.description.change.as_deref().or(key.table.change.as_deref()).unwrap_or_default()
}

fn parse(text: &str) -> Option<Cluster> {
    Cluster::parse("", text, &secrets::placeholder).ok()
}

#[test]
fn every_key_has_a_type_a_description_and_a_cost() {
    for key in all() {
        let has_cost = COSTS.iter().any(|(_, word, _)| documented_cost(&key).starts_with(word));
        assert!(!key.forms.is_empty() && has_cost, "{key:?}");
        assert!(
            !key.description.meaning.is_empty(),
            "`{}` of {} needs a doc comment",
            key.name,
            key.header
        );
    }
}

#[test]
fn documented_costs_agree_with_the_differences_between_examples() {
    let examples =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../image/examples")).unwrap();
    let examples: Vec<_> = examples
        .filter_map(|file| parse(&std::fs::read_to_string(file.unwrap().path()).ok()?))
        .collect();
    let keys = all();
    let mut compared = 0;
    for found in
        examples.iter().flat_map(|old| examples.iter().flat_map(move |new| new.changes(old)))
    {
        let is_meant = |key: &&Key| {
            key.header.trim_matches(['[', ']']) == found.place.table
                && found.place.keys == [key.name]
        };
        let Some(documented) = keys.iter().find(is_meant).map(documented_cost) else { continue };
        let (_, word, _) = COSTS.iter().find(|(takes, ..)| *takes == found.takes).unwrap();
        let is_builtin = found.takes == ChangeCost::Restart && documented.contains("deploy");
        assert!(documented.contains(word) || is_builtin, "{found}, but documented as {documented}");
        compared += 1;
    }
    assert!(compared > 100, "{compared}");
}

/// The times of each profile, for the first cluster file of the guide.
fn profile_table() -> String {
    let example = GUIDE.split("```").nth(1).unwrap().trim_start_matches("toml");
    let rows = Profile::WORDS.iter().map(|(name, _)| {
        let timing = parse(&example.replace("\"steady\"", &format!("{name:?}"))).unwrap().timing;
        [
            format!("`{name:?}`"),
            duration_text(timing.keepalive),
            duration_text(timing.warntime),
            duration_text(timing.deadtime),
            duration_text(timing.lease),
            duration_text(timing.release),
        ]
    });
    table(["profile", "`keepalive`", "`warntime`", "`deadtime`", "`lease`", "`release`"], rows)
}

#[test]
fn reference_of_keys_is_current() {
    let mut page = "# Keys of the cluster file\n\n[The cluster file](../configure/cluster-file.md) is the introduction. `kodo diff` prints the cost of your own changes.\n".to_owned();
    page += &table(
        ["change", "on a running cluster"],
        COSTS.map(|(_, word, meaning)| [word.into(), meaning.into()]),
    );
    for keys in all().chunk_by(|one, other| one.header == other.header) {
        let header = keys[0].header;
        page += &format!("## `{header}`\n\n{}\n", keys[0].table.meaning);
        let row = |key: &Key| {
            let default = key.description.default.as_deref().unwrap_or(if key.is_required {
                "required"
            } else {
                ""
            });
            [
                format!("`{}`", key.name),
                default.into(),
                documented_cost(key).into(),
                key.description.meaning.clone(),
            ]
        };
        page += &table(["key", "default", "change", "meaning"], keys.iter().map(row));
        if header == "[timing]" {
            page += profile_table().trim_start();
        }
    }
    assert_current("keys.md", &page);
}

/// `cli/tests/limits.rs` exceeds each limit on files.
const INPUTS: &str = "## Files

`kodo check`, `image` and `apply` refuse more, before they load it into memory.

| file | at most |
| --- | --- |
| a cluster file, a text file that it names, or a `kodo.lock` | 4 MB |
| values in a cluster file | 20,000 |
| jobs of a service | 32 |
| variables and arguments of a service | 32 kB |
| a service's `files`, a recipe's overlay, or a `program` | 2 GB |
| files and directories in a service's `files` or an overlay | 200,000 |
| lines of a `.kodoignore` | 1,000 |
| the files of a container image | 512 MB |
| the files of all its layers, with those that later layers replace | 2 GB |
| files, directories and links of a container image | 200,000 |
| those of all its layers | 800,000 |
| a path in a layer | 2,048 bytes |
| layers | 128 |
| entries of a container image's own archive | 4,096 |
| that archive after decompression | 2 GB |
| its index, manifest or configuration | 4 MB |
| the headers of one entry in a tar archive, also of a volume | 4 MB |
| a file for `kodo import` | 1 MB |

Running nodes accept less: a cluster file of 128 kB with its secrets, and [about 40,000 files](../operate/configuration-changes.md#size).

## Requests to the API

A larger body gets the status 413.

| body | at most |
| --- | --- |
| a command in JSON | 1 kB |
| a request for a capture | 96 kB |
| a sealed cluster file with the list of its services' files, or a part of those files | 4,224 kB |
| a part of a volume's archive or of an image | 1 MB |
| a part of the input of `kodo run` | 512 kB |
";

#[test]
fn reference_of_limits_is_current() {
    use kodo_engine::limits as engine;
    use kodo_netstack::limits as network;
    use kodo_node::limits as node;
    let limits = [
        ("nodes", engine::NODES),
        ("heartbeat paths", engine::PATHS),
        ("groups", engine::GROUPS),
        ("groups, with a serial link or a heartbeat disk", lines::MAX_GROUPS),
        ("members of a group", engine::MEMBERS),
        ("colocations", engine::COLOCATIONS),
        ("orders", engine::ORDERS),
        (
            "services, including one for each group with a proxy",
            kodo_resource::service::limits::SERVICES,
        ),
        ("volumes and synced directories together", node::VOLUMES),
        ("virtual IPs (VIPs)", network::VIPS),
        ("addresses of one VIP", network::LIST),
        ("addresses of all VIPs", network::VIP_ADDRESSES),
        ("IPv6 addresses of all VIPs", node::VIP_ADDRESSES_IPV6),
        ("balancers", balancer::MAX_BALANCERS),
        ("server entries of all balancers", balancer::MAX_SERVERS),
        ("drained servers, and failed jobs without a volume", engine::MARKS),
        ("proxies", proxy::MAX_PROXIES),
        ("certificates by ACME", kodo_settings::acme::CERTIFICATES),
        ("NICs of a node", node::NICS),
        ("network ports of a node", network::PORTS),
        ("serial links of a node", network::LINES),
    ];
    let table = table(
        ["in one cluster", "at most"],
        limits.map(|(what, most)| [what.into(), most.to_string()]),
    );
    assert_current(
        "limits.md",
        &format!(
            "# Limits\n\n[Sizing](sizing.md) has the limits that depend on a node's memory.\n{table}{INPUTS}"
        ),
    );
}
