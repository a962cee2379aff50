//! How the two replicas of a volume reach each other: addresses, port and secret.

use kodo_engine::Key;
use kodo_sealed::cipher::{derive, hex};
use kodo_settings::network::Cidr;

use crate::cluster::{Cluster, Member, NicRole, Node, Replication, ReplicationLink};

/// The TCP port of the first volume, as DRBD's manual has it. Each further volume has the next one.
const PORT: u16 = 7788;
/// The bytes of the secret. In hex it fits into the 64 characters that DRBD has for it.
const SECRET: usize = 16;

/// The TCP port on which the volume at this position is replicated.
pub(crate) fn port(volume: usize) -> u16 {
    u16::try_from(volume).map_or(u16::MAX, |volume| PORT.saturating_add(volume))
}

impl Replication {
    /// The secret by which the kernels of two nodes know each other. It is derived from a cluster
    /// key, without revealing it.
    #[must_use]
    pub fn secret(key: &Key) -> kodo_settings::Secret {
        hex(&derive(key, b"kodo volume")[..SECRET]).into()
    }
}

impl Cluster {
    /// The positions of the nodes that have a replica of a volume: those that may run its group.
    pub fn replica_nodes(&self, volume: usize) -> impl Iterator<Item = usize> {
        let mut groups = self.groups.iter();
        let group = groups.find(|group| group.members.contains(&Member::Volume(volume)));
        let nodes = 0..self.nodes.len();
        nodes.filter(move |node| group.is_some_and(|group| group.may_run(*node)))
    }

    /// How the node at a position reaches each other replica of a volume.
    pub fn replications(&self, volume: usize, own: usize) -> impl Iterator<Item = Replication> {
        self.replica_nodes(volume).filter(move |node| *node != own).map(move |node| {
            let [own, peer] = [own, node].map(|at| &self.nodes[at]);
            let link = |role| ReplicationLink::between(addresses(own, role), addresses(peer, role));
            Replication {
                node,
                port: port(volume),
                crossover: link(NicRole::Crossover),
                lan: link(NicRole::Lan),
            }
        })
    }
}

fn addresses(node: &Node, role: NicRole) -> impl Iterator<Item = &Cidr> {
    node.nics.iter().filter(move |nic| nic.role == role).flat_map(|nic| &nic.addresses)
}
