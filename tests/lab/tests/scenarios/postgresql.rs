//! PostgreSQL with its own streaming replication. It is overloaded, or the primary's node loses its
//! power.
//!
//! Concerns: `recipes/postgresql/` `engine/promote`

use kodo_tests_lab::{POSTGRESQL, Story, named};

use crate::sql::{self, Client, SLOW};

/// The group of the primary and the VIP.
const PRIMARY: &str = "primary";
/// The lowest promotion score of an instance that has every acknowledged commit.
const CONFIRMED: i64 = 200;

#[test]
#[ignore = "long"]
fn postgresql_loses_no_acknowledged_record() {
    let (story, mut client) = sql::start(POSTGRESQL);
    let active = confirmed(&story, "node1", 2);
    let heir = story.other(&active);
    client.has_lost_nothing(&story, "start");
    story.power_loss(&active, &heir, SLOW);
    client.has_lost_nothing(&story, "power loss");

    story.simulate(&format!("--join {active}"));
    story.lab.power_on(&active).expect("power on");
    assert_eq!(confirmed(&story, &heir, 2), heir, "the old primary returns as the standby");
    client.has_lost_nothing(&story, "return");
    story.end();
}

/// A restart of either instance would drop its data. The two nodes have a quorum without the voter.
#[test]
#[ignore = "long"]
fn postgresql_survives_too_many_clients() {
    let story = sql::dark(POSTGRESQL);
    let nodes = ["node1", "node2"];
    nodes.iter().for_each(|node| story.lab.power_on(node).expect("power"));
    let mut client = Client::start(&story);
    let active = confirmed(&story, "node1", 2);
    client.has_lost_nothing(&story, "start");
    let before = story.now();
    client.server.overload(&story);
    client.has_lost_nothing(&story, "200 clients");
    assert!(nodes.iter().all(|node| !story.said(node, "is restarted in place", before)));
    assert_eq!(confirmed(&story, &active, 2), active);
    story.end();
}

/// Waits until so many instances have every acknowledged commit. Returns the node of the primary.
fn confirmed(story: &Story, asked: &str, instances: usize) -> String {
    story.status(asked, "a confirmed standby", SLOW, |status| {
        let primary = named(&status["groups"], PRIMARY)?;
        let scores = primary["promotion"].as_array()?.iter();
        let confirmed = scores.filter(|one| one["score"].as_i64() >= Some(CONFIRMED));
        let holder = primary["holder"].as_str()?;
        (confirmed.count() == instances).then(|| holder.to_owned())
    })
}
