//! The network's keys in `[cluster]`.

use core::net::IpAddr;
use core::ops::RangeInclusive;

use kodo_netstack::limits::{ANNOUNCE_RATE, UDP_PORT, WITNESS_PORT};
use toml::Spanned;

use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{self, read_port_number};
use crate::shared::{http, lists, value};

/// From below the limit of a switch's ARP inspection to what a server sends without effort.
const RATES: RangeInclusive<u32> = 10..=100_000;

pub(crate) fn read_udp_port(sink: &mut DiagnosticSink<'_>, written: Option<Spanned<u16>>) -> u16 {
    let help = format!("write {UDP_PORT}, or omit `udp_port`");
    if let Some(taken) = written.as_ref().filter(|port| *port.get_ref() == WITNESS_PORT) {
        sink.error(taken, format!("UDP port {WITNESS_PORT} is reserved for a witness's replies"))
            .help(&help);
    }
    read_port_number(sink, written, UDP_PORT, &help)
}

pub(crate) fn read_announce_rate(
    sink: &mut DiagnosticSink<'_>,
    written: Option<Spanned<u32>>,
) -> u32 {
    if let Some(rate) = written.as_ref().filter(|rate| !RATES.contains(rate.get_ref())) {
        sink.error(rate, format!("`announce_rate` {} is out of range", rate.get_ref()))
            .help(format!("write {} to {} frames a second", RATES.start(), RATES.end()));
    }
    written.map_or(ANNOUNCE_RATE, Spanned::into_inner)
}

/// The most name servers that the C library uses. One more time server is allowed.
const MAX_NAME_SERVERS: usize = 3;

/// Checks the `dns` key, and returns the valid addresses of name servers.
pub(crate) fn read_name_servers(
    sink: &mut DiagnosticSink<'_>,
    list: Option<Vec<value::Text<IpAddr>>>,
) -> Vec<IpAddr> {
    let all = check::take_all(sink, list);
    lists::refuse_too_many(sink, "name servers", &all, MAX_NAME_SERVERS);
    check::without_spans(all)
}

/// Checks the `ntp` key. A host name is refused unless the file has name servers.
pub(crate) fn read_ntp_servers(
    sink: &mut DiagnosticSink<'_>,
    list: Option<Vec<Spanned<String>>>,
    has_name_servers: bool,
) -> Vec<String> {
    let all = list.unwrap_or_default();
    lists::refuse_too_many(sink, "NTP servers", &all, MAX_NAME_SERVERS + 1);
    let server = |server: Spanned<String>| match server.get_ref().parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => {
            if !has_name_servers {
                sink.error(&server, "a node cannot look up this name").help(
                    "write a numeric address, or add name servers: `dns = [\"192.168.0.1\"]`",
                );
            }
            http::checked_host_name(sink, server)
        }
    };
    all.into_iter().map(server).collect()
}
