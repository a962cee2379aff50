//! The outages on the page about timing, as numbers.

use core::time::Duration;

use super::bounds::TimeLimits;
use super::{routed, waits};
use crate::cluster::{Cluster, Group, Nic};

/// How long the clients of a group wait at most, apart from the time in which members stop and
/// start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outages {
    /// Whether they do not wait at all in a planned move.
    pub moves_unnoticed: bool,
    /// After a crash of its services.
    pub service: Duration,
    /// After a power loss, a kernel panic or a hang of its node.
    pub node: Duration,
    /// After the LAN cable of its node is pulled.
    pub cable: Duration,
}

impl Outages {
    /// The outages of a group, including those of all groups that must start before it.
    #[must_use]
    pub fn of(cluster: &Cluster, group: &Group) -> Outages {
        let mut needed = vec![group];
        let is_in = |groups: &[&Group], position: usize| {
            groups.iter().any(|group| group.name == cluster.groups[position].name)
        };
        while let Some(order) = cluster
            .orders
            .iter()
            .find(|order| is_in(&needed, order.then) && !is_in(&needed, order.first))
        {
            needed.push(&cluster.groups[order.first]);
        }
        let own = Outages { moves_unnoticed: needed.len() == 1, ..Outages::default() };
        needed.iter().map(|group| Outages::alone(cluster, group)).fold(own, Outages::worst)
    }

    /// Combines two sets of outages, taking the longer time for each kind of failure.
    #[must_use]
    pub fn worst(self, other: Outages) -> Outages {
        Outages {
            moves_unnoticed: self.moves_unnoticed && other.moves_unnoticed,
            service: self.service.max(other.service),
            node: self.node.max(other.node),
            cable: self.cable.max(other.cable),
        }
    }

    /// The outages of a group, ignoring the groups that must start before it.
    fn alone(cluster: &Cluster, group: &Group) -> Outages {
        let promoted = group.promotes.map(|clone| &cluster.groups[clone]);
        let services = promoted
            .into_iter()
            .chain([group])
            .flat_map(|group| &group.members)
            .filter_map(|member| member.service());
        let [_, takeover] = TimeLimits::new(cluster).takeover(group.guarded);
        let withdrawal =
            routed::detection_time(cluster).filter(|_| routed::is_routed(cluster, group));
        let node =
            takeover.max(withdrawal.map_or(Duration::ZERO, |time| time + cluster.timing.deadtime));
        let has_other_path = cluster.paths.iter().any(|path| !path.public);
        Outages {
            moves_unnoticed: waits::moves_unnoticed(cluster, group),
            service: services
                .map(|service| cluster.services[service].backoff_min)
                .max()
                .unwrap_or_default(),
            node,
            cable: if has_other_path && withdrawal.is_none() {
                Nic::LATE_CARRIER + waits::carrier_delay(cluster)
            } else {
                node
            },
        }
    }
}
