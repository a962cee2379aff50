//! Combines all nodes' parts of a VRRP instance. The order of the files makes no difference.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::View;
use super::instance::Instance;
use crate::model::draft::Draft;
use crate::model::group::{Failback, Group, Member};
use crate::model::names::tidy;
use crate::model::network::{Medium, NodeAddress, Traffic};
use crate::model::note::Weight;
use crate::read::statement::{Statement, named};

/// One instance, as each node's file describes it.
type Parts<'a> = Vec<(&'a View, &'a Instance)>;

/// Makes a group of every instance, or of all instances in a `vrrp_sync_group`.
pub(super) fn join(draft: &mut Draft, views: &[View]) {
    let mut joined: Vec<Parts<'_>> = Vec::new();
    for view in views {
        for instance in &view.instances {
            let known = joined.iter_mut().find(|parts| {
                let elsewhere = parts.iter().all(|(other, _)| other.node != view.node);
                elsewhere && parts.iter().any(|(_, other)| instance.is(other))
            });
            match known {
                Some(parts) => parts.push((view, instance)),
                None => joined.push(vec![(view, instance)]),
            }
        }
    }
    let mut homes: BTreeMap<String, usize> = BTreeMap::new();
    for mut parts in joined {
        let medium = medium(draft, &parts);
        draft.media.push(medium);
        // Highest priority first. Ties go to the higher address, as in VRRP.
        let named = parts[0].1.vips.clone();
        parts.sort_by_key(|(_, instance)| Reverse((instance.priority, instance.own)));
        let mut group = group(draft, &parts, views);
        for member in &mut group.members {
            // An interface may have another name on each node. The names of one node are used.
            if let Member::Vip(vip) = member
                && let Some(there) = named.iter().find(|there| there.address == vip.address)
            {
                vip.interface.clone_from(&there.interface);
            }
        }
        let syncs = parts.iter().filter_map(|(view, instance)| sync_group(view, instance));
        let sync = syncs.reduce(|first, _| first);
        match sync.as_ref().and_then(|name| homes.get(name)) {
            Some(at) => {
                let home = &mut draft.groups[*at];
                home.members.append(&mut group.members);
                let differences = [
                    ("the order of nodes", home.prefer != group.prefer),
                    ("the preemption", home.failback != group.failback),
                ];
                let why = format!(
                    "{} is in the same sync group and differs, and is the one imported",
                    home.name
                );
                for (what, _) in differences.into_iter().filter(|(_, differs)| *differs) {
                    draft.note(&group.place, &format!("{what} in {}", group.name), &why);
                }
            }
            None => {
                group.name = draft.fresh(sync.as_deref().unwrap_or(&group.name));
                let at = draft.groups.len();
                draft.group(group);
                if let Some(sync) = sync.filter(|_| draft.groups.len() > at) {
                    homes.insert(sync, at);
                }
            }
        }
    }
}

/// The network that carried the adverts of an instance.
fn medium(draft: &Draft, parts: &Parts<'_>) -> Medium {
    let own = |(view, instance): &(&View, &Instance)| {
        Some(NodeAddress { node: Some(view.node.clone()), address: instance.own? })
    };
    let mut addresses: Vec<NodeAddress> = parts.iter().filter_map(own).collect();
    let peers: BTreeSet<_> = parts.iter().flat_map(|(_, instance)| &instance.peers).collect();
    for peer in &peers {
        if addresses.iter().any(|own| own.address == **peer) {
            continue;
        }
        // A peer is a node that has no other address, and does not list this one itself.
        let is_other = |node: &&String| {
            addresses.iter().all(|own| own.node.as_ref() != Some(node))
                && !parts
                    .iter()
                    .any(|(view, instance)| view.node == **node && instance.peers.contains(peer))
        };
        let node = draft.nodes.iter().map(|node| &node.name).find(is_other).cloned();
        addresses.push(NodeAddress { node, address: **peer });
    }
    let (_, first) = parts[0];
    let traffic = if peers.is_empty() { Traffic::Link } else { Traffic::Udp };
    Medium { traffic, interface: first.interface.clone(), addresses, place: first.place.clone() }
}

/// The `vrrp_sync_group` that contains an instance.
fn sync_group(view: &View, instance: &Instance) -> Option<String> {
    let mut holding = named(&view.blocks, "vrrp_sync_group").filter(|block| {
        let lists = named(block.inside(), "group").flat_map(Statement::inside);
        let mut names = lists.flat_map(|line| &line.words);
        names.any(|name| name.take_if(|name| name == instance.name))
    });
    holding.next().map(|block| tidy(block.take(1)))
}

fn group(draft: &mut Draft, parts: &Parts<'_>, views: &[View]) -> Group {
    let (best, first) = parts[0];
    let mut group = Group {
        name: tidy(&first.name),
        place: first.place.clone(),
        prefer: parts.iter().map(|(view, _)| view.node.clone()).collect(),
        failback: Some(first.failback),
        ..Group::default()
    };
    for (view, instance) in parts {
        for vip in &instance.vips {
            let mut known = group.members.iter_mut().filter_map(Member::vip_mut);
            if let Some(known) = known.find(|known| known.address == vip.address) {
                if known.prefix != vip.prefix {
                    let why =
                        format!("{} has a different prefix length, which is used", known.place);
                    known.remark(Weight::Different, &vip.place, why);
                }
                known.remarks.extend_from_slice(&vip.remarks);
                continue;
            }
            let mut new = vip.clone();
            if let Some((other, _)) = parts.iter().find(|(_, instance)| !instance.has(vip)) {
                let why = "does not have this address: imported for all nodes";
                new.remark(Weight::Different, &vip.place, format!("{} {why}", other.file));
            }
            group.members.push(Member::Vip(new));
        }
        // Only the node with the highest priority can preempt another one, so its setting counts.
        if instance.failback != first.failback {
            let what = format!("the preemption of {} in {}", first.name, view.file);
            let why = "differs and is used, because its node has the higher priority";
            let why = format!("{} {why}", best.file);
            draft.note(&instance.place, &what, &why);
        }
    }
    if let Some((_, second)) = parts.get(1)
        && second.priority == first.priority
    {
        // A node with the same priority never preempts.
        group.failback = Some(Failback::Manual);
        if first.own.is_none() || second.own.is_none() {
            group.doubt =
                Some("REPLACE: the nodes have the same priority, so this order is a guess");
        }
    }
    if views.len() > parts.len() {
        let has = |view: &&View| parts.iter().any(|(with, _)| with.node == view.node);
        let without = views.iter().filter(|view| !has(view));
        let without: Vec<_> = without.map(|view| view.file.as_str()).collect();
        let without = without.join(", ");
        let why = format!("{without} does not have it: in kodo every node may run it");
        draft.note(&first.place, &format!("vrrp_instance {}", first.name), &why);
    }
    if views.len() == 1 {
        group.doubt = Some("REPLACE: one node's file was not given, so this order is a guess");
        if first.backup && first.priority <= 100 {
            let own = std::mem::take(&mut group.prefer);
            let others = draft.nodes.iter().filter(|node| !own.contains(&node.name));
            group.prefer = others.map(|node| node.name.clone()).collect();
            group.prefer.extend(own);
        }
    }
    group
}
