//! The text of the screen.

use std::time::Duration;

use kodo_engine::placement::{GroupInput, NodeStates};
use kodo_engine::{NodeId, NodeSet};
use kodo_node::status::{Counters, ForeignHost, MemberStatus, PathStatus};

use super::*;

fn status() -> Status {
    let name = |text: &str| heapless::String::try_from(text).unwrap();
    let path = |text: &str, state| PathStatus { name: name(text), state };
    let paths = [path("crossover", PathState::Up), path("lan", PathState::OneWay)];
    let peer = NodeStatus {
        name: name("node2"),
        role: NodeRole::Standby,
        standby: false,
        quarantined: false,
        health: Health::Green,
        disk: DiskStatus::None,
        carries: false,
        boot: Some(7),
        silent: Some(Duration::from_millis(40)),
        same_file: true,
        paths: paths.into_iter().collect(),
    };
    let vip = MemberStatus { busy: None, group: 0, name: name("vip"), state: GroupState::Started };
    let group = GroupStatus {
        name: name("www"),
        managed: true,
        clones: None,
        promotes: None,
        runs_on: NodeSet::EMPTY,
        waits_for: None,
        stuck_on: None,
        holder: Some(name("node1")),
        epoch: 3,
        state: GroupState::Started,
        failures: 2,
        bar: None,
        sees: GroupInput::default(),
        once: false,
    };
    Status {
        marks: Default::default(),
        cluster: name("web"),
        node: name("node1"),
        uptime: Duration::from_secs(3700),
        file: 0,
        role: NodeRole::Active,
        view: None,
        next: Default::default(),
        maintenance: false,
        sees: NodeStates::default(),
        nodes: [peer].into_iter().collect(),
        groups: [group].into_iter().collect(),
        members: [vip].into_iter().collect(),
        watchdog: None,
        holdup: None,
        lease_margin: None,
        gate: true,
        health_cause: heapless::String::new(),
        reachable: true,
        volumes: Vec::new(),
        strangers: Vec::new(),
        witness: None,
        counters: Counters::default(),
        last_event: heapless::String::try_from("www: started").unwrap(),
        alerts: 0,
        last_alert: None,
    }
}

/// The text without its colours.
fn without_colours(text: &str) -> String {
    let mut plain = String::new();
    let mut in_code = false;
    for c in text.chars() {
        match (in_code, c) {
            (false, '\x1b') => in_code = true,
            (true, c) if c.is_ascii_alphabetic() => in_code = false,
            (true, _) => {}
            (false, c) => plain.push(c),
        }
    }
    plain
}

fn screen(
    status: &Status,
    machine: &MachineSummary,
    recent: &[String],
    size: (u16, u16),
) -> Vec<String> {
    let text = without_colours(&render(status, machine, &[], recent, Some(size)));
    text.split_terminator("\r\n").map(str::to_owned).collect()
}

#[test]
fn the_screen_shows_addresses_nics_peers_and_groups() {
    let port = |role: &str, link, addresses| PortState { role: role.to_owned(), link, addresses };
    let present = Link::Present { mac: "52:54:00:00:01:01".to_owned(), carrier: true };
    let machine = MachineSummary {
        faults: Vec::new(),
        image: None,
        ports: vec![
            port("lan", present, vec![([192, 168, 0, 18].into(), 24)]),
            port("crossover", Link::Missing("52:54:00:00:01:02".to_owned()), Vec::new()),
        ],
        unused_nics: vec![("eth1".to_owned(), "52:54:00:00:09:02".to_owned())],
        vips: vec![[192, 168, 0, 33].into()],
    };
    let recent = ["kodo[    1.000000] info www: started".to_owned()];
    let lines = screen(&status(), &machine, &recent, (25, 80));
    for line in [
        "kodo  cluster web  node node1  active  up 1 h 1 min",
        "lan  52:54:00:00:01:01  up  192.168.0.18/24",
        "crossover  no NIC 52:54:00:00:01:02 on this machine",
        "NICs not in the cluster file:  eth1 52:54:00:00:09:02",
        "VIPs:  192.168.0.33",
        "watchdog none   public network reachable",
        "peer node2  standby  heartbeat 40 ms ago  crossover up  lan one-way",
        "group www  on node1  here started  vip started  2 failure(s)",
        "last event: www: started",
        "kodo[    1.000000] info www: started",
    ] {
        assert!(lines.iter().any(|shown| shown == line), "{line}: {lines:#?}");
    }
}

#[test]
fn the_screen_names_the_image() {
    let image = serde_json::json!({ "name": "0123abcd", "slot": "b", "trial": "none" });
    let machine = MachineSummary {
        image: serde_json::from_value(image).unwrap(),
        ..MachineSummary::default()
    };
    let release = format!("release {}  image 0123abcd  slot b", crate::RELEASE);
    assert_eq!(screen(&status(), &machine, &[], (25, 80))[1], release);
}

#[test]
fn the_surviving_node_of_a_pair_shows_degraded() {
    let mut status = status();
    status.nodes[0].role = NodeRole::Dead;
    let lines = screen(&status, &MachineSummary::default(), &[], (25, 200));
    assert!(lines.iter().any(|line| line.starts_with("cluster DEGRADED")), "{lines:#?}");
    let mut concerns = kodo_api::Status::from(&status).concerns.into_iter();
    let dead = concerns.find(|why| why.starts_with("node2")).unwrap();
    assert!(lines.contains(&format!("- {dead}")), "{lines:#?}");
}

#[test]
fn long_lines_are_wrapped_and_the_newest_log_line_is_shown() {
    let recent: Vec<String> = (0..8).map(|n| format!("{}end{n}", "word ".repeat(30))).collect();
    let lines = screen(&status(), &MachineSummary::default(), &recent, (25, 80));
    assert_eq!(lines.len(), 24);
    assert!(lines.iter().all(|line| line.len() < 80) && lines[23].ends_with("end7"), "{lines:#?}");
}

#[test]
fn screen_shows_maintenance_unmanaged_and_waiting_groups() {
    let name = |text: &str| heapless::String::try_from(text).unwrap();
    let mut status = status();
    status.maintenance = true;
    status.nodes[0].quarantined = true;
    let mut itself = status.nodes[0].clone();
    itself.name = name("node1");
    itself.standby = true;
    itself.quarantined = false;
    itself.health = Health::Red;
    status.health_cause =
        heapless::String::try_from("acpitz has 97 C, its limit is 95 C (hot 95 C)").unwrap();
    status.nodes.insert(0, itself);
    let mut cache = status.groups[0].clone();
    cache.name = name("cache");
    cache.holder = None;
    cache.clones = Some(2);
    cache.failures = 0;
    cache.runs_on = NodeSet::only(NodeId(1));
    cache.state = GroupState::Stopped;
    cache.waits_for = Some(name("www"));
    cache.managed = false;
    status.strangers.push(ForeignHost {
        address: heapless::String::try_from("192.168.0.33").unwrap(),
        mac: heapless::String::try_from("52:54:00:00:09:01").unwrap(),
        group: name("cache"),
    });
    status.groups.push(cache);
    status.members.push(MemberStatus { busy: None, group: 1, ..status.members[0].clone() });
    let text =
        without_colours(&render(&status, &MachineSummary::default(), &[], &[], Some((25, 200))));
    for line in [
        "maintenance: nothing is started, stopped or moved",
        "this node  standby by operator  unhealthy  acpitz has 97 C, its limit is 95 C (hot 95 C)",
        "peer node2  standby  in quarantine  heartbeat 40 ms ago  crossover up  lan one-way",
        "group cache  on node2, 1 of 2  here stopped  \
         52:54:00:00:09:01 answers for 192.168.0.33  waits for www  not managed  vip started",
    ] {
        assert!(text.contains(&format!("\r\n{line}\r\n")), "{line}: {text}");
    }
}

#[test]
fn a_small_screen_shows_the_beginning() {
    let text = without_colours(&render(
        &status(),
        &MachineSummary::default(),
        &[],
        &["x".repeat(300)],
        Some((4, 20)),
    ));
    assert_eq!(text.split("\r\n").count(), 4);
    assert!(text.starts_with("kodo  cluster web"));
}

#[test]
fn problem_that_only_the_admin_process_knows_is_shown() {
    let problems = [kodo_api::Reason::NoServer.of("shop", "shop has no server".into())];
    let text =
        without_colours(&render(&status(), &MachineSummary::default(), &problems, &[], None));
    assert!(text.contains("DEGRADED") && text.contains("- shop has no server"), "{text}");
}
