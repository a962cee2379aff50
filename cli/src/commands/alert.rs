//! `kodo alert test`: each named node sends a test to every channel, and reports each result.

use std::time::Duration;

use kodo_api::{self as api, EventKind};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::{Client, RequestError};
use crate::error::Error;
use crate::output::terminal::print;
use crate::output::text::printable;
use crate::wait;

/// Longer than one try of the slowest channel.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Commands of `kodo alert`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Alert {
    /// Make each node send a test to every channel, and show each result.
    Test,
}

pub(crate) fn test(access: &NodeAccess) -> Result<(), Error> {
    // Any node may have to send the next alert, so one failure does not end the test.
    let results: Vec<_> =
        access.client_for_each_node()?.map(|(node, label)| test_node(&node, label)).collect();
    results.into_iter().collect()
}

/// Makes one node send a test alert, and waits until its events show a result for each channel.
fn test_node(node: &Client, label: &str) -> Result<(), Error> {
    let events_after =
        |after: u64| node.get::<api::Events>(&format!("{}?after={after}", api::EVENTS));
    let first = events_after(0).map_err(|failure| match failure {
        RequestError::Unreachable(tried) => {
            let why: Vec<_> = tried.into_iter().map(|(_, why)| why).collect();
            Error::unknown(format!("{label} was not tested: {}", why.join("; ")))
        }
        other => other.into(),
    });
    let next = first?.events.last().map_or(0, |event| event.seq + 1);
    let mut pending_channels: Vec<String> = node.post(api::ALERT_TEST, b"")?;
    if pending_channels.is_empty() {
        let why = "the cluster file has no [[mail]], [[webhook]], [[syslog]] or [[snmp.trap]]";
        return Err(Error::refused(why));
    }
    let mut results = Vec::new();
    let polled = wait::until(TIMEOUT, || {
        let since = match events_after(next) {
            Ok(page) => {
                page.events.into_iter().skip_while(|event| event.kind != EventKind::AlertTest)
            }
            Err(failure) => return Ok(Err(failure)),
        };
        for event in since
            .filter(|event| matches!(event.kind, EventKind::AlertSent | EventKind::AlertFailed))
        {
            if let Some(at) = pending_channels.iter().position(|name| *name == event.subject) {
                pending_channels.remove(at);
                results.push(event);
            }
        }
        if pending_channels.is_empty() {
            Ok(Ok(()))
        } else {
            Err(format!("{label}: waiting for {}", pending_channels.join(", ")))
        }
    });
    let mut failed = Vec::new();
    for event in results {
        print(&format!("{}: {}: {}\n", event.node, event.subject, printable(&event.text)))?;
        if event.kind == EventKind::AlertFailed {
            failed.push(event.subject);
        }
    }
    polled.unwrap_or(Ok(()))?;
    match (failed.is_empty(), pending_channels.is_empty()) {
        (true, true) => Ok(()),
        (false, _) => Err(Error::refused(format!("{label} cannot send to {}", failed.join(", ")))),
        (true, false) => Err(Error::unknown(format!(
            "{label} reported no result for {}",
            pending_channels.join(", ")
        ))
        .hint("kodo log --warnings")),
    }
}
