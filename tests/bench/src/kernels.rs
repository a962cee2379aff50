//! Compares a kernel with kodo's own options with Debian's: the same pair boots both in turn.

use std::fmt;
use std::time::Duration;

use kodo_tests_lab::{PAIR, Scenario, boot_json};
use serde::Serialize;

use crate::Report;
use crate::figures::{Outages, share};

const SOON: Duration = Duration::from_secs(60);
/// Memory of each machine, enough for both kernels.
const MEMORY_MB: u32 = 128;
/// The search for the minimum memory uses steps of this many MB.
const STEP_MB: u32 = 4;

/// The figures of one kernel.
#[derive(Clone, Debug, Default, Serialize)]
struct KernelFigures {
    /// Its name for `kodo image --kernel`.
    name: &'static str,
    /// Size of kernel and initramfs in bytes, as a loader reads them.
    size: u64,
    /// From power-on to the first log line of PID 1.
    pid1: Outages,
    /// From power-on to the first page.
    page: Outages,
    /// The minimum memory with which a machine serves, in MB.
    memory_mb: u32,
}

#[derive(Clone, Debug, Serialize)]
struct KernelsReport {
    /// Cold starts of each kernel.
    times: usize,
    /// Debian's kernel, then the one with kodo's own options.
    kernels: [KernelFigures; 2],
}

/// Runs the bench. `report` gets each step.
pub fn run(times: usize, mut report: impl FnMut(&str)) -> impl Report {
    let clusters = [("debian", PAIR), ("tuned", PAIR.tuned())];
    let mut kernels = clusters.map(|(name, cluster)| {
        report(&format!("{name}: the image"));
        let boot = boot_json(cluster);
        let file = |name: &str| std::fs::metadata(boot.with_file_name(name));
        let size = |name: &str| file(name).map_or(0, |file| file.len());
        let size = size("vmlinuz") + size("initramfs.cpio.zst");
        KernelFigures { name, size, ..KernelFigures::default() }
    });
    for n in 1..=times {
        for (kernel, (_, cluster)) in kernels.iter_mut().zip(clusters) {
            report(&format!("{}: start {n} of {times}", kernel.name));
            let scenario = Scenario::powered_off_with_memory(cluster, MEMORY_MB);
            let (pid1, page) = time_boot(&scenario).expect("a page");
            kernel.pid1.push(pid1);
            kernel.page.push(page);
            scenario.end_unchecked();
        }
    }
    for (kernel, (_, cluster)) in kernels.iter_mut().zip(clusters) {
        kernel.memory_mb = MEMORY_MB;
        for less in 1..MEMORY_MB / STEP_MB {
            let memory_mb = MEMORY_MB - less * STEP_MB;
            report(&format!("{}: {memory_mb} MB", kernel.name));
            let scenario = Scenario::powered_off_with_memory(cluster, memory_mb);
            let started = time_boot(&scenario);
            scenario.end_unchecked();
            if started.is_none() {
                break;
            }
            kernel.memory_mb = memory_mb;
        }
    }
    KernelsReport { times, kernels }
}

/// Switches the pair on. Returns the times of PID 1's first log line and of the first page, if
/// there was one.
fn time_boot(scenario: &Scenario) -> Option<(Duration, Duration)> {
    let begun = scenario.now();
    scenario.lab.power_on_all().expect("power");
    let page =
        scenario.lab.wait_for("a page", SOON, |lab| lab.client().answering().map(|_| lab.now()));
    let page = page.ok()?;
    let nodes = scenario.nodes().into_iter();
    let lines = nodes.flat_map(|node| scenario.lab.console(&node, begun));
    let own = lines.filter(|(_, line)| line.contains("kodo"));
    let first = own.map(|(at, _)| at).min()?;
    Some((first - begun.at, page - begun.at))
}

impl fmt::Display for KernelsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [debian, tuned] = &self.kernels;
        writeln!(
            f,
            "from power-on, median (worst) of {} in ms\n{:<26}{:>14}{:>14}{:>8}",
            self.times, "", debian.name, tuned.name, "ratio"
        )?;
        let ms =
            |one: &Outages, other: &Outages| (one.to_string(), other.to_string(), other.share(one));
        let plain = |one: u64, other: u64| (one.to_string(), other.to_string(), share(other, one));
        for (what, (one, other, ratio)) in [
            ("to PID 1's first line", ms(&debian.pid1, &tuned.pid1)),
            ("to the first page", ms(&debian.page, &tuned.page)),
            ("kernel, initramfs in kB", plain(debian.size / 1000, tuned.size / 1000)),
            ("least memory in MB", plain(debian.memory_mb.into(), tuned.memory_mb.into())),
        ] {
            writeln!(f, "{what:<26}{one:>14}{other:>14}{ratio:>8.2}")?;
        }
        Ok(())
    }
}
