//! OCF resource agents, init scripts and Heartbeat's resource scripts from Debian: monitored,
//! failed, moved and promoted.
//!
//! Concerns: `src/agent` `recipes/ocf-` `recipes/lsb` `recipes/resource-d`

use std::time::Duration;

use kodo_tests_lab::{FileEdits, GROUP, PAIR, PROMOTABLE, Scenario, find_named};

/// Agents are shell scripts that run many programs, which is slow under emulation.
const SOON: Duration = Duration::from_secs(60);
/// Enough for the largest of these images and its services.
const MEMORY_MB: u32 = 256;
/// Enough for a smaller agent on three machines.
const THREE_NODES_MB: u32 = 160;

/// The timeout of the web service's probe must exceed the time for which a script occupies the
/// emulated processor.
const LONG_PROBE_TIMEOUT: (&str, &str) =
    ("interval = \"1s\"\ntimeout = \"1s\"", "interval = \"1s\"\ntimeout = \"10s\"");

/// Adds a member with an init script to the example's group, and a second group with a resource
/// script. The second group prefers the other node, because each of the two needs an emulated
/// machine's whole processor time. Each fails once.
const SCRIPTS: FileEdits = &[
    LONG_PROBE_TIMEOUT,
    (
        "[[vip]]\n",
        concat!(
            "[[service]]\nname = \"pages\"\nport = 81\nrecipe = \"lsb\"\nlsb = \"mortal\"\n\
             debian = [\"mini-httpd\"]\nkeep = [\"/etc/init.d/mini-httpd\", \"/usr/sbin/mini_httpd\"]\n\
             files_at = \"/etc\"\nfiles = \"",
            env!("CARGO_MANIFEST_DIR"),
            "/recipes/scripts/etc\"\n\n[service.probe]\ninterval = \"1s\"\n\n\
             [[service]]\nname = \"delay\"\nport = 82\nstart_timeout = \"60s\"\nrecipe = \"resource-d\"\nresource_d = \"forgetful\"\n\
             arguments = [\"0\", \"0\"]\nenvironment = { OCF_RESKEY_mondelay = \"0\" }\nkeep = [\"/etc/ha.d/resource.d/Delay\", \
             \"/usr/lib/ocf/resource.d/heartbeat/Delay\"]\nfiles_at = \"/etc\"\nfiles = \"",
            env!("CARGO_MANIFEST_DIR"),
            "/recipes/scripts/etc\"\n\n[service.probe]\ninterval = \"1s\"\n\n[[vip]]\n"
        ),
    ),
    ("members = [\"web\", \"vip\"]", "members = [\"web\", \"pages\", \"vip\"]"),
    (
        "[[group]]\n",
        "[[group]]\nname = \"delay\"\nmembers = [\"delay\"]\nprefer = [\"node2\", \"node1\"]\n\n\
         [[group]]\n",
    ),
];

#[test]
#[ignore = "long"]
fn scripts_start_fail_recover_and_stop() {
    let scenario = Scenario::powered_off_with_memory(PAIR.with(SCRIPTS), MEMORY_MB);
    let began = scenario.now();
    scenario.lab.power_on_all().expect("power");
    let active = scenario.wait_active(SOON);
    let delays = scenario.wait_status(&active, "who runs it", SOON, |status| {
        let group = find_named(&status["groups"], "delay")?;
        group["holder"].as_str().map(str::to_owned)
    });
    for (node, failed) in [
        (&active, "lsb:mortal status: dead, and its pid file is still there (code 1)"),
        (&active, "pages says: start for RECOVER"),
        (&delays, "resource_d:forgetful status: it does not say \"running\" or \"OK\""),
        (&delays, "delay says: 0 0 start for RECOVER"),
    ] {
        scenario.wait_log(node, failed, began, SOON);
    }
    scenario.wait_settled();

    let before = scenario.now();
    let successor = scenario.other_node(&active);
    let other = scenario.other_node(&delays);
    scenario.simulate(&format!("--move delay={other} --move {GROUP}={successor}"));
    for (group, node) in [("delay", &other), (GROUP, &successor)] {
        let asked = scenario.admin(&active).move_group(group, node);
        asked.expect("agreed");
    }
    scenario.wait_served_by(&successor, SOON);
    for (node, stopped) in [
        (&delays, "delay says: 0 0 stop for"),
        (&active, "pages says: stop for"),
        // The text is after the service's name, or within a line that its script had begun.
        (&active, "ended after its stop"),
    ] {
        scenario.wait_log(node, stopped, before, SOON);
    }
    assert!(scenario.has_logged(&successor, "pages says: start for MOVE", before));
    println!("scripts, moved: outage {:?}", scenario.outage(before));
    scenario.end();
}

#[test]
#[ignore = "long"]
fn a_stateful_agent_is_promoted_on_failover() {
    let variant: FileEdits = &[
        (
            "kind = \"builtin\"\nport = 80\npromotable = true",
            "recipe = \"ocf-stateful\"\nport = 81\npromotable = true",
        ),
        (
            "[[vip]]\n",
            "[[service]]\nname = \"web\"\nport = 80\n\n[service.probe]\ntimeout = \"10s\"\n\n[[vip]]\n",
        ),
        ("members = [\"vip\"]", "members = [\"web\", \"vip\"]"),
    ];
    let scenario = Scenario::powered_off_with_memory(PROMOTABLE.with(variant), THREE_NODES_MB)
        .boot_and_settle();
    let active = scenario.wait_active(SOON);
    wait_promotion_scores(&scenario, &active, &active, 3);
    let successor = scenario.other_node(&active);
    let outage = scenario.cut_power(&active, &successor, SOON);
    println!("a stateful agent: outage {outage:?}");
    wait_promotion_scores(&scenario, &successor, &successor, 2);
    scenario.end();
}

/// Waits for the promotion scores of so many instances. As the agent Stateful sets them, the
/// promoted one has 10 and each other one 5.
fn wait_promotion_scores(scenario: &Scenario, asked: &str, promoted: &str, nodes: usize) {
    scenario.wait_status(asked, "scores of its agents", SOON, |status| {
        let primary = find_named(&status["groups"], "primary")?;
        let all = primary["promotion"].as_array()?;
        let as_agent_says = all.iter().all(|one| {
            let score = if one["node"] == promoted { 10 } else { 5 };
            one["score"] == score
        });
        (all.len() == nodes && as_agent_says).then_some(())
    });
}
