//! The memory pressure of this machine: the kernel's pressure stall information, which is the share
//! of time in which tasks waited for memory.
//!
//! Owns the thresholds. If the kernel lacks that file, the node counts as healthy.

use std::fs;

use kodo_engine::surface::Health;

use super::checkup::Finding;

/// The shares of time in which all tasks and some tasks waited (Documentation/accounting/psi.rst).
const FILE: &str = "/proc/pressure/memory";
/// Percent of ten seconds in which all tasks waited for memory. A machine that spends a third of
/// its time like that will soon answer nobody.
const RED: f32 = 30.0;
/// Percent of ten seconds in which some task waited for memory.
const YELLOW: f32 = 20.0;

pub(super) fn check() -> Option<Finding> {
    evaluate(&fs::read_to_string(FILE).ok()?)
}

/// Compares the content of the kernel's pressure file with the thresholds.
fn evaluate(text: &str) -> Option<Finding> {
    let share = |of: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(of))?;
        let mut words = line.split_whitespace();
        words.find_map(|word| word.strip_prefix("avg10=")?.parse::<f32>().ok())
    };
    let (health, what, share, limit) = match (share("full"), share("some")) {
        (Some(full), _) if full >= RED => (Health::Red, "everything", full, RED),
        (_, Some(some)) if some >= YELLOW => (Health::Yellow, "something", some, YELLOW),
        _ => return None,
    };
    let why = format!("{what} waits for memory {share:.0}% of the time, the limit is {limit:.0}%");
    Some((health, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(some: &str, full: &str) -> String {
        format!(
            "some avg10={some} avg60=0.10 avg300=0.00 total=12345\n\
             full avg10={full} avg60=0.00 avg300=0.00 total=2345\n"
        )
    }

    #[test]
    fn memory_pressure_thresholds_give_yellow_and_red() {
        let yellow = |share| {
            let why = format!("something waits for memory {share}% of the time, the limit is 20%");
            Some((Health::Yellow, why))
        };
        let red = "everything waits for memory 30% of the time, the limit is 30%";
        for (some, full, found) in [
            ("0.00", "0.00", None),
            ("19.99", "8.00", None),
            ("20.00", "12.00", yellow(20)),
            ("95.10", "29.99", yellow(95)),
            ("95.10", "30.00", Some((Health::Red, red.to_owned()))),
        ] {
            assert_eq!(evaluate(&text(some, full)), found, "{some} {full}");
        }
    }

    #[test]
    fn unparsable_pressure_file_counts_as_healthy() {
        for text in ["", "full\n", "full avg10=much\n", "some avg60=99.0\n"] {
            assert_eq!(evaluate(text), None, "{text}");
        }
    }
}
