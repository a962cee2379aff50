//! Translates the cluster into the configuration of one node, for the engine, the supervisor and
//! the netstack.
//!
//! Owns the numbering. Nodes, paths, ports, lines, VIPs and services keep their position in the
//! file. Resources are the services, the VIPs, the volumes, then the roles of groups that promote,
//! in the order of the groups. The limits of all parts were checked with the file, so nothing here
//! can overflow.

mod network;

use core::fmt;
use core::time::Duration;

use heapless::Vec;
use kodo_engine::timing::wait_bound;
use kodo_engine::{GroupId, NodeId, NodeSet, ResourceId, config as engine, limits};
use kodo_netstack::VipIndex;
use kodo_node::ServiceSlots;
use kodo_node::config::{PathEndpoint, ResourceTarget};
use kodo_node::io::{Line, Port, ServiceId};

use crate::cluster::timing::guarded_release_time;
use crate::cluster::{
    Cluster, EvenSplit, Group, LocationScore, Member, Path, PathKind, Service, SplitBrain,
};
use crate::features::group::role;
use crate::features::volume;
use crate::shared::fixed::{fixed_string, id};
use crate::shared::words;

/// How long a switch port under classic spanning tree (802.1D) passes nothing after its carrier
/// came: it listens for 15 s and learns for 15 s. Switches count whole seconds.
const SPANNING_TREE_DELAY: Duration = Duration::from_secs(32);

/// A name that is not a node of the cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownNode {
    /// The unknown name.
    pub name: std::string::String,
    /// The names of all nodes.
    pub known: std::vec::Vec<std::string::String>,
}

impl fmt::Display for UnknownNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the cluster file has no node `{}`; it has {}",
            self.name,
            words::and(&self.known)
        )
    }
}

impl std::error::Error for UnknownNode {}

impl Cluster {
    /// The configuration of the node with this name.
    ///
    /// # Errors
    /// If the file has no such node.
    pub fn node(&self, name: &str) -> Result<kodo_node::Config, UnknownNode> {
        let position = self.node_by_name(name).ok_or_else(|| UnknownNode {
            name: name.into(),
            known: self.nodes.iter().map(|node| node.name.clone()).collect(),
        })?;
        let service = |at| ServiceId(id(at));
        let services = (0..self.services.len()).map(|at| ResourceTarget::Service(service(at)));
        let vips = (0..self.vips.len()).map(|at| ResourceTarget::Vip(VipIndex(id(at))));
        let volumes = (0..self.volumes.len()).map(volume::target);
        let roles = self.roles().map(|(_, of)| ResourceTarget::Role(service(of)));
        Ok(kodo_node::Config {
            cluster: fixed_string(&self.name),
            engine: self.engine(position),
            supervisor: self.supervisor_config(),
            netstack: self.netstack_config(position),
            paths: collect_fixed(self.paths.iter().map(|path| wire_of_node(position, path))),
            resources: collect_fixed(services.chain(vips).chain(volumes).chain(roles)),
            heard_on: collect_fixed(self.heartbeat_ports(position)),
            bind_timeout: self.bind_timeout(),
            act_timeout: self.act_timeout(),
            has_peers: self.speaker(&self.nodes[position]).is_some(),
            uplink: self.uplink(position),
            drills: self.drills,
            balanced: self.groups_with_balancer(|_| true) | self.gateway().map_or(0, |at| 1 << at),
            port_shared: self
                .groups_with_balancer(|balancer| self.listener_on_port_of(balancer).is_some())
                | self.nat_group().map_or(0, |at| 1 << at),
            backups: self.services_with(|service| service.backup.is_some()),
            proxies: self.services_with(|service| service.proxies_of.is_some()),
            proxy_notice: self.proxy_notice(position),
        })
    }

    /// The longest time in which a proxy's health checks notice that a server on the node at
    /// `position` has stopped. Zero if no proxy has a server on that node.
    fn proxy_notice(&self, position: usize) -> core::time::Duration {
        let own = || self.nodes[position].nics.iter().flat_map(|nic| &nic.addresses);
        let routes = self.proxies.iter().flat_map(|proxy| &proxy.routes);
        routes
            .filter(|route| {
                route.servers.iter().any(|server| own().any(|at| at.address == server.address.ip()))
            })
            .map(|route| route.check.interval * (u32::from(route.check.fall) + 1))
            .max()
            .unwrap_or_default()
    }

    /// A mask with one bit for each group that has a balancer for which `selected` is true.
    fn groups_with_balancer(
        &self,
        selected: impl Fn(&kodo_settings::balancer::Balancer) -> bool,
    ) -> u64 {
        let has = |name: &str| {
            self.balancers.iter().any(|balancer| balancer.group == name && selected(balancer))
        };
        let groups = self.groups.iter().enumerate().filter(|(_, group)| has(&group.name));
        groups.fold(0, |bits, (at, _)| bits | 1 << at)
    }

    /// Like [`Cluster::node`], for a node that runs another file and changes over to this one.
    /// Every service and VIP keeps its number. Also returns the numbers of this file's services, in
    /// its order.
    ///
    /// # Errors
    /// If the file has no such node, or the node has no room for the new resources beside the
    /// removed ones.
    pub fn node_after(
        &self,
        name: &str,
        running: &kodo_node::Config,
    ) -> Result<(kodo_node::Config, ServiceSlots), std::string::String> {
        let mut config = self.node(name).map_err(|error| error.to_string())?;
        let slots = config.assign_slots(running).map_err(|unfit| unfit.to_string())?;
        Ok((config, slots))
    }

    /// The longest release of a guarded group.
    #[must_use]
    pub fn guard(&self) -> Duration {
        guarded_release_time(&self.timing, &self.watchdog)
    }

    /// How long a node that has booted waits for the others. If silence alone lets it decide
    /// without them, the default is longer than a switch port can be blocked.
    #[must_use]
    pub fn initdead(&self) -> Duration {
        let timing = &self.timing;
        match self.split_brain {
            SplitBrain::Accept | SplitBrain::Fence
                if self.nodes.len() > 1 && !timing.written.initdead =>
            {
                timing.initdead.max(SPANNING_TREE_DELAY)
            }
            _ => timing.initdead,
        }
    }

    /// The longest W of the file. A node that has booted neither votes nor grants for so long.
    #[must_use]
    pub fn longest_wait(&self) -> Duration {
        let guarded = self.groups.iter().any(|group| group.guarded);
        let release = if guarded { self.guard() } else { self.timing.release };
        wait_bound(self.timing.lease, release)
    }

    /// The members of a group, its role first.
    fn members(&self, group: usize) -> impl Iterator<Item = ResourceId> {
        let role = self.roles().position(|(of, _)| of == group);
        let before = self.services.len() + self.vips.len() + self.volumes.len();
        let role = role.map(|at| ResourceId(id(before + at)));
        let members = self.groups[group].members.iter();
        role.into_iter().chain(members.map(|member| self.resource(*member)))
    }

    /// The position of a member among all resources.
    fn resource(&self, member: Member) -> ResourceId {
        ResourceId(id(match member {
            Member::Service(index) => index,
            Member::Vip(index) => self.services.len() + index,
            Member::Volume(index) => self.services.len() + self.vips.len() + index,
        }))
    }

    /// The engine's configuration for the node at this position.
    pub(crate) fn engine(&self, me: usize) -> kodo_engine::Config {
        let timing = &self.timing;
        let act = self.act_timeout();
        let services = self.services.iter().map(|service| service.resource(act));
        let vips = self.vips.iter().enumerate().map(|(at, vip)| vip.resource(at, self));
        let volumes = self.volumes.iter().enumerate().map(|(at, volume)| volume.resource(at));
        let roles = self.roles().map(|(_, of)| role::resource(&self.services[of], of, act));
        kodo_engine::Config {
            cluster_id: self.cluster_id(),
            file_hash: self.file_hash(),
            keys: collect_fixed(self.keys.iter().cloned()),
            me: NodeId(id(me)),
            nodes: collect_fixed(self.nodes.iter().map(|node| fixed_string(&node.name))),
            votes: collect_fixed(self.nodes.iter().map(|node| node.votes)),
            timing: engine::Timing {
                keepalive: timing.keepalive,
                warntime: timing.warntime,
                deadtime: timing.deadtime,
                initdead: self.initdead(),
                linkwait: timing.linkwait,
                lease: timing.lease,
                release: timing.release,
                guard: self.guard(),
            },
            split_brain: match self.split_brain {
                SplitBrain::Accept => engine::SplitBrain::Accept,
                SplitBrain::Fence => engine::SplitBrain::Fence,
                SplitBrain::Ping => engine::SplitBrain::PING,
                SplitBrain::Witness => engine::SplitBrain::WITNESS,
                SplitBrain::Quorum => engine::SplitBrain::Votes(match self.even_split {
                    EvenSplit::None => engine::TieBreaker::Nobody,
                    EvenSplit::First => engine::TieBreaker::First,
                }),
            },
            split_brain_without_last: self.resizing,
            witness_key: self.witness.as_ref().map(|witness| witness.key.clone()),
            witness_id: self.witness.as_ref().and_then(|witness| witness.id.clone()),
            pings: !self.ping.is_empty(),
            paths: collect_fixed(self.paths.iter().map(|path| engine::Path {
                name: fixed_string(&path.name),
                keepalive: path.keepalive,
                budget: path.budget,
                public: path.public,
                ends: nodes_on_path(path),
            })),
            resources: collect_fixed(services.chain(vips).chain(volumes).chain(roles)),
            groups: collect_fixed(self.groups.iter().enumerate().map(|(at, group)| {
                engine::Group {
                    guarded: group.guarded,
                    priority: group.priority,
                    weight: group.weight,
                    clones: group.clones,
                    stickiness: group.stickiness,
                    failback: group.failback,
                    migration_threshold: group.migration_threshold,
                    failure_timeout: group.failure_timeout,
                    health: group.health,
                    start_failure_is_fatal: group.start_failure_is_fatal,
                    retry_when_down: group.retry_when_down,
                    optional_clone: group.optional_clone.map(|clone| GroupId(id(clone))),
                    on_stop_failure: group.on_stop_failure,
                    ..engine::Group::new(
                        fixed_string(&group.name),
                        collect_fixed(self.members(at)),
                        self.location_scores(group),
                    )
                }
            })),
            capacity: collect_fixed(self.nodes.iter().map(|node| node.capacity)),
            colocations: collect_fixed(self.colocations.iter().map(|pair| engine::Colocation {
                group: GroupId(id(pair.group)),
                with: GroupId(id(pair.with)),
                affinity: pair.affinity,
            })),
            orders: collect_fixed(self.orders.iter().map(|order| engine::Order {
                first: GroupId(id(order.first)),
                then: GroupId(id(order.then)),
                must: order.must,
            })),
            quarantine: self.quarantine,
            keeps_state: self.nodes[me].state_partition.is_some(),
        }
    }

    /// A mask with one bit for each service for which `has` is true.
    fn services_with(&self, has: impl Fn(&crate::cluster::Service) -> bool) -> u128 {
        (0..).zip(&self.services).map(|(at, service)| u128::from(has(service)) << at).sum()
    }

    /// The score of each node for a group.
    fn location_scores(&self, group: &Group) -> Vec<Option<engine::Score>, { limits::NODES }> {
        let prefer: std::vec::Vec<_> = group.prefer.iter().map(|node| NodeId(id(*node))).collect();
        let mut scores = engine::ranked(self.nodes.len(), &prefer);
        for location in &group.locations {
            let score = &mut scores[location.node];
            *score = match location.worth {
                LocationScore::Never => None,
                LocationScore::Score(more) => score.map(|rank| rank + more),
            };
        }
        scores
    }

    /// The supervisor's configuration, which is the same on all nodes.
    fn supervisor_config(&self) -> kodo_resource::service::Config {
        kodo_resource::service::Config {
            services: collect_fixed(self.services.iter().map(Service::config)),
        }
    }
}

/// A node's end of a path, if it has one.
fn wire_of_node(node: usize, path: &Path) -> Option<PathEndpoint> {
    let end = path.ends.iter().find(|end| end.node == node)?;
    Some(match path.kind {
        PathKind::Crossover | PathKind::Lan => PathEndpoint::Port(Port(id(end.port))),
        PathKind::Serial | PathKind::Disk => PathEndpoint::Line(Line(id(end.port))),
    })
}

/// The nodes that have an end of this path.
fn nodes_on_path(path: &Path) -> NodeSet {
    path.ends.iter().map(|end| NodeId(id(end.node))).collect()
}

/// Collects items into a list of fixed capacity.
fn collect_fixed<T, const N: usize>(items: impl Iterator<Item = T>) -> Vec<T, N> {
    let mut list = Vec::new();
    for item in items {
        assert!(list.push(item).is_ok(), "checked: the list has room");
    }
    list
}
