//! The fabric: which frames pass, and which a cut cable or a full socket loses.

use std::time::Duration;

use super::*;
use crate::network::frames;
use crate::network::mac::{EtherType, Mac};

const NODE1: Mac = Mac([2, 0, 0, 0, 0, 1]);
const NODE2: Mac = Mac([2, 0, 0, 0, 0, 2]);
const VIP: [u8; 4] = [192, 168, 0, 33];
const MS: LabTime = Duration::from_millis(1);

/// Two nodes with a LAN and a crossover cable.
struct Pair {
    fabric: Fabric,
    lan: [StationPlug; 2],
    crossover: [StationPlug; 2],
}

impl Pair {
    fn new() -> Self {
        let mut fabric = Fabric::new(Clock::start(), 1, [VIP.into()]);
        let switch = fabric.add_switch("lan");
        let lan = ["node1", "node2"].map(|node| {
            let ends = [(node, Socket::Outside), ("switch", Socket::Switch(switch))];
            let plugs =
                fabric.add_cable(&format!("lan-{node}"), CableKind::Ethernet, ends, None).unwrap();
            fabric.watch(plugs[0].unwrap());
            plugs[0].unwrap()
        });
        let ends = [("node1", Socket::Outside), ("node2", Socket::Outside)];
        let crossover = fabric
            .add_cable("crossover", CableKind::Ethernet, ends, None)
            .unwrap()
            .map(Option::unwrap);
        for plug in lan.into_iter().chain(crossover) {
            fabric.set_powered(plug, true);
        }
        Self { fabric, lan, crossover }
    }

    fn fault(&mut self, cable: &str, direction: &Direction, change: impl Fn(&mut Faults)) -> bool {
        self.fabric.set_faults(cable, direction, change)
    }

    fn arrivals(&mut self) -> Vec<StationPlug> {
        std::iter::from_fn(|| self.fabric.take()).map(|(plug, _)| plug).collect()
    }
}

fn heartbeat(from: Mac) -> Vec<u8> {
    frames::ethernet(from, Mac::BROADCAST, EtherType::KODO, &[7; 46])
}

#[test]
fn frames_reach_the_other_node_on_both_ways() {
    let mut pair = Pair::new();
    pair.fabric.send(MS, pair.lan[0], heartbeat(NODE1));
    pair.fabric.send(MS, pair.crossover[1], heartbeat(NODE2));
    assert_eq!(pair.arrivals(), [pair.lan[1], pair.crossover[0]]);
}

#[test]
fn power_off_takes_the_peers_crossover_carrier_but_not_its_lan() {
    let mut pair = Pair::new();
    pair.fabric.carrier_changes();
    for plug in [pair.lan[0], pair.crossover[0]] {
        pair.fabric.set_powered(plug, false);
    }
    let down: Vec<(String, String)> = pair
        .fabric
        .carrier_changes()
        .iter()
        .map(|c| (c.cable.to_string(), c.end.to_string()))
        .collect();
    let pairs = [
        ("lan-node1", "node1"),
        ("lan-node1", "switch"),
        ("crossover", "node1"),
        ("crossover", "node2"),
    ];
    assert_eq!(down, pairs.map(|(cable, end)| (cable.to_owned(), end.to_owned())));
    assert!(!pair.fabric.carrier(pair.crossover[1]) && pair.fabric.carrier(pair.lan[1]));
    assert!(pair.fabric.carrier_changes().is_empty());
}

#[test]
fn cut_cable_also_drops_frames_in_flight() {
    let mut pair = Pair::new();
    pair.fault("crossover", &Direction::Both, |f| f.delay = 50 * MS);
    pair.fabric.send(MS, pair.crossover[0], heartbeat(NODE1));
    assert!(pair.fabric.set_cut("crossover", true));
    pair.fabric.send(2 * MS, pair.crossover[0], heartbeat(NODE1));
    pair.fabric.poll(100 * MS);
    assert_eq!(pair.arrivals(), []);
    let flow = &pair.fabric.cables()[2].flows[0];
    assert_eq!((flow.counters.lost, flow.counters.cut), (1, 1));
    assert!(!pair.fabric.set_cut("cross", true));
}

#[test]
fn one_way_loss_affects_one_direction() {
    let mut pair = Pair::new();
    let drop = |f: &mut Faults| f.drop = true;
    assert!(pair.fault("crossover", &Direction::From("node1".into()), drop));
    assert!(!pair.fault("crossover", &Direction::From("node9".into()), drop));
    pair.fabric.send(MS, pair.crossover[0], heartbeat(NODE1));
    pair.fabric.send(MS, pair.crossover[1], heartbeat(NODE2));
    assert_eq!(pair.arrivals(), [pair.crossover[0]]);
    assert_eq!(pair.fabric.cables()[2].flows[0].faults, "drop");
}

#[test]
fn split_drops_frames_only_between_its_two_nodes() {
    let mut fabric = Fabric::new(Clock::start(), 1, []);
    let switch = fabric.add_switch("lan");
    let lan = ["node1", "node2", "node3"].map(|node| {
        let ends = [(node, Socket::Outside), ("switch", Socket::Switch(switch))];
        let name = format!("lan-{node}");
        let plugs = fabric.add_cable(&name, CableKind::Ethernet, ends, None);
        plugs.unwrap()[0].unwrap()
    });
    let ends = [("node1", Socket::Outside), ("node3", Socket::Outside)];
    let medium = CableKind::Serial { baud: 115_200 };
    let line = fabric.add_cable("serial", medium, ends, None).unwrap();
    let line = line.map(Option::unwrap);
    for plug in lan.into_iter().chain(line) {
        fabric.set_powered(plug, true);
    }
    assert_eq!(fabric.split_locations().len(), 2);
    assert_eq!(fabric.stations().len(), 3);
    let part = |from: &str, to: &str, on: Option<&str>| OneWaySplit {
        from: from.into(),
        to: to.into(),
        on: on.map(Into::into),
    };
    let receivers = |fabric: &mut Fabric| {
        fabric.send(MS, lan[0], heartbeat(NODE1));
        fabric.send(MS, lan[2], heartbeat(NODE2));
        fabric.send(MS, line[0], vec![1]);
        fabric.poll(9 * MS);
        let all = std::iter::from_fn(|| fabric.take());
        all.map(|(plug, _)| plug).collect::<Vec<_>>()
    };
    let all = [lan[1], lan[2], lan[0], lan[1], line[1]];
    assert_eq!(receivers(&mut fabric), all);

    fabric.add_split(part("node1", "node3", Some("lan")));
    assert_eq!(receivers(&mut fabric), [lan[1], lan[0], lan[1], line[1]]);
    fabric.add_split(part("node1", "node3", None));
    assert_eq!(receivers(&mut fabric), [lan[1], lan[0], lan[1]]);
    assert_eq!(OneWaySplit::describe_all(fabric.splits()), ["node1 -> node3"]);
    fabric.add_split(part("node3", "node1", None));
    assert_eq!(receivers(&mut fabric), [lan[1], lan[1]]);
    assert_eq!(OneWaySplit::describe_all(fabric.splits()), ["node1 and node3"]);
    assert!(fabric.carrier(lan[0]) && fabric.carrier(line[0]));
    let towards_node3 = &fabric.cables()[2].flows[1].counters;
    assert_eq!(towards_node3.parted, 3);

    fabric.remove_split("node1", "node3");
    fabric.remove_split("node3", "node1");
    assert_eq!(receivers(&mut fabric), all);
}

#[test]
fn delayed_frames_come_when_due() {
    let mut pair = Pair::new();
    pair.fault("lan-node1", &Direction::To("switch".into()), |f| {
        f.delay = 10 * MS;
    });
    pair.fabric.send(MS, pair.lan[0], heartbeat(NODE1));
    assert_eq!(pair.arrivals(), []);
    assert_eq!(pair.fabric.deadline(), Some(11 * MS));
    pair.fabric.poll(11 * MS);
    assert_eq!(pair.arrivals(), [pair.lan[1]]);
}

#[test]
fn vip_claims_count_only_if_they_reach_the_lan() {
    let mut pair = Pair::new();
    pair.fabric.send(MS, pair.lan[0], frames::arp_announcement(NODE1, VIP.into()));
    // The cable dropped the frame, so no station on the LAN saw it.
    pair.fault("lan-node2", &Direction::From("node2".into()), |f| {
        f.drop = true;
    });
    pair.fabric.send(2 * MS, pair.lan[1], frames::arp_announcement(NODE2, VIP.into()));
    // The crossover cable, not the LAN.
    pair.fabric.send(2 * MS, pair.crossover[1], frames::arp_announcement(NODE2, VIP.into()));
    let seen = pair.fabric.sightings(VIP.into());
    assert_eq!(seen.iter().map(|s| (&*s.node, s.at)).collect::<Vec<_>>(), [("node1", MS)]);
    let changes = pair.fabric.take_ownership_changes();
    assert_eq!(changes.len(), 1);
    assert_eq!(&*changes[0].owners[0], "node1");
}

#[test]
fn injected_frames_bypass_faults_and_are_recorded() {
    let mut pair = Pair::new();
    pair.fault("crossover", &Direction::Both, |f| f.drop = true);
    assert!(pair.fabric.inject(MS, "crossover", "node1", heartbeat(NODE1)));
    assert_eq!(pair.arrivals(), [pair.crossover[1]]);
    let recorded = pair.fabric.recorded("crossover", LabTime::ZERO).unwrap();
    assert!(
        recorded[0].injected
            && &*recorded[0].from == "node1"
            && recorded[0].outcome == FrameOutcome::Passed
    );
    pair.fabric.set_cut("crossover", true);
    assert!(!pair.fabric.inject(MS, "crossover", "node1", heartbeat(NODE1)));
}

#[test]
fn a_machine_that_is_off_sends_nothing() {
    let mut pair = Pair::new();
    pair.fabric.set_powered(pair.lan[0], false);
    pair.fabric.send(MS, pair.lan[0], frames::arp_announcement(NODE1, VIP.into()));
    assert_eq!(pair.arrivals(), []);
    assert!(pair.fabric.recorded("lan-node1", LabTime::ZERO).unwrap().is_empty());
}

#[test]
fn same_seed_drops_the_same_frames() {
    let survivors = || {
        let mut pair = Pair::new();
        pair.fault("crossover", &Direction::Both, |f| f.loss = 0.5);
        (0..64u32)
            .map(|n| {
                pair.fabric.send(n * MS, pair.crossover[0], heartbeat(NODE1));
                pair.arrivals().len()
            })
            .collect::<Vec<_>>()
    };
    assert_eq!(survivors(), survivors());
    assert_ne!(seeded_rng(7, "lan").u64(..), seeded_rng(7, "crossover").u64(..));
}

/// Two nodes with VLANs 53 and 54 on their cables, and an untagged host on the switch of VLAN 53.
fn trunks() -> (Fabric, [StationPlug; 3]) {
    let mut fabric = Fabric::new(Clock::start(), 1, [VIP.into()]);
    let trunk = [(Some(53), fabric.add_switch("lan")), (Some(54), fabric.add_switch("lan2"))];
    let tagged = Socket::Trunk(&trunk);
    let untagged = Socket::Switch(trunk[0].1);
    let plugs = [("node1", tagged), ("node2", tagged), ("host", untagged)].map(|(name, socket)| {
        let ends = [(name, Socket::Outside), ("switch", socket)];
        let plugs = fabric.add_cable(&format!("lan-{name}"), CableKind::Ethernet, ends, None);
        let plug = plugs.unwrap()[0].unwrap();
        fabric.set_powered(plug, true);
        fabric.watch(plug);
        plug
    });
    (fabric, plugs)
}

#[test]
fn a_frame_stays_in_its_vlan() {
    let (mut fabric, [node1, node2, host]) = trunks();
    let mut arrivals = |from, frame| -> Vec<_> {
        fabric.send(MS, from, frame);
        std::iter::from_fn(|| fabric.take()).collect()
    };
    let on = |vlan| vlan::tagged(&heartbeat(NODE1), vlan);
    assert_eq!(on(Some(53))[12..18], [0x81, 0, 0, 53, 0x88, 0xb5]);
    assert_eq!(arrivals(node1, on(Some(53))), [(node2, on(Some(53))), (host, on(None))]);
    assert_eq!(arrivals(node1, on(Some(54))), [(node2, on(Some(54)))]);
    assert_eq!(arrivals(host, on(None)), [(node1, on(Some(53))), (node2, on(Some(53)))]);
    assert_eq!(fabric.strays(), [""; 0]);
}

#[test]
fn frames_with_a_wrong_tag_or_none_are_dropped_reported_and_judged() {
    let (mut fabric, [node1, node2, _]) = trunks();
    fabric.send(MS, node1, frames::arp_announcement(NODE1, VIP.into()));
    fabric.send(MS, node2, vlan::tagged(&frames::arp_announcement(NODE2, VIP.into()), Some(99)));
    assert_eq!(fabric.take(), None);
    let expected = [
        "lan-node1 carries only VLANs: 1 untagged frames dropped",
        "lan-node2 does not carry VLAN 99: 1 frames dropped",
    ];
    assert_eq!(fabric.strays(), expected);
    assert_eq!(fabric.sightings(VIP.into()).len(), 2);
}
