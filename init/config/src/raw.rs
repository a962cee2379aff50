//! The tables of the cluster file as they are written: one struct for each. Those of resources are
//! in [`crate::kind`].
//!
//! The names of the fields are the keys of the file; there is no other list of keys. Tables inside
//! a table (`[[node.nic]]`) are read separately and are not fields here.

use core::net::IpAddr;
use core::time::Duration;

use serde::Deserialize;
use toml::Spanned;

use crate::boot_range::BootRange;
use crate::cluster::{
    Affinity, BondMode, Cidr, EvenSplit, FenceKind, Firmware, HealthRule, Mac, NicId, NicRole,
    OnStopFailure, PciAddress, Profile, Route, SplitBrain, Transport, Worth,
};
use crate::image::{Console, Microcode, Module, Suite};
use crate::network::spelling::{Dhcp, OneOrList};
use crate::partition::PartitionName;
use crate::password::Password;
use crate::serial_number::SerialNumber;
use crate::value::{Choice, Clones, Hex256, Name, Text};

/// `[cluster]`
#[derive(Debug, Deserialize)]
pub(crate) struct General {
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
    pub(crate) microcode: Option<Text<Microcode>>,
}

/// `[witness]`
#[derive(Debug, Deserialize)]
pub(crate) struct Witness {
    pub(crate) address: Text<IpAddr>,
    pub(crate) port: Option<Spanned<u16>>,
    pub(crate) key: Option<Text<Hex256>>,
    pub(crate) key_file: Option<Spanned<String>>,
}

/// `[timing]`
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Timing {
    pub(crate) keepalive: Option<Text<Duration>>,
    pub(crate) warntime: Option<Text<Duration>>,
    pub(crate) deadtime: Option<Text<Duration>>,
    pub(crate) initdead: Option<Text<Duration>>,
    pub(crate) linkwait: Option<Text<Duration>>,
    pub(crate) lease: Option<Text<Duration>>,
    pub(crate) release: Option<Text<Duration>>,
}

/// `[admin]`
#[derive(Debug, Deserialize)]
pub(crate) struct Admin {
    pub(crate) port: Option<Spanned<u16>>,
    pub(crate) tokens_file: Option<Spanned<String>>,
    pub(crate) tls: Option<Text<crate::admin::TlsMode>>,
    pub(crate) certificates: Option<Spanned<String>>,
}

/// `[[admin.token]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Token {
    pub(crate) name: Text<Name>,
    pub(crate) sha256: Text<Hex256>,
    pub(crate) role: Option<Text<crate::admin::TokenRole>>,
}

/// `[watchdog]`
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Watchdog {
    pub(crate) timeout: Option<Text<Duration>>,
    pub(crate) softdog: Option<Spanned<bool>>,
}

/// `[[node]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Node {
    pub(crate) name: Text<Name>,
    pub(crate) votes: Option<Spanned<u8>>,
    pub(crate) voter: Option<Spanned<bool>>,
    pub(crate) capacity: Option<Spanned<u16>>,
    pub(crate) state_partition: Option<Text<PartitionName>>,
    pub(crate) heartbeat_partition: Option<Text<PartitionName>>,
    pub(crate) serial_number: Option<Text<SerialNumber>>,
}

/// `[[node.nic]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Nic {
    pub(crate) role: Text<NicRole>,
    pub(crate) mac: Option<Text<Mac>>,
    pub(crate) pci: Option<Text<PciAddress>>,
    pub(crate) order: Option<Spanned<u8>>,
    pub(crate) bond: Option<Spanned<Vec<Text<NicId>>>>,
    pub(crate) bond_mode: Option<Text<BondMode>>,
    pub(crate) vlan: Option<Spanned<u16>>,
    pub(crate) mtu: Option<Spanned<u16>>,
    pub(crate) rx_ring: Option<Spanned<u16>>,
    pub(crate) tx_ring: Option<Spanned<u16>>,
    pub(crate) bond_hash: Option<Text<crate::network::port::BondHash>>,
    pub(crate) address: Option<Spanned<OneOrList<Dhcp, Cidr>>>,
    pub(crate) gateway: Option<Vec<Text<IpAddr>>>,
    pub(crate) routes: Option<Vec<Text<Route>>>,
    pub(crate) heartbeat: Option<Text<Transport>>,
    pub(crate) forward: Option<Spanned<bool>>,
}

/// `[[node.serial]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Serial {
    pub(crate) device: Spanned<String>,
    pub(crate) baud: Option<Spanned<u32>>,
    pub(crate) peer: Option<Text<Name>>,
    pub(crate) keepalive: Option<Text<Duration>>,
}

/// `[[node.fence]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Fence {
    pub(crate) kind: Text<FenceKind>,
    pub(crate) address: Text<IpAddr>,
    pub(crate) port: Option<Spanned<u16>>,
    pub(crate) user: Spanned<String>,
    pub(crate) password: Option<Text<Password>>,
    pub(crate) password_file: Option<Spanned<String>>,
    pub(crate) system: Option<Spanned<String>>,
    pub(crate) level: Option<Spanned<u8>>,
    pub(crate) timeout: Option<Text<Duration>>,
}

/// `[[group]]`
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Group {
    pub(crate) name: Text<Name>,
    pub(crate) guarded: Option<Spanned<bool>>,
    pub(crate) members: Spanned<Vec<Text<Name>>>,
    pub(crate) prefer: Option<Spanned<Vec<Text<Name>>>>,
    pub(crate) priority: Option<Spanned<i16>>,
    pub(crate) weight: Option<Spanned<u16>>,
    pub(crate) clones: Option<Text<Clones>>,
    pub(crate) promotes: Option<Text<Name>>,
    pub(crate) stickiness: Option<Spanned<i32>>,
    pub(crate) failback: Option<Text<Failback>>,
    pub(crate) failback_delay: Option<Text<Duration>>,
    pub(crate) migration_threshold: Option<Spanned<u8>>,
    pub(crate) failure_timeout: Option<Text<Duration>>,
    pub(crate) health: Option<Text<HealthRule>>,
    pub(crate) start_failure_is_fatal: Option<Spanned<bool>>,
    pub(crate) requires_services: Option<Spanned<bool>>,
    pub(crate) retry_when_down: Option<Spanned<bool>>,
    pub(crate) on_stop_failure: Option<Text<OnStopFailure>>,
}

/// `[[location]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Location {
    pub(crate) group: Text<Name>,
    pub(crate) node: Option<Text<Name>>,
    pub(crate) nodes: Option<Spanned<Vec<Text<Name>>>>,
    pub(crate) score: Text<Worth>,
}

/// `[[colocation]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Colocation {
    pub(crate) group: Text<Name>,
    pub(crate) with: Text<Name>,
    pub(crate) score: Text<Affinity>,
}

/// `[[order]]`
#[derive(Debug, Deserialize)]
pub(crate) struct Order {
    pub(crate) first: Text<Name>,
    pub(crate) then: Text<Name>,
    pub(crate) kind: Option<Text<OrderKind>>,
}

/// The values of `failback`. Its delay is a key of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failback {
    Auto,
    Delayed,
    Manual,
}

/// The values of an order's `kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderKind {
    Must,
    Should,
}

impl Choice for Profile {
    const WHAT: &'static str = "a timing profile";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("default", Self::Default),
        ("lab", Self::Lab),
        ("fast", Self::Fast),
        ("prompt", Self::Prompt),
        ("instant", Self::Instant),
    ];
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

impl Choice for Firmware {
    const WHAT: &'static str = "a firmware selection";
    const WORDS: &'static [(&'static str, Self)] = &[("found", Self::Found), ("all", Self::All)];
}

impl Choice for Failback {
    const WHAT: &'static str = "a failback rule";
    const WORDS: &'static [(&'static str, Self)] =
        &[("auto", Self::Auto), ("delayed", Self::Delayed), ("manual", Self::Manual)];
}

impl Choice for HealthRule {
    const WHAT: &'static str = "a policy for unhealthy nodes";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("none", Self::None),
        ("migrate-on-red", Self::MigrateOnRed),
        ("only-green", Self::OnlyGreen),
    ];
}

impl Choice for OnStopFailure {
    const WHAT: &'static str = "a policy for failed stops";
    const WORDS: &'static [(&'static str, Self)] =
        &[("fence", Self::Fence), ("block", Self::Block)];
}

impl Choice for OrderKind {
    const WHAT: &'static str = "a kind of order constraint";
    const WORDS: &'static [(&'static str, Self)] =
        &[("must", Self::Must), ("should", Self::Should)];
}
