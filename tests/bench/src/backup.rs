//! What a running backup costs the services: their rate of writes, and their longest wait.

use std::fmt;
use std::time::Duration;

use kodo_tests_lab::Scenario;
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster, get_body, upload};
use kodo_tests_lab::repository::{self, BackupServer, RESTIC_MB};
use serde::Serialize;

use crate::Report;
use crate::figures::share;

/// The ways in which the service overwrites a file of 256 MiB.
const PATTERNS: [(&str, &str); 2] = [("in order, as a log", "ordered"), ("at random", "random")];
/// Each backup has so many new files of 10 MiB.
const UPLOADS: u32 = 20;
/// Measurements without a backup, before each one.
const RUNS_WITHOUT_BACKUP: usize = 4;

#[derive(Debug, Default, Serialize)]
struct BackupReport {
    patterns: [PatternFigures; 2],
}

#[derive(Debug, Default, Serialize)]
struct PatternFigures {
    normal: WriteSamples,
    with_backup: WriteSamples,
}

#[derive(Debug, Default, Serialize)]
struct WriteSamples {
    /// Synchronous writes of 4 KiB per second.
    rates: Vec<u64>,
    longest_ms: u64,
}

impl WriteSamples {
    /// Adds an answer of the service: its rate of writes, and its longest write in milliseconds.
    fn add(&mut self, answer: &str) {
        let (rate, longest) = answer.split_once(' ').expect("two numbers");
        self.rates.push(rate.parse().expect("a rate"));
        self.longest_ms = self.longest_ms.max(longest.parse().expect("a time"));
    }

    fn mean(&self) -> u64 {
        self.rates.iter().sum::<u64>() / self.rates.len().max(1) as u64
    }
}

/// Makes so many backups with each pattern of writes.
pub fn run(times: usize, mut progress: impl FnMut(&str)) -> impl Report {
    let scenario =
        Scenario::powered_off(cluster(vec![repository::backup_table()].leak()), |machines| {
            machines.memory_mb = MEMORY_MB + RESTIC_MB;
            machines.volume_mb = 4096;
        });
    let data = tempfile::tempdir().expect("a directory");
    let _repository = BackupServer::join(&scenario, data.path(), &[]);
    let scenario = scenario.boot_and_settle();
    let active = scenario.wait_active(SOON);
    scenario.wait_backup(&active);
    scenario.lab.pause_probes(true);
    let port = scenario.service_port(&active);
    let request = |path: &str| get_body(port, path, Duration::from_secs(300)).expect("an answer");
    request("/fill");
    let mut report = BackupReport::default();
    let mut numbers = UPLOADS..;
    for round in 1..=times {
        for ((title, word), found) in PATTERNS.iter().zip(&mut report.patterns) {
            progress(&format!("writes {title}, {round} of {times}"));
            for number in numbers.by_ref().take(UPLOADS as usize) {
                request(&format!("/delete/{}", number - UPLOADS));
                assert!(upload(port, number, 10 << 10));
            }
            let path = format!("/overwrite/{word}");
            (0..RUNS_WITHOUT_BACKUP).for_each(|_| found.normal.add(&request(&path)));
            let words = ["--cluster", scenario.cluster_file(), "backup", "now"];
            let mut kodo = scenario.kodo_command(&words).spawn().expect("kodo runs");
            while kodo.try_wait().expect("its state").is_none() {
                found.with_backup.add(&request(&path));
            }
            assert!(kodo.wait().expect("its end").success());
        }
    }
    scenario.end_unchecked();
    report
}

impl fmt::Display for BackupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<44}{:>10}{:>18}{:>8}", "", "normal", "during a backup", "ratio")?;
        for ((title, _), PatternFigures { normal, with_backup }) in
            PATTERNS.iter().zip(&self.patterns)
        {
            let before = normal.mean();
            let during = with_backup.mean();
            let what = format!("synchronous writes a second, {title}");
            writeln!(f, "{what:<44}{before:>10}{during:>18}{:>8.2}", share(during, before))?;
            let what = "the longest of them, ms";
            writeln!(f, "{what:<44}{:>10}{:>18}", normal.longest_ms, with_backup.longest_ms)?;
        }
        Ok(())
    }
}
