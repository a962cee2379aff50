//! Generated schedules of trials, cancellations and restarts, with a service that treats its signal as
//! HAProxy does, and with helpers that answer late.

use std::collections::VecDeque;

use super::*;

const TICK: Duration = Duration::from_millis(50);
const PERIOD: Duration = Duration::from_secs(2);
/// Trials and restarts happen only before this time.
const CALM: Duration = Duration::from_secs(60);

/// Files are named by the number of their trial. Those with an odd number are broken.
fn is_broken(files: u64) -> bool {
    files % 2 == 1
}

#[derive(Default)]
struct Service {
    loaded: u64,
    /// The files that it is reading, and when it begins to serve them.
    loading: Option<(u64, Duration)>,
    /// Before this time the signal ends it.
    handler_at: Duration,
    /// Before this time it fails its checks, and its handler does nothing.
    ready_at: Duration,
    ignores_until: Duration,
}

#[derive(Default)]
struct World {
    rng: fastrand::Rng,
    now: Duration,
    reloader: Reloader,
    service: Service,
    /// The files of the last trial that has passed, and those in the service's directory.
    accepted: u64,
    installed: u64,
    trial: Option<u64>,
    to_svc: Option<Readiness>,
    from_svc: Option<Readiness>,
    to_files: VecDeque<(u64, Verdict)>,
    /// The result of the check under way, and when that arrives.
    check: Option<(Result<Routes, ProbeError>, Duration)>,
    /// Whether broken files cost a route its servers, and pass the check itself.
    is_proxy: bool,
    has_restarted: bool,
    verdicts: Vec<Verdict>,
}

impl World {
    fn one_in(&mut self, ticks: u32) -> bool {
        self.rng.u32(..ticks) == 0
    }

    fn within(&mut self, seconds: u32) -> Duration {
        self.now + TICK * self.rng.u32(..seconds * 20)
    }

    fn install(&mut self, files: u64) {
        if core::mem::replace(&mut self.installed, files) != files {
            self.reloader.handle_request(self.now);
        }
    }

    fn start(&mut self) {
        // The svc helper takes requests in order.
        self.signal();
        let (handler_at, ready_at) = (self.within(8), self.within(8));
        self.service =
            Service { loaded: self.installed, handler_at, ready_at, ..Service::default() };
        self.check = None;
        self.reloader.handle_start(self.now);
    }

    fn signal(&mut self) {
        let Some(needs) = self.to_svc.take() else { return };
        let found = match self.now {
            now if now < self.service.handler_at => Readiness::NoHandler,
            now if now < self.service.ignores_until => Readiness::Ignores,
            _ => Readiness::Handles,
        };
        self.from_svc = Some(found);
        assert!(found < needs || found == Readiness::Handles, "signalled in the state {found:?}");
        if found >= needs && self.now >= self.service.ready_at {
            let done = self.within(2);
            self.service.loading = Some((self.installed, done));
            self.service.ignores_until = done.max(self.within(12));
        }
    }

    fn follow(&mut self, number: u64, verdict: Verdict) {
        let is_current = self.trial == Some(number);
        match verdict {
            _ if !is_current => return self.reloader.handle_installed(number, false),
            Verdict::Install => {
                self.install(number);
                return self.reloader.handle_installed(number, true);
            }
            Verdict::Healthy => {
                assert!(!is_broken(number) && self.service.loaded == number, "passed untried");
                self.accepted = number;
            }
            Verdict::NotRunning => assert!(self.has_restarted, "a healthy service was not tried"),
            _ => assert!(is_broken(number) || self.has_restarted, "good files: {verdict:?}"),
        }
        self.verdicts.push(verdict);
        self.trial = None;
        self.install(self.accepted);
    }

    fn check(&mut self) {
        if let Some((result, _)) = self.check.take_if(|(_, at)| self.now >= *at) {
            self.reloader.handle_check(self.now, result);
        } else if self.check.is_none() {
            self.reloader.handle_check_start(self.now);
            let fails = is_broken(self.service.loaded);
            // One route never has a server, and routes are read only during a trial.
            let unserved = u32::from(self.reloader.is_on_trial()) * (1 + u32::from(fails));
            let result = match self.now < self.service.ready_at || (fails && !self.is_proxy) {
                true => Err(ProbeError::Refused),
                false => Ok(Routes { unserved, ..Routes::default() }),
            };
            self.check = Some((result, self.within(2)));
        }
    }

    fn drain(&mut self) {
        while let Some(output) = self.reloader.poll(self.now) {
            match output {
                Output::Signal(needs) => self.to_svc = Some(needs),
                Output::Verdict(number, verdict) => self.to_files.push_back((number, verdict)),
            }
        }
        assert!(self.reloader.deadline() > self.now, "PID 1 would spin");
    }

    fn tick(&mut self, tick: u64, restarts: bool) {
        self.now += TICK;
        if let Some((files, _)) = self.service.loading.take_if(|(_, at)| self.now >= *at) {
            self.service.loaded = files;
        }
        if self.now < CALM && self.one_in(if self.trial.is_some() { 400 } else { 30 }) {
            self.install(self.accepted);
            self.trial = Some(tick);
            self.reloader.handle_trial(self.now, tick, PERIOD);
        }
        if restarts && self.now < CALM && self.one_in(300) {
            self.has_restarted = true;
            self.reloader.handle_exit(Exit::Code(1));
            self.start();
        }
        if self.one_in(3)
            && let Some(found) = self.from_svc.take()
        {
            self.reloader.handle_attempt(self.now, Some(found));
        }
        if self.one_in(3) {
            self.signal();
        }
        if self.one_in(10)
            && let Some((number, verdict)) = self.to_files.pop_front()
        {
            self.follow(number, verdict);
        }
        self.drain();
        self.check();
        self.drain();
    }
}

#[test]
fn only_tried_files_pass_and_the_service_ends_with_the_installed_ones() {
    let mut seen = Vec::new();
    for seed in 0..2000 {
        println!("seed {seed}");
        let mut world = World {
            rng: fastrand::Rng::with_seed(seed),
            is_proxy: seed % 4 < 2,
            ..World::default()
        };
        (1..3000).for_each(|tick| world.tick(tick, seed % 2 == 1));
        assert_eq!(world.trial, None);
        assert_eq!(world.reloader.deadline(), Duration::MAX);
        // The supervisor restarts a service that has never passed a check.
        assert!(world.service.loaded == world.accepted || world.reloader.is_starting);
        seen.append(&mut world.verdicts);
    }
    for verdict in [
        Verdict::Healthy,
        Verdict::NotRunning,
        Verdict::Exited(Exit::Code(1)),
        Verdict::CheckFailed(ProbeError::Refused),
        Verdict::Unserved(String::new()),
    ] {
        assert!(seen.contains(&verdict), "no schedule reaches {verdict:?}");
    }
}

/// A trial whose files were installed at the time zero.
fn installed(period: Duration) -> Reloader {
    let mut reloader = Reloader::default();
    reloader.handle_trial(Duration::ZERO, 1, period);
    reloader.handle_check(Duration::ZERO, Ok(Routes::default()));
    assert_eq!(reloader.poll(Duration::ZERO), Some(Output::Verdict(1, Verdict::Install)));
    reloader.handle_installed(1, true);
    reloader
}

#[test]
fn ignored_signal_fails_a_trial_and_requests_do_not_extend_its_wait() {
    let mut reloader = installed(2 * LIMIT);
    for now in [Duration::ZERO, LIMIT / 2, LIMIT] {
        reloader.handle_request(now);
        assert!(matches!(reloader.poll(now), Some(Output::Signal(_))));
        assert_eq!(reloader.handle_attempt(now, Some(Readiness::Ignores)), now == LIMIT);
    }
    assert_eq!(reloader.poll(LIMIT), Some(Output::Verdict(1, Verdict::SignalIgnored)));
}

#[test]
fn unchecked_routes_prove_nothing_and_silence_is_a_failure() {
    let mut reloader = installed(PERIOD);
    for _ in 0..SUCCESSES {
        reloader.handle_check(PERIOD, Ok(Routes { unchecked: true, ..Routes::default() }));
    }
    assert_eq!(reloader.poll(reloader.deadline()), Some(Output::Verdict(1, Verdict::Silent)));
}

#[test]
fn handler_is_awaited_only_if_there_was_one_and_not_after_a_stop() {
    let mut reloader = Reloader::default();
    for (needs, found) in [
        (Readiness::NoHandler, Readiness::NoHandler),
        (Readiness::NoHandler, Readiness::Handles),
        (Readiness::Handles, Readiness::NoHandler),
    ] {
        reloader.handle_request(START);
        assert_eq!(reloader.poll(START), Some(Output::Signal(needs)));
        reloader.handle_attempt(START, Some(found));
    }
    reloader.handle_stop();
    assert_eq!(reloader.poll(LIMIT), None);
}

#[test]
fn process_that_starts_with_the_new_files_gets_no_signal() {
    let mut reloader = Reloader::default();
    reloader.handle_start(START);
    reloader.handle_stop();
    reloader.handle_request(START);
    assert!(matches!(reloader.poll(START), Some(Output::Signal(_))));
    reloader.handle_attempt(START, None);
    reloader.handle_start(LIMIT);
    reloader.handle_check(LIMIT, Ok(Routes::default()));
    assert_eq!(reloader.poll(LIMIT), None);
}

#[test]
fn signal_that_is_ignored_before_the_installation_ends_no_trial() {
    let mut reloader = Reloader::default();
    reloader.handle_request(Duration::ZERO);
    reloader.handle_trial(LIMIT, 1, PERIOD);
    assert_eq!(reloader.poll(LIMIT), Some(Output::Signal(Readiness::Ignores)));
    assert!(reloader.handle_attempt(LIMIT, Some(Readiness::Ignores)) && reloader.is_on_trial());
}
