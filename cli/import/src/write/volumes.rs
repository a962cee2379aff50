//! Completes the volumes: one for each group, mirrored or shared, with its nodes, its replication
//! addresses and the database that needs it.

use crate::model::agents::database;
use crate::model::draft::Draft;
use crate::model::group::{Group, Member};
use crate::model::names::{is_host_name, valid_name};
use crate::model::network::{NetworkUse, NodeAddress, NodeNetwork};
use crate::model::storage::{Mirror, Resource, Volume};

/// Where the database recipes keep their data.
const DATA: &str = "/data";

/// Adds the second node from DRBD's files, if the other files name only one.
pub(super) fn add_drbd_peer(draft: &mut Draft) {
    for resource in draft.drbd.clone() {
        if resource.hosts.iter().any(|(host, _)| draft.find_node(host).is_some()) {
            for (host, _) in &resource.hosts {
                if draft.nodes.len() < 2 && is_host_name(host) {
                    // It fails only for what is not a host name.
                    let _ = draft.find_or_add_node(host, &resource.place);
                }
            }
        }
    }
}

/// Leaves each group one volume as its first member, and links it to its DRBD resource.
pub(super) fn arrange(draft: &mut Draft) {
    let mut groups = std::mem::take(&mut draft.groups);
    let mut mirrors = std::mem::take(&mut draft.mirrors);
    let resources = std::mem::take(&mut draft.drbd);
    let mut unused: Vec<&Resource> = resources.iter().collect();
    for group in &mut groups {
        let Some(mut volume) = take_first_volume(draft, group) else { continue };
        let is_own = |mirror: &mut Mirror| mirror.group.as_ref() == Some(&group.name);
        let own: Vec<Mirror> = mirrors.extract_if(.., is_own).collect();
        let is_promoted = |resource: &&Resource| match own.first().map(|first| &first.resource) {
            Some(Some(name)) => *name == resource.name,
            // Without a name, `drbddisk` promotes all resources.
            Some(None) => resources.len() == 1,
            None => false,
        };
        let resource = resources.iter().find(|resource| resource.has(&volume.device));
        let resource = resource.or_else(|| resources.iter().find(is_promoted));
        volume.shared = own.is_empty() && !volume.device.starts_with("/dev/drbd");
        if let Some(resource) = resource {
            volume.disks.clone_from(&resource.disks);
            unused.retain(|other| other.name != resource.name);
            mirrors.retain(|mirror| mirror.resource.as_ref() != Some(&resource.name));
            add_replication_addresses(draft, resource);
        }
        if !volume.shared {
            restrict_to_replica_nodes(draft, group, resource);
        }
        let why = "the data is not imported: a volume starts empty, so copy the data to it from the \
                   old cluster or from a backup";
        draft.note_lost(&volume.place, &format!("the data in {}", volume.mount), why);
        if group.members.iter().any(is_database) && volume.mount != DATA {
            let why = format!(
                "the volume is mounted at {DATA}, where the database recipe keeps its data"
            );
            draft.note(&volume.place, &format!("the mount point {}", volume.mount), &why);
            DATA.clone_into(&mut volume.mount);
        }
        group.members.insert(0, Member::Volume(volume));
    }
    draft.groups = groups;
    let why = "no imported file system is on it: a volume is a file system, not a raw block device";
    for resource in unused {
        mirrors.retain(|mirror| mirror.resource.as_ref() != Some(&resource.name));
        draft.note_lost(
            &resource.place,
            &format!("DRBD resource {}", valid_name(&resource.name)),
            why,
        );
    }
    for mirror in mirrors {
        draft.note_lost(&mirror.place, &format!("{} (DRBD)", mirror.id), why);
    }
}

/// Removes all volumes from a group. Returns the first one, and reports the others.
fn take_first_volume(draft: &mut Draft, group: &mut Group) -> Option<Volume> {
    let volumes: Vec<Volume> = group.members.iter().filter_map(Member::volume).cloned().collect();
    group.members.retain(|member| member.volume().is_none());
    let (first, others) = volumes.split_first()?;
    for other in others {
        let why = format!(
            "a group has one volume, and {} has the one from {}: copy this data into a directory on it",
            group.name, first.mount
        );
        draft.note_lost(&other.place, &format!("the file system at {}", other.mount), &why);
    }
    Some(first.clone())
}

/// Adds a medium with the nodes' DRBD addresses, and reports hosts that are not nodes.
fn add_replication_addresses(draft: &mut Draft, resource: &Resource) {
    let mut addresses = Vec::new();
    for (host, address) in &resource.hosts {
        let what = format!("DRBD resource {}: on {}", valid_name(&resource.name), valid_name(host));
        let mut node = draft.find_node(host).map(|node| node.name.clone());
        // Pacemaker often knows a machine by the name of its cluster interface, such as
        // `HOST-ring`.
        let stem = valid_name(&host.split('.').next().unwrap_or(host).to_lowercase());
        let similar = draft.nodes.iter().filter(|node| {
            node.name
                .strip_prefix(&stem)
                .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
        });
        if let (None, [only]) =
            (&node, &similar.map(|node| node.name.clone()).collect::<Vec<_>>()[..])
        {
            draft.note_guessed(
                &resource.place,
                &what,
                &format!("assumed to be the node {only}, whose name begins with this host name"),
            );
            node = Some(only.clone());
        }
        match node {
            node @ Some(_) => {
                addresses.extend(address.map(|address| NodeAddress { node, address }));
            }
            None => draft.note_lost(
                &resource.place,
                &what,
                "this host is not a node of the cluster, so its replication address is not used",
            ),
        }
    }
    if !addresses.is_empty() {
        let place = resource.place.clone();
        draft.media.push(NodeNetwork {
            traffic: NetworkUse::Other,
            interface: None,
            addresses,
            place,
        });
    }
}

/// Restricts a group to the two nodes that get a replica.
fn restrict_to_replica_nodes(draft: &Draft, group: &mut Group, resource: Option<&Resource>) {
    if draft.nodes.len() == 2 && (!group.only || group.prefer.len() == 2) {
        return;
    }
    let hosts = resource.iter().flat_map(|resource| &resource.hosts);
    let hosts: Vec<&String> =
        hosts.filter_map(|(host, _)| Some(&draft.find_node(host)?.name)).collect();
    let is_banned = |node: &str| {
        let mut tables = draft.tables.iter().filter(|table| table.groups == [group.name.as_str()]);
        tables.any(|table| table.has("node", node) && table.has("score", "never"))
    };
    let others =
        draft.nodes.iter().map(|node| &node.name).filter(|name| !group.prefer.contains(name));
    let mut nodes: Vec<String> = group.prefer.iter().chain(others).cloned().collect();
    nodes.sort_by_key(|node| (!hosts.contains(&node), is_banned(node)));
    nodes.truncate(2);
    if hosts.len() != 2 {
        group.review_hint = Some("REPLACE: the two nodes that have a replica of the volume");
    }
    group.prefer = nodes;
    group.only = true;
}

fn is_database(member: &Member) -> bool {
    matches!(member, Member::Service(service) if database(service.recipe).is_some())
}

/// Removes databases whose group has no volume, with a note.
pub(super) fn drop_diskless_databases(draft: &mut Draft) {
    let mut groups = std::mem::take(&mut draft.groups);
    for group in groups.iter_mut().filter(|group| group.volume().is_none()) {
        for member in group.members.extract_if(.., |member| is_database(member)) {
            let why = "the database recipe keeps its data on a volume, and this group has none: \
                       see `kodo init --example database`";
            draft.note_lost(member.place(), member.name(), why);
        }
    }
    draft.groups = groups;
}
