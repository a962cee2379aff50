//! keepalived in front of a server with its own configuration: the import does the old job.
//!
//! Concerns: `import/src/read/site` `changes/files`

use std::path::Path;
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::sabotage::{self, STOP_TRIGGER};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::{EchoConnection, echo_server, web_server};
use kodo_tests_lab::{Scenario, sites};

const SOON: Duration = Duration::from_secs(60);
const VIP: [u8; 4] = [192, 168, 0, 33];

/// `namespaces::sites` has HAProxy and Unbound.
#[test]
#[ignore = "long"]
fn nginx_with_tls() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let (cluster, configuration) = sites::import("nginx", "nginx.conf");
    let cluster = cluster.with_ports(&[443]);
    let scenario =
        Scenario::powered_off_from(cluster, sabotage::with_library(cluster, "nginx"), |options| {
            options.memory_mb = 320;
            options.probe.connect_only();
        });
    let client = Host::join(
        &scenario.lab,
        "lan",
        "browser",
        &["192.168.0.50/24", &format!("{STOP_TRIGGER}/24")],
    );
    let store = Host::join(&scenario.lab, "lan", "store", &["192.168.0.41/24"]);
    let _servers = [web_server(&store, 80, "store"), echo_server(&store, 143, "store")];
    let scenario = scenario.boot_and_settle();
    let wait_version = |version: &str| {
        scenario.wait_for(version, SOON, |_| {
            let answer = client.run(&mut curl("-im5 https://192.168.0.33/")).stdout;
            Some(String::from_utf8_lossy(&answer).into_owned())
                .filter(|text| text.contains(version) && text.contains("store"))
        });
        EchoConnection::open(&client, (VIP, 143).into(), 10)
    };
    let mut open = wait_version("first");
    let (active, standby) = scenario.wait_roles(SOON);

    let text = std::fs::read_to_string(&configuration).expect("the file");
    let before = scenario.now();
    let apply = |text: String| {
        std::fs::write(&configuration, text).expect("written");
        scenario.kodo(&["apply", "--yes", scenario.cluster_file()])
    };
    let refused = apply(format!("{text}\nmistyped: yes;\n"));
    assert!(refused.code != 0 && refused.text.contains("mistyped"));
    assert_eq!(apply(text.replace("first", "second")).code, 0);
    wait_version("second");
    assert_eq!(EchoConnection::count_working(&mut open), open.len());
    scenario.assert_undisturbed(&active, before);

    assert_certificate_expiry_reported(&scenario, &configuration, &active);

    client.run(&mut curl(&format!("-m1 --interface {STOP_TRIGGER} 192.168.0.33:443")));
    scenario.wait_served_by(&standby, SOON);
    wait_version("second");

    assert_eq!(scenario.kodo(&["cleanup", "www"]).code, 0);
    scenario.wait_settled();
    scenario.lab.power_off(&standby).expect("power");
    scenario.wait_served_by(&active, SOON);
    wait_version("second");
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
    scenario.end_unchecked();
}

/// Applies a certificate that expires soon, then a good one. The status must follow, although the
/// imported service's health check is plain HTTP.
fn assert_certificate_expiry_reported(scenario: &Scenario, configuration: &Path, node: &str) {
    let etc = configuration.ancestors().nth(2).expect("a directory");
    for days in [3, 90] {
        let (certificate, key) = crate::reload::certificate(days);
        for (path, text) in [("ssl/certs/shop.crt", certificate), ("ssl/private/shop.key", key)] {
            std::fs::write(etc.join(path), text).expect("written");
        }
        assert_eq!(scenario.kodo(&["apply", "--yes", scenario.cluster_file()]).code, 0);
        scenario.wait_status(node, "the state of the certificate", SOON, |status| {
            (status["concerns"].to_string().contains("expires in 2 to 3 days") == (days == 3))
                .then_some(())
        });
    }
}
