//! Frames that must change nothing: forged ones, replayed ones, and noise. Also a VIP for which a
//! machine outside the cluster answers. The simulator has more variants of each.
//!
//! Concerns: `netstack/src` `engine/src/codec`

use std::time::Duration;

use kodo_qemu::{Direction, EtherType, Mark};
use kodo_tests_lab::{GROUP, Story};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);

/// The value of a node's counter.
pub(crate) fn counter(story: &Story, node: &str, name: &str) -> u64 {
    story.status(node, name, SOON, |status| status["counters"][name].as_u64())
}

/// Waits until the sum of these counters of a node has grown by at least `by`.
pub(crate) fn counted(story: &Story, node: &str, names: &[&str], before: u64, by: usize) {
    let by = u64::try_from(by).expect("a small number");
    let what = format!("{names:?} grown by {by} from {before}");
    story.status(node, &what, SOON, |status| {
        let counters = names.iter().map(|name| status["counters"][name].as_u64());
        (counters.sum::<Option<u64>>()? >= before + by).then_some(())
    });
}

/// The state that must not change: the view, its incarnations, the holder and its epoch.
fn state(story: &Story, node: &str) -> Value {
    story.status(node, "its state", SOON, |status| {
        let nodes = status["nodes"].as_array()?.iter();
        let boots: Vec<_> = nodes.map(|node| &node["boot"]).collect();
        let groups = status["groups"].as_array()?.iter();
        let groups: Vec<_> = groups.map(|one| [&one["holder"], &one["epoch"]]).collect();
        Some(serde_json::json!([status["view"], boots, groups]))
    })
}

/// The heartbeats on a cable since a mark, as sender and complete frame.
pub(crate) fn heartbeats(story: &Story, cable: &str, since: Mark) -> Vec<(String, Vec<u8>)> {
    let frames = story.lab.wire().frames(cable, since.at);
    frames
        .into_iter()
        .filter(|frame| EtherType::of(&frame.data) == Some(EtherType::KODO))
        .map(|frame| (frame.from.to_string(), frame.data.to_vec()))
        .collect()
}

#[test]
#[ignore = "long"]
fn bad_frames_are_counted_and_change_nothing() {
    let story = Story::begin(&[]);
    let active = story.serving(SOON);
    for attempt in [replayed_frames, forged_and_random_frames, serial_noise] {
        attempt(&story);
        story.settled();
        assert_eq!(story.serving(SOON), active);
    }
    story.end();
}

fn forged_and_random_frames(story: &Story) {
    let recorded = heartbeats(story, "crossover", story.began());
    for node in story.nodes() {
        let sender = story.other(&node);
        let unchanged = state(story, &node);
        let names = ["forged", "malformed", "replayed"];
        let before = names.iter().map(|name| counter(story, &node, name)).sum();
        let mut sent = 0;
        let theirs = recorded.iter().filter(|(from, _)| *from == sender);
        for (at, (_, frame)) in theirs.take(50).enumerate() {
            let mut forged = frame.clone();
            // A different bit of the payload each time: in the header, the body or the MAC.
            let bit = 16 + at % (frame.len() - 20);
            forged[bit] ^= 1 << (at % 8);
            let mut noise = frame[..14].to_vec();
            noise.extend((0..200).map(|n| (n * 7 + at % 251).to_le_bytes()[0]));
            for frame in [forged, noise] {
                let injected = story.lab.inject("crossover", &sender, &frame);
                injected.expect("a cable");
                sent += 1;
            }
        }
        counted(story, &node, &names, before, sent);
        assert_eq!(state(story, &node), unchanged);
    }
}

fn replayed_frames(story: &Story) {
    let names = ["replayed", "stale", "twin"];
    let recorded = heartbeats(story, "crossover", story.began());
    let recorded = &recorded[recorded.len().saturating_sub(200)..];
    for node in story.nodes() {
        let unchanged = state(story, &node);
        let before = names.iter().map(|name| counter(story, &node, name)).sum();
        let mut sent = 0;
        for (from, frame) in recorded.iter().filter(|(from, _)| *from != node) {
            story.lab.inject("crossover", from, frame).expect("a cable");
            sent += 1;
        }
        counted(story, &node, &names, before, sent);
        assert_eq!(state(story, &node), unchanged, "at {node}");
    }
}

fn serial_noise(story: &Story) {
    let before = story.now();
    for node in story.nodes() {
        let noise = counter(story, &node, "noise");
        let towards = Direction::To(node.clone());
        let harmed = story.lab.fault("serial", &towards, |faults| faults.noise = 2000);
        harmed.expect("a line");
        counted(story, &node, &["noise"], noise, 2000);
        story.heal(&["serial"]);
        story.path(&node, "serial", "up", SOON);
    }
    assert!(story.lab.client().failures(before.at).is_empty());
}

/// A machine outside the cluster already answers for the VIP. No node binds the VIP until that
/// machine has gone. After that no node is barred, and the conflict is reported if that machine
/// returns.
#[test]
#[ignore = "long"]
fn duplicate_address() {
    let story = Story::dark(&[]);
    let vip = story.lab.boot().vips[0];
    let mac = kodo_qemu::Lab::stranger_mac(1);
    add_stranger(&story);
    let before = story.now();
    story.lab.power_on_all().expect("power");
    let node = story.nodes()[0].clone();
    story.says(&node, "answers for it", before, BOOT);
    story.sees("a start that is given up", before, BOOT, |event| {
        let line = story.nodes().iter().find_map(|node| event.console_line(node))?;
        line.contains(&format!("{GROUP}: stopped")).then_some(())
    });
    let answers = story.lab.wire().vip_answers(vip.addr);
    assert!(answers.iter().all(|seen| seen.mac == mac), "not bound");
    story.cut(&["lan-squatter"]);
    // The cluster is still cold, so there is no state from which to simulate.
    let (first, second) = story.roles(BOOT);
    story.says(&first, FIRST_BOUND, before, SOON);
    let log = story.lab.console(&first, before);
    let last = |text: &str| log.iter().rposition(|(_, line)| line.contains(text));
    let early = last(FIRST_BOUND) < last(&format!("{GROUP}: starting"));
    assert!(!early && !story.said(&second, FIRST_BOUND, before), "a removal counted as binding");
    let stolen = |node: &str, wanted: bool| {
        story.status(node, "what it says of the VIP", BOOT, |status| {
            let concerns = status["concerns"].as_array()?;
            let mut concerns = concerns.iter().filter_map(Value::as_str);
            let told = concerns.any(|concern| concern.contains(&format!("another host, {mac}")));
            (told == wanted).then_some(())
        });
    };
    stolen(&first, false);
    story.heal(&["lan-squatter"]);
    stolen(&first, true);
    story.cut(&["lan-squatter"]);
    stolen(&first, false);
    story.settled();
    story.power_loss(&first, &second, SOON);
    story.end();
}

/// The log line of a node that knows of a machine outside the cluster with the VIP.
const UNBOUND: &str = "is not bound here until that machine is gone";

/// The log line that ends the boot of a node that serves.
const FIRST_BOUND: &str = "first VIP bound";

fn add_stranger(story: &Story) {
    let vip = story.lab.boot().vips[0];
    let stranger = story.lab.add_host("squatter", kodo_qemu::Lab::stranger_mac(1), &[vip]);
    stranger.expect("a stranger");
}

/// Fails if a node that should take over has answered for the VIP since a mark, or does not serve
/// once the stranger has left.
fn outwaits_the_stranger(story: Story, node: &str, since: Mark) {
    // Long enough for a second search.
    story.watch(Duration::from_secs(5));
    let mut beside = story.lab.wire().tenures(story.vip());
    beside.retain(|own| *own.node == *node && own.until > since.at);
    assert_eq!(beside, [], "it answered beside the stranger");
    let gone = story.now();
    story.cut(&["lan-squatter"]);
    story.served_by(node, SOON);
    println!("served {:?} after the stranger left", story.now().at - gone.at);
    story.measured();
}

/// A machine outside the cluster appears while a node stands by. That node has handed the VIP over,
/// and still has it bound for old connections.
#[test]
#[ignore = "long"]
fn a_stranger_while_a_node_stands_by() {
    let story =
        Story::begin(&[("kind = \"builtin\"", "kind = \"builtin\"\nmode = \"everywhere\"")]);
    let (standby, holder) = story.roles(SOON);
    story.moves(GROUP, &standby, &holder, SOON);
    let before = story.now();
    add_stranger(&story);
    story.says(&standby, UNBOUND, before, SOON);
    let known = story.now();
    story.lab.power_off(&holder).expect("power");
    story.says(&standby, "is dead", known, SOON);
    outwaits_the_stranger(story, &standby, known);
}
