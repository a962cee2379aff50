//! Two gateways between a client and a server, each in a network namespace of this kernel. The
//! gateways have the generated rules, and timeouts of seconds instead of minutes.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use kodo_generators::nftables::script;
use kodo_settings::filter::FORWARDED;
use kodo_sys::conntrack::Change;

use super::*;
use crate::namespaces::{self, Namespace};

const WAIT_LIMIT: Duration = Duration::from_secs(20);
const SECOND: Duration = Duration::from_secs(1);
/// Seconds that an entry lasts while data is unacknowledged, and one of another protocol than TCP.
const SHORT_TIMEOUT: u32 = 2;
/// Longer than a copy of such an entry would last by itself.
const SILENCE: Duration = Duration::from_secs(6);
/// As with a large table, TCP is not checked for a long time.
const LARGE_TABLE_TIMERS: ReplicationIntervals =
    ReplicationIntervals { refresh: SECOND, check: TIMERS.recopy, ..TIMERS };
const SERVER: [u8; 4] = [198, 51, 100, 9];
const VIP: &str = "192.168.0.33";
const TABLES: &str = r#"
[filter]
allow = [{ forward = true, from_lan = 2 }]

[[nat]]
vip = "outside"
from = "10.1.0.0/24"
"#;

struct Topology {
    client: Namespace,
    server: Namespace,
    gateways: [Namespace; 2],
}

impl Topology {
    fn new() -> Option<Topology> {
        let [client, server, one, other] = namespaces::several()?;
        let cluster = namespaces::gateway(TABLES);
        client.ip("address add 10.1.0.21/32 dev lo");
        server.ip("address add 198.51.100.9/32 dev lo");
        one.join(&other, "peer", "172.16.9");
        for (gateway, number) in [(&one, 1), (&other, 2)] {
            for (host, name, lan, address) in
                [(&server, "out", 1, "198.51.100.9"), (&client, "in", 2, "10.1.0.21")]
            {
                gateway.join(
                    host,
                    &format!("{name}{number}"),
                    &format!("172.{}.{number}", 20 + lan),
                );
                gateway.ip(&format!("link set {name}{number} group {lan}"));
                gateway.ip(&format!("route add {address} via 172.{}.{number}.2", 20 + lan));
            }
            gateway.ip("link set peer group 3");
            gateway.nft(&script(&cluster.ruleset(&cluster.nodes[number - 1]).unwrap().rules));
            for name in [
                "ipv4/ip_forward",
                "netfilter/nf_conntrack_events",
                "netfilter/nf_conntrack_tcp_be_liberal",
            ] {
                gateway.sysctl(name, 1);
            }
            for kind in [
                "tcp_timeout_unacknowledged",
                "tcp_timeout_max_retrans",
                "udp_timeout",
                "udp_timeout_stream",
                "icmp_timeout",
                "generic_timeout",
            ] {
                gateway.sysctl(&format!("netfilter/nf_conntrack_{kind}"), SHORT_TIMEOUT);
            }
        }
        let site = Topology { client, server, gateways: [one, other] };
        site.route_through(1);
        Some(site)
    }

    /// Routes the traffic between client and server through gateway 1 or 2, as a failover would.
    fn route_through(&self, number: usize) {
        self.server.ip(&format!("route replace {VIP} via 172.21.{number}.1 src 198.51.100.9"));
        self.client.ip(&format!("route replace default via 172.22.{number}.1 src 10.1.0.21"));
    }

    /// Starts both processes. Returns the channels to them once the second gateway has the table.
    fn replicate(&self, timers: ReplicationIntervals) -> [Link; 2] {
        let mut links = [0, 1].map(|at| {
            let (own, theirs) = kodo_sys::seqpacket::pair().unwrap();
            let setup = ConntrackSettings {
                node: at.to_string(),
                group: String::new(),
                peers: vec![((1 - at).to_string(), vec![[172, 16, 9, 2 - at].into()])],
                secrets: vec!["secret".into()],
            };
            let mut link = Link::new(own);
            link.send(&setup).and_then(|()| link.send(&(at == 0))).unwrap();
            self.gateways[usize::from(at)]
                .enter(|| std::thread::spawn(move || replicate(Link::new(theirs), timers)));
            link
        });
        await_table(&mut links[1], true);
        links
    }

    /// Both ends of a connection. The server sees the VIP.
    fn connect(&self) -> [TcpStream; 2] {
        let listener =
            self.server.enter(|| TcpListener::bind(SocketAddr::from((SERVER, 0)))).unwrap();
        let near = self.client.enter(|| TcpStream::connect(listener.local_addr()?)).unwrap();
        let (far, from) = listener.accept().unwrap();
        assert_eq!(from.ip().to_string(), VIP);
        [near, far].map(|end| end.set_read_timeout(Some(WAIT_LIMIT)).map(|()| end).unwrap())
    }

    fn entries(&self, gateway: usize) -> Vec<Change> {
        let mut all = Vec::new();
        let mut table = self.gateways[gateway].enter(|| ConntrackSocket::open(TIMEOUT)).unwrap();
        table.dump(FORWARDED, |change| all.push(change)).unwrap();
        all
    }
}

/// Waits until a process reports that the standby has the table, or lacks it.
fn await_table(link: &mut Link, is_complete: bool) {
    // The pause between two checks grows with the time that the first took.
    let longest_pause = serve::PAUSE_FACTOR * TIMEOUT;
    loop {
        let has_report = link.is_readable_within(Some(longest_pause)).unwrap();
        assert!(has_report, "no report with is_complete = {is_complete}");
        if matches!(link.expect().unwrap().0, FromConntrack::Table(table) if table.lacking.is_empty() == is_complete)
        {
            return;
        }
    }
}

/// Only the server sends, so the client's packets cannot bring a lost entry back.
fn assert_server_reaches_client([near, far]: &[TcpStream; 2]) {
    (&*far).write_all(b"?").unwrap();
    (&*near).read_exact(&mut [0]).expect("the connection is lost");
}

#[test]
#[ignore = "needs root and nftables"]
fn connection_that_was_busy_during_the_copy_survives_a_late_failover() {
    let Some(site) = Topology::new() else { return };
    let ends = site.connect();
    // The acknowledgement is lost, so the data is in flight during the copy.
    site.client.ip("route replace blackhole default");
    assert_server_reaches_client(&ends);
    let _links = site.replicate(LARGE_TABLE_TIMERS);
    assert!(site.entries(0)[0].1.unwrap().timeout <= SHORT_TIMEOUT);
    site.route_through(1);
    assert_server_reaches_client(&ends);
    std::thread::sleep(SILENCE);
    site.route_through(2);
    assert_server_reaches_client(&ends);
}

#[test]
#[ignore = "needs root and nftables"]
fn connection_survives_silence_after_a_burst_through_the_new_gateway() {
    let Some(site) = Topology::new() else { return };
    let ends = site.connect();
    let _links = site.replicate(LARGE_TABLE_TIMERS);
    site.route_through(2);
    // The standby must no longer be renewed.
    site.gateways[1].ip("link set peer down");
    (&ends[0]).write_all(b"?").and_then(|()| (&ends[1]).read_exact(&mut [0])).unwrap();
    // More is in flight than the client's window would allow without its scale.
    site.client.ip("route replace blackhole default");
    ends[1].set_nodelay(true).unwrap();
    (0..8).for_each(|_| (&ends[1]).write_all(&[0; 1400]).unwrap());
    site.route_through(2);
    (&ends[0]).read_exact(&mut [0; 8 * 1400]).unwrap();
    assert_server_reaches_client(&ends);
    std::thread::sleep(SILENCE);
    assert_server_reaches_client(&ends);
}

#[test]
#[ignore = "needs root and nftables"]
fn flows_of_udp_ping_esp_and_gre_outlast_their_timeouts_and_a_failover() {
    use rustix::net::{AddressFamily, SocketType, ipproto};
    const ECHO: [u8; 8] = [8, 0, 0xf7, 0xf8, 0, 7, 0, 0];
    const ECHO_REPLY: [u8; 8] = [0, 0, 0xff, 0xf8, 0, 7, 0, 0];
    let Some(site) = Topology::new() else { return };
    let _links = site.replicate(LARGE_TABLE_TIMERS);
    site.server.sysctl("ipv4/icmp_echo_ignore_all", 1);
    site.gateways.iter().for_each(|gateway| {
        gateway.try_sysctl("netfilter/nf_conntrack_gre_timeout", SHORT_TIMEOUT);
    });
    let [near, far] = [&site.client, &site.server].map(|host| {
        let raw =
            |protocol| rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(protocol));
        let sockets = host.enter(|| {
            [ipproto::ICMP, ipproto::ESP, ipproto::GRE]
                .map(|protocol| UdpSocket::from(raw(protocol).unwrap()))
        });
        sockets.into_iter().chain(host.enter(|| UdpSocket::bind("0.0.0.0:500"))).collect::<Vec<_>>()
    });
    // Without an entry, nothing leads from the VIP to the client.
    let answer_all = || {
        for (protocol, (near, far)) in near.iter().zip(&far).enumerate() {
            far.send_to(&ECHO_REPLY, (VIP, 500)).unwrap();
            near.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
            near.recv(&mut [0; 64]).unwrap_or_else(|error| panic!("protocol {protocol}: {error}"));
        }
    };
    for (protocol, (near, far)) in near.iter().zip(&far).enumerate() {
        // A header of GRE begins like the reply.
        near.send_to(
            if protocol == 0 { &ECHO } else { &ECHO_REPLY },
            SocketAddr::from((SERVER, 500)),
        )
        .unwrap();
        far.set_read_timeout(Some(WAIT_LIMIT)).and_then(|()| far.recv(&mut [0; 64])).unwrap();
    }
    let began = Instant::now();
    while began.elapsed() < SILENCE {
        answer_all();
        std::thread::sleep(SECOND / 4);
    }
    site.route_through(2);
    (0..3).for_each(|_| answer_all());
}

#[test]
#[ignore = "needs root and nftables"]
fn check_reports_and_repairs_lost_entries_but_not_those_that_come_and_go() {
    let Some(site) = Topology::new() else { return };
    site.gateways[1].enter(|| ConntrackSocket::open(TIMEOUT)?.add_spacers(100, DAY)).unwrap();
    let open: Vec<_> = (0..300).map(|_| site.connect()).collect();
    let [_active, mut standby] =
        site.replicate(ReplicationIntervals { check: SECOND / 10, ..LARGE_TABLE_TIMERS });
    let is_over = Arc::new(AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                drop(site.connect());
            }
        });
        while standby.is_readable_within(Some(SILENCE)).unwrap() {
            let is_false_alarm = matches!(standby.expect().unwrap().0, FromConntrack::Table(_));
            is_over.fetch_or(is_false_alarm, Relaxed);
        }
        assert!(!is_over.swap(true, Relaxed), "a false alarm");
    });
    let lost: Vec<_> = site.entries(1).into_iter().map(|(tuple, _)| (tuple, None)).collect();
    site.gateways[1].enter(|| ConntrackSocket::open(TIMEOUT)?.apply(&lost)).unwrap();
    await_table(&mut standby, false);
    await_table(&mut standby, true);
    site.route_through(2);
    open.iter().for_each(assert_server_reaches_client);
    let spacers = site.gateways[1].run("cat /proc/thread-self/net/nf_conntrack", "");
    assert_eq!(spacers.lines().filter(|line| line.contains("127.255.255.254")).count(), 100);
}
