//! Nodes whose hardware clock is wrong, with chrony as time servers of which one is an hour ahead.
//!
//! Concerns: `sntp`

use std::net::Ipv4Addr;
use std::time::{Duration, UNIX_EPOCH};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Desk, PAIR, Story, Variant};
use kodo_tests_receivers::{Site, has, installed};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(90);
const THREE: Variant = &[("drills = true", "ntp = ['192.168.0.5', '192.168.0.6', '192.168.0.7']")];
const TWO: Variant = &[("drills = true", "ntp = ['192.168.0.5', '192.168.0.6']")];

/// Waits for a note in the status. The clock must then be right.
fn is_right(story: &Story, note: &str, synchronized: bool) {
    let noted =
        |value: &Value| value["notes"].to_string().contains(note).then(|| value["clock"].clone());
    story.status("node1", note, SOON, noted);
    // The first status may be from before the step.
    let clock = story.status("node1", note, SOON, noted);
    println!("{clock}");
    let seconds = clock["time_ms"].as_u64().expect("a time") / 1000;
    assert!(UNIX_EPOCH.elapsed().expect("a time").as_secs().abs_diff(seconds) < 10);
    assert_eq!(clock["synchronized"], synchronized);
}

#[test]
#[ignore = "long"]
fn server_that_is_an_hour_ahead_does_not_set_the_clock() {
    if let Some(why) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(why);
    }
    if !installed() || !has("/usr/sbin/chronyd", "chrony") {
        return;
    }
    let story = Story::dark_on(PAIR.with(THREE), |options| {
        options.qemu_args = ["-rtc", "base=2020-01-01T00:00:00"].map(str::to_owned).into();
    });
    let servers = [(5, 0), (6, 1), (7, 0)].map(|(last, hours_ahead)| {
        let site = Site::new(Ipv4Addr::new(192, 168, 0, last).into());
        let host = Host::join(
            &story.lab,
            "lan",
            &format!("ntp{last}"),
            &[&format!("{}/24", site.address)],
        );
        (host.enter(|| site.chrony(hours_ahead)), host, site)
    });
    let story = story.up();
    is_right(&story, "disagree with the majority: 192.168.0.6 +3600 s", true);
    let file = Desk::new("time", PAIR).file(TWO, "");
    assert_eq!(Desk::kodo(&story, &["apply", "--yes"], &file).code, 0);
    is_right(&story, "cannot know the time of day: the NTP servers disagree", false);

    // Now only the hardware clock has the time.
    drop(servers);
    story.lab.reset("node1").expect("a reset");
    is_right(&story, "no NTP server answers", false);
    story.measured();
}
