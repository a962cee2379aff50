//! Ports other than a plain NIC: bonds, VLANs, several LANs, UDP heartbeats and DHCP.
//!
//! Concerns: `helpers/net` `network/ports` `network/nics` `dhcp` `node/network`

use std::time::Duration;

use kodo_qemu::{EtherType, Mark, Parting};
use kodo_tests_lab::{BONDED, GATEWAY, PAIR, Story, Variant, Way};

const SOON: Duration = Duration::from_secs(15);
/// A group that has moved stays for ten times `deadtime`.
const DAMPED: Duration = Duration::from_secs(35);
const LACP: EtherType = EtherType(0x8809);

/// Replaces the direct cables by a second LAN, on which a router separates the nodes. Both LANs
/// carry UDP heartbeats, so their switches pass only IP and ARP.
const IP_ONLY: Variant = &[
    ("mac = \"52:54:00:00:01:01\"", "heartbeat = \"udp\"\nmac = \"52:54:00:00:01:01\""),
    ("mac = \"52:54:00:00:02:01\"", "heartbeat = \"udp\"\nmac = \"52:54:00:00:02:01\""),
    ("role = \"crossover\"", "role = \"lan\"\nheartbeat = \"udp\""),
    (":01:02\"", ":01:02\"\naddress = [\"10.1.0.2/24\"]\nroutes = [\"10.2.0.0/16 via 10.1.0.7\"]"),
    (":02:02\"", ":02:02\"\naddress = [\"10.2.0.2/24\"]\nroutes = [\"10.1.0.0/16 via 10.2.0.7\"]"),
    ("[[node.serial]]\ndevice = \"ttyS1\"", "#"),
    ("baud = 115200", "#"),
];

/// The frames of one protocol that a node has sent on a cable since a mark.
fn sent(story: &Story, node: &str, cable: &str, kind: EtherType, since: Mark) -> Vec<Vec<u8>> {
    let frames = story.lab.wire().frames(cable, since.at).into_iter();
    let own =
        frames.filter(|frame| *frame.from == *node && EtherType::of(&frame.data) == Some(kind));
    own.map(|frame| frame.data.to_vec()).collect()
}

/// The member of a bond on which a node sends its heartbeats now, as its cable.
fn member_in_use(story: &Story, node: &str, bond: &str) -> String {
    let since = story.now();
    story.waits("a heartbeat on a member", SOON, |_| {
        let mut cables = [bond.to_owned(), format!("{bond}-b")].into_iter();
        cables.find(|cable| !sent(story, node, cable, EtherType::KODO, since).is_empty())
    })
}

/// The output of `kodo net` for one node.
fn net(story: &Story, node: &str) -> String {
    let told = story.kodo(&["net", "--node", &story.admin(node).address().to_string()]);
    assert_eq!(told.code, 0, "{}", told.text);
    told.text
}

/// Cuts the member in use of each bond, then the node's power.
#[test]
#[ignore = "long"]
fn bonds_survive_a_lost_member_and_fail_over_on_a_vlan() {
    let story = Story::of(BONDED);
    let (active, standby) = story.roles(SOON);
    let lan = format!("lan-{active}");
    let began = story.began();
    for cable in ["crossover", "crossover-b"] {
        assert!(!sent(&story, &active, cable, LACP, began).is_empty(), "no LACP on {cable}");
    }
    let member = member_in_use(&story, &active, &lan);
    // VLAN 53, and the maximum segment size for an MTU of 9000 in the answers to connections.
    let packets = sent(&story, &active, &member, EtherType::IPV4, began);
    assert!(packets.iter().all(|frame| frame[12..16] == [0x81, 0, 0, 53]));
    assert!(packets.iter().any(|frame| frame.get(58..62) == Some(&[2, 4, 0x23, 0x00])));

    let before = story.now();
    story.cut(&[&member]);
    let alert = story.says(&active, "bond of lan: member", before, SOON);
    assert!(alert.contains("lost its link"), "{alert}");
    let mac = alert.split(' ').find(|word| word.starts_with("52:54:")).expect("the member");
    assert_ne!(member_in_use(&story, &active, &lan), member);
    story.status(&active, "degraded by the bond", SOON, |status| {
        (status["health"] == "degraded" && status["concerns"].to_string().contains(mac))
            .then_some(())
    });
    let shown = net(&story, &active);
    assert!(shown.lines().any(|line| line.contains(mac) && line.contains("DOWN")), "{shown}");
    // Each member has its own address, not the bond's, so that an operator can find the NIC.
    assert_eq!(
        shown.lines().filter(|line| line.contains(" member of ") && line.contains(mac)).count(),
        1
    );

    let direct = member_in_use(&story, &active, "crossover");
    story.cut(&[&direct]);
    story.says(&standby, "bond of crossover: member", before, SOON);
    // Longer than `deadtime`.
    story.watch(Duration::from_secs(3));
    for node in [&active, &standby] {
        for path in ["lan", "crossover"] {
            story.path(node, path, "up", SOON);
        }
    }
    story.healed_well(&active, before);

    story.heal(&[&member, &direct]);
    story.says(&active, "is back", before, SOON);
    story.settled();
    story.cut(&[&member_in_use(&story, &standby, &format!("lan-{standby}"))]);
    println!("bonded: outage {:?}", story.power_loss(&active, &standby, SOON));
    story.end();
}

/// The gate is on the VLAN. It must also stop what the kernel announces when a member fails.
#[test]
#[ignore = "long"]
fn stuck_node_on_a_bond_falls_silent() {
    // The watchdog must not be what silences the node.
    let story = Story::of(BONDED.with(&[("timeout = \"5s\"", "timeout = \"60s\"")]));
    let (active, standby) = story.roles(SOON);
    let member = member_in_use(&story, &active, &format!("lan-{active}"));
    let before = story.now();
    story.simulate(&format!("--fail {active}"));
    story.drill(&active, "pid1-stuck");
    story.served_by(&standby, SOON);
    let cut = story.now();
    story.cut(&[&member]);
    story.waits("the kernel's announcement on the other member", SOON, |_| {
        let mut cables = [format!("lan-{active}"), format!("lan-{active}-b")].into_iter();
        cables.find(|cable| !sent(&story, &active, cable, EtherType::ARP, cut).is_empty())
    });
    story.watch(Duration::from_secs(2));
    println!("stuck on a bond: silent after {:?}", story.spoke(&active, before));
    assert_eq!(story.spoke(&active, cut), Duration::ZERO);
    story.end();
}

#[test]
#[ignore = "long"]
fn udp_heartbeats_pass_an_ip_only_switch_and_a_router() {
    let story = Story::of(PAIR.with(IP_ONLY));
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    for cable in story.lab.wire().cables() {
        assert_eq!(sent(&story, &active, &cable.name, EtherType::KODO, story.began()).len(), 0);
    }
    assert!(net(&story, "node1").contains("10.2.0.0/16"));

    // Each path is enough alone. The second one depends on the router.
    story.fault("lan2-gateway", |faults| faults.drop = true);
    story.path(&standby, "lan2", "down", SOON);
    story.heal(&["lan2-gateway"]);
    story.settled();
    story.lab.part(&Parting::between(&active, &standby).on("lan")).expect("nodes");
    story.path(&standby, "lan", "down", SOON);
    story.path(&standby, "lan2", "up", SOON);
    story.undisturbed(&active, before);

    println!("udp: outage {:?}", story.power_loss(&active, &standby, SOON));
    story.end();
}

/// Waits until a node forwards in both directions, and answers for both VIPs.
fn forwarded_by(story: &Story, node: &str) {
    story.waits(&format!("packets through {node}"), DAMPED, |lab| {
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
    let story = Story::of(GATEWAY);
    for node in story.nodes() {
        let api = story.lab.management(&node).expect("a management port");
        let status = story.waits("the API at the leased address", SOON, |_| api.status().ok());
        assert_eq!(status["node"], node);
    }
    assert!(net(&story, "node1").contains("198.18.0.200/24"));

    forwarded_by(&story, "node1");
    for (from, to, cable) in [("node1", "node2", "lan2-node1"), ("node2", "node1", "lan-node2")] {
        // The simulator cannot tell that the second move is damped only for a while.
        let acts = [format!("stop router on {from}"), format!("start router on {to}")];
        story.simulate_one_of(&[Way::Documented(&[&acts[0], &acts[1]])]);
        let before = story.now();
        story.cut(&[cable]);
        forwarded_by(&story, to);
        println!("gateway: forwards {:?} after the cut of {cable}", story.now().at - before.at);
        story.says(from, "router: stopped", before, SOON);
        story.simulate(&format!("--regain-clients {from}"));
        story.heal(&[cable]);
        story.settled();
    }
    story.end();
}
