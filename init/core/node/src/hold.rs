//! Holds services down: while an operator exports or replaces their volume's files, and for a
//! deploy.
//!
//! They stop in the reverse order of their group, and start in its order. The engine is not told:
//! to it the group runs on, so it keeps its node and its VIPs, and a failover works as always.

use heapless::Vec;
use kodo_engine::Now;
use kodo_resource::service::{ServiceIndex, State, Supervisor};

use crate::limits;

/// The hold on some services of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceHold {
    /// The services, in the order of their group.
    pub(crate) services: Vec<ServiceIndex, { limits::SERVICES }>,
    /// So many of them are held, counted from the last one.
    held: usize,
    pub(crate) wanted: bool,
}

impl ServiceHold {
    /// Creates a hold on `services`. It has no effect until `wanted` is set.
    pub(crate) fn new(services: impl Iterator<Item = ServiceIndex>) -> ServiceHold {
        ServiceHold { services: services.collect(), ..ServiceHold::default() }
    }

    pub(crate) fn services(&self) -> &[ServiceIndex] {
        &self.services
    }

    /// Whether it keeps a service down, or is about to.
    pub(crate) fn includes(&self, service: ServiceIndex) -> bool {
        self.wanted && self.services.contains(&service)
    }

    /// Whether the hold has ended, and has released all its services.
    pub(crate) fn is_over(&self) -> bool {
        !self.wanted && self.held == 0
    }

    /// Whether none of its services has a process.
    pub(crate) fn is_down(&self, supervisor: &Supervisor) -> bool {
        self.wanted && self.services.iter().all(|service| supervisor.is_held_down(*service))
    }

    /// The service that [`ServiceHold::advance`] would stop now.
    pub(crate) fn next_stop(&self, supervisor: &Supervisor) -> Option<ServiceIndex> {
        let (free, held) = self.services.split_at(self.services.len() - self.held);
        let is_due = held.first().is_none_or(|service| supervisor.is_held_down(*service));
        free.last().copied().filter(|_| self.wanted && is_due)
    }

    /// Stops or releases the next service, once the previous one has finished stopping or starting.
    /// Returns whether it did so.
    pub(crate) fn advance(&mut self, now: Now, supervisor: &mut Supervisor) -> bool {
        let (free, held) = self.services.split_at(self.services.len() - self.held);
        let is_starting = |service: &ServiceIndex| {
            matches!(supervisor.state(*service), State::Restarting | State::Recovering)
        };
        match (self.next_stop(supervisor), held.first()) {
            (Some(next), _) => {
                supervisor.hold(now, next);
                self.held += 1;
            }
            (None, Some(next)) if !self.wanted && !free.last().is_some_and(is_starting) => {
                supervisor.release(now, *next);
                self.held -= 1;
            }
            _ => return false,
        }
        true
    }

    /// Releases all its services at once.
    pub(crate) fn abandon(self, now: Now, supervisor: &mut Supervisor) {
        for service in &self.services[self.services.len() - self.held..] {
            supervisor.release(now, *service);
        }
    }
}
