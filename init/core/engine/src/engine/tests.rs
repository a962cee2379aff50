//! Tests that need the engine's internals: a stage that does not run starves the watchdog.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::*;
use crate::operator::mark;
use crate::peer::{Peer, PeerReport};
use crate::progress::tests::ALL;
use crate::surface::View;
use crate::testing;
use crate::types::{GroupId, ResourceId};

/// Counts the feedings within a second in which one stage, if given, does nothing.
fn feeds(skipped_stage: Option<DecisionStage>) -> usize {
    let mut engine = Engine::new(testing::config(0), BootId(1), 1, Now::ZERO);
    engine.schedule.progress.skipped_stage = skipped_stage;
    let mut feeds = 0;
    while engine.poll_deadline() < Now::from_secs(1) {
        engine.handle_timer(engine.poll_deadline());
        while let Some(effect) = engine.poll_effect() {
            feeds += usize::from(effect == Effect::FeedWatchdog);
        }
    }
    feeds
}

#[test]
fn the_watchdog_starves_when_any_stage_does_nothing() {
    assert_eq!(feeds(None), 10, "once per keepalive");
    for stage in ALL {
        assert_eq!(feeds(Some(stage)), 0, "{stage:?}");
    }
}

#[test]
#[should_panic(expected = "time went back")]
fn time_never_goes_back() {
    let mut engine = Engine::new(testing::config(0), BootId(1), 1, Now::from_secs(5));
    engine.handle_timer(Now::from_secs(4));
}

#[test]
fn an_engine_takes_a_sixteenth_of_the_stack_of_pid_1_at_most() {
    // It is built there, and copied a few times on its way to the heap.
    let size = size_of::<Engine>();
    assert!(size < 8 * 1024 * 1024 / 16, "{size} bytes");
}

#[test]
fn outsider_holds_nothing_once_its_grant_has_ended() {
    let mut engine = Engine::new(testing::config(0), BootId(1), 1, Now::ZERO);
    let peer = NodeId(1);
    let at = Now::from_secs(3);
    engine.grants.give(at, NodeId(1), Now::ZERO);
    let clear_at = at + engine.grants.light;
    assert!(!engine.outsider_holds_nothing(clear_at - Now::from_millis(1), peer, false));
    assert!(engine.outsider_holds_nothing(clear_at, peer, false));
    assert!(
        !engine.outsider_holds_nothing(clear_at, peer, true),
        "a guarded group waits for the watchdog"
    );
    // A restart or an orderly leave proves it at once.
    engine.grants.end(NodeId(1));
    assert!(engine.outsider_holds_nothing(Now::ZERO, peer, true));
}

#[test]
fn gates_of_an_endless_lease_extend_only_if_all_stages_run() {
    for skipped_stage in ALL.map(Some).into_iter().chain([None]) {
        let mut engine = Engine::new(testing::config(0), BootId(1), 1, Now::ZERO);
        engine.schedule.progress.skipped_stage = skipped_stage;
        while engine.poll_deadline() < Now::from_secs(1) {
            engine.handle_timer(engine.poll_deadline());
            while engine.poll_effect().is_some() {}
        }
        let carried = engine.gates.extended_until > Now::from_secs(1);
        assert_eq!(carried, skipped_stage.is_none(), "{skipped_stage:?}");
    }
}

#[test]
fn engine_hash_ignores_state_that_changes_no_decision() {
    let hash = |engine: &Engine| BuildHasherDefault::<DefaultHasher>::default().hash_one(engine);
    let mut engine = Engine::new(testing::config(0), BootId(1), 1, Now::ZERO);
    engine.handle_timer(Now::ZERO);
    while engine.poll_effect().is_some() {}
    let mut other = engine.clone();
    assert_eq!(hash(&engine), hash(&other));
    // This is counted and logged, but changes no decision.
    assert!(engine.handle_frame(Now::ZERO, PathId(0), b"noise").is_err());
    while engine.poll_effect().is_some() {}
    assert_eq!(hash(&engine), hash(&other));
    other.handle_carrier(Now::ZERO, PathId(0), true);
    while other.poll_effect().is_some() {}
    assert_ne!(hash(&engine), hash(&other));
}

/// Node 1's engine, in a view with node 2. It has a second group `db`, whose resource the staged
/// file 2 changes by `edit`.
fn engine_with_staged_file(edit: impl Fn(&mut Config)) -> Engine {
    let mut config = testing::config(0);
    config.paths[1].budget = 300;
    let db = crate::config::Resource {
        name: "db".try_into().expect("short"),
        exclusivity: crate::config::Exclusivity::Shared,
        ..config.resources[0].clone()
    };
    let _ = config.resources.push(db);
    let group = crate::config::Group {
        name: "db".try_into().expect("short"),
        members: [ResourceId(2)].into_iter().collect(),
        ..config.groups[0].clone()
    };
    let _ = config.groups.push(group);
    let mut engine = Engine::new(config.clone(), BootId(1), 1, Now::ZERO);
    config.file_hash = 2;
    edit(&mut config);
    engine.stage(Now::ZERO, &config).expect("staged");
    while engine.poll_effect().is_some() {}
    let view = View {
        epoch: 7,
        members: NodeSet(3),
        coordinator: NodeId(1),
        written_off: NodeSet::EMPTY,
        file: engine.active_file_mark(),
    };
    engine.views.install(Now::ZERO, view);
    engine
}

/// Puts the engine into a view that runs the staged file.
fn activate_staged(mut engine: Engine) -> Engine {
    let file = engine.staged_file_mark();
    let view = engine.view().expect("a view");
    engine.views.install(Now::ZERO, View { file, ..view });
    assert!(engine.may_activate_staged_file());
    engine.activate_staged_file(Now::ZERO, &[]);
    engine
}

#[test]
fn unready_node_does_not_vote_for_the_new_file() {
    let mut engine = engine_with_staged_file(|config| config.resources[2].spec_hash = 1);
    let view = engine.views.view().expect("one");
    engine.registers.write(
        crate::operator::RegisterKey::File,
        engine.staged_file_mark(),
        7,
        NodeId(1),
    );
    let author =
        |view| PeerReport { view: Some(view), next: mark(2), ready: true, ..testing::reported() };
    let switch = View { epoch: 8, file: mark(2), ..view };
    engine.detection.peers[1] = Peer::with_report(author(view));
    assert!(!engine.declines_file(&author(view), &switch));
    engine.groups[1].phase = crate::surface::GroupPhase::Running;
    assert!(engine.declines_file(&author(view), &switch), "db runs");
    // A view that only adds or removes a member does not wait for that.
    let other = View { epoch: 8, ..view };
    assert!(!engine.declines_file(&author(view), &other));
    let other_view = View { epoch: 3, ..view };
    assert!(!engine.declines_file(&author(other_view), &switch));
}

#[test]
fn grant_keeps_the_longer_wait_of_the_old_file() {
    let guarded = |yes: bool| move |config: &mut Config| config.groups[1].guarded = yes;
    // The first guarded group comes with the new file.
    let mut engine = engine_with_staged_file(guarded(true));
    let light = engine.grants.light;
    let guard = engine.grants.guarded;
    assert_eq!(engine.grants.longest, light);
    engine = activate_staged(engine);
    assert_eq!(engine.grants.longest, guard, "it needs a longer wait from now on");
    // The next file drops it, but a node that is not heard may still hold it.
    let mut config = engine.config.clone();
    config.file_hash = 3;
    guarded(false)(&mut config);
    engine.grants.give(Now::ZERO, NodeId(1), Now::ZERO);
    engine.stage(Now::ZERO, &config).expect("staged");
    engine = activate_staged(engine);
    assert_eq!(engine.grants.longest, guard);
    assert_eq!(engine.grants.outstanding_until(NodeId(1), light), Some(guard));
}

#[test]
fn group_state_follows_its_name_across_a_file_change() {
    let mut engine = engine_with_staged_file(|config| {
        config.groups.swap(0, 1);
        config.resources[2].spec_hash = 1;
    });
    for (group, failures) in engine.groups.iter_mut().zip([1, 2]) {
        group.failures = failures;
        group.banned_until = Some(Now::from_secs(60));
        group.claim.tenure = u64::from(failures);
    }
    engine.groups[0].banned_for = crate::group::BanCause::AddressConflict;
    let claim = crate::claims::TenureClaim { hold: TenureState::Released, tenure: 9, over: None };
    let mut reported = testing::reported();
    reported.groups[0] = Some(crate::peer::GroupReport {
        claim,
        banned: false,
        phase: crate::surface::GroupPhase::Idle,
        fit: None,
        assigned: None,
    });
    engine.detection.peers[1] = Peer::with_report(reported);
    engine = activate_staged(engine);
    let known = |n: usize| (engine.groups[n].failures, engine.groups[n].claim.tenure);
    assert_eq!(known(1), (0, 1), "www, now the second; a new file clears its failures");
    assert!(engine.groups[1].banned_until.is_some(), "the address conflict goes on");
    assert_eq!(known(0), (0, 2), "another db has failed nowhere yet");
    assert!(engine.groups[0].banned_until.is_none());
    let incarnation = engine.detection.peers[1].incarnation.as_ref().expect("heard");
    assert_eq!(incarnation.reported.claim(GroupId(1)), claim);
    assert_eq!(incarnation.reported.groups[0].map(|word| word.claim), None);
}

#[test]
fn gate_of_a_redefined_resource_gets_a_new_deadline() {
    let mut engine = engine_with_staged_file(|config| config.resources[1].spec_hash = 1);
    engine.gates.adopt(&engine.config.clone(), &{
        let mut next = engine.config.clone();
        next.resources[1].spec_hash = 1;
        next
    });
    engine.update_gates(Now::ZERO);
    let mut deadlines = 0;
    while let Some(effect) = engine.poll_effect() {
        deadlines += usize::from(matches!(effect, Effect::Gate(ResourceId(1), _)));
    }
    assert_eq!(deadlines, 1, "it is closed before it is opened for the first time");
}

#[test]
fn file_change_is_refused_while_a_peer_runs_a_third_file() {
    let mut engine = engine_with_staged_file(|config| config.groups[0].priority = 1);
    let reported = |file| PeerReport { file, next: mark(2), ..testing::reported() };
    let own = engine.config.file_hash;
    engine.detection.peers[1] = Peer::with_report(reported(5));
    let command = crate::surface::Command::Adopt(2);
    let frozen = engine.handle_command(Now::ZERO, command);
    assert_eq!(frozen, Err(crate::surface::Refusal::Frozen));
    engine.detection.peers[1] = Peer::with_report(reported(own));
    assert!(engine.handle_command(Now::ZERO, command).is_ok());
}
