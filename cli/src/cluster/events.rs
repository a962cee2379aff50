//! Fetches the events of all nodes, and merges them.

use std::collections::HashMap;

use kodo_api::{self as api, Event};

use crate::cluster::client::{Client, RequestError};
use crate::cluster::each::{ask_all, split_answers};

/// The events that any of the nodes has; `None` if they all run a release without events.
pub(crate) fn events(nodes: &[Client], query: &str) -> Result<Option<Vec<Event>>, RequestError> {
    let path = format!("{}{query}", api::EVENTS);
    let (all, _) = split_answers(ask_all(nodes, |node| node.get_optional::<api::Events>(&path)))?;
    Ok(all.into_iter().flatten().map(|page| page.events).reduce(merge))
}

/// Adds events that another node dated by its own clock. An event that both have gives the
/// difference of the clocks.
fn merge(mut known: Vec<Event>, other: Vec<Event>) -> Vec<Event> {
    let id = |event: &Event| (event.node.clone(), event.boot.clone(), event.seq);
    let times: HashMap<_, _> = known.iter().map(|event| (id(event), event.time_ms)).collect();
    let shared =
        other.iter().rev().find_map(|event| Some((*times.get(&id(event))?, event.time_ms)));
    let (our_time, their_time) = shared.unwrap_or_default();
    let new = other.into_iter().filter(|event| !times.contains_key(&id(event)));
    known.extend(new.map(|event| Event {
        time_ms: (event.time_ms + our_time).saturating_sub(their_time),
        ..event
    }));
    known.sort_by_key(|event| event.time_ms);
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(node: &str, seq: u64, time_ms: u64) -> Event {
        let fields = serde_json::json!({"node": node, "boot": "1", "seq": seq, "time_ms": time_ms,
            "level": "info", "kind": "other", "subject": "", "peer": "", "text": ""});
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn merges_by_the_first_nodes_clock() {
        let here = vec![event("a", 0, 1_000), event("b", 0, 2_000), event("a", 1, 5_000)];
        let an_hour_ahead = vec![event("b", 0, 3_602_000), event("b", 1, 3_603_000)];
        let all = merge(here, an_hour_ahead).into_iter().map(|event| (event.node, event.time_ms));
        let want = [("a", 1_000), ("b", 2_000), ("b", 3_000), ("a", 5_000)];
        assert_eq!(all.collect::<Vec<_>>(), want.map(|(node, time)| (node.to_owned(), time)));
    }
}
