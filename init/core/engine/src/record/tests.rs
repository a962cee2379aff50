//! The arbiter's side of the record, and the layout of statements.

use super::statement::VolumeStatement;
use super::*;
use crate::operator::CommandRegisters;
use crate::testing;

const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const VOLUME: u32 = 7;

/// An arbiter with a stored record, and the right of two replicas that are in sync.
fn opened() -> (ArbiterRecords, Generation) {
    let mut records = ArbiterRecords::new(1, Some(Table::default()));
    records.handle_request(A, Request { volume: VOLUME, claim: None });
    assert_eq!(records.published(), Table::default(), "it is not stored yet");
    let right = store(&mut records).generation;
    (records, right)
}

fn store(records: &mut ArbiterRecords) -> ArbiterRecord {
    records.handle_stored(records.unstored().expect("a change"));
    records.published()[0].expect("a record")
}

fn claim(records: &mut ArbiterRecords, node: NodeId, right: Generation) {
    records.handle_request(node, Request { volume: VOLUME, claim: Some(right) });
}

#[test]
fn first_claim_wins_and_is_shown_once_it_is_stored() {
    let (mut records, right) = opened();
    claim(&mut records, A, right);
    claim(&mut records, B, right);
    assert_eq!(records.published()[0].map(|record| record.generation), Some(right));
    let record = store(&mut records);
    assert!(record.confirms(A, right) && !record.voids(A, right));
    assert!(record.voids(B, right) && !record.confirms(B, right));
    assert!(record.confirms(B, record.generation), "after the resync");
    claim(&mut records, A, right);
    assert_eq!(records.unstored(), None, "a repeated claim changes nothing");
}

#[test]
fn record_of_a_reinstalled_arbiter_proves_nothing() {
    let (_, right) = opened();
    let mut records = ArbiterRecords::new(2, Some(Table::default()));
    claim(&mut records, B, right);
    assert_eq!(records.unstored(), None);
    records.handle_request(A, Request { volume: VOLUME, claim: None });
    let record = store(&mut records);
    claim(&mut records, B, right);
    assert_eq!(records.unstored(), None);
    assert!(!record.confirms(B, right) && !record.voids(B, right));
}

#[test]
fn claim_overtakes_every_right_after_a_snapshot_was_restored() {
    let (mut records, first) = opened();
    claim(&mut records, B, first);
    let restored = store(&mut records);
    let right = Generation { number: 5, ..first };
    assert!(!restored.confirms(B, right));
    claim(&mut records, A, right);
    assert!(store(&mut records).voids(B, right));
}

#[test]
fn erased_record_is_hidden_at_once_and_gone_when_that_is_stored() {
    let (mut records, _) = opened();
    assert!(!records.erase(|_| true));
    assert_eq!(records.published(), Table::default());
    records.handle_stored(records.unstored().expect("a change"));
    assert!(records.erase(|_| true));
}

#[test]
fn full_table_loses_its_oldest_record() {
    let mut records = ArbiterRecords::new(1, None);
    for volume in 0..5 {
        records.handle_request(A, Request { volume, claim: None });
    }
    let shown = records.published().map(|record| record.expect("a record"));
    assert_eq!(shown.map(|record| record.volume), [4, 3, 2, 1]);
    assert!(shown.iter().all(|record| !record.generation.is_durable()));
}

#[test]
fn statements_round_trip_and_are_not_merged_as_settings() {
    let (_, right) = opened();
    let mut registers = CommandRegisters::new(&testing::config(0));
    let tag = registers.tag(crate::GroupId(0));
    for statement in [
        VolumeStatement::Holds(None),
        VolumeStatement::Holds(Some(right)),
        VolumeStatement::DataId(u32::MAX),
        VolumeStatement::Offers(right),
        VolumeStatement::HoldsAtLeast(None),
        VolumeStatement::Recalls,
        VolumeStatement::Requests(None),
        VolumeStatement::Requests(Some(right)),
        VolumeStatement::Keeps(None),
        VolumeStatement::Keeps(Some((right, None))),
        VolumeStatement::Keeps(Some((right, Some(NodeId(2))))),
    ] {
        let register = statement.encode(tag);
        assert_eq!(VolumeStatement::decode(&register), Some((tag, statement)));
        assert!(crate::codec::Codec::is_stamp_in_range(&register));
        assert!(!registers.merge(register, false), "{statement:?}");
    }
}
