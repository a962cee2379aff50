//! `[[node]]`: one node and the list of all nodes.

pub(crate) mod changes;
pub(crate) mod disks;
pub(crate) mod network;
pub(crate) mod partition;
mod serial_number;

use core::net::IpAddr;
use core::ops::Range;

use kodo_config_derive::Documented;
use kodo_engine::limits;
use kodo_node::limits as node;
use kodo_settings::network::Cidr;
use serde::Deserialize;
use toml::Spanned;

use self::network::consistency::{
    check_prefix_lengths, refuse_duplicates, refuse_overlapping_networks,
};
use self::network::nic::{Nic, read_port};
use self::network::serial::{Serial, read_serial_link};
use self::partition::PartitionName;
use self::serial_number::SerialNumber;
use crate::cluster::{self, Fence, NicRole};
use crate::diagnostic::{DiagnosticSink, Located};
use crate::features::fence;
use crate::shared::check::{suggest, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::refuse_too_many;
use crate::shared::secrets::Loader;
use crate::shared::value::{Name, Text};

/// The most votes of one node. More would make no finer difference.
const MAX_VOTES: u8 = 100;

/// Write one `[[node]]` table for each machine.
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name, and its host name.
    pub(crate) name: Text<Name>,
    /// Its weight in a quorum.
    ///
    /// Default: `1`
    pub(crate) votes: Option<Spanned<u8>>,
    /// `true`: the node counts towards quorum, but runs no groups.
    ///
    /// Default: `false`
    pub(crate) voter: Option<Spanned<bool>>,
    /// The highest total `weight` of the groups that the node may run.
    ///
    /// Default: no limit
    ///
    /// Change: live
    pub(crate) capacity: Option<Spanned<u16>>,
    /// The name of a partition that keeps operator settings and applied files [through a loss of
    /// all power](../operate/configuration-changes.md#through-a-power-loss-of-all-nodes).
    pub(crate) state_partition: Option<Text<PartitionName>>,
    /// The name of a partition on a shared disk that [carries
    /// heartbeats](../configure/shared-disks.md#heartbeats-over-a-disk).
    pub(crate) heartbeat_partition: Option<Text<PartitionName>>,
    /// The machine's serial number, as `dmidecode -s system-serial-number` prints it. A node that
    /// boots from [`kodo.img`](../deploy/booting.md) identifies itself by this number or by a
    /// `mac`.
    pub(crate) serial_number: Option<Text<SerialNumber>>,
}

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

impl Node {
    /// The name of the node for messages.
    pub(crate) fn display_name(&self) -> &str {
        self.name.as_ref().map_or("this node", |name| name.get_ref().as_str())
    }

    /// Whether the node may run groups, which a voter does not.
    pub(crate) fn runs_groups(&self) -> bool {
        self.voter.is_none()
    }

    /// The ports with this role, in order.
    pub(crate) fn ports(&self, role: NicRole) -> impl Iterator<Item = &Nic> {
        self.nics.iter().filter(move |nic| *nic.role.get_ref() == role)
    }

    /// The node without the places of its values.
    pub(crate) fn finish(self) -> Option<cluster::Node> {
        Some(cluster::Node {
            name: self.name?.into_inner(),
            votes: self.votes.into_inner(),
            voter: self.voter.is_some(),
            capacity: self.capacity.map_or(u16::MAX, Spanned::into_inner),
            state_partition: self.state_partition.map(|name| name.into_inner().0),
            heartbeat_partition: self.heartbeat_partition.map(|name| name.into_inner().0),
            serial_number: self.serial_number.map(|number| number.into_inner().0),
            nics: self.nics.iter().map(Nic::without_spans).collect::<Option<_>>()?,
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
    pub(crate) fn address_owner(&self, address: IpAddr) -> Option<(&Node, &Spanned<Cidr>)> {
        self.list.iter().find_map(|node| {
            let mut own = node.nics.iter().flat_map(|nic| &nic.addresses);
            Some((node, own.find(|own| own.get_ref().address == address)?))
        })
    }

    /// The position of the node with this name, and the place of the name. Refuses an unknown name
    /// and a voter; `reason` explains why a voter does not fit.
    pub(crate) fn find_by_name(
        &self,
        sink: &mut DiagnosticSink<'_>,
        text: Text<Name>,
        reason: &str,
    ) -> Option<Spanned<usize>> {
        let name = take_parsed(sink, text)?;
        let place = name.span();
        let name = name.into_inner().0;
        let known = || self.list.iter().filter_map(|node| node.name.as_ref());
        let same = |node: &Node| node.name.is_some() && node.display_name() == name;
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
                .see(voter, "a voter runs no groups")
                .because(reason)
                .help("remove it here, or remove its `voter`");
            return None;
        }
        Some(Spanned::new(place, position))
    }
}

/// Checks all `[[node]]` tables, alone and against each other. `readable` is false if a table of
/// the file could not be parsed.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<NodeEntry>,
    load: Loader<'_>,
    readable: bool,
) -> Nodes {
    let mut complete = readable;
    let count = tables.len();
    refuse_too_many(sink, "nodes", &tables, limits::NODES);
    let list: Vec<_> =
        tables.into_iter().map(|table| read_node(sink, table, load, &mut complete)).collect();
    if count == 0 && readable {
        sink.error(0..0, "the file has no `[[node]]`")
            .help("write one `[[node]]` table for each machine");
    }
    complete &= (1..=limits::NODES).contains(&count);
    if complete {
        complete &= check_non_voters(sink, &list);
    }
    if complete {
        for node in list.iter().filter(|node| node.ports(NicRole::Lan).next().is_none()) {
            sink.error(&node.span, format!("{} has no LAN NIC", node.display_name()))
                .because("clients, VIPs, pings and operators use a node's LAN NIC")
                .help("add a `[[node.nic]]` with `role = \"lan\"`, `mac` and `address`");
            complete = false;
        }
    }
    refuse_duplicates(sink, &list);
    check_prefix_lengths(sink, &list);
    Nodes { list, complete }
}

/// Refuses a file with only voters, and warns if only one node runs groups. Returns whether any
/// does.
fn check_non_voters(sink: &mut DiagnosticSink<'_>, list: &[Node]) -> bool {
    let runners: Vec<_> = list.iter().filter(|node| node.runs_groups()).collect();
    match runners[..] {
        [] => {
            let place = list.first().and_then(|node| node.voter.clone());
            sink.error(place.unwrap_or(0..0), "every node is a voter")
                .because("a voter runs no groups, so nothing would ever run")
                .help("remove `voter` from the nodes that run groups");
        }
        [only] => {
            sink.warning(
                &only.span,
                format!("{} is the only node that runs groups", only.display_name()),
            )
            .because("there is no failover when it fails")
            .help("write a `[[node]]` table for a second machine");
        }
        _ => {}
    }
    !runners.is_empty()
}

/// Checks one `[[node]]` with its sub-tables. Clears `complete` if later checks cannot rely on it.
fn read_node(
    sink: &mut DiagnosticSink<'_>,
    table: NodeEntry,
    load: Loader<'_>,
    complete: &mut bool,
) -> Node {
    *complete &= table.table.is_some();
    let (name, votes, voter, capacity, partitions, serial_number) = match table.table {
        Some(raw) => (
            take_parsed(sink, raw.name),
            raw.votes,
            raw.voter,
            raw.capacity,
            [raw.state_partition, raw.heartbeat_partition].map(|name| take_parsed(sink, name?)),
            raw.serial_number.and_then(|number| take_parsed(sink, number)),
        ),
        None => Default::default(),
    };
    let [state_partition, heartbeat_partition] = partitions;
    *complete &= name.is_some();
    let voter = voter.filter(|voter| *voter.get_ref()).map(|voter| voter.span());
    let votes = votes.unwrap_or_else(|| Spanned::new(table.span.clone(), 1));
    if *votes.get_ref() > MAX_VOTES {
        *complete = false;
        sink.error(&votes, format!("{} votes are too many for one node", votes.get_ref()))
            .help(format!("write 0 to {MAX_VOTES}; only the ratio between the nodes matters"));
    }
    if let Some(voter) = &voter
        && *votes.get_ref() == 0
    {
        sink.error(&votes, "this voter has no vote")
            .see(voter, "a voter runs no groups either")
            .help("give it 1 vote, or remove the node");
    }
    if let Some((voter, capacity)) = voter.as_ref().zip(capacity.as_ref()) {
        sink.error(capacity, "a voter has no capacity")
            .see(voter, "a voter runs no groups")
            .help("remove `capacity` here, or `voter` if the node runs groups");
    }
    refuse_too_many(sink, "network ports on one node", &table.nics, node::PORTS);
    let lines = node::LINES - usize::from(heartbeat_partition.is_some());
    refuse_too_many(sink, "serial links on one node", &table.serial, lines);
    *complete &= table.nics.len() <= node::PORTS;
    let nics = table.nics.into_iter().take(node::PORTS);
    let mut nics: Vec<Nic> = nics.filter_map(|nic| read_port(sink, nic, complete)).collect();
    network::wires::check_shared_nics(sink, &mut nics);
    let read = Node {
        span: table.span,
        name: name.map(spanned_string),
        votes,
        voter,
        capacity,
        state_partition,
        heartbeat_partition,
        serial_number,
        nics,
        serial: table
            .serial
            .into_iter()
            .filter_map(|entry| read_serial_link(sink, entry, complete))
            .collect(),
        fences: fence::read(sink, table.fences, load),
    };
    refuse_overlapping_networks(sink, &read);
    read
}

pub(crate) fn spanned_string(name: Spanned<Name>) -> Spanned<String> {
    Spanned::new(name.span(), name.into_inner().0)
}

/// A `[[node]]` with its sub-tables.
#[derive(Debug)]
pub(crate) struct NodeEntry {
    pub(crate) span: Range<usize>,
    pub(crate) table: Option<Table>,
    pub(crate) nics: Vec<Entry<network::nic::Table>>,
    pub(crate) serial: Vec<Entry<network::serial::Table>>,
    pub(crate) fences: Vec<Entry<fence::Table>>,
}

impl Located for NodeEntry {
    fn span(&self) -> Range<usize> {
        self.span.clone()
    }
}
