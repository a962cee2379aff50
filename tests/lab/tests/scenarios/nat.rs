//! A gateway with source NAT, a forwarded port and a balancer. The scenario has both ends of each connection.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::{Flood, Packet};
use kodo_tests_lab::traffic::{PATIENCE, Running, connect, web_server};
use kodo_tests_lab::{Cluster, DIRECTORS, Story, Way};

const SOON: Duration = Duration::from_secs(60);
const VIP: [u8; 4] = [192, 168, 0, 33];
const OUTSIDE: [u8; 4] = [192, 168, 0, 50];
const GATEWAY: Cluster = DIRECTORS.serving(&[]).with(&[
    ("gateway =", "forward = true\ngateway ="),
    ("port = 21\nprotocol = \"ftp\"", "port = 7000\nprobe = { kind = \"none\" }"),
    (
        "[watchdog]",
        r#"[filter]
allow = [{ forward = true, from_lan = 2 }]

[[nat]]
vip = "outside"
from = "10.1.0.0/24"

[[nat]]
vip = "outside"
tcp = [2222]
to = "10.1.0.21:22"

[watchdog]"#,
    ),
]);

struct Site {
    story: Story,
    inside: Host,
    outside: Host,
    _pages: Running,
}

/// Sends a byte on all connections at once: from the client on every other one, else from the server.
fn survive(all: &[[TcpStream; 2]], what: &str) {
    for turn in 0..2 {
        for (n, ends) in all.iter().enumerate() {
            (&ends[(n + turn) % 2])
                .write_all(b"?")
                .unwrap_or_else(|error| panic!("{what}: connection {n}: {error}"));
        }
        for (n, ends) in all.iter().enumerate() {
            (&ends[(n + turn + 1) % 2])
                .read_exact(&mut [0])
                .unwrap_or_else(|error| panic!("{what}: connection {n}: {error}"));
        }
    }
    println!("{what}: all {} connections work", all.len());
}

impl Site {
    fn start() -> Option<Site> {
        if let Some(reason) = hosts::obstacle() {
            kodo_tests_skip::skip(reason);
            return None;
        }
        let story = Story::sized(GATEWAY, 160);
        let outside = Host::join(&story.lab, "lan", "outside", &["192.168.0.50/24"]);
        let inside = Host::join(&story.lab, "lan2", "inside", &["10.1.0.21/24", "10.1.0.22/24"]);
        inside.ip("route add default via 10.1.0.1");
        // Below the range of NAT, so that every port is rewritten.
        inside.sysctl("ipv4/ip_local_port_range", "1024 5000");
        Some(Site { _pages: web_server(&inside, 80, "server"), story: story.up(), inside, outside })
    }

    /// So many connections each through source NAT, the forwarded port and the balancer.
    fn open(&self, count: usize) -> Vec<[TcpStream; 2]> {
        let (Site { inside, outside, .. }, mut all) = (self, Vec::new());
        for (client, server, to, port, seen) in [
            (inside, outside, (OUTSIDE, 9), 9, VIP),
            (outside, inside, (VIP, 2222), 22, OUTSIDE),
            (outside, inside, (VIP, 7000), 7000, OUTSIDE),
        ] {
            let listener =
                server.enter(|| TcpListener::bind(("0.0.0.0", port))).expect("a free port");
            for _ in 0..count {
                let near = client.enter(|| connect(to.into())).expect("a connection").into_inner();
                let (far, from) = listener.accept().expect("its other end");
                assert_eq!(from.ip(), std::net::IpAddr::from(seen));
                far.set_read_timeout(Some(PATIENCE)).expect("a timeout");
                all.push([near, far]);
            }
        }
        all
    }

    fn power_loss(&self, node: &str) {
        let (story, before) = (&self.story, self.story.now());
        let heir = story.other(node);
        story.simulate_one_of(&[Way::Documented(&[&format!("start director on {heir}")])]);
        story.lab.power_off(node).expect("power");
        story.says(&heir, "director: started", before, SOON);
    }
}

#[test]
fn connections_survive_moves_and_power_losses() {
    let Some(site @ Site { story, .. }) = &Site::start() else { return };
    let all = site.open(100);
    for node in ["node2", "node1"] {
        story.simulate(&format!("--move director={node}"));
        assert_eq!(story.kodo(&["move", "--once", "director", node]).code, 0);
        survive(&all, "a planned move");
    }
    story.settled();
    site.power_loss("node1");
    survive(&all, "a power loss");
    story.lab.power_on("node1").expect("power");
    story.status("node2", "the standby", SOON, |it| {
        (it["view"]["members"].as_array()?.len() == 2).then_some(())
    });
    site.power_loss("node2");
    survive(&all, "a power loss just after the standby has joined");
    story.agree();
    assert_eq!(story.two_owners(), Duration::ZERO);
}

#[test]
#[ignore = "long"]
fn nothing_else_is_forwarded_and_a_stuck_node_translates_nothing() {
    let Some(site @ Site { story, inside, outside, .. }) = &Site::start() else { return };
    outside.ip("route add 10.1.0.0/24 via 192.168.0.33");
    assert!(
        outside
            .enter(|| TcpStream::connect_timeout(
                &([10, 1, 0, 21], 80).into(),
                Duration::from_secs(2)
            ))
            .is_err()
    );
    // The host goes on sending to the stuck node, and no other one can take over.
    inside.ip("route replace default via 10.1.0.11");
    story.lab.power_off("node2").expect("power");
    story.status("node1", "itself alone", SOON, |it| {
        (it["view"]["members"].as_array()?.len() == 1).then_some(())
    });
    let [sender, sink] = [&site.inside, outside]
        .map(|host| host.enter(|| UdpSocket::bind("0.0.0.0:9")).expect("a free port"));
    let _stream = Running::on(inside, move || {
        let _ = sender.send_to(b"translated", SocketAddr::from((OUTSIDE, 9)));
        std::thread::sleep(Duration::from_millis(10));
    });
    sink.set_read_timeout(Some(PATIENCE))
        .and_then(|()| sink.recv(&mut [0; 16]))
        .expect("a datagram");
    let before = story.now();
    story.drill("node1", "pid1-stuck");
    story.resets("node1", before, SOON);
    let spoke = story.spoke("node1", before);
    println!(
        "the last translated packet left after {spoke:?}, the reset came after {:?}",
        story.now().at.saturating_sub(before.at)
    );
    assert!(spoke < Duration::from_millis(2500), "the lease is 1.7 s");
    story.agree();
}

#[test]
#[ignore = "long"]
fn a_full_table_is_announced_and_stops_neither_the_api_nor_replication() {
    let Some(site @ Site { story, inside, .. }) = &Site::start() else { return };
    let all = site.open(20);
    // Each stray segment of a host inside is taken for a connection, and kept for five minutes.
    let mut segments =
        Flood::new(inside, std::net::SocketAddrV4::new(OUTSIDE.into(), 9), Packet::Ack);
    let flood = Running::on(inside, move || segments.send(200, 2000));
    story.status("node1", "the warning", 2 * SOON, |it| {
        it["concerns"].to_string().contains("entries of connection tracking").then_some(())
    });
    story.status("node1", "a full table", SOON, |it| {
        it["limits"]
            .as_array()?
            .iter()
            .any(|it| {
                it["kind"] == "conntrack-table" && it["used"].as_u64() >= it["limit"].as_u64()
            })
            .then_some(())
    });
    survive(&all, "a full table");
    drop(flood);
    story.status("node2", "the table", SOON, |it| {
        it["forwarded"]["lacking"].as_array()?.is_empty().then_some(())
    });
    site.power_loss("node1");
    survive(&all, "a power loss with a full table");
    story.agree();
}
