//! The life cycle of one service, step by step. Each assertion has a call of the supervisor on the
//! left, and all its outputs on the right.

use kodo_resource::Now;
use kodo_resource::service::Action::{Kill, Probe, Spawn, Terminate};
use kodo_resource::service::Event::{
    Demoted, Failed, PromoteFailed, Promoted, Recovered, RoleLost, StartFailed, Started,
    StopFailed, Stopped,
};
use kodo_resource::service::{
    Action, ActionKind, Config, Event, FailureCause, ProbeConfig, ProbeOutcome, RestartRefusal,
    ServiceConfig, ServiceIndex, SpawnCause, State, Supervisor, limits,
};

const WEB: ServiceIndex = ServiceIndex(0);
/// An opaque reason code, as the node hands them through.
const FAILOVER: u8 = 2;

fn ms(ms: u64) -> Now {
    Now::from_millis(ms)
}

fn web_config(probe: Option<ProbeConfig>) -> ServiceConfig {
    ServiceConfig {
        name: "web".try_into().unwrap(),
        start_timeout: ms(5_000),
        stop_timeout: ms(1_000),
        probe,
        reloads: true,
        told: true,
        backoff_min: ms(200),
        backoff_max: ms(10_000),
    }
}

const PROBE: ProbeConfig = ProbeConfig {
    interval: Now::from_millis(1_000),
    timeout: Now::from_millis(400),
    rise: 1,
    fall: 3,
    busy_timeout: Now::ZERO,
};

/// A supervisor with one service. Each method takes a time in milliseconds, makes one call, and
/// returns its outputs.
struct Fixture {
    supervisor: Supervisor,
}

/// The actions and events that result from one call.
#[derive(Debug, PartialEq, Eq)]
struct Outputs {
    actions: Vec<Action>,
    events: Vec<Event>,
}

fn outputs(actions: &[Action], events: &[Event]) -> Outputs {
    Outputs { actions: actions.to_vec(), events: events.to_vec() }
}

impl Fixture {
    fn new(config: ServiceConfig) -> Fixture {
        let mut all = Config::default();
        all.services.push(config).unwrap();
        Fixture { supervisor: Supervisor::new(all, 1) }
    }

    fn with_probe() -> Fixture {
        Fixture::new(web_config(Some(PROBE)))
    }

    /// A service that became ready at 10 ms.
    fn running() -> Fixture {
        let mut fixture = Fixture::with_probe();
        fixture.start(0);
        fixture.finish_action(0, ActionKind::Spawn, Ok(()));
        assert_eq!(fixture.answer_probe(10, true), outputs(&[], &[Started(WEB)]));
        fixture
    }

    fn promote(&mut self, at: u64) -> Outputs {
        self.supervisor.promote(ms(at), WEB, FAILOVER);
        self.drain()
    }

    fn demote(&mut self, at: u64, at_once: bool) -> Outputs {
        self.supervisor.demote(ms(at), WEB, at_once);
        self.drain()
    }

    fn drain(&mut self) -> Outputs {
        Outputs {
            actions: std::iter::from_fn(|| self.supervisor.poll_action()).collect(),
            events: std::iter::from_fn(|| self.supervisor.poll_event()).collect(),
        }
    }

    fn start(&mut self, at: u64) -> Outputs {
        self.supervisor.start(ms(at), WEB, FAILOVER);
        self.drain()
    }

    fn stop(&mut self, at: u64) -> Outputs {
        self.supervisor.stop(ms(at), WEB);
        self.drain()
    }

    fn finish_action(&mut self, at: u64, action: ActionKind, result: Result<(), ()>) -> Outputs {
        self.supervisor.handle_action_result(ms(at), WEB, action, result);
        self.drain()
    }

    fn exit(&mut self, at: u64) -> Outputs {
        self.supervisor.handle_exited(ms(at), WEB);
        self.drain()
    }

    fn answer_probe(&mut self, at: u64, ok: bool) -> Outputs {
        self.supervisor.handle_probed(
            ms(at),
            WEB,
            if ok { ProbeOutcome::Good } else { ProbeOutcome::Bad },
        );
        self.drain()
    }

    /// Runs the timer at the next deadline, which must be exactly `at`.
    fn fire_timer(&mut self, at: u64) -> Outputs {
        assert_eq!(self.supervisor.poll_deadline(), Some(ms(at)), "the next deadline");
        self.supervisor.handle_timer(ms(at) - Now::from_nanos(1));
        assert_eq!(self.drain(), outputs(&[], &[]), "a nanosecond early nothing happens");
        self.supervisor.handle_timer(ms(at));
        self.drain()
    }

    fn state(&self) -> State {
        self.supervisor.state(WEB)
    }
}

#[test]
fn starts_when_the_first_probe_answers() {
    let mut fixture = Fixture::with_probe();
    assert_eq!(fixture.state(), State::Stopped);
    assert_eq!(fixture.supervisor.poll_deadline(), None, "a stopped service has no deadline");
    assert_eq!(fixture.start(0), outputs(&[Spawn(WEB, SpawnCause::Commanded(FAILOVER))], &[]));
    assert_eq!(fixture.state(), State::Starting);
    assert_eq!(fixture.finish_action(20, ActionKind::Spawn, Ok(())), outputs(&[Probe(WEB)], &[]));
    // Nobody listens yet; while starting it is asked again soon.
    assert_eq!(fixture.answer_probe(21, false), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(70), outputs(&[Probe(WEB)], &[]));
    assert_eq!(fixture.answer_probe(75, true), outputs(&[], &[Started(WEB)]));
    assert_eq!(fixture.state(), State::Running);
}

#[test]
fn without_a_probe_it_is_ready_when_it_runs() {
    let mut fixture = Fixture::new(web_config(None));
    fixture.start(0);
    assert_eq!(fixture.finish_action(5, ActionKind::Spawn, Ok(())), outputs(&[], &[Started(WEB)]));
    assert_eq!(fixture.supervisor.poll_deadline(), None);
}

#[test]
fn rise_requires_consecutive_successes() {
    let mut fixture = Fixture::new(web_config(Some(ProbeConfig { rise: 2, ..PROBE })));
    fixture.start(0);
    fixture.finish_action(0, ActionKind::Spawn, Ok(()));
    assert_eq!(fixture.answer_probe(1, true), outputs(&[], &[]));
    fixture.fire_timer(50);
    assert_eq!(fixture.answer_probe(51, false), outputs(&[], &[]));
    fixture.fire_timer(100);
    assert_eq!(fixture.answer_probe(101, true), outputs(&[], &[]));
    fixture.fire_timer(150);
    assert_eq!(fixture.answer_probe(151, true), outputs(&[], &[Started(WEB)]));
}

#[test]
fn stall_extends_a_start_and_a_promotion_but_not_a_stop() {
    let mut fixture = Fixture::new(web_config(None));
    let deadline_after_stall = |fixture: &mut Fixture| {
        fixture.supervisor.handle_stall(ms(8_000));
        fixture.supervisor.poll_deadline()
    };
    fixture.start(0);
    assert_eq!(deadline_after_stall(&mut fixture), Some(ms(13_000)));
    fixture.finish_action(9_000, ActionKind::Spawn, Ok(()));
    fixture.promote(10_000);
    assert_eq!(deadline_after_stall(&mut fixture), Some(ms(23_000)));
    fixture.finish_action(19_000, ActionKind::Promote, Ok(()));
    fixture.demote(20_000, false);
    assert_eq!(deadline_after_stall(&mut fixture), Some(ms(21_000)));
    fixture.finish_action(20_500, ActionKind::Demote, Ok(()));
    fixture.stop(30_000);
    assert_eq!(deadline_after_stall(&mut fixture), Some(ms(31_000)));
}

#[test]
fn start_timeout_is_reported_only_after_the_kill() {
    let mut fixture = Fixture::with_probe();
    fixture.start(0);
    fixture.finish_action(0, ActionKind::Spawn, Ok(()));
    fixture.answer_probe(1, false);
    let mut last = outputs(&[], &[]);
    while last.actions != [Kill(WEB)] {
        let at = fixture.supervisor.poll_deadline().unwrap();
        assert!(at <= ms(5_000));
        fixture.supervisor.handle_timer(at);
        last = fixture.drain();
    }
    assert_eq!(last.events, [], "it may still run");
    let failed = outputs(&[], &[StartFailed(WEB, FailureCause::NotReady)]);
    assert_eq!(fixture.finish_action(5_030, ActionKind::Kill, Ok(())), failed);
    assert_eq!(fixture.state(), State::Stopped);
    assert_eq!(fixture.supervisor.poll_deadline(), None, "a failed start is not retried");
}

#[test]
fn failed_spawn_is_followed_by_a_kill() {
    let mut fixture = Fixture::with_probe();
    fixture.start(0);
    assert_eq!(fixture.finish_action(900, ActionKind::Spawn, Err(())), outputs(&[Kill(WEB)], &[]));
    // The answer comes after all, and is too late.
    assert_eq!(fixture.finish_action(950, ActionKind::Spawn, Ok(())), outputs(&[], &[]));
    let failed = outputs(&[], &[StartFailed(WEB, FailureCause::Spawn)]);
    assert_eq!(fixture.finish_action(960, ActionKind::Kill, Ok(())), failed);
}

#[test]
fn exit_during_the_start_fails_the_start() {
    let mut fixture = Fixture::with_probe();
    fixture.start(0);
    fixture.finish_action(0, ActionKind::Spawn, Ok(()));
    assert_eq!(fixture.exit(30), outputs(&[Kill(WEB)], &[]), "it may have left children");
    let failed = outputs(&[], &[StartFailed(WEB, FailureCause::Exited)]);
    assert_eq!(fixture.finish_action(31, ActionKind::Kill, Ok(())), failed);
}

#[test]
fn crash_is_recovered_in_place() {
    let mut fixture = Fixture::running();
    let failed = outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Exited)]);
    assert_eq!(fixture.exit(500), failed);
    assert_eq!(fixture.state(), State::Recovering);
    assert_eq!(fixture.finish_action(503, ActionKind::Kill, Ok(())), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(703), outputs(&[Spawn(WEB, SpawnCause::Recover)], &[]));
    assert_eq!(fixture.finish_action(705, ActionKind::Spawn, Ok(())), outputs(&[Probe(WEB)], &[]));
    assert_eq!(fixture.answer_probe(710, true), outputs(&[], &[Recovered(WEB)]));
}

#[test]
fn failed_restart_is_reported_and_increases_the_backoff() {
    let mut fixture = Fixture::running();
    fixture.exit(500);
    fixture.finish_action(500, ActionKind::Kill, Ok(()));
    fixture.fire_timer(700);
    fixture.finish_action(700, ActionKind::Spawn, Ok(()));
    let again = outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Exited)]);
    assert_eq!(fixture.exit(710), again);
    fixture.finish_action(710, ActionKind::Kill, Ok(()));
    let wait = fixture.supervisor.poll_deadline().unwrap() - ms(710);
    assert!(wait >= ms(300) && wait <= ms(400), "{wait:?}");
}

#[test]
fn a_hung_service_is_noticed_within_its_bound() {
    let mut fixture = Fixture::running();
    // The second probe follows 50 ms after the first. From then on, none is answered.
    assert_eq!(fixture.fire_timer(50), outputs(&[Probe(WEB)], &[]));
    assert_eq!(fixture.fire_timer(450), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(1_050), outputs(&[Probe(WEB)], &[]));
    assert_eq!(fixture.fire_timer(1_450), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(2_050), outputs(&[Probe(WEB)], &[]));
    let failed = outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Probe)]);
    assert_eq!(fixture.fire_timer(2_450), failed);
}

#[test]
fn successful_probe_resets_the_failure_count() {
    let mut fixture = Fixture::running();
    for (at, ok) in [(50, false), (1_050, false), (2_050, true), (3_050, false), (4_050, false)] {
        assert_eq!(fixture.fire_timer(at), outputs(&[Probe(WEB)], &[]));
        assert_eq!(fixture.answer_probe(at + 1, ok), outputs(&[], &[]));
    }
    assert_eq!(fixture.state(), State::Running);
}

#[test]
fn late_probe_result_is_ignored() {
    let mut fixture = Fixture::running();
    fixture.fire_timer(50);
    fixture.fire_timer(450);
    for at in 451..460 {
        assert_eq!(fixture.answer_probe(at, false), outputs(&[], &[]));
    }
    assert_eq!(fixture.state(), State::Running);
}

#[test]
fn orderly_stop() {
    let mut fixture = Fixture::running();
    assert_eq!(fixture.stop(500), outputs(&[Terminate(WEB)], &[]));
    assert_eq!(fixture.state(), State::Stopping);
    assert_eq!(fixture.finish_action(501, ActionKind::Terminate, Ok(())), outputs(&[], &[]));
    assert_eq!(fixture.exit(520), outputs(&[Kill(WEB)], &[]), "children go with it");
    assert_eq!(fixture.finish_action(521, ActionKind::Kill, Ok(())), outputs(&[], &[Stopped(WEB)]));
    assert_eq!(fixture.state(), State::Stopped);
}

#[test]
fn service_that_ignores_term_is_killed_at_the_stop_timeout() {
    let mut fixture = Fixture::running();
    fixture.stop(500);
    fixture.finish_action(500, ActionKind::Terminate, Ok(()));
    assert_eq!(fixture.fire_timer(1_500), outputs(&[Kill(WEB)], &[]));
    assert_eq!(fixture.exit(1_501), outputs(&[], &[]));
    assert_eq!(
        fixture.finish_action(1_502, ActionKind::Kill, Ok(())),
        outputs(&[], &[Stopped(WEB)])
    );
}

#[test]
fn unconfirmed_kill_reports_stop_failed_and_is_repeated() {
    let mut fixture = Fixture::running();
    fixture.stop(500);
    fixture.finish_action(500, ActionKind::Terminate, Ok(()));
    fixture.fire_timer(1_500);
    // A kill that fails is repeated. One without an answer is not.
    assert_eq!(fixture.finish_action(1_600, ActionKind::Kill, Err(())), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(1_700), outputs(&[Kill(WEB)], &[]));
    assert_eq!(fixture.fire_timer(4_500), outputs(&[], &[StopFailed(WEB)]));
    assert_eq!(ms(4_500), ms(500) + web_config(None).stop_bound());
    assert_eq!(fixture.state(), State::StopFailed);
    // The kill is repeated, and its late success is reported.
    fixture.finish_action(4_600, ActionKind::Kill, Err(()));
    assert_eq!(fixture.fire_timer(4_700), outputs(&[Kill(WEB)], &[]));
    assert_eq!(
        fixture.finish_action(9_000, ActionKind::Kill, Ok(())),
        outputs(&[], &[Stopped(WEB)])
    );
}

#[test]
fn each_command_to_an_unkillable_service_reports_stop_failed() {
    let mut fixture = Fixture::running();
    fixture.exit(100);
    let give_up = ms(100) + limits::KILL_TIMEOUT;
    fixture.supervisor.handle_timer(give_up);
    assert_eq!(fixture.drain(), outputs(&[], &[StopFailed(WEB)]));
    assert_eq!(fixture.stop(5_000), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(8_000), outputs(&[], &[StopFailed(WEB)]));
    assert_eq!(fixture.start(9_000), outputs(&[], &[]));
    assert_eq!(fixture.fire_timer(12_000), outputs(&[], &[StopFailed(WEB)]));
    assert_eq!(
        fixture.finish_action(12_500, ActionKind::Kill, Ok(())),
        outputs(&[], &[Stopped(WEB)])
    );
}

#[test]
fn stop_during_backoff_works_at_once() {
    let mut fixture = Fixture::running();
    fixture.exit(500);
    fixture.finish_action(500, ActionKind::Kill, Ok(()));
    assert_eq!(fixture.stop(510), outputs(&[], &[Stopped(WEB)]));
    assert_eq!(fixture.supervisor.poll_deadline(), None);
}

#[test]
fn stop_during_the_spawn_kills() {
    let mut fixture = Fixture::with_probe();
    fixture.start(0);
    assert_eq!(fixture.stop(1), outputs(&[Kill(WEB)], &[]), "the kill follows the spawn");
    assert_eq!(fixture.finish_action(2, ActionKind::Spawn, Ok(())), outputs(&[], &[]));
    assert_eq!(fixture.finish_action(3, ActionKind::Kill, Ok(())), outputs(&[], &[Stopped(WEB)]));
}

#[test]
fn stop_during_recovery_waits_for_the_kill() {
    let mut fixture = Fixture::running();
    fixture.exit(500);
    assert_eq!(fixture.stop(501), outputs(&[], &[]));
    assert_eq!(fixture.finish_action(502, ActionKind::Kill, Ok(())), outputs(&[], &[Stopped(WEB)]));
}

#[test]
fn start_during_a_stop_spawns_after_the_kill() {
    let mut fixture = Fixture::running();
    fixture.stop(500);
    assert_eq!(fixture.start(510), outputs(&[], &[]));
    assert_eq!(fixture.exit(520), outputs(&[Kill(WEB)], &[]));
    let spawn = outputs(&[Spawn(WEB, SpawnCause::Commanded(FAILOVER))], &[]);
    assert_eq!(fixture.finish_action(525, ActionKind::Kill, Ok(())), spawn);
    fixture.finish_action(526, ActionKind::Spawn, Ok(()));
    assert_eq!(fixture.answer_probe(530, true), outputs(&[], &[Started(WEB)]));
}

#[test]
fn redundant_start_and_stop_are_answered_at_once() {
    let mut fixture = Fixture::with_probe();
    assert_eq!(fixture.stop(0), outputs(&[], &[Stopped(WEB)]));
    let mut fixture = Fixture::running();
    assert_eq!(fixture.start(500), outputs(&[], &[Started(WEB)]));
}

#[test]
fn failed_term_is_followed_by_a_kill_at_once() {
    let mut fixture = Fixture::running();
    fixture.stop(500);
    assert_eq!(
        fixture.finish_action(510, ActionKind::Terminate, Err(())),
        outputs(&[Kill(WEB)], &[])
    );
}

#[test]
fn failure_of_one_service_does_not_affect_another() {
    let mut all = Config::default();
    all.services.push(web_config(Some(PROBE))).unwrap();
    all.services.push(web_config(None)).unwrap();
    let mut supervisor = Supervisor::new(all, 1);
    let db = ServiceIndex(1);
    supervisor.start(ms(0), WEB, 0);
    supervisor.start(ms(0), db, 0);
    assert_eq!(std::iter::from_fn(|| supervisor.poll_action()).count(), 2);
    supervisor.handle_action_result(ms(1), db, ActionKind::Spawn, Ok(()));
    supervisor.handle_action_result(ms(1), WEB, ActionKind::Spawn, Err(()));
    assert_eq!(supervisor.state(db), State::Running);
    assert_eq!(supervisor.state(WEB), State::Stopping);
    assert_eq!(supervisor.services().count(), 2);
}

#[test]
fn new_configuration_applies_without_a_restart() {
    let mut fixture = Fixture::running();
    let mut all = Config::default();
    let slow_probe = ProbeConfig { interval: ms(7_000), fall: 1, ..PROBE };
    let quick = ServiceConfig { stop_timeout: ms(100), ..web_config(Some(slow_probe)) };
    all.services.push(quick).unwrap();
    all.services.push(web_config(None)).unwrap();
    fixture.supervisor.adopt(ms(500), &all, 1);
    assert_eq!(fixture.drain(), outputs(&[], &[]));
    assert_eq!(fixture.supervisor.state(WEB), State::Running);
    // one bad answer is enough now
    fixture.supervisor.handle_timer(ms(1_010));
    assert_eq!(fixture.drain(), outputs(&[Probe(WEB)], &[]));
    assert_eq!(
        fixture.answer_probe(1_020, false),
        outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Probe)])
    );
    // and the new one can be started
    fixture.supervisor.start(ms(1_030), ServiceIndex(1), FAILOVER);
    let spawn = Spawn(ServiceIndex(1), SpawnCause::Commanded(FAILOVER));
    assert_eq!(fixture.drain(), outputs(&[spawn], &[]));
}

#[test]
fn starting_service_is_ready_when_its_probe_is_removed() {
    let mut fixture = Fixture::with_probe();
    fixture.start(0);
    fixture.finish_action(0, ActionKind::Spawn, Ok(()));
    let mut all = Config::default();
    all.services.push(web_config(None)).unwrap();
    fixture.supervisor.adopt(ms(5), &all, 1);
    assert_eq!(fixture.drain().events, [Started(WEB)]);
}

#[test]
fn stop_uses_the_timeout_of_the_new_configuration() {
    let mut fixture = Fixture::running();
    let mut all = Config::default();
    let quick = ServiceConfig { stop_timeout: ms(100), ..web_config(Some(PROBE)) };
    all.services.push(quick).unwrap();
    fixture.supervisor.adopt(ms(500), &all, 1);
    fixture.stop(600);
    fixture.supervisor.handle_timer(ms(700));
    assert_eq!(fixture.drain().actions, [Kill(WEB)]);
}

/// A service without a probe that became ready at 10 ms.
fn running_without_probe() -> Fixture {
    let mut fixture = Fixture::new(web_config(None));
    fixture.start(0);
    assert_eq!(fixture.finish_action(10, ActionKind::Spawn, Ok(())), outputs(&[], &[Started(WEB)]));
    fixture
}

/// A service without a probe that was promoted at 30 ms.
fn promoted() -> Fixture {
    let mut fixture = running_without_probe();
    assert_eq!(fixture.promote(20), outputs(&[Action::Promote(WEB, FAILOVER)], &[]));
    assert_eq!(
        fixture.finish_action(30, ActionKind::Promote, Ok(())),
        outputs(&[], &[Promoted(WEB)])
    );
    fixture
}

#[test]
fn promoted_and_demoted_while_it_runs() {
    let mut fixture = promoted();
    assert_eq!(fixture.promote(40), outputs(&[], &[Promoted(WEB)]), "already promoted");
    assert_eq!(fixture.demote(50, false), outputs(&[Action::Demote(WEB)], &[]));
    assert_eq!(
        fixture.finish_action(60, ActionKind::Demote, Ok(())),
        outputs(&[], &[Demoted(WEB)])
    );
    assert_eq!(fixture.demote(70, true), outputs(&[], &[Demoted(WEB)]), "already demoted");
    assert_eq!(fixture.supervisor.state(WEB), State::Running);
}

#[test]
fn promotion_fails_unless_the_service_is_ready() {
    let mut fixture = Fixture::with_probe();
    assert_eq!(fixture.promote(0), outputs(&[], &[PromoteFailed(WEB)]));
    fixture.start(10);
    assert_eq!(fixture.promote(20), outputs(&[], &[PromoteFailed(WEB)]));
}

#[test]
fn a_failed_instance_loses_its_role_when_it_is_dead_for_certain() {
    let mut fixture = promoted();
    assert_eq!(fixture.exit(100), outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Exited)]));
    assert_eq!(
        fixture.finish_action(110, ActionKind::Kill, Ok(())),
        outputs(&[], &[RoleLost(WEB)])
    );
    // The restarted instance is not promoted.
    assert_eq!(
        fixture.fire_timer(310),
        outputs(&[Spawn(WEB, SpawnCause::Recover)], &[]),
        "restarted in place"
    );
    assert_eq!(
        fixture.finish_action(320, ActionKind::Spawn, Ok(())),
        outputs(&[], &[Recovered(WEB)])
    );
    assert_eq!(fixture.demote(340, false), outputs(&[], &[Demoted(WEB)]));
}

#[test]
fn a_demotion_that_fails_or_hangs_is_finished_by_a_kill() {
    for hangs in [false, true] {
        let mut fixture = promoted();
        fixture.demote(100, false);
        let after_failure = if hangs {
            fixture.fire_timer(1_100)
        } else {
            fixture.finish_action(200, ActionKind::Demote, Err(()))
        };
        assert_eq!(after_failure, outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Role)]));
        // the hook that the kill ended has failed before it
        assert_eq!(fixture.finish_action(1_110, ActionKind::Demote, Err(())), outputs(&[], &[]));
        assert_eq!(
            fixture.finish_action(1_120, ActionKind::Kill, Ok(())),
            outputs(&[], &[Demoted(WEB)])
        );
        assert_eq!(fixture.supervisor.state(WEB), State::Recovering);
    }
}

#[test]
fn stop_does_not_extend_the_deadline_of_a_demotion() {
    let mut fixture = promoted();
    fixture.demote(100, false);
    assert_eq!(fixture.stop(1_000), outputs(&[Terminate(WEB)], &[]));
    assert_eq!(fixture.fire_timer(1_100), outputs(&[Kill(WEB)], &[]));
    assert_eq!(
        fixture.finish_action(1_110, ActionKind::Kill, Ok(())),
        outputs(&[], &[Demoted(WEB), Stopped(WEB)])
    );
}

#[test]
fn immediate_demotion_kills_even_while_the_hook_runs() {
    for asked in [false, true] {
        let mut fixture = promoted();
        if asked {
            fixture.demote(90, false);
        }
        assert_eq!(
            fixture.demote(100, true),
            outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Deposed)])
        );
        assert_eq!(
            fixture.finish_action(110, ActionKind::Kill, Ok(())),
            outputs(&[], &[Demoted(WEB)])
        );
    }
}

#[test]
fn promotion_timeout_kills_the_instance() {
    let mut fixture = running_without_probe();
    fixture.promote(20);
    assert_eq!(
        fixture.fire_timer(5_020),
        outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Role)])
    );
    assert_eq!(
        fixture.finish_action(5_030, ActionKind::Kill, Ok(())),
        outputs(&[], &[PromoteFailed(WEB)])
    );
}

#[test]
fn demotion_during_a_promotion_kills_the_instance() {
    let mut fixture = running_without_probe();
    fixture.promote(20);
    assert_eq!(
        fixture.demote(30, false),
        outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Deposed)])
    );
    assert_eq!(fixture.finish_action(40, ActionKind::Promote, Ok(())), outputs(&[], &[]));
    assert_eq!(fixture.finish_action(50, ActionKind::Kill, Ok(())), outputs(&[], &[Demoted(WEB)]));
}

#[test]
fn a_promotion_waits_for_the_demotion_before_it() {
    let mut fixture = promoted();
    fixture.demote(100, false);
    assert_eq!(fixture.promote(110), outputs(&[], &[]));
    assert_eq!(
        fixture.finish_action(120, ActionKind::Demote, Ok(())),
        outputs(&[Action::Promote(WEB, FAILOVER)], &[])
    );
    assert_eq!(
        fixture.finish_action(130, ActionKind::Promote, Ok(())),
        outputs(&[], &[Promoted(WEB)])
    );
}

#[test]
fn stop_of_a_promoted_instance_ends_its_role() {
    let mut fixture = promoted();
    assert_eq!(fixture.stop(100), outputs(&[Terminate(WEB)], &[]));
    assert_eq!(fixture.exit(120), outputs(&[Kill(WEB)], &[]));
    assert_eq!(
        fixture.finish_action(130, ActionKind::Kill, Ok(())),
        outputs(&[], &[RoleLost(WEB), Stopped(WEB)])
    );
}

#[test]
fn only_a_ready_service_is_reloaded() {
    let mut fixture = Fixture::running();
    assert!(fixture.supervisor.reload(WEB));
    assert!(fixture.supervisor.reload(WEB), "two requests cause one signal");
    assert_eq!(fixture.drain(), outputs(&[Action::Reload(WEB)], &[]));
    assert!(fixture.supervisor.reload(WEB));
    assert_eq!(fixture.exit(50).actions, [Kill(WEB)], "no reload after the exit");
    assert!(!fixture.supervisor.reload(WEB));
    let mut plain = Fixture::new(ServiceConfig { reloads: false, told: true, ..web_config(None) });
    plain.start(0);
    plain.finish_action(0, ActionKind::Spawn, Ok(()));
    assert!(!plain.supervisor.reload(WEB), "it has no reload signal");
}

impl Fixture {
    /// The service obeys its TERM. Returns what follows the confirmed kill.
    fn exit_on_term(&mut self, at: u64) -> Outputs {
        assert_eq!(self.drain(), outputs(&[Terminate(WEB)], &[]));
        self.supervisor.handle_exited(ms(at), WEB);
        assert_eq!(self.drain(), outputs(&[Kill(WEB)], &[]));
        assert!(!self.supervisor.is_held_down(WEB), "the kill is not confirmed");
        self.finish_action(at, ActionKind::Kill, Ok(()))
    }
}

#[test]
fn restart_is_reported_only_if_it_fails() {
    let mut fixture = Fixture::running();
    assert_eq!(fixture.supervisor.restart(ms(20), WEB), Ok(()));
    assert_eq!(fixture.supervisor.restart(ms(20), WEB), Err(RestartRefusal::NotRunning));
    assert_eq!(fixture.exit_on_term(30), outputs(&[Spawn(WEB, SpawnCause::Recover)], &[]));
    fixture.finish_action(30, ActionKind::Spawn, Ok(()));
    assert_eq!(fixture.state(), State::Restarting);
    assert_eq!(fixture.answer_probe(40, true), outputs(&[], &[]));

    assert_eq!(fixture.supervisor.restart(ms(50), WEB), Ok(()));
    fixture.exit_on_term(60);
    let failed = outputs(&[Kill(WEB)], &[Failed(WEB, FailureCause::Spawn)]);
    assert_eq!(fixture.finish_action(60, ActionKind::Spawn, Err(())), failed);
}

#[test]
fn promoted_instance_is_not_restarted() {
    let mut fixture = Fixture::running();
    fixture.promote(20);
    assert_eq!(fixture.supervisor.restart(ms(30), WEB), Err(RestartRefusal::Promoted));
}

#[test]
fn held_service_stays_down_through_a_stop_and_a_start() {
    let mut fixture = Fixture::running();
    fixture.supervisor.hold(ms(20), WEB);
    assert_eq!(fixture.exit_on_term(30), outputs(&[], &[]));
    assert_eq!(fixture.supervisor.poll_deadline(), None);
    assert_eq!(fixture.stop(40), outputs(&[], &[Stopped(WEB)]));
    assert_eq!(fixture.start(50), outputs(&[], &[]));
    assert!(fixture.supervisor.is_held_down(WEB));
    fixture.supervisor.release(ms(60), WEB);
    assert_eq!(fixture.drain(), outputs(&[Spawn(WEB, SpawnCause::Commanded(FAILOVER))], &[]));
}

#[test]
fn failure_during_a_command_counts_only_once_the_service_has_run() {
    let parked = Event::Parked { service: WEB, why: FailureCause::Exited, was_starting: false };
    for (exit_at, event) in [(1_000, parked), (11_000, Failed(WEB, FailureCause::Exited))] {
        let mut fixture = Fixture::new(web_config(None));
        fixture.start(0);
        fixture.supervisor.set_attended(ms(0), WEB, true);
        fixture.finish_action(0, ActionKind::Spawn, Ok(()));
        assert_eq!(fixture.exit(exit_at), outputs(&[Kill(WEB)], &[event]));
    }
}
