//! Counts the results of tests, and lists those that were skipped.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Skips that are accepted in CI, by the beginning of their reason, and why.
const ACCEPTED: [(&str, &str); 2] = [
    ("this clone lacks the commit", "a shallow clone cannot build an earlier release"),
    (
        "this kernel has no BPF hooks",
        "the host's kernel is older than 6.6; the lab tests the gate on the shipped kernel",
    ),
];

/// The results of all test programs of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    /// What has passed, in this run or an earlier one.
    pub(crate) record: crate::test::Record,
    /// The names of the skipped tests, by their reason.
    skipped: BTreeMap<String, Vec<String>>,
    /// Whether a skip is a failure unless it is in [`ACCEPTED`].
    strict: bool,
}

impl Tally {
    /// In CI as root every test can run, so a skip is a failure there.
    pub(crate) fn for_this_host() -> Tally {
        let ci = std::env::var_os("CI").is_some_and(|value| value == "true");
        Tally { strict: ci && rustix::process::geteuid().is_root(), ..Tally::default() }
    }

    /// Records a skipped test. Returns whether that is acceptable.
    pub(crate) fn skip(&mut self, test: String, reason: &str) -> bool {
        self.skipped.entry(reason.to_owned()).or_default().push(test);
        !self.strict || accepted(reason).is_some()
    }

    /// Adds the results of tests that ran at the same time.
    pub(crate) fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        for (reason, tests) in other.skipped {
            self.skipped.entry(reason).or_default().extend(tests);
        }
    }

    pub(crate) fn skips(&self) -> usize {
        self.skipped.values().map(Vec::len).sum()
    }

    /// The skipped tests with their reasons, and a closing line with the totals.
    pub(crate) fn summary(&self) -> String {
        let mut text = String::new();
        for (reason, tests) in &self.skipped {
            let remark = match (self.strict, accepted(reason)) {
                (false, _) => String::new(),
                (true, Some(why)) => format!(" (accepted in CI: {why})"),
                (true, None) => " (A FAILURE in CI)".to_owned(),
            };
            let _ = writeln!(text, "skipped: {reason}{remark}");
            for test in tests {
                let _ = writeln!(text, "  {test}");
            }
        }
        let skipped = self.skips();
        text + &format!("{} passed, {} failed, {skipped} skipped", self.passed, self.failed)
    }
}

fn accepted(reason: &str) -> Option<&'static str> {
    ACCEPTED.iter().find(|(start, _)| reason.starts_with(start)).map(|(_, why)| *why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_tests_are_listed_and_do_not_count_as_passed() {
        let mut tally = Tally { passed: 3, ..Tally::default() };
        assert!(tally.skip("a".to_owned(), "needs root"));
        assert!(tally.skip("b".to_owned(), "needs root"));
        assert_eq!(tally.summary(), "skipped: needs root\n  a\n  b\n3 passed, 0 failed, 2 skipped");
    }

    #[test]
    fn in_ci_only_listed_skips_are_accepted() {
        let mut tally = Tally { strict: true, ..Tally::default() };
        assert!(!tally.skip("a".to_owned(), "needs umoci"));
        assert!(tally.skip("b".to_owned(), "this kernel has no BPF hooks on NICs (tcx): EINVAL"));
    }
}
