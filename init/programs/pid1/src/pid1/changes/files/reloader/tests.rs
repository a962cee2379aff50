//! Generated schedules of new files and restarts, with a service that treats its signal as HAProxy
//! does, and with a helper that answers late.

use crate::pid1::changes::files::reloader::*;

const TICK: Duration = Duration::from_millis(50);
/// New files and restarts happen only before this time.
const LAST_DISTURBANCE: Duration = Duration::from_secs(60);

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
struct Simulation {
    rng: fastrand::Rng,
    now: Duration,
    reloader: Reloader,
    service: Service,
    /// The files in the service's directory, by the tick of their installation.
    installed: u64,
    to_svc: Option<ReloadReadiness>,
    from_svc: Option<ReloadReadiness>,
    /// The files that have answered the check under way, and when its result arrives.
    check: Option<(Option<u64>, Duration)>,
    /// The good results that were those of the present files.
    valid_checks: u32,
}

impl Simulation {
    fn one_in(&mut self, ticks: u32) -> bool {
        self.rng.u32(..ticks) == 0
    }

    /// A random time within the next `seconds`.
    fn within(&mut self, seconds: u32) -> Duration {
        self.now + TICK * self.rng.u32(..seconds * 20)
    }

    fn restart(&mut self) {
        self.reloader.handle_stop();
        // The svc helper takes requests in order.
        self.signal();
        let handler_at = self.within(8);
        let ready_at = self.within(8);
        self.service =
            Service { loaded: self.installed, handler_at, ready_at, ..Service::default() };
        self.check = None;
        self.reloader.handle_start(self.now);
    }

    /// Plays the svc helper: delivers the requested signal if the service is ready for it.
    fn signal(&mut self) {
        let Some(needs) = self.to_svc.take() else { return };
        let found = match self.now {
            now if now < self.service.handler_at => ReloadReadiness::NoHandler,
            now if now < self.service.ignores_until => ReloadReadiness::Ignores,
            _ => ReloadReadiness::Handles,
        };
        self.from_svc = Some(found);
        assert!(
            found < needs || found == ReloadReadiness::Handles,
            "signalled in the state {found:?}"
        );
        if found >= needs && self.now >= self.service.ready_at {
            let done = self.within(2);
            self.service.loading = Some((self.installed, done));
            self.service.ignores_until = done.max(self.within(12));
        }
    }

    /// Finishes the health check under way if it is due, or starts the next one.
    fn check(&mut self) {
        if let Some((answered, _)) = self.check.take_if(|(_, at)| self.now >= *at) {
            if self.reloader.handle_check(self.now, answered.is_some()) && answered.is_some() {
                assert_eq!(answered, Some(self.installed), "other files count as the present ones");
                self.valid_checks += 1;
            }
        } else if self.check.is_none() {
            self.reloader.handle_check_start(self.now);
            let answered = (self.now >= self.service.ready_at).then_some(self.service.loaded);
            self.check = Some((answered, self.within(2)));
        }
    }

    fn tick(&mut self, tick: u64, restarts: bool) {
        self.now += TICK;
        if let Some((files, _)) = self.service.loading.take_if(|(_, at)| self.now >= *at) {
            self.service.loaded = files;
        }
        if self.now < LAST_DISTURBANCE && self.one_in(150) {
            self.installed = tick;
            self.reloader.handle_request(self.now);
        }
        if restarts && self.now < LAST_DISTURBANCE && self.one_in(300) {
            self.restart();
        }
        if self.one_in(3)
            && let Some(found) = self.from_svc.take()
        {
            self.reloader.handle_attempt(self.now, Some(found));
        }
        if self.one_in(3) {
            self.signal();
        }
        self.check();
        self.to_svc = self.reloader.poll(self.now).or(self.to_svc);
        assert!(self.reloader.deadline() > self.now, "PID 1 would spin");
    }
}

#[test]
fn only_checks_of_the_installed_files_count_and_the_service_ends_with_those() {
    for seed in 0..2000 {
        println!("seed {seed}");
        let mut simulation =
            Simulation { rng: fastrand::Rng::with_seed(seed), ..Simulation::default() };
        (1..3000).for_each(|tick| simulation.tick(tick, seed % 2 == 1));
        assert_eq!(simulation.reloader.deadline(), Duration::MAX);
        assert!(simulation.service.loaded == simulation.installed && simulation.valid_checks > 0);
    }
}

#[test]
fn ignored_signal_is_reported_and_requests_do_not_extend_its_wait() {
    let mut reloader = Reloader::default();
    for now in [Duration::ZERO, LIMIT / 2, LIMIT] {
        reloader.handle_request(now);
        assert!(reloader.poll(now).is_some());
        assert_eq!(reloader.handle_attempt(now, Some(ReloadReadiness::Ignores)), now == LIMIT);
    }
}

#[test]
fn handler_is_awaited_only_if_there_was_one_and_not_after_a_stop() {
    let mut reloader = Reloader::default();
    for (needs, found) in [
        (ReloadReadiness::NoHandler, ReloadReadiness::NoHandler),
        (ReloadReadiness::NoHandler, ReloadReadiness::Handles),
        (ReloadReadiness::Handles, ReloadReadiness::NoHandler),
    ] {
        reloader.handle_request(START);
        assert_eq!(reloader.poll(START), Some(needs));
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
    assert!(reloader.poll(START).is_some());
    reloader.handle_attempt(START, None);
    reloader.handle_start(LIMIT);
    reloader.handle_check(LIMIT, true);
    assert_eq!(reloader.poll(LIMIT), None);
}
