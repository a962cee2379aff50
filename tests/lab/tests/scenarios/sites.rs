//! keepalived in front of a server with its own configuration: the import does the old job.
//!
//! Concerns: `import/src/read/site` `changes/files`

use std::path::Path;
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::sabotage::{self, STOPS};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::{Echo, echo_server, web_server};
use kodo_tests_lab::{Story, sites};

const SOON: Duration = Duration::from_secs(60);
const VIP: [u8; 4] = [192, 168, 0, 33];

/// `namespaces::sites` has HAProxy and Unbound.
#[test]
#[ignore = "long"]
fn nginx_with_tls() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let (cluster, configuration) = sites::import("nginx", "nginx.conf");
    let cluster = cluster.serving(&[443]);
    let story = Story::dark_from(cluster, sabotage::boot(cluster, "nginx"), |options| {
        options.memory_mb = 320;
        options.probe.connect_only();
    });
    let client =
        Host::join(&story.lab, "lan", "browser", &["192.168.0.50/24", &format!("{STOPS}/24")]);
    let store = Host::join(&story.lab, "lan", "store", &["192.168.0.41/24"]);
    let _servers = [web_server(&store, 80, "store"), echo_server(&store, 143, "store")];
    let story = story.up();
    let serves = |edition: &str| {
        story.waits(edition, SOON, |_| {
            let answer = client.run(&mut curl("-im5 https://192.168.0.33/")).stdout;
            Some(String::from_utf8_lossy(&answer).into_owned())
                .filter(|text| text.contains(edition) && text.contains("store"))
        });
        Echo::open(&client, (VIP, 143).into(), 10)
    };
    let mut open = serves("first");
    let (active, standby) = story.roles(SOON);

    let text = std::fs::read_to_string(&configuration).expect("the file");
    let before = story.now();
    let apply = |text: String| {
        std::fs::write(&configuration, text).expect("written");
        story.kodo(&["apply", "--yes", story.cluster_file()])
    };
    let refused = apply(format!("{text}\nmistyped: yes;\n"));
    assert!(refused.code != 0 && refused.text.contains("mistyped"));
    assert_eq!(apply(text.replace("first", "second")).code, 0);
    serves("second");
    assert_eq!(Echo::working(&mut open), open.len());
    story.undisturbed(&active, before);

    reports_its_certificate(&story, &configuration, &active);

    client.run(&mut curl(&format!("-m1 --interface {STOPS} 192.168.0.33:443")));
    story.served_by(&standby, SOON);
    serves("second");

    assert_eq!(story.kodo(&["cleanup", "www"]).code, 0);
    story.settled();
    story.lab.power_off(&standby).expect("power");
    story.served_by(&active, SOON);
    serves("second");
    assert_eq!(story.two_owners(), Duration::ZERO);
    story.measured();
}

/// The imported service's health check is plain HTTP, and sees no certificate.
fn reports_its_certificate(story: &Story, configuration: &Path, node: &str) {
    let etc = configuration.ancestors().nth(2).expect("a directory");
    for days in [3, 90] {
        let (certificate, key) = crate::reload::certificate(days);
        for (path, text) in [("ssl/certs/shop.crt", certificate), ("ssl/private/shop.key", key)] {
            std::fs::write(etc.join(path), text).expect("written");
        }
        assert_eq!(story.kodo(&["apply", "--yes", story.cluster_file()]).code, 0);
        story.status(node, "the state of the certificate", SOON, |status| {
            (status["concerns"].to_string().contains("expires in 2 to 3 days") == (days == 3))
                .then_some(())
        });
    }
}
