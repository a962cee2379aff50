//! Clusters in which votes decide: three nodes, a pair with a voter, and a pair with a witness.
//!
//! The tests cut nodes off from each other, but not from clients. So a node stops answering only by
//! its own decision, and recorded frames show whether it did so in time.
//!
//! Concerns: `engine/grants` `engine/views` `features/quorum`

use std::time::Duration;

use kodo_qemu::StationPartition;
use kodo_tests_lab::{ExpectedOutcome, GROUP, Scenario, THREE, VOTER, WITNESS, find_named};

/// Time for a change of views and its consequences, in the lab profile under emulation.
const SOON: Duration = Duration::from_secs(20);
/// Time for a machine to boot under emulation and join.
const BOOT: Duration = Duration::from_secs(90);
/// The witness's host in the lab.
const WITNESS_HOST: &str = "witness";
/// A view that lasts this long is stable.
const STEADY: Duration = Duration::from_secs(20);

#[test]
#[ignore = "long"]
fn three_nodes_split_and_lose_power() {
    let scenario = Scenario::start(THREE);
    isolate_standby(&scenario);
    isolate_active(&scenario);
    let active = scenario.wait_active(SOON);
    let third = scenario.other_node(&active);
    let last = scenario.last_other_node(&active);
    check_partial_partition(&scenario, &StationPartition::between(&active, &last), &third, STEADY);
    check_partial_partition(
        &scenario,
        &StationPartition::one_way(&active, &last),
        &third,
        STEADY / 2,
    );
    power_cycle_active(&scenario);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn voter_decides_a_split() {
    let scenario = Scenario::start(VOTER);
    isolate_standby(&scenario);
    isolate_active(&scenario);
    let active = scenario.wait_active(SOON);
    let standby = scenario.other_node(&active);
    let voter = scenario.last_other_node(&active);
    check_partial_partition(
        &scenario,
        &StationPartition::between(&active, &standby),
        &voter,
        STEADY,
    );
    // The split may have left out another node than before.
    let (active, standby) = scenario.wait_roles(SOON);
    check_partial_partition(
        &scenario,
        &StationPartition::one_way(&standby, &active),
        &voter,
        STEADY / 2,
    );
    let (active, standby) = scenario.wait_roles(SOON);
    check_partial_partition(
        &scenario,
        &StationPartition::between(&active, &voter),
        &standby,
        STEADY / 2,
    );
    scenario.end();
}

#[test]
#[ignore = "long"]
fn voter_and_active_lose_power() {
    let scenario = Scenario::start(VOTER);
    let active = scenario.wait_active(SOON);
    let voter = scenario.last_other_node(&active);
    let before = scenario.now();
    scenario.simulate(&format!("--fail {voter}"));
    scenario.lab.power_off(&voter).expect("power off");
    wait_declared_dead(&scenario, &active, &voter);
    scenario.assert_undisturbed(&active, before);

    // Each node has one vote of three. The active node stops to serve, and the standby does not
    // start.
    let split = scenario.now();
    scenario.simulate_cut_off(&active);
    scenario.isolate(&active);
    scenario.wait_unserved(SOON);
    scenario.run_for(STEADY / 4);
    assert_eq!(scenario.takeovers(split), [""; 0]);
    let healed = scenario.now();
    // After a loss of quorum, either node may be the first to start the group.
    let starts = |node: &str| format!("start {GROUP} on {node}");
    let one = starts(&active);
    let other = starts(&scenario.other_node(&active));
    scenario.simulate_one_of(&[
        ExpectedOutcome::Documented(&[&one]),
        ExpectedOutcome::Documented(&[&other]),
    ]);
    scenario.lab.heal_all();
    scenario.wait_active(SOON);
    println!("two of three again: outage {:?}", scenario.outage(healed));

    scenario.restore_power(&voter);
    power_cycle_active(&scenario);
    scenario.end();
}

#[test]
#[ignore = "boots machines"]
fn witness_decides_a_split() {
    let scenario = Scenario::start(WITNESS);
    isolate_standby(&scenario);

    // Neither the other node nor the witness hears the active node, but clients do.
    let (active, successor) = scenario.wait_roles(SOON);
    let split = scenario.now();
    scenario.simulate_cut_off(&active);
    scenario.isolate(&active);
    let unheard = StationPartition::between(&active, WITNESS_HOST);
    scenario.lab.part(&unheard).expect("the witness's host");
    scenario.wait_served_by(&successor, SOON);
    println!("all-paths-cut: outage {:?}", scenario.outage(split));
    let healed = scenario.now();
    scenario.simulate(&format!("--join {active}"));
    scenario.lab.heal_all();
    scenario.wait_settled();
    scenario.assert_clean_heal(&successor, healed);
    assert_eq!(scenario.takeovers(split), [successor.as_str()]);

    // Only one direction is cut, for a long time. There is one owner all the time.
    let active = successor;
    let before = scenario.now();
    let mute = StationPartition::one_way(&active, &scenario.other_node(&active));
    // Both nodes reach the witness.
    scenario.simulate_one_of(&[ExpectedOutcome::Documented(&[]), ExpectedOutcome::CutOff(&active)]);
    scenario.lab.part(&mute).expect("nodes");
    scenario.run_for(STEADY);
    let owner = scenario.wait_active(SOON);
    let moves = scenario.takeovers(before);
    println!("{mute}: {owner} serves, outage {:?}", scenario.outage(before));
    assert!(moves.len() <= 1, "flapping: {moves:?}");
    let healed = scenario.now();
    scenario.simulate(&format!("--join {}", scenario.other_node(&owner)));
    scenario.lab.heal_all();
    scenario.wait_settled();
    scenario.assert_clean_heal(&owner, healed);
    scenario.end();
}

/// Cuts the active node's power, and restores it.
fn power_cycle_active(scenario: &Scenario) {
    let (active, successor) = scenario.wait_roles(SOON);
    let cut = scenario.now();
    scenario.cut_power(&active, &successor, SOON);
    println!("power-loss: outage {:?}", scenario.outage(cut));
    scenario.restore_power(&active);
    assert_eq!(scenario.wait_active(SOON), successor, "failback is manual: it stays");
    assert_eq!(scenario.takeovers(cut), [successor]);
}

/// The standby hears no other node. Nothing moves, neither then nor after the heal.
fn isolate_standby(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.simulate_cut_off(&standby);
    scenario.isolate(&standby);
    wait_declared_dead(scenario, &active, &standby);
    scenario.simulate(&format!("--join {standby}"));
    scenario.lab.heal_all();
    scenario.wait_settled();
    scenario.assert_undisturbed(&active, before);
}

/// The active node hears no other node, while clients still reach it. It stops answering, then the
/// other node serves, and still does after the heal.
fn isolate_active(scenario: &Scenario) {
    let (active, successor) = scenario.wait_roles(SOON);
    let split = scenario.now();
    scenario.simulate_cut_off(&active);
    scenario.isolate(&active);
    scenario.wait_served_by(&successor, SOON);
    println!("all-paths-cut: outage {:?}", scenario.outage(split));
    let healed = scenario.now();
    scenario.simulate(&format!("--join {active}"));
    scenario.lab.heal_all();
    scenario.wait_settled();
    scenario.assert_clean_heal(&successor, healed);
    assert_eq!(scenario.takeovers(split), [successor]);
}

/// Two of three nodes do not hear each other, and the third hears both. There is one view without
/// one of the two, for as long as the split lasts.
fn check_partial_partition(
    scenario: &Scenario,
    parting: &StationPartition,
    third: &str,
    time: Duration,
) {
    let before = scenario.now();
    let nodes = scenario.nodes();
    let two: Vec<&String> = nodes.iter().filter(|node| **node != *third).collect();
    scenario.simulate_one_of(&[ExpectedOutcome::CutOff(two[0]), ExpectedOutcome::CutOff(two[1])]);
    scenario.lab.part(parting).expect("nodes");
    // The third node stays a member of each view. The service moves at most once.
    scenario.wait_status(third, "a view of two nodes", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 2).then_some(())
    });
    let active = wait_served_by_member(scenario, third);
    let view = scenario.view(third);
    let steady = scenario.now();
    scenario.run_for(time);
    assert_eq!(scenario.view(third), view, "one view all the time");
    scenario.assert_undisturbed(&active, steady);
    println!("{parting}: view {view}, outage {:?}", scenario.outage(before));
    assert!(scenario.takeovers(before).len() <= 1);

    let healed = scenario.now();
    let out = two.iter().find(|node| {
        let members = view["members"].as_array().expect("members");
        !members.iter().any(|member| *member == ***node)
    });
    scenario.simulate(&format!("--join {}", out.expect("one is left out")));
    scenario.lab.heal_all();
    scenario.wait_settled();
    scenario.assert_clean_heal(&active, healed);
}

/// Waits until a member of a node's view serves.
fn wait_served_by_member(scenario: &Scenario, node: &str) -> String {
    scenario.wait_status(node, "a member that serves", SOON, |status| {
        let active = scenario.wait_active(SOON);
        let members = status["view"]["members"].as_array()?;
        members.iter().any(|member| *member == *active).then_some(active)
    })
}

/// Waits until a node considers another one dead.
fn wait_declared_dead(scenario: &Scenario, node: &str, dead: &str) {
    scenario.wait_status(node, &format!("{dead} dead"), BOOT, |status| {
        (find_named(&status["nodes"], dead)?["role"] == "dead").then_some(())
    });
}
