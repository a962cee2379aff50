//! A gateway with a filter, NAT, IPv6, a TCP proxy and ACME at once.
//!
//! Concerns: `features/filter` `src/nftables` `helpers/filter` `acme/src`

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError::Timeout};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Daemon, Host};
use kodo_tests_lab::load::RequestLoad;
use kodo_tests_lab::router::{self, Router};
use kodo_tests_lab::traffic::{
    EchoConnection, LoopThread, connect, echo_server, read_line, web_server,
};
use kodo_tests_lab::{Cluster, OperatorDir, Scenario, disk, previous_image};

use crate::pebble::{self, Authority, CA_FILE, SOON};

const MEMORY_MB: u32 = 320;
/// Parts of the image that `edge.toml` does not use.
pub(crate) const UNUSED_FEATURES: &str = r#"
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

pub(crate) fn edge_toml() -> String {
    format!("{}ca_file = \"{CA_FILE}\"\n", include_str!("edge.toml"))
}

fn cluster(text: &str) -> Cluster {
    Cluster::from_text(text.to_owned()).with_ports(&[])
}

struct EdgeFixture {
    scenario: Scenario,
    authority: Authority,
    inside: Host,
    outside: Host,
    _servers: ([LoopThread; 3], Daemon),
}

impl EdgeFixture {
    /// Boots the pair, from disks if `image` builds one.
    fn start(
        text: impl FnOnce() -> String,
        image: fn(Cluster) -> Option<PathBuf>,
    ) -> Option<EdgeFixture> {
        if let Some(reason) = hosts::skip_reason() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let site = pebble::site();
        let cluster = cluster(&text());
        let scenario = Scenario::powered_off(cluster, |options| {
            options.memory_mb = MEMORY_MB;
            options.disk_image = image(cluster);
        });
        let outside =
            Host::join(&scenario.lab, "lan", "outside", &["192.168.0.50/24", "fd00::50/64"]);
        let inside = Host::join(&scenario.lab, "lan2", "inside", &["10.1.0.21/24", "fd01::21/64"]);
        inside.ip("route add default via 10.1.0.1");
        inside.ip("route add default via fd01::1");
        outside.ip("route add fd01::/64 via fd00::33");
        let authority = Authority::join(&scenario, site);
        let servers = [
            echo_server(&inside, 7, "in"),
            echo_server(&outside, 7, "out"),
            web_server(&inside, 80, "shop"),
        ];
        let pebble = authority.start(&scenario, 90 * 86_400);
        scenario.lab.power_on_all().expect("power");
        Some(EdgeFixture { scenario, authority, inside, outside, _servers: (servers, pebble) })
    }

    /// Waits until the server of this name greets a client.
    fn wait_reachable(&self, client: &Host, address: &str, server: &str) {
        self.scenario.wait_for(address, SOON, |_| {
            let mut stream = client.enter(|| connect(address.parse().expect("an address"))).ok()?;
            read_line(&mut stream).ok()?.starts_with(server).then_some(())
        });
    }

    /// Waits until the gateway forwards in both directions.
    fn wait_routing(&self) {
        self.wait_reachable(&self.inside, "192.168.0.50:7", "out");
        self.wait_reachable(&self.inside, "[fd00::50]:7", "out");
        self.wait_reachable(&self.outside, "192.168.0.33:2222", "in");
    }

    /// Waits until routing, the TCP proxy and the certificate work, and the cluster is healthy.
    fn wait_all_features(&self) {
        self.wait_routing();
        self.wait_reachable(&self.outside, "192.168.0.33:143", "in");
        self.wait_reachable(&self.outside, "[fd00::33]:143", "in");
        self.authority.wait_certificate(&self.scenario, "shop.test");
        self.scenario.wait_settled();
    }

    fn apply(&self, text: &str) {
        let file = self.authority.site.write("cluster.toml", text);
        assert_eq!(OperatorDir::kodo(&self.scenario, &["apply", "--yes"], &file).code, 0);
    }

    fn update(&self, image: &Path) -> String {
        let result = OperatorDir::kodo(&self.scenario, &["update"], image);
        assert_eq!(result.code, 0);
        result.text
    }
}

#[test]
#[ignore = "boots machines, in CI"]
fn gateway_with_proxies_serves_and_gets_its_certificate() {
    let Some(fixture) = EdgeFixture::start(edge_toml, |_| None) else { return };
    fixture.wait_all_features();
    assert_eq!(fixture.authority.orders(), 1);
    fixture.scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn gateway_routes_while_its_services_start_on_no_node() {
    let broken = "[[service]]\nname = \"broken\"\nprogram = \"/bin/false\"\nport = 81\nmode = \"everywhere\"\n";
    let text = || edge_toml().replace("members = [", "members = [\"broken\", ") + broken;
    let Some(fixture @ EdgeFixture { scenario, .. }) = &EdgeFixture::start(text, |_| None) else {
        return;
    };
    for node in scenario.nodes() {
        scenario.wait_log(&node, "retry 1", scenario.start_mark(), SOON);
    }
    fixture.wait_routing();
    let status = scenario.admin("node1").status().expect("a status");
    assert_ne!(status["health"], "healthy");
    let active = status["groups"][0]["holder"].as_str().expect("a holder");
    assert!(
        !scenario.has_logged(
            &scenario.other_node(active),
            "router: started",
            scenario.start_mark()
        ),
        "it flaps"
    );
    scenario.lab.power_off(active).expect("power");
    fixture.wait_routing();
}

#[test]
#[ignore = "long"]
fn removed_features_return_by_apply_and_update_names_the_file_that_runs() {
    let whole = || edge_toml() + UNUSED_FEATURES;
    let Some(fixture) = EdgeFixture::start(whole, |cluster| Some(disk(cluster, "edge"))) else {
        return;
    };
    let authority = &fixture.authority;
    let bookworm = whole().replace("trixie", "bookworm");
    let other_suite = disk(cluster(&bookworm), "edge-12");
    let other_file = disk(cluster(&bookworm.replace("2222", "2222, 2223")), "edge-older");
    fixture.wait_all_features();

    let bare = whole().split("[[proxy]]").next().expect("its head").to_owned();
    fixture.apply(&bare);
    fixture.wait_routing();
    fixture.apply(&whole());
    fixture.wait_all_features();
    fixture.wait_reachable(&fixture.outside, "192.168.0.33:7000", "in");

    let own = rcgen::generate_simple_self_signed(["shop.test".to_owned()]).expect("a certificate");
    authority.site.write("own.pem", &(own.cert.pem() + &own.signing_key.serialize_pem()));
    let without_acme = |text: &str| {
        let head = text.split("acme = ").next().expect("its head");
        format!("{head}certificates = [\"own.pem\"]\n{UNUSED_FEATURES}")
    };
    fixture.apply(&without_acme(&whole()));
    let result = fixture.update(&other_suite);
    assert!(
        result.contains("will be overridden on node1 and node2")
            && result.contains("is overridden")
    );
    fixture.apply(&bookworm);
    fixture.wait_all_features();

    let token = format!("token = [{{ name = \"carol\", sha256 = \"{}\" }}, ", "c0ffee12".repeat(8));
    fixture.apply(&without_acme(&bookworm).replace("token = [", &token));
    let result = fixture.update(&other_file);
    for undone in ["certificate shop.0.pem: gone", "admin token carol: gone"] {
        assert!(result.contains(undone), "{result}");
    }
    fixture.wait_all_features();
    fixture.scenario.end_unchecked();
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
    if let Some(reason) = router::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let peer = "[[node]]\nbgp = [{ peer = \"192.168.0.254\", asn = 65000 }]";
    let text = || edge_toml().replace("[[node]]", peer) + ROUTED;
    let old_image = |cluster| Some(previous_image(cluster).with_file_name("kodo.img"));
    let Some(fixture) = EdgeFixture::start(text, old_image) else { return };
    let EdgeFixture { scenario, outside, inside, authority, .. } = &fixture;
    let mut router = Router::join(&scenario.lab);
    router.start(&scenario.lab, "");
    let old = old_image(cluster(&text())).expect("an image");
    let new = disk(cluster(&text()), "edge-routed");
    let newer = disk(cluster(&text()), "edge-routed-again");
    fixture.wait_all_features();

    let address = |text: &str| text.parse().expect("an address");
    let mut translated = EchoConnection::open(outside, address("192.168.0.33:2222"), 20);
    translated.extend(EchoConnection::open(inside, address("192.168.0.50:7"), 20));
    let routed = RequestLoad::start(&router.host, address("203.0.113.80:8080"), 10);
    for image in [&new, &newer, &old] {
        let start = Instant::now();
        let (finished, has_finished) = mpsc::channel::<()>();
        let connections = &mut translated;
        let fixture = &fixture;
        let printed = std::thread::scope(move |scope| {
            scope.spawn(move || {
                while has_finished.recv_timeout(Duration::from_millis(500)) == Err(Timeout) {
                    assert_eq!(EchoConnection::count_working(connections), 40);
                }
            });
            let _finished = finished;
            fixture.update(image)
        });
        assert_eq!(printed.matches("runs the new image, and is healthy").count(), 2, "{printed}");
        assert!(
            ["has not found", "warning", "rolled back"]
                .iter()
                .all(|alarm| !printed.contains(alarm)),
            "{printed}"
        );
        fixture.wait_all_features();
        assert_eq!(EchoConnection::count_working(&mut translated), 40);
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
    fixture.scenario.end_unchecked();
}
