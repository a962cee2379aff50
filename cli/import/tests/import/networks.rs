//! The choice of the LAN for the VIPs, and the notes if the files have no network or several.

use kodo_import::{Known, import};

use super::{fault_of, has, lacks, notes_of, sources, text_of};

fn instance(name: &str, port: &str, lines: &str, vips: &str) -> String {
    format!(
        "vrrp_instance {name} {{\n interface {port}\n {lines}\n virtual_ipaddress {{\n {vips}\n }}\n}}\n"
    )
}

#[test]
fn a_host_address_says_nothing_of_its_network() {
    let conf = instance("A", "eth0", "", "10.2.1.80/32") + &instance("B", "eth0", "", "10.2.2.80");
    let text = text_of(&[("keepalived.conf", &conf)]);
    has(
        &text,
        &[
            "\"10.2.1.80/22\"",
            "\"10.2.2.80/22\"",
            "REPLACE: the node's own address, and the LAN's prefix length",
        ],
    );
    let known = Known {
        nodes: ["node1=10.2.0.11/16", "node2=10.2.0.12/16"]
            .map(|it| it.parse().expect("sound"))
            .to_vec(),
        gateway: None,
    };
    let made = import(&sources(&[("keepalived.conf", &conf)]), &known).expect("a cluster file");
    has(&made.text, &["\"10.2.1.80/16\"", "\"10.2.2.80/16\"", "[\"10.2.0.11/16\"]\n"]);
}

#[test]
fn of_two_lans_the_first_is_kept_and_the_choice_is_marked() {
    let conf = instance("A", "eth0", "", "10.2.5.10/25 dev eth0\n10.1.3.15/24 dev eth1");
    let files = [("keepalived.conf", &*conf)];
    let text = text_of(&files);
    has(&text, &["address = \"10.2.5.10/25\"", "role = \"lan\"   # a choice"]);
    lacks(&text, &["address = \"10.1.3.15"]);
    let notes = notes_of(&files);
    has(&notes[0], &["keepalived.conf:6: 10.1.3.15: it was on eth1"]);
    assert!(
        !notes[1..].iter().any(|note| note.contains("10.1.3.15") || note.contains("10.2.5.10")),
        "{notes:?}"
    );
}

#[test]
fn networks_of_one_port_are_all_kept() {
    let conf = instance("A", "eth0", "", "10.2.5.10/25\n10.1.3.15/24\nfd00::5/64");
    let text = text_of(&[("keepalived.conf", &conf)]);
    has(&text, &["\"10.2.5.10/25\"", "\"10.1.3.15/24\"", "\"fd00::5/64\""]);
    lacks(&text, &["a choice"]);
}

#[test]
fn a_router_between_the_nodes_is_refused() {
    let file = |own: &str, vip| instance("A", "eth0", &format!("unicast_src_ip {own}"), vip);
    let (one, two) = (file("10.1.0.11", "10.9.0.80/24"), file("10.2.0.12", "10.9.0.80/24"));
    let fault = fault_of(&[("a.conf", &one), ("b.conf", &two)]);
    has(
        &fault,
        &[
            "10.1.0.11",
            "10.2.0.12",
            "two networks",
            "both machines would serve at once",
            "--machine",
        ],
    );
    // A separate network for heartbeats does not matter.
    let (one, two) = (file("10.1.0.11", "10.9.0.80/24"), file("10.1.0.12", "10.9.0.80/24"));
    has(&text_of(&[("a.conf", &one), ("b.conf", &two)]), &["10.9.0.80/24"]);
}

#[test]
fn a_vlan_is_no_plain_port() {
    let conf = instance("A", "eth0.53", "", "10.2.0.80/24 dev eth0.53");
    has(&notes_of(&[("keepalived.conf", &conf)])[0], &["VLAN 53", "untagged"]);
    let notes = notes_of(&[("haresources", "ash 10.2.0.80/24/vlan7:0\n")]);
    has(&notes[0], &["haresources:1: vlan7, VLAN 7"]);
    let notes = notes_of(&[("haresources", "ash 10.2.0.80/24/eth0.7/10.2.0.255\n")]);
    has(&notes[0], &["haresources:1: eth0.7, VLAN 7"]);
}

#[test]
fn machines_of_the_operator_are_those_of_the_files() {
    let files = sources(&[("ha.cf", "node Ash fir\n"), ("haresources", "ash 10.2.0.80\n")]);
    let known = |names: &[&str]| Known {
        nodes: names
            .iter()
            .map(|name| format!("{name}=10.2.0.1{}/24", name.len()).parse().expect("sound"))
            .collect(),
        gateway: None,
    };
    let made = import(&files, &known(&["ASH.wood.example", "fir"])).expect("a cluster file");
    assert_eq!(made.text.matches("[[node]]").count(), 2, "{}", made.text);
    let fault = import(&files, &known(&["oak"])).expect_err("no such machine").to_string();
    has(&fault, &["`oak` is not among the nodes of ha.cf: ash, fir"]);
}

#[test]
fn the_crossover_stays_whichever_mac_addresses_are_given() {
    let (ash, fir) = ("ash=10.2.0.11/24,52:54:00:00:01:01", "fir=10.2.0.12/24,52:54:00:00:02:01");
    let with_second = format!("{ash},52:54:00:00:01:02");
    for (media, machines, placeholders) in [
        ("eth0 eth1", &[ash][..], 3),
        ("eth0 eth1", &[ash, fir], 2),
        ("eth0", &[&with_second, fir], 1),
    ] {
        let cf = format!("node ash fir\nbcast {media}\n");
        let files = sources(&[("ha.cf", &cf), ("haresources", "ash 10.2.0.80/24/eth0\n")]);
        let nodes = machines.iter().map(|it| it.parse().expect("a machine")).collect();
        let text = import(&files, &Known { nodes, gateway: None }).expect("a cluster file").text;
        assert_eq!(text.matches("role = \"crossover\"").count(), 2, "{text}");
        assert_eq!(text.matches("# REPLACE: the NIC's MAC").count(), placeholders, "{text}");
    }
}
