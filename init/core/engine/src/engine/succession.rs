//! The node that has a group after this one, or had it before.
//!
//! An address can change hands without a gap if both nodes know of each other. A group that returns
//! while its resources still run for their last clients keeps them.

use super::Engine;
use super::desired_state::DesiredState;
use crate::claims::TenureState;
use crate::group::ResourceState;
use crate::surface::{GroupPhase, MemberState};
use crate::types::{GroupId, NodeId, Now, ResourceId};

impl Engine {
    /// The member that takes over a group which stops here as planned, while that member is
    /// healthy.
    pub fn successor(&self, id: GroupId) -> Option<NodeId> {
        let own = &self.groups[id.index()];
        let planned = own.reason.is_planned();
        let orderly =
            planned && own.phase == GroupPhase::Stopping && self.role() == MemberState::Member;
        let assigned = self.plan.lines[id.index()].map(|line| line.nodes);
        let next = assigned?.without(self.config.me).iter().next()?;

        (orderly && self.is_live_member(next) && !self.holds_up_other_group(id)).then_some(next)
    }

    /// Whether group `id` needs another group that must move too, and that waits for `id` to stop.
    /// Keeping resources up for their last clients would then delay both groups.
    fn holds_up_other_group(&self, id: GroupId) -> bool {
        let mut needed = self
            .config
            .orders
            .iter()
            .filter(|order| order.then == id && order.must && !self.is_clone(order.first));
        needed.any(|order| !self.keeps_running(order.first, &mut 0))
    }

    /// The member that released a group to this node, and may still answer for it.
    pub fn predecessor(&self, id: GroupId) -> Option<NodeId> {
        let (_, from) = self.groups[id.index()].claim.over?;
        let incarnation = self.live_incarnation(from)?;
        let released = incarnation.reported.claim(id).hold == TenureState::Released;
        (released && self.is_live_member(from)).then_some(from)
    }

    /// The node whose tenure this node's supersedes, alive or not.
    pub fn former_holder(&self, id: GroupId) -> Option<NodeId> {
        self.groups[id.index()].claim.over.map(|(_, from)| from)
    }

    /// The other node that holds a group, as far as heard, and whether all of the group is up
    /// there.
    pub fn holder(&self, id: GroupId) -> Option<(NodeId, bool)> {
        self.other_nodes().find_map(|node| {
            let reported = &self.live_incarnation(node)?.reported;
            let report = reported.groups[id.index()]
                .filter(|report| report.claim.hold == TenureState::Holding);
            report.map(|report| (node, report.phase == GroupPhase::Running))
        })
    }

    /// Whether the plan wants the group of a resource here again, while it still stops here for a
    /// planned move.
    pub fn is_returning(&self, resource: ResourceId) -> bool {
        self.group_of(resource).is_some_and(|id| {
            let own = &self.groups[id.index()];
            own.phase == GroupPhase::Stopping
                && own.reason.is_planned()
                && !own.claim.may_act()
                && self.is_planned_here(id)
        })
    }

    /// Whether the plan wants a group on this node.
    pub fn is_planned_here(&self, id: GroupId) -> bool {
        self.plan.nodes(id).contains(self.config.me)
    }

    /// Takes the offer to cancel a [`crate::surface::Effect::Stop`] that the caller has put off:
    /// the resource still runs. True if its group starts here again, under the conditions of any
    /// start. Then the stop must be neither carried out nor answered.
    pub fn cancel_stop(&mut self, now: Now, resource: ResourceId) -> bool {
        let is_stopping =
            matches!(self.resources[resource.index()], ResourceState::Stopping { .. });
        let id = self.group_of(resource).filter(|_| is_stopping && self.is_returning(resource));
        let Some(id) = id else {
            return false;
        };
        self.begin_input(now);
        let cause = match self.desired_state(now, id) {
            DesiredState::Run(cause) if self.is_returning(resource) && self.may_take(now, id) => {
                Some(cause)
            }
            _ => None,
        };
        if let Some(cause) = cause {
            self.resources[resource.index()] = ResourceState::Running;
            self.start_group(now, id, cause);
        }
        self.finish_input(now);
        cause.is_some()
    }

    pub(super) fn is_live_member(&self, node: NodeId) -> bool {
        self.is_member(node) && self.live_incarnation(node).is_some()
    }
}
