//! Random operations against a model: the supervisor's guarantees hold in any order of calls.

use kodo_resource::Now;
use kodo_resource::service::{
    Action, ActionKind, Config, Event, ProbeConfig, ProbeOutcome, ServiceConfig, ServiceIndex,
    State, Supervisor, limits,
};
use proptest::prelude::*;

const WEB: ServiceIndex = ServiceIndex(0);

/// One random operation on a supervisor.
#[derive(Clone, Copy, Debug)]
enum Op {
    Start,
    Stop,
    Promote,
    Reload,
    Attend(bool),
    /// By its hook, or with true at once.
    Demote(bool),
    /// The result of an action that was not requested.
    UnrequestedAnswer(ActionKind, bool),
    /// The oldest unanswered action is answered.
    Answer(bool),
    Exit,
    Probed(bool),
    /// Time passes; every deadline in between is kept exactly.
    Wait(u16),
    /// Time passes, and the timer runs late.
    LateTimer(u16),
}

fn op() -> impl Strategy<Value = Op> {
    let kind = prop_oneof![
        Just(ActionKind::Spawn),
        Just(ActionKind::Terminate),
        Just(ActionKind::Kill),
        Just(ActionKind::Promote),
        Just(ActionKind::Demote)
    ];
    prop_oneof![
        2 => Just(Op::Start),
        2 => Just(Op::Stop),
        3 => Just(Op::Promote),
        1 => Just(Op::Reload),
        1 => any::<bool>().prop_map(Op::Attend),
        2 => any::<bool>().prop_map(Op::Demote),
        1 => (kind, any::<bool>()).prop_map(|(kind, ok)| Op::UnrequestedAnswer(kind, ok)),
        8 => prop::bool::weighted(0.8).prop_map(Op::Answer),
        2 => Just(Op::Exit),
        4 => any::<bool>().prop_map(Op::Probed),
        8 => (0_u16..4_000).prop_map(Op::Wait),
        1 => (0_u16..10_000).prop_map(Op::LateTimer),
    ]
}

fn config(probe: bool) -> ServiceConfig {
    ServiceConfig {
        name: "web".try_into().unwrap(),
        start_timeout: Now::from_millis(1_500),
        stop_timeout: Now::from_millis(700),
        probe: probe.then_some(ProbeConfig {
            interval: Now::from_millis(300),
            timeout: Now::from_millis(200),
            rise: 1,
            fall: 2,
            busy_timeout: Now::ZERO,
        }),
        reloads: true,
        told: true,
        backoff_min: Now::from_millis(100),
        backoff_max: Now::from_millis(3_000),
    }
}

/// A supervisor, and what its caller knows from the actions and events.
struct Model {
    supervisor: Supervisor,
    now: Now,
    /// A spawn was asked for and no kill was confirmed since.
    alive: bool,
    /// Actions without an answer, oldest first.
    unanswered: Vec<ActionKind>,
    /// When a stop that is not overtaken must be answered.
    stop_by: Option<Now>,
    /// A probe is in flight.
    probing: bool,
    /// A promotion was asked for, and neither a demotion nor a kill was confirmed since.
    promoted: bool,
    /// The unanswered command to its role: true for a promotion, false for a demotion.
    pending_promotion: Option<bool>,
    /// When a demotion that is not overtaken must be answered.
    demoted_by: Option<Now>,
}

impl Model {
    fn new(probe: bool, seed: u64) -> Model {
        let mut all = Config::default();
        all.services.push(config(probe)).unwrap();
        Model {
            supervisor: Supervisor::new(all, seed),
            now: Now::ZERO,
            alive: false,
            unanswered: Vec::new(),
            stop_by: None,
            probing: false,
            promoted: false,
            pending_promotion: None,
            demoted_by: None,
        }
    }

    /// Takes all actions and events, and checks each against the model.
    fn drain_and_check(&mut self) {
        while let Some(action) = self.supervisor.poll_action() {
            match action {
                Action::Spawn(..) => {
                    assert!(!self.alive, "a second spawn without a confirmed death");
                    assert!(self.stop_by.is_none(), "a spawn after a stop");
                    self.alive = true;
                    self.unanswered.push(ActionKind::Spawn);
                }
                Action::Terminate(_) => self.unanswered.push(ActionKind::Terminate),
                Action::Kill(_) => {
                    assert!(!self.unanswered.contains(&ActionKind::Kill), "two kills at once");
                    self.unanswered.push(ActionKind::Kill);
                }
                Action::Promote(..) => {
                    assert!(self.alive && !self.promoted, "promoted twice");
                    assert!(self.pending_promotion == Some(true), "promoted without a command");
                    self.promoted = true;
                    self.unanswered.push(ActionKind::Promote);
                }
                Action::Demote(_) => {
                    assert!(self.alive && self.promoted, "nothing to demote");
                    self.unanswered.push(ActionKind::Demote);
                }
                Action::Reload(_) => assert!(self.alive, "a reload without a process"),
                Action::Examine(..) => panic!("`busy_timeout` is zero"),
                Action::Probe(_) => {
                    assert!(self.alive, "a probe without a process");
                    self.probing = true;
                }
            }
        }
        while let Some(event) = self.supervisor.poll_event() {
            match event {
                Event::Busy(..) => panic!("`busy_timeout` is zero"),
                Event::Stopped(_) | Event::StartFailed(..) => {
                    assert!(!self.alive, "{event:?} while it may live");
                    self.stop_by = None;
                }
                Event::StopFailed(_) => {
                    self.stop_by = None;
                    // This also answers a demotion: the service may still act.
                    self.demoted_by = None;
                }
                Event::Promoted(_) => {
                    assert!(self.promoted && self.pending_promotion == Some(true), "{event:?}");
                    self.pending_promotion = None;
                }
                Event::Demoted(_) => {
                    assert!(!self.promoted && self.pending_promotion == Some(false), "{event:?}");
                    self.pending_promotion = None;
                    self.demoted_by = None;
                }
                Event::PromoteFailed(_) => {
                    assert!(!self.promoted && self.pending_promotion == Some(true), "{event:?}");
                    self.pending_promotion = None;
                }
                Event::RoleLost(_) => {
                    assert!(!self.promoted && self.pending_promotion.is_none(), "{event:?}");
                }
                Event::Started(_) | Event::Recovered(_) => {
                    assert!(self.stop_by.is_none(), "{event:?} after a stop");
                    assert!(self.alive, "{event:?} without a process");
                }
                Event::Parked { .. } => {
                    assert!(self.stop_by.is_none() && !self.promoted, "{event:?}");
                }
                Event::Failed(..) => {}
            }
        }
        if let Some(by) = self.stop_by {
            assert!(self.now < by, "a stop outlived its bound");
        }
        if let Some(by) = self.demoted_by {
            assert!(self.now < by, "a demotion outlived its bound");
        }
        if self.supervisor.state(WEB) == State::Stopped {
            assert_eq!(
                self.pending_promotion, None,
                "a stopped service has an unanswered role command"
            );
            assert!(!self.alive, "reported as stopped while it may run");
            assert_eq!(self.supervisor.poll_deadline(), None, "a stopped service has a deadline");
        }
    }

    /// Answers an action that the supervisor has requested.
    fn answer(&mut self, kind: ActionKind, ok: bool) {
        // The contract: an answer counts only for something asked for.
        if kind == ActionKind::Kill && ok {
            self.alive = false;
            self.promoted = false;
            // The kill has ended any running hook.
            self.unanswered.retain(|kind| !is_hook(*kind));
        }
        if kind == ActionKind::Demote && ok {
            self.promoted = false;
        }
        let result = if ok { Ok(()) } else { Err(()) };
        self.supervisor.handle_action_result(self.now, WEB, kind, result);
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Attend(is_attended) => self.supervisor.set_attended(self.now, WEB, is_attended),
            Op::Start => {
                self.stop_by = None;
                self.supervisor.start(self.now, WEB, 0);
            }
            Op::Stop => {
                let by = self.now + config(false).stop_bound();
                self.stop_by = Some(self.stop_by.map_or(by, |old| old.min(by)));
                self.supervisor.stop(self.now, WEB);
            }
            Op::Promote => {
                self.pending_promotion = Some(true);
                self.demoted_by = None;
                self.supervisor.promote(self.now, WEB, 0);
            }
            Op::Reload => {
                let ready = self.supervisor.state(WEB) == State::Running;
                assert_eq!(self.supervisor.reload(WEB), ready);
            }
            Op::Demote(at_once) => {
                let by = self.now + config(false).stop_bound();
                self.demoted_by = Some(self.demoted_by.map_or(by, |old| old.min(by)));
                self.pending_promotion = Some(false);
                self.supervisor.demote(self.now, WEB, at_once);
            }
            // Applied only if no action of that kind is unanswered.
            Op::UnrequestedAnswer(kind, ok) => {
                let known = self.unanswered.contains(&kind);
                if !known {
                    let before = (self.supervisor.state(WEB), self.supervisor.poll_deadline());
                    let result = if ok { Ok(()) } else { Err(()) };
                    self.supervisor.handle_action_result(self.now, WEB, kind, result);
                    let after = (self.supervisor.state(WEB), self.supervisor.poll_deadline());
                    assert_eq!(before, after, "an unrequested answer changed the state");
                }
            }
            Op::Answer(ok) => {
                if !self.unanswered.is_empty() {
                    let kind = self.unanswered.remove(0);
                    self.answer(kind, ok);
                }
            }
            Op::Exit => self.supervisor.handle_exited(self.now, WEB),
            Op::Probed(ok) => {
                if self.probing {
                    self.probing = false;
                    let result = if ok { ProbeOutcome::Good } else { ProbeOutcome::Bad };
                    self.supervisor.handle_probed(self.now, WEB, result);
                }
            }
            Op::Wait(ms) => {
                let end = self.now + Now::from_millis(ms.into());
                while let Some(at) = self.supervisor.poll_deadline().filter(|at| *at <= end) {
                    assert!(at >= self.now, "a deadline in the past");
                    // A nanosecond early nothing may happen.
                    if at > self.now + Now::from_nanos(1) {
                        self.supervisor.handle_timer(at - Now::from_nanos(1));
                        assert_eq!(self.supervisor.poll_action(), None);
                        assert_eq!(self.supervisor.poll_event(), None);
                        assert_eq!(self.supervisor.poll_deadline(), Some(at));
                    }
                    self.now = at;
                    self.tick();
                }
                self.now = end;
            }
            Op::LateTimer(ms) => {
                let slept = Now::from_millis(ms.into());
                self.now += slept;
                // The bounds hold only if the caller keeps the deadlines, so extend them.
                self.stop_by = self.stop_by.map(|by| by + slept + config(false).stop_bound());
                self.demoted_by = self.demoted_by.map(|by| by + slept + config(false).stop_bound());
                self.tick();
            }
        }
        self.drain_and_check();
    }

    /// Runs the timer, and checks that the next deadline is in the future.
    fn tick(&mut self) {
        self.supervisor.handle_timer(self.now);
        if let Some(next) = self.supervisor.poll_deadline() {
            assert!(next > self.now, "the next deadline is not in the future");
        }
        self.drain_and_check();
    }
}

fn is_hook(kind: ActionKind) -> bool {
    matches!(kind, ActionKind::Promote | ActionKind::Demote)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn guarantees_hold_under_random_operations(
        ops in prop::collection::vec(op(), 1..200),
        probe in any::<bool>(),
        seed in any::<u64>(),
    ) {
        let mut model = Model::new(probe, seed);
        for op in ops {
            model.run(op);
        }
        // Whatever happened: a stop from here ends, and within its bound.
        model.run(Op::Stop);
        let bound = config(false).stop_bound();
        let end = u16::try_from(bound.as_millis()).unwrap();
        model.run(Op::Wait(end));
        let state = model.supervisor.state(WEB);
        prop_assert!(matches!(state, State::Stopped | State::StopFailed), "{state:?}");
        // And once kills work again, it is dead for certain, and starts anew.
        while !model.unanswered.is_empty() {
            model.run(Op::Answer(true));
        }
        model.run(Op::Wait(u16::try_from(limits::KILL_RETRY.as_millis()).unwrap()));
        while !model.unanswered.is_empty() {
            model.run(Op::Answer(true));
        }
        prop_assert_eq!(model.supervisor.state(WEB), State::Stopped);
        model.run(Op::Start);
        prop_assert_eq!(model.supervisor.state(WEB), State::Starting);
    }
}
