//! The heartbeats of earlier releases.

use kodo_config::Cluster;
use kodo_engine::codec::Codec;
use kodo_tests_released::{CHANGE, CLUSTER};

/// Ethernet's header, and the two bytes that mark a whole heartbeat.
const BEFORE_LENGTH: usize = 16;

fn parse(text: &str) -> Cluster {
    Cluster::parse("released.toml", text, &kodo_config::no_files).expect("a good file")
}

/// An earlier release reads what it writes, so it also reads what today's engine writes.
#[test]
fn heartbeats_are_accepted_and_encoded_alike() {
    let files = [parse(CLUSTER), parse(&CLUSTER.replace(CHANGE.0, CHANGE.1))];
    let codec = Codec::new(&files[0].node("node1").unwrap().engine);
    for release in kodo_tests_released::all() {
        let mut hashes = Vec::new();
        for frame in release.heartbeats.iter().map(kodo_tests_released::Bytes::to_vec) {
            let (length, rest) = frame[BEFORE_LENGTH..].split_first_chunk().unwrap();
            let bytes = &rest[..u16::from_be_bytes(*length).into()];
            let beat = codec.open(bytes).expect(&release.commit);
            let hears = beat.hears.into_iter();
            let again = codec.seal(&beat.core, hears, beat.registers.into_iter(), bytes.len());
            assert_eq!(again[..], *bytes, "{}", release.commit);
            hashes.push(beat.core.file_hash);
        }
        hashes.dedup();
        assert_eq!(hashes, files.each_ref().map(Cluster::file_hash), "{}", release.commit);
    }
}
