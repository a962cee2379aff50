//! Management controllers: what they mean to the nodes, and what a change costs.

use std::time::Duration;

use kodo_config::cluster::{FenceKind, Secret};
use kodo_config::{Bundle, Cluster, FileKind, LoadError, Severity};

const PAIR: &str = include_str!("cases/pair.toml");

/// The pair's file with a BMC for each node. `last` is appended to each BMC's table.
fn pair_with_bmcs(last: &str) -> String {
    let mut number = 117;
    let nodes = PAIR.split("device = \"ttyS1\"\n").collect::<Vec<_>>();
    let fence = |node: &str| {
        number += 1;
        format!(
            "{node}device = \"ttyS1\"\n[[node.fence]]\nkind = \"redfish\"\n\
             address = \"10.0.0.{number}\"\nuser = \"kodo\"\n{last}\n"
        )
    };
    let [nodes @ .., rest] = &nodes[..] else { unreachable!("it has two nodes") };
    nodes.iter().copied().map(fence).collect::<String>() + rest
}

fn load(secret: FileKind, path: &str) -> Result<String, LoadError> {
    assert_eq!(secret, FileKind::Password);
    Ok(path.trim_end_matches(".password").to_owned() + "\n")
}

fn cluster(last: &str) -> Cluster {
    let read = Cluster::parse("cluster.toml", &pair_with_bmcs(last), &load);
    read.unwrap_or_else(|items| panic!("{}", items[0]))
}

#[test]
fn bmc_defaults_follow_from_its_kind() {
    let cluster = cluster("password = \"geheim\"");
    assert!(cluster.notes.iter().all(|item| item.severity == Severity::Note));
    let fence = &cluster.nodes[1].fences[0];
    assert_eq!((fence.kind, fence.port, fence.level), (FenceKind::Redfish, 443, 1));
    assert_eq!((fence.timeout, &fence.system), (Duration::from_secs(20), &None));
    assert_eq!(fence.address, "10.0.0.119".parse::<std::net::IpAddr>().unwrap());
    assert_eq!(fence.password, Secret::from("geheim".to_owned()));
}

#[test]
fn inline_password_and_password_file_give_the_same_hash() {
    let inline = cluster("password = \"geheim\"");
    let hash = inline.file_hash();
    assert_eq!(cluster("password_file = \"geheim.password\"").file_hash(), hash);
    for other in ["password = \"Geheim\"", "password = \"geheim\"\nlevel = 2"] {
        assert_ne!(cluster(other).file_hash(), hash, "{other}");
    }
    let bare = Cluster::parse("cluster.toml", PAIR, &load).unwrap();
    assert_ne!(bare.file_hash(), hash);
    assert!(!format!("{inline:?}").contains("geheim"));
}

#[test]
fn bmcs_and_passwords_change_without_a_new_image() {
    let without_bmcs = Cluster::parse("cluster.toml", PAIR, &load).unwrap();
    let old = cluster("password = \"geheim\"");
    let new = cluster("password = \"anders\"");
    let changes_between = |old: &Cluster, new: &Cluster| {
        let changes = new.changes(old);
        assert_eq!(new.check_live_change(old, &changes), Ok(()));
        changes.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(
        changes_between(&without_bmcs, &old)[0],
        "node node1: fence 1: new, redfish 10.0.0.118 port 443, user kodo, level 1, timeout 20s"
    );
    assert_eq!(
        changes_between(&old, &new),
        [1, 2]
            .map(|node| format!("node node{node}: fence 1: password: one password -> another one"))
    );
}

#[test]
fn bundle_contains_password_files() {
    let text = pair_with_bmcs("password_file = \"geheim.password\"");
    let (bundle, cluster) = Cluster::gather("cluster.toml", &text, &load).unwrap();
    let arrived =
        Cluster::of_bundle(&Bundle::from_bytes(&bundle.to_bytes()).unwrap(), "cluster.toml")
            .unwrap();
    assert_eq!(arrived.file_hash(), cluster.file_hash());
    assert_eq!(arrived.nodes[0].fences, cluster.nodes[0].fences);
}
