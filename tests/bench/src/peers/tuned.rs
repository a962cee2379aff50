//! The examples beside a Debian pair that an administrator has tuned: the same kernel, packages,
//! machines and data, on plain DRBD. The pair that is not measured is paused.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use kodo_qemu::{Lab, Options};
use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{
    Cluster, DATABASE, DJANGO, FileEdits, MARIADB, Scenario, WORDPRESS, read_boot,
};
use serde::Serialize;

use super::Result;
use super::debian::DebianPair;
use super::profile::{self, AddressLayout, Counts, InstructionCounter, NodeMeter};
use super::workload::Workload;
use crate::Report;
use crate::figures::median;

/// Time for a first start, while the emulator counts.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(900);
/// A multiple of the intervals of all health checks.
const IDLE: Duration = Duration::from_secs(15);
const CONNECTIONS: usize = 8;
pub(super) const WORDPRESS_PAGE: &str = "https://192.168.0.33/";
const DJANGO_PAGE: Workload = Workload::Page("https://192.168.0.33/login/");
/// The Debian pair has no firewall either.
const NO_FILTER: FileEdits = &[("\n[filter]", "\n#")];

struct Row {
    name: &'static str,
    cluster: Cluster,
    /// The function of Debian's `bench` script that starts the same there.
    on_debian: &'static str,
    workload: Workload,
    /// Transactions or pages in a round.
    count: usize,
}

const ROWS: [Row; 4] = [
    Row {
        name: "mariadb",
        cluster: MARIADB,
        on_debian: "serve_mariadb",
        workload: Workload::Mariadb,
        count: 800,
    },
    Row {
        name: "postgresql",
        cluster: DATABASE,
        on_debian: "serve_postgresql",
        workload: Workload::Postgresql,
        count: 800,
    },
    Row {
        name: "wordpress",
        cluster: WORDPRESS.with(NO_FILTER),
        on_debian: "serve_wordpress",
        workload: Workload::Page(WORDPRESS_PAGE),
        count: 24,
    },
    Row {
        name: "django",
        cluster: DJANGO.with(NO_FILTER),
        on_debian: "serve_django",
        workload: DJANGO_PAGE,
        count: 160,
    },
];

/// The figures of one pair, with a value for each round.
#[derive(Debug, Default, Serialize)]
struct PairFigures {
    rates: Vec<f64>,
    /// For each transaction or page.
    instructions: Vec<f64>,
    /// Those of an idle second, which are subtracted.
    idle: f64,
    /// Of the last round.
    profile: Vec<(String, f64)>,
}

#[derive(Debug, Default, Serialize)]
struct TunedReport {
    /// Each with Debian's side, and kodo's.
    rows: Vec<(&'static str, [PairFigures; 2])>,
    /// The share of the busiest of four processors, for each round.
    busiest: Vec<f64>,
}

/// Measures the rows with these names, so many times. Debian is installed below `target`.
pub fn run(
    times: usize,
    names: &[String],
    target: &Path,
    mut progress: impl FnMut(&str),
) -> Result<impl Report> {
    hosts::skip_reason().map_or(Ok(()), Err)?;
    let is_chosen = |name: &str| names.iter().any(|chosen| chosen == name);
    let counter = InstructionCounter::new()?;
    let mut report = TunedReport::default();
    for row in ROWS.iter().filter(|row| is_chosen(row.name)) {
        progress(&format!("{}: kodo starts", row.name));
        let scenario = boot(row.cluster, &counter, 1)?;
        let sides = compare(&scenario, row, times, &counter, target, &mut progress);
        scenario.end_unchecked();
        report.rows.push((row.name, sides?));
    }
    if is_chosen("processors") {
        progress("Django on four processors");
        let scenario = boot(DJANGO, &counter, 4)?;
        let shares = busiest_shares(&scenario, times, &counter);
        scenario.end_unchecked();
        report.busiest = shares?;
    }
    Ok(report)
}

/// The machines of both sides.
pub(super) fn hardware(options: &mut Options) {
    options.memory_mb = 1024;
    options.volume_mb = 8192;
    options.captures = false;
    options.probe.every = Duration::from_secs(1);
    options.probe.connect_only();
}

pub(super) fn join_client(lab: &Lab) -> Host {
    Host::join(lab, "lan", "user", &["192.168.0.50/24"])
}

/// Boots a cluster, and waits until it serves.
fn boot(cluster: Cluster, counter: &InstructionCounter, processors: u8) -> Result<Scenario> {
    let scenario = Scenario::powered_off_from(
        cluster,
        profile::with_layout_server(read_boot(cluster), "init"),
        |options| {
            hardware(options);
            counter.attach(options);
            options.qemu_args.extend(["-smp".to_owned(), processors.to_string()]);
        },
    );
    scenario.lab.power_on_all()?;
    scenario.wait_active(START_TIMEOUT);
    scenario.wait_settled();
    Ok(scenario)
}

/// Runs a row's workload on Debian and on kodo in turn. Returns their figures in that order.
fn compare(
    scenario: &Scenario,
    row: &Row,
    times: usize,
    counter: &InstructionCounter,
    target: &Path,
    progress: &mut impl FnMut(&str),
) -> Result<[PairFigures; 2]> {
    let active = scenario.wait_active(START_TIMEOUT);
    let ours = join_client(&scenario.lab);
    let mut options = Options::default();
    hardware(&mut options);
    counter.attach(&mut options);
    // Of two idle periods, the quieter one counts: an application may still load its code in the
    // first, and a database may still write its data in the second.
    let prepare = |lab: &Lab, client: &Host, node: &str| -> Result<NodeMeter<'_>> {
        let before = NodeMeter::new(counter, lab, node, IDLE)?;
        row.workload.prepare(client)?;
        row.workload.run(client, row.count, CONNECTIONS)?;
        let after = NodeMeter::new(counter, lab, node, IDLE)?;
        lab.nodes().try_for_each(|node| lab.pause(node))?;
        Ok(if before.idle() < after.idle() { before } else { after })
    };
    progress(&format!("{}: Debian starts, and both get their data", row.name));
    let (debian, theirs, meters) = std::thread::scope(|scope| -> Result<_> {
        let lab = &scenario.lab;
        let prepared =
            scope.spawn(|| prepare(lab, &ours, &active).map_err(|error| error.to_string()));
        let debian = DebianPair::start_serving(row.on_debian, target, options)?;
        let theirs = join_client(&debian.0);
        let meter = prepare(&debian.0, &theirs, "node1")?;
        let meters = [meter, prepared.join().map_err(|_| "a thread has panicked")??];
        Ok((debian, theirs, meters))
    })?;
    let pairs = [(&debian.0, &theirs, "node1"), (&scenario.lab, &ours, &*active)];
    let mut sides = <[PairFigures; 2]>::default();
    for round in 1..=times {
        for (((lab, client, node), meter), side) in pairs.into_iter().zip(&meters).zip(&mut sides) {
            lab.nodes().try_for_each(|node| lab.resume(node))?;
            let counts = meter.count(|| {
                let start = Instant::now();
                row.workload.run(client, row.count, CONNECTIONS)?;
                side.rates.push(row.count as f64 / start.elapsed().as_secs_f64());
                Ok(row.count as f64)
            })?;
            side.instructions.push(counts.values().sum());
            side.idle = meter.idle();
            if round == times {
                let layout = profile::query_guest(client, node, [b'L', 0])?;
                side.profile = AddressLayout::parse(&layout, target).busiest(&counts);
            }
            lab.nodes().try_for_each(|node| lab.pause(node))?;
        }
        let figures = sides
            .each_ref()
            .map(|side| (side.rates[round - 1], side.instructions[round - 1] / 1e6));
        progress(&format!("{}: round {round} of {times}: {figures:.1?}", row.name));
    }
    Ok(sides)
}

/// Saturates the Django example on four processors.
fn busiest_shares(
    scenario: &Scenario,
    times: usize,
    counter: &InstructionCounter,
) -> Result<Vec<f64>> {
    let meter = NodeMeter::new(counter, &scenario.lab, &scenario.wait_active(START_TIMEOUT), IDLE)?;
    let client = join_client(&scenario.lab);
    let round = || meter.count(|| DJANGO_PAGE.run(&client, 320, 32).map(|()| 1.0));
    let share = |counts: Counts| {
        let mut processors = [0.0; 4];
        counts.iter().for_each(|((processor, _), count)| processors[*processor] += count);
        processors.into_iter().fold(0.0, f64::max) / counts.values().sum::<f64>()
    };
    round()?;
    (0..times).map(|_| round().map(share)).collect()
}

impl fmt::Display for TunedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, sides) in &self.rows {
            writeln!(f, "{name:<52}{:>9}{:>9}{:>7}", "Debian", "kodo", "ratio")?;
            let rates = sides.each_ref().map(|side| median(side.rates.clone()));
            let idle = sides.each_ref().map(|side| side.idle / 1e6);
            let millions = sides.each_ref().map(|side| median(side.instructions.clone()) / 1e6);
            for (what, [debian, kodo]) in [
                ("a second", rates),
                ("million instructions for each", millions),
                ("those of an idle second", idle),
            ] {
                writeln!(f, "  {what:<50}{debian:>9.2}{kodo:>9.2}{:>7.2}", kodo / debian)?;
            }
            for (side, indent) in sides.iter().zip([9, 18]) {
                for (function, count) in &side.profile {
                    writeln!(f, "    {function:<48.46}{:>indent$.2}", count / 1e6)?;
                }
            }
        }
        if !self.busiest.is_empty() {
            let share = median(self.busiest.clone());
            writeln!(
                f,
                "Django on four processors: the busiest has {share:.2} of the instructions"
            )?;
        }
        Ok(())
    }
}
