//! Combines all nodes' parts of a VRRP instance. The order of the files makes no difference.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::NodeConfig;
use super::instance::Instance;
use crate::model::draft::Draft;
use crate::model::group::{Failback, Group, Member};
use crate::model::names::valid_name;
use crate::model::network::{NetworkUse, NodeAddress, NodeNetwork};
use crate::model::note::Importance;
use crate::read::statement::{Statement, named};

/// One instance, as each node's file describes it.
type InstanceParts<'a> = Vec<(&'a NodeConfig, &'a Instance)>;

/// Makes a group of every instance, or of all instances in a `vrrp_sync_group`.
pub(super) fn add_groups(draft: &mut Draft, configs: &[NodeConfig]) {
    let mut joined: Vec<InstanceParts<'_>> = Vec::new();
    for config in configs {
        for instance in &config.instances {
            let known = joined.iter_mut().find(|parts| {
                let elsewhere = parts.iter().all(|(other, _)| other.node != config.node);
                elsewhere && parts.iter().any(|(_, other)| instance.is_same_instance(other))
            });
            match known {
                Some(parts) => parts.push((config, instance)),
                None => joined.push(vec![(config, instance)]),
            }
        }
    }
    let mut sync_group_positions: BTreeMap<String, usize> = BTreeMap::new();
    for mut parts in joined {
        let medium = advert_medium(draft, &parts);
        draft.media.push(medium);
        // Highest priority first. Ties go to the higher address, as in VRRP.
        let named = parts[0].1.vips.clone();
        parts.sort_by_key(|(_, instance)| Reverse((instance.priority, instance.own)));
        let mut group = build_group(draft, &parts, configs);
        for member in &mut group.members {
            // An interface may have another name on each node. The names of one node are used.
            if let Member::Vip(vip) = member
                && let Some(there) = named.iter().find(|there| there.address == vip.address)
            {
                vip.interface.clone_from(&there.interface);
            }
        }
        let syncs = parts.iter().filter_map(|(config, instance)| sync_group(config, instance));
        let sync = syncs.reduce(|first, _| first);
        match sync.as_ref().and_then(|name| sync_group_positions.get(name)) {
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
                group.name = draft.reserve_name(sync.as_deref().unwrap_or(&group.name));
                let at = draft.groups.len();
                draft.add_group(group);
                if let Some(sync) = sync.filter(|_| draft.groups.len() > at) {
                    sync_group_positions.insert(sync, at);
                }
            }
        }
    }
}

/// The network that carried the adverts of an instance.
fn advert_medium(draft: &Draft, parts: &InstanceParts<'_>) -> NodeNetwork {
    let own = |(config, instance): &(&NodeConfig, &Instance)| {
        Some(NodeAddress { node: Some(config.node.clone()), address: instance.own? })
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
                && !parts.iter().any(|(config, instance)| {
                    config.node == **node && instance.peers.contains(peer)
                })
        };
        let node = draft.nodes.iter().map(|node| &node.name).find(is_other).cloned();
        addresses.push(NodeAddress { node, address: **peer });
    }
    let (_, first) = parts[0];
    let traffic = if peers.is_empty() { NetworkUse::Link } else { NetworkUse::Udp };
    NodeNetwork {
        traffic,
        interface: first.interface.clone(),
        addresses,
        place: first.place.clone(),
    }
}

/// The `vrrp_sync_group` that contains an instance.
fn sync_group(config: &NodeConfig, instance: &Instance) -> Option<String> {
    let mut holding = named(&config.blocks, "vrrp_sync_group").filter(|block| {
        let lists = named(block.inside(), "group").flat_map(Statement::inside);
        let mut names = lists.flat_map(|line| &line.words);
        names.any(|name| name.take_if(|name| name == instance.name))
    });
    holding.next().map(|block| valid_name(block.take(1)))
}

/// Builds the group for one instance. `parts` must be sorted by priority, highest first.
fn build_group(draft: &mut Draft, parts: &InstanceParts<'_>, configs: &[NodeConfig]) -> Group {
    let (best, first) = parts[0];
    let mut group = Group {
        name: valid_name(&first.name),
        place: first.place.clone(),
        prefer: parts.iter().map(|(config, _)| config.node.clone()).collect(),
        failback: Some(first.failback),
        ..Group::default()
    };
    for (config, instance) in parts {
        for vip in &instance.vips {
            let mut known = group.members.iter_mut().filter_map(Member::vip_mut);
            if let Some(known) = known.find(|known| known.address == vip.address) {
                if known.prefix != vip.prefix {
                    let why =
                        format!("{} has a different prefix length, which is used", known.place);
                    known.add_remark(Importance::Different, &vip.place, why);
                }
                known.remarks.extend_from_slice(&vip.remarks);
                continue;
            }
            let mut new = vip.clone();
            if let Some((other, _)) = parts.iter().find(|(_, instance)| !instance.has_vip(vip)) {
                let why = "does not have this address: imported for all nodes";
                new.add_remark(Importance::Different, &vip.place, format!("{} {why}", other.file));
            }
            group.members.push(Member::Vip(new));
        }
        // Only the node with the highest priority can preempt another one, so its setting counts.
        if instance.failback != first.failback {
            let what = format!("the preemption of {} in {}", first.name, config.file);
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
            group.review_hint =
                Some("REPLACE: the nodes have the same priority, so this order is a guess");
        }
    }
    if configs.len() > parts.len() {
        let has = |config: &&NodeConfig| parts.iter().any(|(with, _)| with.node == config.node);
        let without = configs.iter().filter(|config| !has(config));
        let without: Vec<_> = without.map(|config| config.file.as_str()).collect();
        let without = without.join(", ");
        let why = format!("{without} does not have it: in kodo every node may run it");
        draft.note(&first.place, &format!("vrrp_instance {}", first.name), &why);
    }
    if configs.len() == 1 {
        group.review_hint =
            Some("REPLACE: one node's file was not given, so this order is a guess");
        if first.backup && first.priority <= 100 {
            let own = std::mem::take(&mut group.prefer);
            let others = draft.nodes.iter().filter(|node| !own.contains(&node.name));
            group.prefer = others.map(|node| node.name.clone()).collect();
            group.prefer.extend(own);
        }
    }
    group
}
