//! The keys of `[[node.nic]]` that work around a NIC or a switch: speed, FEC, pause frames and
//! offloads.

use core::ops::RangeInclusive;

use kodo_settings::network::LinkSettings;
use toml::Spanned;

use super::nic::Table;
use crate::diagnostic::DiagnosticSink;
use crate::shared::changes::comma_list;

/// In Mbit/s.
const SPEEDS: RangeInclusive<u32> = 10..=1_600_000;
const FEC_MODES: [&str; 4] = ["auto", "off", "rs", "baser"];
const OFFLOADS: [&str; 9] = ["rx", "tx", "sg", "tso", "gso", "gro", "lro", "rxvlan", "txvlan"];

/// Removes the link settings from a port's table, and checks them.
pub(super) fn read(sink: &mut DiagnosticSink<'_>, raw: &mut Table) -> LinkSettings {
    if let Some(speed) = raw.speed.as_ref().filter(|speed| !SPEEDS.contains(speed.get_ref())) {
        sink.error(speed, format!("{} is not a speed in Mbit/s", speed.get_ref()))
            .help("write 1000 for 1 Gbit/s");
    }
    if let Some(off) = raw.autoneg.as_ref().filter(|on| !on.get_ref() && raw.speed.is_none()) {
        sink.error(off, "a link without autonegotiation needs a `speed`")
            .help("write the speed of the switch port, such as `speed = 25000`");
    }
    let mut one_of = |word: Spanned<String>, what: &str, all: &[&str]| {
        if !all.contains(&word.get_ref().as_str()) {
            sink.error(&word, format!("{:?} is not {what}", word.get_ref()))
                .help(format!("write one of: {}", all.join(", ")));
        }
        word.into_inner()
    };
    LinkSettings {
        speed: raw.speed.take().map(Spanned::into_inner),
        autoneg: raw.autoneg.take().map(Spanned::into_inner),
        fec: raw.fec.take().map(|mode| one_of(mode, "an FEC mode", &FEC_MODES)),
        pause: raw.pause.take().map(Spanned::into_inner),
        disabled_offloads: raw
            .disable_offloads
            .take()
            .into_iter()
            .flatten()
            .map(|name| one_of(name, "an offload", &OFFLOADS))
            .collect(),
    }
}

/// Formats each link setting for the list of changes; `None` for a setting that is not set.
pub(crate) fn describe(link: &LinkSettings) -> [Option<String>; 5] {
    let LinkSettings { speed, autoneg, fec, pause, disabled_offloads } = link;
    [
        speed.map(|speed| format!("speed {speed}")),
        autoneg.map(|on| format!("autoneg {on}")),
        fec.as_ref().map(|mode| format!("fec {mode}")),
        pause.map(|on| format!("pause {on}")),
        (!disabled_offloads.is_empty())
            .then(|| format!("disable_offloads {}", comma_list(disabled_offloads))),
    ]
}
