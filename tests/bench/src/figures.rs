//! Figures and their output: a table for people, JSON for programs.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// Outages that the client measured, in milliseconds, one for each repetition.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Outages(Vec<u64>);

impl Outages {
    pub(crate) fn push(&mut self, outage: Duration) {
        self.0.push(millis(outage));
        self.0.sort_unstable();
    }

    /// The median; zero without any values.
    pub(crate) fn median(&self) -> u64 {
        self.0.get(self.0.len() / 2).copied().unwrap_or_default()
    }

    /// The ratio of this median to another one.
    pub(crate) fn share(&self, of: &Self) -> f64 {
        share(self.median(), of.median())
    }

    fn worst(&self) -> u64 {
        self.0.last().copied().unwrap_or_default()
    }
}

impl fmt::Display for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.median(), self.worst())
    }
}

/// The median; zero without any values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut all: Vec<_> = values.into_iter().collect();
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or_default()
}

pub(crate) fn share(part: u64, whole: u64) -> f64 {
    part as f64 / whole.max(1) as f64
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The figures of one timing profile, with times in milliseconds.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ProfileFigures {
    pub(crate) profile: &'static str,
    pub(crate) deadtime: u64,
    /// From power-on of both machines to the first page through the VIP.
    pub(crate) cold_boot: u64,
    pub(crate) power_loss: Outages,
    /// The service's main process is killed, and restarts on the same node.
    pub(crate) service_crash: Outages,
    pub(crate) graceful_move: Outages,
    /// Requests that failed during all graceful moves.
    pub(crate) failed_in_moves: usize,
    /// Warnings and alerts that were logged without a fault.
    pub(crate) false_alarms: usize,
    /// Duration of the time without faults, in seconds.
    pub(crate) idle: u64,
    /// Resident memory of PID 1 on each node, in kB.
    pub(crate) pid1_kb: Vec<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    /// Repetitions of each fault.
    pub(crate) times: usize,
    pub(crate) machine_mb: u32,
    /// Size of the compressed initramfs in bytes. The image's size report lists its parts.
    pub(crate) initramfs: u64,
    pub(crate) runs: Vec<ProfileFigures>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "client-visible outage, median (worst) of {} in ms; machines of {} MB",
            self.times, self.machine_mb
        )?;
        writeln!(
            f,
            "{:<10}{:>10}{:>18}{:>12}{:>18}{:>18}{:>12}{:>14}",
            "profile",
            "deadtime",
            "power-loss",
            "/deadtime",
            "service-crash",
            "graceful-move",
            "cold boot",
            "false alarms"
        )?;
        for run in &self.runs {
            writeln!(
                f,
                "{:<10}{:>10}{:>18}{:>12.2}{:>18}{:>18}{:>12}{:>8} /{:>3} s",
                run.profile,
                run.deadtime,
                run.power_loss.to_string(),
                share(run.power_loss.median(), run.deadtime),
                run.service_crash.to_string(),
                run.graceful_move.to_string(),
                run.cold_boot,
                run.false_alarms,
                run.idle,
            )?;
        }
        for run in &self.runs {
            writeln!(
                f,
                "{}: {} requests failed in {} graceful moves; PID 1 resident {:?} kB",
                run.profile, run.failed_in_moves, self.times, run.pid1_kb
            )?;
        }
        write!(f, "initramfs, packed: {:.1} MB", share(self.initramfs, 1_000_000))
    }
}
