//! More clients than the server has connections.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketType, bind, connect, socket, sockopt};

use super::{Service, Site, fs};

const CLIENTS: usize = 300;
/// Less than the 10 s after which the server closes an idle connection in any case.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Sends a request from another address than that of the health check.
fn send_remote_request(service: &Service, request: &str) -> TcpStream {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    sockopt::set_socket_recv_buffer_size(&socket, 4096).unwrap();
    bind(&socket, &SocketAddr::from(([127, 0, 0, 2], 0))).unwrap();
    connect(&socket, &SocketAddr::from(([127, 0, 0, 1], service.port))).unwrap();
    let mut stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(format!("{request} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).unwrap();
    stream
}

fn expect_ok(mut stream: &TcpStream) {
    let mut status = [0; 12];
    stream.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
}

#[test]
fn idle_connections_make_room_for_new_clients() {
    let service = Service::new(None);
    let served = |_| {
        let stream = send_remote_request(&service, "HEAD /kodo");
        expect_ok(&stream);
        stream
    };
    let mut clients: Vec<TcpStream> = (0..CLIENTS).map(served).collect();
    clients[0].read_to_end(&mut Vec::new()).expect("the oldest one was closed");
}

#[test]
fn a_burst_of_clients_is_served_completely() {
    let service = Service::new(None);
    let clients: Vec<TcpStream> =
        (0..CLIENTS).map(|_| send_remote_request(&service, "HEAD /kodo")).collect();
    clients.iter().for_each(expect_ok);
}

#[test]
fn slow_downloads_do_not_block_the_health_check() {
    let site = Site::new("slow");
    fs::File::create(site.path().join("large")).unwrap().set_len(16 << 20).unwrap();
    let service = Service::new(Some(&site.path()));
    let clients: Vec<TcpStream> =
        (0..CLIENTS).map(|_| send_remote_request(&service, "GET /large")).collect();
    expect_ok(&clients[0]);
    assert_eq!(service.get("/kodo").status, 200);
}
