//! Restarts for another version, and trials, on a pair.

use std::assert_matches;
use std::time::Duration;

use crate::pair::World;
use kodo_engine::surface::Command;
use kodo_engine::{GroupId, NodeId};
use kodo_node::Node;
use kodo_node::io::{Action, Exit, Input, ServiceId};
use kodo_node::trial::{
    CheckResult, DeliveryMethod, TrialFault, TrialInput, TrialSubject, TrialTask,
};

const WEB: ServiceId = ServiceId(0);
const LONG: Duration = Duration::from_secs(30);

fn boot(old: &str, new: &str) -> World {
    let mut world = World::new();
    world.file = world.file.replace(old, new);
    world.boot(0);
    world.boot(1);
    world.run(LONG);
    world.actions.clear();
    world
}

/// The service 1 starts before the web server, and 2 after it. One failure would move them.
fn group_of_three() -> World {
    boot(
        "[[group]]\nname = \"www\"\nmembers = [\"web\",",
        "[[service]]\nname = 'db'\nport = 81\n[[service]]\nname = 'front'\nport = 82\n\
         [[group]]\nname = 'www'\nmigration_threshold = 1\nmembers = ['db', 'web', 'front',",
    )
}

fn node(world: &mut World, n: usize) -> &mut Node {
    world.nodes[n].as_mut().unwrap()
}

const VERSION: TrialSubject =
    TrialSubject::Service(WEB, DeliveryMethod::Version { restarts: true });

/// Answers the tasks of a trial on the first node, and returns its result if it has one.
fn verdict(world: &mut World) -> Option<Result<bool, Option<TrialFault>>> {
    let mut verdict = None;
    while let Some(task) = world.tasks.pop() {
        match task {
            TrialTask::Check(token, _) => {
                world
                    .handle_input(0, Input::Trial(TrialInput::Checked(token, CheckResult::Absent)));
            }
            TrialTask::Apply(token, _) => {
                world.handle_input(0, Input::Trial(TrialInput::Done(token, true)));
            }
            TrialTask::Pass(_, was_tried) => {
                verdict = Some(Ok(was_tried));
                world.handle_input(0, Input::Trial(TrialInput::Activated));
            }
            TrialTask::Undo(token, fault) => {
                verdict = Some(Err(fault.map(|(_, fault)| fault)));
                world.handle_input(0, Input::Trial(TrialInput::Done(token, true)));
            }
        }
    }
    verdict
}

fn try_web(world: &mut World) -> Option<Result<bool, Option<TrialFault>>> {
    world.handle_input(0, Input::Trial(TrialInput::Try(VERSION)));
    verdict(world)
}

/// Runs, and returns what the nodes a and b have done to their services and the VIP.
fn actions(world: &mut World, time: Duration) -> String {
    world.run(time);
    let word = |(node, action): (usize, Action)| {
        let node = ['a', 'b'][node];
        match action {
            Action::Spawn(service, _) => Some(format!("{node}+{}", service.0)),
            Action::Terminate(service) => Some(format!("{node}-{}", service.0)),
            Action::Bind(..) => Some(format!("{node}+vip")),
            _ => None,
        }
    };
    world.actions.drain(..).filter_map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_later_services_restart_too() {
    let world = &mut group_of_three();
    try_web(world);
    assert_eq!(actions(world, Duration::from_secs(3)), "a-2 a-0 a+0 a+2");
    assert_eq!(verdict(world), None);
    assert_eq!(actions(world, LONG), "");
    assert_eq!(verdict(world), Some(Ok(true)));
}

#[test]
fn proxy_in_the_group_outlives_the_restart() {
    // A group that promotes has its proxy as a member, like one of 0.5.0 with a volume.
    let world = &mut boot(
        "[[group]]",
        "[[service]]\nname = 'db'\nport = 81\npromotable = true\n[[proxy]]\nservice = 'web'\nport = 82\n\
         [[group]]\nname = 'dbs'\nmembers = ['db']\nclones = 2\n[[group]]\npromotes = 'dbs'",
    );
    try_web(world);
    assert_eq!(actions(world, LONG), "a-0 a+0");
    assert_eq!(verdict(world), Some(Ok(true)));
}

#[test]
fn crash_on_trial_is_rolled_back_without_a_failover() {
    for (crashed, rollback) in [(WEB, "a-2 a+0 a+2"), (ServiceId(2), "a-0 a+0 a+2")] {
        let world = &mut group_of_three();
        try_web(world);
        actions(world, Duration::from_secs(3));
        world.handle_input(0, Input::Exited(crashed, Exit::Code(1)));
        assert_matches!(verdict(world), Some(Err(Some(TrialFault::Failed(service, _)))) if service == crashed
        );
        assert_eq!(actions(world, LONG), rollback);
        world.handle_input(0, Input::Exited(crashed, Exit::Code(1)));
        assert!(actions(world, LONG).contains("b+vip"));
    }
}

#[test]
fn move_at_any_time_leaves_no_service_held() {
    for delay in (0..8).chain([2_000]) {
        let world = &mut group_of_three();
        try_web(world);
        world.handle_input(0, Input::Timer);
        world.run(Duration::from_millis(delay));
        world.command(0, Command::Move(GroupId(0), NodeId(1), false));
        actions(world, LONG);
        verdict(world);
        world.command(0, Command::Move(GroupId(0), NodeId(0), false));
        assert!(
            actions(world, LONG).starts_with("a+1 a+0 a+2") && !node(world, 0).is_deploying(),
            "{delay}"
        );
    }
}

#[test]
fn maintenance_refuses_a_trial_and_delays_a_restart() {
    let world = &mut group_of_three();
    world.command(0, Command::Maintenance(true));
    assert_eq!(try_web(world), Some(Err(Some(TrialFault::Unmanaged))));
    assert!(node(world, 0).mark_outdated(WEB) && !node(world, 1).mark_outdated(WEB));
    assert_eq!(actions(world, LONG), "");
    world.command(0, Command::Maintenance(false));
    assert_eq!(actions(world, LONG), "a-2 a-0 a+0 a+2");
}

#[test]
fn maintenance_ends_a_trial_that_has_stopped_no_service_yet() {
    for command in [Command::Maintenance(true), Command::Manage(GroupId(0), false)] {
        let world = &mut boot("port = 80", "port = 80\nmode = \"everywhere\"");
        assert_eq!(try_web(world), None);
        world.command(0, command);
        assert_eq!(verdict(world), Some(Err(Some(TrialFault::Unmanaged))));
        assert_eq!(actions(world, LONG), "");
        assert!(!node(world, 0).is_deploying());
    }
}

#[test]
fn maintenance_delays_a_restart_that_waits_for_its_role_to_move() {
    let world = &mut boot("port = 80", "port = 80\nmode = \"everywhere\"");
    assert!(node(world, 0).mark_outdated(WEB));
    assert_eq!(actions(world, Duration::from_secs(1)), "");
    world.command(0, Command::Maintenance(true));
    // The delayed restart does not keep a trial waiting for its answer.
    assert_eq!(try_web(world), Some(Err(Some(TrialFault::Unmanaged))));
    assert_eq!(actions(world, LONG), "");
    world.command(0, Command::Maintenance(false));
    assert_eq!(actions(world, LONG), "b+vip a-0 a+0");
}

#[test]
fn active_hot_standby_waits_for_the_other_instance_and_restarts_alone_too() {
    let world = &mut boot("port = 80", "port = 80\nmode = \"everywhere\"");
    assert!(node(world, 0).mark_outdated(WEB) && node(world, 1).mark_outdated(WEB));
    assert_eq!(actions(world, LONG), "b-0 b+0 b+vip a-0 a+0");
    world.nodes[1] = None;
    actions(world, LONG);
    try_web(world);
    assert_eq!(actions(world, Duration::from_secs(3)), "a-0 a+0 a+vip");
}

#[test]
fn instances_of_a_clone_restart_in_turn_and_not_for_a_cancelled_trial() {
    let world = &mut boot(
        "name = \"www\"\nmembers = [\"web\",",
        "name = 'all'\nmembers = ['web']\nclones = 2\n[[group]]\nname = 'www'\nmembers = [",
    );
    try_web(world);
    world.run(Duration::from_secs(1));
    world.handle_input(0, Input::Trial(TrialInput::Cancel));
    verdict(world);
    assert_eq!(actions(world, LONG), "");
    assert!(node(world, 0).mark_outdated(WEB) && node(world, 1).mark_outdated(WEB));
    assert_eq!([actions(world, LONG / 2), actions(world, LONG)], ["a-0 a+0", "b-0 b+0"]);
}
