//! A node's own load must not delay its heartbeats.
//!
//! Concerns: `processes/src/table` `sys/src/schedule`

use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::Requests;
use kodo_tests_lab::pauses::Pauses;
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{Cluster, PAIR, Story};

const SOON: Duration = Duration::from_secs(90);
/// On a slow host this is more than an emulated node can answer.
const RATE: u32 = 200;
/// The times for real machines, and a hot standby. There is no serial link: at these times,
/// emulating it byte by byte takes the processor time of the host that the nodes need.
const PROMPT: Cluster = PAIR.with(&[
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("kind = \"builtin\"", "mode = \"everywhere\"\nkind = \"builtin\""),
    ("[[node.serial]]\ndevice", "# device"),
    ("baud =", "# baud ="),
]);

#[test]
#[ignore = "long"]
fn prompt_pair_under_load_stays_put_while_its_standby_boots() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let story = Story::dark_on(PROMPT, |options| {
        options.memory_mb = 256;
        options.probe.every = Duration::from_millis(500);
    });
    let client = Host::join(&story.lab, "lan", "browser", &["192.168.0.50/24"]);
    let story = story.up();
    let (active, standby) = story.roles(SOON);
    let began = Instant::now();
    let before = story.now();
    let mut pauses = Pauses::watch(&story);
    let requests = Requests::start(&client, (story.vip(), 80).into(), RATE);
    for _ in 0..10 {
        let off = story.now();
        story.lab.power_off(&standby).expect("power");
        story.says(&active, "is dead", off, SOON);
        story.lab.power_on(&standby).expect("power");
        story.says(&standby, "web: started", off, SOON);
        story.says(&standby, "modules loaded", off, SOON);
    }
    story.watch(Duration::from_secs(300));
    // The queue of an overloaded node is longer than the other clients wait.
    story.waits("a page for a patient client", 2 * SOON, |_| {
        client
            .run(&mut curl(&format!("-m40 http://{}/", story.vip())))
            .status
            .success()
            .then_some(())
    });
    println!("answered and unanswered requests: {:?}", requests.counts(began));
    drop(requests);
    story.settled();
    for node in story.nodes() {
        pauses.assert_unsaid(&story, &node, &["www: stopping", "www: starting", "killed"], before);
    }
    pauses.assert_unsaid(&story, &standby, &["is dead"], before);
    story.measured();
}
