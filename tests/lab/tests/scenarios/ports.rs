//! Ports other than a plain NIC: bonds, VLANs, several LANs, UDP heartbeats and DHCP.
//!
//! Concerns: `helpers/net` `network/ports` `network/nics` `dhcp` `node/network`

use std::time::Duration;

use kodo_qemu::{EtherType, JournalMark, StationPartition};
use kodo_tests_lab::{BONDED, ExpectedOutcome, FileEdits, GATEWAY, PAIR, Scenario};

const SOON: Duration = Duration::from_secs(15);
/// A group that has moved stays for ten times `deadtime`.
const DAMPING_TIMEOUT: Duration = Duration::from_secs(35);
const LACP: EtherType = EtherType(0x8809);

/// Replaces the direct cables by a second LAN, on which a router separates the nodes. Both LANs
/// carry UDP heartbeats, so their switches pass only IP and ARP.
const IP_ONLY: FileEdits = &[
    ("mac = \"52:54:00:00:01:01\"", "heartbeat = \"udp\"\nmac = \"52:54:00:00:01:01\""),
    ("mac = \"52:54:00:00:02:01\"", "heartbeat = \"udp\"\nmac = \"52:54:00:00:02:01\""),
    ("role = \"crossover\"", "role = \"lan\"\nheartbeat = \"udp\""),
    (":01:02\"", ":01:02\"\naddress = [\"10.1.0.2/24\"]\nroutes = [\"10.2.0.0/16 via 10.1.0.7\"]"),
    (":02:02\"", ":02:02\"\naddress = [\"10.2.0.2/24\"]\nroutes = [\"10.1.0.0/16 via 10.2.0.7\"]"),
    ("[[node.serial]]\ndevice = \"ttyS1\"", "#"),
    ("baud = 115200", "#"),
];

/// The frames of one protocol that a node has sent on a cable since a mark.
fn sent_frames(
    scenario: &Scenario,
    node: &str,
    cable: &str,
    kind: EtherType,
    since: JournalMark,
) -> Vec<Vec<u8>> {
    let frames = scenario.lab.wire().frames(cable, since.at).into_iter();
    let own =
        frames.filter(|frame| *frame.from == *node && EtherType::of(&frame.data) == Some(kind));
    own.map(|frame| frame.data.to_vec()).collect()
}

/// The member of a bond on which a node sends its heartbeats now, as its cable.
fn member_in_use(scenario: &Scenario, node: &str, bond: &str) -> String {
    let since = scenario.now();
    scenario.wait_for("a heartbeat on a member", SOON, |_| {
        let mut cables = [bond.to_owned(), format!("{bond}-b")].into_iter();
        cables.find(|cable| !sent_frames(scenario, node, cable, EtherType::KODO, since).is_empty())
    })
}

/// The output of `kodo net` for one node.
fn kodo_net(scenario: &Scenario, node: &str) -> String {
    let result = scenario.kodo(&["net", "--node", &scenario.admin(node).address().to_string()]);
    assert_eq!(result.code, 0, "{}", result.text);
    result.text
}

/// Cuts the member in use of each bond, then the node's power.
#[test]
#[ignore = "long"]
fn bonds_survive_a_lost_member_and_fail_over_on_a_vlan() {
    let scenario = Scenario::start(BONDED);
    let (active, standby) = scenario.wait_roles(SOON);
    let lan = format!("lan-{active}");
    let began = scenario.start_mark();
    for cable in ["crossover", "crossover-b"] {
        assert!(
            !sent_frames(&scenario, &active, cable, LACP, began).is_empty(),
            "no LACP on {cable}"
        );
    }
    let member = member_in_use(&scenario, &active, &lan);
    // VLAN 53, and the maximum segment size for an MTU of 9000 in the answers to connections.
    let packets = sent_frames(&scenario, &active, &member, EtherType::IPV4, began);
    assert!(packets.iter().all(|frame| frame[12..16] == [0x81, 0, 0, 53]));
    assert!(packets.iter().any(|frame| frame.get(58..62) == Some(&[2, 4, 0x23, 0x00])));

    let before = scenario.now();
    scenario.cut(&[&member]);
    let alert = scenario.wait_log(&active, "bond of lan: member", before, SOON);
    assert!(alert.contains("lost its link"), "{alert}");
    let mac = alert.split(' ').find(|word| word.starts_with("52:54:")).expect("the member");
    assert_ne!(member_in_use(&scenario, &active, &lan), member);
    scenario.wait_status(&active, "degraded by the bond", SOON, |status| {
        (status["health"] == "degraded" && status["concerns"].to_string().contains(mac))
            .then_some(())
    });
    let shown = kodo_net(&scenario, &active);
    assert!(shown.lines().any(|line| line.contains(mac) && line.contains("DOWN")), "{shown}");
    // Each member has its own address, not the bond's, so that an operator can find the NIC.
    assert_eq!(
        shown.lines().filter(|line| line.contains(" member of ") && line.contains(mac)).count(),
        1
    );

    let direct = member_in_use(&scenario, &active, "crossover");
    scenario.cut(&[&direct]);
    scenario.wait_log(&standby, "bond of crossover: member", before, SOON);
    // Longer than `deadtime`.
    scenario.run_for(Duration::from_secs(3));
    for node in [&active, &standby] {
        for path in ["lan", "crossover"] {
            scenario.wait_path_state(node, path, "up", SOON);
        }
    }
    scenario.assert_clean_heal(&active, before);

    scenario.heal(&[&member, &direct]);
    scenario.wait_log(&active, "is back", before, SOON);
    scenario.wait_settled();
    scenario.cut(&[&member_in_use(&scenario, &standby, &format!("lan-{standby}"))]);
    println!("bonded: outage {:?}", scenario.cut_power(&active, &standby, SOON));
    scenario.end();
}

/// The gate is on the VLAN. It must also stop what the kernel announces when a member fails.
#[test]
#[ignore = "long"]
fn stuck_node_on_a_bond_falls_silent() {
    // The watchdog must not be what silences the node.
    let scenario = Scenario::start(BONDED.with(&[("timeout = \"5s\"", "timeout = \"60s\"")]));
    let (active, standby) = scenario.wait_roles(SOON);
    let member = member_in_use(&scenario, &active, &format!("lan-{active}"));
    let before = scenario.now();
    scenario.simulate(&format!("--fail {active}"));
    scenario.drill(&active, "pid1-stuck");
    scenario.wait_served_by(&standby, SOON);
    let cut = scenario.now();
    scenario.cut(&[&member]);
    scenario.wait_for("the kernel's announcement on the other member", SOON, |_| {
        let mut cables = [format!("lan-{active}"), format!("lan-{active}-b")].into_iter();
        cables.find(|cable| !sent_frames(&scenario, &active, cable, EtherType::ARP, cut).is_empty())
    });
    scenario.run_for(Duration::from_secs(2));
    println!("stuck on a bond: silent after {:?}", scenario.answered_for(&active, before));
    assert_eq!(scenario.answered_for(&active, cut), Duration::ZERO);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn udp_heartbeats_pass_an_ip_only_switch_and_a_router() {
    let scenario = Scenario::start(PAIR.with(IP_ONLY));
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    for cable in scenario.lab.wire().cables() {
        assert_eq!(
            sent_frames(&scenario, &active, &cable.name, EtherType::KODO, scenario.start_mark())
                .len(),
            0
        );
    }
    assert!(kodo_net(&scenario, "node1").contains("10.2.0.0/16"));

    // Each path is enough alone. The second one depends on the router.
    scenario.set_faults("lan2-gateway", |faults| faults.drop = true);
    scenario.wait_path_state(&standby, "lan2", "down", SOON);
    scenario.heal(&["lan2-gateway"]);
    scenario.wait_settled();
    scenario.lab.part(&StationPartition::between(&active, &standby).on("lan")).expect("nodes");
    scenario.wait_path_state(&standby, "lan", "down", SOON);
    scenario.wait_path_state(&standby, "lan2", "up", SOON);
    scenario.assert_undisturbed(&active, before);

    println!("udp: outage {:?}", scenario.cut_power(&active, &standby, SOON));
    scenario.end();
}

/// Waits until a node forwards in both directions, and answers for both VIPs.
fn wait_forwarding(scenario: &Scenario, node: &str) {
    scenario.wait_for(&format!("packets through {node}"), DAMPING_TIMEOUT, |lab| {
        let all = lab.client().forwarders();
        let mut owners = lab.boot().vips.iter().map(|vip| lab.wire().tenures(vip.addr).pop());
        let forwards = all.len() == 2 && all.iter().all(|(_, by)| by.as_deref() == Some(node));
        (forwards && owners.all(|last| last.is_some_and(|tenure| *tenure.node == *node)))
            .then_some(())
    });
}

/// The outside VIP is in none of the ports' networks. The inside LAN is a VLAN.
#[test]
#[ignore = "long"]
fn gateway_pair_moves_both_vips_and_has_dhcp_for_management() {
    let scenario = Scenario::start(GATEWAY);
    for node in scenario.nodes() {
        let api = scenario.lab.management(&node).expect("a management port");
        let status =
            scenario.wait_for("the API at the leased address", SOON, |_| api.status().ok());
        assert_eq!(status["node"], node);
    }
    assert!(kodo_net(&scenario, "node1").contains("198.18.0.200/24"));

    wait_forwarding(&scenario, "node1");
    for (from, to, cable) in [("node1", "node2", "lan2-node1"), ("node2", "node1", "lan-node2")] {
        // The simulator cannot tell that the second move is damped only for a while.
        let actions = [format!("stop router on {from}"), format!("start router on {to}")];
        scenario.simulate_one_of(&[ExpectedOutcome::Documented(&[&actions[0], &actions[1]])]);
        let before = scenario.now();
        scenario.cut(&[cable]);
        wait_forwarding(&scenario, to);
        println!("gateway: forwards {:?} after the cut of {cable}", scenario.now().at - before.at);
        scenario.wait_log(from, "router: stopped", before, SOON);
        scenario.simulate(&format!("--regain-clients {from}"));
        scenario.heal(&[cable]);
        scenario.wait_settled();
    }
    scenario.end();
}
