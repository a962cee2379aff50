//! Notices when the host itself stalls, as a virtual machine does now and then.
//!
//! All nodes stall with it. With the times for real machines, their leases then expire, as
//! they must.

use std::ops::Range;
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use kodo_qemu::JournalMark;

use crate::Scenario;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// What the profile `prompt` must survive.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The time after a pause in which nodes report its effects.
const EFFECTS: Duration = Duration::from_millis(500);
/// More pauses than this excuse nothing, because too little of a scenario would be judged.
const MAX_PAUSES: usize = 20;

/// The pauses of the host, from now until this is dropped.
#[derive(Debug)]
pub struct HostPauses {
    /// Each in the lab's time, or `None` for a look that saw no pause.
    samples: Receiver<Option<Range<Duration>>>,
    seen: Vec<Range<Duration>>,
}

impl HostPauses {
    /// Begins to watch, at the priority of the lab.
    pub fn watch(scenario: &Scenario) -> HostPauses {
        let (report, samples) = mpsc::channel();
        let origin = scenario.now().at;
        let began = Instant::now();
        thread::spawn(move || {
            let mut previous = origin;
            loop {
                sleep(POLL_INTERVAL);
                let now = origin + began.elapsed();
                let gap = std::mem::replace(&mut previous, now)..now;
                if report.send((now > gap.start + MIN_PAUSE).then_some(gap)).is_err() {
                    return;
                }
            }
        });
        HostPauses { samples, seen: Vec::new() }
    }

    /// Asserts that a node has logged none of these texts since a mark, except right at a pause.
    pub fn assert_not_logged(
        &mut self,
        scenario: &Scenario,
        node: &str,
        texts: &[&str],
        since: JournalMark,
    ) {
        let lines = scenario.lab.console(node, since);
        self.seen.extend(self.samples.try_iter().flatten());
        let seen: Vec<_> =
            self.seen.iter().filter(|pause| pause.end + EFFECTS > since.at).collect();
        for (at, line) in lines {
            let is_explained = seen.len() <= MAX_PAUSES
                && seen.iter().any(|pause| (pause.start..pause.end + EFFECTS).contains(&at));
            let is_unwanted = texts.iter().any(|text| line.contains(text));
            assert!(!is_unwanted || is_explained, "{node}: {line}; the host paused at {seen:?}");
        }
    }
}
