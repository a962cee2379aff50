//! Resources that are in the running file and in the new one keep their id.

use std::fs;
use std::path::Path;

use kodo_config::Cluster;
use kodo_node::config::ResourceTarget;
use kodo_node::io::{ServiceId, VipIndex};
use kodo_node::{Config, NodeStagingError, ServiceSlots};

fn example() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../image/examples/web.toml");
    fs::read_to_string(path).unwrap()
}

fn node1_config(text: &str) -> Config {
    let load = kodo_config::no_files;
    Cluster::parse("web.toml", text, &load).unwrap().node("node1").unwrap()
}

/// Lines for one more service and VIP, to put before the others in the file.
fn extra_tables(n: usize) -> String {
    format!(
        "[[service]]\nname = \"more{n}\"\nkind = \"builtin\"\nport = {}\n\
         [[vip]]\nname = \"vip{n}\"\naddress = \"192.168.0.{}/24\"\n\
         [[group]]\nname = \"group{n}\"\nmembers = [\"more{n}\", \"vip{n}\"]\nprefer = [\"node1\"]\n",
        8000 + n,
        100 + n
    )
}

fn example_with_extra_group(n: usize) -> String {
    example().replacen("[[service]]", &format!("{}[[service]]", extra_tables(n)), 1)
}

fn names(config: &Config) -> Vec<&str> {
    let resources = config.engine.resources.iter();
    resources.map(|resource| resource.name.as_str()).collect()
}

fn members(config: &Config, group: usize) -> Vec<&str> {
    let members = config.engine.groups[group].members.iter();
    members.map(|id| names(config)[id.index()]).collect()
}

#[test]
fn new_resources_are_appended_and_old_ones_keep_their_ids() {
    let running = node1_config(&example());
    let mut next = node1_config(&example_with_extra_group(1));
    assert_eq!(names(&next), ["more1", "web", "vip1", "vip"]);
    let slots = next.assign_slots(&running).unwrap();
    assert_eq!(names(&next), ["web", "vip", "more1", "vip1"]);
    assert_eq!(slots, [ServiceId(1), ServiceId(0)].into_iter().collect::<ServiceSlots>());
    assert_eq!(members(&next, 0), ["more1", "vip1"]);
    assert_eq!(members(&next, 1), ["web", "vip"]);
    assert_eq!(next.supervisor.services[1].name, "more1");
    assert_eq!(next.netstack.vips.addresses(VipIndex(1))[0].to_string(), "192.168.0.101");
    assert_eq!(next.resources[2], ResourceTarget::Service(ServiceId(1)));
}

#[test]
fn removed_resource_keeps_its_slot_and_returns_to_it() {
    let grown_up = node1_config(&example_with_extra_group(1));
    let mut next = node1_config(&example());
    next.assign_slots(&grown_up).unwrap();
    assert_eq!(names(&next), names(&grown_up), "in no group any more");
    assert_eq!(members(&next, 0), ["web", "vip"]);
    let mut again = node1_config(&example_with_extra_group(1));
    again.assign_slots(&next).unwrap();
    assert_eq!(names(&again), names(&grown_up));
}

#[test]
fn renamed_vip_keeps_its_slot_by_its_address() {
    let running = node1_config(&example());
    let renamed = example()
        .replace("name = \"vip\"", "name = \"front\"")
        .replace("\"web\", \"vip\"", "\"web\", \"front\"");
    let mut next = node1_config(&renamed);
    next.assign_slots(&running).unwrap();
    assert_eq!(names(&next), ["web", "front"]);
}

#[test]
fn slots_run_out_after_too_many_replaced_services() {
    let mut running = node1_config(&example());
    let mut full = None;
    for n in 1..80 {
        let mut next = node1_config(&example_with_extra_group(n));
        match next.assign_slots(&running) {
            Ok(_) => running = next,
            Err(unfit) => {
                full = Some((n, unfit));
                break;
            }
        }
    }
    assert_eq!(full, Some((64, NodeStagingError::Full)), "64 services, one of them web");
}
