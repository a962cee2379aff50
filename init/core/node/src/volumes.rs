//! Connects the state machine of a volume to the helper and the engine.
//!
//! The helper mounts and unmounts it and reports the state of the replica here. The engine decides
//! whether that replica may be used.

use kodo_engine::surface::ActionReason;
use kodo_engine::{GroupId, ResourceId};
use kodo_resource::service::ServiceIndex;
use kodo_resource::volume::{Step, Volume, VolumeEvent};

use crate::config::ResourceTarget;
use crate::hold::ServiceHold;
use crate::ids::VolumeId;
use crate::io::{Action, Output, ReplicaStatus};
use crate::limits;
use crate::node::Node;
use crate::status::VolumeStatus;
use crate::vips::report_of;
use crate::volume_facts::VolumeFacts;

impl Node {
    /// Gives an event to the state machine of a volume, and carries out the resulting step.
    pub(crate) fn step_volume(&mut self, id: VolumeId, event: VolumeEvent, reason: ActionReason) {
        let Some(resource) = self.resource_of(ResourceTarget::Volume(id)) else { return };
        let timeouts = &self.config.engine.resources[resource.index()];
        match self.volumes[usize::from(id.0)].step(event) {
            Some(Step::Mount) => {
                self.requests.send(Action::Mount(id, reason), self.now + timeouts.start_timeout);
            }
            Some(Step::Unmount) => {
                self.requests.send(Action::Unmount(id), self.now + timeouts.stop_timeout);
            }
            Some(Step::Report(outcome)) => {
                self.report(resource, report_of(outcome));
            }
            None => {}
        }
    }

    /// Tells the engine the state of the replica here.
    pub(crate) fn handle_replica_status(&mut self, id: VolumeId, replica: ReplicaStatus) {
        if let Some(resource) = self.resource_of(ResourceTarget::Volume(id)) {
            let (known, _) = &mut self.replicas[usize::from(id.0)];
            *known = replica;
            self.engine.handle_replica_status(self.now, resource, replica);
        }
    }

    /// Tells the engine the state of all replicas again, because volumes may be in other groups
    /// now.
    pub(crate) fn resend_replica_states(&mut self) {
        for id in (0..).map(VolumeId).take(limits::VOLUMES) {
            let (replica, _) = self.replicas[usize::from(id.0)];
            self.handle_replica_status(id, replica);
        }
    }

    /// Restarts the timeouts of the services and mounts that wait for a volume, or for an earlier
    /// member.
    pub(crate) fn extend_blocked_timeouts(&mut self) {
        let engine = &self.config.engine;
        let blocked = engine.group_ids().flat_map(|id| {
            let is_blocked = self.engine.is_blocked_by_volume(id);
            let state = &self.engine;
            let members = engine.groups[id.index()].members.iter();
            members.filter(move |member| is_blocked || state.awaits_earlier_member(**member))
        });
        for resource in blocked {
            let settings = &engine.resources[resource.index()];
            let until = self.now + settings.start_timeout.max(settings.stop_timeout);
            let target = self.target(*resource);
            if let ResourceTarget::Service(service) = target {
                self.supervisor.extend_timeouts(self.now, ServiceIndex(service.0));
            }
            self.requests.extend(until, |action| match *action {
                Action::Mount(id, _) | Action::Unmount(id) => target == ResourceTarget::Volume(id),
                Action::Spawn(id, _) | Action::Terminate(id) | Action::Kill(id) => {
                    target == ResourceTarget::Service(id)
                }
                _ => false,
            });
        }
    }

    /// Notes facts for the status.
    pub(crate) fn handle_volume_facts(&mut self, id: VolumeId, facts: VolumeFacts) {
        if let Some((_, known)) = self.replicas.get_mut(usize::from(id.0)) {
            *known = facts;
        }
    }

    /// The state of each volume that this node may use.
    pub(crate) fn volume_status(&self) -> alloc::vec::Vec<VolumeStatus> {
        let status_of = |(resource, target): (ResourceId, ResourceTarget)| {
            let ResourceTarget::Volume(id) = target else { return None };
            let engine = &self.config.engine;
            let mut own =
                engine.group_ids().filter(|id| engine.groups[id.index()].may_run(engine.me));
            let group = own.find(|id| engine.groups[id.index()].members.contains(&resource))?;
            let peer = engine.replicas(group).without(engine.me).lowest();
            let peer = peer.map(|peer| engine.nodes[peer.index()].clone());
            let (replica, facts) = self.replicas[usize::from(id.0)];
            let name = engine.resources[resource.index()].name.clone();
            let mounted = self.volumes[usize::from(id.0)] == Volume::Up;
            let risk = self.engine.replica_risk(resource);
            let keeping = self.engine.keeping(resource);
            Some(VolumeStatus { name, peer, replica, mounted, facts, risk, keeping })
        };
        self.targets().filter_map(status_of).collect()
    }

    /// Returns the output that lets the replica of a volume accept writes alone.
    pub(crate) fn go_alone(&self, resource: ResourceId) -> Option<Output> {
        match self.target(resource) {
            ResourceTarget::Volume(id) => Some(Output::GoAlone(id)),
            _ => None,
        }
    }
}

impl Node {
    /// Begins or ends the hold on the services of a volume.
    pub(crate) fn set_volume_hold(&mut self, id: VolumeId, wanted: bool) {
        let Some(resource) = self.resource_of(ResourceTarget::Volume(id)) else { return };
        if wanted {
            let all = self.group_of(resource).into_iter().flat_map(|group| self.services_of(group));
            let hold = ServiceHold::new(all.filter(|service| !self.config.is_backup(*service)));
            hold.services.iter().for_each(|service| self.abandon_restart_of(*service));
            // The last hold may not have ended yet, and the group may have other services by now.
            core::mem::replace(&mut self.holds[usize::from(id.0)], hold)
                .abandon(self.now, &mut self.supervisor);
        }
        self.holds[usize::from(id.0)].wanted = wanted;
    }

    /// The services of a group, in its order.
    pub(crate) fn services_of(&self, group: GroupId) -> impl Iterator<Item = ServiceIndex> {
        let members = self.config.engine.groups[group.index()].members.iter();
        members.filter_map(|member| match self.target(*member) {
            ResourceTarget::Service(service) => Some(ServiceIndex(service.0)),
            _ => None,
        })
    }

    /// Advances one volume's hold by one step. Returns false if no hold can advance.
    pub(crate) fn advance_holds(&mut self) -> bool {
        (0..self.holds.len()).any(|at| {
            self.holds[at]
                .next_stop(&self.supervisor)
                .is_none_or(|next| self.drain_before_stop(next))
                && self.holds[at].advance(self.now, &mut self.supervisor)
        })
    }

    /// Whether a service is kept down, or is about to be: for a restart, or for its volume.
    pub(crate) fn is_paused(&self, service: ServiceIndex) -> bool {
        self.restarts.is_stopping(service) || self.holds.iter().any(|hold| hold.includes(service))
    }

    /// Whether the services of a volume are held, and none of them has a process.
    #[must_use]
    pub fn is_held(&self, id: VolumeId) -> bool {
        self.holds.get(usize::from(id.0)).is_some_and(|hold| hold.is_down(&self.supervisor))
    }
}
