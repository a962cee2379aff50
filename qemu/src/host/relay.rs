//! Forwards datagrams and connections from a host on the LAN to a program on the lab's machine.
//!
//! Owns one port of the host, and one local socket for each sender, so that the program's
//! answers reach the right sender. Never blocks. Datagrams are lost when a buffer is full.

use std::io::Result as IoResult;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;

use smoltcp::iface::SocketHandle;
use smoltcp::wire::IpEndpoint;

use super::Host;
use super::forward::Conn;

/// Number of senders with a socket. A new one replaces the one that was silent longest.
const SENDERS: usize = 64;
/// Connections that can begin at the same moment. A further one is refused.
const BACKLOG: usize = 8;
/// The largest datagram. The witness neither sends nor accepts larger ones.
pub(super) const DATAGRAM: usize = 1500;

/// The forwarding of one port to one program.
pub(crate) struct Relay {
    handle: SocketHandle,
    port: u16,
    to: SocketAddr,
    /// The sockets that take the next connections.
    listening: [SocketHandle; BACKLOG],
    pub(crate) conns: Vec<Conn>,
    /// Sorted by the last datagram, newest last.
    pub(crate) senders: Vec<SenderSocket>,
}

/// One sender on the LAN, with its local socket.
pub(crate) struct SenderSocket {
    from: IpEndpoint,
    pub(crate) local: Arc<UdpSocket>,
}

impl Relay {
    /// Opens a port of `host` and forwards it to the program at `to`. `None` if the port is in use.
    pub(crate) fn open(host: &mut Host, port: u16, to: SocketAddr) -> Option<Self> {
        let handle = host.bind(port)?;
        let listening = [(); BACKLOG].map(|()| host.listen(port));
        Some(Self { handle, port, to, listening, conns: Vec::new(), senders: Vec::new() })
    }

    /// Forwards everything that waits, both ways.
    pub(crate) fn poll(&mut self, host: &mut Host) {
        for listening in &mut self.listening {
            if host.socket(*listening).is_listening() {
                continue;
            }
            let handle = std::mem::replace(listening, host.listen(self.port));
            // Loopback answers at once.
            match TcpStream::connect(self.to)
                .and_then(|stream| stream.set_nonblocking(true).map(|()| stream))
            {
                Ok(local) => self.conns.push(Conn::new(local, handle)),
                Err(_) => host.remove(handle),
            }
        }
        self.conns.retain_mut(|conn| conn.copy_both_ways(host));
        while let Some((from, data)) = host.receive_datagram(self.handle) {
            // The datagram is lost if no socket can be made, or if the program is not running.
            if let Ok(sender) = self.socket_for(from.endpoint) {
                let _ = sender.local.send(&data);
            }
        }
        let mut buffer = [0; DATAGRAM];
        for sender in &self.senders {
            // If the program is not running, each lost datagram causes one error here.
            for _ in 0..SENDERS {
                match sender.local.recv(&mut buffer) {
                    Ok(length) => host.send_datagram(self.handle, sender.from, &buffer[..length]),
                    Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {}
                    Err(_) => break,
                }
            }
        }
    }

    /// The local socket of a sender, which is created if needed. The sender becomes the newest.
    fn socket_for(&mut self, from: IpEndpoint) -> IoResult<&SenderSocket> {
        let known = self.senders.iter().position(|sender| sender.from == from);
        let sender = match known {
            Some(known) => self.senders.remove(known),
            None => {
                // The program runs on this machine, so the socket can have the program's IP
                // address.
                let local = UdpSocket::bind((self.to.ip(), 0))?;
                local.set_nonblocking(true)?;
                local.connect(self.to)?;
                let local = Arc::new(local);
                SenderSocket { from, local }
            }
        };
        if self.senders.len() == SENDERS {
            self.senders.remove(0);
        }
        Ok(self.senders.push_mut(sender))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use super::*;
    use crate::boot::Cidr;
    use crate::network::fabric::StationPlug;
    use crate::network::mac::Mac;

    fn host(last: u8) -> Host {
        let at = Cidr { addr: [192, 168, 0, last].into(), prefix: 24 };
        let mac = Mac([2, 0, 0, 0, 0, last]);
        Host::new(mac, StationPlug(0), &[at], 1, Duration::ZERO)
    }

    #[test]
    fn datagrams_are_relayed_both_ways_for_each_sender() {
        let program = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        program.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let mut witness = host(5);
        let mut nodes = [host(18), host(19)];
        let to = program.local_addr().unwrap();
        let mut relay = Relay::open(&mut witness, 5581, to).unwrap();
        assert!(Relay::open(&mut witness, 5581, to).is_none());
        let ports = [0, 1].map(|n| nodes[n].bind(5581).unwrap());
        let at = IpEndpoint::from(SocketAddr::from(([192, 168, 0, 5], 5581)));
        nodes[0].send_datagram(ports[0], at, b"one");
        nodes[1].send_datagram(ports[1], at, b"two");
        let mut now = Duration::ZERO;
        let mut pass = |witness: &mut Host, nodes: &mut [Host]| {
            for _ in 0..8 {
                now += Duration::from_millis(1);
                for node in nodes.iter_mut() {
                    node.poll(now);
                    while let Some(frame) = node.transmit() {
                        witness.receive(frame);
                    }
                }
                witness.poll(now);
                while let Some(frame) = witness.transmit() {
                    nodes.iter_mut().for_each(|node| node.receive(frame.clone()));
                }
            }
        };
        pass(&mut witness, &mut nodes);
        relay.poll(&mut witness);
        for _ in 0..2 {
            let mut buffer = [0; 16];
            let (length, from) = program.recv_from(&mut buffer).unwrap();
            program.send_to(&buffer[..length].repeat(2), from).unwrap();
        }
        relay.poll(&mut witness);
        pass(&mut witness, &mut nodes);
        for (n, expected) in [(0, b"oneone"), (1, b"twotwo")] {
            assert_eq!(nodes[n].receive_datagram(ports[n]).unwrap().1, expected);
            assert_eq!(nodes[n].receive_datagram(ports[n]), None);
        }

        // The same socket still works after a restart of the program.
        drop(program);
        nodes[0].send_datagram(ports[0], at, b"lost");
        pass(&mut witness, &mut nodes);
        relay.poll(&mut witness);
        let program = UdpSocket::bind(to).unwrap();
        nodes[0].send_datagram(ports[0], at, b"heard");
        pass(&mut witness, &mut nodes);
        relay.poll(&mut witness);
        let mut buffer = [0; 16];
        let length = program.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"heard");
    }
}
