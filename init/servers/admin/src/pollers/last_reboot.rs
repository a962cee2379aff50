//! Logs why this node's previous boot ended, unless it was shut down.
//!
//! The evidence is in the events of all nodes. It arrives from the firmware, the watchdog, the
//! state partition and the other nodes, each in its own time.

use std::sync::Arc;
use std::time::Duration;

use kodo_api::{Event, EventKind};
use kodo_node::fact::{Level, LogClass};
use tokio::time::{Instant, sleep};

use crate::app::App;
use crate::clock::now_ms;
use crate::lock::lock;

const PAUSE: Duration = Duration::from_secs(5);
/// How long to wait for evidence before the cause is logged as unknown.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long to look for any sign of a previous boot.
const SEARCH: Duration = Duration::from_secs(120);
const UNKNOWN: &str =
    "the cause is unknown: a power loss, the reset button, the watchdog or a kernel panic";

#[derive(Debug, PartialEq, Eq)]
enum PreviousBoot {
    /// No previous boot is known.
    Nothing,
    /// The previous boot ended with a shutdown, or the cause of its end is logged already.
    Settled,
    /// The previous boot ended without a shutdown. Contains the cause, if that is known.
    Unplanned(Option<String>),
}

/// Waits for evidence of how the previous boot ended, and logs an unplanned reboot with its cause.
pub(crate) async fn explain(app: Arc<App>) {
    let began = Instant::now();
    while began.elapsed() < SEARCH {
        sleep(PAUSE).await;
        let finding = {
            let journal = lock(&app.journal);
            let mut events = journal.newest(usize::MAX);
            // Stored events are in the future if the clock has gone back.
            events.truncate(events.partition_point(|event| event.time_ms <= now_ms()));
            classify_previous_boot(&events, &journal.own().node, &journal.own().boot)
        };
        match finding {
            PreviousBoot::Settled if began.elapsed() >= TIMEOUT => return,
            PreviousBoot::Unplanned(cause) if cause.is_some() || began.elapsed() >= TIMEOUT => {
                let mut text = format!("unplanned reboot: {}", cause.as_deref().unwrap_or(UNKNOWN));
                text.truncate(text.floor_char_boundary(kodo_node::limits::LOG_TEXT));
                return app
                    .node
                    .note(LogClass::new(Level::Warn, EventKind::UnplannedReboot, ""), &text)
                    .await;
            }
            _ => {}
        }
    }
}

/// Determines how the boot of `node` before `boot` ended. `events` must be sorted by time.
fn classify_previous_boot(events: &[Event], node: &str, boot: &str) -> PreviousBoot {
    // If the boot's first event is gone, this process has restarted long after the boot.
    let Some(start) = events.iter().position(|event| event.boot == boot && event.seq == 0) else {
        return PreviousBoot::Nothing;
    };
    let concerns_node =
        |event: &&Event| event.peer == node || (event.node == node && event.peer.is_empty());
    let begins_boot = |event: &Event| {
        if event.node == node { event.seq == 0 } else { event.kind == EventKind::NodeUp }
    };
    // Evidence comes from the end of the previous boot, and from the present boot.
    let before = events[..start].iter().rev().filter(concerns_node);
    let has_run = before.clone().any(|event| {
        event.node == node || matches!(event.kind, EventKind::NodeUp | EventKind::NodeDead)
    });
    let ending = before.take_while(|event| !begins_boot(event));
    let mut evidence: Vec<_> = ending
        .filter(|event| {
            matches!(
                event.kind,
                EventKind::NodeLeft | EventKind::ResetAnnounced | EventKind::NodeFenced
            )
        })
        .collect();
    evidence.reverse();
    evidence.extend(
        events[start..]
            .iter()
            .filter(|event| event.boot == boot || event.peer == node)
            .filter(concerns_node),
    );
    // A boot that crashed early may have followed a graceful shutdown.
    let has_crashed = evidence
        .iter()
        .any(|event| matches!(event.kind, EventKind::WatchdogReset | EventKind::KernelPanic));
    let mut causes = Vec::new();
    for event in evidence {
        let cause = match event.kind {
            EventKind::NodeLeft | EventKind::CleanShutdown if !has_crashed => {
                return PreviousBoot::Settled;
            }
            EventKind::UnplannedReboot => return PreviousBoot::Settled,
            EventKind::NodeFenced if has_run => format!("{} fenced it", event.node),
            EventKind::ResetAnnounced | EventKind::WatchdogReset | EventKind::KernelPanic => {
                event.text.clone()
            }
            _ => continue,
        };
        if !causes.contains(&cause) {
            causes.push(cause);
        }
    }
    if !causes.is_empty() {
        PreviousBoot::Unplanned(Some(causes.join("; ")))
    } else if has_run {
        PreviousBoot::Unplanned(None)
    } else {
        PreviousBoot::Nothing
    }
}

#[cfg(test)]
mod tests {
    use kodo_api::EventKind::{
        CleanShutdown, KernelPanic, NodeDead, NodeFenced, NodeLeft, NodeUp, Other, ResetAnnounced,
    };

    use super::*;

    /// An event in a boot such as `a2`, the second one of node `a`. The events of `b` are about
    /// `a`.
    fn event(&(boot, kind): &(&str, EventKind)) -> Event {
        Event {
            node: boot[..1].into(),
            boot: boot.into(),
            seq: (kind != Other).into(),
            time_ms: 0,
            level: kodo_api::Level::Info,
            kind,
            subject: String::new(),
            peer: if boot == "b" { "a" } else { "" }.into(),
            duration_ms: None,
            text: format!("{kind:?}"),
        }
    }

    #[test]
    fn only_the_end_of_the_previous_boot_counts() {
        let boots = ("a2", Other);
        let known = |cause: &str| PreviousBoot::Unplanned(Some(cause.into()));
        for (events, expected) in [
            (&[boots, ("b", NodeUp)][..], PreviousBoot::Nothing),
            (&[("b", NodeFenced), boots], PreviousBoot::Nothing),
            (&[("b", NodeUp), ("b", NodeLeft), boots], PreviousBoot::Settled),
            (&[("b", NodeUp), boots, ("b", NodeLeft)], PreviousBoot::Settled),
            (&[("a1", Other), boots, ("a2", CleanShutdown)], PreviousBoot::Settled),
            (
                &[("a1", Other), ("a1", CleanShutdown), ("a1", KernelPanic), boots],
                PreviousBoot::Unplanned(None),
            ),
            (
                &[("b", NodeLeft), ("b", NodeUp), ("b", NodeDead), boots],
                PreviousBoot::Unplanned(None),
            ),
            (&[("b", ResetAnnounced), ("a1", Other), boots], PreviousBoot::Unplanned(None)),
            (&[("b", NodeLeft), boots, ("a2", KernelPanic)], known("KernelPanic")),
            (
                &[("b", NodeUp), ("b", ResetAnnounced), ("b", NodeFenced), boots],
                known("ResetAnnounced; b fenced it"),
            ),
        ] {
            assert_eq!(
                classify_previous_boot(&events.iter().map(event).collect::<Vec<_>>(), "a", "a2"),
                expected,
                "{events:?}"
            );
        }
    }
}
