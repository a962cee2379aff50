//! After stage five: until when the gate of each gated resource is open.
//!
//! Owns the deadlines of the kernel's gates. A gate is open while its resource is started here and
//! not yet being stopped. It closes by itself when the lease ends, so a loop that no longer runs
//! need do nothing. When the node gives way, it closes the gate at once, before it asks for the
//! removal of the address. The stop still counts only when the kernel has confirmed it. A late
//! confirmation resets the machine only if a resource without a closed gate may still act.
//!
//! A node that need not ask anybody has a lease that never ends, so its gates have no deadline of
//! their own. Each tick that feeds the watchdog extends them by L. If the loop stalled for
//! longer than that, the gates are closed, and another node may have taken over unheard. Then the
//! gates stay closed until every other node is heard again, or for deadtime, after which silent
//! nodes count as dead.

use heapless::Vec;

use super::Engine;
use super::outbox::QueuedEffect;
use crate::config::Config;
use crate::group::{self, BanCause, ResourceState};
use crate::limits;
use crate::surface::GroupPhase;
use crate::types::{GroupId, Now, ResourceId};

/// The deadlines that the gates were given last.
#[derive(Clone, Debug, Hash)]
pub(super) struct GateDeadlines {
    /// By resource. `None` before the first deadline.
    last_deadlines: Vec<Option<Now>, { limits::RESOURCES }>,
    /// Until when ticks have extended the gates of a lease that never ends.
    pub(super) extended_until: Now,
    /// The last tick in which every stage ran.
    pub(super) ticked: Now,
    /// When the loop ran again after it had stalled for too long.
    resumed_at: Option<Now>,
    /// The kernel has gates, so a resource behind a closed one is certainly silent.
    pub(super) works: bool,
}

impl GateDeadlines {
    pub(super) fn new(config: &Config, now: Now) -> GateDeadlines {
        GateDeadlines {
            last_deadlines: config.resources.iter().map(|_| None).collect(),
            extended_until: now,
            ticked: now,
            resumed_at: None,
            works: false,
        }
    }

    /// Forgets the deadline of a resource that was redefined under its old name.
    pub(super) fn adopt(&mut self, old: &Config, new: &Config) {
        self.last_deadlines.resize(new.resources.len(), None).expect("both have the same capacity");
        let both = old.resources.iter().zip(&new.resources);
        for (deadline, (old_resource, new_resource)) in self.last_deadlines.iter_mut().zip(both) {
            if (&old_resource.name, old_resource.spec_hash)
                != (&new_resource.name, new_resource.spec_hash)
            {
                *deadline = None;
            }
        }
    }
}

impl Engine {
    /// Takes the report whether the kernel has gates.
    pub fn handle_gate(&mut self, now: Now, works: bool) {
        self.begin_input(now);
        self.gates.works = works;
        self.finish_input(now);
    }

    /// Whether every exclusive resource of a group is down, or can do no harm while it stops: it is
    /// behind a closed gate, or data of a group that is not guarded. The stop may then take as long
    /// as any other.
    pub(super) fn is_silenced(&self, id: GroupId) -> bool {
        let file = &self.config.groups[id.index()];
        group::exclusive_resources(&self.config, file).all(|resource| {
            self.resources[resource.index()] == ResourceState::Idle
                || self.stops_behind_gate(resource)
                || (!file.guarded && self.config.exclusivity(resource).is_data())
        })
    }

    /// Whether a resource is being stopped, and its closed gate has silenced it already.
    pub(super) fn stops_behind_gate(&self, resource: ResourceId) -> bool {
        matches!(self.resources[resource.index()], ResourceState::Stopping { .. })
            && self.gates.works
            && self.config.exclusivity(resource).is_gated()
    }

    /// Extends the gates of a lease that never ends, after a tick in which every stage ran.
    pub(super) fn extend_gates_after_tick(&mut self, now: Now) {
        let lease = self.config.timing.lease;
        // A peer that fences would have powered this node off before it took over.
        if now >= self.gates.ticked + lease && !self.uses_fencing() {
            self.gates.resumed_at = Some(now);
        }
        self.gates.ticked = now;
        if let Some(since) = self.gates.resumed_at {
            let deadtime = self.config.timing.deadtime;
            if now < since + deadtime && !self.all_heard_since(since) {
                return;
            }
            self.gates.resumed_at = None;
        }
        self.gates.extended_until = now + lease;
        self.update_gates(now);
    }

    fn all_heard_since(&self, since: Now) -> bool {
        self.other_nodes().all(|node| {
            let incarnation = self.incarnation(node);
            incarnation.is_some_and(|incarnation| incarnation.fresh_at > since)
        })
    }

    /// Sets the deadlines of the gates that should be open, and closes the others.
    pub(super) fn update_gates(&mut self, now: Now) {
        let until = self.gates_end(now);
        for resource in self.config.resource_ids() {
            match (self.resources[resource.index()], until) {
                (ResourceState::Idle | ResourceState::Stopping { .. }, _) => {
                    self.close_gate(now, resource);
                }
                // The gate closes by itself when the lease ends, and the run stage stops the group.
                (_, None) => {}
                (_, Some(until)) => self.set_gate(resource, until),
            }
        }
    }

    /// Until when gates may be open. `None` without a lease.
    fn gates_end(&self, now: Now) -> Option<Now> {
        let leased = self.holds_lease(now) && !self.outbox.resetting;
        leased.then(|| self.lease_end().unwrap_or(self.gates.extended_until))
    }

    pub(super) fn open_gate(&mut self, now: Now, resource: ResourceId) {
        if let Some(until) = self.gates_end(now) {
            self.set_gate(resource, until);
        }
    }

    /// The end of the lease, while a group that this node holds starts or stops for a planned move.
    pub fn lease_end_while_moving(&self, now: Now, id: GroupId) -> Option<Now> {
        let own = self.groups.get(id.index())?;
        let is_moving = matches!(own.phase, GroupPhase::Starting | GroupPhase::Stopping)
            && own.reason.is_planned()
            && own.claim.may_act();
        // An address that another machine uses must not be announced.
        let is_contested =
            own.banned_until.is_some() && own.banned_for == BanCause::AddressConflict;
        self.gates_end(now).filter(|_| is_moving && !is_contested)
    }

    pub(super) fn close_gate(&mut self, now: Now, resource: ResourceId) {
        if self.gates.last_deadlines[resource.index()].is_none_or(|until| until > now) {
            self.set_gate(resource, now);
        }
    }

    fn set_gate(&mut self, resource: ResourceId, until: Now) {
        let deadline = &mut self.gates.last_deadlines[resource.index()];
        let gated = self.config.exclusivity(resource).is_gated();
        if gated && *deadline != Some(until) {
            *deadline = Some(until);
            self.outbox.push(QueuedEffect::Gate(resource, until));
        }
    }
}
