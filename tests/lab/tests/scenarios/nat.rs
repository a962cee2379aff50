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
use kodo_tests_lab::load::{Flood, StrayPacket};
use kodo_tests_lab::traffic::{CLIENT_TIMEOUT, LoopThread, connect, web_server};
use kodo_tests_lab::{Cluster, DIRECTORS, ExpectedOutcome, Scenario};

const SOON: Duration = Duration::from_secs(60);
const VIP: [u8; 4] = [192, 168, 0, 33];
const OUTSIDE: [u8; 4] = [192, 168, 0, 50];
const GATEWAY: Cluster = DIRECTORS.with_ports(&[]).with(&[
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

struct Fixture {
    scenario: Scenario,
    inside: Host,
    outside: Host,
    _pages: LoopThread,
}

/// Sends a byte on all connections at once: from the client on every other one, else from the
/// server.
fn assert_connections_work(all: &[[TcpStream; 2]], what: &str) {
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

impl Fixture {
    fn start() -> Option<Fixture> {
        if let Some(reason) = hosts::skip_reason() {
            kodo_tests_support::skip::skip(reason);
            return None;
        }
        let scenario = Scenario::powered_off_with_memory(GATEWAY, 160);
        let outside = Host::join(&scenario.lab, "lan", "outside", &["192.168.0.50/24"]);
        let inside = Host::join(&scenario.lab, "lan2", "inside", &["10.1.0.21/24", "10.1.0.22/24"]);
        inside.ip("route add default via 10.1.0.1");
        // Below the range of NAT, so that every port is rewritten.
        inside.sysctl("ipv4/ip_local_port_range", "1024 5000");
        Some(Fixture {
            _pages: web_server(&inside, 80, "server"),
            scenario: scenario.boot_and_settle(),
            inside,
            outside,
        })
    }

    /// So many connections each through source NAT, the forwarded port and the balancer.
    fn open(&self, count: usize) -> Vec<[TcpStream; 2]> {
        let Fixture { inside, outside, .. } = self;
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
                far.set_read_timeout(Some(CLIENT_TIMEOUT)).expect("a timeout");
                all.push([near, far]);
            }
        }
        all
    }

    fn cut_power(&self, node: &str) {
        let scenario = &self.scenario;
        let before = self.scenario.now();
        let successor = scenario.other_node(node);
        scenario.simulate_one_of(&[ExpectedOutcome::Documented(&[&format!(
            "start director on {successor}"
        )])]);
        scenario.lab.power_off(node).expect("power");
        scenario.wait_log(&successor, "director: started", before, SOON);
    }
}

#[test]
#[ignore = "long"]
fn connections_survive_moves_and_power_losses() {
    let Some(fixture @ Fixture { scenario, .. }) = &Fixture::start() else { return };
    let all = fixture.open(100);
    for node in ["node2", "node1"] {
        scenario.simulate(&format!("--move director={node}"));
        assert_eq!(scenario.kodo(&["move", "--once", "director", node]).code, 0);
        assert_connections_work(&all, "a planned move");
    }
    scenario.wait_settled();
    fixture.cut_power("node1");
    assert_connections_work(&all, "a power loss");
    scenario.lab.power_on("node1").expect("power");
    scenario.wait_status("node2", "the standby", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 2).then_some(())
    });
    fixture.cut_power("node2");
    assert_connections_work(&all, "a power loss just after the standby has joined");
    scenario.check_simulation();
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
}

#[test]
#[ignore = "long"]
fn nothing_else_is_forwarded_and_a_stuck_node_translates_nothing() {
    let Some(fixture @ Fixture { scenario, inside, outside, .. }) = &Fixture::start() else {
        return;
    };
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
    scenario.lab.power_off("node2").expect("power");
    scenario.wait_status("node1", "itself alone", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 1).then_some(())
    });
    let [sender, sink] = [&fixture.inside, outside]
        .map(|host| host.enter(|| UdpSocket::bind("0.0.0.0:9")).expect("a free port"));
    let _stream = LoopThread::on(inside, move || {
        let _ = sender.send_to(b"translated", SocketAddr::from((OUTSIDE, 9)));
        std::thread::sleep(Duration::from_millis(10));
    });
    sink.set_read_timeout(Some(CLIENT_TIMEOUT))
        .and_then(|()| sink.recv(&mut [0; 16]))
        .expect("a datagram");
    let before = scenario.now();
    scenario.drill("node1", "pid1-stuck");
    scenario.wait_reset("node1", before, SOON);
    let answered_for = scenario.answered_for("node1", before);
    println!(
        "the last translated packet left after {answered_for:?}, the reset came after {:?}",
        scenario.now().at.saturating_sub(before.at)
    );
    assert!(
        answered_for < Duration::from_millis(3250),
        "the drill begins after 1 s, and the lease is 1.7 s"
    );
    scenario.check_simulation();
}

#[test]
#[ignore = "long"]
fn a_full_table_is_announced_and_stops_neither_the_api_nor_replication() {
    let Some(fixture @ Fixture { scenario, inside, .. }) = &Fixture::start() else { return };
    let all = fixture.open(20);
    // Each stray segment of a host inside is taken for a connection, and kept for five minutes.
    let mut segments =
        Flood::new(inside, std::net::SocketAddrV4::new(OUTSIDE.into(), 9), StrayPacket::Ack);
    let flood = LoopThread::on(inside, move || segments.send(200, 2000));
    scenario.wait_status("node1", "the warning", 2 * SOON, |status| {
        status["concerns"].to_string().contains("entries of connection tracking").then_some(())
    });
    scenario.wait_status("node1", "a full table", SOON, |status| {
        status["limits"]
            .as_array()?
            .iter()
            .any(|limit| {
                limit["kind"] == "conntrack-table"
                    && limit["used"].as_u64() >= limit["limit"].as_u64()
            })
            .then_some(())
    });
    assert_connections_work(&all, "a full table");
    drop(flood);
    // If the flood has overrun replication, the copy that is under way ends and another one
    // follows. The wait still ends before the flood's entries expire.
    scenario.wait_status("node2", "the table", 3 * SOON, |status| {
        status["forwarded"]["lacking"].as_array()?.is_empty().then_some(())
    });
    fixture.cut_power("node1");
    assert_connections_work(&all, "a power loss with a full table");
    scenario.check_simulation();
}

/// A flow in which one end sends all the time.
struct BusyFlow {
    name: String,
    received: Arc<AtomicU64>,
    _ends: [LoopThread; 2],
}

impl BusyFlow {
    /// `send` sends a few bytes, and `receive` waits for a moment.
    fn new(
        host: &Host,
        name: String,
        mut send: impl FnMut() -> std::io::Result<usize> + Send + 'static,
        mut receive: impl FnMut(&mut [u8]) -> std::io::Result<usize> + Send + 'static,
    ) -> BusyFlow {
        let received = Arc::<AtomicU64>::default();
        let count = Arc::clone(&received);
        let sender = LoopThread::on(host, move || {
            // The receiver notices a broken flow.
            let _ = send();
            std::thread::sleep(Duration::from_millis(20));
        });
        let receiver = LoopThread::on(host, move || match receive(&mut [0; 1 << 14]) {
            Ok(1..) => _ = count.fetch_add(1, Relaxed),
            _ => std::thread::sleep(Duration::from_millis(20)),
        });
        BusyFlow { name, received, _ends: [sender, receiver] }
    }
}

impl Fixture {
    /// Downloads and uploads of all three kinds. Each receiver delays its acknowledgements.
    fn start_transfers(&self) -> Vec<BusyFlow> {
        let transfer = |(number, mut ends): (usize, [TcpStream; 2])| {
            ends.rotate_left(number % 2);
            let [mut sender, mut receiver] = ends;
            sender
                .set_write_timeout(SHORT_TIMEOUT)
                .and_then(|()| receiver.set_read_timeout(SHORT_TIMEOUT))
                .expect("timeouts");
            BusyFlow::new(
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
    fn start_datagrams(&self) -> Vec<BusyFlow> {
        use rustix::net::{AddressFamily, SocketType, ipproto};
        const ECHO: [u8; 8] = [8, 0, 0xf7, 0xf8, 0, 7, 0, 0];
        const ECHO_REPLY: [u8; 8] = [0, 0, 0xff, 0xf8, 0, 7, 0, 0];
        let Fixture { inside, outside, .. } = self;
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
                .and_then(|_| server.set_read_timeout(Some(CLIENT_TIMEOUT)))
                .expect("sent");
            let from = server.recv_from(&mut [0; 64]).expect("the first packet").1;
            client.set_read_timeout(SHORT_TIMEOUT).expect("a timeout");
            let is_balanced = to.1 == 7000;
            let mut count = 0_u32;
            BusyFlow::new(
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

    fn wait_all_flowing(&self, streams: &[BusyFlow], what: &str) {
        let before: Vec<_> = streams.iter().map(|stream| stream.received.load(Relaxed)).collect();
        for (stream, before) in streams.iter().zip(before) {
            self.scenario.wait_for(&format!("{} after {what}", stream.name), SOON, |_| {
                (stream.received.load(Relaxed) > before + 20).then_some(())
            });
        }
        println!("{what}: all {} streams flow", streams.len());
    }
}

const SHORT_TIMEOUT: Option<Duration> = Some(Duration::from_millis(100));

/// Sends more than an unscaled window at once, in both directions.
fn send_burst(all: &[[TcpStream; 2]]) {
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
    let started = Fixture::start();
    let Some(fixture @ Fixture { scenario, .. }) = &started else { return };
    let quiet = fixture.open(2);
    let streams: Vec<_> =
        fixture.start_transfers().into_iter().chain(fixture.start_datagrams()).collect();
    assert_eq!(scenario.kodo(&["move", "--once", "director", "node2"]).code, 0);
    fixture.wait_all_flowing(&streams, "a move");
    scenario.reboot("node2");
    scenario.wait_status("node1", "itself alone", SOON, |status| {
        (status["view"]["members"].as_array()?.len() == 1).then_some(())
    });
    fixture.wait_all_flowing(&streams, "a reboot");
    scenario.wait_settled();
    send_burst(&quiet);
    scenario.run_for(AGE);
    for (node, what) in [("node1", "a late power loss"), ("node2", "a second power loss")] {
        scenario.wait_settled();
        let before = scenario.now();
        scenario.lab.power_off(node).expect("power");
        scenario.wait_log(&scenario.other_node(node), "director: started", before, SOON);
        fixture.wait_all_flowing(&streams, what);
        assert_connections_work(&quiet, what);
        scenario.lab.power_on(node).expect("power");
    }
    assert_eq!(scenario.time_with_two_owners(), Duration::ZERO);
    started.into_iter().for_each(|fixture| fixture.scenario.end_unchecked());
}
