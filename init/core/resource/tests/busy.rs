//! A service whose probes get no answer: the examination decides whether it is killed.

use std::time::Duration;

use kodo_resource::service::{
    Action, ActionKind, Config, Event, FailureCause, ProbeConfig, ProbeOutcome, ServiceConfig,
    ServiceDiagnosis, ServiceIndex, Supervisor,
};

const WEB: ServiceIndex = ServiceIndex(0);
const SECOND: Duration = Duration::from_secs(1);
const FULL: ServiceDiagnosis = ServiceDiagnosis::Full { connections: 1000 };
const SERVING: ServiceDiagnosis = ServiceDiagnosis::Serving { connections: 150 };

/// How the service behaves.
#[derive(Clone, Copy)]
enum Behaviour {
    Answers(ProbeOutcome),
    /// With the finding of each examination, if that is answered.
    Silent(Option<ServiceDiagnosis>),
}

struct Fixture {
    supervisor: Supervisor,
    now: Duration,
}

impl Fixture {
    fn starting() -> Fixture {
        let probe = ProbeConfig {
            interval: SECOND,
            timeout: SECOND,
            rise: 1,
            fall: 2,
            busy_timeout: 120 * SECOND,
        };
        let web = ServiceConfig {
            name: "web".try_into().expect("a short name"),
            start_timeout: 10 * SECOND,
            stop_timeout: SECOND,
            probe: Some(probe),
            reloads: false,
            told: false,
            backoff_min: SECOND,
            backoff_max: SECOND,
        };
        let mut supervisor = Supervisor::new(Config { services: [web].into_iter().collect() }, 1);
        supervisor.start(Duration::ZERO, WEB, 0);
        Fixture { supervisor, now: Duration::ZERO }
    }

    fn running() -> Fixture {
        let mut fixture = Fixture::starting();
        assert_eq!(
            fixture.run(1, Behaviour::Answers(ProbeOutcome::Good)),
            [(0, Event::Started(WEB))]
        );
        fixture
    }

    /// Runs for this many seconds. Returns the events, each with the second in which it came.
    fn run(&mut self, seconds: u64, behaviour: Behaviour) -> Vec<(u64, Event)> {
        let mut events = Vec::new();
        for second in 0..seconds {
            let now = self.now;
            let supervisor = &mut self.supervisor;
            supervisor.handle_timer(now);
            while let Some(action) = supervisor.poll_action() {
                match (action, behaviour) {
                    (Action::Spawn(..), _) => {
                        supervisor.handle_action_result(now, WEB, ActionKind::Spawn, Ok(()));
                    }
                    (Action::Kill(_), _) => {
                        supervisor.handle_action_result(now, WEB, ActionKind::Kill, Ok(()));
                    }
                    (Action::Probe(_), Behaviour::Answers(result)) => {
                        supervisor.handle_probed(now, WEB, result);
                    }
                    (Action::Examine(..), Behaviour::Silent(Some(finding))) => {
                        supervisor.handle_examined(now, WEB, finding);
                    }
                    _ => {}
                }
            }
            events.extend(
                std::iter::from_fn(|| supervisor.poll_event()).map(|event| (second, event)),
            );
            self.now += SECOND;
        }
        events
    }
}

#[test]
fn busy_service_that_makes_progress_is_never_killed() {
    for finding in [SERVING, ServiceDiagnosis::Starved] {
        let mut fixture = Fixture::running();
        let events = fixture.run(7200, Behaviour::Silent(Some(finding)));
        assert_eq!(events, [(1, Event::Busy(WEB, Some(finding)))]);
        assert_eq!(
            fixture.run(60, Behaviour::Answers(ProbeOutcome::Good)),
            [(14, Event::Busy(WEB, None))]
        );
    }
}

#[test]
fn hung_service_is_killed_after_fall_timeouts() {
    for finding in [ServiceDiagnosis::Stopped, ServiceDiagnosis::Spinning, ServiceDiagnosis::Stuck]
    {
        let events = Fixture::running().run(3, Behaviour::Silent(Some(finding)));
        assert_eq!(events, [(2, Event::Failed(WEB, FailureCause::Probe))]);
    }
}

#[test]
fn busy_service_that_fails_is_killed_without_extra_delay() {
    // A refusal needs no timeout.
    let stopped = Behaviour::Silent(Some(ServiceDiagnosis::Stopped));
    let refuses = Behaviour::Answers(ProbeOutcome::Bad);
    for (behaviour, second) in [(stopped, 1), (refuses, 0)] {
        let mut fixture = Fixture::running();
        fixture.run(30, Behaviour::Silent(Some(FULL)));
        assert_eq!(fixture.run(2, behaviour)[0], (second, Event::Failed(WEB, FailureCause::Probe)));
    }
}

#[test]
fn full_service_is_killed_at_the_busy_timeout_only_once() {
    let events = Fixture::running().run(3600, Behaviour::Silent(Some(FULL)));
    let kills: Vec<_> =
        events.iter().filter(|(_, event)| matches!(event, Event::Failed(..))).collect();
    assert_eq!(kills, [&(121, Event::Failed(WEB, FailureCause::Busy))]);
    assert!(events.contains(&(124, Event::Recovered(WEB))), "{events:?}");
}

#[test]
fn service_that_cannot_be_examined_is_killed_at_the_busy_timeout() {
    let events = Fixture::running().run(122, Behaviour::Silent(None));
    assert_eq!(events, [(121, Event::Failed(WEB, FailureCause::Busy))]);
}

#[test]
fn service_that_is_busy_before_its_first_probe_counts_as_started() {
    let events = Fixture::starting().run(20, Behaviour::Silent(Some(SERVING)));
    assert_eq!(events, [(2, Event::Started(WEB)), (2, Event::Busy(WEB, Some(SERVING)))]);
}

#[test]
fn slow_start_is_not_reported_as_overload() {
    for finding in [ServiceDiagnosis::Serving { connections: 1 }, ServiceDiagnosis::Starved] {
        let mut fixture = Fixture::starting();
        assert_eq!(fixture.run(2, Behaviour::Silent(Some(finding))), []);
        assert_eq!(
            fixture.run(1, Behaviour::Answers(ProbeOutcome::Good)),
            [(0, Event::Started(WEB))]
        );
        fixture.supervisor.handle_examined(fixture.now, WEB, finding);
        assert_eq!(
            fixture.run(30, Behaviour::Answers(ProbeOutcome::Good)),
            [],
            "nor is a late finding"
        );
    }
}
