//! The newest packets that the filter has dropped.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

use kodo_api::FilterDrop;
use kodo_config::filter::protocol_name;
use kodo_processes::admin::DroppedPacket;
use kodo_sys::conntrack::{TCP, UDP};

use crate::limits;

/// Oldest first, each with the index of its link.
#[derive(Clone, Debug, Default)]
pub(crate) struct DroppedPackets(pub(crate) VecDeque<(u32, FilterDrop)>);

/// Offsets in the IP headers (RFC 791, 3.1; RFC 8200, 3).
const IPV4_FRAGMENT: usize = 6;
const IPV4_PROTOCOL: usize = 9;
const IPV4_SOURCE: usize = 12;
const IPV4_DESTINATION: usize = 16;
const IPV6_NEXT_HEADER: usize = 6;
const IPV6_SOURCE: usize = 8;
const IPV6_DESTINATION: usize = 24;
const IPV6_PAYLOAD: usize = 40;

/// The protocol, source and destination of a packet.
fn parse(packet: &[u8]) -> Option<(u8, SocketAddr, SocketAddr)> {
    let (protocol, source, destination, payload) = match packet.first()? >> 4 {
        4 => {
            let address = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
            // The offset is the low 13 bits, and only the first fragment has the ports.
            let fragment_offset =
                u16::from_be_bytes(*packet.get(IPV4_FRAGMENT..)?.first_chunk()?) & 0x1fff;
            let payload =
                packet.get(usize::from(packet[0] & 0xf) * 4..).filter(|_| fragment_offset == 0);
            (
                *packet.get(IPV4_PROTOCOL)?,
                address(IPV4_SOURCE)?,
                address(IPV4_DESTINATION)?,
                payload,
            )
        }
        6 => {
            let address = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
            (
                *packet.get(IPV6_NEXT_HEADER)?,
                address(IPV6_SOURCE)?,
                address(IPV6_DESTINATION)?,
                packet.get(IPV6_PAYLOAD..),
            )
        }
        _ => return None,
    };
    let ports = payload.filter(|_| [TCP, UDP].contains(&protocol)).unwrap_or_default();
    let port = |at: usize| {
        ports.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u16::from_be_bytes(*bytes))
    };
    Some((protocol, (source, port(0)).into(), (destination, port(2)).into()))
}

impl DroppedPackets {
    /// Records a dropped packet, or counts it in the entry for the same source, destination,
    /// protocol and rule. If the list is full, the source with the most entries loses its oldest
    /// entry, so that a port scan displaces only its own entries.
    pub(crate) fn add(
        &mut self,
        time_ms: u64,
        DroppedPacket { chain, line, reason, link, head }: DroppedPacket,
    ) {
        let Some((protocol, source, destination)) = parse(&head) else { return };
        let port = String::new();
        let protocol = protocol_name(protocol);
        let mut new = FilterDrop {
            time_ms,
            packets: 1,
            chain,
            line,
            reason,
            port,
            protocol,
            source,
            destination,
        };
        let same = self.0.iter().position(|(_, old)| {
            (old.source.ip(), old.destination, old.line, &old.protocol)
                == (source.ip(), destination, line, &new.protocol)
        });
        new.packets +=
            same.and_then(|position| self.0.remove(position)).map_or(0, |(_, old)| old.packets);
        self.0.push_back((link, new));
        if self.0.len() > limits::DROPS {
            let mut sources: Vec<_> =
                self.0.iter().map(|(_, drop)| drop.source.ip()).zip(0..).collect();
            sources.sort_unstable();
            let by_source = sources.chunk_by(|(one, _), (other, _)| one == other);
            // Each entry is a source and a position in the list, so a source's first is its oldest.
            let busiest =
                by_source.min_by_key(|entries| (std::cmp::Reverse(entries.len()), entries[0].1));
            self.0.remove(busiest.map_or(0, |entries| entries[0].1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn datagram(host: u8, source_port: u16, port: u16) -> DroppedPacket {
        // An IPv4 header, from 192.0.2.`host` to 10.0.0.1.
        let header = [0x45, 0, 0, 28, 0, 0, 0, 0, 64, UDP, 0, 0, 192, 0, 2, host, 10, 0, 0, 1];
        let head = [&header[..], &source_port.to_be_bytes(), &port.to_be_bytes()].concat();
        DroppedPacket { chain: "input".into(), line: 7, reason: "all else".into(), link: 2, head }
    }

    #[test]
    fn retries_are_counted_and_a_scan_displaces_only_itself() {
        let mut drops = DroppedPackets::default();
        (1..=3).for_each(|source_port| drops.add(0, datagram(5, source_port, 8080)));
        (0..1000).for_each(|port| drops.add(0, datagram(66, 9, port)));
        let client = &drops.0[0].1;
        assert_eq!(
            (client.packets, client.source.to_string(), client.destination.port()),
            (3, "192.0.2.5:3".into(), 8080)
        );
        assert_eq!(drops.0.len(), limits::DROPS);
    }

    #[test]
    fn cut_packets_and_later_fragments_have_no_ports() {
        let mut packet = datagram(5, 9, 53).head;
        (0..20).for_each(|length| assert_eq!(parse(&packet[..length]), None));
        assert_eq!(parse(&packet[..21]).unwrap().2.port(), 0);
        // Sets the fragment offset.
        packet[7] = 1;
        assert_eq!(parse(&packet).unwrap().2.port(), 0);
    }
}
