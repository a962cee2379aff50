//! The network's keys in `[cluster]`.

use core::ops::RangeInclusive;

use kodo_netstack::limits::{ANNOUNCE_RATE, UDP_PORT, WITNESS_PORT};
use toml::Spanned;

use crate::check::port;
use crate::diagnostic::Sink;

/// From below the limit of a switch's ARP inspection to what a server sends without effort.
const RATES: RangeInclusive<u32> = 10..=100_000;

pub(crate) fn udp_port(sink: &mut Sink<'_>, written: Option<Spanned<u16>>) -> u16 {
    let help = format!("write {UDP_PORT}, or omit `udp_port`");
    if let Some(taken) = written.as_ref().filter(|port| *port.get_ref() == WITNESS_PORT) {
        sink.error(taken, format!("UDP port {WITNESS_PORT} is reserved for a witness's replies"))
            .help(&help);
    }
    port(sink, written, UDP_PORT, &help)
}

pub(crate) fn announce_rate(sink: &mut Sink<'_>, written: Option<Spanned<u32>>) -> u32 {
    if let Some(rate) = written.as_ref().filter(|rate| !RATES.contains(rate.get_ref())) {
        sink.error(rate, format!("`announce_rate` {} is out of range", rate.get_ref()))
            .help(format!("write {} to {} frames a second", RATES.start(), RATES.end()));
    }
    written.map_or(ANNOUNCE_RATE, Spanned::into_inner)
}
