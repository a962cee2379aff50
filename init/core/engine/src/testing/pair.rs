//! A small pair cluster. The tests in `tests/cluster` include this file too.

use core::time::Duration;

use heapless::Vec;

use crate::config::{
    Config, Exclusivity, Failback, Group, Name, Path, Resource, SplitBrain, Timing, ranked,
};
use crate::{Key, NodeId, NodeSet, ResourceId, limits};

pub(crate) fn name(name: &str) -> Name {
    name.try_into().expect("short")
}

/// Node `me` of a pair: paths lan and serial, group www = web + front.
pub(crate) fn config(me: u8) -> Config {
    let ms = Duration::from_millis;
    let path = |what: &str, budget, public| Path {
        name: name(what),
        keepalive: ms(100),
        budget,
        public,
        ends: NodeSet::first(2),
    };
    let resource = |what: &str, exclusivity| Resource {
        name: name(what),
        exclusivity,
        spec_hash: 0,
        starts_early: false,
        start_timeout: ms(5000),
        stop_timeout: ms(5000),
    };
    Config {
        cluster_id: 0x6b6f_646f,
        file_hash: 0x1122_3344_5566_7788,
        keys: Vec::from_slice(&[Key([7; 32])]).expect("fits"),
        me: NodeId(me),
        nodes: ["node1", "node2"].map(name).into_iter().collect(),
        votes: [1, 1].into_iter().collect(),
        timing: Timing {
            keepalive: ms(100),
            warntime: ms(250),
            deadtime: ms(500),
            initdead: ms(2000),
            linkwait: ms(1000),
            lease: ms(380),
            release: ms(100),
            guard: ms(2500),
        },
        split_brain: SplitBrain::Accept,
        witness_key: None,
        witness_id: None,
        pings: false,
        paths: [path("lan", limits::FRAME, true), path("serial", 240, false)].into_iter().collect(),
        resources: [resource("web", Exclusivity::Shared), resource("front", Exclusivity::Gated)]
            .into_iter()
            .collect(),
        groups: [Group {
            failback: Failback::Auto,
            failure_timeout: ms(60_000),
            ..Group::new(
                name("www"),
                Vec::from_slice(&[ResourceId(0), ResourceId(1)]).expect("fits"),
                ranked(2, &[NodeId(0), NodeId(1)]),
            )
        }]
        .into_iter()
        .collect(),
        capacity: (0..2).map(|_| 0).collect(),
        colocations: Default::default(),
        orders: Default::default(),
        quarantine: None,
        keeps_state: false,
        split_brain_without_last: None,
    }
}
