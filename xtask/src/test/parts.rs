//! The parts of the tests, and the tier of each.

use crate::suite::{COMPUTES_REASON, NEEDS_PREFIX};

/// A part of the tests, which can run alone.
pub(super) struct Part {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    pub(super) work: Work,
}

/// The first command that runs a part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    /// `cargo test`
    Cargo,
    /// `cargo xtask test`
    Xtask,
    /// `.ci/run`
    Ci,
    /// `cargo xtask test --all`
    Long,
}

pub(super) enum Work {
    Cargo(&'static str),
    Xtask(&'static str),
    /// Lints, types and browser tests of the web page.
    Page,
    /// The tests without `#[ignore]`, but for those of [`Work::Computation`].
    Units,
    /// A test program that only computes.
    Computation(&'static str),
    /// The ignored tests whose reason begins like this.
    Ignored(&'static str),
    /// Builds the example's image within its size budgets.
    Image,
    /// The scenarios with this reason. One runs at a time, because two pairs of emulated machines
    /// would slow each other's clocks.
    Scenarios(&'static str),
    /// Builds the files of a release, and runs the scripts of `tests/release` on them.
    Release,
}

/// The reason of scenarios that are too long for every change.
pub(crate) const LONG: &str = "long";

const LINTS: &str = "clippy --quiet --locked --workspace --all-targets -- -D warnings";
/// The binaries `init` and `kodo` are documented too. `RUSTDOCFLAGS` makes warnings errors.
const DOCS: &str = "doc --quiet --locked --workspace --no-deps";

const fn part(name: &'static str, tier: Tier, work: Work) -> Part {
    Part { name, tier, work }
}

/// Sorted by duration, so that errors show early.
pub(super) const PARTS: &[Part] = &[
    part("format", Tier::Ci, Work::Cargo("fmt --all --check")),
    part("units", Tier::Cargo, Work::Units),
    part("random", Tier::Cargo, Work::Computation("targets")),
    part("simulation", Tier::Cargo, Work::Computation("simulation")),
    part("model", Tier::Cargo, Work::Computation("quick")),
    part("lints", Tier::Ci, Work::Cargo(LINTS)),
    part("docs", Tier::Ci, Work::Cargo(DOCS)),
    part("page", Tier::Ci, Work::Page),
    part("system", Tier::Ci, Work::Ignored(NEEDS_PREFIX)),
    part("lab", Tier::Xtask, Work::Scenarios("boots machines")),
    part("image", Tier::Ci, Work::Image),
    part("lab-ci", Tier::Ci, Work::Scenarios("boots machines, in CI")),
    part("computations", Tier::Long, Work::Ignored(COMPUTES_REASON)),
    part("lab-long", Tier::Long, Work::Scenarios(LONG)),
    part("release", Tier::Long, Work::Release),
    part("old-suite", Tier::Long, Work::Ignored("long, on Debian 12")),
    part("soak", Tier::Long, Work::Scenarios("long, under load")),
    part("seeds", Tier::Long, Work::Xtask("sim --minutes 20")),
    part("canaries", Tier::Long, Work::Xtask("sim --canaries")),
    part("whole-model", Tier::Long, Work::Xtask("model")),
    part("deep-model", Tier::Long, Work::Xtask("model --deep")),
    part("model-canaries", Tier::Long, Work::Xtask("model --canaries")),
];

/// The reason of a function that another test runs in a process of its own.
pub(super) const HELPER: &str = "a part of another test";

impl Part {
    /// Whether an ignored test with this reason belongs to it.
    pub(super) fn has(&self, reason: &str) -> bool {
        match self.work {
            Work::Ignored(beginning) => reason.starts_with(beginning),
            Work::Scenarios(own) => reason == own,
            _ => false,
        }
    }

    /// Its set of `tests/with-tools`.
    pub(super) fn tools(&self) -> Option<&'static str> {
        match (&self.work, self.tier) {
            (Work::Scenarios(_), Tier::Xtask) => Some("lab"),
            (Work::Ignored(COMPUTES_REASON), _) => None,
            (Work::Scenarios(LONG), _) => Some("long"),
            (Work::Page | Work::Ignored(_) | Work::Scenarios(_), _) => Some("tests"),
            (Work::Release, _) => Some("release"),
            _ => None,
        }
    }

    /// Whether it builds images.
    pub(super) fn has_images(&self) -> bool {
        matches!(self.work, Work::Scenarios(_) | Work::Image | Work::Release)
    }

    /// Whether it needs the compiled tests.
    pub(super) fn has_tests(&self) -> bool {
        matches!(
            self.work,
            Work::Units | Work::Computation(_) | Work::Ignored(_) | Work::Scenarios(_)
        )
    }

    /// Whether it has no time limits, and so can run at a low priority beside other tests.
    pub(super) fn only_computes(&self) -> bool {
        matches!(
            self.work,
            Work::Cargo(_) | Work::Xtask(_) | Work::Computation(_) | Work::Ignored(COMPUTES_REASON)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ci_runs_the_default_parts_and_then_those_of_its_tier() {
        let script = include_str!("../../../.ci/run");
        let own = PARTS.iter().filter(|part| part.tier == Tier::Ci).map(|part| part.name);
        let own = own.collect::<Vec<_>>().join(" ");
        assert!(script.ends_with(&format!("\ncargo xtask test\ncargo xtask test {own}\n")));
    }
}
