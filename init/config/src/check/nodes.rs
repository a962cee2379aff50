//! `[[node]]`, its ports, serial lines and controllers.

use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

use kodo_engine::limits;
use kodo_node::limits as node;
use toml::Spanned;

use super::wires::{distinct, own_networks, same_networks};
use super::{Unique, fences, suggest, take, take_all, too_many};
use crate::cluster::{self, Cidr, Fence, NicId, Role};
use crate::diagnostic::Sink;
use crate::partition::PartitionName;
use crate::raw;
use crate::read::{Entry, NodeEntry};
use crate::secrets::Loader;
use crate::serial_number::SerialNumber;
use crate::value::{Name, Text};

/// The rates that the kernel's serial drivers set exactly.
const BAUDS: [u32; 10] =
    [9_600, 19_200, 38_400, 57_600, 115_200, 230_400, 460_800, 921_600, 1_000_000, 1_500_000];

/// The most votes of one node. More would make no finer difference.
const VOTES: u8 = 100;

/// All nodes, and whether all of their ports and lines could be read.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) list: Vec<Node>,
    pub(crate) complete: bool,
}

/// One node, with the places of its values.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) span: Range<usize>,
    pub(crate) name: Option<Spanned<String>>,
    /// As written; 1 by default.
    pub(crate) votes: Spanned<u8>,
    /// The place of `voter = true`.
    pub(crate) voter: Option<Range<usize>>,
    /// As written; no limit by default.
    pub(crate) capacity: Option<Spanned<u16>>,
    pub(crate) state_partition: Option<Spanned<PartitionName>>,
    pub(crate) heartbeat_partition: Option<Spanned<PartitionName>>,
    pub(crate) serial_number: Option<Spanned<SerialNumber>>,
    pub(crate) nics: Vec<Nic>,
    pub(crate) serial: Vec<Serial>,
    pub(crate) fences: Vec<Spanned<Fence>>,
}

#[derive(Debug)]
pub(crate) struct Nic {
    pub(crate) span: Range<usize>,
    pub(crate) role: Spanned<Role>,
    pub(crate) id: Option<Spanned<NicId>>,
    pub(crate) addresses: Vec<Spanned<Cidr>>,
    pub(crate) gateways: Vec<Spanned<IpAddr>>,
}

#[derive(Debug)]
pub(crate) struct Serial {
    pub(crate) span: Range<usize>,
    pub(crate) device: Spanned<String>,
    pub(crate) baud: Spanned<u32>,
    /// The node at the other end.
    pub(crate) peer: Option<Spanned<String>>,
    pub(crate) keepalive: Option<Spanned<Duration>>,
}

impl Nic {
    /// The address of this port that is in the same network as `address`.
    pub(crate) fn toward(&self, address: IpAddr) -> Option<&Spanned<Cidr>> {
        let mut own = self.addresses.iter();
        own.find(|own| own.get_ref().contains(address))
    }
}

impl Node {
    /// The name of the node for messages.
    pub(crate) fn title(&self) -> &str {
        self.name.as_ref().map_or("this node", |name| name.get_ref().as_str())
    }

    pub(crate) fn runs(&self) -> bool {
        self.voter.is_none()
    }

    /// The ports with this role, in order.
    pub(crate) fn ports(&self, role: Role) -> impl Iterator<Item = &Nic> {
        self.nics.iter().filter(move |nic| *nic.role.get_ref() == role)
    }

    /// The node without the places of its values.
    pub(crate) fn finish(self) -> Option<cluster::Node> {
        let plain = |nic: Nic| {
            Some(cluster::Nic {
                role: nic.role.into_inner(),
                id: nic.id?.into_inner(),
                addresses: nic.addresses.into_iter().map(Spanned::into_inner).collect(),
                gateways: nic.gateways.into_iter().map(Spanned::into_inner).collect(),
            })
        };
        Some(cluster::Node {
            name: self.name?.into_inner(),
            votes: self.votes.into_inner(),
            voter: self.voter.is_some(),
            capacity: self.capacity.map_or(u16::MAX, Spanned::into_inner),
            state_partition: self.state_partition.map(|name| name.into_inner().0),
            heartbeat_partition: self.heartbeat_partition.map(|name| name.into_inner().0),
            serial_number: self.serial_number.map(|number| number.into_inner().0),
            nics: self.nics.into_iter().map(plain).collect::<Option<_>>()?,
            serial: self
                .serial
                .into_iter()
                .map(|line| cluster::Serial {
                    device: line.device.into_inner(),
                    baud: line.baud.into_inner(),
                })
                .collect(),
            fences: self.fences.into_iter().map(Spanned::into_inner).collect(),
        })
    }
}

impl Nodes {
    /// The node that has this address as its own, and the place of that address.
    pub(crate) fn owner(&self, address: IpAddr) -> Option<(&Node, &Spanned<Cidr>)> {
        self.list.iter().find_map(|node| {
            let mut own = node.nics.iter().flat_map(|nic| &nic.addresses);
            Some((node, own.find(|own| own.get_ref().address == address)?))
        })
    }

    /// The position of the node with this name, and the place of the name. Refuses a name that is
    /// no node's, and a voter's where `wanted` is a node that runs groups.
    pub(crate) fn named(
        &self,
        sink: &mut Sink<'_>,
        text: Text<Name>,
        wanted: &str,
    ) -> Option<Spanned<usize>> {
        let name = take(sink, text)?;
        let (place, name) = (name.span(), name.into_inner().0);
        let known = || self.list.iter().filter_map(|node| node.name.as_ref());
        let same = |node: &Node| node.name.is_some() && node.title() == name;
        let Some(position) = self.list.iter().position(same) else {
            if self.complete {
                let known: Vec<&str> = known().map(|name| name.get_ref().as_str()).collect();
                let item = sink.error(place, format!("there is no node `{name}`"));
                suggest(item, &name, &known);
            }
            return None;
        };
        if let Some(voter) = &self.list[position].voter {
            sink.error(place, format!("`{name}` is a voter"))
                .see(voter, "it runs nothing")
                .because(wanted)
                .help("remove it here, or remove its `voter`");
            return None;
        }
        Some(Spanned::new(place, position))
    }
}

pub(crate) fn read(
    sink: &mut Sink<'_>,
    tables: Vec<NodeEntry>,
    load: Loader<'_>,
    readable: bool,
) -> Nodes {
    let mut complete = readable;
    let count = tables.len();
    too_many(sink, "nodes", &tables, limits::NODES);
    let list: Vec<_> =
        tables.into_iter().map(|table| one(sink, table, load, &mut complete)).collect();
    if count == 0 && readable {
        sink.error(0..0, "the file has no `[[node]]`")
            .help("write one `[[node]]` table for each machine");
    }
    complete &= (1..=limits::NODES).contains(&count);
    if complete {
        complete &= somebody_runs(sink, &list);
    }
    if complete {
        for node in list.iter().filter(|node| node.ports(Role::Lan).next().is_none()) {
            sink.error(&node.span, format!("{} has no lan port", node.title()))
                .because("clients, VIPs, pings and operators reach a node through it")
                .help("add a `[[node.nic]]` with `role = \"lan\"`, `mac` and `address`");
            complete = false;
        }
    }
    distinct(sink, &list);
    same_networks(sink, &list);
    Nodes { list, complete }
}

/// Reports whether there are nodes to run groups. Returns whether there is any.
fn somebody_runs(sink: &mut Sink<'_>, list: &[Node]) -> bool {
    let runners: Vec<_> = list.iter().filter(|node| node.runs()).collect();
    match runners[..] {
        [] => {
            let place = list.first().and_then(|node| node.voter.clone());
            sink.error(place.unwrap_or(0..0), "every node is a voter")
                .because("a voter runs nothing, so nothing would ever run")
                .help("remove `voter` from the nodes that run groups");
        }
        [only] => {
            sink.warning(&only.span, format!("{} is the only node that runs groups", only.title()))
                .because("nothing takes over when it fails")
                .help("write a `[[node]]` table for a second machine");
        }
        _ => {}
    }
    !runners.is_empty()
}

fn one(sink: &mut Sink<'_>, table: NodeEntry, load: Loader<'_>, complete: &mut bool) -> Node {
    *complete &= table.table.is_some();
    let (name, votes, voter, capacity, partitions, serial_number) = match table.table {
        Some(raw) => (
            take(sink, raw.name),
            raw.votes,
            raw.voter,
            raw.capacity,
            [raw.state_partition, raw.heartbeat_partition].map(|name| take(sink, name?)),
            raw.serial_number.and_then(|number| take(sink, number)),
        ),
        None => Default::default(),
    };
    let [state_partition, heartbeat_partition] = partitions;
    *complete &= name.is_some();
    let voter = voter.filter(|voter| *voter.get_ref()).map(|voter| voter.span());
    let votes = votes.unwrap_or_else(|| Spanned::new(table.span.clone(), 1));
    if *votes.get_ref() > VOTES {
        *complete = false;
        sink.error(&votes, format!("{} votes are too many for one node", votes.get_ref()))
            .help(format!("write 0 to {VOTES}; only the proportion between the nodes counts"));
    }
    if let Some(voter) = &voter
        && *votes.get_ref() == 0
    {
        sink.error(&votes, "this voter has no vote")
            .see(voter, "it runs nothing either")
            .help("give it 1 vote, or remove the node");
    }
    if let Some((voter, capacity)) = voter.as_ref().zip(capacity.as_ref()) {
        sink.error(capacity, "a voter has no capacity")
            .see(voter, "it runs nothing")
            .help("remove `capacity` here, or `voter` if the node runs groups");
    }
    too_many(sink, "ports on one node", &table.nics, node::PORTS);
    let lines = node::LINES - usize::from(heartbeat_partition.is_some());
    too_many(sink, "serial lines on one node", &table.serial, lines);
    let read = Node {
        span: table.span,
        name: name.map(string),
        votes,
        voter,
        capacity,
        state_partition,
        heartbeat_partition,
        serial_number,
        nics: table.nics.into_iter().filter_map(|nic| port(sink, nic, complete)).collect(),
        serial: table.serial.into_iter().filter_map(|entry| line(sink, entry, complete)).collect(),
        fences: fences::read(sink, table.fences, load),
    };
    own_networks(sink, &read);
    read
}

fn port(sink: &mut Sink<'_>, entry: Entry<raw::Nic>, complete: &mut bool) -> Option<Nic> {
    let (span, raw) = (entry.span, entry.value);
    let addressed = raw.address.is_some();
    let wanted =
        raw.address.as_ref().map_or(0, Vec::len) + raw.gateway.as_ref().map_or(0, Vec::len);
    let addresses = take_all(sink, raw.address);
    let gateways = take_all(sink, raw.gateway);
    *complete &= addresses.len() + gateways.len() == wanted;

    let ways = [raw.mac.is_some(), raw.pci.is_some(), raw.order.is_some()];
    let mac = raw.mac.and_then(|mac| take(sink, mac));
    let mac = mac.map(|mac| Spanned::new(mac.span(), NicId::Mac(mac.into_inner())));
    let pci = raw.pci.and_then(|pci| take(sink, pci));
    let pci = pci.map(|pci| Spanned::new(pci.span(), NicId::Pci(pci.into_inner())));
    let mut ids: Vec<_> = mac.into_iter().chain(pci).collect();
    if let Some(order) = raw.order {
        let limit = u8::try_from(node::PORTS).unwrap_or(u8::MAX);
        if (1..=limit).contains(order.get_ref()) {
            sink.warning(&order, "a port found by `order` is for labs")
                .because("the kernel numbers ports as their drivers happen to appear: a new card or kernel may exchange them")
                .help("write `mac` or `pci` instead");
            ids.push(Spanned::new(order.span(), NicId::Order(*order.get_ref())));
        } else {
            sink.error(&order, format!("`order` counts the ports of a node from 1 to {limit}"))
                .help("write 1 for the first port");
        }
    }
    let ways = ways.into_iter().filter(|way| *way).count();
    if ways != 1 {
        let place = ids.last().map_or(span.clone(), Spanned::span);
        let wrong = match ways {
            0 => "this port says neither `mac` nor `pci`",
            _ => "this port is described in more than one way",
        };
        sink.error(place, wrong)
            .because("every port is found in exactly one way")
            .help("write `mac = \"52:54:00:00:01:01\"` or `pci = \"0000:03:00.0\"`, one of them");
    }
    let role = take(sink, raw.role);
    let lost = !addressed && role.as_ref().is_some_and(|role| *role.get_ref() == Role::Lan);
    *complete &= role.is_some() && !ids.is_empty() && !lost;
    let nic = Nic { span, role: role?, id: ids.into_iter().next(), addresses, gateways };
    addresses_of(sink, &nic, addressed);
    Some(nic)
}

/// Checks a port's addresses and gateways by themselves.
fn addresses_of(sink: &mut Sink<'_>, nic: &Nic, addressed: bool) {
    let limit = kodo_netstack::limits::ADDRESSES;
    too_many(sink, "addresses on one port", &nic.addresses, limit);
    let odd = nic.addresses.iter().filter(|address| !usable(sink, address));
    let sound = odd.count() == 0;
    match nic.role.get_ref() {
        Role::Lan if !addressed => {
            sink.error(&nic.span, "this lan port has no `address`")
                .because("pings to the ping group and the operators' API use the node's own address, not the VIP")
                .help("write `address = [\"192.168.0.18/24\"]` with an address that no other machine has");
        }
        Role::Crossover => {
            if let Some(gateway) = nic.gateways.first() {
                sink.error(gateway, "a crossover port has no gateway")
                    .because("it leads to other nodes only; nothing is routed through it")
                    .help("move `gateway` to the lan port");
                return;
            }
        }
        Role::Lan => {}
    }
    let mut families = Unique::new();
    for gateway in &nic.gateways {
        let address = *gateway.get_ref();
        if let Some(first) = families.insert(address.is_ipv4(), gateway.span()) {
            sink.error(gateway, "a second default gateway of the same family")
                .see(first, "the first one")
                .because("the kernel would use one of the two")
                .help("keep one");
        }
        if nic.addresses.iter().any(|own| own.get_ref().address == address) {
            sink.error(gateway, format!("the gateway {address} is this port's own address"))
                .help("write the router's address");
        } else if sound
            && !nic.addresses.is_empty()
            && !nic
                .addresses
                .iter()
                .any(|own| own.get_ref().contains(address) || on_link(own.get_ref(), address))
        {
            let networks = nic.addresses.iter().map(|own| own.get_ref().to_string());
            let networks: Vec<_> = networks.collect();
            sink.error(
                gateway,
                format!("the gateway {address} is in none of this port's networks"),
            )
            .because(format!(
                "a gateway must be reachable directly; the port has {}",
                networks.join(", ")
            ))
            .help("correct the gateway, or the prefix length of the address");
        }
    }
}

/// Whether a gateway is a router's link-local address. Every port with IPv6 reaches that.
fn on_link(own: &Cidr, gateway: IpAddr) -> bool {
    matches!((own.address, gateway), (IpAddr::V6(_), IpAddr::V6(gateway)) if gateway.is_unicast_link_local())
}

/// Refuses an address that no host may have. Returns whether a host may have it.
pub(crate) fn usable(sink: &mut Sink<'_>, address: &Spanned<Cidr>) -> bool {
    let Cidr { address: ip, prefix } = *address.get_ref();
    let odd = match ip {
        _ if ip.is_unspecified() => Some("means \"no address\""),
        _ if ip.is_loopback() => Some("never leaves its machine"),
        _ if ip.is_multicast() => Some("is a multicast group"),
        IpAddr::V4(v4) if v4.is_broadcast() => Some("is the broadcast address"),
        IpAddr::V4(v4) if v4.is_link_local() => {
            Some("is link-local: hosts make these up for themselves")
        }
        IpAddr::V6(v6) if v6.is_unicast_link_local() => {
            Some("is link-local: every port makes one for itself")
        }
        _ if address.get_ref().is_network_or_broadcast() => {
            Some("is its network's own or broadcast address")
        }
        _ => None,
    };
    let Some(odd) = odd else { return true };
    sink.error(address, format!("{ip}/{prefix} {odd}"))
        .help("write an address that your network plan gives to this host");
    false
}

fn string(name: Spanned<Name>) -> Spanned<String> {
    Spanned::new(name.span(), name.into_inner().0)
}

fn line(sink: &mut Sink<'_>, entry: Entry<raw::Serial>, complete: &mut bool) -> Option<Serial> {
    let (span, raw) = (entry.span, entry.value);
    let written = (raw.keepalive.is_some(), raw.peer.is_some());
    let keepalive = raw.keepalive.and_then(|text| take(sink, text));
    let peer = raw.peer.and_then(|text| take(sink, text)).map(string);
    *complete &= written == (keepalive.is_some(), peer.is_some());
    let baud = raw.baud.unwrap_or_else(|| Spanned::new(span.clone(), 115_200));
    if !BAUDS.contains(baud.get_ref()) {
        let rates: Vec<_> = BAUDS.iter().map(u32::to_string).collect();
        sink.error(&baud, format!("{} baud is not a rate that serial ports have", baud.get_ref()))
            .help(format!("write one of {}", rates.join(", ")));
    }
    let device = raw.device.get_ref();
    let name = device.strip_prefix("/dev/").unwrap_or(device);
    let shaped = name.strip_prefix("tty").is_some_and(|rest| {
        let digits = rest.trim_start_matches(|c: char| c.is_ascii_uppercase());
        digits.len() < rest.len()
            && !digits.is_empty()
            && digits.bytes().all(|c| c.is_ascii_digit())
    });
    let place = raw.device.span();
    if !shaped || name.len() > 16 {
        sink.error(place, format!("\"{device}\" is not a serial port"))
            .help("write its name under /dev, such as \"ttyS1\" or \"ttyUSB0\"");
    } else if name == "ttyS0" {
        sink.error(place, "ttyS0 is the node's console")
            .because("the kernel writes its messages there, between the heartbeats")
            .help("use the second port")
            .fix("\"ttyS1\"");
    } else if name != device {
        sink.error(place, format!("\"{device}\" is a path; a name under /dev is wanted"))
            .help("leave out /dev/")
            .fix(format!("\"{name}\""));
    } else {
        return Some(Serial { span, device: raw.device, baud, peer, keepalive });
    }
    *complete = false;
    None
}
