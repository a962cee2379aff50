//! The setup of the volume helper: volumes, synced directories, and the disk for heartbeats.

use std::net::SocketAddr;

use kodo_config::cluster::{
    Cluster, Member, Path, PathEnd, PathKind, Replication, Service, Volume, VolumeStorage,
};
use kodo_engine::{NodeId, NodeSet};
use kodo_node::io::Line;
use kodo_processes::svc::ServiceSetup;
use kodo_processes::volume::{
    HeartbeatSetup, MirrorSetup, Secrets, SharedSetup, StoreSetup, SyncSetup, VolumeSetup,
};
use kodo_sealed::{archive, disks};

use super::{FIRST_USER, RuntimeSettings, id};

/// The setup of a volume at its position in the file. `None` if this node never uses it.
pub(super) fn volume(
    cluster: &Cluster,
    at: usize,
    node: usize,
    duties: &RuntimeSettings,
) -> Option<VolumeSetup> {
    cluster.replica_nodes(at).find(|holder| *holder == node)?;
    let volume @ Volume { name, store, .. } = &cluster.volumes[at];
    let mut replications = cluster.replications(at, node);
    let store = match store.clone() {
        VolumeStorage::Mirrored(partition, compare) => {
            let replication = replications.next()?;
            let link = replication.crossover.or(replication.lan)?;
            StoreSetup::Mirrored(MirrorSetup {
                partition,
                own: SocketAddr::new(link.own, replication.port),
                peer: SocketAddr::new(link.peer, replication.port),
                node: NodeId(id(replication.node)),
                fallback: crossover(cluster, node, &replication)
                    .zip(replication.lan.map(|lan| lan.peer))
                    .filter(|_| volume.lan_fallback),
                first: link.own < link.peer,
                compare,
                disk_timeout: volume.disk_timeout,
                boot_disk: volume.boot_disk,
            })
        }
        VolumeStorage::Shared(partition) => StoreSetup::Shared(SharedSetup {
            partition,
            cluster: cluster.cluster_id(),
            own: NodeId(id(node)),
            others: replications.map(|replication| NodeId(id(replication.node))).collect(),
        }),
        VolumeStorage::Synced(size) => {
            let ends = |replication: Replication| {
                let links = replication.lan.into_iter().chain(replication.crossover);
                links.map(move |link| SocketAddr::new(link.peer, replication.port))
            };
            let user = |service: &ServiceSetup| {
                let (seen, _) = service.root.as_ref()?.volume.as_ref()?;
                (seen == name).then_some((service.identity.user, service.identity.group))
            };
            let owner = duties.services.iter().flatten().find_map(user);
            let owner = owner.unwrap_or((FIRST_USER - 1, FIRST_USER - 1));
            StoreSetup::Synced(SyncSetup {
                size,
                owner,
                peers: replications.flat_map(ends).collect(),
            })
        }
    };
    let relative = |path: &String| path[volume.mount.len()..].trim_start_matches('/').to_owned();
    let durable = volume.durable.iter().map(relative).collect();
    let mut owners = Vec::new();
    for (service, setup) in cluster.services.iter().zip(duties.services.iter().flatten()) {
        let is_here = of_service(cluster, service).is_some_and(|(seen, _)| seen == *name);
        let own = service
            .layout()
            .filter(|_| is_here)
            .into_iter()
            .flat_map(|layout| layout.persistent.values());
        owners
            .extend(own.map(|path| (relative(path), (setup.identity.user, setup.identity.group))));
    }
    Some(VolumeSetup {
        durable,
        owners,
        has_backup: cluster.has_backup(name),
        name: name.clone(),
        store,
        start_timeout: volume.start_timeout(),
    })
}

/// The name of the crossover that a replication uses, if the LAN can carry its addresses.
fn crossover(cluster: &Cluster, node: usize, replication: &Replication) -> Option<String> {
    let own = replication.crossover?.own;
    let lan = replication.lan?.own;
    let mut nics = cluster.nodes[node].nics.iter();
    let port = nics.position(|nic| nic.addresses.iter().any(|cidr| cidr.address == own))?;
    let is = |path: &&Path| {
        path.kind == PathKind::Crossover && path.ends.contains(&PathEnd { node, port })
    };
    let path = cluster.paths.iter().find(is)?;
    (own.is_ipv4() == lan.is_ipv4()).then(|| path.name.clone())
}

pub(super) fn secrets(cluster: &Cluster) -> Secrets {
    Secrets {
        replication: cluster.keys.iter().map(Replication::secret).collect(),
        archive: cluster.keys.iter().map(archive::key).collect(),
        disks: cluster.keys.iter().map(disks::key).collect(),
    }
}

pub(super) fn heartbeat(cluster: &Cluster, node: usize) -> Option<HeartbeatSetup> {
    let path = cluster.paths.iter().find(|path| path.kind == PathKind::Disk)?;
    let all: NodeSet = path.ends.iter().map(|end| NodeId(id(end.node))).collect();
    let own = NodeId(id(node));
    Some(HeartbeatSetup {
        partition: cluster.nodes[node].heartbeat_partition.clone()?,
        line: Line(id(path.ends.iter().find(|end| end.node == node)?.port)),
        own,
        others: all.without(own),
        keepalive: path.keepalive,
    })
}

/// The volume in the group of a service, and where the service sees it.
pub(super) fn of_service(cluster: &Cluster, service: &Service) -> Option<(String, String)> {
    let at = cluster.services.iter().position(|other| other.name == service.name)?;
    let mut groups = cluster.groups.iter();
    let group = groups.find(|group| group.members.contains(&Member::Service(at)))?;
    group.members.iter().find_map(|member| match member {
        Member::Volume(at) => {
            let Volume { name, mount, .. } = &cluster.volumes[*at];
            Some((name.clone(), mount.clone()))
        }
        _ => None,
    })
}
