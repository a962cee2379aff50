//! `[[node.nic]]`: one port by itself.

use core::net::IpAddr;
use core::ops::{Range, RangeInclusive};

use kodo_config_derive::Documented;
use kodo_node::limits as node;
use kodo_settings::network::{Cidr, LinkSettings, Mac, NicId, PciAddress};
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{self, Bond, BondMode, NicRole, Route, Transport, Tuning};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{take_all, take_parsed, without_spans};
use crate::shared::entry::Entry;
use crate::shared::lists::refuse_too_many;
use crate::shared::spelling::{Dhcp, OneOrList};
use crate::shared::value::{Choice, Text};

/// 0 and 4095 are reserved (IEEE 802.1Q).
const VLANS: RangeInclusive<u16> = 1..=4094;
/// From what heartbeats need to the usual largest jumbo frame.
const MTUS: RangeInclusive<u16> = kodo_netstack::limits::MTU..=9216;
const RINGS: RangeInclusive<u16> = 64..=32_768;

/// A network port of the preceding `[[node]]`: a NIC, a bond, or a VLAN on either. Exactly one of
/// `mac`, `pci`, `order` and `bond` identifies it. Ports on the same NIC or bond repeat that key,
/// and differ in `vlan`. Each node's first `"lan"` port is on LAN 1, its second on LAN 2, and so
/// on.
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// `"lan"` for clients, addresses and operators, `"crossover"` for a cable between nodes;
    /// heartbeats use both. `"management"` for operators and BMCs only.
    pub(crate) role: Text<NicRole>,
    /// Its MAC address.
    pub(crate) mac: Option<Text<Mac>>,
    /// Its PCI address: `"0000:03:00.0"`.
    pub(crate) pci: Option<Text<PciAddress>>,
    /// 1 for the first NIC that the kernel finds, 2 for the second; only for labs, because a new
    /// NIC or kernel may change the order.
    pub(crate) order: Option<Spanned<u8>>,
    /// The MAC or PCI addresses of two or more NICs that work as one link. The bond has the MAC
    /// address of its first NIC.
    pub(crate) bond: Option<Spanned<Vec<Text<NicId>>>>,
    /// `"active-backup"` or `"802.3ad"` (LACP).
    ///
    /// Default: `"active-backup"`
    pub(crate) bond_mode: Option<Text<BondMode>>,
    /// Its VLAN id, from 1 to 4094.
    ///
    /// Default: untagged
    pub(crate) vlan: Option<Spanned<u16>>,
    /// The largest packet in bytes, from 1300 to 9216.
    ///
    /// Default: `1500`
    pub(crate) mtu: Option<Spanned<u16>>,
    /// The number of entries in each receive ring, from 64 to 32768. If several VLANs share a NIC,
    /// the largest of their values applies. A size that the NIC refuses is logged.
    ///
    /// Default: [up to 2048](sizing.md#processors-and-nics)
    pub(crate) rx_ring: Option<Spanned<u16>>,
    /// Like `rx_ring`, for the transmit rings.
    ///
    /// Default: the driver's
    pub(crate) tx_ring: Option<Spanned<u16>>,
    /// In Mbit/s, with full duplex. With autonegotiation, only this speed is offered.
    ///
    /// Default: the driver's
    pub(crate) speed: Option<Spanned<u32>>,
    /// `false`: forces `speed`. Copper from 1 Gbit/s up needs autonegotiation.
    ///
    /// Default: the driver's
    pub(crate) autoneg: Option<Spanned<bool>>,
    /// Forward error correction: `"auto"`, `"off"`, `"rs"` or `"baser"`.
    ///
    /// Default: the driver's
    pub(crate) fec: Option<Spanned<String>>,
    /// `true`: Ethernet flow control. A pause frame stops the whole port, heartbeats included.
    ///
    /// Default: `false`
    pub(crate) pause: Option<Spanned<bool>>,
    /// Offloads to turn off, as `ethtool -K` names them: `["tso", "gro"]`. The others are rx and tx
    /// (checksums), sg, gso, lro, rxvlan and txvlan.
    pub(crate) disable_offloads: Option<Vec<Spanned<String>>>,
    /// For `"802.3ad"`. With `"layer3+4"`, the connections between two hosts are spread over all
    /// NICs of the bond. The setting applies to all VLANs of the bond.
    ///
    /// Default: `"layer2+3"`
    pub(crate) bond_hash: Option<Text<BondHash>>,
    /// Up to 4 addresses with prefix length: `["192.168.0.18/24", "fd00::18/64"]`. One management
    /// port may use `"dhcp"`.
    pub(crate) address: Option<Spanned<OneOrList<Dhcp, Cidr>>>,
    /// Default gateways: `["192.168.0.1"]`. If several ports have one, the first port with carrier
    /// is used.
    pub(crate) gateway: Option<Vec<Text<IpAddr>>>,
    /// Up to 16 static routes: `["10.8.0.0/16 via 192.168.0.2"]`.
    pub(crate) routes: Option<Vec<Text<Route>>>,
    /// `"udp"` for a network that passes only IP or has routers; `"none"`. A LAN port defaults to
    /// `"none"` if an earlier port of the same NIC or bond carries heartbeats.
    ///
    /// Default: `"ethernet"`
    pub(crate) heartbeat: Option<Text<Transport>>,
    /// `true`: the node routes the packets that arrive on this LAN port.
    ///
    /// Default: `false`
    pub(crate) forward: Option<Spanned<bool>>,
}

/// One port, with the places of its values.
#[derive(Debug)]
pub(crate) struct Nic {
    pub(crate) span: Range<usize>,
    pub(crate) role: Spanned<NicRole>,
    /// Its NIC, or the members of its bond.
    pub(crate) ids: Vec<Spanned<NicId>>,
    pub(crate) bond: Option<BondMode>,
    pub(crate) vlan: Option<Spanned<u16>>,
    pub(crate) mtu: Option<Spanned<u16>>,
    pub(crate) addresses: Vec<Spanned<Cidr>>,
    pub(crate) dhcp: Option<Range<usize>>,
    pub(crate) gateways: Vec<Spanned<IpAddr>>,
    pub(crate) routes: Vec<Spanned<Route>>,
    /// As written, until [`super::wires`] fills in the default.
    pub(crate) heartbeat: Option<Spanned<Transport>>,
    pub(crate) forward: Option<Range<usize>>,
    tuning: Tuning,
    pub(super) link: LinkSettings,
    /// Whether it has addresses, and a host may have all of them.
    pub(crate) has_valid_addresses: bool,
}

impl Nic {
    /// The address of this port that is in the same network as `address`.
    pub(crate) fn address_in_network_of(&self, address: IpAddr) -> Option<&Spanned<Cidr>> {
        let mut own = self.addresses.iter();
        own.find(|own| own.get_ref().contains(address))
    }

    pub(crate) fn transport(&self) -> Transport {
        self.heartbeat.as_ref().map_or(Transport::Ethernet, |written| *written.get_ref())
    }

    /// Whether two ports of a node are on the same NIC or bond.
    pub(crate) fn shares_wire(&self, other: &Nic) -> bool {
        !self.ids.is_empty() && self.ids == other.ids
    }

    /// Whether the netstack reaches an address through this port.
    pub(crate) fn reaches(&self, address: IpAddr) -> bool {
        self.without_spans().is_some_and(|nic| nic.config().next_hop(address).is_some())
    }

    /// The port without the places of its values.
    pub(crate) fn without_spans(&self) -> Option<cluster::Nic> {
        let value = |number: &Spanned<u16>| *number.get_ref();
        Some(cluster::Nic {
            role: *self.role.get_ref(),
            id: self.ids.first()?.get_ref().clone(),
            addresses: without_spans(self.addresses.clone()),
            gateways: without_spans(self.gateways.clone()),
            bond: self.bond.map(|mode| Bond { members: without_spans(self.ids.clone()), mode }),
            vlan: self.vlan.as_ref().map(value),
            mtu: self.mtu.as_ref().map(value),
            routes: without_spans(self.routes.clone()),
            heartbeat: self.transport(),
            forward: self.forward.is_some(),
            dhcp: self.dhcp.is_some(),
            tuning: self.tuning,
            link: self.link.clone(),
        })
    }
}

/// Checks one `[[node.nic]]` table; `None` if its role is invalid. Clears `complete` if a value is
/// invalid or a LAN port has no static address, so that later checks do not rely on this port.
pub(crate) fn read_port(
    sink: &mut DiagnosticSink<'_>,
    entry: Entry<Table>,
    complete: &mut bool,
) -> Option<Nic> {
    let span = entry.span;
    let mut raw = entry.value;
    let has_address = raw.address.is_some();
    let (addresses, dhcp) =
        match raw.address.take().map(|address| (address.span(), address.into_inner())) {
            Some((_, OneOrList::List(list))) => (Some(list), None),
            Some((place, OneOrList::One(Dhcp))) => (None, Some(place)),
            None => (None, None),
        };
    let written_count = addresses.as_ref().map_or(0, Vec::len)
        + raw.gateway.as_ref().map_or(0, Vec::len)
        + raw.routes.as_ref().map_or(0, Vec::len);
    let addresses = take_all(sink, addresses);
    let gateways = take_all(sink, raw.gateway.take());
    let routes = take_all(sink, raw.routes.take());
    *complete &= addresses.len() + gateways.len() + routes.len() == written_count;

    let (ids, bond) = read_nic_ids(sink, &span, &mut raw);
    check_range(sink, raw.vlan.as_ref(), "a VLAN id", VLANS);
    check_range(sink, raw.mtu.as_ref(), "a supported MTU", MTUS);
    let tuning = read_tuning(sink, &mut raw, bond);
    let link = super::link::read(sink, &mut raw);
    let has_heartbeat_key = raw.heartbeat.is_some();
    let heartbeat = raw.heartbeat.and_then(|text| take_parsed(sink, text));
    let role = take_parsed(sink, raw.role);
    let is_lan = role.as_ref().is_some_and(|role| *role.get_ref() == NicRole::Lan);
    let lacks_address = is_lan && (!has_address || dhcp.is_some());
    *complete &= role.is_some()
        && !ids.is_empty()
        && !lacks_address
        && has_heartbeat_key == heartbeat.is_some();
    let role = role?;
    refuse_too_many(sink, "addresses on one NIC", &addresses, kodo_netstack::limits::ADDRESSES);
    let unusable = addresses.iter().filter(|address| !check_host_address(sink, address)).count();
    let nic = Nic {
        span,
        role,
        ids,
        bond,
        vlan: raw.vlan,
        mtu: raw.mtu,
        tuning,
        link,
        has_valid_addresses: unusable == 0 && !addresses.is_empty(),
        addresses,
        dhcp,
        gateways,
        routes,
        heartbeat,
        forward: raw.forward.filter(|forward| *forward.get_ref()).map(|forward| forward.span()),
    };
    check_keys_for_role(sink, &nic, has_address);
    Some(nic)
}

/// Checks a port's `rx_ring`, `tx_ring` and `bond_hash`.
fn read_tuning(sink: &mut DiagnosticSink<'_>, raw: &mut Table, bond: Option<BondMode>) -> Tuning {
    let rings = [&raw.rx_ring, &raw.tx_ring].map(|entries| {
        check_range(sink, entries.as_ref(), "the size of a ring", RINGS);
        entries.as_ref().map(|entries| *entries.get_ref())
    });
    let hash = raw.bond_hash.take().and_then(|hash| take_parsed(sink, hash));
    if let Some(hash) = hash.as_ref().filter(|_| bond != Some(BondMode::Lacp)) {
        sink.error(hash, "only a bond with LACP has a hash")
            .help("write `bond_mode = \"802.3ad\"`, or remove this line");
    }
    Tuning { rings, hashes_ports: hash.is_some_and(|hash| *hash.get_ref() == BondHash::Ports) }
}

/// Reads the one way in which the port's NICs are identified.
fn read_nic_ids(
    sink: &mut DiagnosticSink<'_>,
    span: &Range<usize>,
    raw: &mut Table,
) -> (Vec<Spanned<NicId>>, Option<BondMode>) {
    // Which of the four identifying keys are written.
    let ways = [raw.mac.is_some(), raw.pci.is_some(), raw.order.is_some(), raw.bond.is_some()];
    let mac = raw.mac.take().and_then(|mac| take_parsed(sink, mac));
    let mac = mac.map(|mac| Spanned::new(mac.span(), NicId::Mac(mac.into_inner())));
    let pci = raw.pci.take().and_then(|pci| take_parsed(sink, pci));
    let pci = pci.map(|pci| Spanned::new(pci.span(), NicId::Pci(pci.into_inner())));
    let mut ids: Vec<_> = mac.into_iter().chain(pci).collect();
    if let Some(order) = &raw.order {
        let limit = u8::try_from(node::NICS).unwrap_or(u8::MAX);
        if (1..=limit).contains(order.get_ref()) {
            sink.warning(order, "identifying a NIC by `order` is only for labs")
                .because(
                    "the kernel numbers NICs in the order in which their drivers load: a new \
                     NIC or kernel may change it",
                )
                .help("write `mac` or `pci` instead");
            ids.push(Spanned::new(order.span(), NicId::Order(*order.get_ref())));
        } else {
            sink.error(order, format!("`order` numbers the NICs of a node from 1 to {limit}"))
                .help("write 1 for the first NIC");
        }
    }
    let mode = raw.bond_mode.take().and_then(|mode| take_parsed(sink, mode));
    let bond = raw.bond.take().map(|members| {
        if members.get_ref().len() < 2 {
            sink.error(&members, "a bond needs at least two NICs")
                .help("list the MAC addresses of all members, or write `mac` instead");
        }
        ids.extend(take_all(sink, Some(members.into_inner())));
        mode.as_ref().map_or(BondMode::ActiveBackup, |mode| *mode.get_ref())
    });
    if let Some(mode) = mode.filter(|_| bond.is_none()) {
        sink.error(&mode, "this port has a `bond_mode`, but no `bond`")
            .help("list the MAC addresses of the members as `bond`, in place of `mac`");
    }
    let ways = ways.into_iter().filter(|way| *way).count();
    if ways != 1 {
        let place = ids.last().map_or(span.clone(), Spanned::span);
        let message = match ways {
            0 => "this NIC has neither `mac` nor `pci`",
            _ => "this NIC is identified in more than one way",
        };
        let help = match bond {
            Some(_) => "`bond` lists all NICs of the port: remove `mac`, `pci` and `order`",
            None => "write either `mac = \"52:54:00:00:01:01\"` or `pci = \"0000:03:00.0\"`",
        };
        sink.error(place, message).because("every NIC is identified in exactly one way").help(help);
        ids.truncate(1);
    }
    (ids, bond)
}

/// Reports an error if `value` is outside `range`. `what` names the kind of value.
fn check_range(
    sink: &mut DiagnosticSink<'_>,
    value: Option<&Spanned<u16>>,
    what: &str,
    range: RangeInclusive<u16>,
) {
    if let Some(value) = value.filter(|value| !range.contains(value.get_ref())) {
        sink.error(value, format!("{} is not {what}", value.get_ref())).help(format!(
            "write {} to {}, or remove this line",
            range.start(),
            range.end()
        ));
    }
}

/// Checks that a port has the keys that its role needs, and none that contradict it.
fn check_keys_for_role(sink: &mut DiagnosticSink<'_>, nic: &Nic, has_address: bool) {
    let role = *nic.role.get_ref();
    match role {
        NicRole::Lan if !has_address => {
            sink.error(&nic.span, "this LAN NIC has no `address`")
                .because("pings and the admin API use the node's own address, not the VIP")
                .help("write `address = [\"192.168.0.18/24\"]` with an address that no other machine has");
        }
        NicRole::Management if !has_address => {
            sink.error(&nic.span, "this management NIC has no `address`")
                .help("write `address = \"dhcp\"`, or `address = [\"10.0.0.18/24\"]`");
        }
        NicRole::Crossover if !nic.gateways.is_empty() => {
            sink.error(&nic.gateways[0], "a crossover NIC cannot have a gateway")
                .because("it connects only the nodes; nothing is routed through it")
                .help("move `gateway` to the LAN NIC");
        }
        _ => {}
    }
    if let Some(dhcp) = nic.dhcp.as_ref().filter(|_| role != NicRole::Management) {
        sink.error(dhcp, format!("a `{}` port needs a static address", role.word()))
            .because(
                "the nodes find each other by the addresses in this file, and a failover must \
                 not depend on a DHCP server",
            )
            .help(
                "write an address outside the DHCP server's pool, such as \
                 `[\"192.168.0.18/24\"]`; a further port with `role = \"management\"` may use DHCP",
            );
    }
    if let Some(forward) = nic.forward.as_ref().filter(|_| role != NicRole::Lan) {
        sink.error(forward, "only LAN ports forward packets").help("remove this line");
    }
    let heartbeat =
        nic.heartbeat.as_ref().filter(|transport| *transport.get_ref() != Transport::None);
    if let Some(heartbeat) = heartbeat.filter(|_| role == NicRole::Management) {
        sink.error(heartbeat, "a management port carries no heartbeats")
            .help("remove this line, or give the port static addresses and `role = \"lan\"`");
    }
}

/// Refuses an address that no host may have. Returns whether a host may have it.
pub(crate) fn check_host_address(sink: &mut DiagnosticSink<'_>, address: &Spanned<Cidr>) -> bool {
    let Cidr { address: ip, prefix } = *address.get_ref();
    let problem = match ip {
        _ if ip.is_unspecified() => Some("is the unspecified address"),
        _ if ip.is_loopback() => Some("is a loopback address"),
        _ if ip.is_multicast() => Some("is a multicast address"),
        IpAddr::V4(v4) if v4.is_broadcast() => Some("is the broadcast address"),
        IpAddr::V4(v4) if v4.is_link_local() => {
            Some("is link-local: hosts assign such addresses themselves")
        }
        IpAddr::V6(v6) if v6.is_unicast_link_local() => {
            Some("is link-local: every NIC generates its own")
        }
        _ if address.get_ref().is_network_or_broadcast() => {
            Some("is the network or broadcast address of its subnet")
        }
        _ => None,
    };
    let Some(problem) = problem else { return true };
    sink.error(address, format!("{ip}/{prefix} {problem}"))
        .help("write the address that is assigned to this host");
    false
}

/// By what an LACP bond chooses the member for a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BondHash {
    Addresses,
    Ports,
}

impl Choice for BondHash {
    const WHAT: &'static str = "a bond's hash";
    const WORDS: &'static [(&'static str, Self)] =
        &[("layer2+3", Self::Addresses), ("layer3+4", Self::Ports)];
}

impl NicRole {
    /// The role's name in the cluster file.
    #[must_use]
    pub fn word(self) -> &'static str {
        Choice::word(self)
    }
}

impl Choice for NicRole {
    const WHAT: &'static str = "a NIC's role";
    const WORDS: &'static [(&'static str, Self)] =
        &[("lan", Self::Lan), ("crossover", Self::Crossover), ("management", Self::Management)];
}

impl Choice for BondMode {
    const WHAT: &'static str = "a bonding mode";
    const WORDS: &'static [(&'static str, Self)] =
        &[("active-backup", Self::ActiveBackup), ("802.3ad", Self::Lacp)];
}

impl Choice for Transport {
    const WHAT: &'static str = "a heartbeat transport";
    const WORDS: &'static [(&'static str, Self)] =
        &[("ethernet", Self::Ethernet), ("udp", Self::Udp), ("none", Self::None)];
}
