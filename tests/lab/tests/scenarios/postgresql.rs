//! PostgreSQL with its own streaming replication. It is overloaded, or the primary's node loses its
//! power.
//!
//! Concerns: `recipes/postgresql/` `engine/promote`

use kodo_tests_lab::{POSTGRESQL, Scenario, find_named};

use crate::sql::{self, RecordWriter, SLOW};

/// The group of the primary and the VIP.
const PRIMARY: &str = "primary";
/// The lowest promotion score of an instance that has every acknowledged commit.
const CONFIRMED_SCORE: i64 = 200;

#[test]
#[ignore = "long"]
fn postgresql_loses_no_acknowledged_record() {
    let (scenario, mut client) = sql::start(POSTGRESQL);
    let active = wait_confirmed(&scenario, "node1", 2);
    let successor = scenario.other_node(&active);
    client.assert_nothing_lost(&scenario, "start");
    scenario.cut_power(&active, &successor, SLOW);
    client.assert_nothing_lost(&scenario, "power loss");

    scenario.simulate(&format!("--join {active}"));
    scenario.lab.power_on(&active).expect("power on");
    assert_eq!(
        wait_confirmed(&scenario, &successor, 2),
        successor,
        "the old primary returns as the standby"
    );
    client.assert_nothing_lost(&scenario, "return");
    scenario.end();
}

/// A restart of either instance would drop its data. The two nodes have a quorum without the voter.
#[test]
#[ignore = "long"]
fn postgresql_survives_too_many_clients() {
    let scenario = sql::powered_off(POSTGRESQL);
    let nodes = ["node1", "node2"];
    nodes.iter().for_each(|node| scenario.lab.power_on(node).expect("power"));
    let mut client = RecordWriter::start(&scenario);
    let active = wait_confirmed(&scenario, "node1", 2);
    client.assert_nothing_lost(&scenario, "start");
    let before = scenario.now();
    client.server.overload(&scenario);
    client.assert_nothing_lost(&scenario, "200 clients");
    assert!(nodes.iter().all(|node| !scenario.has_logged(node, "is restarted in place", before)));
    assert_eq!(wait_confirmed(&scenario, &active, 2), active);
    scenario.end();
}

/// Waits until so many instances have every acknowledged commit. Returns the node of the primary.
fn wait_confirmed(scenario: &Scenario, asked: &str, instances: usize) -> String {
    scenario.wait_status(asked, "a confirmed standby", SLOW, |status| {
        let primary = find_named(&status["groups"], PRIMARY)?;
        let scores = primary["promotion"].as_array()?.iter();
        let confirmed = scores.filter(|one| one["score"].as_i64() >= Some(CONFIRMED_SCORE));
        let holder = primary["holder"].as_str()?;
        (confirmed.count() == instances).then(|| holder.to_owned())
    })
}
