//! The end of bans: retries of a group that is down, and new files.

use kodo_engine::NodeId;
use kodo_engine::config::Config;
use kodo_engine::limits::{RETRY_FIRST, RETRY_LONGEST};
use kodo_engine::surface::{Command, PlacementBan, ResourceReport};

use crate::world::{A, B, WEB, WWW, World, ms};

fn web_starts(world: &World, n: usize) -> usize {
    world.machines[n].starts[WEB.index()].len()
}

fn set_start_outcome(world: &mut World, n: usize, outcome: ResourceReport) {
    world.machines[n].behaviour[WEB.index()].outcome = outcome;
}

/// A pair in which the first start failed on each of these nodes. Bans last for an hour.
fn failed_on(nodes: &[usize], edit: impl Fn(&mut Config)) -> World {
    let mut world = World::new(|config| {
        config.groups[0].failure_timeout = ms(3_600_000);
        edit(config);
    });
    for n in nodes {
        set_start_outcome(&mut world, *n, ResourceReport::StartFailed);
    }
    world.power_on(A);
    world.power_on(B);
    world.run_until("banned", ms(8000), |w| nodes.iter().all(|n| w.engine(*n).group(WWW).banned));
    world
}

#[test]
fn ban_stays_while_another_node_serves_and_ends_when_that_node_dies() {
    let mut world = failed_on(&[A], |_| ());
    set_start_outcome(&mut world, A, ResourceReport::Started);
    world.run(RETRY_FIRST * 4);
    assert!(world.serves(B) && world.engine(A).group(WWW).banned);
    world.power_off(B);
    world.run_until("node1 serves", ms(2000), |w| w.serves(A));
    assert_eq!(world.log_lines(A, "www: ban lifted for retry 1").len(), 1);
}

#[test]
fn retry_on_the_same_node_is_not_another_takeover() {
    let mut world = World::running(|_| ());
    set_start_outcome(&mut world, B, ResourceReport::StartFailed);
    world.power_off(A);
    world.run_until("a retry", RETRY_FIRST * 4, |world| web_starts(world, B) > 1);
    assert_eq!(world.log_lines(B, "taking over").len(), 1);
}

#[test]
fn retries_back_off_and_reach_every_banned_node() {
    let mut world = failed_on(&[A, B], |_| ());
    world.run(ms(100));
    let Some(PlacementBan::Failed(left)) = world.engine(A).group(WWW).bar else { panic!("no ban") };
    assert!(left <= RETRY_FIRST, "the status shows the time until the retry: {left:?}");
    // After 5, 15, 35, 75, 155 and 275 s.
    world.run(ms(290_000));
    assert_eq!([web_starts(&world, A), web_starts(&world, B)], [7, 7]);
    set_start_outcome(&mut world, B, ResourceReport::Started);
    world.run_until("the less preferred node serves", RETRY_LONGEST, |w| w.serves(B));
    world.assert_one_owner();
}

#[test]
fn no_retry_if_the_file_forbids_it() {
    let mut world = failed_on(&[A, B], |config| config.groups[0].retry_when_down = false);
    world.run(RETRY_FIRST * 4);
    assert_eq!([web_starts(&world, A), web_starts(&world, B)], [1, 1]);
}

#[test]
fn no_retry_on_standby_or_during_maintenance() {
    for command in [Command::Standby(NodeId(0), true), Command::Maintenance(true)] {
        let mut world = failed_on(&[A, B], |_| ());
        world.command(A, command).expect("accepted");
        world.run(RETRY_FIRST * 4);
        assert!(world.engine(A).group(WWW).banned, "{command:?}");
    }
}

#[test]
fn new_service_files_lift_a_ban() {
    let mut world = failed_on(&[A, B], |config| config.groups[0].retry_when_down = false);
    set_start_outcome(&mut world, B, ResourceReport::Started);
    world.report_new_files(B);
    world.run_until("node2 serves", ms(1000), |w| w.serves(B));
}

#[test]
fn new_cluster_file_lifts_the_ban_of_an_unchanged_group() {
    let mut world = failed_on(&[A], |_| ());
    for n in [A, B] {
        world.stage(n, |config| config.file_hash = 77).expect("staged");
    }
    world.run(ms(500));
    world.command(A, Command::Adopt(77)).expect("accepted");
    world.run_until("lifted", ms(2000), |w| !w.engine(A).group(WWW).banned);
}

#[test]
fn group_held_down_by_an_operator_is_logged_as_such() {
    for (command, line) in [
        (Command::Maintenance(true), "www: stays down because maintenance is on"),
        (Command::Manage(WWW, false), "www: stays down because it is unmanaged"),
    ] {
        let mut world = World::running(|_| ());
        world.command(A, command).expect("accepted");
        world.run(ms(500));
        world.power_off(A);
        world.run_until(line, ms(3000), |w| !w.log_lines(B, line).is_empty());
        assert!(world.log_lines(B, "no node may run it").is_empty());
    }
}
