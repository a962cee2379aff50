//! A promotable service: three nodes have an instance each, and one instance is promoted.
//!
//! The tests determine an instance's role by requests, through the VIP and at each node's own
//! address.
//!
//! Concerns: `engine/promote` `resource/src/role`

use std::time::Duration;

use kodo_tests_lab::{PROMOTABLE, Scenario, find_named, get};

/// Time for the consequences of a fault, with a guarded group's wait for the watchdog.
const SOON: Duration = Duration::from_secs(30);
/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The group with the promoted role.
const PRIMARY: &str = "primary";
/// The clone whose instance is promoted.
const CLONE: &str = "db";

/// The promoted role moves by command, after a crash of its instance, and after a power loss.
#[test]
#[ignore = "long"]
fn promotable() {
    let scenario = Scenario::start(PROMOTABLE);
    let active = scenario.wait_active(SOON);
    assert_promoted(&scenario, &active);
    wait_promotable(&scenario, &active, 3);

    // An operator moves the role. The instances stay where they are.
    let successor = scenario.other_node(&active);
    let before = scenario.now();
    let outage = scenario.move_group(PRIMARY, &active, &successor, SOON);
    println!("promotable, moved: outage {outage:?}");
    assert_promoted(&scenario, &successor);
    scenario.wait_settled();
    assert!(!scenario.has_logged(&active, "service db exited", before));

    // The promoted instance fails. Another one is promoted, and the restarted one is not.
    let active = successor;
    let before = scenario.now();
    let successor = scenario.other_node(&active);
    scenario.simulate(&format!("--crash {CLONE}={active}"));
    scenario.drill(&active, "service-kill");
    scenario.wait_served_by(&successor, SOON);
    assert_promoted(&scenario, &successor);
    println!("promotable, crashed: outage {:?}", scenario.outage(before));
    scenario.wait_settled();
    assert_promoted(&scenario, &successor);

    // The node of the promoted instance loses its power.
    let active = successor;
    let successor = scenario.other_node(&active);
    let outage = scenario.cut_power(&active, &successor, SOON);
    println!("promotable, power loss: outage {outage:?}");
    assert_eq!(role(&scenario, &successor).as_deref(), Some("promoted"));
    wait_promotable(&scenario, &successor, 2);
    scenario.restore_power(&active);
    assert_promoted(&scenario, &successor);
    scenario.end();
}

/// Checks that only this node's instance is promoted, and that the VIP leads to it.
fn assert_promoted(scenario: &Scenario, node: &str) {
    assert_eq!(role_through_vip(scenario).as_deref(), Some("promoted"));
    for one in scenario.nodes() {
        let should_be_promoted = one == node;
        let expect = if should_be_promoted { "promoted" } else { "unpromoted" };
        let shown = |_: &_| role(scenario, &one).filter(|role| role == expect);
        let what = format!("{expect} {one}");
        scenario.wait_for(&what, SOON, shown);
    }
}

/// Waits until this many nodes have an instance that could be promoted, each with its own score.
fn wait_promotable(scenario: &Scenario, asked: &str, nodes: usize) {
    scenario.wait_status(asked, "instances to promote", SOON, |status| {
        let primary = find_named(&status["groups"], PRIMARY)?;
        let fit = primary["promotion"].as_array()?;
        let all = fit.iter().all(|one| one["score"] == 5);
        (primary["promotes"] == "db" && fit.len() == nodes && all).then_some(())
    });
}

/// The role that the instance at a node's own address reports.
fn role(scenario: &Scenario, node: &str) -> Option<String> {
    role_at_port(scenario.lab.own_port(node).expect("a node on the LAN"))
}

fn role_through_vip(scenario: &Scenario) -> Option<String> {
    role_at_port(scenario.lab.client().port().expect("a VIP"))
}

fn role_at_port(port: u16) -> Option<String> {
    get(port, "/kodo", REQUEST_TIMEOUT).lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("x-kodo-role").then(|| value.trim().to_owned())
    })
}
