//! Debian's pebble as a certificate authority. Its log counts the orders.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::Story;
use kodo_tests_lab::hosts::{Daemon, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_receivers::Site;
use serde_json::json;

/// Covers the wait after an interrupted order.
pub(crate) const SOON: Duration = Duration::from_secs(150);
/// The `ca_file` of cluster files.
pub(crate) const AUTHORITY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/acme.pem");

/// The files of the authority's own server. Images that trust it must be built afterwards.
pub(crate) fn site() -> Site {
    let site = Site::new([192, 168, 0, 6].into());
    fs::write(AUTHORITY, &site.authority).expect("written");
    site
}

pub(crate) struct Authority {
    pub(crate) site: Site,
    pub(crate) host: Host,
    _names: Daemon,
}

impl Authority {
    /// Connects its host to the first LAN, with a name server that has the examples' VIP for all of `.test`.
    pub(crate) fn join(story: &Story, site: Site) -> Authority {
        let host = Host::join(&story.lab, "lan", "pebble", &["192.168.0.6/24"]);
        let words = ["-dRh", "-C/dev/null", "--local=/test/", "--address=/test/192.168.0.33"];
        let _names = host.start(Command::new("/usr/sbin/dnsmasq").args(words));
        Authority { site, host, _names }
    }

    /// Starts pebble, with a new root, for certificates of so many seconds.
    pub(crate) fn start(&self, story: &Story, life: u32) -> Daemon {
        let settings = json!({ "pebble": {
            "listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80,
            "certificate": "server.pem", "privateKey": "server.key", "certificateValidityPeriod": life,
        }});
        let log = File::options().create(true).append(true).open(self.site.path().join("log"));
        let mut pebble = Command::new("pebble");
        pebble
            .args(["-dnsserver", "127.0.0.1:53", "-config"])
            .arg(self.site.write("pebble.json", &settings.to_string()));
        pebble.envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
            ("PEBBLE_AUTHZREUSE", "0"),
        ]);
        let pebble =
            self.host.start(pebble.current_dir(self.site.path()).stdout(log.expect("a file")));
        self.succeeds(story, "-o root.pem https://127.0.0.1:15000/roots/0");
        pebble
    }

    pub(crate) fn succeeds(&self, story: &Story, words: &str) {
        story.waits(words, SOON, |_| {
            self.host
                .run(
                    curl(words)
                        .args(["-m60", "--retry", "1", "--retry-all-errors"])
                        .current_dir(self.site.path()),
                )
                .status
                .success()
                .then_some(())
        });
    }

    /// Waits for a page with a certificate for this name from the present root.
    pub(crate) fn has_certified(&self, story: &Story, name: &str) {
        self.succeeds(
            story,
            &format!(
                "--no-insecure --cacert root.pem --connect-to ::192.168.0.33: https://{name}/"
            ),
        );
    }

    pub(crate) fn orders(&self) -> usize {
        fs::read_to_string(self.site.path().join("log"))
            .expect("its log")
            .matches("Added order")
            .count()
    }
}
