//! Decides from health checks whether a running service works with new files. No I/O.

use std::time::Duration;

use kodo_processes::probe::Routes;

/// Time after the reload signal in which a successful check may still be the old configuration's.
const RELOADING: Duration = Duration::from_secs(3);
/// Successful checks after that time.
const SUCCESSES: u8 = 2;
/// Time for a result to arrive, beyond the period of the health check.
const SLACK: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(super) struct Watch {
    period: Duration,
    /// When the next result is overdue.
    deadline: Duration,
    /// When the new files were installed, or their reload signal last waited. Before the
    /// installation, the service must prove healthy with the old ones: otherwise a failure would say
    /// nothing, and a repair would be rolled back.
    installed: Option<Duration>,
    successes: u8,
    /// The routes of a proxy that had no server with the old files.
    unserved: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait,
    /// Install the new files now, and send the reload signal.
    Install,
    /// The service does not run here, or is unhealthy already.
    NotRunning,
    Healthy,
    Unhealthy(String),
}

impl Watch {
    pub(super) fn new(now: Duration, period: Duration) -> Watch {
        Watch { period, deadline: now + period + SLACK, installed: None, successes: 0, unserved: 0 }
    }

    /// Judges the result of a health check. Before the new files are installed, a success allows
    /// their installation. Afterwards, a failure or an additional route without servers rejects
    /// them, and [`SUCCESSES`] successes accept them.
    pub(super) fn handle_health(
        &mut self,
        now: Duration,
        result: Result<Routes, String>,
    ) -> Verdict {
        self.deadline = now + self.period + SLACK;
        match (self.installed, result) {
            (None, Ok(routes)) => {
                self.unserved = routes.unserved;
                Verdict::Install
            }
            (None, Err(_)) => Verdict::NotRunning,
            (Some(_), Err(why)) => Verdict::Unhealthy(why),
            (Some(_), Ok(routes)) if routes.unserved > self.unserved => {
                Verdict::Unhealthy(format!(
                    "no server of the route {} takes clients: correct its address, start it first, or \
                 give the route an `emergency` server",
                    routes.example
                ))
            }
            (Some(installed), Ok(routes)) => {
                self.successes += u8::from(now >= installed + RELOADING && !routes.unchecked);
                if self.successes >= SUCCESSES { Verdict::Healthy } else { Verdict::Wait }
            }
        }
    }

    pub(super) fn handle_installed(&mut self, now: Duration) {
        (self.installed, self.deadline) = (Some(now), now + self.period + SLACK);
    }

    /// The service still runs with the old files, so its successes until now prove nothing.
    pub(super) fn handle_reload_waits(&mut self, now: Duration) {
        (self.installed, self.successes) = (self.installed.and(Some(now)), 0);
    }

    pub(super) fn is_installed(&self) -> bool {
        self.installed.is_some()
    }

    pub(super) fn handle_time(&self, now: Duration) -> Verdict {
        match self.installed {
            _ if now < self.deadline => Verdict::Wait,
            None => Verdict::NotRunning,
            Some(_) => Verdict::Unhealthy("its health check gave no result".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn checks_right_after_the_reload_do_not_count_and_silence_is_a_failure() {
        let mut watch = Watch::new(Duration::ZERO, SECOND);
        assert_eq!(watch.handle_time(3 * SECOND), Verdict::NotRunning);
        assert_eq!(watch.handle_health(SECOND, Err("down".into())), Verdict::NotRunning);
        assert_eq!(watch.handle_health(SECOND, Ok(Routes::default())), Verdict::Install);
        watch.handle_installed(SECOND);
        for second in 2..5 {
            assert_eq!(watch.handle_health(second * SECOND, Ok(Routes::default())), Verdict::Wait);
        }
        assert!(matches!(watch.handle_time(7 * SECOND), Verdict::Unhealthy(_)));
        assert_eq!(watch.handle_health(5 * SECOND, Ok(Routes::default())), Verdict::Healthy);
    }

    #[test]
    fn checks_count_from_the_reload_signal_if_that_waits() {
        let mut watch = Watch::new(Duration::ZERO, SECOND);
        watch.handle_reload_waits(Duration::ZERO);
        assert_eq!(watch.handle_health(SECOND, Ok(Routes::default())), Verdict::Install);
        watch.handle_installed(SECOND);
        for second in 2..14 {
            if second <= 10 {
                watch.handle_reload_waits(second * SECOND);
            }
            assert_eq!(watch.handle_health(second * SECOND, Ok(Routes::default())), Verdict::Wait);
        }
        assert_eq!(watch.handle_health(14 * SECOND, Ok(Routes::default())), Verdict::Healthy);
    }

    #[test]
    fn change_must_not_leave_one_more_route_without_a_server() {
        let routes =
            |unserved, unchecked| Ok(Routes { unserved, unchecked, example: "a.1".into() });
        let mut watch = Watch::new(Duration::ZERO, SECOND);
        assert_eq!(watch.handle_health(SECOND, routes(1, false)), Verdict::Install);
        watch.handle_installed(SECOND);
        for second in 2..9 {
            assert_eq!(watch.handle_health(second * SECOND, routes(1, true)), Verdict::Wait);
        }
        assert!(matches!(watch.handle_health(9 * SECOND, routes(2, false)), Verdict::Unhealthy(_)));
    }
}
