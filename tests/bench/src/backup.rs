//! What a running backup costs the services: their rate of writes, and their longest wait.

use std::fmt;
use std::time::Duration;

use kodo_tests_lab::Story;
use kodo_tests_lab::records::{MEMORY_MB, SOON, ask, cluster, upload};
use kodo_tests_lab::repository::{self, RESTIC_MB, Repository};
use serde::Serialize;

use crate::Report;
use crate::figures::share;

/// The ways in which the service overwrites a file of 256 MiB.
const PATTERNS: [(&str, &str); 2] = [("in order, as a log", "ordered"), ("at random", "random")];
/// Each backup has so many new files of 10 MiB.
const UPLOADS: u32 = 20;
/// Measurements without a backup, before each one.
const NORMAL: usize = 4;

#[derive(Debug, Default, Serialize)]
struct BackupReport {
    patterns: [Pattern; 2],
}

#[derive(Debug, Default, Serialize)]
struct Pattern {
    normal: Samples,
    with_backup: Samples,
}

#[derive(Debug, Default, Serialize)]
struct Samples {
    /// Synchronous writes of 4 KiB per second.
    rates: Vec<u64>,
    longest_ms: u64,
}

impl Samples {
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
    let story = Story::dark_on(cluster(vec![repository::table()].leak()), |machines| {
        machines.memory_mb = MEMORY_MB + RESTIC_MB;
        machines.volume_mb = 4096;
    });
    let data = tempfile::tempdir().expect("a directory");
    let _repository = Repository::join(&story, data.path(), &[]);
    let story = story.up();
    let active = story.serving(SOON);
    story.has_backup(&active);
    story.lab.hold_questions(true);
    let port = story.port(&active);
    let asks = |path: &str| ask(port, path, Duration::from_secs(300)).expect("an answer");
    asks("/fill");
    let mut report = BackupReport::default();
    let mut numbers = UPLOADS..;
    for round in 1..=times {
        for ((title, word), found) in PATTERNS.iter().zip(&mut report.patterns) {
            progress(&format!("writes {title}, {round} of {times}"));
            for number in numbers.by_ref().take(UPLOADS as usize) {
                asks(&format!("/delete/{}", number - UPLOADS));
                assert!(upload(port, number, 10 << 10));
            }
            let path = format!("/overwrite/{word}");
            (0..NORMAL).for_each(|_| found.normal.add(&asks(&path)));
            let words = ["--cluster", story.cluster_file(), "backup", "now"];
            let mut kodo = story.kodo_command(&words).spawn().expect("kodo runs");
            while kodo.try_wait().expect("its state").is_none() {
                found.with_backup.add(&asks(&path));
            }
            assert!(kodo.wait().expect("its end").success());
        }
    }
    story.measured();
    report
}

impl fmt::Display for BackupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<44}{:>10}{:>18}{:>8}", "", "normal", "during a backup", "ratio")?;
        for ((title, _), Pattern { normal, with_backup }) in PATTERNS.iter().zip(&self.patterns) {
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
