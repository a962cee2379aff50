//! Clusters in which votes decide: three nodes, a pair with a voter, and a pair with a witness.
//!
//! The tests cut nodes off from each other, but not from clients. So a node stops answering only by
//! its own decision, and recorded frames show whether it did so in time.
//!
//! Concerns: `engine/grants` `engine/views` `features/quorum`

use std::time::Duration;

use kodo_qemu::Parting;
use kodo_tests_lab::{GROUP, Story, THREE, VOTER, WITNESS, Way, named};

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
    let story = Story::of(THREE);
    standby_is_alone(&story);
    active_is_alone(&story);
    let active = story.serving(SOON);
    let third = story.other(&active);
    let last = story.last_other(&active);
    apart(&story, &Parting::between(&active, &last), &third, STEADY);
    apart(&story, &Parting::one_way(&active, &last), &third, STEADY / 2);
    active_loses_power(&story);
    story.end();
}

#[test]
#[ignore = "long"]
fn voter_decides_a_split() {
    let story = Story::of(VOTER);
    standby_is_alone(&story);
    active_is_alone(&story);
    let active = story.serving(SOON);
    let standby = story.other(&active);
    let voter = story.last_other(&active);
    apart(&story, &Parting::between(&active, &standby), &voter, STEADY);
    // The split may have left out another node than before.
    let (active, standby) = story.roles(SOON);
    apart(&story, &Parting::one_way(&standby, &active), &voter, STEADY / 2);
    let (active, standby) = story.roles(SOON);
    apart(&story, &Parting::between(&active, &voter), &standby, STEADY / 2);
    story.end();
}

#[test]
#[ignore = "long"]
fn voter_and_active_lose_power() {
    let story = Story::of(VOTER);
    let active = story.serving(SOON);
    let voter = story.last_other(&active);
    let before = story.now();
    story.simulate(&format!("--fail {voter}"));
    story.lab.power_off(&voter).expect("power off");
    sees_dead(&story, &active, &voter);
    story.undisturbed(&active, before);

    // Each node has one vote of three. The active node stops to serve, and the standby does not
    // start.
    let split = story.now();
    story.simulate_cut_off(&active);
    story.isolate(&active);
    story.nobody_serves(SOON);
    story.watch(STEADY / 4);
    assert_eq!(story.takeovers(split), [""; 0]);
    let healed = story.now();
    // After a loss of quorum, either node may be the first to start the group.
    let starts = |node: &str| format!("start {GROUP} on {node}");
    let one = starts(&active);
    let other = starts(&story.other(&active));
    story.simulate_one_of(&[Way::Documented(&[&one]), Way::Documented(&[&other])]);
    story.lab.heal_all();
    story.serving(SOON);
    println!("two of three again: outage {:?}", story.outage(healed));

    story.power_back(&voter);
    active_loses_power(&story);
    story.end();
}

#[test]
#[ignore = "boots machines"]
fn witness_decides_a_split() {
    let story = Story::of(WITNESS);
    standby_is_alone(&story);

    // Neither the other node nor the witness hears the active node, but clients do.
    let (active, heir) = story.roles(SOON);
    let split = story.now();
    story.simulate_cut_off(&active);
    story.isolate(&active);
    let unheard = Parting::between(&active, WITNESS_HOST);
    story.lab.part(&unheard).expect("the witness's host");
    story.served_by(&heir, SOON);
    println!("all-paths-cut: outage {:?}", story.outage(split));
    let healed = story.now();
    story.simulate(&format!("--join {active}"));
    story.lab.heal_all();
    story.settled();
    story.healed_well(&heir, healed);
    assert_eq!(story.takeovers(split), [heir.as_str()]);

    // Only one direction is cut, for a long time. There is one owner all the time.
    let active = heir;
    let before = story.now();
    let mute = Parting::one_way(&active, &story.other(&active));
    // Both nodes reach the witness.
    story.simulate_one_of(&[Way::Documented(&[]), Way::CutOff(&active)]);
    story.lab.part(&mute).expect("nodes");
    story.watch(STEADY);
    let owner = story.serving(SOON);
    let moves = story.takeovers(before);
    println!("{mute}: {owner} serves, outage {:?}", story.outage(before));
    assert!(moves.len() <= 1, "flapping: {moves:?}");
    let healed = story.now();
    story.simulate(&format!("--join {}", story.other(&owner)));
    story.lab.heal_all();
    story.settled();
    story.healed_well(&owner, healed);
    story.end();
}

/// Cuts the active node's power, and restores it.
fn active_loses_power(story: &Story) {
    let (active, heir) = story.roles(SOON);
    let cut = story.now();
    story.power_loss(&active, &heir, SOON);
    println!("power-loss: outage {:?}", story.outage(cut));
    story.power_back(&active);
    assert_eq!(story.serving(SOON), heir, "failback is manual: it stays");
    assert_eq!(story.takeovers(cut), [heir]);
}

/// The standby hears no other node. Nothing moves, neither then nor after the heal.
fn standby_is_alone(story: &Story) {
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.simulate_cut_off(&standby);
    story.isolate(&standby);
    sees_dead(story, &active, &standby);
    story.simulate(&format!("--join {standby}"));
    story.lab.heal_all();
    story.settled();
    story.undisturbed(&active, before);
}

/// The active node hears no other node, while clients still reach it. It stops answering, then the
/// other node serves, and still does after the heal.
fn active_is_alone(story: &Story) {
    let (active, heir) = story.roles(SOON);
    let split = story.now();
    story.simulate_cut_off(&active);
    story.isolate(&active);
    story.served_by(&heir, SOON);
    println!("all-paths-cut: outage {:?}", story.outage(split));
    let healed = story.now();
    story.simulate(&format!("--join {active}"));
    story.lab.heal_all();
    story.settled();
    story.healed_well(&heir, healed);
    assert_eq!(story.takeovers(split), [heir]);
}

/// Two of three nodes do not hear each other, and the third hears both. There is one view without
/// one of the two, for as long as the split lasts.
fn apart(story: &Story, parting: &Parting, third: &str, time: Duration) {
    let before = story.now();
    let nodes = story.nodes();
    let two: Vec<&String> = nodes.iter().filter(|node| **node != *third).collect();
    story.simulate_one_of(&[Way::CutOff(two[0]), Way::CutOff(two[1])]);
    story.lab.part(parting).expect("nodes");
    // The third node stays a member of each view. The service moves at most once.
    story.status(third, "a view of two nodes", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 2).then_some(())
    });
    let active = served_by_a_member(story, third);
    let view = story.view(third);
    let steady = story.now();
    story.watch(time);
    assert_eq!(story.view(third), view, "one view all the time");
    story.undisturbed(&active, steady);
    println!("{parting}: view {view}, outage {:?}", story.outage(before));
    assert!(story.takeovers(before).len() <= 1);

    let healed = story.now();
    let out = two.iter().find(|node| {
        let members = view["members"].as_array().expect("members");
        !members.iter().any(|member| *member == ***node)
    });
    story.simulate(&format!("--join {}", out.expect("one is left out")));
    story.lab.heal_all();
    story.settled();
    story.healed_well(&active, healed);
}

/// Waits until a member of a node's view serves.
fn served_by_a_member(story: &Story, node: &str) -> String {
    story.status(node, "a member that serves", SOON, |status| {
        let active = story.serving(SOON);
        let members = status["view"]["members"].as_array()?;
        members.iter().any(|m| *m == *active).then_some(active)
    })
}

/// Waits until a node considers another one dead.
fn sees_dead(story: &Story, node: &str, dead: &str) {
    story.status(node, &format!("{dead} dead"), BOOT, |status| {
        (named(&status["nodes"], dead)?["role"] == "dead").then_some(())
    });
}
