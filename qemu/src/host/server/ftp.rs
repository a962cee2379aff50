//! The FTP service of a real server (RFC 959, RFC 2428): any login, and one file under any name.
//!
//! Owns one control connection's state and its data connection, active or passive.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use smoltcp::iface::SocketHandle;
use smoltcp::socket::tcp::State;

use crate::host::Host;
use crate::network::ftp::{host_port, parse_extended, parse_host_port};

/// A data connection fails if its peer is silent for this long.
const TIMEOUT: Duration = Duration::from_secs(10);
const LISTING: &str = "hello.txt\r\n";

#[derive(Default)]
pub(super) struct Session {
    greeted: bool,
    /// The client's address for an active transfer.
    target: Option<SocketAddr>,
    data: Option<SocketHandle>,
    transfer: Transfer,
}

#[derive(Default)]
enum Transfer {
    #[default]
    None,
    /// This text waits for the data connection.
    Due(String),
    Sent,
}

impl Session {
    /// Answers the complete lines of the input, and advances the transfer.
    pub(super) fn poll(
        &mut self,
        host: &mut Host,
        control: SocketHandle,
        input: &mut Vec<u8>,
        file: &str,
    ) {
        let Some(own) = host.socket(control).local_endpoint() else { return };
        let own = SocketAddr::new(own.addr.into(), own.port);
        if !std::mem::replace(&mut self.greeted, true) {
            host.write(control, &format!("220 {}\r\n", file.trim_end()));
        }
        while let Some(end) = input.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = input.drain(..=end).collect();
            let reply = self.reply(host, own, String::from_utf8_lossy(&line).trim_end(), file);
            host.write(control, &format!("{reply}\r\n"));
            if reply.starts_with("221") {
                host.socket(control).close();
            }
        }
        if let Some(reply) = self.advance(host) {
            host.write(control, &format!("{reply}\r\n"));
            self.close_data(host);
        }
    }

    pub(super) fn close_data(&mut self, host: &mut Host) {
        self.data.take().into_iter().for_each(|data| host.remove(data));
        self.target = None;
        self.transfer = Transfer::None;
    }

    /// Executes one command, and returns its reply.
    fn reply(&mut self, host: &mut Host, own: SocketAddr, line: &str, file: &str) -> String {
        let (verb, argument) = line.split_once(' ').unwrap_or((line, ""));
        let reply = match (&*verb.to_ascii_uppercase(), own.ip()) {
            ("USER", _) => "331 Any password will do",
            ("PASS", _) => "230 Logged in",
            ("PWD", _) => "257 \"/\"",
            ("TYPE" | "NOOP", _) => "200 Done",
            ("QUIT", _) => "221 Goodbye",
            ("PASV", IpAddr::V4(ip)) => {
                return format!("227 Entering Passive Mode ({})", host_port(ip, self.listen(host)));
            }
            ("EPSV", _) => {
                return format!("229 Entering Extended Passive Mode (|||{}|)", self.listen(host));
            }
            ("PORT" | "EPRT", _) => {
                self.close_data(host);
                self.target = parse_host_port(argument).or_else(|| parse_extended(argument));
                self.target.map_or("501 Not an address", |_| "200 Done")
            }
            ("RETR", _) => self.begin_transfer(host, own, file),
            ("LIST" | "NLST", _) => self.begin_transfer(host, own, LISTING),
            _ => "502 Not implemented",
        };
        reply.to_owned()
    }

    /// Listens for a passive data connection, and returns its port.
    fn listen(&mut self, host: &mut Host) -> u16 {
        self.close_data(host);
        let port = host.free_port();
        self.data = Some(host.listen(port));
        port
    }

    /// Queues `text` for the data connection, which it opens in active mode. Returns the reply.
    fn begin_transfer(&mut self, host: &mut Host, own: SocketAddr, text: &str) -> &'static str {
        if let Some(target) = self.target.take() {
            // A balancer expects the port below that of the control connection.
            let from = SocketAddr::new(own.ip(), own.port() - 1);
            self.data = host.connect_from(from.into(), target, [1024; 2], TIMEOUT);
        }
        if self.data.is_none() {
            return "425 Use PORT or PASV first";
        }
        self.transfer = Transfer::Due(text.to_owned());
        "150 Opening the data connection"
    }

    /// Returns the last reply of a transfer that has ended.
    fn advance(&mut self, host: &mut Host) -> Option<&'static str> {
        let data = self.data?;
        match (&self.transfer, host.socket(data).state()) {
            (Transfer::Due(text), State::Established | State::CloseWait) => {
                host.write(data, text);
                host.socket(data).close();
                self.transfer = Transfer::Sent;
                None
            }
            (Transfer::Due(_), State::Closed) => Some("425 No data connection"),
            (Transfer::Sent, State::TimeWait | State::Closed) => Some("226 Transfer complete"),
            _ => None,
        }
    }
}
