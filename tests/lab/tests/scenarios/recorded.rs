//! What the commands of earlier releases have sent, to today's nodes.
//!
//! Concerns: `api/src/wire` `admin/src/routes` `tests/released`

use std::time::Duration;

use kodo_tests_lab::{Cluster, Story, send};
use kodo_tests_released::{CLUSTER, Exchange};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long"]
fn requests_of_earlier_commands_get_answers_with_the_same_fields() {
    for release in kodo_tests_released::all() {
        let story = Story::of(Cluster::from_text(CLUSTER.to_owned()));
        for command in release.commands {
            println!("{}: kodo {}", release.commit, command.words);
            command.exchanges.iter().for_each(|exchange| repeat(&story, exchange));
            if !command.words.starts_with("standby") {
                story.settled();
            }
        }
        story.served_by("node2", SOON);
        story.says("node2", "migration_threshold", story.began(), SOON);
        story.measured();
    }
}

fn repeat(story: &Story, exchange: &Exchange) {
    // An older node may lack a route that a newer command tries.
    if exchange.status != 200 {
        return;
    }
    let port = story.admin(&exchange.node).address().port();
    let answer = story.waits(&exchange.head, SOON, |_| {
        send(port, &exchange.head, &exchange.body.to_vec()).filter(|(status, _)| *status == 200)
    });
    let [old, new] = [&exchange.answer, &answer.1].map(|text| serde_json::from_str(text).ok());
    if let Some(old) = old {
        has_fields(&new.expect("JSON"), &old, exchange.route().1);
    }
}

/// Each field of `old` must be in `new`, with the same type.
fn has_fields(new: &Value, old: &Value, place: &str) {
    match (new, old) {
        (Value::Null, _) | (_, Value::Null) => {}
        (Value::Object(new), Value::Object(old)) => {
            // A status has this field only while a service is busy, as one was in a recording.
            for (key, old) in old.iter().filter(|(key, _)| *key != "busy") {
                let place = format!("{place}.{key}");
                has_fields(new.get(key).unwrap_or_else(|| panic!("{place} is gone")), old, &place);
            }
        }
        (Value::Array(new), Value::Array(old)) => {
            if let (Some(new), Some(old)) = (new.first(), old.first()) {
                has_fields(new, old, place);
            }
        }
        _ => assert_eq!(std::mem::discriminant(new), std::mem::discriminant(old), "{place}"),
    }
}
