//! Mirrored volumes: their translation for the nodes, and the cost of a change.

use std::time::Duration;

use kodo_config::Cluster;
use kodo_config::cluster::{FileSystem, Partition, Replication, ReplicationLink, VolumeStorage};
use kodo_engine::config::Exclusivity;
use kodo_node::config::ResourceTarget;
use kodo_node::io::VolumeId;

/// A pair with one volume.
const DATA: &str = include_str!("cases/data.toml");

/// A second volume with its group.
const MORE: &str = "
[[volume]]
name = \"logs\"
partition = \"logs\"
mount = \"/logs\"

[[service]]
name = \"log\"
port = 514
program = \"log\"
user = 1000
probe = { kind = \"tcp\" }

[[group]]
name = \"logs\"
members = [\"logs\", \"log\"]
";

fn accepted(text: &str) -> Cluster {
    let cluster = Cluster::parse("data.toml", text, &kodo_config::no_files);
    cluster.unwrap_or_else(|items| panic!("{}", items[0]))
}

/// The pair with one text replaced.
fn data_with(old: &str, new: &str) -> String {
    assert!(DATA.contains(old), "{old}");
    DATA.replacen(old, new, 1)
}

/// The differences between two files, as `kodo diff` prints them.
fn listed_changes(old: &str, new: &str) -> Vec<String> {
    let changes = accepted(new).changes(&accepted(old));
    changes.iter().map(ToString::to_string).collect()
}

#[test]
fn a_node_gets_its_volumes_as_mirrored_resources() {
    let cluster = accepted(&(DATA.to_owned() + MORE));
    let volume = &cluster.volumes[0];
    let partition = Partition { name: "shop-data".into(), file_system: FileSystem::Ext4 };
    assert_eq!(volume.store, VolumeStorage::Mirrored(partition, Some(30)));
    let config = cluster.node("node1").unwrap();
    let members = config.engine.groups[1].members.iter();
    let names = members.map(|member| config.engine.resources[member.index()].name.as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["logs", "log"]);
    let at = config.engine.groups[1].members[0].index();
    assert_eq!(config.resources[at], ResourceTarget::Volume(VolumeId(1)));
    let resource = &config.engine.resources[at];
    assert_eq!(resource.exclusivity, Exclusivity::Mirrored);
    let times = [resource.start_timeout, resource.stop_timeout];
    assert_eq!(times, [60, 20].map(Duration::from_secs));
}

#[test]
fn replicas_connect_over_the_crossover_and_the_lan() {
    let link = |own: &str, peer: &str| {
        Some(ReplicationLink { own: own.parse().unwrap(), peer: peer.parse().unwrap() })
    };
    let cluster = accepted(&(DATA.to_owned() + MORE));
    let first = Replication {
        node: 1,
        port: 7788,
        crossover: link("10.9.9.1", "10.9.9.2"),
        lan: link("10.0.0.18", "10.0.0.19"),
    };
    assert_eq!(cluster.replications(0, 0).next(), Some(first));
    let second = Replication {
        node: 0,
        port: 7789,
        crossover: link("10.9.9.2", "10.9.9.1"),
        lan: link("10.0.0.19", "10.0.0.18"),
    };
    assert_eq!(cluster.replications(1, 1).next(), Some(second));
    let apart = accepted(&data_with("10.9.9.2/24", "10.9.8.2/24"));
    let ways = apart.replications(0, 0).next().unwrap();
    assert_eq!((ways.crossover, ways.lan), (None, link("10.0.0.18", "10.0.0.19")));
}

#[test]
fn a_node_that_may_not_run_the_group_has_no_replica() {
    let cluster = accepted(include_str!("good/volumes.toml"));
    assert_eq!(cluster.replica_nodes(0).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn replication_secret_is_derived_from_the_cluster_key() {
    let key = "00112233445566778899aabbccddeeff0123456789abcdef0123456789abcdef";
    let other = accepted(&data_with(key, &key.replace("00", "01")));
    let secrets = [accepted(DATA), other].map(|file| Replication::secret(&file.keys[0]));
    assert_ne!(secrets[0], secrets[1]);
    assert!(
        secrets.iter().all(|secret| secret.expose().len() == 32 && !key.contains(secret.expose()))
    );
}

#[test]
fn volume_changes_need_new_images() {
    let mount = "mount = \"/data\"\n";
    let images = " (needs new images)";
    for (old, new, expected) in [
        ("shop-data", "other", "partition: shop-data -> other"),
        (mount, "mount = \"/other\"\n", "mount: /data -> /other"),
        (mount, "mount = \"/data\"\ncompare = \"never\"\n", "compare: 30 -> never"),
        (mount, "mount = \"/data\"\nfile_system = \"xfs\"\n", "file_system: ext4 -> xfs"),
    ] {
        let text = data_with(old, new);
        assert_eq!(listed_changes(DATA, &text), [format!("volume data: {expected}{images}")]);
        let [old, new] = [DATA, &text].map(accepted);
        assert_ne!(old.file_hash(), new.file_hash(), "{expected}");
        assert!(new.groups_to_stop(&old).unwrap_err().ends_with(images), "{expected}");
    }
    let two = DATA.to_owned() + MORE;
    let first = "volume data: new, ext4 on the partition shop-data, at /data (needs new images)";
    let bare = data_with("members = [\"data\", \"db\", \"vip\"]", "members = [\"db\", \"vip\"]");
    let (before, rest) = bare.split_once("[[volume]]").unwrap();
    let bare = before.to_owned() + rest.split_once("\n\n").unwrap().1;
    assert!(listed_changes(&bare, DATA).contains(&first.to_owned()));
    let refused = accepted(DATA).groups_to_stop(&accepted(&bare)).unwrap_err();
    assert_eq!(refused, first);
    let second = "volume logs: new, ext4 on the partition logs, at /logs (needs new images)";
    assert!(listed_changes(DATA, &two).contains(&second.to_owned()));
    assert!(listed_changes(&two, DATA).iter().all(|line| !line.ends_with(images)));
    let port = "volume logs: port: 7789 -> 7788 (needs new images)";
    assert!(listed_changes(&two, &(bare + MORE)).contains(&port.to_owned()));
}

#[test]
fn moving_a_replica_to_another_node_needs_new_images() {
    let third = "
[[node]]
name = \"node3\"

[[node.nic]]
role = \"lan\"
mac = \"52:54:00:00:03:01\"
address = [\"10.0.0.20/24\"]

[[volume]]";
    let (before, rest) = DATA.split_once("[witness]").unwrap();
    let (_, rest) = rest.split_once("\n\n").unwrap();
    let three = before.replace("witness", "quorum") + &rest.replacen("[[volume]]", third, 1);
    let on = |nodes: &str| three.clone() + &format!("prefer = [{nodes}]\n");
    let pair = on("\"node1\", \"node2\"");
    let list = listed_changes(&pair, &on("\"node3\", \"node1\""));
    assert_eq!(list[0], "volume data: nodes: node1, node2 -> node1, node3 (needs new images)");
    let list = listed_changes(&pair, &on("\"node2\", \"node1\""));
    assert_eq!(list, ["group shop: prefer: node1, node2 -> node2, node1"]);
}

fn warnings(text: &str) -> String {
    let cluster = accepted(text);
    cluster.notes.iter().map(ToString::to_string).collect()
}

#[test]
fn volume_timeouts_reach_the_engine_and_change_the_hash_only_when_set() {
    let set = |lines: &str| data_with("mount = \"/data\"", &format!("mount = \"/data\"\n{lines}"));
    let hash = accepted(DATA).file_hash();
    assert_eq!(accepted(&set("start_timeout = \"60s\"")).file_hash(), hash);
    let longer = accepted(&set("start_timeout = \"4min\"\nstop_timeout = \"50s\""));
    assert_ne!(longer.file_hash(), hash);
    assert_eq!(accepted(&set("disk_timeout = \"3min\"")).file_hash(), hash);
    assert_ne!(accepted(&set("disk_timeout = \"20s\"")).file_hash(), hash);
    let config = longer.node("node1").unwrap();
    let volume = &config.engine.resources[config.engine.groups[0].members[0].index()];
    assert_eq!([volume.start_timeout, volume.stop_timeout], [240, 50].map(Duration::from_secs));
    assert!(
        Cluster::parse("data.toml", &set("stop_timeout = \"5min\""), &kodo_config::no_files)
            .is_err()
    );
}

#[test]
fn volume_group_without_ping_targets_is_warned_of() {
    const WARNING: &str = "does not fail over if its node's LAN fails";
    assert!(!warnings(DATA).contains(WARNING));
    assert!(warnings(&data_with("ping = [\"10.0.0.1\"]", "")).contains(WARNING));
}

#[test]
fn check_knows_the_needs_of_the_mariadb_recipe() {
    let example = include_str!("../../../../image/examples/mariadb.toml");
    assert!(!warnings(example).contains("`mariadb` has no"));
    let careless = example.replace("\nenvironment =", "\n# environment =");
    assert!(warnings(&careless).contains("no MARIADB_ROOT_PASSWORD"));
}

#[test]
fn check_knows_the_needs_of_the_postgresql_recipe() {
    let example = include_str!("../../../../image/examples/database.toml");
    assert!(!warnings(example).contains("`postgresql` has no"));
    let careless = example
        .replace("mount = \"/data\"", "mount = \"/srv/database\"")
        .replace("\nenvironment =", "\n# environment =")
        .replace("\nstart_timeout =", "\n# start_timeout =");
    let found = warnings(&careless);
    assert!(
        found.contains("no volume at /data") && found.contains("no POSTGRES_PASSWORD"),
        "{found}"
    );
    assert_eq!(accepted(&careless).services[0].start_timeout, Duration::from_secs(180));
    // Accepted by release 96f91c0, whose default was 10s.
    accepted(&(careless + "failure_timeout = \"2min\"\n"));
}
