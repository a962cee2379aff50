//! Watches healthy pairs for false alarms, to find out how short timeouts can be. One timing
//! profile runs at a time, the fastest first: side by side they would fill a small host.

use std::fmt;
use std::time::{Duration, Instant};

use kodo_qemu::{Event, JournalMark, Level, Options};
use kodo_tests_lab::{FileEdits, PAIR, Scenario};
use serde::Serialize;

use crate::Report;
use crate::load::under_load;
use crate::peers::NO_SERIAL;

const SOON: Duration = Duration::from_secs(120);
const MEMORY_MB: u32 = 128;
/// The client only shows which node serves.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the logs are read.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The name of each profile, and its settings in the cluster file.
const PROFILES: &[(&str, FileEdits)] = &[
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
pub struct WatchPlan<'a> {
    /// The fastest profile to try.
    pub from: &'a str,
    /// Pairs side by side.
    pub pairs: usize,
    /// The length of each watch.
    pub minutes: u64,
    /// One watch beside each of these numbers of busy processors.
    pub loads: &'a [usize],
}

impl WatchPlan<'_> {
    /// The names of the profiles, the fastest first.
    pub fn profiles() -> impl Iterator<Item = &'static str> {
        PROFILES.iter().map(|(name, _)| *name)
    }
}

/// One profile during one watch.
#[derive(Debug, Serialize)]
struct WatchResult {
    profile: &'static str,
    /// Processors of the host that the bench kept busy.
    load: usize,
    /// The first alert or move, and the seconds after which it was seen.
    alarm: Option<(u64, String)>,
}

#[derive(Debug, Serialize)]
struct QuietReport {
    minutes: u64,
    lines: Vec<WatchResult>,
}

/// Tries one profile after the other, until one raises no alarm in any watch.
pub fn run(plan: WatchPlan<'_>, mut report: impl FnMut(&str)) -> impl Report {
    let WatchPlan { from, pairs, minutes, loads } = plan;
    let mut lines = Vec::new();
    for &(profile, words) in PROFILES.iter().skip_while(|(name, _)| *name != from) {
        report(&format!("{profile}: boot"));
        let scenarios: Vec<Scenario> = (0..pairs.max(1)).map(|_| boot(words)).collect();
        let quiet = loads.iter().all(|&load| {
            report(&format!("{profile}: {minutes} min beside {load} busy processor(s)"));
            let alarm = under_load(load, || wait_for_alarm(&scenarios, 60 * minutes));
            if let Some((seconds, text)) = &alarm {
                report(&format!("{profile}, after {seconds} s: {text}"));
            }
            let quiet = alarm.is_none();
            lines.push(WatchResult { profile, load, alarm });
            quiet
        });
        scenarios.into_iter().for_each(Scenario::end_unchecked);
        if quiet {
            break;
        }
    }
    QuietReport { minutes, lines }
}

/// Waits for the first alarm of any pair, for so many seconds at most.
fn wait_for_alarm(scenarios: &[Scenario], seconds: u64) -> Option<(u64, String)> {
    let marks: Vec<JournalMark> = scenarios.iter().map(Scenario::now).collect();
    let start = Instant::now();
    while start.elapsed().as_secs() < seconds {
        scenarios[0].run_for(POLL_INTERVAL);
        let first = scenarios
            .iter()
            .zip(&marks)
            .find_map(|(scenario, since)| first_alarm(scenario, *since));
        if let Some(text) = first {
            return Some((start.elapsed().as_secs(), text));
        }
    }
    None
}

fn boot(edits: FileEdits) -> Scenario {
    let scenario = Scenario::powered_off(PAIR.with(edits), |own: &mut Options| {
        own.memory_mb = MEMORY_MB;
        own.probe.every = REQUEST_INTERVAL;
    });
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(SOON);
    scenario.wait_settled();
    scenario
}

/// The first alert since a mark: a node that was declared dead, or a lease that ended. Else a move.
fn first_alarm(scenario: &Scenario, since: JournalMark) -> Option<String> {
    let entries = scenario.lab.journal().from(since.events);
    let mut events = entries.iter().map(|entry| &entry.event);
    let alert = events.find(|event| matches!(event, Event::Log { level: Level::Alert, .. }));
    let moved = || scenario.takeovers(since).first().map(|_| "the VIP moved".to_owned());
    alert.map(Event::to_string).or_else(moved)
}

impl fmt::Display for QuietReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<16}{:<18}first false alarm", "profile", "busy processors")?;
        for WatchResult { profile, load, alarm } in &self.lines {
            write!(f, "{profile:<16}{load:<18}")?;
            match alarm {
                Some((seconds, text)) => writeln!(f, "after {seconds} s: {text}")?,
                None => writeln!(f, "none in {} min", self.minutes)?,
            }
        }
        Ok(())
    }
}
