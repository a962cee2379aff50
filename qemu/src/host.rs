//! Hosts on the lab's networks: gateways, clients, observers, and hosts outside the cluster.
//!
//! Each host owns a TCP/IP stack (smoltcp), which answers ARP, neighbour discovery and pings. Its
//! neighbour cache works like that of a real host: an announcement replaces an entry at once, and
//! an address that stopped answering is resolved again. Sans-I/O: uses no socket of the machine
//! that runs the lab.

pub(crate) mod census;
mod device;
mod dhcp;
pub(crate) mod forward;
pub(crate) mod probe;
pub(crate) mod relay;
pub(crate) mod router;
pub(crate) mod server;
pub(crate) mod transit;

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use smoltcp::iface::{Config, Interface, SocketHandle, SocketSet};
use smoltcp::socket::{Socket, tcp, udp};
use smoltcp::time::Instant;
use smoltcp::wire::{EthernetAddress, IpCidr, IpListenEndpoint};

use crate::boot::Cidr;
use crate::network::fabric::StationPlug;
use crate::network::frames;
use crate::network::mac::{EtherType, Mac};
use crate::network::sighting::{ClaimKind, claimed_address, probed_address};
use crate::time::LabTime;
use device::Queues;

/// Interval between two requests for an unknown neighbour.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(250);
/// Datagrams that a UDP port buffers in each direction.
const DATAGRAMS: usize = 32;
/// First local port of connections. The numbers wrap around.
const FIRST_PORT: u16 = 20_000;

/// A host on the LAN.
pub(crate) struct Host {
    pub(crate) mac: Mac,
    pub(crate) plug: StationPlug,
    device: Queues,
    iface: Interface,
    sockets: SocketSet<'static>,
    next_port: u16,
    /// The neighbour cache.
    neighbours: HashMap<IpAddr, Mac>,
    /// When each address was last asked for.
    last_requested: HashMap<IpAddr, LabTime>,
    /// The addresses that this host has connected to, or received packets from.
    peers: HashSet<IpAddr>,
    /// Something changed since the last poll of the stack.
    stale: bool,
}

/// When a host asks for a MAC address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArpPolicy {
    /// Also for a known neighbour, which has stopped answering.
    Again,
    IfUnknown,
}

impl Host {
    /// Connects a host with these addresses (at most eight) to a plug.
    pub(crate) fn new(
        mac: Mac,
        plug: StationPlug,
        addresses: &[Cidr],
        seed: u64,
        now: LabTime,
    ) -> Self {
        let mut device = Queues::default();
        let mut config = Config::new(EthernetAddress(mac.0).into());
        config.random_seed = seed;
        let mut iface = Interface::new(config, &mut device, instant(now));
        iface.update_ip_addrs(|list| {
            for Cidr { addr, prefix } in addresses {
                // The host does not answer for a ninth address.
                let _ = list.push(IpCidr::new((*addr).into(), *prefix));
            }
        });
        Self {
            mac,
            plug,
            device,
            iface,
            sockets: SocketSet::new(Vec::new()),
            next_port: FIRST_PORT,
            neighbours: HashMap::new(),
            last_requested: HashMap::new(),
            peers: HashSet::new(),
            stale: true,
        }
    }

    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.iface.has_ip_addr(address)
    }

    /// The host's address in the network of `other`, or else its first of that family.
    pub(crate) fn source_address_for(&self, other: IpAddr) -> Option<IpAddr> {
        let own = self.iface.ip_addrs().iter();
        let own = own.filter(|cidr| IpAddr::from(cidr.address()).is_ipv4() == other.is_ipv4());
        own.min_by_key(|cidr| !cidr.contains_addr(&other.into())).map(|cidr| cidr.address().into())
    }

    /// Sets the default gateway for its address family.
    pub(crate) fn route_via(&mut self, gateway: IpAddr) {
        self.peers.insert(gateway);
        // The table has room for one route of each family.
        let _ = match gateway {
            IpAddr::V4(ip) => self.iface.routes_mut().add_default_ipv4_route(ip),
            IpAddr::V6(ip) => self.iface.routes_mut().add_default_ipv6_route(ip),
        };
    }

    /// Handles a frame from the LAN.
    pub(crate) fn receive(&mut self, frame: Vec<u8>) {
        self.stale = true;
        // smoltcp does not answer a probe, because it has no sender address. Real hosts defend
        // their addresses.
        if let Some((ip, asker)) = probed_address(&frame) {
            if self.iface.has_ip_addr(ip) {
                self.send_raw(match ip {
                    IpAddr::V4(ip) => frames::arp_reply(self.mac, ip, asker, Ipv4Addr::UNSPECIFIED),
                    IpAddr::V6(ip) => frames::advertisement(self.mac, ip, None),
                });
            }
            return;
        }
        let Some((ip, kind, mac)) = claimed_address(&frame) else {
            self.device.incoming.push_back(frame);
            return;
        };
        let is_new = kind != ClaimKind::Ip && self.neighbours.insert(ip, mac).is_none();
        if kind == ClaimKind::Ip {
            self.peers.insert(ip);
        }
        if kind != ClaimKind::Announcement {
            self.device.incoming.push_back(frame);
        }
        // A long list of addresses must not push the neighbours in use out of smoltcp's small
        // cache.
        if (is_new || kind == ClaimKind::Announcement) && self.peers.contains(&ip) {
            self.share_neighbour(ip);
        }
    }

    /// Gives smoltcp a known neighbour. It learns only from answers to itself, and asks only once a
    /// second for all addresses together, so a VIP without an owner can take each turn.
    pub(crate) fn share_neighbour(&mut self, ip: IpAddr) {
        let Some(&mac) = self.neighbours.get(&ip) else { return };
        let answer = match (ip, self.source_address_for(ip)) {
            (IpAddr::V4(ip), Some(IpAddr::V4(own))) => {
                Some(frames::arp_reply(mac, ip, self.mac, own))
            }
            (IpAddr::V6(ip), Some(IpAddr::V6(own))) => {
                Some(frames::advertisement(mac, ip, Some((self.mac, own))))
            }
            _ => None,
        };
        self.device.incoming.extend(answer);
        self.stale = true;
    }

    /// Runs the stack if it has something to do.
    pub(crate) fn poll(&mut self, now: LabTime) {
        let at = instant(now);
        let due = self.iface.poll_at(at, &self.sockets);
        if std::mem::take(&mut self.stale) || due.is_some_and(|due| due <= at) {
            self.iface.poll(at, &mut self.device, &mut self.sockets);
        }
    }

    /// The next frame for the LAN.
    pub(crate) fn transmit(&mut self) -> Option<Vec<u8>> {
        self.device.outgoing.pop_front()
    }

    /// Sends a frame as it is.
    pub(crate) fn send_raw(&mut self, frame: Vec<u8>) {
        self.device.outgoing.push_back(frame);
    }

    /// When [`Host::poll`] must run next.
    pub(crate) fn deadline(&mut self, now: LabTime) -> Option<LabTime> {
        if self.stale {
            return Some(now);
        }
        let at = self.iface.poll_at(instant(now), &self.sockets)?;
        let micros = u64::try_from(at.total_micros()).unwrap_or(0);
        Some(Duration::from_micros(micros))
    }

    /// Asks the LAN who has an address, at most every [`RESOLVE_INTERVAL`].
    pub(crate) fn resolve(&mut self, now: LabTime, ip: IpAddr, when: ArpPolicy) {
        if self.neighbours.contains_key(&ip) && when == ArpPolicy::IfUnknown {
            return;
        }
        let last = self.last_requested.get(&ip);
        if last.is_none_or(|last| now.saturating_sub(*last) >= RESOLVE_INTERVAL) {
            self.last_requested.insert(ip, now);
            self.request_mac(ip);
        }
    }

    /// Sends a packet to a neighbour. If its MAC address is unknown, asks for that instead.
    pub(crate) fn send_via(&mut self, now: LabTime, hop: IpAddr, kind: EtherType, packet: &[u8]) {
        match self.neighbours.get(&hop) {
            Some(&mac) => self.send_raw(frames::ethernet(self.mac, mac, kind, packet)),
            None => self.resolve(now, hop, ArpPolicy::IfUnknown),
        }
    }

    /// Asks the LAN who has an address, if the host has an address of that family.
    pub(crate) fn request_mac(&mut self, ip: IpAddr) {
        self.send_raw(match (ip, self.source_address_for(ip)) {
            (IpAddr::V4(ip), Some(IpAddr::V4(own))) => frames::arp_request(self.mac, own, ip),
            (IpAddr::V6(ip), Some(IpAddr::V6(own))) => frames::solicitation(self.mac, own, ip),
            _ => return,
        });
    }

    /// Opens a connection; `None` if the host has no address of that family. `buffer_sizes` are
    /// those for receiving and for sending.
    pub(crate) fn connect(
        &mut self,
        to: SocketAddr,
        buffer_sizes: [usize; 2],
        timeout: Duration,
    ) -> Option<SocketHandle> {
        let port = self.free_port();
        self.connect_from(port.into(), to, buffer_sizes, timeout)
    }

    /// The next local port for a connection.
    pub(crate) fn free_port(&mut self) -> u16 {
        self.next_port = self.next_port.checked_add(1).unwrap_or(FIRST_PORT);
        self.next_port
    }

    /// Opens a connection from this port, and from this address if there is one.
    pub(crate) fn connect_from(
        &mut self,
        from: IpListenEndpoint,
        to: SocketAddr,
        buffer_sizes: [usize; 2],
        timeout: Duration,
    ) -> Option<SocketHandle> {
        let buffer = |size| tcp::SocketBuffer::new(vec![0; size]);
        let mut socket = tcp::Socket::new(buffer(buffer_sizes[0]), buffer(buffer_sizes[1]));
        socket.set_timeout(Some(timeout.into()));
        socket.set_nagle_enabled(false);
        socket.set_ack_delay(None);
        self.peers.insert(to.ip());
        let context = self.iface.context();
        socket.connect(context, to, from).ok()?;
        self.stale = true;
        Some(self.sockets.add(socket))
    }

    /// Serves a port, one connection at a time.
    pub(crate) fn listen(&mut self, port: u16) -> SocketHandle {
        let buffer = || tcp::SocketBuffer::new(vec![0; 16_384]);
        let mut socket = tcp::Socket::new(buffer(), buffer());
        // This fails only for port 0, to which nobody can connect.
        let _ = socket.listen(port);
        self.sockets.add(socket)
    }

    /// Receives datagrams at a port; `None` if the port is in use.
    pub(crate) fn bind(&mut self, port: u16) -> Option<SocketHandle> {
        let taken = self.sockets.iter().any(
            |(_, socket)| matches!(socket, Socket::Udp(socket) if socket.endpoint().port == port),
        );
        let buffer = || {
            udp::PacketBuffer::new(
                vec![udp::PacketMetadata::EMPTY; DATAGRAMS],
                vec![0; DATAGRAMS * relay::DATAGRAM],
            )
        };
        let mut socket = udp::Socket::new(buffer(), buffer());
        (!taken && socket.bind(port).is_ok()).then(|| self.sockets.add(socket))
    }

    /// The next datagram at a port, with its sender and the address that it was sent to.
    pub(crate) fn receive_datagram(
        &mut self,
        port: SocketHandle,
    ) -> Option<(udp::UdpMetadata, Vec<u8>)> {
        let socket = self.sockets.get_mut::<udp::Socket<'_>>(port);
        let (data, about) = socket.recv().ok()?;
        Some((about, data.to_vec()))
    }

    /// Sends a datagram from a port. If the buffer is full, the datagram is lost.
    pub(crate) fn send_datagram(
        &mut self,
        port: SocketHandle,
        to: impl Into<udp::UdpMetadata>,
        data: &[u8],
    ) {
        self.stale = true;
        let socket = self.sockets.get_mut::<udp::Socket<'_>>(port);
        let _ = socket.send_slice(data, to);
    }

    /// The socket of a connection.
    pub(crate) fn socket(&mut self, handle: SocketHandle) -> &mut tcp::Socket<'static> {
        self.stale = true;
        self.sockets.get_mut(handle)
    }

    /// Takes the bytes that a connection has received.
    pub(crate) fn read(&mut self, handle: SocketHandle) -> Vec<u8> {
        let socket = self.socket(handle);
        let mut bytes = vec![0; socket.recv_queue()];
        let count = socket.recv_slice(&mut bytes).unwrap_or(0);
        bytes.truncate(count);
        bytes
    }

    /// Sends a short text. What a full buffer or a closed connection does not take is lost.
    pub(crate) fn write(&mut self, handle: SocketHandle, text: &str) {
        let _ = self.socket(handle).send_slice(text.as_bytes());
    }

    /// Removes a connection. Close or abort it and poll first, so that the peer learns of it.
    pub(crate) fn remove(&mut self, handle: SocketHandle) {
        self.sockets.remove(handle);
    }
}

fn instant(at: LabTime) -> Instant {
    Instant::from_micros(i64::try_from(at.as_micros()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests;
