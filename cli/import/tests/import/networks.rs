//! The LANs of the VIPs: VLANs, bonds, several networks, routes and forwarding.

use kodo_config::Cluster;
use kodo_config::cluster::{Nic, Vip};
use kodo_import::{OperatorAdditions, import};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::{
    assert_contains, assert_lacks, cluster_of, import_and_check, notes_of, sources, text_of,
    text_without_notes,
};

/// One line for each port of a node, as the checker reads it.
pub(super) fn ports(cluster: &Cluster, node: usize) -> Vec<String> {
    let line = |nic: &Nic| {
        let mut words = vec![format!("{:?}", nic.role)];
        words.extend(nic.bond.as_ref().map(|_| "bond".to_owned()));
        words.extend(nic.vlan.map(|id| format!("vlan {id}")));
        words.extend(nic.addresses.iter().map(ToString::to_string));
        words.extend(nic.gateways.iter().map(|gateway| format!("via {gateway}")));
        words.extend(nic.routes.iter().map(|route| format!("to {} via {}", route.to, route.via)));
        words.extend(nic.forward.then(|| "forward".to_owned()));
        words.push(format!("{:?}", nic.heartbeat));
        words.join(" ")
    };
    cluster.nodes[node].nics.iter().map(line).collect()
}

/// One line for each VIP: its LAN, from 1, and its addresses.
pub(super) fn vips(cluster: &Cluster) -> Vec<String> {
    let line = |vip: &Vip| {
        let addresses: Vec<String> = vip.addresses.iter().map(ToString::to_string).collect();
        format!("{}: {}", vip.lan + 1, addresses.join(" "))
    };
    cluster.vips.iter().map(line).collect()
}

fn sync_group(names: &str) -> String {
    format!("vrrp_sync_group ALL {{\n group {{\n {names}\n }}\n}}\n")
}

pub(super) fn instance(name: &str, port: &str, lines: &str, vips: &str) -> String {
    format!(
        "vrrp_instance {name} {{\n interface {port}\n {lines}\n virtual_ipaddress {{\n {vips}\n }}\n}}\n"
    )
}

#[test]
fn prefix_of_host_addresses_is_guessed_or_given() {
    let conf = instance("A", "eth0", "", "10.2.1.80/32") + &instance("B", "eth0", "", "10.2.2.80");
    let text = text_of(&[("keepalived.conf", &conf)]);
    assert_contains(
        &text,
        &[
            "\"10.2.1.80/22\"",
            "\"10.2.2.80/22\"",
            "REPLACE: the node's own address, and the prefix length",
        ],
    );
    let known = OperatorAdditions {
        nodes: ["node1=10.2.0.11/16", "node2=10.2.0.12/16"]
            .map(|text| text.parse().expect("sound"))
            .to_vec(),
        gateway: None,
    };
    let made = import(&sources(&[("keepalived.conf", &conf)]), &known).expect("a cluster file");
    assert_contains(&made.text, &["\"10.2.1.80/16\"", "\"10.2.2.80/16\"", "[\"10.2.0.11/16\"]\n"]);
}

#[test]
fn a_gateway_pair_has_two_lans_and_one_group() {
    let conf = |lines| {
        sync_group("WAN\n DMZ")
            + &instance("WAN", "eth0", "", "198.51.100.20/28")
            + &instance("DMZ", "eth1", lines, "172.16.8.1/24")
    };
    let files = [("keepalived.conf", &*conf(""))];
    let cluster = cluster_of(&files);
    assert_eq!(vips(&cluster), ["1: 198.51.100.20/28", "2: 172.16.8.1/24"]);
    assert_eq!((cluster.groups.len(), cluster.groups[0].members.len()), (1, 2));
    assert_eq!(
        ports(&cluster, 1),
        ["Lan 198.51.100.19/28 via 198.51.100.17 Ethernet", "Lan 172.16.8.3/24 Ethernet"]
    );
    assert_contains(
        &notes_of(&files).join("\n"),
        &["between the LANs of ALL: it is off", "`forward = true`"],
    );

    let nat = conf("") + "virtual_server 198.51.100.20 80 {\n lb_kind NAT\n}\n";
    let routed = conf("virtual_routes {\n 172.17.0.0/16 via 172.16.8.9\n }");
    for (conf, forwards) in [(&nat, true), (&routed, true), (&nat.replace("NAT", "DR"), false)] {
        let cluster = cluster_of(&[("keepalived.conf", conf)]);
        let mut nics = cluster.nodes.iter().flat_map(|node| &node.nics);
        assert!(nics.all(|nic| nic.forward == forwards), "{conf}");
    }
}

#[test]
fn networks_of_one_port_are_all_kept() {
    let addresses = "10.2.5.10/25\n10.1.3.15/24\nfd00::5/64\n10.3.0.9/24\n10.4.0.9/24\n10.5.0.9/24";
    let cluster = cluster_of(&[("keepalived.conf", &instance("A", "eth0", "", addresses))]);
    // A port has four addresses at most, so two VIPs are outside of their networks.
    assert_eq!(
        vips(&cluster),
        ["1: 10.1.3.15/24 10.2.5.10/25 10.3.0.9/24 10.4.0.9/24", "1: 10.5.0.9/24 fd00::5/64"]
    );
}

#[test]
fn a_vlan_in_any_format_becomes_a_tagged_port() {
    let keepalived = instance("A", "eth2.77", "", "10.2.0.80/24 dev eth2.77");
    let crm = "node ash\nprimitive ip IPaddr2 params ip=10.2.0.80 cidr_netmask=24 nic=eth2.77\n";
    for file in [
        ("keepalived.conf", &*keepalived),
        ("haresources", "ash 10.2.0.80/24/vlan77:0\n"),
        ("haresources", "ash IPaddr2::10.2.0.80/24/eth2.77/10.2.0.255\n"),
        ("haresources", "ash IPaddr::10.2.0.80/eth2.77\n"),
        ("crm.txt", crm),
    ] {
        let cluster = cluster_of(&[file]);
        assert_eq!(
            ports(&cluster, 0),
            ["Lan vlan 77 10.2.0.2/24 via 10.2.0.1 Ethernet"],
            "{file:?}"
        );
        assert_eq!(vips(&cluster), ["1: 10.2.0.80/24"]);
    }
}

#[test]
fn a_vlan_without_its_nic_is_a_reported_guess() {
    let files = [("haresources", "ash 10.2.0.80/24/bond0 10.3.0.80/24/vlan3\n")];
    assert_eq!(ports(&cluster_of(&files), 0)[1], "Lan bond vlan 3 10.3.0.2/24 None");
    assert_contains(
        &notes_of(&files).join("\n"),
        &["vlan3: this name does not show the NIC: the VLAN is put on bond0"],
    );
}

#[test]
fn vlans_share_their_bond() {
    let conf = sync_group("A B C")
        + &instance("A", "bond1.31", "", "203.0.113.34/28 label bond1.31:0")
        + &instance("B", "bond1.32", "", "172.20.32.10/24")
        + &instance("C", "bond1.32", "", "fe80::32:1/64\n2001:db8:32::10/64");
    let files = [("keepalived.conf", &*conf)];
    let cluster = cluster_of(&files);
    assert_eq!(
        ports(&cluster, 0),
        [
            "Lan bond vlan 31 203.0.113.35/28 via 203.0.113.33 Ethernet",
            "Lan bond vlan 32 172.20.32.2/24 2001:db8:32::2/64 None"
        ]
    );
    assert_eq!(vips(&cluster), ["1: 203.0.113.34/28", "2: 172.20.32.10/24 2001:db8:32::10/64"]);
    assert_eq!(cluster.groups.len(), 1);
    let bond = "bond = [\"02:00:00:00:01:01\", \"02:00:00:00:01:02\"]   # REPLACE";
    assert_eq!(text_without_notes(&files).matches(bond).count(), 2);
    let notes = notes_of(&files);
    assert_contains(&notes[0], &["fe80::32:1: a VIP cannot be a link-local"]);
    assert_eq!(
        notes.iter().filter(|note| note.contains("this part of the line")).count(),
        1,
        "{notes:?}"
    );
}

#[test]
fn vips_on_interfaces_that_no_port_can_replace_are_reported() {
    let files =
        [("haresources", "ash 10.2.0.80/24/eth0 10.3.0.80/32/lo:0 10.4.0.80/24/eth0.4.5\n")];
    assert_eq!(vips(&cluster_of(&files)), ["1: 10.2.0.80/24"]);
    assert_contains(
        &notes_of(&files).join("\n"),
        &["10.3.0.80: it was on lo", "10.4.0.80: it was on eth0.4.5"],
    );
}

#[test]
fn a_guessed_network_leaves_out_the_vips_of_other_interfaces() {
    let conf = instance("A", "eth0.1", "", "10.2.0.10\n10.2.0.70 dev eth0.2");
    assert_eq!(vips(&cluster_of(&[("a.conf", &conf)])), ["1: 10.2.0.10/26", "2: 10.2.0.70/26"]);
    let files = [("a.conf", &*conf.replace(".10\n", ".10/24\n"))];
    assert_eq!(vips(&cluster_of(&files)), ["1: 10.2.0.10/24 10.2.0.70/24"]);
    assert_contains(
        &notes_of(&files).join("\n"),
        &["10.2.0.70: it was on eth0.2, but lies in a network of eth0.1"],
    );
}

#[test]
fn networks_without_an_interface_are_separate_lans() {
    let files = [("haresources", "ash 10.2.0.80/24 172.16.0.80/24\n")];
    assert_eq!(vips(&cluster_of(&files)), ["1: 10.2.0.80/24", "2: 172.16.0.80/24"]);
    assert_contains(&notes_of(&files).join("\n"), &["172.16.0.80: its interface is not named"]);
}

#[test]
fn nodes_get_another_network_if_the_vips_is_too_small() {
    let conf =
        instance("A", "eth0", "virtual_routes {\n default via 203.0.113.1\n }", "203.0.113.2/30");
    let cluster = cluster_of(&[("a.conf", &conf)]);
    assert_eq!(ports(&cluster, 0), ["Lan 192.0.2.2/24 via 203.0.113.1 Ethernet"]);
    assert_eq!(vips(&cluster), ["1: 203.0.113.2/30"]);

    let nodes =
        ["node1=10.2.0.11/24", "node2=10.2.0.12/24"].map(|text| text.parse().expect("a machine"));
    let known = OperatorAdditions { nodes: nodes.to_vec(), gateway: None };
    let (_, cluster) =
        import_and_check(&sources(&[("a.conf", &conf)]), &known).expect("a cluster file");
    assert_eq!(ports(&cluster, 0), ["Lan 10.2.0.11/24 via 203.0.113.1 Ethernet"]);
}

#[test]
fn routes_are_imported_or_reported() {
    let routes = "virtual_routes {\n to 10.8.0.0/16 gw 10.2.0.7 dev eth0\n 0.0.0.0/0 via 10.2.0.254\n\
        10.9.0.0/16 via 10.3.0.7\n blackhole 10.7.0.0/16\n 10.6.0.0/16 via 10.2.0.7 table 5\n\
        10.8.0.0/16 via 10.2.0.8\n }";
    let conf = instance("A", "eth0", routes, "10.2.0.80/24")
        + "static_routes {\n 10.5.0.5 via 10.2.0.2\n}\n";
    let files = [("a.conf", &*conf), ("b.conf", &*conf)];
    assert_eq!(
        ports(&cluster_of(&files), 0),
        [
            "Lan 10.2.0.3/24 via 10.2.0.254 to 10.8.0.0/16 via 10.2.0.7 to 10.5.0.5/32 via 10.2.0.2 Ethernet"
        ]
    );
    assert_contains(
        &notes_of(&files).join("\n"),
        &[
            "gw 10.2.0.7 dev eth0: this route no longer moves",
            "via 10.3.0.7: its router is not in a network",
            "blackhole 10.7.0.0/16: only routes of the form",
            "table 5: only routes of the form",
            "via 10.2.0.8: a.conf:4 has another router",
        ],
    );
    assert_lacks(&text_of(&files), &["forward"]);
}

#[test]
fn machine_option_must_name_a_node_of_the_files() {
    let files = sources(&[("ha.cf", "node Ash fir\n"), ("haresources", "ash 10.2.0.80\n")]);
    let known = |names: &[&str]| OperatorAdditions {
        nodes: names
            .iter()
            .map(|name| format!("{name}=10.2.0.1{}/24", name.len()).parse().expect("sound"))
            .collect(),
        gateway: None,
    };
    let made = import(&files, &known(&["ASH.wood.example", "fir"])).expect("a cluster file");
    assert_eq!(made.text.matches("[[node]]").count(), 2, "{}", made.text);
    let fault = import(&files, &known(&["oak"])).expect_err("no such machine").to_string();
    assert_contains(&fault, &["`oak` is not among the nodes of ha.cf: ash, fir"]);
}

#[test]
fn the_crossover_stays_whichever_mac_addresses_are_given() {
    let ash = "ash=10.2.0.11/24,52:54:00:00:01:01";
    let fir = "fir=10.2.0.12/24,52:54:00:00:02:01";
    let with_second = format!("{ash},52:54:00:00:01:02");
    for (media, machines, placeholders) in [
        ("eth0 eth1", &[ash][..], 3),
        ("eth0 eth1", &[ash, fir], 2),
        ("eth0", &[&with_second, fir], 1),
    ] {
        let cf = format!("node ash fir\nbcast {media}\n");
        let files = sources(&[("ha.cf", &cf), ("haresources", "ash 10.2.0.80/24/eth0\n")]);
        let nodes = machines.iter().map(|machine| machine.parse().expect("a machine")).collect();
        let text = import(&files, &OperatorAdditions { nodes, gateway: None })
            .expect("a cluster file")
            .text;
        assert_eq!(text.matches("role = \"crossover\"").count(), 2, "{text}");
        assert_eq!(text.matches("# REPLACE: the NIC's MAC").count(), placeholders, "{text}");
    }
}

/// Addresses that often share a network, or collide.
fn address() -> impl Strategy<Value = String> {
    let networks = select(&["10.2.0.", "10.2.1.", "10.9.0.", "192.0.2.", "fd00::"][..]);
    (networks, 0..7).prop_map(|(network, host)| format!("{network}{host}"))
}

/// An instance with arbitrary interfaces, VIPs, unicast addresses and routes.
fn any_instance() -> impl Strategy<Value = String> {
    let interface = || select(&["eth0", "eth1", "eth0.5", "bond0.5", "vlan5", "lo", ""][..]);
    let prefix = select(&["", "/8", "/24", "/29", "/30", "/31", "/32", "/64"][..]);
    let vip = (address(), prefix, interface()).prop_map(|(a, p, i)| format!("{a}{p} dev {i}\n"));
    let line = (0..4, address()).prop_map(|(kind, address)| match kind {
        0 => format!("unicast_src_ip {address}\n"),
        1 => format!("unicast_peer {{\n{address}\n}}\n"),
        2 => format!("virtual_routes {{\ndefault via {address}\n}}\n"),
        _ => format!("virtual_routes {{\n10.2.1.0/24 via {address}\n}}\n"),
    });
    (interface(), vec(line, 0..4), vec(vip, 0..4)).prop_map(|(interface, lines, vips)| {
        instance("A", interface, &lines.concat(), &vips.concat())
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_network_gives_a_valid_cluster_file(instances in vec(any_instance(), 1..4)) {
        let result = import_and_check(&sources(&[("a.conf", &instances.concat())]), &OperatorAdditions::default());
        prop_assert!(result.is_ok(), "{:?}", result.err());
    }
}
