//! The schedule and results of the probes in one run of a service.
//!
//! At most one probe is in flight. A probe without an answer in time has failed, and a late answer
//! is ignored. A failure that load can cause as well is not a reason to kill by itself: the service
//! is examined, and the [`ServiceDiagnosis`] decides.

use super::{ProbeConfig, ProbeSymptom, ServiceDiagnosis, limits};
use crate::Now;

/// The result of one probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// The service is healthy.
    Good,
    /// It refused the connection, or gave a wrong answer.
    Bad,
    /// It has failed, or is busy.
    Unclear(ProbeSymptom),
}

/// The result of the probes so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Undecided, or unchanged.
    Undecided,
    /// `rise` successes in a row, or it already has more clients than it takes.
    Healthy,
    /// `fall` failures in a row.
    Unhealthy,
    /// For `busy_timeout`, no probe has passed and nothing has shown that it works.
    Overdue,
}

#[derive(Clone, Copy, Debug)]
enum NextProbe {
    /// The next probe is due at this time.
    At(Now),
    /// The probe is due since then, but was not sent yet.
    Due { since: Now },
    /// The probe was sent. `since` is the time at which it was due.
    InFlight { since: Now },
}

/// The probes in one run of a service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prober {
    config: ProbeConfig,
    began_at: Now,
    next: NextProbe,
    successes: u8,
    /// Failures in a row that load does not explain.
    failures: u8,
    /// The first unclear failure since the last sign of work.
    unclear_since: Option<Now>,
    /// An examination is due for this reason.
    examine: Option<ProbeSymptom>,
    /// Why it counts as busy, and when that was last found.
    busy: Option<(ServiceDiagnosis, Now)>,
    /// Until then, good probes do not end `busy`.
    refusing_until: Now,
    /// The last examination was due during the start, when a slow answer is normal.
    slow_start: bool,
}

/// Whether a service has become ready yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunPhase {
    Starting,
    Ready,
}

impl Prober {
    /// The service has been started: the first probe is due at once.
    pub(crate) fn new(config: ProbeConfig, now: Now) -> Prober {
        let next = NextProbe::Due { since: now };
        let unclear_since = None;
        let examine = None;
        let busy = None;
        Prober {
            config,
            began_at: now,
            next,
            successes: 0,
            failures: 0,
            unclear_since,
            examine,
            busy,
            refusing_until: now,
            slow_start: false,
        }
    }

    /// Changes the schedule from the next probe on. Counts are kept.
    pub(crate) fn adopt(&mut self, config: ProbeConfig) {
        self.config = config;
    }

    /// Forgets the probe in flight and the failed ones, and sends the next one an interval from
    /// now.
    pub(crate) fn postpone(&mut self, now: Now) {
        self.next = NextProbe::At(now.saturating_add(self.config.interval));
        self.failures = 0;
        self.unclear_since = None;
        self.examine = None;
    }

    /// Keeps the probes of a start as frequent as at its beginning.
    pub(crate) fn reset_start_time(&mut self, now: Now) {
        self.began_at = now;
    }

    /// Whether to send a probe now. Returns true once for each probe.
    pub(crate) fn take_due(&mut self) -> bool {
        match self.next {
            NextProbe::Due { since } => {
                self.next = NextProbe::InFlight { since };
                true
            }
            NextProbe::At(_) | NextProbe::InFlight { .. } => false,
        }
    }

    /// Takes the symptom for which an examination is due. Each unclear failure yields it once.
    pub(crate) fn take_symptom(&mut self) -> Option<ProbeSymptom> {
        self.examine.take()
    }

    /// Why the service counts as busy, if it does.
    pub(crate) fn busy(&self) -> Option<ServiceDiagnosis> {
        self.busy.map(|(finding, _)| finding)
    }

    /// Handles the answer to the probe in flight.
    pub(crate) fn handle_answer(
        &mut self,
        now: Now,
        result: ProbeOutcome,
        run: RunPhase,
    ) -> Verdict {
        match self.next {
            NextProbe::InFlight { since } => self.record_result(now, since, result, run),
            NextProbe::At(_) | NextProbe::Due { .. } => Verdict::Undecided,
        }
    }

    /// Handles the result of an examination. A finding of failure lets the failed probes count; any
    /// other finding clears them, and marks the service as busy.
    pub(crate) fn handle_examined(&mut self, now: Now, finding: ServiceDiagnosis) -> Verdict {
        if finding.is_failure() {
            return if self.failures >= self.config.fall {
                Verdict::Unhealthy
            } else {
                Verdict::Undecided
            };
        }
        if self.slow_start && self.successes > 0 {
            return Verdict::Undecided;
        }
        let has_clients = |finding| {
            matches!(finding, ServiceDiagnosis::Serving { .. } | ServiceDiagnosis::Full { .. })
        };
        let had_clients = self.busy().is_some_and(has_clients);
        self.failures = 0;
        self.busy = Some((finding, now));
        if finding.is_certain() {
            self.unclear_since = None;
        }
        // Clients that return after a restart can fill it before its first probe. One finding does
        // not show that: its only client may be the probe, which got its answer late.
        if had_clients && has_clients(finding) { Verdict::Healthy } else { Verdict::Undecided }
    }

    /// Handles timeouts and starts the next probe.
    pub(crate) fn handle_timer(&mut self, now: Now, run: RunPhase) -> Verdict {
        match self.next {
            NextProbe::At(at) if at <= now => {
                self.next = NextProbe::Due { since: now };
                Verdict::Undecided
            }
            NextProbe::Due { since } | NextProbe::InFlight { since }
                if since.saturating_add(self.config.timeout) <= now =>
            {
                self.record_result(now, since, ProbeOutcome::Unclear(ProbeSymptom::Silent), run)
            }
            NextProbe::At(_) | NextProbe::Due { .. } | NextProbe::InFlight { .. } => {
                Verdict::Undecided
            }
        }
    }

    pub(crate) fn deadline(&self) -> Now {
        match self.next {
            NextProbe::At(at) => at,
            NextProbe::Due { since } | NextProbe::InFlight { since } => {
                since.saturating_add(self.config.timeout)
            }
        }
    }

    /// Schedules the next probe, counts the result of the probe that was due at `since`, and
    /// returns the verdict. An unclear failure also requests an examination.
    fn record_result(
        &mut self,
        now: Now,
        since: Now,
        result: ProbeOutcome,
        run: RunPhase,
    ) -> Verdict {
        let backoff = now.saturating_sub(self.began_at) / limits::START_PROBE_DIVISOR;
        let interval = if run == RunPhase::Starting {
            self.config.interval.min(backoff.max(limits::START_PROBE))
        } else {
            self.config.interval
        };
        let next = since.saturating_add(interval);
        self.next = if next <= now { NextProbe::Due { since: now } } else { NextProbe::At(next) };
        if result == ProbeOutcome::Good {
            self.successes = self.successes.saturating_add(1);
            self.failures = 0;
            self.unclear_since = None;
            let has_hold_passed =
                |at: Now| now >= at.saturating_add(limits::BUSY_HOLD).max(self.refusing_until);
            self.busy.take_if(|(_, at)| run == RunPhase::Starting || has_hold_passed(*at));
            return if self.successes >= self.config.rise {
                Verdict::Healthy
            } else {
                Verdict::Undecided
            };
        }
        self.successes = 0;
        self.failures = self.failures.saturating_add(1);
        match result {
            // Many servers answer so until they are ready.
            ProbeOutcome::Unclear(ProbeSymptom::Unavailable) if run == RunPhase::Starting => {
                Verdict::Undecided
            }
            ProbeOutcome::Unclear(symptom) if !self.config.busy_timeout.is_zero() => {
                self.examine = Some(symptom);
                self.slow_start = run == RunPhase::Starting;
                if symptom != ProbeSymptom::Silent {
                    self.refusing_until = now.saturating_add(limits::BUSY_HOLD_AFTER_REFUSAL);
                }
                let since = *self.unclear_since.get_or_insert(now);
                if now >= since.saturating_add(self.config.busy_timeout) {
                    Verdict::Overdue
                } else {
                    Verdict::Undecided
                }
            }
            _ if self.failures >= self.config.fall => Verdict::Unhealthy,
            _ => Verdict::Undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_of_a_long_start_back_off() {
        let interval = Now::from_secs(10);
        let config =
            ProbeConfig { interval, timeout: interval, rise: 1, fall: 2, busy_timeout: Now::ZERO };
        let mut prober = Prober::new(config, Now::ZERO);
        let mut now = Now::ZERO;
        for _ in 0..100 {
            prober.record_result(now, now, ProbeOutcome::Bad, RunPhase::Starting);
            assert!(prober.deadline() <= now + limits::START_PROBE.max(now / 10));
            now = prober.deadline();
        }
        assert!(now > Now::from_secs(100), "{now:?}");
    }

    #[test]
    fn busy_state_lasts_longer_after_a_refusal_than_after_a_timeout() {
        let second = Now::from_secs(1);
        let config = ProbeConfig {
            interval: second,
            timeout: second,
            rise: 1,
            fall: 2,
            busy_timeout: 300 * second,
        };
        for (symptom, seconds) in [
            (ProbeSymptom::Silent, 15),
            (ProbeSymptom::Closed, 60),
            (ProbeSymptom::Unavailable, 60),
        ] {
            let mut prober = Prober::new(config, Now::ZERO);
            prober.record_result(
                Now::ZERO,
                Now::ZERO,
                ProbeOutcome::Unclear(symptom),
                RunPhase::Ready,
            );
            prober.handle_examined(Now::ZERO, ServiceDiagnosis::Full { connections: 1000 });
            let seconds_until_not_busy = (1..100).find(|n| {
                prober.record_result(*n * second, *n * second, ProbeOutcome::Good, RunPhase::Ready);
                prober.busy().is_none()
            });
            assert_eq!(seconds_until_not_busy, Some(seconds), "{symptom:?}");
        }
    }
}
