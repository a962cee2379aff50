//! Services that misbehave: one that hangs, one that ignores signals, one that uses up all
//! resources, and a compromised one that tries to leave its sandbox.
//!
//! The service is `src/bin/rogue.rs`, added to the image as a program of this host.
//!
//! Concerns: `helpers/svc` `sys/src/confine` `planned_move`

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::{GROUP, PAIR, Story, Variant, Way, get, named};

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
const MISBEHAVES: Variant = &[
    ("kind = \"builtin\"", ROGUE),
    ("path = \"/\"\n", "path = \"/\"\nstatus = 200\nbody = \"served\"\n"),
    ("migration_threshold = 3", "migration_threshold = 2"),
];
/// The rogue program ignores TERM, and is probed only for a connection.
const STUBBORN: Variant = &[
    (
        "kind = \"builtin\"",
        concat!("program = \"", env!("CARGO_BIN_EXE_rogue"), "\"\narguments = [\"stubborn\"]"),
    ),
    ("path = \"/\"\n", "kind = \"tcp\"\n"),
];

/// The rogue program with shell commands beside it: one prepares it, one probes it, and one runs
/// before its stop.
const BESIDE: Variant = &[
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
const EVERYWHERE: Variant = &[("kind = \"builtin\"", "mode = \"everywhere\"\nkind = \"builtin\"")];

/// The example's `stop_timeout`. The supervisor's time limit for a kill is added to it.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

fn begin(variant: Variant) -> Story {
    Story::sized(PAIR.with(variant), MEMORY_MB).up()
}

/// Requests a path from a node's own service. Returns all data until the server closes the
/// connection or falls silent.
pub(crate) fn ask(story: &Story, node: &str, path: &str) -> String {
    get(story.lab.own_port(node).expect("a node on the LAN"), path, SOON)
}

/// The service accepts connections and never answers. The probe fails, and the service is killed
/// and restarted. The second time, the group moves.
#[test]
#[ignore = "long"]
fn service_hangs() {
    let story = begin(MISBEHAVES);
    let (active, standby) = story.roles(SOON);
    let first = story.now();
    ask(&story, &active, "/hang");
    story.says(&active, "web: runs again", first, SOON);
    story.served_by(&active, SOON);
    println!("service-hangs: outage in place {:?}", story.outage(first));
    story.settled();
    let second = story.now();
    story.simulate("--stop web");
    ask(&story, &active, "/hang");
    story.served_by(&standby, SOON);
    println!("service-hangs: outage with move {:?}", story.outage(second));
    story.end();
}

/// The service ignores TERM. Only the address of an unguarded group is exclusive, so the other node
/// serves at once. The service is killed with its cgroup after `stop_timeout`.
#[test]
#[ignore = "long"]
fn stuck_stop() {
    let story = begin(STUBBORN);
    let (active, heir) = story.roles(SOON);
    story.simulate(&format!("--move {GROUP}={heir}"));
    let before = story.now();
    let asked = story.admin(&active).move_group(GROUP, &heir);
    asked.expect("agreed");
    story.served_by(&heir, SOON);
    println!("stuck-stop: outage {:?}", story.outage(before));
    let stopped = format!("{GROUP}: stopped");
    story.says(&active, "service web was killed by signal 9", before, SOON);
    story.says(&active, &stopped, before, SOON);
    let took = story.now().at.saturating_sub(before.at);
    println!("stuck-stop: down after {took:?}");
    assert!(took >= STOP_TIMEOUT, "killed early: {took:?}");
    story.end();
}

/// Hooks see the same files as the service, and get the reason for their run.
#[test]
#[ignore = "long"]
fn beside_a_service() {
    let story = begin(BESIDE);
    let (active, standby) = story.roles(SOON);
    story.says(&active, "prepared for START", story.began(), SOON);
    let lost = story.now();
    ask(&story, &active, "/forget");
    story.says(&active, "its `command` exited with status 1", lost, SOON);
    story.says(&active, "prepared for RECOVER", lost, SOON);
    story.says(&active, "web: runs again", lost, SOON);
    story.settled();
    let moved = story.now();
    story.moves(GROUP, &active, &standby, SOON);
    story.says(&active, "asked to end: STOP", moved, SOON);
    story.says(&standby, "prepared for MOVE", moved, SOON);
    story.settled();
    story.end();
}

/// The service runs on both nodes. If the node that serves clients fails, the instance on the other
/// node is ready.
#[test]
#[ignore = "long"]
fn everywhere() {
    let story = Story::begin(EVERYWHERE);
    let (active, standby) = story.roles(SOON);
    runs_everywhere(&story, &active);
    let killed = story.now();
    story.simulate(&format!("--crash web={active}"));
    story.drill(&active, "service-kill");
    story.served_by(&standby, SOON);
    println!("everywhere, crashed: outage {:?}", story.outage(killed));
    runs_everywhere(&story, &standby);
    story.settled();
    let cut = story.now();
    story.power_loss(&standby, &active, SOON);
    println!("everywhere, power loss: outage {:?}", story.outage(cut));
    let started = story.said(&active, "web: starting", cut);
    assert!(!started, "it ran already");
    story.end();
}

/// A planned move of a VIP whose service runs on both nodes. Connections end on the node on which
/// they began, and every new one reaches a node that answers.
#[test]
#[ignore = "long"]
fn a_planned_move_loses_no_request() {
    let story = Story::begin(EVERYWHERE);
    let mut active = story.serving(SOON);
    for _ in 0..4 {
        runs_everywhere(&story, &active);
        story.settled();
        let next = story.other(&active);
        story.moves_unnoticed(&active, &next);
        active = next;
    }
    story.end();
}

/// An operator reverses a move while the service still runs on the first node. The way back does
/// not wait for the end of that service, which may take 10 s.
#[test]
#[ignore = "long"]
fn reversed_move_loses_no_request() {
    let story = Story::begin(&[]);
    let (home, away) = story.roles(SOON);
    let acts = [("stop", &home), ("start", &away), ("stop", &away), ("start", &home)]
        .map(|(act, node)| format!("{act} {GROUP} on {node}"));
    for _ in 0..3 {
        story.simulate_one_of(&[Way::Documented(&acts.each_ref().map(String::as_str))]);
        let before = story.now();
        story.admin(&home).move_group(GROUP, &away).expect("accepted");
        story.says(&away, &format!("{GROUP}: started"), before, SOON);
        let reversed = story.now();
        story.admin(&home).move_group(GROUP, &home).expect("accepted");
        story.says(&home, &format!("{GROUP}: started"), reversed, SOON);
        let took = story.now().at.saturating_sub(reversed.at);
        story.says(&away, &format!("{GROUP}: stopped"), reversed, SOON);
        story.settled();

        story.lab.hold_questions(true);
        story.waits("the last answer", SOON, |lab| lab.client().is_idle().then_some(()));
        story.lab.hold_questions(false);
        println!("reversed-move: back after {took:?}");
        assert_eq!(story.lab.client().failures(before.at), [], "requests failed");
        assert!(took < Duration::from_secs(5), "the way back took {took:?}");
    }
    story.end();
}

/// Waits until every node reports an instance that is ready for clients.
fn runs_everywhere(story: &Story, asked: &str) {
    story.status(asked, "web ready on both nodes", SOON, |status| {
        let www = named(&status["groups"], GROUP)?;
        (www["promotion"].as_array()?.len() == 2).then_some(())
    });
}

/// The service forks without end, and uses up all memory. It is killed each time, and the nodes
/// miss no heartbeat.
#[test]
#[ignore = "long"]
fn starved() {
    let story = begin(MISBEHAVES);
    let (active, standby) = story.roles(SOON);
    let first = story.now();
    ask(&story, &active, "/bomb");
    story.says(&active, "web: runs again", first, SOON);
    story.served_by(&active, SOON);
    println!("starved: outage by forks {:?}", story.outage(first));
    story.settled();
    let second = story.now();
    story.simulate("--stop web");
    ask(&story, &active, "/eat");
    story.served_by(&standby, SOON);
    println!("starved: outage by memory {:?}", story.outage(second));
    let silence = longest_silence(&story, first);
    println!("starved: longest silence of a node on a cable {silence:?}");
    assert!(silence < WARNTIME, "a beat was missed: {silence:?}");
    story.end();
}

/// The successful attempts in a report of the rogue program. Fails if an attempt is missing.
pub(crate) fn report(text: &str) -> BTreeSet<String> {
    let after = |word: &'static str| text.lines().filter_map(move |line| line.strip_prefix(word));
    let reached: BTreeSet<String> = after("REACHED ").map(str::to_owned).collect();
    let refused = after("refused ").filter_map(|line| line.split_once(": "));
    let tried = refused.map(|(what, _)| what.to_owned());
    let tried: BTreeSet<String> = tried.chain(reached.clone()).collect();
    println!("an intruder tried {} ways", tried.len());
    for wanted in TRIED {
        assert!(tried.contains(wanted), "{wanted} was not tried: {tried:?}");
    }
    reached
}

/// The attempts that every report must contain.
const TRIED: [&str; 30] = [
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
    let reached = report(&String::from_utf8_lossy(&output.stdout));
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
        let told = reached.contains(wanted);
        assert!(told, "{wanted} is not told: {reached:?}");
    }
    for wanted in ["seeing process", "the memory of"] {
        let told = reached.iter().any(|what| what.starts_with(wanted));
        assert!(told, "{wanted}: {reached:?}");
    }
}
