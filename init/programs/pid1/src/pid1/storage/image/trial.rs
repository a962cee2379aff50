//! The trial of a new image: when to confirm it, and when to roll it back. No I/O.
//!
//! An image is confirmed once the node has had no [`ImageDefect`] for [`HEALTHY`]. A standby node
//! cannot show that its services start, so a probation follows: the image is still rolled back if a
//! group fails that has never run with it. That is what happens when the next node hands its groups
//! over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kodo_api::ImageDefect;

/// Time without a defect that confirms an image. A group that ran for as long works with it.
const HEALTHY: Duration = Duration::from_secs(20);
/// Time to become healthy, after the time that a node waits for the others when it boots.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for which a group must stay barred. A node that is the last one retries meanwhile.
const BARRED: Duration = Duration::from_secs(10);
/// Length of the probation: more than a rolling upgrade takes.
const PROBATION: Duration = Duration::from_secs(60 * 60);

/// The state of the node at one moment.
#[derive(Debug, Default)]
pub(super) struct HealthSample {
    pub(super) defect: Option<ImageDefect>,
    /// The groups that run on this node.
    pub(super) started: Vec<String>,
    /// A replica is being resynchronised, which may take hours, or files are being loaded.
    pub(super) catching_up: bool,
    /// A reboot would take a group away from clients.
    pub(super) indispensable: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Confirm,
    RollBack(ImageDefect),
    /// The probation is over.
    Keep,
}

/// Decides from regular samples whether to confirm an image or to roll it back.
#[derive(Debug)]
pub(super) struct ImageJudge {
    /// The node must be healthy by then.
    deadline: Duration,
    healthy_since: Option<Duration>,
    barred_since: Option<Duration>,
    confirmed_at: Option<Duration>,
    started_since: BTreeMap<String, Duration>,
    proven: BTreeSet<String>,
}

impl ImageJudge {
    /// `joined` is the time by which a healthy node is a member.
    pub(super) fn new(joined: Duration) -> ImageJudge {
        ImageJudge {
            deadline: joined + TIMEOUT,
            healthy_since: None,
            barred_since: None,
            confirmed_at: None,
            started_since: BTreeMap::new(),
            proven: BTreeSet::new(),
        }
    }

    /// Takes a sample, about once a second. Only [`Verdict::Confirm`] is followed by another one.
    pub(super) fn observe(&mut self, now: Duration, sample: HealthSample) -> Option<Verdict> {
        self.started_since.retain(|group, _| sample.started.contains(group));
        for group in sample.started {
            if now >= *self.started_since.entry(group.clone()).or_insert(now) + HEALTHY {
                self.proven.insert(group);
            }
        }
        if sample.catching_up {
            self.deadline = self.deadline.max(now + TIMEOUT);
        }
        let barred = matches!(&sample.defect, Some(ImageDefect::Failed(failure)) if !self.proven.contains(failure));
        // Tracks since when a condition holds, and returns whether it has held for `time`.
        let lasts = |since: &mut Option<Duration>, holds: bool, time: Duration| {
            *since = holds.then(|| since.unwrap_or(now));
            since.is_some_and(|since| now >= since + time)
        };
        let barred = lasts(&mut self.barred_since, barred, BARRED);
        let healthy = lasts(&mut self.healthy_since, sample.defect.is_none(), HEALTHY);
        let overdue = self.confirmed_at.is_none() && now >= self.deadline;
        match (sample.defect, self.confirmed_at) {
            (_, Some(at)) if now >= at + PROBATION => Some(Verdict::Keep),
            (Some(defect), _) if (barred || overdue) && !sample.indispensable => {
                Some(Verdict::RollBack(defect))
            }
            (None, None) if healthy => {
                self.confirmed_at = Some(now);
                Some(Verdict::Confirm)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::pid1::storage::image::trial::*;

    /// Simulates two hours, and returns each verdict with its second.
    fn verdicts(sample: impl Fn(u64) -> HealthSample) -> Vec<(u64, Verdict)> {
        let mut judge = ImageJudge::new(Duration::from_secs(20));
        let mut all: Vec<(u64, Verdict)> = Vec::new();
        for second in 0..7200 {
            if all.iter().all(|(_, verdict)| *verdict == Verdict::Confirm) {
                let verdict = judge.observe(Duration::from_secs(second), sample(second));
                all.extend(verdict.map(|verdict| (second, verdict)));
            }
        }
        all
    }

    fn with(defect: Option<ImageDefect>) -> HealthSample {
        HealthSample { defect, ..HealthSample::default() }
    }

    fn failed() -> ImageDefect {
        ImageDefect::Failed("www".to_owned())
    }

    #[test]
    fn a_confirmed_image_survives_the_loss_of_its_network() {
        let found = verdicts(|at| with((!(5..60).contains(&at)).then_some(ImageDefect::NoNetwork)));
        assert_eq!(found, [(25, Verdict::Confirm), (3625, Verdict::Keep)]);
    }

    #[test]
    fn a_node_that_never_joins_rolls_back() {
        let found = verdicts(|_| with(Some(ImageDefect::NoMember)));
        assert_eq!(found, [(140, Verdict::RollBack(ImageDefect::NoMember))]);
    }

    #[test]
    fn a_resync_extends_the_trial() {
        let syncing = |at| HealthSample {
            catching_up: at < 900,
            ..with((at < 900).then_some(ImageDefect::NoMember))
        };
        assert_eq!(verdicts(syncing)[0], (920, Verdict::Confirm));
    }

    #[test]
    fn a_group_that_fails_at_its_first_start_ends_the_probation() {
        let found = verdicts(|at| with((at >= 100).then(failed)));
        assert_eq!(found, [(20, Verdict::Confirm), (110, Verdict::RollBack(failed()))]);
    }

    #[test]
    fn a_group_that_has_run_does_not_end_the_probation() {
        let found = verdicts(|at| HealthSample {
            started: (at < 100).then(|| "www".to_owned()).into_iter().collect(),
            ..with((at >= 100).then(failed))
        });
        assert_eq!(found, [(20, Verdict::Confirm), (3620, Verdict::Keep)]);
    }

    #[test]
    fn the_only_node_that_serves_postpones_its_rollback() {
        let found = verdicts(|at| HealthSample { indispensable: at < 500, ..with(Some(failed())) });
        assert_eq!(found, [(500, Verdict::RollBack(failed()))]);
    }
}
