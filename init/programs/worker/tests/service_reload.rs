//! `kodo reload GROUP` on a pair.

use std::time::Duration;

use crate::pair::World;
use kodo_engine::GroupId;
use kodo_node::io::Request;

#[test]
fn reload_of_a_group_reaches_every_instance_of_its_hot_standby_service() {
    let mut world = World::new();
    world.file =
        world.file.replace("kind = \"builtin\"", "recipe = \"nginx\"\nmode = \"everywhere\"");
    world.boot(0);
    world.boot(1);
    world.run(Duration::from_secs(30));
    let cluster = kodo_config::Cluster::parse("pair.toml", &world.file, &kodo_config::no_files);
    let www = cluster.unwrap().groups.iter().position(|group| group.name == "www").unwrap();
    for node in 0..2 {
        let group = GroupId(u8::try_from(www).unwrap());
        world.request(node, Request::Reload { group, operator: "ada".try_into().unwrap() });
    }
    assert_eq!(world.reloads, [0, 1]);
}
