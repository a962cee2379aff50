//! What resets a node and what does not, and the cause that the next boot reports.
//!
//! Concerns: `last_reboot` `last_words` `dev/crash` `dev/watchdog`

use std::time::Duration;

use kodo_qemu::{JournalMark, Watchdog};
use kodo_tests_lab::{GROUP, PAIR, Scenario, external_bmc, sabotage, single_node};

use crate::bare::free_port;
use crate::services::MEMORY_MB;

const SOON: Duration = Duration::from_secs(120);

/// Waits until a node has logged this cause, and checks that `kodo timeline` shows it last.
pub(crate) fn assert_reboot_cause(
    scenario: &Scenario,
    node: &str,
    since: JournalMark,
    cause: &str,
) {
    let line = scenario.wait_log(node, "unplanned reboot", since, SOON);
    assert!(line.contains(cause), "{line}");
    let timeline = scenario.kodo(&["timeline"]).text;
    let last = timeline.lines().rfind(|line| line.contains("unplanned reboot"));
    assert!(last.is_some_and(|line| line.contains(node) && line.contains(cause)), "{timeline}");
}

/// The nodes have no disk, and a TCO watchdog never reports that it has fired.
#[test]
#[ignore = "long"]
fn timeline_names_each_cause_or_calls_it_unknown() {
    let scenario = Scenario::powered_off_from(PAIR, sabotage::with_signaller(PAIR), |options| {
        options.memory_mb = MEMORY_MB;
        options.watchdogs = ["node1", "node2"].map(|node| (node.to_owned(), Watchdog::Tco)).into();
    })
    .boot_and_settle();
    let check_cause = |cause: &str, fault: &dyn Fn(&str)| {
        let node = scenario.wait_active(SOON);
        let before = scenario.now();
        fault(&node);
        assert_reboot_cause(&scenario, &node, before, cause);
        scenario.wait_settled();
    };
    for drill in ["kernel-panic", "pid1-dies", "pid1-stuck"] {
        check_cause(drill, &|node| scenario.drill(node, drill));
    }
    check_cause("a privileged helper died", &|node| {
        scenario.lab.type_in(node, b"9 kodo-net\n").expect("a console");
    });
    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.reboot(&standby);
    scenario.wait_reset(&standby, before, SOON);
    scenario.wait_settled();
    scenario.lab.reset(&active).expect("a button");
    assert_reboot_cause(&scenario, &active, before, "the cause is unknown");
    assert!(!scenario.has_logged(&standby, "unplanned reboot", before));
    scenario.end_unchecked();
}

/// The chipset's watchdog exists too, but never fires.
#[test]
#[ignore = "long"]
fn restart_of_the_bmc_and_an_nmi_reset_nothing_but_a_hang_does() {
    const NODE: &str = "node1";
    let home = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let bmc = external_bmc::start(home.path(), port);
    let cluster = single_node().with(&[
        ("softdog = false", "driver = \"ipmi_watchdog\""),
        ("name = \"node1\"\n", "name = \"node1\"\nstate_partition = \"kodo-state\"\n"),
    ]);
    let scenario =
        Scenario::powered_off_from(cluster, sabotage::with_signaller(cluster), |options| {
            options.memory_mb = MEMORY_MB;
            options.watchdogs = [(NODE.to_owned(), Watchdog::Disabled)].into();
            let devices = format!(
                "-chardev socket,id=bmc-line,host=127.0.0.1,port={port},reconnect=1 \
             -device ipmi-bmc-extern,id=bmc,chardev=bmc-line -device isa-ipmi-kcs,bmc=bmc"
            );
            options.qemu_args.extend(devices.split(' ').map(str::to_owned));
        })
        .boot_and_settle();
    let wait_watchdog = |name: Option<&str>, health: &str| {
        scenario.wait_status(NODE, health, SOON, |status| {
            (status["watchdog"]["name"].as_str() == name && status["health"] == health)
                .then_some(())
        });
    };
    wait_watchdog(Some("IPMI"), "healthy");
    let before = scenario.now();
    scenario.lab.monitor(NODE, "nmi").expect("an NMI");
    scenario.wait_log(NODE, "NMI received for unknown reason", before, SOON);
    drop(bmc);
    scenario.wait_log(NODE, "the watchdog IPMI cannot be fed", before, SOON);
    wait_watchdog(None, "degraded");
    let _bmc = external_bmc::start(home.path(), port);
    wait_watchdog(Some("IPMI"), "healthy");
    // Longer than the watchdog's timeout.
    scenario.run_for(Duration::from_secs(7));
    assert!(!scenario.has_logged(NODE, "kodo release", before), "it was reset");

    scenario.drill(NODE, "pid1-stuck");
    assert_reboot_cause(&scenario, NODE, before, "the cause is unknown");
    scenario.reboot(NODE);
    scenario.wait_log(NODE, "the last shutdown was graceful", before, SOON);
    wait_watchdog(Some("IPMI"), "healthy");
    scenario.lab.type_in(NODE, b"9 kodo-feeder\n").expect("a console");
    scenario.wait_log(NODE, "reset: reason 3", before, SOON);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn held_network_lock_and_late_carrier_only_delay_a_vip() {
    const HELD: Duration = Duration::from_secs(10);
    let scenario = Scenario::powered_off_from(PAIR, sabotage::with_signaller(PAIR), |options| {
        options.memory_mb = MEMORY_MB;
    })
    .boot_and_settle();
    let (first, second) = scenario.wait_roles(SOON);
    let began = scenario.now();
    let hold = |node: &str| {
        let before = scenario.now();
        scenario
            .lab
            .type_in(node, format!("{} network-lock\n", HELD.as_secs()).as_bytes())
            .expect("a console");
        scenario.wait_log(node, "holding the network lock", before, SOON);
        before
    };
    // The new node cannot bind the VIP.
    let before = hold(&second);
    scenario.admin(&first).move_group(GROUP, &second).expect("accepted");
    scenario.wait_served_by(&second, SOON);
    assert!(scenario.now().at >= before.at + HELD, "the lock was not held");
    // The old node cannot remove it.
    let before = hold(&second);
    scenario.cut(&[&format!("lan-{second}"), "crossover", "serial"]);
    scenario.wait_served_by(&first, SOON);
    scenario.wait_log(&second, "www: released", before, SOON);
    scenario.lab.heal_all();
    scenario.wait_settled();

    let (active, standby) = scenario.wait_roles(SOON);
    let before = scenario.now();
    scenario.lab.cut_late(&format!("lan-{active}"), Duration::from_millis(750)).expect("a cable");
    scenario.wait_served_by(&standby, SOON);
    println!("late carrier: outage {:?}", scenario.outage(before));
    for node in scenario.nodes() {
        assert!(
            !scenario.has_logged(&node, "reset", began)
                && !scenario.has_logged(&node, "failed", began),
            "{node}"
        );
    }
    scenario.end_unchecked();
}
