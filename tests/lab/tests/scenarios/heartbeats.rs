//! A node's own load must not delay its heartbeats.
//!
//! Concerns: `processes/src/table` `sys/src/schedule`

use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::pauses::HostPauses;
use kodo_tests_lab::site::curl;
use kodo_tests_lab::{Cluster, PAIR, Scenario};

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
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off(PROMPT, |options| {
        options.memory_mb = 256;
        options.probe.every = Duration::from_millis(500);
    });
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let scenario = scenario.boot_and_settle();
    let (active, standby) = scenario.wait_roles(SOON);
    let began = Instant::now();
    let before = scenario.now();
    let mut pauses = HostPauses::watch(&scenario);
    let requests = RequestLoad::start(&client, (scenario.vip(), 80).into(), RATE);
    for _ in 0..10 {
        let off = scenario.now();
        scenario.lab.power_off(&standby).expect("power");
        scenario.wait_log(&active, "is dead", off, SOON);
        scenario.lab.power_on(&standby).expect("power");
        scenario.wait_log(&standby, "web: started", off, SOON);
        scenario.wait_log(&standby, "modules loaded", off, SOON);
    }
    scenario.run_for(Duration::from_secs(300));
    // The queue of an overloaded node is longer than the other clients wait.
    scenario.wait_for("a page for a patient client", 2 * SOON, |_| {
        client
            .run(&mut curl(&format!("-m40 http://{}/", scenario.vip())))
            .status
            .success()
            .then_some(())
    });
    println!("answered and unanswered requests: {:?}", requests.counts(began));
    drop(requests);
    scenario.wait_settled();
    for node in scenario.nodes() {
        pauses.assert_not_logged(
            &scenario,
            &node,
            &["www: stopping", "www: starting", "killed"],
            before,
        );
    }
    pauses.assert_not_logged(&scenario, &standby, &["is dead"], before);
    scenario.end_unchecked();
}
