//! Loopback ports of the machine that runs the lab, forwarded to addresses on the lab's LAN.
//!
//! Owns the listeners, and copies bytes between a loopback connection and one of the client host.
//! Never blocks: data that one side cannot take yet stays in the buffer.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use smoltcp::iface::SocketHandle;
use smoltcp::socket::tcp::State;

use super::Host;
use crate::error::{Context, Result};
use crate::host::ArpPolicy;
use crate::time::LabTime;

/// Buffer sizes of a forwarded connection.
const BUFFER_SIZES: [usize; 2] = [64 * 1024, 64 * 1024];
/// A connection on the LAN ends if its peer does not acknowledge data for this long.
const TIMEOUT: Duration = Duration::from_secs(5);

/// One loopback port.
pub(crate) struct PortForward {
    pub(crate) listener: Arc<TcpListener>,
    pub(crate) port: u16,
    target: SocketAddr,
    pub(crate) conns: Vec<Conn>,
}

/// One forwarded connection.
pub(crate) struct Conn {
    pub(crate) local: Arc<TcpStream>,
    handle: SocketHandle,
    /// The loopback side has sent its last byte.
    local_done: bool,
    /// The end of the LAN side was passed on.
    remote_done: bool,
    /// The connection is closed, but its last frame is not sent yet.
    over: bool,
    /// Whether there is room for bytes from the loopback side, and whether there are bytes for it.
    pub(crate) wants: (bool, bool),
}

impl PortForward {
    /// Opens a port that leads to `target`. Port 0 means any free port.
    pub(crate) fn open(port: u16, target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).context(format!(
            "cannot listen on 127.0.0.1:{port}; another lab may have it, choose another with --port"
        ))?;
        let what = "cannot set up a listener";
        listener.set_nonblocking(true).context(what)?;
        let port = listener.local_addr().context(what)?.port();
        Ok(Self { listener: Arc::new(listener), port, target, conns: Vec::new() })
    }

    /// Accepts new connections.
    pub(crate) fn accept(&mut self, client: &mut Host) {
        while let Ok((local, _)) = self.listener.accept() {
            // If the setup fails, the connection is closed at once.
            if local.set_nonblocking(true).is_err() {
                continue;
            }
            let _ = local.set_nodelay(true);
            if let Some(handle) = client.connect(self.target, BUFFER_SIZES, TIMEOUT) {
                // A peer that lives may take longer for its answer.
                client.socket(handle).set_keep_alive(Some((TIMEOUT / 2).into()));
                client.share_neighbour(self.target.ip());
                self.conns.push(Conn::new(local, handle));
            }
        }
    }

    /// Copies all data that the buffers allow.
    pub(crate) fn poll(&mut self, now: LabTime, client: &mut Host) {
        let target = self.target.ip();
        self.conns.retain_mut(|conn| {
            if client.socket(conn.handle).state() == State::SynSent {
                client.resolve(now, target, ArpPolicy::IfUnknown);
            }
            conn.copy_both_ways(client)
        });
    }
}

impl Conn {
    pub(super) fn new(local: TcpStream, handle: SocketHandle) -> Self {
        let local = Arc::new(local);
        let wants = (false, false);
        Self { local, handle, local_done: false, remote_done: false, over: false, wants }
    }

    /// Copies data both ways; false once the connection is gone.
    pub(super) fn copy_both_ways(&mut self, client: &mut Host) -> bool {
        if self.over {
            client.remove(self.handle);
            return false;
        }
        let socket = client.socket(self.handle);
        if !self.copy_to_lan(socket) || !self.copy_to_loopback(socket) {
            socket.abort();
            self.over = true;
        }
        let socket = client.socket(self.handle);
        if !socket.is_open() && !socket.can_recv() || (self.local_done && self.remote_done) {
            let _ = self.local.shutdown(Shutdown::Both);
            self.over = true;
        }
        self.wants = (!self.local_done && socket.can_send(), socket.can_recv());
        true
    }

    /// Copies from the loopback side to the LAN; false if the loopback connection failed.
    fn copy_to_lan(&mut self, socket: &mut smoltcp::socket::tcp::Socket<'_>) -> bool {
        while !self.local_done && socket.can_send() {
            let moved = socket.send(|room| match (&*self.local).read(room) {
                Ok(count) => (count, Ok(count)),
                Err(error) => (0, Err(error)),
            });
            match moved {
                Ok(Ok(0)) => {
                    self.local_done = true;
                    socket.close();
                }
                Ok(Ok(_)) => {}
                Ok(Err(error)) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(Err(error)) if error.kind() == ErrorKind::Interrupted => {}
                Ok(Err(_)) | Err(_) => return false,
            }
        }
        true
    }

    /// Copies from the LAN to the loopback side; false if the loopback connection failed.
    fn copy_to_loopback(&mut self, socket: &mut smoltcp::socket::tcp::Socket<'_>) -> bool {
        while socket.can_recv() {
            let moved = socket.recv(|bytes| match (&*self.local).write(bytes) {
                Ok(count) => (count, Ok(())),
                Err(error) => (0, Err(error)),
            });
            match moved {
                Ok(Ok(())) => {}
                Ok(Err(error)) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(Err(error)) if error.kind() == ErrorKind::Interrupted => {}
                Ok(Err(_)) | Err(_) => return false,
            }
        }
        let is_connecting = matches!(socket.state(), State::SynSent | State::SynReceived);
        if !is_connecting && !socket.may_recv() && !self.remote_done {
            self.remote_done = true;
            let _ = self.local.shutdown(Shutdown::Write);
            socket.close();
        }
        true
    }
}
