//! A pair and its witness, a real `kodo witness` on a host on the LAN.

use std::time::Duration;

use kodo_qemu::EtherType;
use kodo_tests_lab::{Story, WITNESS};

const SOON: Duration = Duration::from_secs(20);

/// Waits until a node reports this answer of the witness.
fn hears(story: &Story, node: &str, word: &str) {
    let what = format!("the witness's word {word}");
    story.status(node, &what, SOON, |status| (status["witness"]["word"] == word).then_some(()));
}

/// Drops all heartbeats. All other traffic passes.
fn silence_heartbeats(story: &Story) {
    story.cut(&["crossover", "serial"]);
    for node in story.nodes() {
        let cable = format!("lan-{node}");
        story.fault(&cable, |faults| faults.filter = [EtherType::KODO].into());
    }
}

#[test]
#[ignore = "long"]
fn witness_all_heartbeats_cut() {
    let story = Story::of(WITNESS);
    let (holder, other) = story.roles(SOON);
    let since = story.now();
    silence_heartbeats(&story);
    hears(&story, &holder, "granted");
    hears(&story, &other, "taken");
    story.says("witness", &format!("votes for {holder}"), since, SOON);
    assert_eq!(story.serving(SOON), holder);
    // The holder's machine fails, and the witness's grant goes to the other node. To the holder,
    // that node was dead all the time.
    story.simulate(&format!("--join {other} --fail {holder}"));
    story.lab.power_off(&holder).expect("power");
    story.served_by(&other, SOON);
    hears(&story, &other, "granted");
    story.end();
}

#[test]
fn witness_power_loss_and_heal() {
    let story = Story::of(WITNESS);
    let (holder, other) = story.roles(SOON);
    story.power_loss(&holder, &other, SOON);
    hears(&story, &other, "granted");
    story.power_back(&holder);
    hears(&story, &other, "idle");
    story.end();
}

#[test]
#[ignore = "long"]
fn witness_restarts_and_is_lost() {
    let story = Story::of(WITNESS);
    let holder = story.serving(SOON);
    let since = story.now();
    story.lab.stop_witness();
    for node in story.nodes() {
        story.says(&node, "the witness does not answer", since, SOON);
    }
    assert_eq!(story.serving(SOON), holder);
    story.start_witness(WITNESS);
    for node in story.nodes() {
        story.says(&node, "the witness was restarted", since, SOON);
    }
    story.settled();
    // The loss of the witness's cable has no effect except in the log.
    story.cut(&["lan-witness"]);
    for node in story.nodes() {
        story.status(&node, "no answer", SOON, |status| {
            (status["witness"]["reachable"] == false).then_some(())
        });
    }
    story.heal(&["lan-witness"]);
    story.settled();
    assert!(story.outage(since) < Duration::from_secs(2));
    story.end();
}
