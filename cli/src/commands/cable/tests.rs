//! Trials of lines that are sound, noisy, cut or wired wrongly, in simulated time.

use std::path::Path;

use kodo_config::Cluster;
use kodo_engine::surface::Effect;
use kodo_engine::{BootId, Engine, Now};
use kodo_netstack::serial;

use super::trial::CableTest;
use super::verdict::{Report, Verdict};
use super::*;

const TIME: Duration = Duration::from_secs(5);
const STEP: Duration = Duration::from_millis(5);

/// A simulated wire: the bytes that come out, from the time and the bytes that go in.
type Wire = fn(Duration, &[u8]) -> Vec<u8>;

fn intact(_: Duration, bytes: &[u8]) -> Vec<u8> {
    bytes.to_vec()
}

fn cut(_: Duration, _: &[u8]) -> Vec<u8> {
    Vec::new()
}

/// Flips a bit in a short part of each second.
fn noisy(now: Duration, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if now.subsec_millis() < 50 {
        bytes[20] ^= 4;
    }
    bytes
}

fn example() -> Cluster {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    load_cluster(&root.join("../image/examples/web.toml")).unwrap()
}

fn report_of(trial: &CableTest, now: Duration, cluster: Option<&Cluster>) -> Report {
    let line = ("/dev/ttyUSB0".to_owned(), 115_200);
    Report::new(line, trial, now, None, cluster)
}

/// Two laptops, the second of which starts later. Returns the verdict of each.
fn both_ends(there: Wire, back: Wire) -> [Verdict; 2] {
    let late = Duration::from_secs(7);
    let mut ends = [CableTest::new(1, 115_200, TIME), CableTest::new(2, 115_200, TIME)];
    let mut verdicts = [None, None];
    let mut now = Duration::ZERO;
    while now < Duration::from_secs(60) && verdicts.contains(&None) {
        for (end, wire) in [(0, there), (1, back)] {
            let start = [Duration::ZERO, late][end];
            if now < start || verdicts[end].is_some() {
                continue;
            }
            let mut frames: Vec<_> = ends[end].next_frame(now - start).into_iter().collect();
            if ends[end].is_over(now - start) {
                verdicts[end] = Some(report_of(&ends[end], now - start, None).verdict);
                frames = ends[end].final_frames();
            }
            let other = 1 - end;
            let began = [Duration::ZERO, late][other];
            for frame in frames.iter().filter(|_| now >= began) {
                let bytes = wire(now, frame);
                if !bytes.is_empty() {
                    ends[other].receive(now - began, &bytes);
                }
            }
        }
        now += STEP;
    }
    let at_last = |end: usize| report_of(&ends[end], now, None).verdict;
    [0, 1].map(|end| verdicts[end].unwrap_or_else(|| at_last(end)))
}

#[test]
fn verdicts_for_intact_noisy_and_cut_wires() {
    assert_eq!(both_ends(intact, intact), [Verdict::Sound; 2]);
    assert_eq!(both_ends(noisy, intact), [Verdict::Noisy; 2]);
    assert_eq!(both_ends(intact, noisy), [Verdict::Noisy; 2]);
    assert_eq!(both_ends(cut, cut), [Verdict::Silent; 2]);
    assert_eq!(both_ends(intact, cut), [Verdict::Silent, Verdict::OneWay]);
}

#[test]
fn loopback_plug_is_detected() {
    let mut trial = CableTest::new(1, 9_600, TIME);
    let mut now = Duration::ZERO;
    while !trial.is_over(now) {
        if let Some(frame) = trial.next_frame(now) {
            trial.receive(now, &frame);
        }
        now += STEP;
    }
    assert_eq!(report_of(&trial, now, None).verdict, Verdict::Loop);
}

#[test]
fn a_login_prompt_is_shown() {
    let mut trial = CableTest::new(1, 115_200, TIME);
    let mut now = Duration::ZERO;
    while !trial.is_over(now) {
        trial.receive(now, b"\r\nnode1 login: ");
        now += Duration::from_secs(1);
    }
    let report = report_of(&trial, now, None);
    assert_eq!(report.verdict, Verdict::NoFrames);
    assert!(report.text().contains("node1 login: "), "{}", report.text());
}

/// Receives the heartbeats of a node of the example on its serial line, without every `lost`th,
/// until the trial is over.
fn receive_from_node(lost: usize) -> (CableTest, Duration) {
    let cluster = example();
    let config = cluster.node("node1").unwrap().engine;
    let serial = config.paths.iter().position(|path| &*path.name == "serial");
    let mut engine = Engine::new(config, BootId(7), 1, Now::ZERO);
    let mut trial = CableTest::new(1, 115_200, TIME);
    let mut now = Now::ZERO;
    let mut sent = 0;
    while !trial.is_over(now) {
        assert_eq!(trial.next_frame(now), None, "a node is not disturbed");
        engine.handle_timer(now);
        while let Some(effect) = engine.poll_effect() {
            if let Effect::Send(path, frame) = effect
                && Some(usize::from(path.0)) == serial
            {
                sent += 1;
                if sent % lost != 0 {
                    trial.receive(now, &serial::encode(&frame).unwrap());
                }
            }
        }
        now = engine.poll_deadline();
    }
    (trial, now)
}

#[test]
fn heartbeats_of_a_node_are_recognised_and_counted() {
    let (trial, now) = receive_from_node(usize::MAX);
    let without = report_of(&trial, now, None);
    assert_eq!(without.verdict, Verdict::SoundFromNode);
    assert!(without.text().contains("node 1 of its cluster file, a heartbeat every 100 ms"));
    let mut cluster = example();
    let with = report_of(&trial, now, Some(&cluster));
    assert_eq!(with.verdict, Verdict::SoundFromNode);
    assert!(with.text().contains("node1, a heartbeat every 100 ms, signed with the"));
    cluster.keys[0].0[0] ^= 1;
    assert_eq!(report_of(&trial, now, Some(&cluster)).verdict, Verdict::OtherCluster);
    let (trial, now) = receive_from_node(7);
    assert_eq!(report_of(&trial, now, None).verdict, Verdict::Noisy);
}
