//! Boots the pair with each timing profile, and causes each fault several times.

use std::time::Duration;

use kodo_qemu::{Event, JournalMark, Level};
use kodo_tests_lab::{FileEdits, GROUP, PAIR, Scenario};

use crate::figures::{Outages, ProfileFigures, Report, millis};

const SOON: Duration = Duration::from_secs(30);

/// The profiles: name, deadtime in milliseconds, and the settings in the cluster file. The failure
/// limits are so high that the service may crash as often as the bench needs.
const PROFILES: &[(&str, u64, FileEdits)] = &[
    ("default", 500, &[("profile = \"lab\"", "profile = \"default\""), THRESHOLD, BACKOFF]),
    ("fast", 200, &[("profile = \"lab\"", "profile = \"fast\""), THRESHOLD, BACKOFF]),
];
const THRESHOLD: (&str, &str) = ("migration_threshold = 3", "migration_threshold = 200");
const BACKOFF: (&str, &str) = ("backoff_max = \"30s\"", "backoff_max = \"200ms\"");

/// The extent of the measurement.
#[derive(Clone, Copy, Debug)]
pub struct TakeoverPlan {
    /// Repetitions of each fault.
    pub times: usize,
    /// How long to watch a healthy pair for false alarms.
    pub idle: Duration,
    /// Memory of each machine in MB.
    pub machine_mb: u32,
}

/// Runs the bench. `report` gets each step.
pub fn run(plan: TakeoverPlan, mut report: impl FnMut(&str)) -> impl crate::Report {
    let mut initramfs = 0;
    let runs =
        PROFILES
            .iter()
            .map(|(name, deadtime, variant)| {
                let scenario =
                    Scenario::powered_off_with_memory(PAIR.with(variant), plan.machine_mb);
                initramfs =
                    scenario.lab.boot().nodes.values().next().map_or(0, |node| {
                        std::fs::metadata(&node.initrd).map_or(0, |file| file.len())
                    });
                let run = measure_profile(name, *deadtime, &scenario, plan, &mut report);
                scenario.end_unchecked();
                run
            })
            .collect();
    Report { times: plan.times, machine_mb: plan.machine_mb, initramfs, runs }
}

/// Boots the pair, watches it without faults, and measures each fault.
fn measure_profile(
    name: &'static str,
    deadtime: u64,
    scenario: &Scenario,
    plan: TakeoverPlan,
    report: &mut impl FnMut(&str),
) -> ProfileFigures {
    let mut run = ProfileFigures {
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
    let start = scenario.now();
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(SOON * 3);
    run.cold_boot = millis(scenario.now().at.saturating_sub(start.at));
    scenario.wait_settled();

    report(&format!("{name}: {} s without faults", plan.idle.as_secs()));
    let idle_start = scenario.now();
    scenario.run_for(plan.idle);
    run.false_alarms = count_alarms(scenario, idle_start, Level::Warn);
    let nodes = scenario.nodes().into_iter();
    run.pid1_kb = nodes.filter_map(|node| pid1_resident_kb(scenario, &node, start)).collect();

    for n in 1..=plan.times {
        report(&format!("{name}: graceful-move {n} of {}", plan.times));
        let (active, target) = scenario.wait_roles(SOON);
        let before = scenario.now();
        let asked = scenario.admin(&active).move_group(GROUP, &target);
        asked.expect("agreed");
        scenario.wait_served_by(&target, SOON);
        run.graceful_move.push(scenario.outage(before));
        scenario.wait_settled();
        run.failed_in_moves += scenario.lab.client().failures(before.at).len();

        report(&format!("{name}: service-crash {n} of {}", plan.times));
        let before = scenario.now();
        scenario.drill(&target, "service-kill");
        scenario.wait_log(&target, "restarted in place", before, SOON);
        scenario.wait_log(&target, "runs again", before, SOON);
        scenario.wait_served_by(&target, SOON);
        run.service_crash.push(scenario.outage(before));
        scenario.wait_settled();

        report(&format!("{name}: power-loss {n} of {}", plan.times));
        let before = scenario.now();
        scenario.lab.power_off(&target).expect("power off");
        scenario.wait_served_by(&active, SOON);
        run.power_loss.push(scenario.outage(before));
        scenario.lab.power_on(&target).expect("power on");
        scenario.wait_settled();
    }
    run
}

/// The number of log lines of this level or a higher one, on any node since a mark.
fn count_alarms(scenario: &Scenario, since: JournalMark, bad: Level) -> usize {
    let entries = scenario.lab.journal().from(since.events);
    let alarm = |event: &Event| matches!(event, Event::Log { level, .. } if *level >= bad);
    entries.iter().filter(|entry| alarm(&entry.event)).count()
}

/// The resident memory of PID 1 in kB, from its own log line.
fn pid1_resident_kb(scenario: &Scenario, node: &str, since: JournalMark) -> Option<u64> {
    let lines = scenario.lab.console(node, since);
    let (_, after) = lines.iter().rev().find_map(|(_, line)| line.split_once("PID 1 has "))?;
    after.split(' ').next()?.parse().ok()
}
