//! A machine, its kernel, PID 1 or its service fails.
//!
//! Concerns: `pid1/supervise` `machine/watchdog` `helpers/feeder`

use std::time::Duration;

use kodo_qemu::Event;
use kodo_tests_lab::{GROUP, Scenario, find_named};

/// Time of a takeover in the lab profile: deadtime (2 s), agreement, start of the service under
/// emulation, and announcement.
const TAKEOVER: Duration = Duration::from_secs(15);
/// Time for a machine to reset, boot under emulation and join.
const REJOIN: Duration = Duration::from_secs(90);

/// The active node loses its power. The standby takes over and keeps the group.
pub(crate) fn power_loss(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(TAKEOVER);
    let cut = scenario.now();
    scenario.cut_power(&active, &standby, TAKEOVER);
    let evidence = scenario.wait_log(&standby, "taking", cut, TAKEOVER);
    println!("power-loss: outage {:?}; {evidence}", scenario.outage(cut));

    scenario.restore_power(&active);
    let stays = scenario.wait_active(TAKEOVER);
    assert_eq!(stays, standby, "failback is manual: it stays");
}

/// The kernel of one node panics, then PID 1 of the other node ends.
#[test]
#[ignore = "long"]
fn kernel_panic_and_pid1_dies() {
    let scenario = Scenario::start_pair(&[]);
    for (kind, message) in
        [("kernel-panic", "Kernel panic"), ("pid1-dies", "Attempted to kill init")]
    {
        let (active, standby) = scenario.wait_roles(TAKEOVER);
        let before = scenario.now();
        scenario.simulate(&format!("--fail {active} --join {active}"));
        scenario.drill(&active, kind);
        scenario.wait_log(&active, message, before, TAKEOVER);
        scenario.wait_served_by(&standby, TAKEOVER);
        println!("{kind}: outage {:?}", scenario.outage(before));
        scenario.wait_reset(&active, before, REJOIN);
        scenario.wait_settled();
    }
    scenario.end();
}

/// PID 1 of the active node hangs. The gate silences it before the watchdog resets it.
pub(crate) fn pid1_stuck(scenario: &Scenario) {
    let (active, standby) = scenario.wait_roles(TAKEOVER);
    let granted = scenario.wait_status(&active, "a watchdog", TAKEOVER, |status| {
        let granted = status["watchdog"]["timeout_ms"].as_u64();
        granted.map(Duration::from_millis)
    });
    scenario.wait_status(&active, "a gate", TAKEOVER, |status| {
        (status["gate"] == "kernel").then_some(())
    });
    let before = scenario.now();
    scenario.simulate(&format!("--fail {active} --join {active}"));
    scenario.drill(&active, "pid1-stuck");
    let fires = granted + TAKEOVER;
    scenario.wait_event("the watchdog", before, fires, |event| match event {
        Event::Watchdog { node, .. } => (**node == *active).then_some(()),
        _ => None,
    });
    scenario.wait_served_by(&standby, TAKEOVER);
    // The kernel's gate closed at the end of the lease, long before the watchdog fired.
    let answered_for = scenario.answered_for(&active, before);
    println!(
        "pid1-stuck: the stuck node answered for {answered_for:?} after the drill was asked for, both for {:?}; watchdog granted {granted:?}, outage {:?}",
        scenario.time_with_two_owners(),
        scenario.outage(before)
    );
    assert!(
        answered_for < granted,
        "silenced after {answered_for:?}, by the watchdog of {granted:?} and not before"
    );
    scenario.wait_status(&standby, "the other node back", REJOIN, |status| {
        (status["health"] == "healthy").then_some(())
    });
}

#[test]
#[ignore = "boots machines, in CI"]
fn service_crash() {
    let scenario = Scenario::start_pair(&[("migration_threshold = 3", "migration_threshold = 2")]);
    let (active, standby) = scenario.wait_roles(TAKEOVER);

    let first = scenario.now();
    scenario.drill(&active, "service-kill");
    scenario.wait_log(&active, "restarted in place", first, TAKEOVER);
    scenario.wait_log(&active, "web: runs again", first, TAKEOVER);
    let counted = "one failure counted, running again";
    scenario.wait_status(&active, counted, TAKEOVER, |status| {
        let group = find_named(&status["groups"], GROUP)?;
        (group["failures"] == 1 && group["state"] == "started").then_some(())
    });
    scenario.wait_served_by(&active, TAKEOVER);
    println!("service-crash: outage in place {:?}", scenario.outage(first));

    let second = scenario.now();
    scenario.simulate("--stop web");
    scenario.drill(&active, "service-kill");
    scenario.wait_served_by(&standby, TAKEOVER);
    println!("service-crash: outage with move {:?}", scenario.outage(second));
    scenario.end();
}
