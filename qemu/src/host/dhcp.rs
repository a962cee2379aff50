//! A DHCP server (RFC 2131) for a client whose address is chosen already.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use smoltcp::wire::{
    DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DhcpMessageType, DhcpPacket, DhcpRepr, Ipv4Cidr,
};

use crate::boot::Cidr;
use crate::network::frames;
use crate::network::mac::{EtherType, Mac};

/// Duration of a lease in seconds. It is short, so that nodes renew their leases in every lab.
const LEASE: u32 = 60;

/// The answer of a server, which is also the router, to a frame from the client.
pub(super) fn answer(frame: &[u8], server: (Mac, Ipv4Addr), lease: Cidr) -> Option<Vec<u8>> {
    let (server_mac, server_ip) = server;
    let (_, to, payload) = frames::datagram_in(frame)?;
    let IpAddr::V4(address) = lease.addr else { return None };
    let packet = DhcpPacket::new_checked(payload).ok().filter(|_| to.port() == DHCP_SERVER_PORT)?;
    let request = DhcpRepr::parse(&packet).ok()?;
    let (message_type, your_ip) = match request.message_type {
        DhcpMessageType::Discover => (DhcpMessageType::Offer, address),
        DhcpMessageType::Request => match request.requested_ip.unwrap_or(request.client_ip) {
            wanted if wanted == address => (DhcpMessageType::Ack, address),
            _ => (DhcpMessageType::Nak, Ipv4Addr::UNSPECIFIED),
        },
        _ => return None,
    };
    let reply = DhcpRepr {
        message_type,
        your_ip,
        server_identifier: Some(server_ip),
        router: Some(server_ip),
        subnet_mask: Some(Ipv4Cidr::new(address, lease.prefix).netmask()),
        lease_duration: Some(LEASE),
        secs: 0,
        requested_ip: None,
        parameter_request_list: None,
        max_size: None,
        ..request
    };
    let mut bytes = vec![0; reply.buffer_len()];
    reply.emit(&mut DhcpPacket::new_unchecked(&mut bytes)).ok()?;
    // Section 4.1.
    let (mac, ip) = if reply.broadcast || your_ip.is_unspecified() {
        (Mac::BROADCAST, Ipv4Addr::BROADCAST)
    } else {
        (Mac(reply.client_hardware_address.0), your_ip)
    };
    let from = SocketAddrV4::new(server_ip, DHCP_SERVER_PORT);
    let packet = frames::datagram(from, SocketAddrV4::new(ip, DHCP_CLIENT_PORT), &bytes);
    Some(frames::ethernet(server_mac, mac, EtherType::IPV4, &packet))
}
