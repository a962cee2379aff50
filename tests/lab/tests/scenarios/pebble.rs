//! Debian's pebble as a certificate authority. Its log counts the orders.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use kodo_config::cluster::Suite;
use kodo_image::apt::Repository;
use kodo_image::archive::Tree;
use kodo_image::cache::Cache;
use kodo_image::progress::NoProgress;
use kodo_image::root::{Patterns, debian};
use kodo_tests_lab::Scenario;
use kodo_tests_lab::hosts::{Daemon, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_receivers::Site;
use serde_json::json;

/// Covers the wait after an interrupted order.
pub(crate) const SOON: Duration = Duration::from_secs(150);
/// The `ca_file` of cluster files.
pub(crate) const CA_FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/acme.pem");

/// The id and the key of an external account.
pub(crate) const EXTERNAL_ACCOUNT: (&str, &str) =
    ("lab", "YW4gZXhhbXBsZSBrZXkgZm9yIHRoZSBsYWIncyBhY2NvdW50");

/// The files of the authority's own server. Images that trust it must be built afterwards.
pub(crate) fn site() -> Site {
    let site = Site::new([192, 168, 0, 6].into());
    fs::write(CA_FILE, &site.authority).expect("written");
    site
}

pub(crate) struct Authority {
    pub(crate) site: Site,
    pub(crate) host: Host,
    _names: Daemon,
}

impl Authority {
    /// Connects its host to the first LAN, with a name server that has the examples' VIP for all of
    /// `.test`.
    pub(crate) fn join(scenario: &Scenario, site: Site) -> Authority {
        let host = Host::join(&scenario.lab, "lan", "pebble", &["192.168.0.6/24"]);
        let words = ["-dRh", "-C/dev/null", "--local=/test/", "--address=/test/192.168.0.33"];
        let _names = host.start(Command::new("/usr/sbin/dnsmasq").args(words));
        Authority { site, host, _names }
    }

    /// Starts pebble, with a new root, for certificates of so many seconds.
    pub(crate) fn start(&self, scenario: &Scenario, validity_seconds: u32) -> Daemon {
        self.start_program(
            scenario,
            Command::new("pebble").env("PEBBLE_AUTHZREUSE", "0"),
            validity_seconds,
            false,
        )
    }

    /// Starts the pebble of Debian 13, which has ARI. Like a public authority, it remembers an
    /// account's proofs. It requires the external account [`EXTERNAL_ACCOUNT`].
    pub(crate) fn start_with_ari(&self, scenario: &Scenario) -> Daemon {
        let fetch = || -> kodo_image::Result<Tree> {
            let packages = &["pebble".to_owned()];
            let keep = &Patterns::new(&[])?;
            let overlay = &Tree::default();
            let wanted = debian::DebianRootRequest {
                suite: None,
                whole: &[],
                packages,
                keep,
                command: "/usr/bin/pebble",
                overlay,
            };
            let repository = Repository::new(&Cache::user()?, Some(Suite::NEWEST), None);
            Ok(debian::root(&wanted, &repository, &mut NoProgress)?.0)
        };
        let root = fetch().expect("the package");
        let program = self.site.path().join("pebble");
        fs::write(&program, &**root.content("usr/bin/pebble").expect("the program"))
            .expect("written");
        fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("a mode");
        self.start_program(
            scenario,
            Command::new(program).env("PEBBLE_AUTHZREUSE", "100"),
            90 * 86_400,
            true,
        )
    }

    fn start_program(
        &self,
        scenario: &Scenario,
        pebble: &mut Command,
        validity_seconds: u32,
        requires_account: bool,
    ) -> Daemon {
        let settings = json!({ "pebble": {
            "externalAccountBindingRequired": requires_account, "externalAccountMACKeys": { EXTERNAL_ACCOUNT.0: EXTERNAL_ACCOUNT.1 },
            "listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80,
            "certificate": "server.pem", "privateKey": "server.key", "certificateValidityPeriod": validity_seconds,
        }});
        let log = File::options().create(true).append(true).open(self.site.path().join("log"));
        pebble
            .args(["-dnsserver", "127.0.0.1:53", "-config"])
            .arg(self.site.write("pebble.json", &settings.to_string()));
        pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let pebble =
            self.host.start(pebble.current_dir(self.site.path()).stdout(log.expect("a file")));
        self.wait_curl(scenario, "-o root.pem https://127.0.0.1:15000/roots/0");
        pebble
    }

    /// Repeats `curl WORDS` on the authority's host until it succeeds.
    pub(crate) fn wait_curl(&self, scenario: &Scenario, words: &str) {
        scenario.wait_for(words, SOON, |_| {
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
    pub(crate) fn wait_certificate(&self, scenario: &Scenario, name: &str) {
        self.wait_curl(
            scenario,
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
