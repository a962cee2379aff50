//! `kodo explain packet` names exactly the rules whose counters a real packet raises.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use kodo_config::filter::packet::{Outcome, Packet, follow};
use kodo_settings::filter::Chain;

use super::*;

const TABLES: &str = "[filter]\nadmin_from = '10.1.0.0/24'\nclamp_mss = 1300\n\
    [[filter.deny]]\nforward = true\nfrom = '10.1.0.66'\n[[filter.deny]]\nfrom = '198.51.100.7'\ntcp = [80]\n\
    [[filter.allow]]\nforward = true\nfrom_lan = 2\nto_lan = 1\ntcp = ['80-443']\nudp = [53]\nprotocols = ['icmp']\n\
    [[filter.allow]]\nforward = true\nto = '10.1.0.22'\nudp = [2222]\n[[filter.allow]]\nudp = [53]\nfrom_lan = 2\n\
    [[nat]]\nvip = 'outside'\nfrom = '10.0.0.0/8'\nexcept = '198.51.100.0/24'\n\
    [[nat]]\nvip = 'outside'\ntcp = [2222]\nto = '10.1.0.21:22'\n\
    [[nat]]\nvip = 'outside'\nfrom = '192.168.0.0/24'\nudp = [2222]\nprotocols = ['esp']\nto = '10.1.0.23'\n\
    [[nat]]\nvip = 'outside'\naddress = '192.168.0.34'\nto = '10.1.0.22'\none_to_one = true\n";

/// The first packet of a connection, without checksums.
fn encode(protocol: u8, from: SocketAddrV4, to: SocketAddrV4, identifier: u16) -> Vec<u8> {
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    // An ICMP echo request, a TCP SYN, or else an empty UDP datagram.
    let payload = match protocol {
        1 => [&[8, 0, 0, 0][..], &identifier.to_be_bytes(), &[0, 0]].concat(),
        6 => [&ports[..], &[0; 8], &[0x50, 2, 0xff, 0xff, 0, 0, 0, 0]].concat(),
        _ => [&ports[..], &[0, 8, 0, 0]].concat(),
    };
    [
        &[0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0][..],
        &from.ip().octets(),
        &to.ip().octets(),
        &payload,
    ]
    .concat()
}

#[test]
#[ignore = "needs root and nftables"]
fn explanations_agree_with_nftables() {
    let Some(site @ Topology { node, outside, inside }) = &Topology::new(TABLES) else { return };
    for command in [
        "address add 192.168.0.18/24 dev out",
        "route add default via 192.168.0.2",
        "route add 10.8.0.0/16 via 10.1.0.2",
    ] {
        node.ip(command);
    }
    node.sysctl("ipv6/conf/all/disable_ipv6", 1);
    node.sysctl("netfilter/nf_conntrack_checksum", 0);
    for host in [outside, inside] {
        // Answers and neighbour discovery would raise other counters.
        host.sysctl("ipv6/conf/all/disable_ipv6", 1);
        host.nft("table inet silent {\nchain arriving {\ntype filter hook prerouting priority 0; policy drop;\n}\n}\n");
    }
    let cluster = namespaces::gateway(TABLES);
    let rules = site.load(TABLES).rules;
    let names = nftables::counters(&rules);
    let measure = || {
        let counts = node.enter(read_counters).unwrap();
        rules
            .iter()
            .zip(&names)
            .map(|(rule, name)| if rule.chain == Chain::RawOutput { 0 } else { counts[name][0] })
            .collect::<Vec<_>>()
    };
    let mut expected = measure();
    let mut outcomes = Vec::new();
    let mut identifier = 4000;
    let sources =
        ["192.168.0.50", "198.51.100.7", "10.1.0.30", "10.1.0.22", "10.1.0.66", "10.8.0.77"];
    let destinations = [
        "192.168.0.18",
        "192.168.0.33",
        "192.168.0.34",
        "10.1.0.21",
        "10.1.0.22",
        "192.168.0.60",
        "198.51.100.9",
    ];
    for (host, router, port) in [(outside, "192.168.0.1:0", "lan"), (inside, "10.1.0.1:0", "lan2")]
    {
        let sender = raw_socket(host, ipproto::RAW);
        for (from, to) in sources.iter().flat_map(|from| destinations.map(|to| (*from, to))) {
            for (protocol, to_port) in
                [(6, 80), (6, 2222), (6, 5580), (17, 53), (17, 2222), (1, 0), (50, 0)]
            {
                identifier += 7;
                let from = SocketAddrV4::new(
                    from.parse::<Ipv4Addr>().unwrap(),
                    if to_port == 0 { 0 } else { identifier },
                );
                let to = SocketAddrV4::new(to.parse().unwrap(), to_port);
                node.enter(|| kodo_sys::conntrack::ConntrackSocket::open(TICK)?.flush(0, 0))
                    .unwrap();
                let packet = Packet { protocol, from: from.into(), to: to.into() };
                let journey = follow(&cluster, &cluster.nodes[0], packet, Some(port)).unwrap();
                for matched in &journey.rules {
                    expected[rules.iter().position(|rule| rule == matched).unwrap()] += 1;
                }
                sender.send_to(&encode(protocol, from, to, identifier), router).unwrap();
                let began = std::time::Instant::now();
                while let Some((rule, _)) = rules
                    .iter()
                    .zip(measure().iter().zip(&expected))
                    .find(|(_, (real, expected))| real != expected)
                {
                    assert!(
                        began.elapsed() < WAIT_LIMIT,
                        "{packet:?} on {port}: {journey:#?} is wrong about {rule:?}"
                    );
                }
                outcomes.push(journey.fate);
            }
        }
    }
    assert!(
        [Outcome::Dropped, Outcome::Forwarded, Outcome::Delivered, Outcome::Unclaimed]
            .iter()
            .all(|fate| outcomes.contains(fate))
    );
    let matched: BTreeSet<_> = rules
        .iter()
        .zip(expected)
        .filter(|(_, count)| *count > 0)
        .map(|(rule, _)| rule.reason.as_str())
        .collect();
    for reason in [
        "denied",
        "allowed",
        "forged source",
        "port forwarding",
        "one-to-one NAT",
        "source NAT",
        "the API",
        "real servers",
    ] {
        assert!(matched.contains(reason), "no packet has met `{reason}`");
    }
}
