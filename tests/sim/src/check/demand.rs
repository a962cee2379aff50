//! Which groups must be served while faults last, by the facts of the world: power, cables, disks.
//!
//! A node must serve if it has the data, reaches the clients, and belongs to a *side*: nodes that all
//! reach each other and may decide together. Only operators' settings are read from the nodes.
//! The exceptions are those of "While a fault lasts" in `docs/deploy/split-brain.md`.

use kodo_engine::config::Timing;
use kodo_engine::surface::MemberState;
use kodo_engine::timing::is_too_slow;
use kodo_engine::{Engine, GroupId, NodeId};

use crate::cluster::{CROSSOVER_PORT, LAN_PORT};
use crate::plan::{self, Fault, Part, Policy, Rule, Wire};
use crate::wires::Net;
use crate::world::World;

impl World {
    /// A group that nobody serves, and a machine that could.
    pub(crate) fn unserved(&self) -> Option<(usize, usize)> {
        let (cluster, now) = (&self.plan.cluster, self.now());
        let (nodes, groups) = (0..cluster.nodes, 0..cluster.group_count());
        let serves = |id: usize, group| {
            self.machines[id].speaks(group, now)
                && self.machines[id].serves_clients(group, now)
                && self.reaches(id, Wire::Host)
        };
        let mut down = groups.clone().filter(|group| !nodes.clone().any(|id| serves(id, *group)));
        // Without a ping group, a dead switch port with carrier goes unnoticed.
        let is_misled = |id: usize| {
            !cluster.pings
                && self.wires.condition(Wire::Lan(id), true).plugged
                && !self.reaches(id, Wire::Host)
        };
        // A side that holds a group is not given up for another one.
        let holders: Part = nodes
            .clone()
            .filter(|id| groups.clone().any(|group| self.machines[*id].holds(group)))
            .collect();
        down.find_map(|group| {
            if nodes.clone().any(is_misled) {
                return None;
            }
            let sides = (1..1 << cluster.nodes)
                .map(Part)
                .filter(|side| side.0 & holders.0 == holders.0 && self.is_side(*side));
            // A majority that holds a group is not given up for a half with the witness either.
            let is_majority = |side: Part| {
                2 * side.iter().map(|id| cluster.votes(id)).sum::<u32>() > cluster.all_votes()
            };
            let needs_majority = cluster.policy == Policy::Witness
                && holders.0 != 0
                && sides.clone().any(is_majority);
            let sides = sides.filter(|side| !needs_majority || is_majority(*side));
            let able = sides.flat_map(Part::iter).find(|id| self.could_serve(*id, group))?;
            Some((group, able))
        })
    }

    /// A machine that could serve, is alone, serves nothing, and has no reason for that in its status.
    pub(crate) fn unexplained(&self) -> Option<usize> {
        let (cluster, now) = (&self.plan.cluster, self.now());
        (0..cluster.nodes).find(|id| {
            let machine = &self.machines[*id];
            let is_alone = || {
                (0..cluster.nodes).all(|other| {
                    other == *id || !self.machines[other].power || !self.is_heard(other, *id)
                })
            };
            !machine.holds(0)
                && is_alone()
                && self.could_serve(*id, 0)
                && !self.awaits_vouch(*id)
                && machine
                    .node
                    .as_ref()
                    .is_some_and(|node| node.engine().holdup(machine.clock.local(now)).is_none())
        })
    }

    /// After `takeover-anyway`, no node is left that could confirm a replica. The status then shows it as
    /// MAY BE OLD, and advises `vouch`.
    fn awaits_vouch(&self, id: usize) -> bool {
        let view = self.machines[id].node.as_ref().and_then(|node| node.engine().view());
        view.is_some_and(|view| !view.written_off.is_empty()) && self.is_shown_as_unsure(id)
    }

    /// Whether a flood takes the pings on which the lease of a lone node rests.
    pub(crate) fn is_lease_flooded(&self) -> bool {
        self.plan.cluster.policy == Policy::Ping
            && self.faults().any(|fault| matches!(fault, Fault::Flood(..)))
            && !self.is_side(Part(0b11))
    }

    fn could_serve(&self, id: usize, group: usize) -> bool {
        let (cluster, ills) = (&self.plan.cluster, self.machines[id].ills);
        let node = NodeId::from_index(id);
        let is_bound_by_rule = |rule: &Rule| match *rule {
            Rule::Affinity(one, other) | Rule::Apart(one, other) => [one, other].contains(&group),
            Rule::After { then, .. } => then == group,
            Rule::Worth(..) => false,
        };
        let is_pinned = self
            .is_set(|engine| engine.maintenance() || !engine.managed(GroupId::from_index(group)));
        cluster.prefer(group).contains(&id)
            && self.reaches(id, Wire::Host)
            && !ills.no_servers
            && !ills.no_session
            && !cluster.rules.iter().any(is_bound_by_rule)
            && !self.is_set(|engine| engine.standby(node))
            && (!is_pinned || self.was_interrupted(id, group))
            && (group > 0 || !cluster.volume || self.is_provably_current(id))
    }

    /// Whether any node has an operator's setting.
    fn is_set(&self, setting: impl Fn(&Engine) -> bool) -> bool {
        self.machines.iter().flat_map(|machine| &machine.node).any(|node| setting(node.engine()))
    }

    /// Whether a machine was the last to start a group, and lost it only because its lease expired.
    fn was_interrupted(&self, id: usize, group: usize) -> bool {
        self.facts.interrupted.get(&group) == Some(&id)
    }

    fn is_side(&self, side: Part) -> bool {
        let cluster = &self.plan.cluster;
        let is_linked = |id: usize| {
            self.machines[id].answers()
                && !self.is_refused_after_pause(id)
                && side.without(id).iter().all(|to| self.is_heard(id, to))
        };
        let votes = 2 * side.iter().map(|id| cluster.votes(id)).sum::<u32>();
        let breaks_tie = || match cluster.policy {
            Policy::Accept | Policy::Quorum => false,
            Policy::QuorumFirst => side.has(0),
            Policy::Ping => true,
            Policy::Witness => {
                side.iter().all(|id| self.reaches(id, Wire::Witness))
                    && self.faults().all(|fault| *fault != Fault::WitnessDark)
            }
            Policy::Fence => side.iter().all(|id| self.may_fence(id)),
        };
        side.iter().all(is_linked)
            && self.may_readmit(side)
            && (cluster.policy == Policy::Accept
                || votes > cluster.all_votes()
                || (votes == cluster.all_votes() && breaks_tie()))
    }

    /// Nodes that an operator declared dead return only by a majority of the others.
    fn may_readmit(&self, side: Part) -> bool {
        let cluster = &self.plan.cluster;
        let is_counted = |id: &usize| {
            !self.is_set(|engine| {
                engine.view().is_some_and(|view| view.written_off.contains(NodeId::from_index(*id)))
            })
        };
        let counted = || (0..cluster.nodes).filter(is_counted);
        let votes = |inside: bool| {
            counted().filter(|id| side.has(*id) == inside).map(|id| cluster.votes(id)).sum::<u32>()
        };
        counted().count() == cluster.nodes || votes(true) > votes(false)
    }

    /// A machine that was paused takes a node that has rebooted meanwhile for a duplicate.
    pub(crate) fn is_refused_after_pause(&self, id: usize) -> bool {
        self.machines[id]
            .node
            .as_ref()
            .is_some_and(|node| node.engine().role() == MemberState::Refused)
            && self.plan.episodes.iter().any(|episode| matches!(episode.fault, Fault::Pause(_)))
    }

    /// A node does not power a peer off that it has not met since its boot.
    fn may_fence(&self, id: usize) -> bool {
        self.faults().all(|fault| *fault != Fault::NoFence(1 - id))
            && (!self.machines[1 - id].power || self.machines[id].has_met)
    }

    /// Whether heartbeats pass from one machine to another on any path.
    pub(crate) fn is_heard(&self, from: usize, to: usize) -> bool {
        self.paths(from, to).next().is_some()
    }

    /// Whether a node of a pair has no Ethernet path to its peer, but a serial link that is too slow
    /// for the lease. `kodo check` names such a link.
    pub(crate) fn has_only_slow_path(&self, id: usize) -> bool {
        let file = &self.machines[id].config.engine;
        let Timing { lease, keepalive, .. } = file.timing;
        let is_up = |port: u8| (0..2).all(|id| self.machines[id].ports[usize::from(port)].carrier);
        let has_ethernet = |from: usize| {
            self.paths(from, 1 - from).any(|net| match net {
                Net::Lan => is_up(LAN_PORT),
                Net::Private => is_up(CROSSOVER_PORT),
                Net::Line | Net::Mirror => false,
            })
        };
        file.paths.iter().any(|path| is_too_slow(lease, keepalive, path.keepalive))
            && !(0..2).all(has_ethernet)
    }

    /// The networks on which heartbeats pass from one machine to another.
    fn paths(&self, from: usize, to: usize) -> impl Iterator<Item = Net> {
        let (cluster, wires) = (&self.plan.cluster, &self.wires);
        let is_pair = cluster.nodes == 2;
        let lan = wires.carries(Wire::Lan(from), true)
            && wires.carries(Wire::Lan(to), false)
            && (cluster.udp || self.faults().all(|fault| *fault != Fault::EatHeartbeats));
        let private = cluster.private
            && match is_pair {
                true => wires.carries(Wire::Crossover, from == 0),
                false => {
                    wires.carries(Wire::Private(from), true)
                        && wires.carries(Wire::Private(to), false)
                }
            };
        let line = self.machines[from].lines.iter().any(|end| {
            end.peer == to
                && wires.carries(if is_pair { Wire::Serial } else { Wire::Line(end.line) }, end.out)
        });
        [(lan, Net::Lan), (private, Net::Private), (line, Net::Line)].into_iter().filter_map(
            move |(works, net)| (works && wires.joined(net, from, to, true)).then_some(net),
        )
    }

    /// Whether a machine and the station at a cable reach each other.
    pub(crate) fn reaches(&self, id: usize, cable: Wire) -> bool {
        let station = if cable == Wire::Host { plan::HOST } else { plan::WITNESS };
        [(id, station, true), (station, id, false)].into_iter().all(|(from, to, out)| {
            self.wires.joined(Net::Lan, from, to, false)
                && self.wires.carries(Wire::Lan(id), out)
                && self.wires.carries(cable, out)
        })
    }
}
