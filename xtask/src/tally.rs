//! Counts the results of tests, and lists those that were skipped.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::Result;

/// Skips that are accepted in CI, by the beginning of their reason.
const ACCEPTED: [&str; 1] = [
    // The host's kernel is older than 6.6. The lab tests the gate on the shipped kernel.
    "this kernel has no BPF hooks",
];

/// The results of some test programs.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    /// The names of the skipped tests, each with its reason.
    pub(crate) skipped: BTreeMap<String, String>,
}

impl Tally {
    pub(crate) fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped.extend(other.skipped);
    }

    /// In CI as root every test can run, so a skip is a failure there.
    pub(crate) fn verdict(&self) -> Result {
        let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
        match self.unaccepted_skip() {
            _ if self.failed > 0 => Err(format!("{} failed", self.failed).into()),
            Some(reason) if is_ci && rustix::process::geteuid().is_root() => {
                Err(format!("CI accepts no skip for this reason: {reason}").into())
            }
            _ => Ok(()),
        }
    }

    fn unaccepted_skip(&self) -> Option<&String> {
        self.skipped
            .values()
            .find(|reason| !ACCEPTED.iter().any(|accepted| reason.starts_with(accepted)))
    }

    /// The skipped tests by their reasons, and a closing line with the totals.
    pub(crate) fn summary(&self) -> String {
        let mut by_reason: BTreeMap<&str, String> = BTreeMap::new();
        for (test, reason) in &self.skipped {
            let _ = writeln!(by_reason.entry(reason).or_default(), "  {test}");
        }
        let mut text = String::new();
        for (reason, tests) in by_reason {
            let _ = write!(text, "skipped: {reason}\n{tests}");
        }
        let skipped = self.skipped.len();
        text + &format!("{} passed, {} failed, {skipped} skipped", self.passed, self.failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_ci_only_listed_skips_are_accepted() {
        let mut tally = Tally::default();
        tally.skipped.insert("a".into(), "this kernel has no BPF hooks on NICs: EINVAL".into());
        assert_eq!(tally.unaccepted_skip(), None);
        tally.skipped.insert("b".into(), "needs umoci".into());
        assert_eq!(tally.unaccepted_skip().unwrap(), "needs umoci");
    }
}
