//! Collects the node's status from its parts, in the types of [`crate::status`], on request.

use core::fmt::Write as _;

use alloc::vec::Vec;
use heapless::String;
use kodo_engine::config::Group;
use kodo_engine::surface::{Health, MemberState, RunState};
use kodo_engine::witness::{WitnessReachability, WitnessVerdict};
use kodo_engine::{GroupId, NodeId, Now, PathId, ResourceId};

use crate::limits;
use crate::node::Node;
use crate::status::{
    Counters, DiskStatus, ForeignHost, GroupState, GroupStatus, MemberStatus, NextFile, NodeRole,
    NodeStatus, PathStatus, Status, View, WitnessStatus, WitnessWord,
};
use crate::text::name;

impl Node {
    /// The status of the node and of the cluster as this node sees it.
    #[must_use]
    pub fn status(&self) -> Status {
        let config = &self.config.engine;
        let nodes = config.node_ids();
        let groups = config.group_ids();
        let (alerts, last_alert) = self.log.alerts();
        Status {
            cluster: self.config.cluster.clone(),
            node: self.name_of(config.me),
            uptime: self.now,
            file: config.file_hash,
            role: self.role_of(config.me),
            view: self.engine.view().map(|view| View {
                epoch: view.epoch,
                members: view.members.iter().map(|node| self.name_of(node)).collect(),
                written_off: view.written_off,
            }),
            next: NextFile {
                staged: self.engine.staged(),
                waits_for: self.engine.members_delaying_file_change(),
            },
            maintenance: self.engine.maintenance(),
            sees: self.engine.placement_nodes(self.now),
            nodes: nodes.map(|node| self.node_status(node)).collect(),
            groups: groups.map(|group| self.group_status(group)).collect(),
            members: config.group_ids().flat_map(|group| self.member_status(group)).collect(),
            volumes: self.volume_status(),
            watchdog: self.watchdog.clone(),
            gate: self.gate,
            holdup: self.engine.holdup(self.now),
            lease_margin: self.engine.lease_margin(),
            health_cause: match self.engine.health(config.me) {
                Health::Green => String::new(),
                _ => self.health_cause.clone(),
            },
            reachable: self.engine.reachable(self.now),
            strangers: self.foreign_hosts(),
            witness: self.witness_status(),
            counters: self.counters(),
            last_event: name(self.log.newest()),
            alerts,
            marks: self.engine.marks().collect(),
            last_alert: last_alert.map(|(at, text)| (self.now - *at, text.clone())),
        }
    }

    /// This node's boot id.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.engine.boot_of(self.config.engine.me).map_or(0, |boot| boot.0)
    }

    /// The engine, for observers that cannot afford a whole status.
    #[must_use]
    pub fn engine(&self) -> &kodo_engine::Engine {
        &self.engine
    }

    /// The state of each VIP.
    #[must_use]
    pub fn vips(&self) -> &[kodo_resource::vip::Vip] {
        &self.vips[..self.config.netstack.vips.count()]
    }

    /// The engine's active configuration.
    #[must_use]
    pub fn engine_config(&self) -> &kodo_engine::Config {
        &self.config.engine
    }

    /// The foreign hosts that answer for a VIP's address, at most one for each VIP.
    fn foreign_hosts(&self) -> Vec<ForeignHost> {
        let groups = &self.config.engine.groups;
        let targets = (0..).map(ResourceId).zip(&self.config.resources);
        let strangers = targets.filter_map(|(resource, target)| {
            let (address, mac) = self.netstack.foreign_host(target.vip()?)?;
            let group = groups.iter().find(|group| group.members.contains(&resource))?;
            Some(ForeignHost {
                address: to_text(&address),
                mac: to_text(&mac),
                group: group.name.clone(),
            })
        });
        strangers.take(limits::VIPS).collect()
    }

    fn witness_status(&self) -> Option<WitnessStatus> {
        let target = self.config.netstack.witness?;
        let client = self.engine.witness()?;
        let (reachable, since) = match client.reach(self.now) {
            WitnessReachability::Never => (false, None),
            WitnessReachability::Since(at) => (true, Some(self.now - at)),
            WitnessReachability::LostSince(at) => (false, Some(self.now - at)),
        };
        let newest = client.newest();
        let word = newest.map_or(WitnessWord::None, |(answer, _)| match answer.word {
            WitnessVerdict::Idle | WitnessVerdict::Unproven => WitnessWord::Idle,
            WitnessVerdict::Granted => WitnessWord::Granted,
            WitnessVerdict::Taken => WitnessWord::Taken,
            WitnessVerdict::HoldingOff(_) => WitnessWord::HoldingOff,
            WitnessVerdict::WaitTooLong => WitnessWord::WaitTooLong,
        });
        let holder = newest.and_then(|(answer, at)| {
            let holder = answer.holder?;
            let is_unexpired = self.now < at + Now::from_millis(holder.left.into());
            let known = holder.node.index() < self.config.engine.nodes.len();
            (is_unexpired && known).then(|| self.name_of(holder.node))
        });
        Some(WitnessStatus {
            address: to_text(&target.address),
            reachable,
            since,
            life: client.life(),
            slow: self.engine.slow_witness(self.now),
            word,
            holder,
        })
    }

    fn node_status(&self, node: NodeId) -> NodeStatus {
        let config = &self.config.engine;
        let paths = (0..config.paths.len()).map(PathId::from_index);
        let connects_to_node = |path: &PathId| {
            let ends = config.paths[path.index()].ends;
            node != config.me && ends.contains(node) && ends.contains(config.me)
        };
        NodeStatus {
            name: self.name_of(node),
            role: self.role_of(node),
            standby: self.engine.standby(node),
            quarantined: self.engine.in_quarantine(node),
            health: self.engine.health(node),
            disk: self.disk_status(node),
            carries: self.engine.carries(node),
            boot: self.engine.boot_of(node).map(|boot| boot.0),
            silent: self.engine.silent(self.now, node),
            same_file: self.engine.same_file(node),
            paths: paths
                .filter(connects_to_node)
                .map(|path| PathStatus {
                    name: config.paths[path.index()].name.clone(),
                    state: self.engine.path_state(node, path),
                })
                .collect(),
        }
    }

    fn disk_status(&self, node: NodeId) -> DiskStatus {
        match self.engine.keeps(node) {
            None => DiskStatus::None,
            Some(true) => DiskStatus::Kept,
            Some(false) if self.engine.has_working_disk(node) => DiskStatus::Writing,
            // Heartbeats do not tell a partition that is still being looked for from a failed one.
            Some(false) if self.role_of(node) == NodeRole::Observer => DiskStatus::None,
            Some(false) => DiskStatus::Failing,
        }
    }

    fn role_of(&self, node: NodeId) -> NodeRole {
        let member_state = if node == self.config.engine.me {
            Some(self.engine.role())
        } else {
            self.engine.role_of(node)
        };
        match member_state {
            None | Some(MemberState::Left) => NodeRole::Dead,
            Some(MemberState::Observer) => NodeRole::Observer,
            Some(MemberState::Refused) => NodeRole::Refused,
            Some(MemberState::Member | MemberState::Leaving) if self.serves_any(node) => {
                NodeRole::Active
            }
            Some(MemberState::Member | MemberState::Leaving) => NodeRole::Standby,
        }
    }

    /// Whether a node holds a group or runs an instance of a clone. An instance that waits for its
    /// promotion does not count: it is a hot standby.
    fn serves_any(&self, node: NodeId) -> bool {
        let config = &self.config.engine;
        let groups = || config.group_ids();
        let is_hot_standby = |id: GroupId| {
            let mut promoted = groups().filter_map(|group| config.promoted(group));
            promoted.any(|(clone, _)| clone == id)
        };
        let mut clones = groups()
            .filter(|id| config.groups[id.index()].clones.is_some() && !is_hot_standby(*id));
        self.engine.is_active(node) || clones.any(|id| self.engine.runs_on(id).contains(node))
    }

    fn group_status(&self, id: GroupId) -> GroupStatus {
        let config = &self.config.engine;
        let group = &config.groups[id.index()];
        let observed = self.engine.group(id);
        let promoted = config.promoted(id).map(|(clone, _)| clone);
        GroupStatus {
            name: group.name.clone(),
            managed: self.engine.managed(id),
            clones: self.clone_count(group),
            holder: observed.holder.map(|node| self.name_of(node)),
            runs_on: self.engine.runs_on(id),
            promotes: promoted.map(|clone| self.group_name(clone)),
            waits_for: self.engine.waits_for(id).map(|first| self.group_name(first)),
            stuck_on: self.engine.stuck_on(id).map(|node| self.name_of(node)),
            epoch: observed.epoch,
            state: to_group_state(observed.state),
            failures: observed.failures,
            bar: observed.bar,
            sees: self.engine.placement_state(self.now, id),
            once: self.engine.is_preferred_once(id),
        }
    }

    fn member_status(&self, group: GroupId) -> impl Iterator<Item = MemberStatus> {
        let config = &self.config.engine;
        config.groups[group.index()].members.iter().map(move |member| MemberStatus {
            group: group.0,
            name: config.resources[member.index()].name.clone(),
            state: match to_group_state(self.engine.resource(*member)) {
                GroupState::Started if self.is_restarting(*member) => GroupState::Starting,
                state => state,
            },
            busy: self.busy_reason(*member),
        })
    }

    fn counters(&self) -> Counters {
        let engine = self.engine.counters();
        let wire = self.netstack.counters();
        Counters {
            forged: engine.forged,
            malformed: [engine.malformed, engine.other_cluster, engine.wrong_path, wire.malformed]
                .into_iter()
                .fold(0, u32::saturating_add),
            replayed: engine.replayed,
            stale: engine.stale,
            twin: engine.twin,
            noise: wire.noise,
            unsent: wire.unsent,
        }
    }

    /// The number of nodes on which a clone runs when every node is available.
    fn clone_count(&self, group: &Group) -> Option<u8> {
        let nodes = (0..self.config.engine.nodes.len()).map(NodeId::from_index);
        let eligible = nodes.filter(|node| group.may_run(*node)).count();
        let eligible = u8::try_from(eligible).unwrap_or(u8::MAX);
        group.clones.map(|wanted| wanted.min(eligible))
    }

    fn group_name(&self, group: GroupId) -> crate::text::Name {
        self.config.engine.groups[group.index()].name.clone()
    }

    fn name_of(&self, node: NodeId) -> crate::text::Name {
        self.config.engine.nodes[node.index()].clone()
    }
}

/// A value as text. Every value passed here fits.
fn to_text<const N: usize>(what: &impl core::fmt::Display) -> String<N> {
    let mut text = String::new();
    let _ = write!(text, "{what}");
    text
}

fn to_group_state(state: RunState) -> GroupState {
    match state {
        RunState::Stopped => GroupState::Stopped,
        RunState::Starting => GroupState::Starting,
        RunState::Started => GroupState::Started,
        RunState::Stopping => GroupState::Stopping,
        RunState::Blocked => GroupState::Blocked,
    }
}
