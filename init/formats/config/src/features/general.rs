//! `[cluster]`: the name, the keys, and the settings that no other table has.

pub(crate) mod changes;
pub(crate) mod keys;
mod network;
mod quarantine;

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_engine::Key;
use kodo_engine::config::QuarantinePolicy;
use serde::Deserialize;
use toml::Spanned;

use self::keys::KeyPurpose;
use crate::cluster::{
    BootRange, Console, EvenSplit, Firmware, Image, Microcode, Profile, SplitBrain, Suite,
};
use crate::diagnostic::DiagnosticSink;
use crate::features::boot::image;
use crate::features::boot::parameters::KernelParameter;
use crate::shared::check::{take_all, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::secrets::Loader;
use crate::shared::value::{Choice, Hex256, Module, Name, Text};

/// Settings of the whole cluster.
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The cluster's name, shown in every web page and log line.
    pub(crate) name: Text<Name>,
    /// The key that signs heartbeats: 64 hexadecimal digits. Anyone who can read the cluster file
    /// can read this key.
    ///
    /// Change: live
    pub(crate) key: Option<Text<Hex256>>,
    /// Instead of `key`: a file made by `kodo keygen`. Its second line may hold another accepted
    /// key, for a [key rotation](../operate/key-rotation.md).
    ///
    /// Change: live
    pub(crate) key_file: Option<Spanned<String>>,
    /// The defaults for [`[timing]`](#timing): `"steady"`, `"patient"`, `"prompt"`, `"instant"`,
    /// `"default"`, `"lab"` or `"fast"`.
    ///
    /// Default: `"default"`
    pub(crate) profile: Option<Text<Profile>>,
    /// `true`: operators may cause failures on purpose with `kodo drill`.
    ///
    /// Default: `false`
    ///
    /// Change: live
    pub(crate) drills: Option<Spanned<bool>>,
    /// How [split brain](../deploy/split-brain.md) is prevented: `"ping"`, `"witness"`, `"quorum"`,
    /// `"fence"`, `"accept"`.
    pub(crate) split_brain: Option<Text<SplitBrain>>,
    /// Up to 8 addresses that answer on the clients' LAN, such as its gateway. A group leaves a
    /// node that does not reach them.
    pub(crate) ping: Option<Spanned<Vec<Text<IpAddr>>>>,
    /// [Time servers](../operate/daily.md#time), by address or name: `["192.168.0.1"]`.
    ///
    /// Change: live
    pub(crate) ntp: Option<Vec<Spanned<String>>>,
    /// The addresses of name servers, for services, time servers and alerts.
    pub(crate) dns: Option<Vec<Text<IpAddr>>>,
    /// The UDP port of heartbeats, on network ports with `heartbeat = "udp"`.
    ///
    /// Default: `5582`
    pub(crate) udp_port: Option<Spanned<u16>>,
    /// The most ARP and NDP frames about VIPs that a node sends in a second, from 10 to 100000.
    /// Lower it below the limit of a switch's ARP inspection.
    ///
    /// Default: `6400`
    ///
    /// Change: live
    pub(crate) announce_rate: Option<Spanned<u32>>,
    /// Only in the transitional file that [`kodo resize`](../operate/resizing.md) writes.
    ///
    /// Default: none
    ///
    /// Change: live
    pub(crate) resizing: Option<Spanned<String>>,
    /// With `"quorum"`, which half serves after an even split: `"none"`, or `"first"` for the half
    /// with the first node.
    ///
    /// Default: `"none"`
    pub(crate) even_split: Option<Text<EvenSplit>>,
    /// Not supported: `kodo check` refuses `true` and explains why.
    ///
    /// Default: `false`
    pub(crate) last_man_standing: Option<Spanned<bool>>,
    /// A node that has crashed this many times in a row runs no groups:
    /// [quarantine](../configure/placement.md#quarantine).
    ///
    /// Default: off
    ///
    /// Change: live
    pub(crate) quarantine_exits: Option<Spanned<u8>>,
    /// The longest time between two crashes that count as consecutive.
    ///
    /// Default: `"10min"`
    ///
    /// Change: live
    pub(crate) quarantine_window: Option<Text<Duration>>,
    /// Nodes act as PXE servers, and lease these addresses to machines that boot:
    /// `"192.168.0.200-192.168.0.220"`.
    /// [Requirements](../deploy/network-boot.md#from-another-node).
    ///
    /// Default: off
    pub(crate) boot_range: Option<Text<BootRange>>,
    /// `true`: the files for network boot contain no keys, and each machine [keeps the
    /// keys](../deploy/network-boot.md#without-the-key). Cannot be combined with `[[node.fence]]`.
    ///
    /// Default: `false`
    pub(crate) enrolled: Option<Spanned<bool>>,
    /// `"found"` includes non-free NIC firmware if the build host's apt sources enable
    /// `non-free-firmware`; `"all"` always includes it. [Which NICs need
    /// it](../deploy/hardware.md#firmware).
    ///
    /// Default: `"found"`
    pub(crate) firmware: Option<Text<Firmware>>,
    /// The [Debian release](../operate/packages.md#the-suite) of the image's packages, whatever the
    /// build host runs: `"bookworm"` (12) or `"trixie"` (13).
    ///
    /// Default: `"bookworm"`
    pub(crate) suite: Option<Text<Suite>>,
    /// The [serial console](../deploy/hardware.md#serial-console) of all nodes: `"ttyS0"` to
    /// `"ttyS3"`, optionally with a rate: `"ttyS1,57600"`. The default rate is 115200.
    ///
    /// Default: `"ttyS0"`
    pub(crate) console: Option<Text<Console>>,
    /// [Further kernel modules](../deploy/hardware.md#not-in-the-list) for the image, such as
    /// `["arcmsr"]`.
    pub(crate) modules: Option<Vec<Text<Module>>>,
    /// [Parameters of the kernel and its modules](../deploy/hardware.md#quirks), up to 1,024 bytes:
    /// `["ixgbe.allow_unsupported_sfp=1"]`.
    pub(crate) kernel_parameters: Option<Vec<Text<KernelParameter>>>,
    /// [CPU microcode](../deploy/hardware.md#cpu-microcode) in the image: `"intel"`, `"amd"` or
    /// `"all"`.
    ///
    /// Default: `"none"`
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
pub(crate) struct ClusterSettings {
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
    pub(crate) quarantine: Option<QuarantinePolicy>,
    pub(crate) boot_range: Option<Spanned<BootRange>>,
    pub(crate) enrolled: Option<Spanned<bool>>,
    pub(crate) firmware: Option<Spanned<Firmware>>,
    pub(crate) image: Image,
    /// The place of a key in the cluster file itself.
    pub(crate) key: Option<Range<usize>>,
}

/// Checks the `[cluster]` table, and loads the cluster's keys.
pub(crate) fn read_cluster_table(
    sink: &mut DiagnosticSink<'_>,
    table: Entry<Table>,
    load: Loader<'_>,
) -> ClusterSettings {
    let span = table.span;
    let raw = table.value;
    let name =
        take_parsed(sink, raw.name).map(|name| Spanned::new(name.span(), name.into_inner().0));
    let key = raw.key.as_ref().map(Text::span);
    let keys = keys::read(sink, &KeyPurpose::CLUSTER, &span, (raw.key, raw.key_file), load);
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
    let split_brain = raw.split_brain.and_then(|text| take_parsed(sink, text));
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
    let dns = network::read_name_servers(sink, raw.dns);
    ClusterSettings {
        ntp: network::read_ntp_servers(sink, raw.ntp, !dns.is_empty()),
        dns,
        name,
        keys,
        profile: raw.profile.and_then(|text| take_parsed(sink, text)),
        drills: raw.drills,
        split_brain,
        ping,
        ping_span,
        udp_port: network::read_udp_port(sink, raw.udp_port),
        announce_rate: network::read_announce_rate(sink, raw.announce_rate),
        even_split: raw.even_split.and_then(|text| take_parsed(sink, text)),
        quarantine: quarantine::read(sink, raw.quarantine_exits, raw.quarantine_window),
        boot_range: raw.boot_range.and_then(|text| take_parsed(sink, text)),
        enrolled: raw.enrolled,
        firmware: raw.firmware.and_then(|text| take_parsed(sink, text)),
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
