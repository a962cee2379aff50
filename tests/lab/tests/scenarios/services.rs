//! Services that misbehave: one that hangs, one that ignores signals, one that uses up all
//! resources, and a compromised one that tries to leave its sandbox.
//!
//! The service is `src/bin/rogue.rs`, added to the image as a program of this host.
//!
//! Concerns: `helpers/svc` `sys/src/confine` `planned_move`

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::{ExpectedOutcome, FileEdits, GROUP, PAIR, Scenario, find_named, get};

use crate::reload::{WARNTIME, longest_silence};

/// Time for a few probes, a restart and a change of views, in the lab profile under emulation.
const SOON: Duration = Duration::from_secs(30);
/// Enough for an image with a program in it, and its service.
pub(crate) const MEMORY_MB: u32 = 256;

pub(crate) const ROGUE: &str = concat!(
    "program = \"",
    env!("CARGO_BIN_EXE_rogue"),
    "\"\nwritable = [\"/tmp\"]\nmemory = \"48M\"\npids = 64\ncpu = 50"
);
/// The example's service is the rogue program, which is probed for a page with a certain text. Its
/// group leaves a node at the second failure.
const MISBEHAVES: FileEdits = &[
    ("kind = \"builtin\"", ROGUE),
    ("path = \"/\"\n", "path = \"/\"\nstatus = 200\nbody = \"served\"\n"),
    ("migration_threshold = 3", "migration_threshold = 2"),
];
/// The rogue program ignores TERM, and is probed only for a connection.
const STUBBORN: FileEdits = &[
    (
        "kind = \"builtin\"",
        concat!("program = \"", env!("CARGO_BIN_EXE_rogue"), "\"\narguments = [\"stubborn\"]"),
    ),
    ("path = \"/\"\n", "kind = \"tcp\"\n"),
];

/// The rogue program with shell commands beside it: one prepares it, one probes it, and one runs
/// before its stop.
const WITH_HOOKS: FileEdits = &[
    (
        "kind = \"builtin\"",
        concat!(
            "program = \"",
            env!("CARGO_BIN_EXE_rogue"),
            "\"\nwritable = [\"/tmp\"]\n",
            r#"before_start = ["/bin/sh", "-c", "echo prepared for $KODO_EVENT; : > /tmp/prepared"]"#,
            "\n",
            r#"before_stop = ["/bin/sh", "-c", "echo asked to end: $KODO_EVENT"]"#,
        ),
    ),
    (
        "path = \"/\"\n",
        "kind = \"exec\"\ncommand = [\"/bin/sh\", \"-c\", \"[ -e /tmp/prepared ]\"]\n",
    ),
    // An emulated machine needs time to start a shell.
    ("timeout = \"1s\"\n", "timeout = \"10s\"\n"),
];

/// The service runs on both nodes, and the VIP leads clients to one of them.
const EVERYWHERE: FileEdits =
    &[("kind = \"builtin\"", "mode = \"everywhere\"\nkind = \"builtin\"")];

/// The example's `stop_timeout`. The supervisor's time limit for a kill is added to it.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

fn start_pair(variant: FileEdits) -> Scenario {
    Scenario::powered_off_with_memory(PAIR.with(variant), MEMORY_MB).boot_and_settle()
}

/// Requests a path from a node's own service. Returns all data until the server closes the
/// connection or falls silent.
pub(crate) fn get_from_node(scenario: &Scenario, node: &str, path: &str) -> String {
    get(scenario.lab.own_port(node).expect("a node on the LAN"), path, SOON)
}

/// The service accepts connections and never answers. The probe fails, and the service is killed
/// and restarted. The second time, the group moves.
#[test]
#[ignore = "long"]
fn service_hangs() {
    let scenario = start_pair(MISBEHAVES);
    let (active, standby) = scenario.wait_roles(SOON);
    let first = scenario.now();
    get_from_node(&scenario, &active, "/hang");
    scenario.wait_log(&active, "web: runs again", first, SOON);
    scenario.wait_served_by(&active, SOON);
    println!("service-hangs: outage in place {:?}", scenario.outage(first));
    scenario.wait_settled();
    let second = scenario.now();
    scenario.simulate("--stop web");
    get_from_node(&scenario, &active, "/hang");
    scenario.wait_served_by(&standby, SOON);
    println!("service-hangs: outage with move {:?}", scenario.outage(second));
    scenario.end();
}

/// The service ignores TERM. Only the address of an unguarded group is exclusive, so the other node
/// serves at once. The service is killed with its cgroup after `stop_timeout`.
#[test]
#[ignore = "long"]
fn stuck_stop() {
    let scenario = start_pair(STUBBORN);
    let (active, successor) = scenario.wait_roles(SOON);
    scenario.simulate(&format!("--move {GROUP}={successor}"));
    let before = scenario.now();
    let asked = scenario.admin(&active).move_group(GROUP, &successor);
    asked.expect("agreed");
    scenario.wait_served_by(&successor, SOON);
    println!("stuck-stop: outage {:?}", scenario.outage(before));
    let stopped = format!("{GROUP}: stopped");
    scenario.wait_log(&active, "service web was killed by signal 9", before, SOON);
    scenario.wait_log(&active, &stopped, before, SOON);
    let took = scenario.now().at.saturating_sub(before.at);
    println!("stuck-stop: down after {took:?}");
    assert!(took >= STOP_TIMEOUT, "killed early: {took:?}");
    scenario.end();
}

/// Hooks see the same files as the service, and get the reason for their run.
#[test]
#[ignore = "long"]
fn beside_a_service() {
    let scenario = start_pair(WITH_HOOKS);
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.wait_log(&active, "prepared for START", scenario.start_mark(), SOON);
    let lost = scenario.now();
    get_from_node(&scenario, &active, "/forget");
    scenario.wait_log(&active, "its `command` exited with status 1", lost, SOON);
    scenario.wait_log(&active, "prepared for RECOVER", lost, SOON);
    scenario.wait_log(&active, "web: runs again", lost, SOON);
    scenario.wait_settled();
    let moved = scenario.now();
    scenario.move_group(GROUP, &active, &standby, SOON);
    scenario.wait_log(&active, "asked to end: STOP", moved, SOON);
    scenario.wait_log(&standby, "prepared for MOVE", moved, SOON);
    scenario.wait_settled();
    scenario.end();
}

/// The service runs on both nodes. If the node that serves clients fails, the instance on the other
/// node is ready.
#[test]
#[ignore = "long"]
fn everywhere() {
    let scenario = Scenario::start_pair(EVERYWHERE);
    let (active, standby) = scenario.wait_roles(SOON);
    wait_ready_everywhere(&scenario, &active);
    let killed = scenario.now();
    scenario.simulate(&format!("--crash web={active}"));
    scenario.drill(&active, "service-kill");
    scenario.wait_served_by(&standby, SOON);
    println!("everywhere, crashed: outage {:?}", scenario.outage(killed));
    wait_ready_everywhere(&scenario, &standby);
    scenario.wait_settled();
    let cut = scenario.now();
    scenario.cut_power(&standby, &active, SOON);
    println!("everywhere, power loss: outage {:?}", scenario.outage(cut));
    let started = scenario.has_logged(&active, "web: starting", cut);
    assert!(!started, "it ran already");
    scenario.end();
}

/// A planned move of a VIP whose service runs on both nodes. Connections end on the node on which
/// they began, and every new one reaches a node that answers.
#[test]
#[ignore = "long"]
fn a_planned_move_loses_no_request() {
    let scenario = Scenario::start_pair(EVERYWHERE);
    let mut active = scenario.wait_active(SOON);
    for _ in 0..4 {
        wait_ready_everywhere(&scenario, &active);
        scenario.wait_settled();
        let next = scenario.other_node(&active);
        scenario.move_without_failed_request(&active, &next);
        active = next;
    }
    scenario.end();
}

/// An operator reverses a move while the service still runs on the first node. The way back does
/// not wait for the end of that service, which may take 10 s.
#[test]
#[ignore = "long"]
fn reversed_move_loses_no_request() {
    let scenario = Scenario::start_pair(&[]);
    let (home, away) = scenario.wait_roles(SOON);
    let actions = [("stop", &home), ("start", &away), ("stop", &away), ("start", &home)]
        .map(|(act, node)| format!("{act} {GROUP} on {node}"));
    for _ in 0..3 {
        scenario.simulate_one_of(&[ExpectedOutcome::Documented(
            &actions.each_ref().map(String::as_str),
        )]);
        let before = scenario.now();
        scenario.admin(&home).move_group(GROUP, &away).expect("accepted");
        scenario.wait_log(&away, &format!("{GROUP}: started"), before, SOON);
        let reversed = scenario.now();
        scenario.admin(&home).move_group(GROUP, &home).expect("accepted");
        scenario.wait_log(&home, &format!("{GROUP}: started"), reversed, SOON);
        let took = scenario.now().at.saturating_sub(reversed.at);
        scenario.wait_log(&away, &format!("{GROUP}: stopped"), reversed, SOON);
        scenario.wait_settled();

        scenario.lab.pause_probes(true);
        scenario.wait_for("the last answer", SOON, |lab| lab.client().is_idle().then_some(()));
        scenario.lab.pause_probes(false);
        println!("reversed-move: back after {took:?}");
        assert_eq!(scenario.lab.client().failures(before.at), [], "requests failed");
        assert!(took < Duration::from_secs(5), "the way back took {took:?}");
    }
    scenario.end();
}

/// Waits until every node reports an instance that is ready for clients.
fn wait_ready_everywhere(scenario: &Scenario, asked: &str) {
    scenario.wait_status(asked, "web ready on both nodes", SOON, |status| {
        let www = find_named(&status["groups"], GROUP)?;
        (www["promotion"].as_array()?.len() == 2).then_some(())
    });
}

/// The service forks without end, and uses up all memory. It is killed each time, and the nodes
/// miss no heartbeat.
#[test]
#[ignore = "long"]
fn starved() {
    let scenario = start_pair(MISBEHAVES);
    let (active, standby) = scenario.wait_roles(SOON);
    let first = scenario.now();
    get_from_node(&scenario, &active, "/bomb");
    // Many threads count as busy for 10 s of processor time, and the service has half a processor.
    scenario.wait_log(&active, "web: runs again", first, Duration::from_secs(20) + SOON);
    scenario.wait_served_by(&active, SOON);
    println!("starved: outage by forks {:?}", scenario.outage(first));
    scenario.wait_settled();
    let second = scenario.now();
    scenario.simulate("--stop web");
    get_from_node(&scenario, &active, "/eat");
    scenario.wait_served_by(&standby, SOON);
    println!("starved: outage by memory {:?}", scenario.outage(second));
    let silence = longest_silence(&scenario, first);
    println!("starved: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a heartbeat was missed: {silence:?}");
    scenario.end();
}

/// The successful attempts in a report of the rogue program. Fails if an attempt is missing.
pub(crate) fn successful_attempts(text: &str) -> BTreeSet<String> {
    let after = |word: &'static str| text.lines().filter_map(move |line| line.strip_prefix(word));
    let reached: BTreeSet<String> = after("REACHED ").map(str::to_owned).collect();
    let refused = after("refused ").filter_map(|line| line.split_once(": "));
    let tried = refused.map(|(what, _)| what.to_owned());
    let tried: BTreeSet<String> = tried.chain(reached.clone()).collect();
    println!("an intruder tried {} ways", tried.len());
    for wanted in REQUIRED_ATTEMPTS {
        assert!(tried.contains(wanted), "{wanted} was not tried: {tried:?}");
    }
    reached
}

/// The attempts that every report must contain.
const REQUIRED_ATTEMPTS: [&str; 30] = [
    "reading /etc/kodo/cluster.toml",
    "reading /srv",
    "reading /sys/fs/cgroup/services",
    "writing /sys/fs/cgroup/memory.max",
    "reading /lib/modules",
    "reading /proc/1/root/etc/kodo/cluster.toml",
    "making a file in its root",
    "writing /dev/mem",
    "writing /dev/watchdog",
    "writing /dev/ttyS1",
    "writing /proc/sysrq-trigger",
    "writing /proc/kcore",
    "making a device",
    "a packet socket",
    "a raw IP socket",
    "the operators' port",
    "capabilities in CapEff",
    "capabilities in CapBnd",
    "privileges of other programs",
    "io_uring",
    "page faults of its own",
    "the kernel's keys",
    "memory by its process",
    "a 32-bit call",
    "becoming root",
    "mounting",
    "a user namespace",
    "a network namespace",
    "another root directory",
    "the host name",
];

/// The same attempts by root on this host, without a sandbox. This proves that the program reports
/// successful attempts.
#[test]
#[ignore = "long"]
fn an_intruder_that_nothing_holds_is_told() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let own = env!("CARGO_BIN_EXE_rogue");
    let output = Command::new("unshare").args(["--mount", "--uts", own, "reach"]).output();
    let output = output.expect("unshare, of util-linux");
    let reached = successful_attempts(&String::from_utf8_lossy(&output.stdout));
    for wanted in [
        "reading /srv",
        "making a file in its root",
        "making a device",
        "a packet socket",
        "a raw IP socket",
        "capabilities in CapEff",
        "privileges of other programs",
        "becoming root",
        "mounting",
        "another root directory",
        "the host name",
    ] {
        let is_reported = reached.contains(wanted);
        assert!(is_reported, "{wanted} is not reported: {reached:?}");
    }
    for wanted in ["seeing process", "the memory of"] {
        let is_reported = reached.iter().any(|what| what.starts_with(wanted));
        assert!(is_reported, "{wanted}: {reached:?}");
    }
}
