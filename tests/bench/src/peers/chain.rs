//! One takeover from the fault to the first answer, as the wire, the client and the logs show it.

use std::time::Duration;

use kodo_qemu::{Event, Lab, Mark};
use kodo_tests_lab::GROUP;
use serde::Serialize;

use crate::figures::millis;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Takeover {
    /// The longest time without an answer.
    pub(super) outage_ms: u64,
    pub(super) failed_requests: usize,
    /// From the fault to the taker's first frame for the VIP.
    pub(super) announced_ms: u64,
    /// The end of that time, in which the taker started the group, by its own clock. Zero for
    /// keepalived, which does not tell.
    pub(super) start_ms: u64,
    /// From the fault to the taker's first page.
    pub(super) answered_ms: u64,
    /// The events since the fault, with the milliseconds after which the lab saw them.
    chain: Vec<(u64, String)>,
}

impl Takeover {
    /// Reads what happened since a fault, after which `taker` has served a page.
    pub(super) fn read(lab: &Lab, fault: Mark, taker: &str, outage: Duration) -> Takeover {
        let timeline = lab.timeline().since(fault.at);
        let entries = || timeline.entries().iter();
        let logged = |words: &str| {
            let words = format!("{GROUP}: {words}");
            entries().find_map(|entry| match &entry.event {
                Event::Log { node, uptime, text, .. } if **node == *taker => {
                    text.starts_with(&words).then_some(*uptime)
                }
                _ => None,
            })
        };
        let start = logged("starting").zip(logged("started in"));
        let tenures = lab.wire().tenures(lab.boot().vips[0].addr);
        let tenure = tenures.iter().find(|it| it.from >= fault.at && *it.node == *taker);
        let answer = entries().find(|entry| {
            matches!(&entry.event, Event::ClientAnswered { node: Some(node), .. } if **node == *taker)
        });
        let after = |at: Duration| millis(at - fault.at);
        Takeover {
            outage_ms: millis(outage),
            failed_requests: lab.client().failures(fault.at).len(),
            announced_ms: after(tenure.expect("the taker's frames").from),
            start_ms: start.map_or(0, |(from, to)| millis(to.saturating_sub(from))),
            answered_ms: after(answer.expect("the taker's page").at),
            chain: entries().map(|entry| (after(entry.at), entry.event.to_string())).collect(),
        }
    }
}
