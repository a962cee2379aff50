//! Which groups must be served while faults last, by the facts of the world: power, cables, disks.
//!
//! A node must serve if it has the data, reaches the clients, and belongs to a *side*: nodes that
//! all reach each other and may decide together. Only operators' settings are read from the nodes.
//! The exceptions are the rows of "While a fault lasts" in `docs/internals/partitions.md`.

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::surface::MemberState;
use kodo_engine::timing::is_too_slow;
use kodo_engine::{Engine, GroupId, NodeId};

use crate::cluster::{CROSSOVER_PORT, LAN_PORT};
use crate::plan::{self, Fault, MachineSet, Policy, Rule, Wire};
use crate::wires::{HEARTBEAT, INWARD, Network, OTHER_FRAME, OUTWARD};
use crate::world::World;

impl World {
    /// A group that nobody serves, and a machine that could.
    pub(crate) fn find_unserved_group(&self) -> Option<(usize, usize)> {
        let cluster = &self.plan.cluster;
        let now = self.now();
        let nodes = 0..cluster.nodes;
        let groups = 0..cluster.group_count();
        let serves = |id: usize, group| {
            self.machines[id].answers_for_vip(group, now)
                && !self.is_flapping(id)
                && (group > 0 || !self.is_volume_blocked(id))
                && self.machines[id].serves_clients(group, now)
                && self.reaches(id, Wire::Host)
        };
        let mut down = groups.clone().filter(|group| !nodes.clone().any(|id| serves(id, *group)));
        // Row: a switch port has carrier but forwards nothing.
        let is_misled = |id: usize| {
            !cluster.pings
                && self.wires.condition(Wire::Lan(id), OUTWARD).plugged
                && !self.reaches(id, Wire::Host)
        };
        // Row: the side with quorum runs other groups.
        let holders: MachineSet = nodes
            .clone()
            .filter(|id| groups.clone().any(|group| self.machines[*id].holds(group)))
            .collect();
        down.find_map(|group| {
            if nodes.clone().any(is_misled) || self.is_rule_across_cut(group) {
                return None;
            }
            let sides = (1..1 << cluster.nodes)
                .map(MachineSet)
                .filter(|side| side.0 & holders.0 == holders.0 && self.is_deciding_side(*side));
            // A majority that holds a group is not given up for a half with the witness either.
            let is_majority = |side: MachineSet| {
                2 * side.iter().map(|id| cluster.votes(id)).sum::<u32>() > cluster.all_votes()
            };
            let needs_majority = cluster.policy == Policy::Witness
                && holders.0 != 0
                && sides.clone().any(is_majority);
            let sides = sides.filter(|side| !needs_majority || is_majority(*side));
            let able = sides.flat_map(MachineSet::iter).find(|id| self.could_serve(*id, group))?;
            Some((group, able))
        })
    }

    /// Two nodes are cut off from each other while a third reaches both, and a rule ties the group.
    /// Rows: with "accept", each leaves the group to the other; or the side with quorum runs other
    /// groups.
    fn is_rule_across_cut(&self, group: usize) -> bool {
        let cluster = &self.plan.cluster;
        let nodes = || (0..cluster.nodes).filter(|id| self.machines[*id].is_kernel_running());
        let is_linked = |a, b| a == b || (self.heartbeats_pass(a, b) && self.heartbeats_pass(b, a));
        let bridges = |third| {
            let reached = || nodes().filter(move |id| is_linked(third, *id));
            reached().any(|a| reached().any(|b| !is_linked(a, b)))
        };
        let ties = |rule: &Rule| match *rule {
            Rule::Affinity(a, b) | Rule::Apart(a, b) | Rule::After { first: a, then: b, .. } => {
                [a, b].contains(&group)
            }
            Rule::Worth(..) => false,
        };
        cluster.rules.iter().any(ties) && nodes().any(bridges)
    }

    /// A machine that could serve, is alone, serves nothing, and has no reason for that in its
    /// status.
    pub(crate) fn find_unexplained_idle_node(&self) -> Option<usize> {
        let cluster = &self.plan.cluster;
        let now = self.now();
        (0..cluster.nodes).find(|id| {
            let machine = &self.machines[*id];
            let is_alone = || {
                (0..cluster.nodes).all(|other| {
                    other == *id || !self.machines[other].power || !self.heartbeats_pass(other, *id)
                })
            };
            !machine.holds(0)
                && is_alone()
                && self.could_serve(*id, 0)
                && !self.awaits_vouch(*id)
                && !self.is_refused_after_pause(*id)
                && machine
                    .node
                    .as_ref()
                    .is_some_and(|node| node.engine().holdup(machine.clock.local(now)).is_none())
        })
    }

    /// After `takeover-anyway`, no node is left that could confirm a replica. The status then shows
    /// it as MAY BE OLD, and advises `vouch`.
    fn awaits_vouch(&self, id: usize) -> bool {
        let view = self.machines[id].node.as_ref().and_then(|node| node.engine().view());
        view.is_some_and(|view| !view.written_off.is_empty()) && self.is_shown_as_unsure(id)
    }

    /// Whether a machine's service keeps crashing, or its port keeps flapping.
    fn is_flapping(&self, id: usize) -> bool {
        self.active_faults().any(|fault| {
            matches!(*fault, Fault::CrashLoop(at, _) | Fault::Flap(Wire::Lan(at), _) if at == id)
        })
    }

    /// Whether groups may keep going to an unsteady machine. Row: failback is automatic, the group
    /// is a clone, or no other node can run it.
    pub(crate) fn may_use_flapping_node(&self, unserved: Option<usize>) -> bool {
        let cluster = &self.plan.cluster;
        let is_steady_holder =
            |id: usize, group| self.machines[id].holds(group) && !self.is_flapping(id);
        let has_no_other_place = |group| !(0..cluster.nodes).any(|id| is_steady_holder(id, group));
        // Groups that must stay apart take turns on it, and none is served during the swap.
        let is_swapped = |group: usize| {
            cluster.rules.iter().any(|rule| {
                matches!(*rule, Rule::Apart(one, other)
                    if [one, other].contains(&group) && has_no_other_place(one + other - group))
            })
        };
        (0..cluster.nodes).any(|id| self.is_flapping(id))
            && (cluster.auto_failback
                || cluster.agents > 0
                || (unserved.is_none_or(is_swapped)
                    && (0..cluster.group_count()).any(has_no_other_place)))
    }

    /// Row: the only link of a node flaps, and the others have no quorum without that node.
    pub(crate) fn is_quorum_flapping(&self) -> bool {
        let cluster = &self.plan.cluster;
        let is_needed = |id: usize| {
            !(1..1 << cluster.nodes)
                .map(MachineSet)
                .any(|part| !part.has(id) && self.is_deciding_side(part))
        };
        !cluster.private
            && self
                .active_faults()
                .any(|fault| matches!(*fault, Fault::Flap(Wire::Lan(id), _) if is_needed(id)))
    }

    /// Whether a flood takes the pings on which the lease of a lone node rests: "Pings during a
    /// flood" in `docs/internals/partitions.md`.
    pub(crate) fn is_lease_flooded(&self) -> bool {
        let keepalive = self.machines[0].config.engine.timing.keepalive;
        let takes_pings = |fault: &Fault| matches!(*fault, Fault::Flood(loss, delay) if loss > 0 || delay > keepalive);
        self.plan.cluster.policy == Policy::Ping
            && self.active_faults().any(takes_pings)
            && !self.is_deciding_side(MachineSet(0b11))
    }

    /// Whether a machine is allowed and able to serve a group, apart from quorum.
    fn could_serve(&self, id: usize, group: usize) -> bool {
        let cluster = &self.plan.cluster;
        let faults = self.machines[id].faults;
        let node = NodeId::from_index(id);
        let is_served = |group: usize| {
            (0..cluster.nodes).any(|id| self.machines[id].holds(group) && !self.is_flapping(id))
        };
        // Row: a rule ties the group to another one.
        let is_bound_by_rule = |rule: &Rule| match *rule {
            Rule::Affinity(one, other) => one == group && !self.machines[id].holds(other),
            Rule::Apart(one, other) => {
                [one, other].contains(&group) && self.machines[id].holds(one + other - group)
            }
            Rule::After { first, then, .. } => then == group && !is_served(first),
            Rule::Worth(..) => false,
        };
        // Row: maintenance is on.
        let is_pinned = self.any_node_has(|engine| {
            engine.maintenance() || !engine.managed(GroupId::from_index(group))
        });
        cluster.prefer(group).contains(&id)
            && self.reaches(id, Wire::Host)
            && !self.is_flapping(id)
            && !faults.no_servers
            && !faults.no_session
            && !cluster.rules.iter().any(is_bound_by_rule)
            && !self.any_node_has(|engine| {
                engine.standby(node)
                    || engine.placement_nodes(Duration::ZERO).quarantined.contains(node)
            })
            && (!is_pinned || self.was_interrupted(id, group))
            && (group > 0 || self.must_serve(id))
    }

    /// Whether any node has an operator's setting.
    fn any_node_has(&self, setting: impl Fn(&Engine) -> bool) -> bool {
        self.machines.iter().flat_map(|machine| &machine.node).any(|node| setting(node.engine()))
    }

    /// Whether a machine was the last to start a group, and lost it only because its lease expired.
    fn was_interrupted(&self, id: usize, group: usize) -> bool {
        self.facts.interrupted.get(&group) == Some(&id)
    }

    /// Whether these nodes all reach each other, and the policy lets them run groups.
    fn is_deciding_side(&self, side: MachineSet) -> bool {
        let cluster = &self.plan.cluster;
        let is_linked = |id: usize| {
            self.machines[id].is_kernel_running()
                && !self.is_refused_after_pause(id)
                && side.without(id).iter().all(|to| self.heartbeats_pass(id, to))
        };
        let votes = 2 * side.iter().map(|id| cluster.votes(id)).sum::<u32>();
        let breaks_tie = || match cluster.policy {
            Policy::Accept | Policy::Quorum => false,
            Policy::QuorumFirst => side.has(0),
            Policy::Ping => true,
            Policy::Witness => {
                side.iter().all(|id| self.reaches(id, Wire::Witness)) && self.has_running_witness()
            }
            Policy::Fence => side.iter().all(|id| self.may_fence(id)),
        };
        side.iter().all(is_linked)
            && self.may_readmit(side)
            && (cluster.policy == Policy::Accept
                || votes > cluster.all_votes()
                || (votes == cluster.all_votes() && breaks_tie()))
    }

    /// Row: a node returns after `kodo takeover-anyway`. It needs a majority of the others.
    fn may_readmit(&self, side: MachineSet) -> bool {
        let cluster = &self.plan.cluster;
        let is_counted = |id: &usize| {
            !self.any_node_has(|engine| {
                engine.view().is_some_and(|view| view.written_off.contains(NodeId::from_index(*id)))
            })
        };
        let counted = || (0..cluster.nodes).filter(is_counted);
        let votes = |inside: bool| {
            counted().filter(|id| side.has(*id) == inside).map(|id| cluster.votes(id)).sum::<u32>()
        };
        counted().count() == cluster.nodes || votes(true) > votes(false)
    }

    /// Row: a node rebooted while a virtual machine was paused, and is refused as a duplicate.
    pub(crate) fn is_refused_after_pause(&self, id: usize) -> bool {
        self.machines[id]
            .node
            .as_ref()
            .is_some_and(|node| node.engine().role() == MemberState::Refused)
            && self.plan.episodes.iter().any(|episode| matches!(episode.fault, Fault::Pause(_)))
    }

    /// Rows: the peer cannot be fenced, or both nodes have booted since the cut.
    fn may_fence(&self, id: usize) -> bool {
        self.active_faults().all(|fault| *fault != Fault::NoFence(1 - id))
            && (!self.machines[1 - id].power || self.machines[id].has_met)
    }

    /// Whether heartbeats pass from one machine to another on any path.
    pub(crate) fn heartbeats_pass(&self, from: usize, to: usize) -> bool {
        self.heartbeat_paths(from, to).next().is_some()
    }

    /// Row: the last path is a serial link that is too slow for the lease.
    pub(crate) fn has_only_slow_path(&self, id: usize) -> bool {
        let file = &self.machines[id].config.engine;
        let Timing { lease, keepalive, .. } = file.timing;
        let is_up = |port: u8| (0..2).all(|id| self.machines[id].ports[usize::from(port)].carrier);
        let has_ethernet = |from: usize| {
            self.heartbeat_paths(from, 1 - from).any(|net| match net {
                Network::Lan => is_up(LAN_PORT),
                Network::Private => is_up(CROSSOVER_PORT),
                Network::Line | Network::Mirror => false,
            })
        };
        file.paths.iter().any(|path| is_too_slow(lease, keepalive, path.keepalive))
            && !(0..2).all(has_ethernet)
    }

    /// The networks on which heartbeats pass from one machine to another.
    fn heartbeat_paths(&self, from: usize, to: usize) -> impl Iterator<Item = Network> {
        let cluster = &self.plan.cluster;
        let wires = &self.wires;
        let is_pair = cluster.nodes == 2;
        let lan = wires.carries(Wire::Lan(from), OUTWARD)
            && wires.carries(Wire::Lan(to), INWARD)
            && (cluster.udp || self.active_faults().all(|fault| *fault != Fault::EatHeartbeats));
        let private = cluster.private
            && if is_pair {
                wires.carries(Wire::Crossover, from == 0)
            } else {
                wires.carries(Wire::Private(from), OUTWARD)
                    && wires.carries(Wire::Private(to), INWARD)
            };
        let line = self.machines[from].lines.iter().any(|end| {
            end.peer == to
                && wires.carries(if is_pair { Wire::Serial } else { Wire::Line(end.line) }, end.out)
        });
        [(lan, Network::Lan), (private, Network::Private), (line, Network::Line)]
            .into_iter()
            .filter_map(move |(works, net)| {
                (works && wires.are_connected(net, from, to, HEARTBEAT)).then_some(net)
            })
    }

    /// Whether a machine and the station at a cable reach each other.
    pub(crate) fn reaches(&self, id: usize, cable: Wire) -> bool {
        let station = if cable == Wire::Host { plan::HOST } else { plan::WITNESS };
        [(id, station, true), (station, id, false)].into_iter().all(|(from, to, out)| {
            self.wires.are_connected(Network::Lan, from, to, OTHER_FRAME)
                && self.wires.carries(Wire::Lan(id), out)
                && self.wires.carries(cable, out)
        })
    }
}
