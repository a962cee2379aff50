//! The DHCP client of a management port: an unprivileged process around smoltcp's client.
//!
//! It gets a packet socket from PID 1, and reports each change of its lease. PID 1 checks the lease,
//! and the net helper binds it.

use std::net::IpAddr;
use std::time::Duration;

use kodo_node::limits::PACKET;
use kodo_sys::packet::PacketSocket;
use kodo_sys::poll::{Interest, Poller, Ready};
use smoltcp::iface::{Config, Interface, SocketSet, SocketStorage};
use smoltcp::phy::{Checksum, Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::socket::dhcpv4::{Event, RetryConfig, Socket};
use smoltcp::time::Instant;
use smoltcp::wire::{DhcpOption, EthernetAddress};

use crate::Outcome;
use crate::helpers::Link;
use crate::helpers::net::messages::Lease;

/// Time between two searches for a server. A switch port passes nothing for a while at first.
const DISCOVER: smoltcp::time::Duration = smoltcp::time::Duration::from_secs(2);
/// The option with the client's host name (RFC 2132, 3.14).
const HOST_NAME: u8 = 12;

/// The first message: the node's name and the port's hardware address. The socket is attached.
pub(crate) type Setup = (String, [u8; 6]);

pub(crate) fn run(mut pid1: Link) -> Outcome {
    let Some(((name, mac), Some(socket))) = pid1.receive::<Setup>()? else {
        return Err("PID 1 sent no socket".into());
    };
    let socket = PacketSocket::from_fd(socket);
    let poller = Poller::new()?;
    poller.add(&socket, 0, Interest::Read)?;
    let mut config = Config::new(EthernetAddress(mac).into());
    config.random_seed = kodo_sys::machine::unique()?;
    let mut port = Port(&socket);
    let mut interface = Interface::new(config, &mut port, now());
    let options = [DhcpOption { kind: HOST_NAME, data: name.as_bytes() }];
    let mut client = Socket::new();
    let mut retries = RetryConfig::default();
    retries.discover_timeout = DISCOVER;
    client.set_retry_config(retries);
    client.set_outgoing_options(&options);
    let mut storage = [SocketStorage::EMPTY];
    let mut sockets = SocketSet::new(&mut storage[..]);
    let client = sockets.add(client);
    loop {
        interface.poll(now(), &mut port, &mut sockets);
        if let Some(event) = sockets.get_mut::<Socket<'_>>(client).poll() {
            pid1.send(&configure(&mut interface, &event))?;
        }
        let wait = interface.poll_delay(now(), &sockets).map(Duration::from);
        poller.wait(&mut Ready::new(), wait)?;
    }
}

/// Gives the lease to smoltcp, which renews it from the leased address, and returns it.
fn configure(interface: &mut Interface, event: &Event<'_>) -> Option<Lease> {
    let lease = match event {
        Event::Configured(lease) => Some(lease),
        Event::Deconfigured => None,
    };
    interface.update_ip_addrs(|all| *all = lease.iter().map(|it| it.address.into()).collect());
    interface.routes_mut().remove_default_ipv4_route();
    let lease = lease?;
    if let Some(router) = lease.router {
        // The table was just emptied.
        let _ = interface.routes_mut().add_default_ipv4_route(router);
    }
    let address = (lease.address.address().into(), lease.address.prefix_len());
    Some(Lease { address, router: lease.router.map(IpAddr::from) })
}

fn now() -> Instant {
    Instant::ZERO + kodo_sys::clock::boottime().into()
}

#[derive(Clone, Copy)]
struct Port<'a>(&'a PacketSocket);

struct Received(Vec<u8>);

impl Device for Port<'_> {
    type RxToken<'a>
        = Received
    where
        Self: 'a;
    type TxToken<'a>
        = Self
    where
        Self: 'a;

    fn receive(&mut self, _: Instant) -> Option<(Received, Self)> {
        let mut frame = [0; PACKET];
        loop {
            let len = self.0.receive(&mut frame).ok()?;
            // The kernel answers ARP requests.
            if frame[12..14] != [0x08, 0x06] || frame[21] != 1 {
                return Some((Received(frame[..len].to_vec()), *self));
            }
        }
    }

    fn transmit(&mut self, _: Instant) -> Option<Self> {
        Some(*self)
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = PACKET;
        // Between machines on one host the kernel leaves the checksum out.
        capabilities.checksum.udp = Checksum::Tx;
        capabilities
    }
}

impl RxToken for Received {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(&self.0)
    }
}

impl TxToken for Port<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, write: F) -> R {
        let mut frame = vec![0; len];
        let result = write(&mut frame);
        // The client repeats what is lost.
        let _ = self.0.send(&frame);
        result
    }
}
