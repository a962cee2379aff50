//! Who is admitted by the rules that a cluster file implies.

use kodo_config::Cluster;

/// The conditions of the first node's rules that accept this port.
fn admitted(tables: &str, port: &str) -> Vec<String> {
    let text = format!("{}\n{tables}", include_str!("../../../image/examples/web.toml"));
    let read = |_, _: &str| Ok("monitoring".to_owned());
    let cluster = Cluster::parse("web.toml", &text, &read).unwrap();
    let rules = cluster.ruleset(&cluster.nodes[0]).unwrap().rules.into_iter();
    let accepted = rules.filter(|it| it.action == "accept").map(|it| it.matches);
    accepted.filter(|it| it.split([' ', ',']).any(|word| word == port)).collect()
}

#[test]
fn management_ports_admit_only_their_own_networks() {
    let tables = "[filter]\nadmin_from = ['10.1.0.0/24']\nsnmp_from = ['10.2.0.0/24']\n\
        [snmp]\ncommunity_file = 'community'";
    assert_eq!(admitted(tables, "5580"), ["ip saddr 10.1.0.0/24 tcp dport 5580"]);
    assert_eq!(admitted(tables, "161"), ["ip saddr 10.2.0.0/24 udp dport 161"]);
    assert_eq!(admitted(tables, "80"), ["tcp dport 80"]);
}

#[test]
fn clients_cannot_get_around_a_proxy() {
    let tables = "[filter]\n[[proxy]]\nname = 'site'\nvip = 'vip'\nport = 8080\n\
        [[proxy.route]]\nserver = [{ service = 'web' }]";
    assert_eq!(admitted(tables, "80"), [""; 0]);
    assert_eq!(admitted(tables, "8080")[0], "ip daddr 192.168.0.33 tcp dport 8080");
}
