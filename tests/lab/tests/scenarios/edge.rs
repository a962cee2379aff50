//! A gateway with a filter, NAT, IPv6, a TCP proxy and ACME at once.
//!
//! Concerns: `features/filter` `src/nftables` `helpers/filter` `acme/src`

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError::Timeout};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Daemon, Host};
use kodo_tests_lab::load::Requests;
use kodo_tests_lab::router::{self, Router};
use kodo_tests_lab::traffic::{Echo, Running, connect, echo_server, line, web_server};
use kodo_tests_lab::{Cluster, Desk, Story, disk, previous_image};

use crate::pebble::{self, AUTHORITY, Authority, SOON};

const MEMORY_MB: u32 = 320;
/// Parts of the image that `edge.toml` does not use.
pub(crate) const MORE: &str = r#"
[[balancer]]
name = "echo"
vip = "outside"
address = "192.168.0.33"
port = 7000
probe = { kind = "tcp" }
server = [{ address = "10.1.0.21:7" }]

[[syslog]]
host = "192.168.0.50"
"#;

pub(crate) fn text() -> String {
    format!("{}ca_file = \"{AUTHORITY}\"\n", include_str!("edge.toml"))
}

fn cluster(text: &str) -> Cluster {
    Cluster::from_text(text.to_owned()).serving(&[])
}

struct Office {
    story: Story,
    authority: Authority,
    inside: Host,
    outside: Host,
    _servers: ([Running; 3], Daemon),
}

impl Office {
    /// Boots the pair, from disks if `image` builds one.
    fn start(
        text: impl FnOnce() -> String,
        image: fn(Cluster) -> Option<PathBuf>,
    ) -> Option<Office> {
        if let Some(reason) = hosts::obstacle() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let site = pebble::site();
        let cluster = cluster(&text());
        let story = Story::dark_on(cluster, |options| {
            options.memory_mb = MEMORY_MB;
            options.disk_image = image(cluster);
        });
        let outside = Host::join(&story.lab, "lan", "outside", &["192.168.0.50/24", "fd00::50/64"]);
        let inside = Host::join(&story.lab, "lan2", "inside", &["10.1.0.21/24", "fd01::21/64"]);
        inside.ip("route add default via 10.1.0.1");
        inside.ip("route add default via fd01::1");
        outside.ip("route add fd01::/64 via fd00::33");
        let authority = Authority::join(&story, site);
        let servers = [
            echo_server(&inside, 7, "in"),
            echo_server(&outside, 7, "out"),
            web_server(&inside, 80, "shop"),
        ];
        let pebble = authority.start(&story, 90 * 86_400);
        story.lab.power_on_all().expect("power");
        Some(Office { story, authority, inside, outside, _servers: (servers, pebble) })
    }

    /// Waits until the server of this name greets a client.
    fn reaches(&self, client: &Host, address: &str, server: &str) {
        self.story.waits(address, SOON, |_| {
            let mut stream = client.enter(|| connect(address.parse().expect("an address"))).ok()?;
            line(&mut stream).ok()?.starts_with(server).then_some(())
        });
    }

    fn routes(&self) {
        self.reaches(&self.inside, "192.168.0.50:7", "out");
        self.reaches(&self.inside, "[fd00::50]:7", "out");
        self.reaches(&self.outside, "192.168.0.33:2222", "in");
    }

    fn serves(&self) {
        self.routes();
        self.reaches(&self.outside, "192.168.0.33:143", "in");
        self.reaches(&self.outside, "[fd00::33]:143", "in");
        self.authority.has_certified(&self.story, "shop.test");
        self.story.settled();
    }

    fn apply(&self, text: &str) {
        let file = self.authority.site.write("cluster.toml", text);
        assert_eq!(Desk::kodo(&self.story, &["apply", "--yes"], &file).code, 0);
    }

    fn update(&self, image: &Path) -> String {
        let told = Desk::kodo(&self.story, &["update"], image);
        assert_eq!(told.code, 0);
        told.text
    }
}

#[test]
#[ignore = "boots machines, in CI"]
fn gateway_with_proxies_serves_and_gets_its_certificate() {
    let Some(office) = Office::start(text, |_| None) else { return };
    office.serves();
    assert_eq!(office.authority.orders(), 1);
    office.story.measured();
}

#[test]
#[ignore = "long"]
fn gateway_routes_while_its_services_start_on_no_node() {
    let broken = "[[service]]\nname = \"broken\"\nprogram = \"/bin/false\"\nport = 81\nmode = \"everywhere\"\n";
    let text = || text().replace("members = [", "members = [\"broken\", ") + broken;
    let Some(office @ Office { story, .. }) = &Office::start(text, |_| None) else { return };
    for node in story.nodes() {
        story.says(&node, "retry 1", story.began(), SOON);
    }
    office.routes();
    let status = story.admin("node1").status().expect("a status");
    assert_ne!(status["health"], "healthy");
    let active = status["groups"][0]["holder"].as_str().expect("a holder");
    assert!(!story.said(&story.other(active), "router: started", story.began()), "it flaps");
    story.lab.power_off(active).expect("power");
    office.routes();
}

#[test]
#[ignore = "long"]
fn removed_features_return_by_apply_and_update_names_the_file_that_runs() {
    let whole = || text() + MORE;
    let Some(office) = Office::start(whole, |cluster| Some(disk(cluster, "edge"))) else { return };
    let authority = &office.authority;
    let bookworm = whole().replace("trixie", "bookworm");
    let other_suite = disk(cluster(&bookworm), "edge-12");
    let other_file = disk(cluster(&bookworm.replace("2222", "2222, 2223")), "edge-older");
    office.serves();

    let bare = whole().split("[[proxy]]").next().expect("its head").to_owned();
    office.apply(&bare);
    office.routes();
    office.apply(&whole());
    office.serves();
    office.reaches(&office.outside, "192.168.0.33:7000", "in");

    let own = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).expect("a certificate");
    authority.site.write("own.pem", &(own.cert.pem() + &own.signing_key.serialize_pem()));
    let without_acme = |text: &str| {
        let head = text.split("acme = ").next().expect("its head");
        format!("{head}certificates = [\"own.pem\"]\n{MORE}")
    };
    office.apply(&without_acme(&whole()));
    let told = office.update(&other_suite);
    assert!(
        told.contains("will be overridden on node1 and node2") && told.contains("is overridden")
    );
    office.apply(&bookworm);
    office.serves();

    let token = format!("token = [{{ name = \"carol\", sha256 = \"{}\" }}, ", "c0ffee12".repeat(8));
    office.apply(&without_acme(&bookworm).replace("token = [", &token));
    let told = office.update(&other_file);
    for undone in ["certificate shop.0.pem: gone", "admin token carol: gone"] {
        assert!(told.contains(undone), "{told}");
    }
    office.serves();
    office.story.measured();
}

/// A routed VIP with a web server, in a group of its own.
const ROUTED: &str = r#"
[bgp]
asn = 65001

[[vip]]
name = "front"
address = "203.0.113.80/32"
routed = true

[[service]]
name = "web"
port = 8080

[[group]]
name = "www"
members = ["web", "front"]
"#;

#[test]
#[ignore = "long"]
fn loaded_gateway_is_updated_from_the_previous_release_and_back() {
    if let Some(reason) = router::obstacle() {
        return kodo_tests_support::skip::skip(reason);
    }
    let peer = "[[node]]\nbgp = [{ peer = \"192.168.0.254\", asn = 65000 }]";
    let text = || text().replace("[[node]]", peer) + ROUTED;
    let old_image = |cluster| Some(previous_image(cluster).with_file_name("kodo.img"));
    let Some(office) = Office::start(text, old_image) else { return };
    let Office { story, outside, inside, authority, .. } = &office;
    let mut router = Router::join(&story.lab);
    router.start(&story.lab, "");
    let old = old_image(cluster(&text())).expect("an image");
    let new = disk(cluster(&text()), "edge-routed");
    let newer = disk(cluster(&text()), "edge-routed-again");
    office.serves();

    let address = |text: &str| text.parse().expect("an address");
    let mut translated = Echo::open(outside, address("192.168.0.33:2222"), 20);
    translated.extend(Echo::open(inside, address("192.168.0.50:7"), 20));
    let routed = Requests::start(&router.host, address("203.0.113.80:8080"), 10);
    for image in [&new, &newer, &old] {
        let start = Instant::now();
        let (finished, has_finished) = mpsc::channel::<()>();
        let connections = &mut translated;
        let office = &office;
        let printed = std::thread::scope(move |scope| {
            scope.spawn(move || {
                while has_finished.recv_timeout(Duration::from_millis(500)) == Err(Timeout) {
                    assert_eq!(Echo::working(connections), 40);
                }
            });
            let _finished = finished;
            office.update(image)
        });
        assert_eq!(printed.matches("runs the new image, and is healthy").count(), 2, "{printed}");
        assert!(
            ["has not found", "warning", "rolled back"]
                .iter()
                .all(|alarm| !printed.contains(alarm)),
            "{printed}"
        );
        office.serves();
        assert_eq!(Echo::working(&mut translated), 40);
        assert_eq!(authority.orders(), 1, "the certificate was ordered again");
        assert!(
            routed.longest_gap(start) < Duration::from_secs(5),
            "{:?}",
            routed.longest_gap(start)
        );
        println!(
            "{printed}requests to the routed VIP, good and failed: {:?}",
            routed.counts(start)
        );
        // The previous release ends the requests that are in progress when a routed VIP moves.
        assert!(*image != newer || routed.counts(start).1 == 0, "requests failed");
    }
    office.story.measured();
}
