//! Certificates from Debian's pebble. Its log counts the orders.

use std::fs::{self, File};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Daemon, Host};
use kodo_tests_lab::site::curl;
use kodo_tests_lab::traffic::Running;
use kodo_tests_lab::{Cluster, PAIR, Story};
use kodo_tests_receivers::Site;
use serde_json::json;

/// Covers the wait after an interrupted order.
const SOON: Duration = Duration::from_secs(150);
const AUTHORITY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/acme.pem");
const SHOP: Cluster = PAIR.serving(&[8080]).with(&[
    ("# state_partition =", "state_partition ="),
    ("port = 80", "mode = \"everywhere\"\nport = 8080"),
    (
        "[[group]]",
        concat!(
            r#"[acme]
directory = "https://192.168.0.6:14000/dir"
ca_file = ""#,
            env!("CARGO_TARGET_TMPDIR"),
            r#"/acme.pem"

[[proxy]]
name = "shop"
vip = "vip"
acme = ["shop.test"]
route = [{ server = [{ service = "web" }] }]

[[group]]"#
        ),
    ),
]);

struct Authority {
    site: Site,
    host: Host,
}

impl Authority {
    /// Starts pebble, with a new root, for certificates of so many seconds.
    fn start(&self, story: &Story, life: u32) -> Daemon {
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

    fn succeeds(&self, story: &Story, words: &str) {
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
    fn has_certified(&self, story: &Story, name: &str) {
        self.succeeds(
            story,
            &format!(
                "--no-insecure --cacert root.pem --connect-to ::192.168.0.33: https://{name}/"
            ),
        );
    }

    fn orders(&self) -> usize {
        fs::read_to_string(self.site.path().join("log"))
            .expect("its log")
            .matches("Added order")
            .count()
    }
}

#[test]
#[ignore = "long"]
fn certificates_are_issued_renewed_and_kept() {
    if let Some(reason) = hosts::obstacle() {
        return kodo_tests_skip::skip(reason);
    }
    let site = Site::new([192, 168, 0, 6].into());
    fs::write(AUTHORITY, &site.authority).expect("written");
    let story = Story::sized(SHOP, 256);
    let authority =
        Authority { site, host: Host::join(&story.lab, "lan", "pebble", &["192.168.0.6/24"]) };
    let _names = authority.host.start(Command::new("/usr/sbin/dnsmasq").args([
        "-dRh",
        "-C/dev/null",
        "--local=/test/",
        "--address=/test/192.168.0.33",
    ]));
    let pebble = authority.start(&story, 70);
    let story = story.up();
    authority.has_certified(&story, "shop.test");
    assert_eq!(authority.orders(), 1, "the first certificate");

    drop(pebble);
    let _pebble = authority.start(&story, 90 * 86_400);
    renews_under_load(&story, &authority);
    assert_eq!(authority.orders(), 2, "a renewal");

    let (active, standby) = story.roles(SOON);
    let (file, text) = (
        format!("{}.new", story.cluster_file()),
        fs::read_to_string(story.cluster_file()).expect("the file"),
    );
    fs::write(&file, text.replace("[\"shop.test\"]", "[\"shop.test\", \"www.shop.test\"]"))
        .expect("written");
    // The order must not be over before the command is.
    story.cut(&["lan-pebble"]);
    assert_eq!(story.kodo(&["apply", "--yes", &file]).code, 0);
    story.heal(&["lan-pebble"]);
    story.waits("an order", SOON, |_| (authority.orders() == 3).then_some(()));
    story.lab.power_off(&active).expect("power");
    story.served_by(&standby, SOON);
    authority.has_certified(&story, "shop.test");
    assert_eq!(authority.orders(), 3, "the standby has the certificate, and knows of the order");
    authority.has_certified(&story, "www.shop.test");
    assert_eq!(authority.orders(), 4, "the interrupted order is repeated once");

    story.status(&standby, "a stored certificate", SOON, |it| {
        it["acme"][0]["pending"].is_null().then_some(())
    });
    story.lab.power_off(&standby).expect("power");
    // The first node's disk has the older certificate.
    let story = story.up();
    authority.has_certified(&story, "www.shop.test");
    assert_eq!(authority.orders(), 4, "a power cut of both nodes");
    story.measured();
}

fn renews_under_load(story: &Story, authority: &Authority) {
    let (tell, results) = mpsc::channel();
    let clients = ["--http1.1", "--http2", "-HConnection:close"].map(|manner| {
        let (tell, mut curl) = (
            tell.clone(),
            curl(&format!("-m20 --fail-early --rate 5/s {manner} https://192.168.0.33/?[1-10]")),
        );
        Running::on(&authority.host, move || {
            tell.send(curl.output().expect("curl")).expect("a receiver");
        })
    });
    authority.has_certified(story, "shop.test");
    story.settled();
    drop(clients);
    let results = Vec::from_iter(results.try_iter());
    println!("{} requests during the renewal", 10 * results.len());
    assert!(results.len() > 10);
    assert_eq!(results.iter().find(|it| !it.status.success()), None);
}
