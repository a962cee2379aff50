//! Decides from the servers' answers whether the clock is slewed, stepped or left alone, and when
//! they are asked again. No I/O, and no clock. Offsets are in microseconds.

use std::time::Duration;

use kodo_processes::time::{Correction, Report};

use super::packet::{Answer, SECOND};

/// Clocks agree if they differ by no more than this.
const AGREEMENT: i64 = SECOND;
/// Up to this offset, a synchronized clock is slewed. That takes five hours.
const SLEW: i64 = 10 * SECOND;
/// One server alone never steps a synchronized clock further (`PANICT` of RFC 5905).
const PANIC: i64 = 1000 * SECOND;
/// Below this offset, the time between rounds grows.
const SMALL: i64 = SECOND / 8;
/// Rounds in a row that must find the same offset before a step.
const ROUNDS: u8 = 3;
/// Until this uptime, one round is enough: services have hardly begun.
const BOOTING: Duration = Duration::from_secs(60);
/// A server that is silent for this long no longer counts when a majority is needed.
const ABSENT: Duration = Duration::from_secs(180);
/// The shortest (RFC 4330, section 10), the usual and the longest time between two rounds.
const SHORTEST: Duration = Duration::from_secs(16);
pub(super) const POLL: Duration = Duration::from_secs(64);
const LONGEST: Duration = Duration::from_secs(2048);

#[derive(Debug, Default)]
pub(super) struct Selector {
    was_synchronized: bool,
    /// By server: the uptime since which it has given no time.
    silent_since: Vec<Option<Duration>>,
    /// The offset of a step that awaits confirmation, and the rounds that found it.
    pending: Option<(i64, u8)>,
    /// Whether the last round corrected the clock.
    corrected: bool,
    pause: Duration,
    /// The shortest pause that servers' rate limits allow.
    floor: Duration,
}

/// Whether two offsets differ by at most [`AGREEMENT`].
fn agree(one: i64, other: i64) -> bool {
    (one - other).abs() <= AGREEMENT
}

/// Formats servers with their offsets in rounded seconds, such as `a +2 s, b -1 s`.
fn describe(offsets: &[(i64, &str)]) -> String {
    let one = |(offset, name): &(i64, &str)| {
        format!("{name} {:+} s", (offset + SECOND / 2).div_euclid(SECOND))
    };
    offsets.iter().map(one).collect::<Vec<_>>().join(", ")
}

impl Selector {
    /// Evaluates one round, which has the name and answer of each server in the cluster file.
    /// Returns the correction of the clock and any problems, and sets the pause until the next
    /// round.
    pub(super) fn evaluate_round(&mut self, uptime: Duration, round: &[(&str, Answer)]) -> Report {
        let mut offsets = Vec::new();
        let mut problems = Vec::new();
        // A rate limit fades, because a pool's name resolves to other servers after a while.
        self.floor -= self.floor / 16;
        for (name, answer) in round {
            match answer {
                Answer::Offset(offset) => offsets.push((*offset, *name)),
                Answer::SlowDown => {
                    self.floor = (self.pause() * 2).clamp(POLL, LONGEST);
                    problems.push(format!("the NTP server {name} limits the rate of requests"));
                }
                Answer::Denied => problems.push(format!("the NTP server {name} denies access")),
                Answer::None => {}
            }
        }
        offsets.sort_unstable();
        let servers = self.count_present(uptime, round);
        let pending = self.pending.take();
        let correction = (!offsets.is_empty()).then(|| {
            let found = majority(&offsets, servers, &mut problems);
            found
                .and_then(|offset| self.choose_correction(uptime, offset, servers, pending))
                .unwrap_or_else(|why| {
                    problems.insert(0, why);
                    Correction::Unknown
                })
        });
        let corrects = matches!(correction, Some(Correction::Slew(_) | Correction::Step(_)));
        let corrected = std::mem::replace(&mut self.corrected, corrects);
        self.was_synchronized |= corrects;
        self.pause = match correction {
            Some(Correction::Slew(offset)) if offset.abs() < SMALL => (self.pause * 2).max(POLL),
            Some(Correction::Slew(_)) => (self.pause / 2).max(POLL),
            _ if self.pending.is_some() => SHORTEST,
            _ if corrects || corrected => POLL,
            _ => self.pause * 2,
        }
        .clamp(SHORTEST, LONGEST);
        Report { correction, problem: (!problems.is_empty()).then(|| problems.join("; ")) }
    }

    /// Records which servers are silent in this round. Returns how many count for a majority: all
    /// but those that have given no time for [`ABSENT`].
    fn count_present(&mut self, uptime: Duration, round: &[(&str, Answer)]) -> usize {
        self.silent_since.resize(round.len(), None);
        for (since, (_, answer)) in self.silent_since.iter_mut().zip(round) {
            *since = (!matches!(answer, Answer::Offset(_))).then(|| since.unwrap_or(uptime));
        }
        self.silent_since
            .iter()
            .filter(|since| since.is_none_or(|since| uptime < since + ABSENT))
            .count()
    }

    /// The time until the next round.
    pub(super) fn pause(&self) -> Duration {
        self.pause.max(self.floor)
    }

    /// Decides whether to slew or step the clock by `offset`. `servers` is the number of servers
    /// that count, and `pending` is the unconfirmed step of the last round. The error explains why
    /// the clock is left alone for now.
    fn choose_correction(
        &mut self,
        uptime: Duration,
        offset: i64,
        servers: usize,
        pending: Option<(i64, u8)>,
    ) -> Result<Correction, String> {
        let seconds = offset / SECOND;
        let rounds = 1 + pending
            .filter(|(earlier, _)| agree(*earlier, offset))
            .map_or(0, |(_, rounds)| rounds);
        let is_small = if self.was_synchronized { offset.abs() <= SLEW } else { agree(offset, 0) };
        if !self.was_synchronized && uptime < BOOTING {
            Ok(Correction::Step(offset))
        } else if is_small {
            Ok(Correction::Slew(offset))
        } else if self.was_synchronized && servers == 1 && offset.abs() > PANIC {
            Err(format!(
                "the only NTP server has jumped by {seconds:+} s; if it is right, add a second one to `ntp`, or reboot"
            ))
        } else if rounds == ROUNDS {
            Ok(Correction::Step(offset))
        } else {
            self.pending = Some((offset, rounds));
            Err(format!("NTP differs by {seconds:+} s; the clock is set if {ROUNDS} polls agree"))
        }
    }
}

/// Returns the median of the largest group of agreeing `offsets`, which must be sorted. Adds the
/// other servers to `problems`.
///
/// Fails unless the group outnumbers the other answers. A group that is not a majority of all
/// `servers` may only confirm that the clock is right.
fn majority(
    offsets: &[(i64, &str)],
    servers: usize,
    problems: &mut Vec<String>,
) -> Result<i64, String> {
    let group = |first: usize| {
        let (lowest, _) = offsets[first];
        first..first + offsets[first..].partition_point(|(offset, _)| agree(*offset, lowest))
    };
    let largest =
        (0..offsets.len()).map(group).max_by_key(ExactSizeIterator::len).unwrap_or_default();
    let others = [&offsets[..largest.start], &offsets[largest.end..]].concat();
    let count = largest.len();
    let agreeing = &offsets[largest];
    if count <= others.len() {
        return Err(format!("the NTP servers disagree: {}", describe(offsets)));
    }
    let (upper, _) = agreeing[count / 2];
    let (lower, _) = agreeing[(count - 1) / 2];
    let median = upper.midpoint(lower);
    if count * 2 <= servers && !agree(median, 0) {
        return Err(format!("too few NTP servers answer to confirm {}", describe(agreeing)));
    }
    if !others.is_empty() {
        let others: Vec<_> = others.iter().map(|(offset, name)| (offset - median, *name)).collect();
        problems.push(format!(
            "ignoring NTP servers that disagree with the majority: {}",
            describe(&others)
        ));
    }
    Ok(median)
}

#[cfg(test)]
mod tests {
    use super::Correction::{Slew, Step, Unknown};
    use super::*;

    const HOUR: i64 = 3600 * SECOND;
    const RIGHT: Answer = Answer::Offset(0);
    const AHEAD: Answer = Answer::Offset(HOUR);

    fn round(selector: &mut Selector, uptime: Duration, answers: &[Answer]) -> Report {
        selector.evaluate_round(
            uptime,
            &["a", "b", "c"].into_iter().zip(answers.iter().copied()).collect::<Vec<_>>(),
        )
    }

    #[test]
    fn last_server_of_two_sets_the_clock_once_the_other_is_absent() {
        let mut selector = Selector::default();
        let mut uptime = Duration::from_secs(10);
        while round(&mut selector, uptime, &[AHEAD, Answer::None]).correction != Some(Step(HOUR)) {
            uptime += selector.pause();
            assert!(uptime < 2 * ABSENT);
        }
        assert!(uptime > ABSENT);
    }

    /// The corrections of a node that has run for a while.
    fn corrections<const N: usize>(rounds: [&[Answer]; N]) -> [Correction; N] {
        let mut selector = Selector::default();
        rounds.map(|answers| round(&mut selector, BOOTING, answers).correction.unwrap())
    }

    #[test]
    fn boot_steps_only_to_a_majority() {
        let boot = |answers| round(&mut Selector::default(), Duration::ZERO, answers);
        let problem = Some("the NTP servers disagree: a +0 s, b +3600 s".to_owned());
        assert_eq!(boot(&[RIGHT, AHEAD]), Report { correction: Some(Unknown), problem });
        assert_eq!(boot(&[Answer::None, AHEAD]).correction, Some(Unknown), "a lost packet");
        assert_eq!(boot(&[AHEAD]).correction, Some(Step(HOUR)));
        let three = boot(&[RIGHT, AHEAD, RIGHT]);
        assert_eq!(three.correction, Some(Step(0)));
        assert!(three.problem.unwrap().ends_with("majority: b +3600 s"));
    }

    #[test]
    fn running_node_steps_after_three_equal_rounds() {
        let right = &[RIGHT; 2][..];
        let ahead = &[AHEAD; 2][..];
        let all = corrections([ahead, ahead, right, ahead, ahead, ahead]);
        assert_eq!(all, [Unknown, Unknown, Slew(0), Unknown, Unknown, Step(HOUR)]);
        assert_eq!(corrections([&[RIGHT, Answer::None]]), [Slew(0)]);
    }

    #[test]
    fn only_server_cannot_move_a_synchronized_clock_far() {
        assert_eq!(corrections([&[RIGHT], &[AHEAD], &[AHEAD], &[AHEAD]])[3], Unknown);
        assert_eq!(corrections([&[AHEAD], &[AHEAD], &[AHEAD]])[2], Step(HOUR));
    }

    #[test]
    fn pauses_grow_and_obey_a_rate_limit() {
        let pauses = |answers: &[Answer]| -> Vec<u64> {
            let mut selector = Selector::default();
            let pause = |answer: &Answer| {
                round(&mut selector, BOOTING, &[*answer]);
                selector.pause().as_secs()
            };
            answers.iter().map(pause).collect()
        };
        assert_eq!(pauses(&[RIGHT; 7]), [64, 128, 256, 512, 1024, 2048, 2048]);
        assert_eq!(pauses(&[Answer::None; 3]), [16, 32, 64]);
        assert_eq!(pauses(&[Answer::SlowDown, Answer::SlowDown, AHEAD]), [64, 120, 112]);
    }
}
