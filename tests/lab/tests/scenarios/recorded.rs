//! What the commands of earlier releases have sent, to today's nodes.
//!
//! Concerns: `api/src/wire` `admin/src/routes` `tests/released`

use std::time::Duration;

use kodo_api::{Overview, Status};
use kodo_tests_lab::{Cluster, Scenario, send};
use kodo_tests_released::{CLUSTER, Exchange, Release};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const SOON: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long"]
fn requests_of_earlier_commands_get_answers_with_the_same_fields() {
    for release in kodo_tests_released::all() {
        let scenario = Scenario::start(Cluster::from_text(CLUSTER.to_owned()));
        for command in &release.commands {
            println!("{}: kodo {}", release.commit, command.words);
            command.exchanges.iter().for_each(|exchange| replay_exchange(&scenario, exchange));
            if !command.words.starts_with("standby") {
                scenario.wait_settled();
            }
        }
        scenario.wait_served_by("node2", SOON);
        let activated = format!("activated cluster file {}", applied_hash(&release));
        scenario.wait_log("node2", &activated, scenario.start_mark(), SOON);
        scenario.end_unchecked();
    }
}

fn applied_hash(release: &Release) -> String {
    let mut exchanges = release.commands.iter().flat_map(|command| &command.exchanges);
    let upload =
        exchanges.find(|exchange| exchange.route() == ("POST", "/v1/file")).expect("an upload");
    let answer: Value = serde_json::from_str(&upload.answer).expect("JSON");
    answer["hash"].as_str().expect("a hash").to_owned()
}

/// Sends a recorded request again. The answer must have the fields of the recorded one.
fn replay_exchange(scenario: &Scenario, exchange: &Exchange) {
    // An older node may lack a route that a newer command tries.
    if exchange.status != 200 {
        return;
    }
    let port = scenario.admin(&exchange.node).address().port();
    let answer = scenario.wait_for(&exchange.head, SOON, |_| {
        send(port, &exchange.head, &exchange.body.to_vec()).filter(|(status, _)| *status == 200)
    });
    let Ok(old) = serde_json::from_str(&exchange.answer) else { return };
    let path = exchange.route().1;
    let new = match path {
        kodo_api::STATUS => in_recorded_state::<Status>(&answer.1, &exchange.answer),
        kodo_api::OVERVIEW => in_recorded_state::<Overview>(&answer.1, &exchange.answer),
        _ => serde_json::from_str(&answer.1).expect("JSON"),
    };
    assert_has_fields(&new, &old, path);
}

/// Some fields of a status exist only in some states, and the recorded one cannot be repeated.
/// So this gives what the type of today's answer makes of the recorded state.
fn in_recorded_state<T: DeserializeOwned + Serialize>(today: &str, recorded: &str) -> Value {
    serde_json::from_str::<T>(today).expect("today's answer");
    let recorded: T = serde_json::from_str(recorded).expect("the recorded answer");
    serde_json::to_value(recorded).expect("JSON")
}

/// Each field of `old` must be in `new`, with the same type.
fn assert_has_fields(new: &Value, old: &Value, place: &str) {
    match (new, old) {
        (Value::Null, _) | (_, Value::Null) => {}
        (Value::Object(new), Value::Object(old)) => {
            for (key, old) in old {
                let place = format!("{place}.{key}");
                assert_has_fields(
                    new.get(key).unwrap_or_else(|| panic!("{place} is gone")),
                    old,
                    &place,
                );
            }
        }
        (Value::Array(new), Value::Array(old)) => {
            if let (Some(new), Some(old)) = (new.first(), old.first()) {
                assert_has_fields(new, old, place);
            }
        }
        _ => assert_eq!(std::mem::discriminant(new), std::mem::discriminant(old), "{place}"),
    }
}
