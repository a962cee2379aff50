//! The commands that look at a running cluster: status, log, timeline, support, and the alert test.

pub(crate) mod alert;
pub(crate) mod log;
pub(crate) mod status;
pub(crate) mod support;
pub(crate) mod timeline;

use std::collections::HashMap;
use std::thread::scope;

use kodo_api::{self as api, Event};

use crate::client::{Client, Failure};

/// Calls `ask` for all nodes in parallel, so that their timeouts do not add up. The results are in
/// the order of `nodes`.
pub(crate) fn ask_all<T: Send>(
    nodes: &[Client],
    ask: impl Fn(&Client) -> Result<T, Failure> + Sync,
) -> Vec<Result<T, Failure>> {
    scope(|scope| {
        let asked: Vec<_> = nodes.iter().map(|node| scope.spawn(|| ask(node))).collect();
        let joined = asked.into_iter().map(std::thread::ScopedJoinHandle::join);
        joined
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Splits results into the answers, and one failure that lists the unreachable nodes, if any. Fails
/// on any other kind of failure, and if no node answered.
pub(crate) fn answers<T>(
    all: Vec<Result<T, Failure>>,
) -> Result<(Vec<T>, Option<Failure>), Failure> {
    let (mut good, mut silent) = (Vec::new(), Vec::new());
    for answer in all {
        match answer {
            Ok(answer) => good.push(answer),
            Err(Failure::Unreachable(tried)) => silent.extend(tried),
            Err(failure) => return Err(failure),
        }
    }
    match (good.is_empty(), silent.is_empty()) {
        (true, _) => Err(Failure::Unreachable(silent)),
        (_, true) => Ok((good, None)),
        (_, false) => Ok((good, Some(Failure::Unreachable(silent)))),
    }
}

/// The events that any of the nodes has; `None` if they all run a release without events.
fn events(nodes: &[Client], query: &str) -> Result<Option<Vec<Event>>, Failure> {
    let path = format!("{}{query}", api::EVENTS);
    let (all, _) = answers(ask_all(nodes, |node| node.get_if_there::<api::Events>(&path)))?;
    Ok(all.into_iter().flatten().map(|page| page.events).reduce(merge))
}

/// Adds events that another node dated by its own clock. An event that both have gives the
/// difference of the clocks.
fn merge(mut known: Vec<Event>, other: Vec<Event>) -> Vec<Event> {
    let id = |event: &Event| (event.node.clone(), event.boot.clone(), event.seq);
    let times: HashMap<_, _> = known.iter().map(|event| (id(event), event.time_ms)).collect();
    let shared =
        other.iter().rev().find_map(|event| Some((*times.get(&id(event))?, event.time_ms)));
    let (here, there) = shared.unwrap_or_default();
    let new = other.into_iter().filter(|event| !times.contains_key(&id(event)));
    known.extend(
        new.map(|event| Event { time_ms: (event.time_ms + here).saturating_sub(there), ..event }),
    );
    known.sort_by_key(|event| event.time_ms);
    known
}

/// Escapes control characters other than tabs, so that text from a node or a service cannot control
/// the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escape = |c: char| match c.is_control() && c != '\t' {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    text.chars().map(escape).collect()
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

    #[test]
    fn escapes_what_a_terminal_obeys() {
        assert_eq!(printable("a\x1b[2J\r\u{9b}\té"), "a\\u{1b}[2J\\r\\u{9b}\té");
    }
}
