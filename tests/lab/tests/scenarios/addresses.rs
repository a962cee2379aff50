//! A busy LAN: floods of ARP, lists of addresses that change, and cables that fail close together.
//!
//! Concerns: `netstack/src` `helpers/net` `gate`

use std::net::IpAddr;
use std::time::Duration;

use kodo_qemu::JournalMark;
use kodo_tests_lab::{FileEdits, OperatorDir, PAIR, Scenario};

use crate::hostile::{counter, heartbeats, wait_counters};
use crate::reload::apply_accepted;

const SOON: Duration = Duration::from_secs(15);

/// An ARP request from a host outside the cluster.
fn arp_request(wanted: [u8; 4]) -> Vec<u8> {
    let sender = [0x02, 0, 0, 0, 0, 0x77];
    // EtherType ARP, Ethernet, IPv4, the lengths of their addresses, and "request".
    let head = [0x08, 0x06, 0, 1, 0x08, 0x00, 6, 4, 0, 1];
    [&[0xff; 6][..], &sender, &head, &sender, &[192, 168, 0, 77], &[0; 6], &wanted].concat()
}

/// A node counts the heartbeats that it rejects. So each burst ends with a replayed one, and the
/// count shows whether all of them were read.
#[test]
#[ignore = "long"]
fn arp_flood_displaces_no_heartbeat() {
    /// More than a socket holds, and fewer than the NIC's ring.
    const BURST: usize = 220;
    const BURSTS: usize = 40;
    const REJECTED: [&str; 2] = ["replayed", "stale"];
    let scenario =
        Scenario::start_on(PAIR, |options| options.probe.every = Duration::from_millis(100));
    let (active, standby) = scenario.wait_roles(SOON);
    let cable = format!("lan-{active}");
    let mut recorded =
        heartbeats(&scenario, &format!("lan-{standby}"), scenario.start_mark()).into_iter();
    let (_, replay) = recorded.rfind(|(from, _)| *from == standby).expect("a heartbeat");
    let rejected: u64 = REJECTED.iter().map(|name| counter(&scenario, &active, name)).sum();
    let before = scenario.now();
    let request = arp_request([192, 168, 0, 200]);
    for burst in 1..=BURSTS {
        // The frames wait in the NIC, and arrive together.
        scenario.lab.stall(&active).expect("stall");
        for frame in std::iter::repeat_n(&request, BURST).chain([&replay]) {
            scenario.lab.inject(&cable, "switch", frame).expect("a cable");
        }
        scenario.lab.unstall(&active).expect("unstall");
        wait_counters(&scenario, &active, &REJECTED, rejected, burst);
    }
    for node in scenario.nodes() {
        assert!(!scenario.has_logged(&node, "is late", before), "a heartbeat was late at {node}");
    }
    scenario.assert_clean_heal(&active, before);
    scenario.end();
}

/// The kernel reports one loss of carrier a second, unless it is asked.
#[test]
#[ignore = "long"]
fn second_carrier_loss_is_noticed_promptly() {
    let scenario = Scenario::start_pair(&[]);
    let (active, standby) = scenario.wait_roles(SOON);
    let lan = format!("lan-{active}");
    scenario.simulate(&format!("--lose-clients {active}"));
    // The kernel's second must be over, or the first loss would be late too.
    scenario.run_for(Duration::from_millis(1500));
    scenario.cut(&["crossover"]);
    scenario.run_for(Duration::from_millis(100));
    let cut = scenario.now();
    scenario.cut(&[&lan]);
    let logged = scenario.lab.wait_line(&active, "lan: no carrier", cut, SOON);
    let after = logged.unwrap_or_else(|error| panic!("{error}")).0 - cut.at;
    println!("second carrier loss: logged after {after:?}");
    assert!(after < Duration::from_millis(400), "logged after {after:?}");
    scenario.wait_served_by(&standby, SOON);
    scenario.end();
}

const ONE_ADDRESS: &str = "address = \"192.168.0.33/24\"";
const LONG_LIST: FileEdits =
    &[(ONE_ADDRESS, "address = [\"192.168.0.33/24\", \"192.168.0.40-192.168.0.60/24\"]")];
const SHORT_LIST: FileEdits =
    &[(ONE_ADDRESS, "address = [\"192.168.0.33/24\", \"192.168.0.41-192.168.0.60/24\"]")];
/// The address that only the long list has.
const CHANGING_ADDRESS: [u8; 4] = [192, 168, 0, 40];

/// Whether a node answered for an address since a mark, by recorded frames.
fn has_answered_for(scenario: &Scenario, address: [u8; 4], since: JournalMark) -> bool {
    let answers = scenario.lab.wire().vip_answers(IpAddr::from(address));
    answers.last().is_some_and(|last| last.at >= since.at)
}

/// The lab watches the addresses of the image, so the address is removed first and then added.
#[test]
#[ignore = "long"]
fn apply_removes_and_adds_an_address_without_a_restart() {
    let scenario = Scenario::start_on(PAIR.with(LONG_LIST), |options| {
        options.memory_mb = 128;
        options.probe.timeout = Duration::from_secs(5);
        options.probe.every = Duration::from_millis(50);
    });
    let (active, standby) = scenario.wait_roles(SOON);
    let workdir = OperatorDir::new("addresses", PAIR);
    let before = scenario.now();
    for (list, is_there) in [(SHORT_LIST, false), (LONG_LIST, true)] {
        apply_accepted(&scenario, &workdir.write_cluster_file(list, ""));
        scenario.wait_settled();
        // The observer asks for every address within this time.
        let applied = scenario.now();
        scenario.run_for(Duration::from_millis(1500));
        assert_eq!(has_answered_for(&scenario, CHANGING_ADDRESS, applied), is_there);
        assert!(has_answered_for(&scenario, [192, 168, 0, 60], applied));
    }
    scenario.assert_undisturbed(&active, before);
    for restart in ["stopping", "starting", "restarted"] {
        assert!(!scenario.has_logged(&active, restart, before), "{active} logged `{restart}`");
    }

    // The standby has the added address too.
    let cut = scenario.now();
    scenario.cut_power(&active, &standby, SOON);
    scenario.wait_for("all addresses on the standby", SOON, |lab| {
        let mut owners = lab.boot().vips.iter().map(|vip| lab.wire().tenures(vip.addr).pop());
        let is_new = |node: &str, from| node == standby && from >= cut.at;
        owners
            .all(|last| last.is_some_and(|tenure| is_new(&tenure.node, tenure.from)))
            .then_some(())
    });
    scenario.end();
}
