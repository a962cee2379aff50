//! The generated rules in this kernel, on a gateway between two namespaces.

mod explained;

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

use rustix::net::{AddressFamily, SocketType, ipproto};

use super::*;
use crate::namespaces::{self, Namespace};

const WAIT_LIMIT: Duration = Duration::from_secs(20);
const FORWARD: &str = "[filter]\n[[filter.allow]]\nforward = true\nfrom = ['10.0.0.0/8']\n";
const SOURCE_NAT: &str = "[[nat]]\nvip = 'outside'\nfrom = '10.1.0.0/24'\n";

struct Topology {
    node: Namespace,
    /// 192.168.0.2, and 10.1.0.2 with the real servers.
    outside: Namespace,
    inside: Namespace,
}

fn socket(host: &Namespace, address: &str) -> UdpSocket {
    let socket = host.enter(|| UdpSocket::bind(address)).unwrap();
    socket.set_read_timeout(Some(WAIT_LIMIT)).map(|()| socket).unwrap()
}

fn raw_socket(host: &Namespace, protocol: rustix::net::Protocol) -> UdpSocket {
    let socket = UdpSocket::from(
        host.enter(|| rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(protocol)))
            .unwrap(),
    );
    socket.set_read_timeout(Some(WAIT_LIMIT)).map(|()| socket).unwrap()
}

/// Sends a datagram, and returns the source with which it arrives.
fn source_on_arrival(sender: &UdpSocket, to: &str, receiver: &UdpSocket) -> String {
    sender.send_to(&[0; 8], to).unwrap();
    receiver.recv_from(&mut [0; 64]).expect(to).1.to_string()
}

impl Topology {
    fn new(tables: &str) -> Option<Topology> {
        let [node, outside, inside] = namespaces::several()?;
        for (host, name, network, group) in
            [(&outside, "out", "192.168.0", 1), (&inside, "in", "10.1.0", 2)]
        {
            node.join(host, name, network);
            node.ip(&format!("link set {name} group {group}"));
            host.ip(&format!("route add default via {network}.1"));
        }
        for address in [21, 22, 66] {
            inside.ip(&format!("address add 10.1.0.{address}/24 dev in"));
        }
        for address in [33, 34] {
            node.ip(&format!("address add 192.168.0.{address}/24 dev out"));
        }
        node.sysctl("ipv4/ip_forward", 1);
        for link in ["all", "in", "out"] {
            node.sysctl(&format!("ipv4/conf/{link}/send_redirects"), 0);
            node.sysctl(&format!("ipv4/conf/{link}/rp_filter"), 0);
        }
        let site = Topology { node, outside, inside };
        site.load(tables);
        Some(site)
    }

    fn load(&self, tables: &str) -> Ruleset {
        let cluster = namespaces::gateway(tables);
        let ruleset = cluster.ruleset(&cluster.nodes[0]).unwrap();
        self.node.nft(&script(&ruleset.rules));
        ruleset
    }

    /// Asserts that a rule with this reason drops what `send` sends.
    fn assert_drops(&self, tables: &str, reason: &str, send: impl FnOnce()) {
        let rules = self.load(tables).rules;
        let began = std::time::Instant::now();
        send();
        let names = nftables::counters(&rules);
        loop {
            let counts = self.node.enter(read_counters).unwrap();
            if rules
                .iter()
                .zip(&names)
                .any(|(rule, name)| rule.reason == reason && counts[name][0] > 0)
            {
                return;
            }
            assert!(began.elapsed() < WAIT_LIMIT, "nothing is dropped as `{reason}`");
        }
    }
}

/// Opens a TCP connection, checks that data passes in both directions, and returns both ends.
fn connect(client: &Namespace, server: &Namespace, to: &str) -> [TcpStream; 2] {
    let listener = server.enter(|| TcpListener::bind(to)).unwrap();
    let near =
        client.enter(|| TcpStream::connect_timeout(&to.parse().unwrap(), WAIT_LIMIT)).unwrap();
    rustix::net::sockopt::set_socket_timeout(
        &listener,
        rustix::net::sockopt::Timeout::Recv,
        Some(WAIT_LIMIT),
    )
    .unwrap();
    let ends = [near, listener.accept().expect(to).0];
    for (sender, receiver) in [(0, 1), (1, 0)] {
        (&ends[sender]).write_all(b"?").unwrap();
        ends[receiver].set_read_timeout(Some(WAIT_LIMIT)).unwrap();
        (&ends[receiver]).read_exact(&mut [0]).expect(to);
    }
    ends
}

/// The manual's tables, and overlapping lists of both families.
#[test]
#[ignore = "needs root and nftables"]
fn nftables_accepts_the_rules() {
    let Some([node]) = namespaces::several() else { return };
    let blocks =
        include_str!("../../../../../../docs/configure/filter.md").split("```toml\n").skip(1);
    let more = "[[filter.allow]]\nfrom = ['::/0', '10.0.0.0/8', '10.1.1.1']\nudp = [53, '50-60']\nprotocols = ['esp']\n\
        [[balancer]]\nname = 'files'\nvip = 'outside'\naddress = '192.168.0.33'\nport = 21\nprotocol = 'ftp'\nfrom = '198.51.100.0/24'\n\
        server = [{ address = '10.1.0.21' }]\n";
    let cluster = namespaces::gateway(
        &(blocks.filter_map(|block| block.split("```").next()).collect::<String>() + more),
    );
    let rules = cluster.ruleset(&cluster.nodes[0]).unwrap().rules;
    for text in [script(&rules), trial(&rules, 5580, FILTER_TRIAL), script(&rules)] {
        node.nft(&text);
    }
    let mut counters = 0;
    node.enter(|| kodo_sys::nftables::counters(TICK, |_, _| counters += 1)).unwrap();
    assert_eq!(counters, rules.len() + nftables::DROPPED.len());
}

#[test]
#[ignore = "needs root and nftables"]
fn deny_rule_follows_the_files_order_and_cuts_open_connections() {
    let Some(site @ Topology { inside, outside, .. }) = &Topology::new(FORWARD) else { return };
    let [mut infected, _server] = connect(inside, outside, "192.168.0.2:25");
    let tables = "[filter]\n[[filter.allow]]\nforward = true\ntcp = [443]\n[[filter.deny]]\nforward = true\nfrom = '10.1.0.2'\n\
        [[filter.deny]]\nfrom = '192.168.0.2'\n[[filter.allow]]\nforward = true\nfrom_lan = 2\n";
    site.assert_drops(tables, "denied", || infected.write_all(b"spam").unwrap());
    connect(inside, outside, "192.168.0.2:443");
    assert_eq!(
        source_on_arrival(
            &socket(inside, "10.1.0.21:9"),
            "192.168.0.2:9",
            &socket(outside, "0.0.0.0:9")
        ),
        "10.1.0.21:9"
    );
    let to_balancer = || {
        drop(outside.enter(|| {
            TcpStream::connect_timeout(&SocketAddr::from(([192, 168, 0, 33], 80)), TICK / 20)
        }));
    };
    drop(infected);
    site.assert_drops(&tables.replace("10.1.0.2'", "10.1.0.66'"), "denied", to_balancer);
}

#[test]
#[ignore = "needs root and nftables"]
fn tcp_passes_between_a_host_and_a_router_on_one_lan() {
    let Some(Topology { inside, node, .. }) = &Topology::new(&format!("{FORWARD}{SOURCE_NAT}"))
    else {
        return;
    };
    // The router delivers directly, and the host sends by way of the node.
    let Some([router]) = namespaces::several() else { return };
    inside.join(&router, "direct", "172.16.0");
    router.ip("address add 10.8.0.77/32 dev lo");
    router.ip("route add default via 172.16.0.1 src 10.8.0.77");
    node.ip("route add 10.8.0.0/16 via 10.1.0.2");
    inside.ip("route add 10.8.0.0/16 via 172.16.0.2 table 8");
    inside.ip("rule add iif in table 8");
    inside.sysctl("ipv4/ip_forward", 1);
    for (link, name, value) in [
        ("all", "rp_filter", 0),
        ("in", "rp_filter", 0),
        ("direct", "rp_filter", 0),
        ("in", "accept_local", 1),
    ] {
        inside.sysctl(&format!("ipv4/conf/{link}/{name}"), value);
    }
    connect(inside, &router, "10.8.0.77:22");
    connect(&router, inside, "10.1.0.2:22");
}

#[test]
#[ignore = "needs root and nftables"]
fn source_from_behind_an_inside_router_is_forged_on_the_outside() {
    let Some(site) = Topology::new(FORWARD) else { return };
    site.outside.ip("address add 10.8.0.77/32 dev lo");
    site.assert_drops(FORWARD, "forged source", || {
        _ = socket(&site.outside, "10.8.0.77:9").send_to(&[], "10.1.0.2:9").unwrap();
    });
}

#[test]
#[ignore = "needs root and nftables"]
fn source_nat_keeps_low_ports_that_no_listener_has() {
    let udp = "[[balancer]]\nname = 'time'\nvip = 'outside'\naddress = '192.168.0.33'\nprotocol = 'udp'\nport = 123\nserver = [{ address = '10.1.0.21' }]\n";
    let Some(site) = Topology::new(&format!("{udp}{FORWARD}{SOURCE_NAT}")) else { return };
    let server = socket(&site.outside, "0.0.0.0:9");
    let source = |port| {
        source_on_arrival(
            &socket(&site.inside, &format!("10.1.0.21:{port}")),
            "192.168.0.2:9",
            &server,
        )
    };
    for port in [500, 800, 4500, 5060, 40000] {
        assert_eq!(source(port), format!("192.168.0.33:{port}"));
    }
    let of_real_server: SocketAddr = source(123).parse().unwrap();
    assert!(
        of_real_server.ip().to_string() == "192.168.0.33" && of_real_server.port() > 1023,
        "{of_real_server}"
    );
}

#[test]
#[ignore = "needs root and nftables"]
fn whole_address_and_other_protocols_are_translated() {
    let nat = "[[nat]]\nvip = 'outside'\naddress = '192.168.0.34'\nto = '10.1.0.22'\none_to_one = true\n\
        [[nat]]\nvip = 'outside'\nprotocols = ['esp']\nto = '10.1.0.21'\n";
    let tables = format!(
        "{FORWARD}[[filter.allow]]\nforward = true\nto = '10.1.0.22'\nudp = [5580]\n{SOURCE_NAT}{nat}"
    );
    let Some(site @ Topology { inside, outside, .. }) = &Topology::new(&tables) else { return };
    let far = socket(outside, "0.0.0.0:9");
    let host = socket(inside, "10.1.0.22:5580");
    assert_eq!(
        source_on_arrival(&socket(outside, "0.0.0.0:8"), "192.168.0.34:5580", &host),
        "192.168.0.2:8"
    );
    assert_eq!(source_on_arrival(&host, "192.168.0.2:9", &far), "192.168.0.34:5580");
    assert_eq!(
        source_on_arrival(
            &raw_socket(outside, ipproto::ESP),
            "192.168.0.33:0",
            &raw_socket(inside, ipproto::ESP)
        ),
        "192.168.0.2:0"
    );
    site.assert_drops(&tables, "all else", || _ = far.send_to(&[], "192.168.0.34:22").unwrap());
}

#[test]
#[ignore = "needs root and nftables"]
fn changed_nat_ends_its_udp_flows_and_no_others() {
    let forward =
        |port, host| format!("[[nat]]\nvip = 'outside'\nudp = [{port}]\nto = '10.1.0.{host}'\n");
    let Some(site @ Topology { inside, outside, node }) = &Topology::new(FORWARD) else { return };
    let old = site
        .load(&format!("{FORWARD}{SOURCE_NAT}{}{}", forward(7, 21), forward(8, 21)))
        .translations;
    let client = socket(outside, "0.0.0.0:9");
    let server = socket(outside, "0.0.0.0:10");
    let [first, second, moved] =
        ["10.1.0.21:7", "10.1.0.21:8", "10.1.0.22:7"].map(|address| socket(inside, address));
    source_on_arrival(&client, "192.168.0.33:7", &first);
    source_on_arrival(&client, "192.168.0.33:8", &second);
    assert_eq!(source_on_arrival(&moved, "192.168.0.2:10", &server), "192.168.0.33:7");
    let other_source = SOURCE_NAT.replace("from", "address = '192.168.0.34'\nfrom");
    let new = site
        .load(&format!("{FORWARD}{other_source}{}{}", forward(7, 22), forward(8, 21)))
        .translations;
    node.enter(|| stale::remove(&old, &new)).unwrap();
    assert_eq!(
        source_on_arrival(&second, "192.168.0.2:9", &client),
        "192.168.0.33:8",
        "its entry has stayed"
    );
    assert_eq!(source_on_arrival(&moved, "192.168.0.2:10", &server), "192.168.0.34:7");
    source_on_arrival(&client, "192.168.0.33:7", &moved);
}

#[test]
#[ignore = "needs root and nftables"]
fn mss_is_clamped_in_both_directions() {
    for (value, largest, balanced) in [("1200", 1200, 1200), ("'mtu'", 1360, 1460)] {
        let Some(site) =
            Topology::new(&FORWARD.replace("[filter]", &format!("[filter]\nclamp_mss = {value}")))
        else {
            return;
        };
        site.node.ip("link set out mtu 1400");
        let _ends = connect(&site.inside, &site.outside, "192.168.0.2:80");
        for host in [&site.inside, &site.outside] {
            // Each segment has 12 bytes of options.
            assert!(host.run("ss -ti", "").contains(&format!(" mss:{} ", largest - 12)), "{value}");
        }
        // This socket gets the segment that IPVS would pass to a real server.
        [&site.node, &site.outside].iter().for_each(|end| end.ip("link set out mtu 9000"));
        let _ends = connect(&site.outside, &site.node, "192.168.0.33:80");
        assert!(
            site.node.run("ss -ti", "").contains(&format!(" mss:{} ", balanced - 12)),
            "{value}"
        );
    }
}

#[test]
#[ignore = "needs root and nftables"]
fn answers_of_name_servers_reach_any_port_and_errors_of_real_servers_their_clients() {
    let Some(Topology { inside, outside, node }) = &Topology::new(FORWARD) else { return };
    inside.ip("address add 10.1.0.9/24 dev in");
    let name_server = socket(inside, "10.1.0.9:53");
    for port in [20000, 40000, 63000] {
        let resolver = socket(node, &format!("0.0.0.0:{port}"));
        source_on_arrival(
            &name_server,
            &source_on_arrival(&resolver, "10.1.0.9:53", &name_server),
            &resolver,
        );
    }
    // "Fragmentation needed" for a segment from 192.168.0.2:9 to 10.1.0.21:80. Its checksum is left
    // out.
    let error = [
        [3, 4, 0, 0, 0, 0, 5, 0],
        [0x45, 0, 0, 40, 0, 0, 0, 0],
        [64, 6, 0, 0, 192, 168, 0, 2],
        [10, 1, 0, 21, 0, 9, 0, 80],
        [0; 8],
    ];
    let client = raw_socket(outside, ipproto::ICMP);
    raw_socket(inside, ipproto::ICMP).send_to(error.as_flattened(), "192.168.0.2:0").unwrap();
    client.recv(&mut [0; 128]).unwrap();
}

#[test]
#[ignore = "needs root and nftables"]
fn drops_are_sampled_and_their_counters_survive_other_rules() {
    let Some(site @ Topology { node, outside, .. }) = &Topology::new(FORWARD) else { return };
    let rules = site.load(FORWARD).rules;
    let group = node.enter(|| nflog::NflogGroup::bind(nftables::LOG_GROUP, TICK)).unwrap();
    let deciding = rules.iter().position(|rule| rule.reason == "all else").unwrap();
    let name = &nftables::counters(&rules)[deciding];
    let client = socket(outside, "0.0.0.0:9");
    let began = std::time::Instant::now();
    let mut logged = Vec::new();
    while node.enter(read_counters).unwrap()[name][0] < 1000 || logged.is_empty() {
        assert!(began.elapsed() < WAIT_LIMIT);
        client.send_to(&[0; 1000], "192.168.0.1:8008").unwrap();
        logged.extend(group.take(DROPS));
    }
    assert!(logged.len() as u64 <= 40 + 10 * began.elapsed().as_secs(), "{}", logged.len());
    assert_eq!(
        (&logged[0].prefix, logged[0].head.len(), &logged[0].head[22..24]),
        (name, 64, &8008_u16.to_be_bytes()[..])
    );

    let cluster = namespaces::gateway(&format!("{FORWARD}[[filter.allow]]\nudp = [8080]\n"));
    let before = node.enter(read_counters).unwrap();
    let new = cluster.ruleset(&cluster.nodes[0]).unwrap().rules;
    node.nft(&script_with_counts(&new, &before));
    let after = node.enter(read_counters).unwrap();
    assert_eq!((after[name], after[nftables::DROPPED[0]]), (before[name], before[name]));
    assert_eq!(after.len(), before.len() + 1);
}
