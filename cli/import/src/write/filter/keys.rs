//! Writes a set of packets as the keys of a table.

use crate::model::firewall::packets::{PacketField, PacketSet, TCP, UDP};
use crate::model::firewall::ranges::Ranges;
use crate::model::names::{quoted, quoted_list};
use crate::model::section::TomlKeys;

/// A key with a TOML array of strings as its value; `None` if there are no values.
pub(super) fn list(key: &'static str, values: &[String]) -> Option<(&'static str, String)> {
    (!values.is_empty()).then(|| (key, format!("[{}]", quoted_list(values))))
}

/// The networks of `side`, which is `From` or `To`, in the IP versions of the packets.
pub(super) fn networks(packets: &PacketSet, side: PacketField) -> Vec<String> {
    packets.versions().flat_map(|is_ipv4| packets[side].networks(is_ipv4)).collect()
}

/// The keys `from` and `to`, each only if it restricts the packets. If only the IP version is
/// restricted, `from` expresses that.
pub(super) fn addresses(packets: &PacketSet) -> TomlKeys {
    let has_to = !packets.has_all_addresses(PacketField::To);
    let has_from = !packets.has_all_addresses(PacketField::From)
        || (!has_to && packets.versions().count() == 1);
    let sides = [("from", PacketField::From, has_from), ("to", PacketField::To, has_to)];
    let sides = sides.into_iter().filter(|(.., is_needed)| *is_needed);
    sides.filter_map(|(key, side, _)| list(key, &networks(packets, side))).collect()
}

/// The keys `tcp` and `udp` if the packets are limited to some ports, or else the key `protocols`.
pub(super) fn ports(packets: &PacketSet) -> TomlKeys {
    let protocols = &packets[PacketField::Protocol];
    if packets.has_all(PacketField::Port) {
        let names =
            protocols.numbers().filter_map(|number| u8::try_from(number).ok()).map(|number| {
                let name = kodo_config::filter::protocol_name(number);
                if name.starts_with(char::is_numeric) { name } else { quoted(name) }
            });
        return vec![("protocols", format!("[{}]", names.collect::<Vec<_>>().join(", ")))];
    }
    tcp_and_udp(packets)
}

/// The keys `tcp` and `udp` with the packets' ports, each only if the packets have that protocol.
pub(super) fn tcp_and_udp(packets: &PacketSet) -> TomlKeys {
    let keys = [("tcp", TCP), ("udp", UDP)]
        .into_iter()
        .filter(|(_, number)| packets[PacketField::Protocol].has(*number));
    keys.map(|(key, _)| (key, port_list(&packets[PacketField::Port]))).collect()
}

/// Formats ports as a TOML array, such as `[22, "8000-8080"]`.
fn port_list(ports: &Ranges) -> String {
    let ranges = ports.iter().map(|(first, last)| {
        if first == last { first.to_string() } else { quoted(format!("{first}-{last}")) }
    });
    format!("[{}]", ranges.collect::<Vec<_>>().join(", "))
}
