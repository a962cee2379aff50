//! Writes the cluster file from a draft and the operator's additions.
//!
//! The checker accepts the result: settings that it refuses are left out, and noted with the
//! checker's message. Placeholders are marked. [`lan`] finds the network of the VIPs, [`render`]
//! writes the text, [`notes`] the comments at its end.

mod lan;
mod notes;
mod render;
mod timing;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::str::FromStr;

use kodo_config::{Cluster, Severity};
use kodo_engine::limits;
use kodo_node::limits as node;

use super::draft::{Draft, Fault, Group, Member, Note, Place, Words};
use lan::Lan;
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
    /// Each node's own address and network cards.
    pub nodes: Vec<NodeOption>,
    /// The gateway of the LAN.
    pub gateway: Option<IpAddr>,
}

/// The cluster file, and the draft with all notes.
pub(crate) fn write(mut draft: Draft, known: &Known) -> Result<(String, Draft), Fault> {
    let known = &told(&mut draft, known)?;
    if draft.nodes.len() > limits::NODES {
        return Err(Fault::of_all(
            format!("more than {} nodes", limits::NODES),
            "divide the cluster: that is the most that one has",
        ));
    }
    drop_empty(&mut draft);
    if draft.nodes.is_empty() && draft.groups.is_empty() {
        return Err(Fault::of_all(
            "the files name no node and nothing to run",
            "name ha.cf with haresources, or cib.xml, or every node's keepalived.conf",
        ));
    }
    let from = draft.nodes.len();
    while draft.nodes.len() < 2 {
        draft.unnamed(from, None, "REPLACE: the old files do not name this machine");
    }
    let lan = &lan::choose(&mut draft, known)?;
    drop_empty(&mut draft);
    limit(&mut draft);
    addresses_last(&mut draft);
    pingable(&mut draft, lan);
    distinct(&mut draft);
    let tables = std::mem::take(&mut draft.tables);
    refused_pings(&mut draft, lan);
    refused_words(&mut draft, lan);
    refused_timing(&mut draft, lan);
    if let Err(why) = validate(&draft, lan) {
        return Err(Fault::of_all(
            format!("no sound cluster file comes of it: {why}"),
            "correct that in the old files, or write the cluster file by hand: image/examples/web.toml",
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
    let pings = draft.ping.iter().map(|(address, _)| *address);
    let mut taken: BTreeSet<IpAddr> = draft.vips().map(|vip| vip.address).chain(pings).collect();
    for node in &mut draft.nodes {
        node.address = node.address.filter(|own| taken.insert(*own));
    }
}

/// Removes ping addresses that the checker refuses, with a note.
fn refused_pings(draft: &mut Draft, lan: &Lan<'_>) {
    for (address, place) in std::mem::take(&mut draft.ping) {
        match validate(&draft.with_ping_alone(address, &place), lan) {
            Ok(()) => draft.ping.push((address, place)),
            Err(why) => draft.note(&place, &format!("ping {address}"), &refusal(&why)),
        }
    }
}

/// Removes settings of groups that the checker refuses, with a note.
fn refused_words(draft: &mut Draft, lan: &Lan<'_>) {
    let timing = draft.timing.take();
    if validate(draft, lan).is_err() {
        let groups = draft.groups.iter_mut();
        let words: Vec<Words> = groups.map(|it| std::mem::take(&mut it.words)).collect();
        for (at, words) in words.into_iter().enumerate() {
            for word in words {
                draft.groups[at].words.push(word);
                if let Err(why) = validate(draft, lan)
                    && let Some((key, value)) = draft.groups[at].words.pop()
                {
                    let Group { name, place, .. } = &draft.groups[at];
                    let (place, what) = (place.clone(), format!("{name}: {key} = {value}"));
                    draft.note(&place, &what, &refusal(&why));
                }
            }
        }
    }
    draft.timing = timing;
}

/// If the checker refuses the timing, removes slow serial lines or the old times, with a note.
fn refused_timing(draft: &mut Draft, lan: &Lan<'_>) {
    let timing = draft.timing.as_ref();
    let timing = timing.map(|old| (old.deadtime, old.place.clone()));
    if let Some((deadtime, Some(place))) = &timing
        && *deadtime > timing::DEADTIME_MAX
    {
        let what = format!("a node counted as dead after {deadtime}");
        let why = format!("the most here is {}: sooner than there", timing::DEADTIME_MAX);
        draft.lost(place, &what, &why);
    }
    let Err(why) = validate(draft, lan) else { return };
    let serial = std::mem::take(&mut draft.serial);
    if validate(draft, lan).is_ok() {
        for (line, place) in serial {
            draft.note(&place, &format!("serial {line}"), &refusal(&why));
        }
        return;
    }
    draft.serial = serial;
    draft.timing = None;
    if let Some((deadtime, place)) = timing {
        let first = || Place::new(draft.listed.as_deref().unwrap_or("the old files"), 1);
        let place = place.unwrap_or_else(first);
        let why = format!(
            "`kodo check` refuses the old times together: {why}; without them a node counts as dead after \
             500ms: see `kodo explain timing`"
        );
        draft.lost(&place, &format!("deadtime {deadtime}"), &why);
    }
}

/// Runs the checker on the cluster file of a draft. Returns its first error.
fn validate(draft: &Draft, lan: &Lan<'_>) -> Result<(), String> {
    let no_files = |_, name: &str| Err(format!("{name} is not read"));
    let parsed = Cluster::parse("cluster.toml", &render(draft, lan), &no_files);
    parsed.map(drop).map_err(|items| {
        let mut items = items.into_iter();
        let error = items.find(|item| item.severity == Severity::Error);
        error.map_or_else(String::new, |error| error.message)
    })
}

fn refusal(why: &str) -> String {
    format!("`kodo check` refuses it: {why}")
}

/// Removes duplicate addresses and empty groups, with a note.
fn drop_empty(draft: &mut Draft) {
    let mut known: BTreeMap<IpAddr, Place> = BTreeMap::new();
    lan::leave_out(draft, |vip| {
        if let Some(there) = known.get(&vip.address) {
            return Some(format!("{there} has this address too, and is carried over"));
        }
        known.insert(vip.address, vip.place.clone());
        None
    });
    drop_groups(draft, |group| {
        let empty = group.members.is_empty() && group.promotes.is_none();
        empty.then(|| "nothing in it was carried over".to_owned())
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
    let (mut vips, mut services) = (0, 0);
    let mut groups = std::mem::take(&mut draft.groups);
    for group in groups.iter_mut().take(limits::GROUPS) {
        let mut members = 0;
        group.members.retain(|member| {
            let (count, most, place) = match member {
                Member::Vip(vip) => (&mut vips, node::VIPS, &vip.place),
                Member::Service(service) => (&mut services, node::SERVICES, &service.place),
            };
            let room = *count < most && members < limits::MEMBERS;
            if room {
                *count += 1;
                members += 1;
            } else {
                let why = format!(
                    "a cluster has at most {} VIPs and {} services, a group {} members",
                    node::VIPS,
                    node::SERVICES,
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
        lost.map(|_| "what it promotes was not carried over".to_owned())
    });
    let names = names(draft);
    for table in std::mem::take(&mut draft.tables) {
        if table.groups.iter().all(|group| names.contains(group)) {
            draft.tables.push(table);
        } else {
            let why = "it names a group that was not carried over";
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
            let why = "carried over with its addresses last: so clients are not refused while a service starts";
            draft.note(&group.place, &what, why);
        }
        group.scored.sort_by_key(|(score, _)| Reverse(*score));
        for (_, node) in std::mem::take(&mut group.scored) {
            if !group.prefer.contains(&node) {
                group.prefer.push(node);
            }
        }
    }
    draft.groups = groups;
}

/// Removes addresses that cannot be pinged from the LAN port, with a note.
fn pingable(draft: &mut Draft, lan: &Lan<'_>) {
    for (address, place) in std::mem::take(&mut draft.ping) {
        let family = |net: &lan::Net| net.is_v4() == address.is_ipv4();
        let why = if !lan.nets.iter().any(family) {
            "the LAN ports have addresses of the other family only".to_owned()
        } else if draft.ping.len() == PINGS {
            format!("at most {PINGS} addresses are pinged")
        } else {
            draft.ping.push((address, place));
            continue;
        };
        draft.note(&place, &format!("ping {address}"), &why);
    }
}
