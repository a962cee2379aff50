//! Handover before a node leaves: its groups move away while it is still a member.
//!
//! Owns the state "handing over", and the question whether the cluster can do without this node.
//! Unlike leaving, a handover can be cancelled. Placement treats the node as one that leaves, but
//! the node stops only groups that have a successor, and its clones keep running.
//!
//! Heartbeats have no field for this state. The sender names itself in
//! [`HeartbeatCore::outstanding`](crate::codec::HeartbeatCore::outstanding), where older releases
//! ignore it. For them it also reports every group as banned, which has the same effect on their
//! placement.

use super::Engine;
use super::desired_state::DesiredState;
use crate::membership::QuorumAuthority;
use crate::placement::{self, PlacementChange};
use crate::surface::{ActionReason, GroupPhase, MemberState};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::witness::WitnessReachability;

/// Why clients would notice if this node left now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoverObstacle {
    /// No other node may run this group.
    NoSuccessor(GroupId),
    /// Clients do not reach the node that would run this group.
    Unreachable(GroupId, NodeId),
    /// The other nodes would have no quorum.
    NoQuorum,
    /// This node of the file is not a member.
    Missing(NodeId),
    /// This node is leaving already. Nodes leave one at a time.
    Leaving(NodeId),
}

impl Engine {
    /// Begins or cancels the handover of this node's groups.
    pub fn handle_handover(&mut self, now: Now, on: bool) {
        self.begin_input(now);
        if core::mem::replace(&mut self.handing_over, on) != on {
            self.note_change();
        }
        self.finish_input(now);
    }

    /// Whether a node hands its groups over, as far as heard.
    pub(super) fn is_handing_over(&self, node: NodeId) -> bool {
        if node == self.config.me {
            self.handing_over
        } else {
            self.live_incarnation(node).is_some_and(|peer| peer.reported.outstanding.contains(node))
        }
    }

    /// The mark of a handover in this node's heartbeats.
    pub(super) fn handover_mark(&self) -> NodeSet {
        if self.handing_over { NodeSet::only(self.config.me) } else { NodeSet::EMPTY }
    }

    /// The desired state of a group during the handover. It stops only when its successor follows
    /// the plan, which shows that the successor did not die just before.
    pub(super) fn desired_during_handover(&self, id: GroupId) -> DesiredState {
        let follows = |node: NodeId| {
            let reported = self.peer_report(node).filter(|_| node != self.config.me);
            reported.is_some_and(|report| {
                report.view == self.view() && report.plan == self.plan.version
            })
        };
        let moves = self.plan.nodes(id).lowest().is_some_and(follows);
        if moves && !self.is_clone(id) {
            DesiredState::Stop(ActionReason::Shutdown)
        } else {
            DesiredState::AsIs
        }
    }

    /// Whether a group runs or starts on any node, as far as heard.
    pub fn is_available(&self, id: GroupId) -> bool {
        let mut nodes = NodeSet::first(self.config.nodes.len()).iter();
        nodes.any(|node| {
            matches!(self.phase_on(node, id), GroupPhase::Starting | GroupPhase::Running)
        })
    }

    /// Whether a group runs on another member, and no longer needs this node.
    pub fn is_handed_over(&self, id: GroupId) -> bool {
        let elsewhere = !self.runs_on(id).both(self.other_members()).is_empty();
        elsewhere && (self.is_clone(id) || self.groups[id.index()].phase == GroupPhase::Idle)
    }

    /// Whether a heartbeat of every other member has arrived in time.
    pub fn hears_all_members(&self, now: Now) -> bool {
        let warntime = self.config.timing.warntime;
        self.other_members()
            .iter()
            .all(|node| self.silent(now, node).is_some_and(|silence| silence < warntime))
    }

    /// Whether a peer is heard whose file has other nodes, votes or another split-brain policy.
    /// This node cannot be in one view with it.
    pub fn has_incompatible_peer(&self) -> bool {
        let mut heard = self.other_nodes().filter_map(|node| self.live_incarnation(node));
        heard.any(|peer| !self.size.accepts(peer.reported.terms))
    }

    /// What keeps this node from leaving unnoticed, the worst first. `served` selects the groups
    /// that must go on running. A node outside the view runs nothing, so nothing keeps it.
    pub fn obstacle(&self, now: Now, served: impl Fn(GroupId) -> bool) -> Option<HandoverObstacle> {
        match self.role() {
            MemberState::Member => {}
            MemberState::Observer | MemberState::Refused => return None,
            MemberState::Leaving | MemberState::Left => {
                return Some(HandoverObstacle::Leaving(self.config.me));
            }
        }
        let leaves = |node: &NodeId| {
            self.is_handing_over(*node) || self.role_of(*node) == Some(MemberState::Leaving)
        };
        let stays = |node: &NodeId| self.role_of(*node) == Some(MemberState::Member);
        let remaining: NodeSet = self.other_members().iter().filter(stays).collect();
        let mut groups = self.config.group_ids().filter(|id| served(*id));
        let leaving = self.other_nodes().find(leaves).map(HandoverObstacle::Leaving);
        leaving
            .or_else(|| groups.find_map(|id| self.successor_obstacle(now, id, remaining)))
            .or_else(|| (!self.could_decide(now, remaining)).then_some(HandoverObstacle::NoQuorum))
            .or_else(|| {
                self.other_nodes()
                    .find(|node| !remaining.contains(*node))
                    .map(HandoverObstacle::Missing)
            })
    }

    /// Why clients would lose a group if only the other members were left.
    pub fn obstacle_for_group(&self, now: Now, id: GroupId) -> Option<HandoverObstacle> {
        self.successor_obstacle(now, id, self.other_members())
    }

    /// Why clients would lose a group if only the `remaining` members were left.
    fn successor_obstacle(
        &self,
        now: Now,
        id: GroupId,
        remaining: NodeSet,
    ) -> Option<HandoverObstacle> {
        let nodes = self.survey_nodes(now, remaining, &mut |_| {});
        let states = self.group_inputs(now, remaining, &mut |_| {});
        let placed = placement::place(&self.placement_input(nodes, &states))[id.index()];
        // A holder keeps a group that fails on it if no other node may run it. This one may.
        let failing = placed.step == PlacementChange::Keep && !self.is_barred(id);
        let Some(first) = placed.nodes.lowest().filter(|_| !failing) else {
            return Some(HandoverObstacle::NoSuccessor(id));
        };
        let unreachable = placed.nodes.both(nodes.reachable).is_empty();
        (unreachable && self.reaches_clients(now))
            .then_some(HandoverObstacle::Unreachable(id, first))
    }

    /// Whether these members could decide without all other nodes.
    fn could_decide(&self, now: Now, remaining: NodeSet) -> bool {
        let reachable =
            |node: NodeId| self.peer_report(node).is_some_and(|report| report.reachable);
        match self.electorate().authority(remaining) {
            QuorumAuthority::HasQuorum => true,
            QuorumAuthority::NeedsArbiter => match self.witness() {
                Some(witness) => matches!(witness.reach(now), WitnessReachability::Since(_)),
                None => remaining.iter().any(reachable),
            },
            QuorumAuthority::NoQuorum => false,
        }
    }
}
