//! Compares the outages of a service that runs on every node with those of a service that starts
//! with its group. Both run on one pair with separate VIPs, and get the same faults.

use std::fmt;
use std::time::Duration;

use kodo_tests_lab::{FileEdits, PAIR, Scenario};
use serde::Serialize;

use crate::Report;
use crate::figures::Outages;

const SOON: Duration = Duration::from_secs(60);
/// Enough for the image and two Apaches on each node.
const MEMORY_MB: u32 = 256;
/// The groups, in the order of their VIPs.
const GROUPS: [&str; 2] = ["www", "hot"];

/// The example's service becomes Apache httpd. A second one differs only in its mode.
const TWO_APACHES: FileEdits = &[
    ("kind = \"builtin\"", "recipe = \"apache\""),
    ("migration_threshold = 3", "migration_threshold = 200"),
    (
        "failure_timeout = \"10min\"       # failures expire after this time without another\n",
        "failure_timeout = \"10min\"

[[service]]
name = \"apache\"
port = 81
recipe = \"apache\"
mode = \"everywhere\"

[[vip]]
name = \"hot-vip\"
address = \"192.168.0.34/24\"

[[group]]
name = \"hot\"
members = [\"apache\", \"hot-vip\"]
prefer = [\"node1\", \"node2\"]
failback = \"manual\"
migration_threshold = 200
",
    ),
];

/// Outages in milliseconds, by fault.
#[derive(Clone, Debug, Default, Serialize)]
struct ModeOutages {
    power_loss: Outages,
    service_crash: Outages,
    graceful_move: Outages,
}

/// All figures of one run, by the service's `mode`.
#[derive(Clone, Debug, Serialize)]
struct ModesReport {
    /// Repetitions of each fault.
    times: usize,
    with_group: ModeOutages,
    everywhere: ModeOutages,
}

/// Runs the bench. `report` gets each step.
pub fn run(times: usize, mut report: impl FnMut(&str)) -> impl Report {
    report("boot");
    let scenario =
        Scenario::powered_off_with_memory(PAIR.with(TWO_APACHES).with_ports(&[80, 81]), MEMORY_MB)
            .boot_and_settle();
    let mut active = "node1".to_owned();
    scenario.wait_all_served_by(&[&active, &active], SOON);
    let mut outages = [ModeOutages::default(), ModeOutages::default()];
    for n in 1..=times {
        report(&format!("graceful-move {n} of {times}"));
        let successor = scenario.other_node(&active);
        for (vip, outages) in outages.iter_mut().enumerate() {
            outages.graceful_move.push(time_move(&scenario, vip, &successor));
        }

        report(&format!("service-crash {n} of {times}"));
        let before = scenario.now();
        scenario.drill(&successor, "service-kill");
        scenario.wait_log(&successor, "web: runs again", before, SOON);
        // One service restarts on its node. Clients of the other one reach its second instance.
        scenario.wait_all_served_by(&[&successor, &active], SOON);
        scenario.wait_settled();
        for (vip, outages) in outages.iter_mut().enumerate() {
            outages.service_crash.push(scenario.outage_at(vip, before));
        }
        time_move(&scenario, 1, &successor);

        report(&format!("power-loss {n} of {times}"));
        let before = scenario.now();
        scenario.lab.power_off(&successor).expect("power off");
        scenario.wait_all_served_by(&[&active, &active], SOON);
        for (vip, outages) in outages.iter_mut().enumerate() {
            outages.power_loss.push(scenario.outage_at(vip, before));
        }
        scenario.lab.power_on(&successor).expect("power on");
        scenario.wait_settled();
        active = scenario.wait_active(SOON);
    }
    scenario.end_unchecked();
    let [with_group, everywhere] = outages;
    ModesReport { times, with_group, everywhere }
}

/// Moves a group by an operator's command. Returns the outage of its VIP's clients.
fn time_move(scenario: &Scenario, vip: usize, to: &str) -> Duration {
    let before = scenario.now();
    let from = scenario.other_node(to);
    let asked = scenario.admin(&from).move_group(GROUPS[vip], to);
    asked.expect("agreed");
    let mut nodes = [to; 2];
    if vip == 0 {
        nodes[1] = &from;
    }
    scenario.wait_all_served_by(&nodes, SOON);
    scenario.wait_settled();
    scenario.outage_at(vip, before)
}

impl fmt::Display for ModesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "client-visible outage of Apache httpd, median (worst) of {} in ms, side by side",
            self.times
        )?;
        writeln!(f, "{:<16}{:>18}{:>18}{:>8}", "", "with-group", "everywhere", "ratio")?;
        let one = &self.with_group;
        let other = &self.everywhere;
        for (fault, one, other) in [
            ("power-loss", &one.power_loss, &other.power_loss),
            ("service-crash", &one.service_crash, &other.service_crash),
            ("graceful-move", &one.graceful_move, &other.graceful_move),
        ] {
            let ratio = other.share(one);
            let one = one.to_string();
            let other = other.to_string();
            writeln!(f, "{fault:<16}{one:>18}{other:>18}{ratio:>8.2}")?;
        }
        Ok(())
    }
}
