//! Load from a [Linux host](crate::hosts): new connections at a fixed rate, crowds of connections
//! that stay open, and floods of single packets.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, ipproto};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::hosts::Host;
use crate::traffic::LoopThread;

/// A client of [`RequestLoad`] gives up after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which load is produced.
const STEP: Duration = Duration::from_millis(5);

/// Begins a connection without waiting for it. A `window` keeps the server from sending far ahead.
fn start_connect(to: SocketAddr, window: Option<usize>) -> TcpStream {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, flags, None);
    let socket = socket.expect("a socket");
    window
        .inspect(|bytes| sockopt::set_socket_recv_buffer_size(&socket, *bytes).expect("a buffer"));
    // An error shows when the connection is used.
    let _ = rustix::net::connect(&socket, &to);
    socket.into()
}

fn allow_many_sockets() {
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).expect("a soft limit");
}

/// How many events of a rate are due since a start.
fn events_due(start: Instant, per_second: u32) -> u64 {
    u64::try_from(start.elapsed().as_millis()).expect("a short test") * u64::from(per_second) / 1000
}

/// Requests for `/`, each on a new connection, at a rate that does not depend on the answers.
#[derive(Debug)]
pub struct RequestLoad {
    results: Arc<Mutex<Vec<(Instant, bool)>>>,
    _running: LoopThread,
}

struct Request {
    stream: TcpStream,
    began: Instant,
    /// `None` until the request was sent.
    answer: Option<Vec<u8>>,
}

impl Request {
    /// Goes on as far as the socket allows. At the end, returns whether the status was 200.
    fn advance(&mut self) -> Option<bool> {
        let result = match &mut self.answer {
            None => self
                .stream
                .write(b"GET / HTTP/1.1\r\nHost: lab.test\r\nConnection: close\r\n\r\n")
                .map(|_| None),
            Some(answer) => {
                self.stream.read_to_end(answer).map(|_| Some(answer.starts_with(b"HTTP/1.1 200")))
            }
        };
        match result {
            Ok(None) => {
                self.answer = Some(Vec::new());
                None
            }
            Ok(end) => end,
            Err(error) => (error.kind() != ErrorKind::WouldBlock).then_some(false),
        }
    }
}

impl RequestLoad {
    /// Starts the requests. They end when this is dropped.
    pub fn start(client: &Host, to: SocketAddr, per_second: u32) -> RequestLoad {
        allow_many_sockets();
        client.sysctl("ipv4/ip_local_port_range", "1024 65535");
        let results = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&results);
        let start = Instant::now();
        let mut open = VecDeque::<Request>::new();
        let mut begun = 0;
        let step = move || {
            // Opens the connections that are due.
            let now = events_due(start, per_second);
            for _ in std::mem::replace(&mut begun, now)..now {
                let stream = start_connect(to, None);
                let began = Instant::now();
                open.push_back(Request { stream, began, answer: None });
            }
            // Polls all open connections without waiting.
            let wanted = |request: &Request| match request.answer {
                None => PollFlags::OUT,
                Some(_) => PollFlags::IN,
            };
            let mut all: Vec<_> = open
                .iter()
                .map(|connection| PollFd::new(&connection.stream, wanted(connection)))
                .collect();
            let _ = poll(&mut all, Some(&Timespec::default()));
            let ready: Vec<bool> = all.iter().map(|polled| !polled.revents().is_empty()).collect();
            let mut ready = ready.into_iter();
            let mut results = shared.lock().expect("no panic");
            // Records and removes the requests that have ended or timed out.
            open.retain_mut(|request| {
                let end = ready.next().filter(|is_ready| *is_ready).and_then(|_| request.advance());
                let end = end.or((request.began.elapsed() >= REQUEST_TIMEOUT).then_some(false));
                results.extend(end.map(|good| (Instant::now(), good)));
                end.is_none()
            });
            drop(results);
            sleep(STEP);
        };
        RequestLoad { results, _running: LoopThread::on(client, step) }
    }

    /// The numbers of good and of failed requests that ended since then.
    pub fn counts(&self, since: Instant) -> (usize, usize) {
        let results = self.results.lock().expect("no panic");
        let recent = results.iter().filter(|(at, _)| *at >= since);
        let good = recent.clone().filter(|(_, good)| *good).count();
        (good, recent.count() - good)
    }

    /// The longest time without a good answer since then.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let results = self.results.lock().expect("no panic");
        let good = results.iter().filter(|(at, good)| *at >= since && *good).map(|(at, _)| *at);
        let times: Vec<Instant> = [since].into_iter().chain(good).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}

/// Clients that connect, and then stay.
#[derive(Debug)]
pub struct SlowClients {
    _running: LoopThread,
}

impl SlowClients {
    /// Opens connections at 100 a second. Each sends the request, which may be incomplete, and
    /// reads half a kilobyte a second. One that the server closes is replaced.
    pub fn start(
        client: &Host,
        to: SocketAddr,
        count: usize,
        request: &'static [u8],
    ) -> SlowClients {
        allow_many_sockets();
        // A client is its stream, whether it has sent the request, and its next turn.
        let new = move || (start_connect(to, Some(4096)), false, Instant::now() + 4 * STEP);
        let mut open = Vec::new();
        let step = move || {
            open.extend((open.len() < count).then(new));
            let now = Instant::now();
            for client in open.iter_mut().filter(|(.., due)| now >= *due) {
                let (stream, sent, due) = client;
                *sent = *sent || stream.write(request).is_ok();
                *due = now + Duration::from_millis(if *sent { 8000 } else { 100 });
                match stream.read(&mut [0; 4096]) {
                    Ok(1..) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Ok(0) | Err(_) => *client = new(),
                }
            }
            sleep(STEP);
            sleep(STEP);
        };
        SlowClients { _running: LoopThread::on(client, step) }
    }
}

/// Saturates the processor of the node that has an address, until the result is dropped: so many
/// pings are under way that it always has one to answer, and so few that none is lost.
pub fn saturate(client: &Host, to: Ipv4Addr) -> LoopThread {
    saturate_with(client, to, 128)
}

/// Like [`saturate`], with this many pings under way. A faster host needs more of them.
pub fn saturate_with(client: &Host, to: Ipv4Addr, under_way: usize) -> LoopThread {
    let pings = Pinger::new(client, to);
    sockopt::set_socket_recv_buffer_size_force(&pings.socket, under_way << 11).expect("a buffer");
    let mut missing = under_way;
    let step = move || {
        (0..missing).for_each(|_| pings.send());
        missing = if pings.await_reply() { 1 } else { under_way };
    };
    LoopThread::on(client, step)
}

/// Echo requests to one address.
#[derive(Debug)]
pub struct Pinger {
    socket: OwnedFd,
    to: SocketAddrV4,
}

impl Pinger {
    /// A source of requests on a host.
    pub fn new(client: &Host, to: Ipv4Addr) -> Pinger {
        let raw = || rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::ICMP));
        let socket = client.enter(raw).expect("a raw socket");
        let to = SocketAddrV4::new(to, 0);
        sockopt::set_socket_timeout(&socket, Timeout::Recv, Some(REQUEST_TIMEOUT))
            .expect("a timeout");
        Pinger { socket, to }
    }

    fn send(&self) {
        // ICMP type 8 is an echo request.
        let ping = [&[8, 0][..], &checksum(&[8, 0]), &[0; 4]].concat();
        let _ = rustix::net::sendto(&self.socket, &ping, SendFlags::empty(), &self.to);
    }

    /// Whether a reply arrives in time.
    fn await_reply(&self) -> bool {
        /// The position of the ICMP type, which is zero in a reply.
        const TYPE: usize = 20;
        let mut packet = [0; 64];
        while rustix::net::recv(&self.socket, &mut packet, RecvFlags::empty()).is_ok() {
            if packet[TYPE] == 0 {
                return true;
            }
        }
        false
    }
}

/// A single packet that belongs to no connection.
#[derive(Clone, Copy, Debug)]
pub enum StrayPacket {
    /// An empty datagram.
    Udp,
    /// A TCP segment with only the flag ACK.
    Ack,
    /// A packet of an unassigned IP protocol. Its number takes the place of the port.
    Unknown,
}

/// Sends packets, each from another address and port of 172.16.0.0/16.
#[derive(Debug)]
pub struct Flood {
    socket: OwnedFd,
    to: SocketAddrV4,
    packet: StrayPacket,
    sent: u32,
}

impl Flood {
    /// A source of packets on a host.
    pub fn new(client: &Host, to: SocketAddrV4, packet: StrayPacket) -> Flood {
        let raw = || rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW));
        Flood { socket: client.enter(raw).expect("a raw socket"), to, packet, sent: 0 }
    }

    /// Sends so many packets at a rate.
    pub fn send(&mut self, count: u32, per_second: u32) {
        let start = Instant::now();
        let first = self.sent;
        while self.sent - first < count {
            sleep(STEP);
            while u64::from(self.sent - first) < events_due(start, per_second).min(count.into()) {
                self.send_one();
            }
        }
    }

    /// Sends so many packets as fast as the node that answers `pace` takes them, on a host of any
    /// speed.
    pub fn fill(&mut self, count: u32, pace: &Pinger) {
        const BURST: u32 = 100;
        for _ in 0..count.div_ceil(BURST) {
            (0..BURST).for_each(|_| self.send_one());
            pace.send();
            pace.await_reply();
        }
    }

    fn send_one(&mut self) {
        let packet = self.next_packet();
        // A full queue loses the packet.
        let _ = rustix::net::sendto(&self.socket, &packet, SendFlags::empty(), &self.to);
    }

    /// Builds the next packet, from another source address and port.
    fn next_packet(&mut self) -> Vec<u8> {
        self.sent += 1;
        let [_, port, high, low] = self.sent.to_be_bytes();
        let addresses =
            [Ipv4Addr::new(172, 16, high, low).octets(), self.to.ip().octets()].concat();
        let ports = [[64, port], self.to.port().to_be_bytes()].concat();
        // The IP protocol: 17 is UDP, 6 is TCP, and 240 to 251 are unassigned.
        let (protocol, segment) = match self.packet {
            StrayPacket::Udp => (17, [&ports[..], &[0, 8, 0, 0]].concat()),
            StrayPacket::Unknown => (240 + port % 12, vec![0; 8]),
            StrayPacket::Ack => {
                // Sequence and acknowledgement number 1, no options, the flag ACK, a window.
                let head = [&ports[..], &[0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x10, 1, 0]].concat();
                let sum = checksum(&[&addresses[..], &[0, 6, 0, 20], &head].concat());
                (6, [&head[..], &sum, &[0, 0]].concat())
            }
        };
        // The kernel fills in length and checksum.
        [&[0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0][..], &addresses, &segment].concat()
    }
}

/// RFC 1071, for an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let add = |sum: u16, word: &[u8]| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([word[0], word[1]]));
        sum + u16::from(carry)
    };
    (!bytes.chunks(2).fold(0, add)).to_be_bytes()
}
