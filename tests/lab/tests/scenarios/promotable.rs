//! A promotable service: three nodes have an instance each, and one instance is promoted.
//!
//! The tests determine an instance's role by requests, through the VIP and at each node's own
//! address.
//!
//! Concerns: `engine/promote` `resource/src/role`

use std::time::Duration;

use kodo_tests_lab::{PROMOTABLE, Story, get, named};

/// Time for the consequences of a fault, with a guarded group's wait for the watchdog.
const SOON: Duration = Duration::from_secs(30);
/// Timeout of a request.
const ANSWER: Duration = Duration::from_secs(5);
/// The group with the promoted role.
const PRIMARY: &str = "primary";
/// The clone whose instance is promoted.
const CLONE: &str = "db";

#[test]
#[ignore = "long"]
fn promotable() {
    let story = Story::of(PROMOTABLE);
    let active = story.serving(SOON);
    is_promoted(&story, &active);
    fit(&story, &active, 3);

    // An operator moves the role. The instances stay where they are.
    let heir = story.other(&active);
    let before = story.now();
    let outage = story.moves(PRIMARY, &active, &heir, SOON);
    println!("promotable, moved: outage {outage:?}");
    is_promoted(&story, &heir);
    story.settled();
    assert!(!story.said(&active, "service db exited", before));

    // The promoted instance fails. Another one is promoted, and the restarted one is not.
    let active = heir;
    let before = story.now();
    let heir = story.other(&active);
    story.simulate(&format!("--crash {CLONE}={active}"));
    story.drill(&active, "service-kill");
    story.served_by(&heir, SOON);
    is_promoted(&story, &heir);
    println!("promotable, crashed: outage {:?}", story.outage(before));
    story.settled();
    is_promoted(&story, &heir);

    // The node of the promoted instance loses its power.
    let active = heir;
    let heir = story.other(&active);
    let outage = story.power_loss(&active, &heir, SOON);
    println!("promotable, power loss: outage {outage:?}");
    assert_eq!(role(&story, &heir).as_deref(), Some("promoted"));
    fit(&story, &heir, 2);
    story.power_back(&active);
    is_promoted(&story, &heir);
    story.end();
}

/// Checks that only this node's instance is promoted, and that the VIP leads to it.
fn is_promoted(story: &Story, node: &str) {
    assert_eq!(through_vip(story).as_deref(), Some("promoted"));
    for one in story.nodes() {
        let is_it = one == node;
        let expect = if is_it { "promoted" } else { "unpromoted" };
        let shown = |_: &_| role(story, &one).filter(|role| role == expect);
        let what = format!("{expect} {one}");
        story.waits(&what, SOON, shown);
    }
}

/// Waits until this many nodes have an instance that could be promoted, each with its own score.
fn fit(story: &Story, asked: &str, nodes: usize) {
    story.status(asked, "instances to promote", SOON, |status| {
        let primary = named(&status["groups"], PRIMARY)?;
        let fit = primary["promotion"].as_array()?;
        let all = fit.iter().all(|one| one["score"] == 5);
        (primary["promotes"] == "db" && fit.len() == nodes && all).then_some(())
    });
}

/// The role that the instance at a node's own address reports.
fn role(story: &Story, node: &str) -> Option<String> {
    ask(story.lab.own_port(node).expect("a node on the LAN"))
}

fn through_vip(story: &Story) -> Option<String> {
    ask(story.lab.client().port().expect("a VIP"))
}

fn ask(port: u16) -> Option<String> {
    get(port, "/kodo", ANSWER).lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("x-kodo-role").then(|| value.trim().to_owned())
    })
}
