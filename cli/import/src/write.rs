//! Writes the cluster file from a draft and the operator's additions.
//!
//! The checker accepts the result: settings that it refuses are left out, and noted with the
//! checker's message. Placeholders are marked. [`network`] plans the ports, [`lists`]
//! combines addresses, [`render`] writes the text, [`notes`] the comments at its end. [`balancing`]
//! and [`sections`] add balancers and proxies.

mod balancing;
mod check;
mod failover;
mod filter;
mod gateway;
mod lists;
mod network;
mod notes;
mod refused;
mod render;
mod sections;
mod timing;
mod volumes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::str::FromStr;

pub(crate) use check::check;
use kodo_engine::limits;
use kodo_node::limits as node;
use network::Network;
pub(crate) use notes::comments;
use refused::validate;

use crate::model::agents::database;
use crate::model::draft::Draft;
use crate::model::group::{Group, Member};
use crate::model::note::{ImportFault, Importance, Note, SourceLocation};

/// The source port of the sample connections that are traced through the new cluster file.
const CLIENT_PORT: u16 = 50_000;
/// Limit of addresses in `ping`.
const PING_TARGETS_MAX: usize = kodo_netstack::limits::TARGETS;

/// `--machine NAME=ADDRESS/PREFIX[,MAC[,MAC]]`: facts about a node that the files lack.
#[derive(Clone, Debug)]
pub struct NodeOption {
    name: String,
    address: IpAddr,
    prefix: u8,
    macs: Vec<String>,
}

impl FromStr for NodeOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let usage =
            "write NAME=ADDRESS/PREFIX,MAC, such as node1=192.168.0.18/24,52:54:00:00:01:01";
        let (name, rest) = text.split_once('=').ok_or(usage)?;
        let mut parts = rest.split(',');
        let (address, prefix) =
            crate::model::network::parse_address(parts.next().unwrap_or("")).ok_or(usage)?;
        let macs: Vec<String> = parts.map(str::to_owned).collect();
        let is_byte = |byte: &str| byte.len() == 2 && u8::from_str_radix(byte, 16).is_ok();
        let is_mac = |mac: &String| mac.split(':').count() == 6 && mac.split(':').all(is_byte);
        if macs.len() > 2 || !macs.iter().all(is_mac) {
            return Err(usage.to_owned());
        }
        Ok(Self { name: name.trim().to_owned(), address, prefix: prefix.ok_or(usage)?, macs })
    }
}

/// The operator's additions to the files.
#[derive(Clone, Debug, Default)]
pub struct OperatorAdditions {
    /// Each node's own address and NICs.
    pub nodes: Vec<NodeOption>,
    /// The default gateway.
    pub gateway: Option<IpAddr>,
}

/// The cluster file without its notes, and the draft with them.
pub(crate) fn write(
    mut draft: Draft,
    known: &OperatorAdditions,
) -> Result<(String, Draft), ImportFault> {
    // Complete the nodes and the VIPs.
    volumes::add_drbd_peer(&mut draft);
    let known = &resolve_node_names(&mut draft, known)?;
    if draft.nodes.len() > limits::NODES {
        return Err(ImportFault::without_place(
            format!("more than {} nodes", limits::NODES),
            "split the cluster into smaller ones",
        ));
    }
    gateway::add_vips(&mut draft, known);
    balancing::add_vips(&mut draft);
    drop_duplicates(&mut draft);
    drop_empty_groups(&mut draft);
    if draft.nodes.is_empty() && draft.groups.is_empty() {
        if let Some(Note { place, what, why, .. }) =
            draft.notes.iter().find(|note| note.weight == Importance::Lost)
        {
            let what = format!("nothing can be imported: {what}: {why}");
            return Err(ImportFault::new(
                place,
                what,
                "correct the old files, or pass the cluster's other files too",
            ));
        }
        return Err(ImportFault::without_place(
            "the files define no node and no resource",
            "pass ha.cf with haresources, or cib.xml, or every node's keepalived.conf",
        ));
    }
    let from = draft.nodes.len();
    while draft.nodes.len() < 2 {
        draft.add_unnamed_node(from, "REPLACE: the old files do not name this machine");
    }
    draft.groups.iter_mut().for_each(prefer_by_score);
    volumes::arrange(&mut draft);
    // Plan the ports, and fit the groups to the limits of a cluster.
    let mut network = Network::plan(&mut draft, known);
    drop_empty_groups(&mut draft);
    limit_groups(&mut draft);
    move_vips_last(&mut draft);
    lists::drop_excess_addresses(&mut draft);
    lists::name_lists(&mut draft);
    limit_members(&mut draft);
    drop_dangling(&mut draft);
    assign_ports(&mut draft);
    network::add_routes(&mut network, &mut draft);
    network::enable_forwarding(&mut network, &mut draft);
    let network = &network;
    drop_serial_links(&mut draft);
    drop_unreachable_ping_targets(&mut draft, network);

    filter::add(&mut draft, network)?;

    // Remove what the checker refuses. The tables are added again afterwards.
    let tables = std::mem::take(&mut draft.tables);
    refused::drop_udp_port(&mut draft, network);
    refused::drop_ping_targets(&mut draft, network);
    refused::drop_fence_devices(&mut draft, network);
    refused::drop_volumes(&mut draft, network);
    volumes::drop_diskless_databases(&mut draft);
    drop_empty_groups(&mut draft);
    refused::drop_group_keys(&mut draft, network);
    refused::fit_timing(&mut draft, network);
    timing::report_changes(&mut draft);
    if let Err(why) = validate(&draft, network) {
        return Err(ImportFault::without_place(
            format!("the result would not be a valid cluster file: {why}"),
            "correct the old files, or start from an example with `kodo init`",
        ));
    }
    refused::add_accepted_tables(&mut draft, network, &tables);
    let remarks: Vec<Note> = draft.vips().flat_map(|vip| vip.remarks.clone()).collect();
    for Note { weight, place, what, why } in remarks {
        draft.add_note(weight, &place, &what, &why);
    }
    let tables = balancing::sections(&mut draft);
    let text = sections::with_accepted(&mut draft, network, tables);
    Ok((text, draft))
}

/// The operator's additions for each node, under the node's name in the cluster file.
fn resolve_node_names(
    draft: &mut Draft,
    known: &OperatorAdditions,
) -> Result<OperatorAdditions, ImportFault> {
    let mut known = known.clone();
    for node in &mut known.nodes {
        let place = SourceLocation::new("--machine", 1);
        node.name = match &draft.listed {
            // If the files name only one machine, the operator may name the other one.
            Some(_) if draft.nodes.len() > 1 => draft.resolve_node(&node.name, &place)?,
            _ => draft.find_or_add_node(&node.name, &place)?,
        };
    }
    Ok(known)
}

/// Keeps only the first of equal VIPs.
fn drop_duplicates(draft: &mut Draft) {
    let mut copies: BTreeMap<IpAddr, Vec<SourceLocation>> = BTreeMap::new();
    for group in &mut draft.groups {
        group.members.retain(|member| {
            member.vip().is_none_or(|vip| {
                let places = copies.entry(vip.address).or_default();
                places.push(vip.place.clone());
                places.len() == 1
            })
        });
    }
    for group in &mut draft.groups {
        for vip in group.members.iter_mut().filter_map(Member::vip_mut) {
            for place in copies.remove(&vip.address).iter().flatten().skip(1) {
                let why = format!("duplicate of {}: imported once, in {}", vip.place, group.name);
                vip.add_remark(Importance::Different, place, why);
            }
        }
    }
}

/// Removes empty groups, with a note.
fn drop_empty_groups(draft: &mut Draft) {
    drop_groups(draft, |group| {
        let empty = group.members.is_empty() && group.promotes.is_none();
        empty.then(|| "none of its members was imported".to_owned())
    });
}

/// Removes the groups for which `why` returns a reason, with a note.
fn drop_groups(draft: &mut Draft, mut why: impl FnMut(&Group) -> Option<String>) {
    for group in std::mem::take(&mut draft.groups) {
        match why(&group) {
            Some(why) => draft.note_lost_group(&group, &why),
            None => draft.groups.push(group),
        }
    }
}

/// Removes the groups beyond the limit of a cluster, with a note.
fn limit_groups(draft: &mut Draft) {
    let mut kept = 0;
    drop_groups(draft, |_| {
        kept += 1;
        let why = format!("a cluster has at most {} groups", limits::GROUPS);
        (kept > limits::GROUPS).then_some(why)
    });
}

/// Removes the members beyond the limits of a cluster or a group, with a note.
fn limit_members(draft: &mut Draft) {
    let why = format!(
        "a cluster has at most {} VIPs (lists of addresses), {} services and {} volumes, a group {} \
         members",
        node::VIPS,
        node::SERVICES,
        node::VOLUMES,
        limits::MEMBERS
    );
    let mut vips = 0;
    let mut services = 0;
    let mut volumes = 0;
    let mut groups = std::mem::take(&mut draft.groups);
    for group in &mut groups {
        let old = std::mem::take(&mut group.members);
        let mut members = 0;
        for parts in old.chunk_by(Member::is_listed_with) {
            let (count, most) = match parts[0] {
                Member::Vip(_) => (&mut vips, node::VIPS),
                Member::Service(_) => (&mut services, node::SERVICES),
                Member::Volume(_) => (&mut volumes, node::VOLUMES),
            };
            if *count < most && members < limits::MEMBERS {
                *count += 1;
                members += 1;
                group.members.extend_from_slice(parts);
            } else {
                parts.iter().for_each(|part| draft.note_lost_member(part, &why));
            }
        }
    }
    draft.groups = groups;
}

/// Removes empty groups, and everything that refers to a removed group, with a note.
fn drop_dangling(draft: &mut Draft) {
    drop_empty_groups(draft);
    let names = |draft: &Draft| -> BTreeSet<String> {
        let groups = draft.groups.iter();
        groups.map(|group| group.name.clone()).collect()
    };
    let clones = names(draft);
    drop_groups(draft, |group| {
        let lost = group.promotes.as_ref().filter(|of| !clones.contains(*of));
        lost.map(|_| "the clone that it promotes was not imported".to_owned())
    });
    let names = names(draft);
    for table in std::mem::take(&mut draft.tables) {
        if table.groups.iter().all(|group| names.contains(group)) {
            draft.tables.push(table);
        } else {
            let why = "it refers to a group that was not imported";
            draft.note(&table.place, &table.label, why);
        }
    }
}

/// Moves a group's addresses behind its services. If the address started first, clients would be
/// refused until the service runs.
fn move_vips_last(draft: &mut Draft) {
    let mut groups = std::mem::take(&mut draft.groups);
    for group in &mut groups {
        let is_vip = |member: &Member| member.vip().is_some();
        if !group.members.is_sorted_by_key(is_vip) {
            group.members.sort_by_key(is_vip);
            let what = format!("the order in {}", group.name);
            let why =
                "the VIPs now start last, so that clients are not refused while a service starts";
            draft.note(&group.place, &what, why);
        }
    }
    draft.groups = groups;
}

/// Turns the scores of the nodes that may run a group into its `prefer`.
fn prefer_by_score(group: &mut Group) {
    group.scored.sort_by_key(|(score, _)| Reverse(*score));
    for (_, node) in std::mem::take(&mut group.scored) {
        if !group.prefer.contains(&node) {
            group.prefer.push(node);
        }
    }
}

/// Gives each service a port of its own, and reports a change. A database keeps its port if it can.
/// Other services get 80, 8080 and the following ports.
fn assign_ports(draft: &mut Draft) {
    let mut taken: Vec<u16> = draft.proxies.iter().map(|proxy| proxy.port).collect();
    let mut groups = std::mem::take(&mut draft.groups);
    for member in groups.iter_mut().flat_map(|group| &mut group.members) {
        let Member::Service(service) = member else { continue };
        let usual = database(service.recipe).map(|database| database.port);
        let old = service.port.filter(|port| *port > 0).or(usual);
        let wanted = old.filter(|_| usual.is_some() || service.is_carried).unwrap_or(80);
        let mut ports = [wanted].into_iter().chain(8080..=u16::MAX);
        let port = ports.find(|port| !taken.contains(port)).unwrap_or(u16::MAX);
        if let Some(old) = old.filter(|old| *old != port) {
            let why = format!("it is now {port}: set `port`, which no two services may share");
            draft.note_lost(&service.place, &format!("the port {old} of {}", service.name), &why);
        }
        service.port = Some(port);
        taken.push(port);
    }
    draft.groups = groups;
}

/// Removes the serial links of more than two nodes, with a note.
fn drop_serial_links(draft: &mut Draft) {
    if draft.nodes.len() > 2 {
        for (line, place) in std::mem::take(&mut draft.serial) {
            draft.note_dropped(
                &place,
                &format!("serial {line}"),
                "a serial link connects only a pair",
            );
        }
    }
}

/// Removes addresses that cannot be pinged from a LAN, with a note.
fn drop_unreachable_ping_targets(draft: &mut Draft, network: &Network) {
    for (address, place) in std::mem::take(&mut draft.ping) {
        let why = if !network.has_family_of(address) {
            "the LAN NICs have no address of this family".to_owned()
        } else if draft.ping.len() == PING_TARGETS_MAX {
            format!("at most {PING_TARGETS_MAX} ping targets are supported")
        } else {
            draft.ping.push((address, place));
            continue;
        };
        draft.note(&place, &format!("ping {address}"), &why);
    }
}
