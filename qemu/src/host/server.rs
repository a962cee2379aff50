//! A real server behind a balancer or proxy: a host that serves HTTP and FTP, and answers
//! datagrams.
//!
//! Owns its connections, and what a Linux server is configured with: a default gateway, and VIPs
//! that it accepts, also from a tunnel, without answering ARP for them.

mod ftp;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use smoltcp::iface::SocketHandle;
use smoltcp::socket::tcp::State;
use smoltcp::wire::{
    ArpPacket, EthernetFrame, Icmpv6Message, Icmpv6Packet, IpProtocol, Ipv4Packet, Ipv6Packet,
};

use super::Host;
use crate::network::frames;
use crate::network::mac::{self, EtherType};

/// Connections that may begin at one port between two steps.
const BACKLOG: usize = 8;
/// Further connections are refused.
const CONNECTIONS_MAX: usize = 1024;
/// A longer request or command ends its connection.
const REQUEST_MAX: usize = 8192;
/// A connection ends if its client has been gone for this long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A server that the lab adds to the LAN of its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RealServer {
    /// Its own address.
    pub address: IpAddr,
    /// The VIPs of balancers with direct routing or a tunnel.
    pub vips: BTreeSet<IpAddr>,
    /// Its ports, each with its protocol.
    pub ports: BTreeSet<(u16, Protocol)>,
}

/// What a real server offers at a port. Each answer names the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// Any login, and one file under any name.
    Ftp,
    /// One page at any path.
    Http,
    /// An answer to each datagram.
    Udp,
}

/// The state of one real server.
pub(crate) struct Server {
    /// Its page, file and datagram.
    text: String,
    vips: BTreeSet<IpAddr>,
    listeners: Vec<(u16, Protocol, SocketHandle)>,
    datagrams: Vec<SocketHandle>,
    conns: Vec<Conn>,
}

struct Conn {
    handle: SocketHandle,
    input: Vec<u8>,
    /// `None` for HTTP.
    ftp: Option<ftp::Session>,
}

impl Server {
    /// Opens the ports on a host. Of two protocols for one TCP port, FTP is served.
    pub(crate) fn new(name: &str, config: &RealServer, host: &mut Host) -> Self {
        let mut listeners = Vec::new();
        let mut datagrams = Vec::new();
        for &(port, protocol) in &config.ports {
            match protocol {
                Protocol::Udp => datagrams.extend(host.bind(port)),
                Protocol::Http if config.ports.contains(&(port, Protocol::Ftp)) => {}
                _ => listeners.extend((0..BACKLOG).map(|_| (port, protocol, host.listen(port)))),
            }
        }
        let text = format!("{name} at {}\n", config.address);
        Self { text, vips: config.vips.clone(), listeners, datagrams, conns: Vec::new() }
    }

    /// The frame as the host's stack must see it: without a tunnel's header. `None` for a question
    /// about a VIP.
    pub(crate) fn filter(&self, frame: Vec<u8>) -> Option<Vec<u8>> {
        if asked_for(&frame).is_some_and(|address| self.vips.contains(&address)) {
            return None;
        }
        Some(decapsulated(&frame).unwrap_or(frame))
    }

    /// Accepts connections, and answers all that has arrived.
    pub(crate) fn poll(&mut self, host: &mut Host) {
        for &port in &self.datagrams {
            while let Some((asker, _)) = host.receive_datagram(port) {
                host.send_datagram(port, asker, self.text.as_bytes());
            }
        }
        for (port, protocol, handle) in &mut self.listeners {
            if host.socket(*handle).state() != State::Listen && self.conns.len() < CONNECTIONS_MAX {
                let handle = std::mem::replace(handle, host.listen(*port));
                let socket = host.socket(handle);
                socket.set_timeout(Some(TIMEOUT.into()));
                socket.set_keep_alive(Some((TIMEOUT / 2).into()));
                socket.set_ack_delay(None);
                socket.set_nagle_enabled(false);
                let ftp = (*protocol == Protocol::Ftp).then(ftp::Session::default);
                self.conns.push(Conn { handle, input: Vec::new(), ftp });
            }
        }
        self.conns.retain_mut(|conn| conn.poll(host, &self.text));
    }
}

impl Conn {
    /// False once the connection is gone.
    fn poll(&mut self, host: &mut Host, text: &str) -> bool {
        let socket = host.socket(self.handle);
        // A socket listens again if its handshake was reset.
        if !socket.is_active() {
            host.remove(self.handle);
            self.ftp.iter_mut().for_each(|session| session.close_data(host));
            return false;
        }
        if !socket.may_send() {
            return true;
        }
        self.input.extend(host.read(self.handle));
        match &mut self.ftp {
            Some(session) => session.poll(host, self.handle, &mut self.input, text),
            None if self.input.windows(4).any(|window| window == b"\r\n\r\n") => {
                let body = if self.input.starts_with(b"HEAD ") { "" } else { text };
                let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/plain";
                let length = text.len();
                host.write(
                    self.handle,
                    &format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}"),
                );
                host.socket(self.handle).close();
            }
            None => {}
        }
        let socket = host.socket(self.handle);
        if !socket.may_recv() || self.input.len() > REQUEST_MAX {
            socket.close();
        }
        true
    }
}

/// The address that an ARP packet or a neighbour solicitation is about.
fn asked_for(frame: &[u8]) -> Option<IpAddr> {
    let payload = EthernetFrame::new_checked(frame).ok()?.payload();
    match EtherType::of(frame)? {
        EtherType::ARP => {
            let arp = ArpPacket::new_checked(payload).ok()?;
            <[u8; 4]>::try_from(arp.target_protocol_addr()).ok().map(IpAddr::from)
        }
        EtherType::IPV6 => {
            let ip = Ipv6Packet::new_checked(payload).ok()?;
            let icmp = Icmpv6Packet::new_checked(ip.payload()).ok()?;
            let asks = ip.next_header() == IpProtocol::Icmpv6
                && icmp.msg_type() == Icmpv6Message::NeighborSolicit;
            asks.then(|| icmp.target_addr().into())
        }
        _ => None,
    }
}

/// The frame with the inner packet of IP in IP (RFC 2003, RFC 2473), unless it is a fragment.
fn decapsulated(frame: &[u8]) -> Option<Vec<u8>> {
    const IPV4_IN_IP: u8 = 4;
    const IPV6_IN_IP: u8 = 41;
    let payload = EthernetFrame::new_checked(frame).ok()?.payload();
    let (protocol, inner) = match EtherType::of(frame)? {
        EtherType::IPV4 => {
            let ip = Ipv4Packet::new_checked(payload).ok()?;
            (!ip.more_frags() && ip.frag_offset() == 0)
                .then_some((ip.next_header(), ip.payload()))?
        }
        EtherType::IPV6 => {
            let ip = Ipv6Packet::new_checked(payload).ok()?;
            (ip.next_header(), ip.payload())
        }
        _ => return None,
    };
    let kind = match protocol.into() {
        IPV4_IN_IP => EtherType::IPV4,
        IPV6_IN_IP => EtherType::IPV6,
        _ => return None,
    };
    Some(frames::ethernet(mac::source(frame)?, mac::destination(frame)?, kind, inner))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddrV4};

    use super::*;
    use crate::boot::Cidr;
    use crate::network::fabric::StationPlug;
    use crate::network::mac::Mac;
    use crate::time::LabTime;

    #[test]
    fn hidden_vip_answers_through_a_tunnel_but_not_to_arp() {
        let [own, vip, client] = [21, 33, 50].map(|last| Ipv4Addr::new(10, 1, 0, last));
        let [own_mac, client_mac] = [1, 2].map(|last| Mac([2, 0, 0, 0, 0, last]));
        let addresses = [Cidr { addr: own.into(), prefix: 24 }, Cidr::single_address(vip.into())];
        let mut host = Host::new(own_mac, StationPlug(0), &addresses, 1, LabTime::ZERO);
        let vips = [vip.into()].into();
        let ports = [(53, Protocol::Udp)].into();
        let mut server =
            Server::new("s", &RealServer { address: own.into(), vips, ports }, &mut host);
        let mut answer = |frame| {
            server.filter(frame).into_iter().for_each(|frame| host.receive(frame));
            host.poll(LabTime::ZERO);
            server.poll(&mut host);
            host.poll(LabTime::ZERO);
            host.transmit()
        };
        assert_eq!(answer(frames::arp_request(client_mac, client, vip)), None);
        assert!(answer(frames::arp_request(client_mac, client, own)).is_some());

        let from = SocketAddrV4::new(client, 999);
        let to = SocketAddrV4::new(vip, 53);
        let inner = frames::datagram(from, to, b"?");
        let mut outer = [&inner[..20], &inner].concat();
        let mut header = Ipv4Packet::new_unchecked(&mut outer);
        header.set_total_len(u16::try_from(20 + inner.len()).unwrap());
        header.set_next_header(4.into());
        let reply = answer(frames::ethernet(client_mac, own_mac, EtherType::IPV4, &outer)).unwrap();
        assert_eq!(frames::datagram_in(&reply), Some((to, from, &b"s at 10.1.0.21\n"[..])));
    }
}
