//! Frames that must change nothing: forged ones, replayed ones, and noise. Also a VIP for which a
//! machine outside the cluster answers. The simulator has more variants of each.
//!
//! Concerns: `netstack/src` `engine/src/codec`

use std::time::Duration;

use kodo_qemu::{Direction, EtherType, JournalMark};
use kodo_tests_lab::{GROUP, Scenario};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(15);
const BOOT: Duration = Duration::from_secs(90);

/// The value of a node's counter.
pub(crate) fn counter(scenario: &Scenario, node: &str, name: &str) -> u64 {
    scenario.wait_status(node, name, SOON, |status| status["counters"][name].as_u64())
}

/// Waits until the sum of these counters of a node has grown by at least `by`.
pub(crate) fn wait_counters(
    scenario: &Scenario,
    node: &str,
    names: &[&str],
    before: u64,
    by: usize,
) {
    let by = u64::try_from(by).expect("a small number");
    let what = format!("{names:?} grown by {by} from {before}");
    scenario.wait_status(node, &what, SOON, |status| {
        let counters = names.iter().map(|name| status["counters"][name].as_u64());
        (counters.sum::<Option<u64>>()? >= before + by).then_some(())
    });
}

/// The state that must not change: the view, its incarnations, the holder and its epoch.
fn cluster_state(scenario: &Scenario, node: &str) -> Value {
    scenario.wait_status(node, "its state", SOON, |status| {
        let nodes = status["nodes"].as_array()?.iter();
        let boots: Vec<_> = nodes.map(|node| &node["boot"]).collect();
        let groups = status["groups"].as_array()?.iter();
        let groups: Vec<_> = groups.map(|one| [&one["holder"], &one["epoch"]]).collect();
        Some(serde_json::json!([status["view"], boots, groups]))
    })
}

/// The heartbeats on a cable since a mark, as sender and complete frame.
pub(crate) fn heartbeats(
    scenario: &Scenario,
    cable: &str,
    since: JournalMark,
) -> Vec<(String, Vec<u8>)> {
    let frames = scenario.lab.wire().frames(cable, since.at);
    frames
        .into_iter()
        .filter(|frame| EtherType::of(&frame.data) == Some(EtherType::KODO))
        .map(|frame| (frame.from.to_string(), frame.data.to_vec()))
        .collect()
}

#[test]
#[ignore = "long"]
fn bad_frames_are_counted_and_change_nothing() {
    let scenario = Scenario::start_pair(&[]);
    let active = scenario.wait_active(SOON);
    for attempt in [inject_replayed_frames, inject_forged_frames, inject_serial_noise] {
        attempt(&scenario);
        scenario.wait_settled();
        assert_eq!(scenario.wait_active(SOON), active);
    }
    scenario.end();
}

/// Injects damaged heartbeats and noise. Each node must count them, and change nothing.
fn inject_forged_frames(scenario: &Scenario) {
    let recorded = heartbeats(scenario, "crossover", scenario.start_mark());
    for node in scenario.nodes() {
        let sender = scenario.other_node(&node);
        let unchanged = cluster_state(scenario, &node);
        let names = ["forged", "malformed", "replayed"];
        let before = names.iter().map(|name| counter(scenario, &node, name)).sum();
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
                let injected = scenario.lab.inject("crossover", &sender, &frame);
                injected.expect("a cable");
                sent += 1;
            }
        }
        wait_counters(scenario, &node, &names, before, sent);
        assert_eq!(cluster_state(scenario, &node), unchanged);
    }
}

/// Injects recorded heartbeats. Each node must count them, and change nothing.
fn inject_replayed_frames(scenario: &Scenario) {
    let names = ["replayed", "stale", "twin"];
    let recorded = heartbeats(scenario, "crossover", scenario.start_mark());
    let recorded = &recorded[recorded.len().saturating_sub(200)..];
    for node in scenario.nodes() {
        let unchanged = cluster_state(scenario, &node);
        let before = names.iter().map(|name| counter(scenario, &node, name)).sum();
        let mut sent = 0;
        for (from, frame) in recorded.iter().filter(|(from, _)| *from != node) {
            scenario.lab.inject("crossover", from, frame).expect("a cable");
            sent += 1;
        }
        wait_counters(scenario, &node, &names, before, sent);
        assert_eq!(cluster_state(scenario, &node), unchanged, "at {node}");
    }
}

fn inject_serial_noise(scenario: &Scenario) {
    let before = scenario.now();
    for node in scenario.nodes() {
        let noise = counter(scenario, &node, "noise");
        let towards = Direction::To(node.clone());
        let harmed = scenario.lab.fault("serial", &towards, |faults| faults.noise = 2000);
        harmed.expect("a line");
        wait_counters(scenario, &node, &["noise"], noise, 2000);
        scenario.heal(&["serial"]);
        scenario.wait_path_state(&node, "serial", "up", SOON);
    }
    assert!(scenario.lab.client().failures(before.at).is_empty());
}

/// A machine outside the cluster already answers for the VIP. No node binds the VIP until that
/// machine has gone. After that no node is barred, and the conflict is reported if that machine
/// returns.
#[test]
#[ignore = "long"]
fn duplicate_address() {
    let scenario = Scenario::powered_off_pair(&[]);
    let vip = scenario.lab.boot().vips[0];
    let mac = kodo_qemu::Lab::foreign_host_mac(1);
    add_foreign_host(&scenario);
    let before = scenario.now();
    scenario.lab.power_on_all().expect("power");
    let node = scenario.nodes()[0].clone();
    scenario.wait_log(&node, "answers for it", before, BOOT);
    scenario.wait_event("a start that is given up", before, BOOT, |event| {
        let line = scenario.nodes().iter().find_map(|node| event.console_line(node))?;
        line.contains(&format!("{GROUP}: stopped")).then_some(())
    });
    let answers = scenario.lab.wire().vip_answers(vip.addr);
    assert!(answers.iter().all(|seen| seen.mac == mac), "not bound");
    scenario.cut(&["lan-squatter"]);
    // The cluster is still cold, so there is no state from which to simulate.
    let (first, second) = scenario.wait_roles(BOOT);
    scenario.wait_log(&first, FIRST_BOUND, before, SOON);
    let log = scenario.lab.console(&first, before);
    let last = |text: &str| log.iter().rposition(|(_, line)| line.contains(text));
    let early = last(FIRST_BOUND) < last(&format!("{GROUP}: starting"));
    assert!(
        !early && !scenario.has_logged(&second, FIRST_BOUND, before),
        "a removal counted as binding"
    );
    let wait_conflict = |node: &str, wanted: bool| {
        scenario.wait_status(node, "the report of the address conflict", BOOT, |status| {
            let concerns = status["concerns"].as_array()?;
            let mut concerns = concerns.iter().filter_map(Value::as_str);
            let is_reported =
                concerns.any(|concern| concern.contains(&format!("another host, {mac}")));
            (is_reported == wanted).then_some(())
        });
    };
    wait_conflict(&first, false);
    scenario.heal(&["lan-squatter"]);
    wait_conflict(&first, true);
    scenario.cut(&["lan-squatter"]);
    wait_conflict(&first, false);
    scenario.wait_settled();
    scenario.cut_power(&first, &second, SOON);
    scenario.end();
}

/// The log line of a node that knows of a machine outside the cluster with the VIP.
const UNBOUND: &str = "is not bound here until that machine is gone";

/// The log line that ends the boot of a node that serves.
const FIRST_BOUND: &str = "first VIP bound";

fn add_foreign_host(scenario: &Scenario) {
    let vip = scenario.lab.boot().vips[0];
    let stranger = scenario.lab.add_host("squatter", kodo_qemu::Lab::foreign_host_mac(1), &[vip]);
    stranger.expect("a stranger");
}

/// Fails if a node that should take over has answered for the VIP since a mark, or does not serve
/// once the stranger has left.
fn assert_waits_for_foreign_host(scenario: Scenario, node: &str, since: JournalMark) {
    // Long enough for a second search.
    scenario.run_for(Duration::from_secs(5));
    let mut beside = scenario.lab.wire().tenures(scenario.vip());
    beside.retain(|own| *own.node == *node && own.until > since.at);
    assert_eq!(beside, [], "it answered beside the stranger");
    let gone = scenario.now();
    scenario.cut(&["lan-squatter"]);
    scenario.wait_served_by(node, SOON);
    println!("served {:?} after the stranger left", scenario.now().at - gone.at);
    scenario.end_unchecked();
}

/// A machine outside the cluster appears while a node stands by. That node has handed the VIP over,
/// and still has it bound for old connections.
#[test]
#[ignore = "long"]
fn a_stranger_while_a_node_stands_by() {
    let scenario = Scenario::start_pair(&[(
        "kind = \"builtin\"",
        "kind = \"builtin\"\nmode = \"everywhere\"",
    )]);
    let (standby, holder) = scenario.wait_roles(SOON);
    scenario.move_group(GROUP, &standby, &holder, SOON);
    let before = scenario.now();
    add_foreign_host(&scenario);
    scenario.wait_log(&standby, UNBOUND, before, SOON);
    let known = scenario.now();
    scenario.lab.power_off(&holder).expect("power");
    scenario.wait_log(&standby, "is dead", known, SOON);
    assert_waits_for_foreign_host(scenario, &standby, known);
}
