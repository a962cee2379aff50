//! The servers on their real ports, with curl as the client.
//!
//! Each test runs again in a network namespace of its own. There 127.0.1.0/24 is the served LAN,
//! and 127.0.2.0/24 a second network of the same host.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::net::UdpSocket;
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use dhcproto::v4::{Architecture, DhcpOption, Message, MessageType};
use dhcproto::{Decodable as _, Decoder, Encodable as _};
use kodo_boot_server::BootServer;
use tempfile::TempDir;

const INSIDE: &str = "KODO_TEST_IN_NAMESPACE";
const SERVER: &str = "127.0.1.5";
const CLIENT: &str = "127.0.1.77";
/// Only a broken test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Server {
    log: Receiver<String>,
    content: Vec<u8>,
    _directory: TempDir,
}

impl Server {
    /// Starts the server inside the namespace. Outside, runs the calling test in one.
    fn start() -> Option<Server> {
        if std::env::var_os(INSIDE).is_none() {
            if kodo_tests_support::skip::require_root() {
                run_in_namespace();
            }
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        // More than 65536 blocks of 8 bytes, and a whole number of blocks of every size used.
        let content: Vec<u8> = (0..140_288_u32).flat_map(u32::to_be_bytes).collect();
        std::fs::create_dir(directory.path().join("network")).unwrap();
        std::fs::write(directory.path().join("network/initrd"), &content).unwrap();
        std::fs::write(directory.path().join("outside"), "not served").unwrap();
        let config = BootServer {
            only_range: false,
            directory: directory.path().join("network"),
            address: SERVER.parse().unwrap(),
            length: 24,
            range: Some(([127, 0, 1, 200].into(), [127, 0, 1, 210].into())),
            first: Vec::new(),
            port: Some(80),
            names: [("02:00:00:00:00:01".to_owned(), "node1".to_owned())].into(),
            anonymous: Vec::new(),
            any_machine: false,
            networks: Vec::new(),
            enrolled: false,
        };
        let (lines, log) = mpsc::channel();
        std::thread::spawn(move || {
            let why = kodo_boot_server::run(config, |line| drop(lines.send(line)));
            panic!("{why}");
        });
        let server = Server { log, content, _directory: directory };
        server.wait_for_log("assigning addresses");
        Some(server)
    }

    /// Waits for a line with this text.
    fn wait_for_log(&self, text: &str) {
        while !self.log.recv_timeout(TIMEOUT).expect(text).contains(text) {}
    }
}

fn run_in_namespace() {
    if !Command::new("unshare").args(["--net", "true"]).status().unwrap().success() {
        return kodo_tests_support::skip::skip("cannot create a network namespace");
    }
    let output = Command::new("unshare")
        .args(["--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"])
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", std::thread::current().name().unwrap()])
        .env(INSIDE, "")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

/// Fetches a URL from a source address.
fn curl(source: &str, url: &str, options: &[&str]) -> Option<Vec<u8>> {
    let mut curl = Command::new("curl");
    curl.args(["--disable", "--silent", "--fail", "--noproxy", "*", "--path-as-is"]);
    let output = curl.args(["--interface", source, url]).args(options).output().unwrap();
    output.status.success().then_some(output.stdout)
}

fn socket(address: &str, port: u16) -> UdpSocket {
    let socket =
        rustix::net::socket(rustix::net::AddressFamily::INET, rustix::net::SocketType::DGRAM, None);
    let socket = UdpSocket::from(socket.unwrap());
    rustix::net::sockopt::set_socket_reuseaddr(&socket, true).unwrap();
    rustix::net::bind(&socket, &std::net::SocketAddr::new(address.parse().unwrap(), port)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

fn receive(socket: &UdpSocket) -> (Vec<u8>, std::net::SocketAddr) {
    let mut buffer = [0; 2000];
    let (length, from) = socket.recv_from(&mut buffer).unwrap();
    (buffer[..length].to_vec(), from)
}

#[test]
#[ignore = "needs root"]
fn curl_fetches_files_by_tftp() {
    let Some(server) = Server::start() else { return };
    let url = format!("tftp://{SERVER}/initrd");
    for options in
        [&["--tftp-no-options"][..], &["--tftp-blksize", "1024"], &["--tftp-blksize", "8"]]
    {
        assert!(curl(CLIENT, &url, options).unwrap() == server.content, "{options:?}");
        server.wait_for_log("fetched initrd by TFTP (561152 bytes)");
    }
    assert!(curl(CLIENT, &format!("{url}%ff"), &[]).unwrap() == server.content);
    for name in ["missing", "../outside"] {
        assert_eq!(curl(CLIENT, &format!("tftp://{SERVER}/{name}"), &[]), None);
        server.wait_for_log(&format!("did not get {name}: there is no such file"));
    }
}

#[test]
#[ignore = "needs root"]
fn a_size_probe_is_followed_by_a_windowed_transfer_from_the_same_port() {
    let Some(server) = Server::start() else { return };
    let client = socket(CLIENT, 0);
    // TFTP opcodes: 1 is a read request, 3 data, 4 an ACK, 5 an error, and 6 an option ACK.
    client.send_to(b"\0\x01initrd\0octet\0tsize\x000\0", (SERVER, 69)).unwrap();
    let (options, probe) = receive(&client);
    assert_eq!(options, b"\0\x06tsize\x00561152\0");
    client.send_to(b"\0\x05\0\x08enough\0", probe).unwrap();

    // Sent only once: a server that ignores it fails the test.
    client.send_to(b"\0\x01/initrd\0octet\0windowsize\x004\0", (SERVER, 69)).unwrap();
    let next = || std::iter::repeat_with(|| receive(&client)).find(|(_, from)| *from != probe);
    let (options, port) = next().unwrap();
    assert_eq!(options, b"\0\x06windowsize\x004\0");
    let acknowledge = |block: u16| client.send_to(&[[0, 4], block.to_be_bytes()].concat(), port);
    acknowledge(0).unwrap();
    let mut content = Vec::<u8>::new();
    let mut expected = 1_u16;
    let mut lose = Some(7);
    loop {
        let (packet, _) = next().unwrap();
        if packet[..4] != [[0, 3], expected.to_be_bytes()].concat() {
            continue;
        }
        if lose.take_if(|block| *block == expected).is_some() {
            acknowledge(expected - 1).unwrap();
            continue;
        }
        content.extend(&packet[4..]);
        let is_last = packet.len() < 516;
        // After the lost block, windows end at 10, 14 and so on.
        if is_last || expected == 4 || (expected > 6 && expected % 4 == 2) {
            acknowledge(expected).unwrap();
        }
        if is_last {
            break;
        }
        expected += 1;
    }
    assert!(content == server.content);
    server.wait_for_log("fetched /initrd by TFTP");
}

#[test]
#[ignore = "needs root"]
fn a_second_network_of_the_host_gets_no_files() {
    let Some(server) = Server::start() else { return };
    let url = format!("http://{SERVER}/initrd");
    assert!(curl(CLIENT, &url, &[]).unwrap() == server.content);
    assert_eq!(curl("127.0.2.77", "http://127.0.2.5/initrd", &[]), None);
    assert_eq!(curl("127.0.2.77", &url, &[]), None);
    server.wait_for_log("HTTP: refused 127.0.2.77");
    socket("127.0.2.77", 0).send_to(b"\0\x01initrd\0octet\0", (SERVER, 69)).unwrap();
    server.wait_for_log("TFTP: refused 127.0.2.77");
}

#[test]
#[ignore = "needs root"]
fn a_relay_is_answered() {
    let Some(_server) = Server::start() else { return };
    let relay = socket("127.0.1.1", 67);
    let mut discover = Message::default();
    discover.set_chaddr(&[2, 0, 0, 0, 0, 1]).set_giaddr([127, 0, 1, 1]);
    let options = discover.opts_mut();
    options.insert(DhcpOption::MessageType(MessageType::Discover));
    options.insert(DhcpOption::ClassIdentifier(b"PXEClient".into()));
    options.insert(DhcpOption::ClientSystemArchitecture(Architecture::X64));
    relay.send_to(&discover.to_vec().unwrap(), (SERVER, 67)).unwrap();
    let offer = Message::decode(&mut Decoder::new(&receive(&relay).0)).unwrap();
    assert_eq!((offer.xid(), offer.yiaddr()), (discover.xid(), [127, 0, 1, 200].into()));
}
