//! Watches healthy pairs for false alarms, to find out how short timeouts can be. One timing
//! profile runs at a time, the fastest first: side by side they would fill a small host.

use std::fmt;
use std::time::{Duration, Instant};

use kodo_qemu::{Event, Level, Mark, Options};
use kodo_tests_lab::{PAIR, Story, Variant};
use serde::Serialize;

use crate::Report;
use crate::load::under_load;
use crate::peers::NO_SERIAL;

const SOON: Duration = Duration::from_secs(120);
const MEMORY_MB: u32 = 128;
/// The client only shows which node serves.
const ASKS: Duration = Duration::from_millis(500);
/// Interval at which the logs are read.
const LOOK: Duration = Duration::from_secs(10);

/// The name of each profile, and its settings in the cluster file.
const PROFILES: &[(&str, Variant)] = &[
    (
        "prompt-halved",
        &[
            (LAB, "profile = \"prompt\""),
            ("# [timing]\n", "[timing]\nkeepalive = \"50ms\"\ndeadtime = \"115ms\"\n"),
            NO_SERIAL[0],
            NO_SERIAL[1],
        ],
    ),
    ("fast", &[(LAB, "profile = \"fast\""), NO_SERIAL[0], NO_SERIAL[1]]),
    ("prompt", &[(LAB, "profile = \"prompt\""), NO_SERIAL[0], NO_SERIAL[1]]),
    ("default", &[(LAB, "profile = \"default\""), NO_SERIAL[0], NO_SERIAL[1]]),
];
const LAB: &str = "profile = \"lab\"";

/// The extent of the measurement.
#[derive(Clone, Copy, Debug)]
pub struct Watch<'a> {
    /// The fastest profile to try.
    pub from: &'a str,
    /// Pairs side by side.
    pub pairs: usize,
    /// The length of each watch.
    pub minutes: u64,
    /// One watch beside each of these numbers of busy processors.
    pub loads: &'a [usize],
}

impl Watch<'_> {
    /// The names of the profiles, the fastest first.
    pub fn profiles() -> impl Iterator<Item = &'static str> {
        PROFILES.iter().map(|(name, _)| *name)
    }
}

/// One profile during one watch.
#[derive(Debug, Serialize)]
struct Line {
    profile: &'static str,
    /// Processors of the host that the bench kept busy.
    load: usize,
    /// The first alert or move, and the seconds after which it was seen.
    alarm: Option<(u64, String)>,
}

#[derive(Debug, Serialize)]
struct QuietReport {
    minutes: u64,
    lines: Vec<Line>,
}

/// Tries one profile after the other, until one raises no alarm in any watch.
pub fn run(plan: Watch<'_>, mut report: impl FnMut(&str)) -> impl Report {
    let Watch { from, pairs, minutes, loads } = plan;
    let mut lines = Vec::new();
    for &(profile, words) in PROFILES.iter().skip_while(|(name, _)| *name != from) {
        report(&format!("{profile}: boot"));
        let stories: Vec<Story> = (0..pairs.max(1)).map(|_| boot(words)).collect();
        let quiet = loads.iter().all(|&load| {
            report(&format!("{profile}: {minutes} min beside {load} busy processor(s)"));
            let alarm = under_load(load, || watch(&stories, 60 * minutes));
            if let Some((seconds, text)) = &alarm {
                report(&format!("{profile}, after {seconds} s: {text}"));
            }
            let quiet = alarm.is_none();
            lines.push(Line { profile, load, alarm });
            quiet
        });
        stories.into_iter().for_each(Story::measured);
        if quiet {
            break;
        }
    }
    QuietReport { minutes, lines }
}

/// Waits for the first alarm of any pair, for so many seconds at most.
fn watch(stories: &[Story], seconds: u64) -> Option<(u64, String)> {
    let marks: Vec<Mark> = stories.iter().map(Story::now).collect();
    let start = Instant::now();
    while start.elapsed().as_secs() < seconds {
        stories[0].watch(LOOK);
        let first = stories.iter().zip(&marks).find_map(|(story, since)| alarm(story, *since));
        if let Some(text) = first {
            return Some((start.elapsed().as_secs(), text));
        }
    }
    None
}

fn boot(words: Variant) -> Story {
    let story = Story::dark_on(PAIR.with(words), |own: &mut Options| {
        own.memory_mb = MEMORY_MB;
        own.probe.every = ASKS;
    });
    story.lab.power_on_all().expect("power");
    story.serving(SOON);
    story.settled();
    story
}

/// The first alert since a mark: a node that was declared dead, or a lease that ended. Else a move.
fn alarm(story: &Story, since: Mark) -> Option<String> {
    let entries = story.lab.journal().from(since.events);
    let mut events = entries.iter().map(|entry| &entry.event);
    let alert = events.find(|event| matches!(event, Event::Log { level: Level::Alert, .. }));
    let moved = || story.takeovers(since).first().map(|_| "the VIP moved".to_owned());
    alert.map(Event::to_string).or_else(moved)
}

impl fmt::Display for QuietReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<16}{:<18}first false alarm", "profile", "busy processors")?;
        for Line { profile, load, alarm } in &self.lines {
            write!(f, "{profile:<16}{load:<18}")?;
            match alarm {
                Some((seconds, text)) => writeln!(f, "after {seconds} s: {text}")?,
                None => writeln!(f, "none in {} min", self.minutes)?,
            }
        }
        Ok(())
    }
}
