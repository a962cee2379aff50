//! An FTP download by the lab's client. A loopback port cannot carry FTP's second connection.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use smoltcp::iface::SocketHandle;
use smoltcp::socket::tcp::State;

use super::Lab;
use crate::error::{Error, Result};
use crate::host::Host;
use crate::network::ftp::{host_port, parse_host_port};

/// Timeout of each step.
const TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_SIZES: [usize; 2] = [16_384, 1024];
/// Only so many bytes of a reply or file are kept.
const REPLY_MAX: usize = 4096;

/// Which side opens FTP's data connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FtpMode {
    /// The server, after `PORT`.
    Active,
    /// The client, after `PASV`.
    Passive,
}

/// One session. Dropping it removes its sockets.
struct Download<'a> {
    lab: &'a Lab,
    client: usize,
    sockets: Vec<SocketHandle>,
    dialogue: String,
}

impl Lab {
    /// Downloads `hello.txt` from the cluster's first FTP balancer. Returns the commands and
    /// replies, and the file.
    pub fn ftp(&self, mode: FtpMode) -> Result<String> {
        let none = || Error::Command("no balancer has `protocol = \"ftp\"` on IPv4".to_owned());
        let (client, server) = self.ports.ftp.ok_or_else(none)?;
        let mut session = Download { lab: self, client, sockets: vec![], dialogue: String::new() };
        match session.run(server, mode) {
            Ok(()) => Ok(std::mem::take(&mut session.dialogue)),
            Err(error) => Err(Error::Command(format!("{}FTP failed: {error}", session.dialogue))),
        }
    }
}

impl Download<'_> {
    fn run(&mut self, server: SocketAddr, mode: FtpMode) -> Result<()> {
        let control = self.connect(server)?;
        self.expect_reply(control, "220")?;
        self.command(control, "USER anonymous", "331")?;
        self.command(control, "PASS lab", "230")?;
        let data = match (mode, self.with_host(|host| host.source_address_for(server.ip()))) {
            (FtpMode::Active, Some(IpAddr::V4(own))) => {
                let port = self.with_host(Host::free_port);
                let data = self.with_host(|host| host.listen(port));
                self.sockets.push(data);
                self.command(control, &format!("PORT {}", host_port(own, port)), "200")?;
                data
            }
            _ => {
                let reply = self.command(control, "PASV", "227")?;
                let address = reply.split(['(', ')']).nth(1).and_then(parse_host_port);
                let address = address.filter(|address| address.ip() == server.ip());
                let wrong = || Error::Command(format!("the reply does not name {}", server.ip()));
                self.connect(address.ok_or_else(wrong)?)?
            }
        };
        self.command(control, "RETR hello.txt", "150")?;
        let file = self.read(data, "the file", |_, state| state == State::CloseWait)?;
        self.dialogue += &file;
        self.with_host(|host| host.socket(data).close());
        self.expect_reply(control, "226")?;
        self.command(control, "QUIT", "221").map(drop)
    }

    fn with_host<T>(&self, work: impl FnOnce(&mut Host) -> T) -> T {
        self.lab.core.pump.with(|world| work(world.host(self.client)))
    }

    fn connect(&mut self, to: SocketAddr) -> Result<SocketHandle> {
        let socket = self.with_host(|host| host.connect(to, BUFFER_SIZES, 2 * TIMEOUT));
        self.sockets.extend(socket);
        socket.ok_or_else(|| Error::Command(format!("the client cannot reach {to}")))
    }

    /// Sends a command, and fails unless its reply has this code.
    fn command(&mut self, control: SocketHandle, line: &str, code: &str) -> Result<String> {
        let _ = writeln!(self.dialogue, "> {line}");
        self.with_host(|host| host.write(control, &format!("{line}\r\n")));
        self.expect_reply(control, code)
    }

    /// Reads a reply, and fails unless it has this code.
    fn expect_reply(&mut self, control: SocketHandle, code: &str) -> Result<String> {
        let what = format!("reply {code}");
        let reply = self.read(control, &what, |text, _| text.ends_with(b"\n"))?;
        let _ = writeln!(self.dialogue, "< {}", reply.trim_end());
        reply.starts_with(code).then_some(reply).ok_or(Error::Command(format!("expected {what}")))
    }

    /// Reads until `is_whole` accepts the bytes and the state of the connection.
    fn read(
        &self,
        from: SocketHandle,
        what: &str,
        is_whole: impl Fn(&[u8], State) -> bool,
    ) -> Result<String> {
        let mut bytes = Vec::new();
        let ended = |host: &mut Host, bytes: &mut Vec<u8>| {
            bytes.extend(host.read(from));
            bytes.truncate(REPLY_MAX);
            match host.socket(from).state() {
                state if is_whole(bytes, state) => Some(Ok(())),
                State::Closed => Some(Err(Error::Command(format!("reset instead of {what}")))),
                _ => None,
            }
        };
        self.lab.wait_for(what, TIMEOUT, |_| self.with_host(|host| ended(host, &mut bytes)))??;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for Download<'_> {
    fn drop(&mut self) {
        let now = self.lab.now();
        self.with_host(|host| {
            self.sockets.iter().for_each(|socket| host.socket(*socket).abort());
            host.poll(now);
            self.sockets.iter().for_each(|socket| host.remove(*socket));
        });
    }
}
