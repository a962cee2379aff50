//! `kodo alert test`: each named node sends a test to every channel, and reports each result.

use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_api::{self as api, EventKind};

use super::printable;
use crate::access::Access;
use crate::client::{Client, Failure};
use crate::exit::Error;
use crate::terminal::{Progress, print};

/// Longer than one try of the slowest channel.
const PATIENCE: Duration = Duration::from_secs(40);
const LOOK: Duration = Duration::from_millis(300);

pub(crate) fn test(access: &Access) -> Result<(), Error> {
    // Any node may have to send the next alert, so one failure does not end the test.
    let results: Vec<_> = access.each()?.map(|(node, named)| test_one(&node, named)).collect();
    results.into_iter().collect()
}

fn test_one(node: &Client, named: &str) -> Result<(), Error> {
    let own = |after: u64| node.get::<api::Events>(&format!("{}?after={after}", api::EVENTS));
    let first = own(0).map_err(|failure| match failure {
        Failure::Unreachable(tried) => {
            let why: Vec<_> = tried.into_iter().map(|(_, why)| why).collect();
            Error::Unknown(format!("{named} was not tested: {}", why.join("; ")))
        }
        other => other.into(),
    });
    let next = first?.events.last().map_or(0, |event| event.seq + 1);
    let mut waiting: Vec<String> = node.post(api::ALERT_TEST, b"")?;
    if waiting.is_empty() {
        let why = "the cluster file has no [[mail]], [[webhook]], [[syslog]] or [[snmp.trap]]";
        return Err(Error::Refused(why.to_owned()));
    }
    let (begun, mut failed) = (Instant::now(), Vec::new());
    let mut progress = Progress::new();
    while !waiting.is_empty() && begun.elapsed() < PATIENCE {
        progress.say(&format!("{named}: waiting for {}", waiting.join(", ")), begun.elapsed());
        sleep(LOOK);
        let since =
            own(next)?.events.into_iter().skip_while(|event| event.kind != EventKind::AlertTest);
        for event in since
            .filter(|event| matches!(event.kind, EventKind::AlertSent | EventKind::AlertFailed))
        {
            let Some(at) = waiting.iter().position(|name| *name == event.subject) else { continue };
            let channel = waiting.remove(at);
            progress = Progress::new();
            print(&format!("{}: {channel}: {}\n", event.node, printable(&event.text)))?;
            failed.extend((event.kind == EventKind::AlertFailed).then_some(channel));
        }
    }
    match (failed.is_empty(), waiting.is_empty()) {
        (true, true) => Ok(()),
        (false, _) => Err(Error::Refused(format!("{named} cannot send to {}", failed.join(", ")))),
        (true, false) => Err(Error::Unknown(format!(
            "{named} reported no result for {}\n  try: kodo log --warnings",
            waiting.join(", ")
        ))),
    }
}
