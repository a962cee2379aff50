//! Notices when the host itself stalls, as a virtual machine does now and then.
//!
//! All nodes stall with it. With the times for real machines, their leases then expire, as
//! they must.

use std::ops::Range;
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use kodo_qemu::Mark;

use crate::Story;

const LOOK: Duration = Duration::from_millis(5);
/// What the profile `prompt` must survive.
const PAUSE: Duration = Duration::from_millis(100);
/// The time after a pause in which nodes report its effects.
const EFFECTS: Duration = Duration::from_millis(500);
/// More pauses than this excuse nothing, because too little of a scenario would be judged.
const MOST: usize = 20;

/// The pauses of the host, from now until this is dropped.
#[derive(Debug)]
pub struct Pauses {
    /// Each in the lab's time, or `None` for a look that saw no pause.
    looks: Receiver<Option<Range<Duration>>>,
    seen: Vec<Range<Duration>>,
}

impl Pauses {
    /// Begins to watch, at the priority of the lab.
    pub fn watch(story: &Story) -> Pauses {
        let (report, looks) = mpsc::channel();
        let origin = story.now().at;
        let began = Instant::now();
        thread::spawn(move || {
            let mut previous = origin;
            loop {
                sleep(LOOK);
                let now = origin + began.elapsed();
                let gap = std::mem::replace(&mut previous, now)..now;
                if report.send((now > gap.start + PAUSE).then_some(gap)).is_err() {
                    return;
                }
            }
        });
        Pauses { looks, seen: Vec::new() }
    }

    /// Asserts that a node has logged none of these texts since a mark, except right at a pause.
    pub fn assert_unsaid(&mut self, story: &Story, node: &str, texts: &[&str], since: Mark) {
        let lines = story.lab.console(node, since);
        self.seen.extend(self.looks.try_iter().flatten());
        let seen: Vec<_> =
            self.seen.iter().filter(|pause| pause.end + EFFECTS > since.at).collect();
        for (at, line) in lines {
            let is_explained = seen.len() <= MOST
                && seen.iter().any(|pause| (pause.start..pause.end + EFFECTS).contains(&at));
            let is_harm = texts.iter().any(|text| line.contains(text));
            assert!(!is_harm || is_explained, "{node}: {line}; the host paused at {seen:?}");
        }
    }
}
