//! Addresses that come and go while their group runs: by a new cluster file, or by a conflict.

use std::time::Duration;

use crate::pair::{CLUSTER, World, foreign_arp_reply};
use kodo_config::Cluster;
use kodo_engine::surface::Command;
use kodo_node::io::{Action, AddressSubset, Input, Port, Token, VipIndex};
use kodo_node::status::GroupState;

const ONE: &str = "\"192.168.0.33/24\"";
const THREE: &str = "\"192.168.0.33-192.168.0.35/24\"";
const SETTLE: Duration = Duration::from_secs(3);

/// A pair whose first node serves, and the configurations of its nodes.
struct Pair {
    world: World,
    configs: Vec<kodo_node::Config>,
}

fn parse(text: &str) -> Cluster {
    Cluster::parse("pair.toml", text, &kodo_config::no_files).expect("a good file")
}

impl Pair {
    fn new(file: &str) -> Pair {
        let mut world = World::new();
        file.clone_into(&mut world.file);
        world.boot(0);
        world.boot(1);
        world.run(Duration::from_secs(30));
        let configs = ["node1", "node2"].map(|name| parse(file).node(name).expect("its node"));
        Pair { world, configs: configs.into() }
    }

    /// What the helpers are asked to do after `event`. The group must be running afterwards.
    fn actions_after(&mut self, event: impl FnOnce(&mut Pair)) -> Vec<(usize, Action)> {
        self.world.actions.clear();
        event(self);
        self.world.run(SETTLE);
        let status = self.world.nodes[0].as_ref().expect("it runs").status();
        assert_eq!(status.groups[0].holder.as_deref(), Some("node1"));
        assert_ne!(status.groups[0].state, GroupState::Stopped);
        self.world.actions.clone()
    }

    fn apply(&mut self, file: &str) {
        let cluster = parse(file);
        for (n, name) in ["node1", "node2"].into_iter().enumerate() {
            self.configs[n] = cluster.node_after(name, &self.configs[n]).expect("it fits").0;
            self.world.handle_input(n, Input::Stage(Token(0), &self.configs[n]));
        }
        self.world.run(Duration::from_secs(1));
        self.world.command(0, Command::Adopt(cluster.file_hash()));
    }

    /// A host outside the cluster claims an address for a while.
    fn conflict(&mut self, last: u8, time: Duration) {
        let frame = foreign_arp_reply(last);
        let end = self.world.now + time;
        while self.world.now < end {
            (0..2).for_each(|n| self.world.handle_input(n, Input::Packet(Port(0), &frame)));
            self.world.run(Duration::from_millis(10));
        }
    }
}

fn rebind(positions: &[usize]) -> (usize, Action) {
    (0, Action::Rebind(VipIndex(0), positions.iter().copied().collect()))
}

fn with_second_vip(address: &str) -> String {
    let file = CLUSTER.replace("\"web\", \"vip\"]", "\"web\", \"vip\", \"more\"]");
    file + &format!("[[vip]]\nname = \"more\"\naddress = \"{address}/24\"\n")
}

#[test]
fn addresses_of_a_list_come_and_go_and_nothing_stops() {
    let mut pair = Pair::new(CLUSTER);
    assert_eq!(
        pair.actions_after(|pair| pair.apply(&CLUSTER.replace(ONE, THREE))),
        [rebind(&[0, 1, 2])]
    );
    assert_eq!(pair.actions_after(|pair| pair.apply(CLUSTER)), [rebind(&[0])]);
    let mut gates = pair.world.gates.iter().filter(|(_, node, _)| *node == 0);
    let is_open = |gate: &(Duration, usize, kodo_node::io::GateSetting)| gate.2.until > gate.0;
    assert!(gates.any(is_open) && gates.all(is_open), "the gate never closes");
}

#[test]
fn a_vip_of_a_running_group_comes_and_goes_and_nothing_stops() {
    let mut pair = Pair::new(CLUSTER);
    let bound = (0, Action::Bind(VipIndex(1), AddressSubset::first(1)));
    assert_eq!(pair.actions_after(|pair| pair.apply(&with_second_vip("192.168.0.34"))), [bound]);
    assert_eq!(pair.actions_after(|pair| pair.apply(CLUSTER)), [(0, Action::Unbind(VipIndex(1)))]);
}

#[test]
fn conflict_delays_only_the_added_vip() {
    let mut pair = Pair::new(CLUSTER);
    let actions = pair.actions_after(|pair| {
        pair.apply(&with_second_vip("192.168.0.34"));
        pair.conflict(34, Duration::from_secs(10));
        assert_eq!(pair.world.actions, []);
        pair.world.run(SETTLE);
    });
    assert_eq!(actions, [(0, Action::Bind(VipIndex(1), AddressSubset::first(1)))]);
}

#[test]
fn address_conflict_during_failover_skips_only_that_address() {
    let mut pair = Pair::new(&CLUSTER.replace(ONE, THREE));
    pair.conflict(34, Duration::from_secs(1));
    pair.world.nodes[0] = None;
    pair.conflict(34, Duration::from_secs(6));
    let rest = Action::Bind(VipIndex(0), [0, 2].into_iter().collect());
    assert_eq!(pair.world.actions.last(), Some(&(1, rest)));
    pair.world.run(2 * SETTLE);
    assert_eq!(pair.world.actions.last(), Some(&(1, rebind(&[0, 1, 2]).1)), "the host has gone");
}

/// The answer takes longer than the wait after the VIP's own last probe, but not as long as the
/// start of the service.
#[test]
fn a_slow_answer_during_the_start_of_services_keeps_the_vip_unbound() {
    let mut pair = Pair::new(CLUSTER);
    let tick = Duration::from_millis(1);
    pair.world.nodes[0] = None;
    pair.world.actions.clear();
    let end = pair.world.now + 4 * SETTLE;
    while pair.world.actions.is_empty() || pair.world.probed_at + tick != pair.world.now {
        assert!(pair.world.now < end, "no probe after the failover");
        pair.world.run(tick);
    }
    pair.world.run(2 * tick);
    pair.conflict(33, SETTLE);
    let binds =
        |pair: &Pair| pair.world.actions.iter().any(|act| matches!(act.1, Action::Bind(..)));
    assert!(!binds(&pair), "{:?}", pair.world.actions);
    pair.world.run(2 * SETTLE);
    assert!(binds(&pair), "the host has gone");
}

/// The foreign host answers only when it is asked, so the standby must search again before it
/// binds.
#[test]
fn foreign_host_that_appears_during_a_takeover_keeps_its_address() {
    let mut world = Pair::new(CLUSTER).world;
    world.nodes[0] = None;
    world.run(Duration::from_millis(300));
    world.has_foreign_host = true;
    world.claims.clear();
    world.run(Duration::from_secs(10));
    assert_eq!(world.claims, [], "it answered beside the foreign host");
    world.has_foreign_host = false;
    world.run(Duration::from_secs(15));
    assert!(world.claims.contains(&(1, true)), "it does not serve after the foreign host has left");
}
