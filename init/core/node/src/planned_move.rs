//! Planned moves of a group: clients must not notice them.
//!
//! Owns the state of each VIP's gate, and the time for which a VIP and its services stay on the old
//! node after the move:
//!
//! - The gate opens once the VIP is bound, not before. Until then the old holder's kernel answers
//!   the frames that the new holder sends back to it.
//! - The old node's services run until those of the new node are up, and for
//!   [`limits::LAST_REQUESTS`] after that, but at most for [`limits::LINGER`].
//! - The VIP stays bound on the old node for as long, or for [`limits::HAND_OVER`] if the service
//!   runs on every node. It carries only the connections that exist already.
//! - With balancers or tracked forwarding, the VIP counts as stopped only when the other nodes have
//!   its newest connections.
//! - If the group returns meanwhile, its services are not stopped at all.
//!
//! Guarded groups, and those with a volume or with services that learn of their promotion, must
//! never run on two nodes at once. Their VIP *drains* instead: it keeps its connections, and
//! answers no new client, who tries again. The services stop when the running requests are
//! answered, or after [`limits::DRAIN`]. Meanwhile the holder, first the old one and then the new
//! one, *reminds* the LAN of the VIP: a client or router that cannot resolve it would fail the
//! waiting connections.
//!
//! Nothing is shared across a router, with NAT, or if a service has a balancer's port: the
//! gate tells a balancer's connections by the absence of any socket. The engine decides who holds a
//! group. The hardware addresses of other nodes come from their heartbeats.

use kodo_engine::surface::ActionReason;
use kodo_engine::{GroupId, NodeId, Now, ResourceId};
use kodo_resource::service::{ServiceIndex, State};
use kodo_resource::vip::{Vip, VipEvent};

use crate::config::ResourceTarget;
use crate::ids::ServiceId;
use crate::io::{Action, GateSetting, Output, Port, VipIndex};
use crate::limits;
use crate::node::Node;

/// State of the gate of one VIP.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VipGate {
    /// The engine lets the VIP pass until this time.
    until: Now,
    /// The node that shares the connections of the VIP, and until when.
    shared: Option<([u8; 6], Now)>,
    /// Whether the node in `shared` is the previous holder. If so, sharing ends with the lease.
    is_inherited: bool,
    /// The node that holds the VIP.
    holder: Option<[u8; 6]>,
    /// Whether its group has balancers.
    balanced: bool,
    /// Its stop waits for [`Action::Flush`].
    flushing: bool,
    /// Its [`Action::DrainVip`] has no answer yet.
    draining: bool,
    /// The group whose move keeps its clients waiting, and when the LAN is next reminded of the
    /// VIP.
    reminder: Option<(GroupId, Now)>,
    /// The latest value that PID 1 got.
    passage: GateSetting,
}

/// A service that stops later, after a planned move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DelayedStop {
    /// The group whose clients still use the service.
    group: GroupId,
    /// The latest time of the stop.
    until: Now,
    /// Since when the group runs on another node, unless it is about to return.
    moved_at: Option<Now>,
}

impl VipGate {
    /// Closes the gate and forgets the other nodes, because the slot has another VIP now.
    pub(crate) fn reset(&mut self) {
        *self = VipGate { passage: self.passage, draining: self.draining, ..VipGate::default() };
    }

    /// Whether it passes the connections that end here, while no node takes new ones.
    fn is_unserved(&self) -> bool {
        matches!(self.shared, Some((GateSetting::NOBODY, _)))
    }
}

impl DelayedStop {
    /// When the stop is due if no requests are running.
    fn due_at(self) -> Now {
        self.moved_at.map_or(self.until, |at| self.until.min(at + limits::LAST_REQUESTS))
    }
}

/// Hardware addresses of other nodes, by node and by port of this node.
pub(crate) type NeighbourMacs = [[Option<[u8; 6]>; limits::PORTS]; kodo_engine::limits::NODES];

impl Node {
    /// Sets the deadline of a VIP's gate. If that opens or closes the gate in a planned move, the
    /// connections are shared with the previous or the next holder.
    pub(crate) fn set_gate_deadline(&mut self, resource: ResourceId, until: Now) {
        let ResourceTarget::Vip(index) = self.target(resource) else {
            return;
        };
        let n = usize::from(index.0);
        let was_open = self.gates[n].until > self.now;
        let opens = until > self.now;
        self.gates[n].until = until;
        if was_open == opens {
            return;
        }
        if opens {
            // After a stall, clients may have asked for the VIP in vain.
            self.announce(resource);
        }
        let group = self.group_of(resource).filter(|id| self.may_overlap(*id));
        let other_holder = group.and_then(|group| {
            if opens { self.engine.predecessor(group) } else { self.engine.successor(group) }
        });
        // A gate that opens again for a VIP that is up does not begin a move.
        let begins_move = self.gate && opens != (self.vips[n] == Vip::Up);
        let address = match other_holder {
            Some(node) if begins_move => self.neighbour_mac(node, index),
            _ => None,
        };
        let until = self.now + limits::HAND_OVER;
        self.gates[n].shared = address.map(|mac| (mac, until));
        self.gates[n].is_inherited = opens;
        self.gates[n].balanced =
            self.group_of(resource).is_some_and(|group| self.config.balanced & (1 << group.0) != 0);
    }

    /// Stops a VIP: at once, or after the time for its connections.
    pub(crate) fn stop_vip(&mut self, index: VipIndex, reason: ActionReason) {
        let n = usize::from(index.0);
        let is_move = reason.is_planned() && self.vips[n] == Vip::Up;
        let is_inherited = core::mem::take(&mut self.gates[n].is_inherited);
        if is_move && self.is_anycast(index) {
            // It serves until the routers have heard of the withdrawal.
            self.gates[n].shared = Some(([0; 6], self.now + limits::HAND_OVER));
        } else if is_move && self.drains_vip(index) {
            self.begin_drain(index);
        } else if !is_move || is_inherited {
            self.gates[n].shared = None;
        }
        if is_move {
            self.keep_route(index);
        } else {
            // The previous holder takes this node for the holder, and would send frames back too.
            self.gates[n].holder = None;
        }
        let must_flush = self.gates[n].balanced && is_move;
        if !must_flush {
            self.release_vip(index);
        } else if !core::mem::replace(&mut self.gates[n].flushing, true) {
            self.requests.send(Action::Flush(index), self.now + limits::FLUSH);
        }
    }

    /// Whether a planned move drains a VIP, because no other node can take its clients yet.
    fn drains_vip(&self, index: VipIndex) -> bool {
        let group = self.group_of(self.vip_resource(index));
        self.gate
            && group.is_some_and(|group| {
                !self.may_overlap(group)
                    && (self.config.balanced | self.config.port_shared) & 1 << group.0 == 0
                    && self.services_of(group).next().is_some()
            })
    }

    /// Makes a VIP take no new clients, and starts to wait for its running requests.
    fn begin_drain(&mut self, index: VipIndex) {
        let gate = &mut self.gates[usize::from(index.0)];
        gate.shared = Some((GateSetting::NOBODY, self.now + limits::HAND_OVER));
        if !core::mem::replace(&mut gate.draining, true) {
            self.requests.send(Action::DrainVip(index), self.now + limits::DRAIN);
        }
        // After a reload, a proxy asks its clients to close their connections.
        for service in (0..).map(ServiceIndex).take(self.config.supervisor.services.len()) {
            if self.config.is_proxy(service) {
                self.supervisor.reload(service);
            }
        }
    }

    pub(crate) fn handle_vip_drained(&mut self, index: VipIndex) {
        self.gates[usize::from(index.0)].draining = false;
    }

    /// The services in the group of a VIP.
    pub fn services_behind(&self, index: VipIndex) -> impl Iterator<Item = ServiceId> {
        let group = self.group_of(self.vip_resource(index));
        group.into_iter().flat_map(|group| self.services_of(group)).map(|at| ServiceId(at.0))
    }

    /// Whether the group of a service has a VIP that drains. That ends at once if the node must
    /// give way.
    fn awaits_drain(&self, service: ServiceId) -> bool {
        let drains = |member: &ResourceId| {
            let gate = self.target(*member).vip().map(|vip| &self.gates[usize::from(vip.0)]);
            gate.is_some_and(|gate| gate.draining && gate.is_unserved())
        };
        self.group_of(self.service_resource(service)).is_some_and(|group| {
            !self.engine.is_yielding(group)
                && self.config.engine.groups[group.index()].members.iter().any(drains)
        })
    }

    /// Stops a service whose clients have drained. Returns whether there was one.
    pub(crate) fn stop_drained_service(&mut self) -> bool {
        let due = self.awaiting_drain.iter().find(|at| !self.awaits_drain(ServiceId(at.0)));
        let Some(service) = due else { return false };
        self.awaiting_drain.remove(service);
        self.supervisor.stop(self.now, service);
        true
    }

    /// Releases a VIP that was waiting for its connections to be copied to the other nodes. Called
    /// when the copy is done or has timed out.
    pub(crate) fn handle_flushed(&mut self, index: VipIndex) {
        if self.gates[usize::from(index.0)].flushing {
            self.release_vip(index);
        }
    }

    /// Lets a VIP go: hands it over if its gate is shared, and otherwise stops it.
    fn release_vip(&mut self, index: VipIndex) {
        let gate = &mut self.gates[usize::from(index.0)];
        gate.flushing = false;
        let event = if gate.shared.is_some() { VipEvent::HandOver } else { VipEvent::Stop };
        self.step_vip(index, event);
    }

    /// Stops a service: at once, or when its clients no longer need it.
    pub(crate) fn stop_service(&mut self, service: ServiceId, reason: ActionReason) {
        if self.awaits_drain(service) {
            return self.awaiting_drain.insert(ServiceIndex(service.0));
        }
        match self.moved_group_using(service).filter(|_| reason.is_planned()) {
            Some(group) => {
                self.delayed_stops[usize::from(service.0)] =
                    Some(DelayedStop { group, until: self.now + limits::LINGER, moved_at: None });
            }
            None => self.supervisor.stop(self.now, ServiceIndex(service.0)),
        }
    }

    /// The group whose VIP has just moved away, and whose clients may go on using this service.
    fn moved_group_using(&self, service: ServiceId) -> Option<GroupId> {
        let own = [ResourceTarget::Service(service), ResourceTarget::Role(service)]
            .map(|target| self.resource_of(target));
        let is_this_service = |member: &ResourceId| own.contains(&Some(*member));
        let is_handed_over_vip = |member: &ResourceId| match self.target(*member) {
            ResourceTarget::Vip(VipIndex(n)) => {
                self.vips[usize::from(n)] == Vip::Aside && !self.gates[usize::from(n)].is_unserved()
            }
            _ => false,
        };
        // A role or VIP before the service stops after it. The group's release would wait for both.
        let resources = &self.config.engine.resources;
        let is_awaited = |member: &ResourceId| resources[member.index()].exclusivity.is_exclusive();
        let found = self.config.engine.groups.iter().position(|group| {
            let first =
                group.members.iter().find(|member| is_this_service(member) || is_awaited(member));
            first.is_some_and(is_this_service) && group.members.iter().any(is_handed_over_vip)
        });
        found.map(GroupId::from_index)
    }

    /// Stops the services and VIPs whose time is over, and looks up the holder of each VIP.
    pub(crate) fn end_planned_moves(&mut self) {
        self.keep_returning_services();
        // First the delayed stops. By service: the group of each one that stops now.
        let mut stopped_groups = [None; limits::SERVICES];
        for (service, stopped_group) in
            (0..).zip(&mut stopped_groups[..self.config.supervisor.services.len()])
        {
            let Some(mut stop) = self.delayed_stops[usize::from(service)].take() else {
                continue;
            };
            if self.engine.is_returning(self.service_resource(ServiceId(service))) {
                stop.moved_at = None;
            } else if self.engine.holder(stop.group).is_some_and(|(_, up)| up)
                || self
                    .config
                    .engine
                    .groups
                    .get(stop.group.index())
                    .is_some_and(|group| group.clones.is_some())
            {
                if stop.moved_at.is_none() && self.gate {
                    self.start_draining(ServiceIndex(service));
                }
                stop.moved_at.get_or_insert(self.now);
            }
            if self.stop_time(ServiceIndex(service), stop) <= self.now {
                *stopped_group = Some(stop.group);
                self.supervisor.stop(self.now, ServiceIndex(service));
            } else {
                self.delayed_stops[usize::from(service)] = Some(stop);
            }
        }
        // Then the VIPs: update the holder, and end the sharing of connections if it is over.
        for n in 0..self.config.resources.len() {
            let ResourceTarget::Vip(index) = self.config.resources[n] else {
                continue;
            };
            let group = self.group_of(ResourceId::from_index(n));
            let holder = group.and_then(|group| self.engine.holder(group));
            let holder = holder.and_then(|(node, _)| self.neighbour_mac(node, index));
            let is_due_here = group.is_some_and(|group| self.engine.is_planned_here(group));
            let gate = &mut self.gates[usize::from(index.0)];
            // The previous holder stays the neighbour until there is a new one.
            gate.holder = holder.or(gate.holder);
            let is_replaced = gate.is_unserved() && holder.is_some();
            let is_sharing_over = |until: Now| {
                until <= self.now
                    || group.is_none()
                    || stopped_groups.contains(&group)
                    || is_replaced
            };
            if gate.shared.take_if(|(_, until)| is_sharing_over(*until)).is_some() {
                // A node that hands the group back still needs its frames returned.
                gate.holder = gate.holder.filter(|_| holder.is_some() || is_due_here);
                self.step_vip(index, VipEvent::Over);
            }
            self.announce_while_moving(index, group);
        }
    }

    /// Announces a VIP now and then while its group moves, and no node serves it.
    fn announce_while_moving(&mut self, index: VipIndex, group: Option<GroupId>) {
        let n = usize::from(index.0);
        let moving = group.filter(|group| {
            self.vips[n] != Vip::Up
                && self.engine.lease_end_while_moving(self.now, *group).is_some()
                && self.drains_vip(index)
        });
        let next = self.now + limits::REMINDER;
        self.gates[n].reminder = moving.map(|group| match self.gates[n].reminder {
            Some((_, due)) if due > self.now => (group, due),
            Some(_) => {
                // The kernel answers for a VIP that is still bound, and a search must not be
                // delayed.
                if self.vips[n] == Vip::Down {
                    self.netstack.announce_unbound(self.now, index);
                }
                (group, next)
            }
            None => (group, next),
        });
    }

    /// Cancels the delayed stops of services whose group starts here again. A service that has
    /// failed meanwhile is stopped at once, so that the group need not wait for it.
    pub(crate) fn keep_returning_services(&mut self) {
        for (service, n) in (0..).zip(0..self.config.supervisor.services.len()) {
            if self.delayed_stops[n].is_none() {
                continue;
            }
            let resource = self.service_resource(ServiceId(service));
            if self.supervisor.state(ServiceIndex(service)) == State::Running {
                if self.engine.cancel_stop(self.now, resource) {
                    self.delayed_stops[n] = None;
                }
            } else if let Some(stop) = &mut self.delayed_stops[n]
                && self.engine.is_returning(resource)
            {
                stop.until = self.now;
            }
        }
    }

    /// When the next service or VIP that stays here must stop.
    pub(crate) fn planned_moves_deadline(&self) -> Option<Now> {
        let gates = &self.gates[..self.config.netstack.vips.count()];
        let shared = gates.iter().filter_map(|gate| gate.shared);
        let stops = (0..).zip(&self.delayed_stops[..self.config.supervisor.services.len()]);
        let stops = stops.filter_map(|(n, stop)| Some(self.stop_time(ServiceIndex(n), (*stop)?)));
        let reminders = gates.iter().filter_map(|gate| gate.reminder).map(|(_, due)| due);
        shared.map(|(_, until)| until).chain(stops).chain(reminders).min()
    }

    /// When a delayed stop is due. Running requests postpone it to its limit.
    fn stop_time(&self, service: ServiceIndex, stop: DelayedStop) -> Now {
        if self.deferrals.is_draining(service) { stop.until } else { stop.due_at() }
    }

    /// Returns the new setting of the next gate whose setting has changed.
    pub(crate) fn poll_gate(&mut self) -> Option<Output> {
        for (vip, _) in self.config.netstack.vips.iter() {
            let n = usize::from(vip.0);
            let is_anycast = self.is_anycast(vip);
            let gate = &mut self.gates[n];
            let open = self.vips[n] == Vip::Up;
            // Until the VIP is bound, frames from the other node would be lost here.
            let shared = gate.shared.filter(|_| open || self.vips[n] == Vip::Aside);
            let passage = GateSetting {
                until: match self.vips[n] {
                    Vip::Up | Vip::Aside if is_anycast => Now::MAX,
                    Vip::Up => gate.until,
                    _ => Now::ZERO,
                },
                neighbour: match shared {
                    Some((mac, _)) => Some(mac),
                    None => gate.holder.filter(|_| !open),
                },
                shared: match shared {
                    Some((_, until)) if gate.is_inherited => until.min(gate.until),
                    Some((_, until)) => until,
                    None => Now::ZERO,
                },
                balanced: shared.is_some() && gate.balanced,
                announced: gate
                    .reminder
                    .and_then(|(group, _)| self.engine.lease_end_while_moving(self.now, group))
                    .unwrap_or(Now::ZERO),
            };
            if passage != gate.passage {
                gate.passage = passage;
                return Some(Output::Gate(vip, passage));
            }
        }
        None
    }

    /// Notes the hardware address from which a node's heartbeat came.
    pub(crate) fn learn_neighbour(&mut self, node: NodeId, port: Port, mac: [u8; 6]) {
        self.neighbours[node.index()][usize::from(port.0)] = Some(mac);
    }

    /// The hardware address of a node on the port at which a VIP's clients arrive. `None` if the
    /// node is behind a router, or if the clients arrive at several nodes or ports.
    fn neighbour_mac(&self, node: NodeId, vip: VipIndex) -> Option<[u8; 6]> {
        let port = if self.is_routed(vip) {
            self.config.uplink.filter(|_| !self.is_anycast(vip))?
        } else {
            self.port_of(vip)?
        };
        let port = self.config.heard_on[usize::from(port.0)];
        self.neighbours[node.index()][usize::from(port.0)]
    }

    /// Whether two nodes may run the group for a moment.
    fn may_overlap(&self, group: GroupId) -> bool {
        let shares_port = self.config.port_shared & (1 << group.0) != 0;
        let group = &self.config.engine.groups[group.index()];
        let forbids_overlap = |member: &ResourceId| match self.target(*member) {
            ResourceTarget::Role(service) => {
                self.supervisor.has_role_hooks(ServiceIndex(service.0))
            }
            ResourceTarget::Volume(_) => true,
            ResourceTarget::Vip(index) => self.is_anycast(index),
            ResourceTarget::Service(_) => false,
        };
        !shares_port && !group.guarded && !group.members.iter().any(forbids_overlap)
    }

    /// The group that has this resource as a member.
    pub(crate) fn group_of(&self, resource: ResourceId) -> Option<GroupId> {
        let mut groups = self.config.engine.groups.iter();
        let at = groups.position(|group| group.members.contains(&resource))?;
        Some(GroupId::from_index(at))
    }
}
