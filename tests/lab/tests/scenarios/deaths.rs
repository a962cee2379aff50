//! A machine, its kernel, PID 1 or its service fails.
//!
//! Concerns: `pid1/supervise` `machine/watchdog` `helpers/feeder`

use std::time::Duration;

use kodo_qemu::Event;
use kodo_tests_lab::{GROUP, Story, named};

/// Time of a takeover in the lab profile: deadtime (2 s), agreement, start of the service under
/// emulation, and announcement.
const TAKEOVER: Duration = Duration::from_secs(15);
/// Time for a machine to reset, boot under emulation and join.
const REJOIN: Duration = Duration::from_secs(90);

pub(crate) fn power_loss(story: &Story) {
    let (active, standby) = story.roles(TAKEOVER);
    let cut = story.now();
    story.power_loss(&active, &standby, TAKEOVER);
    let evidence = story.says(&standby, "taking", cut, TAKEOVER);
    println!("power-loss: outage {:?}; {evidence}", story.outage(cut));

    story.power_back(&active);
    let stays = story.serving(TAKEOVER);
    assert_eq!(stays, standby, "failback is manual: it stays");
}

/// The kernel of one node panics, then PID 1 of the other node ends.
#[test]
#[ignore = "long"]
fn kernel_panic_and_pid1_dies() {
    let story = Story::begin(&[]);
    for (kind, says) in [("kernel-panic", "Kernel panic"), ("pid1-dies", "Attempted to kill init")]
    {
        let (active, standby) = story.roles(TAKEOVER);
        let before = story.now();
        story.simulate(&format!("--fail {active} --join {active}"));
        story.drill(&active, kind);
        story.says(&active, says, before, TAKEOVER);
        story.served_by(&standby, TAKEOVER);
        println!("{kind}: outage {:?}", story.outage(before));
        story.resets(&active, before, REJOIN);
        story.settled();
    }
    story.end();
}

pub(crate) fn pid1_stuck(story: &Story) {
    let (active, standby) = story.roles(TAKEOVER);
    let granted = story.status(&active, "a watchdog", TAKEOVER, |status| {
        let granted = status["watchdog"]["timeout_ms"].as_u64();
        granted.map(Duration::from_millis)
    });
    story.status(&active, "a gate", TAKEOVER, |status| (status["gate"] == "kernel").then_some(()));
    let before = story.now();
    story.simulate(&format!("--fail {active} --join {active}"));
    story.drill(&active, "pid1-stuck");
    let fires = granted + TAKEOVER;
    story.sees("the watchdog", before, fires, |event| match event {
        Event::Watchdog { node, .. } => (**node == *active).then_some(()),
        _ => None,
    });
    story.served_by(&standby, TAKEOVER);
    // The kernel's gate closed at the end of the lease, long before the watchdog fired.
    let spoke = story.spoke(&active, before);
    println!(
        "pid1-stuck: the stuck node spoke for {spoke:?} after the drill was asked for, both for {:?}; watchdog granted {granted:?}, outage {:?}",
        story.two_owners(),
        story.outage(before)
    );
    assert!(
        spoke < granted,
        "silenced after {spoke:?}, by the watchdog of {granted:?} and not before"
    );
    story.status(&standby, "the other node back", REJOIN, |status| {
        (status["health"] == "healthy").then_some(())
    });
}

#[test]
#[ignore = "boots machines, in CI"]
fn service_crash() {
    let story = Story::begin(&[("migration_threshold = 3", "migration_threshold = 2")]);
    let (active, standby) = story.roles(TAKEOVER);

    let first = story.now();
    story.drill(&active, "service-kill");
    story.says(&active, "restarted in place", first, TAKEOVER);
    story.says(&active, "web: runs again", first, TAKEOVER);
    let counted = "one failure counted, running again";
    story.status(&active, counted, TAKEOVER, |status| {
        let group = named(&status["groups"], GROUP)?;
        (group["failures"] == 1 && group["state"] == "started").then_some(())
    });
    story.served_by(&active, TAKEOVER);
    println!("service-crash: outage in place {:?}", story.outage(first));

    let second = story.now();
    story.simulate("--stop web");
    story.drill(&active, "service-kill");
    story.served_by(&standby, TAKEOVER);
    println!("service-crash: outage with move {:?}", story.outage(second));
    story.end();
}
