//! OCF resource agents, init scripts and Heartbeat's resource scripts from Debian: monitored,
//! failed, moved and promoted.
//!
//! Concerns: `src/agent` `recipes/ocf-` `recipes/lsb` `recipes/resource-d`

use std::time::Duration;

use kodo_tests_lab::{GROUP, PAIR, PROMOTABLE, Story, Variant, named};

/// Agents are shell scripts that run many programs, which is slow under emulation.
const SOON: Duration = Duration::from_secs(60);
/// Enough for the largest of these images and its services.
const MEMORY_MB: u32 = 256;
/// Enough for a smaller agent on three machines.
const THREE_MB: u32 = 160;

/// The timeout of the web service's probe must exceed the time for which a script occupies the
/// emulated processor.
const PATIENT: (&str, &str) =
    ("interval = \"1s\"\ntimeout = \"1s\"", "interval = \"1s\"\ntimeout = \"10s\"");

/// Adds a member with an init script to the example's group, and a second group with a resource
/// script. The second group prefers the other node, because each of the two needs an emulated
/// machine's whole processor time. Each fails once.
const SCRIPTS: Variant = &[
    PATIENT,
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
    let story = Story::sized(PAIR.with(SCRIPTS), MEMORY_MB);
    let began = story.now();
    story.lab.power_on_all().expect("power");
    let active = story.serving(SOON);
    let delays = story.status(&active, "who runs it", SOON, |status| {
        let group = named(&status["groups"], "delay")?;
        group["holder"].as_str().map(str::to_owned)
    });
    for (node, failed) in [
        (&active, "lsb:mortal status: dead, and its pid file is still there (code 1)"),
        (&active, "pages says: start for RECOVER"),
        (&delays, "resource_d:forgetful status: it does not say \"running\" or \"OK\""),
        (&delays, "delay says: 0 0 start for RECOVER"),
    ] {
        story.says(node, failed, began, SOON);
    }
    story.settled();

    let before = story.now();
    let heir = story.other(&active);
    let other = story.other(&delays);
    story.simulate(&format!("--move delay={other} --move {GROUP}={heir}"));
    for (group, node) in [("delay", &other), (GROUP, &heir)] {
        let asked = story.admin(&active).move_group(group, node);
        asked.expect("agreed");
    }
    story.served_by(&heir, SOON);
    for (node, stopped) in [
        (&delays, "delay says: 0 0 stop for"),
        (&active, "pages says: stop for"),
        // The text is after the service's name, or within a line that its script had begun.
        (&active, "ended after its stop"),
    ] {
        story.says(node, stopped, before, SOON);
    }
    assert!(story.said(&heir, "pages says: start for MOVE", before));
    println!("scripts, moved: outage {:?}", story.outage(before));
    story.end();
}

#[test]
#[ignore = "long"]
fn a_stateful_agent_is_promoted_on_failover() {
    let variant: Variant = &[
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
    let story = Story::sized(PROMOTABLE.with(variant), THREE_MB).up();
    let active = story.serving(SOON);
    scores(&story, &active, &active, 3);
    let heir = story.other(&active);
    let outage = story.power_loss(&active, &heir, SOON);
    println!("a stateful agent: outage {outage:?}");
    scores(&story, &heir, &heir, 2);
    story.end();
}

/// Waits for the promotion scores of so many instances. As the agent Stateful sets them, the
/// promoted one has 10 and each other one 5.
fn scores(story: &Story, asked: &str, promoted: &str, nodes: usize) {
    story.status(asked, "scores of its agents", SOON, |status| {
        let primary = named(&status["groups"], "primary")?;
        let all = primary["promotion"].as_array()?;
        let as_agent_says = all.iter().all(|one| {
            let score = if one["node"] == promoted { 10 } else { 5 };
            one["score"] == score
        });
        (all.len() == nodes && as_agent_says).then_some(())
    });
}
