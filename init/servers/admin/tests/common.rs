//! Shared by the tests: a socketpair like PID 1's, a full status, and waiting.

pub(crate) mod child;

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use kodo_engine::placement::{GroupInput, NodeStates};
use kodo_engine::surface::PathState;
use kodo_engine::{NodeId, NodeSet};
use kodo_node::Now;
use kodo_node::status::{
    Counters, DiskStatus, GroupState, GroupStatus, MemberStatus, NodeRole, NodeStatus, PathStatus,
    Status, View,
};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

/// The child's end and PID 1's end. std has no type for `SOCK_SEQPACKET`, but its datagram socket
/// makes the same calls.
pub(crate) fn pair() -> (OwnedFd, UnixDatagram) {
    let flags = SocketFlags::CLOEXEC;
    let (child, pid1) =
        socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None).unwrap();
    let pid1 = UnixDatagram::from(pid1);
    pid1.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    (child, pid1)
}

/// Tries until it works. The deadline only ends a broken test.
pub(crate) fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        if let Some(done) = attempt() {
            return done;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The status of a healthy pair, from its active node.
pub(crate) fn healthy() -> Status {
    let name = |text: &str| text.try_into().unwrap();
    let mut status = Status {
        marks: Default::default(),
        cluster: name("web"),
        node: name("node1"),
        uptime: Now::from_millis(754_321),
        file: 0x0123_4567_89ab_cdef,
        members: Default::default(),
        role: NodeRole::Active,
        view: Some(View {
            epoch: 3,
            members: [name("node1"), name("node2")].into_iter().collect(),
            written_off: NodeSet::EMPTY,
        }),
        next: Default::default(),
        maintenance: false,
        sees: NodeStates {
            members: NodeSet::first(2),
            reachable: NodeSet::first(2),
            found: NodeSet::first(2),
            ..NodeStates::default()
        },
        nodes: Vec::new(),
        groups: Vec::new(),
        watchdog: Some((name("i6300esb"), Now::from_secs(5))),
        holdup: None,
        lease_margin: None,
        gate: true,
        health_cause: heapless::String::new(),
        reachable: true,
        volumes: Vec::new(),
        strangers: Vec::new(),
        witness: None,
        counters: Counters::default(),
        last_event: "www: started on node1".try_into().unwrap(),
        alerts: 1,
        last_alert: Some((Now::from_secs(9), "node2 is dead".try_into().unwrap())),
    };
    let path = |text: &str| PathStatus { name: name(text), state: PathState::Up };
    for (node, role, boot, silent) in [
        ("node1", NodeRole::Active, 0x0123_4567_89ab_cdef_u64, None),
        ("node2", NodeRole::Standby, 0xfedc_ba98_7654_3210, Some(Now::from_millis(120))),
    ] {
        let paths = match silent {
            Some(_) => ["crossover", "lan", "serial"].map(path).into_iter().collect(),
            None => Vec::new(),
        };
        let node = NodeStatus {
            name: name(node),
            role,
            standby: false,
            quarantined: false,
            health: kodo_engine::surface::Health::Green,
            disk: DiskStatus::None,
            carries: role == NodeRole::Active,
            boot: Some(boot),
            silent,
            same_file: true,
            paths,
        };
        status.nodes.push(node);
    }
    let member = |text: &str| MemberStatus {
        busy: None,
        group: 0,
        name: name(text),
        state: GroupState::Started,
    };
    let group = GroupStatus {
        name: name("www"),
        managed: true,
        clones: None,
        promotes: None,
        runs_on: NodeSet::only(NodeId(0)),
        waits_for: None,
        stuck_on: None,
        holder: Some(name("node1")),
        epoch: 2,
        state: GroupState::Started,
        failures: 0,
        bar: None,
        sees: GroupInput {
            known: NodeSet::first(2),
            holders: NodeSet::only(NodeId(0)),
            planned: NodeSet::only(NodeId(0)),
            prefer: Some((NodeId(1), true)),
            ..GroupInput::default()
        },
        once: true,
    };
    status.members.extend(["web", "vip"].map(member));
    status.groups.push(group);
    status
}
