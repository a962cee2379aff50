//! Maps a resource to its VIP, service, role or volume. The effects of the engine reach each kind
//! here.
//!
//! The engine knows a resource by its number only. [`crate::vips`], [`crate::services`] and
//! [`crate::volumes`] do the rest.

use kodo_engine::ResourceId;
use kodo_engine::surface::{ActionReason, Level, ResourceReport};
use kodo_resource::service::ServiceIndex;
use kodo_resource::vip::{Vip, VipEvent};
use kodo_resource::volume;

use crate::config::ResourceTarget;
use crate::fact::{EventKind, LogClass};
use crate::node::Node;
use crate::services::encode_reason;

impl Node {
    pub(crate) fn start(&mut self, resource: ResourceId, reason: ActionReason) {
        if matches!(self.target(resource), ResourceTarget::Service(_) | ResourceTarget::Volume(_)) {
            self.probe_vips_after(resource);
        }
        match self.target(resource) {
            ResourceTarget::Vip(index) => self.step_vip(index, VipEvent::Start),
            ResourceTarget::Service(service) => {
                let service = ServiceIndex(service.0);
                self.supervisor.start(self.now, service, encode_reason(reason));
            }
            ResourceTarget::Role(service) => {
                let service = ServiceIndex(service.0);
                self.supervisor.promote(self.now, service, encode_reason(reason));
            }
            ResourceTarget::Volume(id) => self.step_volume(id, volume::VolumeEvent::Start, reason),
        }
    }

    pub(crate) fn stop(&mut self, resource: ResourceId, reason: ActionReason) {
        match self.target(resource) {
            ResourceTarget::Vip(index) => self.stop_vip(index, reason),
            ResourceTarget::Service(service) => self.stop_service(service, reason),
            ResourceTarget::Role(service) => {
                // Other nodes may rely on the end of the role. The release time of a group that is
                // not guarded is too short to ask the instance first.
                let at_once = reason == ActionReason::Yield && !self.is_guarded(resource);
                let service = ServiceIndex(service.0);
                self.supervisor.demote(self.now, service, at_once);
            }
            ResourceTarget::Volume(id) => self.step_volume(id, volume::VolumeEvent::Stop, reason),
        }
    }

    /// Looks for an address conflict early, because the resource may start here soon.
    pub(crate) fn prepare(&mut self, resource: ResourceId) {
        if let Some(index) = self.target(resource).vip().filter(|vip| !self.is_routed(*vip)) {
            self.netstack.probe(self.now, index);
        }
    }

    /// Starts the search for address conflicts early for the VIPs that follow `resource` in its
    /// group, while that resource starts. Otherwise a busy node might read the reply to a VIP's
    /// last probe too late.
    fn probe_vips_after(&mut self, resource: ResourceId) {
        for group in &self.config.engine.groups {
            for member in group.members.iter().skip_while(|member| **member != resource) {
                if let Some(vip) = self.target(*member).vip()
                    && self.vips[usize::from(vip.0)] == Vip::Down
                    && !self.is_routed(vip)
                {
                    self.netstack.probe(self.now, vip);
                }
            }
        }
    }

    /// Announces on the LAN again that the resource is here.
    pub(crate) fn announce(&mut self, resource: ResourceId) {
        if let ResourceTarget::Vip(index) = self.target(resource)
            && self.vips[usize::from(index.0)] == Vip::Up
        {
            self.netstack.announce(self.now, index);
        }
    }

    pub(crate) fn target(&self, resource: ResourceId) -> ResourceTarget {
        self.config.resources[resource.index()]
    }

    /// Every resource, with its VIP, service, role or volume.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (ResourceId, ResourceTarget)> + '_ {
        (0..).map(ResourceId).zip(self.config.resources.iter().copied())
    }

    /// The resource of this VIP, service, role or volume. A service may have no role.
    pub(crate) fn resource_of(&self, wanted: ResourceTarget) -> Option<ResourceId> {
        self.targets().find_map(|(resource, target)| (target == wanted).then_some(resource))
    }

    fn is_guarded(&self, resource: ResourceId) -> bool {
        let mut groups = self.config.engine.groups.iter();
        groups.any(|group| group.guarded && group.members.contains(&resource))
    }

    /// Passes the result of an action on to the engine. A start is logged, for the timeline.
    pub(crate) fn report(&mut self, resource: ResourceId, report: ResourceReport) {
        if report == ResourceReport::Started {
            let name = &self.config.engine.resources[resource.index()].name;
            let class = LogClass::new(Level::Info, EventKind::MemberStarted, name);
            self.log.write(self.now, class, format_args!("member {name} is up"));
        }
        self.engine.handle_report(self.now, resource, report);
    }
}
