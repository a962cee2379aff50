//! Who is admitted by the rules that a cluster file implies.

use kodo_config::Cluster;

/// The conditions of the first node's rules that accept this port.
fn accepting_rules(tables: &str, port: &str) -> Vec<String> {
    let text = format!("{}\n{tables}", include_str!("../../../../image/examples/web.toml"));
    let read = |_, _: &str| Ok("monitoring".to_owned());
    let cluster = Cluster::parse("web.toml", &text, &read).unwrap();
    let rules = cluster.ruleset(&cluster.nodes[0]).unwrap().rules.into_iter();
    let accepted = rules.filter(|rule| rule.action == "accept").map(|rule| rule.matches);
    accepted.filter(|rule| rule.split([' ', ',']).any(|word| word == port)).collect()
}

#[test]
fn management_ports_admit_only_their_own_networks() {
    let tables = "[filter]\nadmin_from = ['10.1.0.0/24']\nsnmp_from = ['10.2.0.0/24']\n\
        [snmp]\ncommunity_file = 'community'";
    assert_eq!(accepting_rules(tables, "5580"), ["ip saddr 10.1.0.0/24 tcp dport 5580"]);
    assert_eq!(accepting_rules(tables, "161"), ["ip saddr 10.2.0.0/24 udp dport 161"]);
    assert_eq!(accepting_rules(tables, "80"), ["tcp dport 80"]);
}

#[test]
fn clients_cannot_get_around_a_proxy() {
    let tables = "[filter]\n[[proxy]]\nname = 'site'\nvip = 'vip'\nport = 8080\n\
        [[proxy.route]]\nserver = [{ service = 'web' }]";
    assert_eq!(accepting_rules(tables, "80"), [""; 0]);
    assert_eq!(accepting_rules(tables, "5600"), [""; 0], "the port of the proxy's health check");
    assert_eq!(accepting_rules(tables, "8080")[0], "ip daddr 192.168.0.33 tcp dport 8080");
}

#[test]
fn service_that_would_open_a_proxys_own_port_causes_a_warning() {
    let text = include_str!("../../../../image/examples/web.toml").to_owned()
        + "[[service]]\nname = 'more'\nrecipe = 'nginx'\nport = 81\nother_ports = [5601]\n\
           [[proxy]]\nname = 'site'\nvip = 'vip'\nport = 8080\n\
           [[proxy.route]]\nserver = [{ service = 'web' }]";
    let text = text.replace("members = [\"web\",", "members = [\"web\", \"more\",");
    let cluster = Cluster::parse("web.toml", &text, &|_, _| Ok("monitoring".to_owned())).unwrap();
    let notes: String = cluster.notes.iter().map(ToString::to_string).collect();
    assert!(notes.contains("the proxy needs the ports 5600 and 5601"), "{notes}");
}

/// The directors as a gateway, with a second outside address.
fn gateway(tables: &str) -> Result<Cluster, String> {
    let example = include_str!("../../../../image/examples/directors.toml");
    let text = example[..example.find("[[balancer]]").unwrap()]
        .replace("forward = true", "routes = ['10.8.0.0/16 via 10.1.0.8']\nforward = true")
        .replace("gateway =", "forward = true\ngateway =")
        .replace("\"192.168.0.33/24\"", "['192.168.0.33/24', '192.168.0.34/24']");
    Cluster::parse("", &(text + tables), &kodo_config::no_files)
        .map_err(|all| all.iter().map(ToString::to_string).collect())
}

#[test]
fn from_narrows_a_listener_and_changes_the_hash() {
    let proxy = |from: &str| {
        format!(
            "[filter]\n[[proxy]]\nname = 'site'\nvip = 'vip'\nport = 8080\n{from}\n[[proxy.route]]\nserver = [{{ service = 'web' }}]"
        )
    };
    assert_eq!(
        accepting_rules(&proxy("from = '10.1.0.0/24'"), "8080")[0],
        "ip saddr 10.1.0.0/24 ip daddr 192.168.0.33 tcp dport 8080"
    );
    let service = |from| {
        format!(
            "[[service]]\nname = 'page'\nkind = 'builtin'\nport = 81\n{from}\n[[group]]\nname = 'pages'\nmembers = ['page']\nclones = 'all'\n"
        )
    };
    assert_eq!(
        accepting_rules(&(service("from = '10.1.0.7'") + "[filter]"), "81"),
        ["ip saddr 10.1.0.7 tcp dport 81"]
    );
    assert!(
        gateway(&service("from = '10.1.0.7'")).unwrap_err().contains("needs the packet filter")
    );
    let variants = [
        service("") + "[filter]",
        service("from = '10.1.0.7'") + "[filter]",
        service("") + "[filter]\nclamp_mss = 1400",
        service("") + "[filter]\nallow = [{ tcp = [1] }]",
        service("") + "[filter]\ndeny = [{ tcp = [1] }]",
    ];
    let hashes: std::collections::BTreeSet<_> =
        variants.iter().map(|tables| gateway(tables).unwrap().file_hash()).collect();
    assert_eq!(hashes.len(), variants.len());
}

#[test]
fn rules_that_never_match_or_undo_admin_from_give_a_warning() {
    let head = "[filter]\nadmin_from = '10.1.0.0/28'\n[[filter.allow]]\nforward = true\nfrom = '10.1.0.0/24'\n";
    let nat = "[[nat]]\nvip = 'outside'\n";
    for (tables, warning) in [
        (
            format!(
                "{nat}from = '10.1.0.0/24'\n[[filter.allow]]\nfrom = '10.1.0.2'\n[[filter.allow]]\nudp = [5580]"
            ),
            None,
        ),
        ("[[filter.allow]]\nto = '198.51.100.20'".to_owned(), Some("no address of the nodes")),
        (
            "[[filter.allow]]\nforward = true\nto = '192.168.0.33'".to_owned(),
            Some("are not forwarded"),
        ),
        ("[[filter.allow]]\ntcp = ['5000-6000']".to_owned(), Some("`admin_from` restricts")),
        ("[[filter.deny]]\nforward = true\nfrom = '10.1.0.66'".to_owned(), Some("decides first")),
        (format!("{nat}tcp = [25]\nto = '10.10.0.21'"), Some("on no LAN")),
        (
            "[[nat]]\nvip = 'inside'\nfrom = '10.1.0.0/24'".to_owned(),
            Some("on the LAN of this VIP"),
        ),
        (
            format!("{nat}from = '10.1.0.0/24'\n{nat}address = '192.168.0.34'\nfrom = '10.1.0.25'"),
            Some("never applies"),
        ),
    ] {
        let notes = gateway(&format!("{head}{tables}")).unwrap().notes;
        let known = gateway(head).unwrap().notes;
        let new: Vec<_> = notes
            .iter()
            .map(|note| &note.message)
            .filter(|new| known.iter().all(|note| note.message != **new))
            .collect();
        assert!(
            new.len() == usize::from(warning.is_some())
                && new.iter().zip(warning).all(|(new, text)| new.contains(text)),
            "{tables}: {new:?}"
        );
    }
}

#[test]
fn one_to_one_nat_address_cannot_be_shared() {
    let whole = "[[nat]]\nvip = 'outside'\nto = '10.1.0.21'\none_to_one = true\n";
    let source = "[[nat]]\nvip = 'outside'\nfrom = '10.1.0.0/24'\n";
    for tables in [[whole, source], [source, whole], [whole, whole]] {
        assert!(gateway(&tables.concat()).unwrap_err().contains("uses this address"));
    }
    assert!(gateway(&format!("{whole}tcp = [25]")).unwrap_err().contains("`one_to_one` needs"));
}

#[test]
fn neither_a_service_nor_a_route_of_another_lan_undoes_a_rule() {
    let tables = "[filter]\n[[service]]\nname = 'sorry'\nkind = 'builtin'\n[[vip]]\nname = 'guests'\naddress = '10.8.5.1/24'\nlan = 1\n\
        [[group]]\nname = 'pages'\nmembers = ['sorry', 'guests']\n[[balancer]]\nname = 'web'\nvip = 'outside'\naddress = '192.168.0.33'\nport = 80\n\
        from = '198.51.100.0/24'\nserver = [{ address = '10.1.0.21' }]";
    let cluster = gateway(tables).unwrap();
    let rules = cluster.ruleset(&cluster.nodes[0]).unwrap().rules;
    let position = |matches: &str, action| {
        rules
            .iter()
            .position(|rule| rule.matches.starts_with(matches) && rule.action == action)
            .expect(matches)
    };
    assert!(
        position("ip daddr 192.168.0.33 tcp dport 80", "drop") < position("tcp dport 80", "accept")
    );
    position("ip saddr 10.8.0.0/16 ip saddr != 10.8.5.0/24 iifgroup != 2", "drop");
}
