//! The JSON that operators' programs rely on, and the datagrams to PID 1.

use crate::common::healthy;
use kodo_api::{self as api, DrillKind, HaltKind, OperatorCommand};
use kodo_engine::placement::{GroupInput, NodeStates};
use kodo_engine::surface::{Health, Level, PathState, RecordStorage, ReplicaRisk};
use kodo_engine::{NodeId, NodeSet};
use kodo_node::Now;
use kodo_node::io::{
    LogLine, ReplicaState, ReplicaStatus, Reply, Request, Resync, Token, VolumeFacts,
};
use kodo_node::status::{
    DiskStatus, ForeignHost, GroupState, NodeRole, PlacementBan, Status, VolumeStatus,
    WitnessStatus, WitnessWord,
};
use kodo_processes::admin::{FromAdmin, FromNode};
use kodo_processes::channel::{DATAGRAM, Malformed, TooLarge};
use serde_json::json;

/// The status as the API shows it.
fn api_status(status: &Status) -> api::Status {
    api::Status::from(status)
}

#[test]
fn status_of_a_healthy_pair() {
    let path = |name| json!({"name": name, "state": "up"});
    let member = |name| json!({"name": name, "state": "started"});
    let facts = json!({"leaving": false, "foreign": false, "reachable": true, "lost": false,
                       "found": true, "unsteady": false});
    assert_eq!(
        serde_json::to_value(api_status(&healthy())).unwrap(),
        json!({
            "schema": 1,
            "cluster": "web",
            "node": "node1",
            "release": "",
            "uptime_ms": 754_321,
            "file": "0123456789abcdef",
            "active": null,
            "image": null,
            "devices": [],
            "role": "active",
            "health": "healthy",
            "concerns": [],
            "notes": [],
            "staged": null,
            "waits_for": [],
            "view": {"epoch": 3, "members": ["node1", "node2"], "written_off": []},
            "illness": "",
            "reachable": true,
            "address_conflicts": [],
            "witness": null,
            "watchdog": {"name": "i6300esb", "timeout_ms": 5000},
            "gate": "kernel",
            "maintenance": false,
            "nodes": [
                {"name": "node1", "role": "active", "standby": false, "quarantined": false,
                 "quarantine_waived": false, "health": "green",
                 "disk": "none",
                 "carries": true, "boot": "0123456789abcdef",
                 "release": null,
                 "silent_ms": null, "same_file": true, "other_files": [], "placement": facts, "paths": []},
                {"name": "node2", "role": "standby", "standby": false, "quarantined": false,
                 "quarantine_waived": false, "health": "green",
                 "disk": "none",
                 "carries": false, "boot": "fedcba9876543210",
                 "release": null,
                 "silent_ms": 120, "same_file": true, "other_files": [], "placement": facts,
                 "paths": [path("crossover"), path("lan"), path("serial")]},
            ],
            "groups": [
                {"name": "www", "managed": true, "clones": null, "holder": "node1",
                 "nodes": ["node1"], "promotes": null, "promotion": [], "waits_for": null, "stuck_on": null,
                 "epoch": 2, "state": "started", "failures": 0, "barred": null,
                 "placement": {"planned": ["node1"], "holders": ["node1"], "banned": [],
                               "waiting": [], "damped": false, "first": false,
                               "prefer": {"node": "node2", "pending": true, "once": true}},
                 "members": [member("web"), member("vip")]},
            ],
            "volumes": [],
            "counters": {"forged": 0, "malformed": 0, "replayed": 0, "stale": 0, "twin": 0,
                         "noise": 0, "unsent": 0},
            "last_event": "www: started on node1",
            "alerts": 1,
            "last_alert": {"ago_ms": 9000, "text": "node2 is dead"},
        })
    );
}

fn witness(reachable: bool, since: Option<u64>, word: WitnessWord) -> WitnessStatus {
    WitnessStatus {
        address: "192.168.0.5".try_into().unwrap(),
        reachable,
        since: since.map(Now::from_millis),
        slow: None,
        life: reachable.then_some(0x0123_4567_89ab_cdef),
        word,
        holder: None,
    }
}

#[test]
fn a_witness_that_answers_is_no_concern() {
    let mut status = healthy();
    for word in [WitnessWord::Idle, WitnessWord::Granted, WitnessWord::Taken] {
        let mut good = witness(true, Some(1_500), word);
        good.holder = Some("node1".try_into().unwrap());
        status.witness = Some(good);
        assert!(api_status(&status).concerns.is_empty());
    }
    assert_eq!(
        serde_json::to_value(api_status(&status).witness).unwrap(),
        json!({"address": "192.168.0.5", "reachable": true, "since_ms": 1500,
               "life": "0123456789abcdef", "word": "taken", "holder": "node1"})
    );
}

#[test]
fn slow_witness_and_unmet_peer_are_concerns_with_a_remedy() {
    let mut status = healthy();
    let slow = Some(Now::from_millis(120));
    status.witness = Some(WitnessStatus { slow, ..witness(true, Some(1), WitnessWord::Idle) });
    assert!(api_status(&status).concerns[0].contains("answers after 120 ms"));
    status.holdup = Some(kodo_engine::surface::TakeoverBlocker::UnmetPeer);
    status.nodes[1].role = kodo_node::status::NodeRole::Dead;
    assert!(api_status(&status).concerns[0].contains("`kodo fence node2 off --file FILE`"));
}

#[test]
fn node_that_waits_for_the_hold_off_does_not_advise_a_takeover() {
    let mut status = healthy();
    status.holdup = Some(kodo_engine::surface::TakeoverBlocker::Quorum);
    status.nodes[1].role = kodo_node::status::NodeRole::Dead;
    for (word, advice) in
        [(WitnessWord::HoldingOff, "end of its hold-off"), (WitnessWord::Idle, "takeover-anyway")]
    {
        status.witness = Some(witness(true, Some(1), word));
        assert!(api_status(&status).concerns[0].contains(advice), "{word:?}");
    }
}

/// Makes a machine outside the cluster answer for the address of www.
fn add_address_conflict(status: &mut Status) {
    let stranger = ForeignHost {
        address: "192.168.0.33".try_into().unwrap(),
        mac: "52:54:00:00:09:01".try_into().unwrap(),
        group: "www".try_into().unwrap(),
    };
    status.strangers.push(stranger);
}

/// Gives node1 a volume in this state.
fn add_volume(status: &mut Status, state: ReplicaState) -> &mut VolumeStatus {
    let copy = ReplicaStatus { state, ..ReplicaStatus::default() };
    let name = "data".try_into().unwrap();
    let peer = Some("node2".try_into().unwrap());
    let facts = VolumeFacts::default();
    let risk = None;
    let keeping = None;
    status.volumes.push(VolumeStatus {
        name,
        peer,
        replica: copy,
        mounted: false,
        facts,
        risk,
        keeping,
    });
    &mut status.volumes[0]
}

/// The group runs on node2, and may not run on node1, which answers.
fn ban_group(status: &mut Status, bar: PlacementBan) {
    let group = &mut status.groups[0];
    group.holder = Some("node2".try_into().unwrap());
    group.state = GroupState::Blocked;
    group.bar = Some(bar);
    group.sees.banned = NodeSet::only(NodeId(0));
}

#[test]
fn volume_is_nearly_full_or_has_a_known_problem() {
    let concerns = |state, facts| {
        let mut status = healthy();
        add_volume(&mut status, state).facts = facts;
        api_status(&status).concerns.join("; ")
    };
    let with = |used, errors| {
        let usage = Some(kodo_node::io::FileSystemUsage { free: 5 << 20, used, errors });
        concerns(ReplicaState::Synced, VolumeFacts { usage, ..VolumeFacts::default() })
    };
    assert_eq!(with(89, 0), "");
    assert!(with(90, 0).contains("90 % full, 5.0 MiB free"));
    assert!(with(10, 1).contains("has recorded errors"));
    let problem = Some(kodo_node::io::MirrorProblem::PeerTooSmall);
    let text = concerns(ReplicaState::Alone, VolumeFacts { problem, ..VolumeFacts::default() });
    assert!(text.starts_with("data on node1: the other node's partition is too small"), "{text}");
}

/// Makes the volume a member of www.
fn add_member_volume(status: &mut Status, state: ReplicaState) -> &mut VolumeStatus {
    status.members[0].name = "data".try_into().unwrap();
    add_volume(status, state)
}

#[test]
fn status_opens_with_the_replica_that_keeps_a_group_down() {
    let causes = [
        (ReplicaRisk::LeftBehind, "the replica of data on node1 is outdated"),
        (ReplicaRisk::AwaitsArbiter, "node1 cannot serve data until the witness or the other node"),
        (ReplicaRisk::Unproven, "node1 does not know whether its replica of data is current"),
    ];
    for (risk, cause) in causes {
        let mut status = healthy();
        status.witness = Some(witness(false, Some(12_000), WitnessWord::Idle));
        status.view = None;
        status.nodes[1].role = kodo_node::status::NodeRole::Dead;
        status.groups[0].holder = None;
        status.groups[0].runs_on = NodeSet::EMPTY;
        add_member_volume(&mut status, ReplicaState::Unsure).risk = Some(risk);
        let concerns = api_status(&status).concerns;
        assert!(concerns.len() > 2 && concerns[0].starts_with(cause), "{concerns:?}");
        assert!(concerns[0].ends_with("`kodo volume data vouch node1`"));
    }
}

#[test]
fn advice_after_a_split_brain_names_the_replica_that_does_not_serve() {
    for (holder, other) in [("node1", "node2"), ("node2", "node1")] {
        let mut status = healthy();
        status.groups[0].holder = Some(holder.try_into().unwrap());
        add_member_volume(&mut status, ReplicaState::Alone).facts.diverged = true;
        let concerns = api_status(&status).concerns.join("; ");
        assert!(
            concerns.contains(&format!("run `kodo volume data discard {other}`")),
            "{concerns}"
        );
    }
}

#[test]
fn every_fault_has_a_concern_that_names_its_location() {
    type Fault = fn(&mut Status);
    let cases: [(&str, Fault); 43] = [
        (
            "node1 is not a cluster member: it has just booted, has no quorum, or was excluded by the others",
            |status| {
                status.view = None;
            },
        ),
        (
            "maintenance is on: nothing is started, stopped, moved or failed over, \
             until `kodo maintenance off`",
            |status| status.maintenance = true,
        ),
        ("www runs nowhere", |status| {
            status.groups[0].holder = None;
            status.groups[0].runs_on = NodeSet::EMPTY;
        }),
        (
            "www could not be stopped on node1: it stays blocked there until `kodo cleanup www`",
            |status| {
                status.groups[0].state = GroupState::Blocked;
                status.groups[0].sees.banned = NodeSet::only(NodeId(0));
                status.groups[0].stuck_on = Some("node1".try_into().unwrap());
            },
        ),
        ("www runs nowhere: node1 waits for db", |status| {
            status.groups[0].holder = None;
            status.groups[0].runs_on = NodeSet::EMPTY;
            status.groups[0].waits_for = Some("db".try_into().unwrap());
        }),
        (
            "www is not managed: it is only monitored, and does not fail over, until `kodo manage www`",
            |status| status.groups[0].managed = false,
        ),
        ("www runs nowhere", |status| {
            status.groups[0].holder = None;
            status.groups[0].clones = Some(2);
            status.groups[0].runs_on = NodeSet::EMPTY;
        }),
        ("www runs on node1 only, and should on 2 nodes", |status| {
            status.groups[0].holder = None;
            status.groups[0].clones = Some(2);
        }),
        (
            "node2 is in quarantine: it failed too often, and takes nothing until `kodo online node2`",
            |status| {
                status.nodes[1].quarantined = true;
                status.sees.quarantined = NodeSet::only(NodeId(1));
            },
        ),
        (
            "node1 is in quarantine: it failed too often, and runs groups only as long as no other \
             node can, until `kodo online node1`",
            |status| status.nodes[0].quarantined = true,
        ),
        (
            "another host, 52:54:00:00:09:01, answers for 192.168.0.33: clients may reach that \
             host instead of www; power it off or give it another address",
            add_address_conflict,
        ),
        (
            "another host, 52:54:00:00:09:01, answers for 192.168.0.33: node1 cannot serve www; \
             power it off or give it another address",
            |status| {
                add_address_conflict(status);
                status.groups[0].holder = Some("node2".try_into().unwrap());
                status.groups[0].state = GroupState::Blocked;
                status.groups[0].bar = Some(PlacementBan::Address);
                status.groups[0].sees.banned = NodeSet::only(NodeId(0));
            },
        ),
        (
            "www may not run on node1 at present: another host had its address until a moment ago",
            |status| ban_group(status, PlacementBan::Address),
        ),
        (
            "www may not run on node1 at present: it failed there; fix the cause, then \
             `kodo cleanup www`, or wait 9 min",
            |status| ban_group(status, PlacementBan::Failed(Now::from_secs(540))),
        ),
        (
            "www may not run on node1 at present: it is guarded, and the watchdog there fires too \
             late, or there is none",
            |status| ban_group(status, PlacementBan::Watchdog),
        ),
        ("www may not run on node2 at present", |status| {
            status.groups[0].sees.banned = NodeSet::only(NodeId(1));
        }),
        ("node2 is degraded", |status| {
            status.nodes[1].health = Health::Yellow;
        }),
        (
            "node1 is unhealthy: coretemp Package id 0 has 97 C, its limit is 95 C (crit 100 C)",
            |status| {
                status.nodes[0].health = Health::Red;
                let why = "coretemp Package id 0 has 97 C, its limit is 95 C (crit 100 C)";
                status.health_cause = why.try_into().unwrap();
            },
        ),
        ("node2's state partition does not answer: it cannot save operator settings", |status| {
            status.nodes[1].disk = DiskStatus::Failing;
        }),
        ("www is stopping on node1", |status| {
            status.groups[0].state = GroupState::Stopping;
            status.groups[0].runs_on = NodeSet::EMPTY;
        }),
        ("node2 is dead: silent for 12 s", |status| {
            status.nodes[1].role = NodeRole::Dead;
            status.nodes[1].silent = Some(Now::from_millis(12_345));
            status.nodes[1].paths[0].state = PathState::Down; // follows from the silence
        }),
        ("node2 has sent no heartbeat yet", |status| {
            status.nodes[1].role = NodeRole::Dead;
            status.nodes[1].silent = None;
        }),
        (
            "node2 is not a member: it has just booted, or not every member receives its heartbeats",
            |status| {
                status.nodes[1].role = NodeRole::Observer;
            },
        ),
        ("node2 is refused: another machine has the same identity", |status| {
            status.nodes[1].role = NodeRole::Refused;
        }),
        ("node2 was put on standby and runs no groups until `kodo online node2`", |status| {
            status.nodes[1].standby = true;
        }),
        ("node2 runs another cluster file: manual moves are refused", |status| {
            status.nodes[1].same_file = false;
        }),
        ("path crossover to node2 is down", |status| {
            status.nodes[1].paths[0].state = PathState::Down;
        }),
        ("path lan to node2 works one way only", |status| {
            status.nodes[1].paths[1].state = PathState::OneWay;
        }),
        ("node1 does not reach the public network", |status| {
            status.reachable = false;
        }),
        ("node1 has no watchdog: if it hangs, nothing resets it", |status| {
            status.watchdog = None;
        }),
        ("node1 has no usable replica of data: see its log", |status| {
            add_volume(status, ReplicaState::Unusable);
        }),
        ("data is being copied to node1: 43 % done, 9 min left", |status| {
            let left = Some(Now::from_secs(540));
            add_volume(status, ReplicaState::Unusable).facts.resync =
                Some(Resync { done: 43, left });
        }),
        ("data is being copied from node1 to the other node: 0 % done", |status| {
            add_volume(status, ReplicaState::Alone).facts.resync =
                Some(Resync { done: 0, left: None });
        }),
        (
            "the replica of data on node1 is the only current one: the other replica is not connected",
            |status| {
                add_volume(status, ReplicaState::Alone);
            },
        ),
        (
            "node1 does not know whether its replica of data is current: boot or reconnect the other node, which may be serving; only if that is off for good, `kodo volume data vouch node1`",
            |status| {
                add_volume(status, ReplicaState::Unsure);
            },
        ),
        (
            "writes to data are paused on node1: the other replica is unreachable, and its node may \
             still take over",
            |status| {
                let volume = add_volume(status, ReplicaState::Unsure);
                volume.replica.asks = true;
                volume.mounted = true;
                volume.risk = Some(ReplicaRisk::AwaitsTakeover);
            },
        ),
        (
            "data on node1 waits for a disk that does not answer: check the storage of both nodes",
            |status| add_volume(status, ReplicaState::Synced).replica.is_stalled = true,
        ),
        (
            "the replica of data on node1 is the only current one, and the third node has not recorded that: boot the other node only while node1 runs, or it may serve old data",
            |status| add_volume(status, ReplicaState::Alone).risk = Some(ReplicaRisk::Unrecorded),
        ),
        ("the third node has not yet recorded that both replicas of data are current", |status| {
            add_volume(status, ReplicaState::Synced).keeping = Some(RecordStorage::NotYet);
        }),
        (
            "the witness 192.168.0.5 has not answered for 12 s: if half of the nodes fail, the \
             rest has no quorum",
            |status| {
                status.witness = Some(witness(false, Some(12_345), WitnessWord::Idle));
            },
        ),
        (
            "the witness 192.168.0.5 has not answered yet: if half of the nodes fail, the rest has no quorum",
            |status| {
                status.witness = Some(witness(false, None, WitnessWord::None));
            },
        ),
        ("the witness 192.168.0.5 has just started and does not vote yet", |status| {
            status.witness = Some(witness(true, Some(100), WitnessWord::HoldingOff));
        }),
        (
            "the witness 192.168.0.5 never votes for this cluster: its --hold-off is too short",
            |status| {
                status.witness = Some(witness(true, Some(100), WitnessWord::WaitTooLong));
            },
        ),
    ];
    for (concern, break_it) in cases {
        let mut status = healthy();
        break_it(&mut status);
        let seen = api_status(&status);
        assert_eq!(seen.concerns, [concern]);
        assert_eq!(seen.health, api::Health::Degraded);
    }
}

#[test]
fn group_on_another_node_is_a_concern_only_if_that_node_is_dead() {
    let mut status = healthy();
    status.groups[0].holder = Some("node2".try_into().unwrap());
    status.groups[0].state = GroupState::Stopped;
    status.groups[0].runs_on = NodeSet::only(NodeId(1));
    assert_eq!(api_status(&status).health, api::Health::Healthy);
    status.nodes[1].role = NodeRole::Dead;
    let concerns = api_status(&status).concerns;
    assert_eq!(concerns[0], "www was last seen on node2, which is silent");
}

#[test]
fn a_clone_on_all_its_nodes_is_no_concern() {
    let mut status = healthy();
    status.groups[0].holder = None;
    status.groups[0].clones = Some(2);
    // A set may name more nodes than there are.
    status.groups[0].runs_on = NodeSet(0b111);
    let seen = api_status(&status);
    assert_eq!(seen.groups[0].nodes, ["node1", "node2"]);
    assert_eq!(seen.health, api::Health::Healthy);
}

#[test]
fn group_that_restarts_on_another_node_is_down_also_for_an_older_node() {
    let mut status = api_status(&healthy());
    status.groups[0].holder = Some("node2".into());
    status.groups[0].nodes.clear();
    let mut old =
        api::Status { health: api::Health::Degraded, concerns: vec!["?".into()], ..status.clone() };
    api::judge(&mut status, &[]);
    assert_eq!((api::nagios::result(&status).0, status.groups_down()), (2, 1));
    assert_eq!(api::nagios::result(&old.clone().with_severities()).0, 2);
    old.groups[0].nodes.push("node2".into());
    assert_eq!(api::nagios::result(&old.with_severities()).0, 1);
}

#[test]
fn report_of_another_node_gives_its_reason_only_while_heartbeats_show_the_problem() {
    let report = [api::Reason::Hardware.of("", "too hot".into()).at("node2")];
    for (health, expected) in
        [(api::NodeHealth::Red, &["too hot"][..]), (api::NodeHealth::Green, &[])]
    {
        let mut status = api_status(&healthy());
        status.nodes[1].health = health;
        api::judge(&mut status, &[]);
        status.add_report("node2", &report);
        assert_eq!(status.concerns, expected);
    }
}

#[test]
fn attacks_and_past_failures_are_notes_not_degradation() {
    let mut status = healthy();
    status.counters.forged = 7;
    status.groups[0].failures = 1;
    let seen = api_status(&status);
    assert_eq!(seen.health, api::Health::Healthy);
    let notes =
        ["www failed 1 time on node1", "node1 rejected 7 heartbeats signed with a wrong key"];
    assert_eq!(seen.notes, notes);
}

#[test]
fn status_with_unknown_fields_and_values_is_parsed() {
    let mut value = serde_json::to_value(api_status(&healthy())).unwrap();
    value["role"] = json!("ascended");
    value["groups"][0]["state"] = json!("frozen");
    value["nodes"][1]["paths"][0]["state"] = json!("quantum");
    value["counters"]["surprises"] = json!(3);
    value["gate"] = json!("of gold");
    value["invention"] = json!({"of": "later"});
    let read: api::Status = serde_json::from_value(value).unwrap();
    assert_eq!(read.role, api::ClusterRole::Unknown);
    assert_eq!(read.gate, api::Gate::Unknown);
    assert_eq!(read.groups[0].state, api::GroupState::Unknown);
    assert_eq!(read.nodes[1].paths[0].state, api::PathState::Unknown);
}

#[test]
fn status_without_newer_fields_is_parsed() {
    let mut value = serde_json::to_value(api_status(&healthy())).unwrap();
    let mut forget = |part: &str, names: &[&str]| {
        let part = value.pointer_mut(part).unwrap().as_object_mut().unwrap();
        names.iter().for_each(|name| drop(part.remove(*name)));
    };
    forget("", &["maintenance", "gate", "witness", "illness", "address_conflicts"]);
    forget("/nodes/0", &["quarantined", "quarantine_waived", "health", "carries"]);
    forget(
        "/groups/0",
        &["managed", "clones", "nodes", "promotes", "promotion", "waits_for", "stuck_on", "barred"],
    );
    let read: api::Status = serde_json::from_value(value).unwrap();
    assert!(!read.maintenance && !read.nodes[0].quarantined);
    assert!(read.groups[0].managed && read.groups[0].nodes.is_empty());
}

#[test]
fn log_lines() {
    let line = LogLine {
        fact: Default::default(),
        seq: 41,
        at: Now::from_micros(12_345_678),
        level: Level::Alert,
        text: "www: taking over".try_into().unwrap(),
    };
    assert_eq!(
        serde_json::to_value(api::LogLine::from(&line)).unwrap(),
        json!({"seq": 41, "at_us": 12_345_678, "level": "alert", "text": "www: taking over"})
    );
}

#[test]
fn malformed_command_bodies_are_rejected() {
    let read = |name, body: &str| OperatorCommand::read(name, body.as_bytes());
    assert!(read("standby", r#"{"node": "a", "on": true}"#).is_ok());
    for bad in [
        r#"{"node": "a"}"#,
        r#"{"node": "a", "on": 1}"#,
        r#"{"node": "a", "on": true, "x": 1}"#,
        r#"{"node": "a", "on": true, "on": false}"#,
        r#"{"node": "a", "on": true} {}"#,
    ] {
        assert!(read("standby", bad).is_err(), "{bad}");
    }
    let error = read("standby", r#"{"node": "a"}"#).unwrap_err();
    assert_eq!(error.to_string(), "missing field `on` at line 1 column 13");
    let moved = |body: &str, expected| {
        let OperatorCommand::Move { once, .. } = read("move", body).unwrap() else {
            panic!("another order");
        };
        assert_eq!(once, expected);
    };
    moved(r#"{"group": "www", "node": "a"}"#, false);
    moved(r#"{"group": "www", "node": "a", "once": true}"#, true);
    assert!(read("maintenance", r#"{"on": true, "group": "www"}"#).is_err());
    assert!(read("manage", r#"{"group": "www"}"#).is_err());
}

#[test]
fn commands_round_trip_through_path_and_body() {
    let group = "www".to_owned();
    let node = "node1".to_owned();
    let hash = "0123456789abcdef".to_owned();
    let orders = [
        OperatorCommand::Standby { node, on: true },
        OperatorCommand::Move { group: "www".to_owned(), node: "node1".to_owned(), once: false },
        OperatorCommand::Maintenance { on: true },
        OperatorCommand::Manage { group: "www".to_owned(), on: false },
        OperatorCommand::Cleanup { group: "www".to_owned() },
        OperatorCommand::Reload { group },
        OperatorCommand::Restart { service: "web".try_into().unwrap() },
        OperatorCommand::Drill { kind: DrillKind::Pid1Stuck },
        OperatorCommand::Halt { kind: HaltKind::PowerOff },
        OperatorCommand::Drain { server: "10.1.0.21".to_owned(), on: true },
        OperatorCommand::Adopt { hash },
        OperatorCommand::Shrink {},
    ];
    let bodies = [
        r#"{"node":"node1","on":true}"#,
        r#"{"group":"www","node":"node1"}"#,
        r#"{"on":true}"#,
        r#"{"group":"www","on":false}"#,
        r#"{"group":"www"}"#,
        r#"{"group":"www"}"#,
        r#"{"service":"web"}"#,
        r#"{"kind":"pid1-stuck"}"#,
        r#"{"kind":"power-off"}"#,
        r#"{"on":true,"server":"10.1.0.21"}"#,
        r#"{"hash":"0123456789abcdef"}"#,
        "{}",
    ];
    for ((order, name), body) in orders.iter().zip(OperatorCommand::NAMES).zip(bodies) {
        assert_eq!(order.request(), (name.to_owned(), body.to_owned()));
        assert_eq!(OperatorCommand::read(name, body.as_bytes()).unwrap(), *order);
    }
    let (name, body) = OperatorCommand::TakeoverAnyway.request();
    assert_eq!((&*name, &*body), ("takeover-anyway", "null"));
}

/// The largest status that the node's limits allow.
fn largest_status() -> Status {
    let mut status = healthy();
    let name: kodo_node::status::Name =
        "n".repeat(kodo_node::limits::NAME).as_str().try_into().unwrap();
    let line = "t".repeat(kodo_node::limits::LOG_TEXT);
    status.last_event = line.as_str().try_into().unwrap();
    status.last_alert = Some((Now::MAX, status.last_event.clone()));
    let why = "w".repeat(kodo_node::limits::HEALTH_CAUSE);
    status.health_cause = why.as_str().try_into().unwrap();
    status.cluster = name.clone();
    status.node = name.clone();
    status.watchdog = Some((name.clone(), Now::MAX));
    status.uptime = Now::MAX;
    let view = status.view.as_mut().unwrap();
    view.epoch = u64::MAX;
    view.members.clear();
    view.members.resize(kodo_engine::limits::NODES, name.clone());
    let every = NodeSet(u32::MAX);
    view.written_off = every;
    status.file = u64::MAX;
    status.sees = NodeStates {
        members: every,
        leaving: every,
        standby: every,
        quarantined: every,
        foreign: every,
        reachable: every,
        lost: every,
        found: every,
        unsteady: every,
        flapping: every,
        frozen: true,
    };
    let mut node = status.nodes[1].clone();
    node.name = name.clone();
    node.boot = Some(u64::MAX);
    node.silent = Some(Now::MAX);
    let mut path = node.paths[0].clone();
    path.name = name.clone();
    node.paths.clear();
    node.paths.resize(kodo_engine::limits::PATHS, path);
    status.nodes.clear();
    status.nodes.resize(kodo_engine::limits::NODES, node.clone());
    let mut group = status.groups[0].clone();
    group.name = name.clone();
    group.holder = Some(name.clone());
    group.clones = Some(u8::MAX);
    group.runs_on = every;
    group.sees = GroupInput {
        known: every,
        unhealthy: NodeSet(u32::MAX),
        banned: every,
        holders: every,
        running: every,
        planned: every,
        prefer: Some((NodeId(u8::MAX), true)),
        waiting: every,
        damped: true,
        first: true,
        pinned: true,
        cut_off: every,
        unfit: every,
        scores: [i16::MAX; kodo_engine::limits::NODES],
    };
    group.bar = Some(PlacementBan::Failed(Now::MAX));
    let stranger = ForeignHost {
        address: "f".repeat(kodo_node::limits::ADDRESS).as_str().try_into().unwrap(),
        mac: "f".repeat(kodo_node::limits::MAC).as_str().try_into().unwrap(),
        group: name.clone(),
    };
    status.strangers.resize(kodo_node::limits::VIPS, stranger);
    let resync = Some(Resync { done: u8::MAX, left: Some(Now::MAX) });
    let copy = ReplicaStatus { state: ReplicaState::Alone, asks: true, ..ReplicaStatus::default() };
    let facts = VolumeFacts {
        size: u64::MAX,
        resync,
        comparison: resync,
        differing: u64::MAX,
        apart_since: Some(Now::MAX),
        problem: Some(kodo_node::io::MirrorProblem::Unrelated),
        usage: Some(kodo_node::io::FileSystemUsage {
            free: u64::MAX,
            used: u8::MAX,
            errors: u32::MAX,
        }),
        ..VolumeFacts::default()
    };
    let volume = VolumeStatus {
        name: name.clone(),
        peer: Some(name.clone()),
        replica: copy,
        mounted: true,
        facts,
        risk: Some(ReplicaRisk::Unrecorded),
        keeping: Some(RecordStorage::OlderRelease),
    };
    status.volumes.resize(kodo_node::limits::VOLUMES, volume);
    group.waits_for = Some(name.clone());
    group.stuck_on = Some(name.clone());
    group.promotes = Some(name.clone());
    group.epoch = u64::MAX;
    let mut member = status.members[0].clone();
    member.name = name;
    status.members.clear();
    status.members.resize(kodo_engine::limits::RESOURCES, member);
    status.groups.clear();
    status.groups.resize(kodo_engine::limits::GROUPS, group);
    status.counters.forged = u32::MAX;
    status
}

#[test]
fn the_largest_answers_fit_one_datagram() {
    let mut buffer = vec![0; DATAGRAM];
    let status = FromNode::Reply {
        token: Token(u32::MAX),
        reply: Box::new(Reply::Status(largest_status())),
    };
    let encoded = kodo_processes::channel::encode(&status, &mut buffer).unwrap();
    assert_eq!(kodo_processes::channel::decode::<FromNode>(encoded), Ok(status));

    let text = "t".repeat(kodo_node::limits::LOG_TEXT);
    let text = text.as_str().try_into().unwrap();
    let line = LogLine {
        fact: Default::default(),
        seq: u64::MAX,
        at: Now::MAX,
        level: Level::Alert,
        text,
    };
    let mut lines = heapless::Vec::new();
    while lines.push(line.clone()).is_ok() {}
    let log = FromNode::Reply {
        token: Token(u32::MAX),
        reply: Box::new(Reply::Log { lines, next: u64::MAX }),
    };
    let encoded = kodo_processes::channel::encode(&log, &mut buffer).unwrap();
    assert_eq!(kodo_processes::channel::decode::<FromNode>(encoded), Ok(log));
}

#[test]
fn decoders_take_exactly_one_message() {
    let mut buffer = [0; 64];
    let request = FromAdmin::Enrol(Token(9));
    let encoded = kodo_processes::channel::encode(&request, &mut buffer).unwrap().to_vec();
    assert_eq!(kodo_processes::channel::decode::<FromAdmin>(&encoded), Ok(request.clone()));
    let mut longer = encoded.clone();
    longer.push(0);
    assert_eq!(kodo_processes::channel::decode::<FromAdmin>(&longer), Err(Malformed));
    assert_eq!(kodo_processes::channel::decode::<FromAdmin>(&encoded[..1]), Err(Malformed));
    assert_eq!(kodo_processes::channel::decode::<FromAdmin>(&[]), Err(Malformed));
    assert_eq!(kodo_processes::channel::encode(&request, &mut [0; 1]), Err(TooLarge));
}

#[test]
fn decoder_does_not_panic_on_random_bytes() {
    // PID 1 reads datagrams that a compromised child may write.
    let mut state = 1_u32;
    let mut random = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_be_bytes()[0]
    };
    for length in 0..200 {
        for _ in 0..50 {
            let mut bytes: Vec<u8> = (0..length).map(|_| random()).collect();
            let _ = kodo_processes::channel::decode::<FromAdmin>(&bytes);
            // Valid beginnings get deeper into the decoder than chance does.
            for kind in 0..6 {
                if bytes.len() > 2 {
                    bytes[0] = kind % 2;
                    bytes[2] = kind;
                    let _ = kodo_processes::channel::decode::<FromAdmin>(&bytes);
                }
            }
        }
    }
    let mut buffer = [0; 64];
    let status = FromAdmin::Ask { token: Token(1), request: Request::Status };
    assert_eq!(
        kodo_processes::channel::decode::<FromAdmin>(
            kodo_processes::channel::encode(&status, &mut buffer).unwrap()
        ),
        Ok(status)
    );
}
