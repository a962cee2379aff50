//! Holds down the services that use a volume, while an operator exports or replaces its files.
//!
//! They stop in the reverse order of their group, and start in its order. The engine is not told: to
//! it the group runs on, so it keeps its node and its VIPs, and a failover works as always.

use heapless::Vec;
use kodo_resource::service::{ServiceIndex, State};

use crate::config::Target;
use crate::io::VolumeId;
use crate::limits;
use crate::node::Node;

/// The hold on the services of one volume.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hold {
    /// The services, in the order of their group.
    services: Vec<ServiceIndex, { limits::SERVICES }>,
    /// So many of them are held, counted from the last one.
    held: usize,
    wanted: bool,
}

impl Hold {
    /// Whether it keeps a service down, or is about to.
    pub(crate) fn includes(&self, service: ServiceIndex) -> bool {
        self.wanted && self.services.contains(&service)
    }
}

impl Node {
    /// Begins or ends a hold.
    pub(crate) fn hold(&mut self, id: VolumeId, wanted: bool) {
        let Some(resource) = self.resource_of(Target::Volume(id)) else { return };
        let hold = &mut self.holds[usize::from(id.0)];
        hold.wanted = wanted;
        if !wanted {
            return;
        }
        let groups = self.config.engine.groups.iter();
        let groups = groups.filter(|group| group.members.contains(&resource));
        let services = groups.flat_map(|group| &group.members).filter_map(|member| {
            match self.config.resources[member.index()] {
                Target::Service(service) => Some(ServiceIndex(service.0)),
                _ => None,
            }
        });
        // The last hold may not have ended yet, and the group may have other services by now.
        for service in core::mem::replace(&mut hold.services, services.collect()) {
            self.supervisor.release(self.now, service);
        }
        hold.held = 0;
    }

    /// Holds or releases one service whose turn it is. False if there is none.
    pub(crate) fn advance_holds(&mut self) -> bool {
        for hold in &mut self.holds {
            let (free, held) = hold.services.split_at(hold.services.len() - hold.held);
            if hold.wanted {
                if let Some(next) = free.last()
                    && held.first().is_none_or(|resource| self.supervisor.is_held_down(*resource))
                {
                    self.supervisor.hold(self.now, *next);
                    hold.held += 1;
                    return true;
                }
            } else if let Some(next) = held.first()
                && free
                    .last()
                    .is_none_or(|resource| self.supervisor.state(*resource) != State::Restarting)
            {
                self.supervisor.release(self.now, *next);
                hold.held -= 1;
                return true;
            }
        }
        false
    }

    /// Whether the services of a volume are held, and none of them has a process.
    #[must_use]
    pub fn is_held(&self, id: VolumeId) -> bool {
        self.holds.get(usize::from(id.0)).is_some_and(|hold| {
            hold.wanted
                && hold.services.iter().all(|service| self.supervisor.is_held_down(*service))
        })
    }
}
