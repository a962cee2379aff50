//! `[cluster]`: the name, the keys, and the settings that no other table has.

pub(crate) mod changes;
pub(crate) mod keys;
mod network;
mod quarantine;

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

use kodo_engine::Key;
use kodo_engine::config::Quarantine;
use serde::Deserialize;
use toml::Spanned;

use self::keys::Wanted;
use crate::cluster::{
    BootRange, Console, EvenSplit, Firmware, Image, Microcode, Profile, SplitBrain, Suite,
};
use crate::diagnostic::Sink;
use crate::features::boot::image;
use crate::features::boot::parameters::Parameter;
use crate::shared::check::{take, take_all};
use crate::shared::entry::Entry;
use crate::shared::secrets::Loader;
use crate::shared::value::{Choice, Hex256, Module, Name, Text};

/// `[cluster]`
#[derive(Debug, Deserialize)]
pub(crate) struct Table {
    pub(crate) name: Text<Name>,
    pub(crate) key: Option<Text<Hex256>>,
    pub(crate) key_file: Option<Spanned<String>>,
    pub(crate) profile: Option<Text<Profile>>,
    pub(crate) drills: Option<Spanned<bool>>,
    pub(crate) split_brain: Option<Text<SplitBrain>>,
    pub(crate) ping: Option<Spanned<Vec<Text<IpAddr>>>>,
    pub(crate) ntp: Option<Vec<Spanned<String>>>,
    pub(crate) dns: Option<Vec<Text<IpAddr>>>,
    pub(crate) udp_port: Option<Spanned<u16>>,
    pub(crate) announce_rate: Option<Spanned<u32>>,
    pub(crate) resizing: Option<Spanned<String>>,
    pub(crate) even_split: Option<Text<EvenSplit>>,
    pub(crate) last_man_standing: Option<Spanned<bool>>,
    pub(crate) quarantine_exits: Option<Spanned<u8>>,
    pub(crate) quarantine_window: Option<Text<Duration>>,
    pub(crate) boot_range: Option<Text<BootRange>>,
    pub(crate) enrolled: Option<Spanned<bool>>,
    pub(crate) firmware: Option<Text<Firmware>>,
    pub(crate) suite: Option<Text<Suite>>,
    pub(crate) console: Option<Text<Console>>,
    pub(crate) modules: Option<Vec<Text<Module>>>,
    pub(crate) kernel_parameters: Option<Vec<Text<Parameter>>>,
    pub(crate) microcode: Option<Text<Microcode>>,
}

impl Choice for SplitBrain {
    const WHAT: &'static str = "a split-brain policy";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("accept", Self::Accept),
        ("ping", Self::Ping),
        ("quorum", Self::Quorum),
        ("witness", Self::Witness),
        ("fence", Self::Fence),
    ];
}

impl Choice for EvenSplit {
    const WHAT: &'static str = "a policy for an even split";
    const WORDS: &'static [(&'static str, Self)] = &[("none", Self::None), ("first", Self::First)];
}

/// `[cluster]`, with the places of its values.
pub(crate) struct General {
    pub(crate) name: Option<Spanned<String>>,
    pub(crate) keys: Vec<Key>,
    pub(crate) profile: Option<Spanned<Profile>>,
    pub(crate) drills: Option<Spanned<bool>>,
    pub(crate) split_brain: Option<Spanned<SplitBrain>>,
    pub(crate) ping: Vec<Spanned<IpAddr>>,
    /// The place of `ping`, if it has any targets.
    pub(crate) ping_span: Option<Range<usize>>,
    pub(crate) ntp: Vec<String>,
    pub(crate) dns: Vec<IpAddr>,
    pub(crate) udp_port: u16,
    pub(crate) announce_rate: u32,
    pub(crate) even_split: Option<Spanned<EvenSplit>>,
    pub(crate) quarantine: Option<Quarantine>,
    pub(crate) boot_range: Option<Spanned<BootRange>>,
    pub(crate) enrolled: Option<Spanned<bool>>,
    pub(crate) firmware: Option<Spanned<Firmware>>,
    pub(crate) image: Image,
    /// The place of a key in the cluster file itself.
    pub(crate) key: Option<Range<usize>>,
}

/// Checks the `[cluster]` table, and loads the cluster's keys.
pub(crate) fn general(sink: &mut Sink<'_>, table: Entry<Table>, load: Loader<'_>) -> General {
    let (span, raw) = (table.span, table.value);
    let name = take(sink, raw.name).map(|name| Spanned::new(name.span(), name.into_inner().0));
    let key = raw.key.as_ref().map(Text::span);
    let keys = keys::read(sink, &Wanted::CLUSTER, &span, (raw.key, raw.key_file), load);
    if let Some(last) = raw.last_man_standing
        && *last.get_ref()
    {
        sink.error(&last, "`last_man_standing` is not supported")
            .because(
                "each lost node would take its votes with it, down to the last node. A lost \
                 node must remember this across a power loss, or it would boot with the old \
                 votes while the last node serves; diskless nodes cannot remember it",
            )
            .help(
                "remove it; when no majority is left, an operator who knows that the other \
                 nodes are down runs `kodo takeover-anyway`",
            );
    }
    let policy_written = raw.split_brain.is_some();
    let split_brain = raw.split_brain.and_then(|text| take(sink, text));
    if !policy_written {
        sink.error(&span, "`split_brain` is missing")
            .because(
                "it selects which side serves in a network partition, and no default is safe \
                 for every cluster",
            )
            .help(
                "with three or more votes, write `split_brain = \"quorum\"`. For a pair: \
                 \"witness\" with a `[witness]` on a third machine, \"fence\" with a BMC for \
                 each node, or \"ping\" with `ping = [\"192.168.0.1\"]`. \"accept\" allows \
                 split brain",
            );
    }
    let ping_span = raw.ping.as_ref().filter(|list| !list.get_ref().is_empty()).map(Spanned::span);
    let ping = take_all(sink, raw.ping.map(Spanned::into_inner));
    let dns = network::dns(sink, raw.dns);
    General {
        ntp: network::ntp(sink, raw.ntp, !dns.is_empty()),
        dns,
        name,
        keys,
        profile: raw.profile.and_then(|text| take(sink, text)),
        drills: raw.drills,
        split_brain,
        ping,
        ping_span,
        udp_port: network::udp_port(sink, raw.udp_port),
        announce_rate: network::announce_rate(sink, raw.announce_rate),
        even_split: raw.even_split.and_then(|text| take(sink, text)),
        quarantine: quarantine::read(sink, raw.quarantine_exits, raw.quarantine_window),
        boot_range: raw.boot_range.and_then(|text| take(sink, text)),
        enrolled: raw.enrolled,
        firmware: raw.firmware.and_then(|text| take(sink, text)),
        image: image::read(
            sink,
            raw.suite,
            raw.console,
            raw.modules,
            raw.microcode,
            raw.kernel_parameters,
        ),
        key,
    }
}
