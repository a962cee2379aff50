//! The old cluster's heartbeat networks become ports with UDP heartbeats.

use super::networks::{instance, ports};
use super::{assert_contains, assert_lacks, cluster_of, notes_of, text_of, text_without_notes};

fn unicast(own: &str, peer: &str, vip: &str) -> String {
    instance("A", "eth0", &format!("unicast_src_ip {own}\n unicast_peer {{\n {peer}\n }}"), vip)
}

#[test]
fn unicast_across_a_router_gives_udp_and_reports_the_vip() {
    let one = unicast("172.16.4.21", "172.29.0.22", "172.24.0.9/24");
    let two = unicast("172.29.0.22", "172.16.4.21", "172.24.0.9/24");
    for files in [&[("a.conf", &*one), ("b.conf", &*two)][..], &[("a.conf", &*one)]] {
        let cluster = cluster_of(files);
        assert_eq!(ports(&cluster, 0), ["Lan 172.16.4.21/24 via 172.16.4.1 Udp"]);
        assert_eq!(ports(&cluster, 1), ["Lan 172.29.0.22/24 via 172.29.0.1 Udp"]);
        assert!(cluster.vips.is_empty());
        let notes = notes_of(files).join("\n");
        assert_contains(
            &notes,
            &["172.24.0.9: the nodes are in different networks", "ARP cannot move"],
        );
    }
}

#[test]
fn vip_outside_the_nodes_network_gets_an_explicit_lan() {
    let one = unicast("172.16.4.21", "172.16.4.22", "198.51.100.9/29");
    let files = [("a.conf", &*one)];
    assert_eq!(ports(&cluster_of(&files), 1), ["Lan 172.16.4.22/24 via 172.16.4.1 Udp"]);
    assert_contains(&text_without_notes(&files), &["address = \"198.51.100.9/29\"\nlan = 1"]);
}

#[test]
fn a_peer_belongs_to_the_node_that_does_not_list_it() {
    let file =
        |peer| instance("A", "eth0", &format!("unicast_peer {{\n {peer}\n }}"), "10.2.0.80/24");
    let one = file("10.2.0.11");
    let two = file("10.2.0.12");
    let cluster = cluster_of(&[("a.conf", &one), ("b.conf", &two)]);
    assert_eq!(ports(&cluster, 0), ["Lan 10.2.0.12/24 via 10.2.0.1 Udp"]);
}

#[test]
fn multicast_vrrp_on_another_interface_is_an_ethernet_crossover() {
    let conf = instance("A", "eth1", "", "10.2.0.80/24 dev eth0");
    let cluster = cluster_of(&[("a.conf", &conf)]);
    assert_eq!(ports(&cluster, 0), ["Lan 10.2.0.2/24 via 10.2.0.1 Ethernet", "Crossover Ethernet"]);
}

#[test]
fn heartbeats_media_use_udp_on_the_old_port() {
    for (media, port) in [
        ("bcast eth0", 694),
        ("udpport 6940\nbcast eth0", 6940),
        ("ucast eth0 fir", 694),
        ("mcast eth0 239.1.2.3 7001 1 0", 7001),
    ] {
        let cf = format!("node ash fir\n{media}\n");
        let cluster = cluster_of(&[("ha.cf", &cf), ("haresources", "ash 10.2.0.80/24\n")]);
        assert_eq!(ports(&cluster, 0), ["Lan 10.2.0.2/24 via 10.2.0.1 Udp"], "{media}");
        assert_eq!(cluster.udp_port, port, "{media}");
    }
}

#[test]
fn ucast_gives_addresses_but_not_their_nodes() {
    let cf = |last| format!("node ash fir\nucast eth0 10.2.0.{last}\nucast bond1 10.2.1.{last}\n");
    let one = cf(11);
    let two = cf(12);
    let files = [("a/ha.cf", &*one), ("b/ha.cf", &*two), ("haresources", "ash 10.2.0.80\n")];
    assert_eq!(
        ports(&cluster_of(&files), 1),
        ["Lan 10.2.0.12/24 via 10.2.0.1 Udp", "Crossover bond 10.2.1.12/24 Udp"]
    );
    assert_eq!(text_of(&files).matches("which node has this address").count(), 4);
}

#[test]
fn the_vlan_with_the_old_heartbeats_is_the_path_of_its_nic() {
    let resources = "ash 10.2.7.80/24/eth0.7 10.2.8.80/24/eth0.8 10.2.9.80/24/eth0.9\n";
    let cluster =
        cluster_of(&[("ha.cf", "node ash fir\nbcast eth0.8\n"), ("haresources", resources)]);
    assert_eq!(
        ports(&cluster, 0),
        [
            "Lan vlan 7 10.2.7.2/24 via 10.2.7.1 None",
            "Lan vlan 8 10.2.8.2/24 Udp",
            "Lan vlan 9 10.2.9.2/24 None"
        ]
    );
}

fn corosync(ash: [&str; 2], fir: [&str; 2]) -> String {
    let node = |name, [zero, one]: [&str; 2]| {
        format!(" node {{\n ring0_addr: {zero}\n ring1_addr: {one}\n name: {name}\n }}\n")
    };
    format!("totem {{\n version: 2\n}}\nnodelist {{\n{}{}}}\n", node("fir", fir), node("ash", ash))
}

const CRM: (&str, &str) =
    ("crm.txt", "node ash\nnode fir\nprimitive ip IPaddr2 params ip=10.2.0.80 cidr_netmask=24\n");

#[test]
fn corosync_rings_give_each_node_its_addresses() {
    let conf = corosync(["10.7.0.1", "10.2.0.11"], ["10.7.0.2", "10.2.0.12"]);
    let files = [CRM, ("corosync.conf", &conf)];
    let cluster = cluster_of(&files);
    assert_eq!(
        ports(&cluster, 0),
        ["Lan 10.2.0.11/24 via 10.2.0.1 Udp", "Crossover 10.7.0.1/24 Udp"]
    );
    assert_eq!(cluster.udp_port, 5405);
    assert_lacks(&text_of(&files), &["which node", "the node's own address"]);

    let conf = corosync(["ash", "ash-2"], ["fir", "fir-2"]);
    let cluster = cluster_of(&[CRM, ("corosync.conf", &conf)]);
    assert_eq!(
        ports(&cluster, 0),
        ["Lan 10.2.0.2/24 via 10.2.0.1 Udp", "Crossover 192.0.2.2/24 Udp"]
    );
}

#[test]
fn a_routed_ring_is_a_further_lan_with_routes() {
    let conf = corosync(["10.2.0.11", "10.7.0.11"], ["10.2.0.12", "10.8.0.12"]);
    let cluster = cluster_of(&[CRM, ("corosync.conf", &conf)]);
    assert_eq!(ports(&cluster, 0)[1], "Lan 10.7.0.11/24 to 10.8.0.0/24 via 10.7.0.1 Udp");
    assert_eq!(cluster.vips.len(), 1);
}
