//! What resets a node and what does not, and the cause that the next boot reports.
//!
//! Concerns: `last_reboot` `last_words` `dev/crash` `dev/watchdog`

use std::time::Duration;

use kodo_qemu::{Mark, Watchdog};
use kodo_tests_lab::{GROUP, PAIR, Story, alone, external_bmc, sabotage};

use crate::bare::free_port;
use crate::services::MEMORY_MB;

const SOON: Duration = Duration::from_secs(120);

/// Waits until a node has logged this cause, and checks that `kodo timeline` shows it last.
pub(crate) fn has_cause(story: &Story, node: &str, since: Mark, cause: &str) {
    let line = story.says(node, "unplanned reboot", since, SOON);
    assert!(line.contains(cause), "{line}");
    let timeline = story.kodo(&["timeline"]).text;
    let last = timeline.lines().rfind(|line| line.contains("unplanned reboot"));
    assert!(last.is_some_and(|line| line.contains(node) && line.contains(cause)), "{timeline}");
}

/// The nodes have no disk, and a TCO watchdog never reports that it has fired.
#[test]
#[ignore = "long"]
fn timeline_names_each_cause_or_calls_it_unknown() {
    let story = Story::dark_from(PAIR, sabotage::with_signaller(PAIR), |options| {
        options.memory_mb = MEMORY_MB;
        options.watchdogs = ["node1", "node2"].map(|node| (node.to_owned(), Watchdog::Tco)).into();
    })
    .up();
    let after = |cause: &str, fault: &dyn Fn(&str)| {
        let node = story.serving(SOON);
        let before = story.now();
        fault(&node);
        has_cause(&story, &node, before, cause);
        story.settled();
    };
    for drill in ["kernel-panic", "pid1-dies", "pid1-stuck"] {
        after(drill, &|node| story.drill(node, drill));
    }
    after("a privileged helper died", &|node| {
        story.lab.type_in(node, b"9 kodo-net\n").expect("a console");
    });
    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.reboot(&standby);
    story.resets(&standby, before, SOON);
    story.settled();
    story.lab.reset(&active).expect("a button");
    has_cause(&story, &active, before, "the cause is unknown");
    assert!(!story.said(&standby, "unplanned reboot", before));
    story.measured();
}

/// The chipset's watchdog exists too, but never fires.
#[test]
#[ignore = "long"]
fn restart_of_the_bmc_and_an_nmi_reset_nothing_but_a_hang_does() {
    const NODE: &str = "node1";
    let home = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let bmc = external_bmc::start(home.path(), port);
    let cluster = alone().with(&[
        ("softdog = false", "driver = \"ipmi_watchdog\""),
        ("name = \"node1\"\n", "name = \"node1\"\nstate_partition = \"kodo-state\"\n"),
    ]);
    let story = Story::dark_from(cluster, sabotage::with_signaller(cluster), |options| {
        options.memory_mb = MEMORY_MB;
        options.watchdogs = [(NODE.to_owned(), Watchdog::Disabled)].into();
        let devices = format!(
            "-chardev socket,id=bmc-line,host=127.0.0.1,port={port},reconnect=1 \
             -device ipmi-bmc-extern,id=bmc,chardev=bmc-line -device isa-ipmi-kcs,bmc=bmc"
        );
        options.qemu_args.extend(devices.split(' ').map(str::to_owned));
    })
    .up();
    let shows = |name: Option<&str>, health: &str| {
        story.status(NODE, health, SOON, |status| {
            (status["watchdog"]["name"].as_str() == name && status["health"] == health)
                .then_some(())
        });
    };
    shows(Some("IPMI"), "healthy");
    let before = story.now();
    story.lab.monitor(NODE, "nmi").expect("an NMI");
    story.says(NODE, "NMI received for unknown reason", before, SOON);
    drop(bmc);
    story.says(NODE, "the watchdog IPMI cannot be fed", before, SOON);
    shows(None, "degraded");
    let _bmc = external_bmc::start(home.path(), port);
    shows(Some("IPMI"), "healthy");
    // Longer than the watchdog's timeout.
    story.watch(Duration::from_secs(7));
    assert!(!story.said(NODE, "kodo release", before), "it was reset");

    story.drill(NODE, "pid1-stuck");
    has_cause(&story, NODE, before, "the cause is unknown");
    story.reboot(NODE);
    story.says(NODE, "the last shutdown was graceful", before, SOON);
    shows(Some("IPMI"), "healthy");
    story.lab.type_in(NODE, b"9 kodo-feeder\n").expect("a console");
    story.says(NODE, "reset: reason 3", before, SOON);
    story.measured();
}

#[test]
#[ignore = "long"]
fn held_network_lock_and_late_carrier_only_delay_a_vip() {
    const HELD: Duration = Duration::from_secs(10);
    let story = Story::dark_from(PAIR, sabotage::with_signaller(PAIR), |options| {
        options.memory_mb = MEMORY_MB;
    })
    .up();
    let (first, second) = story.roles(SOON);
    let began = story.now();
    let hold = |node: &str| {
        let before = story.now();
        story
            .lab
            .type_in(node, format!("{} network-lock\n", HELD.as_secs()).as_bytes())
            .expect("a console");
        story.says(node, "holding the network lock", before, SOON);
        before
    };
    // The new node cannot bind the VIP.
    let before = hold(&second);
    story.admin(&first).move_group(GROUP, &second).expect("accepted");
    story.served_by(&second, SOON);
    assert!(story.now().at >= before.at + HELD, "the lock was not held");
    // The old node cannot remove it.
    let before = hold(&second);
    story.cut(&[&format!("lan-{second}"), "crossover", "serial"]);
    story.served_by(&first, SOON);
    story.says(&second, "www: released", before, SOON);
    story.lab.heal_all();
    story.settled();

    let (active, standby) = story.roles(SOON);
    let before = story.now();
    story.lab.cut_late(&format!("lan-{active}"), Duration::from_millis(750)).expect("a cable");
    story.served_by(&standby, SOON);
    println!("late carrier: outage {:?}", story.outage(before));
    for node in story.nodes() {
        assert!(
            !story.said(&node, "reset", began) && !story.said(&node, "failed", began),
            "{node}"
        );
    }
    story.measured();
}
