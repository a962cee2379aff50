//! The frozen layout: known answers, sizes, round trips, and bodies that are authentic and wrong.

use proptest::prelude::*;

use super::*;
use crate::claims::TenureState;
use crate::operator::{RegisterKey as SettingKey, RegisterVersion, tag};
use crate::testing;
use crate::types::GroupId;

fn codec() -> Codec {
    Codec::new(&testing::config(0))
}

fn core() -> HeartbeatCore {
    let view = View {
        epoch: 7,
        members: NodeSet(3),
        coordinator: NodeId(0),
        written_off: NodeSet::EMPTY,
        file: 0x0102,
    };
    let claim = TenureClaim { hold: TenureState::Holding, tenure: 300, over: Some((5, NodeId(1))) };
    let assigned =
        Some(Assignment { nodes: NodeSet::only(NodeId(0)), cause: AssignmentCause::Failover });
    let group = GroupEntry {
        tag: tag("www"),
        claim,
        banned: false,
        phase: GroupPhase::Running,
        fit: Some(5),
        assigned,
    };
    HeartbeatCore {
        sender: NodeId(0),
        path: tag("lan"),
        boot: 0x0123_4567_89ab_cdef,
        uptime: 123_456,
        seq: 1_000,
        file_hash: 0x1122_3344_5566_7788,
        next: 3,
        ready: true,
        standing: SenderState::Member,
        reachable: true,
        health: Health::Yellow,
        mesh: NodeSet(0b10),
        declared_dead: NodeSet::EMPTY,
        outstanding: NodeSet::EMPTY,
        outstanding_guarded: NodeSet::EMPTY,
        leased: true,
        alone: false,
        bound: 1516,
        terms: 0x1234_5678,
        view: Some(view),
        ballot: None,
        epoch: 300,
        plan: 2,
        disk: DiskStatus::Holds(0x0a0b_0c0d),
        groups: [group].into_iter().collect(),
    }
}

fn sample_echo() -> Echo {
    Echo {
        node: NodeId(1),
        boot: 0xfedc_ba98_7654_3210,
        heard: 998,
        granted: 997,
        paths: 0b101,
        acceptance: PeerAcceptance::Confirmed,
    }
}

fn register() -> CommandRegister {
    let stamp = RegisterVersion { epoch: 299, counter: 4, node: NodeId(1) };
    CommandRegister { key: SettingKey::Standby(NodeId(1)), value: 1, stamp }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn known_answer() {
    let frame =
        codec().seal(&core(), [sample_echo()].into_iter(), [register()].into_iter(), limits::FRAME);
    // Layout version 4. The MAC was computed separately, with Python's hmac.
    let expect = concat!(
        "04",               // version
        "6f646f6b",         // cluster id
        "00",               // sender
        "10806056",         // path: tag of "lan"
        "efcdab8967452301", // boot id
        "c0c407",           // uptime
        "e807",             // sequence
        "8877665544332211", // file hash
        "0301",             // file 3 is staged, and ready
        "020101",           // member, reachable, yellow
        "02000000",         // hears node 1 both ways, nobody declared dead, no outstanding grants
        "0100ec0b",         // leased, not alone, W of 1516 ms
        "78563412",         // terms
        "0107030000",       // view 7 of both, node 0 coordinates, nobody written off
        "8202",             // of file 0x102
        "00",               // no ballot
        "ac0202",           // newest epoch, plan
        "020d0c0b0a",       // the digest of what its disk holds
        "01aca1ac12",       // one group: tag of "www"
        "01ac02010501",     // holding, tenure 300 over (5, node 1)
        "0002010a01",       // not banned, running, promotion score 5, planned
        "0101",             // on node 0, failover
        "01",               // one echo
        "011032547698badcfee607e5070501",
        "000101ab020401", // standby of node 1, by node 1
        "788ca93856cf6368c11c2be4138ab054",
    );
    assert_eq!(hex(&frame), expect);
}

#[test]
fn round_trip() {
    let frame =
        codec().seal(&core(), [sample_echo()].into_iter(), [register()].into_iter(), limits::FRAME);
    let heartbeat = codec().open(&frame).expect("our own");
    assert_eq!(heartbeat.core, core());
    assert_eq!(heartbeat.hears, [sample_echo()]);
    assert_eq!(heartbeat.registers, [register()]);
    assert_eq!(heartbeat.echo(NodeId(1), BootId(sample_echo().boot)), Some(&sample_echo()));
    assert_eq!(heartbeat.echo(NodeId(1), BootId(1)), None);
}

#[test]
fn either_key_opens_and_the_first_signs() {
    let old = Key([7; 32]);
    let new = Key([9; 32]);
    let with = |keys: &[Key]| {
        let mut config = testing::config(0);
        config.keys = keys.iter().cloned().collect();
        Codec::new(&config)
    };
    let [only_old, both, swapped, only_new] =
        [&[old.clone()][..], &[old.clone(), new.clone()], &[new.clone(), old], &[new]].map(with);
    let seal = |codec: &Codec| codec.seal(&core(), [].into_iter(), [].into_iter(), limits::FRAME);
    assert!(both.open(&seal(&only_old)).is_ok() && only_old.open(&seal(&both)).is_ok());
    assert!(both.open(&seal(&swapped)).is_ok() && swapped.open(&seal(&both)).is_ok());
    assert!(swapped.open(&seal(&only_new)).is_ok() && only_new.open(&seal(&swapped)).is_ok());
    assert_eq!(only_new.open(&seal(&only_old)), Err(RejectReason::Forged));
}

#[test]
fn narrow_budget_still_carries_an_echo() {
    let budget = floor(1, 1);
    let frame =
        codec().seal(&core(), [sample_echo(); 5].into_iter(), [register(); 5].into_iter(), budget);
    assert!(frame.len() <= budget);
    let heartbeat = codec().open(&frame).expect("our own");
    assert!(!heartbeat.hears.is_empty());
}

#[test]
fn worst_case_sizes_match_the_largest_values() {
    let largest = COUNT_LIMIT - 1;
    let view = View {
        epoch: largest,
        members: NodeSet(u32::MAX),
        coordinator: NodeId(31),
        written_off: NodeSet(u32::MAX),
        file: u32::MAX,
    };
    let claim = TenureClaim {
        hold: TenureState::Released,
        tenure: largest,
        over: Some((largest, NodeId(31))),
    };
    let assigned = Some(Assignment { nodes: NodeSet(u32::MAX), cause: AssignmentCause::Health });
    let group = GroupEntry {
        tag: u32::MAX,
        claim,
        banned: true,
        phase: GroupPhase::Stopping,
        fit: Some(i16::MAX),
        assigned,
    };
    let core = HeartbeatCore {
        sender: NodeId(31),
        uptime: largest,
        seq: largest,
        next: u32::MAX,
        standing: SenderState::Refused,
        mesh: NodeSet(u32::MAX),
        declared_dead: NodeSet(u32::MAX),
        outstanding: NodeSet(u32::MAX),
        outstanding_guarded: NodeSet(u32::MAX),
        bound: u32::MAX,
        view: Some(view),
        ballot: Some(view),
        epoch: largest,
        plan: u32::MAX,
        disk: DiskStatus::Holds(u32::MAX),
        groups: [group; limits::GROUPS].into_iter().collect(),
        ..core()
    };
    let echo = Echo {
        node: NodeId(31),
        heard: largest,
        granted: largest,
        paths: u8::MAX,
        acceptance: PeerAcceptance::Refused,
        ..sample_echo()
    };
    let setting = CommandRegister {
        key: SettingKey::Cleanup(u32::MAX),
        value: u32::MAX,
        stamp: RegisterVersion { epoch: largest, counter: u32::MAX, node: NodeId(31) },
    };
    let mut bytes = [0; limits::HEARTBEAT];
    let mut size = |value: &dyn Fn(&mut [u8]) -> usize| value(&mut bytes);
    assert_eq!(size(&|buffer| postcard::to_slice(&echo, buffer).expect("fits").len()), ECHO_BYTES);
    assert_eq!(
        size(&|buffer| postcard::to_slice(&group, buffer).expect("fits").len()),
        GROUP_BYTES
    );
    assert_eq!(size(&|buffer| postcard::to_slice(&setting, buffer).expect("fits").len()), REGISTER);
    assert_eq!(
        size(&|buffer| postcard::to_slice(&core, buffer).expect("fits").len()),
        CORE_BYTES + limits::GROUPS * GROUP_BYTES
    );
    // This budget carries them all. With one byte less, the last one is missing.
    let all = floor(limits::GROUPS, 31);
    let seal = |budget| codec().seal(&core, [echo; 31].into_iter(), [].into_iter(), budget);
    assert_eq!(seal(all).len(), all);
    assert_eq!(seal(all - 1).len(), all - ECHO_BYTES);
}

#[test]
fn authentic_bodies_out_of_range_are_malformed() {
    let view = |epoch, members, coordinator| {
        Some(View {
            epoch,
            members: NodeSet(members),
            coordinator: NodeId(coordinator),
            written_off: NodeSet::EMPTY,
            file: 1,
        })
    };
    let line = |change: &dyn Fn(&mut GroupEntry)| {
        let mut core = core();
        change(&mut core.groups[0]);
        core
    };
    let wrong = [
        HeartbeatCore { sender: NodeId(2), ..core() },
        HeartbeatCore { seq: 0, ..core() },
        HeartbeatCore { seq: COUNT_LIMIT, ..core() },
        HeartbeatCore { uptime: COUNT_LIMIT, ..core() },
        HeartbeatCore { epoch: u64::MAX, ..core() },
        HeartbeatCore { view: view(0, 3, 0), ..core() },
        HeartbeatCore { view: view(1, 4, 2), ..core() },
        HeartbeatCore { view: view(1, 2, 1), ..core() },
        HeartbeatCore { view: view(1, 1, 1), ..core() },
        HeartbeatCore { view: None, ..core() },
        HeartbeatCore { standing: SenderState::Ready, ..core() },
        HeartbeatCore { ballot: view(COUNT_LIMIT, 3, 0), ..core() },
        HeartbeatCore { mesh: NodeSet(0b100), ..core() },
        HeartbeatCore { declared_dead: NodeSet(0b001), ..core() },
        HeartbeatCore { outstanding: NodeSet(0b100), ..core() },
        HeartbeatCore {
            view: view(1, 3, 0).map(|view| View { written_off: NodeSet(0b010), ..view }),
            ..core()
        },
        line(&|line| line.claim.tenure = COUNT_LIMIT),
        line(&|line| line.fit = Some(-1)),
        line(&|line| line.claim.over = Some((1, NodeId(32)))),
        line(&|line| line.claim.over = Some((300, NodeId(1)))),
        line(&|line| {
            line.assigned =
                Some(Assignment { nodes: NodeSet::only(NodeId(9)), cause: AssignmentCause::Move });
        }),
    ];
    for core in wrong {
        let frame = codec().seal(&core, [].into_iter(), [].into_iter(), limits::FRAME);
        assert_eq!(codec().open(&frame), Err(RejectReason::Malformed), "{core:?}");
    }
    let echoes = [
        Echo { node: NodeId(2), ..sample_echo() },
        Echo { heard: COUNT_LIMIT, ..sample_echo() },
        Echo { granted: 999, ..sample_echo() },
    ];
    for echo in echoes {
        let frame = codec().seal(&core(), [echo].into_iter(), [].into_iter(), limits::FRAME);
        assert_eq!(codec().open(&frame), Err(RejectReason::Malformed), "{echo:?}");
    }
    let stamp = RegisterVersion { node: NodeId(32), ..register().stamp };
    let frame = codec().seal(
        &core(),
        [].into_iter(),
        [CommandRegister { stamp, ..register() }].into_iter(),
        limits::FRAME,
    );
    assert_eq!(codec().open(&frame), Err(RejectReason::Malformed));
}

#[test]
fn a_tag_is_stable() {
    // FNV-1a test vectors (Fowler, Noll, Vo)
    assert_eq!(tag(""), 0x811c_9dc5);
    assert_eq!(tag("a"), 0xe40c_292c);
    assert_eq!(tag("foobar"), 0xbf9c_f968);
    let config = testing::config(0);
    assert_eq!(crate::operator::CommandRegisters::new(&config).group(tag("www")), Some(GroupId(0)));
}

/// Signs any body, as only the owner of the key can.
fn sign(body: &[u8]) -> Frame {
    let config = testing::config(0);
    let mut bytes = vec![VERSION];
    bytes.extend(config.cluster_id.to_le_bytes());
    bytes.extend(body);
    let mac = hmac_with_key(&config.keys[0]).chain_update(&bytes).finalize().into_bytes();
    bytes.extend(&mac[..MAC]);
    Frame::from_slice(&bytes).expect("short")
}

proptest! {
    #[test]
    fn random_bytes_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..1100)) {
        prop_assert!(codec().open(&bytes).is_err());
    }

    #[test]
    fn signed_random_body_is_rejected_or_valid(body in prop::collection::vec(any::<u8>(), 0..900)) {
        if let Ok(heartbeat) = codec().open(&sign(&body)) {
            prop_assert!(codec().is_valid(&heartbeat));
        }
    }

    #[test]
    fn signed_mutated_body_is_rejected_or_valid(at in 0usize..100, byte in any::<u8>(), cut in 0usize..100) {
        let frame = codec().seal(&core(), [sample_echo()].into_iter(), [register()].into_iter(), limits::FRAME);
        let mut body = frame[HEADER..frame.len() - MAC].to_vec();
        let at = at % body.len();
        body[at] = byte;
        body.truncate(cut.max(1));
        if let Ok(heartbeat) = codec().open(&sign(&body)) {
            prop_assert!(codec().is_valid(&heartbeat));
        }
    }

    #[test]
    fn heartbeat_round_trip_within_any_budget(seq in 1..COUNT_LIMIT, boot in any::<u64>(), heard in 0..COUNT_LIMIT, echoes in 0usize..4, settings in 0usize..4, budget in floor(1, 1)..limits::FRAME) {
        let core = HeartbeatCore { seq, boot, ..core() };
        let echo = Echo { heard, granted: heard / 2, boot, ..sample_echo() };
        let frame = codec().seal(&core, core::iter::repeat_n(echo, echoes), core::iter::repeat_n(register(), settings), budget);
        prop_assert!(frame.len() <= budget);
        let heartbeat = codec().open(&frame).expect("our own");
        prop_assert_eq!(heartbeat.core, core);
        prop_assert!(heartbeat.hears.iter().all(|other| *other == echo) && heartbeat.hears.len() <= echoes);
        prop_assert!(echoes == 0 || !heartbeat.hears.is_empty());
    }
}
