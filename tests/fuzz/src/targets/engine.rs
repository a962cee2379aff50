//! Heartbeats, and the messages between a node and its witness.

use std::sync::OnceLock;

use hmac::{Hmac, KeyInit, Mac};
use kodo_config::Cluster;
use kodo_engine::codec::{self, Codec, MAC};
use kodo_engine::surface::RejectReason;
use kodo_engine::witness::{self, Client, VoteGranter, WitnessVerdict};
use kodo_engine::{BootId, Config, Key, NodeId, NodeSet, Now, limits};
use sha2::Sha256;

use super::Target;
use super::config::example;

/// Heartbeats: unchanged, and with a new valid signature after mutations.
pub const FRAME: Target = Target {
    name: "engine-frame",
    run: run_frame,
    examples: frame_examples,
    words: &[&[codec::VERSION], &[0x80], &[0xff, 0xff, 0xff, 0xff, 0xff, 0x7f], &[0], &[1]],
    longest: limits::FRAME + 64,
    inputs: 30_000,
};

/// Requests and answers: unchanged, and with a new valid signature after mutations.
pub const WITNESS: Target = Target {
    name: "engine-witness",
    run: run_witness,
    examples: witness_examples,
    words: &[
        &[witness::codec::VERSION, 1],
        &[witness::codec::VERSION, 2],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0],
        &[1],
    ],
    longest: limits::WITNESS + 32,
    inputs: 50_000,
};

/// The example cluster.
pub(crate) fn cluster() -> &'static Cluster {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let load = kodo_config::no_files;
        Cluster::parse("web.toml", example(), &load).expect("the example is right")
    })
}

/// The engine's configuration on the first node of the example.
pub(crate) fn config() -> &'static Config {
    static CONFIG: OnceLock<Config> = OnceLock::new();
    CONFIG.get_or_init(|| cluster().node("node1").expect("the example has it").engine)
}

fn run_frame(bytes: &[u8]) {
    let config = config();
    let codec = Codec::new(config);
    assert_ne!(codec.open(bytes).map(|_| ()), Ok(()), "nobody guesses a MAC");
    let signed = sign_frame(config, bytes);
    match codec.open(&signed) {
        Ok(beat) => {
            // An accepted heartbeat is in range, and is the same after it is encoded and decoded
            // again.
            assert!(beat.core.sender.index() < config.nodes.len());
            let again = codec.seal(
                &beat.core,
                beat.hears.iter().copied(),
                beat.registers.iter().copied(),
                limits::FRAME,
            );
            assert_eq!(codec.open(&again), Ok(beat));
        }
        Err(reject) => assert_ne!(reject, RejectReason::Forged, "the MAC is valid"),
    }
}

/// Makes a frame of this cluster from the bytes, with a valid MAC.
pub(crate) fn sign_frame(config: &Config, bytes: &[u8]) -> Vec<u8> {
    let room = limits::FRAME - codec::MAC;
    let mut frame = bytes[..bytes.len().min(room)].to_vec();
    let id = config.cluster_id.to_le_bytes();
    for (at, byte) in [codec::VERSION].into_iter().chain(id).enumerate() {
        match frame.get_mut(at) {
            Some(place) => *place = byte,
            None => frame.push(byte),
        }
    }
    let mac = Hmac::<Sha256>::new_from_slice(&config.keys[0].0).expect("HMAC takes any key length");
    let tag = mac.chain_update(&frame).finalize().into_bytes();
    frame.extend(&tag[..codec::MAC]);
    frame
}

/// The heartbeats of the example's first node in its first seconds, without the MAC.
fn frame_examples() -> Vec<Vec<u8>> {
    let beats = super::node::heartbeats();
    let unsigned = beats.iter().map(|beat| beat[..beat.len() - codec::MAC].to_vec());
    unsigned.step_by(7).collect()
}

const WITNESS_KEY: Key = Key([9; 32]);
const CLUSTER: u32 = 7;
const LIFE: u64 = 5;

fn run_witness(bytes: &[u8]) {
    let codec = witness::Codec::new(CLUSTER, &WITNESS_KEY);
    assert!(codec.question(bytes).is_err() && codec.heard(bytes).is_err());
    let signed = sign_for_witness(bytes);
    assert_eq!(witness::codec::cluster_of(&signed), Some(CLUSTER));
    // An accepted message is the same after it is encoded and decoded again, and is handled without
    // a panic.
    match codec.question(&signed) {
        Ok(question) => {
            assert_eq!(codec.question(&codec.ask(&question)), Ok(question));
            let now = Now::from_secs(1);
            let mut granter = VoteGranter::new(LIFE, Now::from_secs(60), Now::ZERO, None);
            let answer = granter.judge(now, &question).expect("the first request is judged");
            assert_ne!(answer.word, WitnessVerdict::Granted, "a new witness grants nothing");
            assert_eq!(codec.heard(&codec.answer(&answer)), Ok(answer));
        }
        Err(reject) => assert_ne!(reject, RejectReason::Forged, "the MAC is valid"),
    }
    match codec.heard(&signed) {
        Ok(answer) => {
            assert_eq!(codec.heard(&codec.answer(&answer)), Ok(answer));
            let mut client = client(answer.node);
            let now = Now::from_secs(1);
            client.ask(now, NodeSet::only(answer.node));
            if let Ok(heard) = client.hear(now, &signed) {
                assert!(answer.seq == 1 && answer.boot == BOOT.0);
                assert!(heard.granted.is_none_or(|sent| sent == now));
            }
        }
        Err(reject) => assert_ne!(reject, RejectReason::Forged, "the MAC is valid"),
    }
}

const BOOT: BootId = BootId(3);

fn client(node: NodeId) -> Client {
    Client::new(CLUSTER, &WITNESS_KEY, node, BOOT, Now::from_secs(2))
}

/// Makes a message of this cluster from the bytes, with a valid MAC.
fn sign_for_witness(bytes: &[u8]) -> Vec<u8> {
    let mut message = bytes[..bytes.len().min(limits::WITNESS - MAC)].to_vec();
    // The header has a version, a kind, and the cluster id in four bytes.
    message.resize(message.len().max(6), 0);
    message[0] = witness::codec::VERSION;
    message[2..6].copy_from_slice(&CLUSTER.to_le_bytes());
    let mac = Hmac::<Sha256>::new_from_slice(&WITNESS_KEY.0).expect("HMAC takes any key length");
    let mac = mac.chain_update(b"kodo witness 1\0\0").chain_update(&message);
    message.extend(&mac.finalize().into_bytes()[..MAC]);
    message
}

/// Messages between a pair and its witness, without the MAC.
fn witness_examples() -> Vec<Vec<u8>> {
    let codec = witness::Codec::new(CLUSTER, &WITNESS_KEY);
    let mut granter = VoteGranter::new(LIFE, Now::from_secs(60), Now::ZERO, None);
    let mut messages = Vec::new();
    let mut clients = [0, 1].map(|node| client(NodeId(node)));
    for second in [1, 2, 61, 62] {
        let now = Now::from_secs(second);
        for client in &mut clients {
            let asked = client.ask(now, NodeSet::only(client.me()));
            let question = codec.question(&asked).expect("our own");
            let answer = granter.judge(now, &question).expect("in order");
            let answered = codec.answer(&answer);
            client.hear(now, &answered).expect("at once");
            messages.extend([asked, answered]);
        }
    }
    messages.iter().map(|message| message[..message.len() - MAC].to_vec()).collect()
}
