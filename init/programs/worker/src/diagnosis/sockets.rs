//! Reads the sockets of TCP and UDP from `/proc/net`, which needs no module.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use kodo_api::{Connection, ConnectionKind};
use kodo_config::filter::protocol_name;
use kodo_sys::conntrack::{TCP, UDP};

/// The files, and the protocol of each.
pub(super) const FILES: [(&str, u8); 4] =
    [("tcp", TCP), ("tcp6", TCP), ("udp", UDP), ("udp6", UDP)];

/// Parses `ADDRESS:PORT` as `/proc/net/tcp` prints it: in hexadecimal, with the address as 32-bit
/// numbers in the processor's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let address = match address.len() {
        8 => IpAddr::from(u32::from_str_radix(address, 16).ok()?.to_ne_bytes()),
        _ => {
            let mut octets = u128::from_str_radix(address, 16).ok()?.to_be_bytes();
            octets.chunks_mut(4).for_each(<[u8]>::reverse);
            IpAddr::from(octets).to_canonical()
        }
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

/// Reads a line. `listening` collects the ports of listeners, which the kernel lists first.
pub(super) fn parse(line: &str, protocol: u8, listening: &mut BTreeSet<u16>) -> Option<Connection> {
    let words: Vec<_> = line.split_ascii_whitespace().collect();
    let [_, local, peer, state, _, _, _, user, _, inode, ..] = words[..] else { return None };
    let local = parse_address(local)?;
    let peer = parse_address(peer)?;
    // The numbers are the kernel's TCP states: ESTABLISHED, SYN_SENT, SYN_RECV and TIME_WAIT.
    let state = match state {
        _ if peer.port() == 0 => "listening",
        "01" => "established",
        "02" => "unanswered",
        "03" => "opening",
        // TIME_WAIT: it has ended.
        "06" => return None,
        _ => "closing",
    };
    listening.extend((peer.port() == 0).then_some(local.port()));
    let (source, destination) =
        if listening.contains(&local.port()) { (peer, local) } else { (local, peer) };
    Some(Connection {
        kind: ConnectionKind::Socket,
        protocol: protocol_name(protocol),
        source,
        destination,
        translated: None,
        server: None,
        state: state.to_owned(),
        expires_ms: None,
        user: user.parse().ok().filter(|_| inode != "0"),
        replicated: false,
    })
}
