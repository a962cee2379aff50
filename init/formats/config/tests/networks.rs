//! VLANs, bonds, several LANs, UDP heartbeats and lists of addresses.

use std::fmt::Write as _;

use kodo_config::{ChangeCost, Cluster, Diagnostic};
use kodo_node::io::{Port, VipIndex};

const HEAD: &str = "schema = 1\n[cluster]\nname = \"edge\"\nsplit_brain = \"accept\"\n\
    key = \"6e6574776f726b7320696e2061207465737420776974686f7574207365637265\"\n";
const LAN: &str = "role = \"lan\"\nmac = \"02:00:00:00:0#:01\"\naddress = [\"10.1.0.#/16\"]\n";
const CROSSOVER: &str = "role = \"crossover\"\nmac = \"02:00:00:00:0#:02\"\n";
const BOND: &str = "role = \"lan\"\nbond = [\"02:00:00:00:0#:01\", \"02:00:00:00:0#:03\"]\n";

/// A pair with these ports, in which `#` is the node's number, and one group of these VIPs.
fn file(ports: &[&str], vips: &[&str]) -> String {
    let mut text = HEAD.to_owned();
    for node in ["1", "2"] {
        writeln!(text, "[[node]]\nname = \"n{node}\"").unwrap();
        for port in ports {
            writeln!(text, "[[node.nic]]\n{}", port.replace('#', node)).unwrap();
        }
    }
    for (n, vip) in vips.iter().enumerate() {
        writeln!(text, "[[vip]]\nname = \"v{n}\"\naddress = {vip}").unwrap();
    }
    let members: Vec<_> = (0..vips.len()).map(|n| format!("v{n}")).collect();
    text + &format!("[[group]]\nname = \"all\"\nmembers = {members:?}\n")
}

fn parse(text: &str) -> Result<Cluster, Vec<Diagnostic>> {
    Cluster::parse("edge.toml", text, &kodo_config::no_files)
}

#[track_caller]
fn accepted(text: &str) -> Cluster {
    parse(text).unwrap_or_else(|items| panic!("{}", items[0]))
}

/// Asserts that the file is refused, and that the first error contains `words`.
#[track_caller]
fn assert_refused(text: &str, words: &str) {
    let items = parse(text).map(drop).unwrap_err();
    let all = format!("{} {:?} {:?}", items[0].message, items[0].reason, items[0].help);
    assert!(all.contains(words), "{all}");
}

fn warns(text: &str, words: &str) -> bool {
    accepted(text).notes.iter().any(|note| note.message.contains(words))
}

const VIP: &str = "\"10.1.0.80/16\"";

fn vlan(id: u16) -> String {
    format!("{BOND}vlan = {id}\naddress = [\"10.{id}.0.#/16\"]\n")
}

#[test]
fn sixteen_vlans_on_a_bond_are_one_path_and_one_group() {
    let ports: Vec<_> = (1..=16).map(vlan).collect();
    let vips: Vec<_> = (1..=16).map(|id| format!("\"10.{id}.0.80/16\"")).collect();
    let [ports, vips] =
        [&ports, &vips].map(|all| all.iter().map(String::as_str).collect::<Vec<_>>());
    let text = file(&ports, &vips);
    let cluster = accepted(&text);
    let paths: Vec<_> =
        cluster.paths.iter().map(|path| (path.name.as_str(), path.public)).collect();
    assert_eq!(paths, [("lan", true)]);
    let node = cluster.node("n1").unwrap();
    assert_eq!(node.netstack.vips.get(VipIndex(15)).unwrap().port, Port(15));
    assert_eq!((node.heard_on[15], node.netstack.members.len()), (Port(0), 1));
    assert_eq!(cluster.node_by_mac(&[[2, 0, 0, 0, 2, 3].into()]), Ok(1), "by its second member");
    let both = text.replace("vlan = 2\n", "vlan = 2\nheartbeat = \"ethernet\"\n");
    assert!(warns(&both, "use one NIC or bond"));
    assert_refused(&text.replace("vlan = 2\n", "vlan = 1\n"), "differ in `vlan`");
    assert_refused(
        &text.replace("vlan = 2\n", "vlan = 2\nbond_mode = \"802.3ad\"\n"),
        "`bond_mode`s",
    );
}

#[test]
fn each_new_key_of_a_port_is_accepted_and_changes_the_hash() {
    let plain = file(&[LAN, CROSSOVER], &[VIP]);
    let keys = [
        "vlan = 53",
        "mtu = 9000",
        "routes = [\"10.8.0.0/16 via 10.1.0.9\"]",
        "forward = true",
        "heartbeat = \"udp\"",
    ];
    let mut texts = keys.map(|key| file(&[&format!("{LAN}{key}"), CROSSOVER], &[VIP])).to_vec();
    texts.push(file(&[&format!("{BOND}address = [\"10.1.0.#/16\"]"), CROSSOVER], &[VIP]));
    texts.push(plain.replace("[cluster]", "[cluster]\nudp_port = 694"));
    let old = accepted(&plain);
    for text in texts {
        let new = accepted(&text);
        assert_ne!(new.file_hash(), old.file_hash(), "{text}");
        assert_eq!(new.changes(&old)[0].takes, ChangeCost::Images, "{text}");
    }
    assert_eq!(accepted(&plain.replace(VIP, &format!("[{VIP}]"))).file_hash(), old.file_hash());
}

#[test]
fn mistakes_in_a_port_name_their_remedy() {
    for (line, words) in [
        ("vlan = 4095", "1 to 4094"),
        ("mtu = 1280", "1300 to 9216"),
        ("routes = [\"10.8.0.1/16 via 10.1.0.9\"]", "host bits"),
        ("routes = [\"default via 10.1.0.9\"]", "`gateway`"),
        ("routes = [\"10.8.0.0/16 via 10.9.0.9\"]", "not in any network of this NIC"),
        ("routes = [\"10.1.0.0/16 via 10.1.0.9\"]", "already has a route"),
        ("bond = [\"02:00:00:00:0#:05\", \"02:00:00:00:0#:06\"]", "remove `mac`"),
        ("bond_mode = \"802.3ad\"", "no `bond`"),
        ("dns = [\"10.1.0.9\"]", "name servers"),
        ("heartbeat = \"none\"", "no heartbeats pass"),
    ] {
        assert_refused(&file(&[&format!("{LAN}{line}"), CROSSOVER], &[VIP]), words);
    }
    let tagged = format!("{}mtu = 9000\nvlan = 7", LAN.replace("10.1", "10.7"));
    assert_refused(&file(&[LAN, &tagged], &[VIP]), "larger MTU");
}

#[test]
fn only_a_management_port_uses_dhcp() {
    let port =
        |role: &str| format!("role = \"{role}\"\nmac = \"02:00:00:00:0#:07\"\naddress = \"dhcp\"");
    let cluster = accepted(&file(&[LAN, &port("management")], &[VIP]));
    assert!(cluster.nodes[0].nics[1].dhcp && cluster.paths.len() == 1);
    assert_refused(&file(&[LAN, &port("lan")], &[VIP]), "must not depend on a DHCP server");
    let listed = port("management").replace("\"dhcp\"", "[\"dhcp\"]");
    assert_refused(&file(&[LAN, &listed], &[VIP]), "without brackets");
}

#[test]
fn a_second_default_gateway_gets_a_warning() {
    let second = "role = \"lan\"\nmac = \"02:00:00:00:0#:05\"\naddress = [\"10.2.0.#/16\"]\n";
    let first = format!("{LAN}gateway = [\"10.1.0.254\"]");
    assert!(!warns(&file(&[&first, second], &[VIP]), "second default gateway"));
    let second = format!("{second}gateway = [\"10.2.0.254\"]");
    assert!(warns(&file(&[&first, &second], &[VIP]), "second default gateway"));
}

#[test]
fn nodes_in_different_networks_need_udp_and_cannot_share_a_vip() {
    let routed = "role = \"lan\"\nmac = \"02:00:00:00:0#:01\"\naddress = [\"10.#.0.5/16\"]\n";
    let with = |more: &str| {
        let text = file(&[&format!("{routed}{more}")], &[]);
        text.replace("members = []", "members = [\"web\"]\n[[service]]\nname = \"web\"\nport = 80")
    };
    assert!(warns(&with(""), "may never arrive"));
    assert_refused(&with("heartbeat = \"udp\""), "n1 has no route to n2");
    let udp = with("heartbeat = \"udp\"\ngateway = [\"10.#.0.1\"]");
    assert!(!warns(&udp, "may never arrive"));
    let peers = accepted(&udp).node("n1").unwrap().netstack.peers;
    assert_eq!(peers, [(Port(0), "10.2.0.5".parse().unwrap())]);
    assert_refused(&udp.replacen("heartbeat = \"udp\"", "", 1), "disagree");
    for vip in [VIP, "\"10.9.0.80/16\"", "\"10.9.0.80/16\"\nlan = 1"] {
        assert_refused(&file(&[routed], &[vip]), "ARP cannot move");
    }
}

#[test]
fn a_vip_outside_the_networks_names_its_lan_and_may_bring_a_gateway() {
    let port = format!("{LAN}gateway = [\"203.0.113.9\"]");
    accepted(&file(&[&port], &["\"203.0.113.10/29\"\nlan = 1"]));
    assert_refused(&file(&[LAN], &["\"203.0.113.10/29\""]), "write `lan = 1`");
    assert_refused(&file(&[LAN], &["\"203.0.113.10/29\"\nlan = 2"]), "no LAN 2");
    let pinged = file(&[&port], &["\"203.0.113.10/29\"\nlan = 1"]);
    assert_refused(&pinged.replace("[cluster]", "[cluster]\nping = [\"203.0.113.9\"]"), "no route");
}

#[test]
fn lists_and_ranges_are_taken_up_to_the_limits() {
    let range = |n: usize| format!("\"10.1.{n}.0-10.1.{n}.255/16\"");
    let full = [1, 2, 3, 4].map(range);
    let full = full.each_ref().map(String::as_str);
    let cluster = accepted(&file(&[LAN], &full));
    assert_eq!(cluster.vip_addresses().count(), 1024);
    assert_eq!(cluster.vips[3].ranges(), ["10.1.4.0-10.1.4.255/16"]);
    assert!(cluster.node("n2").is_ok());
    assert_refused(&file(&[LAN], &[&full[..], &[VIP]].concat()), "there are 1025 addresses");
    let ipv6 = ["\"fd00::1:0-fd00::1:ff/64\"\nlan = 1", "\"fd00::2:1/64\"\nlan = 1"];
    assert_refused(&file(&[LAN], &ipv6), "257 IPv6 addresses");
    for (vip, words) in [
        ("\"10.1.1.0-10.1.2.0/16\"", "257 addresses"),
        ("\"10.1.1.9-10.1.1.2/16\"", "ends before"),
        ("\"10.1.1.2-9/16\"", "both addresses in full"),
        ("\"10.1.0.1-10.1.0.9/16\"", "own address"),
        ("[\"10.1.1.1-10.1.1.9/16\", \"10.1.1.5/16\"]", "given twice"),
        ("\"10.1.1.1-10.1.1.9/24\"", "its LAN is a /16"),
        ("[]", "no address"),
    ] {
        assert_refused(&file(&[LAN], &[vip]), words);
    }
}

#[test]
fn more_constraints_than_a_node_has_room_for_are_refused() {
    let text = file(&[LAN], &[VIP])
        + "[[vip]]\nname = \"b\"\naddress = \"10.1.1.2/16\"\n[[group]]\nname = \"b\"\nmembers = [\"b\"]\n";
    let order = "[[order]]\nfirst = \"all\"\nthen = \"b\"\n";
    assert_refused(&(text.clone() + &order.repeat(257)), "there are 257 orders");
    let colocation = "[[colocation]]\ngroup = \"b\"\nwith = \"all\"\nscore = 5\n";
    assert_refused(&(text + &colocation.repeat(257)), "there are 257 colocations");
}

#[test]
fn sixty_four_groups_need_network_paths() {
    let mut text = file(&[LAN, CROSSOVER], &[VIP]);
    let group = |n: usize| {
        format!(
            "[[vip]]\nname = \"v{n}\"\naddress = \"10.1.1.{n}/16\"\n[[group]]\nname = \"g{n}\"\nmembers = [\"v{n}\"]\n"
        )
    };
    text.extend((1..64).map(group));
    let node = accepted(&text).node("n1").unwrap();
    assert_eq!((node.engine.groups.len(), node.engine.fault()), (64, None));
    assert_refused(&(text.clone() + &group(64)), "there are 65");
    let serial = "[[node.serial]]\ndevice = \"ttyS1\"\n[[node.nic]]\nrole = \"lan\"";
    assert_refused(&text.replace("[[node.nic]]\nrole = \"lan\"", serial), "has room for 32");
}

#[test]
fn group_restarts_only_when_an_address_moves_to_another_vip() {
    let a = VIP;
    let b = "\"10.1.0.81/16\"";
    let c = "\"10.1.0.82/16\"";
    let both = format!("[{a}, {b}]");
    let others = format!("[{b}, {c}]");
    let restarts = |old: &[&str], new: &[&str]| {
        let [old, new] = [old, new].map(|vips| accepted(&file(&[LAN], vips)));
        let stops = !new.groups_to_stop(&old).unwrap().is_empty();
        let is_restart_listed =
            new.changes(&old).iter().any(|change| change.takes == ChangeCost::Restart);
        assert_eq!(is_restart_listed, stops, "{:?}", new.changes(&old));
        stops
    };
    for (old, new) in [([a].as_slice(), [&*both].as_slice()), (&[a], &[a, b]), (&[a], &[c])] {
        assert!(!restarts(old, new) && !restarts(new, old), "{old:?} {new:?}");
    }
    assert!(restarts(&[&both, c], &[a, &others]));
    assert!(restarts(&[a, b], &[&both]));
}
