//! Boots the pair with each timing profile, and causes each fault several times.

use std::time::Duration;

use kodo_qemu::{Event, Level, Mark};
use kodo_tests_lab::{GROUP, PAIR, Story, Variant};

use crate::figures::{Outages, Report, Run, millis};

const SOON: Duration = Duration::from_secs(30);

/// The profiles: name, deadtime in milliseconds, and the settings in the cluster file. The failure
/// limits are so high that the service may crash as often as the bench needs.
const PROFILES: &[(&str, u64, Variant)] = &[
    ("default", 500, &[("profile = \"lab\"", "profile = \"default\""), THRESHOLD, BACKOFF]),
    ("fast", 200, &[("profile = \"lab\"", "profile = \"fast\""), THRESHOLD, BACKOFF]),
];
const THRESHOLD: (&str, &str) = ("migration_threshold = 3", "migration_threshold = 200");
const BACKOFF: (&str, &str) = ("backoff_max = \"30s\"", "backoff_max = \"200ms\"");

/// The extent of the measurement.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Repetitions of each fault.
    pub times: usize,
    /// How long to watch a healthy pair for false alarms.
    pub idle: Duration,
    /// Memory of each machine in MB.
    pub machine_mb: u32,
}

/// Runs the bench. `report` gets each step.
pub fn run(plan: Plan, mut report: impl FnMut(&str)) -> impl crate::Report {
    let mut initramfs = 0;
    let runs =
        PROFILES
            .iter()
            .map(|(name, deadtime, variant)| {
                let story = Story::sized(PAIR.with(variant), plan.machine_mb);
                initramfs =
                    story.lab.boot().nodes.values().next().map_or(0, |node| {
                        std::fs::metadata(&node.initrd).map_or(0, |file| file.len())
                    });
                let run = profile(name, *deadtime, &story, plan, &mut report);
                story.measured();
                run
            })
            .collect();
    Report { times: plan.times, machine_mb: plan.machine_mb, initramfs, runs }
}

fn profile(
    name: &'static str,
    deadtime: u64,
    story: &Story,
    plan: Plan,
    report: &mut impl FnMut(&str),
) -> Run {
    let mut run = Run {
        profile: name,
        deadtime,
        cold_boot: 0,
        power_loss: Outages::default(),
        service_crash: Outages::default(),
        graceful_move: Outages::default(),
        failed_in_moves: 0,
        false_alarms: 0,
        idle: plan.idle.as_secs(),
        pid1_kb: Vec::new(),
    };
    report(&format!("{name}: cold boot"));
    let start = story.now();
    story.lab.power_on_all().expect("power");
    story.serving(SOON * 3);
    run.cold_boot = millis(story.now().at.saturating_sub(start.at));
    story.settled();

    report(&format!("{name}: {} s of peace", plan.idle.as_secs()));
    let peace = story.now();
    story.watch(plan.idle);
    run.false_alarms = alarms(story, peace, Level::Warn);
    let nodes = story.nodes().into_iter();
    run.pid1_kb = nodes.filter_map(|node| resident(story, &node, start)).collect();

    for n in 1..=plan.times {
        report(&format!("{name}: graceful-move {n} of {}", plan.times));
        let (active, target) = story.roles(SOON);
        let before = story.now();
        let asked = story.admin(&active).move_group(GROUP, &target);
        asked.expect("agreed");
        story.served_by(&target, SOON);
        run.graceful_move.push(story.outage(before));
        story.settled();
        run.failed_in_moves += story.lab.client().failures(before.at).len();

        report(&format!("{name}: service-crash {n} of {}", plan.times));
        let before = story.now();
        story.drill(&target, "service-kill");
        story.says(&target, "restarted in place", before, SOON);
        story.says(&target, "runs again", before, SOON);
        story.served_by(&target, SOON);
        run.service_crash.push(story.outage(before));
        story.settled();

        report(&format!("{name}: power-loss {n} of {}", plan.times));
        let before = story.now();
        story.lab.power_off(&target).expect("power off");
        story.served_by(&active, SOON);
        run.power_loss.push(story.outage(before));
        story.lab.power_on(&target).expect("power on");
        story.settled();
    }
    run
}

/// The number of log lines of this level or a higher one, on any node since a mark.
fn alarms(story: &Story, since: Mark, bad: Level) -> usize {
    let entries = story.lab.journal().from(since.events);
    let alarm = |event: &Event| matches!(event, Event::Log { level, .. } if *level >= bad);
    entries.iter().filter(|entry| alarm(&entry.event)).count()
}

/// The resident memory of PID 1 in kB, from its own log line.
fn resident(story: &Story, node: &str, since: Mark) -> Option<u64> {
    let lines = story.lab.console(node, since);
    let (_, after) = lines.iter().rev().find_map(|(_, line)| line.split_once("PID 1 has "))?;
    after.split(' ').next()?.parse().ok()
}
