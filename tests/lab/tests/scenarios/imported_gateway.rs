//! A gateway that was imported from `nftables.conf` treats packets as its old rules do.
//!
//! Concerns: `import/src/read/firewall` `import/src/write/filter`

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use kodo_tests_lab::firewall::{self, ICMP, Probe, RouterFixture, TCP, UDP};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Scenario, sites};

/// The VIPs and the hosts of each LAN.
const LANS: [(&[&str], &[&str]); 2] = [
    (&["192.168.0.33", "192.168.0.34"], &["192.168.0.50", "192.168.0.61"]),
    (&["10.1.0.1"], &["10.1.0.21", "10.1.0.30", "10.1.0.70"]),
];
const KINDS: [(u8, u16); 8] =
    [(TCP, 22), (TCP, 25), (TCP, 443), (TCP, 587), (TCP, 8080), (UDP, 53), (UDP, 5000), (ICMP, 0)];

fn address(text: &str) -> Ipv4Addr {
    text.parse().expect("an address")
}

/// From each host to each host of the other LAN, and to the outside VIPs.
fn probes() -> Vec<Probe> {
    let mut probes = Vec::new();
    for (lan, from) in
        (0..2).flat_map(|lan| LANS[lan].1.iter().map(move |from| (lan, address(from))))
    {
        for to in LANS[1 - lan].1.iter().chain(LANS[0].0) {
            let probe = |(protocol, port)| Probe {
                lan,
                from,
                to: SocketAddrV4::new(address(to), port),
                protocol,
                dscp: 0,
            };
            probes.extend(KINDS.map(probe));
        }
    }
    probes
}

#[test]
#[ignore = "long"]
fn forwards_and_translates_as_the_old_rules_do() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let probes = probes();
    let rules = include_str!("../../sites/gateway/nftables.conf");
    let mut expected = RouterFixture::new(&LANS).try_rules("nft -f -", rules, &probes);
    expected.retain(|_, arrival| arrival.host < LANS.len());
    let sources: std::collections::BTreeSet<_> =
        expected.values().map(|arrival| arrival.from.to_string()).collect();
    assert_eq!(
        sources.into_iter().collect::<Vec<_>>(),
        ["192.168.0.33", "192.168.0.34", "192.168.0.50"]
    );

    let scenario = Scenario::powered_off_with_memory(
        sites::import("gateway", "nftables.conf").0.with_ports(&[]),
        160,
    );
    let hosts = [("lan", 0), ("lan2", 1)].map(|(switch, lan)| {
        let addresses: Vec<_> = LANS[lan].1.iter().map(|address| format!("{address}/24")).collect();
        Host::join(
            &scenario.lab,
            switch,
            "host",
            &addresses.iter().map(String::as_str).collect::<Vec<_>>(),
        )
    });
    let scenario = scenario.boot_and_settle();
    hosts.iter().for_each(|host| firewall::start_recording(host, "prerouting"));
    let lans = [0, 1].map(|lan| (&hosts[lan], address(LANS[lan].0[0])));
    // The lab's switch and the node's first ARP requests may drop a burst, so packets are repeated.
    let compare = || {
        firewall::send(&lans, &probes);
        scenario.run_for(Duration::from_secs(1));
        let mut arrived = firewall::arrivals(&[&hosts[0], &hosts[1]]);
        // The nodes ping their gateway.
        arrived.retain(|_, arrival| LANS[arrival.host].1.contains(&&*arrival.to.ip().to_string()));
        for (number, arrival) in &arrived {
            assert_eq!(expected.get(number), Some(arrival), "{:?}", probes.get(*number));
        }
        arrived.len() == expected.len()
    };
    scenario.wait_for("all packets", Duration::from_secs(60), |_| compare().then_some(()));
    assert!(compare());
    println!(">> {} of {} packets arrive, as in the namespace", expected.len(), probes.len());
    scenario.end();
}
