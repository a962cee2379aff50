//! A gateway with source NAT, a forwarded port and a balancer. The scenario has both ends of each
//! connection.
//!
//! Concerns: `conntrack` `filter/nat` `filter/translate`

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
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

[[nat]]
vip = "outside"
udp = [2222]
to = "10.1.0.21"

[[balancer]]
name = "datagrams"
vip = "outside"
protocol = "udp"
port = 7000
probe = { kind = "none" }
server = [{ address = "10.1.0.22" }]

[watchdog]"#,
    ),
]);

struct Site {
    story: Story,
    inside: Host,
    outside: Host,
    _pages: Running,
}

/// Sends a byte on all connections at once: from the client on every other one, else from the
/// server.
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
            kodo_tests_support::skip::skip(reason);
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
        let Site { inside, outside, .. } = self;
        let mut all = Vec::new();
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
        let story = &self.story;
        let before = self.story.now();
        let heir = story.other(node);
        story.simulate_one_of(&[Way::Documented(&[&format!("start director on {heir}")])]);
        story.lab.power_off(node).expect("power");
        story.says(&heir, "director: started", before, SOON);
    }
}

#[test]
#[ignore = "long"]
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
    story.status("node2", "the standby", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 2).then_some(())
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
    story.status("node1", "itself alone", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 1).then_some(())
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
    assert!(
        spoke < Duration::from_millis(3250),
        "the drill begins after 1 s, and the lease is 1.7 s"
    );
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
    story.status("node1", "the warning", 2 * SOON, |status| {
        status["concerns"].to_string().contains("entries of connection tracking").then_some(())
    });
    story.status("node1", "a full table", SOON, |status| {
        status["limits"]
            .as_array()?
            .iter()
            .any(|limit| {
                limit["kind"] == "conntrack-table"
                    && limit["used"].as_u64() >= limit["limit"].as_u64()
            })
            .then_some(())
    });
    survive(&all, "a full table");
    drop(flood);
    // If the flood has overrun replication, the copy that is under way ends and another one
    // follows. The wait still ends before the flood's entries expire.
    story.status("node2", "the table", 3 * SOON, |status| {
        status["forwarded"]["lacking"].as_array()?.is_empty().then_some(())
    });
    site.power_loss("node1");
    survive(&all, "a power loss with a full table");
    story.agree();
}

/// A flow in which one end sends all the time.
struct Stream {
    name: String,
    received: Arc<AtomicU64>,
    _ends: [Running; 2],
}

impl Stream {
    /// `send` sends a few bytes, and `receive` waits for a moment.
    fn new(
        host: &Host,
        name: String,
        mut send: impl FnMut() -> std::io::Result<usize> + Send + 'static,
        mut receive: impl FnMut(&mut [u8]) -> std::io::Result<usize> + Send + 'static,
    ) -> Stream {
        let received = Arc::<AtomicU64>::default();
        let count = Arc::clone(&received);
        let sender = Running::on(host, move || {
            // The receiver notices a broken flow.
            let _ = send();
            std::thread::sleep(Duration::from_millis(20));
        });
        let receiver = Running::on(host, move || match receive(&mut [0; 1 << 14]) {
            Ok(1..) => _ = count.fetch_add(1, Relaxed),
            _ => std::thread::sleep(Duration::from_millis(20)),
        });
        Stream { name, received, _ends: [sender, receiver] }
    }
}

impl Site {
    /// Downloads and uploads of all three kinds. Each receiver delays its acknowledgements.
    fn transfers(&self) -> Vec<Stream> {
        let transfer = |(number, mut ends): (usize, [TcpStream; 2])| {
            ends.rotate_left(number % 2);
            let [mut sender, mut receiver] = ends;
            sender
                .set_write_timeout(MOMENT)
                .and_then(|()| receiver.set_read_timeout(MOMENT))
                .expect("timeouts");
            Stream::new(
                &self.inside,
                format!("transfer {number}"),
                move || sender.write(&[0; 1000]),
                move |buffer| receiver.read(buffer),
            )
        };
        self.open(4).into_iter().enumerate().map(transfer).collect()
    }

    /// UDP of all three kinds, and ping. After the first packet only the server sends, so a lost
    /// entry shows.
    fn datagrams(&self) -> Vec<Stream> {
        use rustix::net::{AddressFamily, SocketType, ipproto};
        const ECHO: [u8; 8] = [8, 0, 0xf7, 0xf8, 0, 7, 0, 0];
        const ECHO_REPLY: [u8; 8] = [0, 0, 0xff, 0xf8, 0, 7, 0, 0];
        let Site { inside, outside, .. } = self;
        let bind =
            |host: &Host, address| host.enter(|| UdpSocket::bind(address)).expect("a free port");
        let raw = |host: &Host| {
            UdpSocket::from(
                host.enter(|| {
                    rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::ICMP))
                })
                .expect("a socket"),
            )
        };
        let flows = [
            (bind(inside, "0.0.0.0:500"), bind(outside, "0.0.0.0:500"), (OUTSIDE, 500)),
            (bind(outside, "0.0.0.0:0"), bind(inside, "10.1.0.21:2222"), (VIP, 2222)),
            (bind(outside, "0.0.0.0:0"), bind(inside, "10.1.0.22:7000"), (VIP, 7000)),
            (raw(inside), raw(outside), (OUTSIDE, 0)),
        ];
        let flow = |(client, server, to): (UdpSocket, UdpSocket, ([u8; 4], u16))| {
            client
                .send_to(&ECHO, SocketAddr::from(to))
                .and_then(|_| server.set_read_timeout(Some(PATIENCE)))
                .expect("sent");
            let from = server.recv_from(&mut [0; 64]).expect("the first packet").1;
            client.set_read_timeout(MOMENT).expect("a timeout");
            let is_balanced = to.1 == 7000;
            let mut count = 0_u32;
            Stream::new(
                inside,
                format!("datagrams to {to:?}"),
                move || server.send_to(&ECHO_REPLY, from),
                move |buffer| {
                    count += 1;
                    // IPVS reports a flow to the standby only when its client sends.
                    if is_balanced && count.is_multiple_of(500) {
                        client.send_to(&ECHO, SocketAddr::from(to))?;
                    }
                    client.recv(buffer)
                },
            )
        };
        flows.into_iter().map(flow).collect()
    }

    fn all_flow(&self, streams: &[Stream], what: &str) {
        let before: Vec<_> = streams.iter().map(|stream| stream.received.load(Relaxed)).collect();
        for (stream, before) in streams.iter().zip(before) {
            self.story.waits(&format!("{} after {what}", stream.name), SOON, |_| {
                (stream.received.load(Relaxed) > before + 20).then_some(())
            });
        }
        println!("{what}: all {} streams flow", streams.len());
    }
}

const MOMENT: Option<Duration> = Some(Duration::from_millis(100));

/// Sends more than an unscaled window at once, in both directions.
fn burst(all: &[[TcpStream; 2]]) {
    const BYTES: usize = 1 << 20;
    for (mut sender, mut receiver) in all.iter().flat_map(|[near, far]| [(near, far), (far, near)])
    {
        std::thread::scope(|scope| {
            scope.spawn(move || sender.write_all(&vec![0; BYTES]).expect("a burst"));
            receiver.read_exact(&mut vec![0; BYTES]).expect("a burst");
        });
    }
}

#[test]
#[ignore = "long"]
fn busy_and_silent_flows_outlast_every_timer_a_reboot_and_two_power_losses() {
    /// Longer than the ten minutes between two copies of the table, and twice the timeout of a busy
    /// entry.
    const AGE: Duration = Duration::from_secs(660);
    let started = Site::start();
    let Some(site @ Site { story, .. }) = &started else { return };
    let quiet = site.open(2);
    let streams: Vec<_> = site.transfers().into_iter().chain(site.datagrams()).collect();
    assert_eq!(story.kodo(&["move", "--once", "director", "node2"]).code, 0);
    site.all_flow(&streams, "a move");
    story.reboot("node2");
    story.status("node1", "itself alone", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 1).then_some(())
    });
    site.all_flow(&streams, "a reboot");
    story.settled();
    burst(&quiet);
    story.watch(AGE);
    for (node, what) in [("node1", "a late power loss"), ("node2", "a second power loss")] {
        story.settled();
        let before = story.now();
        story.lab.power_off(node).expect("power");
        story.says(&story.other(node), "director: started", before, SOON);
        site.all_flow(&streams, what);
        survive(&quiet, what);
        story.lab.power_on(node).expect("power");
    }
    assert_eq!(story.two_owners(), Duration::ZERO);
    started.into_iter().for_each(|site| site.story.measured());
}
