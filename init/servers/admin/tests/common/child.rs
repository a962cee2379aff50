//! An admin process on loopback, with a PID 1 that the tests provide.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kodo_admin::{self as admin, AdminConfig, Token};
use kodo_config::cluster::TokenRole;
use kodo_engine::NodeSet;
use kodo_node::io::{Reply, Request};
use kodo_processes::admin::{FromAdmin, FromNode};
use kodo_processes::channel::DATAGRAM;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{eventually, pair};

pub(crate) const PORT: u16 = 5580;
pub(crate) const VIEWER: &str = "a viewer's token";
pub(crate) const SECRET: &str = "a token of the tests";

/// An admin process on a loopback address of its own.
pub(crate) struct AdminProcess {
    pub(crate) address: SocketAddr,
    /// Requests that PID 1 received.
    pub(crate) asked: mpsc::Receiver<Request>,
}

impl AdminProcess {
    /// PID 1 answers with this function; `None` is silence.
    pub(crate) fn new(
        answer: impl FnMut(&Request) -> Option<Reply> + Send + 'static,
    ) -> AdminProcess {
        AdminProcess::with(move |pid1, asks| serve(&pid1, &asks, answer))
    }

    /// PID 1 runs this function.
    pub(crate) fn with(
        pid1_does: impl FnOnce(UnixDatagram, mpsc::Sender<Request>) + Send + 'static,
    ) -> AdminProcess {
        AdminProcess::with_peers(admin::OtherNodes::default(), pid1_does)
    }

    /// The same, with other nodes.
    pub(crate) fn with_peers(
        others: admin::OtherNodes,
        pid1_does: impl FnOnce(UnixDatagram, mpsc::Sender<Request>) + Send + 'static,
    ) -> AdminProcess {
        AdminProcess::configured(|config| config.others = others, pid1_does)
    }

    /// The same, with any settings.
    pub(crate) fn configured(
        change: impl FnOnce(&mut AdminConfig),
        pid1_does: impl FnOnce(UnixDatagram, mpsc::Sender<Request>) + Send + 'static,
    ) -> AdminProcess {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let next = NEXT.fetch_add(1, Ordering::Relaxed);
        let ip = Ipv4Addr::new(127, high.wrapping_add(next), low, next);
        let token = |name: &str, secret: &str| Token {
            name: name.try_into().unwrap(),
            sha256: Sha256::digest(secret).into(),
            role: if secret == VIEWER { TokenRole::Viewer } else { TokenRole::Operator },
        };
        let mut config = AdminConfig {
            release: "0.2.0+test".to_owned(),
            port: PORT,
            addresses: vec![IpAddr::V4(ip)],
            tokens: vec![
                token("anna", "another token"),
                token("ben", SECRET),
                token("monitor", VIEWER),
            ],
            nodes: vec!["node1".to_owned(), "node2".to_owned()],
            groups: vec!["www".to_owned()],
            node: "node1".to_owned(),
            ..AdminConfig::default()
        };
        change(&mut config);
        let (child, pid1) = pair();
        thread::spawn(move || admin::run(child, config, None));
        let (asks, asked) = mpsc::channel();
        thread::spawn(move || pid1_does(pid1, asks));
        let address = SocketAddr::from((ip, PORT));
        eventually("the child listens", || TcpStream::connect(address).ok());
        AdminProcess { address, asked }
    }

    /// An admin process whose PID 1 answers every request with success.
    pub(crate) fn ok() -> AdminProcess {
        AdminProcess::new(|_| Some(Reply::Ok { nodes: 2, disks: NodeSet::EMPTY }))
    }

    pub(crate) fn call(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        body: &str,
    ) -> (u16, Value) {
        call(self.address, method, path, token, body)
    }

    pub(crate) fn get(&self, path: &str) -> (u16, Value) {
        self.call("GET", path, Some(SECRET), "")
    }

    pub(crate) fn post(&self, path: &str, body: &str) -> (u16, Value) {
        self.call("POST", path, Some(SECRET), body)
    }

    /// The whole answer to raw bytes; empty when the child closed the connection without one.
    pub(crate) fn send_raw(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        // The child may close the connection before it has read everything.
        let _ = stream.write_all(bytes);
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        String::from_utf8_lossy(&answer).into_owned()
    }

    pub(crate) fn assert_request(&self, request: &Request) {
        assert_eq!(&self.asked.recv_timeout(Duration::from_secs(20)).unwrap(), request);
    }

    pub(crate) fn assert_no_request(&self) {
        assert_eq!(self.asked.try_recv(), Err(mpsc::TryRecvError::Empty));
    }
}

pub(crate) fn call(
    address: SocketAddr,
    method: &str,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> (u16, Value) {
    let mut request =
        ureq::http::Request::builder().method(method).uri(format!("http://{address}{path}"));
    if let Some(token) = token {
        request = request.header("Authorization", format!("Bearer {token}"));
    }
    let request = request.body(body.to_owned()).unwrap();
    let agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build();
    let mut response = agent.new_agent().run(request).unwrap();
    let body = response.body_mut().read_json().unwrap();
    (response.status().as_u16(), body)
}

/// PID 1's side, until the child ends.
pub(crate) fn serve(
    pid1: &UnixDatagram,
    asks: &mpsc::Sender<Request>,
    mut answer: impl FnMut(&Request) -> Option<Reply>,
) {
    pid1.set_read_timeout(None).unwrap();
    let mut buffer = vec![0; DATAGRAM];
    while let Ok(length @ 1..) = pid1.recv(&mut buffer) {
        let Ok(FromAdmin::Ask { token, request }) =
            kodo_processes::channel::decode(&buffer[..length])
        else {
            continue;
        };
        if let Some(reply) = answer(&request) {
            let mut buffer = vec![0; DATAGRAM];
            let reply = FromNode::Reply { token, reply: Box::new(reply) };
            let _ = pid1.send(kodo_processes::channel::encode(&reply, &mut buffer).unwrap());
        }
        let _ = asks.send(request);
    }
}
