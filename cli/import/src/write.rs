//! Writes the cluster file from a draft and the operator's additions.
//!
//! The checker accepts the result: settings that it refuses are left out, and noted with the
//! checker's message. Placeholders are marked. [`lan`] finds the network of the VIPs, [`render`]
//! writes the text, [`notes`] the comments at its end.

mod lan;
mod notes;
mod refused;
mod render;
mod timing;
mod volumes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::str::FromStr;

use kodo_engine::limits;
use kodo_node::limits as node;

use super::draft::{Draft, Fault, Group, Member, Note, Place};
use lan::Lan;
use refused::{refusal, validate};
use render::render;

/// Limit of addresses in `ping`.
const PINGS: usize = kodo_netstack::limits::TARGETS;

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
        let form = "write NAME=ADDRESS/PREFIX,MAC, such as node1=192.168.0.18/24,52:54:00:00:01:01";
        let (name, rest) = text.split_once('=').ok_or(form)?;
        let mut parts = rest.split(',');
        let (address, prefix) =
            super::haresources::address(parts.next().unwrap_or("")).ok_or(form)?;
        let macs: Vec<String> = parts.map(str::to_owned).collect();
        let is_byte = |byte: &str| byte.len() == 2 && u8::from_str_radix(byte, 16).is_ok();
        let sound = |mac: &String| mac.split(':').count() == 6 && mac.split(':').all(is_byte);
        if macs.len() > 2 || !macs.iter().all(sound) {
            return Err(form.to_owned());
        }
        Ok(Self { name: name.trim().to_owned(), address, prefix: prefix.ok_or(form)?, macs })
    }
}

/// The operator's additions to the files.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// Each node's own address and NICs.
    pub nodes: Vec<NodeOption>,
    /// The gateway of the LAN.
    pub gateway: Option<IpAddr>,
}

/// The cluster file, and the draft with all notes.
pub(crate) fn write(mut draft: Draft, known: &Known) -> Result<(String, Draft), Fault> {
    volumes::name_peer(&mut draft);
    let known = &told(&mut draft, known)?;
    if draft.nodes.len() > limits::NODES {
        return Err(Fault::of_all(
            format!("more than {} nodes", limits::NODES),
            "split the cluster into smaller ones",
        ));
    }
    drop_empty(&mut draft);
    if draft.nodes.is_empty() && draft.groups.is_empty() {
        return Err(Fault::of_all(
            "the files define no node and no resource",
            "pass ha.cf with haresources, or cib.xml, or every node's keepalived.conf",
        ));
    }
    let from = draft.nodes.len();
    while draft.nodes.len() < 2 {
        draft.unnamed(from, None, "REPLACE: the old files do not name this machine");
    }
    let lan = &lan::choose(&mut draft, known)?;
    draft.groups.iter_mut().for_each(prefer_by_score);
    volumes::arrange(&mut draft);
    drop_empty(&mut draft);
    limit(&mut draft);
    addresses_last(&mut draft);
    volumes::assign_addresses(&mut draft, lan);
    pingable(&mut draft, lan);
    distinct(&mut draft);
    let tables = std::mem::take(&mut draft.tables);
    refused::replication(&mut draft, lan);
    refused::pings(&mut draft, lan);
    refused::fences(&mut draft, lan);
    refused::volumes(&mut draft, lan);
    volumes::drop_diskless_databases(&mut draft);
    drop_empty(&mut draft);
    refused::settings(&mut draft, lan);
    refused::timing(&mut draft, lan);
    if let Err(why) = validate(&draft, lan) {
        return Err(Fault::of_all(
            format!("the result would not be a valid cluster file: {why}"),
            "correct the old files, or start from an example with `kodo init`",
        ));
    }
    for table in tables {
        draft.tables.push(table);
        if let Err(why) = validate(&draft, lan)
            && let Some(table) = draft.tables.pop()
        {
            draft.dropped(&table.place, &table.was, &refusal(&why));
        }
    }
    let mut text = render(&draft, lan);
    // Lost addresses and services come first. Notes of one kind follow the order of the files.
    let order = |note: &Note| (note.weight, note.place.clone());
    draft.notes.sort_by_cached_key(order);
    text.push_str(&notes::comments(&draft.notes));
    Ok((text, draft))
}

/// The operator's additions for each node, under the node's name in the cluster file.
fn told(draft: &mut Draft, known: &Known) -> Result<Known, Fault> {
    let mut known = known.clone();
    for node in &mut known.nodes {
        let place = Place::new("--machine", 1);
        node.name = match &draft.listed {
            // If the files name only one machine, the operator may name the other one.
            Some(_) if draft.nodes.len() > 1 => draft.member(&node.name, &place)?,
            _ => draft.node(&node.name, &place)?,
        };
    }
    Ok(known)
}

/// Removes a node's own address if it is also used elsewhere. A placeholder takes its place.
fn distinct(draft: &mut Draft) {
    let bmcs = draft.fences.iter().filter_map(|fence| fence.address.clone().ok());
    let pings = draft.ping.iter().map(|(address, _)| *address).chain(bmcs);
    let mut taken: BTreeSet<IpAddr> = draft.vips().map(|vip| vip.address).chain(pings).collect();
    for node in &mut draft.nodes {
        node.address = node.address.filter(|own| taken.insert(*own));
    }
}

/// Removes duplicate addresses and empty groups, with a note.
fn drop_empty(draft: &mut Draft) {
    let mut known: BTreeMap<IpAddr, Place> = BTreeMap::new();
    lan::leave_out(draft, |vip| {
        if let Some(there) = known.get(&vip.address) {
            return Some(format!("duplicate of the address at {there}, which is imported"));
        }
        known.insert(vip.address, vip.place.clone());
        None
    });
    drop_groups(draft, |group| {
        let empty = group.members.is_empty() && group.promotes.is_none();
        empty.then(|| "none of its members was imported".to_owned())
    });
}

/// Removes the groups for which `why` returns a reason, with a note.
fn drop_groups(draft: &mut Draft, mut why: impl FnMut(&Group) -> Option<String>) {
    for group in std::mem::take(&mut draft.groups) {
        match why(&group) {
            Some(why) => draft.lost(&group.place, &format!("the group {}", group.name), &why),
            None => draft.groups.push(group),
        }
    }
}

/// Removes everything beyond the limits of a cluster, and everything that refers to removed groups,
/// with a note.
fn limit(draft: &mut Draft) {
    let (mut vips, mut services, mut volumes) = (0, 0, 0);
    let mut groups = std::mem::take(&mut draft.groups);
    for group in groups.iter_mut().take(limits::GROUPS) {
        let mut members = 0;
        group.members.retain(|member| {
            let (count, most, place) = match member {
                Member::Vip(vip) => (&mut vips, node::VIPS, &vip.place),
                Member::Service(service) => (&mut services, node::SERVICES, &service.place),
                Member::Volume(volume) => (&mut volumes, node::VOLUMES, &volume.place),
            };
            let room = *count < most && members < limits::MEMBERS;
            if room {
                *count += 1;
                members += 1;
            } else {
                let why = format!(
                    "a cluster has at most {} VIPs, {} services and {} volumes, a group {} members",
                    node::VIPS,
                    node::SERVICES,
                    node::VOLUMES,
                    limits::MEMBERS
                );
                draft.lost(place, member.name(), &why);
            }
            room
        });
    }
    draft.groups = groups;
    let mut kept = 0;
    drop_groups(draft, |_| {
        kept += 1;
        let why = format!("a cluster has at most {} groups", limits::GROUPS);
        (kept > limits::GROUPS).then_some(why)
    });
    drop_empty(draft);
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
            draft.note(&table.place, &table.was, why);
        }
    }
}

/// Moves a group's addresses behind its services. If the address started first, clients would be
/// refused until the service runs.
fn addresses_last(draft: &mut Draft) {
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

/// Removes addresses that cannot be pinged from the LAN port, with a note.
fn pingable(draft: &mut Draft, lan: &Lan<'_>) {
    for (address, place) in std::mem::take(&mut draft.ping) {
        let family = |net: &lan::Net| net.is_v4() == address.is_ipv4();
        let why = if !lan.nets.iter().any(family) {
            "the LAN NICs have no address of this family".to_owned()
        } else if draft.ping.len() == PINGS {
            format!("at most {PINGS} ping targets are supported")
        } else {
            draft.ping.push((address, place));
            continue;
        };
        draft.note(&place, &format!("ping {address}"), &why);
    }
}
