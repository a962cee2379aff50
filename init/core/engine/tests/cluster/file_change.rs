//! A new cluster file for a running cluster: which groups stop, which go on, and when it is
//! refused. Judged from outside, by starts and stops of services and by frames.

use std::time::Duration;

use kodo_engine::codec::Codec;
use kodo_engine::config::{
    Config, ConfigFault, Exclusivity, Group, OnStopFailure, Order, Resource, SplitBrain, ranked,
};
use kodo_engine::staging::{FixedSetting, StagingError};
use kodo_engine::surface::{Command, Refusal, RejectReason, RunState};
use kodo_engine::{GroupId, Key, NodeId, ResourceId};

use crate::world::{
    A, B, FrameInTransit, LASTING, ONCE, VIP, WEB, World, majority_of_three, ms, name,
};

const BASE: ResourceId = ResourceId(2);
const EXTRA: ResourceId = ResourceId(3);
const C: usize = 2;
const ALL: [usize; 3] = [A, B, C];

/// Three machines that decide by majority. www (web, vip) prefers node1, db (base) prefers node2.
fn three_nodes() -> World {
    let edit = |config: &mut Config| {
        majority_of_three(config);
        let _ = config.resources.push(service("base"));
        config.groups[0].location = ranked(3, &[NodeId(0), NodeId(1), NodeId(2)]);
        let _ = config.groups.push(group("db", BASE, [1, 0, 2]));
    };
    let mut world = World::new(edit);
    let mut third = crate::world::pair(2);
    edit(&mut third);
    world.add(third);
    for n in ALL {
        world.power_on(n);
    }
    world.run_until("all at home", ms(6000), |w| w.serves(A) && runs(w, B, BASE));
    world.run(ms(2000));
    world
}

fn service(what: &str) -> Resource {
    Resource {
        name: name(what),
        exclusivity: Exclusivity::Shared,
        spec_hash: 0,
        starts_early: false,
        start_timeout: ms(5000),
        stop_timeout: ms(5000),
    }
}

fn group(what: &str, member: ResourceId, prefer: [u8; 3]) -> Group {
    let members = [member].into_iter().collect();
    Group::new(name(what), members, ranked(3, &prefer.map(NodeId)))
}

fn runs(world: &World, n: usize, resource: ResourceId) -> bool {
    world.machines[n].is_active[resource.index()]
}

/// Stages file `hash` with a change on all machines that have power.
fn stage_all(world: &mut World, hash: u64, edit: impl Fn(&mut Config)) {
    for n in 0..world.machines.len() {
        if world.machines[n].engine.is_some() {
            let staged = world.stage(n, |config| {
                config.file_hash = hash;
                edit(config);
            });
            assert_eq!(staged, Ok(()), "machine {n}");
        }
    }
    world.run(ms(200));
}

fn all_run(world: &World, machines: &[usize], hash: u64) -> bool {
    let file = |n: &usize| world.engine(*n).config().file_hash;
    machines.iter().all(|n| file(n) == hash)
}

/// Number of starts and stops of all resources on all machines so far.
fn starts_and_stops(world: &World) -> usize {
    let machines = world.machines.iter();
    let lists = machines.flat_map(|m| m.starts.iter().chain(&m.stops));
    lists.map(Vec::len).sum()
}

/// Must hold after every change of the file: one owner, and no heartbeat was late.
#[track_caller]
fn assert_undisturbed(world: &World) {
    world.assert_one_owner();
    for n in 0..world.machines.len() {
        for text in ["is late", "is dead", "another cluster file", "lease expired"] {
            assert_eq!(world.log_lines(n, text), [""; 0], "machine {n}");
        }
    }
}

#[test]
fn changed_placement_settings_stop_nothing() {
    let mut world = three_nodes();
    let before = starts_and_stops(&world);
    stage_all(&mut world, 2, |config| {
        config.groups[0].location = ranked(3, &[NodeId(0), NodeId(2)]);
        config.groups[1].priority = 7;
        config.groups.swap(0, 1);
    });
    assert!(all_run(&world, &ALL, 1), "staged only");
    assert_eq!(world.command(C, Command::Adopt(2)), Ok(3));
    world.run_until("adopted", ms(1000), |w| all_run(w, &ALL, 2));
    world.run(ms(5000));
    assert_eq!(starts_and_stops(&world), before, "nothing was touched");
    assert!(world.serves(A) && runs(&world, B, BASE));
    assert_undisturbed(&world);
    // The new rules are active: node1 dies, and node2 must not run www any more.
    world.power_off(A);
    world.run_until("node3 takes over", ms(3000), |w| w.serves(C));
    world.assert_one_owner();
}

#[test]
fn a_changed_group_stops_and_the_others_run_on() {
    let mut world = three_nodes();
    let web = world.machines[A].stops[WEB.index()].len();
    stage_all(&mut world, 2, |config| {
        config.resources[BASE.index()].spec_hash = 1;
    });
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(2000), |w| all_run(w, &ALL, 2));
    assert!(!runs(&world, B, BASE), "it was down at the switch");
    world.run_until("it runs where it ran", ms(2000), |w| runs(w, B, BASE));
    world.run(ms(2000));
    assert_eq!(world.machines[A].stops[WEB.index()].len(), web, "www ran on");
    assert_eq!(world.machines[B].stops[BASE.index()].len(), 1);
    assert_eq!(world.log_lines(B, "db: stops, the new cluster file changes it").len(), 1);
    assert_undisturbed(&world);
}

#[test]
fn changed_group_restarts_on_its_current_node() {
    let mut world = three_nodes();
    let db = kodo_engine::GroupId(1);
    world.command(A, Command::Move(db, NodeId(2), ONCE)).expect("accepted");
    world.run_until("db on node3", ms(2000), |w| runs(w, C, BASE));
    world.run(ms(1000));
    stage_all(&mut world, 2, |config| {
        config.resources[BASE.index()].spec_hash = 1;
    });
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(2000), |w| all_run(w, &ALL, 2));
    world.run_until("it runs again", ms(2000), |w| ALL.iter().any(|n| runs(w, *n, BASE)));
    assert!(runs(&world, C, BASE), "where it ran before");
    assert_undisturbed(&world);
}

#[test]
fn file_change_removes_one_group_and_adds_another() {
    let mut world = three_nodes();
    stage_all(&mut world, 2, |config| {
        config.groups.pop();
        let _ = config.resources.push(service("extra"));
        let _ = config.groups.insert(0, group("new", EXTRA, [2, 1, 0]));
    });
    world.command(B, Command::Adopt(2)).expect("accepted");
    world.run_until("the new one runs", ms(3000), |w| runs(w, C, EXTRA));
    world.run(ms(1000));
    assert!(ALL.iter().all(|n| !runs(&world, *n, BASE)), "db is gone");
    assert!(world.serves(A));
    assert_eq!(world.machines[A].stops[WEB.index()].len(), 0, "www ran on");
    assert_undisturbed(&world);
    // And back: db returns, and the slot of `extra` stays.
    stage_all(&mut world, 3, |config| {
        let _ = config.groups.remove(0);
        let _ = config.groups.push(group("db", BASE, [1, 0, 2]));
    });
    world.command(B, Command::Adopt(3)).expect("accepted");
    world.run_until("db runs", ms(3000), |w| runs(w, B, BASE) && !runs(w, C, EXTRA));
    assert_undisturbed(&world);
}

#[test]
fn dependent_group_stops_with_a_changed_group() {
    let mut world = three_nodes();
    let after = |config: &mut Config| {
        let first = kodo_engine::GroupId(1);
        let then = kodo_engine::GroupId(0);
        let _ = config.orders.push(Order { first, then, must: true });
    };
    stage_all(&mut world, 2, after);
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(1000), |w| all_run(w, &ALL, 2));
    world.run(ms(1000));
    assert_eq!(world.machines[A].stops[WEB.index()].len(), 0, "both run: nothing waits");
    stage_all(&mut world, 3, |config| {
        config.resources[BASE.index()].spec_hash = 1;
    });
    world.command(A, Command::Adopt(3)).expect("accepted");
    world.run_until("adopted", ms(3000), |w| all_run(w, &ALL, 3));
    assert_eq!(world.machines[A].stops[WEB.index()].len(), 1);
    world.run_until("both run again", ms(3000), |w| w.serves(A) && runs(w, B, BASE));
    assert_undisturbed(&world);
}

#[test]
fn file_that_cannot_be_staged_changes_nothing() {
    type Edit = fn(&mut Config);
    let bad: [(Edit, StagingError); 16] = [
        (|config| config.cluster_id += 1, StagingError::Fixed(FixedSetting::Cluster)),
        (|config| config.me = NodeId(2), StagingError::Fixed(FixedSetting::Me)),
        (|config| config.nodes[2] = name("other"), StagingError::Fixed(FixedSetting::Nodes)),
        (|config| config.votes[2] = 2, StagingError::Fixed(FixedSetting::Votes)),
        (|config| config.timing.deadtime += ms(1), StagingError::Fixed(FixedSetting::Timing)),
        (
            |config| config.split_brain = SplitBrain::Accept,
            StagingError::Fixed(FixedSetting::SplitBrain),
        ),
        (
            |config| config.witness_key = Some(Key([1; 32])),
            StagingError::Fixed(FixedSetting::Witness),
        ),
        (|config| config.pings = true, StagingError::Fixed(FixedSetting::Ping)),
        (|config| config.paths[1].name = name("other"), StagingError::Fixed(FixedSetting::Paths)),
        (
            |config| config.groups[0].members[0] = ResourceId(9),
            StagingError::Fault(ConfigFault::Members),
        ),
        (|config| config.groups[1].members[0] = WEB, StagingError::Fault(ConfigFault::Shared)),
        (|config| config.groups[1].name = name("www"), StagingError::Fault(ConfigFault::Tags)),
        (|config| config.resources.swap(0, 1), StagingError::Slot(WEB)),
        (|config| config.resources[2].exclusivity = Exclusivity::Gated, StagingError::Slot(BASE)),
        (|config| config.keys[0] = Key([8; 32]), StagingError::NewKey),
        (
            |config| config.resources[0].stop_timeout = Duration::MAX,
            StagingError::Fault(ConfigFault::Longest),
        ),
    ];
    let mut world = three_nodes();
    let before = starts_and_stops(&world);
    for (edit, why) in bad {
        let staged = world.stage(A, |config| {
            config.file_hash = 2;
            edit(config);
        });
        assert_eq!(staged, Err(why));
    }
    let same = world.stage(A, |config| config.keys[0] = Key([8; 32]));
    assert_eq!(same, Err(StagingError::Keys));
    assert_eq!(world.engine(A).staged(), None);
    assert_eq!(world.command(A, Command::Adopt(2)), Err(Refusal::NotStaged(NodeId(0))));
    world.run(ms(2000));
    assert_eq!(starts_and_stops(&world), before);
    assert!(all_run(&world, &ALL, 1));
}

#[test]
fn a_member_without_the_file_stops_the_switch_before_it_begins() {
    let mut world = three_nodes();
    let before = starts_and_stops(&world);
    for n in [A, B] {
        let staged = world.stage(n, |config| {
            config.file_hash = 2;
            config.resources[BASE.index()].spec_hash = 1;
        });
        staged.expect("staged");
    }
    world.run(ms(500));
    assert_eq!(world.command(A, Command::Adopt(2)), Err(Refusal::NotStaged(NodeId(2))));
    // Another file does not count as this one.
    world.stage(C, |config| config.file_hash = 3).expect("staged");
    world.run(ms(500));
    assert_eq!(world.command(A, Command::Adopt(2)), Err(Refusal::NotStaged(NodeId(2))));
    world.run(ms(2000));
    assert_eq!(starts_and_stops(&world), before);
    assert!(all_run(&world, &ALL, 1));
}

#[test]
fn maintenance_refuses_a_change_that_stops_a_group() {
    let mut world = three_nodes();
    stage_all(&mut world, 2, |config| {
        config.resources[BASE.index()].spec_hash = 1;
    });
    world.command(A, Command::Maintenance(true)).expect("accepted");
    world.run(ms(500));
    // Whichever node gets the order, it finds db on node2.
    for n in ALL {
        let asked = world.command(n, Command::Adopt(2));
        assert_eq!(asked, Err(Refusal::Untouched), "machine {n}");
    }
    world.command(A, Command::Maintenance(false)).expect("accepted");
    world.run(ms(500));
    world.command(B, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(2000), |w| all_run(w, &ALL, 2));
    assert_undisturbed(&world);
}

#[test]
fn blocked_group_refuses_a_change_that_stops_it() {
    let mut world = three_nodes();
    stage_all(&mut world, 2, |config| {
        config.groups[1].on_stop_failure = OnStopFailure::Block;
    });
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(2000), |w| all_run(w, &ALL, 2));
    world.run(ms(500));
    world.machines[B].behaviour[BASE.index()].stuck = true;
    let away = Command::Move(GroupId(1), NodeId(0), LASTING);
    world.command(A, away).expect("accepted");
    world.run_until("it is blocked", ms(9000), |w| w.engine(B).resource(BASE) == RunState::Blocked);
    world.run(ms(500));
    stage_all(&mut world, 3, |config| {
        config.resources[BASE.index()].spec_hash = 1;
        config.resources[WEB.index()].spec_hash = 1;
    });
    for n in ALL {
        let asked = world.command(n, Command::Adopt(3));
        assert_eq!(asked, Err(Refusal::Blocked), "machine {n}");
    }
    assert!(world.serves(A), "www did not stop for nothing");
}

#[test]
fn the_coordinator_dies_at_every_moment_of_the_switch() {
    for delay in (0..260).step_by(4) {
        let mut world = three_nodes();
        stage_all(&mut world, 2, |config| {
            config.resources[BASE.index()].spec_hash = 1;
        });
        world.command(B, Command::Adopt(2)).expect("accepted");
        world.run(ms(delay));
        world.power_off(A);
        world.run_until("the others switch, www moves", ms(8000), |w| {
            all_run(w, &[B, C], 2) && w.serves(B) && runs(w, B, BASE)
        });
        world.run(ms(1000));
        world.assert_one_owner();
    }
}

#[test]
fn a_member_dies_at_every_moment_of_the_switch() {
    for delay in (0..260).step_by(4) {
        let mut world = three_nodes();
        stage_all(&mut world, 2, |config| {
            config.resources[BASE.index()].spec_hash = 1;
        });
        world.command(A, Command::Adopt(2)).expect("accepted");
        world.run(ms(delay));
        world.power_off(B);
        world.run_until("the others switch, db moves", ms(8000), |w| {
            all_run(w, &[A, C], 2) && w.serves(A) && runs(w, A, BASE)
        });
        world.assert_one_owner();
    }
}

#[test]
fn a_switch_that_a_member_missed_by_a_restart_is_withdrawn() {
    let mut world = three_nodes();
    stage_all(&mut world, 2, |config| {
        config.resources[BASE.index()].spec_hash = 1;
        config.resources[WEB.index()].spec_hash = 1;
    });
    // node1 stops slowly, so node3 has time to restart, without the file.
    world.machines[A].behaviour[WEB.index()].stop = ms(4000);
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("db stops", ms(1000), |w| !runs(w, B, BASE));
    world.power_off(C);
    world.power_on(C);
    world.run_until("node3 is back", ms(3500), |w| {
        w.engine(C).view().is_some_and(|view| view.members.len() == 3)
    });
    world.run_until("what stopped starts again", ms(9000), |w| w.serves(A) && runs(w, B, BASE));
    assert!(all_run(&world, &ALL, 1), "under the old file");
    world.run_until("it is given up", ms(25_000), |w| !w.log_lines(A, "is cancelled").is_empty());
    assert!(world.log_lines(A, "is cancelled")[0].contains("node3 did not get ready"));
    world.stage(C, |config| config.file_hash = 2).expect("staged");
    world.run(ms(3000));
    assert!(all_run(&world, &ALL, 1), "nobody wants it any more");
    world.assert_one_owner();
}

#[test]
fn key_rotation_in_three_steps_rejects_no_heartbeat() {
    let old = Key([7; 32]);
    let new = Key([9; 32]);
    let mut world = three_nodes();
    let keys = |keys: &[Key]| -> Vec<Key> { keys.to_vec() };
    let steps = [
        keys(&[old.clone(), new.clone()]),
        keys(&[new.clone(), old.clone()]),
        keys(std::slice::from_ref(&new)),
    ];
    let skipped = world.stage(A, |config| {
        config.file_hash = 9;
        config.keys = [new.clone(), old.clone()].into_iter().collect();
    });
    assert_eq!(skipped, Err(StagingError::NewKey), "nobody knows the new key yet");
    for (hash, keys) in (2..).zip(steps) {
        if hash == 3 {
            let too_fast = world.stage(A, |config| {
                config.file_hash = 9;
                config.keys = [new.clone()].into_iter().collect();
            });
            assert_eq!(too_fast, Err(StagingError::OldKey), "the old one still signs");
        }
        stage_all(&mut world, hash, |config| {
            config.keys = keys.iter().cloned().collect();
        });
        world.command(A, Command::Adopt(hash)).expect("accepted");
        world.run_until("adopted", ms(1000), |w| all_run(w, &ALL, hash));
        world.run(ms(1500));
    }
    let cut_off = world.stage(A, |config| {
        config.file_hash = 9;
        config.keys = [old.clone()].into_iter().collect();
    });
    assert_eq!(cut_off, Err(StagingError::NewKey));
    for n in ALL {
        assert_eq!(world.engine(n).counters().of(RejectReason::Forged), 0, "machine {n}");
    }
    // The new key signs all frames now, and no other key does.
    let mut config = world.machines[A].config.clone();
    config.keys = [old].into_iter().collect();
    let newest = world.recorded.last().expect("a heartbeat").bytes.clone();
    assert_eq!(Codec::new(&config).open(&newest), Err(RejectReason::Forged));
    assert_eq!(starts_and_stops(&world), 3, "www and db started once");
    assert_undisturbed(&world);
}

/// A cluster in which C is off, and the others go on.
fn two_of_three() -> World {
    let mut world = three_nodes();
    world.power_off(C);
    world.run_until("two go on", ms(2000), |w| {
        w.engine(A).view().is_some_and(|view| view.members.len() == 2)
    });
    world
}

/// Waits until C is a member again.
fn wait_until_rejoined(world: &mut World) {
    world.run_until("three members", ms(4000), |w| {
        w.engine(C).view().is_some_and(|view| view.members.len() == 3)
    });
}

#[test]
fn a_late_joiner_with_the_old_file_adopts_when_it_gets_the_new_one() {
    let mut world = two_of_three();
    let change = |config: &mut Config| {
        config.file_hash = 2;
        config.resources[BASE.index()].spec_hash = 1;
    };
    stage_all(&mut world, 2, change);
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run_until("adopted", ms(2000), |w| all_run(w, &[A, B], 2));
    world.run(ms(6000));
    world.power_on(C);
    wait_until_rejoined(&mut world);
    world.run(ms(500));
    assert!(!world.log_lines(A, "node3 runs another cluster file").is_empty());
    world.stage(C, change).expect("staged");
    world.run_until("it adopts at once", ms(500), |w| all_run(w, &ALL, 2));
    world.run(ms(500));
    assert!(world.engine(A).same_file(NodeId(2)) && world.engine(C).same_file(NodeId(0)));
    world.assert_one_owner();
}

#[test]
fn a_node_that_boots_goes_on_with_the_file_and_the_keys_that_it_ran_before() {
    let mut world = two_of_three();
    let old = Key([7; 32]);
    let new = Key([9; 32]);
    let keys = [vec![old.clone(), new.clone()], vec![new.clone(), old], vec![new]];
    for (hash, keys) in (2..).zip(&keys) {
        stage_all(&mut world, hash, |config| {
            config.keys = keys.iter().cloned().collect();
        });
        world.command(A, Command::Adopt(hash)).expect("accepted");
        world.run_until("adopted", ms(1000), |w| all_run(w, &[A, B], hash));
    }
    // Its image has the old key only.
    world.power_on(C);
    let mut next = world.machines[C].config.clone();
    next.file_hash = 4;
    next.keys = keys[2].iter().cloned().collect();
    let engine = world.machines[C].engine.as_mut().expect("it has power");
    assert_eq!(engine.activate_at_boot(ms(0), &next), Ok(()));
    wait_until_rejoined(&mut world);
    assert!(all_run(&world, &ALL, 4));
    // From now on other nodes count on it.
    next.file_hash = 5;
    let mut member = world.engine(C).clone();
    assert_eq!(member.activate_at_boot(world.now, &next), Err(StagingError::Busy));
    world.assert_one_owner();
}

#[test]
fn a_member_that_is_slow_to_stop_is_waited_for() {
    let mut world = three_nodes();
    stage_all(&mut world, 2, |config| {
        config.resources[BASE.index()].spec_hash = 1;
    });
    world.machines[B].behaviour[BASE.index()].stop = ms(3000);
    world.command(A, Command::Adopt(2)).expect("accepted");
    world.run(ms(2900));
    assert!(all_run(&world, &ALL, 1), "db still runs on node2");
    assert!(world.engine(A).members_delaying_file_change().contains(NodeId(1)));
    world.run_until("adopted", ms(1000), |w| all_run(w, &ALL, 2));
    assert_undisturbed(&world);
}

#[test]
fn an_address_that_changes_its_group_is_never_on_two_nodes() {
    for loss in 0..40u64 {
        let mut world = three_nodes();
        // node3 does not hear node1 for a while, so it learns of the change from the other node.
        let since = world.now + ms(loss * 10);
        world.set_wire(move |frame: &FrameInTransit| {
            let is_to_node3 = (frame.from, frame.to) == (A, C) || (frame.from, frame.to) == (B, C);
            if is_to_node3 && frame.now > since && frame.now < since + ms(350) {
                vec![]
            } else {
                vec![ms(1)]
            }
        });
        stage_all(&mut world, 2, |config| {
            config.groups[0].members = [WEB].into_iter().collect();
            config.groups[1].members = [BASE, VIP].into_iter().collect();
        });
        if world.command(B, Command::Adopt(2)).is_err() {
            continue;
        }
        world.run_until("the address went with its group", ms(6000), |w| {
            w.owners() == [B] && runs(w, B, BASE) && all_run(w, &ALL, 2)
        });
        world.assert_one_owner();
    }
}

#[test]
fn random_files_one_after_the_other() {
    let mut random = 0x2545_f491_4f6c_dd1d_u64;
    // xorshift64
    let mut random_below = move |sides: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random % sides
    };
    let mut world = three_nodes();
    for hash in 2..60 {
        let spec_hash = u32::try_from(random_below(3)).expect("small");
        let which = random_below(5);
        let priority = i16::try_from(random_below(9)).expect("small");
        let drop = random_below(3);
        let edit = |config: &mut Config| {
            config.groups[0].priority = priority;
            match which {
                0 => config.resources[BASE.index()].spec_hash = spec_hash,
                1 => config.resources[WEB.index()].spec_hash = spec_hash,
                2 => config.groups.reverse(),
                3 if config.groups.len() > 1 && drop > 0 => {
                    config.groups.retain(|group| group.name.as_str() == "www");
                }
                3 | 4 if config.groups.len() == 1 => {
                    let _ = config.groups.push(group("db", BASE, [1, 0, 2]));
                }
                _ => {}
            }
        };
        let before = world.machines[A].stops[WEB.index()].len();
        let was = world.machines[A].config.resources[WEB.index()].spec_hash;
        stage_all(&mut world, hash, edit);
        world.command(A, Command::Adopt(hash)).expect("accepted");
        world.run_until("adopted", ms(5000), |w| all_run(w, &ALL, hash));
        world.run_until("www serves", ms(5000), |w| w.serves(A));
        let same = world.machines[A].config.resources[WEB.index()].spec_hash == was;
        let stopped = world.machines[A].stops[WEB.index()].len() - before;
        assert_eq!(stopped, usize::from(!same), "file {hash}");
        world.run(ms(300));
        assert_undisturbed(&world);
    }
}
