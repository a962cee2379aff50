//! Nodes whose hardware clock is wrong, with chrony as time servers of which one is an hour ahead.
//!
//! Concerns: `sntp`

use std::net::Ipv4Addr;
use std::time::{Duration, UNIX_EPOCH};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{FileEdits, OperatorDir, PAIR, Scenario};
use kodo_tests_receivers::{Site, has, installed};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(90);
const THREE_SERVERS: FileEdits =
    &[("drills = true", "ntp = ['192.168.0.5', '192.168.0.6', '192.168.0.7']")];
const TWO_SERVERS: FileEdits = &[("drills = true", "ntp = ['192.168.0.5', '192.168.0.6']")];

/// Waits for a note in the status. The clock must then be right.
fn assert_clock_is_right(scenario: &Scenario, note: &str, synchronized: bool) {
    let noted =
        |value: &Value| value["notes"].to_string().contains(note).then(|| value["clock"].clone());
    scenario.wait_status("node1", note, SOON, noted);
    // The first status may be from before the step.
    let clock = scenario.wait_status("node1", note, SOON, noted);
    println!("{clock}");
    let seconds = clock["time_ms"].as_u64().expect("a time") / 1000;
    assert!(UNIX_EPOCH.elapsed().expect("a time").as_secs().abs_diff(seconds) < 10);
    assert_eq!(clock["synchronized"], synchronized);
}

#[test]
#[ignore = "long"]
fn server_that_is_an_hour_ahead_does_not_set_the_clock() {
    if let Some(why) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(why);
    }
    if !installed() || !has("/usr/sbin/chronyd", "chrony") {
        return;
    }
    let scenario = Scenario::powered_off(PAIR.with(THREE_SERVERS), |options| {
        options.qemu_args = ["-rtc", "base=2020-01-01T00:00:00"].map(str::to_owned).into();
    });
    let servers = [(5, 0), (6, 1), (7, 0)].map(|(last, hours_ahead)| {
        let site = Site::new(Ipv4Addr::new(192, 168, 0, last).into());
        let host = Host::join(
            &scenario.lab,
            "lan",
            &format!("ntp{last}"),
            &[&format!("{}/24", site.address)],
        );
        (host.enter(|| site.chrony(hours_ahead)), host, site)
    });
    let scenario = scenario.boot_and_settle();
    assert_clock_is_right(&scenario, "disagree with the majority: 192.168.0.6 +3600 s", true);
    let file = OperatorDir::new("time", PAIR).write_cluster_file(TWO_SERVERS, "");
    assert_eq!(OperatorDir::kodo(&scenario, &["apply", "--yes"], &file).code, 0);
    assert_clock_is_right(
        &scenario,
        "cannot know the time of day: the NTP servers disagree",
        false,
    );

    // Now only the hardware clock has the time.
    drop(servers);
    scenario.lab.reset("node1").expect("a reset");
    assert_clock_is_right(&scenario, "no NTP server answers", false);
    scenario.end_unchecked();
}
